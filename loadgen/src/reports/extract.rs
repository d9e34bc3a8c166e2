//! Extracts the data for a report from a document of any command.

use crate::reports::curve_position::CurvePosition;
use crate::reports::document::{Document, malformed_message};
use crate::reports::model::{
    ALL_CLIENTS, ALL_KINDS, Conclusions, Curve, LoadPoint, Measurement, NANOS_PER_MICRO, Point, RoundTimeline, Series,
    series,
};
use crate::results::check::Screen;
use crate::results::durability;
use crate::results::metric::{ERROR_PATHS, Metric, Unit, has_errors, of_command, select};
use crate::results::phases::phases_of;
use crate::results::verdict::Ratio;
use crate::servers::variant::is_durability_key;
use anyhow::{Context, Result, ensure};
use loadgen_driver::times::Percentiles;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

const NANOS_PER_MILLI: f64 = 1e6;

/// A report shows only this many metrics, which already fill several tables. The result file has all of them.
const MAX_METRICS: usize = 40;
/// A metric with one of these words in its name is summarized by its worst repetition.
const WORST_CASE_WORDS: [&str; 5] = ["max", "missing", "lost", "expired", "elections"];

/// Extracts the measurements of a document, and adds its conclusions to `conclusions`.
pub fn measurements(file: &Path, document: &Document, conclusions: &mut Conclusions) -> Result<Vec<Measurement>> {
    let command = document.command.as_str();
    let extracted = match command {
        "run" | "fill" => {
            let position = (command == "run").then(|| CurvePosition::from_settings(&document.settings));
            from_load(&document.result).map(|load| Measurement { position, ..load })
        }
        "failover" => {
            let fault = document.settings.get("fault").and_then(Value::as_str).unwrap_or_default();
            let failover = Some((fault.to_owned(), document.result.clone()));
            from_failover(&document.result).map(|measurement| Measurement { failover, ..measurement })
        }
        "check" => {
            return from_check(file, &document.result, conclusions).with_context(|| malformed_message(file, command));
        }
        "compare" => {
            // These warnings are optional: a document without a valid list of them can still be reported.
            conclusions.omissions.extend(
                Vec::deserialize(document.settings.get("warnings").unwrap_or(&Value::Null)).unwrap_or_default(),
            );
            return from_comparison(document, conclusions).with_context(|| malformed_message(file, command));
        }
        _ => Ok(from_any_result(&document.result)),
    };
    let mut measurement = extracted.with_context(|| malformed_message(file, command))?;
    measurement.remarks = caveats(std::slice::from_ref(&document.result));
    measurement.has_errors = has_errors(&document.result);
    let durability_warning = document.result["durability_warning"].as_str();
    measurement.is_not_durable = durability_warning.is_some();
    conclusions.add_durability_warning(durability_warning);
    let has_results = !measurement.metrics.is_empty();
    ensure!(has_results, "{}: the output of `loadgen {command}` has no results to show", file.display());
    Ok(vec![measurement])
}

/// The fields of [`Measured`](crate::results::measured::Measured) that a report needs.
#[derive(Deserialize)]
struct LoadResult {
    rate: f64,
    offered_rate: Option<f64>,
    all: KindResult,
    #[serde(default)]
    kinds: BTreeMap<String, KindResult>,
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

/// Results of one kind of operation, or of all.
#[derive(Deserialize)]
struct KindResult {
    operations: u64,
    /// Missing in older documents.
    rate: Option<f64>,
    latency_us: Option<Percentiles>,
    /// Pairs of a quantile and its latency in microseconds. Missing in older documents.
    #[serde(default)]
    distribution: Vec<(f64, f64)>,
}

/// Extracts the measurement from a result of `run` or `fill`.
fn from_load(result: &Value) -> Result<Measurement, serde_json::Error> {
    let load = LoadResult::deserialize(result)?;
    let mut curves: Vec<Curve> = load.kinds.iter().filter_map(|(name, kind)| kind.curve(name)).collect();
    // With a single kind, the curve of all operations would be a duplicate.
    if curves.len() != 1 {
        curves.extend(load.all.curve(ALL_KINDS));
    }
    let kinds = if load.kinds.len() > 1 {
        load.kinds.iter().map(|(name, kind)| (name.clone(), kind.metrics(load.rate, load.all.operations))).collect()
    } else {
        Vec::new()
    };
    Ok(Measurement {
        metrics: series(of_command("run"), result),
        // In an open loop the rate is given; a server that cannot keep up has higher latencies.
        primary_metric: (load.offered_rate.is_some() && load.saturation.is_none()).then(|| "p99_us".into()),
        kinds,
        curves,
        load_points: load.points(),
        timeline: load.timeline,
        ..Measurement::default()
    })
}

impl LoadResult {
    fn points(&self) -> Vec<LoadPoint> {
        let of_step = |step: &Step| LoadPoint::new(Some(step.offered_rate), step.rate, step.latency_us);
        match &self.saturation {
            Some(search) => search.steps.iter().filter_map(of_step).collect(),
            None => LoadPoint::new(self.offered_rate, self.rate, self.all.latency_us).into_iter().collect(),
        }
    }
}

impl KindResult {
    /// Returns the metrics of `run` for only this kind. Without a recorded rate, it gets its share of `total_rate`.
    fn metrics(&self, total_rate: f64, total_operations: u64) -> Vec<Series> {
        let share = if total_operations > 0 { self.operations as f64 / total_operations as f64 } else { 0.0 };
        let as_run = json!({"rate": self.rate.unwrap_or(total_rate * share), "all": {"operations": self.operations, "latency_us": self.latency_us}});
        series(of_command("run"), &as_run)
    }

