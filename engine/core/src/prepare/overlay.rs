//! Proposed changes that are not applied yet. Requests are checked against them and the tree.
//!
//! ZooKeeper's `outstandingChanges`. An entry lives until the newest transaction that touched its path is applied; then the tree
//! has the same data.

use crate::acl::AclRef;
use crate::ids::{SessionId, Stat, Zxid};
use crate::tree::{Kind, Tree, visible_cversion};
use crate::work::{self, Work};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

/// Number of entries for which an emptied overlay keeps memory.
const KEPT: usize = 16_384;

/// Fields of a node that validation needs.
#[derive(Clone, Debug)]
pub struct Record {
    pub version: i32,
    pub aversion: i32,
    /// Number of creates ever done below the node: the next sequence number.
    pub creates: i32,
    pub children: u32,
    /// Stored owner marker.
    pub owner: i64,
    pub data_len: usize,
    pub acl: AclRef,
    /// Zxids and times; the other fields are not kept up to date.
    pub stamps: Stat,
}

impl Record {
    /// Counts a new child, created by the transaction `zxid`.
    pub fn add_child(&mut self, zxid: Zxid) {
        let creates = self.creates.wrapping_add(1);
        if creates > self.creates {
            self.stamps.pzxid = zxid.wire();
        }
        (self.creates, self.children) = (creates, self.children + 1);
    }

    /// Returns the owner of an ephemeral znode.
    fn session(&self) -> Option<SessionId> {
        match Kind::from_owner(self.owner) {
            Some(Kind::Ephemeral(session)) => Some(session),
            _ => None,
        }
    }

    /// Returns the stat that clients will see.
    pub fn stat(&self) -> Stat {
        Stat {
            version: self.version,
            cversion: visible_cversion(self.creates, self.children),
            aversion: self.aversion,
            ephemeral_owner: self.session().map_or(0, |session| session.0),
            data_length: self.data_len as i32,
            num_children: self.children as i32,
            ..self.stamps
        }
    }
}

#[derive(Clone, Debug)]
struct Change {
    zxid: Zxid,
    /// `None` if the node is deleted.
    record: Option<Record>,
}

#[derive(Debug, Default)]
pub struct Overlay {
    changes: HashMap<Arc<str>, Change>,
    order: VecDeque<(Zxid, Arc<str>)>,
    /// Entries that the multi in progress has replaced, newest last.
    undo: Option<Vec<(Arc<str>, Option<Change>)>>,
    indexes: Indexes,
    /// Work of the checks since [`Overlay::take_work`].
    work: Work,
}

/// The paths of `changes` at which a znode will exist.
#[derive(Debug, Default)]
struct Indexes {
    /// Those of ephemeral znodes.
    by_owner: BTreeMap<SessionId, BTreeSet<Arc<str>>>,
    /// All of them, but only while recursive deletes need them: other writes should not pay for a sorted set.
    sorted: Option<BTreeSet<Arc<str>>>,
    /// Updates of `sorted` after which keeping it has cost more than building it again.
    updates_left: usize,
}

impl Indexes {
    /// Notes that the entry of `path` has changed; `None` stands for a deletion or no entry.
    fn update(&mut self, path: &Arc<str>, old: Option<&Record>, new: Option<&Record>) {
        let (old_owner, new_owner) = (old.and_then(Record::session), new.and_then(Record::session));
        if old_owner != new_owner {
            if let Some(owner) = old_owner
                && let Some(paths) = self.by_owner.get_mut(&owner)
                && paths.remove(path)
                && paths.is_empty()
            {
                self.by_owner.remove(&owner);
            }
            if let Some(owner) = new_owner {
                self.by_owner.entry(owner).or_default().insert(Arc::clone(path));
            }
        }
        if let Some(sorted) = &mut self.sorted
            && old.is_some() != new.is_some()
        {
            if new.is_some() {
                sorted.insert(Arc::clone(path));
            } else {
                sorted.remove(path);
            }
            self.updates_left -= 1;
            if self.updates_left == 0 {
                self.sorted = None;
            }
        }
    }
}

