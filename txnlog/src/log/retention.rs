//! Decides when old snapshots and their log are removed. Copies of a running server's files need them to stay for a
//! while.

use crate::config::SnapshotConfig;
use ringkeeper_protocol::ids::{Instant, Zxid};

pub(super) struct Retention {
    last_purge_at: Instant,
    /// True if the newest snapshot has removed nothing.
    is_deferred: bool,
    /// No kept snapshot needs the log through this transaction.
    pub(super) unneeded_through: Zxid,
    /// A learner needs the log after this transaction.
    pub(super) kept_after: Option<Zxid>,
}

impl Retention {
    /// A start purges, as in ZooKeeper.
    pub(super) fn new(now: Instant) -> Retention {
        Retention { last_purge_at: now, is_deferred: false, unneeded_through: Zxid::ZERO, kept_after: None }
    }

    /// Returns the transaction through which the log may be removed.
    pub(super) fn releasable(&self) -> Zxid {
        self.kept_after.map_or(self.unneeded_through, |kept| kept.min(self.unneeded_through))
    }

    /// Decides whether a new snapshot removes older ones.
    pub(super) fn on_snapshot_taken(&mut self, now: Instant, config: &SnapshotConfig, has_space: bool) {
        self.is_deferred = now.since(self.last_purge_at) < config.purge_interval && has_space;
        if !self.is_deferred {
            self.last_purge_at = now;
        }
    }

    /// Returns the number of snapshots to keep now.
    pub(super) fn keep(&self, config: &SnapshotConfig) -> usize {
        if self.is_deferred { usize::MAX } else { config.keep }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn files_stay_for_the_interval_unless_space_is_short() {
        let config = SnapshotConfig { purge_interval: Duration::from_nanos(100), ..SnapshotConfig::default() };
        let mut retention = Retention::new(Instant(0));
        for (now, has_space, purges) in [(99, true, false), (100, true, true), (150, true, false), (160, false, true)] {
            retention.on_snapshot_taken(Instant(now), &config, has_space);
            assert_eq!(retention.keep(&config) == config.keep, purges, "at {now}");
        }
    }
}