    fn curve(&self, name: &str) -> Option<Curve> {
        let coarse = || self.latency_us.map(quantile_points_us).unwrap_or_default();
        let points = if self.distribution.is_empty() { coarse() } else { self.distribution.clone() };
        let points: Vec<(f64, f64)> = points
            .into_iter()
            .filter(|(q, us)| (0.0..=1.0).contains(q) && us.is_finite() && *us >= 0.0)
            .map(|(q, us)| (q, us * NANOS_PER_MICRO))
            .collect();
        (points.len() > 1).then(|| Curve { name: name.to_owned(), count: Some(self.operations), points })
    }
}

/// Returns the percentiles as pairs of quantile and microseconds, for results that lack a full distribution.
fn quantile_points_us(latency: Percentiles) -> Vec<(f64, f64)> {
    let values = [latency.min, latency.p50, latency.p90, latency.p99, latency.p99_9, latency.p99_99, latency.max];
    [0.0, 0.5, 0.9, 0.99, 0.999, 0.9999, 1.0].into_iter().zip(values).collect()
}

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
    /// Time at which loadgen began to undo the fault.
    undone_ms: f64,
    /// Time at which the ensemble was healthy again.
    returned_ms: Option<f64>,
    /// Number of acknowledged writes in each step.
    writes: Vec<u64>,
}

/// Extracts the measurement from a result of `failover`: write downtimes and timelines, round by round.
fn from_failover(result: &Value) -> Result<Measurement, serde_json::Error> {
    let failover = Failover::deserialize(result)?;
    let gaps = |field: &str| {
        select(result, &format!("/rounds/*/{field}")).into_iter().map(|ms| ms * NANOS_PER_MILLI).collect()
    };
    Ok(Measurement {
        metrics: series(of_command("failover"), result),
        gaps: vec![
            (ALL_CLIENTS, gaps("write_gap_ms")),
            ("a client of a surviving server", gaps("survivor_gap_ms/*")),
            ("a client of the failed server", gaps("displaced_gap_ms/*")),
        ],
        phases: phases_of(result),
        rounds: failover.rounds.iter().filter_map(Round::timeline).collect(),
        ..Measurement::default()
    })
}

impl Round {
    fn timeline(&self) -> Option<RoundTimeline> {
        let timeline = self.timeline.as_ref().filter(|timeline| timeline.step_ms > 0.0)?;
        let point = |(index, writes): (usize, &u64)| {
            let start_ns = (timeline.from_ms + index as f64 * timeline.step_ms) * NANOS_PER_MILLI;
            let writes_per_second = *writes as f64 * 1e3 / timeline.step_ms;
            (start_ns, writes_per_second)
        };
        Some(RoundTimeline {
            downtime_ns: self.write_gap_ms * NANOS_PER_MILLI,
            undone_at_ns: timeline.undone_ms * NANOS_PER_MILLI,
            recovered_at_ns: timeline.returned_ms.map(|ms| ms * NANOS_PER_MILLI),
            writes: timeline.writes.iter().enumerate().map(point).collect(),
        })
    }
}

