//! The log, the epoch record and the snapshots of a running server, for the executor that owns them.
//!
//! ```no_run
//! # use ringkeeper_txnlog::{Log, LogEvent, config::*, recovery::*, disk::FsDisk};
//! # async fn server(
//! #     state: &mut impl Rebuild,
//! #     now: impl Fn() -> ringkeeper_protocol::ids::Instant,
//! # ) -> Result<(), Box<dyn std::error::Error>> {
//! let disk = FsDisk::open("/var/lib/ringkeeper")?;
//! let dirs = Dirs { log: disk.clone(), data: disk.clone() };
//! let mut recovery = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?;
//! let summary = recovery.replay(state)?;
//! let mut log = Log::repair_and_start(recovery, &disk, DriverKind::Thread, now()).await?;
//! let mut events = Vec::new();
//! loop {
//!     // ... log.append(frames) for new proposals, log.set_committed(zxid) for commits,
//!     // then once per iteration:
//!     log.poll(now(), &mut events);
//!     for event in events.drain(..) { /* to the replica */ }
//!     log.ready().await;
//! }
//! # }
//! ```

mod close;
mod epoch_record;
mod files;
mod jobs;
mod purging;
mod reads;
mod reserve;
mod retention;
mod segment_record;
mod snapshots;
#[cfg(test)]
mod tests;
mod truncation;

pub use jobs::{Pending, SnapshotFile};
pub use reserve::{Measurement, ReleaseError};
pub(crate) use retention::Retention;

use crate::background::{Background, Threads};
use crate::config::{DriverKind, LogConfig, SnapshotConfig};
use crate::disk::{Disk, FsDisk};
use crate::driver::{self, Completion, Completions, LogDevice, ThreadDevice, UringDevice};
use crate::epochs::Epochs;
use crate::error::{IoContext, LogFailed, OpenError, SnapshotError};
use crate::format::segment_name;
use crate::reader::{ReadOutcome, ReadTicket};
use crate::recovery::{Dirs, Recovery, RecoveryParts, Repaired};
use crate::sim::SimDevice;
use crate::snapshot::StateCheck;
use crate::writer::{Done, LogMetrics, LogWriter, Urgency, WriteError};
use epoch_record::Saving;
use files::FileCheck;
use reserve::Allocation;
use ringkeeper_protocol::frame::FrameBatch;
use ringkeeper_protocol::ids::{Instant, Zxid};
use segment_record::SegmentRecord;
use snapshots::Snapshot;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

/// Event that the log reports to the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogEvent {
    /// Everything through this transaction is durable, as the durability policy defines it. `generation` counts how
    /// often the log had been truncated or restarted by then; those truncations and restarts are durable, too.
    Durable { through: Zxid, generation: u32 },
    /// The disk is full and no new transactions can be taken (`false`), or there is space again (`true`).
    SpaceAvailable(bool),
    /// Another segment would take a part of the [reserve](crate::space) (`true`), or no longer would.
    SpaceLow(bool),
    /// This epoch record is now durable.
    EpochsSaved(Epochs),
    /// A snapshot is durable, verified, and replaces what it makes obsolete.
    SnapshotDone { zxid: Zxid },
    /// The snapshot is not used, although its file may exist. The previous one stays.
    SnapshotFailed { zxid: Zxid, reason: SnapshotError },
    /// A snapshot should be made at once: files that the next start may need are missing or corrupt, or disk space is
    /// low.
    SnapshotNeeded,
    /// The result of [`Log::read_after`].
    Read { ticket: ReadTicket, outcome: ReadOutcome },
    /// Durability can no longer be guaranteed: the process must exit.
    Failed(LogFailed),
}

/// The storage of a running server. It connects the [`LogWriter`] to a driver, and runs the background jobs.
pub struct Log {
    writer: LogWriter,
    device: Box<dyn LogDevice>,
    background: Box<dyn Background>,
    completions: Arc<Completions>,
    dirs: Dirs,
    log_config: LogConfig,
    snapshot_config: SnapshotConfig,
    /// The epoch record that is durable.
    epochs: Epochs,
    saving: Saving,
    segment_record: SegmentRecord,
    file_check: FileCheck,
    /// Usable snapshots, oldest first. Invariant: none is of a later transaction than the log's last written one.
    snapshots: Vec<Zxid>,
    /// The snapshot that is being written.
    snapshot: Option<Snapshot>,
    state_check: Option<StateCheck>,
    retention: Retention,
    reserve: reserve::Reserve,
    /// The newest snapshot, while the files that it makes obsolete are being removed.
    purging: Option<Zxid>,
    reads_in_flight: u32,
    /// Number of the newest read.
    last_ticket: u64,
    /// Number of truncations and restarts since the start.
    generation: u32,
    /// Last [`LogEvent::Durable`]. Invariant: while the generation is the same, the log stays durable through it.
    reported_durable: (Zxid, u32),
    /// Value of the last [`LogEvent::SpaceAvailable`].
    reported_has_space: bool,
    /// [`LogEvent::Failed`] was reported.
    failed: bool,
    /// The last poll has left work, or the writer has got some since.
    has_work: bool,
    /// [`Log::next_deadline`] after the last poll.
    deadline: Option<Instant>,
}

