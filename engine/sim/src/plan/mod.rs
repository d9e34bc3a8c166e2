//! The plan that a seed stands for: the ensemble, its limits, and the faults with their times. All of it is drawn
//! before anything runs and is plain data, so that a fault can be taken out without moving the others.

mod degraded;
mod memory;

pub use degraded::{Degradation, DegradationKind};
pub use memory::{Growth, LIMITED_FROM, MemoryPlan, Peak};

use crate::server::{log_config, snapshot_config};
use crate::trace::{MS, Time, US};
use clap::ValueEnum;
use core::time::Duration;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::work::{self, Work};
use ringkeeper_core::zab::{Defects, Timing};
use ringkeeper_txnlog::bug::InjectedBug;
use ringkeeper_txnlog::config::{Durability, LogConfig, SnapshotConfig};
use ringkeeper_txnlog::sim::{CrashStyle, Rng};
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Mode {
    /// No guarantee is violated while faults come and go, and all servers converge afterwards
    Safety,
    /// A quorum is kept free of faults while the other faults become permanent: it must recover and stay available
    Liveness,
    /// Clients change the membership while faults are injected; at the end, only the final members remain
    Membership,
    /// Disks are slow, or all servers are interrupted again and again: writes, expiry and catch-up must continue
    Degraded,
    /// One application or a peak fills the memory: no server may pass its limit, and other applications must continue
    Memory,
}

impl Mode {
    pub fn name(self) -> &'static str {
        match self {
            Mode::Safety => "safety",
            Mode::Liveness => "liveness",
            Mode::Membership => "membership",
            Mode::Degraded => "degraded",
            Mode::Memory => "memory",
        }
    }
}

/// Steps with checks of their own, which a scenario runs among the usual clients.
#[derive(Clone, Copy, Debug)]
pub enum Script {
    BlockedClient,
    LongSetWatches,
    LongMultiRead,
    ReadsDuringWrites,
    RestartWithHungDisk,
}

#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed that this was drawn from; what happens by chance at run time is drawn from it, too.
    pub seed: u64,
    pub mode: Mode,
    /// Voters, observers, sizes, periods.
    pub limits: Limits,
    pub faults: Vec<Planned>,
    /// The fault of [`Mode::Degraded`].
    pub degradation: Option<Degradation>,
    pub script: Option<Script>,
    /// Faults that stay for good once the others have ended.
    pub permanent: Vec<Permanent>,
    /// Time after the beginning of `permanent` at which all servers lose power once more: then a leader has to be found
    /// from nothing.
    pub late_blackout: Option<Time>,
    /// Time from which on there are no new faults.
    pub faults_end: Time,
    /// Founding with one server's data; `None` if all servers begin empty.
    pub founding: Option<Founding>,
    /// Number of voters at first. The others are added while clients go on: by edited lists and restarts.
    pub grows_from: Option<usize>,
    /// Number of members at first, if clients change them by requests. Until then the other servers only follow.
    pub members: Option<usize>,
    pub clients: usize,
    /// Executors of each server beside that of its replica (`client.cores`).
    pub client_loops: u8,
    /// Clients log in among their requests, and change servers when they like.
    pub restless: bool,
    /// New sessions are known to one server only, until they own an ephemeral node.
    pub local_sessions: bool,
    /// Followers send observers what the leader proposes.
    pub uses_observer_master: bool,
    /// The new ensemble finalizes its formats, so new disks need an admission. Otherwise it behaves as during an upgrade.
    pub finalizes: bool,
    /// The limits and the usage of [`Mode::Memory`].
    pub memory: Option<MemoryPlan>,
    pub restores_subtrees: bool,
    /// The durability of each server; empty if all have `always`. Otherwise no fault loses what a disk was given, so
    /// that all checks apply. The command `durability` has the real power failures.
    pub durabilities: Vec<Durability>,
    pub budgets: Budgets,
    pub defects: Defects,
}

/// Work budgets of the servers. Tiny ones make ordinary requests wait, pause and split as only huge ones do in production.
#[derive(Clone, Copy, Debug)]
pub struct Budgets {
    pub frontend: Work,
    pub replica: Work,
    /// Znodes above which a deletion takes several transactions.
    pub txn_znodes: usize,
}

