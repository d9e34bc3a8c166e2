//! Lazy walks for deletions that are too large for one iteration: a session's ephemeral znodes, and subtrees.

use super::node::{NONE, Slot};
use super::{Node, Tree};
use crate::ids::SessionId;
use std::collections::BTreeSet;

/// The znode at which a walk continues. The tree may change meanwhile, so it is identified by path and czxid.
#[derive(Debug)]
pub(crate) struct Bookmark {
    path: String,
    czxid: u64,
}

impl Tree {
    /// Returns the number of a session's ephemeral znodes.
    pub(crate) fn count_owned(&self, session: SessionId) -> usize {
        self.ephemerals.get(&session).map_or(0, BTreeSet::len)
    }

    /// Returns the paths of a session's ephemeral znodes, in no particular order.
    pub(crate) fn paths_owned(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.ephemerals.get(&session).into_iter().flatten().map(|slot| self.path_of(*slot))
    }

    /// Returns the paths of `top` and all znodes below it, children before their parents.
    pub(crate) fn paths_bottom_up(&self, top: &str) -> impl Iterator<Item = String> {
        let top = self.get(top).map(|node| node.slot);
        let first_leaf = |slot: Slot| {
            let line = std::iter::successors(Some(slot), |slot| self.children(*slot).next());
            line.last().unwrap_or(slot)
        };
        let slots = std::iter::successors(top.map(first_leaf), move |slot| {
            let node = &self.slab[*slot];
            (Some(*slot) != top).then(|| if node.next() == NONE { node.parent() } else { first_leaf(node.next()) })
        });
        slots.map(|slot| self.path_of(slot))
    }

    /// Returns true if a walk can continue at the bookmark.
    pub(crate) fn has_bookmarked(&self, bookmark: &Bookmark) -> bool {
        self.get(&bookmark.path).is_some_and(|node| node.record.czxid() == bookmark.czxid)
    }

    /// Visits at most `most` znodes of the subtree `top`, parents first, beginning at `from` or else at `top`. Returns
    /// where to continue; `None` at the end.
    pub(crate) fn visit_subtree(
        &self,
        top: &str,
        from: Option<&Bookmark>,
        most: usize,
        mut visit: impl FnMut(Node<'_>),
    ) -> Option<Bookmark> {
        let top = self.get(top)?.slot;
        let mut slot = from.and_then(|from| self.get(&from.path)).map_or(top, |node| node.slot);
        for _ in 0..most {
            visit(Node { tree: self, slot, record: &self.slab[slot] });
            slot = self.successor(slot, top)?;
        }
        Some(Bookmark { path: self.path_of(slot), czxid: self.slab[slot].czxid() })
    }
}
