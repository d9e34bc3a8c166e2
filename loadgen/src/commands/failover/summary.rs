//! Output of `failover` as text: a line for each round, and the summary.

use super::args::FailoverArgs;
use super::results::{ClientErrors, FailoverResults, RoundResults};
use crate::arguments::server_list::format_addresses;
use crate::results::failover::conclusion;
use crate::results::metric::has_enough_samples;
use crate::results::phases::PHASE_NAMES;
use crate::results::spread::Quantiles;
use crate::results::summary::{footer, wrap};
use crate::results::threshold::to_json;
use crate::units::{count, duration, duration_ms};
use std::fmt::Write as _;

const PERCENTILES: [&str; 4] = ["p50", "p90", "p99", "max"];

pub fn round_line(number: u32, rounds: u32, round: &RoundResults) -> String {
    let role = if round.led { "leader" } else { "follower" };
    let worst = |gaps: &[f64]| duration_ms(gaps.iter().copied().fold(0.0, f64::max));
    let until = if round.write_gap_open { ", until the round ended" } else { "" };
    let gap = format!("write downtime {}{until}", duration_ms(round.write_gap_ms));
    let recovery = round
        .back_ms
        .map_or("server not recovered".into(), |recovery| format!("server recovered after {}", duration_ms(recovery)));
    format!(
        "round {number:>3}/{rounds}  {} ({role}): {gap}; clients of surviving servers: max {}, {}; clients of the \
         failed server: max {}; {recovery}",
        round.server,
        worst(&round.survivor_gap_ms),
        format_losses(&round.survivors),
        worst(&round.displaced_gap_ms),
    )
}

fn format_losses(client_errors: &ClientErrors) -> String {
    match client_errors.connections_lost {
        0 => "no connection lost".into(),
        1 => "1 connection lost".into(),
        n => format!("{n} connections lost"),
    }
}

fn title(args: &FailoverArgs) -> String {
    let (fault, target) = (args.faults.kind().noun(), args.faults.target.noun());
    let servers = format_addresses(&args.servers);
    let clients = args.clients * args.servers.len();
    let (writes, reads) = (count(args.write_rate), count(args.read_rate));
    let timeout = duration(args.timeouts.session_timeout.as_secs_f64() * 1e9);
    format!(
        "{fault}, aimed at {target} of {servers}; {clients} clients, {writes} writes and {reads} reads per second offered; session timeout {timeout}"
    )
}

pub fn summary(args: &FailoverArgs, results: &FailoverResults) -> String {
    let conclusion = to_json(results).map(|result| conclusion(args.faults.kind().name(), &[&result]));
    let mut text = wrap(&conclusion.unwrap_or_default(), "", "");
    text.extend(results.durability_warning.iter().map(|warning| wrap(warning, "NOTE: ", "")));
    text += &format!("\n{}\n\n", title(args));
    push_gaps(&mut text, results);
    text.push('\n');
    push_latencies(&mut text, results);
    text.push('\n');
    push_client_errors(&mut text, "clients of surviving servers", &results.survivors);
    push_client_errors(&mut text, "clients of the failed server", &results.displaced);
    if results.lost_between > 0 {
        let _ = writeln!(text, "between rounds: {} connections lost", count(results.lost_between as f64));
    }
    push_verification(&mut text, results);
    let late = duration_ms(results.late_ms);
    let _ = writeln!(text, "loadgen issued operations at most {late} late; it used {:.2} cores", results.loadgen_cores);
    text + &footer(results.status, &results.failures)
}

fn push_row(text: &mut String, name: &str, cells: [String; 5]) {
    let _ = writeln!(text, "{name:<38}{}", cells.map(|cell| format!("{cell:>10}")).concat());
}

fn push_gaps(text: &mut String, results: &FailoverResults) {
    push_row(text, "", ["samples", "p50", "p90", "p99", "max"].map(str::to_owned));
    if results.write_gap_ms.count > 0 {
        push_row(text, "write downtime, around the fault", quantile_cells(&results.write_gap_ms));
        push_phases(text, results);
    }
    for (name, gaps) in [
        ("  before the fault", &results.steady_gap_ms),
        ("  while the server rejoined", &results.return_gap_ms),
        ("a client of a surviving server", &results.survivor_gap_ms),
        ("a client of the failed server", &results.displaced_gap_ms),
        ("server recovery time", &results.back_ms),
    ] {
        if gaps.count > 0 {
            push_row(text, name, quantile_cells(gaps));
        }
    }
}

