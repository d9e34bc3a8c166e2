//! Frames that wait to be written.

use crate::disk::is_full;
use crate::format::{self, BATCH_HEADER, BLOCK, BatchHeader, padded};
use ringkeeper_base::histogram::Histogram;
use ringkeeper_protocol::frame::{FrameBatch, Frames};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Appended batches in order; the first may be partly taken.
#[derive(Default)]
pub(crate) struct Queue {
    batches: VecDeque<Arc<FrameBatch>>,
    /// Bytes of the first batch that are taken already, a frame boundary.
    taken: usize,
    /// Frames that these bytes hold.
    taken_frames: u32,
    bytes: usize,
}

/// Frames that one write takes from the queue.
pub(crate) struct TakenFrames {
    pub(crate) parts: Vec<Part>,
    pub(crate) bytes: usize,
    pub(crate) frames: u32,
    pub(crate) last: Zxid,
}

impl Queue {
    pub(crate) fn push(&mut self, batch: Arc<FrameBatch>) {
        self.bytes += batch.as_bytes().len();
        self.batches.push_back(batch);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Length of the first frame, the least that a write must have room for; 0 if nothing waits.
    pub(crate) fn first_len(&self) -> usize {
        self.rest_of_first().next().map_or(0, |f| f.as_bytes().len())
    }

    /// The frames of the first batch that are not taken yet.
    fn rest_of_first(&self) -> Frames<'_> {
        Frames { rest: self.batches.front().map_or(&[][..], |b| &b.as_bytes()[self.taken..]) }
    }

    /// Takes frames of up to `room` bytes together, at least one. Something must wait.
    pub(crate) fn take(&mut self, room: usize) -> TakenFrames {
        let first = self.rest_of_first().next().expect("take() is called when something waits").zxid();
        let mut taken = TakenFrames { parts: Vec::new(), bytes: 0, frames: 0, last: first };
        while !self.batches.is_empty() && (taken.bytes < room || taken.frames == 0) {
            if !self.take_from_first(room, &mut taken) {
                break;
            }
        }
        self.bytes -= taken.bytes;
        taken
    }

    /// Moves frames of the first batch; false if not all of them had room.
    fn take_from_first(&mut self, room: usize, taken: &mut TakenFrames) -> bool {
        let batch = Arc::clone(&self.batches[0]);
        let rest = batch.as_bytes().len() - self.taken;
        let (mut bytes, mut frames, mut last) = (rest, batch.count() - self.taken_frames, batch.last());
        let whole = taken.bytes + rest <= room;
        if !whole {
            (bytes, frames) = (0, 0);
            for frame in self.rest_of_first() {
                let len = frame.as_bytes().len();
                if taken.bytes + bytes + len > room && taken.frames + frames > 0 {
                    break;
                }
                bytes += len;
                frames += 1;
                last = frame.zxid();
            }
        }
        if frames == 0 {
            return false;
        }
        taken.parts.push(Part { batch, range: self.taken..self.taken + bytes });
        taken.bytes += bytes;
        taken.frames += frames;
        taken.last = last;
        if bytes == rest {
            self.batches.pop_front();
            (self.taken, self.taken_frames) = (0, 0);
            return true;
        }
        self.taken += bytes;
        self.taken_frames += frames;
        false
    }

    /// Drops everything after `to`. Only whole appended batches or whole frames are dropped, never a part of a frame.
    pub(crate) fn drop_after(&mut self, to: Zxid) {
        let mut kept = Queue::default();
        while !self.batches.is_empty() {
            let next = self.take(0);
            if next.last > to {
                break;
            }
            let bytes = &next.parts[0].batch.as_bytes()[next.parts[0].range.clone()];
            let mut buf = ringkeeper_protocol::frame::FrameBuf::new();
            buf.extend_from_slice(bytes);
            kept.push(Arc::new(FrameBatch::new(buf)));
        }
        *self = kept;
    }
}

// Requests of the writer to a device, and the answers.

/// One request to a device; `id` or `segment` comes back with the answer. Requests are carried out in order where they
/// concern the same file.
#[derive(Debug)]
pub enum LogOp {
    /// Write a batch.
    Write(WriteOp),
    /// Make all finished writes to a segment durable.
    Sync { id: u64, segment: u64 },
    /// In the background: make a segment ready to be written.
    Prepare(PrepareOp),
    /// In the background: remove a segment that is no longer needed. Removals are durable in the order of requests.
    Delete { segment: u64 },
}

/// A batch to be written in one piece.
#[derive(Clone, Debug)]
pub struct WriteOp {
    pub id: u64,
    pub segment: u64,
    /// Bytes of its file.
    pub segment_len: u64,
    /// Place in the segment, in bytes; a multiple of 4 KiB.
    pub offset: u64,
    /// The write must be durable before it is answered.
    pub sync: bool,
    pub batch: BatchWrite,
}

