//! Decides which snapshots and segments are old enough to purge. Beyond the number that recovery falls back on, they
//! are kept for a time, so that an operator can undo a mistake, and backup tools can copy a running server's files.

use crate::config::SnapshotConfig;
use crate::snapshot::purge::{self, Purge};
use ringkeeper_protocol::ids::{Instant, WallMs, Zxid};
use std::collections::VecDeque;
use std::time::Duration;

/// What the retention count required when a snapshot was taken, or when the server started.
#[derive(Clone, Copy, Debug)]
struct Hold {
    /// The oldest snapshot to keep; zero for the whole log.
    base: Zxid,
    /// The end of the hold, as the time since the start.
    until: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Retention {
    pub(super) started_at: Instant,
    /// Oldest first. They expire only with a snapshot, so an idle server keeps its files.
    holds: VecDeque<Hold>,
    /// Recovery from any kept snapshot needs only the transactions after this zxid.
    pub(super) unneeded_through: Zxid,
    /// A learner needs the log after this transaction.
    pub(super) kept_after: Option<Zxid>,
}

impl Retention {
    /// Derives the holds from the times of the stored snapshots, which are sorted.
    pub(crate) fn at_start(snapshots: &[Zxid], times: &[WallMs], config: &SnapshotConfig) -> Retention {
        let mut retention = Retention::default();
        for (index, time) in times.iter().enumerate() {
            let age = u64::try_from(config.started_at.0.saturating_sub(time.0)).unwrap_or(0);
            let until = config.history_age.saturating_sub(Duration::from_millis(age));
            retention.hold(&snapshots[..=index], config, Duration::ZERO, until);
        }
        retention.hold(snapshots, config, Duration::ZERO, config.history_age);
        retention
    }

    fn hold(&mut self, snapshots: &[Zxid], config: &SnapshotConfig, uptime: Duration, until: Duration) {
        let newest = &snapshots[snapshots.len().saturating_sub(config.keep)..];
        self.holds.push_back(Hold { base: purge::plan(newest, config.keep).log_through, until });
        while self.holds.pop_front_if(|hold| hold.until <= uptime).is_some() {}
    }

    /// Returns the zxid of the newest transaction that may be removed from the log.
    pub(super) fn releasable(&self) -> Zxid {
        self.kept_after.map_or(self.unneeded_through, |kept| kept.min(self.unneeded_through))
    }

    /// `snapshots` includes the new one.
    pub(super) fn on_snapshot_taken(&mut self, now: Instant, snapshots: &[Zxid], config: &SnapshotConfig) {
        let uptime = now.since(self.started_at);
        self.hold(snapshots, config, uptime, uptime.saturating_add(config.history_age));
    }

    /// Forgets the history that the leader's snapshot has replaced.
    pub(super) fn on_snapshot_installed(&mut self) {
        self.holds.clear();
        self.unneeded_through = Zxid::ZERO;
    }

    /// Ends the holds on everything before this snapshot.
    pub(super) fn shorten_to(&mut self, base: Zxid) {
        while self.holds.get(1).is_some_and(|next| next.base <= base) {
            self.holds.pop_front();
        }
        if let Some(oldest) = self.holds.front_mut() {
            oldest.base = oldest.base.max(base);
        }
    }

    /// Returns what neither the count nor a hold requires.
    pub(crate) fn plan(&self, snapshots: &[Zxid], config: &SnapshotConfig) -> Purge {
        let keep = match self.holds.front() {
            None => 0,
            Some(Hold { base: Zxid::ZERO, .. }) => usize::MAX,
            Some(Hold { base, .. }) => snapshots.iter().filter(|snapshot| *snapshot >= base).count(),
        };
        purge::plan(snapshots, keep.max(config.keep))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_base::rng::SplitMix64;

    const MS: u64 = 1_000_000;

    fn config(age_ms: u64, started_at: i64) -> SnapshotConfig {
        let (history_age, started_at) = (Duration::from_millis(age_ms), WallMs(started_at));
        SnapshotConfig { history_age, started_at, ..SnapshotConfig::default() }
    }

    #[test]
    fn a_start_keeps_what_was_needed_within_the_age() {
        // Each snapshot is named after its time.
        let times = [10, 20, 30, 40, 50, 60, 70];
        let (snapshots, times) = (times.map(Zxid), times.map(|time| WallMs(time as i64)));
        let oldest = |age, now| {
            let config = config(age, now);
            Retention::at_start(&snapshots, &times, &config).plan(&snapshots, &config).log_through.0
        };
        assert_eq!([0, 5, 25, 35, 65].map(|age| oldest(age, 80)), [50, 50, 40, 30, 0]);
        assert_eq!(oldest(5, 0), 0, "the clock was set back");
    }

    #[test]
    fn the_files_cover_the_age_and_all_that_a_purge_once_per_age_would_leave() {
        for seed in 0..200 {
            let mut rng = SplitMix64::new(seed);
            let age = rng.range(1..200);
            let config = config(age, 0);
            let mut retention = Retention::at_start(&[], &[], &config);
            let (mut all, mut now, mut purged_at, mut periodic) = (Vec::new(), 0, 0, Zxid::ZERO);
            for _ in 0..50 {
                now += rng.range(1..60);
                all.push(Zxid(now));
                if now - purged_at >= age {
                    (purged_at, periodic) = (now, purge::plan(&all, config.keep).log_through);
                }
                retention.on_snapshot_taken(Instant(now * MS), &all, &config);
                let oldest = retention.plan(&all, &config).log_through;
                assert!(oldest <= periodic && oldest.0 <= now.saturating_sub(age), "seed {seed} at {now}");
                let expired = all.iter().filter(|kept| **kept >= oldest && kept.0 + age <= now).count();
                assert!(expired < config.keep, "seed {seed} at {now}");
            }
        }
    }
}
