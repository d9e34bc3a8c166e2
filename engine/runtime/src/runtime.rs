//! Identifies the runtime that an executor uses.

use std::cell::Cell;
use std::fmt;

/// What executors run on. Sockets are in epoll sets on both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Runtime {
    /// glommio, which waits in io_uring.
    Glommio,
    /// This crate's scheduler, which waits in epoll.
    Epoll,
}

impl Runtime {
    /// Returns the name that monitoring reports.
    pub fn name(self) -> &'static str {
        match self {
            Runtime::Glommio => "io_uring",
            Runtime::Epoll => "epoll",
        }
    }

    /// Returns the runtime of the calling executor; `None` on any other thread.
    pub fn current() -> Option<Runtime> {
        CURRENT.get()
    }

    pub(crate) fn expect_current() -> Runtime {
        Runtime::current().expect("the caller runs on an executor")
    }

    /// Marks the calling thread as an executor of this runtime.
    pub(crate) fn set_current(self) {
        CURRENT.set(Some(self));
    }
}

impl fmt::Display for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

thread_local! {
    static CURRENT: Cell<Option<Runtime>> = const { Cell::new(None) };
}
