//! Reading transactions back from the log while it goes on being written: for a follower that must catch up.
//!
//! A read sees the log as it was when it was asked for, and only what was durable then. Segments can be used again
//! under it: their new content fails the checksums, which are seeded with the segment's generation, and the name tells
//! a segment that is gone from one that is corrupt.

use crate::background::Step;
use crate::bug::InjectedBug;
use crate::disk::Disk;
use crate::driver::Completion;
use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BatchHeader};
use crate::recovery::BatchFrames;
use crate::recovery::scan::{Expected, Found, Scanner, Segment};
use crate::writer::ValidSegment;
use ringkeeper_protocol::frame::{Fingerprint, Frame, FrameBatch, FrameBuf};
use ringkeeper_protocol::ids::Zxid;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// Reader that follows the log to its end in several reads. It remembers the place in the files where the last read
/// ended, so that the next one need not search for its beginning.
#[derive(Clone, Default, Debug)]
pub struct LogReader {
    place: Arc<Mutex<Option<ReadPosition>>>,
    wants_fingerprint: bool,
}

impl LogReader {
    /// Returns a reader whose first read also looks at the transaction after which it begins, even in an earlier segment.
    pub fn with_fingerprint() -> LogReader {
        LogReader { wants_fingerprint: true, ..LogReader::default() }
    }

    /// Returns the fingerprint of the transaction before the last [`ReadOutcome::Frames`], if the read has seen it.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        self.place.lock().unwrap_or_else(PoisonError::into_inner).and_then(|place| place.before)
    }
}

/// Names a read until its answer comes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadTicket(pub(crate) u64);

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadOutcome {
    /// The transactions directly after the one asked for, all verified, at least one.
    Frames(Arc<FrameBatch>),
    /// There were none: the one asked for was the last that was durable.
    End,
    /// The one asked for is no transaction of this log, whose newest one before it is this.
    Diverged(Zxid),
    /// The log does not reach back to it, it is behind all that is durable, or the log was cut back or restarted
    /// meanwhile. The state must come from a snapshot.
    Gone,
    /// The transactions after the one asked for cannot be read any more.
    Damaged(Corruption),
}

/// Place at which a read ended.
#[derive(Clone, Copy, Debug)]
struct ReadPosition {
    /// Generation of the log, which counts its resets.
    log_generation: u32,
    generation: u64,
    sequence: u64,
    /// The next batch to read.
    expected: Expected,
    before: Option<Fingerprint>,
}

pub(crate) struct Reading {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) bug: InjectedBug,
    pub(crate) ticket: ReadTicket,
    pub(crate) reader: LogReader,
    /// Generation of the log when the read was requested.
    pub(crate) log_generation: u32,
    pub(crate) stretches: Vec<ValidSegment>,
    pub(crate) through: Zxid,
    pub(crate) after: Zxid,
    pub(crate) max_bytes: usize,
    pub(crate) progress: Option<Progress>,
}

pub(crate) struct Progress {
    /// Of the stretch.
    index: usize,
    segment: Segment,
    expected: Expected,
    collected: Collected,
}

/// The frames collected so far.
#[derive(Default)]
struct Collected {
    bytes: FrameBuf,
    last: Zxid,
    full: bool,
    /// The transaction before them.
    before: Option<Fingerprint>,
}

impl Reading {
    /// Opens a segment, or reads one.
    pub(crate) fn step(&mut self) -> Step<Completion> {
        let outcome = match self.advance() {
            Ok(None) => return Step::More { written: 0 },
            Ok(Some(frames)) => ReadOutcome::Frames(Arc::new(frames)),
            Err(outcome) => outcome,
        };
        self.progress = None;
        let (ticket, generation) = (self.ticket, self.log_generation);
        Step::Done(Completion::Read { ticket, generation, outcome })
    }

