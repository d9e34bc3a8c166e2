//! Decides when old snapshots and segments are purged. The purge interval gives backup tools time to copy the files of
//! a running server.

use crate::config::SnapshotConfig;
use ringkeeper_protocol::ids::{Instant, Zxid};

pub(super) struct Retention {
    last_purge_at: Instant,
    /// True if the purge after the newest snapshot was skipped, because the interval had not elapsed.
    is_deferred: bool,
    /// Recovery from any kept snapshot needs only the transactions after this zxid.
    pub(super) unneeded_through: Zxid,
    /// A learner needs the log after this transaction.
    pub(super) kept_after: Option<Zxid>,
}

impl Retention {
    /// Begins the first interval. Recovery has just purged, as ZooKeeper does at startup.
    pub(super) fn new(now: Instant) -> Retention {
        Retention { last_purge_at: now, is_deferred: false, unneeded_through: Zxid::ZERO, kept_after: None }
    }

    /// Returns the zxid of the newest transaction that may be removed from the log.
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
    pub(super) fn retain_count(&self, config: &SnapshotConfig) -> usize {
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
            assert_eq!(retention.retain_count(&config) == config.keep, purges, "at {now}");
        }
    }
}
