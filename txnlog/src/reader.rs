//! Reads transactions from the running log, for a follower that must catch up.
//!
//! A read sees only what was durable when it was requested. A segment can be recycled during the read. Its new contents
//! then fail the checksums, which are seeded with the generation, and its old name is gone, which distinguishes that
//! from corruption.

use crate::background::Step;
use crate::bug::InjectedBug;
use crate::disk::{Disk, ReadAhead};
use crate::driver::Completion;
use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BatchHeader};
use crate::recovery::scan::{Expected, Found, Scanner};
use crate::recovery::seek::seek;
use crate::recovery::segment_file::Segment;
use crate::recovery::{BatchFrames, Slot};
use crate::writer::ValidSegment;
use ringkeeper_protocol::frame::{Fingerprint, Frame, FrameBatch, FrameBuf};
use ringkeeper_protocol::ids::Zxid;
use std::io;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, PoisonError};

/// Reader that follows the log to its end in several reads. It remembers the position in the files where the last read
/// ended, and the bytes that it has read ahead, so that the next one neither searches for its beginning nor reads them
/// again.
#[derive(Clone, Default)]
pub struct LogReader {
    position: Arc<Mutex<Option<ReadPosition>>>,
    /// Belongs to the segment of `position`.
    ahead: Arc<Mutex<ReadAhead>>,
    wants_fingerprint: bool,
}

impl LogReader {
    /// Returns a reader whose first read also looks at the transaction after which it begins, even in an earlier
    /// segment.
    pub fn with_fingerprint() -> LogReader {
        LogReader { wants_fingerprint: true, ..LogReader::default() }
    }

    /// Returns the fingerprint of the transaction before the last [`ReadOutcome::Frames`], if the read has seen it.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        self.position.lock().unwrap_or_else(PoisonError::into_inner).and_then(|position| position.prev_fingerprint)
    }

    /// Frees the bytes that were read ahead.
    pub fn release_buffer(&self) {
        self.replace_ahead(ReadAhead::default());
    }

    fn replace_ahead(&self, ahead: ReadAhead) -> ReadAhead {
        std::mem::replace(&mut self.ahead.lock().unwrap_or_else(PoisonError::into_inner), ahead)
    }
}

/// Identifies a read in its completion.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadTicket(pub(crate) u64);

/// Result of reading the transactions after a requested one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadOutcome {
    /// The transactions directly after the requested one, all verified, at least one.
    Frames(Arc<FrameBatch>),
    /// There were none: the requested one was the last that was durable.
    End,
    /// The requested transaction is not in this log. The value is the log's last transaction before it.
    Diverged(Zxid),
    /// The log does not reach back to it, it is not durable yet, or the log was truncated or restarted meanwhile. Also
    /// if a segment was deleted, or the read job could not start. A snapshot can be sent instead.
    Gone,
    /// The transactions after the requested one are corrupt, or an I/O error, which may be transient, has prevented the
    /// read.
    Corrupt(Corruption),
}

/// Position at which a read ended.
#[derive(Clone, Copy, Debug)]
struct ReadPosition {
    /// Generation of the log, which counts its resets.
    log_generation: u32,
    segment_generation: u64,
    segment_sequence: u64,
    /// The next batch to read.
    expected: Expected,
    /// See [`LogReader::fingerprint`].
    prev_fingerprint: Option<Fingerprint>,
}

/// The background job of one read: the transactions after `after`, at most through `through`.
pub(crate) struct ReadJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) bug: InjectedBug,
    pub(crate) ticket: ReadTicket,
    pub(crate) reader: LogReader,
    /// Generation of the log when the read was requested.
    pub(crate) log_generation: u32,
    pub(crate) segments: Vec<ValidSegment>,
    pub(crate) through: Zxid,
    pub(crate) after: Zxid,
    pub(crate) max_bytes: usize,
    /// `None` until the first segment is open.
    pub(crate) progress: Option<Progress>,
}

pub(crate) struct Progress {
    /// Index into `ReadJob::segments`.
    index: usize,
    segment: Segment,
    expected: Expected,
    ahead: ReadAhead,
    collected: Collected,
}

/// The frames collected so far.
#[derive(Default)]
struct Collected {
    bytes: FrameBuf,
    last: Zxid,
    /// The read has reached its size limit or its last transaction.
    is_full: bool,
    /// The transaction before them.
    prev_fingerprint: Option<Fingerprint>,
}

impl ReadJob {
    /// Opens a segment, or reads one.
    pub(crate) fn step(&mut self) -> Step<Completion> {
        let outcome = match self.advance() {
            Ok(ControlFlow::Continue(())) => return Step::More { written: 0 },
            Ok(ControlFlow::Break(frames)) => ReadOutcome::Frames(Arc::new(frames)),
            Err(outcome) => outcome,
        };
        self.progress = None;
        Step::Done(Completion::Read { ticket: self.ticket, generation: self.log_generation, outcome })
    }

