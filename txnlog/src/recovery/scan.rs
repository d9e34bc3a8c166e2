//! Reading one segment: batches in order, and the search for evidence behind the last good one.

use super::run::{LaterEvidence, Slot};
use super::{Frames, Outcome, Recovery, Summary};
use crate::bug::{InjectedBug, inject_bug};
use crate::disk::{Disk, DiskFile, read_exact_at};
use crate::error::{Attempt, Corruption, OpenError};
use crate::format::{
    self, BATCH_HEADER, BLOCK, BatchHeader, BatchKind, BlockBuf, NoBatch, SegmentHeader, segment_name,
    segment_sequence, zeros,
};
use crate::snapshot::Origin;
use ringkeeper_protocol::frame::{Frame, FrameError};
use ringkeeper_protocol::ids::Zxid;
use ringkeeper_protocol::text::ErrorPhrase;
use std::io;
use std::ops::Deref;
use std::sync::Arc;

/// Bytes read at once.
const CHUNK: usize = 1 << 20;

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
        let file = disk.open(&name).attempt(|| format!("opening {}", disk.describe(&name)))?;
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

    /// A segment with a corrupt header that the log has not begun: behind `before` there is no batch in it that is
    /// newer. What it holds of an earlier use of the file counts for nothing.
    fn unbegun(disk: &dyn Disk, sequence: u64, len: u64, before: &Segment) -> Option<Segment> {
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
        // Any generation but that of the remains.
        let header = SegmentHeader { generation: !old.unwrap_or_default(), sequence, len };
        Some(Segment { name, header, handle: Handle::Open(file), first: None, rebuilt: true })
    }

    pub(crate) fn sequence(&self) -> u64 {
        self.header.sequence
    }
}

/// A window that moves forward over a file.
pub(crate) struct Window<F> {
    file: F,
    pub(crate) buf: BlockBuf,
    /// Place in the file at which the buffer begins.
    pub(crate) start: u64,
    end: u64,
    file_len: u64,
}

impl<F: Deref<Target = dyn DiskFile>> Window<F> {
    pub(crate) fn new(file: F, file_len: u64) -> Window<F> {
        Window { file, buf: BlockBuf::new(), start: 0, end: 0, file_len }
    }

    /// The bytes from `offset` on, `len` of them; both are multiples of a block and inside the file.
    pub(crate) fn slice(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        if offset < self.start || offset + len as u64 > self.end {
            self.load(offset, len)?;
        }
        let at = (offset - self.start) as usize;
        Ok(&self.buf[at..at + len])
    }

    fn load(&mut self, offset: u64, len: usize) -> io::Result<()> {
        let kept = if (self.start..self.end).contains(&offset) { (self.end - offset) as usize } else { 0 };
        if kept > 0 {
            let from = (offset - self.start) as usize;
            self.buf.copy_within(from..from + kept, 0);
        }
        let whole = (CHUNK.max(len) as u64).min(self.file_len - offset) as usize;
        if self.buf.len() < whole {
            self.buf.resize(whole, 0);
        }
        (self.start, self.end) = (offset, offset + kept as u64);
        let mut read = read_exact_at(&*self.file, self.end, &mut self.buf[kept..whole]);
        let mut got = whole;
        if read.is_err() && len < whole {
            // One bad sector far ahead must not fail the read of the bytes that are wanted here.
            got = len.max(kept);
            read = read_exact_at(&*self.file, self.end, &mut self.buf[kept..got]);
        }
        read?;
        self.end = offset + got as u64;
        Ok(())
    }
}

/// The place of the next batch, and what it must be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Expected {
    pub(crate) offset: u64,
    pub(crate) sequence: u64,
    pub(crate) last: Zxid,
}

