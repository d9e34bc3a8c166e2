//! Tracks input that may commit transactions, from its arrival at the server until the replica has published its
//! effects. Reads at client executors wait for that.

use ringkeeper_core::replica::Input;
use ringkeeper_core::zab::Message;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// Returns true if an input can make the replica commit transactions.
pub(crate) fn may_commit(input: &Input) -> bool {
    match input {
        Input::Message(_, message) => {
            matches!(message, Message::Ack { .. } | Message::Commit { .. } | Message::Propose { .. })
        }
        other => matches!(other, Input::LogDurable { .. }),
    }
}

/// Arrivals of such input are numbered from 1. Each field is the highest number that has reached a stage.
#[derive(Default)]
pub(crate) struct Commits {
    last_arrival: AtomicU64,
    /// The last arrival that a client executor has seen in the sockets of the links.
    seen_unread: AtomicU64,
    /// The links have been read since this arrival.
    last_read_arrival: AtomicU64,
    last_processed_arrival: AtomicU64,
}

impl Commits {
    /// Counts an arrival that the replica can take by now. Returns its number.
    pub(crate) fn record_arrival(&self) -> u64 {
        self.last_arrival.fetch_add(1, SeqCst) + 1
    }

    /// Counts an arrival that is still in a socket.
    pub(crate) fn record_unread_arrival(&self) {
        self.seen_unread.fetch_max(self.record_arrival(), SeqCst);
    }

    pub(crate) fn arrived(&self) -> u64 {
        self.last_arrival.load(SeqCst)
    }

    /// Returns the number to pass to [`Commits::set_read`] if the links must be read now.
    pub(crate) fn unread(&self) -> Option<u64> {
        (self.seen_unread.load(SeqCst) > self.last_read_arrival.load(SeqCst)).then(|| self.arrived())
    }

    pub(crate) fn set_read(&self, arrivals: u64) {
        self.last_read_arrival.store(arrivals, SeqCst);
    }

    /// Returns the last arrival up to which the replica can take all of them.
    pub(crate) fn available(&self) -> u64 {
        let arrived = self.arrived();
        let read = self.last_read_arrival.load(SeqCst);
        if self.seen_unread.load(SeqCst) > read { read } else { arrived }
    }

    pub(crate) fn processed(&self) -> u64 {
        self.last_processed_arrival.load(SeqCst)
    }

    /// Records that the effects of all arrivals up to this one are published. Returns true if the number has advanced.
    pub(crate) fn set_processed(&self, arrivals: u64) -> bool {
        self.last_processed_arrival.fetch_max(arrivals, SeqCst) < arrivals
    }
}
