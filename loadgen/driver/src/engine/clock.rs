//! The monotonic clock that all threads share, and conversions of its readings.

use std::time::{Duration, Instant};

/// Nanoseconds since the process's [`Clock`] was started.
pub type Nanos = u64;

pub const MILLISECOND: Nanos = 1_000_000;
pub const SECOND: Nanos = 1_000_000_000;

/// Monotonic clock with a common origin, so that readings of all threads compare.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
}

impl Clock {
    pub fn start() -> Clock {
        Clock { origin: Instant::now() }
    }

    pub fn now(&self) -> Nanos {
        nanos(self.origin.elapsed())
    }

    /// Returns the time that is left until `when`; zero if it has passed.
    pub fn until(&self, when: Nanos) -> Duration {
        Duration::from_nanos(when.saturating_sub(self.now()))
    }
}

/// A duration in nanoseconds; saturates after 584 years.
pub fn nanos(duration: Duration) -> Nanos {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Converts nanoseconds to milliseconds.
pub fn millis(time: Nanos) -> f64 {
    time as f64 / 1e6
}
