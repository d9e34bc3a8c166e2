//! Warns the operator of a slow disk and of unreliable links. Consensus tolerates both, so no change of roles reveals
//! them.

use crate::ReplicaIo;
use crate::heartbeat_gaps::HeartbeatGaps;
use ringkeeper_txnlog::Log;
use std::time::Duration;

/// A log that keeps writes waiting for this long is reported.
const SLOW_LOG_THRESHOLD: Duration = Duration::from_secs(2);

/// Recent heartbeat gaps, and whether the log is slow.
#[derive(Default)]
pub(crate) struct Slowness {
    pub(crate) heartbeat_gaps: HeartbeatGaps,
    is_log_slow: bool,
}

impl Slowness {
    /// Warns when a stall begins. The transaction log reports a slow write only when that has ended.
    pub(crate) fn observe_log_lag(&mut self, lag: Duration) {
        let was_slow = std::mem::replace(&mut self.is_log_slow, lag >= SLOW_LOG_THRESHOLD);
        if self.is_log_slow && !was_slow {
            tracing::warn!("{}", slow_log_warning(lag));
        }
    }
}

fn slow_log_warning(lag: Duration) -> String {
    format!(
        "the transaction log's disk is slow or stalled: a write has waited {} s for it; check dataLogDir",
        lag.as_secs()
    )
}

impl ReplicaIo {
    /// Returns the time for which writes have waited for the log's disk, or an acknowledged one for its overdue fsync.
    pub(crate) fn log_lag(&self) -> Duration {
        self.replica.log_lag().max(self.log.as_ref().map_or(Duration::ZERO, Log::sync_lag))
    }

    /// Returns warnings about this server's disk and its links.
    pub fn slowness_warnings(&self) -> impl Iterator<Item = String> {
        let disk = self.slowness.is_log_slow.then(|| slow_log_warning(self.log_lag()));
        disk.into_iter().chain(self.slowness.heartbeat_gaps.warnings(self.now))
    }
}
