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
//! let mut log = Log::go_live(recovery, &disk, DriverKind::Thread, now()).await?;
//! let mut events = Vec::new();
//! loop {
//!     // ... log.append(frames) as the replica asks for it, log.committed(zxid) as it hears of it,
//!     // then once per iteration:
//!     log.poll(now(), &mut events);
//!     for event in events.drain(..) { /* to the replica */ }
//!     log.ready().await;
//! }
//! # }
//! ```

mod files;
mod history;
mod jobs;
mod reserve;
mod retention;
#[cfg(test)]
mod tests;

pub use jobs::{Pending, SnapshotFile};
pub use reserve::{Measurement, ReleaseError};

use crate::background::{Background, Job, Threads};
use crate::config::{DriverKind, LogConfig, SnapshotConfig};
use crate::disk::FsDisk;
use crate::driver::{self, Completion, Completions, LogDevice, ThreadDevice, UringDevice};
use crate::epochs::{self, Epochs, SaveError};
use crate::error::{Attempt, LogFailed, OpenError};
use crate::format::segment_name;
use crate::reader::{LogReader, ReadOutcome, ReadTicket, Reading};
use crate::recovery::{Dirs, Recovery, Repaired};
use crate::sim::SimDevice;
use crate::snapshot::StateCheck;
use crate::writer::{Done, LogMeasures, LogWriter, WriteError};
use files::Files;
use history::Snapshot;
use ringkeeper_protocol::frame::FrameBatch;
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

/// Event that the log reports to the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogEvent {
    /// Everything through this transaction is durable, as the durability policy defines it. `generation` counts how
    /// often the log had been cut back or restarted when the promise was made: all of that is durable, too.
    Durable { through: Zxid, generation: u32 },
    /// The disk is full and no new transactions can be taken (`false`), or there is space again (`true`).
    Room(bool),
    /// Another segment would take a part of the [reserve](crate::space) (`true`), or no longer would.
    SpaceLow(bool),
    /// The epoch record holds these.
    EpochsSaved(Epochs),
    /// A snapshot is durable, verified, and replaces what it makes superfluous.
    SnapshotDone { zxid: Zxid },
    /// There is no such snapshot. The one before stays, nothing was removed.
    SnapshotFailed { zxid: Zxid, reason: String },
    /// A snapshot should be made at once: files were removed that the next start would need, or disk space is low.
    SnapshotNeeded,
    /// The answer to [`Log::read_after`].
    Read { ticket: ReadTicket, outcome: ReadOutcome },
    /// Nothing can be promised any more: the process must end.
    Failed(LogFailed),
}

/// Time without progress of the disk after which closing the log gives up.
const CLOSE_PATIENCE: Duration = Duration::from_secs(4);

pub struct Log {
    writer: LogWriter,
    device: Box<dyn LogDevice>,
    background: Box<dyn Background>,
    completions: Arc<Completions>,
    dirs: Dirs,
    log_config: LogConfig,
    snapshot_config: SnapshotConfig,
    epochs: Epochs,
    saving: Saving,
    files: Files,
    /// Snapshots that exist, oldest first. Invariant: none is of a later transaction than the log's last written one.
    snapshots: Vec<Zxid>,
    snapshot: Option<Snapshot>,
    state_check: Option<StateCheck>,
    retention: retention::Retention,
    reserve: reserve::Reserve,
    /// The newest snapshot, while the files that it makes superfluous are being removed.
    purging: Option<Zxid>,
    /// Reads in flight, and the number of the newest.
    reads: u32,
    next_ticket: u64,
    generation: u32,
    /// Last [`LogEvent::Durable`]. Invariant: while the generation is the same, the log stays durable through it.
    told_durable: (Zxid, u32),
    told_room: bool,
    failed: bool,
}

