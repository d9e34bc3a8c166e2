//! One machine: its files, its disk, and the server process that runs on them.

use super::client::{Client, Operation, SESSION_TIMEOUT_MS};
use super::plan::Plan;
use crate::trace::{MS, SECOND, Time};
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::Standing;
use ringkeeper_core::ids::{Epochs, Instant, ServerId, WallMs};
use ringkeeper_core::membership::{Member, Membership};
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::relocation::peer_addresses;
use ringkeeper_core::replica::{Input, ReconfigConfig, Replica, ReplicaConfig};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::{Message, Quorum, Timing};
use ringkeeper_node::{
    Clock, EventLoop, OnCorruption, PeerLinks, Queues, ReplicaLoop, recover_for_ensemble, recover_or_give_up,
};
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::recovery::Dirs;
use ringkeeper_txnlog::sim::{Rng, SimDevice, SimDisk};
use ringkeeper_txnlog::snapshot::{Origin, SnapshotHead};
use ringkeeper_txnlog::{Log, LogEvent};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Numbers of the machines that an entry names; none for 0.0.0.0.
pub(super) type Address = Vec<usize>;

/// Time after which a learner that lags stops serving, and a disk counts as stalled.
pub(super) const LAG: Time = 500 * MS;

/// A server's configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    /// `None` if the file is empty.
    pub(super) entries: Option<Membership>,
    pub(super) reconfig: bool,
    pub(super) leave: Option<u64>,
    pub(super) bootstrap: bool,
    /// What the oracle's file says, if there is one.
    pub(super) oracle: Option<bool>,
}

pub(super) struct Machine {
    pub(super) id: ServerId,
    /// The deployment whose clients use this machine.
    pub(super) deployment: usize,
    pub(super) files: Files,
    /// The entries of the machine's first start.
    pub(super) first_entries: Option<Membership>,
    pub(super) disk: SimDisk,
    /// The file `addresses` of the data directory.
    pub(super) recorded: Option<Membership>,
    pub(super) disk_hangs: bool,
    /// Time from which the process is to run; `None` while the machine is switched off.
    pub(super) starts: Option<Time>,
    pub(super) process: Option<Box<Process>>,
    /// Message with which the last start has failed.
    pub(super) refusal: Option<String>,
    /// Time at which its client last had a write acknowledged.
    pub(super) wrote: Time,
}

pub(super) struct Process {
    event_loop: EventLoop,
    device: SimDevice,
    pub(super) peers: Peers,
    pub(super) links: BTreeMap<ServerId, Link>,
    /// Processes with a superseded disk, by machine and start time.
    pub(super) rejected: Vec<(usize, Time)>,
    pub(super) started: Time,
    pub(super) client: Client,
    pub(super) is_due: bool,
    /// True if it accepts servers that it does not know.
    pub(super) takes_guests: bool,
}

/// One end of a link.
pub(super) struct Link {
    pub(super) machine: usize,
    /// Messages on their way to this end, with their times of arrival.
    pub(super) incoming: VecDeque<(Time, Message)>,
}

/// The simulation's time, as a server's clocks.
#[derive(Clone, Copy)]
struct At(Time);

impl Clock for At {
    fn now(&self) -> Instant {
        Instant(SECOND + self.0)
    }

    fn wall(&self) -> WallMs {
        WallMs(1_800_000_000_000 + (self.0 / MS) as i64)
    }
}

impl Machine {
    /// Starts the process, in the steps that the server program takes, or notes why it does not start.
    pub(super) fn start(&mut self, plan: &Plan, now: Time, rng: &mut Rng) {
        let has_peers =
            self.files.entries.as_ref().is_some_and(|entries| !entries.voters().without(self.id).is_empty());
        let (log, device, recovered) = open(&self.disk, has_peers, now, rng);
        let config = self.config(plan, rng);
        let mut replica = Replica::new(config, recovered.epochs, &recovered.tree, recovered.tail, Default::default());
        self.refusal = replica.would_leave().map(|ensemble| format!("start once with --leave {ensemble:016x}"));
        if self.refusal.is_some() {
            self.starts = None;
            return self.disk.restart();
        }
        let entries = self.files.entries.as_ref();
        if let Some(entries) = entries {
            replica.check_addresses(entries, self.recorded.as_ref(), |_| false);
        }
        let others = entries.iter().flat_map(|entries| entries.members()).filter(|(id, _)| *id != self.id);
        let configured: Vec<(ServerId, Address)> = others.map(|(id, member)| (id, address_of(member))).collect();
        let peers = Peers(Rc::new(RefCell::new(PeerState {
            own: self.id,
            listed: configured.iter().cloned().collect(),
            configured,
            awaited: replica.peers_not_to_dial(),
            to_record: entries.cloned(),
            may_record: replica.is_at_home() && !replica.has_edited_addresses(),
            inputs: self.files.oracle.map(|permits| Input::Oracle { permits }).into_iter().collect(),
            requests: Vec::new(),
        })));
        let mut replica = ReplicaLoop::new(replica, recovered.tree, log, Queues::new(0, |_| {}));
        replica.io.link(Box::new(peers.clone()));
        let frontend = FrontendConfig { upgrade_sessions: plan.local_sessions, ..FrontendConfig::default() };
        self.process = Some(Box::new(Process {
            event_loop: EventLoop::Whole(replica, Frontend::new(frontend)),
            device,
            peers,
            links: BTreeMap::new(),
            rejected: Vec::new(),
            started: now,
            client: Client::default(),
            is_due: true,
            takes_guests: self.files.reconfig,
        }));
    }

