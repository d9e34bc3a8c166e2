//! Data losses that a server can start with: the end of its log, and its epoch record.
//!
//! The log can be older than the data directory if the two were copied one after the other while the server
//! ran, or if the newest log files were removed, shortened or emptied.

use super::scan::Scanner;
use super::segment_file::Segment;
use super::{Candidate, LogPosition, Outcome, Recovery};
use crate::bug::inject_bug;
use crate::epochs::{self, EPOCHS, Epochs, NO_ENSEMBLE};
use crate::error::{Corruption, IoContext, OpenError};
use crate::format::{segment_name, segment_tmp_name};
use crate::inventory::{self, RecordedSegment, RecordedStop};
use crate::snapshot::{mark_as_installed, snapshot_name};
use ringkeeper_protocol::ids::{Epoch, Standing, Zxid};
use std::fmt;

/// Data that is missing, although the recovered state is consistent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Loss {
    pub log: Option<ShortLog>,
    /// Corruption of the epoch record.
    pub epochs: Option<Corruption>,
    /// Corruption that a salvage has skipped. A normal start skips none.
    pub skipped: Vec<String>,
}

/// A log that lacks its end.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ShortLog {
    /// Last transaction of the log.
    pub ends_with: Zxid,
    /// The snapshot that the state was loaded from, if it is newer than the log.
    pub snapshot: Option<Zxid>,
    /// Numbers of the first and the last log file that are missing, if the log ends exactly where the first one began:
    /// they were removed. `None` otherwise, as when the log directory was copied before the data directory.
    pub removed: Option<(u64, u64)>,
    /// The fault of a log file that was in use, and is shortened or emptied.
    pub incomplete: Option<Corruption>,
    /// Last transaction at a graceful stop, if neither the log nor the snapshot reaches it.
    pub stopped_at: Option<Zxid>,
}

impl ShortLog {
    /// Returns true if log files were removed or damaged: copying whole files at different times does not explain it.
    pub fn is_destroyed(&self) -> bool {
        self.removed.is_some() || self.incomplete.is_some() || self.stopped_at.is_some()
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [self.log.as_ref().map(ShortLog::to_string), self.epochs.as_ref().map(Corruption::to_string)];
        let parts: Vec<String> = parts.into_iter().flatten().chain(self.skipped.iter().cloned()).collect();
        f.write_str(&parts.join("; "))
    }
}

impl fmt::Display for ShortLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.incomplete, self.removed) {
            (Some(Corruption { file, description, .. }), _) => {
                write!(f, "the newest log file is incomplete, {file} ({description})")?;
            }
            (None, Some((first, last))) if first == last => {
                write!(f, "the newest log file is missing, {}", segment_name(first))?
            }
            (None, Some((first, last))) => {
                write!(f, "the newest log files are missing, {} to {}", segment_name(first), segment_name(last))?;
            }
            (None, None) if let Some(stopped_at) = self.stopped_at => {
                write!(f, "the log has lost its end since the server was stopped at {stopped_at}")?;
            }
            (None, None) => f.write_str(
                "the log is older than the data directory, which happens when the two are copied at different times",
            )?,
        }
        write!(f, ": the log ends with {}", self.ends_with)?;
        if let Some(snapshot) = self.snapshot {
            write!(f, ", the newest snapshot is at {snapshot}")?;
        }
        f.write_str(", and later transactions are missing")
    }
}

impl Recovery {
    /// Returns what is missing at the end of a log that was replayed onto `base`, if anything.
    pub(super) fn short_log(&self, base: Zxid, outcome: &Outcome) -> Option<ShortLog> {
        let ends_with = outcome.summary.last;
        let newest = self.segments.last().map_or(0, |segment| segment.sequence());
        // Earlier releases left a blank segment in the record while they recreated it under its temporary name. After a
        // crash at that point, it is not lost.
        let has_tmp_file = |segment| self.dirs.log.open(&segment_tmp_name(segment)).is_ok();
        let is_missing = |recorded: &&RecordedSegment| recorded.segment > newest && !has_tmp_file(recorded.segment);
        let missing = || self.recorded_segments.iter().filter(is_missing);
        let snapshot = Some(base).filter(|snapshot| *snapshot > ends_with);
        let missing = missing().next().zip(missing().next_back());
        let removed = missing
            .filter(|(first, _)| first.segment == newest + 1 && first.after == ends_with)
            .map(|(first, last)| (first.segment, last.segment));
        let incomplete = outcome.end.and_then(|end| self.incomplete_segment(end)?.header_fault.clone());
        // The record may be that of an earlier stop, since which a leader has truncated the log.
        let lacks_batches =
            |stop: &RecordedStop| outcome.end.is_some_and(|end| end.expected.sequence < stop.next_batch);
        let stopped_at =
            self.recorded_stop.filter(lacks_batches).map(|stop| stop.last).filter(|last| *last > ends_with.max(base));
        let is_short = snapshot.is_some() || missing.is_some() || incomplete.is_some() || stopped_at.is_some();
        is_short.then_some(ShortLog { ends_with, snapshot, removed, incomplete, stopped_at })
    }

