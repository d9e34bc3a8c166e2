//! Assigns a run to a throughput/latency curve.

use super::settings;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The curve to which a run belongs, and its position on it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CurvePosition {
    /// The workload without its level. Equal for all runs of a curve.
    pub family: String,
    pub title: String,
    /// The offered rate of an open loop, or the connections of a closed loop; 0 if the settings lack it.
    pub level: f64,
}

impl CurvePosition {
    /// Derives the position from the settings of a `run`.
    pub fn from_settings(settings: &Map<String, Value>) -> CurvePosition {
        let mut family = settings::workload(settings);
        let is_open_loop =
            ["rate", "until_saturated"].iter().any(|key| family.get(*key).is_some_and(|value| !value.is_null()));
        family.remove("until_saturated");
        let level = family.remove(if is_open_loop { "rate" } else { "connections" }).and_then(|level| level.as_f64());
        let varied = if is_open_loop {
            "open loop at increasing rates"
        } else {
            "closed loop with increasing numbers of connections"
        };
        let title = format!("{}; {varied}", settings::title("run", &family));
        CurvePosition { family: Value::Object(family).to_string(), title, level: level.unwrap_or_default() }
    }

    /// Returns the position on another curve, which is measured under the condition that `suffix` names.
    pub fn with_suffix(&self, suffix: &str) -> CurvePosition {
        CurvePosition { family: self.family.clone() + suffix, title: self.title.clone() + suffix, level: self.level }
    }
}
