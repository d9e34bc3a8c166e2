//! Conclusions from the cells: which differences are significant, and sentences that say so. Nothing is measured here.

use super::cells::Cell;
use super::definition::Definition;
use super::metric::{Metric, of_command, primary};
use crate::noise::{Difference, Variance, pool};
use itertools::Itertools;
use serde::Serialize;

/// Up to this many variants are named in one list; more are counted.
const NAMED: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ComparisonOutcome {
    Better,
    Worse,
    /// The difference is not significant.
    Noise,
    /// The difference passes only the weaker test. JSON has it as noise, with [`Comparison::likely`].
    #[serde(rename = "noise")]
    Inconclusive,
    /// One repetition does not show how much repetitions vary.
    Unknown,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Comparison {
    pub workload: String,
    pub variants: [String; 2],
    #[serde(rename = "figure")]
    pub metric: &'static str,
    pub medians: [f64; 2],
    /// Ratio of the first median to the second; `None` if the second is 0.
    pub ratio: Option<f64>,
    #[serde(rename = "verdict")]
    pub outcome: ComparisonOutcome,
    /// Better or worse, if the difference passes at least the weaker test.
    pub likely: Option<ComparisonOutcome>,
}

#[derive(Debug, Default, Serialize)]
pub struct Conclusions {
    /// The short verdict: a sentence on the main metric of each workload.
    pub verdicts: Vec<String>,
    /// A sentence on the best variant for each workload, if more than two are compared.
    pub best: Vec<String>,
    /// Comparison of each metric of each pair.
    pub comparisons: Vec<Comparison>,
    /// The comparisons in words: a sentence for each pair under each workload.
    pub findings: Vec<String>,
}

pub fn conclude(cells: &[Cell], definition: &Definition) -> Conclusions {
    let mut found = Conclusions::default();
    let pairs = pairs(definition);
    for workload in &definition.workloads {
        let cells: Vec<&Cell> = cells.iter().filter(|cell| cell.workload == workload.name).collect();
        let judged = of_command(workload.command).iter().filter(|metric| metric.volatility.is_some());
        let columns: Vec<Column<'_>> = judged.map(|metric| Column::new(metric, &cells)).collect();
        let behind: Vec<String> =
            cells.iter().filter(|cell| cell.fell_behind()).map(|cell| cell.label.clone()).collect();
        let main = Column::new(primary(workload, behind.is_empty()), &cells).short_verdict(definition.baseline);
        let overload = (!behind.is_empty()).then(|| format!("Below the offered rate: {}", listed(&behind)));
        let parts: Vec<String> = main.into_iter().chain(overload).collect();
        found.verdicts.extend((!parts.is_empty()).then(|| format!("{}: {}.", workload.name, parts.join(". "))));
        if cells.len() > 2 {
            found.best.extend(best(&columns).map(|best| format!("{}: {best}.", workload.name)));
        }
        for &(first, second) in &pairs {
            found.comparisons.extend(columns.iter().filter_map(|column| column.comparison(first, second)));
            let names = format!("{}: {} vs. {}", workload.name, cells[first].label, cells[second].label);
            found.findings.extend(sentence(&columns, first, second).map(|sentence| format!("{names}: {sentence}.")));
        }
    }
    found
}

/// Returns the pairs of variants to compare. With a baseline, each variant is compared with it; without one, each pair is
/// compared. Variants of one matrix are compared only if they differ in a single setting: with two, the effect of neither could
/// be told.
fn pairs(definition: &Definition) -> Vec<(usize, usize)> {
    let count = definition.variants.len();
    if let Some(baseline) = definition.baseline {
        return (0..count).filter(|&one| one != baseline).map(|one| (one, baseline)).collect();
    }
    let comparable = |&(one, other): &(usize, usize)| {
        let ((_, a), (_, b)) = (&definition.variants[one].axes, &definition.variants[other].axes);
        let same_matrix = !a.0.is_empty() && definition.variants[one].axes.0 == definition.variants[other].axes.0;
        !same_matrix || a.0.iter().filter(|(key, value)| b.0.get(*key) != Some(value)).count() == 1
    };
    (0..count).tuple_combinations().filter(comparable).collect()
}

/// One metric of all variants under one workload.
struct Column<'c> {
    metric: &'c Metric,
    cells: &'c [&'c Cell],
    pooled: Option<Variance>,
}

