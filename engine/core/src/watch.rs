//! Watches of one client executor's connections: registrations by path, and the connections to notify of a change.
//!
//! Pure bookkeeping: the frontend decides whether a watcher may read the node, and encodes the event.
//! Source of the rules: ZooKeeper's `WatchManager`, `WatcherModeManager` and `DataTree`, as of 3.9.

mod fanout;
mod filter;
mod listing;
mod positions;

pub use fanout::{Cursor, Delivery, Event, FiredWatches, Notifications};
pub use filter::WatchFilter;
pub use listing::WatchCursor;

use crate::tree::index::PathIndex;
use core::hash::BuildHasher;
use hashbrown::{DefaultHashBuilder, HashMap};
use positions::Positions;
use ringkeeper_base::numbered;
use std::sync::Arc;

numbered! {
    /// Kind of change of a node, with the numbers that clients know (`Watcher.Event.EventType`).
    pub enum EventType {
        NodeCreated = 1,
        NodeDeleted = 2,
        NodeDataChanged = 3,
        NodeChildrenChanged = 4,
    }
}

/// The ways to watch a path. One connection can hold several on one path, each at most once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum WatchKind {
    /// Set by getData and exists: fires once, on creation, deletion or change of data.
    Data = 1,
    /// Set by getChildren: fires once, on deletion or change of the children.
    Child = 2,
    /// Set by addWatch: fires on all of the above until removed.
    Persistent = 4,
    /// Set by addWatch: fires on creation, deletion and change of data of the node and all below it, until removed.
    Recursive = 8,
}

impl WatchKind {
    const fn bit(self) -> u8 {
        self as u8
    }
}

numbered! {
    /// Kind of watches that removeWatches and checkWatches refer to (`Watcher.WatcherType`).
    pub enum WatcherType {
        Children = 1,
        Data = 2,
        Any = 3,
        Persistent = 4,
        PersistentRecursive = 5,
    }
}

impl WatcherType {
    const fn bits(self) -> u8 {
        match self {
            WatcherType::Children => WatchKind::Child.bit(),
            WatcherType::Data => WatchKind::Data.bit(),
            WatcherType::Any => 0xF,
            WatcherType::Persistent => WatchKind::Persistent.bit(),
            WatcherType::PersistentRecursive => WatchKind::Recursive.bit(),
        }
    }
}

// The table: per path the connections that watch it, per connection the paths that it watches.
//
// Sized for herds: registering and removing are O(1) however many connections watch the path (a connection's own map has
// its position among them), and firing is one pass over the path's watchers. A watch costs 8 bytes at the path and about
// 12 at the connection, in addition to the path itself, which is stored once.

const ONE_SHOT: u8 = WatchKind::Data.bit() | WatchKind::Child.bit();
const CHILD: u8 = WatchKind::Child.bit();
const RECURSIVE: u8 = WatchKind::Recursive.bit();

/// Maximum number of paths from which one step removes a closed connection. Each takes up to a microsecond.
const REMOVED_AT_ONCE: usize = 500;

/// Memory of a watch, and of a watched path without its text.
const WATCH_BYTES: usize = 24;
const PATH_BYTES: usize = 100;

/// Returns the memory of a watch whose path has no other.
pub(crate) fn watch_bytes(path: &str) -> usize {
    WATCH_BYTES + PATH_BYTES + path.len()
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    conn: u32,
    kinds: u8,
}

#[derive(Debug, Default)]
struct PathWatches {
    path: Box<str>,
    watchers: Vec<Watcher>,
}

/// Numbers for `wchs` and `mntr`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WatchSummary {
    pub connections: usize,
    pub paths: usize,
    /// Watches: connection, path and kind.
    pub watches: usize,
}

/// All watches of one client executor. Connections are known by their slot.
#[derive(Debug, Default)]
pub struct WatchTable {
    hasher: DefaultHashBuilder,
    index: PathIndex,
    entries: Vec<PathWatches>,
    free: Vec<u32>,
    by_conn: HashMap<u32, Positions>,
    /// See [`WatchTable::bytes_of`], by slot.
    conn_bytes: Vec<usize>,
    recursive: usize,
    watches: usize,
    /// Total length of the watched paths.
    path_bytes: usize,
    /// No recursive watch has a longer path. The ancestors of a deep path need not all be hashed.
    longest_recursive: usize,
    filter: Option<Arc<WatchFilter>>,
}

impl WatchTable {
    /// Keeps the filter up to date from now on. The table must be empty.
    pub fn set_filter(&mut self, filter: Arc<WatchFilter>) {
        self.filter = Some(filter);
    }

