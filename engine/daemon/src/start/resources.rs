//! Reads the resource limits of this machine, from which some defaults are derived.

use ringkeeper_config::Config;
use ringkeeper_core::memory::MemoryBound;
use ringkeeper_host::cgroup;
use ringkeeper_txnlog::disk::space_of;

/// Returns the memory limit at startup. `limit` is 0 if it is neither configured nor detected.
pub fn memory_bound(config: &Config) -> MemoryBound {
    let memory = config.limits.memory;
    MemoryBound { limit: memory.bytes.or_else(cgroup::memory_limit).unwrap_or(0), percent: memory.percent }
}

/// Returns the size of the file system of the transaction log; `None` if it is unknown.
pub(super) fn log_disk_bytes(config: &Config) -> Option<u64> {
    let dir = std::path::absolute(&config.data.log_dir).ok()?;
    // The directory may not exist yet.
    let existing = dir.ancestors().find(|ancestor| ancestor.exists())?;
    space_of(existing).map(|space| space.total)
}
