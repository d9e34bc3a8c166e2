//! Wakes an executor from another thread.

use rustix::event::{EventfdFlags, eventfd};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};

/// Wakes an executor from another thread: an eventfd in its readiness set, readable from `wake` until `reset`.
#[derive(Debug)]
pub(crate) struct ThreadWaker {
    eventfd: File,
}

impl ThreadWaker {
    pub(crate) fn new() -> io::Result<ThreadWaker> {
        Ok(ThreadWaker { eventfd: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?.into() })
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.eventfd.as_fd()
    }

    pub(crate) fn wake(&self) {
        // It can fail only when the counter is at its limit, and then the executor is awake.
        let _ = (&self.eventfd).write(&1u64.to_ne_bytes());
    }

    /// Makes the descriptor unreadable until the next `wake`.
    pub(crate) fn reset(&self) {
        // It fails only if the counter is 0 already.
        let _ = (&self.eventfd).read(&mut [0; 8]);
    }
}
