//! Formats the text summary of a load.

use super::measured::{Cost, FillResult, KindResult, Measured, ServerCost};
use super::metric::has_enough_samples;
use super::status::Status;
use crate::measurement::error_codes::format_errors;
use crate::servers::metrics::Fsyncs;
use crate::units::{bytes, count, duration, exact};
use loadgen_driver::times::Percentiles;
use std::fmt::Write as _;
use textwrap::{Options, WordSplitter};

const PERCENTILES: [&str; 6] = ["p50", "p90", "p99", "p99.9", "p99.99", "max"];

/// Returns the summary of a measurement, with `title` as its first line.
pub fn summary(title: &str, measured: &Measured) -> String {
    if measured.status == Status::Failed && measured.operations == 0 {
        return format!("{title}\n\n{}", footer(measured.status, &measured.failures));
    }
    let mut text = format!("{title}\n\n{:<17}{:>11}{:>11}", "", "operations", "achieved/s");
    text += &format_columns(PERCENTILES.map(str::to_owned));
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
    let _ = writeln!(text, "{}", format_errors(&measured.all.errors));
    text.extend(measured.failures.iter().map(|failure| format!("FAILED: {failure}\n")));
    text += &footer(measured.status, &[]);
    text.extend(measured.durability_warning.iter().map(|warning| wrap(warning, "NOTE: ", "")));
    text.extend(measured.warnings.iter().map(|warning| format!("WARNING: {warning}\n")));
    text.extend(remarks(measured).map(|line| line + "\n"));
    text
}

fn format_columns(cells: [String; 6]) -> String {
    cells.map(|cell| format!("{cell:>11}")).concat() + "\n"
}

/// Appends the row of one kind of operation, and in an open loop a second row with the latencies from the send time.
fn push_rows(text: &mut String, name: &str, kind: &KindResult, measured: &Measured) {
    if kind.operations == 0 && kind.rate == 0.0 {
        return;
    }
    let operations = kind.operations as f64;
    let rate = if measured.seconds > 0.0 { count(kind.rate) } else { "-".into() };
    let dashes = || [const { "-" }; 6].map(str::to_owned);
    let _ = write!(text, "{name:<17}{:>11}{rate:>11}", count(operations));
    let successes = operations - kind.errors.values().sum::<u64>() as f64;
    let cells = |times: Percentiles| {
        let mut cells = times.cells(PERCENTILES);
        let lacking = cells.iter_mut().zip(PERCENTILES).filter(|(_, name)| !has_enough_samples(name, successes));
        lacking.for_each(|(cell, _)| *cell = "-".into());
        cells
    };
    *text += &format_columns(kind.latency_us.map_or_else(dashes, cells));
    if measured.offered_rate.is_some() {
        let _ = write!(text, "{:<39}", "  from send time");
        *text += &format_columns(kind.service_us.map_or_else(dashes, cells));
    }
}

/// Returns the lines that only some measurements have.
fn remarks(measured: &Measured) -> impl Iterator<Item = String> {
    let if_any = |n: u64| (n > 0).then(|| count(n as f64));
    let steady = measured.warm_up.as_ref().filter(|warm_up| warm_up.steady);
    let server = measured.server.as_ref();
    let lines = [
        if_any(measured.unsent).map(|n| n + " scheduled operations were never sent. The latencies are lower bounds."),
        steady
            .map(|warm_up| format!("{} was steady after a warm-up of {:.1} s", warm_up.basis.name(), warm_up.seconds)),
        if_any(measured.reconnections).map(|n| format!("Sessions lost their connection and reconnected {n} times.")),
        if_any(measured.unanswered).map(|n| n + " operations were sent but received no response."),
        measured.saturation.as_ref().map(|saturation| saturation.describe()),
        if_any(measured.events).map(|n| n + " watch events received"),
        measured.fill.map(fill_line),
        server.and_then(|server| format_cost(&server.cost)).map(|cost| format!("server CPU time: {cost}")),
        server.map(memory_line),
        measured.fsync.map(fsync_line),
        format_cost(&measured.loadgen).map(|cost| format!("loadgen's own CPU time: {cost}")),
    ];
    lines.into_iter().flatten()
}

fn fill_line(fill: FillResult) -> String {
    let existed = (fill.existed > 0).then(|| format!(", {} already existed", count(fill.existed as f64)));
    let memory = fill.rss_bytes_per_node.map(|bytes| format!(", {bytes:.0} bytes of server memory each"));
    format!(
        "{} znodes created{}{}",
        count(fill.created as f64),
        existed.unwrap_or_default(),
        memory.unwrap_or_default()
    )
}

fn memory_line(server: &ServerCost) -> String {
    let growth = server.rss_bytes_after as f64 - server.rss_bytes_before as f64;
    let sign = if growth < 0.0 { "-" } else { "+" };
    let resident = bytes(server.rss_bytes_after as f64);
    let growth = bytes(growth.abs());
    let threads = if server.threads > 0 { format!(", {} threads", server.threads) } else { String::new() };
    format!("server memory: {resident} resident ({sign}{growth} in the window){threads}")
}

fn format_cost(cost: &Cost) -> Option<String> {
    let modes = cost.user_us_per_op.zip(cost.system_us_per_op);
    let modes = modes.map_or_else(String::new, |(user, system)| format!(" (user {user:.2}, system {system:.2})"));
    Some(format!("{:.2} µs per operation{modes}, {:.2} cores", cost.cpu_us_per_op?, cost.cores))
}

fn fsync_line(fsync: Fsyncs) -> String {
    let writes = fsync.writes_per_fsync.map_or_else(String::new, |writes| format!(", {writes:.1} writes per fsync"));
    let p99 = fsync.p99_us.map_or_else(String::new, |us| format!(", p99 {}", duration(us * 1e3)));
    format!("fsync: {}/s per server{writes}{p99}", count(fsync.per_second))
}

/// Returns the last lines of every summary: the interruption, and the failures.
pub fn footer(status: Status, failures: &[String]) -> String {
    let interrupted = if status == Status::Interrupted { "Interrupted: results are partial.\n" } else { "" };
    let failures = failures.iter().map(|failure| format!("FAILED: {failure}\n"));
    [interrupted.to_owned()].into_iter().chain(failures).collect()
}

/// Breaks a paragraph into lines that fit a terminal. The first line gets `first` as its prefix, the others `rest`.
pub fn wrap(paragraph: &str, first: &str, rest: &str) -> String {
    const COLUMNS: usize = 100;
    // Flags and paths stay whole, so that they can be copied.
    let options = Options::new(COLUMNS).break_words(false).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(paragraph, options.initial_indent(first).subsequent_indent(rest)) + "\n"
}