impl Log {
    /// Repairs the directories after a crash, which blocks on the disk, and starts the driver. Call on the executor
    /// that will use the log.
    pub async fn repair_and_start(
        mut recovery: Recovery,
        log_disk: &Arc<FsDisk>,
        kind: DriverKind,
        now: Instant,
    ) -> Result<Log, OpenError> {
        // The salt must be unpredictable, so that no client can guess a segment's generation.
        let salt = RandomState::new().hash_one(now.0) ^ u64::from(std::process::id()).rotate_left(32);
        let config = recovery.log_config().clone();
        let completions = Arc::new(Completions::default());
        let repaired = recovery.repair(salt)?;
        let last_segment = repaired.tail.chain.current.expect("a repaired log has a segment").header.sequence;
        let disk = Arc::clone(log_disk);
        let uses_uring = kind != DriverKind::Thread && (kind != DriverKind::Auto || driver::probe_uring(log_disk));
        let device: Box<dyn LogDevice> = if uses_uring {
            Box::new(UringDevice::open(disk, kind, &config, last_segment, Arc::clone(&completions))?)
        } else {
            let device = ThreadDevice::start(recovery.log_disk(), &config, Arc::clone(&completions));
            Box::new(device.context(|| "starting the log thread".into())?)
        };
        Ok(Log::new(recovery, repaired, device, Box::new(Threads), completions, salt, now))
    }

    /// Like [`Log::repair_and_start`], for a simulation, which steps the log's requests and jobs through the returned
    /// device. The log itself then uses neither threads nor clocks nor random numbers; `salt` must be one that it has
    /// not had before.
    #[doc(hidden)]
    pub fn simulated(mut recovery: Recovery, salt: u64, now: Instant) -> Result<(Log, SimDevice), OpenError> {
        let repaired = recovery.repair(salt)?;
        let completions = Arc::new(Completions::default());
        let device = SimDevice::new(recovery.log_disk(), recovery.log_config().bug, Arc::clone(&completions));
        let (driver, background) = (Box::new(device.clone()), Box::new(device.clone()));
        Ok((Log::new(recovery, repaired, driver, background, completions, salt, now), device))
    }

    fn new(
        recovery: Recovery,
        repaired: Repaired,
        device: Box<dyn LogDevice>,
        background: Box<dyn Background>,
        completions: Arc<Completions>,
        salt: u64,
        now: Instant,
    ) -> Log {
        let RecoveryParts { dirs, mut log_config, snapshot_config, epochs, recorded_segments } = recovery.into_parts();
        if log_config.paces_writes && !device.can_overlap_writes() {
            log_config.writes_in_flight = 1;
        }
        let mut writer = LogWriter::new(log_config.clone(), repaired.tail, salt, now);
        if let Some(at) = repaired.restart_at {
            writer.restart_at(at);
        }
        writer.release_through(repaired.log_through);
        let reported_durable = (writer.durable(), 0);
        let mut retention = repaired.retention;
        retention.started_at = now;
        let log = Log {
            writer,
            device,
            background,
            completions,
            dirs,
            log_config,
            snapshot_config,
            epochs,
            saving: Saving::default(),
            segment_record: SegmentRecord::new(recorded_segments),
            file_check: FileCheck::new(now),
            snapshots: repaired.snapshots,
            snapshot: None,
            retention,
            reserve: reserve::Reserve::new(repaired.loaded),
            state_check: None,
            purging: None,
            reads_in_flight: 0,
            last_ticket: 0,
            generation: 0,
            reported_durable,
            reported_has_space: true,
            failed: false,
            has_work: true,
            deadline: None,
        };
        log.invariants();
        log
    }

