//! Extracts the screen and the measurements from a result of `check`, which embeds results of `run` and `failover`.

use super::caveats::{caveats, status_remarks};
use super::failover::from_failover;
use super::load::from_load;
use crate::reports::model::{Conclusions, Measurement};
use crate::results::check::Screen;
use crate::results::metric::has_errors;
use serde::Deserialize;
use serde_json::Value;
use std::path::Path;

pub fn from_check(
    file: &Path,
    result: &Value,
    conclusions: &mut Conclusions,
) -> Result<Vec<Measurement>, serde_json::Error> {
    let screen = Screen::deserialize(result)?;
    conclusions.warnings.extend(status_remarks(result).iter().map(|remark| format!("{}: {remark}", file.display())));
    conclusions.add_durability_warning(screen.durability_warning.as_deref());
    let is_not_durable = screen.durability_warning.is_some();
    conclusions.checks.push((file.display().to_string(), screen));

    let mut measurements = Vec::new();
    let mut add = |workload: String, result: &Value, measurement: Measurement| {
        let (remarks, has_errors) = (caveats(std::slice::from_ref(result)), has_errors(result));
        measurements.push(Measurement { workload: Some(workload), remarks, has_errors, is_not_durable, ..measurement });
    };
    for (server, load) in result["commit"].as_object().into_iter().flatten() {
        add(format!("commit latency through {server}"), load, from_load(load)?);
    }
    if let Some(rate) = result["load"]["offered_rate"].as_f64() {
        add(format!("latency at {rate} writes/s"), &result["load"], from_load(&result["load"])?);
    }
    if !result["saturation"].is_null() {
        add("highest write throughput".into(), &result["saturation"], from_load(&result["saturation"])?);
    }
    for (fault, failover) in result["failovers"].as_object().into_iter().flatten() {
        add(format!("leader {fault}"), failover, from_failover(failover)?);
    }
    Ok(measurements)
}
