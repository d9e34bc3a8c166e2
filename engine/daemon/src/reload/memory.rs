//! Measures the memory of this process against its limit. Executors measure at every tick: at full speed, clients could
//! add hundreds of megabytes between two checks of the operator's thread.

use parking_lot::Mutex;
use ringkeeper_core::memory::MemoryBound;
use ringkeeper_status::MemoryUse;
use std::fs::File;
use std::os::unix::fs::FileExt;

/// A measurement, with the bound that was effective.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Measurement {
    pub(crate) bound: MemoryBound,
    /// Anonymous resident memory in bytes.
    pub(crate) used: u64,
    pub(crate) under_pressure: bool,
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
}

impl MemoryMeter {
    pub(super) fn new() -> MemoryMeter {
        let last = Measurement {
            bound: MemoryBound { limit: 0, percent: 0 },
            used: 0,
            under_pressure: false,
            freed: 0,
            freed_earlier: 0,
        };
        MemoryMeter { statm: File::open("/proc/self/statm").ok(), last: Mutex::new(last) }
    }

    pub(super) fn last_usage(&self) -> MemoryUse {
        let Measurement { bound, used, under_pressure, .. } = *self.last.lock();
        MemoryUse { used, limit: bound.limit, short: under_pressure }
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
        let under_pressure = bound.is_short_despite(used, freed - freed_earlier, last.under_pressure);
        let measurement = Measurement { bound, used, under_pressure, freed, freed_earlier };
        let before = std::mem::replace(&mut *last, measurement);
        drop(last);
        let (used_mib, limit_mib) = (used >> 20, measurement.bound.limit >> 20);
        match (before.under_pressure, measurement.under_pressure) {
            (false, true) => error!(
                used_mib,
                limit_mib,
                "memory pressure: rejecting new sessions and writes that add data until memory is freed; delete \
                 znodes, give the server more memory, or adjust memory.refuse.percent and memory.limit.bytes. Clients \
                 on this machine can still open a few sessions to read and delete"
            ),
            (true, false) => {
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
            meter.record(used).under_pressure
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
