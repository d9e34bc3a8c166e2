//! One pass over the log, batch by batch, to its end.

use super::scan::{self, Expected, Found, Scanner, Segment};
use super::{BatchFrames, Purpose, Rebuild, Recovery};
use crate::bug::inject_bug;
use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BatchHeader, BatchKind};
use ringkeeper_protocol::frame::{Frame, FrameBatch, FrameBuf};
use ringkeeper_protocol::ids::Zxid;
use ringkeeper_protocol::text::ErrorPhrase;
use std::collections::VecDeque;
use std::sync::Arc;

pub(super) enum SegmentEnd {
    /// The log goes on in the segment of this index, at the place expected.
    Next(usize),
    /// The log ends at the place expected.
    Log { torn: bool },
}

/// Evidence found behind the place of the next batch.
struct Evidence {
    behind: LaterEvidence,
    /// End of the chain that it speaks of.
    until: Option<Zxid>,
    /// Index of the segment it was found in, or that the log continues in.
    index: usize,
}

/// One pass over the log.
pub(super) struct Run<'a, S> {
    recovery: &'a Recovery,
    base: Zxid,
    /// A transaction that follows the base directly has been seen, or the base itself.
    pub(super) joined: bool,
    pub(super) expected: Expected,
    pub(super) kind: BatchKind,
    /// Newest transaction known to be committed.
    pub(super) committed: Zxid,
    /// Transactions that the state does not have yet. At the end of a segment, these are the ones after `committed`.
    pub(super) pending: Pending,
    /// Number of transactions given to the state, and their bytes.
    pub(super) frames: u64,
    pub(super) bytes: u64,
    /// Bytes of the batches after the base.
    pub(super) disk_bytes: u64,
    /// Corruption at which the reader of what can be saved has stopped.
    pub(super) ended_by: Option<Corruption>,
    state: &'a mut S,
}

