//! Results of a comparison: one cell for each variant and workload.

use super::definition::Definition;
use super::disk::disk_name;
use super::workload::Workload;
use crate::reports::curve_position::CurvePosition;
use crate::results::durability;
use crate::results::metric::{Metric, Summary, has_errors, of_command};
use crate::results::spread::{Quantiles, Spread};
use crate::results::verdict::{Finding, Ratio};
use crate::servers::variant::Variant;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// All repetitions of one workload on one variant.
#[derive(Debug, Default, Serialize)]
pub struct Cell {
    /// Name of the variant.
    pub label: String,
    /// True if the variant acknowledges writes before their fsync.
    pub not_durable: bool,
    pub workload: String,
    /// Name of the workload without the suffix for its emulated disk.
    pub load: String,
    /// Name of the emulated disk, if there is one.
    pub disk: Option<String>,
    pub command: &'static str,
    /// Key of the metric by which the verdict is made.
    pub primary_metric: &'static str,
    /// Ratio of that metric to the baseline's. `None` for the baseline itself, without one, or with fewer than two
    /// repetitions in common.
    pub baseline_ratio: Option<Ratio>,
    /// Results of the command, one for each completed repetition.
    pub repetitions: Vec<Value>,
    /// The repetition, counted from 1, that produced each entry of `repetitions`.
    pub repetition_numbers: Vec<u32>,
    pub failures: Vec<String>,
    /// Problems of the warm-up that came before the workload.
    pub warnings: Vec<String>,
    /// Median of each metric over the repetitions.
    pub median: BTreeMap<&'static str, f64>,
    /// Number of values, minimum and maximum of each metric.
    pub spread: BTreeMap<&'static str, Spread>,
    /// The value that tables show: the maximum of a maximum, the median of all rounds of a failover, otherwise the
    /// median.
    pub overall: BTreeMap<&'static str, f64>,
    /// Position on a throughput/latency curve; only for `run`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub curve: Option<CurvePosition>,
}

impl Cell {
    pub fn new(label: &str, workload: &str, command: &'static str) -> Cell {
        Cell { label: label.into(), workload: workload.into(), command, ..Cell::default() }
    }

    /// Adds the result of a repetition, and recomputes the summaries.
    pub fn add(&mut self, repetition: u32, result: Value) {
        // A start command or a file on the host may have changed the durability.
        self.not_durable |= result["durability_warning"].is_string();
        self.repetitions.push(result);
        self.repetition_numbers.push(repetition);
        for metric in of_command(self.command) {
            let values = self.repetitions.iter().filter_map(|result| metric.value_in(result));
            let Some(spread) = Spread::of(values) else { continue };
            let overall = match metric.summary {
                Summary::Median => spread.median,
                Summary::Maximum => spread.max,
                Summary::OfRounds(_) => {
                    Quantiles::of(self.repetitions.iter().flat_map(|result| metric.samples(result))).p50
                }
            };
            self.median.insert(&metric.key, spread.median);
            self.spread.insert(&metric.key, spread);
            self.overall.insert(&metric.key, overall);
        }
    }

