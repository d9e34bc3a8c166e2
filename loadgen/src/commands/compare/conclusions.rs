//! Derives the verdict on each comparison from the cells, and describes it in sentences.

use super::cells::Cell;
use super::definition::Definition;
use crate::results::metric::{Better, of_command};
use crate::results::verdict::{Finding, Outcome, Ratio, Verdict, describe, join_abbreviated};
use itertools::Itertools;
use serde::Serialize;

/// One metric of two variants under one workload.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Comparison {
    pub workload: String,
    pub variants: [String; 2],
    #[serde(rename = "figure")]
    pub metric: &'static str,
    pub medians: [f64; 2],
    /// Ratio of the first median to the second; `None` if the second is 0.
    pub ratio: Option<f64>,
    /// Geometric mean of the ratios within the repetitions, on which the verdict rests. It is trimmed unless the metric
    /// is a maximum. `None` with fewer than two repetitions in common.
    pub paired_ratio: Option<Ratio>,
    /// Whether the variants are different, equivalent or undecided.
    pub conclusion: Verdict,
    /// The conclusion with its direction: whether the first variant is better or worse than the second.
    #[serde(rename = "verdict")]
    pub outcome: Outcome,
    /// Better or worse, if a difference is at least likely.
    pub likely: Option<Outcome>,
}

#[derive(Debug, Default, Serialize)]
pub struct Conclusions {
    /// The short verdict: a sentence on the primary metric of each workload.
    pub verdicts: Vec<String>,
    /// A sentence on the best variant for each workload, if more than two are compared.
    pub best: Vec<String>,
    /// Comparisons of each pair, for the metrics in which one direction is better.
    pub comparisons: Vec<Comparison>,
    /// The comparisons as text: a sentence for each pair under each workload.
    pub findings: Vec<String>,
    /// Number of comparisons of a primary metric that are undecided.
    pub undecided: usize,
}

impl Conclusions {
    /// Compares two cells of the same workload, in each metric that both have and in which one direction is better.
    fn add_pair(&mut self, first: &Cell, second: &Cell) {
        let comparable_metrics = of_command(first.command).iter().filter(|metric| metric.better != Better::Neither);
        let findings = comparable_metrics.filter_map(|metric| first.compare_with(second, metric)).collect_vec();
        for comparison in findings.iter().map(|finding| comparison(first, second, finding)) {
            let is_primary = comparison.metric == first.primary_metric;
            self.undecided += usize::from(is_primary && comparison.conclusion == Verdict::Undecided);
            self.comparisons.push(comparison);
        }
        let reported = findings.iter().filter_map(|finding| first.finding(second, finding.metric));
        self.findings.extend(
            describe([&first.name(), &second.name()], reported).map(|text| format!("{}: {text}", first.workload)),
        );
    }
}

