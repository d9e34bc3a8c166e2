//! Formats a report as text.

use super::Report;
use super::facts::Facts;
use super::finding::{Finding, Severity};
use super::recommend::Recommendation;
use super::timing::Timing;
use super::units::{bytes, format_micros};
use std::fmt::Write as _;
use textwrap::{Options, WordSplitter};

/// Columns of running text.
const WIDTH: usize = 110;
/// Column in which the text of a finding begins.
const INDENT: usize = 11;
/// Column in which the reason for a recommended setting begins.
const REASON_INDENT: usize = 6;

pub(super) fn render(report: &Report) -> String {
    let mut text = format_header(&report.facts);
    let mut area = "";
    for finding in &report.findings {
        if finding.area != area {
            area = finding.area;
            let _ = writeln!(text, "\n{area}");
        }
        text += &format_finding(finding);
    }
    text + &format_timings(&report.facts.log)
        + &format_recommendation(&report.recommendation)
        + &format_summary(&report.findings)
}

fn format_header(facts: &Facts) -> String {
    let dirs: Vec<&str> = facts.storage.iter().map(|storage| storage.dir.as_str()).collect();
    let memory = facts.memory.total.map_or(String::new(), |total| format!(", {}", bytes(total)));
    let cores = facts.cpus.usable();
    format!("Host check for a server in {} ({cores} usable cores{memory})\n", dirs.join(" and "))
}

fn format_finding(finding: &Finding) -> String {
    let result = &finding.result;
    let mut text = format!("  {:<width$}", result.severity.name(), width = INDENT - 2);
    text += wrap(&format!("{}: {}", finding.check, result.found), INDENT, INDENT).trim_start();
    if !result.why.is_empty() {
        text += &wrap(&to_sentence(&result.why), INDENT, INDENT);
    }
    for step in &result.fixes {
        text += &wrap(&format!("→ {step}"), INDENT, INDENT + 2);
    }
    text
}

/// Breaks text into lines of at most [`WIDTH`] columns. A longer word gets a line of its own.
fn wrap(text: &str, first_indent: usize, hanging_indent: usize) -> String {
    let (first, hanging) = (" ".repeat(first_indent), " ".repeat(hanging_indent));
    // Flags and paths stay whole, so that they can be copied.
    let options = Options::new(WIDTH).break_words(false).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(text, options.initial_indent(&first).subsequent_indent(&hanging)) + "\n"
}

fn to_sentence(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().map(char::to_uppercase);
    first.into_iter().flatten().chain(chars).chain(['.']).collect()
}

fn format_timings(timings: &[Timing]) -> String {
    if timings.iter().all(|timing| timing.latency_us.is_none()) {
        return String::new();
    }
    let mut text = "\ntransaction log: latency of one small durable write\n".to_owned();
    let _ = writeln!(text, "  {:<18}{:>10}{:>10}{:>10}{:>10}{:>9}", "driver", "p50", "p90", "p99", "max", "writes");
    for timing in timings {
        let Some(times) = timing.latency_us else { continue };
        let cells =
            [times.p50, times.p90, times.p99, times.max].map(|us| format!("{:>10}", format_micros(us))).concat();
        let _ = writeln!(text, "  {:<18}{cells}{:>9}", timing.driver, timing.writes);
    }
    text
}

fn format_recommendation(recommendation: &Recommendation) -> String {
    let mut text = format!("\nrecommended configuration; profile {}: {}\n", recommendation.profile, recommendation.why);
    for setting in &recommendation.settings {
        let _ = writeln!(text, "  {}={}", setting.key, setting.value);
        let mut reason = to_sentence(&setting.why);
        if let Some(value) = &setting.effective {
            let _ = write!(reason, " Current value: {value}.");
        }
        text += &wrap(&reason, REASON_INDENT, REASON_INDENT);
    }
    text + "  leave all other settings at their defaults\n"
}

fn format_summary(findings: &[Finding]) -> String {
    let count = |severity| findings.iter().filter(|finding| finding.result.severity == severity).count();
    let plural = |n: usize, noun: &str| format!("{n} {noun}{}", if n == 1 { "" } else { "s" });
    format!(
        "\n{}, {}, {}, {} ok\n",
        plural(count(Severity::Error), "error"),
        plural(count(Severity::Warning), "warning"),
        plural(count(Severity::Note), "note"),
        count(Severity::Ok),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::CheckResult;

    #[test]
    fn long_text_is_wrapped_and_indented() {
        let text = wrap(&"word ".repeat(40), 4, 6);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2);
        assert!(lines[0].starts_with("    word") && lines[1].starts_with("      word"));
        assert!(lines.iter().all(|line| line.len() <= WIDTH));
        assert_eq!(wrap(&"x".repeat(200), 2, 2).lines().count(), 1);
    }

    #[test]
    fn finding_shows_result_reason_and_fix() {
        let result = CheckResult::warning("2 GiB").because("it is slow").with_fix("swapoff -a");
        let text = format_finding(&Finding { area: "memory", check: "swap", result });
        assert_eq!(text, "  warning  swap: 2 GiB\n           It is slow.\n           → swapoff -a\n");
    }

    #[test]
    fn summary_counts_findings_by_severity() {
        let finding = |result| Finding { area: "a", check: "b", result };
        let findings = [
            finding(CheckResult::error("x")),
            finding(CheckResult::note("y")),
            finding(CheckResult::note("z")),
            finding(CheckResult::ok("")),
        ];
        assert_eq!(format_summary(&findings), "\n1 error, 0 warnings, 2 notes, 1 ok\n");
    }
}
