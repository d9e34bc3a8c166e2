//! Collects the statistics of the replica, its log, its role and its learners. They are plain numbers, because atomics
//! would slow down every request: monitoring queries the replica's executor for a copy.

use crate::ReplicaIo;
use crate::learner_syncs::SyncCounts;
use crate::role_log::RoleStats;
use crate::write_stages::{StageStats, Stages};
use ringkeeper_core::frontend::SlowRequest;
use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::replica::ReplicaMeasures;
use ringkeeper_core::zab::LeaderChange;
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
    /// Time that writes or an overdue fsync currently wait for the log's disk. A reset does not affect it.
    pub log_lag: Duration,
}

impl ReplicaIo {
    /// Returns all counters.
    pub fn stats(&self) -> ReplicaIoStats {
        ReplicaIoStats {
            replica: self.replica.measures().clone(),
            stages: self.timeline.stats().clone(),
            log: self.log.as_ref().map(|log| log.metrics().clone()).unwrap_or_default(),
            role: RoleStats { leader_change: self.leader_change(), ..self.role_log.stats.clone() },
            snapshots: self.snapshot_times.clone(),
            snapshot_failures: self.snapshot_failures,
            learner_syncs: self.learner_syncs,
            heartbeat_gaps: self.slowness.heartbeat_gaps.counts.clone(),
            log_lag: self.log_lag(),
        }
    }

    /// Returns the last change of leaders; `None` if this server has no links to others, or has seen no change yet.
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
            log.reset_metrics();
        }
        self.role_log.stats = RoleStats { began_at: self.role_log.stats.began_at, ..RoleStats::default() };
        self.learner_syncs = SyncCounts::default();
        self.slowness.heartbeat_gaps.counts.clear();
        self.snapshot_times = Histogram::default();
        self.snapshot_failures = 0;
    }

    /// Returns the stages of a slow request; `None` if it created no transaction, or its times are no longer retained.
    pub fn stages_of(&self, slow: &SlowRequest) -> Option<Stages> {
        self.timeline.stages(slow.zxid?, slow.received, slow.answered)
    }
}
