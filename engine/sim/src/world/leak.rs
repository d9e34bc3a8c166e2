//! A client leaks znodes, and all servers are under memory pressure once the leak has begun. The other clients accept
//! no rejection; this module checks that the leak stops.

use super::World;
use crate::client::{LEAK, LEAK_BYTES, WINDOW};
use ringkeeper_core::memory::{MemoryLimits, Pressure};

/// Leaked znodes that use up an allowance.
const ALLOWED: usize = 8;

impl World {
    /// Acts as the memory meter of a server, at its tick.
    pub(super) fn apply_memory_pressure(&mut self, at: usize) {
        let Some(process) = &mut self.servers[at].process else { return };
        let Some(leaked) = process.tree().get(LEAK).map(|node| node.child_count()) else { return };
        let pressure = Pressure::Moderate { allowance: (ALLOWED * LEAK_BYTES) as u64 };
        let limits = MemoryLimits { pressure, leader_pressure: pressure, ..MemoryLimits::default() };
        process.executors.iter_mut().for_each(|executor| _ = executor.event_loop.limit_memory(&limits, 1, 0));
        // Each leader grants one allowance, and notices the pressure only at a tick.
        let bound = (1 + self.seen.times("leader established")) * (ALLOWED + WINDOW) as u64;
        assert!(u64::from(leaked) <= bound, "server {at} has {leaked} leaked znodes");
    }
}
