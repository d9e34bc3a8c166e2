//! Proposed changes that are not applied yet. Requests are checked against them and the tree.
//!
//! ZooKeeper's `outstandingChanges`. An entry lives until the newest transaction that touched its path is applied; then the tree
//! has the same data.

use crate::acl::AclRef;
use crate::frame::FrameHeader;
use crate::ids::{SessionId, Stat, Zxid};
use crate::tree::path::{Key, PathHash};
use crate::tree::{Kind, Node, NodeLocation, Tree, visible_cversion};
use crate::work::{self, Work};
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, Range};
use std::sync::Arc;

/// Number of entries for which an emptied overlay keeps memory.
const KEPT: usize = 16_384;
/// Bytes of paths for which it does, and below which the paths of applied changes are not removed.
const KEPT_PATH_BYTES: usize = 256 << 10;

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
    /// Slot in the tree; [`NodeLocation::UNKNOWN`] if its creation is only proposed.
    pub(super) slot: u32,
}

impl Record {
    fn of(node: Node<'_>) -> Record {
        let stat = node.stat();
        Record {
            version: stat.version,
            aversion: stat.aversion,
            creates: node.create_count(),
            children: node.child_count(),
            owner: node.owner(),
            data_len: stat.data_length as usize,
            acl: node.acl().clone(),
            stamps: stat,
            slot: node.slot(),
        }
    }

    /// Returns the record of a znode that this transaction creates.
    #[inline]
    pub(super) fn created(header: &FrameHeader, owner: i64, data_len: usize, acl: AclRef) -> Record {
        let (zxid, wall, slot) = (header.zxid.wire(), header.wall.0, NodeLocation::UNKNOWN);
        let stamps = Stat { czxid: zxid, mzxid: zxid, pzxid: zxid, ctime: wall, mtime: wall, ..Stat::default() };
        Record { version: 0, aversion: 0, creates: 0, children: 0, owner, data_len, acl, stamps, slot }
    }

    /// Counts a new child, created by the transaction `zxid`.
    pub fn add_child(&mut self, zxid: Zxid) {
        let creates = self.creates.wrapping_add(1);
        if creates > self.creates {
            self.stamps.pzxid = zxid.wire();
        }
        (self.creates, self.children) = (creates, self.children + 1);
    }

