//! Extracts the measurement from a result of `run` or `fill`.

use crate::reports::model::{ALL_KINDS, Curve, LoadPoint, Measurement, NANOS_PER_MICRO, Point, Series, series};
use crate::results::metric::of_command;
use loadgen_driver::times::Percentiles;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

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

pub fn from_load(result: &Value) -> Result<Measurement, serde_json::Error> {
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
pub fn quantile_points_us(latency: Percentiles) -> Vec<(f64, f64)> {
    let values = [latency.min, latency.p50, latency.p90, latency.p99, latency.p99_9, latency.p99_99, latency.max];
    [0.0, 0.5, 0.9, 0.99, 0.999, 0.9999, 1.0].into_iter().zip(values).collect()
}
