//! Extracts a measurement from the result of any other command, by treating each number as a metric.
//!
//! A metric's name is its path in the document. Its unit follows from a suffix such as `_ms`.

use super::load::quantile_points_us;
use crate::reports::model::{Curve, Measurement, NANOS_PER_MICRO, Series, series};
use crate::results::metric::{Metric, Unit, of_command};
use loadgen_driver::times::Percentiles;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A report shows only this many metrics, which already fill several tables. The result file has all of them.
const MAX_METRICS: usize = 40;
/// A metric with one of these words in its name is summarized by its worst repetition.
const WORST_CASE_WORDS: [&str; 5] = ["max", "missing", "lost", "expired", "elections"];

pub fn from_any_result(result: &Value) -> Measurement {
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
}
