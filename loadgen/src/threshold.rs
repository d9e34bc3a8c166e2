//! Thresholds such as `--fail-if 'get.p99 > 5ms'`. Each command defines its own metrics.

use crate::results::Status;
use crate::run::Exit;
use crate::units::{count, duration, parse_count, parse_duration};
use clap::Args;
use serde::Serialize;
use std::fmt;
use std::marker::PhantomData;

/// Named metrics in the results of a command.
pub trait Metrics: Clone + fmt::Debug + 'static {
    /// Names of all metrics, for messages.
    const NAMES: &str;
    /// Metrics without percentiles: numbers, and times.
    const NUMBERS: &[&str];
    const TIMES: &[&str] = &[];
    /// Names of the percentiles, which follow the name of a metric, as in `back.p99`.
    const PERCENTILES: &[&str] = &["mean", "p50", "p90", "p99", "p99.9", "p99.99", "max"];

    /// Returns true if the metric with this name has percentiles. The name is empty for the total (`p99`).
    fn is_timed(name: &str) -> bool;

    /// Returns a metric, times in nanoseconds; `None` if it was not measured.
    fn metric(&self, name: &str, percentile: &str) -> Option<f64>;
}

/// Unit of a metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Unit {
    Time,
    Number,
}

impl Unit {
    fn parse(self, text: &str) -> Result<f64, String> {
        match self {
            Unit::Time => Ok(parse_duration(text)?.as_secs_f64() * 1e9),
            Unit::Number => match parse_count(text) {
                Ok(n) => Ok(n as f64),
                Err(_) => text.parse().map_err(|_| format!("expected a number, not {text:?}")),
            },
        }
    }

    fn tell(self, value: f64) -> String {
        match self {
            Unit::Time => duration(value),
            Unit::Number if value.fract() == 0.0 => count(value),
            Unit::Number => format!("{value:.2}"),
        }
    }
}

type Comparison = fn(&f64, &f64) -> bool;

/// Comparison signs. A sign that begins with another one comes before it.
const COMPARISONS: [(&str, Comparison); 4] = [(">=", f64::ge), ("<=", f64::le), (">", f64::gt), ("<", f64::lt)];

/// Condition on a metric. In a document it keeps its original text.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct Threshold {
    text: String,
    /// Name of the metric, and of its percentile if it has some.
    #[serde(skip)]
    name: (String, String),
    #[serde(skip)]
    comparison: Comparison,
    #[serde(skip)]
    bound: f64,
    #[serde(skip)]
    unit: Unit,
}

impl Threshold {
    /// Reads a condition on a metric of `F`.
    pub fn parse<F: Metrics>(text: &str) -> Result<Threshold, String> {
        let text = text.trim();
        let at = text.find(['<', '>']).ok_or("expected METRIC > BOUND or METRIC < BOUND, such as 'p99 > 5ms'")?;
        let (name, rest) = (text[..at].trim(), &text[at..]);
        let (what, percentile, unit) =
            find::<F>(name).ok_or_else(|| format!("unknown metric {name:?}; the metrics are {}", F::NAMES))?;
        let found = COMPARISONS.into_iter().find_map(|(sign, comparison)| Some((comparison, rest.strip_prefix(sign)?)));
        let (comparison, bound) = found.ok_or("expected >, <, >= or <=")?;
        let bound = unit.parse(bound.trim()).map_err(|why| format!("{name}: {why}"))?;
        Ok(Threshold { text: text.to_owned(), name: (what.into(), percentile.into()), comparison, bound, unit })
    }

    /// Returns true if the condition holds; `None` if the results lack the metric.
    pub fn holds(&self, found: &impl Metrics) -> Option<bool> {
        found.metric(&self.name.0, &self.name.1).map(|value| (self.comparison)(&value, &self.bound))
    }

    /// Returns the value of the metric in words.
    pub fn describe(&self, found: &impl Metrics) -> String {
        let (what, percentile) = (&self.name.0, &self.name.1);
        let dot = if what.is_empty() || percentile.is_empty() { "" } else { "." };
        let name = format!("{what}{dot}{percentile}");
        match found.metric(what, percentile) {
            Some(value) => format!("{name} is {}", self.unit.tell(value)),
            None => format!("{name} was not measured"),
        }
    }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Splits the name of a metric; `None` if the command has no such metric.
fn find<F: Metrics>(name: &str) -> Option<(&str, &str, Unit)> {
    if F::NUMBERS.contains(&name) {
        return Some((name, "", Unit::Number));
    }
    if F::TIMES.contains(&name) {
        return Some((name, "", Unit::Time));
    }
    let whole = F::PERCENTILES.contains(&name).then_some(("", name));
    let (what, percentile) = whole.or_else(|| name.split_once('.'))?;
    (F::PERCENTILES.contains(&percentile) && F::is_timed(what)).then_some((what, percentile, Unit::Time))
}

/// Flags for thresholds.
#[derive(Clone, Debug, Args, Serialize)]
#[serde(bound = "")]
pub struct Limits<F: Metrics> {
    /// Exit with status 4 if this condition on a metric is true (>, <, >= or <=); may be given several times.
    #[arg(long, value_name = "METRIC > BOUND", value_parser = Threshold::parse::<F>)]
    pub fail_if: Vec<Threshold>,
    #[arg(skip)]
    #[serde(skip)]
    of: PhantomData<F>,
}

impl<F: Metrics> Limits<F> {
    /// Returns the exit status for the status of a measurement, and reports all thresholds that were passed. A threshold whose
    /// metric is missing counts as passed: a check must not succeed without checking anything.
    pub fn check(&self, status: Status, found: &F) -> Exit {
        let passed = self.fail_if.iter().filter(|threshold| threshold.holds(found).unwrap_or(true));
        let told = passed.inspect(|limit| eprintln!("loadgen: threshold violated: {limit}: {}", limit.describe(found)));
        Exit::of(status, told.count() > 0)
    }

