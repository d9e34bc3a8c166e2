//! Decides whether an event loop is *stalling*: it makes next to no progress, in one long stall or in many short ones.
//!
//! Each loop has a debt. Time adds to it, and work pays it off [`WORK_FACTOR`] times as fast. The loop is stalling from
//! a debt of [`HUNG_AFTER`] until it has paid off everything. CPU time is work, so that expensive requests cannot
//! depose a leader; it counts only when the iteration ends, so that an endless loop is a stall too.

use crate::{Clock, HUNG_AFTER};
use ringkeeper_core::ids::Instant;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The debt of a loop that works for a fifth of the time stays constant.
const WORK_FACTOR: u32 = 5;
/// Time between two iterations that counts as work even without CPU time: an idle loop waits for a tick, which may be
/// late. So a series of stalls below 200 ms is tolerated, as failure detection tolerates such pauses.
const IDLE_ALLOWANCE: Duration = Duration::from_millis(40);
/// Minimum time between two updates, since reading the CPU time is a system call.
const UPDATE_INTERVAL: Duration = Duration::from_millis(10);
const NO_DEADLINE: u64 = u64::MAX;

/// Time from which a loop is stalling unless it has another iteration. Another thread reads it: a hung loop cannot
/// report itself.
#[derive(Debug)]
pub(crate) struct Deadline(AtomicU64);

impl Default for Deadline {
    /// A loop that has not started yet has no deadline.
    fn default() -> Deadline {
        Deadline(AtomicU64::new(NO_DEADLINE))
    }
}

impl Deadline {
    pub(crate) fn has_passed(&self, now: Instant) -> bool {
        now.0 >= self.0.load(Ordering::Relaxed)
    }

    /// Notes that the loop, which may be asleep, must have another iteration. The caller must wake it.
    pub(crate) fn set_unless_earlier(&self, now: Instant) {
        self.0.fetch_min(now.plus(HUNG_AFTER).0, Ordering::Relaxed);
    }

    /// Returns the time from which a sleeping loop is late, if it has been given a deadline.
    fn late_since(&self) -> Option<Instant> {
        let at = self.0.load(Ordering::Relaxed);
        (at != NO_DEADLINE).then(|| Instant(at.saturating_sub(HUNG_AFTER.as_nanos() as u64)))
    }
}

/// The debt of one event loop.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    /// Time of the last update, and the thread's CPU time then; `None` while the loop sleeps without a deadline.
    last_update: Option<(Instant, Duration)>,
    debt: Duration,
    is_stalling: bool,
}

impl StallDetector {
    /// Notes that an iteration begins, and moves the loop's deadline.
    pub(crate) fn begin_iteration(&mut self, now: Instant, clock: &dyn Clock, deadline: &Deadline) {
        if self.last_update.is_some_and(|(at, _)| now.since(at) < UPDATE_INTERVAL) {
            return;
        }
        let cpu_time = clock.cpu_time();
        let awoken = || (deadline.late_since().unwrap_or(now), cpu_time);
        let (before, cpu_before) = self.last_update.replace((now, cpu_time)).unwrap_or_else(awoken);
        let elapsed = now.since(before);
        let work = cpu_time.saturating_sub(cpu_before).max(IDLE_ALLOWANCE).min(elapsed);
        self.debt = (self.debt + elapsed).saturating_sub(work * WORK_FACTOR);
        self.is_stalling = self.debt >= HUNG_AFTER || self.is_stalling && !self.debt.is_zero();
        self.debt = self.debt.min(HUNG_AFTER);
        // The deadline of a stalling loop has always passed. Any other loop gets the full time, whatever its debt,
        // because the work of the current iteration is not known yet.
        let stalling_from = if self.is_stalling { Instant(0) } else { now.plus(HUNG_AFTER) };
        deadline.0.store(stalling_from.0, Ordering::Relaxed);
    }

    /// Removes the deadline of a loop without work, and returns true, unless it has a debt to pay off.
    pub(crate) fn try_sleep(&mut self, deadline: &Deadline) -> bool {
        if self.debt.is_zero() {
            self.last_update = None;
            deadline.0.store(NO_DEADLINE, Ordering::Relaxed);
        }
        self.debt.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::WallMs;

    #[derive(Default)]
    struct Loop {
        now: Instant,
        cpu_time: Duration,
        detector: StallDetector,
        deadline: Deadline,
    }

    impl Clock for (Instant, Duration) {
        fn now(&self) -> Instant {
            self.0
        }

        fn wall(&self) -> WallMs {
            WallMs(0)
        }

        fn cpu_time(&self) -> Duration {
            self.1
        }
    }

    impl Loop {
        /// Runs an iteration of this length and CPU time, and begins the next. Returns true if the loop is stalling.
        fn run(&mut self, ms: u64, cpu_ms: u64) -> bool {
            self.detector.begin_iteration(self.now, &(self.now, self.cpu_time), &self.deadline);
            self.now = self.now.plus(Duration::from_millis(ms));
            self.cpu_time += Duration::from_millis(cpu_ms);
            self.detector.begin_iteration(self.now, &(self.now, self.cpu_time), &self.deadline);
            self.deadline.has_passed(self.now)
        }
    }

    /// Returns the number of long iterations, with idle time between them, after which a loop is stalling.
    fn stalling_after(ms: u64, cpu_ms: u64, idle_ms: u64) -> Option<u32> {
        let mut event_loop = Loop::default();
        (1..1_000).find(|_| event_loop.run(ms, cpu_ms) || (0..idle_ms / 20).any(|_| event_loop.run(20, 0)))
    }

    #[test]
    fn stalls_add_up_unless_the_loop_runs_in_between() {
        assert_eq!(stalling_after(6_000, 1, 20), Some(1));
        assert_eq!(stalling_after(3_000, 1, 20), Some(2));
        assert_eq!(stalling_after(1_000, 1, 20), Some(7));
        assert_eq!(stalling_after(300, 1, 0), Some(50));
        assert_eq!(stalling_after(2_000, 1, 800), None);
        assert_eq!(stalling_after(4_500, 1, 1_200), None);
        assert_eq!(stalling_after(150, 1, 0), None);
    }

    #[test]
    fn expensive_iterations_are_progress_even_on_a_shared_core() {
        assert_eq!(stalling_after(3_000, 3_000, 0), None);
        assert_eq!(stalling_after(3_000, 750, 0), None);
        assert_eq!(stalling_after(3_000, 100, 0), Some(2));
    }

    #[test]
    fn a_hung_loop_is_stalling_without_another_iteration() {
        let mut event_loop = Loop::default();
        assert!(!event_loop.deadline.has_passed(Instant(0).plus(HUNG_AFTER * 10)), "it has not started");
        assert!(!event_loop.run(20, 0));
        assert!(event_loop.deadline.has_passed(event_loop.now.plus(HUNG_AFTER)));
    }

    #[test]
    fn a_loop_recovers_in_the_same_time_however_long_it_was_stalled() {
        for ms in [6_000, 600_000] {
            let mut event_loop = Loop::default();
            assert!(event_loop.run(ms, 0));
            assert_eq!((1..).find(|_| !event_loop.run(20, 0)), Some(63));
        }
    }
}