impl<'a, S: Rebuild> Run<'a, S> {
    /// From the beginning of the segment of this index, which has a first batch.
    pub(super) fn new(recovery: &'a Recovery, start: usize, base: Zxid, state: &'a mut S) -> Run<'a, S> {
        let first = recovery.segments[start].first.as_ref().expect("a segment to start in has a first batch");
        Run {
            recovery,
            base,
            joined: base == Zxid::ZERO || first.prev == base,
            expected: Expected { offset: BLOCK as u64, sequence: first.sequence, last: first.prev },
            kind: BatchKind::Seal,
            // Snapshots hold only committed transactions.
            committed: base,
            pending: Pending::default(),
            frames: 0,
            bytes: 0,
            disk_bytes: 0,
            ended_by: None,
            state,
        }
    }

    pub(super) fn segment(&mut self, index: usize) -> Result<SegmentEnd, OpenError> {
        let segment = &self.recovery.segments[index];
        let limit = self.recovery.limit(index);
        let mut scanner = Scanner::new(segment, self.recovery.log_config.bug);
        loop {
            let (slot, detail) = match scanner.read(self.expected) {
                Found::Batch(header, payload) => {
                    let taken = self.batch(segment, &header, payload, limit);
                    // Small batches are collected, so that the state can look ahead.
                    if taken.is_err() || self.pending.pieces.len() > 1 {
                        self.release()?;
                    }
                    taken?;
                    continue;
                }
                Found::Else(slot, detail) => (slot, detail),
            };
            self.release()?;
            let evidence = self.behind(index, &mut scanner);
            match decide(slot, evidence.behind) {
                RecoveryDecision::NextSegment => {
                    self.expected.offset = BLOCK as u64;
                    return Ok(SegmentEnd::Next(evidence.index));
                }
                RecoveryDecision::End => return Ok(SegmentEnd::Log { torn: false }),
                RecoveryDecision::CutAndWipe => return Ok(SegmentEnd::Log { torn: true }),
                RecoveryDecision::Corrupt(why) => {
                    let corruption = self.corruption(index, slot, &evidence, why, &detail);
                    match self.next_covered(index, &mut scanner) {
                        None if self.recovery.purpose == Purpose::Save => {
                            self.ended_by = Some(corruption);
                            return Ok(SegmentEnd::Log { torn: true });
                        }
                        None => return Err(corruption.into()),
                        Some((next, expected)) => {
                            tracing::warn!(
                                damage = %corruption, snapshot = %self.base,
                                "part of the transaction log is corrupt, but the newest snapshot covers it: no data \
                                 is lost"
                            );
                            self.expected = expected;
                            if next != index {
                                return Ok(SegmentEnd::Next(next));
                            }
                        }
                    }
                }
            }
        }
    }

    /// The first batch behind the expected place, if all before it is in the snapshot that the log is replayed onto: index of its
    /// segment, and its place.
    fn next_covered(&self, index: usize, scanner: &mut Scanner<'_>) -> Option<(usize, Expected)> {
        if self.expected.last >= self.base {
            return None;
        }
        let mut offset = self.expected.offset + BLOCK as u64;
        let here = scanner.next_header(&mut offset).map(|header| (index, offset, header));
        let later = || {
            let mut later = self.recovery.segments.iter().enumerate().skip(index + 1);
            later.find_map(|(index, segment)| {
                let mut offset = BLOCK as u64;
                let header = Scanner::new(segment, self.recovery.log_config.bug).next_header(&mut offset)?;
                Some((index, offset, header))
            })
        };
        let (index, offset, header) = here.or_else(later)?;
        let goes_on = matches!(header.kind, BatchKind::Frames | BatchKind::Seal);
        let covered = goes_on && header.sequence > self.expected.sequence && header.prev <= self.base;
        covered.then_some((index, Expected { offset, sequence: header.sequence, last: header.prev }))
    }

    /// Evidence from behind the expected place.
    fn behind(&self, index: usize, scanner: &mut Scanner<'_>) -> Evidence {
        let segments = &self.recovery.segments;
        let place = |i: usize, behind, until| Evidence { behind, until, index: i };
        let later = segments.iter().enumerate().skip(index + 1).find_map(|(i, s)| s.first.as_ref().map(|b| (i, b)));
        let mut evidence = match later {
            Some((i, first)) => match scan::judge_later(first, self.expected) {
                LaterEvidence::Continues => place(i, LaterEvidence::Continues, None),
                // If segments in between have lost their first batch, the corruption is there.
                behind => place(i - 1, behind, Some(first.prev)),
            },
            None => {
                let (behind, until) = scanner.search(self.expected, self.expected.offset + BLOCK as u64);
                place(index, behind, until)
            }
        };
        if later.is_none() {
            // The first batch of a segment may be corrupt and others behind it intact.
            for (i, segment) in segments.iter().enumerate().skip(index + 1) {
                let mut scanner = Scanner::new(segment, self.recovery.log_config.bug);
                let (behind, until) = scanner.search(self.expected, BLOCK as u64);
                if behind != LaterEvidence::Nothing
                    && matches!(evidence.behind, LaterEvidence::Nothing | LaterEvidence::Unproven)
                {
                    evidence = place(i, behind, until);
                }
            }
        }
        inject_bug!(self.recovery.log_config.bug, CutAnywhere => if evidence.behind == LaterEvidence::Proven {
            evidence.behind = LaterEvidence::Unproven;
        });
        evidence
    }

    fn batch(&mut self, segment: &Segment, header: &BatchHeader, payload: &[u8], limit: Zxid) -> Result<(), OpenError> {
        // Transactions that a later cut has removed were never committed, even if a batch says so.
        self.committed = self.committed.max(header.committed.min(limit));
        if header.last > self.base {
            self.disk_bytes += header.padded_len();
        }
        let mut frames = BatchFrames::new(header, payload, self.recovery.log_config.bug);
        for frame in &mut frames {
            let frame = frame.map_err(|bad| self.bad_frame(segment, header, bad.after, &bad.why))?;
            if frame.zxid() <= limit {
                self.frame(&frame)?;
            }
        }
        if header.prev == self.base || header.last == self.base {
            self.joined = true;
        }
        self.kind = header.kind;
        self.expected.offset += header.padded_len();
        self.expected.sequence = header.sequence + 1;
        self.expected.last = frames.last_zxid();
        Ok(())
    }

    fn corruption(&self, index: usize, slot: Slot, evidence: &Evidence, why: &str, detail: &str) -> Corruption {
        // The missing batch stood here, or at the start of a later segment.
        let missing = matches!(slot, Slot::Blank | Slot::Foreign | Slot::End);
        let (file, offset) = match evidence.index {
            later if later > index && missing => (&self.recovery.segments[later].name, BLOCK as u64),
            _ => (&self.recovery.segments[index].name, self.expected.offset),
        };
        let what = if detail.is_empty() { why.into() } else { format!("{why}: {detail}") };
        let unreadable = slot == Slot::Unreadable || evidence.behind == LaterEvidence::Unreadable;
        let found = Corruption::new(file, offset, what).between(Some(self.expected.last), evidence.until);
        Corruption { unreadable, ..found }
    }

    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), OpenError> {
        if frame.zxid() <= self.base {
            self.state.covered(frame);
            return Ok(());
        }
        if !self.joined && frame.prev_zxid() != self.base {
            return Err(OpenError::Incomplete(format!(
                "the snapshot's zxid {} {} {} follows {}",
                self.base,
                ErrorPhrase::LogDiverged,
                frame.zxid(),
                frame.prev_zxid()
            )));
        }
        self.joined = true;
        self.pending.push(frame);
        Ok(())
    }

    /// Hands the transactions that are known to be committed to the state.
    fn release(&mut self) -> Result<(), OpenError> {
        self.pending.release(self.committed, |frames| {
            let frame = Frame::trusted(frames);
            self.frames += 1;
            self.bytes += frame.as_bytes().len() as u64;
            self.state.first_of(frames).map_err(|e| OpenError::Refused(format!("transaction {}: {e}", frame.zxid())))
        })
    }

    fn bad_frame(&self, segment: &Segment, header: &BatchHeader, last: Zxid, why: &str) -> OpenError {
        let what = format!("a batch with a valid checksum contains invalid frames: {why}");
        Corruption::new(&segment.name, self.expected.offset, what).between(Some(last), Some(header.last)).into()
    }
}