/// Extracts the screen and the measurements from a result of `check`, which embeds results of `run` and `failover`.
fn from_check(
    file: &Path,
    result: &Value,
    conclusions: &mut Conclusions,
) -> Result<Vec<Measurement>, serde_json::Error> {
    let screen = Screen::deserialize(result)?;
    conclusions.warnings.extend(status_remarks(result).iter().map(|remark| format!("{}: {remark}", file.display())));
    conclusions.add_durability_warning(screen.durability_warning.as_deref());
    let is_not_durable = screen.durability_warning.is_some();
    conclusions.checks.push((file.display().to_string(), screen));

    let mut measurements = Vec::new();
    let mut add = |workload: String, result: &Value, measurement: Measurement| {
        let (remarks, has_errors) = (caveats(std::slice::from_ref(result)), has_errors(result));
        measurements.push(Measurement { workload: Some(workload), remarks, has_errors, is_not_durable, ..measurement });
    };
    for (server, load) in result["commit"].as_object().into_iter().flatten() {
        add(format!("commit latency through {server}"), load, from_load(load)?);
    }
    if let Some(rate) = result["load"]["offered_rate"].as_f64() {
        add(format!("latency at {rate} writes/s"), &result["load"], from_load(&result["load"])?);
    }
    if !result["saturation"].is_null() {
        add("highest write throughput".into(), &result["saturation"], from_load(&result["saturation"])?);
    }
    for (fault, failover) in result["failovers"].as_object().into_iter().flatten() {
        add(format!("leader {fault}"), failover, from_failover(failover)?);
    }
    Ok(measurements)
}

#[derive(Deserialize)]
struct Comparison {
    cells: Vec<Cell>,
    #[serde(flatten)]
    conclusions: Conclusions,
}

/// The repetitions of one variant under one workload.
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
    /// Missing in older documents.
    not_durable: Option<bool>,
}