    fn config(&self, plan: &Plan, rng: &mut Rng) -> ReplicaConfig {
        let standalone = ReplicaConfig {
            seed: rng.next_u64(),
            defects: plan.defects,
            leave: self.files.leave,
            reconfig_enabled: self.files.reconfig,
            max_session_timeout_ms: SESSION_TIMEOUT_MS,
            snap_count: [20, 1_000][plan.seed as usize / 2 % 2],
            prepare: PrepareConfig { skip_acl: true, ..PrepareConfig::default() },
            ..ReplicaConfig::default()
        };
        let Some(members) = self.files.entries.clone() else { return standalone };
        let ms = Duration::from_millis;
        ReplicaConfig {
            id: self.id,
            quorum: Quorum::majority(members.voters().iter()),
            reconfig: Some(ReconfigConfig { standalone: false, members }),
            bootstrap: self.files.bootstrap,
            timing: Timing {
                heartbeat: ms(40),
                silence_min: ms(160),
                silence_max: ms(480),
                join: ms(300),
                sync: ms(3_000),
                disk_stall: Duration::from_nanos(LAG),
                lag: Duration::from_nanos(LAG),
                ..Timing::default()
            },
            history_bytes: [1 << 10, 8 << 20][plan.seed as usize % 2],
            hold_clients: ms(300),
            local_sessions: plan.local_sessions,
            uses_observer_master: plan.uses_observer_master,
            ..standalone
        }
    }

    /// Writes the files that a running server writes: the record of its entries, and the replicated members.
    pub(super) fn write_files(&mut self, plan: &Plan) {
        let Some(process) = &self.process else { return };
        let mut peers = process.peers.0.borrow_mut();
        if peers.may_record
            && let Some(entries) = peers.to_record.take()
        {
            self.recorded = Some(entries);
        }
        let members = process.replica().membership().map(|current| &*current.members);
        let members = members.filter(|members| members.get(self.id).is_some() && !plan.read_only_files);
        if let (Some(members), Some(entries)) = (members, &mut self.files.entries)
            && members != entries
            && process.is_serving()
            && process.replica().is_at_replicated_address()
        {
            let wildcard = entries.get(self.id).filter(|own| own.is_wildcard());
            *entries = wildcard.map_or_else(|| members.clone(), |own| members.clone().with_peers(self.id, &own.peers));
        }
    }

    pub(super) fn set_oracle(&mut self, permits: bool) {
        self.files.oracle = Some(permits);
        if let Some(process) = &mut self.process {
            process.bring(Input::Oracle { permits });
        }
    }
}

impl Process {
    fn replica_loop(&self) -> &ReplicaLoop {
        let EventLoop::Whole(replica, _) = &self.event_loop else { unreachable!("the process has one executor") };
        replica
    }

    pub(super) fn replica(&self) -> &Replica {
        &self.replica_loop().io.replica
    }

    pub(super) fn with_tree<T>(&self, look: impl FnOnce(&Tree) -> T) -> T {
        look(&self.replica_loop().tree())
    }

    pub(super) fn is_serving(&self) -> bool {
        self.with_tree(|tree| self.replica().status(tree).serving)
    }

    /// Returns true if everything that it has applied is on its disk.
    pub(super) fn is_durable(&self) -> bool {
        self.with_tree(Tree::last_zxid) <= self.replica_loop().io.durable()
    }

    pub(super) fn bring(&mut self, input: Input) {
        self.peers.0.borrow_mut().inputs.push(input);
        self.is_due = true;
    }

    pub(super) fn tick(&mut self, now: Time) {
        self.event_loop.tick(At(now).now());
        if !self.client.is_connected() && self.is_serving() {
            self.client.connect(&mut self.event_loop, At(now).now());
        }
        self.is_due = true;
    }

    pub(super) fn send(&mut self, now: Time, operation: Operation) {
        self.client.send(&mut self.event_loop, At(now).now(), operation);
        self.is_due = true;
    }

    /// Lets the disk take a few steps.
    pub(super) fn use_disk(&mut self, rng: &mut Rng) {
        for _ in 0..rng.below(12) {
            if self.device.is_idle() {
                return;
            }
            if let waiting @ 1.. = self.device.waiting().len() {
                self.device.step(rng.below(waiting as u64) as usize);
                self.is_due |= self.device.has_rung();
            }
        }
    }

    /// Runs one iteration. Returns the answer that the client has got, or the reason for which the process must exit.
    pub(super) fn iterate(&mut self, now: Time) -> Result<Option<(Operation, i32)>, String> {
        self.event_loop.iterate(&At(now)).map_err(|halted| halted.0)?;
        let answer = self.client.receive(&mut self.event_loop);
        self.is_due = self.event_loop.end_iteration(&At(now)).map_err(|halted| halted.0)?;
        Ok(answer)
    }
}