// Transactions that wait to be known as committed while the log is read.

/// Bytes of frames kept, and handed out, together; a larger frame goes alone.
const PIECE: usize = 256 << 10;

/// Frames in order. There are as many as the log has behind what it says to be committed: usually those of a batch or
/// two. No bound is needed, as a server that hears of no commits soon gets no transactions either.
#[derive(Default)]
pub(super) struct Pending {
    /// Never an empty one.
    pieces: VecDeque<FrameBuf>,
    /// Bytes of the first piece that are released already, a frame boundary.
    released: usize,
    /// A piece to be used again.
    spare: FrameBuf,
}

impl Pending {
    /// Keeps a frame that follows the last one.
    pub(super) fn push(&mut self, frame: &Frame<'_>) {
        let bytes = frame.as_bytes();
        match self.pieces.back_mut() {
            Some(piece) if piece.len() + bytes.len() <= PIECE => piece.extend_from_slice(bytes),
            _ => {
                let mut piece = std::mem::take(&mut self.spare);
                piece.clear();
                piece.extend_from_slice(bytes);
                self.pieces.push_back(piece);
            }
        }
    }

    /// Gives away the frames through `committed`, up to the first error. `give` gets each with some that follow it.
    pub(super) fn release<E>(
        &mut self,
        committed: Zxid,
        mut give: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some(piece) = self.pieces.front() {
            let frame = Frame::trusted(&piece[self.released..]);
            if frame.zxid() > committed {
                break;
            }
            give(&piece[self.released..])?;
            self.released += frame.as_bytes().len();
            if self.released == piece.len() {
                self.spare = self.pieces.pop_front().unwrap_or_default();
                self.released = 0;
            }
        }
        Ok(())
    }

