//! The CPU affinity of the current thread.

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Returns the cores on which this thread may run; none if its affinity cannot be read.
pub fn allowed_cores() -> Vec<usize> {
    let Ok(set) = sched_getaffinity(None) else { return Vec::new() };
    (0..CpuSet::MAX_CPU).filter(|&core| set.is_set(core)).collect()
}

/// Pins this thread to a core. If that fails, the measurement continues unpinned.
pub fn pin_to_core(core: usize) {
    let mut set = CpuSet::new();
    set.set(core);
    let _ = sched_setaffinity(None, &set);
}
