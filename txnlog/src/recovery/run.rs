//! One pass over the log, batch by batch, to its end.

use super::decision::{LaterEvidence, RecoveryDecision, Slot, decide};
use super::pending::Pending;
use super::scan::{self, Expected, Found, Scanner};
use super::seek::seek;
use super::segment_file::Segment;
use super::{BatchFrames, Purpose, Rebuild, Recovery};
use crate::bug::inject_bug;
use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BatchHeader, BatchKind};
use ringkeeper_protocol::frame::Frame;
use ringkeeper_protocol::ids::Zxid;
use ringkeeper_protocol::text::ErrorPhrase;

/// Reach of the search for later batches, once the log has all that its running server has applied. It passes one
/// transaction of the largest default size.
const NEAR_SEARCH_BYTES: u64 = 5 << 18;

/// What follows the last batch of a segment.
pub(super) enum SegmentEnd {
    /// The log continues in the segment of this index, at the expected position.
    Next(usize),
    /// The log ends at the expected position.
    Log { torn: bool },
}

/// Evidence found after the position of the next batch.
struct Evidence {
    kind: LaterEvidence,
    /// The last transaction that the evidence proves to have existed.
    until: Option<Zxid>,
    /// Index of the segment it was found in, or that the log continues in.
    index: usize,
}

/// The progress of a replay, which applies each transaction to `state` once it is known to be committed.
pub(super) struct Run<'a, S> {
    recovery: &'a Recovery,
    /// Last transaction of the snapshot that the log is replayed onto.
    base: Zxid,
    /// A transaction that follows the base directly has been seen, or the base itself.
    pub(super) contains_base: bool,
    pub(super) expected: Expected,
    /// Kind of the last batch.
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
    /// Corruption at which a salvage has stopped.
    pub(super) ended_by: Option<Corruption>,
    state: &'a mut S,
}

