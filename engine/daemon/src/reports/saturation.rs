//! Notices that a server's only event loop is its limit, although the host has idle cores.

use crate::executor::DEDICATED_CORES;
use ringkeeper_host::procfs::{Files, Host};
use std::time::{Duration, Instant};

/// Share of the time from which a loop counts as saturated. Interrupts take some of its core.
const SATURATED_SHARE: f64 = 0.85;
/// A shorter burst is no reason to change the configuration.
const SUSTAINED_FOR: Duration = Duration::from_secs(30);
/// Idle cores that client executors need to be of use.
const SPARE_CORES: f64 = 2.0;

const NOTE: &str = "its only event loop is saturated while other cores are idle; if they are reserved for this server, \
                    set profile=dedicated (docs/guides/tuning.md#more-cores)";

#[derive(Default)]
pub(super) struct Saturation {
    /// Time of the last sample, and the loop's CPU time then.
    last: Option<(Instant, Duration)>,
    saturated_for: Duration,
}

impl Saturation {
    /// Takes a sample of the loop's CPU time. Returns the note for the operator, if it applies.
    pub(super) fn sample(&mut self, now: Instant, busy: Duration) -> Option<&'static str> {
        let host_has_spare_cores = || {
            let load = Host.text("/proc/loadavg").and_then(|text| text.split(' ').next()?.parse().ok());
            has_spare_cores(std::thread::available_parallelism().map_or(1, usize::from), load.unwrap_or(1.0))
        };
        (self.is_sustained(now, busy) && host_has_spare_cores()).then_some(NOTE)
    }

    fn is_sustained(&mut self, now: Instant, busy: Duration) -> bool {
        let (before, busy_before) = self.last.replace((now, busy)).unwrap_or((now, busy));
        let elapsed = now.duration_since(before);
        let is_saturated = busy.saturating_sub(busy_before) >= elapsed.mul_f64(SATURATED_SHARE);
        self.saturated_for = if is_saturated { self.saturated_for + elapsed } else { Duration::ZERO };
        self.saturated_for >= SUSTAINED_FOR
    }
}

fn has_spare_cores(cores: usize, load_average: f64) -> bool {
    cores >= DEDICATED_CORES && cores as f64 - load_average >= SPARE_CORES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sustained_saturation_counts() {
        let (mut saturation, mut now, mut busy) = (Saturation::default(), Instant::now(), Duration::ZERO);
        let results = [0, 9, 10, 8, 9, 9, 9, 10, 2].map(|busy_seconds| {
            (now, busy) = (now + Duration::from_secs(10), busy + Duration::from_secs(busy_seconds));
            saturation.is_sustained(now, busy)
        });
        assert_eq!(results, [false, false, false, false, false, false, true, true, false]);
    }

    #[test]
    fn small_or_busy_hosts_have_no_spare_cores() {
        let hosts = [(3, 1.0), (4, 1.3), (8, 7.0)];
        assert_eq!(hosts.map(|(cores, load)| has_spare_cores(cores, load)), [false, true, false]);
    }
}