impl Budgets {
    fn draw(rng: &mut Rng) -> Budgets {
        let usual = ReplicaConfig::default();
        Budgets {
            frontend: rng.pick(&[work::ITERATION, work::ITERATION, 20_000, 100]),
            replica: rng.pick(&[usual.work_budget, usual.work_budget, 5_000, 1]),
            txn_znodes: rng.pick(&[usual.txn_znodes, usual.txn_znodes, 1]),
        }
    }
}

impl Plan {
    /// Returns true if the replica's executor has clients, too, as it has by default.
    pub fn has_mixed_layout(&self) -> bool {
        !(self.seed / 2).is_multiple_of(3)
    }

    pub fn durability_of(&self, server: usize) -> Durability {
        self.durabilities.get(server).copied().unwrap_or_default()
    }

    /// Returns what a power failure of this style leaves in this run.
    pub fn crash_style(&self, style: CrashStyle) -> CrashStyle {
        if self.durabilities.is_empty() { style } else { CrashStyle::All }
    }

    pub fn of(seed: u64, mode: Mode) -> Plan {
        match mode {
            Mode::Degraded => return degraded::plan(seed),
            Mode::Memory => return memory::plan(seed),
            Mode::Safety | Mode::Liveness | Mode::Membership => {}
        }
        let mut rng = Rng::new(seed ^ 0x91A4);
        // In every fourth run servers may be read-only. The other draws do not depend on this.
        let read_only_after = (seed % 4 == 3).then(|| Rng::new(seed).pick(&[80 * MS, 400 * MS]));
        let mut limits = Limits { read_only_after, ..Limits::draw(&mut rng) };
        // In every fourth run followers feed the observers; in some of these there are more of them.
        let uses_observer_master = seed % 4 == 2;
        if seed % 32 == 18 {
            limits.observers = 3;
        }
        let members = (mode == Mode::Membership).then_some([3, 3, 2, 1][(seed % 4) as usize]);
        if members.is_some() {
            // Four servers show most mistakes in less time than five.
            (limits.voters, limits.observers) = ([5, 4][(seed / 4 % 2) as usize], 0);
        }
        // Most runs are short: that finds as many mistakes in the same time, in more worlds.
        let faults_end = if rng.percent(25) { 400 + rng.below(1_800) } else { 300 + rng.below(500) } * MS;
        let mut faults = draw(&mut rng, faults_end, limits.servers());
        let mut permanent = match mode {
            Mode::Safety | Mode::Membership | Mode::Degraded | Mode::Memory => Vec::new(),
            Mode::Liveness => draw_permanent(&mut rng, limits.voters),
        };
        let clients = 2 + rng.below(4) as usize;
        // The other draws do not depend on these.
        let client_loops = [0, 0, 1, 3][(seed / 4 % 4) as usize];
        let restless = matches!(seed % 8, 3 | 5..);
        let local_sessions = seed % 5 == 2;
        // Nor on this: most runs have near servers, quick disks, and begin with nothing.
        let mut rare = Rng::new(seed ^ 0x5EED_FA11);
        limits.stretch(&mut rare);
        faults.append(&mut draw_rare(&mut rare, faults_end, &limits));
        if rare.percent(10)
            && let Some(one) = permanent.iter_mut().find(|one| !matches!(one, Permanent::OneWay(..)))
        {
            *one = Permanent::SlowSyncs(one.server(), rare.pick(&SLOW_SYNCS));
            // If that server leads, an epoch of a few transactions is over before clients have their sessions back.
            limits.last_counter = u32::MAX;
        }
        // Nor on this, but they are more among the others' faults.
        faults.append(&mut move_leadership(&mut Rng::new(seed ^ 0x1EAD), faults_end, limits.servers()));
        faults.append(&mut slow_iterations(&mut Rng::new(seed ^ 0xB0_5E), faults_end, &limits));
        let founding =
            (rare.percent(8) && members.is_none()).then(|| Founding::draw(&mut rare, limits.voters)).map(|founding| {
                // An observer would keep the data of the ensemble that its last member founds again, and stay outside.
                Founding { absent: founding.absent.filter(|_| limits.observers == 0), ..founding }
            });
        let grows_from =
            (limits.voters == 5 && founding.is_none() && members.is_none() && rare.percent(25)).then_some(3);
        if grows_from.is_some() {
            faults.append(&mut grow(&mut rare, faults_end));
        }
        let late_blackout = (mode == Mode::Liveness && rare.percent(15)).then(|| rare.below(100) * MS);
        let mut durabilities = Vec::new();
        if matches!(seed % 17, 10 | 11) {
            durabilities = draw_durabilities(&mut Rng::new(seed ^ 0xF5_1C), limits.servers());
            // A failed sync drops writes.
            faults.retain(|planned| !matches!(planned.fault, Fault::FailSync(..)));
        }
        Plan {
            seed,
            mode,
            limits,
            faults,
            degradation: None,
            script: None,
            permanent,
            late_blackout,
            faults_end,
            founding,
            grows_from,
            members,
            clients,
            client_loops,
            restless,
            local_sessions,
            uses_observer_master,
            finalizes: !seed.is_multiple_of(3),
            memory: None,
            restores_subtrees: matches!(seed % 13, 7 | 11),
            durabilities,
            budgets: Budgets::draw(&mut Rng::new(seed ^ 0xB0D6)),
            defects: Defects::default(),
        }
    }
}

