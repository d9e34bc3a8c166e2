//! A server: its disk and clocks, which stay, and its process, which comes and goes.

use super::iterations::TICK;
use crate::plan::Plan;
use crate::server::{self, ServerClock, Storage, dirs};
use crate::trace::{MS, Time};
use core::time::Duration;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::{Epoch, Epochs, ServerId, Zxid};
use ringkeeper_core::membership::Membership;
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::{ReconfigConfig, ReplicaConfig};
use ringkeeper_core::session::PasswordKey;
use ringkeeper_core::voters::VoterSet;
use ringkeeper_core::zab::{Quorum, RoleChange};
use ringkeeper_event_loop::{Clock as _, Watchdog};
use ringkeeper_txnlog::config::LogConfig;
use ringkeeper_txnlog::epochs;
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Ignore, Recovery, Summary};
use ringkeeper_txnlog::sim::{Rng, SimDisk, Waiting};
use std::collections::BTreeMap;

pub struct Server {
    /// Its number, from 0; its id is one more.
    pub at: usize,
    pub disk: SimDisk,
    pub clock: ServerClock,
    /// Number of times that it was started.
    pub life: u32,
    pub process: Option<Process>,
    /// Time until which the event loops do nothing: the process is stopped, or an iteration is slow.
    pub paused_until: Time,
    /// Time until which the whole process is stopped, its watchdog included.
    pub stopped_until: Time,
    /// Factor by which the disk takes longer, and the time until which it does.
    pub slow: (u64, Time),
    /// Longest additional time of a sync, and the time until which it applies.
    pub slow_syncs: (Time, Time),
    /// Time until which the disk does nothing.
    pub hung_until: Time,
    /// It has everything that it ever acknowledged: neither was its disk replaced, nor has it rotted, since an
    /// established leader last took the server up.
    pub sound: bool,
    /// An established leader has taken it up, or there was nothing to be taken up for: it has all committed
    /// transactions, or will learn them.
    pub joined: bool,
    /// Its configuration lists no other server.
    pub runs_alone: bool,
    pub alone_since: Time,
    /// It has written while it ran alone, and no leader of the ensemble has taken it up since.
    pub strayed: bool,
    /// Voters in its configuration; none before it is set up.
    pub voters: usize,
    /// A fault of its disk has been asked for in this life, so that the process may have to end.
    pub disk_faults: bool,
    /// Unsynced writes that its disk keeps if the power fails in the middle of an operation, and the time after which
    /// it is started again.
    pub crashes: Option<(ringkeeper_txnlog::sim::CrashStyle, Time)>,
    /// The newest epoch that it was seen to have promised durably.
    pub promised: Epoch,
    /// The end of the history with which it has last joined a leader.
    pub reported_last: Zxid,
    /// The last time at which it was seen to lead.
    pub led: Time,
}

pub type Process = server::Process<ProcessState>;

/// The world's state for one process.
pub struct ProcessState {
    pub watchdog: Watchdog,
    pub disk_scheduled: bool,
    /// Sync that a serial disk has begun.
    pub syncing: Option<Waiting>,
    /// Syncs that a parallel disk has begun, and their ends.
    pub parallel_syncs: Vec<(Waiting, Time)>,
    /// Time of the last event that was queued for a deadline of the log.
    pub log_deadline_at: Time,
    pub role: RoleChange,
    /// Last transaction on its disk, as the trace has told it.
    pub durable: Zxid,
    pub stopping: bool,
}

impl Server {
    /// Returns true for a member that has lost nothing.
    pub fn has_everything(&self) -> bool {
        self.sound && self.joined
    }

    pub fn stop_until(&mut self, until: Time) {
        self.stopped_until = self.stopped_until.max(until);
        self.paused_until = self.paused_until.max(until);
    }

    pub fn new(at: usize, plan: &Plan, rng: &mut Rng) -> Server {
        let most = plan.limits.drift_ppm;
        let all = plan.limits.voters;
        let voters = plan.grows_from.map_or(all, |voters| if at < voters || at >= all { voters } else { 0 });
        let drift_ppm = if most == 0 { 0 } else { rng.below(2 * most + 1) as i64 - most as i64 };
        Server {
            at,
            disk: SimDisk::new(rng.next_u64()),
            clock: ServerClock { drift_ppm, origin: 0, wall_offset: 0 },
            life: 0,
            process: None,
            paused_until: 0,
            stopped_until: 0,
            slow: (1, 0),
            slow_syncs: (0, 0),
            hung_until: 0,
            sound: true,
            joined: plan.founding.is_some_and(|founding| founding.founder == at),
            runs_alone: false,
            alone_since: 0,
            strayed: false,
            voters,
            disk_faults: false,
            crashes: None,
            promised: Epoch(0),
            reported_last: Zxid::ZERO,
            led: 0,
        }
    }

    /// Returns the last transaction that a start would find on a disk. Nothing is changed, and no state is built.
    pub fn stored(plan: &Plan, disk: &SimDisk) -> Result<Zxid, OpenError> {
        Ok(recovery(plan, disk)?.replay(&mut Ignore)?.last)
    }

    /// Returns a copy of the disk with what the server's durability lets it acknowledge.
    pub fn acknowledged_disk(&self, plan: &Plan) -> SimDisk {
        if plan.durability_of(self.at).defers_fsync() { self.disk.copy_with_cache() } else { self.disk.copy() }
    }

    /// Returns the epochs on a disk, unless their record is damaged or missing.
    pub fn stored_epochs(disk: &SimDisk) -> Option<Epochs> {
        epochs::load(disk).ok().flatten()
    }

