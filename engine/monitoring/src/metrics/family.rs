//! A metric family: a name, a help text, and any number of series.

use ringkeeper_core::histogram::Histogram;

/// Powers of two of nanoseconds that [`Unit::FineSeconds`] splits into [`FINE_BUCKETS`] buckets.
const FINE_POWERS: std::ops::Range<u32> = 15..27;
const FINE_BUCKETS: u64 = 4;

/// Names and values that distinguish the series of a family.
pub type Labels = Vec<(&'static str, String)>;

#[derive(Debug, Clone, PartialEq)]
pub struct Family {
    pub name: &'static str,
    pub help: &'static str,
    pub series: Series,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Series {
    /// Numbers that only rise, until the server restarts or its counters are reset. Those of a role, such as
    /// `commit_count`, also read 0 while the server has another role.
    Counter(Vec<(Labels, f64)>),
    /// Numbers that rise and fall.
    Gauge(Vec<(Labels, f64)>),
    /// ZooKeeper's form of a distribution: count, sum and quantiles.
    Summary(Box<Observations>, Unit, DetailLevel),
    /// Distributions in buckets.
    Histogram(Vec<(Labels, Histogram)>, Unit),
}

/// The values of a summary.
#[derive(Debug, Clone, PartialEq)]
pub struct Observations {
    pub all: Histogram,
    /// The values of the recent window. If set, the exported quantiles come from these.
    pub recent: Option<Histogram>,
}

impl Series {
    /// Returns Prometheus' name of the type.
    pub fn kind(&self) -> &'static str {
        match self {
            Series::Counter(_) => "counter",
            Series::Gauge(_) => "gauge",
            Series::Summary(..) => "summary",
            Series::Histogram(..) => "histogram",
        }
    }
}

/// Detail of a summary, in ZooKeeper's terms (`DetailLevel`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetailLevel {
    /// The median.
    Basic,
    /// Higher quantiles as well.
    Advanced,
}

/// Unit of a distribution's values, which are integers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Nanoseconds, shown as seconds.
    Seconds,
    /// As `Seconds`, with four buckets per power of two from 33 µs to 134 ms, so that percentiles can be compared.
    FineSeconds,
    /// Nanoseconds, shown as milliseconds.
    Millis,
    /// Numbers without a unit.
    Plain,
}

impl Unit {
    /// Converts a recorded value to the exported unit.
    pub fn convert(self, value: f64) -> f64 {
        match self {
            Unit::Seconds | Unit::FineSeconds => value / 1e9,
            Unit::Millis => value / 1e6,
            Unit::Plain => value,
        }
    }

    /// Returns the powers of two at which buckets end: for times 8 µs to 34 s, for numbers 1 to 16 million.
    pub const fn powers(self) -> std::ops::RangeInclusive<u32> {
        match self {
            Unit::Seconds | Unit::FineSeconds | Unit::Millis => 13..=35,
            Unit::Plain => 1..=24,
        }
    }

    /// Returns the exclusive upper ends of the buckets.
    pub(super) fn bucket_ends(self) -> impl Iterator<Item = u64> {
        self.powers().flat_map(move |power| {
            let parts = if self == Unit::FineSeconds && FINE_POWERS.contains(&power) { FINE_BUCKETS } else { 1 };
            (0..parts).map(move |part| (1 << power) + part * (1 << power) / FINE_BUCKETS)
        })
    }
}

impl Family {
    pub fn counter(name: &'static str, help: &'static str, value: u64) -> Family {
        Family { name, help, series: Series::Counter(vec![(Vec::new(), value as f64)]) }
    }

    /// Returns a counter of seconds.
    pub fn counter_seconds(name: &'static str, help: &'static str, seconds: f64) -> Family {
        Family { name, help, series: Series::Counter(vec![(Vec::new(), seconds)]) }
    }

    pub fn gauge(name: &'static str, help: &'static str, value: impl Into<f64>) -> Family {
        Family { name, help, series: Series::Gauge(vec![(Vec::new(), value.into())]) }
    }

    /// Returns counters that are distinguished by one label.
    pub fn counters(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl ToString, u64)>,
    ) -> Family {
        let values = values.into_iter().map(|(label_value, count)| (label_value, count as f64));
        Family { name, help, series: Series::Counter(labelled(label, values)) }
    }

    /// Returns gauges that are distinguished by one label.
    pub fn gauges(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl ToString, f64)>,
    ) -> Family {
        Family { name, help, series: Series::Gauge(labelled(label, values)) }
    }

    pub fn histogram(name: &'static str, help: &'static str, unit: Unit, histogram: &Histogram) -> Family {
        Family { name, help, series: Series::Histogram(vec![(Vec::new(), histogram.clone())], unit) }
    }

    /// Returns distributions, distinguished by one label.
    pub fn histograms<'a>(
        name: &'static str,
        help: &'static str,
        unit: Unit,
        label: &'static str,
        values: impl IntoIterator<Item = (&'static str, &'a Histogram)>,
    ) -> Family {
        let values = values.into_iter().map(|(label_value, histogram)| (label_value, histogram.clone()));
        Family { name, help, series: Series::Histogram(labelled(label, values), unit) }
    }

    /// Returns a distribution in ZooKeeper's form.
    pub fn summary(
        name: &'static str,
        help: &'static str,
        unit: Unit,
        detail: DetailLevel,
        histogram: &Histogram,
    ) -> Family {
        Family {
            name,
            help,
            series: Series::Summary(Box::new(Observations { all: histogram.clone(), recent: None }), unit, detail),
        }
    }
}

/// Makes a series of each pair of a label's value and a sample.
pub fn labelled<T>(label: &'static str, values: impl IntoIterator<Item = (impl ToString, T)>) -> Vec<(Labels, T)> {
    values.into_iter().map(|(label_value, sample)| (vec![(label, label_value.to_string())], sample)).collect()
}
