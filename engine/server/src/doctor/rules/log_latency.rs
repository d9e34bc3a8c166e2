//! Rules about the measured write latency of the transaction log.

use crate::doctor::facts::Facts;
use crate::doctor::finding::CheckResult;
use crate::doctor::timing::{Percentiles, Timing};
use crate::doctor::units::format_micros;

/// Above this median, the disk dominates the latency of writes.
const SLOW_P50_US: f64 = 5_000.0;
/// Above this 99th percentile, clients notice the disk's tail latency.
const SLOW_P99_US: f64 = 20_000.0;
/// No volatile cache is flushed faster than this: a device that claims it probably ignores the flush.
const MIN_PLAUSIBLE_FLUSH_US: f64 = 25.0;

pub(super) fn log_writes(facts: &Facts) -> Vec<CheckResult> {
    let unusable =
        |timing: &Timing| Some(format!("{} cannot be used: {}", timing.driver, timing.unavailable.as_ref()?));
    let timing = facts.log.first();
    if let Some(found) = facts.log_failure.clone().or_else(|| unusable(timing?)) {
        let result = CheckResult::error(found)
            .because("a test write to a transaction log failed, and the server writes its log the same way")
            .with_fix("check the free space and the kernel log: df, dmesg | tail");
        return vec![result];
    }
    let Some(&Timing { driver, latency_us: Some(times), .. }) = timing else { return Vec::new() };
    [check_latency(facts, driver, times)].into_iter().chain(check_flush_plausible(facts, times)).collect()
}

fn check_latency(facts: &Facts, driver: &str, times: Percentiles) -> CheckResult {
    let Percentiles { p50, p99, max, .. } = times;
    let found =
        format!("p50 {} with {driver}, p99 {}, max {}", format_micros(p50), format_micros(p99), format_micros(max));
    let impact = "a durable write is acknowledged only after an fsync on a quorum, so disk latency adds to every write";
    let fix = "put the transaction log (dataLogDir) on a device with power-loss protection (enterprise NVMe), \
                  where an fsync takes 20 to 50 µs";
    if max > facts.requirements.min_failure_timeout_ms as f64 * 1e3 && facts.requirements.peers > 0 {
        return CheckResult::warning(found)
            .because("a stall of this length delays writes whenever a quorum needs this disk")
            .with_fix("check for other I/O on the disk (iostat -x 1), or for a failing disk (smartctl -a, dmesg)")
            .with_fix(fix);
    }
    let result = CheckResult::warning(found).because(impact).with_fix(fix);
    result.with_fix("check for other I/O on the disk: iostat -x 1").only_if(p50 > SLOW_P50_US || p99 > SLOW_P99_US)
}

/// Warns if the log's device has a volatile cache, and the median write is too quick to have flushed it.
fn check_flush_plausible(facts: &Facts, times: Percentiles) -> Option<CheckResult> {
    let devices = &facts.log_storage()?.devices;
    let is_volatile = devices.iter().any(|device| device.write_cache.as_deref() == Some("write back"));
    let found = format!("an fsync takes only {}, although the device has a volatile cache", format_micros(times.p50));
    let impact = "a volatile cache cannot be flushed that quickly: the device or the hypervisor (cache=unsafe) may be \
               ignoring flushes, so a power failure could lose acknowledged writes";
    let fix = "ask the operator of the hypervisor or storage array whether flushes are honored; test it by cutting \
                  the power under load";
    (is_volatile && times.p50 < MIN_PLAUSIBLE_FLUSH_US)
        .then(|| CheckResult::warning(found).because(impact).with_fix(fix))
}
