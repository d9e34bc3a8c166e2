//! Tables and conclusions of a comparison, as Markdown.

use super::Findings;
use super::cells::{Cell, Conclusions, Figure, of_command};
use super::definition::Definition;
use crate::cpu::Environment;
use crate::failover::{PARTS, Phases, phases_of};
use crate::probe;
use crate::report::Spread;
use crate::units::{bytes, duration};
use serde::Serialize;
use std::fmt::Write as _;

/// Findings that are shown at once. If there are more, those on pairs are folded.
const UNFOLDED: usize = 24;

pub fn page(definition: &Definition, found: &Findings, environment: &Environment) -> String {
    let Definition { servers, repetitions, .. } = definition;
    let Environment { cpu, cores, kernel, loadgen, .. } = environment;
    let (title, memory) = (cell_text(&definition.title), bytes(environment.memory_bytes as f64));
    let mut text = format!(
        "# {title}\n\n{servers} servers of each, {repetitions} repetitions in turn; median (least to greatest) of the repetitions. \
         {cpu}, {cores} cores, {memory}, kernel {kernel}, loadgen {loadgen}.\n\n"
    );
    if let Some(floor) = &found.floor {
        let _ = writeln!(text, "The floor of this machine: {}.\n", probe::floor(floor));
    }
    for failure in &found.failures {
        let _ = writeln!(text, "**Failed:** {}\n", failure.lines().next().unwrap_or_default());
    }
    variants(&mut text, definition, found);
    for workload in &definition.workloads {
        let options = workload.options.join(" ");
        let _ = writeln!(text, "## {}\n\n`loadgen {} {options}`\n", cell_text(&workload.name), workload.command);
        let cells: Vec<&Cell> = found.cells.iter().filter(|cell| cell.workload == workload.name).collect();
        table(&mut text, workload.command, &cells);
    }
    findings(&mut text, definition, found);
    text
}

fn variants(text: &mut String, definition: &Definition, found: &Findings) {
    text.push_str("| variant | version | settings |\n|---|---|---|\n");
    for variant in &definition.variants {
        let version = found.versions.get(&variant.name).map_or("", String::as_str);
        let (name, settings) = (cell_text(&variant.name), cell_text(&variant.settings.line()));
        let _ = writeln!(text, "| {name} | {} | {settings} |", cell_text(version));
    }
    text.push('\n');
}

fn table(text: &mut String, command: &str, cells: &[&Cell]) {
    // A figure without any value (no process ids, say) has no column.
    let figures: Vec<&Figure> =
        of_command(command).iter().filter(|figure| cells.iter().any(|cell| cell.sample(figure).is_some())).collect();
    if figures.is_empty() {
        text.push_str("Nothing was measured.\n");
    } else {
        rows(text, &figures, cells);
    }
    text.push('\n');
    phases(text, cells);
    let remarks = cells.iter().flat_map(|cell| cell.remarks().into_iter().map(|remark| (&cell.label, remark)));
    let remarks: Vec<String> =
        remarks.map(|(label, remark)| format!("- {}: {}\n", cell_text(label), cell_text(&remark))).collect();
    if !remarks.is_empty() {
        let _ = writeln!(text, "{}", remarks.concat());
    }
}

fn rows(text: &mut String, figures: &[&Figure], cells: &[&Cell]) {
    let heads: Vec<&str> = figures.iter().map(|figure| figure.label).collect();
    let _ = writeln!(text, "| | {} |\n|---|{}", heads.join(" | "), "---|".repeat(figures.len()));
    for cell in cells {
        let row: Vec<String> = figures
            .iter()
            .map(|figure| cell.sample(figure).map_or("-".into(), |sample| show(figure, &sample)))
            .collect();
        let _ = writeln!(text, "| {} | {} |", cell_text(&cell.label), row.join(" | "));
    }
}

/// Appends the phases of the failovers, over all rounds of all repetitions, if any server reports them.
fn phases(text: &mut String, cells: &[&Cell]) {
    let told = |cell: &&Cell| cell.repetitions.iter().flat_map(phases_of).collect::<Vec<_>>();
    let parts: Vec<_> = cells.iter().map(|cell| Phases::of_rounds(&told(cell))).collect();
    if parts.iter().all(|parts| parts.get("elect").is_none()) {
        return;
    }
    let heads = PARTS.map(|(_, name)| name);
    let _ = writeln!(
        text,
        "What the time without a write around the change of leaders consists of: p50 / p90 / max of all rounds.\n"
    );
    let _ = writeln!(text, "| | {} |\n|---|{}", heads.join(" | "), "---|".repeat(heads.len()));
    for (cell, parts) in cells.iter().zip(&parts) {
        let shown = parts.0.map(|quantiles| {
            let shown = quantiles.map(|q| [q.p50, q.p90, q.max].map(|ms| duration(ms * 1e6)).join(" / "));
            shown.unwrap_or_else(|| "-".to_owned())
        });
        let _ = writeln!(text, "| {} | {} |", cell_text(&cell.label), shown.join(" | "));
    }
    text.push('\n');
}

