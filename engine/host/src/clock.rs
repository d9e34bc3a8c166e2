//! The monotonic, wall and CPU clocks of the event loops. The core reads no clock: it is given the time.

use ringkeeper_core::ids::{self, WallMs};
use rustix::time::{ClockId, DynamicClockId, clock_gettime_dynamic};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The origin lies this far before the start, so that "never" and "at start" are different instants.
const START_INSTANT: ids::Instant = ids::Instant(1_000_000_000);

/// Reads the wall clock. A time before the Unix epoch reads as 0.
#[inline]
pub fn wall() -> WallMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// Readings of the monotonic and wall clocks at one time, and the time of the start.
#[derive(Clone, Copy, Debug)]
pub struct Readings {
    pub now: ids::Instant,
    /// The wall clock, in microseconds.
    pub wall_us: u64,
    pub started_at: ids::Instant,
}

/// The real time source. Its monotonic time counts from an origin shortly before [`Clock::start`].
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: std::time::Instant,
}

impl Clock {
    pub fn start() -> Clock {
        Clock { start: std::time::Instant::now() }
    }

    /// Returns the microseconds since the Unix epoch, or 0 before it.
    #[inline]
    pub fn wall_micros(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
    }

    /// Reads the monotonic and wall clocks, for the server's status.
    pub fn readings(&self) -> Readings {
        Readings {
            now: ringkeeper_event_loop::Clock::now(self),
            wall_us: self.wall_micros(),
            started_at: START_INSTANT,
        }
    }

    /// Returns the instant at which this clock was started.
    pub fn started(&self) -> ids::Instant {
        START_INSTANT
    }
}

impl ringkeeper_event_loop::Clock for Clock {
    #[inline]
    fn now(&self) -> ids::Instant {
        START_INSTANT.plus(self.start.elapsed())
    }

    #[inline]
    fn wall(&self) -> WallMs {
        wall()
    }

    fn cpu_time(&self) -> Duration {
        thread_time()
    }
}

/// Returns the CPU time of this thread, user and system; zero if it is unavailable.
pub fn thread_time() -> Duration {
    cpu_time(ClockId::ThreadCPUTime)
}

/// Returns the CPU time of all threads of this process; zero if it is unavailable.
pub fn process_time() -> Duration {
    cpu_time(ClockId::ProcessCPUTime)
}

/// Returns zero if a sandbox denies the system call: a server can run without CPU times.
fn cpu_time(clock: ClockId) -> Duration {
    clock_gettime_dynamic(DynamicClockId::Known(clock)).ok().and_then(|time| time.try_into().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::thread_time;

    #[test]
    fn thread_cpu_time_advances_while_the_thread_works() {
        let before = thread_time();
        let mut sum = 0u64;
        while thread_time() == before {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(thread_time() > before);
    }
}
