//! Rebuilds the state from disk: the newest usable snapshot, then the log. This only reads; [`Recovery::repair`] then
//! makes the directories ready to be written.
//!
//! A torn tail is cut. Everything else that fails a check is [`Corruption`]: nothing that was acknowledged is ever
//! dropped silently. A member of an ensemble can decide to discard the corrupt part, and get it again from its peers:
//! see [`Recovery::discard_after`] and [`start_over`].

mod batch_frames;
mod contents;
mod corruption;
mod decision;
mod discard;
mod loss;
mod pending;
mod repair;
mod run;
pub(crate) mod scan;
mod snapshots;

pub(crate) use batch_frames::BatchFrames;
pub use corruption::{CorruptRange, start_over};
pub use decision::{LaterEvidence, RecoveryDecision, Slot, decide};
pub use discard::{discard_all, finish_discard};
pub use loss::{Loss, ShortLog};
pub use repair::Repaired;

use crate::config::{LogConfig, SnapshotConfig};
use crate::disk::Disk;
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BatchHeader, BatchKind, segment_name};
use crate::inventory::{self, EnteredSegment};
use crate::snapshot::SnapshotHead;
use pending::Pending;
use ringkeeper_base::progress::Stage;
use ringkeeper_protocol::frame::{Frame, FrameBatch};
use ringkeeper_protocol::ids::Zxid;
use run::{Run, SegmentEnd};
use scan::{Expected, Scanner, Segment, open_segments};
use snapshots::Candidate;
use std::sync::Arc;

/// The directories of a server. Both may be the same.
#[derive(Clone)]
pub struct Dirs {
    /// Segments.
    pub log: Arc<dyn Disk>,
    /// Snapshots and the epoch record.
    pub data: Arc<dyn Disk>,
}

impl Dirs {
    pub fn one(disk: Arc<dyn Disk>) -> Dirs {
        Dirs { log: Arc::clone(&disk), data: disk }
    }
}

/// Receiver of the stored state, which it rebuilds. For a snapshot, errors mean that it is corrupt; for a transaction,
/// that the server cannot start. A receiver that needs no state ignores the bytes of snapshots.
pub trait Rebuild {
    /// A snapshot begins: forget everything given before.
    fn begin(&mut self, _head: &SnapshotHead) {}
    /// The next bytes of the snapshot, in chunks of any size.
    fn chunk(&mut self, _bytes: &[u8]) -> Result<(), String> {
        Ok(())
    }
    /// The snapshot is complete and was intact. `crc` is the CRC-32C of its bytes.
    fn end(&mut self, _crc: u32) -> Result<(), String> {
        Ok(())
    }
    /// There is no snapshot: start with the empty state, forgetting everything given before.
    fn empty(&mut self) {}
    /// A transaction of the log that the snapshot includes.
    fn covered(&mut self, _frame: &Frame<'_>) {}
    /// The next transaction after the snapshot, which is committed.
    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), String>;
    /// As [`Rebuild::frame`], for the first of `frames`. The others are intact, and may follow: their data can be
    /// prefetched.
    fn first_of(&mut self, frames: &[u8]) -> Result<(), String> {
        self.frame(&Frame::trusted(frames))
    }
}

/// Builds nothing: the stored data is only checked.
pub struct Ignore;

impl Rebuild for Ignore {
    fn frame(&mut self, _: &Frame<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// Receiver of the transactions alone, which builds no state.
struct Frames<F>(F);

impl<F: FnMut(&Frame<'_>) -> Result<(), String>> Rebuild for Frames<F> {
    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), String> {
        (self.0)(frame)
    }
}

/// Summary of a recovery, for the log line.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    pub snapshot: Option<Zxid>,
    /// Snapshots that were not usable, and why.
    pub damaged_snapshots: Vec<String>,
    /// Last transaction, also if it is not known to be committed.
    pub last: Zxid,
    /// Newest transaction known to be committed, and the last one in the state. Later ones are the tail.
    pub committed: Zxid,
    /// Transactions replayed after the snapshot, without the tail.
    pub frames: u64,
    pub bytes: u64,
    /// Bytes that the log after the snapshot takes on the disk, padding included.
    pub disk_bytes: u64,
    /// Name and offset of a torn tail that is to be wiped.
    pub torn: Option<(String, u64)>,
    /// Data that is missing. The log continues only after the caller has accepted the loss: see
    /// [`Recovery::accept_loss`].
    pub loss: Option<Loss>,
}

