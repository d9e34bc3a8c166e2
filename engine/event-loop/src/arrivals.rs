//! Tracks input that may commit transactions, from its arrival at the server until the replica has applied its
//! effects. Reads at client executors wait for that, so they are as fresh as on a server with a single thread.
//!
//! This is best effort: as in ZooKeeper, only `sync` guarantees a fresh read. The order of a session's requests does
//! not depend on it. See `docs/reference/consistency.md`.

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

/// Numbers the arrivals of such input from 1. Each field is the highest number that has reached a stage, or 0.
///
/// All accesses are `SeqCst`: threads compare counters that other threads write, so all must see one order of writes.
#[derive(Default)]
pub(crate) struct ArrivalTracker {
    /// The last number that was assigned.
    latest: AtomicU64,
    /// The last arrival that a client executor has seen while it was still in a socket of the links.
    last_seen_in_socket: AtomicU64,
    /// The sockets of the links have been read since this arrival.
    read_through: AtomicU64,
    /// The tree includes the effects of all arrivals through this one.
    processed_through: AtomicU64,
}

impl ArrivalTracker {
    /// Counts an arrival that is already queued for the replica. Returns its number.
    pub(crate) fn record_arrival(&self) -> u64 {
        self.latest.fetch_add(1, SeqCst) + 1
    }

    /// Counts an arrival that is still in a socket. The caller then wakes the replica's executor.
    ///
    /// The two updates are not atomic together. If the replica calls [`ArrivalTracker::available`] between them, it
    /// takes the arrival for a queued one, and reads that wait for it may run before its commits are applied. They
    /// still see a consistent tree. No input is lost and no read hangs, because the second update requests a read of
    /// the links in either case.
    pub(crate) fn record_unread_arrival(&self) {
        let arrival = self.record_arrival();
        self.last_seen_in_socket.fetch_max(arrival, SeqCst);
    }

    /// Returns the number of the last arrival.
    pub(crate) fn latest(&self) -> u64 {
        self.latest.load(SeqCst)
    }

    /// If the links must be read now, returns the last arrival that this read will cover.
    pub(crate) fn pending_link_read(&self) -> Option<u64> {
        (self.last_seen_in_socket.load(SeqCst) > self.read_through.load(SeqCst)).then(|| self.latest())
    }

    /// Records that the read for a result of [`ArrivalTracker::pending_link_read`] is done, and its input queued.
    pub(crate) fn finish_link_read(&self, through: u64) {
        self.read_through.store(through, SeqCst);
    }

    /// Returns an arrival through which all input is queued for the replica.
    pub(crate) fn available(&self) -> u64 {
        // This is loaded first, so that the result excludes arrivals that are counted after the check below.
        let latest = self.latest();
        let read_through = self.read_through.load(SeqCst);
        if self.last_seen_in_socket.load(SeqCst) > read_through { read_through } else { latest }
    }

    /// Returns the last arrival whose effects are applied.
    pub(crate) fn processed(&self) -> u64 {
        self.processed_through.load(SeqCst)
    }

    /// Records that the effects of all arrivals through this one are applied. Returns true if that is an advance.
    pub(crate) fn advance_processed(&self, through: u64) -> bool {
        self.processed_through.fetch_max(through, SeqCst) < through
    }
}
