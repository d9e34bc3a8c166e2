//! A kernel timer that wakes the event loop, because epoll's timeout has a resolution of only one millisecond.

use super::clock::{Nanos, SECOND};
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

/// A timerfd. Its expiry is an event; it needs no read, because it is registered edge-triggered.
#[derive(Debug)]
pub struct Timer {
    fd: OwnedFd,
    /// Time for which it was last set, to save a system call; 0 if it never was.
    deadline: Nanos,
}

impl Timer {
    /// Makes a timer that is not running, registered with `token`.
    pub fn new(registry: &Registry, token: Token) -> io::Result<Timer> {
        let fd = time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
        registry.register(&mut SourceFd(&fd.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Timer { fd, deadline: 0 })
    }

    /// Sets the timer to fire once at `when`. Replaces an earlier setting.
    pub fn set(&mut self, now: Nanos, when: Nanos) -> io::Result<()> {
        if self.deadline == when && when > now {
            return Ok(());
        }
        // A zero would disarm the timer.
        let delay = when.saturating_sub(now).max(1);
        let it_value = Timespec { tv_sec: (delay / SECOND) as i64, tv_nsec: (delay % SECOND) as i64 };
        let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value };
        time::timerfd_settime(&self.fd, TimerfdTimerFlags::empty(), &once)?;
        self.deadline = when;
        Ok(())
    }
}
