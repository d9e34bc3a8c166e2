//! The text summary of `self-test`.

use super::results::{BaselineLatency, SelfTestResults};
use crate::results::summary::footer;
use crate::units::count;
use loadgen_driver::times::Times;

pub fn summary(results: &SelfTestResults) -> String {
    let mut text = format!("maximum rate, pipelined: {}/s", count(results.maximum.rate));
    if let Some(us) = results.maximum.loadgen.cpu_us_per_op {
        text += &format!("\nCPU time per operation at that rate: {us:.2} µs");
    }
    if let Some(server) = results.maximum.server.as_ref().and_then(|server| server.cost.cpu_us_per_op) {
        text += &format!(" (null server: {server:.2} µs)");
    }
    text.push('\n');
    if let Some(half) = &results.half {
        text +=
            &format!("open loop of {}/s, {}/s completed:\n", count(half.offered_rate.unwrap_or(0.0)), count(half.rate));
        let baseline = |times: fn(&BaselineLatency) -> &Times| {
            results.baseline.as_ref().and_then(|baseline| times(baseline).percentiles())
        };
        for (name, times) in [
            ("from the scheduled time", half.all.latency_us),
            ("from the send time", half.all.service_us),
            ("timer delay", baseline(|baseline| &baseline.timer_us)),
            ("loopback round trip", baseline(|baseline| &baseline.loopback_us)),
        ] {
            if let Some(times) = times {
                text += &format!("  {name:<24} {}\n", times.describe(["p50", "p99", "p99.9", "max"]));
            }
        }
    }
    let failures = [&results.maximum].into_iter().chain(&results.half).flat_map(|measured| measured.failures.clone());
    text + &footer(results.status(), &failures.collect::<Vec<_>>())
}