impl<'a, S: Rebuild> Run<'a, S> {
    /// Starts a pass at the segment with this index, which must have a first batch.
    pub(super) fn new(recovery: &'a Recovery, start: usize, base: Zxid, state: &'a mut S) -> Run<'a, S> {
        let first = recovery.segments[start].first_batch.as_ref().expect("a segment to start in has a first batch");
        let expected = match recovery.applied {
            Some(_) => seek(&recovery.segments[start], first, base),
            None => Expected { offset: BLOCK as u64, sequence: first.sequence, last: first.prev },
        };
        Run {
            recovery,
            base,
            contains_base: base == Zxid::ZERO || first.prev == base,
            expected,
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

    /// Replays the segment with this index from the expected position. Corruption that the base covers is skipped.
    pub(super) fn replay_segment(&mut self, index: usize) -> Result<SegmentEnd, OpenError> {
        let segment = &self.recovery.segments[index];
        let valid_through = self.recovery.valid_through(index);
        let mut scanner = Scanner::new(segment, self.recovery.log_config.bug);
        loop {
            let (slot, detail) = match scanner.read(self.expected) {
                Found::Batch(header, payload) => {
                    let replayed = self.replay_batch(segment, &header, payload, valid_through);
                    self.recovery.snapshot_config.recovery_progress.expect_at_least(self.bytes);
                    // Small batches are collected, so that the state can prefetch.
                    if replayed.is_err() || self.pending.has_full_buffer() {
                        self.apply_committed()?;
                    }
                    replayed?;
                    continue;
                }
                Found::NoBatch(slot, detail) => (slot, detail),
            };
            self.apply_committed()?;
            let evidence = self.find_evidence(index, &mut scanner);
            match decide(slot, evidence.kind) {
                RecoveryDecision::NextSegment => {
                    self.expected.offset = BLOCK as u64;
                    return Ok(SegmentEnd::Next(evidence.index));
                }
                RecoveryDecision::End => return Ok(SegmentEnd::Log { torn: false }),
                RecoveryDecision::TruncateAndWipe => return Ok(SegmentEnd::Log { torn: true }),
                RecoveryDecision::Corrupt(reason) => {
                    let corruption = self.corruption(index, slot, &evidence, reason, &detail);
                    match self.find_batch_after_covered_corruption(index, &mut scanner) {
                        None if self.recovery.purpose == Purpose::Salvage => {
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

    /// Finds the next batch after a corrupt range that the base snapshot covers. Returns its segment's index and its
    /// position.
    fn find_batch_after_covered_corruption(
        &self,
        index: usize,
        scanner: &mut Scanner<'_>,
    ) -> Option<(usize, Expected)> {
        if self.expected.last >= self.base {
            return None;
        }
        let mut offset = self.expected.offset + BLOCK as u64;
        let in_this_segment = scanner.next_header(&mut offset).map(|header| (index, offset, header));
        let in_later_segment = || {
            let mut later = self.recovery.segments.iter().enumerate().skip(index + 1);
            later.find_map(|(index, segment)| {
                let mut offset = BLOCK as u64;
                let header = Scanner::new(segment, self.recovery.log_config.bug).next_header(&mut offset)?;
                Some((index, offset, header))
            })
        };
        let (index, offset, header) = in_this_segment.or_else(in_later_segment)?;
        let continues = matches!(header.kind, BatchKind::Frames | BatchKind::Seal);
        let covered = continues && header.sequence > self.expected.sequence && header.prev <= self.base;
        covered.then_some((index, Expected { offset, sequence: header.sequence, last: header.prev }))
    }

    /// Searches the rest of the log for evidence of whether the expected batch was ever durable.
    fn find_evidence(&self, index: usize, scanner: &mut Scanner<'_>) -> Evidence {
        let segments = &self.recovery.segments;
        let evidence_at = |i: usize, kind, until| Evidence { kind, until, index: i };
        let later = segments
            .iter()
            .enumerate()
            .skip(index + 1)
            .find_map(|(i, segment)| segment.first_batch.as_ref().map(|batch| (i, batch)));
        let is_complete = self.recovery.applied.is_some_and(|applied| applied <= self.expected.last);
        let end = if is_complete { self.expected.offset + NEAR_SEARCH_BYTES } else { u64::MAX };
        let mut evidence = match later {
            Some((i, first)) => match scan::classify_later_segment(first, self.expected) {
                LaterEvidence::Continues => evidence_at(i, LaterEvidence::Continues, None),
                // If segments in between have lost their first batch, the corruption is there.
                kind => evidence_at(i - 1, kind, Some(first.prev)),
            },
            None => {
                let (kind, until) = scanner.search(self.expected, self.expected.offset + BLOCK as u64..end);
                evidence_at(index, kind, until)
            }
        };
        if later.is_none() && !is_complete {
            // The first batch of a segment may be corrupt and others after it intact.
            for (i, segment) in segments.iter().enumerate().skip(index + 1) {
                let mut scanner = Scanner::new(segment, self.recovery.log_config.bug);
                let (kind, until) = scanner.search(self.expected, BLOCK as u64..u64::MAX);
                if kind != LaterEvidence::Nothing
                    && matches!(evidence.kind, LaterEvidence::Nothing | LaterEvidence::Unproven)
                {
                    evidence = evidence_at(i, kind, until);
                }
            }
        }
        inject_bug!(self.recovery.log_config.bug, CutAnywhere => if evidence.kind == LaterEvidence::Proven {
            evidence.kind = LaterEvidence::Unproven;
        });
        evidence
    }

    fn replay_batch(
        &mut self,
        segment: &Segment,
        header: &BatchHeader,
        payload: &[u8],
        valid_through: Zxid,
    ) -> Result<(), OpenError> {
        // Transactions that a later truncation has removed were never committed, whatever a batch's commit point is.
        self.committed = self.committed.max(header.committed.min(valid_through));
        if header.last > self.base {
            self.disk_bytes += header.padded_len();
        }
        let mut frames = BatchFrames::new(header, payload, self.recovery.log_config.bug);
        for frame in &mut frames {
            let frame = frame.map_err(|bad| self.bad_frame(segment, header, bad.after, &bad.reason))?;
            if frame.zxid() <= valid_through {
                self.replay_frame(&frame)?;
            }
        }
        if header.prev == self.base || header.last == self.base {
            self.contains_base = true;
        }
        self.kind = header.kind;
        self.expected.offset += header.padded_len();
        self.expected.sequence = header.sequence + 1;
        self.expected.last = frames.last_zxid();
        Ok(())
    }

    fn corruption(&self, index: usize, slot: Slot, evidence: &Evidence, reason: &str, detail: &str) -> Corruption {
        // The missing batch was here, or at the start of a later segment.
        let missing = matches!(slot, Slot::Blank | Slot::Foreign | Slot::End);
        let (file, offset) = match evidence.index {
            later if later > index && missing => (&self.recovery.segments[later].name, BLOCK as u64),
            _ => (&self.recovery.segments[index].name, self.expected.offset),
        };
        let description = if detail.is_empty() { reason.into() } else { format!("{reason}: {detail}") };
        let unreadable = slot == Slot::Unreadable || evidence.kind == LaterEvidence::Unreadable;
        let found = Corruption::new(file, offset, description).between(Some(self.expected.last), evidence.until);
        Corruption { unreadable, ..found }
    }

    fn replay_frame(&mut self, frame: &Frame<'_>) -> Result<(), OpenError> {
        if frame.zxid() <= self.base {
            self.state.covered(frame);
            return Ok(());
        }
        if !self.contains_base && frame.prev_zxid() != self.base {
            return Err(OpenError::Incomplete(format!(
                "the snapshot's zxid {} {} {} follows {}",
                self.base,
                ErrorPhrase::LogDiverged,
                frame.zxid(),
                frame.prev_zxid()
            )));
        }
        self.contains_base = true;
        self.pending.push(frame);
        Ok(())
    }

    /// Hands the transactions that are known to be committed to the state.
    fn apply_committed(&mut self) -> Result<(), OpenError> {
        self.pending.release(self.committed, |frames| {
            let frame = Frame::trusted(frames);
            self.frames += 1;
            self.bytes += frame.as_bytes().len() as u64;
            self.state
                .frame_with_lookahead(frames)
                .map_err(|e| OpenError::Rejected(format!("transaction {}: {e}", frame.zxid())))
        })
    }

    fn bad_frame(&self, segment: &Segment, header: &BatchHeader, last: Zxid, reason: &str) -> OpenError {
        let description = format!("a batch with a valid checksum contains invalid frames: {reason}");
        Corruption::new(&segment.name, self.expected.offset, description).between(Some(last), Some(header.last)).into()
    }
}
