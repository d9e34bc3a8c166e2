//! The result of a load: throughput, latencies, errors and CPU cost.

use crate::machine::cpu::CpuTime;
use crate::measurement::error_codes::error_name;
use crate::measurement::load::{LoadSpec, Outcome};
use crate::measurement::totals::{Point, Totals};
use crate::results::document::on_one_line;
use crate::results::metric::Metric;
use crate::results::saturation::Saturation;
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use crate::results::warm_up::WarmUp;
use crate::servers::metrics::{Fsyncs, Scrapes};
use crate::units::{count, exact};
use hdrhistogram::Histogram;
use loadgen_driver::engine::OpKind;
use loadgen_driver::recorder::Counts;
use loadgen_driver::times::{Percentiles, Times};
use serde::Serialize;
use std::collections::BTreeMap;

/// The `result` in the JSON document of `run` and `fill`. "The window" is the measured time, after the warm-up.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub status: Status,
    pub failures: Vec<String>,
    /// Reasons why the results may not mean what they seem to.
    pub warnings: Vec<String>,
    /// Names the servers that report that they acknowledge writes before their fsync.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durability_warning: Option<String>,
    /// Length of the window.
    pub seconds: f64,
    /// Operations of the window that got a reply, including errors.
    pub operations: u64,
    /// Replies that arrived within the window.
    pub completed: u64,
    /// Achieved rate: those of them without an error, per second.
    pub rate: f64,
    /// Rate of the schedule of an open loop.
    pub offered_rate: Option<f64>,
    /// Whether an open loop achieved that rate, within the tolerance of `keeps_up`.
    pub kept_up: Option<bool>,
    /// Scheduled operations that were sent late, because all connections had `--depth` operations in flight.
    pub held_back: u64,
    /// Scheduled operations that were never sent, because the server or loadgen fell behind, or the run was
    /// interrupted. It is 0 if a number of operations ends the run.
    pub unsent: u64,
    /// Operations that were sent and have an unknown outcome: interrupted, or lost with their connection. The warm-up
    /// is included.
    pub unanswered: u64,
    /// Number of times that a session reconnected, including the warm-up.
    pub reconnections: u64,
    /// Watch events that arrived within the window.
    pub events: u64,
    pub all: KindResult,
    pub kinds: BTreeMap<&'static str, KindResult>,
    /// Cost of the server processes within the window.
    pub server: Option<ServerCost>,
    /// The servers' fsyncs within the window, with `--server-metrics`.
    pub fsync: Option<Fsyncs>,
    /// Cost of loadgen itself within the window.
    pub loadgen: Cost,
    /// Set by `run --steady-warmup`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<WarmUp>,
    /// Set by `run --until-saturated`; the other fields are then those of the best step, or of the last one if no rate
    /// held or the search did not complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saturation: Option<Saturation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fill: Option<FillResult>,
    /// Timeline second by second, including the warm-up.
    #[serde(rename = "course")]
    pub timeline: Vec<Point>,
}

impl Measured {
    pub fn new(outcome: &Outcome, load_spec: &LoadSpec) -> Measured {
        let totals = &outcome.totals;
        let all = totals.all();
        let failures: Vec<String> = outcome.failures.iter().map(ToString::to_string).collect();
        let lost_in_flight: usize = outcome.failures.iter().map(|failure| failure.in_flight()).sum();
        let server = outcome.servers.map(|(before, after)| ServerCost {
            pids: load_spec.pids.clone(),
            cost: Cost::new(after.cpu.since(&before.cpu), totals),
            rss_bytes_before: before.rss_bytes,
            rss_bytes_after: after.rss_bytes,
            threads: after.threads,
        });
        // A failed scrape becomes a warning below.
        let scrapes = outcome.scrapes.as_ref().and_then(|scrapes| scrapes.as_ref().ok());
        let kind_result = |counts: &Counts| KindResult::new(counts, totals.seconds());
        let mut measured = Measured {
            status: Status::of(&failures, outcome.ended.interrupted),
            failures,
            warnings: outcome.scrapes.iter().filter_map(|scrapes| scrapes.as_ref().err().cloned()).collect(),
            durability_warning: None,
            seconds: totals.seconds(),
            operations: all.operations(),
            completed: totals.completed,
            rate: if totals.seconds() > 0.0 { totals.succeeded as f64 / totals.seconds() } else { 0.0 },
            offered_rate: load_spec.rate.map(|(rate, _)| rate),
            kept_up: None,
            held_back: outcome.ended.held_back,
            unsent: outcome.ended.unsent,
            unanswered: outcome.ended.unanswered + lost_in_flight as u64,
            reconnections: outcome.ended.reconnected,
            events: totals.events,
            all: kind_result(&all),
            kinds: totals.kinds.iter().map(|(op, counts)| (op.name(), kind_result(counts))).collect(),
            server: server.or_else(|| ServerCost::of_metrics(scrapes?, totals)),
            fsync: scrapes.and_then(Scrapes::fsyncs),
            warm_up: None,
            loadgen: Cost::new(outcome.loadgen_cpu, totals),
            saturation: None,
            fill: None,
            timeline: totals.timeline.clone(),
        };
        measured.kept_up = measured.offered_rate.is_some().then(|| measured.keeps_up());
        let sources = load_spec.metrics.len();
        let servers = load_spec.options.connect_options.servers.len();
        if sources > 0 && sources < servers {
            measured.warnings.push(format!("--server-metrics covers only {sources} of the {servers} servers"));
        }
        let schedule_warnings = measured.schedule_warnings(load_spec.servers.len(), load_spec.options.depth);
        measured.warnings.extend(schedule_warnings);
        measured
    }

