//! Writes metrics in Prometheus' text format. (See "exposition formats, text-based format 0.0.4" in its documentation. The
//! libraries that could write it rename counters to `…_total`, and ZooKeeper's names have to stay.)

use ringkeeper_core::histogram::Histogram;
use std::fmt::Write;

/// Content-Type of the answer.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

pub fn text(families: &[Family]) -> String {
    let mut out = String::with_capacity(64 << 10);
    for family in families {
        let (name, kind) = (family.name, family.series.kind());
        let help = family.help.replace('\\', "\\\\").replace('\n', "\\n");
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
        body(family, &mut out);
    }
    out
}

fn body(family: &Family, out: &mut String) {
    let name = family.name;
    match &family.series {
        Series::Counter(numbers) | Series::Gauge(numbers) => {
            numbers.iter().for_each(|(labels, number)| sample(name, "", labels, None, *number, out));
        }
        Series::Summary(seen, unit, depth) => summary(name, seen, *unit, *depth, out),
        Series::Histogram(all, unit) => all.iter().for_each(|(labels, seen)| histogram(name, labels, seen, *unit, out)),
    }
}

/// Writes the quantiles that ZooKeeper 3.9 has.
fn summary(name: &str, Observations { all, recent }: &Observations, unit: Unit, depth: Depth, out: &mut String) {
    let parts: &[(f64, &str)] = match depth {
        Depth::Basic => &[(0.5, "0.5")],
        Depth::Advanced => &[(0.5, "0.5"), (0.9, "0.9"), (0.99, "0.99")],
    };
    let seen = recent.as_ref().unwrap_or(all);
    for (part, text) in parts {
        // An empty distribution has no quantiles.
        let value = if seen.count() == 0 { f64::NAN } else { unit.shown(seen.quantile(*part) as f64) };
        sample(name, "", &[], Some(("quantile", text)), value, out);
    }
    sample(name, "_sum", &[], None, unit.shown(all.sum() as f64), out);
    sample(name, "_count", &[], None, all.count() as f64, out);
}

