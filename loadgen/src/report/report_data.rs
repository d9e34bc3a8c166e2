//! Extracts the data for a report from a document of any command.

use super::subject::{Better, Document, Metric, Unit, malformed};
use super::throughput::CurvePosition;
use crate::failover::{Phases, phases_of};
use crate::results::Percentiles;
use crate::spread::Spread;
use crate::verify::with_display_names;
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// A measurement: a document, or a repetition of one that holds several.
#[derive(Clone, Debug, Default)]
pub struct Measurement {
    /// Name of the measured system in the document.
    pub label: Option<String>,
    /// Name of the workload in the document.
    pub workload: Option<String>,
    /// Problems: the measurement failed, or was interrupted.
    pub remarks: Vec<String>,
    pub metrics: Vec<Metric>,
    /// Metrics of each kind of operation, if there are several kinds.
    pub kinds: Vec<(String, Vec<Metric>)>,
    /// Latencies by quantile: of all operations and of each kind.
    pub curves: Vec<Curve>,
    pub timeline: Vec<Point>,
    /// Times without an answer in nanoseconds, by group of clients.
    pub gaps: Vec<(&'static str, Vec<f64>)>,
    /// Phases of the failovers, round by round.
    pub phases: Vec<Phases<f64>>,
    /// Timelines of the rounds of a failover.
    pub rounds: Vec<RoundTimeline>,
    /// The throughput/latency curve of a run.
    pub position: Option<CurvePosition>,
    /// Its points on that curve: one, or the steps of a search.
    pub load_points: Vec<LoadPoint>,
}

/// Rates in operations per second, latencies in nanoseconds.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LoadPoint {
    pub offered: Option<f64>,
    pub achieved: f64,
    pub p50: f64,
    pub p99: f64,
}

impl LoadPoint {
    fn new(offered: Option<f64>, achieved: f64, latency_us: Option<Percentiles>) -> Option<LoadPoint> {
        latency_us.map(|us| LoadPoint { offered, achieved, p50: us.p50 * US, p99: us.p99 * US })
    }

    /// Allows for the randomness of the arrivals in a short run.
    pub fn is_overloaded(&self) -> bool {
        self.offered.is_some_and(|offered| self.achieved < 0.95 * offered - 2.0 * offered.sqrt())
    }
}

#[derive(Clone, PartialEq, Debug)]
pub struct Curve {
    pub name: String,
    /// Number of values of the curve, if known.
    pub count: Option<u64>,
    /// Pairs of quantile and nanoseconds, ascending.
    pub points: Vec<(f64, f64)>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct RoundTimeline {
    /// Write downtime in nanoseconds, by which rounds are sorted.
    pub gap: f64,
    /// Time from the fault until the server was started again, in nanoseconds.
    pub undone: f64,
    pub returned: Option<f64>,
    /// Pairs of nanoseconds from the fault, and acknowledged writes per second from there on.
    pub writes: Vec<(f64, f64)>,
}

/// Extracts the measurements of a document, and adds its conclusions to `conclusions`.
pub fn extract(file: &Path, document: &Document, conclusions: &mut Conclusions) -> Result<Vec<Measurement>> {
    let command = document.command.as_str();
    let extracted = match command {
        "run" | "fill" => {
            let position = (command == "run").then(|| CurvePosition::of(&document.settings));
            of_load(&document.result).map(|load| vec![Measurement { position, ..load }])
        }
        "failover" => of_failover(&document.result).map(|failover| vec![failover]),
        "compare" => of_comparison(&document.result, conclusions),
        _ => Ok(vec![of_other(&document.result)]),
    };
    let measurements = extracted.with_context(|| malformed(file, command))?;
    let has_results = measurements.iter().any(|measurement| !measurement.metrics.is_empty());
    ensure!(has_results, "{}: the output of `loadgen {command}` has no results to show", file.display());
    Ok(measurements)
}

/// Conclusions that a comparison has drawn itself. Older documents lack some.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Conclusions {
    /// A sentence for each workload.
    pub verdicts: Vec<String>,
    /// A sentence for each pair of variants under each workload.
    pub findings: Vec<String>,
}

/// Returns the status of a measurement that did not complete, and its failures.
fn remarks(result: &Value) -> Vec<String> {
    let status = result.get("status").and_then(Value::as_str).filter(|status| *status != "complete");
    let failures = result.get("failures").and_then(Value::as_array).into_iter().flatten();
    let failures = failures.filter_map(Value::as_str).map(with_display_names);
    status.map(|status| format!("status: {status}")).into_iter().chain(failures).collect()
}

// `run` and `fill`: a load and its results.