    /// Registers a watch. Registering the same one again changes nothing.
    pub fn add(&mut self, conn: u32, path: &str, kind: WatchKind) {
        let slot = self.slot_of(path).unwrap_or_else(|| self.insert_path(path));
        let watchers = &mut self.entries[slot as usize].watchers;
        let at = *self.by_conn.entry(conn).or_default().page_of(slot).entry(slot).or_insert_with(|| {
            // Clients that watch the same paths fill all their lists at once. Doubling those would be a jump in memory.
            if watchers.len() == watchers.capacity() {
                watchers.reserve_exact(3 + watchers.len() / 16);
            }
            watchers.push(Watcher { conn, kinds: 0 });
            if self.conn_bytes.len() <= conn as usize {
                self.conn_bytes.resize(conn as usize + 1, 0);
            }
            self.conn_bytes[conn as usize] += watch_bytes(path);
            watchers.len() as u32 - 1
        });
        let watcher = &mut watchers[at as usize];
        if watcher.kinds & kind.bit() == 0 {
            watcher.kinds |= kind.bit();
            self.watches += 1;
            if kind == WatchKind::Recursive {
                self.longest_recursive = path.len().max(if self.recursive == 0 { 0 } else { self.longest_recursive });
                self.recursive += 1;
                self.filter.iter().for_each(|filter| filter.set_longest_recursive(self.longest_recursive));
            }
        }
    }

    /// Returns true if the connection holds a watch of that type on the path.
    pub fn contains(&self, conn: u32, path: &str, which: WatcherType) -> bool {
        self.slot_of(path).is_some_and(|slot| {
            let at = self.by_conn.get(&conn).and_then(|paths| paths.get(slot));
            at.is_some_and(|at| self.entries[slot as usize].watchers[at as usize].kinds & which.bits() != 0)
        })
    }

    /// Returns the connections that hold a watch on the path.
    pub fn watchers(&self, path: &str) -> impl Iterator<Item = u32> {
        let watchers = self.slot_of(path).map(|slot| &self.entries[slot as usize].watchers);
        watchers.into_iter().flatten().map(|watcher| watcher.conn)
    }

    pub fn paths_of(&self, conn: u32) -> usize {
        self.by_conn.get(&conn).map_or(0, Positions::len)
    }

    /// Returns the memory that a connection's watches would take if no other connection watched their paths.
    pub fn bytes_of(&self, conn: u32) -> usize {
        self.conn_bytes.get(conn as usize).copied().unwrap_or(0)
    }

    /// Removes the connection's watches of that type from the path. Returns false if there was none.
    pub fn remove(&mut self, conn: u32, path: &str, which: WatcherType) -> bool {
        if !self.contains(conn, path, which) {
            return false;
        }
        let slot = self.slot_of(path).expect("contains() found the path");
        self.strip(slot, conn, which.bits());
        true
    }

    /// Removes watches of a closed connection, few enough that other connections need not wait for it. Returns false if
    /// there are more. Events still hit the connection until all are removed.
    pub fn remove_conn(&mut self, conn: u32) -> bool {
        let Some(paths) = self.by_conn.get(&conn) else { return true };
        let slots: Vec<u32> = paths.slots().take(REMOVED_AT_ONCE).collect();
        for slot in slots {
            self.strip(slot, conn, 0xF);
        }
        !self.by_conn.contains_key(&conn)
    }

    /// Calls `each` with every entry that an event concerns, and the kinds of watches that it fires there.
    fn entries_for(&self, event: EventType, path: &str, mut each: impl FnMut(u32, u8)) {
        let kinds = match event {
            EventType::NodeCreated | EventType::NodeDataChanged => 0xF & !CHILD,
            EventType::NodeDeleted => 0xF,
            EventType::NodeChildrenChanged => CHILD | WatchKind::Persistent.bit(),
        };
        if let Some(slot) = self.slot_of(path) {
            each(slot, kinds);
        }
        if event != EventType::NodeChildrenChanged && self.recursive > 0 {
            let ancestors = crate::tree::path::ancestors(path).filter(|above| above.len() <= self.longest_recursive);
            ancestors.filter_map(|above| self.slot_of(above)).for_each(|slot| each(slot, RECURSIVE));
        }
    }

    /// Calls `each` with every watcher of an entry that holds one of `kinds`, and all that it holds. Uses up the one-shot
    /// ones among `kinds`.
    fn fire_at(&mut self, slot: u32, kinds: u8, mut each: impl FnMut(u32, u8)) {
        let mut is_any_emptied = false;
        for watcher in self.entries[slot as usize].watchers.iter_mut().filter(|w| w.kinds & kinds != 0) {
            each(watcher.conn, watcher.kinds);
            let used = watcher.kinds & kinds & ONE_SHOT;
            self.watches -= used.count_ones() as usize;
            watcher.kinds &= !used;
            is_any_emptied |= watcher.kinds == 0;
        }
        if is_any_emptied {
            self.drop_emptied(slot);
        }
    }

