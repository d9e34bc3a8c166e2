//! Tables and conclusions of a comparison, as Markdown.

use super::CompareResults;
use super::cells::Cell;
use super::conclusions::Conclusions;
use super::definition::Definition;
use super::metric::{Metric, of_command};
use super::variant::System;
use crate::cpu::Environment;
use crate::failover::{PARTS, Phases, Quantiles, phases_of};
use crate::units::{bytes, duration_ms};
use crate::{noise, probe};
use itertools::Itertools;
use std::fmt::Write as _;

/// Findings that are shown at once. If there are more, those on pairs are folded.
const UNFOLDED: usize = 24;

pub fn page(definition: &Definition, found: &CompareResults, environment: &Environment) -> String {
    let mut text = format!("# {}\n\n", cell_text(&definition.title));
    for failure in &found.failures {
        let _ = writeln!(text, "**Failed:** {}\n", failure.lines().next().unwrap_or_default());
    }
    for warning in &definition.warnings {
        let _ = writeln!(text, "**Warning:** {}\n", cell_text(warning));
    }
    list(&mut text, &found.conclusions.verdicts);
    text.push('\n');
    setup(&mut text, definition, found, environment);
    for workload in &definition.workloads {
        let options = workload.options.join(" ");
        let _ = writeln!(text, "## {}\n\n`loadgen {} {options}`\n", cell_text(&workload.name), workload.command);
        let cells: Vec<&Cell> = found.cells.iter().filter(|cell| cell.workload == workload.name).collect();
        table(&mut text, workload.command, &cells);
    }
    findings(&mut text, &found.conclusions);
    text
}

fn setup(text: &mut String, definition: &Definition, found: &CompareResults, environment: &Environment) {
    let Environment { cpu, cores, kernel, loadgen, .. } = environment;
    let (repetitions, memory) = (definition.repetitions, bytes(environment.memory_bytes as f64));
    let warm_up = if definition.steady_warmup { "until steady" } else { "only as configured in the workloads" };
    let _ = writeln!(
        text,
        "## Setup\n\n{repetitions} repetitions in rotating order; warm-up {warm_up}. Results are medians (minimum to \
         maximum); a column with max in its name is the maximum of all repetitions.\n\n\
         loadgen {loadgen} ran on: {cpu}, {cores} cores, {memory}, kernel {kernel}.\n"
    );
    if let (Some(floor), Some(directory)) = (&found.floor, &environment.data_directory) {
        let mount = environment.file_system.as_deref().unwrap_or("unknown file system");
        let place = cell_text(&format!("{} ({mount})", directory.display()));
        let _ = writeln!(text, "Data directory: {place}. Baseline without a server: {}.\n", probe::floor(floor));
    }
    text.push_str("| variant | version | settings | servers |\n|---|---|---|---|\n");
    for variant in &definition.variants {
        let version = cell_text(found.versions.get(&variant.name).map_or("", String::as_str));
        let jvm = if let System::ZooKeeper { jvm, .. } = &variant.system { jvm.join(" ") } else { String::new() };
        let (name, settings) =
            (cell_text(&variant.name), cell_text(format!("{} {jvm}", variant.settings.line()).trim()));
        let place = match found.hosts.get(&variant.name) {
            Some(hosts) if hosts.is_empty() => "started by a command".into(),
            Some(hosts) => format!("on {}", cell_text(&hosts.join(", "))),
            None => "on loadgen's machine".into(),
        };
        let _ = writeln!(text, "| {name} | {version} | {settings} | {} {place} |", variant.servers(definition.servers));
    }
    text.push('\n');
}

fn table(text: &mut String, command: &str, cells: &[&Cell]) {
    // A metric without any value (no process ids, say) has no column.
    let metrics: Vec<&Metric> =
        of_command(command).iter().filter(|metric| cells.iter().any(|cell| cell.overall(metric).is_some())).collect();
    if metrics.is_empty() {
        text.push_str("Nothing was measured.\n");
    } else {
        let heads = metrics.iter().map(|metric| metric.label).collect_vec();
        rows(text, &heads, cells, |cell| metrics.iter().map(|metric| show(metric, cell)).collect());
    }
    text.push('\n');
    phases(text, cells);
    let remarks = |cell: &&Cell| cell.remarks().iter().map(|remark| format!("{}: {remark}", cell.label)).collect_vec();
    let remarks = cells.iter().flat_map(remarks).collect_vec();
    if !remarks.is_empty() {
        list(text, &remarks);
        text.push('\n');
    }
}

/// Appends a table with a row for each cell.
fn rows(text: &mut String, heads: &[&str], cells: &[&Cell], row: impl Fn(&Cell) -> Vec<String>) {
    let _ = writeln!(text, "| | {} |\n|---|{}", heads.join(" | "), "---|".repeat(heads.len()));
    for cell in cells {
        let _ = writeln!(text, "| {} | {} |", cell_text(&cell.label), row(cell).join(" | "));
    }
}

