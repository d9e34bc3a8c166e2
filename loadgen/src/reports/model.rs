//! The data that a report shows, in one form for all commands.

use crate::reports::curve_position::CurvePosition;
use crate::results::advice::Advice;
use crate::results::check::Screen;
use crate::results::metric::Metric;
use crate::results::phases::Phases;
use crate::results::verdict::Ratio;
use loadgen_driver::times::Percentiles;
use serde::Deserialize;
use serde_json::Value;

/// Name of the latency curve that covers all kinds of operation.
pub const ALL_KINDS: &str = "all";
/// Name of the group of clients that has one write downtime for each round of a failover.
pub const ALL_CLIENTS: &str = "all clients at once";

pub const NANOS_PER_MICRO: f64 = 1e3;

const NANOS_PER_SECOND: f64 = 1e9;

/// A measurement: a document, or a repetition of one that holds several.
#[derive(Clone, Debug, Default)]
pub struct Measurement {
    /// Name of the measured system in the document.
    pub label: Option<String>,
    /// Name of the workload in the document.
    pub workload: Option<String>,
    /// Caveats for the reader: failures, an interrupt, warnings, and counts of errors and losses.
    pub remarks: Vec<String>,
    /// A server has rejected operations.
    pub has_errors: bool,
    /// The servers acknowledged writes before their fsync.
    pub is_not_durable: bool,
    pub metrics: Vec<Series>,
    /// Key of the metric that matters most, if it is not the first headline.
    pub primary_metric: Option<String>,
    /// In a comparison, the base name of the workload, which is the same for every disk that it runs on.
    pub load: Option<String>,
    /// In a comparison, the name of the disk.
    pub disk: Option<String>,
    /// In a comparison, the ratio of the primary metric to that of the baseline.
    pub baseline_ratio: Option<Ratio>,
    /// Metrics of each kind of operation, if there are several kinds.
    pub kinds: Vec<(String, Vec<Series>)>,
    /// Latencies by quantile: of all operations and of each kind.
    pub curves: Vec<Curve>,
    pub timeline: Vec<Point>,
    /// Write downtimes in nanoseconds, by group of clients.
    pub gaps: Vec<(&'static str, Vec<f64>)>,
    /// Phases of the failovers, round by round.
    pub phases: Vec<Phases<f64>>,
    /// The fault and the result in a document of `failover`, from which its conclusion follows.
    pub failover: Option<(String, Value)>,
    /// Timelines of the rounds of a failover.
    pub rounds: Vec<RoundTimeline>,
    /// The throughput/latency curve to which a run belongs, and its load level on that curve.
    pub position: Option<CurvePosition>,
    /// Its points on that curve: one, or the steps of a search.
    pub load_points: Vec<LoadPoint>,
}

/// A metric with its value, or with one for each round.
#[derive(Clone, Debug)]
pub struct Series {
    pub metric: Metric,
    pub values: Vec<f64>,
}

/// Returns those of the metrics that a result has, with enough samples.
pub fn series(metrics: &[Metric], result: &Value) -> Vec<Series> {
    let metrics = metrics.iter().filter(|metric| !metric.lacks_samples(result));
    let all = metrics.map(|metric| Series { metric: metric.clone(), values: metric.samples(result) });
    all.filter(|series| !series.values.is_empty()).collect()
}

/// A point of a throughput/latency curve. Rates are in operations per second, latencies in nanoseconds.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LoadPoint {
    /// `None` in a closed loop.
    pub offered: Option<f64>,
    pub achieved: f64,
    pub p50: f64,
    pub p99: f64,
}

impl LoadPoint {
    /// Returns `None` without latencies, that is, if no operation succeeded.
    pub fn new(offered: Option<f64>, achieved: f64, latency_us: Option<Percentiles>) -> Option<LoadPoint> {
        latency_us.map(|us| LoadPoint {
            offered,
            achieved,
            p50: us.p50 * NANOS_PER_MICRO,
            p99: us.p99 * NANOS_PER_MICRO,
        })
    }

    /// Returns true if the achieved rate is more than 5 % below the offered one, after allowing for two standard
    /// deviations of Poisson arrivals in a second.
    pub fn is_overloaded(&self) -> bool {
        self.offered.is_some_and(|offered| self.achieved < 0.95 * offered - 2.0 * offered.sqrt())
    }
}

/// Latency as a function of the quantile.
#[derive(Clone, PartialEq, Debug)]
pub struct Curve {
    pub name: String,
    /// Number of values of the curve, if known.
    pub count: Option<u64>,
    /// Pairs of quantile and nanoseconds, ascending.
    pub points: Vec<(f64, f64)>,
}

/// An interval of the timeline.
#[derive(Clone, Debug, Deserialize)]
pub struct Point {
    #[serde(default)]
    phase: String,
    at_s: f64,
    pub rate: f64,
    p50_us: f64,
    p99_us: f64,
    #[serde(default)]
    pub errors: u64,
}

impl Point {
    pub fn is_warmup(&self) -> bool {
        self.phase == "warmup"
    }

    /// Returns the end of the interval, in nanoseconds from the start of the load.
    pub fn end_ns(&self) -> f64 {
        self.at_s * NANOS_PER_SECOND
    }

    /// Returns p50 and p99 in nanoseconds; `None` if no operation succeeded.
    pub fn latencies(&self) -> [Option<f64>; 2] {
        [self.p50_us, self.p99_us].map(|us| (self.rate > 0.0 && us > 0.0).then_some(us * NANOS_PER_MICRO))
    }
}

/// The write rate during one round of a failover.
#[derive(Clone, PartialEq, Debug)]
pub struct RoundTimeline {
    /// Write downtime in nanoseconds, by which rounds are sorted.
    pub downtime_ns: f64,
    /// Time from the fault until loadgen began to undo it, in nanoseconds.
    pub undone_at_ns: f64,
    /// Time from the fault until the server had recovered, in nanoseconds.
    pub recovered_at_ns: Option<f64>,
    /// Pairs of nanoseconds from the fault, and acknowledged writes per second from there on.
    pub writes: Vec<(f64, f64)>,
}

/// Conclusions that a comparison has drawn itself. Older documents lack some.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Conclusions {
    /// Reasons why all results may be unreliable.
    pub warnings: Vec<String>,
    /// Settings that some variants did not get.
    #[serde(skip)]
    pub omissions: Vec<String>,
    /// Says which variants can lose acknowledged writes.
    pub durability_warning: Option<String>,
    /// Number of undecided ratios. Older documents, whose verdicts follow another rule, do not have it.
    pub undecided: Option<usize>,
    pub advice: Option<Advice>,
    /// The screens of `check`, each with the name of its file.
    #[serde(skip)]
    pub checks: Vec<(String, Screen)>,
    /// A sentence for each workload.
    pub verdicts: Vec<String>,
    /// A sentence for each pair of variants under each workload.
    pub findings: Vec<String>,
}

impl Conclusions {
    /// Keeps the first warning, since repetitions differ only in their ports. The charts mark each affected result.
    pub fn add_durability_warning(&mut self, warning: Option<&str>) {
        self.durability_warning = self.durability_warning.take().or(warning.map(str::to_owned));
    }
}
