//! Tells client executors which znodes the leader's proposals change, so that reads of other znodes need not wait for
//! the replica (`frontend/scheduling/held_reads.rs`).
//!
//! Every write passes through the leader, which marks its znodes before any other server can commit it. A mark is a
//! zxid, so it expires by itself when a reader's tree has that transaction.

use crate::ids::Zxid;
use crate::tree::path::{Key, PathHash};
use std::sync::atomic::{AtomicU64, Ordering};

const BUCKETS: usize = 1 << 14;

/// The last proposed zxid for each path hash. It may report an unchanged znode, but misses none. Only the replica writes
/// it.
#[derive(Debug)]
pub struct PendingPaths {
    buckets: Box<[AtomicU64]>,
    /// Any znode may change up to this zxid. It is the maximum unless this server leads.
    all_through: AtomicU64,
}

impl Default for PendingPaths {
    fn default() -> PendingPaths {
        PendingPaths {
            buckets: (0..BUCKETS).map(|_| AtomicU64::new(0)).collect(),
            all_through: AtomicU64::new(u64::MAX),
        }
    }
}

impl PendingPaths {
    /// Returns false if no proposal after `applied` changes this znode or the list of its children.
    pub(crate) fn may_change(&self, path: &str, applied: Zxid) -> bool {
        let is_pending = |mark: &AtomicU64| mark.load(Ordering::Acquire) > applied.0;
        // Quota statistics and the configuration change without a mark.
        is_pending(&self.all_through)
            || path.strip_prefix("/zookeeper").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            || Key::new(path).is_none_or(|key| is_pending(self.bucket(key.hash)))
    }

    /// Marks a znode. Marks must come in the order of their transactions.
    pub(crate) fn mark(&self, hash: PathHash, zxid: Zxid) {
        self.bucket(hash).store(zxid.0, Ordering::Release);
    }

    /// Marks all znodes through this transaction; with `None`, until the next call.
    pub(crate) fn mark_all(&self, through: Option<Zxid>) {
        self.all_through.store(through.map_or(u64::MAX, |zxid| zxid.0), Ordering::Release);
    }

    fn bucket(&self, hash: PathHash) -> &AtomicU64 {
        &self.buckets[hash as usize % BUCKETS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_reports_unchanged_znodes_and_marks_expire() {
        let paths = PendingPaths::default();
        let changing =
            |applied| ["/a", "/zookeepers", "/zookeeper/config"].map(|path| paths.may_change(path, Zxid(applied)));
        assert_eq!(changing(9), [true; 3]);
        paths.mark_all(Some(Zxid(5)));
        paths.mark(Key::new("/a").unwrap().hash, Zxid(7));
        assert_eq!([4, 6, 7].map(changing), [[true; 3], [true, false, true], [false, false, true]]);
    }
}