    /// Returns the primary metric, or the command's first metric while none has been chosen.
    pub fn primary(&self) -> &'static Metric {
        let metrics = of_command(self.command);
        metrics.iter().find(|metric| metric.key == self.primary_metric).unwrap_or(&metrics[0])
    }

    /// Returns true if half of the repetitions of an open loop, or more, did not reach the offered rate.
    pub fn missed_offered_rate(&self) -> bool {
        let overloaded = self.repetitions.iter().filter(|result| result["kept_up"] == false).count();
        overloaded > 0 && 2 * overloaded >= self.repetitions.len()
    }

    pub fn overall(&self, metric: &Metric) -> Option<f64> {
        self.overall.get(metric.key.as_str()).copied()
    }

    /// Compares a metric with another cell's; `None` if one of them lacks it.
    pub fn compare_with<'m>(&self, other: &Cell, metric: &'m Metric) -> Option<Finding<'m>> {
        let values = [self.overall(metric)?, other.overall(metric)?];
        let ratio = Ratio::paired(self.pairs_with(other, metric), metric.summary);
        let has_errors = [self, other].map(Cell::has_errors);
        Some(Finding { metric, values, ratio: ratio.map(|ratio| ratio.with_errors(has_errors)) })
    }

    /// Like [`Cell::compare_with`], for a report: `None` also if a repetition has too few samples for the metric.
    pub fn finding<'m>(&self, other: &Cell, metric: &'m Metric) -> Option<Finding<'m>> {
        self.compare_with(other, metric).filter(|_| !self.lacks_samples(metric) && !other.lacks_samples(metric))
    }

    pub fn lacks_samples(&self, metric: &Metric) -> bool {
        self.repetitions.iter().any(|result| metric.lacks_samples(result))
    }

    pub fn has_errors(&self) -> bool {
        self.repetitions.iter().any(has_errors)
    }

    /// Returns the name of the variant for a sentence.
    pub fn name(&self) -> String {
        durability::label(&self.label, self.not_durable)
    }

    /// Returns the values of this cell and another one, for each repetition in which both have the metric.
    fn pairs_with(&self, other: &Cell, metric: &Metric) -> Vec<(f64, f64)> {
        let value = |cell: &Cell, number: &u32| {
            metric.value_in(&cell.repetitions[cell.repetition_numbers.iter().position(|known| known == number)?])
        };
        self.repetition_numbers.iter().filter_map(|number| value(self, number).zip(value(other, number))).collect()
    }
}

/// Returns an empty cell for each variant and workload, at the index `variant * workloads + workload`.
pub fn empty_cells(definition: &Definition) -> Vec<Cell> {
    let of_variant = |variant: &Variant| {
        let cell = |workload: &Workload| Cell {
            not_durable: variant.weak_durability.is_some(),
            load: workload.base_name.clone(),
            disk: workload.sync_delay_us.map(|us| disk_name(Some(us))),
            curve: workload.curve.clone(),
            ..Cell::new(&variant.name, &workload.name, workload.command.name())
        };
        definition.workloads.iter().map(cell).collect::<Vec<_>>()
    };
    definition.variants.iter().flat_map(of_variant).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn overall_value_is_the_median_the_worst_repetition_or_the_median_of_all_rounds() {
        let mut cell = Cell::new("a", "kill", "failover");
        for (number, gaps, lost) in [(1, [1.0, 2.0, 3.0], 0), (2, [4.0, 4.5, 50.0], 1), (3, [6.0, 7.0, 8.0], 0)] {
            let (rounds, quantiles) =
                (gaps.map(|gap| json!({"write_gap_ms": gap})), json!({"p50": gaps[0], "max": gaps[2]}));
            cell.add(number, json!({"write_gap_ms": quantiles, "rounds": rounds, "verification": {"lost": lost}}));
        }
        assert_eq!(
            ["write_gap_p50_ms", "write_gap_max_ms", "lost_writes"].map(|key| cell.overall[key]),
            [4.5, 50.0, 1.0]
        );
        let spread = cell.spread["write_gap_p50_ms"];
        assert_eq!((cell.median["write_gap_p50_ms"], spread.min, spread.count), (4.0, 1.0, 3));
    }

    #[test]
    fn a_failed_repetition_does_not_shift_the_pairs() {
        let (mut one, mut other) = (Cell::new("a", "w", "run"), Cell::new("b", "w", "run"));
        (1..=3).for_each(|number| one.add(number, json!({"rate": number})));
        (2..=3).for_each(|number| other.add(number, json!({"rate": 10 * number})));
        assert_eq!(one.pairs_with(&other, &of_command("run")[0]), [(2.0, 20.0), (3.0, 30.0)]);
    }
}