const US: f64 = 1e3;
const SECOND: f64 = 1e9;

#[derive(Deserialize)]
struct Load {
    rate: f64,
    offered_rate: Option<f64>,
    #[serde(default)]
    unsent: u64,
    #[serde(default)]
    unanswered: u64,
    all: Kind,
    #[serde(default)]
    kinds: BTreeMap<String, Kind>,
    server: Option<Server>,
    fsync: Option<Fsync>,
    saturation: Option<Search>,
    #[serde(default)]
    warnings: Vec<String>,
    fill: Option<Fill>,
    #[serde(rename = "course", default)]
    timeline: Vec<Point>,
}

#[derive(Deserialize)]
struct Fsync {
    writes_per_fsync: Option<f64>,
    per_second: f64,
    p99_us: Option<f64>,
}

#[derive(Deserialize)]
struct Search {
    steps: Vec<Step>,
}

#[derive(Deserialize)]
struct Step {
    offered_rate: f64,
    rate: f64,
    latency_us: Option<Percentiles>,
}

#[derive(Deserialize)]
struct Kind {
    operations: u64,
    /// Missing in older documents.
    rate: Option<f64>,
    #[serde(default)]
    errors: BTreeMap<String, u64>,
    latency_us: Option<Percentiles>,
    /// Missing in older documents.
    #[serde(default)]
    distribution: Vec<(f64, f64)>,
}

#[derive(Deserialize)]
struct Server {
    cpu_us_per_op: Option<f64>,
    rss_bytes_after: f64,
}

#[derive(Deserialize)]
struct Fill {
    rss_bytes_per_node: Option<f64>,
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

pub fn of_load(result: &Value) -> Result<Measurement, serde_json::Error> {
    let load = Load::deserialize(result)?;
    let mut curves: Vec<Curve> = load.kinds.iter().filter_map(|(name, kind)| kind.curve(name)).collect();
    if curves.len() != 1 {
        curves.extend(load.all.curve("all"));
    }
    let kinds = if load.kinds.len() > 1 {
        load.kinds.iter().map(|(name, kind)| (name.clone(), kind.metrics(load.rate, load.all.operations))).collect()
    } else {
        Vec::new()
    };
    Ok(Measurement {
        remarks: load.remarks(result),
        metrics: load.metrics(),
        kinds,
        curves,
        load_points: load.points(),
        timeline: load.timeline,
        ..Measurement::default()
    })
}

impl Load {
    fn points(&self) -> Vec<LoadPoint> {
        let of_step = |step: &Step| LoadPoint::new(Some(step.offered_rate), step.rate, step.latency_us);
        match &self.saturation {
            Some(search) => search.steps.iter().filter_map(of_step).collect(),
            None => LoadPoint::new(self.offered_rate, self.rate, self.all.latency_us).into_iter().collect(),
        }
    }

    fn metrics(&self) -> Vec<Metric> {
        use Better::{Less, Neither};
        use Unit::{Bytes, Rate, Time};
        let mut metrics = Vec::new();
        if let Some(offered) = self.offered_rate {
            metrics.push(Metric::new("offered rate", Rate, Neither, offered));
        }
        let rate = Metric::new("throughput", Rate, Better::More, self.rate);
        // In an open loop the rate is given; a server that falls behind shows in the latencies.
        metrics.push(if self.offered_rate.is_some() && self.saturation.is_none() { rate } else { rate.headline() });
        metrics.extend(self.all.latency_us.into_iter().flat_map(metrics_of));
        if let Some(server) = &self.server {
            let cpu = server.cpu_us_per_op.map(|us| Metric::new("CPU per operation", Time, Less, us * US).headline());
            metrics.extend(cpu);
            metrics.push(Metric::new("server memory", Bytes, Less, server.rss_bytes_after).headline());
        }
        if let Some(fsync) = &self.fsync {
            metrics.extend(fsync.writes_per_fsync.map(|n| Metric::new("writes per fsync", Unit::Count, Neither, n)));
            metrics.push(Metric::new("fsyncs per server", Rate, Neither, fsync.per_second));
            metrics.extend(fsync.p99_us.map(|us| Metric::new("fsync p99", Time, Neither, us * US)));
        }
        if let Some(per_node) = self.fill.as_ref().and_then(|fill| fill.rss_bytes_per_node) {
            metrics.push(Metric::new("memory per znode", Bytes, Less, per_node).headline());
        }
        metrics
    }

