//! Thresholds such as `--fail-if 'get.p99 > 5ms'`. Each command defines its own metrics.

use super::metric::{Metric, Unit};
use super::status::{Exit, Status};
use crate::units::{count, parse_count, parse_duration};
use clap::Args;
use itertools::Itertools;
use serde::Serialize;
use std::fmt;
use std::marker::PhantomData;

/// The results of a command that has thresholds.
pub trait Metrics: Clone + fmt::Debug + Serialize + 'static {
    /// Returns the metrics that a threshold may name.
    fn metrics() -> Vec<Metric>;
}

type Comparison = fn(&f64, &f64) -> bool;

/// The comparison operators. Longer ones come first, so that `>=` is not parsed as `>`.
const COMPARISONS: [(&str, Comparison); 4] = [(">=", f64::ge), ("<=", f64::le), (">", f64::gt), ("<", f64::lt)];

/// Condition on a metric. In a document it keeps its original text.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct Threshold {
    text: String,
    #[serde(skip)]
    metric: Metric,
    #[serde(skip)]
    comparison: Comparison,
    /// In nanoseconds, if it is a time.
    #[serde(skip)]
    bound: f64,
}

impl Threshold {
    /// Reads a condition on a metric of `R`.
    pub fn parse<R: Metrics>(text: &str) -> Result<Threshold, String> {
        let text = text.trim();
        let operator_start =
            text.find(['<', '>']).ok_or("expected METRIC > BOUND or METRIC < BOUND, such as 'p99 > 5ms'")?;
        let name = text[..operator_start].trim();
        let rest = &text[operator_start..];
        let metric = R::metrics().into_iter().find(|metric| metric.key == name.trim_start_matches('.'));
        let metric = metric.ok_or_else(|| {
            format!("unknown metric {name:?}; the metrics are {}", format_metric_names(&R::metrics()))
        })?;
        let operator =
            COMPARISONS.into_iter().find_map(|(sign, comparison)| Some((comparison, rest.strip_prefix(sign)?)));
        let (comparison, bound) = operator.ok_or("expected >, <, >= or <=")?;
        let bound = parse_bound(bound.trim(), metric.unit).map_err(|reason| format!("{name}: {reason}"))?;
        Ok(Threshold { text: text.to_owned(), metric, comparison, bound })
    }

    /// Returns the value of the metric; `None` if it was not measured. Results that cannot be serialized count as not
    /// measured, which fails the check.
    fn value(&self, results: &impl Metrics) -> Option<f64> {
        self.metric.value_in(&to_json(results)?)
    }

    /// Returns true if the condition holds; `None` if the results lack the metric.
    pub fn holds(&self, results: &impl Metrics) -> Option<bool> {
        let scale = if let Unit::Time(ns) = self.metric.unit { ns } else { 1.0 };
        self.value(results).map(|value| (self.comparison)(&(value * scale), &self.bound))
    }

    /// Returns the name of the metric without its [`Threshold::percentile`].
    pub fn metric_name(&self) -> &str {
        self.metric.key.split_once('.').map_or(&self.metric.key, |(name, _)| name)
    }

    /// Returns the percentile of a metric such as `get.p99`.
    pub fn percentile(&self) -> Option<&str> {
        Some(self.metric.key.split_once('.')?.1)
    }

    pub fn warn_of_few_samples(&self, results: &impl Metrics) {
        if to_json(results).is_some_and(|results| self.metric.lacks_samples(&results)) {
            eprintln!("loadgen: warning: too few samples for {self}: that percentile is the maximum; run for longer");
        }
    }

    /// Returns the name and value of the metric as text. Only times are rounded to three digits; other numbers keep up
    /// to two decimals, so that they can be told from their bound.
    pub fn describe(&self, results: &impl Metrics) -> String {
        let Metric { key, unit, .. } = &self.metric;
        match (self.value(results), unit) {
            (None, _) => format!("{key} was not measured"),
            (Some(time), Unit::Time(_)) => format!("{key} is {}", unit.show(time)),
            (Some(number), _) if number.fract() == 0.0 => format!("{key} is {}", count(number)),
            (Some(number), _) => format!("{key} is {number:.2}"),
        }
    }
}

/// This reuses the serializer of the documents. `to_value` would compile a second one for every result type.
pub fn to_json(results: &impl Metrics) -> Option<serde_json::Value> {
    serde_json::from_str(&serde_json::to_string_pretty(results).ok()?).ok()
}

fn parse_bound(text: &str, unit: Unit) -> Result<f64, String> {
    match (unit, parse_count(text)) {
        (Unit::Time(_), _) => Ok(parse_duration(text)?.as_secs_f64() * 1e9),
        (_, Ok(n)) => Ok(n as f64),
        // What is not a count such as `10k` may still be a decimal number.
        (_, Err(_)) => text.parse().map_err(|_| format!("expected a number, not {text:?}")),
    }
}

