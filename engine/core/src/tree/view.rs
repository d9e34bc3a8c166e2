//! Read access to one state of the tree: the present one, or an earlier one from a [`History`] or an
//! [`UndoIndex`].

use super::history::History;
use super::node::{NONE, NodeRecord, ROOT, Slot};
use super::path::Hashed;
use super::undo::UndoIndex;
use super::{MEMBERSHIP, Stat, Tree, name_of};
use crate::acl::AclRef;
use crate::ids::{SessionId, Zxid};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The tree as it was after one transaction.
#[derive(Clone, Copy)]
pub struct View<'a> {
    tree: &'a Tree,
    past: Option<(Past<'a>, Zxid)>,
}

#[derive(Clone, Copy)]
enum Past<'a> {
    History(&'a History),
    Undo(&'a UndoIndex<'a>),
}

/// Identifies a znode within one state, so that a walk can continue there in a later iteration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeId(pub(super) Slot);

impl NodeId {
    /// The lowest id.
    pub const FIRST: NodeId = NodeId(ROOT);

    fn link(slot: Slot) -> Option<NodeId> {
        (slot != NONE).then_some(NodeId(slot))
    }
}

/// Identifies how a tree and its clones number their znodes. A tree that replaces another one numbers them differently.
#[derive(Debug, Default)]
pub struct Layout {
    shared_by_clones: Arc<AtomicUsize>,
    restored_at: Zxid,
}

impl Layout {
    /// Becomes the layout of `view`. Returns true if that is another one, so that remembered ids are void.
    pub fn update(&mut self, view: &View<'_>) -> bool {
        let Tree { pins, restored_at, .. } = view.tree;
        let differs = !Arc::ptr_eq(&self.shared_by_clones, pins) || self.restored_at != *restored_at;
        if differs {
            *self = Layout { shared_by_clones: Arc::clone(pins), restored_at: *restored_at };
        }
        differs
    }
}

impl<'a> View<'a> {
    pub fn current(tree: &'a Tree) -> View<'a> {
        View { tree, past: None }
    }

    /// Returns the view of an open state; `None` if the history has lost it.
    pub fn at(tree: &'a Tree, history: &'a History, state: Zxid) -> Option<View<'a>> {
        let past = (state != tree.last_zxid()).then_some((Past::History(history), state));
        history.has(tree, state).then_some(View { tree, past })
    }

    /// Returns the view of an earlier state. `undo` must have the images of all transactions since.
    pub fn undoing(tree: &'a Tree, undo: &'a UndoIndex<'a>, state: Zxid) -> View<'a> {
        View { tree, past: Some((Past::Undo(undo), state)) }
    }

    /// Returns the transaction that has last replaced the whole tree; zero if none has.
    pub fn restored_at(&self) -> Zxid {
        self.tree.restored_at
    }

    /// Returns the number of znodes, if that is known without a walk.
    pub fn node_count(&self) -> Option<usize> {
        self.past.is_none().then(|| self.tree.node_count())
    }

    /// Returns the znode at `path`, as [`Tree::get`] does.
    #[inline]
    pub fn get(&self, path: &str) -> Option<ViewNode<'a>> {
        let hash = Hashed::new(path)?.hash;
        let present = self.tree.find_hashed(hash, path);
        match self.past {
            None => present.map(|slot| self.present(slot)),
            Some((Past::History(history), state)) => self.find(history.deleted_after(hash, state).chain(present), path),
            Some((Past::Undo(undo), state)) => self.find(undo.deleted_after(hash, state).chain(present), path),
        }
    }