fn show(figure: &Figure, sample: &Spread) -> String {
    let [median, min, max] = [sample.median, sample.min, sample.max].map(|value| figure.show(value));
    match sample.count {
        _ if figure.worst => max,
        0 | 1 => median,
        _ => format!("{median} ({min} to {max})"),
    }
}

fn findings(text: &mut String, definition: &Definition, found: &Findings) {
    let Conclusions { best, findings: pairs, .. } = &found.conclusions;
    if pairs.is_empty() {
        return;
    }
    text.push_str("## What follows\n\n");
    for finding in best {
        let _ = writeln!(text, "- {}", cell_text(finding));
    }
    let fold = pairs.len() > UNFOLDED;
    if fold {
        let _ = writeln!(text, "\n<details><summary>{} pairs</summary>\n", pairs.len());
    }
    for finding in pairs {
        let _ = writeln!(text, "- {}", cell_text(finding));
    }
    if fold {
        text.push_str("\n</details>\n");
    }
    let _ = writeln!(
        text,
        "\nA difference counts as noise if the ranges meet, or if the medians are closer than the wider of the ranges or than 2 %. With {} \
         repetitions the ranges of two variants that do not differ miss each other in {:.0} of 100 cases by chance alone.",
        definition.repetitions,
        100.0 * chance(definition.repetitions)
    );
}

/// Escapes a text that must not end a cell, or begin markup of its own.
fn cell_text(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;").replace(['\n', '\r'], " ")
}

// Conclusions from the figures, in words. Nothing is measured here.

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Better,
    Worse,
    /// The difference is no larger than that between repetitions.
    Noise,
    /// One repetition does not show how much repetitions vary.
    Unknown,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Comparison {
    pub workload: String,
    pub variants: [String; 2],
    pub figure: &'static str,
    pub medians: [f64; 2],
    /// Ratio of the first median to the second; `None` if the second is 0.
    pub ratio: Option<f64>,
    pub verdict: Verdict,
}

/// Smallest relative difference that counts. A smaller one is not worth acting on, even if it is repeatable.
const LEAST: f64 = 0.02;

/// Compares the first sample with the second.
///
/// A difference counts only if the ranges from minimum to maximum do not overlap and the medians differ by more than the wider
/// range and by more than [`LEAST`]; otherwise it is noise. The rule is strict for few repetitions, where ranges often do not
/// overlap by chance (see [`chance`]).
pub fn compare(first: &Spread, second: &Spread, more_is_better: bool) -> Verdict {
    if first.count < 2 || second.count < 2 {
        return Verdict::Unknown;
    }
    let meet = first.min <= second.max && second.min <= first.max;
    let smaller = first.median.abs().min(second.median.abs());
    let apart = (first.median - second.median).abs();
    let small = smaller > 0.0 && apart / smaller <= first.width().max(second.width()).max(LEAST);
    if meet || small {
        Verdict::Noise
    } else if (first.median > second.median) == more_is_better {
        Verdict::Better
    } else {
        Verdict::Worse
    }
}

/// Returns the probability that the ranges of two equal variants do not overlap, with this many repetitions of each: the share
/// of all orders of the values in which all values of one variant come before all of the other.
pub fn chance(repetitions: u32) -> f64 {
    let n = f64::from(repetitions);
    let orders = (1..=repetitions).fold(1.0, |orders, k| orders * (n + f64::from(k)) / f64::from(k));
    2.0 / orders
}

/// Samples of one figure for two variants.
#[derive(Clone, Debug)]
pub struct Pair {
    pub figure: Figure,
    pub samples: [Spread; 2],
}

impl Pair {
    pub fn compare(&self, workload: &str, variants: [&str; 2]) -> Comparison {
        let [first, second] = &self.samples;
        Comparison {
            workload: workload.to_owned(),
            variants: variants.map(str::to_owned),
            figure: self.figure.key,
            medians: [first.median, second.median],
            ratio: (second.median != 0.0).then(|| first.median / second.median),
            verdict: compare(first, second, self.figure.more_is_better()),
        }
    }

    /// Returns true if all values are 0, such as without losses: there is nothing to report.
    fn is_nothing(&self) -> bool {
        self.samples.iter().all(|sample| sample.min == 0.0 && sample.max == 0.0)
    }

    fn clause(&self) -> String {
        let [first, second] = self.samples.map(|sample| self.figure.headline(&sample));
        let values = format!("{} against {}", self.figure.show(first), self.figure.show(second));
        if first <= 0.0 || second <= 0.0 {
            return format!("{} {values}", self.figure.label);
        }
        format!("{} {values} ({} times)", self.figure.label, ratio(first / second))
    }
}