pub(crate) enum Found<'b> {
    /// The batch, with its frames' bytes.
    Batch(BatchHeader, &'b [u8]),
    /// Something else, with details for people.
    Else(Slot, String),
}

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
            return Found::Else(Slot::End, String::new());
        }
        let header = match self.header_at(expected.offset) {
            Err(e) => return Found::Else(Slot::Unreadable, e.to_string()),
            Ok(Err(NoBatch::Blank)) => return Found::Else(Slot::Blank, String::new()),
            Ok(Err(NoBatch::Foreign)) => return Found::Else(Slot::Foreign, String::new()),
            Ok(Ok(header)) => header,
        };
        if let Some(why) = self.misfit(&header, expected) {
            return Found::Else(Slot::Stray, why);
        }
        let (generation, bug) = (header.generation, self.bug);
        let padded = header.padded_len() as usize;
        let batch = match self.slice(expected.offset, padded) {
            Err(e) => return Found::Else(Slot::Unreadable, e.to_string()),
            Ok(batch) => batch,
        };
        let payload = &batch[BATCH_HEADER..BATCH_HEADER + header.payload as usize];
        inject_bug!(bug, NoChecksum => return Found::Batch(header, payload));
        let crc = crc32c::crc32c_append(format::seed(generation), payload);
        if crc != header.payload_crc {
            let why = format!("payload checksum mismatch: stored {:08x}, computed {crc:08x}", header.payload_crc);
            return Found::Else(Slot::Torn, why);
        }
        Found::Batch(header, payload)
    }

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
    fn misfit(&self, header: &BatchHeader, expected: Expected) -> Option<String> {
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

    /// Looks for evidence about the expected batch in this segment, from `offset` on. Also returns the chain end that
    /// the evidence speaks of.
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
pub(crate) fn judge_later(first: &BatchHeader, expected: Expected) -> LaterEvidence {
    match first.sequence.cmp(&expected.sequence) {
        std::cmp::Ordering::Equal => LaterEvidence::Continues,
        // A segment is left only when all of it is durable.
        std::cmp::Ordering::Greater => LaterEvidence::Proven,
        std::cmp::Ordering::Less => LaterEvidence::Stray,
    }
}

/// Reads the beginning of each segment. With `passed_over`, corrupt ones are named there and left out.
pub(super) fn open_segments(
    shared: &Arc<dyn Disk>,
    mut passed_over: Option<&mut Vec<String>>,
) -> Result<Vec<Segment>, OpenError> {
    let disk = &**shared;
    let entries = disk.list().attempt(|| format!("listing {}", disk.describe("")))?;
    let mut segments: Vec<Segment> = Vec::new();
    for entry in entries {
        let Some(sequence) = segment_sequence(&entry.name) else { continue };
        let is_newer = |segment: &Segment, before: &Segment| match (&segment.first, &before.first) {
            (Some(first), Some(before)) => first.sequence > before.sequence,
            _ => true,
        };
        let segment = match (Segment::open(disk, sequence, entry.len), segments.last()) {
            (Ok(segment), Some(before)) if segment.rebuilt && !is_newer(&segment, before) => {
                Ok(Segment::unbegun(disk, sequence, entry.len, before).unwrap_or(segment))
            }
            (Err(OpenError::Corrupt(corruption)), Some(before)) => {
                Segment::unbegun(disk, sequence, entry.len, before).ok_or(corruption.into())
            }
            (opened, _) => opened,
        };
        let segment = match (segment, &mut passed_over) {
            (Err(OpenError::Corrupt(corruption)), Some(passed_over)) => {
                passed_over.push(corruption.to_string());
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

// The frames of a batch, each checked by itself and as a link of the chain.

/// A batch whose checksum is valid holds something that it cannot hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct BadFrames {
    /// Last frame that is intact.
    pub(crate) after: Zxid,
    pub(crate) why: String,
}

/// Iterates over the frames of a batch. The first error is also the end.
pub(crate) struct BatchFrames<'p> {
    header: BatchHeader,
    rest: &'p [u8],
    last: Zxid,
    count: u32,
    over: bool,
    bug: InjectedBug,
}

impl<'p> BatchFrames<'p> {
    pub(crate) fn new(header: &BatchHeader, payload: &'p [u8], bug: InjectedBug) -> BatchFrames<'p> {
        BatchFrames { header: *header, rest: payload, last: header.prev, count: 0, over: false, bug }
    }

    pub(crate) fn last_zxid(&self) -> Zxid {
        self.last
    }

    fn bad(&mut self, why: String) -> Option<Result<Frame<'p>, BadFrames>> {
        self.over = true;
        Some(Err(BadFrames { after: self.last, why }))
    }

    fn end(&mut self) -> Option<Result<Frame<'p>, BadFrames>> {
        let whole = self.last == self.header.last && self.count == self.header.frames;
        if self.over || whole {
            self.over = true;
            return None;
        }
        self.bad("the frames do not match the batch header".into())
    }

    fn consume(&mut self, frame: Frame<'p>) -> Frame<'p> {
        self.last = frame.zxid();
        self.count += 1;
        self.rest = &self.rest[frame.as_bytes().len()..];
        frame
    }

    /// Only for injected bugs, which these checks of each frame would otherwise hide.
    fn next_unchecked(&mut self) -> Option<Frame<'p>> {
        match Frame::parse(self.rest) {
            Ok(frame) => Some(self.consume(frame)),
            Err(FrameError::Checksum { .. }) => Some(self.consume(Frame::trusted(self.rest))),
            Err(_) => None,
        }
    }
}

impl<'p> Iterator for BatchFrames<'p> {
    type Item = Result<Frame<'p>, BadFrames>;

    fn next(&mut self) -> Option<Self::Item> {
        inject_bug!(self.bug, NoChecksum => return self.next_unchecked().map(Ok));
        inject_bug!(self.bug, ChainNotChecked => return self.next_unchecked().map(Ok));
        if self.over || self.rest.is_empty() {
            return self.end();
        }
        let frame = match Frame::parse(self.rest) {
            Ok(frame) => frame,
            Err(e) => return self.bad(e.to_string()),
        };
        if frame.prev_zxid() != self.last {
            return self.bad(format!("frame {} follows {}, not {}", frame.zxid(), frame.prev_zxid(), self.last));
        }
        Some(Ok(self.consume(frame)))
    }
}

// The transactions of a log for callers that build no state of them, or have one already.

impl Recovery {
    /// Gives `sink` every transaction after `after`, which must be committed, in order, and whether each is known to be
    /// committed; from the oldest one that is there if `after` is `None`. No snapshot is read.
    ///
    /// `None` if the log does not reach back so far: it begins with a later one, or is empty.
    ///
    /// # Errors
    /// [`OpenError`], also if `after` is none of the log's transactions.
    pub fn frames(
        &self,
        after: Option<Zxid>,
        mut sink: impl FnMut(&Frame<'_>, bool) -> Result<(), String>,
    ) -> Result<Option<Summary>, OpenError> {
        let begun = |i: &usize| self.segments[*i].first.is_some();
        let start = match after {
            None => (self.restart_index().max(self.behind_gap().unwrap_or(0))..self.segments.len()).find(begun),
            Some(after) => self.start_for(after),
        };
        let Some((start, first)) = start.and_then(|i| Some((i, self.segments[i].first.as_ref()?))) else {
            return Ok(None);
        };
        if self.is_void() {
            return Ok(None);
        }
        let base = after.unwrap_or(first.prev);
        let mut outcome = Outcome::default();
        let mut committed = Frames(|frame: &Frame<'_>| sink(frame, true));
        let (joined, pending) = self.read_log(start, base, &mut committed, &mut outcome)?;
        let last = outcome.summary.last;
        if last < base || !joined && last != base {
            return Err(OpenError::Incomplete(format!("{base} {} {last}", ErrorPhrase::LogBehind)));
        }
        for batch in pending.into_batches() {
            batch.frames().try_for_each(|frame| sink(&frame, false)).map_err(OpenError::Refused)?;
        }
        Ok(Some(outcome.summary))
    }

    /// The names of all snapshots that are of the log's history, oldest first, with their transactions.
    pub fn snapshots(&self) -> impl Iterator<Item = (&str, Zxid)> {
        self.snapshots.iter().filter(|candidate| !candidate.void).map(|candidate| (&*candidate.name, candidate.zxid))
    }

    /// Returns true if an installed snapshot has made the log void, and the log has not been restarted yet.
    fn is_void(&self) -> bool {
        let heads = self.snapshots.iter().filter(|c| !c.void).filter_map(|c| c.head.as_ref().ok());
        let mut installed = heads.filter(|head| head.origin == Origin::Installed);
        installed.any(|head| !self.restarted_after(head.log_batch))
    }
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
        assert_ne!(Segment::unbegun(&disk, 2, LEN, &before).unwrap().header.generation, 8);
        assert!(Segment::unbegun(&disk, 3, LEN, &before).is_none(), "it has a newer batch");
    }
}
