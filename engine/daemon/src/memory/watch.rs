//! Periodically adapts the process to its memory limit, which can change while it runs.

use super::MemoryMeter;
use super::trim_schedule::TrimSchedule;
use ringkeeper_config::Limits;
use ringkeeper_core::memory::MemoryBound;
use ringkeeper_host::cgroup::memory_limit;
use ringkeeper_host::clock::process_time;
use std::time::{Duration, Instant};

/// Interval at which the memory limit is read again. The limit of a cgroup can change, but rarely does.
const LIMIT_REFRESH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct MemoryWatch {
    /// Time of the last reading, and the memory of the machine or its cgroup.
    system_limit: Option<(Instant, u64)>,
    trims: TrimSchedule,
}

impl MemoryWatch {
    /// Updates the limit, measures the memory in use, and releases free memory if a trim is due.
    pub(crate) fn poll(&mut self, meter: &MemoryMeter, limits: &Limits, had_traffic: bool, now: Instant) {
        let configured = limits.memory;
        let limit = configured.bytes.unwrap_or_else(|| self.cached_system_limit(now));
        meter.set_bound(MemoryBound { limit, percent: configured.percent });
        let memory = meter.measure();
        self.trims.record_freed(now, meter.freed());
        if had_traffic {
            self.trims.record_traffic(now, memory.used, limit);
        }
        if self.trims.poll(now, process_time(), memory.used, memory.bound.is_near(memory.used)) {
            self.trims.record_trim(now, memory.used, meter.trim().used);
        }
    }

    /// Returns the memory of the machine or its cgroup in bytes, from a cache; 0 if it is unknown.
    fn cached_system_limit(&mut self, now: Instant) -> u64 {
        self.system_limit.take_if(|(read_at, _)| now - *read_at >= LIMIT_REFRESH_INTERVAL);
        self.system_limit.get_or_insert_with(|| (now, memory_limit().unwrap_or(0))).1
    }
}
