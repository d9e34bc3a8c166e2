//! Rejects work that does not fit into the available memory. A command often runs in a server's container, where the
//! kernel would kill the largest process, which is the server.
//!
//! A snapshot shows only a lower bound of its tree's size, and a log none, so the check is repeated while a tree grows.

use ringkeeper_core::tree::Tree;
use ringkeeper_host::available_memory::available_memory;
use ringkeeper_host::procfs::Host;
use ringkeeper_txnlog::config::SnapshotConfig;
use ringkeeper_txnlog::snapshot::SnapshotReader;

/// Bytes that are admitted between two checks.
const STEP: u64 = 1 << 20;
/// Left for errors of the estimates, and for what a server allocates between two checks.
const RESERVE: u64 = 4 << 20;
/// Left in addition by a whole tree, for the buffers and threads of what follows, such as writing a snapshot.
const WHOLE_TREE_RESERVE: u64 = 12 << 20;

/// Says nothing about the files, so it must never be reported or recorded as corruption.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "not enough memory: {} MiB are left, but the next step alone needs {} MiB: run the command on a machine or in a \
     container that has free memory for the data, with the same files or a copy of them",
    .available >> 20,
    .needed.div_ceil(1 << 20)
)]
pub struct NotEnoughMemory {
    needed: u64,
    available: u64,
}

/// Checks that this process can allocate this many more bytes.
pub fn ensure_available(bytes: u64) -> Result<(), NotEnoughMemory> {
    let needed = bytes.saturating_add(RESERVE);
    let check = || match measure() {
        Some(available) if available < needed => Err(NotEnoughMemory { needed, available }),
        _ => Ok(()),
    };
    check().or_else(|_| {
        // The allocator may still hold an earlier tree's memory.
        SnapshotConfig::default().workers().release_free_memory();
        check()
    })
}

/// Checks that a snapshot's tree may fit. Reading the file reports whatever hides its size.
pub(crate) fn ensure_snapshot_fits(snapshot: &SnapshotReader) -> Result<(), NotEnoughMemory> {
    let bytes = snapshot.state_len().ok().flatten().unwrap_or(0);
    ensure_available(Tree::least_memory(snapshot.head().nodes, bytes))
}

fn measure() -> Option<u64> {
    #[cfg(test)]
    if let Some(available) = SIMULATED.get() {
        return Some(available);
    }
    available_memory(&Host)
}

/// Follows the growth of one tree. After a rejection it admits nothing.
#[derive(Default)]
pub(crate) struct MemoryGuard {
    reserve: u64,
    unchecked: u64,
    rejection: Option<NotEnoughMemory>,
}

impl MemoryGuard {
    pub(crate) fn for_whole_tree() -> MemoryGuard {
        MemoryGuard { reserve: WHOLE_TREE_RESERVE, ..MemoryGuard::default() }
    }

    /// Must be called before a step that may allocate about this many bytes.
    pub(crate) fn admit(&mut self, bytes: u64) -> Result<(), NotEnoughMemory> {
        self.unchecked += bytes;
        if self.unchecked >= STEP && self.rejection.is_none() {
            self.rejection = ensure_available(std::mem::take(&mut self.unchecked) + self.reserve).err();
        }
        self.rejection.map_or(Ok(()), Err)
    }

    /// Runs work whose errors lose their type on the way. A rejection replaces its result.
    pub(crate) fn run<T, E: Into<anyhow::Error>>(
        mut self,
        work: impl FnOnce(&mut dyn FnMut(u64) -> Result<(), String>) -> Result<T, E>,
    ) -> anyhow::Result<T> {
        let result = work(&mut |bytes| self.admit(bytes).map_err(|error| error.to_string()));
        self.rejection.map_or(result.map_err(E::into), |rejection| Err(rejection.into()))
    }
}

#[cfg(test)]
thread_local! {
    /// Replaces the machine's available memory.
    pub(crate) static SIMULATED: std::cell::Cell<Option<u64>> = const { std::cell::Cell::new(None) };
}