    /// Runs one step. Returns the frames once there are enough, or as an error the outcome that ends the read early.
    fn advance(&mut self) -> Result<ControlFlow<FrameBatch>, ReadOutcome> {
        let Some(mut progress) = self.progress.take() else {
            self.progress = Some(self.begin()?);
            return Ok(ControlFlow::Continue(()));
        };
        let mut next = self.read_segment(&mut progress).and_then(|()| self.next_segment(&progress));
        if next.is_err() && !progress.collected.bytes.is_empty() {
            // Returns the frames before the error first; the next read meets the error again.
            next = Ok(None);
        }
        let Progress { index, segment, expected, ahead, collected } = progress;
        if let Some(segment) = next? {
            let expected = Expected { offset: BLOCK as u64, ..expected };
            self.progress =
                Some(Progress { index: index + 1, segment, expected, ahead: ReadAhead::default(), collected });
            return Ok(ControlFlow::Continue(()));
        }
        let position = ReadPosition {
            log_generation: self.log_generation,
            segment_generation: segment.header.generation,
            segment_sequence: segment.sequence(),
            expected,
            prev_fingerprint: collected.prev_fingerprint,
        };
        *self.reader.position.lock().unwrap_or_else(PoisonError::into_inner) = Some(position);
        self.reader.replace_ahead(ahead);
        Ok(ControlFlow::Break(FrameBatch::new(collected.bytes)))
    }

    /// Opens the next segment, unless there are enough frames.
    fn next_segment(&self, progress: &Progress) -> Result<Option<Segment>, ReadOutcome> {
        if progress.collected.is_full { Ok(None) } else { self.open(progress.index + 1, None).map(Some) }
    }

    fn begin(&self) -> Result<Progress, ReadOutcome> {
        let (index, position) = self.find_start().ok_or(ReadOutcome::Gone)?;
        let segment = self.open(index, position.map(|position| position.segment_generation))?;
        let (expected, ahead) = match position {
            Some(position) => (position.expected, self.reader.replace_ahead(ReadAhead::default())),
            None => (self.first_position(index, &segment)?, ReadAhead::default()),
        };
        let collected = Collected { last: self.after, ..Collected::default() };
        Ok(Progress { index, segment, expected, ahead, collected })
    }

    /// Returns the index of the first segment to read, and the position in it if the last read has left one.
    fn find_start(&self) -> Option<(usize, Option<ReadPosition>)> {
        let remembered = *self.reader.position.lock().unwrap_or_else(PoisonError::into_inner);
        let index = self.segments.iter().rposition(|segment| segment.prev <= self.after)?;
        if self.reader.wants_fingerprint && remembered.is_none() {
            return Some((self.segments.iter().rposition(|segment| segment.prev < self.after).unwrap_or(index), None));
        }
        let can_resume = |position: &ReadPosition| {
            position.segment_sequence == self.segments[index].sequence
                && position.log_generation == self.log_generation
                && position.expected.last <= self.after
        };
        Some((index, remembered.filter(can_resume)))
    }

    /// Returns the last valid transaction of this segment, which a later one may have truncated.
    fn valid_through(&self, index: usize) -> Zxid {
        let truncations = self.segments[index + 1..].iter().map(|segment| segment.prev);
        truncations.min().unwrap_or(self.through).min(self.through)
    }

    fn open(&self, index: usize, generation: Option<u64>) -> Result<Segment, ReadOutcome> {
        let ValidSegment { sequence, len, .. } = self.segments[index];
        match Segment::open(&*self.disk, sequence, len) {
            Ok(segment) if generation.is_none_or(|g| g == segment.header.generation) => Ok(segment),
            Ok(_) => Err(ReadOutcome::Gone),
            Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Err(ReadOutcome::Gone),
            Err(e) => {
                let name = crate::format::segment_name(sequence);
                let corruption = match e {
                    OpenError::Corrupt(corruption) => corruption,
                    OpenError::Io { source, .. } => Corruption::unreadable(name, 0, &source),
                    other => Corruption::new(name, 0, other.to_string()),
                };
                Err(self.gone_or_corrupt(index, None, corruption))
            }
        }
    }

    /// Returns the position at which the read begins in a segment, after checking that it continues the log.
    fn first_position(&self, index: usize, segment: &Segment) -> Result<Expected, ReadOutcome> {
        let prev = self.segments[index].prev;
        match &segment.first_batch {
            Some(first) if first.prev == prev => Ok(seek(segment, first, self.after)),
            _ => {
                let corruption = Corruption::new(&segment.name, BLOCK as u64, "the first batch is missing");
                Err(self.gone_or_corrupt(index, Some(segment), corruption.between(Some(prev), Some(self.through))))
            }
        }
    }

