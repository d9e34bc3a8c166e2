//! Computes the results of `failover` from the [`Record`]s of its rounds, and defines their metrics for `--fail-if`.
//!
//! Clients of the failed server are called *displaced*, and all others *survivors*.

#[cfg(test)]
mod tests;

use super::client::Sample;
use super::gap::longest;
use super::record::Record;
use super::timeline::Timeline;
use super::verify::Verification;
use crate::arguments::server_list::Server;
use crate::measurement::error_codes::error_name;
use crate::measurement::latency_log::LatencyLog;
use crate::results::metric::{Metric, Unit};
use crate::results::phases::Phases;
use crate::results::spread::Quantiles;
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use loadgen_driver::engine::{OpKind, SECOND, millis};
use loadgen_driver::times::Times;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Debug, Serialize)]
pub struct FailoverResults {
    pub status: Status,
    pub failures: Vec<String>,
    /// Time without any acknowledged write, over all clients, around the fault; one value for each round.
    pub write_gap_ms: Quantiles,
    /// Phases of the gap around the leader change, in rounds whose new leader reports them.
    pub phases_ms: Phases<Quantiles>,
    /// Time without any acknowledged write before the fault: the effect of the schedule and of an undisturbed ensemble.
    pub steady_gap_ms: Quantiles,
    /// Time without any acknowledged write while the server returned.
    pub return_gap_ms: Quantiles,
    /// Time without an acknowledged write around the fault, for each client of a surviving server in each round.
    pub survivor_gap_ms: Quantiles,
    /// Time without an acknowledged write around the fault, for each client of the faulty server in each round.
    pub displaced_gap_ms: Quantiles,
    /// Time from the start of the server (or the end of its pause) until it served.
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
    /// Cores that loadgen kept busy under load, on average.
    pub own_cores: f64,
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
    /// returned).
    pub effect_ms: f64,
    pub write_gap_ms: f64,
    /// Writes had not resumed when the round ended, so `write_gap_ms` is a lower bound.
    pub write_gap_open: bool,
    /// Phases of the time without any acknowledged write around the leader change; `None` if the leader stayed, or
    /// servers do not report them.
    pub phases_ms: Option<Phases<f64>>,
    /// Time from the fault to the first acknowledgement after the gap.
    pub first_write_after_ms: f64,
    /// Time without any acknowledged write before the fault.
    pub steady_gap_ms: f64,
    /// Time without any acknowledged write while the server returned.
    pub return_gap_ms: Option<f64>,
    /// Time from the start of the server until it served.
    pub back_ms: Option<f64>,
    /// Time without an acknowledged write, for each survivors' client.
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

/// Names of the latency series: before the fault, or around it for each group of clients; writes and reads apart.
const SERIES: [&str; 6] =
    ["steady_writes", "steady_reads", "survivor_writes", "survivor_reads", "displaced_writes", "displaced_reads"];

impl RoundResults {
    pub fn of(record: &Record, servers: &[Server]) -> RoundResults {
        let acks = |client| record.write_ack_times(client);
        let (span, window) = (record.started_at..record.ended_at, record.fault_at..record.undo_started_at);
        let gap = longest(acks(None), &span, &window);
        let before = record.started_at..record.fault_at;
        let after = record.undo_started_at..record.ended_at;
        let steady = longest(acks(None), &before, &before);
        let recovery_ms = record.recovered_at.map(|at| millis(at - record.undo_started_at));
        let rejoin_gap = if recovery_ms.is_some() { longest(acks(None), &after, &after) } else { None };
        let gaps_of = |survivors: bool| -> Vec<f64> {
            let clients = (0..record.client_servers.len()).filter(|&client| record.is_survivor(client) == survivors);
            clients.filter_map(|client| Some(millis(longest(acks(Some(client)), &span, &window)?.length()))).collect()
        };
        RoundResults {
            server: servers[record.target].to_string(),
            led: record.target == record.leader,
            lead_ms: millis(record.fault_at - record.started_at),
            effect_ms: millis(record.fault_effective_at.saturating_sub(record.fault_at)),
            write_gap_ms: gap.map_or(0.0, |gap| millis(gap.length())),
            write_gap_open: gap.is_some_and(|gap| gap.open),
            phases_ms: record.phases(),
            first_write_after_ms: gap.map_or(0.0, |gap| millis(gap.to.saturating_sub(record.fault_at))),
            steady_gap_ms: steady.as_ref().map_or(0.0, |gap| millis(gap.length())),
            return_gap_ms: rejoin_gap.map(|gap| millis(gap.length())),
            back_ms: recovery_ms,
            survivor_gap_ms: gaps_of(true),
            displaced_gap_ms: gaps_of(false),
            survivors: record.client_errors(true),
            displaced: record.client_errors(false),
            lost_between: record.losses_before_round,
            late_ms: millis(record.recording.max_lateness),
            timeline: Timeline::of(record),
        }
    }
}

impl Record {
    /// Returns the phases of the gap around the leader change. Only the new leader knows the time of the change;
    /// without it, the longest gap is taken.
    fn phases(&self) -> Option<Phases<f64>> {
        let change = self.leader_change.as_ref()?;
        let end = change
            .established_at(self.fault_at)
            .map_or(self.undo_started_at, |established| established.max(self.fault_at + 1));
        let gap = longest(self.write_ack_times(None), &(self.started_at..self.ended_at), &(self.fault_at..end))?;
        Some(Phases::of(&gap, self.fault_at, change))
    }

