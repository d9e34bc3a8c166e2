//! Extracts the data for a report from a document of any command.

mod caveats;
mod check;
mod comparison;
mod failover;
mod generic;
mod load;

use crate::reports::curve_position::CurvePosition;
use crate::reports::document::{Document, malformed_message};
use crate::reports::model::{Conclusions, Measurement};
use crate::results::metric::has_errors;
use anyhow::{Context, Result, ensure};
use caveats::caveats;
use check::from_check;
use comparison::from_comparison;
use failover::from_failover;
use generic::from_any_result;
use load::from_load;
use serde::Deserialize;
use serde_json::Value;
use std::path::Path;

/// Extracts the measurements of a document, and adds its conclusions to `conclusions`.
pub fn measurements(file: &Path, document: &Document, conclusions: &mut Conclusions) -> Result<Vec<Measurement>> {
    let command = document.command.as_str();
    let extracted = match command {
        "run" | "fill" => {
            let position = (command == "run").then(|| CurvePosition::from_settings(&document.settings));
            from_load(&document.result).map(|load| Measurement { position, ..load })
        }
        "failover" => {
            let fault = document.settings.get("fault").and_then(Value::as_str).unwrap_or_default();
            let failover = Some((fault.to_owned(), document.result.clone()));
            from_failover(&document.result).map(|measurement| Measurement { failover, ..measurement })
        }
        "check" => {
            return from_check(file, &document.result, conclusions).with_context(|| malformed_message(file, command));
        }
        "compare" => {
            // These warnings are optional: a document without a valid list of them can still be reported.
            conclusions.omissions.extend(
                Vec::deserialize(document.settings.get("warnings").unwrap_or(&Value::Null)).unwrap_or_default(),
            );
            return from_comparison(document, conclusions).with_context(|| malformed_message(file, command));
        }
        _ => Ok(from_any_result(&document.result)),
    };
    let mut measurement = extracted.with_context(|| malformed_message(file, command))?;
    measurement.remarks = caveats(std::slice::from_ref(&document.result));
    measurement.has_errors = has_errors(&document.result);
    let durability_warning = document.result["durability_warning"].as_str();
    measurement.is_not_durable = durability_warning.is_some();
    conclusions.add_durability_warning(durability_warning);
    let has_results = !measurement.metrics.is_empty();
    ensure!(has_results, "{}: the output of `loadgen {command}` has no results to show", file.display());
    Ok(vec![measurement])
}
