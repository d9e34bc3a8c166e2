//! Schedules the fsyncs for writes that are not durable by themselves.

use super::{LogOp, LogWriter, Syncing};
use crate::config::Durability;
use ringkeeper_protocol::ids::Instant;
use std::time::Duration;

/// A sync starts after this many bytes under every policy, so that a new segment, a snapshot or an epoch record meets
/// no large flush while the disk keeps up. Starting the kernel's writeback would leave the data in the device's cache.
const EARLY_SYNC_BYTES: usize = 2 << 20;
/// A batch waits if more than this would be unsynced, unless it is the only one. That bounds the dirty pages, which a
/// cgroup may be unable to reclaim, and group commit resumes when the disk falls behind.
pub(crate) const MAX_UNSYNCED_BYTES: usize = 4 << 20;
/// The switch to the next segment stops all writes until they are synced. To keep that short, syncs start after
/// `LATE_SYNC_BYTES` in the last eighth of a segment. One that starts in the last sixteenth ends the segment, which could
/// otherwise fill up during that sync, and need another.
const LATE_SYNC_FRACTION: u64 = 8;
const LATE_SYNC_BYTES: usize = 256 << 10;
const LAST_SYNC_FRACTION: u64 = 16;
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

    fn sync_interval(&self) -> Option<Duration> {
        match self.config.durability {
            Durability::Always => None,
            Durability::Interval(interval) => Some(interval),
            Durability::Os => Some(OS_SYNC_INTERVAL),
        }
    }

    pub(super) fn sync_due_at(&self) -> Option<Instant> {
        let interval = self.sync_interval()?;
        (self.synced_before < self.next_batch && self.syncing.is_none()).then(|| self.unsynced_since.plus(interval))
    }

    /// Returns true if new writes must wait for a sync. The page cache takes them even while the disk hangs, and a
    /// power failure would lose far more than the interval.
    pub(super) fn is_sync_overdue(&self) -> bool {
        let Durability::Interval(interval) = self.config.durability else { return false };
        self.synced_before < self.next_batch && self.now.since(self.unsynced_since) >= interval + MAX_SYNC_DELAY
    }

    /// Returns the bytes of the batches that are written, or being written, but not on stable storage.
    pub(crate) fn bytes_to_sync(&self) -> usize {
        let in_flight: usize = self.in_flight.iter().map(|write| write.op.batch.padded_len()).sum();
        in_flight + self.unsynced_bytes + self.syncing.as_ref().map_or(0, |syncing| syncing.bytes)
    }

    /// Returns the bytes that the next batch may take under [`MAX_UNSYNCED_BYTES`].
    pub(super) fn unsynced_allowance(&self) -> usize {
        if !self.config.durability.defers_fsync() || self.synced_before == self.next_batch {
            return usize::MAX;
        }
        MAX_UNSYNCED_BYTES.saturating_sub(self.bytes_to_sync())
    }

    /// Returns true if the next frame must wait for a sync, because too many bytes would be unsynced.
    pub(super) fn exceeds_unsynced_limit(&self) -> bool {
        let allowance = self.unsynced_allowance();
        allowance != usize::MAX && !self.queue.is_empty() && self.next_frame_bytes() > allowance
    }

    /// Returns the time by which the running sync is overdue. No write may be waiting for it.
    pub fn sync_lag(&self) -> Duration {
        let (Some(syncing), Some(interval)) = (&self.syncing, self.sync_interval()) else { return Duration::ZERO };
        self.now.since(self.unsynced_since.plus(interval).max(syncing.started_at).plus(syncing.stalled))
    }

    pub(super) fn poll_sync(&mut self) -> Option<LogOp> {
        let covers = self.acknowledged_before();
        if self.syncing.is_some() || covers <= self.synced_before {
            return None;
        }
        let due_bytes = if self.segments.is_near_end(LATE_SYNC_FRACTION) { LATE_SYNC_BYTES } else { EARLY_SYNC_BYTES };
        let is_due = self.unsynced_bytes >= due_bytes || self.sync_due_at().is_some_and(|at| self.now >= at);
        let is_wanted = self.synced_before < self.sync_wanted_before && self.sync_wanted_before <= covers;
        let is_last = self.finishing && self.in_flight.is_empty();
        if !(is_due || is_wanted || is_last || self.exceeds_unsynced_limit() || self.must_sync_to_rotate()) {
            return None;
        }
        if is_due && self.in_flight.is_empty() && self.segments.is_near_end(LAST_SYNC_FRACTION) {
            self.growth += self.segments.skip_rest();
        }
        let bytes = std::mem::take(&mut self.unsynced_bytes);
        let id = self.take_id();
        self.syncing =
            Some(Syncing { id, covers, bytes, through: self.durable, started_at: self.now, stalled: Duration::ZERO });
        let segment = self.segments.current().map_or(0, |current| current.header.sequence);
        Some(LogOp::Sync { id, segment })
    }

    /// Returns true if the switch to the next segment waits only for a sync. Recovery takes any batch in a later
    /// segment as proof that the earlier segments were durable.
    fn must_sync_to_rotate(&self) -> bool {
        self.in_flight.is_empty() && self.segments.next_is_ready() && self.must_rotate()
    }
}
