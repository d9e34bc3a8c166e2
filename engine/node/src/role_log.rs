//! Logs and counts this server's role changes, and the catch-ups of its learners.

use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::{Instant, ServerId, Zxid};
use ringkeeper_core::replica::Replica;
use ringkeeper_core::zab::{LeaderChange, RoleChange, RoleEnded, SyncStart, Synchronised};
use std::time::Duration;

/// Interval at which a server without a leader logs the reason.
const NO_LEADER_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Number of learners that were brought up to date, by method.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SyncCounts {
    /// Learners that got the transactions that they lacked, after their logs were truncated if necessary.
    pub diff: u64,
    /// Learners among these whose logs were truncated.
    pub trunc: u64,
    /// Learners among these for which the leader's log was read.
    pub from_log: u64,
    /// Learners that got a full snapshot.
    pub snap: u64,
}

/// Changes of this server's role in the ensemble. Times are in nanoseconds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RoleMeasures {
    /// Number of times that it has begun to look for a leader.
    pub looking_count: u64,
    /// Durations without a leader, each up to being up to date with the next one.
    pub without_leader: Histogram,
    /// Those of these durations after which this server led.
    pub until_leading: Histogram,
    /// Durations of elections, from noticing that there was no leader.
    pub elections: Histogram,
    /// Durations from the end of the election until this server was up to date with the leader, if that was another
    /// one.
    pub syncs: Histogram,
    /// Last change of leaders; `None` for a standalone server.
    pub change: Option<LeaderChange>,
    /// Time at which its current role began.
    pub since: Instant,
}

impl RoleMeasures {
    /// Records the durations of a change of leaders that is complete.
    fn record_election(&mut self, change: Option<LeaderChange>, role: RoleChange) {
        let Some(LeaderChange { noticed, elected: Some(elected), established: Some(established), .. }) = change else {
            return;
        };
        self.elections.record_time(elected.since(noticed));
        if matches!(role, RoleChange::Following { .. }) {
            self.syncs.record_time(established.since(elected));
        }
    }
}

pub(crate) struct RoleLog {
    role: RoleChange,
    /// Time from which the interval until the next log line about a missing leader counts.
    logged_at: Instant,
    read_only: bool,
    is_lagging: bool,
    /// Time of the last log line about an interruption.
    interrupted_at: Option<Instant>,
    /// Reason that the last attempt to get another role has ended. Many attempts can end in the same way; that is
    /// logged once.
    attempt_ended: Option<RoleEnded>,
    pub(crate) counts: SyncCounts,
    pub(crate) measures: RoleMeasures,
}

impl Default for RoleLog {
    fn default() -> RoleLog {
        RoleLog {
            role: RoleChange::Looking,
            logged_at: Instant::default(),
            read_only: false,
            is_lagging: false,
            interrupted_at: None,
            attempt_ended: None,
            counts: SyncCounts::default(),
            measures: RoleMeasures::default(),
        }
    }
}

impl RoleLog {
    /// Logs a change of this server's role and, if it stays without a leader, the reason. `contradictions` are reasons
    /// that the links know.
    pub(crate) fn watch_role(
        &mut self,
        now: Instant,
        last: Zxid,
        replica: &Replica,
        contradictions: impl FnOnce() -> Vec<String>,
    ) {
        let role = replica.role();
        if role != self.role {
            self.record_role_change(now, role, replica.leader_change());
            self.role = role;
            self.logged_at = now;
            self.attempt_ended = None;
            log_role(role, replica.source(), last);
        } else if self.logged_at == Instant::default() || replica.is_copying() || replica.is_installing() {
            // It needs no leader until it has started, its copy is complete, or its snapshot loaded.
            self.logged_at = now;
        } else if role == RoleChange::Looking && now.since(self.logged_at) >= NO_LEADER_LOG_INTERVAL {
            self.logged_at = now;
            let why = replica.explain_no_leader(&contradictions());
            match replica.is_catching_up() {
                true => tracing::info!("catching up: {why}"),
                false if replica.is_stopped_by_divergence() => tracing::warn!("diverged: {why}"),
                false => tracing::warn!("still no leader; {why}"),
            }
        } else if replica.is_interrupted()
            && self.interrupted_at.is_none_or(|at| now.since(at) >= NO_LEADER_LOG_INTERVAL)
        {
            self.interrupted_at = Some(now);
            tracing::warn!("contact with the ensemble is interrupted, so writes wait; {}", replica.why_no_leader());
        }
        let read_only = replica.is_read_only();
        if read_only && !self.read_only {
            tracing::warn!(%last, "entering read-only mode: serving read-only clients without a leader");
        }
        self.read_only = read_only;
        let is_lagging = replica.is_lagging();
        if is_lagging != std::mem::replace(&mut self.is_lagging, is_lagging) {
            match is_lagging {
                true => tracing::warn!(%last, "clients are sent to other servers: {}", replica.why_no_leader()),
                false if role != RoleChange::Looking => tracing::info!(%last, "serving clients again"),
                false => {}
            }
        }
    }

    fn record_role_change(&mut self, now: Instant, role: RoleChange, change: Option<LeaderChange>) {
        let measures = &mut self.measures;
        match (self.role, role) {
            (RoleChange::Looking, RoleChange::Looking) => {}
            (RoleChange::Looking, _) => {
                let without = now.since(measures.since);
                measures.without_leader.record_time(without);
                if matches!(role, RoleChange::Leading { .. }) {
                    measures.until_leading.record_time(without);
                }
                measures.record_election(change, role);
            }
            (_, RoleChange::Looking) => measures.looking_count += 1,
            _ => {}
        }
        measures.since = now;
    }

    /// Logs the reason that a role has ended.
    pub(crate) fn ended(&mut self, ended: RoleEnded) {
        if self.attempt_ended.replace(ended) != Some(ended) {
            tracing::warn!("{ended}");
        }
    }

    /// Counts and logs a learner that was brought up to date.
    pub(crate) fn synchronised(&mut self, how: &Synchronised) {
        let Synchronised { learner, start, from_log, from, to, took } = *how;
        let method = match start {
            SyncStart::Snap(_) => "SNAP",
            SyncStart::Diff => "DIFF",
            SyncStart::Trunc(_) => "TRUNC",
        };
        let is_snapshot = matches!(start, SyncStart::Snap(_));
        let counts = &mut self.counts;
        counts.snap += u64::from(is_snapshot);
        counts.diff += u64::from(!is_snapshot);
        counts.trunc += u64::from(matches!(start, SyncStart::Trunc(_)));
        counts.from_log += u64::from(!is_snapshot && from_log);
        let source = match (is_snapshot, from_log) {
            (true, false) => "state",
            (true, true) => "state and log",
            (false, false) => "memory",
            (false, true) => "log",
        };
        let ms = took.as_millis() as u64;
        tracing::info!(learner = learner.0, method, source, %from, %to, ms, "learner synchronised");
    }
}

fn log_role(role: RoleChange, source: Option<ServerId>, last: Zxid) {
    match role {
        RoleChange::Leading { epoch } => tracing::info!(epoch = epoch.0, %last, "leading"),
        RoleChange::Following { leader, epoch } => {
            let through = source.filter(|source| *source != leader).map(|source| source.0);
            tracing::info!(leader = leader.0, through, epoch = epoch.0, %last, "following");
        }
        RoleChange::Looking => tracing::warn!(%last, "looking for a leader: client connections stay open, writes wait"),
    }
}
