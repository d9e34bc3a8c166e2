//! A metric: a named quantity in the JSON result of a command. Thresholds, comparisons and reports all read results
//! this way, so they agree with each other and with the documents.

mod compared;
mod path;
mod unit;

pub use compared::of_command;
pub use path::select;
pub use unit::Unit;

use serde_json::Value;

#[derive(Clone, PartialEq, Debug)]
pub struct Metric {
    /// Name for programs: in a threshold, or in the JSON of a comparison.
    pub key: String,
    /// Name in tables and sentences.
    pub label: String,
    /// See [`select`]. Several paths are separated by spaces.
    paths: String,
    /// The values at the paths are added up; otherwise the greatest counts.
    is_sum: bool,
    pub unit: Unit,
    pub better: Better,
    pub summary: Summary,
    /// The metric is central to comparisons: it gets bars in a report.
    pub is_headline: bool,
}

/// The direction in which a metric improves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Better {
    More,
    Less,
    /// The metric only describes: it is shown, but gets no verdict.
    Neither,
}

/// How the repetitions of a measurement are reduced to one value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Summary {
    Median,
    /// A median of maxima or of losses would hide the worst repetition.
    Maximum,
    /// The median of the values at this path, which has one or more for each round of a repetition.
    OfRounds(&'static str),
}

/// Paths of the numbers of error replies, in the results of all commands.
pub const ERROR_PATHS: &str = "/all/errors/* /rows/*/errors/*";

/// Percentiles of a histogram, as thresholds name them.
pub const PERCENTILES: [&str; 7] = ["mean", "p50", "p90", "p99", "p99.9", "p99.99", "max"];

/// Returns true if there are enough samples for a percentile, such as `p99.9`, to differ from the maximum.
pub fn has_enough_samples(percentile: &str, samples: f64) -> bool {
    let needed = match percentile {
        "p90" => 10.0,
        "p99" => 100.0,
        "p99.9" => 1_000.0,
        "p99.99" => 10_000.0,
        _ => 0.0,
    };
    samples >= needed
}

/// Returns true if a server has rejected operations of this result.
pub fn has_errors(result: &Value) -> bool {
    Metric::sum("", ERROR_PATHS).value_in(result) > Some(0.0)
}

impl Metric {
    /// Makes a metric of which less is better, unless it is a rate.
    pub fn new(key: &str, paths: &str, unit: Unit) -> Metric {
        let better = if unit == Unit::Rate { Better::More } else { Better::Less };
        Metric {
            key: key.into(),
            label: key.into(),
            paths: paths.into(),
            is_sum: false,
            unit,
            better,
            summary: Summary::Median,
            is_headline: false,
        }
    }

    /// Makes a metric `NAME.PERCENTILE` for each percentile of the distribution at `path`.
    pub fn percentiles(name: &str, path: &str, unit: Unit, percentiles: &[&str]) -> Vec<Metric> {
        let to_metric = |percentile: &&str| {
            let path = format!("{path}/{}", percentile.replace('.', "_"));
            Metric::new(format!("{name}.{percentile}").trim_start_matches('.'), &path, unit)
        };
        percentiles.iter().map(to_metric).collect()
    }

    /// Makes the [`PERCENTILES`] of histograms in microseconds, each given by its name and path.
    pub fn latencies(histograms: &[(&str, &str)]) -> Vec<Metric> {
        let to_metrics = |(name, path): &(&str, &str)| Metric::percentiles(name, path, Unit::MICROS, &PERCENTILES);
        histograms.iter().flat_map(to_metrics).collect()
    }

    /// Makes metrics whose thresholds have no unit, each given by its name and path.
    pub fn numbers(numbers: &[(&str, &str)]) -> Vec<Metric> {
        numbers.iter().map(|(name, path)| Metric::new(name, path, Unit::Plain)).collect()
    }

    /// Makes a counter that is the sum of the values at its paths.
    pub fn sum(key: &str, paths: &str) -> Metric {
        Metric { is_sum: true, ..Metric::new(key, paths, Unit::Count) }
    }

    pub fn labelled(self, label: &str) -> Metric {
        Metric { label: label.into(), ..self }
    }

    pub fn headline(self) -> Metric {
        Metric { is_headline: true, ..self }
    }

    /// Excludes the metric from verdicts.
    pub fn descriptive(self) -> Metric {
        Metric { better: Better::Neither, ..self }
    }

    /// Summarizes the repetitions by their maximum instead of their median.
    pub fn worst(self) -> Metric {
        Metric { summary: Summary::Maximum, ..self }
    }

    /// Returns the value in a result; `None` if it was not measured. A sum is then 0, never `None`.
    pub fn value_in(&self, result: &Value) -> Option<f64> {
        let values = self.paths.split(' ').flat_map(|path| select(result, path));
        if self.is_sum { Some(values.fold(0.0, |sum, value| sum + value)) } else { values.reduce(f64::max) }
    }

    /// Returns true if this is a percentile of a load's latencies or of a failover's rounds, and the result has too few
    /// samples for it.
    pub fn lacks_samples(&self, result: &Value) -> bool {
        if let Some((rounds, percentile)) = self.paths.split_once("/count!=0/") {
            let counts = select(result, &format!("{rounds}/count"));
            return counts.iter().any(|count| *count > 0.0 && !has_enough_samples(percentile, *count));
        }
        let Some((kind, percentile)) = self.paths.split_once("/latency_us/") else { return false };
        let errors: f64 = select(result, &format!("{kind}/errors/*")).iter().sum();
        let operations = select(result, &format!("{kind}/operations"));
        operations.iter().any(|operations| !has_enough_samples(&percentile.replace('_', "."), operations - errors))
    }

    /// Returns the values of all rounds in a result, or else its one value.
    pub fn samples(&self, result: &Value) -> Vec<f64> {
        match self.summary {
            Summary::OfRounds(path) => select(result, path),
            Summary::Median | Summary::Maximum => self.value_in(result).into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_percentile_needs_enough_successes_to_differ_from_the_maximum() {
        let result = json!({"all": {"operations": 1_000, "errors": {"NoNode": 1}}});
        let lacking =
            Metric::latencies(&[("", "/all/latency_us")]).into_iter().filter(|metric| metric.lacks_samples(&result));
        assert_eq!(lacking.map(|metric| metric.key).collect::<Vec<_>>(), ["p99.9", "p99.99"]);
    }

    #[test]
    fn several_values_give_their_maximum_or_their_sum() {
        let result = json!({"a": [1, 4], "b": 2});
        assert_eq!(Metric::new("m", "/a/* /b", Unit::Count).value_in(&result), Some(4.0));
        assert_eq!(Metric::sum("m", "/a/* /b").value_in(&result), Some(7.0));
        assert_eq!(
            (Metric::new("m", "/c", Unit::Count).value_in(&result), Metric::sum("m", "/c/*").value_in(&result)),
            (None, Some(0.0))
        );
    }
}
