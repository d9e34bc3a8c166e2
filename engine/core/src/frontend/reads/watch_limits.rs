//! Limits on the number and the memory of watches.

use super::reader::Reader;
use crate::frontend::admission::WatchDemand;
use crate::jute::SetWatches;
use crate::watch::{WatchKind, WatcherType, watch_bytes};

impl Reader<'_> {
    /// Returns true if the connection may set this watch; counts the rejection if not. What it has already counts
    /// against no limit: neither a watch that it renews, nor a path that it watches in another way.
    pub(super) fn admits_watch(&mut self, path: &str, kind: WatchKind) -> bool {
        let bytes = watch_bytes(path);
        if self.is_within_limits(1, 1) && self.shared.watch_memory.is_ample() && self.has_memory_for(bytes, false) {
            return true;
        }
        let same = match kind {
            WatchKind::Data => WatcherType::Data,
            WatchKind::Child => WatcherType::Children,
            WatchKind::Persistent => WatcherType::Persistent,
            WatchKind::Recursive => WatcherType::PersistentRecursive,
        };
        let has = |which| self.shared.watches.contains(self.requester.slot, path, which);
        let (is_renewed, paths) = (has(same), usize::from(!has(WatcherType::Any)));
        let is_admitted = is_renewed || self.is_within_limits(1, paths) && self.has_memory_for(paths * bytes, false);
        self.shared.limit_counts.watches_refused += u64::from(!is_admitted);
        is_admitted
    }

    /// Checks a setWatches. A client that resumes its session keeps its watches whatever the limits are, unless they do
    /// not fit into the memory. Then its connection is closed after the reply, so that it tries another server: clients
    /// ignore the error, and would wait for events that never come.
    pub(super) fn admits_restored_watches(&mut self, watches: &SetWatches<'_>) -> bool {
        let SetWatches { data, exist, child, persistent, persistent_recursive, .. } = watches;
        let count = data.len() + exist.len() + child.len() + persistent.len() + persistent_recursive.len();
        let lists = [data, exist, child, persistent, persistent_recursive];
        let bytes = lists.into_iter().flat_map(|paths| paths.iter()).map(|path| watch_bytes(&path)).sum();
        let is_resumed = !self.requester.has_new_session;
        let has_memory = self.has_memory_for(bytes, is_resumed);
        if count == 0 || has_memory && (is_resumed || self.is_within_limits(count, count)) {
            return true;
        }
        self.shared.limit_counts.watches_refused += 1;
        self.effects.closes = !has_memory;
        false
    }

    fn has_memory_for(&mut self, added: usize, is_restored: bool) -> bool {
        let (slot, table) = (self.requester.slot, &*self.shared.watches);
        let (own, total) = (table.bytes_of(slot), table.bytes() + self.shared.others.watch_bytes);
        self.shared.watch_memory.admits(WatchDemand { slot, own, added, total, is_restored })
    }

    /// Returns true if the connection may get so many more watches, on so many more paths.
    fn is_within_limits(&self, watches: usize, paths: usize) -> bool {
        let (limits, table) = (&self.viewer.config.limits, &*self.shared.watches);
        let fits_connection = || table.paths_of(self.requester.slot) + paths <= limits.connection_watches;
        table.summary().watches + self.shared.others.watches + watches <= limits.watches
            && (limits.connection_watches == usize::MAX || paths == 0 || fits_connection())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::admission::{Memory, Usage, WatchMemory};
    use crate::frontend::config::{FrontendConfig, Limits};
    use crate::frontend::monitoring::LimitCounts;
    use crate::frontend::protocol::Dialect;
    use crate::frontend::reads::{ListingCache, Requester, Shared, Viewer};
    use crate::ids::SessionId;
    use crate::memory::{MemoryLimits, Pressure};
    use crate::tree::{Tree, View};
    use crate::watch::WatchTable;

    fn with_reader(limits: Limits, pressure: Pressure, test: impl FnOnce(&mut Reader<'_>)) {
        let (config, tree, memory) = (FrontendConfig { limits, ..Default::default() }, Tree::new(), Memory::new(0));
        let mut watch_memory = WatchMemory::default();
        watch_memory.set_limits(&MemoryLimits { pressure, ..MemoryLimits::default() }, 0);
        let shared = Shared {
            watches: &mut WatchTable::default(),
            listings: &mut ListingCache::default(),
            limit_counts: &mut LimitCounts::default(),
            memory: &memory,
            watch_memory: &mut watch_memory,
            others: &Usage::default(),
            slice: crate::frontend::reads::Slice { quantum: None, is_overtaken: false },
        };
        let requester = Requester {
            slot: 0,
            session: SessionId(1),
            dialect: Dialect::ZooKeeper,
            has_new_session: true,
            resumed_at: None,
        };
        test(&mut Reader::new(Viewer::new(&config, &[], View::current(&tree)), requester, shared));
    }

    #[test]
    fn a_watch_can_be_renewed_at_the_limit() {
        with_reader(Limits { watches: 2, connection_watches: 1, ..Limits::default() }, Pressure::None, |reader| {
            reader.shared.watches.add(0, "/a", WatchKind::Data);
            assert!(!reader.admits_watch("/b", WatchKind::Data), "a second path");
            assert!(reader.admits_watch("/a", WatchKind::Child), "a second watch on the same path");
            reader.shared.watches.add(0, "/a", WatchKind::Child);
            assert!(!reader.admits_watch("/a", WatchKind::Persistent), "a third watch");
            assert_eq!(reader.shared.limit_counts.watches_refused, 2);
        });
        with_reader(Limits::default(), Pressure::Severe, |reader| {
            reader.shared.watches.add(0, "/a", WatchKind::Data);
            assert_eq!(["/a", "/b"].map(|path| reader.admits_watch(path, WatchKind::Data)), [true, false]);
        });
    }

    #[test]
    fn only_a_resumed_session_restores_watches_beyond_the_limit() {
        let paths = ["/a".into(), "/b".into(), "/c".into()];
        let list = |count: usize| crate::jute::StrList::new(&paths[..count]);
        let watches = |count| SetWatches {
            relative_zxid: 0,
            data: list(0),
            exist: list(count),
            child: list(0),
            persistent: list(0),
            persistent_recursive: list(0),
        };
        with_reader(Limits { watches: 2, ..Limits::default() }, Pressure::None, |reader| {
            assert_eq!([2, 3].map(|count| reader.admits_restored_watches(&watches(count))), [true, false]);
            reader.requester.has_new_session = false;
            assert!(reader.admits_restored_watches(&watches(3)) && !reader.effects.closes);
        });
        with_reader(Limits::default(), Pressure::Severe, |reader| {
            reader.requester.has_new_session = false;
            assert_eq!([0, 1].map(|count| reader.admits_restored_watches(&watches(count))), [true, false]);
            assert!(reader.effects.closes, "the client must try another server");
        });
    }
}
