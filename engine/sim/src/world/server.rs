//! A server: its disk and clocks, which stay, and its process, which comes and goes.

use super::iterations::TICK;
use crate::plan::Plan;
use crate::server::{Cable, ServerClock};
use crate::trace::{MS, Time};
use core::time::Duration;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::{ConnId, Epoch, Epochs, ServerId, Zxid};
use ringkeeper_core::membership::Membership;
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::{ReconfigConfig, Replica, ReplicaConfig};
use ringkeeper_core::session::PasswordKey;
use ringkeeper_core::voters::VoterSet;
use ringkeeper_core::zab::{Quorum, RoleChange};
use ringkeeper_node::{
    ClientLoop, Clock, EventLoop, LinkLoop, LinkQueues, OnCorruption, QueuedLinks, Queues, REPLICA, Recovered,
    ReplicaLoop, TreeRef, Watchdog, recover_or_give_up,
};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Recovery};
use ringkeeper_txnlog::sim::{Rng, SimDevice, SimDisk, Waiting};
use ringkeeper_txnlog::{Log, epochs};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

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

pub struct Process {
    /// Executors, that of the replica first.
    pub executors: Vec<Executor>,
    /// Executors that others have woken: a bit for each.
    woken: Arc<AtomicU64>,
    /// Connections that were accepted: client loops get them round-robin.
    accepted: usize,
    pub device: SimDevice,
    pub cable: Cable,
    /// `None` if the links are on the replica's executor.
    pub link_executor: Option<LinkExecutor>,
    pub watchdog: Watchdog,
    pub disk_scheduled: bool,
    /// Sync that the disk has begun.
    pub syncing: Option<Waiting>,
    pub role: RoleChange,
    /// Last transaction on its disk, as the trace has told it.
    pub durable: Zxid,
    pub stopping: bool,
}

pub struct Executor {
    pub event_loop: EventLoop,
    pub iteration_scheduled: bool,
    pub held: Option<ringkeeper_node::HeldTree>,
    pub hung_until: Time,
}

pub struct LinkExecutor {
    pub link_loop: LinkLoop,
    pub iteration_scheduled: bool,
    is_woken: Arc<AtomicBool>,
}

impl Process {
    /// Returns true if the replica has woken the links' executor since the last call.
    pub fn take_links_woken(&self) -> bool {
        self.link_executor.as_ref().is_some_and(|links| links.is_woken.swap(false, Ordering::Relaxed))
    }

    pub fn replica(&self) -> &ReplicaLoop {
        match &self.executors[REPLICA].event_loop {
            EventLoop::Whole(replica, _) | EventLoop::Replica(replica) => replica,
            EventLoop::Clients(_) => unreachable!("the replica has the first executor"),
        }
    }

    pub fn replica_mut(&mut self) -> &mut ReplicaLoop {
        self.executors[REPLICA].event_loop.replica().expect("the replica has the first executor")
    }

    pub fn tree(&self) -> TreeRef<'_> {
        self.replica().tree()
    }

    /// Returns the executor that the next connection goes to.
    pub fn next_for_clients(&mut self) -> usize {
        self.accepted += 1;
        match self.executors.len() - 1 {
            0 => REPLICA,
            client_loops => 1 + self.accepted % client_loops,
        }
    }

    pub fn executor_of(&self, conn: ConnId) -> usize {
        if self.executors.len() == 1 { REPLICA } else { 1 + usize::from(conn.frontend) }
    }

    /// Returns the executors that others have woken since the last call.
    pub fn take_woken(&self) -> Vec<usize> {
        let woken = self.woken.swap(0, Ordering::Relaxed);
        (0..self.executors.len()).filter(|executor| woken >> executor & 1 != 0).collect()
    }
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

    /// Starts the process. `alone`: its configuration lists no other server.
    // The new process would take 160 KB of the stack in every event.
    #[inline(never)]
    pub fn start(&mut self, plan: &Plan, alone: bool, now: Time, rng: &mut Rng) -> Result<Recovered, OpenError> {
        self.life += 1;
        self.clock.origin = rng.below(1_000_000) * MS;
        let (log, snapshots) = (plan.limits.log(), plan.limits.snapshots());
        let (recovery, mut recovered) = recover_or_give_up(&dirs(&self.disk), &log, &snapshots, OnCorruption::GiveUp)?;
        let (log, device) = Log::simulated(recovery, rng.next_u64(), self.clock.read(now).now())?;
        let config = self.config(plan, alone || self.runs_alone, rng.next_u64());
        let tail = std::mem::take(&mut recovered.tail);
        let tree = std::mem::take(&mut recovered.tree);
        let replica = Replica::new(config, recovered.epochs, &tree, tail, recovered.replayed_log);
        let woken = Arc::new(AtomicU64::new(0));
        let bits = Arc::clone(&woken);
        let queues = Queues::new(plan.client_loops, move |executor| {
            bits.fetch_or(1 << executor, Ordering::Relaxed);
        });
        let mut replica = ReplicaLoop::new(replica, tree, log, Arc::clone(&queues));
        let cable = Cable::default();
        replica.io.link(Box::new(cable.clone()));
        let link_executor = (plan.client_loops >= 2).then(|| {
            let is_woken = Arc::new(AtomicBool::new(false));
            let flag = Arc::clone(&is_woken);
            let queues = LinkQueues::new(queues, move || flag.store(true, Ordering::Relaxed));
            replica.io.link(Box::new(QueuedLinks::new(Arc::clone(&queues))));
            LinkExecutor {
                link_loop: LinkLoop::new(Box::new(cable.clone()), queues),
                iteration_scheduled: false,
                is_woken,
            }
        });
        let clients: Vec<EventLoop> = (0..plan.client_loops)
            .map(|index| EventLoop::Clients(ClientLoop::new(&replica, index, frontend(plan))))
            .collect();
        let first = match clients.is_empty() {
            true => EventLoop::Whole(replica, Frontend::new(frontend(plan))),
            false => EventLoop::Replica(replica),
        };
        let executors = [first].into_iter().chain(clients);
        let (tick, hung_after) = (Duration::from_nanos(TICK), Duration::from_nanos(plan.limits.hung_after()));
        let heartbeat = plan.limits.timing().heartbeat;
        self.process = Some(Process {
            executors: executors
                .map(|event_loop| Executor { event_loop, iteration_scheduled: false, held: None, hung_until: 0 })
                .collect(),
            woken,
            accepted: 0,
            device,
            cable,
            link_executor,
            watchdog: Watchdog::new(id(self.at), heartbeat, tick, hung_after, self.clock.read(now).now()),
            disk_scheduled: false,
            syncing: None,
            role: RoleChange::Looking,
            durable: Zxid::ZERO,
            stopping: false,
        });
        Ok(recovered)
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
                ..PrepareConfig::default()
            },
            snap_count: limits.snap_count,
            reap_interval: Duration::from_millis(400),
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

fn dirs(disk: &SimDisk) -> Dirs {
    Dirs::one(Arc::new(disk.clone()))
}

fn frontend(plan: &Plan) -> FrontendConfig {
    FrontendConfig {
        defects: plan.defects,
        upgrade_sessions: plan.local_sessions,
        iteration_work: plan.budgets.frontend,
        ..FrontendConfig::default()
    }
}
