//! Schedules the fsyncs for writes that are not durable by themselves.

use super::{LogOp, LogWriter, Syncing};
use crate::config::Durability;
use ringkeeper_protocol::ids::Instant;
use std::time::Duration;

/// A sync starts after this many bytes under every policy, so that a new segment, a snapshot or an epoch record meets
/// no large flush while the disk keeps up. Starting the kernel's writeback would leave the data in the device's cache.
const EARLY_SYNC_BYTES: usize = 2 << 20;
/// The fsync interval of [`Durability::Os`]. Only a sync reports a failed writeback, and a quiet log needs hours for
/// [`EARLY_SYNC_BYTES`]. The kernel's own writeback would begin after 30 s.
const OS_SYNC_INTERVAL: Duration = Duration::from_secs(5);
/// Time by which a write may be unsynced beyond the fsync interval before no more are acknowledged.
const MAX_SYNC_DELAY: Duration = Duration::from_secs(1);

impl LogWriter {
    /// Asks for all acknowledged writes to be made durable, also under a policy that does not sync by itself. Returns
    /// the value that [`durable_before`](Self::durable_before) then reaches.
    pub fn request_sync(&mut self) -> u64 {
        let before = self.acknowledged_before();
        self.sync_wanted_before = self.sync_wanted_before.max(before);
        before
    }

    /// Every batch before this number is acknowledged. A sync that starts now covers exactly these.
    pub(super) fn acknowledged_before(&self) -> u64 {
        self.in_flight.front().map_or(self.next_batch, |write| write.sequence)
    }

    pub(super) fn sync_due_at(&self) -> Option<Instant> {
        let interval = match self.config.durability {
            Durability::Always => return None,
            Durability::Interval(interval) => interval,
            Durability::Os => OS_SYNC_INTERVAL,
        };
        (self.synced_before < self.next_batch && self.syncing.is_none()).then(|| self.unsynced_since.plus(interval))
    }

    /// Returns true if new writes must wait for a sync. The page cache takes them even while the disk hangs, and a
    /// power failure would lose far more than the interval.
    pub(super) fn is_sync_overdue(&self) -> bool {
        let Durability::Interval(interval) = self.config.durability else { return false };
        self.synced_before < self.next_batch && self.now.since(self.unsynced_since) >= interval + MAX_SYNC_DELAY
    }

    pub(super) fn poll_sync(&mut self) -> Option<LogOp> {
        let covers = self.acknowledged_before();
        if self.syncing.is_some() || covers <= self.synced_before {
            return None;
        }
        let is_due = self.unsynced_bytes >= EARLY_SYNC_BYTES || self.sync_due_at().is_some_and(|at| self.now >= at);
        let is_wanted = self.synced_before < self.sync_wanted_before && self.sync_wanted_before <= covers;
        let is_last = self.finishing && self.in_flight.is_empty();
        if !(is_due || is_wanted || is_last || self.must_sync_to_rotate()) {
            return None;
        }
        self.unsynced_bytes = 0;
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
