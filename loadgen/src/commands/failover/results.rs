//! The results of `failover`, as its JSON document stores them, and their metrics for `--fail-if`.
//!
//! Clients of the failed server are called *displaced*, and all others *survivors*.

#[cfg(test)]
mod tests;

use super::timeline::Timeline;
use super::verify::Verification;
use crate::measurement::latency_log::LatencyLog;
use crate::results::metric::{Metric, Unit};
use crate::results::phases::Phases;
use crate::results::spread::Quantiles;
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use loadgen_driver::times::Times;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Serialize)]
pub struct FailoverResults {
    pub status: Status,
    pub failures: Vec<String>,
    /// The first of the failures is that clients did not write again after a fault.
    #[serde(skip)]
    pub has_stalled: bool,
    /// Names the servers that report that they acknowledge writes before their fsync.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durability_warning: Option<String>,
    /// Longest time without any acknowledged write, over all clients, around the fault; one value for each round.
    pub write_gap_ms: Quantiles,
    /// Phases of the gap around the leader change, in rounds whose new leader reports them.
    pub phases_ms: Phases<Quantiles>,
    /// Longest time without any acknowledged write before the fault: the effect of the schedule and of an undisturbed
    /// ensemble.
    pub steady_gap_ms: Quantiles,
    /// Longest time without any acknowledged write while the server rejoined.
    pub return_gap_ms: Quantiles,
    /// Longest time without an acknowledged write around the fault, for each client of a surviving server in each
    /// round.
    pub survivor_gap_ms: Quantiles,
    /// Longest time without an acknowledged write around the fault, for each client of the faulty server in each round.
    pub displaced_gap_ms: Quantiles,
    /// Time from when loadgen began to undo the fault until one server led and all others followed.
    pub back_ms: Quantiles,
    pub survivors: ClientErrors,
    pub displaced: ClientErrors,
    /// Connections lost between rounds, without load or fault.
    pub lost_between: u64,
    /// Latencies, from the intended time.
    pub latency_us: BTreeMap<&'static str, Times>,
    /// Result of reading all writes back at the end; `None` if no server could be read.
    pub verification: Option<Verification>,
    /// Reads that did not find an earlier write of the same client.
    pub stale_reads: u64,
    /// Longest delay from the intended time of an operation until it was handed to its client.
    pub late_ms: f64,
    /// Cores that loadgen kept busy, on average over all rounds and the pauses between them.
    #[serde(rename = "own_cores")]
    pub loadgen_cores: f64,
    pub rounds: Vec<RoundResults>,
    /// The latencies second by second.
    #[serde(skip)]
    pub log: LatencyLog,
}

/// One round. Fields without a comment are described in [`FailoverResults`].
#[derive(Clone, Debug, Serialize)]
pub struct RoundResults {
    /// The server that got the fault.
    pub server: String,
    /// That server was the leader.
    pub led: bool,
    /// Duration of the load before the fault.
    pub lead_ms: f64,
    /// Time from the injection of the fault until it had taken effect (the process had ended, the command had
    /// returned). Result files have 0 here if the injection failed.
    pub effect_ms: f64,
    pub write_gap_ms: f64,
    /// Writes had not resumed when the round ended, so `write_gap_ms` is a lower bound.
    pub write_gap_open: bool,
    /// Phases of the time without any acknowledged write around the leader change; `None` if the leader stayed, or
    /// servers do not report them.
    pub phases_ms: Option<Phases<f64>>,
    /// Time from the fault to the first acknowledgement after the gap, or to the end of the round if `write_gap_open`.
    pub first_write_after_ms: f64,
    /// Longest time without any acknowledged write before the fault.
    pub steady_gap_ms: f64,
    /// Longest time without any acknowledged write while the server rejoined.
    pub return_gap_ms: Option<f64>,
    /// Time from when loadgen began to undo the fault until the ensemble was healthy; `None` if the round ended first.
    pub back_ms: Option<f64>,
    /// Longest time without an acknowledged write, for each client of a surviving server.
    pub survivor_gap_ms: Vec<f64>,
    pub displaced_gap_ms: Vec<f64>,
    pub survivors: ClientErrors,
    pub displaced: ClientErrors,
    pub lost_between: u64,
    pub late_ms: f64,
    #[serde(rename = "course")]
    pub timeline: Timeline,
}

/// Failures that a group of clients saw.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClientErrors {
    pub connections_lost: u64,
    /// Lost connections by the way in which the client noticed the loss.
    pub losses: BTreeMap<&'static str, u64>,
    pub sessions_expired: u64,
    /// Writes whose outcome is unknown: their connection was lost before the reply.
    pub unknown_writes: u64,
    /// Reads whose connection was lost before the reply.
    pub unanswered_reads: u64,
    /// Error replies, by operation and error name.
    pub errors: BTreeMap<String, u64>,
}

impl ClientErrors {
    pub fn plus(&self, other: &ClientErrors) -> ClientErrors {
        let mut sum = self.clone();
        sum.connections_lost += other.connections_lost;
        sum.sessions_expired += other.sessions_expired;
        sum.unknown_writes += other.unknown_writes;
        sum.unanswered_reads += other.unanswered_reads;
        for (kind, n) in &other.losses {
            *sum.losses.entry(kind).or_default() += n;
        }
        for (error, n) in &other.errors {
            *sum.errors.entry(error.clone()).or_default() += n;
        }
        sum
    }
}

impl Metrics for FailoverResults {
    fn metrics() -> Vec<Metric> {
        let of_both_groups = |field: &str| format!("/survivors/{field} /displaced/{field}");
        let mut metrics = vec![
            Metric::sum("survivor-losses", "/survivors/connections_lost"),
            Metric::sum("survivor-unknown", "/survivors/unknown_writes"),
            Metric::sum("losses", &(of_both_groups("connections_lost") + " /lost_between")),
            Metric::sum("unknown", &of_both_groups("unknown_writes")),
            Metric::sum("expired", &of_both_groups("sessions_expired")),
            Metric::sum("errors", &of_both_groups("errors/*")),
        ];
        let gaps = ["write-gap", "steady-gap", "return-gap", "survivor-gap", "displaced-gap", "back"]
            .map(|gap| (gap, format!("/{gap}_ms")));
        let phases = ["detect", "elect", "synchronise", "first-commit", "answer"]
            .map(|phase| (phase, format!("/phases_ms/{phase}")));
        for (name, path) in gaps.into_iter().chain(phases) {
            // Quantiles of an empty sample are stored as zero, which a threshold must not take for a measurement.
            let path = path.replace('-', "_") + "/count!=0";
            metrics.extend(Metric::percentiles(name, &path, Unit::MILLIS, &["p50", "p90", "p99", "max"]));
        }
        metrics
    }
}
