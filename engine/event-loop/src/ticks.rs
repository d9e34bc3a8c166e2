//! Decides when an event loop gets its next tick: every [`TICK`] while it has work, and otherwise when a heartbeat, a
//! timeout or the log needs one. Wake-ups are most of an idle server's CPU time.

use crate::shared_tree::REPLICA;
use ringkeeper_core::ids::Instant;
use ringkeeper_core::zab::PING_SLACK;
use std::time::Duration;

/// Time between the ticks of a loop that has work, and the shortest time between any two.
pub const TICK: Duration = Duration::from_millis(20);
/// Longest time between two ticks of the replica. It bounds the delay of what has no deadline of its own: session expiry,
/// changed settings, and a request to stop.
pub(crate) const MAX_IDLE_TICK: Duration = Duration::from_millis(60);
/// The same for a client loop, which is woken for all but the timeouts of its connections.
pub(crate) const MAX_IDLE_CLIENT_TICK: Duration = Duration::from_secs(1);

/// The ticks of one event loop.
#[derive(Debug)]
pub struct TickSchedule {
    longest_sleep: Duration,
    /// One [`TICK`] after the last tick.
    earliest: Instant,
    /// Invariant: it is not before `earliest`, and only a tick makes it later.
    next: Instant,
    /// The loop has had work since the last tick.
    was_active: bool,
}

impl TickSchedule {
    /// Creates the schedule of the executor with this index.
    pub fn new(executor: usize) -> TickSchedule {
        let longest_sleep = if executor == REPLICA { MAX_IDLE_TICK } else { MAX_IDLE_CLIENT_TICK };
        TickSchedule { longest_sleep, earliest: Instant(0), next: Instant(0), was_active: false }
    }

    /// Returns true if the limits and measurements of the last tick are too old for new requests.
    pub fn is_stale(&self, now: Instant) -> bool {
        now > self.earliest.plus(MAX_IDLE_TICK)
    }

    pub fn next_tick_at(&self) -> Instant {
        self.next
    }

    /// Notes a tick. The iteration that follows must [`update`](Self::update) the schedule.
    pub fn on_tick(&mut self, now: Instant) {
        self.earliest = now.plus(TICK);
        self.next = if std::mem::take(&mut self.was_active) { self.earliest } else { now.plus(self.longest_sleep) };
    }

    /// Notes work, after which the next two ticks are regular ones. Returns true if the next tick has moved.
    pub fn on_activity(&mut self) -> bool {
        self.was_active = true;
        self.advance_to(self.earliest)
    }

    /// Takes [`EventLoop::idle_until`](crate::EventLoop::idle_until) at the end of an iteration, unless the loop is
    /// known to be active. Returns true if the next tick has moved.
    pub fn update(&mut self, now: Instant, idle_until: impl FnOnce() -> Option<Instant>) -> bool {
        if self.was_active {
            return false;
        }
        let Some(until) = idle_until() else { return self.on_activity() };
        // A tick that is nearly due shares this wake-up. That also aligns the heartbeats of idle servers.
        let is_nearly_due = until.min(self.next) <= now.plus(PING_SLACK);
        self.advance_to(if is_nearly_due { now } else { until })
    }

    fn advance_to(&mut self, at: Instant) -> bool {
        let before = self.next;
        self.next = at.clamp(self.earliest, before);
        self.next != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Instant {
        Instant(n * 1_000_000)
    }

    /// Returns the time of the next tick after one at 0 ms, and iterations at these times with these deadlines.
    fn next_tick(iterations: &[(u64, Option<u64>)]) -> Instant {
        let mut schedule = TickSchedule::new(REPLICA);
        schedule.on_tick(ms(0));
        for (now, until) in iterations {
            let before = schedule.next_tick_at();
            assert_eq!(schedule.update(ms(*now), || until.map(ms)), schedule.next_tick_at() != before);
        }
        schedule.next_tick_at()
    }

    #[test]
    fn an_idle_loop_sleeps_until_its_first_deadline_within_bounds() {
        assert_eq!(next_tick(&[(0, Some(40)), (5, Some(45))]), ms(40));
        assert_eq!(next_tick(&[(0, Some(40)), (5, Some(25))]), ms(25));
        assert_eq!(next_tick(&[(0, Some(1))]), ms(20));
        assert_eq!(next_tick(&[(0, Some(1_000))]), ms(60));
    }

    #[test]
    fn a_tick_that_is_nearly_due_shares_a_wake_up() {
        assert_eq!(next_tick(&[(0, Some(40)), (29, Some(40))]), ms(40));
        assert_eq!(next_tick(&[(0, Some(40)), (31, Some(40))]), ms(31));
    }

    #[test]
    fn work_restores_regular_ticks() {
        assert_eq!(next_tick(&[(0, Some(40)), (5, None)]), ms(20));
        let mut schedule = TickSchedule::new(REPLICA);
        schedule.on_activity();
        for (now, next) in [(0, 20), (20, 80)] {
            schedule.on_tick(ms(now));
            assert_eq!(schedule.next_tick_at(), ms(next));
        }
    }
}
