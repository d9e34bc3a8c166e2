//! Rebuilds the state from disk: the newest usable snapshot, then the log. This only reads; [`Recovery::repair`] then
//! makes the directories ready to be written.
//!
//! A torn tail is cut. Everything else that fails a check is [`Corruption`]: nothing that was acknowledged is ever
//! dropped silently. A member of an ensemble can decide to give up the corrupt part, and get it again from its peers:
//! see [`Recovery::discard_after`] and [`start_over`].

mod corruption;
mod discard;
mod loss;
mod run;
pub(crate) mod scan;

pub use corruption::{CorruptRange, Repaired, start_over};
pub use discard::{discard_all, finish_discard};
pub use loss::{Loss, ShortLog};
pub use run::{LaterEvidence, RecoveryDecision, Slot, decide};
pub(crate) use scan::BatchFrames;

use crate::config::{LogConfig, SnapshotConfig};
use crate::disk::Disk;
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::{Attempt, Corruption, OpenError};
use crate::format::{BLOCK, BatchHeader, BatchKind, segment_name};
use crate::inventory::{self, EnteredSegment};
use crate::snapshot::{FileHead, Origin, SnapshotHead, SnapshotReader, snapshot_zxid};
use ringkeeper_base::progress::Stage;
use ringkeeper_protocol::frame::{Frame, FrameBatch};
use ringkeeper_protocol::ids::Zxid;
use run::{Pending, Run, SegmentEnd};
use scan::{Expected, Scanner, Segment, open_segments};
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

/// Receiver of the stored state, which it rebuilds. Errors are sentences: for a snapshot, they mean that it is corrupt;
/// for a transaction, that the server cannot start. A receiver that needs no state ignores the bytes of snapshots.
pub trait Rebuild {
    /// A snapshot begins: forget everything given before.
    fn begin(&mut self, _head: &SnapshotHead) {}
    /// The next bytes of the snapshot, in pieces of any size.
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
    /// As [`Rebuild::frame`], for the first of `frames`. The others are intact, and may follow: their data can be prefetched.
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
    /// Losses beside this state. The log goes on only after the caller has accepted them: see
    /// [`Recovery::go_on_without`].
    pub loss: Option<Loss>,
}

/// Reason for opening the directories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Purpose {
    Start,
    /// Start of a server that has no peers.
    StartAlone,
    /// To save the good part of corrupt directories.
    Save,
}

/// Stored files of a server, opened and checked.
pub struct Recovery {
    purpose: Purpose,
    /// Corruption that the reader of what can be saved has passed over.
    passed_over: Vec<String>,
    dirs: Dirs,
    log_config: LogConfig,
    snapshot_config: SnapshotConfig,
    epochs: Option<Epochs>,
    /// Corruption of the epoch record, in place of which `epochs` are those of its copy.
    record_corruption: Option<Corruption>,
    /// Segments that the data directory knows of, oldest first.
    entered: Vec<EnteredSegment>,
    segments: Vec<Segment>,
    snapshots: Vec<Candidate>,
    outcome: Option<Outcome>,
    /// Transactions that are not known to be committed.
    tail: Vec<Arc<FrameBatch>>,
    corrupt_range: Option<CorruptRange>,
}

/// End of the log, and the corruption found on the way to it.
#[derive(Clone, Default, Debug)]
struct Outcome {
    summary: Summary,
    /// Index of the segment that the log ends in, the place of the next batch, and what it must be; `None` for a log
    /// that has not begun.
    end: Option<(usize, Expected)>,
    kind: BatchKind,
    /// An installed snapshot waits for the log to be restarted at it.
    restart_at: Option<Zxid>,
    /// Files of snapshots that were found corrupt.
    damaged: Vec<String>,
    /// Files of snapshots that could not be read.
    unreadable: Vec<String>,
    /// Place at which reading the valid part of the log has failed: index of the segment, and the place in it.
    broken: Option<(usize, Expected)>,
}