/// Reads a result of `compare`: every repetition is a measurement. Merges its conclusions into `conclusions`.
fn from_comparison(document: &Document, conclusions: &mut Conclusions) -> Result<Vec<Measurement>, serde_json::Error> {
    let result = &document.result;
    let comparison = Comparison::deserialize(result)?;
    conclusions.warnings.extend(comparison.conclusions.warnings.into_iter().chain(status_remarks(result)));
    // The advice of one comparison does not hold for the charts of several.
    conclusions.advice = if conclusions.verdicts.is_empty() { comparison.conclusions.advice } else { None };
    conclusions.add_durability_warning(comparison.conclusions.durability_warning.as_deref());
    conclusions.undecided = comparison.conclusions.undecided;
    conclusions.verdicts.extend(comparison.conclusions.verdicts);
    conclusions.findings.extend(comparison.conclusions.findings);
    let mut measurements = Vec::new();
    for cell in comparison.cells {
        let is_not_durable = cell.not_durable.unwrap_or_else(|| has_weak_durability_setting(document, &cell.label));
        let failures = cell.failures.iter().map(|failure| format!("failed: {failure}"));
        let mut remarks = caveats(&cell.repetitions).into_iter().chain(cell.warnings).chain(failures).collect();
        let mut repetitions: Vec<Option<&Value>> = cell.repetitions.iter().map(Some).collect();
        if repetitions.is_empty() {
            // A cell without any result gets an empty measurement, which carries its failures.
            repetitions.push(None);
        }
        for repetition in repetitions {
            let measured = match (repetition, cell.command.as_str()) {
                (None, _) => Measurement::default(),
                (Some(result), "failover") => from_failover(result)?,
                // Older documents do not name the command.
                (Some(result), "" | "run") => from_load(result)?,
                (Some(result), other) => {
                    Measurement { metrics: series(of_command(other), result), ..from_any_result(result) }
                }
            };
            measurements.push(Measurement {
                label: Some(durability::label(&cell.label, is_not_durable)),
                is_not_durable,
                has_errors: repetition.is_some_and(has_errors),
                workload: Some(cell.workload.clone()),
                // The remarks cover the whole cell, so only its first measurement gets them.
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

fn has_weak_durability_setting(document: &Document, variant: &str) -> bool {
    let mut variants = document.settings.get("variants").and_then(Value::as_array).into_iter().flatten();
    let settings = variants.find(|other| other["name"] == variant).and_then(|found| found["settings"].as_object());
    settings.into_iter().flatten().any(|(key, value)| is_durability_key(key) && value != "always" && value != "yes")
}

/// Extracts a measurement from the result of any other command, by treating each number as a metric.
///
/// A metric's name is its path in the document. Its unit follows from a suffix such as `_ms`.
fn from_any_result(result: &Value) -> Measurement {
    let mut measurement = Measurement::default();
    collect_metrics(&mut measurement, "", result);
    // A malformed timeline is left out.
    // The timeline is optional: a result without one in this format gets no timeline chart.
    measurement.timeline = Vec::deserialize(&result["course"]).unwrap_or_default();
    measurement.metrics.truncate(MAX_METRICS);
    measurement
}

/// Adds all numbers and latency histograms in `value`, recursively. `path` has the keys that lead to it, separated by
/// spaces; inside a list, it starts again with the item's name.
fn collect_metrics(measurement: &mut Measurement, path: &str, value: &Value) {
    match value {
        Value::Array(items) => {
            // Only lists of uniquely named items hold metrics. If names repeat, the list is a timeline or a log.
            let named: BTreeMap<&str, &Value> = items.iter().filter_map(|item| Some((name_of(item)?, item))).collect();
            if named.len() == items.len() {
                named.into_iter().for_each(|(name, item)| collect_metrics(measurement, name, item));
            }
        }
        Value::Object(fields) => {
            if let Ok(times) = Percentiles::deserialize(value) {
                add_histogram(measurement, path, times);
                return;
            }
            for (key, value) in fields {
                let path = if path.is_empty() { key.clone() } else { format!("{path} {key}") };
                collect_metrics(measurement, &path, value);
            }
        }
        _ => {
            if let Some(number) = value.as_f64().filter(|number| number.is_finite()) {
                add_number(measurement, path, number);
            }
        }
    }
}

fn add_number(measurement: &mut Measurement, path: &str, number: f64) {
    let (name, unit) = split_unit(path);
    let shows_worst_case = name.split(' ').any(|word| WORST_CASE_WORDS.contains(&word));
    let metric = Metric::new(&name, "", unit).descriptive();
    let metric = if shows_worst_case { metric.worst() } else { metric };
    measurement.metrics.push(Series { metric, values: vec![number] });
}

/// Adds the curve and the latency metrics of a histogram in microseconds.
fn add_histogram(measurement: &mut Measurement, path: &str, times: Percentiles) {
    let (name, _) = split_unit(path);
    let points = quantile_points_us(times).into_iter().map(|(q, us)| (q, us * NANOS_PER_MICRO)).collect();
    measurement.curves.push(Curve { name: name.clone(), count: None, points });
    // Wrapping the percentiles as a result of `run` reuses its latency metrics.
    for mut series in series(of_command("run"), &json!({"all": {"latency_us": times}})) {
        series.metric.label = format!("{name} {}", series.metric.label.trim_end_matches(" latency"));
        series.metric.key = series.metric.label.clone();
        measurement.metrics.push(series);
    }
}

/// Returns the name of a list's item: its first string field.
fn name_of(item: &Value) -> Option<&str> {
    item.as_object()?.values().find_map(Value::as_str)
}

/// Splits a name into the name without its unit, and the unit.
fn split_unit(path: &str) -> (String, Unit) {
    const UNIT_SUFFIXES: [(&str, Unit); 6] = [
        ("_ns", Unit::NANOS),
        ("_us", Unit::MICROS),
        ("_ms", Unit::MILLIS),
        ("_s", Unit::SECONDS),
        ("_seconds", Unit::SECONDS),
        ("_bytes", Unit::Bytes),
    ];
    // `latency_us p50`: the unit may stand before the last word.
    for (suffix, unit) in UNIT_SUFFIXES {
        if let Some((front, back)) = format!("{path} ").split_once(&format!("{suffix} ")) {
            return (display_name(format!("{front} {back}").trim_end()), unit);
        }
    }
    (display_name(path), if path.ends_with("rate") || path.ends_with("per_second") { Unit::Rate } else { Unit::Count })
}

fn display_name(name: &str) -> String {
    name.replace('_', " ")
}

/// Returns what a reader of the metrics must know about the repetitions of a measurement.
fn caveats(results: &[Value]) -> Vec<String> {
    // Each counter is the sum of the values at its paths, which are separated by spaces.
    let counters = [
        ("/unsent", "scheduled operations were never sent: the latencies are lower bounds"),
        ("/unanswered", "operations were sent but received no response"),
        ("/reconnections", "connections lost"),
        (ERROR_PATHS, "error replies"),
        ("/rows/*/setup_elections", "elections during setup and warm-up"),
        ("/rows/*/setup_connections_lost", "connections lost during setup and warm-up"),
        ("/verification/lost", "ACKNOWLEDGED WRITES LOST"),
    ];
    let counter_remarks = counters.into_iter().filter_map(|(paths, description)| {
        let sum: f64 = results.iter().filter_map(|result| Metric::sum("", paths).value_in(result)).sum();
        (sum > 0.0).then(|| format!("{} {description}", Unit::Count.show(sum)))
    });
    let warning_lists =
        results.iter().filter_map(|result| result["warnings"].as_array()).filter(|list| !list.is_empty());
    let with_warnings = warning_lists.clone().count();
    let repetitions = results.len();
    let how_often = if repetitions > 1 {
        format!(" ({with_warnings} of {repetitions} repetitions had warnings)")
    } else {
        String::new()
    };
    // Repetitions tend to repeat their warnings, so only the first list is included.
    let warnings =
        warning_lists.take(1).flatten().filter_map(Value::as_str).map(|warning| format!("{warning}{how_often}"));
    results.iter().flat_map(status_remarks).chain(counter_remarks).chain(warnings).collect()
}

/// Returns the status of a measurement that did not complete, and its failures.
fn status_remarks(result: &Value) -> Vec<String> {
    let status = result.get("status").and_then(Value::as_str).filter(|status| *status != "complete");
    let failures = result.get("failures").and_then(Value::as_array).into_iter().flatten();
    let failures = failures.filter_map(Value::as_str).map(str::to_owned);
    status.map(|status| format!("status: {status}")).into_iter().chain(failures).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_become_metrics_with_the_unit_from_their_name() {
        let measurement = from_any_result(&json!({
            "sync_us": {"mean": 1.0, "min": 1.0, "p50": 200.0, "p90": 1.0, "p99": 900.0, "p99_9": 1.0, "p99_99": 1.0, "max": 2.0},
            "rss_bytes": 1024, "hops": {"round_trip_ms": 2.5}, "name": "x", "list": [1, 2], "ways": [{"way": "fdatasync", "writes": 7}],
            "course": [{"phase": "measure", "at_s": 1.0, "rate": 7.0, "p50_us": 1.0, "p99_us": 2.0},
                       {"phase": "measure", "at_s": 2.0, "rate": 8.0, "p50_us": 1.0, "p99_us": 2.0}]
        }));
        let metrics: Vec<_> =
            measurement.metrics.iter().map(|f| (f.metric.label.as_str(), f.metric.unit, f.values[0])).collect();
        assert!(metrics.contains(&("hops round trip", Unit::MILLIS, 2.5)), "{metrics:?}");
        assert!(metrics.contains(&("rss", Unit::Bytes, 1024.0)), "{metrics:?}");
        assert!(metrics.contains(&("sync p99", Unit::MICROS, 900.0)), "{metrics:?}");
        assert!(metrics.contains(&("fdatasync writes", Unit::Count, 7.0)), "{metrics:?}");
        assert!(!metrics.iter().any(|(name, ..)| name.contains("rate")), "a timeline is not a metric: {metrics:?}");
        assert_eq!((measurement.curves[0].name.as_str(), measurement.timeline.len()), ("sync", 2));
    }

    #[test]
    fn number_of_metrics_is_capped() {
        let many: serde_json::Map<_, _> = (0..500).map(|n| (format!("f{n}"), json!(n))).collect();
        assert!(from_any_result(&many.into()).metrics.len() < 50);
    }

    #[test]
    fn caveats_add_up_over_the_repetitions() {
        let results = [
            json!({"unsent": 1_200, "all": {"errors": {"NoNode": 2, "BadVersion": 1}},
                   "status": "failed", "failures": ["no disk"]}),
            json!({"unsent": 0, "all": {"errors": {"NoNode": 1}}, "warnings": ["behind"], "verification": {"lost": 1}}),
        ];
        let unsent = "1,200 scheduled operations were never sent: the latencies are lower bounds";
        let rest = ["4 error replies", "1 ACKNOWLEDGED WRITES LOST", "behind (1 of 2 repetitions had warnings)"];
        assert_eq!(caveats(&results), [["status: failed", "no disk", unsent], rest].concat());
    }
}