/// Returns the durability of each server: one that defers the fsync for all, or a mixture that may include `always`.
pub(crate) fn draw_durabilities(rng: &mut Rng, servers: usize) -> Vec<Durability> {
    let interval = |ms| Durability::Interval(Duration::from_millis(ms));
    let modes = [Durability::Always, interval(10), interval(300), Durability::Os];
    let common = rng.percent(60).then(|| rng.pick(&modes[1..]));
    (0..servers).map(|_| common.unwrap_or_else(|| rng.pick(&modes))).collect()
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Plan { seed, mode, clients, client_loops, restless, local_sessions, uses_observer_master, .. } = self;
        writeln!(f, "seed {seed} ({mode:?}), {clients} clients, faults stop at {} ms", self.faults_end / MS)?;
        writeln!(f, "client loops: {client_loops}, clients reauthenticate and switch servers: {restless}")?;
        writeln!(f, "local sessions: {local_sessions}, followers replicate to observers: {uses_observer_master}")?;
        writeln!(f, "finalized: {}", self.finalizes)?;
        writeln!(f, "{:?}", self.limits)?;
        writeln!(f, "{:?}", self.budgets)?;
        if !self.durabilities.is_empty() {
            writeln!(f, "durability: {:?}", self.durabilities)?;
        }
        if let Some(degradation) = &self.degradation {
            writeln!(f, "{degradation:?}")?;
        }
        if let Some(memory) = &self.memory {
            writeln!(f, "{memory:?}")?;
        }
        if let Some(founding) = &self.founding {
            writeln!(f, "{founding:?}")?;
        }
        if let Some(voters) = self.grows_from {
            writeln!(f, "grows from {voters} voters")?;
        }
        if let Some(members) = self.members {
            writeln!(f, "{members} members at first")?;
        }
        for (index, planned) in self.faults.iter().enumerate() {
            writeln!(f, "  [{index}] at {:>6} ms: {:?}", planned.at / MS, planned.fault)?;
        }
        for permanent in &self.permanent {
            writeln!(f, "  permanent: {permanent:?}")?;
        }
        if let Some(after) = self.late_blackout {
            writeln!(f, "  {} ms later: blackout", after / MS)?;
        }
        Ok(())
    }
}

