//! A server's disk life: appends, snapshots, cuts, crashes at any operation, recovery, again and again. The very
//! [`Log`] of a server, on a device that does nothing before it is told to.

use super::{ExpectedWatermarks, PendingRead};
use crate::bug::InjectedBug;
use crate::config::{Durability, LogConfig, SnapshotConfig};
use crate::epochs::Epochs;
use crate::error::OpenError;
use crate::format::{BLOCK, BatchKind};
use crate::log::{Log, LogEvent};
use crate::reader::LogReader;
use crate::recovery::{Dirs, Rebuild, Recovery, Summary};
use crate::sim::{CrashStyle, Fault, Rng, SimDevice, SimDisk, Waiting};
use crate::snapshot::SnapshotHead;
use ringkeeper_protocol::frame::{Frame, FrameBatch};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Prints what happens, when one seed is replayed.
macro_rules! trace {
    ($world:expr, $($what:tt)*) => {
        if $world.traced {
            println!($($what)*);
        }
    };
}
pub(super) use trace;

/// Number of times that each rare event happened, over all seeds of a run.
pub(crate) type Coverage = BTreeMap<&'static str, u64>;

/// Disk of one seed, and the promises made about it.
pub(crate) struct World {
    pub(crate) rng: Rng,
    pub(crate) disk: SimDisk,
    pub(crate) log: LogConfig,
    pub(crate) snapshot: SnapshotConfig,
    pub(crate) model: Model,
    pub(crate) seen: Coverage,
    pub(crate) traced: bool,
    pub(super) now: Instant,
    death: CrashKind,
    pub(super) faults: bool,
    cuts: bool,
    full: bool,
}

#[derive(Debug)]
pub(crate) enum End {
    Crashed,
    Failed,
    Closed,
}

/// A process between start and end.
pub(crate) struct Incarnation {
    pub(crate) log: Log,
    pub(super) device: SimDevice,
    /// The snapshot that is being handed over.
    pub(super) making: Option<SnapshotUpload>,
    /// The log restarts at an installed snapshot.
    pub(super) restarting: bool,
    /// As of the last iteration.
    pub(super) generation: u32,
    /// Reader of the log, and its read in flight.
    pub(super) reader: LogReader,
    pub(super) asked: Option<PendingRead>,
    /// The last transaction that it has read.
    pub(super) read: Zxid,
    pub(super) stating: ExpectedWatermarks,
}

/// Bytes of a snapshot on their way to the log.
pub(super) struct SnapshotUpload {
    pub(super) bytes: Vec<u8>,
    pub(super) handed: usize,
    /// Of an installed one: the history that it brings.
    pub(super) history: Option<Vec<Entry>>,
}

impl Incarnation {
    pub(super) fn is_resetting(&self) -> bool {
        self.log.writer().is_resetting()
    }
}

impl World {
    /// Settings drawn from the seed: each run has its own mixture.
    pub(crate) fn new(seed: u64, bug: InjectedBug) -> World {
        let mut rng = Rng::new(seed);
        let r = &mut rng;
        let interval = Durability::Interval(Duration::from_millis(5));
        let log = LogConfig {
            durability: r.pick(&[Durability::Always, Durability::Always, Durability::Always, interval, Durability::Os]),
            segment_bytes: r.pick(&[16, 24, 32, 64]) << 10,
            batch_bytes: r.pick(&[4, 8, 16]) << 10,
            batch_delay: Duration::from_millis(r.pick(&[0, 0, 1])),
            sync_delay: Duration::ZERO,
            writes_in_flight: r.pick(&[1, 1, 1, 2, 4]),
            paces_writes: false,
            recycle: r.pick(&[0, 1, 2]),
            seal_after: r.pick(&[None, Some(Duration::from_millis(3))]),
            reserve_bytes: 8 << 10,
            retry_after: Duration::from_millis(5),
            prepare_rate: 0,
            large_write_bytes: [5, 6, 256][(seed % 3) as usize] << 10,
            slow_write: Duration::from_millis(1),
            file_check_interval: None,
            bug,
        };
        let snapshot = SnapshotConfig {
            max_chunk_bytes: usize::MAX,
            history_age: Duration::from_millis([0, 0, 20, 100_000][(seed % 4) as usize]),
            is_history_capped: !seed.is_multiple_of(3),
            memory_limit: u64::MAX,
            process_bytes: || 0,
            has_download: || false,
            started_at: Default::default(),
            keep: r.pick(&[1, 2, 3]),
            level: 1,
            block_bytes: r.pick(&[256, 1024, 4096]),
            rate: 0,
            parallel: false,
            recovery_progress: Arc::default(),
            bug,
        };
        let disk = SimDisk::new(rng.next_u64());
        let (faults, cuts, full) = (rng.percent(30), rng.percent(30), rng.percent(20));
        World {
            rng,
            disk,
            log,
            snapshot,
            model: Model::default(),
            seen: Coverage::new(),
            traced: false,
            now: Instant(1),
            death: CrashKind::Power,
            faults,
            cuts,
            full,
        }
    }

