//! Summary of a measurement for people.

use crate::results::{Cost, KindResult, Measured, ServerCost, Status};
use crate::server_metrics::Fsyncs;
use crate::units::{bytes, count, duration, exact};
use std::collections::BTreeMap;
use std::fmt::Write as _;

const PERCENTILES: [&str; 6] = ["p50", "p90", "p99", "p99.9", "p99.99", "max"];

/// Returns the summary of a measurement, with `title` as its first line.
pub fn summary(title: &str, measured: &Measured) -> String {
    let mut text = format!("{title}\n\n{:<17}{:>11}{:>11}", "", "operations", "achieved/s");
    text += &cells(PERCENTILES.map(str::to_owned));
    for (name, kind) in &measured.kinds {
        push_rows(&mut text, name, kind, measured);
    }
    if measured.kinds.len() > 1 {
        push_rows(&mut text, "all", &measured.all, measured);
    }
    text.push('\n');
    if let Some(offered) = measured.offered_rate {
        let _ = writeln!(text, "offered {}/s, achieved {}/s", exact(offered), count(measured.rate));
    }
    let _ = writeln!(text, "{}", errors(&measured.all.errors));
    for failure in &measured.failures {
        let _ = writeln!(text, "FAILED: {failure}");
    }
    remarks(&mut text, measured);
    if let Some(server) = &measured.server {
        server_lines(&mut text, server);
    }
    if let Some(fsync) = &measured.fsync {
        fsync_line(&mut text, fsync);
    }
    if let Some(own) = cost(&measured.loadgen) {
        let _ = writeln!(text, "loadgen's own CPU time: {own}");
    }
    text
}

fn cells(cells: [String; 6]) -> String {
    cells.map(|cell| format!("{cell:>11}")).concat() + "\n"
}

fn push_rows(text: &mut String, name: &str, kind: &KindResult, measured: &Measured) {
    if kind.operations == 0 && kind.rate == 0.0 {
        return;
    }
    let operations = kind.operations as f64;
    let rate = if measured.seconds > 0.0 { count(kind.rate) } else { "-".into() };
    let none = || [const { "-" }; 6].map(str::to_owned);
    let _ = write!(text, "{name:<17}{:>11}{rate:>11}", count(operations));
    *text += &cells(kind.latency_us.map_or_else(none, |times| times.cells(PERCENTILES)));
    if measured.offered_rate.is_some() {
        let _ = write!(text, "{:<39}", "  from send time");
        *text += &cells(kind.service_us.map_or_else(none, |times| times.cells(PERCENTILES)));
    }
}

/// Formats the number of errors of each kind.
pub fn errors(errors: &BTreeMap<String, u64>) -> String {
    if errors.is_empty() {
        return "no errors".into();
    }
    let kinds: Vec<_> = errors.iter().map(|(kind, n)| format!("{kind}: {}", count(*n as f64))).collect();
    format!("errors: {}", kinds.join(", "))
}

fn remarks(text: &mut String, measured: &Measured) {
    *text += &ending(measured.status, &[]);
    for warning in &measured.warnings {
        let _ = writeln!(text, "WARNING: {warning}");
    }
    if measured.unsent > 0 {
        let unsent = count(measured.unsent as f64);
        let _ = writeln!(text, "{unsent} scheduled operations were never sent. The latencies are lower bounds.");
    }
    if let Some(warm_up) = measured.warm_up.as_ref().filter(|warm_up| warm_up.steady) {
        let _ = writeln!(text, "{} was steady after a warm-up of {:.1} s", warm_up.basis.name(), warm_up.seconds);
    }
    if measured.reconnections > 0 {
        let reconnections = count(measured.reconnections as f64);
        let _ = writeln!(text, "Sessions lost their connection and reconnected {reconnections} times.");
    }
    if measured.unanswered > 0 {
        let _ = writeln!(text, "{} operations were sent but received no response.", count(measured.unanswered as f64));
    }
    if let Some(saturation) = &measured.saturation {
        let _ = writeln!(text, "{}", saturation.describe());
    }
    if measured.events > 0 {
        let _ = writeln!(text, "{} watch events received", count(measured.events as f64));
    }
    if let Some(fill) = measured.fill {
        let _ = write!(text, "{} znodes created", count(fill.created as f64));
        if fill.existed > 0 {
            let _ = write!(text, ", {} already existed", count(fill.existed as f64));
        }
        if let Some(bytes) = fill.rss_bytes_per_node {
            let _ = write!(text, ", {bytes:.0} bytes of server memory each");
        }
        text.push('\n');
    }
}

fn server_lines(text: &mut String, server: &ServerCost) {
    if let Some(cost) = cost(&server.cost) {
        let _ = writeln!(text, "server CPU time: {cost}");
    }
    let growth = server.rss_bytes_after as f64 - server.rss_bytes_before as f64;
    let sign = if growth < 0.0 { "-" } else { "+" };
    let (resident, growth) = (bytes(server.rss_bytes_after as f64), bytes(growth.abs()));
    let threads = if server.threads > 0 { format!(", {} threads", server.threads) } else { String::new() };
    let _ = writeln!(text, "server memory: {resident} resident ({sign}{growth} in the window){threads}");
}

fn cost(cost: &Cost) -> Option<String> {
    let modes = cost.user_us_per_op.zip(cost.system_us_per_op);
    let modes = modes.map_or_else(String::new, |(user, system)| format!(" (user {user:.2}, system {system:.2})"));
    Some(format!("{:.2} µs per operation{modes}, {:.2} cores", cost.cpu_us_per_op?, cost.cores))
}

fn fsync_line(text: &mut String, fsync: &Fsyncs) {
    let _ = write!(text, "fsync: {}/s per server", count(fsync.per_second));
    if let Some(writes) = fsync.writes_per_fsync {
        let _ = write!(text, ", {writes:.1} writes per fsync");
    }
    if let Some(us) = fsync.p99_us {
        let _ = write!(text, ", p99 {}", duration(us * 1e3));
    }
    text.push('\n');
}

/// Returns the last lines of every summary: the interruption, and the failures.
pub fn ending(status: Status, failures: &[String]) -> String {
    let interrupted = if status == Status::Interrupted { "Interrupted: results are partial.\n" } else { "" };
    let failures = failures.iter().map(|failure| format!("FAILED: {failure}\n"));
    [interrupted.to_owned()].into_iter().chain(failures).collect()
}
