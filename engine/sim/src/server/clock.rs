//! A server's clocks: the monotonic one runs a little too fast or too slow and begins anywhere with each start, the
//! wall clock is wrong by the offset that an operator has set.

use crate::trace::{MS, SECOND, Time};
use ringkeeper_core::ids::{Instant, WallMs};
use ringkeeper_event_loop::Clock;

/// The wall clock at the beginning of the simulation.
const WALL_START: i64 = 1_800_000_000_000;
const MILLION: u128 = 1_000_000;

/// Differences of a server's clocks from the simulation's.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServerClock {
    /// Parts per million by which the monotonic clock runs too fast.
    pub drift_ppm: i64,
    /// Offset of the monotonic clock, another one with each start.
    pub origin: Time,
    /// Milliseconds by which the wall clock is wrong.
    pub wall_offset: i64,
}

/// Both clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    now: Instant,
    wall: WallMs,
}

impl ServerClock {
    pub fn read(&self, now: Time) -> Reading {
        let rate = (MILLION as i64 + self.drift_ppm) as u128;
        let passed = (u128::from(now) * rate / MILLION) as u64;
        let wall = WALL_START + (now / MS) as i64 + self.wall_offset;
        Reading { now: Instant(SECOND + self.origin + passed), wall: WallMs(wall) }
    }
}

impl Clock for Reading {
    fn now(&self) -> Instant {
        self.now
    }

    fn wall(&self) -> WallMs {
        self.wall
    }
}