    /// Checks the invariants of the fields, if debug assertions are on.
    fn invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (snapshots, written): (&[Zxid], Zxid) = (&self.snapshots, self.writer.written());
        assert!(snapshots.is_sorted_by(|one, next| one < next), "snapshots {snapshots:?}: oldest first");
        let newest: Option<&Zxid> = snapshots.last();
        assert!(newest <= Some(&written), "a snapshot of {newest:?}, but the log is written only through {written}");
        let (reported, generation): (Zxid, u32) = self.reported_durable;
        let durable: Zxid = self.writer.durable();
        assert!(
            generation != self.generation || reported <= durable,
            "{reported} was durable, and now only {durable} is"
        );
        self.saving.invariants();
    }

    /// Takes frames to be written; they must follow the last ones. They go to the device in the next
    /// [`poll`](Self::poll) at the earliest. Panics unless their epoch is durably accepted.
    pub fn append(&mut self, batch: Arc<FrameBatch>) {
        let epoch = batch.last().epoch();
        assert!(epoch <= self.epochs.accepted, "{epoch:?} is accepted durably before anything of it is logged");
        self.reserve.on_caught_up();
        self.writer.append(batch);
        self.has_work = true;
    }

    /// Notes that everything through `zxid` is committed, see
    /// [`LogWriter::set_committed`](crate::writer::LogWriter::set_committed). Once a later batch has recorded that, the
    /// next start applies it without asking a leader. Call this before each [`poll`](Self::poll).
    pub fn set_committed(&mut self, zxid: Zxid) {
        if zxid > self.writer.known_committed() {
            let seal_due_at = self.writer.seal_due_at();
            self.writer.set_committed(zxid);
            self.has_work |= self.writer.seal_due_at() != seal_due_at;
        }
    }

    /// Returns the transaction after which the log begins; `None` if it has no segment.
    pub fn reaches_back_to(&self) -> Option<Zxid> {
        self.writer.segments.reaches_back_to()
    }

    /// Returns the data directory, for files that are not the log's.
    pub fn data_dir(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.dirs.data)
    }

    pub fn config(&self) -> &LogConfig {
        &self.log_config
    }

    pub fn snapshot_config(&self) -> &SnapshotConfig {
        &self.snapshot_config
    }

    /// Returns the bytes by which the log has grown on the disk since the last call, padding included.
    pub fn take_growth(&mut self) -> u64 {
        self.writer.take_growth()
    }

    /// Everything through this zxid is durable, as the durability policy defines it.
    pub fn durable(&self) -> Zxid {
        self.writer.durable()
    }

    /// Returns true if new transactions can be taken, see [`LogWriter::has_space`].
    pub fn has_space(&self) -> bool {
        self.writer.has_space()
    }

    /// Returns the number of times that the log was truncated or restarted since the start.
    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// Advances the log's clock, and returns false if a [`poll`](Self::poll) would do nothing else. That holds for most
    /// iterations under light traffic.
    pub fn needs_poll(&mut self, now: Instant) -> bool {
        self.writer.tick(now);
        let is_needed = self.has_work
            || self.completions.has_news()
            || self.deadline.is_some_and(|at| at <= now)
            || self.has_background_work();
        debug_assert!(is_needed || self.writer.poll_op().is_none(), "a request is due, but no poll");
        is_needed
    }

    /// Returns true during work whose steps do not all have a completion or a deadline.
    fn has_background_work(&self) -> bool {
        self.snapshot.is_some() || self.reserve.has_work() || self.writer.segments.awaits_permit()
    }

    /// Returns the time of [`next_deadline`](Self::next_deadline), without computing it again if nothing has changed.
    pub fn poll_at(&self) -> Option<Instant> {
        let compute = || self.next_deadline().map(|(at, _)| at);
        if self.has_work || self.has_background_work() {
            return compute();
        }
        debug_assert_eq!(self.deadline, compute(), "the deadline has changed without a poll");
        self.deadline
    }

    /// Processes the completions, and submits the requests that are due. Call it after the appends of the executor's
    /// iteration.
    pub fn poll(&mut self, now: Instant, events: &mut Vec<LogEvent>) {
        self.writer.tick(now);
        self.completions.clear_news();
        self.device.poll();
        while let Some(completion) = self.completions.pop() {
            self.on_completion(now, completion, events);
        }
        self.advance_epochs(now);
        self.advance_snapshot(events);
        self.submit();
        if self.poll_reserve(now, events) {
            self.submit();
        }
        self.record_newest_segment();
        self.check_files(now);
        if let urgency @ (Urgency::Soon | Urgency::Now) = self.writer.segment_urgency() {
            self.device.hurry(urgency);
        }
        self.report_changes(events);
        self.has_work = self.has_background_work();
        self.deadline = self.next_deadline().map(|(at, _)| at);
        self.invariants();
    }

    fn submit(&mut self) {
        while let Some(op) = self.writer.poll_op() {
            self.device.submit(op);
        }
    }

    fn on_completion(&mut self, now: Instant, completion: Completion, events: &mut Vec<LogEvent>) {
        match completion {
            Completion::Log(done) => {
                self.report_failed_segment(&done);
                if let Done::Write { result, .. } | Done::Prepared { result, .. } = &done {
                    let allocation =
                        if matches!(done, Done::Write { .. }) { Allocation::Batch } else { Allocation::Segment };
                    match result {
                        Ok(()) => self.reserve.on_allocated(allocation),
                        Err(WriteError::NoSpace) => self.reserve.on_no_space(allocation),
                        Err(WriteError::Failed(_)) => {}
                    }
                }
                let slow_before = self.writer.metrics().slow;
                self.writer.on_completion(done);
                if self.writer.metrics().slow > slow_before {
                    self.report_slow_write();
                }
            }
            Completion::Epochs(epochs, result) => self.on_epochs_saved(now, epochs, result, events),
            Completion::Snapshot(end) => self.on_snapshot_done(now, end, events),
            Completion::Ready => {}
            Completion::Recorded => self.on_segments_recorded(),
            Completion::Listing(found) => self.on_listing(found, events),
            Completion::Purged(result) => self.on_purged(result, events),
            Completion::Space(found) => self.on_measured(now, &found, events),
            Completion::Released(result) => self.on_released(result, events),
            Completion::Read { ticket, generation, outcome } => self.on_read_done(ticket, generation, outcome, events),
        }
    }

    fn report_failed_segment(&self, done: &Done) {
        if let Done::Prepared { segment, result: Err(WriteError::Failed(error)), .. } = done {
            let file = self.dirs.log.describe(&segment_name(*segment));
            tracing::error!(
                file,
                error,
                "cannot create the next transaction log file: retrying with another one while the current file has \
                 space"
            );
        }
    }

    /// Logs a slow write. Only a few writes are in flight at a time, so this cannot flood the server log.
    fn report_slow_write(&self) {
        let (ms, log) = (self.log_config.slow_write.as_millis() as u64, self.dirs.log.describe(""));
        let slow = self.writer.metrics().slow;
        tracing::warn!(
            log,
            slow,
            "a transaction log write took more than {ms} ms (fsync.warningthresholdms): check the load on the disk"
        );
    }

    pub fn metrics(&self) -> &LogMetrics {
        self.writer.metrics()
    }

    /// See [`LogWriter::sync_lag`].
    pub fn sync_lag(&self) -> Duration {
        self.writer.sync_lag()
    }

    /// Reports that the executor could not look for completed writes for this long since the last [`poll`](Self::poll).
    /// The time does not count as the disk's: io_uring does not report when an operation completed.
    pub fn discount_stall(&mut self, stall: Duration) {
        self.writer.discount_stall(stall);
    }

    pub fn reset_metrics(&mut self) {
        self.writer.reset_metrics();
    }

    fn fail(&mut self, failure: LogFailed, events: &mut Vec<LogEvent>) {
        if !std::mem::replace(&mut self.failed, true) {
            tracing::error!(error = %failure, "the transaction log has failed");
            events.push(LogEvent::Failed(failure));
        }
    }

    fn report_changes(&mut self, events: &mut Vec<LogEvent>) {
        // Until a truncation is on stable storage, a crash would bring back the removed transactions.
        let durable = (self.writer.durable(), self.generation);
        if durable != self.reported_durable && !self.writer.is_resetting() {
            self.reported_durable = durable;
            events.push(LogEvent::Durable { through: durable.0, generation: durable.1 });
        }
        let has_space = self.writer.has_space();
        if has_space != self.reported_has_space {
            self.reported_has_space = has_space;
            let log = self.dirs.log.describe("");
            if has_space {
                tracing::info!(log, "disk space is available again: transaction log writes resume");
            } else {
                let needed_bytes = self.log_config.segment_bytes;
                tracing::error!(
                    log,
                    needed_bytes,
                    "the disk is full: transaction log writes are paused until space is available"
                );
            }
            events.push(LogEvent::SpaceAvailable(has_space));
        }
        if let Some(failure) = self.writer.failure().cloned() {
            self.fail(failure, events);
        }
    }

    /// Returns the time at which [`poll`](Self::poll) is due even if nothing happens, and the reason.
    pub fn next_deadline(&self) -> Option<(Instant, &'static str)> {
        let retry = self.saving.retry_at.map(|at| (at, "epoch record retry"));
        let file_check =
            self.log_config.file_check_interval.map(|_| (self.file_check.check_at, "data directory check"));
        let space = self.reserve_deadline().map(|at| (at, "disk space check"));
        self.writer.next_deadline().into_iter().chain(retry).chain(file_check).chain(space).min()
    }

    /// Completes when [`poll`](Self::poll) has something to process.
    pub fn ready(&self) -> impl Future<Output = ()> + use<> {
        let completions = Arc::clone(&self.completions);
        std::future::poll_fn(move |cx| completions.poll_ready(cx))
    }

    #[cfg(test)]
    pub(crate) fn writer(&self) -> &LogWriter {
        &self.writer
    }
}
