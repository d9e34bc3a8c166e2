//! Whole lives of a disk under crashes and faults, from seeds: everything acknowledged survives, nothing invented
//! appears, corruption is reported. Injected bugs prove that these tests would notice if it were not so.
//!
//! `CRASH_SEEDS=n` sets the number of seeds, `CRASH_FROM=s` the first; `CRASH_SEED=s` replays one and tells what
//! happens in it (with `--nocapture`).

mod actions;
mod world;

use crate::bug::{Bug, InjectedBug};
use crate::disk::Disk as _;
use crate::epochs::{self, EPOCHS, Epochs};
use crate::error::OpenError;
use crate::format::{BATCH_HEADER, BLOCK, BatchKind, segment_sequence};
use crate::reader::{ReadOutcome, ReadTicket};
use crate::recovery::{CorruptRange, Dirs, start_over};
use crate::sim::{CrashStyle, SimDisk, Waiting};
use crate::snapshot::snapshot_zxid;
use crate::writer::LogWriter;
use actions::batches;
use ringkeeper_protocol::frame::{Frame, FrameBatch};
use ringkeeper_protocol::ids::Standing;
use ringkeeper_protocol::ids::Zxid;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Once};
use world::{Coverage, Entry, History, Incarnation, World};

thread_local! {
    /// A panic of this thread is expected: the code that catches it reports it.
    static QUIET: Cell<bool> = const { Cell::new(false) };
}

/// Lets panics of quiet threads pass without a backtrace.
fn install_quiet_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let loud = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if !QUIET.get() {
                loud(info);
            }
        }));
    });
}

/// Runs one seed; returns its panic message as the error.
fn run(seed: u64, bug: InjectedBug, seen: &mut Coverage) -> Result<(), String> {
    install_quiet_hook();
    QUIET.set(true);
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut world = World::new(seed, bug);
        world.run();
        world.seen
    }));
    QUIET.set(false);
    match outcome {
        Ok(counts) => {
            add(seen, counts);
            Ok(())
        }
        Err(panic) => Err(panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_string()))
            .unwrap_or_default()),
    }
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|v| v.parse().unwrap_or_else(|_| panic!("{name} is not a number: {v}")))
}

/// Events that must happen at least once in a thousand seeds, or the test covers less than it says.
const MUST_HAPPEN: &str = "\
    a part of a batch is committed, all is committed, append, closed, crash, crash during recovery, cut back, \
    damage did not matter, damage reported, disk full, incompleteness reported, log failed, no room, \
    older snapshot used, oversize frame, read, read after a reset, read of what is gone, read of what is unknown, \
    read of what is not durable, restart finished by recovery, rotation, seal, segment removed, segment used again, \
    snapshot, snapshot failed, snapshot installed, tail, torn tail, watermark alone, \
    crash during overlapping writes";

#[test]
fn acknowledged_writes_survive_every_seed() {
    if let Some(seed) = number("CRASH_SEED") {
        let mut world = World::new(seed, InjectedBug::default());
        world.traced = true;
        world.run();
        // Not a skip: a replay of one seed.
        return;
    }
    let mut seen = Coverage::new();
    let seeds = number("CRASH_SEEDS").unwrap_or(5_000);
    let from = number("CRASH_FROM").unwrap_or(0);
    for seed in from..from + seeds {
        if let Err(error) = run(seed, InjectedBug::default(), &mut seen) {
            panic!(
                "seed {seed} fails: {error}\nreplay: CRASH_SEED={seed} cargo test -p ringkeeper-txnlog --lib \
                 acknowledged_writes_survive -- --nocapture"
            );
        }
    }
    println!("{seeds} seeds: {seen:#?}");
    if seeds >= 1_000 {
        for what in MUST_HAPPEN.split(", ") {
            assert!(seen.contains_key(what), "`{what}` has not happened in {seeds} seeds: {seen:#?}");
        }
    }
}

/// Every deliberate bug, and within how many seeds it must be noticed.
const BUGS: [(Bug, u64); 16] = [
    (Bug::AckBeforeSync, 20),
    (Bug::NoChecksum, 100),
    (Bug::TailNotWiped, 1_000),
    (Bug::DirectoryNotSynced, 20),
    (Bug::SyncErrorIgnored, 200),
    (Bug::GenerationNotChecked, 50),
    (Bug::RenameBeforeSync, 50),
    (Bug::ChainNotChecked, 500),
    (Bug::PurgeBeforeVerify, 500),
    (Bug::CutAnywhere, 100),
    (Bug::RecoveredTailNotSynced, 500),
    (Bug::RotateWithoutSync, 500),
    (Bug::ReleaseTooMuch, 50),
    (Bug::AckOutOfOrder, 500),
    (Bug::WatermarkTooHigh, 20),
    (Bug::IncompleteSegmentAccepted, 200),
];