fn ratio(ratio: f64) -> String {
    match ratio {
        r if r < 0.0995 => format!("{r:.3}"),
        r if r < 9.95 => format!("{r:.2}"),
        r if r < 99.5 => format!("{r:.1}"),
        r => format!("{r:.0}"),
    }
}

pub fn sentence(workload: &str, variants: [&str; 2], pairs: &[Pair]) -> String {
    let [first, second] = variants;
    let compared: Vec<(Verdict, &Pair)> = pairs
        .iter()
        .filter(|pair| !pair.is_nothing())
        .map(|pair| (compare(&pair.samples[0], &pair.samples[1], pair.figure.more_is_better()), pair))
        .collect();
    let of = |verdict: Verdict| compared.iter().filter(move |(found, _)| *found == verdict).map(|(_, pair)| *pair);
    let mut parts = Vec::new();
    for (verdict, word) in [(Verdict::Better, "better"), (Verdict::Worse, "worse")] {
        let clauses: Vec<String> = of(verdict).map(Pair::clause).collect();
        if !clauses.is_empty() {
            parts.push(format!("{word}: {}", clauses.join(", ")));
        }
    }
    let noise: Vec<&str> = of(Verdict::Noise).map(|pair| pair.figure.label).collect();
    match noise.len() {
        0 => {}
        n if n == compared.len() => parts.push("every difference is within the noise".into()),
        _ => parts.push(format!("within the noise: {}", noise.join(", "))),
    }
    let unknown: Vec<String> = of(Verdict::Unknown).map(Pair::clause).collect();
    if !unknown.is_empty() {
        parts.push(format!("not to be judged from one repetition: {}", unknown.join(", ")));
    }
    format!("{workload}: {first} beside {second}: {}.", parts.join("; "))
}

/// Returns a sentence with the best variant for each figure of a workload, and with the figures that have no best one.
pub fn best(workload: &str, figures: &[(&Figure, Vec<(&str, Spread)>)]) -> Option<String> {
    let (mut told, mut even) = (Vec::new(), Vec::new());
    for (figure, samples) in figures {
        match champion(figure, samples) {
            Some(clause) => told.push(clause),
            None if samples.is_empty() => {}
            None => even.push(figure.label),
        }
    }
    let mut parts = Vec::new();
    if !told.is_empty() {
        parts.push(format!("best: {}", told.join("; ")));
    }
    if !even.is_empty() {
        parts.push(format!("nobody can be told from the best in {}", even.join(", ")));
    }
    (!parts.is_empty()).then(|| format!("{workload}: {}.", parts.join("; ")))
}

/// Returns the best variant for a figure, and the variants whose difference to it is noise; `None` if all differences are.
fn champion(figure: &Figure, samples: &[(&str, Spread)]) -> Option<String> {
    /// Up to this many of the latter are named; more are counted.
    const NAMED: usize = 3;
    let sign = if figure.more_is_better() { -1.0 } else { 1.0 };
    let (name, winner) = samples.iter().min_by(|a, b| (sign * a.1.median).total_cmp(&(sign * b.1.median)))?;
    let others = || samples.iter().filter(|(other, _)| other != name);
    let even = |sample: &Spread| compare(winner, sample, figure.more_is_better()) != Verdict::Better;
    let equal: Vec<&str> = others().filter(|(_, sample)| even(sample)).map(|(other, _)| *other).collect();
    let rest = match equal.len() {
        n if n == others().count() => return None,
        0 => String::new(),
        n if n > NAMED => format!(" (and {n} that cannot be told from it)"),
        _ => format!(" (not to be told from it: {})", equal.join(", ")),
    };
    Some(format!("{} {} by {name}{rest}", figure.label, figure.show(figure.headline(winner))))
}

#[cfg(test)]
mod tests {
    use super::super::cells::of_command;
    use super::*;

    #[test]
    fn a_maximum_is_that_of_all_repetitions() {
        let mut cell = Cell::new("a", "w", "neighbours");
        for (elections, us) in [(0, 1e3), (2, 9e5), (0, 2e3)] {
            cell.add(serde_json::json!({"rows": [{"elections": elections, "read_us": {"p99": us, "max": us}}]}));
        }
        let mut text = String::new();
        table(&mut text, "neighbours", &[&cell]);
        assert!(text.contains("| a | 2 | 2.00 ms (1.00 ms to 900 ms) | 900 ms |"), "{text}");
    }

