//! The text summary of `distance`.

use super::args::DistanceArgs;
use super::results::{DistanceResults, Partition, Ratio, Role, System};
use crate::measurement::error_codes::format_errors;
use crate::results::spread::Spread;
use crate::results::summary::footer;
use crate::units::{count, duration_ms, exact};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Formats the median, and the range if the runs differ.
fn format_median(spread: Option<Spread>, format_value: impl Fn(f64) -> String) -> String {
    match spread {
        None => "-".into(),
        Some(Spread { median, min, max, .. }) if min == max => format_value(median),
        Some(Spread { median, min, max, .. }) => {
            format!("{} ({} to {})", format_value(median), format_value(min), format_value(max))
        }
    }
}

pub fn summary(args: &DistanceArgs, results: &DistanceResults) -> String {
    let rtt = args.rtt.describe();
    let jitter = &args.jitter.text;
    let loss = exact(args.loss * 100.0);
    let rate = exact(args.rate);
    let mut text = format!(
        "round-trip times: {rtt}; jitter {jitter}, {loss}% packet loss; {rate} writes and reads per second offered \
         in each region"
    );
    if args.repetitions > 1 {
        let _ = write!(text, "; median of {} runs (range)", count(f64::from(args.repetitions)));
    }
    text.push('\n');
    for system in results.systems.iter().filter(|system| !system.runs.is_empty()) {
        // The date of the build follows the version.
        let version = system.version.split(',').next().unwrap_or_default();
        let _ = writeln!(text, "\n{} ({version})", system.name);
        push_table(&mut text, system);
        for role in [Role::Leader, Role::Follower] {
            push_partitions(&mut text, system, role);
        }
        let mut codes = BTreeMap::new();
        for (code, occurrences) in system.runs.iter().flat_map(|run| &run.errors) {
            *codes.entry(code.clone()).or_default() += occurrences;
        }
        let _ = writeln!(text, "  {}", format_errors(&codes));
    }
    push_ratios(&mut text, results);
    text.push('\n');
    text + &footer(results.status, &results.failures)
}

fn push_table(text: &mut String, system: &System) {
    let heading = ["", "RTT to leader", "writes p50", "p99", "round trips", "reads p50", "p99"].map(str::to_owned);
    let mut rows = vec![heading];
    for region in &system.regions {
        let leader_suffix = match region.runs_as_leader {
            0 => String::new(),
            led if led == system.runs.len() => ", leader".into(),
            led => format!(", leader in {led} of {} runs", system.runs.len()),
        };
        let quorum = if region.runs_as_leader > 0 { " (quorum)" } else { "" };
        rows.push([
            format!("{}{leader_suffix}", region.region),
            format_median(region.round_trip_ms, duration_ms) + quorum,
            format_median(region.writes_p50_ms, duration_ms),
            format_median(region.writes_p99_ms, duration_ms),
            format_median(region.write_round_trips, |ratio| format!("{ratio:.2}")),
            format_median(region.reads_p50_ms, duration_ms),
            format_median(region.reads_p99_ms, duration_ms),
        ]);
    }
    for row in &rows {
        for (column, cell) in row.iter().enumerate() {
            let width = rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default();
            let _ = if column == 0 { write!(text, "  {cell:<width$}") } else { write!(text, "  {cell:>width$}") };
        }
        text.push('\n');
    }
    let changes: i64 = system.runs.iter().map(|run| run.leader_changes).sum();
    if changes > 0 {
        let _ = writeln!(text, "  {changes} leader changes without a network partition");
    }
}

fn push_partitions(text: &mut String, system: &System, role: Role) {
    let partitions = system.partitions(role);
    if partitions.is_empty() {
        return;
    }
    let spread_of = |metric: fn(&Partition) -> f64| Spread::of(partitions.iter().map(|partition| metric(partition)));
    let sum = |metric: fn(&Partition) -> usize| {
        count(partitions.iter().map(|partition| metric(partition)).sum::<usize>() as f64)
    };
    let _ = writeln!(
        text,
        "  {} partitioned for {}: write downtime in other regions {}; its own clients could read for {}, lost {} \
         connections, {} sessions expired; recovery time {}",
        if role == Role::Leader { "the leader's region" } else { "a follower's region" },
        format_median(spread_of(|partition| partition.duration_ms), duration_ms),
        format_median(spread_of(|partition| partition.write_downtime_ms), duration_ms),
        format_median(spread_of(|partition| partition.reads_available_ms), duration_ms),
        sum(|partition| partition.connections_lost),
        sum(|partition| partition.sessions_expired),
        format_median(spread_of(|partition| partition.recovery_ms), duration_ms),
    );
}

fn push_ratios(text: &mut String, results: &DistanceResults) {
    for other in results.systems.iter().skip(1) {
        let ratios: Vec<&Ratio> = results.ratios.iter().filter(|ratio| ratio.baseline == other.name).collect();
        let Some(first) = ratios.first() else { continue };
        let by_region: Vec<String> =
            ratios.iter().map(|ratio| format!("{} {:.2}", ratio.region, ratio.writes_p50)).collect();
        let _ = writeln!(text, "\n{} / {}, writes p50: {}", first.system, first.baseline, by_region.join(", "));
    }
}