/// Appends the phases of the write downtime; `-` stands for a phase that no server reports.
fn push_phases(text: &mut String, results: &FailoverResults) {
    if results.phases_ms.get("elect").is_none() {
        if results.rounds.iter().any(|round| round.led) {
            text.push_str("  (no phases: there was no election, or the servers do not allow mntr)\n");
        }
        return;
    }
    for ((key, name), quantiles) in PHASE_NAMES.iter().zip(&results.phases_ms.0) {
        let cells = quantiles.as_ref().map_or_else(|| [const { "-" }; 5].map(str::to_owned), quantile_cells);
        let indent = if *key == "whole" { "  " } else { "    " };
        push_row(text, &format!("{indent}{name}"), cells);
    }
}

fn quantile_cells(gaps: &Quantiles) -> [String; 5] {
    let cell = |name, ms| if has_enough_samples(name, gaps.count as f64) { duration_ms(ms) } else { "-".into() };
    [
        count(gaps.count as f64),
        cell("p50", gaps.p50),
        cell("p90", gaps.p90),
        cell("p99", gaps.p99),
        cell("max", gaps.max),
    ]
}

fn push_latencies(text: &mut String, results: &FailoverResults) {
    push_row(text, "latency from the scheduled time", ["", "p50", "p90", "p99", "max"].map(str::to_owned));
    for (name, series) in [
        ("writes before the fault", "steady_writes"),
        ("reads before the fault", "steady_reads"),
        ("writes near fault, surviving servers", "survivor_writes"),
        ("reads near fault, surviving servers", "survivor_reads"),
        ("writes near fault, failed server", "displaced_writes"),
        ("reads near fault, failed server", "displaced_reads"),
    ] {
        if let Some(times) = results.latency_us[series].percentiles() {
            let samples = results.latency_us[series].0.len() as f64;
            let [p50, p90, p99, max] = PERCENTILES
                .map(|name| if has_enough_samples(name, samples) { times.cells([name]).concat() } else { "-".into() });
            push_row(text, name, [String::new(), p50, p90, p99, max]);
        }
    }
    if results.survivors.plus(&results.displaced).unknown_writes > 0 {
        text.push_str("(operations with a response only; those in flight on a lost connection have no latency)\n");
    }
}

fn push_client_errors(text: &mut String, group: &str, errors: &ClientErrors) {
    let [lost, unknown, reads] =
        [errors.connections_lost, errors.unknown_writes, errors.unanswered_reads].map(|n| count(n as f64));
    let _ = write!(
        text,
        "{group}: {lost} connections lost, {unknown} writes with unknown outcome, {reads} reads without a response"
    );
    if errors.sessions_expired > 0 {
        let _ = write!(text, ", {} sessions expired", count(errors.sessions_expired as f64));
    }
    for (error, n) in &errors.errors {
        let _ = write!(text, ", {} x {error}", count(*n as f64));
    }
    text.push('\n');
}

fn push_verification(text: &mut String, results: &FailoverResults) {
    let Some(verification) = &results.verification else {
        text.push_str("writes were not verified\n");
        return;
    };
    let lost = if verification.lost == 0 {
        "none is missing".into()
    } else {
        format!("{} ARE MISSING", count(verification.lost as f64))
    };
    let [writes, unknown, applied] =
        [verification.acknowledged, verification.unknown, verification.unknown_applied].map(|n| count(n as f64));
    let _ =
        write!(text, "{writes} acknowledged writes, read back from each of {} servers: {lost}", verification.servers);
    if verification.unknown > 0 {
        let _ = write!(text, "; {applied} of {unknown} writes with unknown outcome were applied");
    }
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::failover::accumulator::Accumulator;
    use crate::results::threshold::Threshold;

    #[test]
    fn thresholds_apply_to_gap_percentiles_and_error_counts() {
        let mut results = Accumulator::default().conclude(Vec::new(), false, None, 0.0);
        results.write_gap_ms = Quantiles::of([10.0, 20.0, 151.0]);
        results.displaced.connections_lost = 2;
        let holds = |text: &str| Threshold::parse::<FailoverResults>(text).unwrap().holds(&results);
        assert_eq!(holds("write-gap.p99 > 150ms"), Some(true));
        assert_eq!(holds("write-gap.max > 151ms"), Some(false), "the bound itself is allowed");
        assert_eq!(holds("write-gap.p50 > 0.03s"), Some(false));
        assert_eq!(holds("survivor-losses > 0"), Some(false));
        assert_eq!(holds("losses > 1"), Some(true));
        assert_eq!(holds("back.p99 > 1s"), None, "no server recovered");
        assert_eq!(holds("first-commit.p99 > 1s"), None, "no server reports the phase");
        results.phases_ms.0[5] = Some(Quantiles::of([2.0]));
        let threshold = Threshold::parse::<FailoverResults>("first-commit.max > 1s").unwrap();
        assert_eq!(threshold.describe(&results), "first-commit.max is 2.00 ms");
    }
}
