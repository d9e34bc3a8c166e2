//! Results of a comparison: one cell for each variant and workload.

use super::definition::Definition;
use super::metric::{Metric, Summary, of_command};
use super::variant::Variant;
use super::workload::Workload;
use crate::failover::Quantiles;
use crate::report::CurvePosition;
use crate::spread::Spread;
use crate::units::count;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize)]
pub struct Cell {
    pub label: String,
    pub workload: String,
    pub command: &'static str,
    /// Results of the command, one for each completed repetition.
    pub repetitions: Vec<Value>,
    /// Number of each of those repetitions.
    pub repetition_numbers: Vec<u32>,
    pub failures: Vec<String>,
    /// Problems of the warm-up that came before the workload.
    pub warnings: Vec<String>,
    /// Median of each metric over the repetitions.
    pub median: BTreeMap<&'static str, f64>,
    /// Number of values, minimum and maximum of each metric.
    pub spread: BTreeMap<&'static str, Spread>,
    /// The value that tables show: the maximum of a maximum, the median of all rounds of a failover, otherwise the median.
    pub overall: BTreeMap<&'static str, f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub curve: Option<CurvePosition>,
}

impl Cell {
    pub fn new(label: &str, workload: &str, command: &'static str) -> Cell {
        Cell { label: label.into(), workload: workload.into(), command, ..Cell::default() }
    }

    pub fn add(&mut self, repetition: u32, result: Value) {
        self.repetitions.push(result);
        self.repetition_numbers.push(repetition);
        for metric in of_command(self.command) {
            let values = self.repetitions.iter().filter_map(|result| metric.of(result));
            let Some(sample) = Spread::of(values) else { continue };
            let overall = match metric.summary {
                Summary::Median => sample.median,
                Summary::Maximum => sample.max,
                Summary::OfRounds(field) => Quantiles::of(self.rounds(field)).at("p50").unwrap_or(sample.median),
            };
            self.median.insert(metric.key, sample.median);
            self.spread.insert(metric.key, sample);
            self.overall.insert(metric.key, overall);
        }
    }

    /// Returns the values of a field, a number or a list, in all rounds of all repetitions.
    fn rounds(&self, field: &str) -> Vec<f64> {
        let rounds = self.repetitions.iter().filter_map(|result| result["rounds"].as_array()).flatten();
        let values = rounds.map(|round| &round[field]);
        let each = values.flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
        each.filter_map(Value::as_f64).collect()
    }

    /// Returns true if half of the repetitions of an open loop, or more, did not reach the offered rate.
    pub fn fell_behind(&self) -> bool {
        let behind = self.repetitions.iter().filter(|result| result["kept_up"] == false).count();
        behind > 0 && 2 * behind >= self.repetitions.len()
    }

    pub fn overall(&self, metric: &Metric) -> Option<f64> {
        self.overall.get(metric.key).copied()
    }

    /// Returns the range that is shown with the overall value; `None` for a maximum.
    pub fn range(&self, metric: &Metric) -> Option<Spread> {
        match metric.summary {
            Summary::Median => self.spread.get(metric.key).copied(),
            Summary::Maximum => None,
            Summary::OfRounds(field) => Spread::of(self.rounds(field)),
        }
    }

    /// Returns the values of this cell and another one, for each repetition that both have completed.
    pub fn pairs_with(&self, other: &Cell, metric: &Metric) -> Vec<(f64, f64)> {
        let value = |cell: &Cell, number: &u32| {
            metric.of(&cell.repetitions[cell.repetition_numbers.iter().position(|known| known == number)?])
        };
        self.repetition_numbers.iter().filter_map(|number| value(self, number).zip(value(other, number))).collect()
    }

    /// Returns the caveats that a reader of the metrics must know.
    pub fn remarks(&self) -> Vec<String> {
        let sum = |pointer: &str| -> u64 {
            self.repetitions.iter().filter_map(|result| result.pointer(pointer)?.as_u64()).sum()
        };
        let errors: u64 = self
            .repetitions
            .iter()
            .filter_map(|result| result.pointer("/all/errors").or(result.pointer("/rows/0/errors"))?.as_object())
            .flat_map(|errors| errors.values().filter_map(Value::as_u64))
            .sum();
        let told = [
            (sum("/unsent"), "scheduled operations never sent: the offered rate was not reached"),
            (sum("/unanswered"), "operations sent without a response"),
            (sum("/reconnections"), "connections lost"),
            (errors, "error replies"),
            (sum("/rows/0/setup_elections"), "elections during setup and warm-up"),
            (sum("/rows/0/setup_connections_lost"), "connections lost during setup and warm-up"),
            (sum("/verification/lost"), "ACKNOWLEDGED WRITES LOST"),
        ];
        let mut remarks: Vec<String> =
            told.iter().filter(|(n, _)| *n > 0).map(|(n, what)| format!("{} {what}", count(*n as f64))).collect();
        let warnings = self.repetitions.iter().filter_map(|result| result["warnings"].as_array());
        let warned = warnings.filter(|all| !all.is_empty());
        let (some, all) = (warned.clone().count(), self.repetitions.len());
        let first = warned.take(1).flatten().filter_map(Value::as_str);
        remarks.extend(first.map(|warning| format!("{warning} ({some} of {all} repetitions had warnings)")));
        remarks.extend(self.warnings.iter().cloned());
        remarks.extend(self.failures.iter().map(|failure| format!("failed: {failure}")));
        remarks
    }
}

/// Returns an empty cell for each variant and workload.
pub fn cells(definition: &Definition) -> Vec<Cell> {
    let of_variant = |variant: &Variant| {
        let cell =
            |load: &Workload| Cell { curve: load.curve.clone(), ..Cell::new(&variant.name, &load.name, load.command) };
        definition.workloads.iter().map(cell).collect::<Vec<_>>()
    };
    definition.variants.iter().flat_map(of_variant).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn cell_reports_medians_errors_warnings_and_lost_writes() {
        let mut cell = Cell::new("a", "w", "run");
        cell.add(1, json!({"rate": 5.0, "unsent": 1_200, "all": {"errors": {"NoNode": 2, "BadVersion": 1}}}));
        cell.add(2, json!({"rate": 7.0, "unsent": 0, "all": {"errors": {}}, "warnings": ["behind"]}));
        cell.failures.push("lost the connection".into());
        assert_eq!((cell.median["rate"], cell.spread["rate"].min, cell.spread["rate"].count), (6.0, 5.0, 2));
        let remarks = cell.remarks();
        assert!(remarks[0].starts_with("1,200 scheduled operations never sent"), "{remarks:?}");
        let rest = ["3 error replies", "behind (1 of 2 repetitions had warnings)", "failed: lost the connection"];
        assert_eq!(remarks[1..], rest);
        let mut cell = Cell::new("a", "w", "failover");
        cell.add(1, json!({"verification": {"lost": 1}}));
        assert_eq!(cell.remarks(), ["1 ACKNOWLEDGED WRITES LOST"]);
        assert_eq!(cell.median["lost_writes"], 1.0);
    }

    #[test]
    fn a_failed_repetition_does_not_shift_the_pairs() {
        let (mut one, mut other) = (Cell::new("a", "w", "run"), Cell::new("b", "w", "run"));
        (1..=3).for_each(|number| one.add(number, json!({"rate": number})));
        (2..=3).for_each(|number| other.add(number, json!({"rate": 10 * number})));
        assert_eq!(one.pairs_with(&other, &of_command("run")[0]), [(2.0, 20.0), (3.0, 30.0)]);
    }
}
