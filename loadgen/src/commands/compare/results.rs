//! The results of `compare`, as `compare.json` stores them.

use super::cells::Cell;
use super::conclusions::Conclusions;
use crate::commands::probe;
use crate::results::advice::Advice;
use crate::results::status::Status;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize)]
pub struct CompareResults {
    pub status: Status,
    /// Failures outside of the cells.
    pub failures: Vec<String>,
    /// Reasons why all results may be unreliable.
    pub warnings: Vec<String>,
    /// Says which variants can lose acknowledged writes.
    pub durability_warning: Option<String>,
    /// Number of repetitions that were started.
    pub repetitions: u32,
    pub advice: Option<Advice>,
    /// Version that the servers report, by variant.
    pub versions: BTreeMap<String, String>,
    /// The servers' machines, by variant, for servers that commands started.
    pub hosts: BTreeMap<String, Vec<String>>,
    pub warm_ups: Vec<InitialWarmUp>,
    pub cells: Vec<Cell>,
    #[serde(flatten)]
    pub conclusions: Conclusions,
    /// Baseline latencies of the machine, if a variant uses its disk and the probe succeeded.
    #[serde(rename = "floor")]
    pub baseline_latencies: Option<probe::ProbeResults>,
}

/// The warm-up of freshly started servers. That of each workload is in its own result.
#[derive(Debug, Serialize)]
pub struct InitialWarmUp {
    pub variant: String,
    pub repetition: u32,
    /// The `warm_up` object in the result of `loadgen run`.
    #[serde(flatten)]
    pub result: Value,
}