impl Log {
    /// Repairs what a crash left behind and starts the driver. Call on the executor that will use the log.
    pub async fn go_live(
        mut recovery: Recovery,
        log_disk: &Arc<FsDisk>,
        kind: DriverKind,
        now: Instant,
    ) -> Result<Log, OpenError> {
        // Two independent random numbers, each secret enough that no client can guess a generation.
        let salt = RandomState::new().hash_one(now.0) ^ u64::from(std::process::id()).rotate_left(32);
        let config = recovery.log_config().clone();
        let completions = Arc::new(Completions::default());
        let repaired = recovery.repair(salt)?;
        let current = repaired.tail.chain.current.map_or(0, |segment| segment.header.sequence);
        let disk = Arc::clone(log_disk);
        let uring = kind != DriverKind::Thread && (kind != DriverKind::Auto || driver::can_use_uring(log_disk));
        let device: Box<dyn LogDevice> = if uring {
            Box::new(UringDevice::open(disk, kind, &config, current, Arc::clone(&completions))?)
        } else {
            let device = ThreadDevice::start(recovery.log_disk(), &config, Arc::clone(&completions));
            Box::new(device.attempt(|| "starting the log thread".into())?)
        };
        Ok(Log::new(recovery, repaired, device, Box::new(Threads), completions, salt, now))
    }

    /// Like [`Log::go_live`], in a simulation, which has all that the log asks for carried out by the device. The log itself
    /// then uses neither threads nor clocks nor random numbers; `salt` must be one that it has not had before.
    #[doc(hidden)]
    pub fn simulated(mut recovery: Recovery, salt: u64, now: Instant) -> Result<(Log, SimDevice), OpenError> {
        let repaired = recovery.repair(salt)?;
        let completions = Arc::new(Completions::default());
        let device = SimDevice::new(recovery.log_disk(), recovery.log_config().bug, Arc::clone(&completions));
        let (own, background) = (Box::new(device.clone()), Box::new(device.clone()));
        Ok((Log::new(recovery, repaired, own, background, completions, salt, now), device))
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
        let (dirs, log_config, snapshot_config, epochs, entered) = recovery.into_parts();
        let mut writer = LogWriter::new(log_config.clone(), repaired.tail, salt, now);
        if let Some(at) = repaired.restart_at {
            writer.restart_at(at);
        }
        writer.release_through(repaired.log_through);
        let told_durable = (writer.durable(), 0);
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
            files: Files::new(entered, now),
            snapshots: repaired.snapshots,
            snapshot: None,
            retention: retention::Retention::new(now),
            reserve: reserve::Reserve::new(repaired.loaded),
            state_check: None,
            purging: None,
            reads: 0,
            next_ticket: 0,
            generation: 0,
            told_durable,
            told_room: true,
            failed: false,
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
        let (told, generation): (Zxid, u32) = self.told_durable;
        let durable: Zxid = self.writer.durable();
        assert!(generation != self.generation || told <= durable, "{told} was durable, and now only {durable} is");
        self.saving.invariants();
    }

    /// Takes frames to be written; they must follow the last ones. They go to the device in the next
    /// [`poll`](Self::poll).
    pub fn append(&mut self, batch: Arc<FrameBatch>) {
        let epoch = batch.last().epoch();
        assert!(epoch <= self.epochs.accepted, "{epoch:?} is accepted durably before anything of it is logged");
        self.reserve.caught_up();
        self.writer.append(batch);
    }

    /// Returns the bytes by which the log has grown on the disk since the last call, padding included.
    pub fn take_growth(&mut self) -> u64 {
        self.writer.take_growth()
    }

    /// Everything through this zxid is durable, as the durability policy defines it.
    pub fn durable(&self) -> Zxid {
        self.writer.durable()
    }

    /// Returns true if new transactions can be taken, see [`LogWriter::has_room`].
    pub fn has_room(&self) -> bool {
        self.writer.has_room()
    }

    /// Returns the number of times that the log was cut back or restarted since the start.
    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// Takes the answers that have come, and submits the requests that are due. Call it after the appends of the
    /// executor's iteration.
    pub fn poll(&mut self, now: Instant, events: &mut Vec<LogEvent>) {
        self.writer.tick(now);
        self.device.poll();
        while let Some(completion) = self.completions.pop() {
            self.completed(now, completion, events);
        }
        self.retry_epochs(now);
        self.advance_snapshot(events);
        self.submit();
        if self.keep_reserve(now, events) {
            self.submit();
        }
        self.watch_files(now);
        if self.writer.needs_segment_soon() {
            self.device.hurry();
        }
        self.tell(events);
        self.invariants();
    }

    fn submit(&mut self) {
        while let Some(op) = self.writer.poll_op() {
            self.device.submit(op);
        }
    }