/// Sizes and periods of one ensemble. Tiny ones are frequent: events that production has once a day (a new segment, a
/// snapshot, the end of an epoch's counter, a learner beyond the leader's memory) are to happen in every second of a
/// run.
#[derive(Clone, Debug)]
pub struct Limits {
    pub voters: usize,
    pub observers: usize,
    /// Zxids of an epoch.
    pub last_counter: u32,
    /// Transactions between snapshots.
    pub snap_count: u64,
    /// Bytes that a leader keeps in memory for learners.
    pub history_bytes: u64,
    pub segment_bytes: u64,
    pub batch_bytes: usize,
    pub writes_in_flight: usize,
    /// True if writes overlap by the rule of a real server. Otherwise they overlap whenever they can.
    pub paces_writes: bool,
    pub log_bug: InjectedBug,
    /// True if a disk runs its syncs at the same time, and not one after the other.
    pub has_parallel_disks: bool,
    pub keep: usize,
    /// True if consensus has the timeouts of a real server, and not those that follow from `silence`.
    pub has_default_timing: bool,
    /// Shortest silence that counts.
    pub silence: Time,
    /// Time for which clients are held without a leader.
    pub hold: Time,
    /// Time without a leader after which a server accepts read-only clients; `None`: never.
    pub read_only_after: Option<Time>,
    /// Session timeout that clients request.
    pub session_timeout: Time,
    /// A message between servers takes this and up to as much again.
    pub net_delay: Time,
    /// A server that is farther away than the others, and the delay of its messages, in place of `net_delay`.
    pub far: Option<(usize, Time)>,
    /// A step of a disk takes this and up to as much again.
    pub disk_delay: Time,
    /// Longest additional time of a sync, on all disks.
    pub sync_delay: Time,
    /// Largest error of a clock's rate, in parts per million.
    pub drift_ppm: u64,
    /// Approximate time between two actions of a client.
    pub client_pause: Time,
}

impl Limits {
    fn draw(rng: &mut Rng) -> Limits {
        Limits {
            voters: rng.pick(&[3, 3, 3, 5]),
            observers: rng.pick(&[0, 0, 0, 1]),
            last_counter: rng.pick(&[u32::MAX, u32::MAX, 15, 60]),
            snap_count: rng.pick(&[5, 20, 60, 1_000]),
            history_bytes: rng.pick(&[1 << 10, 8 << 10, 8 << 20]),
            segment_bytes: rng.pick(&[16 << 10, 16 << 10, 32 << 10]),
            batch_bytes: rng.pick(&[4 << 10, 8 << 10]),
            writes_in_flight: rng.pick(&[1, 1, 2]),
            paces_writes: false,
            log_bug: InjectedBug::default(),
            has_parallel_disks: false,
            keep: rng.pick(&[1, 2, 3]),
            has_default_timing: false,
            silence: rng.pick(&[60 * MS, 120 * MS, 250 * MS]),
            hold: rng.pick(&[300 * MS, 1_500 * MS]),
            read_only_after: None,
            session_timeout: rng.pick(&[300 * MS, 800 * MS, 4_000 * MS]),
            net_delay: rng.pick(&[50 * US, 50 * US, 300 * US, 3 * MS]),
            far: None,
            disk_delay: rng.pick(&[20 * US, 20 * US, 200 * US, MS]),
            sync_delay: 0,
            drift_ppm: rng.pick(&[0, 500, 20_000]),
            client_pause: rng.pick(&[5 * MS, 15 * MS, 40 * MS]),
        }
    }

    /// In some runs servers are far from each other, or one is far from the others, or all disks are slow for good.
    fn stretch(&mut self, rng: &mut Rng) {
        let distance = rng.pick(&[12 * MS, 25 * MS, 60 * MS]);
        match rng.below(16) {
            0 => self.net_delay = distance,
            1 => self.far = Some((rng.below(self.servers() as u64) as usize, distance)),
            2 => self.sync_delay = rng.pick(&SLOW_SYNCS),
            3 => self.use_network_volumes(true),
            4 => self.use_network_volumes(false),
            _ => {}
        }
        self.fit();
    }

    /// Makes the disks so slow, and the clients so busy, that servers try to overlap their writes.
    pub fn use_network_volumes(&mut self, are_parallel: bool) {
        self.has_parallel_disks = are_parallel;
        self.writes_in_flight = LogConfig::default().writes_in_flight;
        self.paces_writes = true;
        self.sync_delay = 12 * MS;
        self.client_pause = 5 * MS;
        self.segment_bytes = 64 << 10;
    }

    /// Sets the periods that an operator would choose for such distances and disks: a silence is longer than delays
    /// differ, and a session outlives a write.
    pub fn fit(&mut self) {
        let message = self.longest_message();
        self.silence = self.silence.max(2 * message);
        if self.is_slow() {
            // An epoch of a few transactions would be over before a far server has joined it.
            self.last_counter = u32::MAX;
        }
        // To the leader, to the others' disks, and back, perhaps behind other syncs; a client waits for two thirds of
        // its timeout.
        self.session_timeout = self.session_timeout.max(if message > 10 * MS { 8 * message } else { 0 });
        self.session_timeout = self.session_timeout.max(8 * self.sync_delay);
    }