    fn find(&self, slots: impl Iterator<Item = Slot>, path: &str) -> Option<ViewNode<'a>> {
        let mut candidates = slots.filter_map(|slot| self.in_slot(slot));
        candidates.find(|node| if node.is_root() { path.len() <= 1 } else { self.is_at(*node, path) })
    }

    /// Returns a znode whose id comes from this state.
    #[inline]
    pub fn node(&self, id: NodeId) -> ViewNode<'a> {
        self.in_slot(id.0).expect("the links of a state lead to its znodes")
    }

    /// Returns the znode after `node` in a walk of the subtree of `top`, parents first.
    #[inline]
    pub fn successor(&self, mut node: ViewNode<'a>, top: NodeId) -> Option<NodeId> {
        let mut next = node.first_child();
        while next.is_none() && node.id != top {
            next = node.next_sibling();
            if next.is_none() {
                node = self.node(NodeId(node.record.parent()));
            }
        }
        next
    }

    /// Looks at the first znode from `from` on that may be an ephemeral of the session. Returns it if it is one, and the
    /// id to continue from; `None` at the end.
    pub fn next_ephemeral(&self, session: SessionId, from: NodeId) -> Option<(Option<ViewNode<'a>>, NodeId)> {
        let owned = self.tree.ephemerals.get(&session).and_then(|slots| slots.range(from.0..).next().copied());
        let changed = self.past.and_then(|(past, _)| match past {
            Past::History(history) => history.next_changed(from.0),
            Past::Undo(undo) => undo.next_changed(from.0),
        });
        let slot = owned.into_iter().chain(changed).min()?;
        Some((self.in_slot(slot).filter(|node| node.record.session() == Some(session)), NodeId(slot + 1)))
    }

    pub fn path_of(&self, node: ViewNode<'a>) -> String {
        let names: Vec<&str> = self.lineage(node).map(|node| node.name()).collect();
        names.into_iter().rev().flat_map(|name| ["/", name]).collect()
    }

    /// Returns the znode and its ancestors, without the root.
    fn lineage(&self, node: ViewNode<'a>) -> impl Iterator<Item = ViewNode<'a>> {
        let parent = |node: &ViewNode<'a>| NodeId::link(node.record.parent()).map(|id| self.node(id));
        core::iter::successors(Some(node), parent).filter(|node| !node.is_root())
    }

    fn is_at(&self, node: ViewNode<'a>, path: &str) -> bool {
        self.lineage(node).try_fold(path, |rest, node| rest.strip_suffix(node.name())?.strip_suffix('/')) == Some("")
    }

    #[inline]
    fn present(&self, slot: Slot) -> ViewNode<'a> {
        let record = &self.tree.slab[slot];
        ViewNode { id: NodeId(slot), record, content: record, data_len: None, acl: self.tree.acls.get(record.acl()) }
    }

    #[inline]
    fn in_slot(&self, slot: Slot) -> Option<ViewNode<'a>> {
        let changed = self.past.and_then(|(past, state)| match past {
            Past::History(history) => history.at(slot, state),
            Past::Undo(undo) => undo.at(slot, state),
        });
        let Some((image, content)) = changed else { return Some(self.present(slot)) };
        let content = content.unwrap_or_else(|| &self.tree.slab[slot]);
        Some(ViewNode {
            id: NodeId(slot),
            record: image.record.as_ref()?,
            content,
            data_len: Some(image.data_len),
            acl: &image.acl,
        })
    }
}

/// A znode in one state of the tree.
#[derive(Clone, Copy)]
pub struct ViewNode<'a> {
    id: NodeId,
    record: &'a NodeRecord,
    /// The record that has the name and the data.
    content: &'a NodeRecord,
    /// Length of the data in an earlier state, whose history may not have the data itself.
    data_len: Option<usize>,
    acl: &'a AclRef,
}

impl<'a> ViewNode<'a> {
    pub fn id(&self) -> NodeId {
        self.id
    }

    pub fn is_root(&self) -> bool {
        self.id.0 == ROOT
    }

    pub fn name(&self) -> &'a str {
        name_of(self.content)
    }

    /// Returns the data; `None` is null, which is not the same as empty.
    pub fn data(&self) -> Option<&'a [u8]> {
        self.content.data()
    }

    pub fn stat(&self) -> Stat {
        self.record.stat(self.data_len.unwrap_or_else(|| self.content.data_len()))
    }

    pub fn acl(&self) -> &'a AclRef {
        self.acl
    }

    /// Returns true if the data is the ensemble's membership.
    pub fn is_membership(&self) -> bool {
        self.record.modified().version == MEMBERSHIP && self.stat().data_length > 0
    }

    pub fn is_ephemeral(&self) -> bool {
        self.record.is_ephemeral()
    }

    pub fn first_child(&self) -> Option<NodeId> {
        NodeId::link(self.record.first_child())
    }

    pub fn next_sibling(&self) -> Option<NodeId> {
        NodeId::link(self.record.next())
    }
}