    pub(crate) fn note(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    /// Several lives, each ended by something else.
    pub(crate) fn run(&mut self) {
        for _ in 0..2 + self.rng.below(5) {
            if self.rng.percent(30) {
                self.disk.crash_after(self.rng.below(60));
            }
            if self.faults && self.rng.percent(10) {
                let skip = self.rng.below(20);
                let fault = self.rng.pick(&[Fault::Read, Fault::Sync, Fault::Write, Fault::SyncDir]);
                self.disk.inject(fault, skip);
            }
            let mut life = match self.start() {
                Ok(life) => life,
                Err(_) if self.disk.has_crashed() => {
                    self.note("crash during recovery");
                    self.die();
                    continue;
                }
                Err(e) if self.faults => {
                    self.note("recovery met a device error");
                    assert!(self.disk.faults_triggered() > 0, "no fault, but {e}");
                    self.die();
                    continue;
                }
                Err(e) => panic!("recovery refuses what crashes alone have made: {e}"),
            };
            self.disk.heal();
            self.live(&mut life);
            self.die();
        }
        self.disk.heal();
        self.disk.set_capacity(u64::MAX);
        let mut life = self.start().unwrap_or_else(|e| panic!("recovery refuses what crashes alone have made: {e}"));
        self.close(&mut life).expect("nothing fails at the end");
        self.damage();
    }

    /// The process ends, perhaps with the power.
    pub(crate) fn die(&mut self) {
        if self.disk.faults_triggered() > 0 {
            // A failed sync loses data that was not stable, as power loss does.
            self.death = CrashKind::Power;
        }
        self.disk.heal();
        self.disk.set_capacity(u64::MAX);
        if self.disk.has_crashed() && self.rng.percent(80) || self.rng.percent(50) {
            let style = self.rng.pick(&CrashStyle::ALL);
            self.disk.power_loss(style);
            self.death = CrashKind::Power;
        } else {
            self.disk.restart();
        }
    }

    /// Recovery, compared with the model.
    pub(crate) fn start(&mut self) -> Result<Incarnation, OpenError> {
        trace!(self, "starting {:?}", self.disk.names());
        let (recovery, state, summary) = self.read(&self.disk)?;
        let epochs = recovery.epochs();
        let (log, device) = Log::simulated(recovery, self.rng.next_u64(), self.now)?;
        let restarting = log.writer().is_resetting();
        if summary.torn.is_some() {
            self.note("torn tail");
        }
        if !summary.unusable_snapshots.is_empty() {
            self.note("snapshot not usable");
            // The commit point of the last start may have been stored only in that snapshot.
            self.model.now.stated = (0, 0);
        }
        if restarting {
            self.note("restart finished by recovery");
        }
        trace!(self, "start {summary:?} restarting {restarting}");
        self.note(if state.given < state.entries.len() { "tail" } else { "all is committed" });
        if let Err(e) = self.model.recovered(state, epochs, self.death) {
            panic!("{e}");
        }
        self.death = CrashKind::Process;
        self.now = self.now.plus(Duration::from_millis(1));
        let (reader, asked, read, stating) = (LogReader::default(), None, Zxid::ZERO, ExpectedWatermarks::default());
        Ok(Incarnation { log, device, making: None, restarting, generation: 0, reader, asked, read, stating })
    }

    /// Recovers the data of a disk, without changing it.
    pub(crate) fn read(&self, disk: &SimDisk) -> Result<(Recovery, State, Summary), OpenError> {
        let mut recovery = self.open(disk)?;
        let mut state = State::default();
        let summary = recovery.replay(&mut state)?;
        if let Some(loss) = &summary.loss {
            return Err(OpenError::Incomplete(loss.to_string()));
        }
        state.add_tail(&recovery.take_tail());
        Ok((recovery, state, summary))
    }

    pub(crate) fn open(&self, disk: &SimDisk) -> Result<Recovery, OpenError> {
        Recovery::open(Dirs::one(Arc::new(disk.clone())), self.log.clone(), self.snapshot.clone())
    }

    fn live(&mut self, life: &mut Incarnation) {
        if self.rng.percent(85) {
            self.disk.crash_after(self.rng.below(500));
        }
        for _ in 0..50 + self.rng.below(300) {
            if let Err(end) = self.action(life) {
                let writes = life.device.waiting().iter().filter(|what| matches!(what, Waiting::Write { .. })).count();
                if matches!(end, End::Crashed) && writes > 1 {
                    self.note("crash during overlapping writes");
                }
                self.note(match end {
                    End::Crashed => "crash",
                    End::Failed => "log failed",
                    End::Closed => "closed",
                });
                return;
            }
        }
        if self.rng.percent(50) && self.close(life).is_ok() {
            self.note("closed");
        }
    }

    fn action(&mut self, life: &mut Incarnation) -> Result<(), End> {
        match self.rng.below(100) {
            0..25 => self.append(life),
            25..75 => return self.device(life),
            75..80 => self.commit(),
            80..89 => self.now = self.now.plus(Duration::from_millis(self.rng.below(5))),
            89..93 => self.take_snapshot(life),
            93 => self.save_epochs(life),
            98..100 => self.ask(life),
            94 if self.cuts => self.truncate(life)?,
            95 if self.cuts => self.install(life),
            96 if self.faults => {
                let fault = self.rng.pick(&[Fault::Sync, Fault::Write, Fault::Sync, Fault::SyncDir]);
                let skip = self.rng.below(10);
                self.disk.inject(fault, skip);
            }
            97 if self.full => return self.fill_up(life),
            _ => {}
        }
        self.poll(life)
    }

    pub(super) fn poll(&mut self, life: &mut Incarnation) -> Result<(), End> {
        let mut events = Vec::new();
        self.tell(life);
        life.log.poll(self.now, &mut events);
        if let Some((at, _)) = life.log.next_deadline() {
            assert!(at > self.now, "a deadline that has passed was acted on");
        }
        if std::mem::replace(&mut life.generation, life.log.generation()) != life.generation {
            self.restarted(life);
        }
        if !life.is_resetting() {
            self.model.before = None;
            life.restarting = false;
        }
        self.placed(life);
        self.acknowledge(life);
        let mut end = Ok(());
        for event in events {
            trace!(self, "{event:?}");
            match event {
                LogEvent::Failed(_) => end = Err(End::Failed),
                LogEvent::EpochsSaved(epochs) => (self.model.epochs, self.model.saving) = (epochs, None),
                LogEvent::SnapshotDone { .. } => self.note("snapshot"),
                LogEvent::SnapshotFailed { .. } => {
                    self.note("snapshot failed");
                    (life.making, self.model.installing) = (None, None);
                }
                LogEvent::Read { ticket, outcome } => self.answered(life, ticket, outcome),
                LogEvent::Durable { .. }
                | LogEvent::SpaceAvailable(_)
                | LogEvent::SpaceLow(_)
                | LogEvent::SnapshotNeeded => {}
            }
        }
        self.hand_over(life);
        end
    }

    fn acknowledge(&mut self, life: &mut Incarnation) {
        let now = &mut self.model.now;
        now.acked = now.acked.max(now.through(life.log.durable()));
        now.stable = now.stable.max(now.through(life.log.writer().stable()));
        assert!(now.stable <= now.acked, "what is stable is acknowledged");
        life.stating.settle(life.log.writer(), now);
    }

    pub(super) fn device(&mut self, life: &mut Incarnation) -> Result<(), End> {
        self.poll(life)?;
        for _ in 0..1 + self.rng.below(3) {
            let count = life.device.waiting().len() as u64;
            if count > 0 {
                let index = self.rng.below(count) as usize;
                self.step(life, index)?;
            }
        }
        Ok(())
    }

    pub(super) fn step(&mut self, life: &mut Incarnation, index: usize) -> Result<(), End> {
        let what = life.device.waiting()[index].clone();
        trace!(self, "{what:?}");
        let misdirect = self.faults && what == Waiting::Job("snapshot") && self.rng.percent(5);
        if misdirect {
            self.disk.inject(Fault::Misdirect, 0);
        }
        let went_well = life.device.step(index);
        if misdirect {
            self.disk.withdraw(Fault::Misdirect);
        }
        if self.disk.has_crashed() {
            return Err(End::Crashed);
        }
        self.note_step(&what, went_well);
        self.poll(life)
    }

    fn note_step(&mut self, what: &Waiting, went_well: bool) {
        match what {
            Waiting::Write { header, offset, written: false, .. } => {
                let cases = [
                    (header.kind == BatchKind::Seal, "seal"),
                    (*offset == BLOCK as u64, "rotation"),
                    (header.padded_len() > self.log.segment_bytes, "oversize frame"),
                ];
                cases.into_iter().filter(|(case, _)| *case).for_each(|(_, what)| self.note(what));
            }
            Waiting::Prepare { reuse: Some(_), .. } if went_well => self.note("segment used again"),
            Waiting::Prepare { .. } if !went_well && !self.faults => self.note("disk full"),
            Waiting::Delete { .. } => self.note("segment removed"),
            _ => {}
        }
    }

    /// A clean end: everything appended is durable. (A log can be closed without what a full disk has no room for; here there
    /// is room sooner or later.)
    pub(crate) fn close(&mut self, life: &mut Incarnation) -> Result<(), End> {
        life.log.finish();
        for _ in 0..10_000 {
            self.poll(life)?;
            if life.log.is_finished() && life.log.writer().is_finished() {
                self.check_end(life);
                return Ok(());
            }
            if life.device.waiting().is_empty() {
                if self.full {
                    return Err(End::Closed);
                }
                // A failed step is tried again.
                let (at, _) = life.log.next_deadline().expect("something is under way, or due, before all is finished");
                self.now = at;
                continue;
            }
            self.device(life)?;
        }
        panic!("the log does not come to an end");
    }
}

// Model of the data that a disk must still hold after crashes and faults.

/// A transaction: its place, and a number that no other one ever had. Two transactions of the same zxid (one lost in a
/// crash, the other made later) differ in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) zxid: Zxid,
    pub(crate) flavour: u64,
}

