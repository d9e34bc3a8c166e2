//! Measures the memory of this process against its limit. Executors measure at every tick: at full speed, clients could
//! add hundreds of megabytes between two checks of the operator's thread.

use parking_lot::Mutex;
use ringkeeper_core::memory::{MemoryBound, Pressure};
use ringkeeper_status::MemoryUse;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Number of paths that the status names.
const MAX_NAMED_PATHS: usize = 5;

/// A measurement, with the bound that was effective.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Measurement {
    pub(crate) bound: MemoryBound,
    /// Anonymous resident memory in bytes.
    pub(crate) used: u64,
    pub(crate) pressure: Pressure,
    /// See [`Tree::freed_memory`](ringkeeper_core::tree::Tree::freed_memory).
    pub(super) freed: u64,
    /// The part of `freed` that was freed before `used` last came near the bound. It may have been returned to the
    /// system since, so it does not count as reusable.
    freed_earlier: u64,
}

#[derive(Debug)]
pub(super) struct MemoryMeter {
    /// `/proc/self/statm`. It stays open: a read then costs one system call, and works when descriptors have run out.
    statm: Option<File>,
    last: Mutex<Measurement>,
    growing: Mutex<GrowingPaths>,
}

/// The paths that are filling the memory.
#[derive(Debug, Default)]
struct GrowingPaths {
    /// The last ones that have used up their allowance during the current memory pressure.
    exhausted: Vec<String>,
    /// The namespace that has grown most, while memory usage is high.
    fastest: Option<String>,
}

impl MemoryMeter {
    pub(super) fn new() -> MemoryMeter {
        let last = Measurement {
            bound: MemoryBound { limit: 0, percent: 0 },
            used: 0,
            pressure: Pressure::None,
            freed: 0,
            freed_earlier: 0,
        };
        MemoryMeter { statm: File::open("/proc/self/statm").ok(), last: Mutex::new(last), growing: Mutex::default() }
    }

    pub(super) fn last_usage(&self) -> MemoryUse {
        let Measurement { bound, used, pressure, .. } = *self.last.lock();
        MemoryUse { used, limit: bound.limit, short: pressure != Pressure::None }
    }

    pub(super) fn growing_paths(&self) -> Vec<String> {
        let growing = self.growing.lock();
        if growing.exhausted.is_empty() { Vec::from_iter(growing.fastest.clone()) } else { growing.exhausted.clone() }
    }

    /// Logs that a path has used up its allowance, unless another executor has just reported it.
    pub(super) fn report_exhausted(&self, path: String) {
        let exhausted = &mut self.growing.lock().exhausted;
        if self.last_usage().short && !exhausted.contains(&path) {
            warn!(path, "memory pressure: rejecting writes that add data below this path, because it keeps growing");
            exhausted.insert(0, path);
            exhausted.truncate(MAX_NAMED_PATHS);
        }
    }

    /// Notes the namespace that has grown most, and logs it if memory usage is high.
    pub(super) fn report_fastest(&self, path: Option<String>) {
        let memory = self.last_usage();
        let path = path.filter(|_| memory.is_high());
        if std::mem::replace(&mut self.growing.lock().fastest, path.clone()) != path
            && let Some(path) = path
        {
            let (used_mib, limit_mib) = (memory.used >> 20, memory.limit >> 20);
            warn!(path, used_mib, limit_mib, "memory usage is high, and the znodes below this path have grown most");
        }
    }

    /// Replaces the bound from the next measurement on.
    pub(super) fn set_bound(&self, bound: MemoryBound) {
        self.last.lock().bound = bound;
    }

    pub(super) fn set_freed(&self, bytes: u64) {
        self.last.lock().freed = bytes;
    }

    /// Measures the memory in use. If that fails, the last value stays, so that memory pressure does not end. Without
    /// `/proc` it is always 0: the server then runs without a limit, which it has no means to enforce.
    pub(super) fn measure(&self) -> Measurement {
        self.record(self.read_used_bytes().unwrap_or_else(|| self.last_usage().used))
    }

