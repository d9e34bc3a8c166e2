//! The metrics that a comparison takes from the results of each command.

use super::workload::Workload;
use crate::noise::Volatility;
use crate::units::{bytes, count, duration};
use serde_json::Value;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    PerSecond,
    /// Per second, for a label that does not say so.
    Throughput,
    Micros,
    Millis,
    Bytes,
    Count,
    Ratio,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Metric {
    /// Name in JSON.
    pub key: &'static str,
    /// Name in tables and sentences.
    pub label: &'static str,
    /// JSON pointer to the metric in a result.
    pointer: &'static str,
    pub unit: Unit,
    pub summary: Summary,
    /// `None` for a metric that only describes: neither more nor less of it is better.
    pub volatility: Option<Volatility>,
}

/// How one value is made of all repetitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Summary {
    Median,
    /// A median of maxima or of losses would hide the worst repetition.
    Maximum,
    /// The median of this field of all rounds of all repetitions.
    OfRounds(&'static str),
}

const fn metric(key: &'static str, label: &'static str, pointer: &'static str, unit: Unit) -> Metric {
    Metric { key, label, pointer, unit, summary: Summary::Median, volatility: Some(Volatility::Low) }
}

const fn tail(key: &'static str, label: &'static str, pointer: &'static str, unit: Unit) -> Metric {
    Metric { volatility: Some(Volatility::High), ..metric(key, label, pointer, unit) }
}

const fn worst(key: &'static str, label: &'static str, pointer: &'static str, unit: Unit) -> Metric {
    Metric { summary: Summary::Maximum, ..tail(key, label, pointer, unit) }
}

const fn descriptive(key: &'static str, label: &'static str, pointer: &'static str, unit: Unit) -> Metric {
    Metric { volatility: None, ..metric(key, label, pointer, unit) }
}

const fn of_rounds(key: &'static str, label: &'static str, pointer: &'static str, field: &'static str) -> Metric {
    Metric { summary: Summary::OfRounds(field), ..metric(key, label, pointer, Unit::Millis) }
}

const RUN: [Metric; 9] = [
    metric("rate", "achieved throughput", "/rate", Unit::Throughput),
    metric("p50_us", "p50", "/all/latency_us/p50", Unit::Micros),
    tail("p99_us", "p99", "/all/latency_us/p99", Unit::Micros),
    tail("p99_9_us", "p99.9", "/all/latency_us/p99_9", Unit::Micros),
    metric("cpu_us_per_op", "server CPU per operation", "/server/cpu_us_per_op", Unit::Micros),
    metric("rss_bytes", "server memory", "/server/rss_bytes_after", Unit::Bytes),
    descriptive("writes_per_fsync", "writes per fsync", "/fsync/writes_per_fsync", Unit::Ratio),
    descriptive("fsyncs_per_second", "fsyncs/s per server", "/fsync/per_second", Unit::PerSecond),
    descriptive("fsync_p99_us", "fsync p99", "/fsync/p99_us", Unit::Micros),
];

const FAILOVER: [Metric; 7] = [
    of_rounds("write_gap_p50_ms", "write downtime p50", "/write_gap_ms/p50", "write_gap_ms"),
    worst("write_gap_max_ms", "write downtime max", "/write_gap_ms/max", Unit::Millis),
    of_rounds("survivor_gap_p50_ms", "downtime at surviving servers, p50", "/survivor_gap_ms/p50", "survivor_gap_ms"),
    of_rounds(
        "displaced_gap_p50_ms",
        "downtime at the failed server, p50",
        "/displaced_gap_ms/p50",
        "displaced_gap_ms",
    ),
    of_rounds("back_p50_ms", "server recovery time, p50", "/back_ms/p50", "back_ms"),
    worst("survivor_losses", "max connections lost at surviving servers", "/survivors/connections_lost", Unit::Count),
    worst("lost_writes", "max acknowledged writes lost", "/verification/lost", Unit::Count),
];