    fn remarks(&self, result: &Value) -> Vec<String> {
        let mut remarks = remarks(result);
        remarks.extend(self.warnings.iter().cloned());
        let counted = |n: u64, what: &str| (n > 0).then(|| format!("{} {what}", Unit::Count.exact(n as f64)));
        remarks.extend(counted(self.unsent, "scheduled operations were never sent: the latencies are lower bounds"));
        remarks.extend(counted(self.unanswered, "operations were sent but received no response"));
        remarks.extend(self.all.errors.iter().filter_map(|(kind, n)| counted(*n, &format!("x {kind}"))));
        remarks
    }
}

impl Kind {
    fn metrics(&self, rate: f64, of: u64) -> Vec<Metric> {
        let share = if of > 0 { self.operations as f64 / of as f64 } else { 0.0 };
        let mut metrics = vec![Metric::new("throughput", Unit::Rate, Better::More, self.rate.unwrap_or(rate * share))];
        metrics.extend(self.latency_us.into_iter().flat_map(metrics_of));
        metrics
    }

    fn curve(&self, name: &str) -> Option<Curve> {
        let coarse = || self.latency_us.map(points_of).unwrap_or_default();
        let points = if self.distribution.is_empty() { coarse() } else { self.distribution.clone() };
        let points: Vec<(f64, f64)> = points
            .into_iter()
            .filter(|(q, us)| (0.0..=1.0).contains(q) && us.is_finite() && *us >= 0.0)
            .map(|(q, us)| (q, us * US))
            .collect();
        (points.len() > 1).then(|| Curve { name: name.to_owned(), count: Some(self.operations), points })
    }
}

fn metrics_of(times: Percentiles) -> Vec<Metric> {
    let time = |name: &str, us: f64| Metric::new(name, Unit::Time, Better::Less, us * US);
    vec![
        time("p50", times.p50).headline(),
        time("p99", times.p99).headline(),
        time("p99.9", times.p99_9),
        time("max", times.max),
    ]
}

/// Returns the percentiles as points of a curve: older documents have no others.
fn points_of(t: Percentiles) -> Vec<(f64, f64)> {
    let values = [t.min, t.p50, t.p90, t.p99, t.p99_9, t.p99_99, t.max];
    [0.0, 0.5, 0.9, 0.99, 0.999, 0.9999, 1.0].into_iter().zip(values).collect()
}

impl Point {
    pub fn is_warmup(&self) -> bool {
        self.phase == "warmup"
    }

    /// Returns the end of the interval, in nanoseconds from the start of the load.
    pub fn at(&self) -> f64 {
        self.at_s * SECOND
    }