fn list(text: &mut String, items: &[String]) {
    text.extend(items.iter().map(|item| format!("- {}\n", cell_text(item))));
}

/// Appends the phases of the failovers, over all rounds of all repetitions, if any server reports them.
fn phases(text: &mut String, cells: &[&Cell]) {
    let parts = |cell: &Cell| Phases::of_rounds(&cell.repetitions.iter().flat_map(phases_of).collect_vec());
    if cells.iter().all(|cell| parts(cell).get("elect").is_none()) {
        return;
    }
    let _ = writeln!(text, "Phases of the write downtime: p50 / p90 / max of all rounds.\n");
    let shown =
        |part: Option<Quantiles>| part.map_or("-".into(), |q| [q.p50, q.p90, q.max].map(duration_ms).join(" / "));
    rows(text, &PARTS.map(|(_, name)| name), cells, |cell| parts(cell).0.map(shown).into());
    text.push('\n');
}

fn show(metric: &Metric, cell: &Cell) -> String {
    let Some(value) = cell.overall(metric).map(|value| metric.show(value)) else { return "-".into() };
    match cell.range(metric) {
        Some(range) if range.count > 1 => format!("{value} ({} to {})", metric.show(range.min), metric.show(range.max)),
        _ => value,
    }
}

fn findings(text: &mut String, conclusions: &Conclusions) {
    let Conclusions { best, findings: pairs, .. } = conclusions;
    if pairs.is_empty() {
        return;
    }
    text.push_str("## All comparisons\n\n");
    list(text, best);
    if pairs.len() > UNFOLDED {
        let _ = writeln!(text, "\n<details><summary>{} pairs</summary>\n", pairs.len());
        list(text, pairs);
        text.push_str("\n</details>\n");
    } else {
        list(text, pairs);
    }
    let _ = writeln!(text, "\nVariants are compared in pairs of the same repetition. {}", noise::RULE);
}

/// Escapes a text that must not end a cell, or begin markup of its own.
fn cell_text(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;").replace(['\n', '\r'], " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_maximum_is_that_of_all_repetitions() {
        let mut cell = Cell::new("a", "w", "neighbours");
        for (elections, us) in [(0, 1e3), (2, 9e5), (0, 2e3)] {
            cell.add(1, serde_json::json!({"rows": [{"elections": elections, "read_us": {"p99": us, "max": us}}]}));
        }
        let mut text = String::new();
        table(&mut text, "neighbours", &[&cell]);
        assert!(text.contains("| a | 2 | 2.00 ms (1.00 ms to 900 ms) | 900 ms |"), "{text}");
    }

    #[test]
    fn failover_phases_are_shown_for_variants_that_report_them() {
        let mut tells = Cell::new("a", "kill", "failover");
        let round = |elect: f64| {
            serde_json::json!({"phases_ms": {
                "whole": 4.0, "before": 0.5, "detect": 1.0, "elect": elect, "synchronise": null, "first_commit": null, "answer": null, "unexplained": -2.0
            }})
        };
        tells.add(1, serde_json::json!({"rounds": [round(1.0), round(2.0), {"phases_ms": null}]}));
        tells.add(1, serde_json::json!({"rounds": [round(3.0)]}));
        let silent = Cell::new("b", "kill", "failover");
        let mut text = String::new();
        phases(&mut text, &[&silent]);
        assert_eq!(text, "");
        phases(&mut text, &[&tells, &silent]);
        assert!(
            text.contains("| 2.00 ms / 3.00 ms / 3.00 ms | - | - | - | -2.00 ms / -2.00 ms / -2.00 ms |\n"),
            "{text}"
        );
        assert!(text.contains("| b | - |"), "{text}");
    }

    #[test]
    fn failover_gaps_are_pooled_across_repetitions() {
        let mut cell = Cell::new("a", "kill", "failover");
        for (number, gaps, lost) in [(1, [1.0, 2.0, 3.0], 0), (2, [4.0, 5.0, 50.0], 1), (3, [6.0, 7.0, 8.0], 0)] {
            let rounds = gaps.map(|gap| serde_json::json!({"write_gap_ms": gap}));
            let summary = serde_json::json!({"p50": gaps[1], "max": gaps[2]});
            cell.add(
                number,
                serde_json::json!({"write_gap_ms": summary, "rounds": rounds, "verification": {"lost": lost}}),
            );
        }
        let mut text = String::new();
        table(&mut text, "failover", &[&cell]);
        assert!(text.contains("| a | 5.00 ms (1.00 ms to 50.0 ms) | 50.0 ms | 1 |"), "{text}");
    }
}