    /// Gives `sink` all transactions of the log.
    pub fn read_log(plan: &Plan, disk: &SimDisk, mut sink: impl FnMut(&Frame<'_>)) {
        let frames = recovery(plan, disk).map(|recovery| {
            recovery.frames(None, |frame, _| {
                sink(frame);
                Ok(())
            })
        });
        frames.and_then(|frames| frames).expect("the disk of a standalone server has no faults");
    }

    /// Starts the process, and returns what it has found on its disk. `alone`: its configuration lists no other server.
    // The new process would take 160 KB of the stack in every event.
    #[inline(never)]
    pub fn start(
        &mut self,
        plan: &Plan,
        alone: bool,
        now: Time,
        rng: &mut Rng,
    ) -> Result<(Summary, Epochs), OpenError> {
        self.life += 1;
        self.clock.origin = rng.below(1_000_000) * MS;
        let (limits, now) = (&plan.limits, self.clock.read(now).now());
        let log = LogConfig { durability: plan.durability_of(self.at), ..limits.log() };
        let mut storage = Storage::open(&self.disk, &log, &limits.snapshots(), false, now, rng)?;
        let found = (storage.recovered.summary.clone(), storage.recovered.epochs);
        let replica = storage.recovered.replica(self.config(plan, alone || self.runs_alone, rng.next_u64()));
        let frontend = FrontendConfig {
            defects: plan.defects,
            prepare: PrepareConfig { defects: plan.defects, ..PrepareConfig::default() },
            upgrade_sessions: plan.local_sessions,
            iteration_work: plan.budgets.frontend,
            ..FrontendConfig::default()
        };
        let (tick, hung_after) = (Duration::from_nanos(TICK), Duration::from_nanos(limits.hung_after()));
        let state = ProcessState {
            watchdog: Watchdog::new(id(self.at), limits.timing().heartbeat, tick, hung_after, now),
            disk_scheduled: false,
            syncing: None,
            parallel_syncs: Vec::new(),
            log_deadline_at: 0,
            role: RoleChange::Looking,
            durable: Zxid::ZERO,
            stopping: false,
        };
        self.process = Some(Process::new(replica, storage, plan.client_loops, frontend, state));
        Ok(found)
    }

    fn config(&self, plan: &Plan, alone: bool, seed: u64) -> ReplicaConfig {
        let limits = &plan.limits;
        let timeout_ms = (limits.session_timeout / MS) as i32;
        // A joining server has its own line beside those of the members.
        let listed = (0..self.voters).filter(|at| plan.members.is_none_or(|members| *at < members || *at == self.at));
        let listed: VoterSet = listed.map(id).collect();
        let reconfig = plan.members.is_some().then(|| ReconfigConfig {
            standalone: false,
            members: Membership::replacement(&lines(listed), false).expect("the lines are well"),
        });
        ReplicaConfig {
            id: id(self.at),
            quorum: if alone { Quorum::majority([id(self.at)]) } else { Quorum::majority(listed.iter()) },
            reconfig_enabled: reconfig.is_some(),
            reconfig,
            bootstrap: !alone && plan.founding.is_some_and(|founding| founding.founder == self.at),
            timing: limits.timing(),
            history_bytes: limits.history_bytes,
            seed,
            password_key: Some(PasswordKey::new(&seed.to_le_bytes())),
            hold_clients: Duration::from_nanos(limits.hold),
            read_only_after: limits.read_only_after.map(Duration::from_nanos),
            local_sessions: plan.local_sessions,
            // Only the operator finalizes an ensemble that has taken over from ZooKeeper.
            took_over: !plan.finalizes,
            uses_observer_master: plan.uses_observer_master,
            defects: plan.defects,
            tick: Duration::from_millis(50),
            min_session_timeout_ms: timeout_ms,
            max_session_timeout_ms: timeout_ms,
            last_counter: limits.last_counter,
            work_budget: plan.budgets.replica,
            txn_znodes: plan.budgets.txn_znodes,
            prepare: PrepareConfig {
                extended_types: true,
                skip_acl: plan.members.is_some(),
                defects: plan.defects,
                ..PrepareConfig::default()
            },
            snap_count: limits.snap_count,
            reap_interval: Duration::from_nanos(limits.reap_interval()),
            ..ReplicaConfig::default()
        }
    }

    pub fn process(&mut self, life: u32) -> Option<&mut Process> {
        if self.life == life { self.process.as_mut() } else { None }
    }
}

/// Returns the lines of these members, of their groups and weights.
pub fn lines(members: VoterSet) -> String {
    let mut lines: Vec<String> = members.iter().map(|id| format!("server.{0}=host{0}:2888:3888;2181", id.0)).collect();
    if members.is_weighted() {
        let mut groups: BTreeMap<usize, Vec<String>> = BTreeMap::new();
        for (id, group, weight) in members.shares() {
            groups.entry(group).or_default().push(id.0.to_string());
            lines.push(format!("weight.{}={weight}", id.0));
        }
        lines.extend(groups.into_iter().map(|(group, ids)| format!("group.{group}={}", ids.join(":"))));
    }
    lines.join(",")
}

pub fn id(at: usize) -> ServerId {
    ServerId(at as u8 + 1)
}

pub fn number(id: ServerId) -> usize {
    usize::from(id.0) - 1
}

fn recovery(plan: &Plan, disk: &SimDisk) -> Result<Recovery, OpenError> {
    Recovery::open(dirs(disk), plan.limits.log(), plan.limits.snapshots())
}