    fn completed(&mut self, now: Instant, completion: Completion, events: &mut Vec<LogEvent>) {
        match completion {
            Completion::Log(done) => {
                self.report_unusable(&done);
                let slow = self.writer.measures().slow;
                self.writer.done(done);
                if self.writer.measures().slow > slow {
                    self.report_slow();
                }
            }
            Completion::Epochs(epochs, result) => self.epochs_ended(now, epochs, result, events),
            Completion::Snapshot(end) => self.snapshot_ended(now, end, events),
            Completion::Ready => {}
            Completion::Recorded => self.recorded(),
            Completion::Found(found) => self.files_found(found, events),
            Completion::Purged(result) => self.purged(result, events),
            Completion::Space(found) => self.measured(now, &found, events),
            Completion::Released(result) => self.released(result, events),
            Completion::Read { ticket, generation, outcome } => self.read_ended(ticket, generation, outcome, events),
        }
    }

    fn report_unusable(&self, done: &Done) {
        if let Done::Prepared { segment, result: Err(WriteError::Failed(error)) } = done {
            let file = self.dirs.log.describe(&segment_name(*segment));
            tracing::error!(
                file,
                error,
                "cannot create the next transaction log file: retrying with another one while the current file has \
                 space"
            );
        }
    }

    /// There is one write or a few under way, so such messages cannot come in floods.
    fn report_slow(&self) {
        let (ms, log) = (self.log_config.slow_write.as_millis() as u64, self.dirs.log.describe(""));
        let slow = self.writer.measures().slow;
        tracing::warn!(
            log,
            slow,
            "a transaction log write took more than {ms} ms (fsync.warningthresholdms): check the load on the disk"
        );
    }

    pub fn measures(&self) -> &LogMeasures {
        self.writer.measures()
    }

    /// Reports that the executor could not look for completed writes for this long since the last [`poll`](Self::poll).
    /// The time does not count as the disk's: io_uring does not report when an operation completed.
    pub fn discount_stall(&mut self, stall: Duration) {
        self.writer.discount_stall(stall);
    }

    pub fn reset_measures(&mut self) {
        self.writer.reset_measures();
    }

    fn fail(&mut self, failure: LogFailed, events: &mut Vec<LogEvent>) {
        if !std::mem::replace(&mut self.failed, true) {
            tracing::error!(error = %failure, "the transaction log has failed");
            events.push(LogEvent::Failed(failure));
        }
    }

    fn tell(&mut self, events: &mut Vec<LogEvent>) {
        // Until a cut is on stable storage, a crash brings back what it cut off.
        let durable = (self.writer.durable(), self.generation);
        if durable != self.told_durable && !self.writer.is_resetting() {
            self.told_durable = durable;
            events.push(LogEvent::Durable { through: durable.0, generation: durable.1 });
        }
        let room = self.writer.has_room();
        if room != self.told_room {
            self.told_room = room;
            let log = self.dirs.log.describe("");
            if room {
                tracing::info!(log, "disk space is available again: transaction log writes resume");
            } else {
                let needed_bytes = self.log_config.segment_bytes;
                tracing::error!(
                    log,
                    needed_bytes,
                    "the disk is full: transaction log writes are paused until space is available"
                );
            }
            events.push(LogEvent::Room(room));
        }
        if let Some(failure) = self.writer.failure().cloned() {
            self.fail(failure, events);
        }
    }

    /// Returns the time at which [`poll`](Self::poll) is due even if nothing happens, and the reason.
    pub fn next_deadline(&self) -> Option<(Instant, &'static str)> {
        let retry = self.saving.retry_at.map(|at| (at, "epoch record retry"));
        let look = self.log_config.look_every.map(|_| (self.files.look_at, "data directory check"));
        let space = self.reserve_deadline().map(|at| (at, "disk space check"));
        self.writer.next_deadline().into_iter().chain(retry).chain(look).chain(space).min()
    }

    /// Completes when [`poll`](Self::poll) has something to process.
    pub fn ready(&self) -> impl Future<Output = ()> + use<> {
        let completions = Arc::clone(&self.completions);
        std::future::poll_fn(move |cx| completions.poll_ready(cx))
    }

    /// From now on everything is written, synced and sealed without delay; a snapshot that is being made is given up.
    pub fn finish(&mut self) {
        self.abort_snapshot();
        // On a slow disk one check of the directories could follow another, and the log would never be finished.
        self.log_config.look_every = None;
        self.saving.give_up_retrying();
        self.writer.finish();
    }

