//! Schedules the fsyncs for writes that are not durable by themselves.

use super::{LogOp, LogWriter, Syncing};
use crate::config::Durability;
use ringkeeper_protocol::ids::Instant;
use std::time::Duration;

impl LogWriter {
    /// Asks for everything written so far to be made durable, also under a policy that does not sync by itself.
    pub fn request_sync(&mut self) {
        self.sync_wanted = true;
    }

    pub(super) fn sync_due_at(&self) -> Option<Instant> {
        match self.config.durability {
            Durability::Interval(interval) if self.synced_before < self.next_batch && self.syncing.is_none() => {
                Some(self.unsynced_since.plus(interval))
            }
            _ => None,
        }
    }

    pub(super) fn poll_sync(&mut self) -> Option<LogOp> {
        if self.syncing.is_some() || self.synced_before == self.next_batch {
            // A request stays pending only while unsynced batches remain.
            self.sync_wanted &= self.synced_before != self.next_batch;
            return None;
        }
        // A sync covers the writes that have ended; the ones in progress belong to the next. This bound is exclusive.
        let covers = self.in_flight.front().map_or(self.next_batch, |write| write.sequence);
        let due = self.sync_due_at().is_some_and(|at| self.now >= at);
        let wanted = (self.sync_wanted || self.finishing) && self.in_flight.is_empty();
        if !(due || wanted || self.must_sync_to_rotate()) || covers <= self.synced_before {
            return None;
        }
        // A request stays pending if writes are in flight, because this sync does not cover them.
        self.sync_wanted &= !wanted;
        let id = self.take_id();
        self.syncing =
            Some(Syncing { id, covers, through: self.durable, started_at: self.now, stalled: Duration::ZERO });
        let segment = self.segments.current().map_or(0, |current| current.header.sequence);
        Some(LogOp::Sync { id, segment })
    }

    /// Returns true if the switch to the next segment waits only for a sync. Recovery takes any batch in a later
    /// segment as proof that the earlier segments were durable.
    fn must_sync_to_rotate(&self) -> bool {
        self.in_flight.is_empty() && self.segments.next_is_ready() && self.must_rotate()
    }
}
