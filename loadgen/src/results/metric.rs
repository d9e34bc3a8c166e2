//! A metric: a named quantity in the JSON result of a command. Thresholds, comparisons and reports all read results
//! this way, so they agree with each other and with the documents.

use crate::units::{count, duration};
use serde_json::Value;
use std::sync::LazyLock;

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

/// Units of metrics, and how their values are written.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Unit {
    /// Time, in units of this many nanoseconds.
    Time(f64),
    Rate,
    Bytes,
    Count,
    /// A number without a unit. Unlike a count, it is rounded.
    Plain,
    /// Fraction from 0 to 1, shown as a percentage.
    Share,
}

impl Unit {
    pub const NANOS: Unit = Unit::Time(1.0);
    pub const MICROS: Unit = Unit::Time(1e3);
    pub const MILLIS: Unit = Unit::Time(1e6);
    pub const SECONDS: Unit = Unit::Time(1e9);

    /// Formats a value with three significant digits: the noise is far larger than the fourth. Integer counts are
    /// exact.
    pub fn show(self, value: f64) -> String {
        match self {
            Unit::Time(ns) => duration(value * ns),
            Unit::Rate => format!("{}/s", three_digits(value)),
            Unit::Count if value.fract() == 0.0 => count(value),
            Unit::Count | Unit::Plain => three_digits(value),
            Unit::Bytes | Unit::Share => self.show_compact(value),
        }
    }

    /// Formats a value for an axis, with no more digits than needed.
    pub fn show_compact(self, value: f64) -> String {
        let scaled = |value: f64, scales: &[(f64, &str)]| {
            // The tolerance keeps a rounding error from selecting the smaller unit.
            let fits = scales.iter().rev().find(|(scale, _)| value.abs() >= scale * 0.9999);
            let (scale, unit) = fits.or(scales.first()).copied().unwrap_or((1.0, ""));
            format!("{} {unit}", three_digits(value / scale)).trim_end().to_owned()
        };
        match self {
            _ if value == 0.0 => "0".into(),
            Unit::Time(ns) => scaled(value * ns, &[(1.0, "ns"), (1e3, "µs"), (1e6, "ms"), (1e9, "s")]),
            Unit::Bytes => {
                scaled(value, &[(1.0, "B"), (1024.0, "KiB"), (1_048_576.0, "MiB"), (1_073_741_824.0, "GiB")])
            }
            Unit::Share => format!("{} %", three_digits(value * 100.0)),
            Unit::Rate | Unit::Count | Unit::Plain => scaled(value, &[(1.0, ""), (1e3, "k"), (1e6, "M"), (1e9, "G")]),
        }
    }
}

/// Formats three significant digits, but at most four decimals, without trailing zeros after the point.
fn three_digits(value: f64) -> String {
    // Scientific notation does the rounding. Its output always parses.
    let rounded: f64 = format!("{value:.2e}").parse().unwrap_or(value);
    if rounded.abs() < 100.0 { format!("{}", (rounded * 1e4).round() / 1e4) } else { count(rounded) }
}

/// Returns the numbers at a path. It is a JSON pointer with two more kinds of step: `*` continues at every item or
/// field, and `FIELD=VALUE` or `FIELD!=VALUE` continues only if that holds.
pub fn select(result: &Value, path: &str) -> Vec<f64> {
    let mut matches = vec![result];
    for step in path.split('/').skip(1) {
        matches = matches.into_iter().flat_map(|value| apply_path_step(value, step)).collect();
    }
    matches.into_iter().filter_map(Value::as_f64).collect()
}

fn apply_path_step<'v>(value: &'v Value, step: &str) -> Vec<&'v Value> {
    match (value, step.split_once('=')) {
        (_, Some((field, wanted))) => {
            let is_equal = value[field.trim_end_matches('!')].to_string().trim_matches('"') == wanted;
            let is_negated = field.ends_with('!');
            let holds = is_equal != is_negated;
            if holds { vec![value] } else { Vec::new() }
        }
        (Value::Array(items), _) if step == "*" => items.iter().collect(),
        (Value::Object(fields), _) if step == "*" => fields.values().collect(),
        _ => value.pointer(&format!("/{step}")).into_iter().collect(),
    }
}

fn metric(key: &str, label: &str, path: &str, unit: Unit) -> Metric {
    Metric::new(key, path, unit).labelled(label)
}

/// Defines the median of a time over the rounds of a failover. `field` holds its quantiles, and `rounds_path` leads to
/// the individual values.
fn of_rounds(key: &str, label: &str, field: &str, rounds_path: &'static str) -> Metric {
    Metric { summary: Summary::OfRounds(rounds_path), ..metric(key, label, &format!("/{field}/p50"), Unit::MILLIS) }
}

