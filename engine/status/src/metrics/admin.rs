//! Counters of the admin server: snapshots, restores and its own connections. Its threads count these, not the executors.

use super::Family;
use super::prometheus::{Depth, Unit};
use crate::model::AdminMeasures;

impl AdminMeasures {
    /// Returns name, meaning and value of the counters, with ZooKeeper's names.
    pub(super) fn counters(&self) -> [(&'static str, &'static str, u64); 5] {
        [
            ("snapshot_error_count", "Snapshots over HTTP that failed.", self.snapshot_errors),
            (
                "snapshot_rate_limited_count",
                "Snapshots over HTTP that were rejected by the rate limit.",
                self.snapshots_too_soon,
            ),
            ("restore_error_count", "Restores over HTTP that failed.", self.restore_errors),
            (
                "restore_rate_limited_count",
                "Restores over HTTP that were rejected by the rate limit.",
                self.restores_too_soon,
            ),
            ("insecure_admin_count", "Plaintext connections to an admin port that also accepts TLS.", self.without_tls),
        ]
    }

    /// Returns the duration of restores, with ZooKeeper's name.
    pub(super) fn restore_time(&self) -> Family {
        let help = "Duration of restores over HTTP, in milliseconds.";
        Family::summary("restore_time", help, Unit::Millis, Depth::Basic, &self.restores)
    }
}