/// Reason for opening the directories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Purpose {
    Start,
    /// Start of a server that has no peers.
    StartStandalone,
    /// Salvage of the intact part of corrupt directories.
    Salvage,
}

/// Stored files of a server, opened and checked.
pub struct Recovery {
    purpose: Purpose,
    /// Corruption that a salvage has skipped.
    skipped: Vec<String>,
    dirs: Dirs,
    log_config: LogConfig,
    snapshot_config: SnapshotConfig,
    epochs: Option<Epochs>,
    /// Corruption of the epoch record. If it is set, `epochs` does not come from the record.
    record_corruption: Option<Corruption>,
    /// Segments that the data directory knows of, oldest first.
    entered: Vec<EnteredSegment>,
    segments: Vec<Segment>,
    snapshots: Vec<Candidate>,
    /// `None` until the replay has succeeded.
    outcome: Option<Outcome>,
    /// Transactions that are not known to be committed.
    tail: Vec<Arc<FrameBatch>>,
    corrupt_range: Option<CorruptRange>,
}

/// End of the log, and the corruption found on the way to it.
#[derive(Clone, Default, Debug)]
struct Outcome {
    summary: Summary,
    /// Index of the segment that the log ends in, the position of the next batch, and what it must be; `None` for a log
    /// that has not begun.
    end: Option<(usize, Expected)>,
    /// Kind of the last batch.
    kind: BatchKind,
    /// An installed snapshot waits for the log to be restarted at it.
    restart_at: Option<Zxid>,
    /// Files of snapshots that were found corrupt.
    damaged: Vec<String>,
    /// Files of snapshots that could not be read.
    unreadable: Vec<String>,
    /// Position at which reading the valid part of the log has failed: index of the segment, and the position in it.
    broken: Option<(usize, Expected)>,
}