    /// Least delay of a message between two servers; it takes up to twice as long.
    pub fn delay(&self, a: usize, b: usize) -> Time {
        self.far.filter(|(far, _)| [a, b].contains(far)).map_or(self.net_delay, |(_, delay)| delay)
    }

    /// Returns true if founding an ensemble takes so long that faults occur before all servers have been taken up.
    pub fn is_slow(&self) -> bool {
        self.longest_message() > 10 * MS || self.sync_delay > 0
    }

    pub fn longest_message(&self) -> Time {
        2 * self.far.map_or(self.net_delay, |(_, delay)| delay.max(self.net_delay))
    }

    pub fn servers(&self) -> usize {
        self.voters + self.observers
    }

    pub fn timing(&self) -> Timing {
        if self.has_default_timing {
            return Timing { silence_min: Duration::from_millis(170), ..Timing::default() };
        }
        let slow = self.silence * 4 + self.disk_delay * 500 + self.sync_delay * 4;
        Timing {
            heartbeat: Duration::from_nanos(self.silence / 6),
            silence_min: Duration::from_nanos(self.silence),
            silence_max: Duration::from_nanos(self.silence * 4),
            join: Duration::from_nanos(self.silence * 3),
            sync: Duration::from_nanos(self.silence * 40 + self.sync_delay * 20),
            // Slow is not stalled.
            disk_stall: Duration::from_nanos(slow),
            lag: Duration::from_nanos(slow),
            ..Timing::default()
        }
    }

    /// Time between two searches of the reaper.
    pub fn reap_interval(&self) -> Time {
        if self.has_default_timing { 10_000 * MS } else { 400 * MS }
    }

    /// Time without an iteration after which an event loop counts as hung.
    pub fn hung_after(&self) -> Time {
        self.silence * 5
    }

    pub fn log(&self) -> LogConfig {
        LogConfig {
            writes_in_flight: self.writes_in_flight,
            paces_writes: self.paces_writes,
            bug: self.log_bug,
            seal_after: Some(Duration::from_millis(30)),
            ..log_config(self.segment_bytes, self.batch_bytes)
        }
    }

    pub fn snapshots(&self) -> SnapshotConfig {
        // Derived from other limits, so that it does not change the random draws of a seed.
        let history_age = Duration::from_millis([0, 500, 60_000][(self.keep + self.writes_in_flight) % 3]);
        SnapshotConfig { keep: self.keep, history_age, block_bytes: 1 << 10, ..snapshot_config() }
    }
}

// Faults, as data. The server that a fault affects can depend on who leads at that moment; nothing else about it can.

