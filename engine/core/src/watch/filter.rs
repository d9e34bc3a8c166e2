//! A summary of one executor's watches, from which the replica's thread decides whether to wake that executor.

use crate::tree::path;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

const BUCKETS: usize = 1 << 14;

/// Counts watched paths by their hash. It may report a path that nobody watches, but misses none. One thread writes it, and the
/// caller orders that with the reads of others.
#[derive(Debug)]
pub struct WatchFilter {
    buckets: Box<[AtomicU32]>,
    paths: AtomicUsize,
    /// No recursive watch has a longer path; 0 if there is none.
    longest_recursive: AtomicUsize,
}

impl Default for WatchFilter {
    fn default() -> WatchFilter {
        let buckets = (0..BUCKETS).map(|_| AtomicU32::new(0)).collect();
        WatchFilter { buckets, paths: AtomicUsize::new(0), longest_recursive: AtomicUsize::new(0) }
    }
}

impl WatchFilter {
    pub fn is_empty(&self) -> bool {
        self.paths.load(Ordering::Relaxed) == 0
    }

    /// Returns false if a change of this znode fires no watch: on itself, on its parent, or a recursive one above it.
    pub fn may_match(&self, changed: &str) -> bool {
        let longest = self.longest_recursive.load(Ordering::Relaxed);
        let is_watched = |path: &str| self.bucket(path).load(Ordering::Relaxed) > 0;
        let mut above = path::ancestors(changed);
        is_watched(changed)
            || above.next().is_some_and(is_watched)
            || longest > 0 && above.filter(|above| above.len() <= longest).any(is_watched)
    }

    pub(super) fn insert(&self, path: &str) {
        self.bucket(path).fetch_add(1, Ordering::Relaxed);
        self.paths.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn remove(&self, path: &str) {
        self.bucket(path).fetch_sub(1, Ordering::Relaxed);
        self.paths.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn set_longest_recursive(&self, length: usize) {
        self.longest_recursive.store(length, Ordering::Relaxed);
    }

    fn bucket(&self, path: &str) -> &AtomicU32 {
        &self.buckets[crc32c::crc32c(path.as_bytes()) as usize % BUCKETS]
    }
}

#[cfg(test)]
mod tests {
    use super::super::{EventType, WatchKind, WatchTable, WatcherType};
    use super::*;
    use std::sync::Arc;

    #[test]
    fn filter_tracks_added_removed_and_fired_watches() {
        let (filter, mut table) = (Arc::new(WatchFilter::default()), WatchTable::default());
        table.set_filter(Arc::clone(&filter));
        let matching = || ["/", "/a", "/a/b", "/a/b/c", "/a/b/c/d", "/x"].map(|path| u8::from(filter.may_match(path)));
        table.add(1, "/a/b", WatchKind::Child);
        assert_eq!(matching(), [0, 0, 1, 1, 0, 0]);
        table.add(2, "/a", WatchKind::Recursive);
        assert_eq!(matching(), [0, 1, 1, 1, 1, 0]);
        table.remove(2, "/a", WatcherType::Any);
        assert_eq!(matching(), [0, 0, 1, 1, 0, 0]);
        crate::watch::tests::hits(&mut table, EventType::NodeChildrenChanged, "/a/b");
        assert!(filter.is_empty() && matching() == [0; 6]);
        table.add(1, "/", WatchKind::Recursive);
        assert_eq!(matching(), [1; 6]);
    }
}