    /// Returns true if, after [`finish`](Self::finish), everything is done that can be and no request is in flight.
    /// Transactions for which a full disk has no room were never acknowledged.
    pub fn is_finished(&self) -> bool {
        let written = self.writer.is_finished() || self.writer.waits_for_space();
        let saved = self.saving.is_idle() || self.saving.retry_at.is_some();
        written
            && saved
            && !self.snapshot_under_way()
            && self.reads == 0
            && self.files.is_idle()
            && self.reserve.is_idle()
    }

    /// Writes, syncs and seals everything, then stops the driver. Events that come up are dropped.
    ///
    /// # Errors
    /// If the log fails meanwhile, or the disk does nothing at all for a while: nothing that was promised waits for it.
    pub async fn close(mut self, mut now: impl FnMut() -> Instant) -> Result<(), LogFailed> {
        self.finish();
        remind(&self.completions);
        let mut events = Vec::new();
        let mut progress = (self.writer.durable_before(), now());
        loop {
            let time = now();
            self.poll(time, &mut events);
            for event in events.drain(..) {
                if let LogEvent::Failed(failure) = event {
                    return Err(failure);
                }
            }
            if self.is_finished() {
                if !self.writer.is_idle() {
                    tracing::warn!(
                        "closed the transaction log without the writes that did not fit on the full disk; this server \
                         had not acknowledged them"
                    );
                }
                return Ok(());
            }
            if self.writer.durable_before() != progress.0 {
                progress = (self.writer.durable_before(), time);
            }
            if time.since(progress.1) >= CLOSE_PATIENCE {
                let (what, error) = ("closing the transaction log".into(), "the disk has stopped responding".into());
                let failure = LogFailed { what, error, durable: self.writer.durable() };
                // The device's threads wait for the disk, and dropping the device would wait for them.
                std::mem::forget(self);
                return Err(failure);
            }
            self.ready().await;
        }
    }

    #[cfg(test)]
    pub(crate) fn writer(&self) -> &LogWriter {
        &self.writer
    }
}

/// Wakes the executor that closes the log at regular intervals, also if the disk does not answer.
fn remind(completions: &Arc<Completions>) {
    let completions = Arc::downgrade(completions);
    let ring = move || {
        while let Some(completions) = completions.upgrade() {
            completions.ring();
            drop(completions);
            std::thread::sleep(CLOSE_PATIENCE / 10);
        }
    };
    if let Err(error) = ringkeeper_runtime::spawn_thread("log-close", ring) {
        tracing::debug!(%error, "the log is closed without a limit of time");
    }
}

// Reading the running log back.

impl Log {
    /// Reads the transactions directly after `after` that are durable now: about `max_bytes` of them, and at least one
    /// if there is one. [`LogEvent::Read`] follows. `reader` remembers the place for the next read; one reader's reads
    /// should follow each other.
    ///
    /// While a cut or a restart of the log is on its way to the disk, the answer is [`ReadOutcome::Gone`].
    pub fn read_after(&mut self, reader: &LogReader, after: Zxid, max_bytes: usize) -> ReadTicket {
        self.next_ticket += 1;
        let ticket = ReadTicket(self.next_ticket);
        self.reads += 1;
        let through = self.writer.durable();
        let outcome = if self.writer.is_resetting() || after > through {
            ReadOutcome::Gone
        } else if after == through {
            ReadOutcome::End
        } else {
            return self.start_reading(ticket, reader, after, max_bytes);
        };
        self.completions.push(Completion::Read { ticket, generation: self.generation, outcome });
        ticket
    }

    /// Returns about how many bytes [`read_after`](Self::read_after) would have to read to get from `after` to the end:
    /// those of the segments that hold nothing else.
    pub fn bytes_behind(&self, after: Zxid) -> u64 {
        self.writer.segments.bytes_behind(after)
    }

    fn start_reading(&self, ticket: ReadTicket, reader: &LogReader, after: Zxid, max_bytes: usize) -> ReadTicket {
        let mut reading = Reading {
            disk: Arc::clone(&self.dirs.log),
            bug: self.log_config.bug,
            ticket,
            reader: reader.clone(),
            log_generation: self.generation,
            stretches: self.writer.segments.stretches(),
            through: self.writer.durable(),
            after,
            max_bytes,
            progress: None,
        };
        let job = Job::new("read", 0, Box::new(move || reading.step()), Arc::clone(&self.completions));
        if let Err(error) = self.background.start(job) {
            // The caller can still send a snapshot, or ask again.
            tracing::warn!(%error, "starting a thread to read the transaction log");
            let outcome = ReadOutcome::Gone;
            self.completions.push(Completion::Read { ticket, generation: self.generation, outcome });
        }
        ticket
    }

