//! The metrics that comparisons and reports show for each command.

use super::{Metric, Summary, Unit};
use std::sync::LazyLock;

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