impl Recovery {
    /// Reads names, headers and the epoch record, or its copy.
    pub fn open(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::Start, dirs, log, snapshot)
    }

    /// Like [`open`](Self::open). If neither the epoch record nor its copy can be read, a standalone server
    /// needs none: no other server relies on its accepted epoch.
    pub fn open_alone(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::StartStandalone, dirs, log, snapshot)
    }

    /// Opens corrupt directories to take out what can be saved: the newest good snapshot, and the log after it up to
    /// the first corruption. [The loss](Summary::loss) names the corruption that was skipped. The directories can then
    /// be read, and nothing else.
    pub fn open_for_salvage(dirs: Dirs) -> Result<Recovery, OpenError> {
        let mut recovery = Recovery::open_for(Purpose::Salvage, dirs, LogConfig::default(), SnapshotConfig::default())?;
        // Segments behind a gap are of use only with a snapshot that covers it.
        while let Some(after_gap) = recovery.index_after_gap() {
            let first = recovery.segments[after_gap..].iter().find_map(|segment| segment.first.as_ref());
            let is_covered = |first: &BatchHeader| {
                recovery.snapshots.iter().any(|c| !c.void && c.head.is_ok() && c.zxid >= first.prev)
            };
            if first.is_some_and(is_covered) {
                break;
            }
            let missing = recovery.describe_gap(after_gap);
            recovery.skipped.push(missing);
            recovery.segments.truncate(after_gap);
        }
        Ok(recovery)
    }

    fn open_for(purpose: Purpose, dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        log.check().and_then(|()| snapshot.check()).map_err(OpenError::Config)?;
        let (epochs, record_corruption) = match epochs::load(&*dirs.data) {
            Err(OpenError::Corrupt(corruption)) if !corruption.unreadable => {
                (epochs::load_copy(&*dirs.data), Some(corruption))
            }
            // Nothing is written before there is a record.
            Ok(None) => {
                let copy = epochs::load_copy(&*dirs.data);
                (copy, copy.map(|_| Corruption::new(EPOCHS, 0, "the epoch record is missing")))
            }
            loaded => (loaded?, None),
        };
        let entered = inventory::load(&*dirs.data);
        let mut skipped = Vec::new();
        let segments = open_segments(&dirs.log, (purpose == Purpose::Salvage).then_some(&mut skipped))?;
        let snapshots = snapshots::list(&*dirs.data)?;
        let mut recovery = Recovery {
            purpose,
            skipped,
            dirs,
            log_config: log,
            snapshot_config: snapshot,
            epochs,
            record_corruption,
            entered,
            segments,
            snapshots,
            outcome: None,
            tail: Vec::new(),
            corrupt_range: None,
        };
        recovery.void_snapshots();
        recovery.handle_missing_record()?;
        if purpose != Purpose::Salvage {
            recovery.check_completeness()?;
        }
        Ok(recovery)
    }

    /// Returns the epoch record; zeros if there is none yet.
    pub fn epochs(&self) -> Epochs {
        self.epochs.unwrap_or_default()
    }

    pub fn data_dir(&self) -> &dyn Disk {
        &*self.dirs.data
    }

    pub fn log_config(&self) -> &LogConfig {
        &self.log_config
    }

    pub fn snapshot_config(&self) -> &SnapshotConfig {
        &self.snapshot_config
    }

    pub(crate) fn log_disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.dirs.log)
    }

    pub(crate) fn into_parts(self) -> (Dirs, LogConfig, SnapshotConfig, Epochs, Vec<EnteredSegment>) {
        let epochs = self.epochs();
        (self.dirs, self.log_config, self.snapshot_config, epochs, self.entered)
    }

    /// Handles the loss of both the epoch record and its copy. A standalone server can derive its epochs from its
    /// history.
    fn handle_missing_record(&mut self) -> Result<(), OpenError> {
        let has_history = self.segments.iter().any(|segment| segment.first.is_some()) || !self.snapshots.is_empty();
        if self.epochs.is_some() || !has_history && self.record_corruption.is_none() {
            return Ok(());
        }
        let missing = || Corruption::new(EPOCHS, 0, "the epoch record is missing");
        match self.purpose {
            Purpose::StartStandalone | Purpose::Salvage if has_history => {
                self.record_corruption.get_or_insert_with(missing);
                self.epochs = Some(Epochs::default());
                Ok(())
            }
            _ => self.record_corruption.clone().map_or(Ok(()), |corruption| Err(corruption.into())),
        }
    }

    /// A log without any batch is one that has not begun, or one that was lost.
    fn check_completeness(&self) -> Result<(), OpenError> {
        let started = self.segments.iter().any(|s| s.first.is_some());
        if started {
            return match self.epochs {
                Some(_) => Ok(()),
                None => {
                    Err(OpenError::Incomplete("there is a transaction log, but the epoch record is missing".into()))
                }
            };
        }
        // The record is made before the log is begun, with zeros; a server that starts over has an accepted epoch, but
        // no current one.
        let used_epochs = self.epochs.filter(|e| e.current.0 > 0);
        if used_epochs.is_none() && self.snapshots.is_empty() {
            return Ok(());
        }
        let Some(first) = self.segments.first() else {
            return self.check_no_history(used_epochs);
        };
        let what = "this segment does not begin with a batch, although the epoch record or a snapshot shows that the \
                    log was started";
        let any = Expected { offset: BLOCK as u64, sequence: 0, last: Zxid::ZERO };
        let (_, until) = Scanner::new(first, self.log_config.bug).search(any, BLOCK as u64);
        Err(Corruption::new(&first.name, BLOCK as u64, what).between(None, until).into())
    }

    /// Checks that neither a snapshot nor the epoch record shows that there once was a log.
    fn check_no_history(&self, used_epochs: Option<Epochs>) -> Result<(), OpenError> {
        if let Some(snapshot) = self.snapshots.last() {
            return Err(OpenError::Incomplete(format!(
                "there is a snapshot at {} but no transaction log in {}",
                snapshot.zxid,
                self.dirs.log.describe("")
            )));
        }
        if let Some(epochs) = used_epochs {
            return Err(OpenError::Incomplete(format!(
                "the epoch record shows that this server participated up to epoch {}, but there is neither a snapshot \
                 nor a transaction log",
                epochs.current.0
            )));
        }
        Ok(())
    }

    /// Rebuilds the state: the newest usable snapshot, then every transaction after it that is known to be committed.
    /// The others are left for [`take_tail`](Self::take_tail).
    pub fn replay(&mut self, state: &mut impl Rebuild) -> Result<Summary, OpenError> {
        let mut outcome = Outcome::default();
        if self.record_corruption.is_some() || !self.skipped.is_empty() {
            let (epochs, skipped) = (self.record_corruption.clone(), self.skipped.clone());
            outcome.summary.loss = Some(Loss { log: None, epochs, skipped });
        }
        let base = self.load_snapshot(state, &mut outcome)?;
        outcome.summary.committed = base.zxid;
        let replayed = self.replay_log(base, state, &mut outcome);
        if let (Err(OpenError::Corrupt(corruption)), Some(at)) = (&replayed, outcome.broken) {
            self.corrupt_range = Some(self.locate_corruption(corruption.clone(), at));
        }
        self.tail = replayed?.into_batches();
        self.check_epochs(outcome.summary.last)?;
        let summary = outcome.summary.clone();
        self.outcome = Some(outcome);
        Ok(summary)
    }

    /// The transactions after the state, if [`replay`](Self::replay) has succeeded: in the log, but not known to be
    /// committed. They are chained, the first one directly after the last one that the state was given. A server whose
    /// own disk is the quorum may apply them; any other must hear from a leader whether they are to be kept.
    pub fn take_tail(&mut self) -> Vec<Arc<FrameBatch>> {
        std::mem::take(&mut self.tail)
    }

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

    /// Returns the last transaction that counts in the segment `index` and those before it: a cut or restart after them
    /// ends their history.
    fn limit(&self, index: usize) -> Zxid {
        let marks = self.segments[index + 1..].iter().filter_map(|s| s.first.as_ref());
        let cuts = marks.filter(|b| matches!(b.kind, BatchKind::Cut | BatchKind::Restart)).map(|b| b.prev);
        cuts.min().unwrap_or(Zxid(u64::MAX))
    }

    /// Index of the first segment after the last gap between their numbers, if there is one.
    fn index_after_gap(&self) -> Option<usize> {
        let gap = self.segments.windows(2).rposition(|pair| pair[0].sequence() + 1 != pair[1].sequence());
        gap.map(|before| before + 1)
    }

    /// Names the gap before the segment of this index.
    fn describe_gap(&self, after_gap: usize) -> String {
        let (before, after_gap) = (&self.segments[after_gap - 1], &self.segments[after_gap]);
        let (first, last) = (segment_name(before.sequence() + 1), segment_name(after_gap.sequence() - 1));
        format!("transaction log files are missing, {first} to {last}")
    }

    /// Index of the segment to start reading in for a state at `base`: the last one that begins at or before it, if
    /// none is missing after it.
    fn start_for(&self, base: Zxid) -> Option<usize> {
        let first_usable = self.restart_index().max(self.index_after_gap().unwrap_or(0));
        let usable =
            |(i, s): &(usize, &Segment)| *i >= first_usable && s.first.as_ref().is_some_and(|b| b.prev <= base);
        self.segments.iter().enumerate().filter(usable).map(|(i, _)| i).next_back()
    }

    /// Index of the segment that the valid log starts with.
    fn restart_index(&self) -> usize {
        let restarts = |s: &Segment| s.first.as_ref().is_some_and(|b| b.kind == BatchKind::Restart);
        self.segments.iter().rposition(restarts).unwrap_or(0)
    }

    /// Replays the transactions after the base; returns those that are not known to be committed.
    fn replay_log(&self, base: Base, state: &mut impl Rebuild, outcome: &mut Outcome) -> Result<Pending, OpenError> {
        outcome.summary.last = base.zxid;
        if base.installed && !self.restarted_after(base.log_batch) {
            self.scan_void_log(base, outcome)?;
            return Ok(Pending::default());
        }
        let Some(start) = self.start_for(base.zxid) else {
            let is_unused = self.segments.iter().all(|s| s.first.is_none());
            assert!(is_unused || self.purpose == Purpose::Salvage, "a base was chosen that the log does not reach");
            return Ok(Pending::default());
        };
        let (joined, pending) = self.read_log(start, base.zxid, state, outcome)?;
        if let Some(log) = self.short_log(base, outcome) {
            outcome.summary.loss.get_or_insert_default().log = Some(log);
        }
        if outcome.summary.last < base.zxid {
            outcome.summary.last = base.zxid;
            outcome.summary.committed = base.zxid;
        }
        self.check_end(base, joined, outcome.summary.last)?;
        Ok(pending)
    }

    /// Returns true if the log was discarded for a snapshot with that batch or a later one.
    fn restarted_after(&self, batch: u64) -> bool {
        let mut first = self.segments.iter().filter_map(|s| s.first.as_ref());
        first.any(|b| b.kind == BatchKind::Restart && b.sequence >= batch)
    }

    /// Reads a log that an installed snapshot has made void, only to find its end: the next batch goes there. The log
    /// stood still when the snapshot was installed: if there is any later batch, the mark that restarts the log was
    /// there, too.
    fn scan_void_log(&self, base: Base, outcome: &mut Outcome) -> Result<(), OpenError> {
        let sequence = |s: &Segment| s.first.as_ref().map(|b| b.sequence);
        let before = |s: &Segment| sequence(s).is_some_and(|n| n < base.log_batch);
        let start = self.segments.iter().rposition(before);
        if let Some(after_gap) = self.index_after_gap().filter(|after_gap| start.is_none_or(|start| *after_gap > start))
        {
            return Err(OpenError::Incomplete(self.describe_gap(after_gap)));
        }
        if let Some(start) = start {
            // A missing mark shows at the end of the batches before it.
            let read = self.read_log(start, Zxid::ZERO, &mut Ignore, outcome);
            // The void log is no part of the state: corruption of it does not tell which transactions are missing.
            outcome.broken = None;
            read?;
        }
        let next = outcome.end.as_ref().map(|(_, expected)| expected.sequence);
        let later = self.segments.iter().position(|s| sequence(s).is_some_and(|n| n >= base.log_batch));
        if next.is_some_and(|n| n > base.log_batch) || later.is_some() {
            let index = later.map_or(0, |i| i.saturating_sub(1));
            let what = "the marker that restarts the log from an installed snapshot is missing";
            let until = outcome.end.as_ref().map(|(_, expected)| expected.last);
            let found = Corruption::new(&self.segments[index].name, BLOCK as u64, what);
            return Err(found.between(Some(base.zxid), until).into());
        }
        outcome.restart_at = Some(base.zxid);
        outcome.summary.last = base.zxid;
        outcome.summary.committed = base.zxid;
        (outcome.summary.frames, outcome.summary.bytes, outcome.summary.disk_bytes) = (0, 0, 0);
        Ok(())
    }

    /// Reads the log from the segment of this index to its end. Returns whether the base was found to be a part of it,
    /// and the transactions that are not known to be committed.
    fn read_log(
        &self,
        start: usize,
        base: Zxid,
        state: &mut impl Rebuild,
        outcome: &mut Outcome,
    ) -> Result<(bool, Pending), OpenError> {
        let mut run = Run::new(self, start, base, state);
        let mut index = start;
        let started = |segments: &[Segment]| -> u64 {
            segments.iter().filter(|segment| segment.first.is_some()).map(|segment| segment.header.len).sum()
        };
        let total = started(&self.segments[start..]);
        let torn = loop {
            let done = started(&self.segments[start..index]);
            self.snapshot_config.recovery_progress.set(Stage::ReplayingLog, (done, total));
            match run.replay_segment(index) {
                Ok(SegmentEnd::Next(next)) => index = next,
                Ok(SegmentEnd::Log { torn }) => break torn,
                Err(e) => {
                    outcome.broken = Some((index, run.expected));
                    return Err(e);
                }
            }
        };
        if let Some(corruption) = run.ended_by.take() {
            outcome.summary.loss.get_or_insert_default().skipped.push(corruption.to_string());
        }
        outcome.kind = run.kind;
        outcome.end = Some((index, run.expected));
        let summary = &mut outcome.summary;
        (summary.frames, summary.bytes, summary.disk_bytes) = (run.frames, run.bytes, run.disk_bytes);
        summary.last = run.expected.last;
        summary.committed = run.committed;
        summary.torn = torn.then(|| (self.segments[index].name.clone(), run.expected.offset));
        Ok((run.joined, run.pending))
    }

    /// Checks that the log, which was read to its end, fits the snapshot.
    fn check_end(&self, base: Base, joined: bool, last: Zxid) -> Result<(), OpenError> {
        if !joined && last != base.zxid {
            return Err(OpenError::Incomplete(format!(
                "the snapshot's zxid {} is not in the transaction log",
                base.zxid
            )));
        }
        if let Some(newest) = self.snapshots.iter().filter(|s| !s.void).map(|s| s.zxid).max()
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

/// The state that the log is replayed onto.
#[derive(Clone, Copy, Default, Debug)]
struct Base {
    zxid: Zxid,
    /// It came from the leader as a whole.
    installed: bool,
    /// Number of the batch that the log continued with, at the earliest.
    log_batch: u64,
}