    /// Estimates the number of operations that were due within the window: `unsent` and `unanswered` may include some
    /// of the warm-up.
    fn scheduled(&self) -> u64 {
        self.operations + self.unsent + self.unanswered
    }

    /// Returns true if nearly all scheduled operations were completed within the window.
    pub fn keeps_up(&self) -> bool {
        keeps_up(self.completed, self.scheduled(), self.seconds)
    }

    fn schedule_warnings(&self, connections: usize, depth: usize) -> Vec<String> {
        /// Above this share of delayed operations, the in-flight limit can determine the p99.
        const MAX_DELAYED_SHARE: f64 = 0.01;
        let Some(offered) = self.offered_rate else { return Vec::new() };
        if self.status != Status::Complete {
            return Vec::new();
        }
        let mut warnings = Vec::new();
        if !self.keeps_up() {
            let achieved = count(self.rate);
            let offered = exact(offered);
            warnings
                .push(format!("the achieved rate, {achieved}/s, did not keep up with the offered rate, {offered}/s"));
        }
        let delayed = (self.held_back + self.unsent) as f64;
        if delayed > MAX_DELAYED_SHARE * self.scheduled() as f64 {
            warnings.push(format!(
                "{} operations waited in loadgen for the in-flight limit (--connections {connections} x --depth {depth}): \
                 raise it; if the achieved rate then stays the same, the servers or loadgen are saturated",
                count(delayed)
            ));
        }
        warnings
    }

    pub fn error_replies(&self) -> u64 {
        self.all.errors.values().sum()
    }
}

impl Metrics for Measured {
    fn metrics() -> Vec<Metric> {
        let of_kind = |(_, name, _): &(_, &str, _)| Metric::latencies(&[(name, &format!("/kinds/{name}/latency_us"))]);
        let mut metrics = Metric::latencies(&[("", "/all/latency_us")]);
        metrics.extend(Metric::numbers(&[
            ("rate", "/rate"),
            ("unsent", "/unsent"),
            ("unanswered", "/unanswered"),
            ("cpu", "/server/cpu_us_per_op"),
        ]));
        metrics.push(Metric::sum("errors", "/all/errors/*"));
        metrics.extend(OpKind::ALL.iter().flat_map(of_kind));
        metrics
    }
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct FillResult {
    pub created: u64,
    pub existed: u64,
    /// Growth of the servers' resident memory for each znode.
    pub rss_bytes_per_node: Option<f64>,
}

/// Returns true if nearly all scheduled operations completed within the window. Some slack is needed, because those
/// that are due at its end complete after it.
pub fn keeps_up(completed: u64, scheduled: u64, seconds: f64) -> bool {
    /// Share of the schedule that may be late.
    const MAX_LATE_SHARE: f64 = 0.03;
    /// Minimum of that share, in seconds of the schedule: in a short window the share alone would be almost nothing.
    const MIN_GRACE_SECONDS: f64 = 0.15;
    let tolerated_share = MAX_LATE_SHARE.max(MIN_GRACE_SECONDS / seconds).min(1.0);
    completed as f64 >= scheduled as f64 * (1.0 - tolerated_share) - 1.0
}

/// Results of one kind of operation, or of all together.
#[derive(Clone, Debug, Serialize)]
pub struct KindResult {
    pub operations: u64,
    /// Achieved rate: successful operations per second within the window.
    pub rate: f64,
    pub errors: BTreeMap<String, u64>,
    /// Latency from the intended time to the reply; `None` if no operation succeeded.
    pub latency_us: Option<Percentiles>,
    /// Latency from sending to the reply: shorter than `latency_us` by the time that an operation of an open loop
    /// waited to be sent. `None` in a closed loop, where the two are the same.
    pub service_us: Option<Percentiles>,
    /// Distribution of `latency_us`: pairs of a quantile and its value in microseconds.
    #[serde(serialize_with = "on_one_line")]
    pub distribution: Vec<(f64, f64)>,
}

impl KindResult {
    fn new(counts: &Counts, seconds: f64) -> KindResult {
        KindResult {
            rate: if seconds > 0.0 { counts.succeeded as f64 / seconds } else { 0.0 },
            operations: counts.operations(),
            errors: counts.errors.iter().map(|(code, n)| (error_name(*code), *n)).collect(),
            latency_us: counts.latency.percentiles(),
            service_us: counts.service.as_ref().and_then(Times::percentiles),
            distribution: distribution(&counts.latency.0),
        }
    }
}

/// Samples a histogram at quantiles that get denser towards 1, and ends with the maximum. Quantiles that are too fine
/// for the number of values are left out. A million values give about fifty points.
fn distribution(histogram: &Histogram<u64>) -> Vec<(f64, f64)> {
    /// Points for each factor of ten in the distance from 1.
    const POINTS_PER_DECADE: f64 = 8.0;
    if histogram.is_empty() {
        return Vec::new();
    }
    let tail_share = |step: i32| 10_f64.powf(-f64::from(step) / POINTS_PER_DECADE);
    let steps = (0..).take_while(|step| tail_share(*step) * histogram.len() as f64 >= 1.0);
    let point = |q: f64| ((q * 1e10).round() / 1e10, histogram.value_at_quantile(q) as f64 / 1e3);
    steps.map(|step| point(1.0 - tail_share(step))).chain([(1.0, histogram.max() as f64 / 1e3)]).collect()
}

/// The resources that processes used in the measured window.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Cost {
    /// CPU time for each completed operation.
    pub cpu_us_per_op: Option<f64>,
    pub user_us_per_op: Option<f64>,
    pub system_us_per_op: Option<f64>,
    /// Average number of busy cores. The released format has 0 if it is unknown; `cpu_us_per_op` is then `None`.
    pub cores: f64,
}