#[test]
fn every_injected_bug_is_detected() {
    for (bug, bound) in BUGS {
        let caught = (0..bound).find_map(|seed| {
            let error = run(seed, InjectedBug::new(bug), &mut Coverage::new()).err()?;
            Some((seed, error))
        });
        let (seed, error) = caught.unwrap_or_else(|| panic!("{bug:?} goes unnoticed for {bound} seeds"));
        println!("{bug:?}: seed {seed}: {error:.200}");
    }
}

// A reader of the log, while everything else happens to the log.

/// A read under way.
#[derive(Debug)]
struct PendingRead {
    ticket: ReadTicket,
    after: Zxid,
    max_bytes: usize,
    /// State of the log when the read was requested, as in the fields below.
    durable: Zxid,
    generation: u32,
    resetting: bool,
    reached_back_to: Option<Zxid>,
}

impl World {
    /// Reads on after the last transaction read, or after some other zxid, which may not exist.
    fn ask(&mut self, life: &mut Incarnation) {
        if life.asked.is_some() {
            return;
        }
        let entries = &self.model.now.entries;
        let after = match self.rng.below(20) {
            0 => Zxid(self.rng.below(1 << 34)),
            1 => Zxid::ZERO,
            2..8 if !entries.is_empty() => entries[self.rng.below(entries.len() as u64) as usize].zxid,
            _ => life.read,
        };
        let max_bytes = [0, 300, 3_000, 30_000][self.rng.below(4) as usize];
        life.asked = Some(PendingRead {
            after,
            max_bytes,
            durable: life.log.durable(),
            generation: life.log.generation(),
            resetting: life.is_resetting(),
            reached_back_to: life.log.reaches_back_to(),
            ticket: life.log.read_after(&life.reader, after, max_bytes),
        });
    }

    fn answered(&mut self, life: &mut Incarnation, ticket: ReadTicket, outcome: ReadOutcome) {
        let asked = life.asked.take().expect("only what was asked is answered");
        assert_eq!(ticket, asked.ticket);
        match outcome {
            ReadOutcome::Frames(frames) => {
                self.note("read");
                assert_eq!(life.log.generation(), asked.generation, "the log was reset since {asked:?}");
                assert!(asked.reached_back_to.is_some_and(|start| start <= asked.after), "{asked:?} was read");
                self.check_frames(&asked, &frames);
                life.read = frames.last();
            }
            ReadOutcome::End => assert_eq!(asked.after, asked.durable),
            ReadOutcome::Diverged(before) => {
                self.note("read of what is unknown");
                let entries = &self.model.now.entries;
                assert!(
                    entries.iter().all(|e| e.zxid != asked.after) && asked.after != Zxid::ZERO,
                    "{asked:?} is known"
                );
                let newest = entries.iter().map(|e| e.zxid).rfind(|zxid| *zxid < asked.after);
                // Transactions that only a snapshot holds are no entries of the log any more.
                let newest = newest.max(asked.reached_back_to).unwrap_or(Zxid::ZERO);
                assert_eq!(before, newest, "{asked:?}");
                life.read = before;
            }
            ReadOutcome::Gone => {
                let what = self.why_gone(life, &asked);
                self.note(what);
                life.read = life.log.reaches_back_to().unwrap_or(Zxid::ZERO);
            }
            ReadOutcome::Corrupt(corruption) => panic!("{asked:?}: nothing is damaged, but {corruption}"),
        }
    }

    /// Exactly what follows in the history, whole frames, as many as were wanted.
    fn check_frames(&self, asked: &PendingRead, frames: &FrameBatch) {
        let found: Vec<Entry> =
            frames.frames().map(|f| Entry { zxid: f.zxid(), flavour: f.session().0 as u64 }).collect();
        let from = self.model.now.through(asked.after);
        assert_eq!(found, self.model.now.entries[from..from + found.len()], "{asked:?}");
        assert_eq!(frames.prev(), asked.after, "{asked:?}");
        assert!(frames.last() <= asked.durable, "{asked:?}, but read through {}", frames.last());
        assert!(found.len() == 1 || frames.as_bytes().len() <= asked.max_bytes.max(1), "{asked:?}");
        assert!(frames.frames().all(|f| Frame::parse(f.as_bytes()).is_ok()));
    }

