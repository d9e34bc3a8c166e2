//! Replaces the tree by that of a snapshot, on all servers with the same transaction.
//!
//! The snapshot's bytes were written into the tree before, as the data of ordinary nodes. They are thus in the log, in
//! snapshots and in the state that a learner gets, and every server gets the same result, whenever it applies the
//! transaction.
//!
//! **Nodes** are the snapshot's, with all fields of their stats. **Sessions** are the snapshot's, too. A session that
//! exists now and not in the snapshot ends. One that is in both keeps its present entry: its timeout and its owner are
//! newer than the snapshot's, and an earlier owner must not be let in again. One that has ended since the snapshot is
//! back, but has no owner, for the same reason: its client can resume it, otherwise it expires.

use super::apply::{Applied, ApplyError, Change, MEMBERSHIP, OpResult, Restored};
use super::loader::{LoadError, Loader};
use super::node::{NodeRecord, ROOT, Slot};
use super::path::{Hashed, PathHash, ROOT_HASH, child_hash};
use super::{Admissions, CONFIG_PATH, SessionEntry, Tree, digest};
use crate::acl::AclRef;
use crate::frame::Frame;
use crate::ids::{SessionId, Tag, Zxid};
use crate::txn::{self, TxnType, v1};
use crate::watch::EventType;
use thiserror::Error;

/// Reason that the tree cannot be replaced by the snapshot stored in it.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum RestoreError {
    #[error("znode {0:?} does not exist")]
    Nothing(String),
    #[error(transparent)]
    Load(#[from] LoadError),
    /// Later transactions would make nodes that are older than the snapshot's.
    #[error("the snapshot is at zxid {snapshot}, but the next zxid here is {next}")]
    Newer { snapshot: Zxid, next: Zxid },
    #[error("the snapshot is at zxid {snapshot}, but contains a znode with zxid {node}")]
    NodeNewer { snapshot: Zxid, node: Zxid },
}

impl Tree {
    /// Returns the state after the transaction `zxid`, which replaces the tree by the snapshot stored in the children
    /// of the node at `path`.
    pub fn restored(&self, path: &str, zxid: Zxid) -> Result<Tree, RestoreError> {
        let mut tree = self.staged(path)?;
        let snapshot = tree.last_zxid;
        if snapshot >= zxid {
            return Err(RestoreError::Newer { snapshot, next: zxid });
        }
        tree.check_zxids()?;
        tree.inherit_sessions(self);
        tree.inherit_membership(self);
        tree.admissions.clone_from(&self.admissions);
        tree.digest =
            tree.digest.wrapping_sub(digest::of_restore(tree.restored_at)).wrapping_add(digest::of_restore(zxid));
        (tree.restored_at, tree.last_zxid) = (zxid, zxid);
        tree.snapshots_begun = self.snapshots_begun;
        Ok(tree)
    }

    /// Returns roughly how much memory a transaction may take: its length, or for a restore, that of its snapshot.
    pub fn bytes_to_apply(&self, frame: &Frame<'_>) -> u64 {
        let restore = (frame.txn_type() == TxnType::Restore as i32).then(|| txn::read_restore(frame.body()));
        match restore.and_then(|txn| self.get(&txn.ok()?.path)) {
            Some(staged) => self.children(staged.slot).map(|piece| self.slab[piece].data_len() as u64).sum(),
            None => frame.as_bytes().len() as u64,
        }
    }

    /// Loads the snapshot stored in the children of a node, in the order of their names.
    fn staged(&self, path: &str) -> Result<Tree, RestoreError> {
        let node = self.get(path).ok_or_else(|| RestoreError::Nothing(path.into()))?;
        let mut names: Vec<&str> = node.children().collect();
        names.sort_unstable();
        let mut loader = Loader::new();
        for name in names {
            let piece = self.get(&format!("{path}/{name}")).expect("a child can be found by its path");
            loader.feed(piece.data().unwrap_or_default())?;
        }
        Ok(loader.finish()?)
    }

    /// Returns an error if a node is newer than the state that it is part of: its next change would lower its zxids.
    pub fn check_zxids(&self) -> Result<(), RestoreError> {
        let snapshot = self.last_zxid;
        let newest = self.subtree(super::ROOT).map(|slot| {
            let node = &self.slab[slot];
            node.czxid().max(node.modified().mzxid).max(node.directory().pzxid)
        });
        match newest.max() {
            Some(node) if node > snapshot.0 => Err(RestoreError::NodeNewer { snapshot, node: Zxid(node) }),
            _ => Ok(()),
        }
    }

    fn inherit_sessions(&mut self, present: &Tree) {
        let kept: Vec<(SessionId, SessionEntry)> = self
            .sessions()
            .map(|(id, entry)| (id, *present.session(id).unwrap_or(&SessionEntry { owner: Tag::NONE, ..*entry })))
            .collect();
        for (id, entry) in kept {
            self.set_session(id, Some(entry));
        }
    }

    /// Removes what belongs to the ensemble that the state came from: its members, and the admissions of their disks.
    pub fn forget_ensemble(&mut self) {
        self.inherit_membership(&Tree::new());
        self.forget_admissions();
    }

