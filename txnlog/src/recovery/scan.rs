//! Scans the batches of one segment file.

use super::decision::{LaterEvidence, Slot};
use super::segment_file::Segment;
use crate::bug::{InjectedBug, inject_bug};
use crate::disk::{DiskFile, ReadAhead, Window};
use crate::format::{self, BATCH_HEADER, BLOCK, BatchHeader, BatchKind, NoBatch, SegmentHeader};
use ringkeeper_protocol::ids::Zxid;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The position of the next batch, and what it must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Expected {
    pub(crate) offset: u64,
    /// Number of the batch.
    pub(crate) sequence: u64,
    /// Last transaction before the batch.
    pub(crate) last: Zxid,
}

/// What is at the position of the expected batch.
pub(crate) enum Found<'batch> {
    /// The batch, with its frames' bytes.
    Batch(BatchHeader, &'batch [u8]),
    /// Something else. The text has details for the error message, if there are any.
    NoBatch(Slot, String),
}

/// Reads the batches of one segment.
pub(crate) struct Scanner<'a> {
    segment: &'a Segment,
    window: io::Result<Window<Arc<dyn DiskFile>>>,
    bug: InjectedBug,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(segment: &'a Segment, bug: InjectedBug) -> Scanner<'a> {
        Scanner::resume(segment, segment.header.len, ReadAhead::default(), bug)
    }

    /// See [`Window::resume`].
    pub(crate) fn resume(segment: &'a Segment, limit: u64, ahead: ReadAhead, bug: InjectedBug) -> Scanner<'a> {
        let window = segment.file().map(|file| Window::resume(file, limit.min(segment.header.len), ahead));
        Scanner { segment, window, bug }
    }

    pub(crate) fn suspend(self) -> ReadAhead {
        self.window.map(Window::suspend).unwrap_or_default()
    }

    /// A file that cannot be opened is unreadable everywhere.
    fn slice(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        self.window.as_mut().map_err(|error| io::Error::new(error.kind(), error.to_string()))?.slice(offset, len)
    }

    /// Reads and verifies the expected batch, or describes what is at its position instead.
    pub(crate) fn read(&mut self, expected: Expected) -> Found<'_> {
        let len = self.segment.header.len;
        if expected.offset + BLOCK as u64 > len {
            return Found::NoBatch(Slot::End, String::new());
        }
        let header = match self.header_at(expected.offset) {
            Err(e) => return Found::NoBatch(Slot::Unreadable, e.to_string()),
            Ok(Err(NoBatch::Blank)) => return Found::NoBatch(Slot::Blank, String::new()),
            Ok(Err(NoBatch::Foreign)) => return Found::NoBatch(Slot::Foreign, String::new()),
            Ok(Ok(header)) => header,
        };
        if self.segment.is_shortened && expected.offset + header.padded_len() > len {
            return Found::NoBatch(Slot::End, String::new());
        }
        if let Some(reason) = self.header_mismatch(&header, expected) {
            return Found::NoBatch(Slot::Stray, reason);
        }
        let (generation, bug) = (header.generation, self.bug);
        let padded = header.padded_len() as usize;
        let batch = match self.slice(expected.offset, padded) {
            Err(e) => return Found::NoBatch(Slot::Unreadable, e.to_string()),
            Ok(batch) => batch,
        };
        let payload = &batch[BATCH_HEADER..BATCH_HEADER + header.payload as usize];
        inject_bug!(bug, NoChecksum => return Found::Batch(header, payload));
        let crc = crc32c::crc32c_append(format::seed(generation), payload);
        if crc != header.payload_crc {
            let reason = format!("payload checksum mismatch: stored {:08x}, computed {crc:08x}", header.payload_crc);
            return Found::NoBatch(Slot::Torn, reason);
        }
        Found::Batch(header, payload)
    }

    /// Returns true if a shortened file may have lost a batch that began at `offset`, where its intact batches end.
    /// If what is left there is visibly no such batch, it has lost only unused space.
    pub(super) fn ends_too_early(&mut self, offset: u64) -> bool {
        let SegmentHeader { generation, len, .. } = self.segment.header;
        let remaining = len - offset;
        if remaining < BATCH_HEADER as u64 {
            return true;
        }
        let Ok(bytes) = self.slice(offset, remaining.min(BLOCK as u64) as usize) else { return true };
        BatchHeader::parse(bytes, generation).is_ok_and(|header| header.padded_len() > remaining)
    }

    /// The outer error is a failed read; the inner one describes a readable block that starts no batch.
    fn header_at(&mut self, offset: u64) -> io::Result<Result<BatchHeader, NoBatch>> {
        let (generation, bug) = (self.segment.header.generation, self.bug);
        let block = self.slice(offset, BLOCK)?;
        inject_bug!(bug, GenerationNotChecked => return Ok(BatchHeader::parse_any(block)));
        Ok(BatchHeader::parse(block, generation))
    }

    /// Returns the next header from `offset` on that looks like one of this segment; `offset` is moved there.
    /// Unreadable blocks are skipped, because callers search a range that is known to be corrupt.
    pub(crate) fn next_header(&mut self, offset: &mut u64) -> Option<BatchHeader> {
        while *offset + BLOCK as u64 <= self.segment.header.len {
            match self.header_at(*offset) {
                Ok(Ok(header)) if header.is_plausible() => return Some(header),
                _ => *offset += BLOCK as u64,
            }
        }
        None
    }

    /// Returns the reason for which an intact header cannot be that of the batch expected, if there is one.
    fn header_mismatch(&self, header: &BatchHeader, expected: Expected) -> Option<String> {
        if !header.is_plausible() {
            return Some(format!("batch header with invalid fields: {header:?}"));
        }
        inject_bug!(self.bug, ChainNotChecked => return None);
        if header.sequence != expected.sequence {
            return Some(format!("found batch {}, expected batch {}", header.sequence, expected.sequence));
        }
        let first_in_segment = expected.offset == BLOCK as u64;
        let linked = match header.kind {
            BatchKind::Frames | BatchKind::Seal => header.prev == expected.last,
            // The two zxids are equal if the replay starts with this segment.
            BatchKind::Cut => first_in_segment && header.prev <= expected.last,
            BatchKind::Restart => first_in_segment,
        };
        if !linked {
            return Some(format!("batch follows {}, the log is at {}", header.prev, expected.last));
        }
        if expected.offset + header.padded_len() > self.segment.header.len {
            return Some(format!("batch of {} bytes extends past the end of the segment", header.padded_len()));
        }
        None
    }

    /// Looks for evidence about the expected batch in a range of this segment. Also returns the last transaction
    /// that the evidence proves to have existed.
    pub(crate) fn search(&mut self, expected: Expected, range: Range<u64>) -> (LaterEvidence, Option<Zxid>) {
        let (mut result, mut offset) = ((LaterEvidence::Nothing, None), range.start);
        while offset + BLOCK as u64 <= self.segment.header.len.min(range.end) {
            match self.header_at(offset) {
                Err(_) => return (LaterEvidence::Unreadable, None),
                Ok(Err(_)) => {}
                Ok(Ok(header)) if header.sequence <= expected.sequence => {
                    return (LaterEvidence::Stray, Some(header.prev));
                }
                Ok(Ok(header)) if header.durable_before() > expected.sequence => {
                    return (LaterEvidence::Proven, Some(header.prev));
                }
                Ok(Ok(header)) => result = (LaterEvidence::Unproven, Some(header.prev)),
            }
            offset += BLOCK as u64;
        }
        result
    }
}

/// Returns the evidence of a later segment's first batch about the expected one.
pub(crate) fn classify_later_segment(first: &BatchHeader, expected: Expected) -> LaterEvidence {
    match first.sequence.cmp(&expected.sequence) {
        std::cmp::Ordering::Equal => LaterEvidence::Continues,
        // A segment is left only when all of it is durable.
        std::cmp::Ordering::Greater => LaterEvidence::Proven,
        std::cmp::Ordering::Less => LaterEvidence::Stray,
    }
}