    /// Returns p50 and p99 in nanoseconds; `None` if there were no answers.
    pub fn latencies(&self) -> [Option<f64>; 2] {
        [self.p50_us, self.p99_us].map(|us| (self.rate > 0.0 && us > 0.0).then_some(us * US))
    }
}

// `failover`: gaps, round by round.

const MS: f64 = 1e6;

#[derive(Deserialize)]
struct Failover {
    survivors: ClientErrors,
    displaced: ClientErrors,
    verification: Option<Verification>,
    rounds: Vec<Round>,
}

#[derive(Deserialize)]
struct ClientErrors {
    connections_lost: u64,
    unknown_writes: u64,
}

#[derive(Deserialize)]
struct Verification {
    lost: u64,
}

#[derive(Deserialize)]
struct Round {
    write_gap_ms: f64,
    steady_gap_ms: f64,
    return_gap_ms: Option<f64>,
    back_ms: Option<f64>,
    survivor_gap_ms: Vec<f64>,
    displaced_gap_ms: Vec<f64>,
    #[serde(rename = "course")]
    timeline: Option<Timeline>,
}

/// Missing in older documents.
#[derive(Deserialize)]
struct Timeline {
    from_ms: f64,
    step_ms: f64,
    undone_ms: f64,
    returned_ms: Option<f64>,
    writes: Vec<u64>,
}

pub fn of_failover(result: &Value) -> Result<Measurement, serde_json::Error> {
    let found = Failover::deserialize(result)?;
    let rounds = || found.rounds.iter();
    let each = |ms: fn(&Round) -> Option<f64>| rounds().filter_map(ms).map(|ms| ms * MS).collect::<Vec<_>>();
    let all = |ms: fn(&Round) -> &Vec<f64>| rounds().flat_map(ms).map(|ms| ms * MS).collect::<Vec<_>>();
    let downtimes = each(|round| Some(round.write_gap_ms));
    let (surviving, displaced) = (all(|round| &round.survivor_gap_ms), all(|round| &round.displaced_gap_ms));
    let mut metrics = vec![
        times("write downtime", downtimes.clone()).headline(),
        times("downtime of a surviving server's client", surviving.clone()).headline(),
        times("downtime of the failed server's client", displaced.clone()).headline(),
        times("write downtime max", Spread::of(downtimes.clone()).iter().map(|spread| spread.max).collect()),
        times("write gap before the fault", each(|round| Some(round.steady_gap_ms))),
        times("write gap while the server rejoined", each(|round| round.return_gap_ms)),
        times("server recovery time", each(|round| round.back_ms)),
    ];
    metrics.retain(|metric| !metric.values.is_empty());
    metrics.extend(found.counts());
    Ok(Measurement {
        remarks: remarks(result),
        metrics,
        gaps: vec![
            ("any client", downtimes),
            ("a client of a surviving server", surviving),
            ("a client of the failed server", displaced),
        ],
        phases: phases_of(result),
        rounds: rounds().filter_map(Round::timeline).collect(),
        ..Measurement::default()
    })
}

fn times(name: &str, values: Vec<f64>) -> Metric {
    Metric { name: name.to_owned(), unit: Unit::Time, better: Better::Less, headline: false, values }
}

impl Failover {
    fn counts(&self) -> Vec<Metric> {
        let count = |name: &str, n: u64| Metric::new(name, Unit::Count, Better::Less, n as f64);
        let mut metrics = vec![
            Metric::new("rounds", Unit::Count, Better::Neither, self.rounds.len() as f64),
            count("connections lost at surviving servers", self.survivors.connections_lost),
            count("connections lost at the failed server", self.displaced.connections_lost),
            count("writes with unknown outcome", self.survivors.unknown_writes + self.displaced.unknown_writes),
        ];
        metrics.extend(self.verification.iter().map(|v| count("acknowledged writes missing", v.lost)));
        metrics
    }
}

impl Round {
    fn timeline(&self) -> Option<RoundTimeline> {
        let timeline = self.timeline.as_ref().filter(|timeline| timeline.step_ms > 0.0)?;
        let point = |(at, n): (usize, &u64)| {
            ((timeline.from_ms + at as f64 * timeline.step_ms) * MS, *n as f64 * 1e3 / timeline.step_ms)
        };
        Some(RoundTimeline {
            gap: self.write_gap_ms * MS,
            undone: timeline.undone_ms * MS,
            returned: timeline.returned_ms.map(|ms| ms * MS),
            writes: timeline.writes.iter().enumerate().map(point).collect(),
        })
    }
}

// `compare`: results of other commands, several for each variant and workload.

#[derive(Deserialize)]
struct Comparison {
    cells: Vec<Cell>,
    #[serde(flatten)]
    conclusions: Conclusions,
}

#[derive(Deserialize)]
struct Cell {
    label: String,
    workload: String,
    #[serde(default)]
    command: String,
    repetitions: Vec<Value>,
    #[serde(default)]
    failures: Vec<String>,
    #[serde(default)]
    warnings: Vec<String>,
    curve: Option<CurvePosition>,
}

/// Reads a result of `compare`: every repetition is a measurement.
fn of_comparison(result: &Value, conclusions: &mut Conclusions) -> Result<Vec<Measurement>, serde_json::Error> {
    let comparison = Comparison::deserialize(result)?;
    conclusions.verdicts.extend(comparison.conclusions.verdicts);
    conclusions.findings.extend(comparison.conclusions.findings);
    let mut measurements = Vec::new();
    for cell in comparison.cells {
        let mut failures = [cell.failures, cell.warnings].concat();
        for repetition in &cell.repetitions {
            let measured = match cell.command.as_str() {
                "failover" => of_failover(repetition)?,
                // Older documents do not name the command.
                "" | "run" => of_load(repetition)?,
                _ => of_other(repetition),
            };
            let mut remarks = measured.remarks;
            remarks.append(&mut failures);
            let (label, workload) = (Some(cell.label.clone()), Some(cell.workload.clone()));
            measurements.push(Measurement { label, workload, remarks, position: cell.curve.clone(), ..measured });
        }
    }
    Ok(measurements)
}

// Unknown commands: each number is shown as a metric.
//
// A metric's name is its path in the document. Its unit follows from the end of its name, by loadgen's conventions.

/// Maximum number of metrics: a table with more columns is unreadable.
const MOST_METRICS: usize = 40;

pub fn of_other(result: &Value) -> Measurement {
    let mut found = Measurement { remarks: remarks(result), ..Measurement::default() };
    gather(&mut found, "", result);
    // A malformed timeline is left out.
    found.timeline = Vec::deserialize(&result["course"]).unwrap_or_default();
    found.metrics.truncate(MOST_METRICS);
    found
}

fn gather(found: &mut Measurement, path: &str, value: &Value) {
    if let Value::Array(items) = value {
        // Items with names of their own. If names repeat, the list is a timeline or a log, whose numbers are no
        // metrics.
        let named: BTreeMap<&str, &Value> = items.iter().filter_map(|item| Some((name_of(item)?, item))).collect();
        if named.len() == items.len() {
            named.into_iter().for_each(|(name, item)| gather(found, name, item));
        }
        return;
    }
    let Value::Object(fields) = value else {
        if let Some(number) = value.as_f64().filter(|number| number.is_finite()) {
            let (name, unit, scale) = unit_of(path);
            found.metrics.push(Metric::new(name, unit, Better::Neither, number * scale));
        }
        return;
    };
    if let Ok(times) = Percentiles::deserialize(value) {
        let (name, _, _) = unit_of(path);
        let points = points_of(times).into_iter().map(|(q, us)| (q, us * 1e3)).collect();
        found.curves.push(Curve { name: name.clone(), count: None, points });
        let named = |metric: Metric| Metric { name: format!("{name} {}", metric.name), ..metric };
        found.metrics.extend(metrics_of(times).into_iter().map(named));
        return;
    }
    for (key, value) in fields {
        let path = if path.is_empty() { key.clone() } else { format!("{path} {key}") };
        gather(found, &path, value);
    }
}

/// Returns the name of a list's item: its first text.
fn name_of(item: &Value) -> Option<&str> {
    item.as_object()?.values().find_map(Value::as_str)
}

/// Splits a name into the name without its unit, the unit, and the factor to the base unit.
fn unit_of(path: &str) -> (String, Unit, f64) {
    const ENDINGS: [(&str, Unit, f64); 7] = [
        ("_ns", Unit::Time, 1.0),
        ("_us", Unit::Time, 1e3),
        ("_ms", Unit::Time, 1e6),
        ("_s", Unit::Time, 1e9),
        ("_seconds", Unit::Time, 1e9),
        ("_bytes", Unit::Bytes, 1.0),
        ("_percent", Unit::Share, 0.01),
    ];
    // `latency_us p50`: the unit may stand before the last word.
    for (ending, unit, scale) in ENDINGS {
        let inner = format!("{ending} ");
        if let Some(name) = path.strip_suffix(ending) {
            return (words(name), unit, scale);
        }
        if path.contains(&inner) {
            return (words(&path.replacen(&inner, " ", 1)), unit, scale);
        }
    }
    let unit = if path.ends_with("rate") || path.ends_with("per_second") { Unit::Rate } else { Unit::Plain };
    (words(path), unit, 1.0)
}

fn words(name: &str) -> String {
    with_display_names(name).replace('_', " ")
}

#[cfg(test)]
mod tests {
    use super::of_other;
    use crate::report::subject::Unit;
    use serde_json::json;