    /// Returns the owner of an ephemeral znode.
    pub(super) fn session(&self) -> Option<SessionId> {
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

#[derive(Debug)]
struct Change {
    zxid: Zxid,
    hash: PathHash,
    /// Position of the path among all bytes that were ever added to [`Changes::paths`].
    path: Range<usize>,
    /// `None` if the node is deleted.
    record: Option<Record>,
    /// Number of the change of the same path that this one has superseded.
    supersedes: Option<usize>,
    is_superseded: bool,
}

/// Changes in the order of their transactions, numbered without gaps. Adding one allocates nothing.
#[derive(Debug, Default)]
struct Changes {
    queue: VecDeque<Change>,
    /// Number of the first change in `queue`.
    first: usize,
    /// Their paths, end to end, and the position of the first byte that is kept.
    paths: String,
    paths_start: usize,
}

impl Changes {
    fn get(&self, number: usize) -> &Change {
        &self.queue[number - self.first]
    }

    fn get_mut(&mut self, number: usize) -> &mut Change {
        &mut self.queue[number - self.first]
    }

    /// Returns the number of the next change.
    fn end(&self) -> usize {
        self.first + self.queue.len()
    }

    fn path(&self, change: &Change) -> &str {
        &self.paths[change.path.start - self.paths_start..change.path.end - self.paths_start]
    }

    fn is_of(&self, number: usize, key: Key<'_>) -> bool {
        let change = self.get(number);
        change.hash == key.hash && self.path(change) == key.path
    }

    /// Frees the paths of applied changes, if they are the larger part.
    fn trim(&mut self) {
        let unused = self.queue.front().map_or(self.paths.len(), |first| first.path.start - self.paths_start);
        if unused > KEPT_PATH_BYTES / 2 && unused > self.paths.len() / 2 {
            self.paths.drain(..unused);
            self.paths.shrink_to(KEPT_PATH_BYTES.max(4 * self.paths.len()));
            self.paths_start += unused;
        }
    }
}

#[derive(Debug, Default)]
pub struct Overlay {
    changes: Changes,
    /// Number of the newest change of each path, by the hash that also finds the path in the tree. As there, names
    /// that are chosen to collide make the search longer.
    newest: HashTable<usize>,
    /// Number of the first change of the multi in progress.
    undo: Option<usize>,
    /// Number of the first change that [`Overlay::take_new_changes`] has not returned.
    first_new: usize,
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
    #[inline]
    fn update(&mut self, path: &str, old: Option<&Record>, new: Option<&Record>) {
        let is_persistent = |record: Option<&Record>| record.is_none_or(|record| record.owner == 0);
        if self.sorted.is_some() || !is_persistent(old) || !is_persistent(new) {
            self.update_sets(path, old, new);
        }
    }

    fn update_sets(&mut self, path: &str, old: Option<&Record>, new: Option<&Record>) {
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
                self.by_owner.entry(owner).or_default().insert(path.into());
            }
        }
        if let Some(sorted) = &mut self.sorted
            && old.is_some() != new.is_some()
        {
            if new.is_some() {
                sorted.insert(path.into());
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

impl Overlay {
    /// Returns the node as it will be when all proposals have been applied.
    pub fn record(&self, tree: &Tree, path: &str) -> Option<Record> {
        self.record_by_key(tree, Key::new(path)?)
    }

    pub(super) fn record_by_key(&self, tree: &Tree, key: Key<'_>) -> Option<Record> {
        match self.newest_change(key) {
            Some(change) => change.record.clone(),
            None => tree.get_by_key(key).map(Record::of),
        }
    }

    fn newest_change(&self, key: Key<'_>) -> Option<&Change> {
        self.newest.find(key.hash, |number| self.changes.is_of(*number, key)).map(|number| self.changes.get(*number))
    }

    /// Returns the changed znodes that will exist below `top`, in the order of their paths.
    pub(super) fn existing_below(&mut self, top: &str) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.indexes.updates_left = KEPT + self.newest.len();
        let sorted = self.indexes.sorted.get_or_insert_with(|| {
            self.work += work::EVENT * self.newest.len() as Work;
            let existing = self.changes.queue.iter().filter(|change| !change.is_superseded && change.record.is_some());
            existing.map(|change| self.changes.path(change).into()).collect()
        });
        // '0' follows '/'.
        let (first, end) = (format!("{top}/"), format!("{top}0"));
        sorted.range::<str, _>((Bound::Included(&*first), Bound::Excluded(&*end)))
    }

    /// Returns the changes in their order, each with its transaction and the place of its znode. A create or a delete
    /// changes the parent first: the tree relies on that when it applies them.
    pub(crate) fn places(&self) -> impl Iterator<Item = (Zxid, Option<NodeLocation>)> {
        self.changes.queue.iter().map(|change| {
            let slot = change.record.as_ref().map_or(NodeLocation::UNKNOWN, |record| record.slot);
            (change.zxid, Some(NodeLocation { hash: change.hash, slot }))
        })
    }

    /// Returns the transaction and the path hash of each change since the last call.
    pub(crate) fn take_new_changes(&mut self) -> impl Iterator<Item = (Zxid, PathHash)> {
        let first = core::mem::replace(&mut self.first_new, self.changes.end());
        self.changes.queue.range(first.saturating_sub(self.changes.first)..).map(|change| (change.zxid, change.hash))
    }

    /// Returns true if a proposal changes the node.
    pub fn changes(&self, path: &str) -> bool {
        !self.is_empty() && Key::new(path).is_some_and(|key| self.newest_change(key).is_some())
    }

    /// Notes the node's state after the transaction `zxid`; `None` deletes it.
    ///
    /// # Panics
    /// If the path does not begin with a slash.
    pub fn put(&mut self, path: &str, zxid: Zxid, record: Option<Record>) {
        self.put_by_key(Key::new(path).expect("only valid paths are changed"), zxid, record);
    }

    pub(super) fn put_by_key(&mut self, key: Key<'_>, zxid: Zxid, record: Option<Record>) {
        self.work += work::CHANGE / 2 + work::bytes(key.path.len());
        let (number, changes) = (self.changes.end(), &mut self.changes);
        let supersedes = match self.newest.entry(key.hash, |at| changes.is_of(*at, key), |at| changes.get(*at).hash) {
            Entry::Occupied(mut newest) => Some(core::mem::replace(newest.get_mut(), number)),
            Entry::Vacant(vacant) => {
                vacant.insert(number);
                None
            }
        };
        let old = supersedes.map(|old| changes.get_mut(old));
        let old = old.and_then(|old| {
            old.is_superseded = true;
            old.record.as_ref()
        });
        self.indexes.update(key.path, old, record.as_ref());
        let start = changes.paths_start + changes.paths.len();
        changes.paths.push_str(key.path);
        let path = start..start + key.path.len();
        changes.queue.push_back(Change { zxid, hash: key.hash, path, record, supersedes, is_superseded: false });
    }

    /// Begins a group of changes that can be rolled back together.
    pub fn begin(&mut self) {
        assert!(self.undo.is_none(), "multis do not nest");
        self.undo = Some(self.changes.end());
    }

    /// Keeps the changes since [`Overlay::begin`].
    pub fn keep(&mut self) {
        self.undo = None;
    }

    /// Rolls back the changes since [`Overlay::begin`].
    pub fn roll_back(&mut self) {
        let Some(first) = self.undo.take() else { return };
        let changes = &mut self.changes;
        for number in (first..changes.end()).rev() {
            let change = changes.queue.pop_back().expect("nothing is applied during a multi");
            let newest = self.newest.find_entry(change.hash, |at| *at == number).expect("later changes are undone");
            match change.supersedes {
                Some(old) => (*newest.into_mut(), changes.get_mut(old).is_superseded) = (old, false),
                None => _ = newest.remove(),
            }
            let old = change.supersedes.and_then(|old| changes.get(old).record.as_ref());
            self.indexes.update(changes.path(&change), change.record.as_ref(), old);
            changes.paths.truncate(change.path.start - changes.paths_start);
        }
    }

    /// Forgets the changes through this transaction, which the tree has now.
    pub fn applied(&mut self, zxid: Zxid) {
        let changes = &mut self.changes;
        while let Some(change) = changes.queue.front().filter(|change| change.zxid <= zxid) {
            if !change.is_superseded {
                let newest = self.newest.find_entry(change.hash, |at| *at == changes.first);
                newest.expect("a change is superseded or the newest of its path").remove();
                self.indexes.update(changes.path(change), change.record.as_ref(), None);
            }
            changes.queue.pop_front();
            changes.first += 1;
        }
        changes.trim();
        if changes.queue.is_empty() && changes.queue.capacity() > 4 * KEPT {
            changes.queue.shrink_to(KEPT);
            self.newest = HashTable::new();
        }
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

    pub fn is_empty(&self) -> bool {
        self.changes.queue.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::AclRef;

    fn record(owner: i64) -> Option<Record> {
        let acl = AclRef::default();
        let stamps = Stat::default();
        Some(Record {
            version: 0,
            aversion: 0,
            creates: 0,
            children: 0,
            owner,
            data_len: 0,
            acl,
            stamps,
            slot: NodeLocation::UNKNOWN,
        })
    }

    fn of(overlay: &Overlay, owner: i64) -> Vec<String> {
        overlay.owned_by(SessionId(owner)).map(|path| path.to_string()).collect()
    }

    fn below_a(overlay: &mut Overlay) -> Vec<String> {
        overlay.existing_below("/a").map(|path| path.to_string()).collect()
    }

    #[test]
    fn ephemeral_belongs_to_the_session_that_created_it_last() {
        let mut overlay = Overlay::default();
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

    #[test]
    fn a_subtree_shows_the_newest_outstanding_change_of_each_path() {
        let mut overlay = Overlay::default();
        for path in ["/", "/a", "/a-", "/a/b", "/a/c", "/ab", "/b/a"] {
            overlay.put(path, Zxid(1), record(0));
        }
        overlay.put("/a/b", Zxid(2), None);
        overlay.put("/a/c/d", Zxid(2), record(0));
        overlay.begin();
        overlay.put("/a/c/d", Zxid(3), None);
        overlay.put("/a/e", Zxid(3), record(0));
        overlay.roll_back();
        assert_eq!(below_a(&mut overlay), ["/a/c", "/a/c/d"]);
        overlay.applied(Zxid(1));
        assert_eq!(below_a(&mut overlay), ["/a/c/d"]);
        assert!(overlay.changes("/a/b"), "its deletion is outstanding");
        overlay.applied(Zxid(2));
        assert!(below_a(&mut overlay).is_empty() && overlay.is_empty());
    }

    #[test]
    fn ephemerals_list_each_changed_path_once_with_its_last_owner() {
        let mut overlay = Overlay::default();
        for path in ["/kept", "/deleted", "/replaced"] {
            overlay.put(path, Zxid(1), record(7));
        }
        overlay.put("/persistent", Zxid(1), record(0));
        overlay.put("/replaced", Zxid(2), None);
        overlay.put("/deleted", Zxid(2), None);
        overlay.put("/replaced", Zxid(3), record(8));
        assert_eq!(of(&overlay, 7), ["/kept"]);
        overlay.applied(Zxid(1));
        assert_eq!(of(&overlay, 8), ["/replaced"]);
        assert!(of(&overlay, 7).is_empty());
    }

    #[test]
    fn paths_with_the_same_hash_are_kept_apart() {
        // The last eight bytes of the names cancel the difference that the first eight make in the hash.
        let (first, second) = ("/a/00000000W999998Z", "/a/00000350r3JxonzA");
        assert_eq!(Key::new(first).unwrap().hash, Key::new(second).unwrap().hash);
        let mut overlay = Overlay::default();
        overlay.put(first, Zxid(1), record(7));
        assert!(!overlay.changes(second));
        overlay.put(second, Zxid(2), record(8));
        overlay.begin();
        overlay.put(second, Zxid(3), None);
        assert_eq!(below_a(&mut overlay), [first]);
        overlay.roll_back();
        assert_eq!(of(&overlay, 7), [first]);
        assert_eq!(of(&overlay, 8), [second]);
        // The path that was added second leaves the table first.
        overlay.put(first, Zxid(3), None);
        overlay.applied(Zxid(2));
        assert!(below_a(&mut overlay).is_empty());
        assert_eq!([first, second].map(|path| overlay.changes(path)), [true, false]);
    }

    #[test]
    fn the_newest_change_of_a_path_counts_until_it_is_applied() {
        let (mut rng, tree) = (crate::testing::Rng(53), Tree::new());
        let (mut overlay, mut model) = (Overlay::default(), Vec::<(u64, String, i64)>::new());
        // Long paths make the overlay move those that it keeps.
        let paths: Vec<String> = (1..9).map(|length| format!("/{}", "é".repeat(length * length * 50))).collect();
        for zxid in 1..3_000 {
            let kept = model.len();
            overlay.begin();
            for _ in 0..rng.below(4) {
                let (path, owner) = (&paths[rng.below(8) as usize], rng.below(3) as i64);
                overlay.put(path, Zxid(zxid), record(owner).filter(|_| owner > 0));
                model.push((zxid, path.clone(), owner));
            }
            if rng.below(4) == 0 {
                overlay.roll_back();
                model.truncate(kept);
            }
            overlay.keep();
            let applied = zxid.saturating_sub(rng.below(30));
            overlay.applied(Zxid(applied));
            model.retain(|(zxid, ..)| *zxid > applied);
            for path in &paths {
                let newest = model.iter().rfind(|(_, other, _)| other == path).map(|(.., owner)| *owner);
                assert_eq!(overlay.changes(path), newest.is_some());
                assert_eq!(overlay.record(&tree, path).map_or(0, |record| record.owner), newest.unwrap_or(0));
                assert_eq!(overlay.owned_by(SessionId(1)).any(|owned| **owned == *path), newest == Some(1));
            }
        }
        assert!(overlay.changes.paths_start > 0 && overlay.changes.paths.len() < 4 * KEPT_PATH_BYTES);
    }
}