    fn drop_emptied(&mut self, slot: u32) {
        let PathWatches { path, watchers } = &mut self.entries[slot as usize];
        for at in (0..watchers.len()).rev() {
            if watchers[at].kinds == 0 {
                self.conn_bytes[watchers[at].conn as usize] -= watch_bytes(path);
                remove_watcher(watchers, &mut self.by_conn, slot, at);
            }
        }
        self.drop_path_if_unwatched(slot);
    }

    fn strip(&mut self, slot: u32, conn: u32, kinds: u8) {
        let PathWatches { path, watchers } = &mut self.entries[slot as usize];
        let at = self.by_conn[&conn].get(slot).expect("the connection watches the path") as usize;
        let gone = watchers[at].kinds & kinds;
        watchers[at].kinds &= !kinds;
        self.watches -= gone.count_ones() as usize;
        self.recursive -= usize::from(gone & RECURSIVE != 0);
        if gone & RECURSIVE != 0 && self.recursive == 0 {
            self.filter.iter().for_each(|filter| filter.set_longest_recursive(0));
        }
        if watchers[at].kinds == 0 {
            self.conn_bytes[conn as usize] -= watch_bytes(path);
            remove_watcher(watchers, &mut self.by_conn, slot, at);
            self.drop_path_if_unwatched(slot);
        }
    }

    fn drop_path_if_unwatched(&mut self, slot: u32) {
        if !self.entries[slot as usize].watchers.is_empty() {
            return;
        }
        let entry = core::mem::take(&mut self.entries[slot as usize]);
        self.filter.iter().for_each(|filter| filter.remove(&entry.path));
        self.index.remove(self.hasher.hash_one(&*entry.path), slot);
        self.free.push(slot);
        self.path_bytes -= entry.path.len();
    }

    fn slot_of(&self, path: &str) -> Option<u32> {
        let hash = self.hasher.hash_one(path);
        self.index.find(hash, |slot| &*self.entries[slot as usize].path == path)
    }

    fn insert_path(&mut self, path: &str) -> u32 {
        self.filter.iter().for_each(|filter| filter.insert(path));
        self.path_bytes += path.len();
        let entry = PathWatches { path: path.into(), watchers: Vec::new() };
        let slot = match self.free.pop() {
            Some(slot) => {
                self.entries[slot as usize] = entry;
                slot
            }
            None => {
                self.entries.push(entry);
                u32::try_from(self.entries.len() - 1).expect("fewer than 2^32 watched paths")
            }
        };
        self.index.insert(self.hasher.hash_one(path), slot);
        slot
    }

    /// Returns the approximate memory of the table.
    pub fn bytes(&self) -> usize {
        self.watches * WATCH_BYTES + self.index.len() * PATH_BYTES + self.path_bytes
    }

    pub fn summary(&self) -> WatchSummary {
        WatchSummary { connections: self.by_conn.len(), paths: self.index.len(), watches: self.watches }
    }
}