/// Server that a fault affects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Who {
    Server(usize),
    /// The leader at that moment. Without a leader, the fault affects no server.
    Leader,
    /// A server that still leads although others have a leader of a newer epoch.
    Deposed,
    /// The n-th server that does not lead.
    Other(usize),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The process ends at once, and is started again after a while. The disk keeps all that it was given.
    Kill(Who, Time),
    /// The power fails; `CrashStyle` says which writes survive that were not synced.
    PowerLoss(Who, CrashStyle, Time),
    /// The power fails in the middle of the disk's n-th operation from now on.
    CrashDuring(Who, u64, CrashStyle, Time),
    /// The power of all servers fails.
    Blackout(CrashStyle, Time),
    /// The operator stops the server in an orderly way, and starts it again.
    Stop(Who, Time),
    Pause(Who, Time),
    /// One iteration of the event loops takes this long. The watchdog keeps running.
    SlowIteration(Who, Time),
    /// The first client loop has no iteration for this long. If the flag is set, it holds a copy of the tree meanwhile.
    HangClientLoop(Who, bool, Time),
    /// The link between two servers breaks; a new one can be made at once.
    Reset(Who, Who),
    /// Nothing gets from the first to the second for a while; the other way is open.
    CutOneWay(Who, Who, Time),
    /// Nothing gets between two servers.
    Cut(Who, Who, Time),
    /// Nothing gets from this server to any other, or the other way round.
    Isolate(Who, Time),
    /// This server hears the others, but is not heard.
    Mute(Who, Time),
    /// Messages from the first server to the second take this much longer, for a while.
    Clog(Who, Who, Time, Time),
    /// The disk takes this many times as long, for a while.
    SlowDisk(Who, u64, Time),
    HungDisk(Who, Time),
    /// Each sync takes at most this much longer, for a while.
    SlowSyncs(Who, Time, Time),
    /// The disk's n-th sync, write or directory sync from now on fails.
    FailSync(Who, u64),
    FailWrite(Who, u64),
    FailSyncDir(Who, u64),
    /// The server is started again, and the n-th read of its disk fails, once. The data is well.
    FailRead(Who, u64),
    /// The disk takes this many bytes more, then it is full for a while.
    FullDisk(Who, u64, Time),
    /// A bit of the log or of a snapshot changes; it is noticed when it is read.
    Rot(Who, u64),
    /// A bit of the epoch record changes, which holds the server's promises, and the server is started again.
    RotEpochs(Who, u64),
    /// The newest log files of the server are gone, and it is started again.
    LoseLogEnd(Who),
    /// All servers are started again, and the newest log files of all but this one are gone.
    LoseLogEnds(Who),
    /// The operator gives the server the list of all voters, and starts it, perhaps again.
    Reconfigure(usize),
    /// The operator starts the server with a configuration that lists no other one, for a while.
    RunAlone(Who, Time),
    /// The server is stopped, and comes back with an empty disk.
    ReplaceDisk(Who, Time),
    /// A follower of the leader forgets its promises, and then sees only the leader that it had deposed by them, for a
    /// while.
    MeetDeposed(Forgets, Time),
    /// The wall clock is set by this many milliseconds.
    SetWallClock(Who, i64),
    /// A client goes to another server without a word to the one that it leaves.
    MoveClient(usize),
    /// A client is not heard from for a while.
    SilenceClient(usize, Time),
    /// A client asks for the leadership of a server.
    MoveLeadership(usize, Who),
}

/// Ways in which a server forgets its promises.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Forgets {
    /// Its disk is replaced.
    All,
    /// Its epoch record is damaged.
    Epochs,
}

/// An ensemble that is founded by a formerly standalone server and has data (`ensemble.bootstrap`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Founding {
    pub founder: usize,
    /// Time until which it is standalone.
    pub alone: Time,
    /// A server that is not started before all faults have ended.
    pub absent: Option<usize>,
}