    fn why_gone(&self, life: &Incarnation, asked: &PendingRead) -> &'static str {
        if asked.resetting || asked.generation != life.log.generation() {
            "read after a reset"
        } else if life.log.writer().segments.reaches_back_to().is_none_or(|z| asked.after < z) {
            "read of what is gone"
        } else if asked.after > asked.durable {
            "read of what is not durable"
        } else {
            panic!("{asked:?} is called gone, but the log has it");
        }
    }
}

// Corruption that a member of an ensemble gives up, with the power failing at every step: the server then either still
// refuses to start or says that it is no member.

const SEEDS: u64 = 400;

/// Returns true for names of files that are put aside. Files put aside before are removed when a member gives up its
/// data again, unless their blocks are bad.
fn is_stored(name: &str) -> bool {
    name.ends_with(".damaged") && name.contains(".unusable.")
        || segment_sequence(name).is_some()
        || snapshot_zxid(name).is_some()
        || name == EPOCHS
}

/// The disk of a member, after a long life.
fn member(seed: u64) -> Option<(World, SimDisk, Epochs)> {
    let mut world = World::new(seed, InjectedBug::default());
    world.run();
    let epochs = Epochs { ensemble: 7, standing: Standing::Member, ..world.model.epochs };
    if epochs.accepted.0 == 0 || world.model.now.entries.is_empty() {
        return None;
    }
    let disk = world.disk.copy();
    epochs::save(&disk, epochs, InjectedBug::default()).unwrap();
    Some((world, disk, epochs))
}

/// Damages one batch of transactions. Returns `None` if that does not matter; otherwise the reported corruption, if it
/// can be given up alone.
fn damage_a_batch(world: &mut World, disk: &SimDisk) -> Option<Option<CorruptRange>> {
    let segments: Vec<String> = disk.names().into_iter().filter(|n| segment_sequence(n).is_some()).collect();
    let placed: Vec<_> = segments.iter().flat_map(|n| batches(disk, n).into_iter().map(move |b| (n, b))).collect();
    let frames: Vec<_> = placed.into_iter().filter(|(_, b)| b.header.kind == BatchKind::Frames).collect();
    if frames.is_empty() {
        return None;
    }
    let (name, batch) = frames[world.rng.below(frames.len() as u64) as usize];
    let within = world.rng.below(BATCH_HEADER as u64 + u64::from(batch.header.payload));
    if world.rng.percent(80) {
        disk.flip(name, batch.offset + within, world.rng.below(8) as u8);
    } else {
        disk.make_unreadable(name, batch.offset + within);
    }
    let mut recovery = world.open(disk).ok()?;
    let error = recovery.replay(&mut world::State::default()).err()?;
    assert!(error.is_data_unusable(), "{error}");
    let Some(damage) = recovery.corrupt_range().cloned() else { return Some(None) };
    assert!(damage.good_through <= batch.header.prev, "{damage:?}, but {:?} is hit", batch.header);
    if let Some((after, through)) = damage.next_intact {
        assert!(damage.good_through <= after && after < through, "{damage:?}");
    }
    Some(Some(damage))
}

impl World {
    /// Checks the data that the next start finds, and returns its number of transactions. `done` if nothing has failed.
    fn check_afterwards(&mut self, disk: &SimDisk, before: Epochs, least: usize, done: bool) -> usize {
        match self.read(disk) {
            Ok((mut recovery, state, _)) => {
                let found = recovery.epochs();
                let nothing = Epochs { standing: Standing::LostData, ..Epochs::default() };
                assert!(found.has_lost_data() || !done, "{found:?}");
                let whole = state.entries == self.model.now.entries;
                assert!(!found.is_member() || whole && !done, "a member has {} transactions left", state.entries.len());
                assert!(found.accepted == before.accepted || found == nothing, "{found:?} after {before:?}");
                let expected = self.model.now.entries.get(..state.entries.len());
                assert!(expected == Some(&state.entries[..]), "another history: {:?}", state.entries.last());
                assert!(state.entries.len() >= least, "{} transactions of {least} that were good", state.entries.len());
                recovery.repair(1).unwrap();
                self.read(disk).expect("what was repaired can be read again");
                self.note(if done { "given up" } else { "crash: no member" });
                state.entries.len()
            }
            Err(e) => {
                assert!(e.is_data_unusable() && !done, "{e}");
                self.note("crash: still reported");
                0
            }
        }
    }

