//! Converts instants of the monotonic clock to wall-clock time.

use ringkeeper_core::ids::{Instant, WallMs};

/// Readings of both clocks at the same time: the core uses the monotonic clock, people use the wall clock.
#[derive(Debug, Clone, Copy)]
pub struct Clocks {
    pub now: Instant,
    pub wall: WallMs,
}

impl Clocks {
    /// Returns the wall clock's time at a past or future instant.
    pub fn wall_at(self, at: Instant) -> WallMs {
        let ahead = i64::try_from(at.since(self.now).as_millis()).unwrap_or(i64::MAX);
        let behind = i64::try_from(self.now.since(at).as_millis()).unwrap_or(i64::MAX);
        WallMs(self.wall.0.saturating_add(ahead).saturating_sub(behind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOCKS: Clocks = Clocks { now: Instant(5_000_000_000), wall: WallMs(1_000_000) };

    #[test]
    fn instants_are_converted_to_wall_clock_time() {
        assert_eq!(CLOCKS.wall_at(Instant(5_000_000_000)), WallMs(1_000_000));
        assert_eq!(CLOCKS.wall_at(Instant(3_000_000_000)), WallMs(998_000));
        assert_eq!(CLOCKS.wall_at(Instant(65_000_000_000)), WallMs(1_060_000));
    }
}
