//! The timers of one executor, in the order of their deadlines. The runtime decides how to wait for the first one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::task::{Poll, Waker};
use std::time::Instant;

/// A deadline, and a serial number that keeps equal deadlines apart.
type Key = (Instant, u64);

#[derive(Default)]
pub(crate) struct Timers {
    pending: RefCell<BTreeMap<Key, Waker>>,
    next_serial: Cell<u64>,
}

/// Removes its timer when it is dropped.
struct Registration<'a> {
    timers: &'a Timers,
    key: Key,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.timers.pending.borrow_mut().remove(&self.key);
    }
}

impl Timers {
    /// Waits for a call of [`Timers::wake_expired`] at or after `deadline`, even if that is in the past.
    pub(crate) async fn wait_until(&self, deadline: Instant) {
        let key = (deadline, self.next_serial.replace(self.next_serial.get() + 1));
        let _registration = Registration { timers: self, key };
        let mut is_registered = false;
        std::future::poll_fn(|cx| {
            let mut pending = self.pending.borrow_mut();
            // `wake_expired` removes the entry, so a registered timer without one has expired.
            if std::mem::replace(&mut is_registered, true) && !pending.contains_key(&key) {
                return Poll::Ready(());
            }
            pending.insert(key, cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.pending.borrow().first_key_value().map(|((deadline, _), _)| *deadline)
    }

    pub(crate) fn wake_expired(&self, now: Instant) {
        let mut pending = self.pending.borrow_mut();
        while let Some(expired) = pending.first_entry().filter(|first| first.key().0 <= now) {
            expired.remove().wake();
        }
    }
}