    /// Returns the resident anonymous memory of this process in bytes. Swapped pages do not count.
    fn read_used_bytes(&self) -> Option<u64> {
        // The file has seven numbers of up to 20 digits, in pages: total size, resident, file-backed, and others.
        let mut text = [0; 160];
        let length = self.statm.as_ref()?.read_at(&mut text, 0).ok()?;
        let mut pages = str::from_utf8(&text[..length]).ok()?.split(' ').skip(1).map(str::parse::<u64>);
        let (resident, file_backed) = (pages.next()?.ok()?, pages.next()?.ok()?);
        Some(resident.saturating_sub(file_backed) * rustix::param::page_size() as u64)
    }

    /// Records that `used` bytes are in use, and logs it if memory pressure begins or ends.
    fn record(&self, used: u64) -> Measurement {
        let mut last = self.last.lock();
        let Measurement { bound, freed, .. } = *last;
        let freed_earlier = if bound.is_near(used) { last.freed_earlier.min(freed) } else { freed };
        let pressure = bound.pressure(used, freed - freed_earlier, last.pressure);
        let measurement = Measurement { bound, used, pressure, freed, freed_earlier };
        let before = std::mem::replace(&mut *last, measurement);
        drop(last);
        let (used_mib, limit_mib) = (used >> 20, measurement.bound.limit >> 20);
        match (before.pressure, pressure) {
            (Pressure::None | Pressure::Severe, Pressure::Moderate { .. }) => error!(
                used_mib,
                limit_mib,
                "memory pressure: rejecting the writes of applications that keep growing; delete their znodes, give \
                 the server more memory, or adjust memory.refuse.percent and memory.limit.bytes"
            ),
            (Pressure::None | Pressure::Moderate { .. }, Pressure::Severe) => error!(
                used_mib,
                limit_mib,
                "memory pressure: rejecting new sessions and writes that add data until memory is freed; delete \
                 znodes, give the server more memory, or adjust memory.refuse.percent and memory.limit.bytes. Clients \
                 on this machine can still open a few sessions to read and delete"
            ),
            (Pressure::Moderate { .. } | Pressure::Severe, Pressure::None) => {
                self.growing.lock().exhausted.clear();
                info!(used_mib, limit_mib, "memory usage is back to normal: accepting new sessions and writes again")
            }
            _ => {}
        }
        measurement
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_pressure_clears_only_well_below_the_bound() {
        let meter = MemoryMeter::new();
        meter.set_bound(MemoryBound { limit: 1000, percent: 99 });
        for (used, short) in [(989, false), (990, true), (975, true), (900, false), (975, false)] {
            meter.record(used);
            assert_eq!(meter.last_usage(), MemoryUse { used, limit: 1000, short });
        }
    }

    #[test]
    fn memory_that_deletes_have_freed_counts_as_free_within_half_of_the_reserve() {
        let meter = MemoryMeter::new();
        meter.set_bound(MemoryBound { limit: 1000, percent: 90 });
        let is_short = |used, freed| {
            meter.set_freed(freed);
            meter.record(used).pressure != Pressure::None
        };
        assert!(is_short(905, 0) && is_short(905, 20) && !is_short(905, 300));
        assert!(!is_short(945, 300) && is_short(950, 300), "large values do not fit into the gaps");
        assert!(is_short(946, 300) && !is_short(930, 300), "a peak does not keep the pressure on");
        assert!(!is_short(500, 300) && is_short(900, 300), "the system has that memory back");
    }

    #[test]
    fn memory_in_use_is_measured() {
        let block = std::hint::black_box(vec![1u8; 64 << 20]);
        let (used, limit) = (MemoryMeter::new().measure().used, ringkeeper_host::cgroup::memory_limit().unwrap());
        assert!(used > block.len() as u64 && used < limit, "{used} of {limit}");
    }
}