    /// Reads a segment until enough is collected, or to its end.
    fn read_segment(&self, progress: &mut Progress) -> Result<(), ReadOutcome> {
        let Progress { index, segment, expected, ahead, collected } = progress;
        let valid_through = self.valid_through(*index);
        let mut scanner = Scanner::resume(segment, self.segments[*index].final_len, std::mem::take(ahead), self.bug);
        loop {
            let (header, payload) = match scanner.read(*expected) {
                Found::Batch(header, payload) => (header, payload),
                Found::NoBatch(..) if self.segments.get(*index + 1).is_some_and(|next| next.prev <= expected.last) => {
                    return Ok(());
                }
                Found::NoBatch(slot, reason) => {
                    let mut corruption = self.corruption_at(segment, *expected, &format!("{slot:?} {reason}"));
                    corruption.unreadable = slot == Slot::Unreadable;
                    return Err(self.gone_or_corrupt(*index, Some(segment), corruption));
                }
            };
            match self.collect_frames(&header, payload, valid_through, collected) {
                // The position stays at this batch, because it may have more frames for the next read.
                Ok(()) if collected.is_full => {
                    *ahead = scanner.suspend();
                    return Ok(());
                }
                Ok(()) => {}
                Err(FrameMismatch::Diverged(prev)) => return Err(ReadOutcome::Diverged(prev)),
                Err(FrameMismatch::Bad(reason)) => {
                    let corruption = self.corruption_at(segment, *expected, &reason);
                    return Err(self.gone_or_corrupt(*index, Some(segment), corruption));
                }
            }
            expected.offset += header.padded_len();
            expected.sequence = header.sequence + 1;
            expected.last = header.last;
        }
    }

    /// Collects the requested frames of a batch, until the read is full.
    fn collect_frames(
        &self,
        header: &BatchHeader,
        payload: &[u8],
        valid_through: Zxid,
        collected: &mut Collected,
    ) -> Result<(), FrameMismatch> {
        for frame in BatchFrames::new(header, payload, self.bug) {
            let frame = frame.map_err(|bad| FrameMismatch::Bad(bad.reason))?;
            if frame.zxid() > self.after && frame.zxid() <= valid_through {
                self.collect_frame(&frame, collected)?;
            } else if frame.zxid() == self.after && frame.zxid() <= valid_through {
                collected.prev_fingerprint = Some(frame.fingerprint());
            }
            if collected.is_full {
                break;
            }
        }
        Ok(())
    }

    fn collect_frame(&self, frame: &Frame<'_>, collected: &mut Collected) -> Result<(), FrameMismatch> {
        let Collected { bytes, last, is_full, .. } = collected;
        if frame.prev_zxid() != *last {
            if bytes.is_empty() {
                // The log does not have the transaction asked for: the first frame after it follows an older one.
                return Err(FrameMismatch::Diverged(frame.prev_zxid()));
            }
            return Err(FrameMismatch::Bad(format!(
                "frame {} follows {}, not {last}",
                frame.zxid(),
                frame.prev_zxid()
            )));
        }
        if !bytes.is_empty() && bytes.len() + frame.as_bytes().len() > self.max_bytes {
            *is_full = true;
            return Ok(());
        }
        bytes.extend_from_slice(frame.as_bytes());
        *last = frame.zxid();
        *is_full = *last >= self.through || bytes.len() >= self.max_bytes;
        Ok(())
    }

    fn corruption_at(&self, segment: &Segment, expected: Expected, reason: &str) -> Corruption {
        let description = format!("cannot read transactions that were durable: {reason}");
        Corruption::new(&segment.name, expected.offset, description).between(Some(expected.last), Some(self.through))
    }

    /// Distinguishes a corrupt segment from a recycled one, which is renamed before its contents change.
    fn gone_or_corrupt(&self, index: usize, read: Option<&Segment>, corruption: Corruption) -> ReadOutcome {
        let ValidSegment { sequence, len, .. } = self.segments[index];
        match Segment::open(&*self.disk, sequence, len) {
            Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => ReadOutcome::Gone,
            Ok(reopened) if read.is_some_and(|segment| segment.header.generation != reopened.header.generation) => {
                ReadOutcome::Gone
            }
            _ => ReadOutcome::Corrupt(corruption),
        }
    }
}

/// Reason why a frame cannot be handed out.
enum FrameMismatch {
    Diverged(Zxid),
    Bad(String),
}