    pub(super) fn into_batches(mut self) -> Vec<Arc<FrameBatch>> {
        if self.released > 0
            && let Some(first) = self.pieces.front_mut()
        {
            let mut rest = FrameBuf::new();
            rest.extend_from_slice(&first[self.released..]);
            *first = rest;
        }
        self.pieces.into_iter().map(|piece| Arc::new(FrameBatch::new(piece))).collect()
    }
}

// Decides at the place where the next batch of the log should stand. PURE, and small enough to be tested in all its
// cases.

/// Content at the place of the next batch, if that batch is not there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slot {
    /// The header of the batch, but not all of its payload.
    Torn,
    /// An intact header of this segment that does not belong here: another batch's, or one that breaks the chain.
    Stray,
    Blank,
    /// Bytes that are no batch of this segment: an earlier use of the file, or a batch whose header is torn.
    Foreign,
    Unreadable,
    End,
}

/// Evidence behind that place, in this segment and in the later ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LaterEvidence {
    Nothing,
    /// The next segment starts with the very batch that is sought: this segment was left here.
    Continues,
    /// Later batches, none of which says that the batch sought was durable when it was written.
    Unproven,
    /// A later batch that says that the batch sought was durable.
    Proven,
    /// A batch where no crash could have put it.
    Stray,
    Unreadable,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecoveryDecision {
    /// The log goes on in the next segment.
    NextSegment,
    End,
    /// The log ends here; remains of writes that were never acknowledged stand here and must go.
    CutAndWipe,
    /// Refuse, for this reason.
    Corrupt(&'static str),
}

pub fn decide(slot: Slot, behind: LaterEvidence) -> RecoveryDecision {
    match (slot, behind) {
        // Nothing is missing: this is the unused end of a segment, with any content.
        (Slot::Blank | Slot::Foreign | Slot::Unreadable | Slot::End, LaterEvidence::Continues) => {
            RecoveryDecision::NextSegment
        }
        // A torn tail is wiped before anything else is written: the log never goes on behind one.
        (Slot::Torn, LaterEvidence::Continues) => {
            RecoveryDecision::Corrupt("a torn batch before a segment that continues the log")
        }
        (Slot::Stray, _) => RecoveryDecision::Corrupt("a batch is out of sequence"),
        (Slot::Unreadable, _) => RecoveryDecision::Corrupt("unreadable"),
        (_, LaterEvidence::Unreadable) => {
            RecoveryDecision::Corrupt("the log may end here, but what follows is unreadable")
        }
        (_, LaterEvidence::Stray) => {
            RecoveryDecision::Corrupt("a batch is missing, and a later one is out of sequence")
        }
        (Slot::Torn, LaterEvidence::Proven) => {
            RecoveryDecision::Corrupt("the payload of a durable batch fails its checksum")
        }
        (Slot::Blank, LaterEvidence::Proven) => {
            RecoveryDecision::Corrupt("a durable batch is missing: its position contains zeros")
        }
        (Slot::Foreign, LaterEvidence::Proven) => RecoveryDecision::Corrupt("the header of a durable batch is corrupt"),
        (Slot::End, LaterEvidence::Proven) => {
            RecoveryDecision::Corrupt("the batches at the end of the segment are missing")
        }
        (Slot::Blank | Slot::Foreign | Slot::End, LaterEvidence::Nothing) => RecoveryDecision::End,
        (Slot::Torn, LaterEvidence::Nothing) => RecoveryDecision::CutAndWipe,
        // At the end of a segment they stand in the next one, whose first batch did not make it.
        (Slot::Torn | Slot::Blank | Slot::Foreign | Slot::End, LaterEvidence::Unproven) => RecoveryDecision::CutAndWipe,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch;

    /// Returns the released transactions as a list.
    fn release(pending: &mut Pending, committed: u64) -> Vec<u64> {
        let mut given = Vec::new();
        let done: Result<(), ()> = pending.release(Zxid(committed), |frames| {
            given.push(Frame::trusted(frames).zxid().0);
            Ok(())
        });
        assert_eq!(done, Ok(()));
        given
    }

    #[test]
    fn unreleased_frames_are_returned_in_bounded_batches() {
        let mut pending = Pending::default();
        let frames = batch(0, &[100_000, 100_000, 100_000, 300_000, 10, 10]);
        frames.frames().for_each(|frame| pending.push(&frame));
        assert!(release(&mut pending, 0).is_empty());
        assert_eq!(release(&mut pending, 1), [1]);
        let pieces = pending.into_batches();
        let ranges: Vec<_> = pieces.iter().map(|b| (b.prev().0, b.last().0)).collect();
        assert_eq!(ranges, [(1, 2), (2, 3), (3, 4), (4, 6)]);
    }

    #[test]
    fn buffer_is_reused_after_its_frames_are_released() {
        let mut pending = Pending::default();
        for round in 0..10 {
            let frames = batch(3 * round, &[10, 20, 30]);
            frames.frames().for_each(|frame| pending.push(&frame));
            let last = frames.last().0;
            let expected: Vec<u64> = ((3 * round).max(1)..last).collect();
            assert_eq!(release(&mut pending, last - 1), expected, "all but the last one");
        }
        assert_eq!(pending.into_batches().len(), 1);
    }

    #[test]
    fn release_stops_at_the_first_error() {
        let mut pending = Pending::default();
        batch(0, &[10, 20, 30]).frames().for_each(|frame| pending.push(&frame));
        let mut left = 1;
        let given = pending.release(Zxid(3), |_| {
            left -= 1;
            if left < 0 { Err("no") } else { Ok(()) }
        });
        assert_eq!(given, Err("no"));
        assert_eq!(release(&mut pending, 3), [2, 3]);
    }

    const SLOTS: [Slot; 6] = [Slot::Torn, Slot::Stray, Slot::Blank, Slot::Foreign, Slot::Unreadable, Slot::End];
    const BEHIND: [LaterEvidence; 6] = [
        LaterEvidence::Nothing,
        LaterEvidence::Continues,
        LaterEvidence::Unproven,
        LaterEvidence::Proven,
        LaterEvidence::Stray,
        LaterEvidence::Unreadable,
    ];

    /// A durable batch (`proven`) is never cut. One letter per case, rows by slot, columns by evidence behind it: N
    /// next segment, E end, W cut and wipe, C corrupt.
    const EXPECTED: [(&str, &str); 6] = [
        // nothing, continues, unproven, proven, stray, unreadable
        ("Torn", "WCWCCC"),
        ("Stray", "CCCCCC"),
        ("Blank", "ENWCCC"),
        ("Foreign", "ENWCCC"),
        ("Unreadable", "CNCCCC"),
        ("End", "ENWCCC"),
    ];

    #[test]
    fn every_slot_state_has_the_expected_recovery_decision() {
        for (slot, (name, row)) in SLOTS.into_iter().zip(EXPECTED) {
            assert_eq!(format!("{slot:?}"), name);
            let verdicts: String = BEHIND
                .into_iter()
                .map(|behind| match decide(slot, behind) {
                    RecoveryDecision::NextSegment => 'N',
                    RecoveryDecision::End => 'E',
                    RecoveryDecision::CutAndWipe => 'W',
                    RecoveryDecision::Corrupt(_) => 'C',
                })
                .collect();
            assert_eq!(verdicts, row, "{name}");
        }
    }
}