    fn give_up(&mut self, disk: &SimDisk, before: Epochs, damage: &CorruptRange) {
        let good = self.model.now.through(damage.good_through);
        for step in 0.. {
            let trial = disk.copy();
            let mut recovery = self.open(&trial).unwrap();
            assert!(recovery.replay(&mut world::State::default()).is_err());
            let names = trial.names();
            trial.crash_after(step);
            let result = recovery.discard_after(damage.good_through);
            if matches!(result, Err(OpenError::NotAllowed(_))) && !trial.has_crashed() {
                trial.heal();
                self.note("too little left");
                assert_eq!(trial.names(), names);
                assert_eq!(epochs::load(&trial).unwrap(), Some(before));
                return self.start_over(disk, before);
            }
            let style = self.rng.pick(&CrashStyle::ALL);
            trial.power_loss(style);
            let found = self.check_afterwards(&trial, before, good, result.is_ok());
            if self.read(&trial).is_err() {
                self.give_up_again(&trial, damage);
            }
            if let Ok(epochs) = result {
                assert_eq!(epochs, Epochs { standing: Standing::LostData, ..before });
                assert_eq!(epochs::load(&trial).unwrap(), Some(epochs));
                assert_eq!(found, good, "nothing behind the damage is taken for a part of the log");
                return;
            }
        }
    }

    /// Gives up corruption that is still reported after a crash, as before. It may have become less: a sector that
    /// could not be read can be read again when zeros in it were written over with zeros.
    fn give_up_again(&self, disk: &SimDisk, damage: &CorruptRange) {
        let mut recovery = self.open(disk).expect("no gap is left");
        recovery.replay(&mut world::State::default()).expect_err("it was just reported");
        let good_through = recovery.corrupt_range().expect("of the log").good_through;
        assert!(good_through >= damage.good_through);
        recovery.discard_after(good_through).expect("as before");
        let (_, state, _) = self.read(disk).expect("then the start succeeds");
        assert_eq!(state.entries.len(), self.model.now.through(good_through));
    }

    fn start_over(&mut self, disk: &SimDisk, before: Epochs) {
        for step in 0.. {
            let trial = disk.copy();
            let intact = epochs::load(&trial).is_ok_and(|e| e.is_some());
            let stored = trial.names().into_iter().filter(|n| is_stored(n)).count() - usize::from(intact);
            trial.crash_after(step);
            let result = start_over(&Dirs::one(Arc::new(trial.clone())));
            let style = self.rng.pick(&CrashStyle::ALL);
            trial.power_loss(style);
            let aside = trial.names().into_iter().filter(|n| n.ends_with(".damaged")).count();
            let found = self.check_afterwards(&trial, before, 0, result.is_ok());
            if result.is_ok() {
                self.note("started over");
                assert_eq!((found, aside), (0, stored), "{:?}", trial.names());
                let kept = if intact { before.accepted } else { Epochs::default().accepted };
                assert_eq!(self.open(&trial).unwrap().epochs().accepted, kept);
                return;
            }
        }
    }
}

fn add(seen: &mut Coverage, counts: Coverage) {
    for (what, n) in counts {
        *seen.entry(what).or_default() += n;
    }
}

#[test]
fn corrupt_data_is_discarded_without_ever_voting_on_it() {
    let mut seen = Coverage::new();
    for seed in 0..SEEDS {
        let Some((mut world, disk, epochs)) = member(seed) else { continue };
        match damage_a_batch(&mut world, &disk) {
            Some(Some(damage)) => world.give_up(&disk, epochs, &damage),
            Some(None) => world.start_over(&disk, epochs),
            None => {}
        }
        add(&mut seen, world.seen);
    }
    for what in ["given up", "too little left", "crash: no member", "crash: still reported", "started over"] {
        assert!(seen.contains_key(what), "`{what}` has not happened: {seen:#?}");
    }
}

#[test]
fn server_that_lost_its_files_restarts_as_a_non_member() {
    let mut seen = Coverage::new();
    for seed in 0..SEEDS {
        let Some((mut world, disk, epochs)) = member(seed) else { continue };
        let lost = |which: &dyn Fn(&str) -> bool| {
            for name in disk.names().iter().filter(|n| which(n)) {
                disk.lose_file(name);
            }
        };
        match seed % 4 {
            0 => {
                lost(&|n| n == "epochs.copy");
                disk.flip(EPOCHS, world.rng.below(BLOCK as u64), 3);
            }
            1 => lost(&|n| n.starts_with(EPOCHS)),
            2 => lost(&|n| segment_sequence(n).is_some()),
            _ => lost(&|n| n != EPOCHS),
        }
        let error = world.open(&disk).map(drop).expect_err("something is missing");
        assert!(error.is_data_unusable(), "{error}");
        world.start_over(&disk, epochs);
        add(&mut seen, world.seen);
    }
    for what in ["started over", "crash: no member", "crash: still reported"] {
        assert!(seen.contains_key(what), "`{what}` has not happened: {seen:#?}");
    }
}