fn record_of(change: Option<&Change>) -> Option<&Record> {
    change?.record.as_ref()
}

impl Overlay {
    /// Returns the node as it will be when all proposals have been applied.
    pub fn record(&self, tree: &Tree, path: &str) -> Option<Record> {
        let path = if path.is_empty() { "/" } else { path };
        if !self.changes.is_empty()
            && let Some(change) = self.changes.get(path)
        {
            return change.record.clone();
        }
        tree.get(path).map(|node| {
            let stat = node.stat();
            Record {
                version: stat.version,
                aversion: stat.aversion,
                creates: node.create_count(),
                children: node.child_count(),
                owner: node.owner(),
                data_len: node.data().map_or(0, <[u8]>::len),
                acl: node.acl().clone(),
                stamps: stat,
            }
        })
    }

    /// Returns every path below `top`, or equal to it, with an outstanding change, and true if a node will be there. Takes time
    /// in proportion to the whole overlay.
    pub fn below(&self, top: &str) -> BTreeMap<&Arc<str>, bool> {
        let is_below = |path: &str| path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        #[allow(clippy::disallowed_methods, reason = "the result is sorted")]
        let changes = self.changes.iter().filter(|(path, _)| is_below(path));
        changes.map(|(path, change)| (path, change.record.is_some())).collect()
    }

