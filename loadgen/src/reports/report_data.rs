//! Extracts the data for a report from a document of any command.

use super::curve_position::CurvePosition;
use super::subject::{Document, malformed};
use crate::results::advice::Advice;
use crate::results::guarantees::with_display_names;
use crate::results::metric::{Metric, Unit, of_command, select};
use crate::results::phases::{Phases, phases_of};
use crate::results::verdict::Ratio;
use anyhow::{Context, Result, ensure};
use loadgen_driver::times::Percentiles;
use serde::Deserialize;
use serde_json::{Value, json};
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
    pub metrics: Vec<Series>,
    /// Key of the metric that matters most, if it is not the first headline.
    pub primary_metric: Option<String>,
    /// Of a comparison: the workload without its disk, the name of that disk, and the ratio to the baseline.
    pub load: Option<String>,
    pub disk: Option<String>,
    pub baseline_ratio: Option<Ratio>,
    /// Metrics of each kind of operation, if there are several kinds.
    pub kinds: Vec<(String, Vec<Series>)>,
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

/// A metric with its value, or with one for each round.
#[derive(Clone, Debug)]
pub struct Series {
    pub metric: Metric,
    pub values: Vec<f64>,
}

/// Returns those of the metrics that a result has.
pub fn series(metrics: &[Metric], result: &Value) -> Vec<Series> {
    let all = metrics.iter().map(|metric| Series { metric: metric.clone(), values: metric.samples(result) });
    all.filter(|series| !series.values.is_empty()).collect()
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
        "compare" => {
            conclusions.omissions.extend(
                Vec::deserialize(document.settings.get("warnings").unwrap_or(&Value::Null)).unwrap_or_default(),
            );
            of_comparison(&document.result, conclusions)
        }
        _ => Ok(vec![of_other(&document.result)]),
    };
    let mut measurements = extracted.with_context(|| malformed(file, command))?;
    if command == "compare" {
        return Ok(measurements);
    }
    measurements[0].remarks = caveats(std::slice::from_ref(&document.result));
    let has_results = !measurements[0].metrics.is_empty();
    ensure!(has_results, "{}: the output of `loadgen {command}` has no results to show", file.display());
    Ok(measurements)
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
    /// Only documents whose verdicts follow the present rule have this number.
    pub undecided: Option<usize>,
    pub advice: Option<Advice>,
    /// A sentence for each workload.
    pub verdicts: Vec<String>,
    /// A sentence for each pair of variants under each workload.
    pub findings: Vec<String>,
}

/// Returns what a reader of the metrics must know about the repetitions of a measurement.
fn caveats(results: &[Value]) -> Vec<String> {
    let counters = [
        ("/unsent", "scheduled operations were never sent: the latencies are lower bounds"),
        ("/unanswered", "operations were sent but received no response"),
        ("/reconnections", "connections lost"),
        ("/all/errors/* /rows/*/errors/*", "error replies"),
        ("/rows/*/setup_elections", "elections during setup and warm-up"),
        ("/rows/*/setup_connections_lost", "connections lost during setup and warm-up"),
        ("/verification/lost", "ACKNOWLEDGED WRITES LOST"),
    ];
    let counted = counters.into_iter().filter_map(|(paths, what)| {
        let sum: f64 = results.iter().filter_map(|result| Metric::sum("", paths).of(result)).sum();
        (sum > 0.0).then(|| format!("{} {what}", Unit::Count.show(sum)))
    });
    let warned = results.iter().filter_map(|result| result["warnings"].as_array()).filter(|all| !all.is_empty());
    let (some, all) = (warned.clone().count(), results.len());
    let how_often = if all > 1 { format!(" ({some} of {all} repetitions had warnings)") } else { String::new() };
    let warnings = warned.take(1).flatten().filter_map(Value::as_str).map(|warning| format!("{warning}{how_often}"));
    results.iter().flat_map(remarks).chain(counted).chain(warnings).collect()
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
    all: Kind,
    #[serde(default)]
    kinds: BTreeMap<String, Kind>,
    saturation: Option<Search>,
    #[serde(rename = "course", default)]
    timeline: Vec<Point>,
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
    latency_us: Option<Percentiles>,
    /// Missing in older documents.
    #[serde(default)]
    distribution: Vec<(f64, f64)>,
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
        metrics: series(of_command("run"), result),
        // In an open loop the rate is given; a server that falls behind shows in the latencies.
        primary_metric: (load.offered_rate.is_some() && load.saturation.is_none()).then(|| "p99_us".into()),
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
}