/// Also of whole data, of which a part was cut off once: that part must not come back when its end is put aside.
#[test]
fn starting_over_does_not_resurrect_truncated_transactions() {
    for seed in 0..SEEDS * 2 {
        let Some((mut world, disk, epochs)) = member(seed) else { continue };
        if world.seen.contains_key("cut back") {
            world.start_over(&disk, epochs);
        }
    }
}

/// The log and the data are copied one after the other, or the newest log files are removed, or the epoch record is
/// corrupt: everything else is there, and a start goes on with it, whenever the power fails.
#[test]
fn recovery_continues_without_the_epoch_record_or_the_log_tail() {
    let mut seen = Coverage::new();
    for seed in 0..SEEDS {
        let Some((mut world, disk, epochs)) = member(seed) else { continue };
        let is_alone = seed % 3 == 0;
        let epochs = Epochs { shared: !is_alone, ..epochs };
        epochs::save(&disk, epochs, InjectedBug::default()).unwrap();
        // The copy of the record has reached the disk meanwhile.
        disk.open("epochs.copy").and_then(|copy| copy.sync_data()).and_then(|()| disk.sync_dir()).unwrap();
        let segments: Vec<String> = disk.names().into_iter().filter(|n| segment_sequence(n).is_some()).collect();
        match seed % 4 {
            0 => disk.flip(EPOCHS, world.rng.below(BLOCK as u64), 3),
            1 => disk.lose_file(EPOCHS),
            _ => {
                // A start reads no more than the newest snapshot and what follows it.
                let kept = 1 + world.rng.below(segments.len() as u64) as usize;
                segments[kept..].iter().for_each(|name| disk.lose_file(name));
            }
        }
        let mut recovery = world.open(&disk).unwrap();
        let mut state = world::State::default();
        let Ok(summary) = recovery.replay(&mut state) else {
            world.note("too little is there");
            add(&mut seen, world.seen);
            continue;
        };
        let Some(loss) = summary.loss else {
            world.note("nothing is missing");
            add(&mut seen, world.seen);
            continue;
        };
        state.add_tail(&recovery.take_tail());
        world.note(if loss.epochs.is_some() { "epoch record" } else { "end of the log" });
        // The end of a log that was cut back may have held the cut. The transactions that it had removed are then
        // behind the state, and a leader cuts them off again.
        let known = state.entries.iter().take_while(|entry| entry.zxid <= summary.committed).count();
        let known = if world.seen.contains_key("cut back") { known } else { state.entries.len() };
        assert_eq!(world.model.now.entries[..known], state.entries[..known], "a part of the history");
        for step in 0.. {
            let trial = disk.copy();
            let mut recovery = world.open(&trial).unwrap();
            recovery.replay(&mut world::State::default()).unwrap();
            trial.crash_after(step);
            let done = recovery.accept_loss().is_ok();
            trial.power_loss(world.rng.pick(&CrashStyle::ALL));
            let mut recovery = world.open(&trial).unwrap();
            let mut again = world::State::default();
            let summary = recovery.replay(&mut again).unwrap();
            again.add_tail(&recovery.take_tail());
            assert_eq!(
                (again.entries.len(), summary.loss.is_none() || !done),
                (state.entries.len(), true),
                "{summary:?}"
            );
            let found = recovery.epochs();
            assert!(found.accepted >= summary.last.epoch());
            if summary.loss.is_none() && !is_alone {
                assert!(found.standing == Standing::LostTail, "it may have acknowledged more: {found:?}");
            }
            if done {
                recovery.repair(1).unwrap();
                let (_, repaired, _) = world.read(&trial).expect("what was repaired can be read again");
                assert_eq!(repaired.entries.len(), state.entries.len());
                break;
            }
        }
        add(&mut seen, world.seen);
    }
    for what in ["epoch record", "end of the log"] {
        assert!(seen.contains_key(what), "`{what}` has not happened: {seen:#?}");
    }
}

