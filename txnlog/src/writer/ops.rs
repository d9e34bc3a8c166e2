//! The writer's requests to a device, and their results.

use crate::disk::is_full;
use crate::format::{self, BATCH_HEADER, BLOCK, BatchHeader, padded};
use ringkeeper_protocol::frame::FrameBatch;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// One request to a device; `id` or `segment` comes back in its [`Done`]. `Prepare` and `Delete` run in the order of
/// submission; writes and syncs may complete in any order.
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

/// A batch to be written with a single request.
#[derive(Clone, Debug)]
pub struct WriteOp {
    pub id: u64,
    pub segment: u64,
    /// Length of the segment's file.
    pub segment_len: u64,
    /// Offset in the segment, in bytes; a multiple of 4 KiB.
    pub offset: u64,
    /// The write must be durable before it completes.
    pub sync: bool,
    pub batch: BatchWrite,
}

impl WriteOp {
    /// Returns true for the first batch of its segment.
    pub(crate) fn is_first(&self) -> bool {
        self.offset == BLOCK as u64
    }
}

/// A segment to be created. See [`SegmentHeader`](crate::format::SegmentHeader) for its number, generation and length.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrepareOp {
    pub segment: u64,
    pub generation: u64,
    pub len: u64,
    /// A segment of that length that is no longer needed and may be overwritten.
    pub reuse: Option<u64>,
    /// Fill the segment with zeros first, because commits will wait for small writes: each write to a block that was
    /// never written would also change the file system's metadata.
    pub filled: bool,
    /// The log waits for the segment: see [`Urgency::Now`].
    pub urgent: bool,
}

/// How soon the writer needs the segment that is being prepared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Urgency {
    /// It is filled at a limited rate.
    Later,
    /// It is filled as fast as the rule for background I/O allows.
    Soon,
    /// Its fill ends, and the rest stays reserved.
    Now,
}

/// A range of an appended batch.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) batch: Arc<FrameBatch>,
    pub(crate) range: Range<usize>,
}

/// The content of one write: a header, and references to the appended frames.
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

/// Reason why a batch was not written, or a segment not made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteError {
    /// There is no space for it. That can happen to a batch even if its segment was filled with zeros: some file
    /// systems never write in place. Nothing that was written before is affected. It is tried again, from its
    /// beginning.
    NoSpace,
    /// Any other error. It is fatal for a batch; the creation of a segment is retried.
    Failed(String),
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> WriteError {
        if is_full(&error) { WriteError::NoSpace } else { WriteError::Failed(error.to_string()) }
    }
}

/// The result of a [`LogOp`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Done {
    /// Completes [`LogOp::Write`].
    Write { id: u64, result: Result<(), WriteError> },
    /// Completes [`LogOp::Sync`].
    Sync { id: u64, result: Result<(), String> },
    /// Completes [`LogOp::Prepare`]: the segment is on the disk under its final name. `is_cut_short`: its fill was
    /// asked to end early.
    Prepared { segment: u64, is_cut_short: bool, result: Result<(), WriteError> },
    /// Completes [`LogOp::Delete`].
    Deleted { segment: u64, result: Result<(), String> },
}
