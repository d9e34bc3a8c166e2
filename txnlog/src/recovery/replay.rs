//! The second phase of recovery: replays the log onto the newest usable snapshot.

use super::pending::Pending;
use super::run::{Run, SegmentEnd};
use super::segment_file::Segment;
use super::{Base, Ignore, LogPosition, Loss, Outcome, Purpose, Rebuild, Recovery, ShortLog, Summary};
use crate::error::{Corruption, OpenError};
use crate::format::BLOCK;
use ringkeeper_base::progress::Stage;
use ringkeeper_protocol::frame::FrameBatch;
use ringkeeper_protocol::ids::Zxid;
use std::sync::Arc;

/// Result of reading the log to its end.
pub(super) struct ReplayedLog {
    /// True if the log contains the transaction that the replay started from, or directly follows it.
    pub(super) contains_base: bool,
    /// The transactions that are not known to be committed.
    pub(super) pending: Pending,
}

impl Outcome {
    /// Attributes missing or corrupt data to an unreadable snapshot, if one was skipped. That data may not be needed
    /// once the snapshot can be read again, so the error must not justify discarding anything.
    fn root_cause(&self, error: OpenError) -> OpenError {
        match self.unreadable_snapshots.first() {
            Some(snapshot) if error.is_data_unusable() => {
                let description = format!("{}; without this snapshot, {error}", snapshot.description);
                Corruption { description, ..snapshot.clone() }.into()
            }
            _ => error,
        }
    }
}

impl Recovery {
    /// Rebuilds the state: the newest usable snapshot, then every transaction after it that is known to be committed.
    /// The others are left for [`take_tail`](Self::take_tail).
    ///
    /// # Errors
    /// If the state cannot be rebuilt after an unreadable snapshot was skipped, the error is a
    /// [read error](OpenError::is_read_error).
    pub fn replay(&mut self, state: &mut impl Rebuild) -> Result<Summary, OpenError> {
        let mut outcome = Outcome::default();
        if self.record_corruption.is_some() || !self.skipped.is_empty() {
            let (epochs, skipped) = (self.record_corruption.clone(), self.skipped.clone());
            outcome.summary.loss = Some(Loss { log: None, epochs, skipped });
        }
        let base = self.load_snapshot(state, &mut outcome).map_err(|error| outcome.root_cause(error))?;
        outcome.summary.committed = base.zxid;
        let replayed = self.replay_log(base, state, &mut outcome);
        if let Some(corruption) = self.lost_segment() {
            let is_short = outcome.summary.loss.as_ref().is_some_and(|loss| loss.log.is_some());
            if is_short || replayed.as_ref().is_err_and(OpenError::is_data_unusable) {
                return Err(outcome.root_cause(corruption.clone().into()));
            }
            tracing::warn!(
                damage = %corruption, snapshot = %base.zxid,
                "part of the transaction log is corrupt, but the newest snapshot covers it: no data is lost"
            );
        }
        if let (Err(OpenError::Corrupt(corruption)), Some(at)) = (&replayed, outcome.failed_at) {
            self.corrupt_range = Some(self.locate_corruption(corruption.clone(), at));
        }
        self.tail = replayed.map_err(|error| outcome.root_cause(error))?.into_batches();
        self.check_epochs(outcome.summary.last)?;
        let summary = outcome.summary.clone();
        self.outcome = Some(outcome);
        Ok(summary)
    }

    /// The transactions after the state, if [`replay`](Self::replay) has succeeded: in the log, but not known to be
    /// committed. They are chained, the first one directly after the last one that the state was given. A server whose
    /// own disk is the quorum may apply them; on any other, the leader decides whether they are kept.
    pub fn take_tail(&mut self) -> Vec<Arc<FrameBatch>> {
        std::mem::take(&mut self.tail)
    }

    /// Checks that the epoch of the last transaction was accepted. The copy of a lost record may be stale, so it is
    /// exempt.
    fn check_epochs(&self, last: Zxid) -> Result<(), OpenError> {
        let accepted = self.epochs().accepted;
        if last.epoch() <= accepted || self.record_corruption.is_some() || self.purpose == Purpose::Salvage {
            return Ok(());
        }
        Err(OpenError::Incomplete(format!(
            "the history reaches {last}, in epoch {}, but the epoch record is only at epoch {}",
            last.epoch().0,
            accepted.0
        )))
    }

    /// Replays the transactions after the base; returns those that are not known to be committed.
    fn replay_log(&self, base: Base, state: &mut impl Rebuild, outcome: &mut Outcome) -> Result<Pending, OpenError> {
        outcome.summary.last = base.zxid;
        if base.installed && !self.restarted_since(base.log_batch) {
            self.scan_invalidated_log(base, outcome)?;
            return Ok(Pending::default());
        }
        let Some(start) = self.replay_start_index(base.zxid) else {
            let is_unused = !self.has_batches();
            assert!(is_unused || self.purpose == Purpose::Salvage, "a base was chosen that the log does not reach");
            return Ok(Pending::default());
        };
        let ReplayedLog { contains_base, pending } = self.read_log(start, base.zxid, state, outcome)?;
        if let Some(log) = self.short_log(base.zxid, outcome) {
            outcome.summary.loss.get_or_insert_default().log = Some(log);
        }
        // The log ends before the snapshot, which was just recorded as a loss.
        if outcome.summary.last < base.zxid {
            outcome.summary.last = base.zxid;
            outcome.summary.committed = base.zxid;
        }
        self.check_end(base, contains_base, outcome.summary.last)?;
        Ok(pending)
    }