#[test]
fn standalone_server_never_discards_corrupt_data() {
    let mut refused = 0;
    for seed in 0..50 {
        let Some((mut world, disk, epochs)) = member(seed) else { continue };
        let alone = Epochs { ensemble: 0, standing: Standing::Joining, ..epochs };
        epochs::save(&disk, alone, InjectedBug::default()).unwrap();
        let Some(Some(damage)) = damage_a_batch(&mut world, &disk) else { continue };
        let names = disk.names();
        let mut recovery = world.open(&disk).unwrap();
        recovery.replay(&mut world::State::default()).unwrap_err();
        let result = recovery.discard_after(damage.good_through);
        assert!(matches!(result, Err(OpenError::NotAllowed(_))), "{result:?}");
        let result = start_over(&Dirs::one(Arc::new(disk.clone())));
        assert!(matches!(result, Err(OpenError::NotAllowed(_))), "{result:?}");
        assert_eq!(disk.names(), names);
        refused += 1;
    }
    assert!(refused > 10);
}

// The newest committed transaction, and the batches that state it.

/// Batches in flight, with the committed transaction that each must state. The model computes it, and does not read it
/// from the batch.
#[derive(Default, Debug)]
struct ExpectedWatermarks {
    batches: Vec<PendingBatch>,
    /// The newest batch: its number, the committed transaction that it states, and whether it is a seal.
    newest: (u64, Zxid, bool),
}

#[derive(Debug)]
struct PendingBatch {
    sequence: u64,
    committed: Zxid,
    /// The last frame, if there is one: that it is acknowledged tells the same of the batch.
    last: Option<Zxid>,
}

impl ExpectedWatermarks {
    fn clear(&mut self) {
        self.batches.clear();
    }

    /// Notes the committed transactions that the next start must find: those stated by batches that are acknowledged or
    /// stable by now.
    fn settle(&mut self, writer: &LogWriter, now: &mut History) {
        for batch in &self.batches {
            let count = now.through(batch.committed);
            let stable = batch.sequence < writer.durable_before();
            if stable || batch.last.is_some_and(|last| last <= writer.durable()) {
                now.stated.0 = now.stated.0.max(count);
            }
            if stable {
                now.stated.1 = now.stated.1.max(count);
            }
        }
        self.batches.retain(|batch| batch.sequence >= writer.durable_before());
    }
}

impl World {
    /// Commits more transactions, usually of those that are durable here; other servers may have been faster.
    fn commit(&mut self) {
        let now = &self.model.now;
        let most = if self.rng.percent(80) { now.acked } else { now.entries.len() };
        if self.model.installing.is_some() || most <= now.told {
            return;
        }
        self.model.now.told = match self.rng.below(3) {
            0 => most,
            _ => now.told + self.rng.below((most - now.told) as u64 + 1) as usize,
        };
    }

    fn told(&self) -> Zxid {
        let now = &self.model.now;
        now.told.checked_sub(1).map_or(Zxid::ZERO, |last| now.entries[last].zxid)
    }

    /// Tells the log the newest committed transaction, as its server does in each iteration.
    fn tell(&self, life: &mut Incarnation) {
        life.log.set_committed(self.told());
    }

    /// Notes the batches that were given to the device in the last iteration.
    fn placed(&mut self, life: &mut Incarnation) {
        let told = self.told();
        for waiting in life.device.waiting() {
            let Waiting::Write { header, .. } = waiting else { continue };
            let (newest, before, sealed) = life.stating.newest;
            if header.sequence <= newest {
                continue;
            }
            let committed = told.min(header.last);
            let seals = header.kind == BatchKind::Seal;
            life.stating.newest = (header.sequence, committed, seals);
            if header.prev < told && told < header.last {
                self.note("a part of a batch is committed");
            }
            if seals && sealed && committed > before {
                self.note("watermark alone");
            }
            let last = (header.kind == BatchKind::Frames).then_some(header.last);
            life.stating.batches.push(PendingBatch { sequence: header.sequence, committed, last });
        }
    }

    /// Checks that after a clean end everything is durable, and that the log says what is committed.
    fn check_end(&self, life: &Incarnation) {
        let now = &self.model.now;
        assert_eq!(now.stable, now.entries.len(), "all is durable after a clean end");
        // A seal is not waited for when the segment is full to the last block and the next one is not there yet.
        let seals = self.log.seal_after.is_some() && life.log.writer().has_space_for_seal();
        assert!(!seals || now.stated.1 == now.told, "and the log says what is committed: {:?}", life.stating);
    }
}
