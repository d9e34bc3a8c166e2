//! Wakes the task of the links at a given time: a timerfd in its readiness set, so that there is one thing to wait for.

use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};

/// Timer whose descriptor is readable from the set time until `reset`.
pub(crate) struct Timer {
    timerfd: OwnedFd,
    deadline: Cell<Option<Instant>>,
}

impl Timer {
    /// Creates a timer that is not set.
    pub(crate) fn new() -> io::Result<Timer> {
        let timerfd = time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
        Ok(Timer { timerfd, deadline: Cell::new(None) })
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.timerfd.as_fd()
    }

    /// Sets the time at which the timer expires, replacing any earlier setting; `None`: never.
    pub(crate) fn set(&self, deadline: Option<Instant>) {
        if self.deadline.replace(deadline) == deadline {
            return;
        }
        // A timer of zero would be switched off.
        let remaining = deadline.map_or(Duration::ZERO, |deadline| {
            deadline.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1))
        });
        let it_value = Timespec::try_from(remaining).unwrap_or(Timespec { tv_sec: i64::MAX, tv_nsec: 0 });
        let once = Itimerspec { it_interval: Timespec::default(), it_value };
        if let Err(error) = time::timerfd_settime(&self.timerfd, TimerfdTimerFlags::empty(), &once) {
            tracing::error!(%error, "cannot set a timer");
        }
    }

    /// Resets the timer after it has expired.
    pub(crate) fn reset(&self) {
        // There is nothing to read if the timer was set again meanwhile.
        let _ = rustix::io::read(&self.timerfd, &mut [0; 8]);
        self.deadline.set(None);
    }
}