    /// Returns true if the client was connected to another server than the faulty one.
    fn is_survivor(&self, client: usize) -> bool {
        self.client_servers[client] != self.target
    }

    fn client_errors(&self, survivors: bool) -> ClientErrors {
        let of_group = |client: usize| self.is_survivor(client) == survivors;
        let losses = || self.recording.losses.iter().filter(|loss| of_group(loss.client));
        let (mut by_kind, mut errors) = (BTreeMap::new(), BTreeMap::new());
        for loss in losses() {
            *by_kind.entry(loss.kind).or_insert(0) += 1;
        }
        for reply in self.recording.error_replies.iter().filter(|reply| of_group(reply.client)) {
            *errors.entry(format!("{}: {}", reply.kind.name(), error_name(reply.code))).or_insert(0) += 1;
        }
        ClientErrors {
            connections_lost: losses().count() as u64,
            losses: by_kind,
            sessions_expired: self.recording.expired.iter().filter(|&&client| of_group(client)).count() as u64,
            unknown_writes: losses().map(|loss| loss.unknown_writes).sum(),
            unanswered_reads: losses().map(|loss| loss.unanswered_reads).sum(),
            errors,
        }
    }

    /// Returns the series of a reply: before the fault, or around it, until the server was started.
    fn series(&self, sample: &Sample) -> Option<&'static str> {
        let [writes, reads] = if sample.replied_at <= self.fault_at {
            ["steady_writes", "steady_reads"]
        } else if sample.scheduled_at >= self.undo_started_at {
            return None;
        } else if self.is_survivor(sample.client) {
            ["survivor_writes", "survivor_reads"]
        } else {
            ["displaced_writes", "displaced_reads"]
        };
        Some(if sample.kind == OpKind::Create { writes } else { reads })
    }
}

/// Collects the results round by round, so that the samples need not be kept.
#[derive(Debug)]
pub struct Accumulator {
    rounds: Vec<RoundResults>,
    latencies: BTreeMap<&'static str, Times>,
    stale_reads: Vec<String>,
    log: LatencyLog,
}

impl Default for Accumulator {
    fn default() -> Accumulator {
        let latencies = SERIES.map(|name| (name, Times::default())).into();
        Accumulator { rounds: Vec::new(), latencies, stale_reads: Vec::new(), log: LatencyLog::default() }
    }
}

impl Accumulator {
    pub fn add(&mut self, record: &Record, servers: &[Server]) -> &RoundResults {
        for second in record.recording.samples.chunk_by(|a, b| a.replied_at / SECOND == b.replied_at / SECOND) {
            self.add_second(record, second);
        }
        self.stale_reads.extend(record.recording.stale_reads.iter().cloned());
        self.rounds.push(RoundResults::of(record, servers));
        &self.rounds[self.rounds.len() - 1]
    }

