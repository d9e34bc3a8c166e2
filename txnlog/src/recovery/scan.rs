//! Opens segment files, reads their batches in order, and searches for batches after the last intact one.

use super::decision::{LaterEvidence, Slot};
use crate::bug::{InjectedBug, inject_bug};
use crate::disk::{Disk, DiskFile, Window};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::{
    self, BATCH_HEADER, BLOCK, BatchHeader, BatchKind, NoBatch, SegmentHeader, segment_name, segment_sequence, zeros,
};
use ringkeeper_protocol::ids::Zxid;
use std::io;
use std::sync::Arc;

/// A segment file under its final name, with a valid header.
pub(crate) struct Segment {
    pub(crate) name: String,
    pub(crate) header: SegmentHeader,
    handle: Handle,
    /// The header of its first batch, if there is one.
    pub(crate) first: Option<BatchHeader>,
    /// The first block was corrupt: `header` is made up from the name, the length and the first batch.
    pub(crate) rebuilt: bool,
}

enum Handle {
    Open(Arc<dyn DiskFile>),
    /// A log can have more segments than the process has file descriptors.
    Closed(Arc<dyn Disk>),
}

impl Segment {
    pub(crate) fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        match &self.handle {
            Handle::Open(file) => Ok(Arc::clone(file)),
            Handle::Closed(disk) => disk.open(&self.name),
        }
    }

    /// Opens a segment and reads its first two blocks. A corrupt header is no loss if the first batch is intact, which
    /// repeats the generation.
    pub(crate) fn open(disk: &dyn Disk, sequence: u64, len: u64) -> Result<Segment, OpenError> {
        let name = segment_name(sequence);
        let file = disk.open(&name).context(|| format!("opening {}", disk.describe(&name)))?;
        let mut blocks = zeros(2 * BLOCK);
        let unreadable = |e: io::Error| Corruption::unreadable(&name, 0, &e);
        let (got, parsed) = match file.read_at(0, &mut blocks).map_err(unreadable) {
            Ok(got) => (got, SegmentHeader::parse(&blocks[..got.min(BLOCK)], &name, len)),
            // The second block may be readable.
            Err(unreadable) => {
                let got = file.read_at(BLOCK as u64, &mut blocks[BLOCK..]).unwrap_or(0);
                (BLOCK + got, Err(unreadable.into()))
            }
        };
        let first = |parse: &dyn Fn(&[u8]) -> Result<BatchHeader, NoBatch>| {
            let first = (got == 2 * BLOCK).then(|| parse(&blocks[BLOCK..]).ok()).flatten();
            first.filter(BatchHeader::is_plausible)
        };
        match parsed {
            Ok(header) => {
                let first = first(&|block| BatchHeader::parse(block, header.generation));
                Ok(Segment { name, header, handle: Handle::Open(file), first, rebuilt: false })
            }
            Err(OpenError::Corrupt(corruption)) => {
                let Some(first) = first(&BatchHeader::parse_any) else { return Err(corruption.into()) };
                let header = SegmentHeader { generation: first.generation, sequence, len };
                Ok(Segment { name, header, handle: Handle::Open(file), first: Some(first), rebuilt: true })
            }
            Err(other) => Err(other),
        }
    }

    /// Opens a segment with a corrupt header as an unused one, provided that it has no batch newer than the first one
    /// of `before`. Batches from an earlier use of the file are ignored. Returns `None` also after a read error, which
    /// could hide a newer batch.
    fn open_unused(disk: &dyn Disk, sequence: u64, len: u64, before: &Segment) -> Option<Segment> {
        let newest = before.first.as_ref()?.sequence;
        let name = segment_name(sequence);
        let file = disk.open(&name).ok()?;
        let mut window = Window::new(&*file, len);
        let mut old = None;
        for offset in (BLOCK as u64..).step_by(BLOCK).take_while(|offset| offset + BLOCK as u64 <= len) {
            match window.slice(offset, BLOCK).map(BatchHeader::parse_any) {
                Ok(Ok(header)) if header.sequence > newest => return None,
                Ok(Ok(header)) => old = Some(header.generation),
                Ok(Err(_)) => {}
                Err(_) => return None,
            }
        }
        // The generation must differ from that of the stale batches.
        let header = SegmentHeader { generation: !old.unwrap_or_default(), sequence, len };
        Some(Segment { name, header, handle: Handle::Open(file), first: None, rebuilt: true })
    }

    pub(crate) fn sequence(&self) -> u64 {
        self.header.sequence
    }
}

/// The position of the next batch, and what it must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Expected {
    pub(crate) offset: u64,
    pub(crate) sequence: u64,
    pub(crate) last: Zxid,
}

