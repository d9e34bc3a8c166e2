//! Makes glibc's allocator return freed memory to the system. What it keeps counts towards the memory limit.

/// glibc raises its mmap threshold to the size of each larger block that is freed, up to this size.
const MAX_MMAP_THRESHOLD: u64 = 32 << 20;
/// Buffers of the largest znodes are still reused, which saves their page faults.
const MIN_MMAP_THRESHOLD: u64 = 2 << 20;
/// The mmap threshold is the memory limit divided by this, within the bounds above. Freeing a mapped block unmaps it.
const MMAP_THRESHOLD_DIVISOR: u64 = 64;
/// The threshold while memory [is tight](ringkeeper_core::memory::MemoryLimits::is_tight). It doubles the CPU time of large
/// responses.
const TIGHT_MMAP_THRESHOLD: u64 = 128 << 10;

/// Adapts the allocator to the memory limit. Each thread has its own arena, so a few freed replies in each can fill a
/// small limit even if no budget is exceeded.
#[derive(Debug, Default)]
pub(super) struct Allocator {
    /// `None` while glibc chooses it.
    mmap_threshold: Option<u64>,
}

impl Allocator {
    /// `limit` is 0 if it is unknown.
    pub(super) fn set_limit(&mut self, limit: u64, is_tight: bool) {
        if let Some(threshold) = self.change_threshold(limit, is_tight) {
            set_mmap_threshold(threshold);
        }
    }

    /// Returns the new threshold, if it has to change. Once one is set, glibc no longer adjusts it.
    fn change_threshold(&mut self, limit: u64, is_tight: bool) -> Option<u64> {
        let wanted = match limit {
            0 => MAX_MMAP_THRESHOLD,
            _ if is_tight => TIGHT_MMAP_THRESHOLD,
            _ => (limit / MMAP_THRESHOLD_DIVISOR).clamp(MIN_MMAP_THRESHOLD, MAX_MMAP_THRESHOLD),
        };
        if wanted == self.mmap_threshold.unwrap_or(MAX_MMAP_THRESHOLD) {
            return None;
        }
        self.mmap_threshold = Some(wanted);
        Some(wanted)
    }
}

#[cfg(target_env = "gnu")]
fn set_mmap_threshold(bytes: u64) {
    let bytes = libc::c_int::try_from(bytes).expect("at most MAX_MMAP_THRESHOLD");
    // SAFETY: takes no pointers. glibc changes these two values itself while other threads allocate.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, bytes);
        // The same ratio as glibc's own adjustment.
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * bytes);
    }
}

#[cfg(not(target_env = "gnu"))]
fn set_mmap_threshold(_bytes: u64) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_limit_changes_the_threshold() {
        let mut allocator = Allocator::default();
        let mut change = |limit_mib: u64| allocator.change_threshold(limit_mib << 20, false).map(|bytes| bytes >> 20);
        assert_eq!([change(0), change(2048), change(65_536)], [None; 3]);
        assert_eq!([change(1024), change(1024), change(64), change(0)], [Some(16), None, Some(2), Some(32)]);
        assert_eq!(allocator.change_threshold(1 << 30, true), Some(128 << 10));
    }
}
