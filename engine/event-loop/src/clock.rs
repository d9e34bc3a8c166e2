//! The time source of the event loops, which the host and the simulator implement.

use ringkeeper_core::ids::{Instant, WallMs};
use std::time::Duration;

/// Time source of the event loops.
pub trait Clock {
    /// Returns the monotonic clock, by which every period is measured.
    fn now(&self) -> Instant;
    /// Returns the wall clock, which dates transactions and snapshots, and decides when TTL znodes expire. It can jump.
    fn wall(&self) -> WallMs;
    /// Returns the CPU time of the calling thread. Simulated iterations take none.
    fn cpu_time(&self) -> Duration {
        Duration::ZERO
    }
}