    /// Records the replies of one second. The log's total includes those while the server returned, which have no
    /// series.
    fn add_second(&mut self, record: &Record, samples: &[Sample]) {
        let mut total = Times::default();
        let mut series = SERIES.map(|name| (name, Times::default()));
        for sample in samples {
            let latency = sample.replied_at.saturating_sub(sample.scheduled_at);
            total.record(latency);
            let sample_series = record.series(sample);
            if let Some((_, times)) = series.iter_mut().find(|(name, _)| Some(*name) == sample_series) {
                times.record(latency);
            }
        }
        for (name, times) in &series {
            self.latencies.entry(name).or_default().add(times);
        }
        let start = Duration::from_secs(samples.first().map_or(0, |sample| sample.replied_at / SECOND));
        let series = series.each_ref().map(|(name, times)| ((*name).to_owned(), times));
        self.log.add_interval(start, Duration::from_secs(1), &total, &series);
    }

    /// Combines all rounds. Lost writes and stale reads count as failures.
    pub fn conclude(
        self,
        mut failures: Vec<String>,
        interrupted: bool,
        verification: Option<Verification>,
        own_cores: f64,
    ) -> FailoverResults {
        failures.extend(verification.iter().flat_map(|verification| verification.breaches.iter().cloned()));
        failures.extend(self.stale_reads.first().map(|first| {
            format!("{} reads did not return what the same client had written before: {first}", self.stale_reads.len())
        }));
        let rounds = &self.rounds;
        let each = |metric: fn(&RoundResults) -> f64| Quantiles::of(rounds.iter().map(metric));
        let optional = |metric: fn(&RoundResults) -> Option<f64>| Quantiles::of(rounds.iter().filter_map(metric));
        let all = |metrics: fn(&RoundResults) -> &Vec<f64>| Quantiles::of(rounds.iter().flat_map(metrics).copied());
        let sum = |group: fn(&RoundResults) -> &ClientErrors| {
            rounds.iter().map(group).fold(ClientErrors::default(), |sum, client_errors| sum.plus(client_errors))
        };
        FailoverResults {
            status: Status::of(&failures, interrupted),
            failures,
            write_gap_ms: each(|round| round.write_gap_ms),
            phases_ms: Phases::of_rounds(&rounds.iter().filter_map(|round| round.phases_ms).collect::<Vec<_>>()),
            steady_gap_ms: each(|round| round.steady_gap_ms),
            return_gap_ms: optional(|round| round.return_gap_ms),
            survivor_gap_ms: all(|round| &round.survivor_gap_ms),
            displaced_gap_ms: all(|round| &round.displaced_gap_ms),
            back_ms: optional(|round| round.back_ms),
            survivors: sum(|round| &round.survivors),
            displaced: sum(|round| &round.displaced),
            lost_between: rounds.iter().map(|round| round.lost_between).sum(),
            latency_us: self.latencies,
            verification,
            stale_reads: self.stale_reads.len() as u64,
            late_ms: rounds.iter().map(|round| round.late_ms).fold(0.0, f64::max),
            own_cores,
            rounds: self.rounds,
            log: self.log,
        }
    }
}

impl Metrics for FailoverResults {
    fn metrics() -> Vec<Metric> {
        let of_all = |field: &str| format!("/survivors/{field} /displaced/{field}");
        let mut metrics = vec![
            Metric::sum("survivor-losses", "/survivors/connections_lost"),
            Metric::sum("survivor-unknown", "/survivors/unknown_writes"),
            Metric::sum("losses", &(of_all("connections_lost") + " /lost_between")),
            Metric::sum("unknown", &of_all("unknown_writes")),
            Metric::sum("expired", &of_all("sessions_expired")),
            Metric::sum("errors", &of_all("errors/*")),
        ];
        let gaps = ["write-gap", "steady-gap", "return-gap", "survivor-gap", "displaced-gap", "back"]
            .map(|gap| (gap, format!("/{gap}_ms")));
        let phases = ["detect", "elect", "synchronise", "first-commit", "answer"]
            .map(|phase| (phase, format!("/phases_ms/{phase}")));
        for (name, path) in gaps.into_iter().chain(phases) {
            // Quantiles of no values are zero.
            let path = path.replace('-', "_") + "/count!=0";
            metrics.extend(Metric::percentiles(name, &path, Unit::MILLIS, &["p50", "p90", "p99", "max"]));
        }
        metrics
    }
}
