//! The result of `run --until-saturated`.

use crate::units::exact;
use loadgen_driver::times::Percentiles;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct Saturation {
    /// The condition, as it was given on the command line.
    pub bound: String,
    /// The highest offered rate that was sustained within the bound.
    pub rate: Option<f64>,
    /// The lowest offered rate that was not.
    pub broke_at: Option<f64>,
    pub steps: Vec<Step>,
}

impl Saturation {
    /// Returns the result as text.
    pub fn describe(&self) -> String {
        let offered = |rate: f64| format!("{}/s offered", exact(rate));
        match (self.rate, self.broke_at) {
            (Some(held), Some(failed)) => {
                let reason =
                    self.steps.iter().find(|step| step.offered_rate == failed).map_or("", |step| &step.verdict);
                format!("{} holds up to {}; at {}: {reason}", self.bound, offered(held), offered(failed))
            }
            (Some(held), None) => format!("{} holds at {}, the highest rate that was tried", self.bound, offered(held)),
            (None, _) => format!("{} does not hold at any rate that was tried", self.bound),
        }
    }
}

/// The measurement at one offered rate.
#[derive(Clone, Debug, Serialize)]
pub struct Step {
    pub offered_rate: f64,
    /// Achieved operations per second.
    pub rate: f64,
    /// Whether the servers sustained the offered rate within the bound.
    pub held: bool,
    /// The reason for `held`, as text.
    pub verdict: String,
    /// Latency from the intended time.
    pub latency_us: Option<Percentiles>,
    /// Latency from sending.
    pub service_us: Option<Percentiles>,
    pub errors: u64,
    /// Scheduled operations that were never sent.
    pub unsent: u64,
    pub server_cpu_us_per_op: Option<f64>,
}