    /// Returns the segment whose file lacks the part in which the log may have continued after `end`. No crash causes
    /// that, because a segment gets its name only when its header and its full length are durable.
    fn incomplete_segment(&self, end: LogPosition) -> Option<&Segment> {
        inject_bug!(self.log_config.bug, IncompleteSegmentAccepted => return None);
        let (last, later) = self.segments[end.index..].split_first()?;
        if last.is_shortened && Scanner::new(last, self.log_config.bug).ends_too_early(end.expected.offset) {
            return Some(last);
        }
        // The inventory may be stale or lost. But a segment is also known to be in use once the next one is prepared.
        let newest = later.last()?.sequence();
        let was_used = |sequence| sequence < newest || self.recorded_segments.iter().any(|r| r.segment == sequence);
        later.iter().find(|segment| segment.is_erased() && was_used(segment.sequence()))
    }

    /// Makes the server continue with the data that is there, after [`replay`](Recovery::replay) has found a
    /// [loss](super::Summary::loss). A server of an ensemble may have acknowledged the lost part: its epoch
    /// record marks the data loss, and whether only the end of its history is missing. Then open the directories again.
    ///
    /// # Errors
    /// Any I/O error. Interrupted anywhere, this leaves directories in which the loss is found again, or is fully
    /// handled.
    ///
    /// # Panics
    /// Unless `replay` has succeeded and reported a loss.
    pub fn accept_loss(mut self) -> Result<Epochs, OpenError> {
        let outcome = self.outcome.take().expect("the replay has succeeded");
        let loss = outcome.summary.loss.as_ref().expect("the replay has reported a loss");
        let (data, bug) = (&*self.dirs.data, self.log_config.bug);
        // The record is saved first: after a crash before the other steps, the loss is detected again.
        let epochs = self.epochs_after(loss, outcome.summary.last.epoch());
        epochs::save(data, epochs, bug).context(|| format!("saving {}", data.describe(EPOCHS)))?;
        if loss.log.as_ref().is_some_and(|log| log.incomplete.is_some()) {
            self.end_at_incomplete_segment(&outcome)?;
        }
        let data = &*self.dirs.data;
        if let Some(zxid) = loss.log.as_ref().and_then(|log| log.snapshot) {
            let next_batch = outcome.end.map_or(0, |end| end.expected.sequence);
            // A snapshot with a lower zxid but a later batch number could invalidate the one that is marked below, so
            // it is deleted. Invalidated snapshots are deleted first: without it, they would look valid again.
            let outranks = |candidate: &&Candidate| {
                candidate.zxid < zxid && candidate.head.as_ref().is_ok_and(|head| head.log_batch > next_batch)
            };
            let (invalidated, valid): (Vec<_>, Vec<_>) =
                self.snapshots.iter().partition(|candidate| candidate.is_invalidated);
            for Candidate { name, .. } in invalidated.into_iter().chain(valid.into_iter().filter(outranks)) {
                data.remove(name)
                    .and_then(|()| data.sync_dir())
                    .context(|| format!("removing {}", data.describe(name)))?;
            }
            mark_as_installed(data, &snapshot_name(zxid), next_batch, bug)?;
        }
        inventory::remove(data)?;
        Ok(epochs)
    }

    /// Returns the epoch record to save after a loss. `newest` is the epoch of the last transaction.
    fn epochs_after(&self, loss: &Loss, newest: Epoch) -> Epochs {
        let stored = self.epochs();
        let mut epochs = stored;
        if loss.epochs.is_some() {
            // The epochs come from the record's copy, which may be stale.
            epochs.accepted = stored.accepted.max(newest);
            epochs.current = stored.current.max(newest);
        }
        // A copy from before the server joined an ensemble does not describe the history that it has received since.
        let is_copy_outdated = loss.epochs.is_some() && !stored.is_member() && stored.current < newest;
        if is_copy_outdated || !stored.is_standalone() {
            // In an election, the server must not claim a newer epoch than its remaining history has.
            epochs.current = epochs.current.min(newest);
            // Without the ensemble's identity it is unknown whose history this is.
            let lacks_only_the_end = stored.ensemble != NO_ENSEMBLE && stored.standing != Standing::LostData;
            epochs.standing = if lacks_only_the_end { Standing::LostTail } else { Standing::LostData };
        }
        epochs
    }
}