fn open(disk: &SimDisk, has_peers: bool, now: Time, rng: &mut Rng) -> (Log, SimDevice, ringkeeper_node::Recovered) {
    let log = LogConfig {
        segment_bytes: 32 << 10,
        batch_bytes: 8 << 10,
        recycle: 1,
        reserve_bytes: 8 << 10,
        retry_after: Duration::from_millis(20),
        prepare_rate: 0,
        look_every: None,
        ..LogConfig::default()
    };
    let snapshots = SnapshotConfig { level: -5, rate: 0, parallel: false, ..SnapshotConfig::default() };
    let dirs = Dirs::one(Arc::new(disk.clone()));
    let recover = if has_peers { recover_for_ensemble } else { recover_or_give_up };
    let (recovery, recovered) =
        recover(&dirs, &log, &snapshots, OnCorruption::GiveUp).expect("no disk is corrupted here");
    let (log, device) = Log::simulated(recovery, rng.next_u64(), At(now).now()).expect("no disk fails here");
    (log, device, recovered)
}

/// Returns a new disk with this state, as `ringkeeper restore` writes it.
pub(super) fn restored_disk(mut tree: Tree, rng: &mut Rng) -> SimDisk {
    let disk = SimDisk::new(rng.next_u64());
    let (mut log, device, _) = open(&disk, false, 0, rng);
    let run = |log: &mut Log, mut feed: Option<&mut Tree>| loop {
        let mut events = Vec::new();
        log.poll(At(0).now(), &mut events);
        if events.iter().any(|event| matches!(event, LogEvent::EpochsSaved(_) | LogEvent::SnapshotDone { .. })) {
            return;
        }
        if let Some(tree) = feed.take_if(|_| log.snapshot_wants_more()) {
            let mut bytes = log.snapshot_buffer();
            while !tree.snapshot_slice(usize::MAX, &mut bytes) {}
            log.snapshot_chunk(ringkeeper_txnlog::snapshot::Chunk::State(bytes), true);
        }
        if !device.waiting().is_empty() {
            device.step(0);
        }
    };
    let (epoch, ensemble) = (tree.last_zxid().epoch(), rng.next_u64() | 1);
    log.save_epochs(Epochs {
        accepted: epoch,
        current: epoch,
        ensemble,
        standing: Standing::Member,
        ..Epochs::default()
    });
    run(&mut log, None);
    tree.snapshot_abort();
    let head = tree.snapshot_begin();
    let (zxid, digest, nodes, sessions) = (head.zxid, head.digest, head.nodes, head.sessions);
    let head = SnapshotHead { zxid, digest, nodes, sessions, wall: At(0).wall() };
    log.begin_snapshot(head, Origin::Installed).expect("the log is empty");
    run(&mut log, Some(&mut tree));
    disk.copy()
}

fn address_of(member: &Member) -> Address {
    member.peers.iter().filter_map(|peer| peer.host.strip_prefix("host")?.parse().ok()).collect()
}

/// What a process has told its links.
#[derive(Clone)]
pub(super) struct Peers(pub(super) Rc<RefCell<PeerState>>);

pub(super) struct PeerState {
    own: ServerId,
    configured: Vec<(ServerId, Address)>,
    pub(super) listed: BTreeMap<ServerId, Address>,
    pub(super) awaited: ServerSet,
    /// The entries of this start, until they are recorded.
    to_record: Option<Membership>,
    may_record: bool,
    inputs: Vec<Input>,
    pub(super) requests: Vec<(ServerId, LinkRequest)>,
}

#[allow(clippy::large_enum_variant, reason = "nearly all are messages")]
pub(super) enum LinkRequest {
    Send(Message),
    Unlink,
    Reject,
}

impl PeerLinks for Peers {
    fn deliver(&self, inputs: &mut Vec<Input>) {
        inputs.append(&mut self.0.borrow_mut().inputs);
    }

    fn send(&self, to: ServerId, message: &Message) {
        self.0.borrow_mut().requests.push((to, LinkRequest::Send(message.clone())));
    }

    fn unlink(&self, peer: ServerId) {
        self.0.borrow_mut().requests.push((peer, LinkRequest::Unlink));
    }

    fn reject(&self, peer: ServerId) {
        self.0.borrow_mut().requests.push((peer, LinkRequest::Reject));
    }

    fn flush(&self) {}

    fn set_members(&self, members: &Membership) {
        let state = &mut *self.0.borrow_mut();
        state.listed = peer_addresses(state.own, members, &state.configured, address_of);
    }

    fn use_configured_members(&self) {
        let state = &mut *self.0.borrow_mut();
        state.listed = state.configured.iter().cloned().collect();
    }

    fn stop_dialling(&self, peers: ServerSet) {
        self.0.borrow_mut().awaited = peers;
    }

    fn record_addresses(&self) {
        self.0.borrow_mut().may_record = true;
    }
}
