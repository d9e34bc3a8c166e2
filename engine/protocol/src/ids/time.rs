//! Readings of the monotonic clock and of the wall clock.

use core::time::Duration;

/// A reading of the monotonic clock, in nanoseconds from an origin of the driver's choice. The core never reads a
/// clock: the driver passes the time with every step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Instant(pub u64);

impl Instant {
    /// Returns this instant plus `duration`; saturates on overflow.
    #[inline]
    pub fn plus(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time passed since `earlier`; zero if `earlier` is later.
    #[inline]
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Returns the whole milliseconds since the clock's origin.
    #[inline]
    pub fn millis(self) -> u64 {
        self.0 / 1_000_000
    }
}

/// A reading of the wall clock: milliseconds since 1970. It is recorded (ctime, mtime), and decides when TTL znodes and
/// unused containers expire, but never whether a session lives.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct WallMs(pub i64);
