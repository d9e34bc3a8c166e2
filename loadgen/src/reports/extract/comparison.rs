//! Extracts the measurements and conclusions from a result of `compare`, which embeds results of other commands.

use super::caveats::{caveats, status_remarks};
use super::failover::from_failover;
use super::generic::from_any_result;
use super::load::from_load;
use crate::reports::curve_position::CurvePosition;
use crate::reports::document::Document;
use crate::reports::model::{Conclusions, Measurement, series};
use crate::results::durability;
use crate::results::metric::{has_errors, of_command};
use crate::results::verdict::Ratio;
use crate::servers::variant::is_durability_key;
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
struct Comparison {
    cells: Vec<Cell>,
    #[serde(flatten)]
    conclusions: Conclusions,
}

/// The repetitions of one variant under one workload.
#[derive(Deserialize)]
struct Cell {
    label: String,
    workload: String,
    #[serde(default)]
    command: String,
    repetitions: Vec<Value>,
    #[serde(default)]
    failures: Vec<String>,
    #[serde(default)]
    warnings: Vec<String>,
    curve: Option<CurvePosition>,
    primary_metric: Option<String>,
    load: Option<String>,
    disk: Option<String>,
    baseline_ratio: Option<Ratio>,
    /// Missing in older documents.
    not_durable: Option<bool>,
}

/// Reads a result of `compare`: every repetition is a measurement. Merges its conclusions into `conclusions`.
pub fn from_comparison(
    document: &Document,
    conclusions: &mut Conclusions,
) -> Result<Vec<Measurement>, serde_json::Error> {
    let result = &document.result;
    let comparison = Comparison::deserialize(result)?;
    conclusions.warnings.extend(comparison.conclusions.warnings.into_iter().chain(status_remarks(result)));
    // The advice of one comparison does not hold for the charts of several.
    conclusions.advice = if conclusions.verdicts.is_empty() { comparison.conclusions.advice } else { None };
    conclusions.add_durability_warning(comparison.conclusions.durability_warning.as_deref());
    conclusions.undecided = comparison.conclusions.undecided;
    conclusions.verdicts.extend(comparison.conclusions.verdicts);
    conclusions.findings.extend(comparison.conclusions.findings);
    let mut measurements = Vec::new();
    for cell in comparison.cells {
        let is_not_durable = cell.not_durable.unwrap_or_else(|| has_weak_durability_setting(document, &cell.label));
        let failures = cell.failures.iter().map(|failure| format!("failed: {failure}"));
        let mut remarks = caveats(&cell.repetitions).into_iter().chain(cell.warnings).chain(failures).collect();
        let mut repetitions: Vec<Option<&Value>> = cell.repetitions.iter().map(Some).collect();
        if repetitions.is_empty() {
            // A cell without any result gets an empty measurement, which carries its failures.
            repetitions.push(None);
        }
        for repetition in repetitions {
            let measured = match (repetition, cell.command.as_str()) {
                (None, _) => Measurement::default(),
                (Some(result), "failover") => from_failover(result)?,
                // Older documents do not name the command.
                (Some(result), "" | "run") => from_load(result)?,
                (Some(result), other) => {
                    Measurement { metrics: series(of_command(other), result), ..from_any_result(result) }
                }
            };
            measurements.push(Measurement {
                label: Some(durability::label(&cell.label, is_not_durable)),
                is_not_durable,
                has_errors: repetition.is_some_and(has_errors),
                workload: Some(cell.workload.clone()),
                // The remarks cover the whole cell, so only its first measurement gets them.
                remarks: std::mem::take(&mut remarks),
                position: cell.curve.clone(),
                primary_metric: cell.primary_metric.clone().or(measured.primary_metric),
                load: cell.load.clone(),
                disk: cell.disk.clone(),
                baseline_ratio: cell.baseline_ratio,
                ..measured
            });
        }
    }
    Ok(measurements)
}

fn has_weak_durability_setting(document: &Document, variant: &str) -> bool {
    let mut variants = document.settings.get("variants").and_then(Value::as_array).into_iter().flatten();
    let settings = variants.find(|other| other["name"] == variant).and_then(|found| found["settings"].as_object());
    settings.into_iter().flatten().any(|(key, value)| is_durability_key(key) && value != "always" && value != "yes")
}