    /// Makes the state one that every release can read.
    pub fn forget_admissions(&mut self) {
        self.admissions = Admissions::default();
    }

    /// Keeps the members of the ensemble, which need not be those of the snapshot.
    fn inherit_membership(&mut self, present: &Tree) {
        let at = Hashed::new(CONFIG_PATH).expect("a path");
        let find = |tree: &Tree| tree.find_hashed(at.hash, CONFIG_PATH);
        let (Some(from), Some(to)) = (find(present), find(self)) else { return };
        let node = &present.slab[from];
        if node.modified().version == MEMBERSHIP || self.slab[to].modified().version == MEMBERSHIP {
            self.overwrite(at.hash, (to, CONFIG_PATH), (node.data(), None), node.modified());
        }
    }

    pub(super) fn restore(
        &mut self,
        zxid: Zxid,
        txn: &v1::ArchivedRestore<'_>,
        out: &mut Applied,
    ) -> Result<(), ApplyError> {
        let new = self.restored(&txn.path, zxid)?;
        let (stated, found) = (txn.digest.to_native(), new.digest);
        if stated != found {
            return Err(ApplyError::RestoredDigest { stated, found });
        }
        push_changes(self, &new, out);
        let ended = self.sessions().map(|(id, _)| id).filter(|id| new.session(*id).is_none()).collect();
        let back = new.sessions().filter(|(id, _)| self.session(*id).is_none());
        let back = back.map(|(id, entry)| (id, entry.timeout_ms)).collect();
        out.results.push(OpResult::Restored(Box::new(Restored { digest: found, ended, back })));
        let mut old = std::mem::replace(self, new);
        self.replaced = if old.walk.is_some() { Some(Box::new(old)) } else { old.replaced.take() };
        Ok(())
    }
}

// Changes between a tree and the one that replaces it, reported to clients that watch its nodes.

/// Appends every change that a client may watch for. Deleted nodes come before their parents, created ones behind them.
///
/// A node that is in both trees counts as changed if its data differs, or any number that a change of data sets. That
/// it was deleted and created again in between is not reported on its own. The same holds for children of the same
/// names.
pub(super) fn push_changes(old: &Tree, new: &Tree, out: &mut Applied) {
    let mut both = vec![Pair { old: ROOT, new: ROOT, hash: ROOT_HASH }];
    while let Some(pair) = both.pop() {
        let (before, after) = (&old.slab[pair.old], &new.slab[pair.new]);
        if has_other_data(before, after) {
            push(out, EventType::NodeDataChanged, new, pair.new, None);
        }
        let mut same_names = true;
        for child in old.children(pair.old) {
            let hash = child_hash(pair.hash, old.slab[child].name());
            match twin(new, pair.new, hash, &old.slab[child]) {
                Some(twin) => both.push(Pair { old: child, new: twin, hash }),
                None => {
                    same_names = false;
                    push_deleted(old, child, &new.acls.get(after.acl()).clone(), out);
                }
            }
        }
        for child in new.children(pair.new) {
            let hash = child_hash(pair.hash, new.slab[child].name());
            if twin(old, pair.old, hash, &new.slab[child]).is_none() {
                same_names = false;
                push_created(new, child, out);
            }
        }
        let counters = |node: &NodeRecord| (node.directory().pzxid, node.create_count());
        if same_names && counters(before) != counters(after) {
            push(out, EventType::NodeChildrenChanged, new, pair.new, None);
        }
    }
}

/// A path that is in both trees.
struct Pair {
    old: Slot,
    new: Slot,
    hash: PathHash,
}

fn has_other_data(before: &NodeRecord, after: &NodeRecord) -> bool {
    let numbers = |node: &NodeRecord| (node.czxid(), node.modified());
    numbers(before) != numbers(after) || before.data() != after.data()
}

/// Returns the child of `parent` with the name of `node`.
fn twin(tree: &Tree, parent: Slot, hash: PathHash, node: &NodeRecord) -> Option<Slot> {
    tree.index.find(hash, |slot| tree.slab[slot].parent() == parent && tree.slab[slot].name() == node.name())
}

fn push_deleted(old: &Tree, top: Slot, list_above: &AclRef, out: &mut Applied) {
    let gone: Vec<Slot> = old.subtree(top).collect();
    for slot in gone.into_iter().rev() {
        let above = if slot == top { list_above.clone() } else { list(old, old.slab[slot].parent()) };
        push(out, EventType::NodeDeleted, old, slot, above);
    }
}

fn push_created(new: &Tree, top: Slot, out: &mut Applied) {
    for slot in new.subtree(top) {
        push(out, EventType::NodeCreated, new, slot, list(new, new.slab[slot].parent()));
    }
}

fn push(out: &mut Applied, kind: EventType, tree: &Tree, slot: Slot, parent_acl: AclRef) {
    let path = out.push_path_with(|text| tree.push_path_of(slot, text));
    out.changes.push(Change { kind, path, acl: list(tree, slot), parent_acl });
}

fn list(tree: &Tree, slot: Slot) -> AclRef {
    tree.acls.get(tree.slab[slot].acl()).clone()
}