fn histogram(name: &str, labels: &[(&'static str, String)], seen: &Histogram, unit: Unit, out: &mut String) {
    for end in unit.bucket_ends() {
        // Bounds are inclusive: the largest integer below the end.
        let bound = unit.shown((end - 1) as f64).to_string();
        sample(name, "_bucket", labels, Some(("le", &bound)), seen.below(end) as f64, out);
    }
    sample(name, "_bucket", labels, Some(("le", "+Inf")), seen.count() as f64, out);
    sample(name, "_sum", labels, None, unit.shown(seen.sum() as f64), out);
    sample(name, "_count", labels, None, seen.count() as f64, out);
}

fn sample(
    name: &str,
    suffix: &str,
    labels: &[(&'static str, String)],
    last: Option<(&str, &str)>,
    value: f64,
    out: &mut String,
) {
    out.push_str(name);
    out.push_str(suffix);
    let all = labels.iter().map(|(label, value)| (*label, value.as_str())).chain(last);
    for (at, (label, value)) in all.enumerate() {
        out.push(if at == 0 { '{' } else { ',' });
        let _ = write!(out, "{label}=\"{}\"", escaped(value));
    }
    if !labels.is_empty() || last.is_some() {
        out.push('}');
    }
    let _ = writeln!(out, " {value}");
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

// A family of metrics: one name, one meaning, any number of series.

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
    /// Numbers that only rise, until the server restarts or its counters are reset.
    Counter(Vec<(Labels, f64)>),
    /// Numbers that rise and fall.
    Gauge(Vec<(Labels, f64)>),
    /// ZooKeeper's form of a distribution: count, sum and quantiles.
    Summary(Box<Observations>, Unit, Depth),
    /// Distributions in buckets.
    Histogram(Vec<(Labels, Histogram)>, Unit),
}

/// The values of a summary.
#[derive(Debug, Clone, PartialEq)]
pub struct Observations {
    pub all: Histogram,
    /// Those that Prometheus gets the quantiles of, if not all.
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
pub enum Depth {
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
    pub fn shown(self, value: f64) -> f64 {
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
    fn bucket_ends(self) -> impl Iterator<Item = u64> {
        self.powers().flat_map(move |power| {
            let parts = if self == Unit::FineSeconds && (15..27).contains(&power) { 4 } else { 1 };
            (0..parts).map(move |part| (1 << power) + part * (1 << power) / 4)
        })
    }
}

impl Family {
    pub fn counter(name: &'static str, help: &'static str, value: u64) -> Family {
        Family { name, help, series: Series::Counter(vec![(Vec::new(), value as f64)]) }
    }

    /// Returns a time that only rises, in seconds.
    pub fn counter_seconds(name: &'static str, help: &'static str, seconds: f64) -> Family {
        Family { name, help, series: Series::Counter(vec![(Vec::new(), seconds)]) }
    }

    pub fn gauge(name: &'static str, help: &'static str, value: impl Into<f64>) -> Family {
        Family { name, help, series: Series::Gauge(vec![(Vec::new(), value.into())]) }
    }

    /// Returns numbers that only rise, distinguished by one label.
    pub fn counters(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl ToString, u64)>,
    ) -> Family {
        let values = values.into_iter().map(|(value, count)| (value, count as f64));
        Family { name, help, series: Series::Counter(labelled(label, values)) }
    }

    /// Returns numbers that rise and fall, distinguished by one label.
    pub fn gauges(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl ToString, f64)>,
    ) -> Family {
        Family { name, help, series: Series::Gauge(labelled(label, values)) }
    }

    pub fn histogram(name: &'static str, help: &'static str, unit: Unit, seen: &Histogram) -> Family {
        Family { name, help, series: Series::Histogram(vec![(Vec::new(), seen.clone())], unit) }
    }

    /// Returns distributions, distinguished by one label.
    pub fn histograms<'a>(
        name: &'static str,
        help: &'static str,
        unit: Unit,
        label: &'static str,
        seen: impl IntoIterator<Item = (&'static str, &'a Histogram)>,
    ) -> Family {
        let seen = seen.into_iter().map(|(value, seen)| (value, seen.clone()));
        Family { name, help, series: Series::Histogram(labelled(label, seen), unit) }
    }

    /// Returns a distribution in ZooKeeper's form.
    pub fn summary(name: &'static str, help: &'static str, unit: Unit, depth: Depth, seen: &Histogram) -> Family {
        Family {
            name,
            help,
            series: Series::Summary(Box::new(Observations { all: seen.clone(), recent: None }), unit, depth),
        }
    }
}

pub fn labelled<T>(label: &'static str, values: impl IntoIterator<Item = (impl ToString, T)>) -> Vec<(Labels, T)> {
    values.into_iter().map(|(value, number)| (vec![(label, value.to_string())], number)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_type_is_rendered_in_prometheus_format() {
        let mut seen = Histogram::default();
        [1, 2, 3, 900].into_iter().for_each(|value| seen.record(value));
        let families = [
            Family::counter("a_total", "Things\nin \\ all.", 3),
            Family::gauges("b", "By name.", "name", [("x\"\\\n", 0.5)]),
            Family::summary("c", "Sizes.", Unit::Plain, Depth::Basic, &seen),
            Family::histograms("d", "Sizes.", Unit::Plain, "of", [("x", &seen)]),
        ];
        let text = text(&families);
        let expected = "# HELP a_total Things\\nin \\\\ all.\n# TYPE a_total counter\na_total 3\n\
            # HELP b By name.\n# TYPE b gauge\nb{name=\"x\\\"\\\\\\n\"} 0.5\n\
            # HELP c Sizes.\n# TYPE c summary\nc{quantile=\"0.5\"} 2\nc_sum 906\nc_count 4\n\
            # HELP d Sizes.\n# TYPE d histogram\nd_bucket{of=\"x\",le=\"1\"} 1\nd_bucket{of=\"x\",le=\"3\"} 3\n";
        assert!(text.starts_with(expected), "{text}");
        assert!(text.contains("d_bucket{of=\"x\",le=\"511\"} 3\nd_bucket{of=\"x\",le=\"1023\"} 4\n"), "{text}");
        assert!(
            text.ends_with("d_bucket{of=\"x\",le=\"+Inf\"} 4\nd_sum{of=\"x\"} 906\nd_count{of=\"x\"} 4\n"),
            "{text}"
        );
    }

    #[test]
    fn durations_are_exported_in_seconds() {
        let mut seen = Histogram::default();
        seen.record(1_500_000_000);
        let text = text(&[Family::histogram("t", "Times.", Unit::Seconds, &seen)]);
        assert!(text.contains("t_bucket{le=\"0.000008191\"} 0\n") && text.contains("t_sum 1.5\n"), "{text}");
    }

    #[test]
    fn quantile_of_an_empty_summary_is_nan() {
        let text = text(&[Family::summary("c", "", Unit::Plain, Depth::Basic, &Histogram::default())]);
        assert!(text.contains("c{quantile=\"0.5\"} NaN\nc_sum 0\n"), "{text}");
    }
}
