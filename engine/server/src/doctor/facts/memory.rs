//! Facts about memory: how much a server can use, swap, and transparent huge pages.

use super::files::selected_option;
use ringkeeper_host::cgroup::memory_threshold;
use ringkeeper_host::procfs::{Files, field_bytes};
use serde::Serialize;

#[derive(Clone, Debug, Default, Serialize)]
pub(in crate::doctor) struct Memory {
    /// Memory of the machine, bytes.
    pub total: Option<u64>,
    /// Memory that a new program could get, bytes.
    pub available: Option<u64>,
    /// Lowest limit at which a cgroup throttles or kills this process, bytes.
    pub limit: Option<u64>,
    /// Swap space, bytes.
    pub swap: Option<u64>,
    /// `vm.swappiness`.
    pub swappiness: Option<u64>,
    /// Transparent huge pages: always, madvise or never.
    pub huge_pages: Option<String>,
    /// Effort of the kernel to get a huge page: always, defer, defer+madvise, madvise or never.
    pub huge_pages_defrag: Option<String>,
}

impl Memory {
    pub(super) fn read(files: &dyn Files) -> Memory {
        let text = files.text("/proc/meminfo").unwrap_or_default();
        let bytes = |name| field_bytes(&text, name);
        let pages = |name: &str| selected_option(&files.text(&format!("/sys/kernel/mm/transparent_hugepage/{name}"))?);
        Memory {
            total: bytes("MemTotal"),
            available: bytes("MemAvailable"),
            limit: memory_threshold(files),
            swap: bytes("SwapTotal"),
            swappiness: files.number("/proc/sys/vm/swappiness"),
            huge_pages: pages("enabled"),
            huge_pages_defrag: pages("defrag"),
        }
    }

    /// Returns the lower of the available memory and the cgroup's limit, from which current use is not subtracted.
    pub(in crate::doctor) fn usable(&self) -> Option<u64> {
        self.available.into_iter().chain(self.limit).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::Recorded;

    #[test]
    fn usable_memory_is_the_smaller_of_host_memory_and_cgroup_limit() {
        let text = "@ /proc/meminfo\nMemTotal:       8000000 kB\nMemAvailable:   4000000 kB\nSwapTotal:  0 kB\n\
                    @ /proc/self/cgroup\n0::/\n@ /sys/fs/cgroup/memory.max\n1073741824\n";
        let memory = Memory::read(&Recorded::parse(text));
        assert_eq!((memory.total, memory.swap, memory.usable()), (Some(8_192_000_000), Some(0), Some(1 << 30)));
        assert_eq!(Memory::read(&Recorded::parse("")).usable(), None);
    }
}