impl Recovery {
    /// Reads names, headers and the epoch record, or its copy.
    pub fn open(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::Start, dirs, log, snapshot)
    }

    /// Like [`open`](Self::open). If neither the epoch record nor its copy can be read, a standalone server
    /// needs none: its promises were to itself.
    pub fn open_alone(dirs: Dirs, log: LogConfig, snapshot: SnapshotConfig) -> Result<Recovery, OpenError> {
        Recovery::open_for(Purpose::StartAlone, dirs, log, snapshot)
    }

    /// Opens corrupt directories to take out what can be saved: the newest good snapshot, and the log behind it up to
    /// the first corruption. [The loss](Summary::loss) names the corruption that was passed over. The directories can then be
    /// read, and nothing else.
    pub fn open_to_save(dirs: Dirs) -> Result<Recovery, OpenError> {
        let mut recovery = Recovery::open_for(Purpose::Save, dirs, LogConfig::default(), SnapshotConfig::default())?;
        // Segments behind a gap are of use only with a snapshot that covers it.
        while let Some(behind) = recovery.behind_gap() {
            let first = recovery.segments[behind..].iter().find_map(|segment| segment.first.as_ref());
            let is_covered = |first: &BatchHeader| {
                recovery.snapshots.iter().any(|c| !c.void && c.head.is_ok() && c.zxid >= first.prev)
            };
            if first.is_some_and(is_covered) {
                break;
            }
            let missing = recovery.missing_before(behind);
            recovery.passed_over.push(missing);
            recovery.segments.truncate(behind);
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
        let mut passed_over = Vec::new();
        let segments = open_segments(&dirs.log, (purpose == Purpose::Save).then_some(&mut passed_over))?;
        let snapshots = list(&*dirs.data)?;
        let mut recovery = Recovery {
            purpose,
            passed_over,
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
        recovery.do_without_record()?;
        if purpose != Purpose::Save {
            recovery.check_completeness()?;
        }
        Ok(recovery)
    }

    /// The epochs that this server has promised; zeros if it never promised any.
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

    /// Without the epoch record and its copy, the history that is there tells a standalone server enough.
    fn do_without_record(&mut self) -> Result<(), OpenError> {
        let has_history = self.segments.iter().any(|segment| segment.first.is_some()) || !self.snapshots.is_empty();
        if self.epochs.is_some() || !has_history && self.record_corruption.is_none() {
            return Ok(());
        }
        let missing = || Corruption::new(EPOCHS, 0, "the epoch record is missing");
        match self.purpose {
            Purpose::StartAlone | Purpose::Save if has_history => {
                self.record_corruption.get_or_insert_with(missing);
                self.epochs = Some(Epochs::default());
                Ok(())
            }
            _ => self.record_corruption.clone().map_or(Ok(()), |corruption| Err(corruption.into())),
        }
    }

    /// A log without any batch is one that has not begun, or one that was lost.
    fn check_completeness(&self) -> Result<(), OpenError> {
        let begun = self.segments.iter().any(|s| s.first.is_some());
        if begun {
            return match self.epochs {
                Some(_) => Ok(()),
                None => {
                    Err(OpenError::Incomplete("there is a transaction log, but the epoch record is missing".into()))
                }
            };
        }
        // The record is made before the log is begun, with zeros; a server that starts over has promises, no history.
        let promised = self.epochs.filter(|e| e.current.0 > 0);
        let Some(first) = self.segments.first().filter(|_| promised.is_some() || !self.snapshots.is_empty()) else {
            return self.check_that_nothing_was(promised);
        };
        let what = "this segment does not begin with a batch, although the epoch record or a snapshot shows that the \
                    log was started";
        let any = Expected { offset: BLOCK as u64, sequence: 0, last: Zxid::ZERO };
        let (_, until) = Scanner::new(first, self.log_config.bug).search(any, BLOCK as u64);
        Err(Corruption::new(&first.name, BLOCK as u64, what).between(None, until).into())
    }

    /// Without any segment there must be nothing else.
    fn check_that_nothing_was(&self, promised: Option<Epochs>) -> Result<(), OpenError> {
        if let Some(snapshot) = self.snapshots.last() {
            return Err(OpenError::Incomplete(format!(
                "there is a snapshot at {} but no transaction log in {}",
                snapshot.zxid,
                self.dirs.log.describe("")
            )));
        }
        if let Some(epochs) = promised {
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
        if self.record_corruption.is_some() || !self.passed_over.is_empty() {
            let (epochs, passed_over) = (self.record_corruption.clone(), self.passed_over.clone());
            outcome.summary.loss = Some(Loss { log: None, epochs, passed_over });
        }
        let base = self.load_snapshot(state, &mut outcome)?;
        outcome.summary.committed = base.zxid;
        let replayed = self.replay_log(base, state, &mut outcome);
        if let (Err(OpenError::Corrupt(corruption)), Some(at)) = (&replayed, outcome.broken) {
            self.corrupt_range = Some(self.assess(corruption.clone(), at));
        }
        self.tail = replayed?.into_batches();
        self.check_epochs(outcome.summary.last)?;
        let summary = outcome.summary.clone();
        self.outcome = Some(outcome);
        Ok(summary)
    }

    /// The transactions behind the state, if [`replay`](Self::replay) has succeeded: in the log, but not known to be
    /// committed. They are chained, the first one directly after the last one that the state was given. A server whose
    /// own disk is the quorum may apply them; any other must hear from a leader whether they are to be kept.
    pub fn take_tail(&mut self) -> Vec<Arc<FrameBatch>> {
        std::mem::take(&mut self.tail)
    }

    fn check_epochs(&self, last: Zxid) -> Result<(), OpenError> {
        let accepted = self.epochs().accepted;
        if last.epoch() <= accepted || self.record_corruption.is_some() || self.purpose == Purpose::Save {
            return Ok(());
        }
        Err(OpenError::Incomplete(format!(
            "the history reaches {last}, in epoch {}, but the epoch record is only at epoch {}",
            last.epoch().0,
            accepted.0
        )))
    }

    /// Returns the last transaction that counts in the segment `index` and those before it: a cut or restart behind
    /// them ends their history.
    fn limit(&self, index: usize) -> Zxid {
        let marks = self.segments[index + 1..].iter().filter_map(|s| s.first.as_ref());
        let cuts = marks.filter(|b| matches!(b.kind, BatchKind::Cut | BatchKind::Restart)).map(|b| b.prev);
        cuts.min().unwrap_or(Zxid(u64::MAX))
    }

    /// Index of the first segment behind the last gap between their numbers, if there is one.
    fn behind_gap(&self) -> Option<usize> {
        let gap = self.segments.windows(2).rposition(|pair| pair[0].sequence() + 1 != pair[1].sequence());
        gap.map(|before| before + 1)
    }

    /// Names the gap before the segment of this index.
    fn missing_before(&self, behind: usize) -> String {
        let (before, behind) = (&self.segments[behind - 1], &self.segments[behind]);
        let (first, last) = (segment_name(before.sequence() + 1), segment_name(behind.sequence() - 1));
        format!("transaction log files are missing, {first} to {last}")
    }

    /// Index of the segment to start reading in for a state at `base`: the last one that begins at or before it, if
    /// none is missing behind it.
    fn start_for(&self, base: Zxid) -> Option<usize> {
        let whole = self.restart_index().max(self.behind_gap().unwrap_or(0));
        let usable = |(i, s): &(usize, &Segment)| *i >= whole && s.first.as_ref().is_some_and(|b| b.prev <= base);
        self.segments.iter().enumerate().filter(usable).map(|(i, _)| i).next_back()
    }

    /// Index of the segment that the valid log starts with.
    fn restart_index(&self) -> usize {
        let restarts = |s: &Segment| s.first.as_ref().is_some_and(|b| b.kind == BatchKind::Restart);
        self.segments.iter().rposition(restarts).unwrap_or(0)
    }

    /// Replays the transactions behind the base; returns those that are not known to be committed.
    fn replay_log(&self, base: Base, state: &mut impl Rebuild, outcome: &mut Outcome) -> Result<Pending, OpenError> {
        outcome.summary.last = base.zxid;
        if base.installed && !self.restarted_after(base.log_batch) {
            self.void_log(base, outcome)?;
            return Ok(Pending::default());
        }
        let Some(start) = self.start_for(base.zxid) else {
            let unbegun = self.segments.iter().all(|s| s.first.is_none());
            assert!(unbegun || self.purpose == Purpose::Save, "a base was chosen that the log does not reach");
            return Ok(Pending::default());
        };
        let (joined, pending) = self.read_log(start, base.zxid, state, outcome)?;
        if let Some(log) = self.short_log(base, outcome) {
            outcome.summary.loss.get_or_insert_default().log = Some(log);
        }
        if outcome.summary.last < base.zxid {
            (outcome.summary.last, outcome.summary.committed) = (base.zxid, base.zxid);
        }
        self.check_end(base, joined, outcome.summary.last)?;
        Ok(pending)
    }

    /// Returns true if the log was given up for a snapshot with that batch or a later one.
    fn restarted_after(&self, batch: u64) -> bool {
        let mut first = self.segments.iter().filter_map(|s| s.first.as_ref());
        first.any(|b| b.kind == BatchKind::Restart && b.sequence >= batch)
    }

    /// Reads a log that an installed snapshot has made void, only to find its end: the next batch goes there. The log
    /// stood still when the snapshot was installed: if there is any later batch, the mark that restarts the log was
    /// there, too.
    fn void_log(&self, base: Base, outcome: &mut Outcome) -> Result<(), OpenError> {
        let sequence = |s: &Segment| s.first.as_ref().map(|b| b.sequence);
        let before = |s: &Segment| sequence(s).is_some_and(|n| n < base.log_batch);
        let start = self.segments.iter().rposition(before);
        if let Some(behind) = self.behind_gap().filter(|behind| start.is_none_or(|start| *behind > start)) {
            return Err(OpenError::Incomplete(self.missing_before(behind)));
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
        (outcome.summary.last, outcome.summary.committed) = (base.zxid, base.zxid);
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
        let begun = |segments: &[Segment]| -> u64 {
            segments.iter().filter(|segment| segment.first.is_some()).map(|segment| segment.header.len).sum()
        };
        let total = begun(&self.segments[start..]);
        let torn = loop {
            let done = begun(&self.segments[start..index]);
            self.snapshot_config.recovery_progress.set(Stage::ReplayingLog, (done, total));
            match run.segment(index) {
                Ok(SegmentEnd::Next(next)) => index = next,
                Ok(SegmentEnd::Log { torn }) => break torn,
                Err(e) => {
                    outcome.broken = Some((index, run.expected));
                    return Err(e);
                }
            }
        };
        if let Some(corruption) = run.ended_by.take() {
            outcome.summary.loss.get_or_insert_default().passed_over.push(corruption.to_string());
        }
        outcome.kind = run.kind;
        outcome.end = Some((index, run.expected));
        let summary = &mut outcome.summary;
        (summary.frames, summary.bytes, summary.disk_bytes) = (run.frames, run.bytes, run.disk_bytes);
        (summary.last, summary.committed) = (run.expected.last, run.committed);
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
            && self.purpose != Purpose::Save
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

// Choosing the snapshot to start from.

/// A snapshot file under its final name.
pub(crate) struct Candidate {
    pub(crate) name: String,
    pub(crate) zxid: Zxid,
    /// Its header, or the flaw of that.
    pub(crate) head: Result<FileHead, OpenError>,
    /// The log was cut back or restarted below it after it was made: it is of a history that is no more.
    pub(crate) void: bool,
}

/// The snapshots of a directory, oldest first.
pub(crate) fn list(disk: &dyn Disk) -> Result<Vec<Candidate>, OpenError> {
    let entries = disk.list().attempt(|| format!("listing {}", disk.describe("")))?;
    let candidate = |name: String| {
        let zxid = snapshot_zxid(&name)?;
        let head = SnapshotReader::open(disk, &name).map(|reader| *reader.file_head());
        Some(Candidate { name, zxid, head, void: false })
    };
    Ok(entries.into_iter().filter_map(|e| candidate(e.name)).collect())
}

impl Recovery {
    /// Marks the snapshots that the log has made void.
    fn void_snapshots(&mut self) {
        for segment in &self.segments {
            let Some(first) = segment.first.as_ref() else { continue };
            for candidate in &mut self.snapshots {
                let Ok(head) = &candidate.head else { continue };
                if head.log_batch > first.sequence {
                    continue;
                }
                let survives = match first.kind {
                    BatchKind::Frames | BatchKind::Seal => true,
                    BatchKind::Cut => candidate.zxid <= first.prev,
                    BatchKind::Restart => candidate.zxid == first.prev && head.origin == Origin::Installed,
                };
                candidate.void |= !survives;
            }
        }
        self.void_before_installed();
    }

    /// An installed snapshot makes those from before it void at once: the log's mark follows.
    fn void_before_installed(&mut self) {
        let head = |c: &Candidate| c.head.as_ref().ok().copied();
        let installed = self.snapshots.iter().filter(|c| !c.void).filter_map(head);
        let newest = installed.filter(|h| h.origin == Origin::Installed).map(|h| h.log_batch).max();
        let Some(newest) = newest else { return };
        for candidate in &mut self.snapshots {
            let Some(head) = head(candidate) else { continue };
            candidate.void |= head.log_batch < newest || head.log_batch == newest && head.origin == Origin::Local;
        }
    }

    /// Loads the newest snapshot that is intact and that the log reaches back to.
    fn load_snapshot(&self, state: &mut impl Rebuild, outcome: &mut Outcome) -> Result<Base, OpenError> {
        for candidate in self.snapshots.iter().rev().filter(|c| !c.void) {
            match self.try_load(candidate, state) {
                Ok(base) => {
                    outcome.summary.snapshot = Some(base.zxid);
                    return Ok(base);
                }
                Err(UnusableSnapshot::Damaged(e)) => {
                    tracing::warn!(snapshot = %candidate.name, error = %e, "snapshot cannot be used, trying an older one");
                    outcome.summary.damaged_snapshots.push(format!("{}: {e}", candidate.name));
                    outcome.damaged.push(candidate.name.clone());
                }
                Err(UnusableSnapshot::Unreadable(e)) => {
                    tracing::warn!(snapshot = %candidate.name, error = %e, "snapshot cannot be read, trying an older one");
                    outcome.summary.damaged_snapshots.push(format!("{}: {e}", candidate.name));
                    outcome.unreadable.push(candidate.name.clone());
                }
                Err(UnusableSnapshot::OutOfReach) => outcome
                    .summary
                    .damaged_snapshots
                    .push(format!("{}: the log does not reach back to it", candidate.name)),
                Err(UnusableSnapshot::Fatal(e)) => return Err(e),
            }
        }
        let begun = self.segments.iter().any(|s| s.first.is_some());
        if !begun || self.start_for(Zxid::ZERO).is_some() {
            state.empty();
            return Ok(Base::default());
        }
        let reasons = match &outcome.summary.damaged_snapshots[..] {
            [] => "there is no snapshot".to_string(),
            reasons => reasons.join("; "),
        };
        let missing = match self.behind_gap() {
            Some(behind) => self.missing_before(behind),
            None => "the log does not reach back to the beginning".to_owned(),
        };
        Err(OpenError::Incomplete(format!("{missing}, and {reasons}")))
    }

    fn try_load(&self, candidate: &Candidate, state: &mut impl Rebuild) -> Result<Base, UnusableSnapshot> {
        let head = match &candidate.head {
            Ok(head) => head,
            Err(OpenError::Version { file, version, known }) => {
                let (file, version, known) = (file.clone(), *version, *known);
                return Err(UnusableSnapshot::Fatal(OpenError::Version { file, version, known }));
            }
            Err(e) => return Err(UnusableSnapshot::from(e)),
        };
        let installed = head.origin == Origin::Installed;
        let base = Base { zxid: candidate.zxid, installed, log_batch: head.log_batch };
        let begins_log = installed && !self.restarted_after(head.log_batch);
        if !begins_log && self.start_for(base.zxid).is_none() && self.purpose != Purpose::Save {
            return Err(UnusableSnapshot::OutOfReach);
        }
        let reader = SnapshotReader::open(&*self.dirs.data, &candidate.name).map_err(|e| match e {
            OpenError::Io { .. } => UnusableSnapshot::Fatal(e),
            _ => UnusableSnapshot::from(&e),
        })?;
        state.begin(reader.head());
        let read = reader.read_in_parallel(&self.snapshot_config, |piece, position| {
            self.snapshot_config.recovery_progress.set(Stage::LoadingSnapshot, position);
            state.chunk(piece)
        });
        let crc = read.map_err(|e| UnusableSnapshot::from(&e))?;
        state.end(crc).map_err(UnusableSnapshot::Damaged)?;
        Ok(base)
    }
}

/// Reason for which a snapshot is not the one to start from.
enum UnusableSnapshot {
    Damaged(String),
    /// It stays where it is: the next start may find it well.
    Unreadable(String),
    OutOfReach,
    Fatal(OpenError),
}

impl From<&OpenError> for UnusableSnapshot {
    fn from(error: &OpenError) -> UnusableSnapshot {
        let text = error.to_string();
        if error.is_read_error() { UnusableSnapshot::Unreadable(text) } else { UnusableSnapshot::Damaged(text) }
    }
}