    #[test]
    fn numbers_become_metrics_with_the_unit_from_their_name() {
        let found = of_other(&json!({
            "status": "failed", "failures": ["no disk"],
            "sync_us": {"mean": 1.0, "min": 1.0, "p50": 200.0, "p90": 1.0, "p99": 900.0, "p99_9": 1.0, "p99_99": 1.0, "max": 2.0},
            "rss_bytes": 1024, "hops": {"round_trip_ms": 2.5}, "name": "x", "list": [1, 2], "ways": [{"way": "fdatasync", "writes": 7}],
            "course": [{"phase": "measure", "at_s": 1.0, "rate": 7.0, "p50_us": 1.0, "p99_us": 2.0},
                       {"phase": "measure", "at_s": 2.0, "rate": 8.0, "p50_us": 1.0, "p99_us": 2.0}]
        }));
        let told: Vec<_> = found.metrics.iter().map(|f| (f.name.as_str(), f.unit, f.values[0])).collect();
        assert!(told.contains(&("hops round trip", Unit::Time, 2.5e6)), "{told:?}");
        assert!(told.contains(&("rss", Unit::Bytes, 1024.0)), "{told:?}");
        assert!(told.contains(&("sync p99", Unit::Time, 900e3)), "{told:?}");
        assert!(told.contains(&("fdatasync writes", Unit::Plain, 7.0)), "{told:?}");
        assert!(!told.iter().any(|(name, ..)| name.contains("rate")), "a course is no figure: {told:?}");
        assert_eq!((found.curves[0].name.as_str(), found.timeline.len()), ("sync", 2));
        assert_eq!(found.remarks, ["status: failed", "no disk"]);
    }

    #[test]
    fn number_of_metrics_is_capped() {
        let many: serde_json::Map<_, _> = (0..500).map(|n| (format!("f{n}"), json!(n))).collect();
        assert!(of_other(&many.into()).metrics.len() < 50);
    }
}