/// What is at the position of the expected batch.
pub(crate) enum Found<'b> {
    /// The batch, with its frames' bytes.
    Batch(BatchHeader, &'b [u8]),
    /// Something else, with details for people.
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
        let window = segment.file().map(|file| Window::new(file, segment.header.len));
        Scanner { segment, window, bug }
    }

    /// A file that cannot be opened is unreadable everywhere.
    fn slice(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        self.window.as_mut().map_err(|error| io::Error::new(error.kind(), error.to_string()))?.slice(offset, len)
    }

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

    /// The outer error is a failed read; the inner one describes a readable block that starts no batch.
    fn header_at(&mut self, offset: u64) -> io::Result<Result<BatchHeader, NoBatch>> {
        let (generation, bug) = (self.segment.header.generation, self.bug);
        let block = self.slice(offset, BLOCK)?;
        inject_bug!(bug, GenerationNotChecked => return Ok(BatchHeader::parse_any(block)));
        Ok(BatchHeader::parse(block, generation))
    }

    /// Returns the next header from `offset` on that looks like one of this segment; `offset` is moved there.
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
            // Equal where reading starts with this segment.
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

    /// Looks for evidence about the expected batch in this segment, from `offset` on. Also returns the last transaction
    /// that the evidence shows to have existed.
    pub(crate) fn search(&mut self, expected: Expected, mut offset: u64) -> (LaterEvidence, Option<Zxid>) {
        let mut result = (LaterEvidence::Nothing, None);
        while offset + BLOCK as u64 <= self.segment.header.len {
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

/// Reads the beginning of each segment. With `skipped`, corrupt ones are named there and left out.
pub(super) fn open_segments(
    shared: &Arc<dyn Disk>,
    mut skipped: Option<&mut Vec<String>>,
) -> Result<Vec<Segment>, OpenError> {
    let disk = &**shared;
    let entries = disk.list().context(|| format!("listing {}", disk.describe("")))?;
    let mut segments: Vec<Segment> = Vec::new();
    for entry in entries {
        let Some(sequence) = segment_sequence(&entry.name) else { continue };
        let is_newer = |segment: &Segment, before: &Segment| match (&segment.first, &before.first) {
            (Some(first), Some(before)) => first.sequence > before.sequence,
            _ => true,
        };
        let segment = match (Segment::open(disk, sequence, entry.len), segments.last()) {
            (Ok(segment), Some(before)) if segment.rebuilt && !is_newer(&segment, before) => {
                Ok(Segment::open_unused(disk, sequence, entry.len, before).unwrap_or(segment))
            }
            (Err(OpenError::Corrupt(corruption)), Some(before)) => {
                Segment::open_unused(disk, sequence, entry.len, before).ok_or(corruption.into())
            }
            (opened, _) => opened,
        };
        let segment = match (segment, &mut skipped) {
            (Err(OpenError::Corrupt(corruption)), Some(skipped)) => {
                skipped.push(corruption.to_string());
                continue;
            }
            (segment, _) => segment?,
        };
        if segment.rebuilt {
            tracing::warn!(
                file = disk.describe(&segment.name),
                "the header of this transaction log file is corrupt; rewriting it, no data is lost"
            );
        }
        segments.push(Segment { handle: Handle::Closed(Arc::clone(shared)), ..segment });
    }
    Ok(segments)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;

    const LEN: u64 = 2 * BLOCK as u64;

    /// Writes a segment with one batch, whose number in the log is `batch`.
    fn write(disk: &SimDisk, sequence: u64, generation: u64, batch: u64) {
        let (kind, zxid) = (BatchKind::Seal, Zxid::ZERO);
        let header = BatchHeader {
            kind,
            generation,
            sequence: batch,
            unsynced: 0,
            prev: zxid,
            last: zxid,
            committed: zxid,
            frames: 0,
            payload: 0,
            payload_crc: 0,
        };
        let mut block = zeros(BLOCK);
        header.encode(&mut block);
        let file = disk.create(&segment_name(sequence)).unwrap();
        file.write_at(0, &SegmentHeader { generation, sequence, len: LEN }.encode()).unwrap();
        file.write_at(BLOCK as u64, &block).unwrap();
    }

    #[test]
    fn a_rebuilt_header_does_not_make_the_batches_of_an_earlier_use_valid() {
        let disk = SimDisk::new(0);
        write(&disk, 1, 7, 10);
        write(&disk, 2, 8, 3);
        write(&disk, 3, 9, 11);
        let before = Segment::open(&disk, 1, LEN).unwrap();
        assert_ne!(Segment::open_unused(&disk, 2, LEN, &before).unwrap().header.generation, 8);
        assert!(Segment::open_unused(&disk, 3, LEN, &before).is_none(), "it has a newer batch");
    }
}
