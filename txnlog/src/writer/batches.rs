//! Forms the next write: decides when it is due, what its batch holds, and in which segment it goes.

use super::pacing::MAX_OVERLAP_BYTES;
use super::queue::TakenFrames;
use super::{BatchWrite, FirstBatch, InFlight, LogOp, LogWriter, WriteOp};
use crate::bug::inject_bug;
use crate::config::Durability;
use crate::format::{BATCH_HEADER, BLOCK, BatchHeader, BatchKind, SegmentHeader, padded};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::time::Duration;

impl LogWriter {
    pub(super) fn poll_write(&mut self) -> Option<LogOp> {
        if self.retry_writes_at.is_some() {
            return self.poll_retry();
        }
        let may_start = self.in_flight.is_empty() || self.overlap_due_at().is_some_and(|at| self.now >= at);
        // Nothing may follow a truncation or restart marker until that is on stable storage.
        if !may_start || self.frozen || self.last_mark_batch >= self.synced_before || self.is_sync_overdue() {
            return None;
        }
        if self.mark.is_some() {
            return self.write_mark();
        }
        if self.queue.is_empty() {
            let due = self.seal_due_at().is_some_and(|at| self.now >= at);
            let can_seal =
                due && (self.segments.free_bytes() >= BLOCK as u64 || self.try_rotate(BatchKind::Seal, self.written));
            return can_seal.then(|| self.start_batch(BatchKind::Seal, self.written, None));
        }
        if self.batch_delay_ends_at().is_some_and(|at| self.now < at) && self.queue.bytes() < self.config.batch_bytes {
            return None;
        }
        if self.segments.should_skip_rest(&self.config) {
            let skipped = self.segments.free_bytes();
            if self.try_rotate(BatchKind::Frames, self.written) {
                self.growth += skipped;
                if !self.next_frame_fits() {
                    return Some(self.start_batch(BatchKind::Seal, self.written, None));
                }
            }
        }
        if !self.next_frame_fits() {
            self.segments.on_exhausted();
            self.segments.require_space_for(self.next_frame_bytes() as u64);
            if !self.try_rotate(BatchKind::Frames, self.written) {
                return None;
            }
            if !self.next_frame_fits() {
                // The segment at hand is too small for this frame: it is skipped, with a seal so that the chain of
                // batches leads through it.
                return Some(self.start_batch(BatchKind::Seal, self.written, None));
            }
        }
        if self.exceeds_unsynced_limit() {
            return None;
        }
        let max_bytes = self.config.batch_bytes.min(self.unsynced_allowance()).min(self.segments.free_bytes() as usize);
        let taken = self.queue.take(max_bytes - BATCH_HEADER);
        Some(self.start_batch(BatchKind::Frames, self.written, Some(taken)))
    }

    /// Returns the time from which the queued frames may be written although other writes are in flight; `None` if
    /// there are no such frames, or they must wait for a completion.
    pub(super) fn overlap_due_at(&self) -> Option<Instant> {
        let limit = self.config.writes_in_flight;
        // The first write to a segment recreates its file if that was deleted. No other may reach the old file.
        if self.in_flight.front()?.op.is_first() || self.queue.is_empty() {
            return None;
        }
        if !self.config.paces_writes {
            return (self.in_flight.len() < limit).then_some(self.now);
        }
        let paced = self.pacing.next_start(self.in_flight.len(), limit)?;
        let in_flight_bytes: usize = self.in_flight.iter().map(|write| write.op.batch.header.payload as usize).sum();
        let is_small = in_flight_bytes + self.queue.bytes() <= MAX_OVERLAP_BYTES;
        is_small.then(|| paced.max(self.queued_since.plus(self.config.batch_delay)))
    }

    /// Returns the next write to try again after the disk was full, in order, once it is time.
    fn poll_retry(&mut self) -> Option<LogOp> {
        if self.retry_writes_at.is_some_and(|until| self.now < until) {
            return None;
        }
        let write = self.in_flight.iter_mut().find(|write| write.hit_full_disk)?;
        write.hit_full_disk = false;
        write.started_at = self.now;
        Some(LogOp::Write(write.op.clone()))
    }

    pub(super) fn batch_delay_ends_at(&self) -> Option<Instant> {
        let waits =
            !self.frozen && !self.queue.is_empty() && self.in_flight.is_empty() && !self.config.batch_delay.is_zero();
        waits.then(|| self.queued_since.plus(self.config.batch_delay))
    }