static RUN: LazyLock<Vec<Metric>> = LazyLock::new(|| {
    vec![
        metric("rate", "throughput", "/rate", Unit::Rate).headline(),
        metric("offered_rate", "offered rate", "/offered_rate", Unit::Rate).descriptive(),
        metric("p50_us", "p50 latency", "/all/latency_us/p50", Unit::MICROS).headline(),
        metric("p99_us", "p99 latency", "/all/latency_us/p99", Unit::MICROS).headline(),
        metric("p99_9_us", "p99.9 latency", "/all/latency_us/p99_9", Unit::MICROS),
        metric("max_us", "max latency", "/all/latency_us/max", Unit::MICROS).worst().descriptive(),
        metric("cpu_us_per_op", "server CPU per operation", "/server/cpu_us_per_op", Unit::MICROS).headline(),
        metric("rss_bytes", "server memory", "/server/rss_bytes_after", Unit::Bytes).headline(),
        metric("rss_bytes_per_node", "memory per znode", "/fill/rss_bytes_per_node", Unit::Bytes).headline(),
        metric("writes_per_fsync", "writes per fsync", "/fsync/writes_per_fsync", Unit::Plain).descriptive(),
        metric("fsyncs_per_second", "fsyncs per server", "/fsync/per_second", Unit::Rate).descriptive(),
        metric("fsync_p99_us", "fsync p99", "/fsync/p99_us", Unit::MICROS).descriptive(),
    ]
});

static FAILOVER: LazyLock<Vec<Metric>> = LazyLock::new(|| {
    let survivors = "/rounds/*/survivor_gap_ms/*";
    let displaced = "/rounds/*/displaced_gap_ms/*";
    let unknown = "/survivors/unknown_writes /displaced/unknown_writes";
    vec![
        of_rounds("write_gap_p50_ms", "write downtime p50", "write_gap_ms", "/rounds/*/write_gap_ms").headline(),
        metric("write_gap_max_ms", "write downtime max", "/write_gap_ms/max", Unit::MILLIS).worst(),
        of_rounds("survivor_gap_p50_ms", "downtime at surviving servers, p50", "survivor_gap_ms", survivors).headline(),
        of_rounds("displaced_gap_p50_ms", "downtime at the failed server, p50", "displaced_gap_ms", displaced)
            .headline(),
        of_rounds("back_p50_ms", "server recovery time, p50", "back_ms", "/rounds/*/back_ms"),
        metric(
            "survivor_losses",
            "max connections lost at surviving servers",
            "/survivors/connections_lost",
            Unit::Count,
        )
        .worst(),
        metric("lost_writes", "max acknowledged writes lost", "/verification/lost", Unit::Count).worst(),
        metric(
            "displaced_losses",
            "max connections lost at the failed server",
            "/displaced/connections_lost",
            Unit::Count,
        )
        .worst()
        .descriptive(),
        Metric::sum("unknown_writes", unknown).labelled("writes with unknown outcome").descriptive(),
        of_rounds("steady_gap_p50_ms", "write gap before the fault", "steady_gap_ms", "/rounds/*/steady_gap_ms")
            .descriptive(),
        of_rounds("return_gap_p50_ms", "write gap during the rejoin", "return_gap_ms", "/rounds/*/return_gap_ms")
            .descriptive(),
        metric("rounds", "rounds", "/write_gap_ms/count", Unit::Count).descriptive(),
    ]
});

static WATCH: LazyLock<Vec<Metric>> = LazyLock::new(|| {
    vec![
        metric("events_per_second", "event rate", "/events_per_second", Unit::Rate).headline(),
        metric("event_p50_us", "watch event latency, p50", "/from_sending_us/p50", Unit::MICROS).headline(),
        metric("last_event_p50_us", "last event of a round, p50", "/last_event_us/p50", Unit::MICROS),
        metric("last_event_p99_us", "last event of a round, p99", "/last_event_us/p99", Unit::MICROS).headline(),
        metric("cpu_us_per_event", "server CPU per event", "/server_cpu_us_per_event", Unit::MICROS).headline(),
    ]
});

static SESSIONS: LazyLock<Vec<Metric>> = LazyLock::new(|| {
    vec![
        metric("opened_per_second", "rate of new sessions", "/opened_per_second", Unit::Rate).headline(),
        metric("rss_bytes_per_session", "server memory per session", "/rss_bytes_per_session", Unit::Bytes).headline(),
        metric("ping_p99_us", "ping, p99", "/ping_us/p99", Unit::MICROS).headline(),
        metric("all_back_ms", "time until all sessions reconnect", "/all_back_ms", Unit::MILLIS).headline(),
        metric("back_p50_us", "session reconnect time, p50", "/back_us/p50", Unit::MICROS),
        metric("back_max_us", "session reconnect time, max", "/back_us/max", Unit::MICROS).worst(),
        metric("sessions_expired", "max sessions expired", "/sessions_expired", Unit::Count).worst(),
    ]
});

