//! The results of `sessions`, and their metrics for `--fail-if`.

use crate::results::metric::{Metric, Unit};
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use loadgen_driver::times::Times;
use serde::Serialize;

#[derive(Clone, Debug, Default, Serialize)]
pub struct SessionsResults {
    pub status: Status,
    pub failures: Vec<String>,
    pub opened: u64,
    pub opened_per_second: f64,
    /// Resident memory of the servers before the first session was opened.
    pub rss_bytes_before: Option<u64>,
    /// Growth of that memory for each session, until the end of the time in which they were held.
    pub rss_bytes_per_session: Option<f64>,
    /// CPU time of the servers while the sessions were held, as a percentage of a core.
    pub server_core_percent: Option<f64>,
    /// Time from the sending of a ping to its reply, in microseconds.
    pub ping_us: Times,
    pub pings: u64,
    /// Connections lost before the fault.
    pub lost_while_held: u64,
    pub connections_lost: u64,
    /// Sessions that had expired when their client came back.
    pub sessions_expired: u64,
    /// Time from the fault until every session was connected; 0 if none was seen disconnected. `None` without a fault,
    /// or if that step did not complete.
    pub all_back_ms: Option<f64>,
    /// Time from the loss of a session's connection until it was connected again, in microseconds.
    pub back_us: Times,
    /// Attempts to connect that failed after the fault.
    pub failed_attempts: u64,
}

impl Metrics for SessionsResults {
    fn metrics() -> Vec<Metric> {
        let mut metrics = Metric::numbers(&[
            ("opened", "/opened_per_second"),
            ("lost", "/lost_while_held"),
            ("expired", "/sessions_expired"),
            ("failed-attempts", "/failed_attempts"),
            ("memory", "/rss_bytes_per_session"),
            ("core", "/server_core_percent"),
        ]);
        metrics.push(Metric::new("all-back", "/all_back_ms", Unit::MILLIS));
        metrics.extend(Metric::latencies(&[("ping", "/ping_us"), ("back", "/back_us")]));
        metrics
    }
}
