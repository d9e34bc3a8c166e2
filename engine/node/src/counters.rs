//! Collects the statistics of the replica, its log, its role and its learners. They are plain numbers, because atomics
//! would slow down every request: monitoring queries the replica's executor for a copy.

use crate::ReplicaIo;
use crate::role_log::{RoleStats, SyncCounts};
use crate::write_stages::{StageStats, Stages};
use ringkeeper_core::frontend::SlowRequest;
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::{Instant, ServerId, Zxid};
use ringkeeper_core::replica::ReplicaMeasures;
use ringkeeper_core::zab::{LeaderChange, LearnerStatus};
use ringkeeper_txnlog::writer::LogMetrics;
use std::collections::BTreeMap;
use std::time::Duration;

/// Counters since start or the last reset.
#[derive(Clone, Debug, Default)]
pub struct ReplicaIoStats {
    /// Counters of requests, transactions and sessions.
    pub replica: ReplicaMeasures,
    /// Durations of the stages of writes.
    pub stages: StageStats,
    /// Latencies and sizes of the transaction log's writes.
    pub log: LogMetrics,
    /// Changes of this server's role in the ensemble.
    pub role: RoleStats,
    /// Durations of the snapshots that were taken, in nanoseconds.
    pub snapshots: Histogram,
    /// Snapshots that could not be taken.
    pub snapshot_failures: u64,
    /// Learners that were brought up to date, by method.
    pub learner_syncs: SyncCounts,
    /// Gaps in the heartbeats of each server that has had one.
    pub heartbeat_gaps: BTreeMap<ServerId, u64>,
    /// Time that writes currently wait for the log's disk. A reset does not affect it.
    pub log_lag: Duration,
}

/// A server that follows this one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Learner {
    /// Status that the leader knows.
    pub status: LearnerStatus,
    /// Number of transactions of the current epoch that it has not acknowledged.
    pub lag_transactions: u64,
    /// Age of the oldest of those transactions.
    pub lag: Duration,
}

impl ReplicaIo {
    /// Returns all counters.
    pub fn stats(&self) -> ReplicaIoStats {
        ReplicaIoStats {
            replica: self.replica.measures().clone(),
            stages: self.timeline.stats().clone(),
            log: self.log.as_ref().map(|log| log.measures().clone()).unwrap_or_default(),
            role: RoleStats { leader_change: self.leader_change(), ..self.role_log.stats.clone() },
            snapshots: self.snapshot_times.clone(),
            snapshot_failures: self.snapshot_failures,
            learner_syncs: self.role_log.learner_syncs,
            heartbeat_gaps: self.slowness.gaps.clone(),
            log_lag: self.replica.log_lag(),
        }
    }

    /// Returns the last change of leaders; `None` if this server has no links to others.
    fn leader_change(&self) -> Option<LeaderChange> {
        if self.peers.is_some() { self.replica.leader_change() } else { None }
    }

    /// Returns the number of snapshots that could not be taken.
    pub fn snapshot_failures(&self) -> u64 {
        self.snapshot_failures
    }

    /// Resets the counters.
    pub fn reset_stats(&mut self) {
        self.replica.reset_measures();
        self.timeline.reset_stats();
        if let Some(log) = &mut self.log {
            log.reset_measures();
        }
        self.role_log.stats = RoleStats { began_at: self.role_log.stats.began_at, ..RoleStats::default() };
        self.role_log.learner_syncs = SyncCounts::default();
        self.slowness.gaps.clear();
        self.snapshot_times = Histogram::default();
        self.snapshot_failures = 0;
    }

    /// Returns the servers that follow this one, while it leads. `proposed` is the last zxid that it has proposed.
    pub fn learners(&self, now: Instant, proposed: Zxid) -> Vec<Learner> {
        let learner = |status: LearnerStatus| {
            let lag_transactions = count_unacknowledged(status.acked, proposed);
            let since = if lag_transactions == 0 { None } else { self.timeline.unacknowledged_since(status.acked) };
            Learner { status, lag_transactions, lag: since.map_or(Duration::ZERO, |since| now.since(since)) }
        };
        self.replica.learners().into_iter().map(learner).collect()
    }

    /// Returns the stages of a slow request; `None` if it created no transaction, or its times are no longer retained.
    pub fn stages_of(&self, slow: &SlowRequest) -> Option<Stages> {
        self.timeline.stages(slow.zxid?, slow.received, slow.answered)
    }
}

/// Returns the number of transactions between the last acknowledged one and the last proposed one. If the former is of
/// an earlier epoch, the number that followed it there is unknown: only those of the current epoch count.
fn count_unacknowledged(acked: Zxid, proposed: Zxid) -> u64 {
    if acked.epoch() == proposed.epoch() { proposed.0.saturating_sub(acked.0) } else { u64::from(proposed.counter()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_only_transactions_of_the_newest_epoch() {
        let at = |epoch: u64, counter: u64| Zxid(epoch << 32 | counter);
        for (acked, proposed, lag_transactions) in [
            (at(2, 5), at(2, 5), 0),
            (at(2, 5), at(2, 8), 3),
            (at(2, 8), at(2, 5), 0),
            (at(1, 900), at(2, 3), 3),
            (at(1, 2), at(4, 0), 0),
            (Zxid::ZERO, at(1, 7), 7),
        ] {
            assert_eq!(count_unacknowledged(acked, proposed), lag_transactions, "{acked} of {proposed}");
        }
    }
}
