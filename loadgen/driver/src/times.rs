//! Histograms of latencies, and their percentiles.

use crate::engine::SECOND;
use crate::units::duration;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize, Serializer};

const RESOLUTION_NS: u64 = 100;
const MAX_NS: u64 = 3600 * SECOND;
const SIGNIFICANT_DIGITS: u8 = 3;

/// Histogram of times in nanoseconds, accurate to three digits or 100 ns, whichever is coarser. It covers at least an
/// hour; times beyond its range count as an hour. JSON has the percentiles in microseconds, or null if the histogram is
/// empty.
#[derive(Clone, Debug)]
pub struct Times(pub Histogram<u64>);

impl Default for Times {
    fn default() -> Times {
        let histogram = Histogram::new_with_bounds(RESOLUTION_NS, MAX_NS, SIGNIFICANT_DIGITS);
        Times(histogram.expect("the bounds are constants that HdrHistogram accepts"))
    }
}

impl Times {
    pub fn record(&mut self, ns: u64) {
        self.0.saturating_record(ns);
    }

    pub fn add(&mut self, other: &Times) {
        self.0.add(&other.0).expect("all have the same bounds");
    }

    pub fn percentiles(&self) -> Option<Percentiles> {
        Percentiles::new(&self.0)
    }
}

impl Serialize for Times {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.percentiles().serialize(serializer)
    }
}

/// Summary of a histogram, in microseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Percentiles {
    pub mean: f64,
    pub min: f64,
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub p99_9: f64,
    pub p99_99: f64,
    pub max: f64,
}

impl Percentiles {
    /// Returns the percentiles of a histogram of nanoseconds; `None` if it is empty.
    pub fn new(histogram: &Histogram<u64>) -> Option<Percentiles> {
        let micros_at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e3;
        (!histogram.is_empty()).then(|| Percentiles {
            mean: histogram.mean() / 1e3,
            min: histogram.min() as f64 / 1e3,
            p50: micros_at(0.5),
            p90: micros_at(0.9),
            p99: micros_at(0.99),
            p99_9: micros_at(0.999),
            p99_99: micros_at(0.9999),
            max: histogram.max() as f64 / 1e3,
        })
    }

    /// Returns a value by its name, such as `p99.9`, in nanoseconds; `None` for an unknown name.
    fn nanos_by_name(&self, name: &str) -> Option<f64> {
        let us = match name {
            "mean" => self.mean,
            "min" => self.min,
            "p50" => self.p50,
            "p90" => self.p90,
            "p99" => self.p99,
            "p99.9" => self.p99_9,
            "p99.99" => self.p99_99,
            "max" => self.max,
            _ => return None,
        };
        Some(us * 1e3)
    }

    /// Formats some percentiles for a table. An unknown name yields "-".
    pub fn cells<const N: usize>(&self, names: [&str; N]) -> [String; N] {
        names.map(|name| self.nanos_by_name(name).map_or_else(|| "-".into(), duration))
    }

    /// Formats some percentiles for a sentence.
    pub fn describe<const N: usize>(&self, names: [&str; N]) -> String {
        let parts = names.iter().zip(self.cells(names)).map(|(name, time)| format!("{name} {time}"));
        parts.collect::<Vec<_>>().join(", ")
    }
}