    /// The frames, when there are enough; an error is an outcome that ends the read before.
    fn advance(&mut self) -> Result<Option<FrameBatch>, ReadOutcome> {
        let Some(mut progress) = self.progress.take() else {
            self.progress = Some(self.begin()?);
            return Ok(None);
        };
        let mut next = self.segment(&mut progress).and_then(|()| self.next_stretch(&progress));
        if next.is_err() && !progress.collected.bytes.is_empty() {
            // Returns the frames before the error first; the next read meets the error again.
            next = Ok(None);
        }
        let Progress { index, segment, expected, collected } = progress;
        if let Some(segment) = next? {
            let expected = Expected { offset: BLOCK as u64, ..expected };
            self.progress = Some(Progress { index: index + 1, segment, expected, collected });
            return Ok(None);
        }
        let (log_generation, generation, sequence) =
            (self.log_generation, segment.header.generation, segment.sequence());
        let place = ReadPosition { log_generation, generation, sequence, expected, before: collected.before };
        *self.reader.place.lock().unwrap_or_else(PoisonError::into_inner) = Some(place);
        Ok(Some(FrameBatch::new(collected.bytes)))
    }

    /// The segment to go on with, unless there are enough frames.
    fn next_stretch(&self, progress: &Progress) -> Result<Option<Segment>, ReadOutcome> {
        if progress.collected.full { Ok(None) } else { self.open(progress.index + 1, None).map(Some) }
    }

    fn begin(&self) -> Result<Progress, ReadOutcome> {
        let (index, place) = self.find().ok_or(ReadOutcome::Gone)?;
        let segment = self.open(index, place.map(|p| p.generation))?;
        let expected = match place {
            Some(place) => place.expected,
            None => self.first_of(index, &segment)?,
        };
        let collected = Collected { last: self.after, ..Collected::default() };
        Ok(Progress { index, segment, expected, collected })
    }

    /// The stretch to begin with, and the place in it, if it is known.
    fn find(&self) -> Option<(usize, Option<ReadPosition>)> {
        let remembered = *self.reader.place.lock().unwrap_or_else(PoisonError::into_inner);
        let index = self.stretches.iter().rposition(|s| s.prev <= self.after)?;
        if self.reader.wants_fingerprint && remembered.is_none() {
            return Some((self.stretches.iter().rposition(|s| s.prev < self.after).unwrap_or(index), None));
        }
        let fits = |p: &ReadPosition| {
            let here = p.sequence == self.stretches[index].sequence && p.log_generation == self.log_generation;
            here && p.expected.last <= self.after
        };
        Some((index, remembered.filter(fits)))
    }

    /// Of this stretch, only transactions through this one count.
    fn limit(&self, index: usize) -> Zxid {
        let cuts = self.stretches[index + 1..].iter().map(|s| s.prev);
        cuts.min().unwrap_or(self.through).min(self.through)
    }

    fn open(&self, index: usize, generation: Option<u64>) -> Result<Segment, ReadOutcome> {
        let ValidSegment { sequence, len, .. } = self.stretches[index];
        match Segment::open(&*self.disk, sequence, len) {
            Ok(segment) if generation.is_none_or(|g| g == segment.header.generation) => Ok(segment),
            Ok(_) => Err(ReadOutcome::Gone),
            Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Err(ReadOutcome::Gone),
            Err(e) => {
                let name = crate::format::segment_name(sequence);
                let corruption = match e {
                    OpenError::Corrupt(corruption) => corruption,
                    other => Corruption::new(name, 0, other.to_string()),
                };
                Err(self.lost(index, None, corruption))
            }
        }
    }

    /// The first batch of a stretch, as it must be.
    fn first_of(&self, index: usize, segment: &Segment) -> Result<Expected, ReadOutcome> {
        let prev = self.stretches[index].prev;
        match &segment.first {
            Some(first) if first.prev == prev => {
                Ok(Expected { offset: BLOCK as u64, sequence: first.sequence, last: prev })
            }
            _ => {
                let corruption = Corruption::new(&segment.name, BLOCK as u64, "the first batch is missing");
                Err(self.lost(index, Some(segment), corruption.between(Some(prev), Some(self.through))))
            }
        }
    }