    #[test]
    fn what_failovers_consist_of_is_told_of_whoever_tells_it() {
        let mut tells = Cell::new("a", "kill", "failover");
        let round = |elect: f64| {
            serde_json::json!({"phases_ms": {
                "whole": 4.0, "before": 0.5, "detect": 1.0, "elect": elect, "synchronise": null, "first_commit": null, "answer": null, "unexplained": -2.0
            }})
        };
        tells.add(serde_json::json!({"rounds": [round(1.0), round(2.0), {"phases_ms": null}]}));
        tells.add(serde_json::json!({"rounds": [round(3.0)]}));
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

    fn sample<const N: usize>(values: [f64; N]) -> Spread {
        Spread::of(values).unwrap()
    }

    #[test]
    fn a_difference_must_be_wider_than_what_repetitions_differ_by() {
        let steady = sample([100.0, 101.0, 102.0]);
        for (other, verdict) in [
            (sample([200.0, 202.0, 204.0]), Verdict::Worse),
            (sample([50.0, 50.5, 51.0]), Verdict::Better),
            (sample([102.0, 150.0, 200.0]), Verdict::Noise),
            // The medians differ, but by less than the second sample's own range.
            (sample([104.0, 110.0, 130.0]), Verdict::Noise),
            (sample([500.0]), Verdict::Unknown),
            (steady, Verdict::Noise),
        ] {
            assert_eq!(compare(&steady, &other, true), verdict, "{other:?}");
            let turned = match verdict {
                Verdict::Better => Verdict::Worse,
                Verdict::Worse => Verdict::Better,
                same => same,
            };
            assert_eq!(compare(&other, &steady, true), turned, "{other:?} the other way round");
            assert_eq!(compare(&steady, &other, false), turned, "{other:?} where less is better");
        }
        assert_eq!(
            compare(&sample([100.0, 100.0]), &sample([101.0, 101.0]), true),
            Verdict::Noise,
            "too little to matter"
        );
        assert_eq!(compare(&sample([0.0, 0.0]), &sample([0.0, 0.0]), false), Verdict::Noise);
        assert_eq!(compare(&sample([0.0, 0.0]), &sample([4.0, 8.0]), false), Verdict::Better);
    }

    #[test]
    fn chance_is_the_share_of_orders_that_look_apart() {
        assert_eq!([1, 2, 3, 4].map(chance), [1.0, 2.0 / 6.0, 0.1, 2.0 / 70.0]);
    }

    #[test]
    fn a_sentence_says_what_is_better_what_is_worse_and_what_is_noise() {
        let figures = of_command("run");
        let pair = |at: usize, first, second| Pair { figure: figures[at], samples: [sample(first), sample(second)] };
        let pairs = [
            pair(0, [30_000.0, 31_000.0], [10_000.0, 10_100.0]),
            pair(1, [100.0, 110.0], [105.0, 106.0]),
            pair(5, [2048.0, 2048.0], [1024.0, 1024.0]),
        ];
        assert_eq!(
            sentence("writes", ["a", "b"], &pairs),
            "writes: a beside b: better: operations per second 30,500 against 10,050 (3.03 times); worse: server memory \
             2.0 KiB against 1.0 KiB (2.00 times); within the noise: p50."
        );
        assert_eq!(sentence("w", ["a", "b"], &pairs[1..2]), "w: a beside b: every difference is within the noise.");
        let once = Pair { figure: figures[1], samples: [sample([100.0]), sample([50.0])] };
        assert_eq!(
            sentence("w", ["a", "b"], &[once]),
            "w: a beside b: not to be judged from one repetition: p50 100 µs against 50.0 µs (2.00 times)."
        );
        let losses = Pair { figure: of_command("failover")[5], samples: [sample([0.0, 0.0]), sample([4.0, 4.0])] };
        let nothing = Pair { figure: of_command("failover")[6], samples: [sample([0.0, 0.0]), sample([0.0, 0.0])] };
        assert!(
            sentence("w", ["a", "b"], &[losses, nothing])
                .ends_with("better: connections to the others lost 0 against 4.")
        );
    }

    #[test]
    fn the_best_is_named_with_those_that_cannot_be_told_from_it() {
        let [rate, p50, p99, ..] = of_command("run") else { panic!() };
        let samples = vec![("a", sample([9.0, 10.0])), ("b", sample([5.0, 5.1])), ("c", sample([5.1, 5.2]))];
        assert_eq!(
            best("w", &[(p99, samples.clone()), (rate, samples.clone())]).unwrap(),
            "w: best: p99 5.05 µs by b (not to be told from it: c); operations per second 10 by a."
        );
        let even = vec![("a", sample([9.0, 10.0])), ("b", sample([9.0, 10.5]))];
        assert_eq!(
            best("w", &[(p99, samples), (p50, even), (rate, Vec::new())]).unwrap(),
            "w: best: p99 5.05 µs by b (not to be told from it: c); nobody can be told from the best in p50."
        );
        assert_eq!(best("w", &[(p99, Vec::new())]), None);
    }
}