impl Cost {
    fn new(cpu: CpuTime, totals: &Totals) -> Cost {
        let operations = totals.completed as f64;
        let seconds = totals.seconds();
        let per_op = |us: f64| (operations > 0.0).then_some(us / operations);
        Cost {
            cpu_us_per_op: per_op(cpu.total_us()),
            user_us_per_op: per_op(cpu.user_us),
            system_us_per_op: per_op(cpu.system_us),
            cores: if seconds > 0.0 { cpu.total_us() / 1e6 / seconds } else { 0.0 },
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct ServerCost {
    /// Empty if the cost comes from the servers' metrics.
    pub pids: Vec<u32>,
    #[serde(flatten)]
    pub cost: Cost,
    pub rss_bytes_before: u64,
    pub rss_bytes_after: u64,
    pub threads: u64,
}

impl ServerCost {
    /// Derives the cost from the servers' metrics, which do not separate user from system time. Returns `None` unless
    /// all servers report their memory.
    fn of_metrics(scrapes: &Scrapes, totals: &Totals) -> Option<ServerCost> {
        let (rss_bytes_before, rss_bytes_after) = scrapes.rss_bytes()?;
        let per_op = |cores: f64| cores * 1e6 * totals.seconds() / totals.completed as f64;
        let cpu_us_per_op = if totals.completed > 0 { scrapes.cores().map(per_op) } else { None };
        let cost = Cost { cpu_us_per_op, cores: scrapes.cores().unwrap_or_default(), ..Cost::default() };
        Some(ServerCost { pids: Vec::new(), cost, rss_bytes_before, rss_bytes_after, threads: scrapes.threads() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn distribution_of(times_ns: impl Iterator<Item = u64>) -> Vec<(f64, f64)> {
        let mut times = Times::default();
        times_ns.for_each(|ns| times.record(ns));
        distribution(&times.0)
    }

    #[test]
    fn distribution_spans_min_to_max_and_is_densest_at_the_tail() {
        let points = distribution_of((1..=100_000).map(|us| us * 1000));
        assert_eq!(points.len(), 5 * 8 + 1 + 1, "five decades, both ends, and the maximum");
        assert!(points.is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1), "{points:?}");
        for (quantile, us) in [(0.9, 90_000.0), (0.999, 99_900.0), (1.0, 100_000.0)] {
            let found = points.iter().find(|point| (point.0 - quantile).abs() < 1e-9).unwrap().1;
            assert!((found - us).abs() <= us / 500.0, "{quantile}: {points:?}");
        }
        assert_eq!(distribution_of([5_000].into_iter()).iter().map(|p| p.0).collect::<Vec<_>>(), [0.0, 1.0]);
        assert_eq!(distribution_of(std::iter::empty()), []);
    }
}