/// `verify` fails if a guarantee is violated, so these are all that is left to compare.
static VERIFY: LazyLock<Vec<Metric>> = LazyLock::new(|| {
    vec![
        metric("unknown", "operations with unknown outcome", "/unknown", Unit::Count).headline(),
        metric("connections_lost", "connections lost", "/connections_lost", Unit::Count).headline(),
    ]
});

/// A workload of `neighbours` has one load, and so one row.
static NEIGHBOURS: LazyLock<Vec<Metric>> = LazyLock::new(|| {
    let of_row = |key, label, path: &str, unit| metric(key, label, &format!("/rows/0/{path}"), unit);
    vec![
        of_row("elections", "max elections", "elections", Unit::Count).worst(),
        of_row("connections_lost", "max lost connections", "connections_lost", Unit::Count).worst(),
        of_row("read_p50_us", "read p50", "read_us/p50", Unit::MICROS).headline(),
        of_row("read_p99_us", "read p99", "read_us/p99", Unit::MICROS).headline(),
        of_row("read_max_us", "read max", "read_us/max", Unit::MICROS).worst(),
        of_row("write_p50_us", "write p50", "write_us/p50", Unit::MICROS).headline(),
        of_row("write_p99_us", "write p99", "write_us/p99", Unit::MICROS).headline(),
        of_row("write_max_us", "write max", "write_us/max", Unit::MICROS).worst(),
        of_row("heavy_per_second", "heavy requests", "heavy/per_second", Unit::Rate),
        of_row("slowest_per_second", "slowest heavy client", "heavy/slowest_client_per_second", Unit::Rate),
        of_row("gone_ms", "max time until znodes are deleted", "gone_ms", Unit::MILLIS).worst(),
    ]
});

/// Returns the metrics of a command. A command without a list gets those of `run`.
pub fn of_command(command: &str) -> &'static [Metric] {
    match command {
        "failover" => &FAILOVER,
        "watch" => &WATCH,
        "sessions" => &SESSIONS,
        "verify" => &VERIFY,
        "neighbours" => &NEIGHBOURS,
        _ => &RUN,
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

    #[test]
    fn axis_labels_have_no_superfluous_digits() {
        let time = [500.0, 1e3, 2.5e6, 1e7, 1e9, 1.2e11].map(|ns| Unit::NANOS.show_compact(ns));
        assert_eq!(time, ["500 ns", "1 µs", "2.5 ms", "10 ms", "1 s", "120 s"]);
        assert_eq!(
            [0.0, 20.0, 2_500.0, 1e4, 3e6].map(|n| Unit::Rate.show_compact(n)),
            ["0", "20", "2.5 k", "10 k", "3 M"]
        );
        assert_eq!(Unit::Bytes.show_compact(1_572_864.0), "1.5 MiB");
        assert_eq!([0.999, 0.5, 1.0].map(|share| Unit::Share.show_compact(share)), ["99.9 %", "50 %", "100 %"]);
    }

    #[test]
    fn values_have_three_significant_digits_and_counts_are_exact() {
        assert_eq!([368_967.0, 999.6, 0.25].map(|rate| Unit::Rate.show(rate)), ["369,000/s", "1,000/s", "0.25/s"]);
        assert_eq!((Unit::MICROS.show(677.375), Unit::MILLIS.show(1_500.0)), ("677 µs".into(), "1.50 s".into()));
        assert_eq!((Unit::Plain.show(2_171.0), Unit::Count.show(2_171.0)), ("2,170".into(), "2,171".into()));
        assert_eq!(Unit::Bytes.show(129_400_000.0), "123 MiB");
    }

    #[test]
    fn paths_select_fields_items_and_matching_objects() {
        let result =
            json!({"cuts": [{"led": true, "way": "a", "ms": 5}, {"led": false, "way": "b", "ms": 7}, {"ms": null}]});
        for (path, values) in [
            ("/cuts/*/ms", &[5.0, 7.0][..]),
            ("/cuts/1/ms", &[7.0]),
            ("/cuts/0/*", &[5.0]),
            ("/cuts/*/led=true/ms", &[5.0]),
            ("/cuts/*/way=b/ms", &[7.0]),
            ("/cuts/*/ms!=5/ms", &[7.0]),
            ("/missing/*/ms", &[]),
        ] {
            assert_eq!(select(&result, path), values, "{path}");
        }
    }

    #[test]
    fn metrics_named_max_are_summarized_as_maximum() {
        for command in ["run", "failover", "watch", "sessions", "verify", "neighbours"] {
            for metric in of_command(command) {
                let is_named_max = metric.key.contains("max") || metric.label.contains("max");
                assert_eq!(metric.summary == Summary::Maximum, is_named_max, "{command}: {}", metric.key);
            }
        }
    }
}
