//! The result of a load for one kind of operation.

use crate::measurement::error_codes::error_name;
use crate::results::document::on_one_line;
use hdrhistogram::Histogram;
use loadgen_driver::recorder::Counts;
use loadgen_driver::times::{Percentiles, Times};
use serde::Serialize;
use std::collections::BTreeMap;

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
    pub(super) fn new(counts: &Counts, seconds: f64) -> KindResult {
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