/// A history and how much of it was promised.
#[derive(Clone, Default, Debug)]
pub(crate) struct History {
    pub(crate) entries: Vec<Entry>,
    /// Number of leading entries that are acknowledged: they survive the end of the process.
    pub(crate) acked: usize,
    /// Number of leading entries on stable storage: they survive power loss.
    pub(crate) stable: usize,
    /// Number of leading entries of which the log was told that they are committed: no more may be in the state.
    pub(crate) told: usize,
    /// Numbers of leading entries that batches state as committed: acknowledged batches, and those on stable storage.
    /// These entries must be in the state.
    pub(crate) stated: (usize, usize),
}

impl History {
    pub(crate) fn last(&self) -> Zxid {
        self.entries.last().map_or(Zxid::ZERO, |e| e.zxid)
    }

    fn brief(&self) -> String {
        let History { entries, acked, stable, told, stated } = self;
        let last: Vec<_> = entries.iter().rev().take(8).collect();
        format!("{acked} acknowledged, {stable} stable, {told} told as committed, {stated:?} stated, of {last:?}..")
    }

    /// Returns the number of entries at or before `zxid`.
    pub(crate) fn through(&self, zxid: Zxid) -> usize {
        self.entries.partition_point(|e| e.zxid <= zxid)
    }