/// Lists the names of the metrics for an error message. The percentile suffixes are listed only once.
fn format_metric_names(metrics: &[Metric]) -> String {
    let keys = || metrics.iter().map(|metric| metric.key.as_str());
    let histograms = keys().filter_map(|key| key.strip_suffix(".max")).collect_vec();
    let percentile =
        |key: &'_ str| key.split_once('.').filter(|(name, _)| histograms.contains(name)).map(|(_, p)| p.to_owned());
    let with_percentiles =
        format!("{} with .{}", histograms.join(", "), keys().filter_map(percentile).unique().join(", ."));
    let others = keys().filter(|key| percentile(key).is_none()).join(", ");
    if others.is_empty() { with_percentiles } else { format!("{others}; {with_percentiles}") }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Flags for thresholds.
#[derive(Clone, Debug, Args, Serialize)]
#[serde(bound = "")]
pub struct Thresholds<R: Metrics> {
    /// Exit with status 4 if this condition on a metric is true (>, <, >= or <=); may be given several times.
    #[arg(long, value_name = "METRIC > BOUND", value_parser = Threshold::parse::<R>)]
    pub fail_if: Vec<Threshold>,
    #[arg(skip)]
    #[serde(skip)]
    results_type: PhantomData<R>,
}

impl<R: Metrics> Thresholds<R> {
    /// Prints all violated thresholds, and returns the exit status. A threshold whose metric is missing counts as
    /// violated: a check must not succeed without checking anything.
    pub fn check(&self, status: Status, results: &R) -> Exit {
        let mut any_violated = false;
        for threshold in &self.fail_if {
            threshold.warn_of_few_samples(results);
            if threshold.holds(results).unwrap_or(true) {
                eprintln!("loadgen: threshold violated: {threshold}: {}", threshold.describe(results));
                any_violated = true;
            }
        }
        Exit::of(status, any_violated)
    }

    /// Returns true if there is a threshold for the metric.
    pub fn covers_metric(&self, metric: &str) -> bool {
        self.fail_if.iter().any(|threshold| threshold.metric.key == metric)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results with a time, a number, and a number that is missing.
    #[derive(Clone, Debug, Serialize)]
    struct TestResults {
        wait_ms: f64,
        losses: f64,
    }

    const RESULTS: TestResults = TestResults { wait_ms: 151.0, losses: 2.5 };

    impl Metrics for TestResults {
        fn metrics() -> Vec<Metric> {
            let waits = ["wait.p99", "wait.max"].map(|key| Metric::new(key, "/wait_ms", Unit::MILLIS));
            [waits.into(), Metric::numbers(&[("losses", "/losses"), ("missing", "/missing")])].concat()
        }
    }

    fn parse(text: &str) -> Threshold {
        Threshold::parse::<TestResults>(text).unwrap()
    }

    #[test]
    fn metrics_are_compared_in_their_unit() {
        for (text, holds) in [
            ("wait.p99 > 150ms", true),
            ("wait.p99>0.151s", false),
            ("wait.p99 >= 151ms", true),
            ("wait.p99 <= 151ms", true),
            ("wait.p99 < 151000us", false),
            ("losses < 3", true),
            ("losses > 2.5", false),
            ("losses > 1k", false),
        ] {
            assert_eq!(parse(text).holds(&RESULTS), Some(holds), "{text}");
        }
    }

    #[test]
    fn exceeded_threshold_is_reported_and_a_missing_metric_counts_as_exceeded() {
        assert_eq!(parse("wait.p99 > 1ms").describe(&RESULTS), "wait.p99 is 151 ms");
        assert_eq!(parse("losses > 1").describe(&RESULTS), "losses is 2.50");
        for (thresholds, exit) in [
            (["losses > 3", "wait.p99 > 1s"], Exit::Success),
            (["losses > 3", "losses < 3"], Exit::ThresholdViolated),
            (["losses > 3", "missing > 3"], Exit::ThresholdViolated),
        ] {
            let thresholds = Thresholds { fail_if: thresholds.map(parse).into(), results_type: PhantomData };
            assert_eq!(thresholds.check(Status::Complete, &RESULTS), exit, "{thresholds:?}");
        }
    }

    #[test]
    fn invalid_thresholds_are_rejected() {
        for (text, expected) in [
            ("wait.p99", "METRIC > BOUND"),
            ("wait.p98 > 5ms", "the metrics are losses, missing; wait with .p99, .max"),
            ("> 5ms", "unknown metric"),
            ("wait.p99 > 5 parsecs", "wait.p99: \"5 parsecs\" has an unknown unit"),
            ("wait.p99 >", "not a duration"),
            ("losses > few", "expected a number"),
            ("losses => 5", "unknown metric"),
            ("losses =< 5", "unknown metric"),
        ] {
            let error = Threshold::parse::<TestResults>(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
