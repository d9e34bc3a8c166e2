//! Derives advice from a comparison of durability and batching settings: what durability costs on each disk, what can
//! be lost without it, and what to put into `zoo.cfg`.

use super::cells::Cell;
use super::definition::Definition;
use super::disk::{Disk, disk_name};
use crate::results::advice::{Advice, DiskAdvice, Item};
use crate::results::verdict::{Finding, Outcome, Ratio};
use crate::servers::settings::redact_pair;
use crate::servers::variant::{DURABILITY, FORCE_SYNC, Software, Variant, is_durability_key};
use itertools::Itertools;

/// An undecided difference that cannot be larger than this is still worth stating by its bound.
const MAX_SMALL_DIFFERENCE: f64 = 0.25;

/// Says what the variants that are not durable can lose; `None` if there are none.
pub fn durability_warning(variants: &[Variant]) -> Option<String> {
    let losses = variants.iter().filter_map(|variant| variant.weak_durability.as_ref()).unique().join("; ");
    let advice = "Use that only for data that you can rebuild.";
    (!losses.is_empty()).then(|| {
        format!("A power failure or disk error of one server can lose acknowledged writes: {losses}. {advice}")
    })
}

/// A finding on the primary metric under each load, with the name of the load.
type Effects<'c> = Vec<(&'c str, Finding<'static>)>;

fn describe_effects(effects: &Effects<'_>) -> String {
    let mut sentences = effects.iter().map(|(load, finding)| {
        let label = &finding.metric.label;
        match (finding.outcome(), finding.ratio) {
            (Outcome::Better | Outcome::Worse, Some(ratio)) => {
                let direction = if ratio.estimate > 1.0 { "higher" } else { "lower" };
                format!("{load}: {label} is {direction}, {}.", finding.format_values())
            }
            (Outcome::Equivalent, _) => format!("{load}: {label} is equivalent{}.", finding.format_interval()),
            (_, Some(ratio @ Ratio { low, high, .. }))
                if !ratio.has_any_errors() && (high - 1.0).max(1.0 - low) < MAX_SMALL_DIFFERENCE =>
            {
                let percent = (100.0 * (high - 1.0).max(1.0 - low)).ceil();
                format!("{load}: {label} differs by at most {percent} %, if at all{}.", finding.format_interval())
            }
            _ => format!("{load}: cannot tell whether {label} differs{}.", finding.format_interval()),
        }
    });
    sentences.join(" ")
}

/// Compares the baseline with the other variants of the same program. Variants are given by their index.
struct Adviser<'c> {
    cells: &'c [Cell],
    definition: &'c Definition,
    baseline: usize,
    /// The durable variants, except the baseline.
    durable: Vec<usize>,
    /// Variants that differ from the baseline only in not being durable. Never empty.
    not_durable: Vec<usize>,
}

/// Returns `None` unless a durable baseline is compared with a variant that differs from it only in not being durable.
/// If the results are not reliable, the only advice is to measure again.
pub fn advise(cells: &[Cell], definition: &Definition, is_reliable: bool) -> Option<Advice> {
    let variants = &definition.variants;
    let baseline = definition.baseline?;
    let other_settings = |index: usize| variants[index].settings.0.iter().filter(|(key, _)| !is_durability_key(key));
    let alternatives =
        (0..variants.len()).filter(|index| *index != baseline && variants[*index].system == variants[baseline].system);
    let (durable, mut not_durable): (Vec<usize>, Vec<usize>) =
        alternatives.partition(|index| variants[*index].weak_durability.is_none());
    not_durable.retain(|index| other_settings(*index).eq(other_settings(baseline)));
    if not_durable.is_empty() || variants[baseline].weak_durability.is_some() {
        return None;
    }
    if !is_reliable {
        let recommendation =
            "No recommendation: these results are not reliable enough. Measure again, with a new directory after -o."
                .into();
        return Some(Advice { recommendation, disks: Vec::new() });
    }
    let adviser = Adviser { cells, definition, baseline, durable, not_durable };
    let disks =
        definition.disks().into_iter().map(|disk| DiskAdvice { disk: disk_name(disk), items: adviser.items(disk) });
    Some(Advice { recommendation: adviser.recommendation(), disks: disks.collect() })
}

