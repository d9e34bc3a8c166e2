//! Runs a worker's [`TickSchedule`] on the executor's timers.

use super::Worker;
use crate::executor::race::{Either, race};
use ringkeeper_core::ids::Instant;
use ringkeeper_event_loop::{Clock as _, EventLoop, TickSchedule};
use ringkeeper_net::Signal;
use ringkeeper_runtime::sleep;
use std::cell::{Cell, RefCell};

pub(super) struct Ticks {
    schedule: RefCell<TickSchedule>,
    /// Raised when the next tick has become earlier.
    has_moved: Signal,
    /// Time of the next tick, as the watchdog knows it.
    announced: Cell<Instant>,
}

impl Ticks {
    pub(super) fn new(executor: usize) -> Ticks {
        Ticks { schedule: TickSchedule::new(executor).into(), has_moved: Signal::default(), announced: Cell::default() }
    }

    pub(super) fn on_tick(&self, now: Instant) {
        self.schedule.borrow_mut().on_tick(now);
    }

    /// Restores regular ticks. Clients need them: ticks renew their memory budgets, and report their sessions as alive.
    pub(super) fn on_activity(&self) {
        if self.schedule.borrow_mut().on_activity() {
            self.has_moved.raise();
        }
    }

    fn next_at(&self) -> Instant {
        self.schedule.borrow().next_tick_at()
    }
}

impl Worker {
    /// Has a tick now after a long sleep, so that new work meets no old limits. It replaces the next one.
    pub(super) fn tick_if_stale(&self) {
        if self.ticks.schedule.borrow().is_stale(self.clock.now()) {
            self.tick();
            self.ticks.has_moved.raise();
        }
    }

    /// Waits until the next tick is due.
    pub(in crate::executor) async fn wait_for_tick(&self) {
        loop {
            let wait = self.ticks.next_at().since(self.clock.now());
            // Even an overdue tick waits for the runtime's next poll, so that messages are read before timeouts.
            if let Either::Left(()) = race(sleep(wait), self.ticks.has_moved.wait()).await {
                return;
            }
        }
    }

    /// Updates the time of the next tick after an iteration, and announces it to those who would otherwise mistake the
    /// sleep for a stall.
    pub(super) fn schedule_tick(&self, event_loop: &mut EventLoop, now: Instant) {
        let idle_until = || if self.is_stopping.get() { None } else { event_loop.idle_until() };
        if self.ticks.schedule.borrow_mut().update(now, idle_until) {
            self.ticks.has_moved.raise();
        }
        let next = self.ticks.next_at();
        self.iterations.borrow_mut().expect_tick_at(next);
        if self.ticks.announced.replace(next) != next
            && let Some(ensemble) = self.role.ensemble()
        {
            ensemble.watchdog.expect_tick_at(next);
        }
    }
}