impl Founding {
    fn draw(rng: &mut Rng, voters: usize) -> Founding {
        let founder = rng.below(voters as u64) as usize;
        let absent = (founder + 1 + rng.below(voters as u64 - 1) as usize) % voters;
        Founding { founder, alone: (60 + rng.below(200)) * MS, absent: rng.percent(40).then_some(absent) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Planned {
    pub at: Time,
    pub fault: Fault,
}

/// Each seed has its own mixture: of the classes, some do not occur at all, others often.
const CLASSES: u64 = 14;

fn draw(rng: &mut Rng, faults_end: Time, servers: usize) -> Vec<Planned> {
    let weights: Vec<u64> = (0..CLASSES).map(|_| if rng.percent(45) { 1 + rng.below(4) } else { 0 }).collect();
    let total: u64 = weights.iter().sum();
    let pause = (60 + rng.below(300)) * MS;
    let mut faults = Vec::new();
    let mut at = 150 * MS;
    while total > 0 && at < faults_end {
        let class = draw_weighted(rng, &weights);
        let fault = one(rng, class, servers);
        faults.push(Planned { at, fault });
        at += pause / 4 + rng.below(pause * 3 / 2);
    }
    faults
}

/// Returns an index, with a probability in proportion to its weight.
pub(crate) fn draw_weighted(rng: &mut Rng, weights: &[u64]) -> usize {
    let mut left = rng.below(weights.iter().sum());
    let is_it = |weight: &u64| left.checked_sub(*weight).map(|rest| left = rest).is_none();
    weights.iter().position(is_it).expect("the number is below the sum of the weights")
}

fn who(rng: &mut Rng, servers: usize) -> Who {
    match rng.below(10) {
        0..5 => Who::Leader,
        5..8 => Who::Other(rng.below(servers as u64) as usize),
        _ => Who::Server(rng.below(servers as u64) as usize),
    }
}

fn other(rng: &mut Rng, servers: usize) -> Who {
    Who::Other(rng.below(servers as u64) as usize)
}

fn one(rng: &mut Rng, class: usize, servers: usize) -> Fault {
    let a_while = (20 + rng.below(600)) * MS;
    let soon = rng.below(80) * MS;
    let whom = who(rng, servers);
    match class {
        0 => Fault::Kill(whom, soon),
        1 => Fault::PowerLoss(whom, rng.pick(&CrashStyle::ALL), a_while),
        2 => Fault::CrashDuring(whom, rng.below(40), rng.pick(&CrashStyle::ALL), soon),
        3 if rng.percent(40) => Fault::Blackout(rng.pick(&CrashStyle::ALL), soon),
        3 => Fault::Stop(whom, soon),
        4 => Fault::Pause(whom, a_while),
        5 => match rng.below(3) {
            0 => Fault::Isolate(whom, a_while),
            1 => Fault::Mute(whom, a_while),
            _ => Fault::Cut(whom, other(rng, servers), a_while),
        },
        6 => Fault::CutOneWay(whom, other(rng, servers), a_while),
        7 => Fault::Reset(whom, other(rng, servers)),
        8 => Fault::Clog(whom, other(rng, servers), (1 + rng.below(60)) * MS, a_while),
        9 if rng.percent(30) => Fault::HungDisk(whom, a_while),
        9 => Fault::SlowDisk(whom, 2 + rng.below(60), a_while),
        10 => match rng.below(4) {
            0 => Fault::FailSync(whom, rng.below(6)),
            1 => Fault::FailWrite(whom, rng.below(6)),
            2 => Fault::FailSyncDir(whom, rng.below(3)),
            _ => Fault::FullDisk(whom, rng.below(40) << 10, a_while),
        },
        11 if rng.percent(50) => Fault::ReplaceDisk(whom, soon),
        11 => Fault::Rot(whom, rng.next_u64()),
        12 => Fault::SetWallClock(whom, rng.below(7_200_000) as i64 - 3_600_000),
        _ if rng.percent(60) => Fault::MoveClient(rng.below(8) as usize),
        _ => Fault::SilenceClient(rng.below(8) as usize, a_while * 2),
    }
}

/// Longest sync of a slow disk.
const SLOW_SYNCS: [Time; 3] = [60 * MS, 250 * MS, 1_000 * MS];

/// Faults that only some runs have, beside the others.
fn draw_rare(rng: &mut Rng, faults_end: Time, limits: &Limits) -> Vec<Planned> {
    let at = 150 * MS + rng.below(faults_end - 150 * MS);
    let servers = limits.servers();
    let a_while = (200 + rng.below(1_000)) * MS;
    match rng.below(16) {
        0 => vec![Planned { at, fault: Fault::SlowSyncs(who(rng, servers), rng.pick(&SLOW_SYNCS), a_while) }],
        1 => vec![Planned { at, fault: Fault::RotEpochs(who(rng, servers), rng.next_u64()) }],
        2 => depose(at, limits.silence, Forgets::All),
        3 => depose(at, limits.silence, Forgets::Epochs),
        4 => vec![Planned { at, fault: Fault::RunAlone(who(rng, servers), a_while) }],
        5 => vec![Planned { at, fault: Fault::FailRead(who(rng, servers), rng.below(30)) }],
        _ => Vec::new(),
    }
}

/// In some runs clients move the leadership, again and again.
fn move_leadership(rng: &mut Rng, faults_end: Time, servers: usize) -> Vec<Planned> {
    let moves = if rng.percent(20) { 1 + rng.below(8) } else { 0 };
    let one = |_| {
        let at = 150 * MS + rng.below(faults_end - 150 * MS);
        Planned { at, fault: Fault::MoveLeadership(rng.below(8) as usize, other(rng, servers)) }
    };
    (0..moves).map(one).collect()
}

/// In some runs iterations are slow: most end before the event loop counts as hung.
fn slow_iterations(rng: &mut Rng, faults_end: Time, limits: &Limits) -> Vec<Planned> {
    let count = if rng.percent(20) { 1 + rng.below(4) } else { 0 };
    let one = |_| {
        let at = 150 * MS + rng.below(faults_end - 150 * MS);
        let longest = rng.pick(&[limits.silence * 2, limits.hung_after(), limits.hung_after() * 2]);
        Planned { at, fault: Fault::SlowIteration(who(rng, limits.servers()), rng.below(longest)) }
    };
    (0..count).map(one).collect()
}

/// Three voters become five: the new ones are started, then the others again, one after the other.
fn grow(rng: &mut Rng, faults_end: Time) -> Vec<Planned> {
    let first = rng.below(3) as usize;
    let order = [3, 4, first, (first + 1) % 3, (first + 2) % 3];
    let step = (faults_end - 200 * MS) / 6;
    let planned =
        |(n, server): (usize, usize)| Planned { at: 200 * MS + n as Time * step, fault: Fault::Reconfigure(server) };
    order.into_iter().enumerate().map(planned).collect()
}

/// The others lose the leader, and elect another one; the old one does not notice that at once. Then one of them
/// forgets its promises, and meets the old leader.
pub fn depose(at: Time, silence: Time, forgets: Forgets) -> Vec<Planned> {
    let mut faults = vec![
        Planned { at, fault: Fault::Mute(Who::Leader, silence * 4) },
        // When the others are about to miss it, the leader hears nothing more from them either.
        Planned { at: at + silence * 8 / 10, fault: Fault::Isolate(Who::Leader, silence * 4) },
    ];
    // One of these comes between the election of the new leader and the end of the old one's timeout, if any does.
    let tries = (0..8).map(|n| at + silence * (21 + n) / 20);
    faults.extend(tries.map(|at| Planned { at, fault: Fault::MeetDeposed(forgets, silence * 4) }));
    faults
}

// Permanent faults of a run that asks for liveness: the ensemble must bear them as long as a quorum of voters is well
// and connected. Faults that always heal hide livelocks.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Permanent {
    Down(usize),
    /// The process stands still, its connections stay open.
    Paused(usize),
    /// No other server hears this one, which hears the others.
    Mute(usize),
    /// The server hears no other one, but is heard.
    Deaf(usize),
    /// No link between the two; both may have links to all others.
    Cut(usize, usize),
    /// Nothing gets from the first to the second.
    OneWay(usize, usize),
    HungDisk(usize),
    /// Each sync takes at most this much longer.
    SlowSyncs(usize, Time),
    /// The disk is full, and has no room for overwriting either.
    FullDisk(usize),
}

impl Permanent {
    /// The server that it happens to, or the first of two.
    pub fn server(self) -> usize {
        use Permanent::{Cut, Deaf, Down, FullDisk, HungDisk, Mute, OneWay, Paused, SlowSyncs};
        match self {
            Down(at) | Paused(at) | Mute(at) | Deaf(at) | HungDisk(at) | FullDisk(at) => at,
            Cut(at, _) | OneWay(at, _) | SlowSyncs(at, _) => at,
        }
    }
}

/// Faults that leave a quorum of mutually connected voters alone.
fn draw_permanent(rng: &mut Rng, voters: usize) -> Vec<Permanent> {
    let mut order: Vec<usize> = (0..voters).collect();
    for at in (1..voters).rev() {
        order.swap(at, rng.below(at as u64 + 1) as usize);
    }
    let (well, rest) = order.split_at(voters / 2 + 1);
    let mut permanent = Vec::new();
    for &server in rest {
        let one = rng.pick(well);
        permanent.push(match rng.below(9) {
            0 | 1 => Permanent::Down(server),
            2 => Permanent::Paused(server),
            3 => Permanent::Mute(server),
            4 => Permanent::Deaf(server),
            5 | 6 => Permanent::Cut(server, one),
            7 if rng.percent(50) => Permanent::OneWay(server, one),
            7 => Permanent::OneWay(one, server),
            _ if rng.percent(50) => Permanent::HungDisk(server),
            _ => Permanent::FullDisk(server),
        });
    }
    permanent
}