    /// Returns a history on stable storage, of which at least the first `committed` transactions are known to be
    /// committed.
    pub(crate) fn settled(entries: Vec<Entry>, committed: usize) -> History {
        let (acked, stable) = (entries.len(), entries.len());
        History { entries, acked, stable, told: committed, stated: (committed, committed) }
    }

    fn allows(&self, found: &State, power_lost: bool) -> bool {
        let (floor, stated) = if power_lost { (self.stable, self.stated.1) } else { (self.acked, self.stated.0) };
        let len = found.entries.len();
        let whole = len >= floor && self.entries.get(..len) == Some(&found.entries[..]);
        whole && (stated..=self.told).contains(&found.given)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CrashKind {
    Process,
    Power,
}

/// Promises made about a disk.
#[derive(Default, Debug)]
pub(crate) struct Model {
    pub(crate) now: History,
    /// Former history. It may be found instead, as long as the cut or restart that ended it is not known to be durable.
    pub(crate) before: Option<History>,
    /// History that may be found instead, as long as the snapshot that brings it is being installed.
    pub(crate) installing: Option<History>,
    pub(crate) epochs: Epochs,
    /// Epochs that may be found instead.
    pub(crate) saving: Option<Epochs>,
    flavour: u64,
}

impl Model {
    pub(crate) fn new_flavour(&mut self) -> u64 {
        self.flavour += 1;
        self.flavour
    }

    /// Compares what recovery found, and goes on from there.
    pub(crate) fn recovered(&mut self, state: State, epochs: Epochs, death: CrashKind) -> Result<(), String> {
        let power = death == CrashKind::Power;
        let fits = |h: &Option<History>| h.as_ref().is_some_and(|h| h.allows(&state, power));
        let installed = self.installing.as_ref().is_some_and(|h| h.allows(&state, true));
        let found = &state.entries;
        if !self.now.allows(&state, power) && !fits(&self.before) && !installed {
            return Err(format!(
                "after the end of {death:?}: found {} transactions {:?}.., {} of them in the state; promised {}; or {:?}",
                found.len(),
                &found[found.len().saturating_sub(4)..],
                state.given,
                self.now.brief(),
                self.before.as_ref().map(History::brief),
            ));
        }
        if epochs != self.epochs && Some(epochs) != self.saving {
            return Err(format!("found {epochs:?}, saved {:?}, perhaps {:?}", self.epochs, self.saving));
        }
        self.now = History::settled(state.entries, state.given);
        (self.before, self.installing) = (None, None);
        (self.epochs, self.saving) = (epochs, None);
        Ok(())
    }
}

/// Bytes of a snapshot: the entries.
pub(crate) fn encode(entries: &[Entry]) -> Vec<u8> {
    entries.iter().flat_map(|e| [e.zxid.0.to_le_bytes(), e.flavour.to_le_bytes()].concat()).collect()
}

/// The state that recovery rebuilds.
#[derive(Default, Debug)]
pub(crate) struct State {
    /// Entries of the snapshot and the log, with those of the tail.
    pub(crate) entries: Vec<Entry>,
    /// Number of entries without the tail.
    pub(crate) given: usize,
    partial: Vec<u8>,
    expected: u64,
}

impl Rebuild for State {
    fn begin(&mut self, head: &SnapshotHead) {
        *self = State { expected: head.nodes, ..State::default() };
    }

    fn chunk(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.partial.extend_from_slice(bytes);
        Ok(())
    }

    fn end(&mut self, _crc: u32) -> Result<(), String> {
        let word = |b: &[u8]| crate::format::u64_at(b, 0);
        let entry = |b: &[u8]| Entry { zxid: Zxid(word(&b[..8])), flavour: word(&b[8..]) };
        self.entries = self.partial.chunks(16).map(entry).collect();
        self.given = self.entries.len();
        if self.entries.len() as u64 == self.expected { Ok(()) } else { Err("entries are missing".into()) }
    }

    fn empty(&mut self) {
        *self = State::default();
    }

    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), String> {
        self.entries.push(Entry { zxid: frame.zxid(), flavour: frame.session().0 as u64 });
        self.given += 1;
        Ok(())
    }
}

impl State {
    /// Adds the tail found behind the state, which it must continue frame by frame.
    pub(crate) fn add_tail(&mut self, tail: &[Arc<FrameBatch>]) {
        for batch in tail {
            let last = self.entries.last().map_or(Zxid::ZERO, |e| e.zxid);
            assert_eq!(batch.prev(), last, "the tail follows the state");
            self.entries.extend(batch.frames().map(|f| Entry { zxid: f.zxid(), flavour: f.session().0 as u64 }));
        }
    }
}
