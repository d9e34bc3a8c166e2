//! Discards the end of the log, or all of it. Nothing is erased: a marker batch at the start of the next segment
//! invalidates the discarded transactions.

use super::queue::Queue;
use super::{LogWriter, Mark};
use crate::format::BatchKind;
use ringkeeper_protocol::ids::Zxid;

impl LogWriter {
    /// Truncates the log: transactions after `to` are discarded, whether written or not. Appends continue
    /// from `to` at once; nothing after `to` counts as durable until it is written again. If written transactions are
    /// discarded, [`release_through`](Self::release_through) is undone, because it may have relied on a later snapshot.
    pub fn truncate(&mut self, to: Zxid) {
        assert!(to <= self.appended, "cannot truncate to a zxid after the end of the log");
        assert!(to >= self.committed, "{} is committed, and must not be truncated", self.committed);
        if to >= self.written {
            self.queue.drop_after(to);
            self.appended = to;
        } else {
            let restarting = self.mark.is_some_and(|m| m.kind == BatchKind::Restart);
            assert!(!restarting, "there is nothing before the snapshot that a log restarts at");
            self.set_mark(Mark { kind: BatchKind::Cut, at: to });
        }
        self.invariants();
    }

    /// Discards the whole log: the state is now a snapshot of `at`, which must be installed and durable.
    pub fn restart_at(&mut self, at: Zxid) {
        self.set_mark(Mark { kind: BatchKind::Restart, at });
        self.invariants();
    }

    /// Requests a sync, and starts no new batch until [`restart_at`](Self::restart_at), [`thaw`](Self::thaw) or a
    /// truncation of written transactions.
    pub fn freeze(&mut self) {
        self.frozen = true;
        self.sync_wanted_before = self.next_batch;
    }

    /// Ends [`freeze`](Self::freeze).
    pub fn thaw(&mut self) {
        self.frozen = false;
    }

    /// Returns true if a truncation or a restart is not on stable storage yet.
    pub fn is_resetting(&self) -> bool {
        self.mark.is_some() || self.last_mark_batch >= self.synced_before
    }

    fn set_mark(&mut self, mark: Mark) {
        self.frozen = false;
        if mark.kind == BatchKind::Restart {
            // Everything in the snapshot is committed. The former values belong to another history.
            self.committed = mark.at;
            self.logged_commit = Zxid::ZERO;
        }
        self.queue = Queue::default();
        self.mark = Some(mark);
        self.appended = mark.at;
        self.written = mark.at;
        // The release relied on snapshots of the old history.
        self.released = Zxid::ZERO;
        // Requests in flight date from before the mark: however they end, they acknowledge nothing.
        self.durable = self.durable.min(mark.at);
        self.stable = self.stable.min(mark.at);
        for write in &mut self.in_flight {
            write.last = write.last.min(mark.at).min(self.durable);
        }
    }
}