impl Kind {
    fn metrics(&self, rate: f64, of: u64) -> Vec<Series> {
        let share = if of > 0 { self.operations as f64 / of as f64 } else { 0.0 };
        let as_run = json!({"rate": self.rate.unwrap_or(rate * share), "all": {"latency_us": self.latency_us}});
        series(of_command("run"), &as_run)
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
    rounds: Vec<Round>,
}

#[derive(Deserialize)]
struct Round {
    write_gap_ms: f64,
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
    let gaps = |field: &str| select(result, &format!("/rounds/*/{field}")).into_iter().map(|ms| ms * MS).collect();
    Ok(Measurement {
        metrics: series(of_command("failover"), result),
        gaps: vec![
            ("any client", gaps("write_gap_ms")),
            ("a client of a surviving server", gaps("survivor_gap_ms/*")),
            ("a client of the failed server", gaps("displaced_gap_ms/*")),
        ],
        phases: phases_of(result),
        rounds: found.rounds.iter().filter_map(Round::timeline).collect(),
        ..Measurement::default()
    })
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
    primary_metric: Option<String>,
    load: Option<String>,
    disk: Option<String>,
    baseline_ratio: Option<Ratio>,
}

/// Reads a result of `compare`: every repetition is a measurement.
fn of_comparison(result: &Value, conclusions: &mut Conclusions) -> Result<Vec<Measurement>, serde_json::Error> {
    let comparison = Comparison::deserialize(result)?;
    conclusions.warnings.extend(comparison.conclusions.warnings.into_iter().chain(remarks(result)));
    // The advice of one comparison does not hold for the charts of several.
    conclusions.advice = comparison.conclusions.advice.filter(|_| conclusions.verdicts.is_empty());
    conclusions.undecided = comparison.conclusions.undecided;
    conclusions.verdicts.extend(comparison.conclusions.verdicts);
    conclusions.findings.extend(comparison.conclusions.findings);
    let mut measurements = Vec::new();
    for cell in comparison.cells {
        let failures = cell.failures.iter().map(|failure| format!("failed: {failure}"));
        let mut remarks = caveats(&cell.repetitions).into_iter().chain(cell.warnings).chain(failures).collect();
        // A cell without any result still has its failures to show.
        for repetition in cell.repetitions.iter().map(Some).chain(cell.repetitions.is_empty().then_some(None)) {
            let measured = match (repetition, cell.command.as_str()) {
                (None, _) => Measurement::default(),
                (Some(result), "failover") => of_failover(result)?,
                // Older documents do not name the command.
                (Some(result), "" | "run") => of_load(result)?,
                (Some(result), other) => Measurement { metrics: series(of_command(other), result), ..of_other(result) },
            };
            measurements.push(Measurement {
                label: Some(cell.label.clone()),
                workload: Some(cell.workload.clone()),
                remarks: std::mem::take(&mut remarks),
                position: cell.curve.clone(),
                primary_metric: cell.primary_metric.clone().or(measured.primary_metric),
                load: cell.load.clone(),
                disk: cell.disk.clone(),
                baseline_ratio: cell.baseline_ratio,
                ..measured
            });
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
    let mut found = Measurement::default();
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
            let (name, unit) = unit_of(path);
            let is_worst =
                name.split(' ').any(|word| ["max", "missing", "lost", "expired", "elections"].contains(&word));
            let metric = Metric::new(&name, "", unit).descriptive();
            found.metrics.push(Series { metric: if is_worst { metric.worst() } else { metric }, values: vec![number] });
        }
        return;
    };
    if let Ok(times) = Percentiles::deserialize(value) {
        let (name, _) = unit_of(path);
        let points = points_of(times).into_iter().map(|(q, us)| (q, us * 1e3)).collect();
        found.curves.push(Curve { name: name.clone(), count: None, points });
        for mut series in series(of_command("run"), &json!({"all": {"latency_us": times}})) {
            series.metric.label = format!("{name} {}", series.metric.label.trim_end_matches(" latency"));
            series.metric.key = series.metric.label.clone();
            found.metrics.push(series);
        }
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

/// Splits a name into the name without its unit, and the unit.
fn unit_of(path: &str) -> (String, Unit) {
    const ENDINGS: [(&str, Unit); 6] = [
        ("_ns", Unit::NANOS),
        ("_us", Unit::MICROS),
        ("_ms", Unit::MILLIS),
        ("_s", Unit::SECONDS),
        ("_seconds", Unit::SECONDS),
        ("_bytes", Unit::Bytes),
    ];
    // `latency_us p50`: the unit may stand before the last word.
    for (ending, unit) in ENDINGS {
        if let Some((front, back)) = format!("{path} ").split_once(&format!("{ending} ")) {
            return (words(format!("{front} {back}").trim_end()), unit);
        }
    }
    (words(path), if path.ends_with("rate") || path.ends_with("per_second") { Unit::Rate } else { Unit::Count })
}

fn words(name: &str) -> String {
    with_display_names(name).replace('_', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_become_metrics_with_the_unit_from_their_name() {
        let found = of_other(&json!({
            "sync_us": {"mean": 1.0, "min": 1.0, "p50": 200.0, "p90": 1.0, "p99": 900.0, "p99_9": 1.0, "p99_99": 1.0, "max": 2.0},
            "rss_bytes": 1024, "hops": {"round_trip_ms": 2.5}, "name": "x", "list": [1, 2], "ways": [{"way": "fdatasync", "writes": 7}],
            "course": [{"phase": "measure", "at_s": 1.0, "rate": 7.0, "p50_us": 1.0, "p99_us": 2.0},
                       {"phase": "measure", "at_s": 2.0, "rate": 8.0, "p50_us": 1.0, "p99_us": 2.0}]
        }));
        let told: Vec<_> =
            found.metrics.iter().map(|f| (f.metric.label.as_str(), f.metric.unit, f.values[0])).collect();
        assert!(told.contains(&("hops round trip", Unit::MILLIS, 2.5)), "{told:?}");
        assert!(told.contains(&("rss", Unit::Bytes, 1024.0)), "{told:?}");
        assert!(told.contains(&("sync p99", Unit::MICROS, 900.0)), "{told:?}");
        assert!(told.contains(&("fdatasync writes", Unit::Count, 7.0)), "{told:?}");
        assert!(!told.iter().any(|(name, ..)| name.contains("rate")), "a course is no figure: {told:?}");
        assert_eq!((found.curves[0].name.as_str(), found.timeline.len()), ("sync", 2));
    }

    #[test]
    fn caveats_add_up_over_the_repetitions() {
        let results = [
            json!({"unsent": 1_200, "all": {"errors": {"NoNode": 2, "BadVersion": 1}}, "status": "failed", "failures": ["no disk"]}),
            json!({"unsent": 0, "all": {"errors": {"NoNode": 1}}, "warnings": ["behind"], "verification": {"lost": 1}}),
        ];
        let unsent = "1,200 scheduled operations were never sent: the latencies are lower bounds";
        let rest = ["4 error replies", "1 ACKNOWLEDGED WRITES LOST", "behind (1 of 2 repetitions had warnings)"];
        assert_eq!(super::caveats(&results), [["status: failed", "no disk", unsent], rest].concat());
    }

    #[test]
    fn number_of_metrics_is_capped() {
        let many: serde_json::Map<_, _> = (0..500).map(|n| (format!("f{n}"), json!(n))).collect();
        assert!(of_other(&many.into()).metrics.len() < 50);
    }
}
