//! A flag that one task of the same thread waits for.

use std::cell::Cell;
use std::task::{Context, Poll, Waker};

#[derive(Default)]
pub(crate) struct Signal {
    is_raised: Cell<bool>,
    waiter: Cell<Option<Waker>>,
}

impl Signal {
    pub(crate) fn raise(&self) {
        self.is_raised.set(true);
        self.wake();
    }

    /// Wakes the waiter without raising the flag: it waits for something else, too.
    pub(crate) fn wake(&self) {
        if let Some(waiter) = self.waiter.take() {
            waiter.wake();
        }
    }

    /// Lowers the flag. Returns true if it was raised.
    pub(crate) fn take(&self) -> bool {
        self.is_raised.take()
    }

    /// Waits until the flag is raised, and lowers it.
    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll_raised(cx).map(|()| self.is_raised.set(false))
    }

    /// Waits until the flag is raised, and leaves it so.
    pub(crate) fn poll_raised(&self, cx: &Context<'_>) -> Poll<()> {
        if self.is_raised.get() {
            return Poll::Ready(());
        }
        self.waiter.set(Some(cx.waker().clone()));
        Poll::Pending
    }
}