/// Draws the conclusions, and stores the primary metric and its ratio to the baseline in each cell.
pub fn conclude(cells: &mut [Cell], definition: &Definition) -> Conclusions {
    let mut conclusions = Conclusions::default();
    let pairs = pairs(definition);
    for workload in &definition.workloads {
        let mut cells: Vec<&mut Cell> = cells.iter_mut().filter(|cell| cell.workload == workload.name).collect();
        let overloaded =
            cells.iter().filter(|cell| cell.missed_offered_rate()).map(|cell| cell.label.clone()).collect_vec();
        set_primary_metric(&mut cells, workload.primary_metric(overloaded.is_empty()), definition.baseline);
        let cells: Vec<&Cell> = cells.into_iter().map(|cell| &*cell).collect();
        let with_workload = |text: String| format!("{}: {text}", workload.name);
        let baseline =
            definition.baseline.map(|index| cells[index]).filter(|cell| cell.overall(cell.primary()).is_some());
        let primary_verdict = baseline.or_else(|| best(&cells)).and_then(|reference| short_verdict(&cells, reference));
        let overload =
            (!overloaded.is_empty()).then(|| format!("Below the offered rate: {}.", join_abbreviated(&overloaded)));
        let failing = cells.iter().filter(|cell| cell.has_errors()).map(|cell| cell.label.clone()).collect_vec();
        let errors = (!failing.is_empty())
            .then(|| format!("Had errors, and so no favourable verdict: {}.", join_abbreviated(&failing)));
        let too_short = cells.iter().find(|cell| cell.lacks_samples(cell.primary()));
        let too_short = too_short.map(|cell| format!("Too few samples for {}: run for longer.", cell.primary().label));
        let verdict = primary_verdict.into_iter().chain(too_short).chain(overload).chain(errors).join(" ");
        if !verdict.is_empty() {
            conclusions.verdicts.push(with_workload(verdict));
        }
        if cells.len() > 2
            && let Some(text) =
                best(&cells).filter(|best| !best.has_errors()).and_then(|best| short_verdict(&cells, best))
        {
            conclusions.best.push(with_workload(format!("best {text}")));
        }
        for (first, second) in pairs.iter().map(|&(first, second)| (cells[first], cells[second])) {
            conclusions.add_pair(first, second);
        }
    }
    conclusions
}

/// Stores the primary metric, and its ratio to the baseline's, in the cells of one workload.
fn set_primary_metric(cells: &mut [&mut Cell], metric: &'static str, baseline: Option<usize>) {
    for index in 0..cells.len() {
        cells[index].primary_metric = metric;
        let baseline = baseline.filter(|baseline| *baseline != index);
        cells[index].baseline_ratio =
            baseline.and_then(|baseline| cells[index].compare_with(cells[baseline], cells[index].primary())?.ratio);
    }
}

/// Returns the pairs of variants to compare: each with the baseline if there is one, and otherwise all pairs. Without a
/// baseline, variants of one matrix must differ in exactly one setting, so that a difference can be attributed to it.
fn pairs(definition: &Definition) -> Vec<(usize, usize)> {
    let count = definition.variants.len();
    if let Some(baseline) = definition.baseline {
        return (0..count).filter(|&one| one != baseline).map(|one| (one, baseline)).collect();
    }
    let comparable = |&(one, other): &(usize, usize)| {
        let (one, other) = (&definition.variants[one], &definition.variants[other]);
        let same_matrix = !one.axes.0.is_empty() && one.entry_name == other.entry_name;
        !same_matrix || one.axes.0.iter().filter(|(key, value)| other.axes.0.get(*key) != Some(value)).count() == 1
    };
    (0..count).array_combinations().map(|[one, other]| (one, other)).filter(comparable).collect()
}

fn comparison(first: &Cell, second: &Cell, finding: &Finding<'static>) -> Comparison {
    let metric = finding.metric.key.as_str();
    let medians = [first.median[metric], second.median[metric]];
    Comparison {
        workload: first.workload.clone(),
        variants: [first.label.clone(), second.label.clone()],
        metric,
        medians,
        ratio: (medians[1] != 0.0).then(|| medians[0] / medians[1]),
        paired_ratio: finding.ratio,
        conclusion: match finding.outcome() {
            Outcome::Better | Outcome::Worse => Verdict::Different,
            Outcome::Equivalent => Verdict::Equivalent,
            Outcome::CannotTell | Outcome::Unknown => Verdict::Undecided,
        },
        outcome: finding.outcome(),
        likely: finding.likely(),
    }
}

/// Returns the cell with the best value of the primary metric. Those without errors come first.
fn best<'c>(cells: &[&'c Cell]) -> Option<&'c Cell> {
    let cost = |cell: &Cell| {
        cell.overall(cell.primary()).map(|value| if cell.primary().better == Better::More { -value } else { value })
    };
    let costs = cells.iter().filter_map(|cell| Some((*cell, cost(cell)?)));
    costs.min_by(|a, b| a.0.has_errors().cmp(&b.0.has_errors()).then(a.1.total_cmp(&b.1))).map(|(cell, _)| cell)
}