    fn read_ended(&mut self, ticket: ReadTicket, generation: u32, outcome: ReadOutcome, events: &mut Vec<LogEvent>) {
        self.reads -= 1;
        // The transactions that were read may be cut off by now.
        let outcome = if generation == self.generation { outcome } else { ReadOutcome::Gone };
        if let ReadOutcome::Damaged(corruption) = &outcome {
            tracing::error!(log = self.dirs.log.describe(""), %corruption, "cannot read back the transaction log");
        }
        events.push(LogEvent::Read { ticket, outcome });
    }
}

/// The epoch record, while it is being replaced. Records requested meanwhile are saved next, as one: the newest holds
/// all that the ones before it promised.
#[derive(Debug, Default)]
struct Saving {
    /// The record that is being written.
    current: Option<Epochs>,
    /// The one to be written after it. Invariant: there is none without a current one.
    next: Option<Epochs>,
    /// Time of the next attempt at the current record, if the disk was full.
    retry_at: Option<Instant>,
}

impl Saving {
    fn invariants(&self) {
        let follows: bool = self.next.is_some() || self.retry_at.is_some();
        assert!(self.current.is_some() || !follows, "{self:?}: no record is being written that these wait for");
    }

    /// Returns the record requested last, if it is not durable yet.
    fn newest(&self) -> Option<Epochs> {
        self.next.or(self.current)
    }

    fn is_idle(&self) -> bool {
        self.current.is_none()
    }

    /// Gives up a record for which the disk had no room. Its promises were never sent.
    fn give_up_retrying(&mut self) {
        if self.retry_at.is_some() {
            *self = Saving::default();
        }
    }
}

impl Log {
    /// Replaces the epoch record; [`LogEvent::EpochsSaved`] follows when it is durable. Of several that are asked for
    /// in a row, some may be passed over in favour of later ones. A full disk is tried again until it has room.
    pub fn save_epochs(&mut self, epochs: Epochs) {
        epochs::assert_follows(&epochs, &self.saving.newest().unwrap_or(self.epochs));
        if self.saving.is_idle() {
            self.start_saving(epochs);
        } else {
            self.saving.next = Some(epochs);
        }
    }

    fn start_saving(&mut self, epochs: Epochs) {
        self.saving.current = Some(epochs);
        let (disk, bug) = (Arc::clone(&self.dirs.data), self.log_config.bug);
        let job = Job::once("epochs", Arc::clone(&self.completions), move || {
            let result = epochs::save_described(&*disk, epochs, bug);
            Completion::Epochs(epochs, result)
        });
        if let Err(e) = self.background.start(job) {
            let failed = SaveError::Failed(format!("starting a thread: {e}"));
            self.completions.push(Completion::Epochs(epochs, Err(failed)));
        }
    }

    fn epochs_ended(
        &mut self,
        now: Instant,
        epochs: Epochs,
        result: Result<(), SaveError>,
        events: &mut Vec<LogEvent>,
    ) {
        match result {
            Ok(()) => {
                self.epochs = epochs;
                self.saving.current = None;
                events.push(LogEvent::EpochsSaved(epochs));
                if let Some(next) = self.saving.next.take() {
                    self.start_saving(next);
                }
            }
            Err(SaveError::NoRoom(why)) => {
                tracing::error!(
                    why,
                    "no disk space for the epoch record: this server cannot follow a new leader until space is \
                     available"
                );
                self.saving.retry_at = Some(now.plus(self.log_config.retry_after));
            }
            Err(SaveError::Failed(error)) => {
                self.fail(
                    LogFailed { what: "saving the epoch record".into(), error, durable: self.writer.durable() },
                    events,
                );
            }
        }
    }

    /// Saves the newest record again when the pause after a full disk is over.
    fn retry_epochs(&mut self, now: Instant) {
        if self.saving.retry_at.take_if(|at| *at <= now).is_some()
            && let Some(newest) = self.saving.newest()
        {
            self.saving.next = None;
            self.start_saving(newest);
        }
    }
}