    /// Returns true if there is a threshold for the metric. Values below it are then accepted.
    pub fn has(&self, metric: &str) -> bool {
        self.fail_if.iter().any(|threshold| threshold.name.0 == metric)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results with a time, a number, and a number that is missing.
    #[derive(Clone, Debug)]
    struct Found;

    impl Metrics for Found {
        const NAMES: &str = "wait.p99, losses and missing";
        const NUMBERS: &[&str] = &["losses", "missing"];

        fn is_timed(name: &str) -> bool {
            name == "wait"
        }

        fn metric(&self, name: &str, percentile: &str) -> Option<f64> {
            match (name, percentile) {
                ("wait", "p99") => Some(151e6),
                ("losses", _) => Some(2.5),
                _ => None,
            }
        }
    }

    fn parse(text: &str) -> Threshold {
        Threshold::parse::<Found>(text).unwrap()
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
            assert_eq!(parse(text).holds(&Found), Some(holds), "{text}");
        }
    }

    #[test]
    fn exceeded_threshold_is_reported_and_a_missing_metric_counts_as_exceeded() {
        assert_eq!(parse("wait.p99 > 1ms").describe(&Found), "wait.p99 is 151 ms");
        assert_eq!(parse("losses > 1").describe(&Found), "losses is 2.50");
        for (limits, exit) in [
            (["losses > 3", "wait.p99 > 1s"], Exit::Fine),
            (["losses > 3", "losses < 3"], Exit::PastThreshold),
            (["losses > 3", "missing > 3"], Exit::PastThreshold),
        ] {
            let limits = Limits { fail_if: limits.map(parse).into(), of: PhantomData };
            assert_eq!(limits.check(Status::Complete, &Found), exit, "{limits:?}");
        }
    }

    #[test]
    fn invalid_thresholds_are_rejected() {
        for (text, says) in [
            ("wait.p99", "METRIC > BOUND"),
            ("wait.p98 > 5ms", "wait.p99, losses"),
            ("> 5ms", "unknown metric"),
            ("wait.p99 > 5 parsecs", "wait.p99: unknown unit"),
            ("wait.p99 >", "not a duration"),
            ("losses > few", "expected a number"),
            ("losses => 5", "unknown metric"),
            ("losses =< 5", "unknown metric"),
        ] {
            let error = Threshold::parse::<Found>(text).unwrap_err();
            assert!(error.contains(says), "{text}: {error}");
        }
    }

    /// Checks the units of a command's metrics, and that other names are refused.
    fn names<F: Metrics>(times: &str, numbers: &str, others: &str) {
        let unit = |name: &str| find::<F>(name).map(|(_, _, unit)| unit);
        for (names, expected) in [(times, Some(Unit::Time)), (numbers, Some(Unit::Number)), (others, None)] {
            for name in names.split(' ').filter(|_| !names.is_empty()) {
                assert_eq!(unit(name), expected, "{name:?}");
            }
        }
    }

    #[test]
    fn every_metric_in_the_help_is_a_valid_threshold() {
        let run = "p50 p99.9 max get.p99 set.p99.9 ping.max";
        names::<crate::results::Measured>(run, "rate errors unsent unanswered cpu", " p98 got.p99 get.rate get");
        let sessions = "opened lost expired failed-attempts memory core";
        names::<crate::sessions::SessionsResults>(
            "ping.p99.9 back.max all-back",
            sessions,
            " back ping.p98 all-back.p99",
        );
        names::<crate::watch::WatchResults>("sent.max answered.p99.9 last.p99", "rate cpu", " last sent.p98 rate.p99");
        let probe = "uring-dsync.p99 buffered.p99.9 loopback.p50 wake.max timer.p99 server.p99.99";
        names::<crate::probe::ProbeResults>(probe, "", " uring-dsync disk.p99 wake.p98");
        let self_test = "p50 p99 p99.9 max service.p50 service.max";
        names::<crate::self_test::SelfTestResults>(self_test, "rate cpu", " mean p98 service");
        let distance = "round-trips leader-changes lost expired";
        names::<crate::distance::DistanceResults>(
            "writes.p99 reads.max without-leader without-follower back",
            distance,
            " writes back.p50",
        );
        let failover = "write-gap.p50 detect.p90 elect.max survivor-gap.p99 back.max";
        let counts = "survivor-losses survivor-unknown losses unknown expired errors";
        names::<crate::failover::FailoverResults>(failover, counts, " write-gap write-gap.p98 gap.p99 losses.p99");
    }
}