/// Compares the primary metric of all other variants with that of `reference`; `None` unless `reference` and another
/// variant have it.
fn short_verdict(cells: &[&Cell], reference: &Cell) -> Option<String> {
    let metric = reference.primary();
    let others = cells.iter().filter(|cell| cell.label != reference.label);
    let findings = others.filter_map(|cell| Some((cell, cell.finding(reference, metric)?)));
    let outcomes =
        Outcome::group(findings.map(|(cell, finding)| (finding.outcome(), cell.name() + &finding.format_interval())));
    let value = metric.unit.show(reference.overall(metric)?);
    (!outcomes.is_empty()).then(|| format!("{} is {value} with {}. {outcomes}", metric.label, reference.name()))
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::commands::compare::cells::empty_cells;
    use crate::commands::compare::workload::{Pacing, Workload};
    use crate::servers::settings::Settings;
    use crate::servers::variant::{System, Variant, WeakDurability};
    use serde_json::{Value, json};

    pub fn variant(origin: &str, axes: &[(&str, &str)]) -> Variant {
        let axes = Settings(axes.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect());
        let system = System::Ringkeeper { binary: "/bin/sh".into() };
        let name = format!("{origin} {}", axes.to_redacted_line()).trim().to_owned();
        let weak_durability = WeakDurability::as_written(&system, &axes);
        Variant { name, system, settings: axes.clone(), entry_name: origin.into(), axes, weak_durability }
    }

    /// Concludes from three repetitions; `result` gets the indices of the variant and the workload, and the repetition.
    pub fn measured(definition: &Definition, result: impl Fn(usize, usize, u32) -> Value) -> (Vec<Cell>, Conclusions) {
        let (mut cells, loads) = (empty_cells(definition), definition.workloads.len());
        for (index, cell) in cells.iter_mut().enumerate() {
            (1..=3).for_each(|repetition| cell.add(repetition, result(index / loads, index % loads, repetition)));
        }
        let conclusions = conclude(&mut cells, definition);
        (cells, conclusions)
    }

    /// Concludes on the variants a, b, ... under one workload; `result` gets the variant and the repetition.
    fn concluded(variants: usize, baseline: Option<usize>, result: impl Fn(usize, u32) -> Value) -> Conclusions {
        let variants = ["a", "b", "c", "d", "e"][..variants].iter().map(|name| variant(name, &[])).collect();
        let workloads = vec![Workload::for_test("w", 1, Pacing::Concurrent)];
        let definition = Definition { baseline, variants, workloads, ..Definition::default() };
        measured(&definition, |variant, _, repetition| result(variant, repetition)).1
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
    fn verdicts_separate_equivalent_variants_from_those_that_cannot_be_told_apart() {
        let result = |variant: usize, repetition: u32| {
            let erratic = [100.0, 1_000.0, 10_000.0][repetition as usize - 1];
            let rate = [1_000.0, 3_000.0, 1_010.0, 100.0, erratic][variant] * f64::from(repetition);
            json!({"rate": rate, "all": {"latency_us": {"p50": 50}}, "server": {"rss_bytes_after": 1024 << variant}})
        };
        let conclusions = concluded(5, Some(0), result);
        let verdict = "w: throughput is 2,000/s with a. Better: b (3.00×, 3.00 to 3.00). Worse: d (0.10×, 0.10 to 0.10). \
                       Equivalent: c (1.01×, 1.01 to 1.01). Cannot tell: e (1.00×, 0.003 to 304).";
        assert_eq!((conclusions.verdicts, conclusions.undecided), (vec![verdict.to_owned()], 1));
        assert_eq!(
            conclusions.findings[0],
            "w: b vs. a. Better: throughput 6,000/s vs. 2,000/s (3.00×, 3.00 to 3.00). Worse: server memory 2 KiB vs. 1 KiB \
             (2.00×, 2.00 to 2.00). Equivalent: p50 latency 50.0 µs vs. 50.0 µs (1.00×, 1.00 to 1.00)."
        );
        assert!(
            conclusions.best[0].starts_with("w: best throughput is 6,000/s with b. Worse: a (0.33×"),
            "{:?}",
            conclusions.best
        );
        let of_rate = conclusions.comparisons.iter().filter(|comparison| comparison.metric == "rate");
        let in_json = of_rate.map(|one| json!([one.outcome, one.conclusion])).collect_vec();
        let expected =
            [["better", "different"], ["noise", "equivalent"], ["worse", "different"], ["noise", "undecided"]];
        assert_eq!(json!(in_json), json!(expected));
    }

    #[test]
    fn a_moderate_loss_in_few_repetitions_is_undecided_but_likely() {
        let rates = [[100.0, 100.0, 100.0], [88.0, 90.0, 93.0]];
        let conclusions =
            concluded(2, Some(0), |variant, repetition| json!({"rate": rates[variant][repetition as usize - 1]}));
        assert!(
            conclusions.verdicts[0].ends_with("Cannot tell: b (0.90×, 0.84 to 0.97)."),
            "{:?}",
            conclusions.verdicts
        );
        let comparison = serde_json::to_value(&conclusions.comparisons[0]).unwrap();
        assert_eq!((&comparison["verdict"], &comparison["likely"]), (&json!("noise"), &json!("worse")));
    }

    #[test]
    fn a_variant_with_errors_gets_no_favourable_verdict_from_either_side() {
        let result = |variant: usize, _| {
            let (rate, errors) = [(100, 0), (300, 5), (100, 5), (30, 5)][variant];
            json!({"rate": rate, "all": {"errors": {"QuotaExceeded": errors}}})
        };
        let outcomes =
            |baseline| concluded(4, Some(baseline), result).comparisons.iter().map(|one| one.outcome).collect_vec();
        assert_eq!(outcomes(0), [Outcome::CannotTell, Outcome::CannotTell, Outcome::Worse]);
        assert_eq!(outcomes(1), [Outcome::CannotTell; 3]);
        let Conclusions { verdicts, best, .. } = concluded(4, None, result);
        assert!(verdicts[0].ends_with("Had errors, and so no favourable verdict: b; c; d."), "{verdicts:?}");
        assert!(best[0].starts_with("w: best throughput is 100/s with a."), "{best:?}");
    }

    #[test]
    fn a_percentile_without_enough_samples_is_compared_only_in_the_json() {
        let result = |_, _| json!({"rate": 9, "all": {"operations": 500, "latency_us": {"p99": 5, "p99_9": 7}}});
        let Conclusions { findings, comparisons, .. } = concluded(2, None, result);
        assert!(findings[0].contains("p99 latency") && !findings[0].contains("p99.9"), "{findings:?}");
        assert!(comparisons.iter().any(|comparison| comparison.metric == "p99_9_us"));
    }

    #[test]
    fn the_verdict_says_if_the_primary_metric_has_too_few_samples() {
        let workloads = vec![Workload::for_test("w", 1, Pacing::OpenLoop)];
        let definition =
            Definition { variants: vec![variant("a", &[]), variant("b", &[])], workloads, ..Definition::default() };
        let (_, conclusions) =
            measured(&definition, |_, _, _| json!({"all": {"operations": 30, "latency_us": {"p99": 5}}}));
        assert_eq!(conclusions.verdicts, ["w: Too few samples for p99 latency: run for longer."]);
    }

    #[test]
    fn the_verdict_names_variants_that_did_not_reach_the_offered_rate() {
        let conclusions =
            concluded(2, None, |variant, _| json!({"rate": 500 - 400 * variant, "kept_up": variant == 0}));
        assert!(
            conclusions.verdicts[0].ends_with("Worse: b (0.20×, 0.20 to 0.20). Below the offered rate: b."),
            "{:?}",
            conclusions.verdicts
        );
    }
}