    /// Returns the time of the next seal. A seal asserts that all earlier batches are durable, so it waits for that.
    pub(crate) fn seal_due_at(&self) -> Option<Instant> {
        let wanted = self.kind != BatchKind::Seal || self.has_unlogged_commit();
        let due = wanted && !self.frozen && self.is_synced();
        // A mark is sealed at once. If it were corrupted with no batch after it, it would look like a torn write, and
        // the discarded history would return.
        let marked = matches!(self.kind, BatchKind::Cut | BatchKind::Restart);
        let delay = if marked { Duration::ZERO } else { self.config.seal_after? };
        (due && self.has_space_for_seal()).then(|| self.idle_since.plus(delay))
    }

    pub(super) fn must_rotate(&self) -> bool {
        self.mark.is_some() || (!self.queue.is_empty() && !self.next_frame_fits())
    }

    /// Returns true if the next frame fits into the current segment.
    fn next_frame_fits(&self) -> bool {
        self.next_frame_bytes() as u64 <= self.segments.free_bytes()
    }

    /// Returns the size of a batch with only the next frame.
    pub(super) fn next_frame_bytes(&self) -> usize {
        padded(BATCH_HEADER + self.queue.first_len())
    }

    fn write_mark(&mut self) -> Option<LogOp> {
        let mark = self.mark?;
        if !self.try_rotate(mark.kind, mark.at) {
            return None;
        }
        self.mark = None;
        self.last_mark_batch = self.next_batch;
        Some(self.start_batch(mark.kind, mark.at, None))
    }

    /// Switches to the next segment for a batch that follows `prev`. Returns false if that segment is not ready, or the
    /// current one is not durable yet.
    fn try_rotate(&mut self, kind: BatchKind, prev: Zxid) -> bool {
        let mut synced = self.synced_before == self.next_batch;
        inject_bug!(self.config.bug, RotateWithoutSync => synced = true);
        let can_rotate = self.segments.next_is_ready() && self.in_flight.is_empty() && self.syncing.is_none() && synced;
        if can_rotate {
            self.segments.rotate(FirstBatch { batch: self.next_batch, prev, restart: kind == BatchKind::Restart });
        }
        can_rotate
    }

    /// Puts a batch at the end of the current segment.
    fn start_batch(&mut self, kind: BatchKind, prev: Zxid, taken: Option<TakenFrames>) -> LogOp {
        let current = *self.segments.current().expect("a batch is placed in a segment");
        let taken = taken.unwrap_or(TakenFrames { parts: Vec::new(), bytes: 0, frames: 0, last: prev });
        let sequence = self.next_batch;
        let mut committed = self.committed.min(taken.last);
        let (last, logged_commit) = (taken.last, self.logged_commit);
        assert!(
            committed >= logged_commit,
            "a {kind:?} at {last} does not take back that {logged_commit} is committed"
        );
        self.logged_commit = committed;
        inject_bug!(self.config.bug, WatermarkTooHigh => committed = last);
        let unsynced = u32::try_from(sequence - self.synced_before).unwrap_or(u32::MAX);
        let header = BatchHeader {
            kind,
            generation: current.header.generation,
            sequence,
            unsynced,
            prev,
            last,
            committed,
            frames: taken.frames,
            payload: u32::try_from(taken.bytes).expect("frames are at most 64 MiB"),
            payload_crc: 0,
        };
        assert!(header.is_plausible(), "{header:?}");
        let batch = BatchWrite { header, parts: taken.parts };
        let id = self.take_id();
        if self.synced_before == sequence {
            self.unsynced_since = self.now;
        }
        self.segments.record_first_batch(sequence, prev);
        self.next_batch += 1;
        self.written = last;
        self.kind = kind;
        self.queued_since = self.now;
        self.segments.advance(batch.padded_len() as u64);
        self.growth += batch.padded_len() as u64;
        self.metrics.record_batch(batch.header.frames, batch.padded_len());
        // Truncations and restarts are made durable under every policy, before anything follows them.
        let synced =
            self.config.durability == Durability::Always || matches!(kind, BatchKind::Cut | BatchKind::Restart);
        let mut sync = synced;
        inject_bug!(self.config.bug, AckBeforeSync => sync = false);
        let SegmentHeader { sequence: segment, len: segment_len, .. } = current.header;
        let op = WriteOp { id, segment, segment_len, offset: current.offset, sync, batch };
        self.track_write(op.clone(), synced);
        LogOp::Write(op)
    }

    /// Adds a write to those in flight.
    fn track_write(&mut self, op: WriteOp, synced: bool) {
        let BatchHeader { sequence, last, payload, .. } = op.batch.header;
        let overlaps = !self.in_flight.is_empty();
        self.metrics.overlapped += u64::from(overlaps);
        self.pacing.on_start(self.now, overlaps);
        self.in_flight.push_back(InFlight {
            id: op.id,
            sequence,
            last,
            synced,
            done: false,
            started_at: self.now,
            overlaps,
            is_sample: payload as usize <= MAX_OVERLAP_BYTES,
            op,
            hit_full_disk: false,
        });
    }
}
