//! The phases of the last leader change.

use ringkeeper_core::ids::Instant;
use ringkeeper_core::zab::LeaderChange;
use std::time::Duration;

/// A completed change of leaders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderChangeTimes {
    /// Time at which this server noticed that it had no leader, in microseconds since 1970.
    pub noticed_us: u64,
    /// Time from `noticed_us` until it knew the leader that a quorum had elected.
    pub elect: Duration,
    /// Time from the election until a quorum had the leader's history, or this server was up to date with the leader.
    pub synchronise: Duration,
    /// Time from synchronization until a transaction of the new epoch was committed; `None` before that.
    pub first_commit: Option<Duration>,
}

impl LeaderChangeTimes {
    /// Converts a change of leaders; `None` if it is not completed. `now` and `wall_us` are simultaneous readings of
    /// the monotonic clock and the wall clock.
    pub fn from_change(change: LeaderChange, now: Instant, wall_us: u64) -> Option<LeaderChangeTimes> {
        let LeaderChange { noticed, elected: Some(elected), established: Some(established), committed } = change else {
            return None;
        };
        Some(LeaderChangeTimes {
            noticed_us: wall_us.saturating_sub(micros(now.since(noticed))),
            elect: elected.since(noticed),
            synchronise: established.since(elected),
            first_commit: committed.map(|committed| committed.since(established)),
        })
    }

    /// Returns the completed phases in order, with their names in metrics.
    pub fn phases(&self) -> impl Iterator<Item = (&'static str, Duration)> + use<> {
        let known = [("elect", self.elect), ("synchronise", self.synchronise)];
        known.into_iter().chain(self.first_commit.map(|took| ("first_commit", took)))
    }
}

/// Converts a duration to microseconds, saturating.
pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