    /// Reads a log that an installed snapshot has invalidated, only to find its end: the next batch goes there. The log
    /// was frozen during the installation, so any later batch proves that the restart marker was written, and has been
    /// lost.
    fn scan_invalidated_log(&self, base: Base, outcome: &mut Outcome) -> Result<(), OpenError> {
        let first_sequence = |segment: &Segment| segment.first_batch.as_ref().map(|batch| batch.sequence);
        let starts_before_snapshot = |segment: &Segment| first_sequence(segment).is_some_and(|n| n < base.log_batch);
        let start = self.segments.iter().rposition(starts_before_snapshot);
        if let Some(after_gap) = self.index_after_gap().filter(|after_gap| start.is_none_or(|start| *after_gap > start))
        {
            return Err(OpenError::Incomplete(self.describe_gap(after_gap)));
        }
        if let Some(start) = start {
            // A lost restart marker is detected at the end of the batches before it.
            let read = self.read_log(start, Zxid::ZERO, &mut Ignore, outcome);
            // This log is not part of the state, so truncating it at the corruption would repair nothing.
            outcome.failed_at = None;
            read?;
        }
        let next = outcome.end.as_ref().map(|end| end.expected.sequence);
        let later_index =
            self.segments.iter().position(|segment| first_sequence(segment).is_some_and(|n| n >= base.log_batch));
        if next.is_some_and(|n| n > base.log_batch) || later_index.is_some() {
            let index = later_index.map_or(0, |i| i.saturating_sub(1));
            let description = "the marker that restarts the log from an installed snapshot is missing";
            let until = outcome.end.as_ref().map(|end| end.expected.last);
            let corruption = Corruption::new(&self.segments[index].name, BLOCK as u64, description);
            return Err(corruption.between(Some(base.zxid), until).into());
        }
        outcome.restart_at = Some(base.zxid);
        outcome.summary.last = base.zxid;
        outcome.summary.committed = base.zxid;
        (outcome.summary.frames, outcome.summary.bytes, outcome.summary.disk_bytes) = (0, 0, 0);
        // The marker may have been lost with its whole segment. If earlier batches are lost too, the snapshot must be
        // marked again: a new marker with a lower batch number than it states would not count.
        let snapshot = next.is_some_and(|n| n < base.log_batch).then_some(base.zxid);
        let log = self.short_log(base.zxid, outcome);
        if log.is_some() || snapshot.is_some() {
            let log = ShortLog { ends_with: base.zxid, snapshot, ..log.unwrap_or_default() };
            outcome.summary.loss.get_or_insert_default().log = Some(log);
        }
        Ok(())
    }

    /// Reads the log from the segment of this index to its end. Committed transactions after `base` go to `state`.
    /// The error is `Incomplete` only if the log passes `base` without containing it.
    pub(super) fn read_log(
        &self,
        start: usize,
        base: Zxid,
        state: &mut impl Rebuild,
        outcome: &mut Outcome,
    ) -> Result<ReplayedLog, OpenError> {
        let mut run = Run::new(self, start, base, state);
        let mut index = start;
        let used_bytes = |segments: &[Segment]| -> u64 {
            segments.iter().filter(|segment| segment.first_batch.is_some()).map(|segment| segment.header.len).sum()
        };
        let total = used_bytes(&self.segments[start..]);
        let last = self.segments.iter().rfind(|segment| segment.first_batch.is_some());
        // The snapshot may cover nearly all of the first segment, and the last may be nearly empty.
        let after_first = used_bytes(self.segments.get(start + 1..).unwrap_or_default());
        let full_bytes = after_first.saturating_sub(last.map_or(0, |segment| segment.header.len));
        self.snapshot_config.recovery_progress.expect_at_least(full_bytes);
        let torn = loop {
            let replayed_bytes = used_bytes(&self.segments[start..index]);
            self.snapshot_config.recovery_progress.set(Stage::ReplayingLog, (replayed_bytes, total));
            match run.replay_segment(index) {
                Ok(SegmentEnd::Next(next)) => index = next,
                Ok(SegmentEnd::Log { torn }) => break torn,
                Err(e) => {
                    outcome.failed_at = Some(LogPosition { index, expected: run.expected });
                    return Err(e);
                }
            }
        };
        if let Some(corruption) = run.ended_by.take() {
            outcome.summary.loss.get_or_insert_default().skipped.push(corruption.to_string());
        }
        outcome.kind = run.kind;
        outcome.end = Some(LogPosition { index, expected: run.expected });
        let summary = &mut outcome.summary;
        (summary.frames, summary.bytes, summary.disk_bytes) = (run.frames, run.bytes, run.disk_bytes);
        summary.last = run.expected.last;
        summary.committed = run.committed;
        summary.torn = torn.then(|| (self.segments[index].name.clone(), run.expected.offset));
        Ok(ReplayedLog { contains_base: run.contains_base, pending: run.pending })
    }

    /// Checks that the log, which was read to its end, fits the snapshot.
    fn check_end(&self, base: Base, contains_base: bool, last: Zxid) -> Result<(), OpenError> {
        if !contains_base && last != base.zxid {
            return Err(OpenError::Incomplete(format!(
                "the snapshot's zxid {} is not in the transaction log",
                base.zxid
            )));
        }
        if let Some(newest) =
            self.snapshots.iter().filter(|candidate| !candidate.is_invalidated).map(|candidate| candidate.zxid).max()
            && last < newest
            && self.purpose != Purpose::Salvage
        {
            return Err(OpenError::Incomplete(format!(
                "the snapshot at {newest} cannot be used, and the log ends at {last}"
            )));
        }
        Ok(())
    }
}