impl WriteOp {
    /// Returns true for the first batch of its segment.
    pub(crate) fn is_first(&self) -> bool {
        self.offset == BLOCK as u64
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrepareOp {
    pub segment: u64,
    pub generation: u64,
    pub len: u64,
    /// A segment of that length that is no longer needed and may be overwritten.
    pub reuse: Option<u64>,
    /// Fill the segment with zeros first, because small writes are to come: each write to a block that was never
    /// written would also change the file system's metadata.
    pub filled: bool,
    /// The log waits for the segment: no limit on the rate.
    pub urgent: bool,
}

/// A range of an appended batch.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) batch: Arc<FrameBatch>,
    pub(crate) range: Range<usize>,
}

/// The content of one write: a header and frames, still where they were appended.
#[derive(Clone, Debug)]
pub struct BatchWrite {
    /// Its payload checksum is not known before [`BatchWrite::fill`].
    pub(crate) header: BatchHeader,
    pub(crate) parts: Vec<Part>,
}

impl BatchWrite {
    /// Bytes of the write, a multiple of 4 KiB.
    pub fn padded_len(&self) -> usize {
        padded(BATCH_HEADER + self.header.payload as usize)
    }

    /// Lays the batch out in a buffer of [`BatchWrite::padded_len`] bytes.
    pub fn fill(&self, out: &mut [u8]) {
        assert_eq!(out.len(), self.padded_len(), "a batch fills its buffer exactly");
        let mut at = BATCH_HEADER;
        let mut crc = format::seed(self.header.generation);
        for part in &self.parts {
            let bytes = &part.batch.as_bytes()[part.range.clone()];
            out[at..at + bytes.len()].copy_from_slice(bytes);
            crc = part.batch.append_checksum(crc, part.range.clone());
            at += bytes.len();
        }
        assert_eq!(at, BATCH_HEADER + self.header.payload as usize, "the header states the payload's length");
        out[at..].fill(0);
        BatchHeader { payload_crc: crc, ..self.header }.encode(out);
    }
}

/// Reason for which a batch was not written, or a segment not made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteError {
    /// There is no room for it. A batch can meet that although its segment was filled with zeros: some file systems never
    /// write in place. Nothing that was written before is affected. It is tried again, from its beginning.
    NoSpace,
    /// Anything else ends the log.
    Failed(String),
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> WriteError {
        if is_full(&error) { WriteError::NoSpace } else { WriteError::Failed(error.to_string()) }
    }
}

/// A device's answer. Errors of syncs and removals are told by their text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Done {
    /// To [`LogOp::Write`].
    Write { id: u64, result: Result<(), WriteError> },
    /// To [`LogOp::Sync`].
    Sync { id: u64, result: Result<(), String> },
    /// To [`LogOp::Prepare`]: the segment is on the disk under its name, and open.
    Prepared { segment: u64, result: Result<(), WriteError> },
    /// To [`LogOp::Delete`].
    Deleted { segment: u64, result: Result<(), String> },
}

// Counters for monitoring.

/// Counters since start or the last reset. Times are in nanoseconds, from the iteration that submits a request to the
/// iteration that takes its answer: that is how long a commit waits for the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogMeasures {
    /// Writes that are on stable storage when they end, and syncs of earlier writes.
    pub synced: Histogram,
    /// Writes that are not synced by themselves (`log.durability` other than `always`).
    pub unsynced: Histogram,
    pub batch_frames: Histogram,
    /// Bytes of each write, as they are on disk.
    pub batch_bytes: Histogram,
    /// Writes and syncs that took longer than [`LogConfig::slow_write`](crate::config::LogConfig::slow_write).
    pub slow: u64,
}

impl LogMeasures {
    pub(super) fn ended(&mut self, now: Instant, since: Instant, synced: bool, slow: Duration) {
        let took = now.since(since);
        self.slow += u64::from(took > slow);
        (if synced { &mut self.synced } else { &mut self.unsynced }).record_time(took);
    }

    /// Counts a batch that is given to the device, unless it holds no transactions.
    pub(super) fn placed(&mut self, frames: u32, bytes: usize) {
        if frames > 0 {
            self.batch_frames.record(u64::from(frames));
            self.batch_bytes.record(bytes as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch;

    #[test]
    fn small_batches_are_coalesced_and_large_ones_split() {
        let mut queue = Queue::default();
        for (prev, lens) in [(0, &[10, 10][..]), (2, &[10]), (3, &[1000, 10, 10])] {
            queue.push(Arc::new(batch(prev, lens)));
        }
        let one = queue.first_len();
        let taken = queue.take(3 * one);
        assert_eq!((taken.frames, taken.last), (3, Zxid(3)));
        let taken = queue.take(one);
        assert_eq!((taken.frames, taken.last), (1, Zxid(4)), "a frame larger than the cap goes alone");
        let taken = queue.take(one);
        assert_eq!((taken.frames, taken.last), (1, Zxid(5)));
        let taken = queue.take(1 << 20);
        assert_eq!((taken.frames, taken.last), (1, Zxid(6)));
        assert!(queue.is_empty());
        assert_eq!(queue.bytes(), 0);
    }

    #[test]
    fn the_tail_can_be_dropped_at_any_frame() {
        for to in 0..=6 {
            let mut queue = Queue::default();
            queue.push(Arc::new(batch(0, &[10, 20, 30])));
            queue.push(Arc::new(batch(3, &[10, 20, 30])));
            queue.drop_after(Zxid(to));
            let mut frames = 0;
            while !queue.is_empty() {
                frames += queue.take(1 << 20).frames;
            }
            assert_eq!(u64::from(frames), to);
        }
    }
}