    /// Returns the changed znodes that will exist below `top`, in the order of their paths.
    pub(super) fn existing_below(&mut self, top: &str) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.indexes.updates_left = KEPT + self.changes.len();
        let sorted = self.indexes.sorted.get_or_insert_with(|| {
            self.work += work::EVENT * self.changes.len() as Work;
            #[allow(clippy::disallowed_methods, reason = "the result is sorted")]
            let existing = self.changes.iter().filter(|(_, change)| change.record.is_some());
            existing.map(|(path, _)| Arc::clone(path)).collect()
        });
        // '0' follows '/'.
        let (first, end) = (format!("{top}/"), format!("{top}0"));
        sorted.range::<str, _>((Bound::Included(&*first), Bound::Excluded(&*end)))
    }

    /// Returns true if a proposal changes the node.
    pub fn changes(&self, path: &str) -> bool {
        self.changes.contains_key(path)
    }

    /// Notes the node's state after the transaction `zxid`; `None` deletes it.
    pub fn put(&mut self, path: &str, zxid: Zxid, record: Option<Record>) {
        let path = if path.is_empty() { "/" } else { path };
        self.work += work::CHANGE / 2 + work::bytes(path.len());
        let (key, old) = match self.changes.get_key_value_mut(path) {
            Some((key, old)) => {
                self.indexes.update(key, old.record.as_ref(), record.as_ref());
                (Arc::clone(key), Some(std::mem::replace(old, Change { zxid, record })))
            }
            None => {
                let key: Arc<str> = path.into();
                self.indexes.update(&key, None, record.as_ref());
                self.changes.insert(Arc::clone(&key), Change { zxid, record });
                (key, None)
            }
        };
        self.order.push_back((zxid, Arc::clone(&key)));
        if let Some(undo) = &mut self.undo {
            undo.push((key, old));
        }
    }

    /// Begins a group of changes that can be rolled back together.
    pub fn begin(&mut self) {
        assert!(self.undo.is_none(), "multis do not nest");
        self.undo = Some(Vec::new());
    }

    /// Keeps the changes since [`Overlay::begin`].
    pub fn keep(&mut self) {
        self.undo = None;
    }

    /// Rolls back the changes since [`Overlay::begin`].
    pub fn roll_back(&mut self) {
        for (path, old) in self.undo.take().unwrap_or_default().into_iter().rev() {
            let popped = self.order.pop_back();
            assert!(popped.is_some_and(|(_, last)| last == path), "changes are undone in reverse order");
            self.indexes.update(&path, record_of(self.changes.get(&path)), record_of(old.as_ref()));
            match old {
                Some(change) => self.changes.insert(path, change),
                None => self.changes.remove(&path),
            };
        }
    }

    pub fn applied(&mut self, zxid: Zxid) {
        while let Some((_, path)) = self.order.pop_front_if(|(z, _)| *z <= zxid) {
            if let Entry::Occupied(change) = self.changes.entry(path)
                && change.get().zxid <= zxid
            {
                let (path, change) = change.remove_entry();
                self.indexes.update(&path, change.record.as_ref(), None);
            }
        }
        debug_assert!(!self.order.is_empty() || self.changes.is_empty(), "an entry without its place in the order");
        if self.order.is_empty() && self.order.capacity() > 4 * KEPT {
            self.order.shrink_to(KEPT);
            self.changes.shrink_to(KEPT);
        }
    }

    /// Returns every path with an outstanding change, and true if the session will own an ephemeral node there. Takes time in
    /// proportion to the whole overlay.
    pub fn ephemerals(&self, owner: i64) -> impl Iterator<Item = (&Arc<str>, bool)> {
        self.order.iter().filter_map(move |(zxid, path)| {
            let change = self.changes.get(path).filter(|change| change.zxid == *zxid)?;
            Some((path, change.record.as_ref().is_some_and(|record| record.owner == owner)))
        })
    }

    /// Returns the changed znodes that the session will own.
    pub(crate) fn owned_by(&self, owner: SessionId) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.indexes.by_owner.get(&owner).map(BTreeSet::iter).unwrap_or_default()
    }

    /// Counts work of a check, beyond its changes.
    pub(super) fn charge(&mut self, work: Work) {
        self.work += work;
    }

    /// Returns the work of the checks since the last call, also of those that failed.
    pub fn take_work(&mut self) -> Work {
        std::mem::take(&mut self.work)
    }

    pub fn len(&self) -> usize {
        self.order.len()
    }

    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::AclRef;

    fn record(owner: i64) -> Option<Record> {
        let acl = AclRef::default();
        let stamps = Stat::default();
        Some(Record { version: 0, aversion: 0, creates: 0, children: 0, owner, data_len: 0, acl, stamps })
    }

    #[test]
    fn a_node_belongs_to_whoever_made_it_last() {
        let mut overlay = Overlay::default();
        let of = |overlay: &Overlay, owner| -> Vec<String> {
            overlay.owned_by(SessionId(owner)).map(|path| path.to_string()).collect()
        };
        overlay.put("/a", Zxid(1), record(7));
        overlay.put("/a", Zxid(2), None);
        overlay.put("/a", Zxid(3), record(8));
        overlay.put("/b", Zxid(4), record(7));
        overlay.begin();
        overlay.put("/b", Zxid(5), None);
        overlay.put("/c", Zxid(5), record(8));
        overlay.roll_back();
        assert_eq!([of(&overlay, 7), of(&overlay, 8)], [["/b"], ["/a"]]);
        overlay.applied(Zxid(4));
        assert!(overlay.indexes.by_owner.is_empty());
    }

    #[test]
    fn znodes_below_a_path_are_found_without_a_scan_for_each_request() {
        let mut overlay = Overlay::default();
        for path in ["/a", "/a-", "/a/b", "/a/c", "/a0"] {
            overlay.put(path, Zxid(1), record(0));
        }
        assert_eq!(overlay.existing_below("/a").count(), 2);
        overlay.put("/a/b", Zxid(2), None);
        overlay.put("/a/c/d", Zxid(2), record(0));
        overlay.take_work();
        assert_eq!(overlay.existing_below("/a").map(|path| &**path).collect::<Vec<_>>(), ["/a/c", "/a/c/d"]);
        assert_eq!(overlay.take_work(), 0);
    }
}