impl<'c> Column<'c> {
    fn new(metric: &'c Metric, cells: &'c [&'c Cell]) -> Column<'c> {
        let mut column = Column { metric, cells, pooled: None };
        let pairs = (0..cells.len()).tuple_combinations();
        let differences: Vec<_> = pairs.filter_map(|(a, b)| column.difference(a, b)).collect();
        column.pooled = pool(&differences, column.measured().count());
        column
    }

    /// Returns the variants that have a value, with it.
    fn measured(&self) -> impl Iterator<Item = (usize, f64)> {
        self.cells.iter().enumerate().filter_map(|(at, cell)| Some((at, cell.overall(self.metric)?)))
    }

    fn values(&self, first: usize, second: usize) -> Option<[f64; 2]> {
        Some([self.cells[first].overall(self.metric)?, self.cells[second].overall(self.metric)?])
    }

    fn difference(&self, first: usize, second: usize) -> Option<Difference> {
        Difference::paired(self.cells[first].pairs_with(self.cells[second], self.metric))
    }

    fn outcome(&self, first: usize, second: usize) -> ComparisonOutcome {
        match self.difference(first, second).zip(self.metric.volatility) {
            None => ComparisonOutcome::Unknown,
            Some((difference, volatility)) if difference.is_significant(volatility, self.pooled) => {
                self.direction(&difference)
            }
            Some((difference, _)) if difference.is_likely() => ComparisonOutcome::Inconclusive,
            Some(_) => ComparisonOutcome::Noise,
        }
    }

    fn direction(&self, difference: &Difference) -> ComparisonOutcome {
        let is_better = (difference.mean > 0.0) == self.metric.more_is_better();
        if is_better { ComparisonOutcome::Better } else { ComparisonOutcome::Worse }
    }

    fn comparison(&self, first: usize, second: usize) -> Option<Comparison> {
        let (one, other, key) = (self.cells[first], self.cells[second], self.metric.key);
        let medians = [*one.median.get(key)?, *other.median.get(key)?];
        Some(Comparison {
            workload: one.workload.clone(),
            variants: [one.label.clone(), other.label.clone()],
            metric: key,
            medians,
            ratio: (medians[1] != 0.0).then(|| medians[0] / medians[1]),
            outcome: self.outcome(first, second),
            likely: self.difference(first, second).filter(Difference::is_likely).map(|likely| self.direction(&likely)),
        })
    }

    /// Returns the variant with the best value.
    fn front(&self) -> Option<(usize, f64)> {
        let sign = if self.metric.more_is_better() { -1.0 } else { 1.0 };
        self.measured().min_by(|a, b| (sign * a.1).total_cmp(&(sign * b.1)))
    }

    /// Compares all variants with the baseline, or else with the best one.
    fn short_verdict(&self, baseline: Option<usize>) -> Option<String> {
        let (reference, value) = self.measured().find(|(at, _)| Some(*at) == baseline).or_else(|| self.front())?;
        let others: Vec<(usize, f64)> = self.measured().filter(|(at, _)| *at != reference).collect();
        let with = |outcome| others.iter().filter(move |(at, _)| self.outcome(*at, reference) == outcome);
        let label = self.metric.label;
        if with(ComparisonOutcome::Noise).count() == others.len() {
            let (low, high) = self.measured().fold((value, value), |(low, high), (_, v)| (low.min(v), high.max(v)));
            let [low, high] = [low, high].map(|value| self.metric.show(value));
            return (!others.is_empty()).then(|| format!("no significant difference in {label} ({low} to {high})"));
        }
        let mut text = format!("{label} is {} with {}", self.metric.show(value), self.cells[reference].label);
        for (outcome, heading) in [
            (ComparisonOutcome::Better, "Better"),
            (ComparisonOutcome::Worse, "Worse"),
            (ComparisonOutcome::Inconclusive, "Inconclusive, add repetitions"),
            (ComparisonOutcome::Noise, "No significant difference"),
            (ComparisonOutcome::Unknown, "Too few repetitions to compare"),
        ] {
            let name = |&(at, own): &(usize, f64)| match outcome {
                ComparisonOutcome::Noise => self.cells[at].label.clone(),
                _ => self.cells[at].label.clone() + &times(own, value),
            };
            let names: Vec<String> = with(outcome).map(name).collect();
            if !names.is_empty() {
                text += &format!(". {heading}: {}", listed(&names));
            }
        }
        Some(text)
    }

    /// Names the best variant, and those that are not significantly worse; `None` if none is significantly worse.
    fn champion(&self) -> Option<String> {
        let (front, value) = self.front()?;
        let others = self.measured().map(|(at, _)| at).filter(|at| *at != front);
        let (worse, equal): (Vec<usize>, Vec<usize>) =
            others.partition(|at| self.outcome(front, *at) == ComparisonOutcome::Better);
        let equal: Vec<String> = equal.iter().map(|at| self.cells[*at].label.clone()).collect();
        let rest = if equal.is_empty() { String::new() } else { format!(" (within the noise: {})", listed(&equal)) };
        let (label, value) = (self.metric.label, self.metric.show(value));
        (!worse.is_empty()).then(|| format!("{label} {value} by {}{rest}", self.cells[front].label))
    }
}

fn listed(names: &[String]) -> String {
    match names.len() {
        count if count > NAMED + 1 => format!("{}; and {} more", names[..NAMED].join("; "), count - NAMED),
        _ => names.join("; "),
    }
}

/// Formats a ratio in parentheses; empty if a value is 0.
fn times(first: f64, second: f64) -> String {
    let digits = match first / second {
        _ if first <= 0.0 || second <= 0.0 => return String::new(),
        ratio if ratio < 0.0995 => 3,
        ratio if ratio < 9.95 => 2,
        ratio if ratio < 99.5 => 1,
        _ => 0,
    };
    format!(" ({:.digits$}×)", first / second)
}

/// Compares two variants in all metrics; `None` if they have none in common.
fn sentence(columns: &[Column<'_>], first: usize, second: usize) -> Option<String> {
    let both = columns.iter().filter_map(|column| Some((column, column.values(first, second)?)));
    // Nothing is to be said of losses that neither had.
    let compared: Vec<_> = both.filter(|(_, values)| *values != [0.0, 0.0]).collect();
    let mut parts = Vec::new();
    for (outcome, heading) in [
        (ComparisonOutcome::Better, "better"),
        (ComparisonOutcome::Worse, "worse"),
        (ComparisonOutcome::Inconclusive, "inconclusive, add repetitions"),
        (ComparisonOutcome::Noise, "within the noise"),
        (ComparisonOutcome::Unknown, "significance unknown with one repetition"),
    ] {
        let clause = |(column, [own, other]): &(&Column<'_>, [f64; 2])| {
            let (metric, label) = (column.metric, column.metric.label);
            match outcome {
                ComparisonOutcome::Noise => label.to_owned(),
                _ => format!("{label} {} vs. {}{}", metric.show(*own), metric.show(*other), times(*own, *other)),
            }
        };
        let clauses: Vec<String> =
            compared.iter().filter(|(column, _)| column.outcome(first, second) == outcome).map(clause).collect();
        match clauses.len() {
            0 => {}
            all if all == compared.len() && outcome == ComparisonOutcome::Noise => {
                parts.push("every difference is within the noise".into());
            }
            _ => parts.push(format!("{heading}: {}", clauses.join(", "))),
        }
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Names the best variant for each metric of a workload, and the metrics that have no best one.
fn best(columns: &[Column<'_>]) -> Option<String> {
    let measured = || columns.iter().filter(|column| column.front().is_some());
    let champions: Vec<String> = measured().filter_map(Column::champion).collect();
    let even: Vec<&str> = measured().filter(|column| column.champion().is_none()).map(|c| c.metric.label).collect();
    let mut parts = Vec::new();
    if !champions.is_empty() {
        parts.push(format!("best: {}", champions.join("; ")));
    }
    if !even.is_empty() {
        let is_judged = measured().any(|column| column.pooled.is_some());
        let why = if is_judged { "no significant difference in" } else { "too few repetitions to compare" };
        parts.push(format!("{why} {}", even.join(", ")));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::super::cells::cells;
    use super::super::variant::{Settings, System, Variant};
    use super::super::workload::Workload;
    use super::*;
    use crate::keyspace::Random;
    use serde_json::{Value, json};

    fn variant(origin: &str, axes: &[(&str, &str)]) -> Variant {
        let axes = Settings(axes.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect());
        let system = System::Ringkeeper { binary: "/bin/sh".into() };
        let name = format!("{origin} {}", axes.line()).trim().to_owned();
        Variant { name, system, settings: axes.clone(), axes: (origin.into(), axes) }
    }

    /// Concludes from three repetitions of the variants a, b, ...; `result` gets the variant and the repetition.
    fn concluded(variants: usize, baseline: Option<usize>, mut result: impl FnMut(usize, u32) -> Value) -> Conclusions {
        let variants = ["a", "b", "c", "d"][..variants].iter().map(|name| variant(name, &[])).collect();
        let workloads = vec![Workload { name: "w".into(), command: "run", ..Workload::default() }];
        let definition = Definition { baseline, variants, workloads, ..Definition::default() };
        let mut cells = cells(&definition);
        for (at, cell) in cells.iter_mut().enumerate() {
            (1..=3).for_each(|repetition| cell.add(repetition, result(at, repetition)));
        }
        conclude(&cells, &definition)
    }

    #[test]
    fn variants_of_a_matrix_are_compared_where_they_differ_in_one_setting() {
        let matrix = |d, b| variant("m", &[("driver", d), ("batch", b)]);
        let variants = vec![matrix("x", "1"), matrix("x", "2"), matrix("y", "1"), matrix("y", "2"), variant("z", &[])];
        let mut definition = Definition { variants, ..Definition::default() };
        assert_eq!(pairs(&definition), [(0, 1), (0, 2), (0, 4), (1, 3), (1, 4), (2, 3), (2, 4), (3, 4)]);
        definition.baseline = Some(4);
        assert_eq!(pairs(&definition), [(0, 4), (1, 4), (2, 4), (3, 4)]);
    }

    #[test]
    fn conclusions_state_better_worse_and_insignificant_results() {
        let result = |variant: usize, repetition: u32| {
            let rate = [1_000.0, 3_000.0, 1_010.0, 100.0][variant] * f64::from(repetition);
            json!({"rate": rate, "all": {"latency_us": {"p50": 50}}, "server": {"rss_bytes_after": 1024 << variant}})
        };
        let found = concluded(4, Some(0), result);
        let outcome = "w: achieved throughput is 2,000/s with a. Better: b (3.00×). Worse: d (0.10×). No significant difference: c.";
        assert_eq!(found.verdicts, [outcome]);
        assert_eq!(
            found.findings[0],
            "w: b vs. a: better: achieved throughput 6,000/s vs. 2,000/s (3.00×); worse: server memory 2.0 KiB vs. 1.0 KiB (2.00×); \
             within the noise: p50."
        );
        let best =
            "w: best: achieved throughput 6,000/s by b; server memory 1.0 KiB by a; no significant difference in p50.";
        assert_eq!(found.best, [best]);
        let equal = concluded(3, None, |variant, _| json!({"rate": 100 + variant}));
        assert_eq!(equal.verdicts, ["w: no significant difference in achieved throughput (100/s to 102/s)."]);
    }

    #[test]
    fn a_moderate_loss_in_few_repetitions_is_inconclusive_but_likely() {
        let rates = [[113.0, 118.0, 125.0], [90.0, 88.0, 90.0]];
        let found =
            concluded(2, Some(0), |variant, repetition| json!({"rate": rates[variant][repetition as usize - 1]}));
        assert!(found.verdicts[0].ends_with("Inconclusive, add repetitions: b (0.76×)."), "{:?}", found.verdicts);
        let comparison = serde_json::to_value(&found.comparisons[0]).unwrap();
        assert_eq!((&comparison["verdict"], &comparison["likely"]), (&json!("noise"), &json!("worse")));
    }

    #[test]
    fn the_verdict_names_variants_that_did_not_reach_the_offered_rate() {
        let found = concluded(2, None, |variant, _| json!({"rate": 500 - 400 * variant, "kept_up": variant == 0}));
        assert!(found.verdicts[0].ends_with("Worse: b (0.20×). Below the offered rate: b."), "{:?}", found.verdicts);
    }

    /// Returns a result with log-normal noise of 8 % (30 % in the tails), around `speed` times the usual values.
    fn noisy(random: &mut Random, speed: f64) -> Value {
        let mut noise = |sigma: f64| (sigma * ((0..12).map(|_| random.unit()).sum::<f64>() - 6.0)).exp() / speed;
        let latency = json!({"p50": 1e3 * noise(0.08), "p99": 5e3 * noise(0.3), "p99_9": 9e3 * noise(0.3)});
        json!({"rate": 1e5 / noise(0.08), "all": {"latency_us": latency}, "server": {"cpu_us_per_op": 9.0 * noise(0.08)}})
    }

    #[test]
    fn identical_variants_rarely_differ_and_twice_the_throughput_is_found() {
        let mut random = Random::new(1);
        let differs = |comparison: &Comparison| {
            matches!(comparison.outcome, ComparisonOutcome::Better | ComparisonOutcome::Worse)
        };
        let identical = (0..200).map(|_| concluded(4, None, |_, _| noisy(&mut random, 1.0)));
        let false_alarms = identical.filter(|found| found.comparisons.iter().any(differs)).count();
        assert!(false_alarms <= 6, "seed 1: {false_alarms} of 200 comparisons of four identical variants");
        let doubled = (0..200).map(|_| concluded(2, None, |at, _| noisy(&mut random, [2.0, 1.0][at])));
        let detected = doubled.filter(|found| found.comparisons[0].outcome == ComparisonOutcome::Better).count();
        assert!(detected >= 190, "seed 1: {detected} of 200");
    }
}