/// Removes the watcher at position `at` of the entry `slot`. The last watcher takes its position.
fn remove_watcher(watchers: &mut Vec<Watcher>, by_conn: &mut HashMap<u32, Positions>, slot: u32, at: usize) {
    let conn = watchers.swap_remove(at).conn;
    if let Some(moved) = watchers.get(at) {
        by_conn.get_mut(&moved.conn).expect("a watcher has paths").page_of(slot).insert(slot, at as u32);
    }
    if let Some(paths) = by_conn.get_mut(&conn) {
        paths.page_of(slot).remove(&slot);
        if paths.is_empty() {
            by_conn.remove(&conn);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
    use WatchKind::{Child, Data, Persistent, Recursive};

    /// Fires the watches of one event, and returns their connections.
    pub(super) fn hits(table: &mut WatchTable, event: EventType, path: &str) -> Vec<u32> {
        let (mut entries, mut hit) = (Vec::new(), Vec::new());
        table.entries_for(event, path, |entry, kinds| entries.push((entry, kinds)));
        for (entry, kinds) in entries {
            table.fire_at(entry, kinds, |conn, _| hit.push(conn));
        }
        hit.sort_unstable();
        hit.dedup();
        hit
    }

    #[test]
    fn watches_work_beyond_the_first_page_of_a_connection() {
        let mut table = WatchTable::default();
        (0..70_000).for_each(|n| table.add(1, &format!("/{n}"), Data));
        table.add(2, "/69999", Data);
        assert!(table.remove(1, "/69999", WatcherType::Any) && table.contains(2, "/69999", WatcherType::Any));
        assert_eq!((hits(&mut table, NodeDeleted, "/69998"), table.paths_of(1)), (vec![1], 69_998));
        while !table.remove_conn(1) {}
        assert_eq!(table.summary(), WatchSummary { connections: 1, paths: 1, watches: 1 });
    }

    /// Rows of the trigger matrix: the connections that are notified of an event on `/a/b`.
    #[test]
    fn each_watch_kind_fires_for_the_right_events() {
        let watch = [(1, "/a/b", Data), (2, "/a/b", Child), (3, "/a/b", Persistent), (4, "/a/b", Recursive)];
        let above = [(5, "/a", Recursive), (6, "/", Recursive), (7, "/a", Persistent), (8, "/a", Child)];
        for (event, path, expected) in [
            (NodeCreated, "/a/b", &[1, 3, 4, 5, 6][..]),
            (NodeDataChanged, "/a/b", &[1, 3, 4, 5, 6]),
            (NodeDeleted, "/a/b", &[1, 2, 3, 4, 5, 6]),
            (NodeChildrenChanged, "/a", &[7, 8]),
            (NodeChildrenChanged, "/a/b", &[2, 3]),
        ] {
            let mut table = WatchTable::default();
            for (conn, path, kind) in watch.iter().chain(&above) {
                table.add(*conn, path, *kind);
            }
            assert_eq!(hits(&mut table, event, path), expected, "{event:?} on {path}");
        }
    }

    #[test]
    fn one_shot_watches_fire_once_and_persistent_ones_stay() {
        let mut table = WatchTable::default();
        table.add(1, "/a", Data);
        table.add(1, "/a", Persistent);
        table.add(2, "/a", Data);
        assert_eq!(hits(&mut table, NodeDataChanged, "/a"), [1, 2]);
        assert_eq!(hits(&mut table, NodeDataChanged, "/a"), [1]);
        assert_eq!(table.summary(), WatchSummary { connections: 1, paths: 1, watches: 1 });
    }

    #[test]
    fn one_event_a_connection_however_many_kinds_match() {
        let mut table = WatchTable::default();
        for kind in [Data, Child, Persistent, Recursive] {
            table.add(1, "/a/b", kind);
        }
        table.add(1, "/a", Recursive);
        assert_eq!(hits(&mut table, NodeDeleted, "/a/b"), [1]);
        assert_eq!(table.summary().watches, 3, "the two one-shot ones are used up");
    }

    #[test]
    fn removal_affects_only_the_given_watcher_type() {
        let mut table = WatchTable::default();
        for kind in [Data, Child, Persistent, Recursive] {
            table.add(1, "/a", kind);
        }
        assert!(table.remove(1, "/a", WatcherType::Data));
        assert!(!table.remove(1, "/a", WatcherType::Data));
        assert!(table.contains(1, "/a", WatcherType::Persistent));
        assert!(!table.contains(2, "/a", WatcherType::Any));
        assert!(table.remove(1, "/a", WatcherType::Any));
        assert_eq!(table.summary(), WatchSummary::default());
        assert_eq!((table.recursive, table.index.len()), (0, 0));
    }

    #[test]
    fn removing_a_connection_removes_all_its_watches() {
        let mut table = WatchTable::default();
        for n in 0..REMOVED_AT_ONCE + 1 {
            table.add(1, &format!("/n{n}"), Data);
            table.add(2, &format!("/n{}", n % 10), Child);
            table.add(3, &format!("/n{}", n % 10), Child);
        }
        assert!(!table.remove_conn(1));
        assert_eq!(table.summary().watches, 21);
        assert!(table.remove_conn(1));
        assert_eq!(table.summary(), WatchSummary { connections: 2, paths: 10, watches: 20 });
        assert!(table.remove_conn(2) && table.remove_conn(3) && table.remove_conn(4));
        assert_eq!(table.summary(), WatchSummary::default());
        assert!(table.entries.iter().all(|entry| entry.watchers.is_empty()));
    }

    #[test]
    fn the_other_watchers_stay_when_one_leaves() {
        let mut table = WatchTable::default();
        (0..5).for_each(|conn| table.add(conn, "/a", Persistent));
        table.remove_conn(1);
        assert!(table.remove(4, "/a", WatcherType::Any));
        assert_eq!(hits(&mut table, NodeDataChanged, "/a"), [0, 2, 3]);
    }
}