impl<'c> Adviser<'c> {
    /// Compares two pairs of a variant and a disk, under each load.
    fn effects(&self, first: (usize, Disk), second: (usize, Disk)) -> Effects<'c> {
        let cells = |(variant, disk): (usize, Disk)| {
            let workloads = &self.definition.workloads;
            let cells = self.cells;
            // The cells of a variant are consecutive, and in the order of the workloads.
            let of_variant = cells[variant * workloads.len()..].iter().zip(workloads);
            of_variant.filter(move |(_, workload)| workload.sync_delay_us == disk).map(|(cell, _)| cell)
        };
        let compare = |(subject, other): (&'c Cell, &Cell)| {
            Some((subject.load.as_str(), subject.finding(other, subject.primary())?))
        };
        cells(first).zip(cells(second)).filter_map(compare).collect()
    }

    fn against_baseline(&self, variant: usize, disk: Disk) -> Effects<'c> {
        self.effects((variant, disk), (self.baseline, disk))
    }

    /// Returns the best of the durable variants that are better under one load, and better or equivalent under all
    /// others.
    fn winner(&self, disk: Disk) -> Option<usize> {
        // The product of the factors by which a variant is better.
        let gain = |variant: usize| {
            self.against_baseline(variant, disk).iter().try_fold(1.0, |gain, (_, finding)| match finding.outcome() {
                Outcome::Better => finding.ratio.map(|ratio| gain * ratio.estimate.max(1.0 / ratio.estimate)),
                outcome => (outcome == Outcome::Equivalent).then_some(gain),
            })
        };
        let gains =
            self.durable.iter().filter_map(|variant| Some((*variant, gain(*variant).filter(|gain| *gain > 1.0)?)));
        gains.max_by(|a, b| a.1.total_cmp(&b.1)).map(|(variant, _)| variant)
    }

    fn name(&self, variant: usize) -> &'c str {
        &self.definition.variants[variant].name
    }

    /// Returns the settings of a variant that are not common to all.
    fn config_lines(&self, variant: usize) -> Vec<String> {
        let (subject, common) = (&self.definition.variants[variant].settings.0, &self.definition.common.0);
        subject
            .iter()
            .filter(|(key, value)| common.get(*key) != Some(value))
            .map(|(key, value)| redact_pair(&format!("{key}={value}")))
            .collect()
    }

    fn keep_baseline_text(&self) -> String {
        match self.config_lines(self.baseline).is_empty() {
            true => "Keep the default settings".into(),
            false => format!("Keep the settings of {}", self.name(self.baseline)),
        }
    }

    fn recommendation(&self) -> String {
        let disks = self.definition.disks().into_iter();
        let mut winners =
            disks.filter_map(|disk| Some(format!("{}: use {}.", disk_name(disk), self.name(self.winner(disk)?))));
        let winners = winners.join(" ");
        if self.durable.is_empty() {
            format!("{} unless you can rebuild the data.", self.keep_baseline_text())
        } else if winners.is_empty() {
            format!("{}: no durable alternative was shown to be better.", self.keep_baseline_text())
        } else {
            winners
        }
    }

    /// Returns the paragraphs of the advice for one disk.
    fn items(&self, disk: Disk) -> Vec<Item> {
        let subject = (self.baseline, disk);
        let reference = self.not_durable[0];
        let heading = format!("Cost of durability, compared with {}", self.name(reference));
        let mut items = vec![Item::new(heading, describe_effects(&self.effects(subject, (reference, disk))))];
        if let Some(fastest) = self.definition.disks().into_iter().min().filter(|fastest| *fastest != disk) {
            items.push(Item::new(
                "Cost of the slower disk",
                describe_effects(&self.effects(subject, (self.baseline, fastest))),
            ));
        }
        for &variant in &self.durable {
            let mut effects = self.against_baseline(variant, disk);
            effects.retain(|(_, finding)| matches!(finding.outcome(), Outcome::Better | Outcome::Worse));
            items.push(Item::new(self.name(variant), describe_effects(&effects)));
        }
        // Nothing was measured, or nothing differs.
        items.retain(|item| !item.text.is_empty());
        items.extend(durability_warning(&self.definition.variants).map(|text| Item::new("Without durability", text)));
        items.push(self.config_item(disk));
        items
    }

    fn config_item(&self, disk: Disk) -> Item {
        let (text, variant) = match self.winner(disk) {
            Some(winner) => (format!("Use {}:", self.name(winner)), winner),
            None => (self.keep_baseline_text() + ":", self.baseline),
        };
        let mut lines = self.config_lines(variant);
        if lines.is_empty() {
            let is_zookeeper = self.definition.variants[variant].system.software() == Software::ZooKeeper;
            lines.push(if is_zookeeper { format!("{FORCE_SYNC}=yes") } else { format!("{DURABILITY}=always") });
        }
        Item { lines, ..Item::new("zoo.cfg", text) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::compare::conclusions::tests::{measured, variant};
    use crate::commands::compare::workload::{Pacing, Workload};
    use crate::commands::compare::{results::CompareResults, summary};
    use serde_json::json;
    use std::time::Duration;

    /// Advises on the default, a batch delay, periodic fsync and none, with one client and saturated, on two disks.
    /// `of_delay` has the latency and the throughput with the batch delay, and the throughput with a shorter one, as
    /// multiples of the default's.
    fn advice(of_delay: [f64; 3], is_reliable: bool) -> Advice {
        let variants = vec![
            variant("default", &[]),
            Variant { name: "delay".into(), ..variant("", &[("log.batch.max.delay.us", "1000")]) },
            Variant { name: "periodic".into(), ..variant("", &[(DURABILITY, "interval:10")]) },
            Variant { name: "shorter delay".into(), ..variant("", &[("log.batch.max.delay.us", "9")]) },
            Variant { name: "os".into(), ..variant("", &[(FORCE_SYNC, "no")]) },
        ];
        let load = |name: &str, pacing| Workload::for_test(name, 1, pacing);
        let on_disk = |ms| {
            [load("1 client", Pacing::SingleClient), load("saturated", Pacing::Concurrent)]
                .map(|load| load.with_sync_delay(Duration::from_millis(ms)))
        };
        let definition = Definition {
            baseline: Some(0),
            variants,
            workloads: [on_disk(0), on_disk(2)].concat(),
            ..Definition::default()
        };
        let (cells, _) = measured(&definition, |variant, load, _| {
            let durable_us = if load < 2 { 500.0 } else { 2_500.0 };
            let us = [durable_us, durable_us * of_delay[0], 250.0, durable_us, 250.0][variant];
            json!({"rate": 1e5 * [1.0, of_delay[1], 1.02, of_delay[2], 1.02][variant], "all": {"latency_us": {"p50": us}}})
        });
        advise(&cells, &definition, is_reliable).unwrap()
    }

    fn texts(disk: &DiskAdvice) -> Vec<String> {
        disk.items.iter().map(|item| format!("{} | {}{}", item.heading, item.text, item.lines.concat())).collect()
    }

    #[test]
    fn each_disk_gets_the_cost_of_durability_the_risk_and_the_lines_for_zoo_cfg() {
        let advice = advice([3.0, 1.0, 1.0], true);
        assert_eq!(advice.recommendation, "Keep the default settings: no durable alternative was shown to be better.");
        assert_eq!(
            (advice.disks[0].disk.as_str(), advice.disks[1].disk.as_str()),
            ("Real disk", "Slower disk (fsync +2 ms)")
        );
        assert_eq!(
            texts(&advice.disks[1]),
            [
                "Cost of durability, compared with periodic | 1 client: p50 latency is higher, 2.50 ms vs. 250 µs (10.0×, \
                 10.0 to 10.0). saturated: throughput is equivalent (0.98×, 0.98 to 0.98).",
                "Cost of the slower disk | 1 client: p50 latency is higher, 2.50 ms vs. 500 µs (5.00×, 5.00 to 5.00). \
                 saturated: throughput is equivalent (1.00×, 1.00 to 1.00).",
                "delay | 1 client: p50 latency is higher, 7.50 ms vs. 2.50 ms (3.00×, 3.00 to 3.00).",
                "Without durability | A power failure or disk error of one server can lose acknowledged writes: \
                 those of about the last 10 ms with log.durability=interval:10; all that no quorum has fsynced with \
                 forceSync=no. Use that only for data that you can rebuild.",
                "zoo.cfg | Keep the default settings:log.durability=always",
            ]
        );
    }

    #[test]
    fn the_summary_for_a_terminal_has_the_advice_for_each_disk() {
        let results = CompareResults { advice: Some(advice([3.0, 1.0, 1.0], true)), ..CompareResults::default() };
        let text = summary::describe(&Definition::default(), &results, false);
        assert!(text.starts_with("\nReal disk\n- Cost of durability"), "{text}");
        assert!(text.contains("\n\nSlower disk (fsync +2 ms)\n- Cost of durability"), "{text}");
        assert!(text.ends_with("- zoo.cfg: Keep the default settings:\n    log.durability=always"), "{text}");
    }

    #[test]
    fn an_undecided_difference_is_stated_by_its_bound_if_that_is_small() {
        let describe = |rates: [f64; 3]| {
            let ratio = Ratio::paired(rates.map(|rate| (rate, 100.0)), crate::results::metric::Summary::Median);
            describe_effects(&vec![(
                "w",
                Finding { metric: &crate::results::metric::of_command("run")[0], values: [97.0, 100.0], ratio },
            )])
        };
        assert_eq!(
            describe([93.0, 97.0, 101.0]),
            "w: throughput differs by at most 13 %, if at all (0.97×, 0.88 to 1.07)."
        );
        assert!(describe([60.0, 97.0, 140.0]).starts_with("w: cannot tell whether throughput differs ("));
    }

    #[test]
    fn a_setting_is_recommended_only_if_it_hurts_no_load_and_the_machine_was_quiet() {
        let harmless = advice([1.0, 1.5, 1.2], true);
        assert!(harmless.recommendation.starts_with("Real disk: use delay."), "{harmless:?}");
        assert_eq!(harmless.disks[0].items.last().unwrap().lines, ["log.batch.max.delay.us=1000"]);
        assert!(advice([3.0, 1.5, 1.0], true).recommendation.starts_with("Keep the default"));
        assert!(advice([1.0, 1.5, 2.0], true).recommendation.starts_with("Real disk: use shorter delay."), "the best");
        let contended = advice([1.0, 1.5, 1.2], false);
        assert!(contended.recommendation.starts_with("No recommendation") && contended.disks.is_empty());
    }
}
