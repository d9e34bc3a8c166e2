//! The results of `self-test`, and their metrics for `--fail-if`.

use crate::results::measured::Measured;
use crate::results::metric::{Metric, Unit};
use crate::results::status::Status;
use crate::results::threshold::Metrics;
use loadgen_driver::times::Times;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub struct SelfTestResults {
    /// Measurement at the maximum rate.
    pub maximum: Measured,
    /// Measurement at half of the maximum or at the given rate; `None` if the first one did not complete, or that rate
    /// is below 1/s.
    pub half: Option<Measured>,
    /// Baseline latencies of the machine; `None` without the second measurement.
    #[serde(rename = "floor")]
    pub baseline: Option<BaselineLatency>,
}

impl SelfTestResults {
    /// Returns the status of the last measurement that ran.
    pub fn status(&self) -> Status {
        self.half.as_ref().unwrap_or(&self.maximum).status
    }
}

/// Latencies of the machine, measured without loadgen's event loop and without load.
#[derive(Clone, Debug, Serialize)]
pub struct BaselineLatency {
    /// Wake-up delay of an otherwise idle thread, at the rate of the second measurement.
    pub timer_us: Times,
    /// Round trip between two threads over loopback.
    pub loopback_us: Times,
}

impl Metrics for SelfTestResults {
    fn metrics() -> Vec<Metric> {
        let times = |name, path| Metric::percentiles(name, path, Unit::MICROS, &["p50", "p99", "p99.9", "max"]);
        let numbers = Metric::numbers(&[("rate", "/maximum/rate"), ("cpu", "/maximum/loadgen/cpu_us_per_op")]);
        [numbers, times("", "/half/all/latency_us"), times("service", "/half/all/service_us")].concat()
    }
}
