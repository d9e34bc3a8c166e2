//! Reports this server's role changes, in the server log and as statistics.

use ringkeeper_core::histogram::Histogram;
use ringkeeper_core::ids::{Instant, ServerId, Zxid};
use ringkeeper_core::replica::Replica;
use ringkeeper_core::zab::{LeaderChange, RoleChange, RoleEnded};
use std::time::Duration;

/// Interval at which a server without a leader logs the reason.
const NO_LEADER_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Changes of this server's role in the ensemble. Times are in nanoseconds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RoleStats {
    /// Number of times that it has lost its role and begun to look for a leader. The election at startup does not
    /// count.
    pub looking_count: u64,
    /// Durations from startup or the loss of a leader until this server had caught up with the next one.
    pub without_leader: Histogram,
    /// The subset of `without_leader` that ended with this server as the leader.
    pub until_leading: Histogram,
    /// Durations of elections, from noticing that there was no leader.
    pub elections: Histogram,
    /// Durations from the end of the election until this server was up to date with the leader, if that was another
    /// one.
    pub syncs: Histogram,
    /// Last change of leaders; `None` for a standalone server.
    pub leader_change: Option<LeaderChange>,
    /// Time at which its current role began.
    pub began_at: Instant,
}

impl RoleStats {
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

/// The state that was last logged, so that only changes are logged, and the counters.
pub(crate) struct RoleLog {
    pub(crate) role: RoleChange,
    /// Start of the interval until the next log line about a missing leader; the default before the first step.
    quiet_since: Instant,
    is_read_only: bool,
    is_lagging: bool,
    /// Time of the last log line about an interruption.
    interruption_logged_at: Option<Instant>,
    /// Reason that the last attempt to get another role has ended. Many attempts can end in the same way; that is
    /// logged once.
    last_end_reason: Option<RoleEnded>,
    pub(crate) stats: RoleStats,
}

impl Default for RoleLog {
    fn default() -> RoleLog {
        RoleLog {
            role: RoleChange::Looking,
            quiet_since: Instant::default(),
            is_read_only: false,
            is_lagging: false,
            interruption_logged_at: None,
            last_end_reason: None,
            stats: RoleStats::default(),
        }
    }
}

impl RoleLog {
    /// Logs a change of this server's role and, if it stays without a leader, the reason. `link_errors` returns the
    /// recent handshake failures, which may be that reason.
    pub(crate) fn observe_role(
        &mut self,
        now: Instant,
        last: Zxid,
        replica: &Replica,
        link_errors: impl FnOnce() -> Vec<String>,
    ) {
        let role = replica.role();
        if role != self.role {
            self.record_role_change(now, role, replica.leader_change());
            self.role = role;
            self.quiet_since = now;
            self.last_end_reason = None;
            log_role(role, replica.source(), last);
        } else if self.quiet_since == Instant::default() || replica.is_copying() || replica.is_installing() {
            // No leader is expected at the first step, during a takeover from ZooKeeper, or during a snapshot install.
            self.quiet_since = now;
        } else if role == RoleChange::Looking && now.since(self.quiet_since) >= NO_LEADER_LOG_INTERVAL {
            self.quiet_since = now;
            let reason = replica.explain_no_leader(&link_errors());
            match replica.is_catching_up() {
                true => tracing::info!("catching up: {reason}"),
                false if replica.is_stopped_by_divergence() => tracing::warn!("diverged: {reason}"),
                false => tracing::warn!("still no leader; {reason}"),
            }
        } else if replica.is_interrupted()
            && self.interruption_logged_at.is_none_or(|at| now.since(at) >= NO_LEADER_LOG_INTERVAL)
        {
            self.interruption_logged_at = Some(now);
            tracing::warn!("contact with the ensemble is interrupted, so writes wait; {}", replica.why_no_leader());
        }
        self.log_availability(last, replica);
    }

    /// Logs when this server becomes read-only, and when it turns clients away or serves them again.
    fn log_availability(&mut self, last: Zxid, replica: &Replica) {
        let is_read_only = replica.is_read_only();
        if is_read_only && !self.is_read_only {
            tracing::warn!(%last, "entering read-only mode: serving read-only clients without a leader");
        }
        self.is_read_only = is_read_only;
        let is_lagging = replica.is_lagging();
        if is_lagging != std::mem::replace(&mut self.is_lagging, is_lagging) {
            match is_lagging {
                true => tracing::warn!(%last, "clients are sent to other servers: {}", replica.why_no_leader()),
                false if self.role != RoleChange::Looking => tracing::info!(%last, "serving clients again"),
                false => {}
            }
        }
    }

    fn record_role_change(&mut self, now: Instant, role: RoleChange, change: Option<LeaderChange>) {
        let stats = &mut self.stats;
        match (self.role, role) {
            (RoleChange::Looking, RoleChange::Looking) => {}
            (RoleChange::Looking, _) => {
                let duration = now.since(stats.began_at);
                stats.without_leader.record_time(duration);
                if matches!(role, RoleChange::Leading { .. }) {
                    stats.until_leading.record_time(duration);
                }
                stats.record_election(change, role);
            }
            (_, RoleChange::Looking) => stats.looking_count += 1,
            _ => {}
        }
        stats.began_at = now;
    }

    /// Logs the reason that a role has ended.
    pub(crate) fn log_role_end(&mut self, ended: RoleEnded) {
        if self.last_end_reason.replace(ended) != Some(ended) {
            tracing::warn!("{ended}");
        }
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