const WATCH: [Metric; 5] = [
    metric("events_per_second", "events per second", "/events_per_second", Unit::PerSecond),
    metric("event_p50_us", "watch event latency, p50", "/from_sending_us/p50", Unit::Micros),
    metric("last_event_p50_us", "last event of a round, p50", "/last_event_us/p50", Unit::Micros),
    tail("last_event_p99_us", "last event of a round, p99", "/last_event_us/p99", Unit::Micros),
    metric("cpu_us_per_event", "server CPU per event", "/server_cpu_us_per_event", Unit::Micros),
];

const SESSIONS: [Metric; 7] = [
    metric("opened_per_second", "sessions opened per second", "/opened_per_second", Unit::PerSecond),
    metric("rss_bytes_per_session", "server memory per session", "/rss_bytes_per_session", Unit::Bytes),
    tail("ping_p99_us", "ping, p99", "/ping_us/p99", Unit::Micros),
    metric("all_back_ms", "time until all sessions reconnect", "/all_back_ms", Unit::Millis),
    metric("back_p50_us", "session reconnect time, p50", "/back_us/p50", Unit::Micros),
    worst("back_max_us", "session reconnect time, max", "/back_us/max", Unit::Micros),
    worst("sessions_expired", "max sessions expired", "/sessions_expired", Unit::Count),
];

/// Metrics of `verify`, which fails if a promise is broken.
const VERIFY: [Metric; 2] = [
    tail("unknown", "operations with unknown outcome", "/unknown", Unit::Count),
    tail("connections_lost", "connections lost", "/connections_lost", Unit::Count),
];

/// A workload of `neighbours` has one load, and so one row.
const NEIGHBOURS: [Metric; 11] = [
    worst("elections", "max elections", "/rows/0/elections", Unit::Count),
    worst("connections_lost", "max lost connections", "/rows/0/connections_lost", Unit::Count),
    metric("read_p50_us", "read p50", "/rows/0/read_us/p50", Unit::Micros),
    tail("read_p99_us", "read p99", "/rows/0/read_us/p99", Unit::Micros),
    worst("read_max_us", "read max", "/rows/0/read_us/max", Unit::Micros),
    metric("write_p50_us", "write p50", "/rows/0/write_us/p50", Unit::Micros),
    tail("write_p99_us", "write p99", "/rows/0/write_us/p99", Unit::Micros),
    worst("write_max_us", "write max", "/rows/0/write_us/max", Unit::Micros),
    metric("heavy_per_second", "heavy requests/s", "/rows/0/heavy/per_second", Unit::PerSecond),
    metric("slowest_per_second", "slowest heavy client/s", "/rows/0/heavy/slowest_client_per_second", Unit::PerSecond),
    worst("gone_ms", "max time until znodes are deleted", "/rows/0/gone_ms", Unit::Millis),
];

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

/// Returns the metric by which a workload's verdict is made.
pub fn primary(workload: &Workload, all_kept_up: bool) -> &'static Metric {
    let key = match workload.command {
        // The rate is given. Under overload, though, latency only tells how long the run was.
        "run" if workload.is_open_loop && all_kept_up => "p99_us",
        "neighbours" => "read_p99_us",
        _ => "",
    };
    let metrics = of_command(workload.command);
    metrics.iter().find(|metric| metric.key == key).unwrap_or(&metrics[0])
}

impl Metric {
    pub fn of(&self, result: &Value) -> Option<f64> {
        result.pointer(self.pointer)?.as_f64()
    }

    pub fn more_is_better(&self) -> bool {
        matches!(self.unit, Unit::PerSecond | Unit::Throughput)
    }

    /// Formats a value of this metric.
    pub fn show(&self, value: f64) -> String {
        match self.unit {
            Unit::PerSecond | Unit::Count => count(value),
            Unit::Throughput => count(value) + "/s",
            Unit::Micros => duration(value * 1e3),
            Unit::Millis => duration(value * 1e6),
            Unit::Bytes => bytes(value),
            Unit::Ratio if value < 99.95 => format!("{value:.1}"),
            Unit::Ratio => count(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_named_max_are_summarized_as_maximum() {
        for command in ["run", "failover", "watch", "sessions", "verify", "neighbours"] {
            for metric in of_command(command) {
                let is_called_so = metric.key.contains("max") || metric.label.contains("max");
                assert_eq!(metric.summary == Summary::Maximum, is_called_so, "{command}: {}", metric.key);
            }
        }
    }
}