    /// Reads a stretch until enough is collected, or to its end.
    fn segment(&self, progress: &mut Progress) -> Result<(), ReadOutcome> {
        let Progress { index, segment, expected, collected } = progress;
        let limit = self.limit(*index);
        let mut scanner = Scanner::new(segment, self.bug);
        loop {
            let (header, payload) = match scanner.read(*expected) {
                Found::Batch(header, payload) => (header, payload),
                Found::Else(..) if self.stretches.get(*index + 1).is_some_and(|next| next.prev <= expected.last) => {
                    return Ok(());
                }
                Found::Else(slot, why) => {
                    return Err(self.damage(*index, segment, *expected, &format!("{slot:?} {why}")));
                }
            };
            match self.take(&header, payload, limit, collected) {
                Ok(()) if collected.full => return Ok(()),
                Ok(()) => {}
                Err(FrameMismatch::Diverged(before)) => return Err(ReadOutcome::Diverged(before)),
                Err(FrameMismatch::Bad(why)) => return Err(self.damage(*index, segment, *expected, &why)),
            }
            expected.offset += header.padded_len();
            (expected.sequence, expected.last) = (header.sequence + 1, header.last);
        }
    }

    /// Collects frames of a batch. When that is enough, the place stays at the batch: something may be left of it.
    fn take(
        &self,
        header: &BatchHeader,
        payload: &[u8],
        limit: Zxid,
        collected: &mut Collected,
    ) -> Result<(), FrameMismatch> {
        for frame in BatchFrames::new(header, payload, self.bug) {
            let frame = frame.map_err(|bad| FrameMismatch::Bad(bad.why))?;
            if frame.zxid() > self.after && frame.zxid() <= limit {
                self.add(&frame, collected)?;
            } else if frame.zxid() == self.after && frame.zxid() <= limit {
                collected.before = Some(frame.fingerprint());
            }
            if collected.full {
                break;
            }
        }
        Ok(())
    }

    fn add(&self, frame: &Frame<'_>, collected: &mut Collected) -> Result<(), FrameMismatch> {
        let Collected { bytes, last, full, .. } = collected;
        if frame.prev_zxid() != *last {
            if bytes.is_empty() {
                // The log does not have the transaction asked for: the first frame behind it follows an older one.
                return Err(FrameMismatch::Diverged(frame.prev_zxid()));
            }
            return Err(FrameMismatch::Bad(format!(
                "frame {} follows {}, not {last}",
                frame.zxid(),
                frame.prev_zxid()
            )));
        }
        if !bytes.is_empty() && bytes.len() + frame.as_bytes().len() > self.max_bytes {
            *full = true;
            return Ok(());
        }
        bytes.extend_from_slice(frame.as_bytes());
        *last = frame.zxid();
        *full = *last >= self.through || bytes.len() >= self.max_bytes;
        Ok(())
    }

    fn damage(&self, index: usize, segment: &Segment, expected: Expected, why: &str) -> ReadOutcome {
        let what = format!("cannot read transactions that were durable: {why}");
        let corruption = Corruption::new(&segment.name, expected.offset, what);
        self.lost(index, Some(segment), corruption.between(Some(expected.last), Some(self.through)))
    }

    /// Corrupt, or just used again: a segment loses its name before anything in it changes.
    fn lost(&self, index: usize, read: Option<&Segment>, corruption: Corruption) -> ReadOutcome {
        let ValidSegment { sequence, len, .. } = self.stretches[index];
        match Segment::open(&*self.disk, sequence, len) {
            Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => ReadOutcome::Gone,
            Ok(now) if read.is_some_and(|s| s.header.generation != now.header.generation) => ReadOutcome::Gone,
            _ => ReadOutcome::Damaged(corruption),
        }
    }
}

/// Reason for which a frame cannot be handed out.
enum FrameMismatch {
    Diverged(Zxid),
    Bad(String),
}
