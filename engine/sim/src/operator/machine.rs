//! One machine: its files, its disk, and the server process that runs on them.

use super::client::{Client, Operation, SESSION_TIMEOUT_MS};
use super::links::Link;
use super::plan::Plan;
use crate::server::{self, ServerClock, Storage, log_config, snapshot_config};
use crate::trace::{MS, Time};
use ringkeeper_core::defect::{Defect, Defects};
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::{Epochs, Instant, ServerId, Standing, Zxid};
use ringkeeper_core::link_rules::{ClaimHistory, Dialler, EnsembleKey, Trust, Voucher};
use ringkeeper_core::membership::Membership;
use ringkeeper_core::prepare::PrepareConfig;
use ringkeeper_core::replica::{Input, LogSinceSnapshot, ReconfigConfig, ReplicaConfig};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::{FormerEnsembles, Quorum, Timing};
use ringkeeper_event_loop::{Clock, Halted, REPLICA, Recovered};
use ringkeeper_txnlog::config::{Durability, LogConfig};
use ringkeeper_txnlog::sim::{Rng, SimDisk};
use ringkeeper_txnlog::snapshot::{Origin, SnapshotHead};
use ringkeeper_txnlog::{Log, LogEvent};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time after which a learner that lags stops serving, and a disk counts as stalled.
pub(super) const LAG: Time = 500 * MS;

/// A server's configuration.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
pub(super) struct Files {
    /// `None` if the file is empty.
    pub(super) entries: Option<Membership>,
    pub(super) reconfig: bool,
    pub(super) leave: Option<u64>,
    pub(super) bootstrap: bool,
    /// What the oracle's file says, if there is one.
    pub(super) oracle: Option<bool>,
    pub(super) durability: Durability,
    /// It does not verify its own snapshots, like the last release.
    pub(super) skips_verification: bool,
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
    /// The file `former-ensembles`.
    pub(super) former_ensembles: FormerEnsembles,
    /// The file `ensemble-key`.
    pub(super) key: Option<EnsembleKey>,
    pub(super) disk_hangs: bool,
    /// Time from which the process is to run; `None` while the machine is switched off.
    pub(super) starts: Option<Time>,
    pub(super) process: Option<Process>,
    /// Message with which the last start has failed.
    pub(super) refusal: Option<String>,
    /// Time at which its client last had a write acknowledged.
    pub(super) wrote: Time,
}

/// A process with one executor.
pub(super) type Process = server::Process<ProcessState>;

pub(super) struct ProcessState {
    /// The entries of this start, until they are recorded.
    to_record: Option<Membership>,
    pub(super) links: BTreeMap<ServerId, Link>,
    pub(super) claims: BTreeMap<ServerId, ClaimHistory>,
    /// One for each listed peer. An address is the number of a machine.
    pub(super) diallers: BTreeMap<ServerId, Dialler<usize>>,
    pub(super) incarnation: u64,
    pub(super) trust: Trust,
    /// The last voucher that it has sent as the leader.
    pub(super) voucher: Option<Voucher>,
    pub(super) started: Time,
    pub(super) client: Client,
    pub(super) is_due: bool,
    /// True if it accepts servers that it does not know.
    pub(super) takes_guests: bool,
    /// The digests of the states that it has served.
    pub(super) served: BTreeMap<Zxid, u64>,
    /// A machine that has served another state at one of those zxids, and since when both have been serving.
    pub(super) differs_from: Option<(usize, Time)>,
}

/// The clocks of all machines are exact.
fn clock(now: Time) -> impl Clock {
    ServerClock::default().read(now)
}

impl Machine {
    /// Starts the process, in the steps that the server program takes, or notes why it does not start.
    pub(super) fn start(&mut self, plan: &Plan, now: Time, rng: &mut Rng) {
        let has_peers =
            self.files.entries.as_ref().is_some_and(|entries| !entries.voters().without(self.id).is_empty());
        let log = LogConfig { durability: self.files.durability, bug: plan.log_bug, ..default_log() };
        let mut storage = open(&self.disk, has_peers, &log, clock(now).now(), rng);
        // Each process counts the transactions until its next snapshot from zero.
        storage.recovered.replayed_log = LogSinceSnapshot::default();
        let mut replica = storage.recovered.replica(self.config(plan, rng));
        self.refusal = replica.would_leave().map(|ensemble| format!("start once with --leave {ensemble:016x}"));
        if self.refusal.is_some() {
            self.starts = None;
            return self.disk.restart();
        }
        self.former_ensembles = replica.look_for_successor(self.former_ensembles);
        let entries = self.files.entries.as_ref();
        if let Some(entries) = entries {
            replica.check_addresses(entries, self.recorded.as_ref(), |_| false);
        }
        let frontend = FrontendConfig { upgrade_sessions: plan.local_sessions, ..FrontendConfig::default() };
        let epochs = storage.recovered.epochs;
        let knows_nobody = epochs.ensemble == 0 && entries.is_none_or(|entries| entries.members().count() == 1);
        let state = ProcessState {
            trust: Trust::at_start(self.key, epochs.shared, knows_nobody).with_defect(plan.trust_defect),
            voucher: None,
            to_record: entries.cloned(),
            links: BTreeMap::new(),
            claims: BTreeMap::new(),
            diallers: BTreeMap::new(),
            incarnation: rng.next_u64(),
            started: now,
            client: Client::default(),
            is_due: true,
            takes_guests: self.files.reconfig,
            served: BTreeMap::new(),
            differs_from: None,
        };
        let process = self.process.insert(Process::new(replica, storage, 0, frontend, state));
        let (cable, replica) = (&process.cable, process.replica());
        entries.into_iter().for_each(|entries| cable.configure(self.id, entries));
        cable.state().awaited = replica.peers_not_to_dial();
        cable.state().may_record = replica.is_at_home() && !replica.has_edited_addresses();
        self.files.oracle.into_iter().for_each(|permits| cable.bring(Input::Oracle { permits }));
    }

    fn config(&self, plan: &Plan, rng: &mut Rng) -> ReplicaConfig {
        let standalone = ReplicaConfig {
            seed: rng.next_u64(),
            defects: if self.files.skips_verification {
                Defects::injected(Defect::OwnSnapshotNotVerified)
            } else {
                plan.defects
            },
            is_standalone: self.files.entries.is_none(),
            leave: self.files.leave,
            reconfig_enabled: self.files.reconfig,
            max_session_timeout_ms: SESSION_TIMEOUT_MS,
            snap_count: if plan.has_frequent_snapshots() { 20 } else { 1_000 },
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

    /// Writes the files that a running server writes: the key, the record of its entries, and the replicated members.
    pub(super) fn write_files(&mut self, plan: &Plan) {
        let Some(process) = &mut self.process else { return };
        self.key = process.state.trust.key();
        if let Some(entries) = process.state.to_record.take_if(|_| process.cable.state().may_record) {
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

    /// Returns what a start would load now.
    pub(super) fn stored(&self, rng: &mut Rng) -> Recovered {
        open(&self.disk.copy(), false, &default_log(), clock(0).now(), rng).recovered
    }

    pub(super) fn set_oracle(&mut self, permits: bool) {
        self.files.oracle = Some(permits);
        if let Some(process) = &mut self.process {
            process.bring(Input::Oracle { permits });
        }
    }
}

impl Process {
    pub(super) fn is_serving(&self) -> bool {
        self.status().serving
    }

    /// Returns true if everything that it has applied is on its disk.
    pub(super) fn is_durable(&self) -> bool {
        self.tree().last_zxid() <= self.replica_loop().io.durable()
    }

    pub(super) fn bring(&mut self, input: Input) {
        self.cable.bring(input);
        self.state.is_due = true;
    }

    /// Ticks, and connects the client if it has no connection and the server is serving.
    pub(super) fn tick_and_connect(&mut self, now: Time) {
        let now = clock(now).now();
        self.executors[REPLICA].event_loop.tick(now);
        if !self.state.client.is_connected() && self.is_serving() {
            let conn = self.accept(now, true);
            self.state.client.connect(&mut self.executors[REPLICA].event_loop, now, conn);
        }
        self.state.is_due = true;
    }

    pub(super) fn send(&mut self, now: Time, operation: Operation) {
        self.state.client.send(&mut self.executors[REPLICA].event_loop, clock(now).now(), operation);
        self.state.is_due = true;
    }

    /// Lets the disk take a few steps.
    pub(super) fn use_disk(&mut self, rng: &mut Rng) {
        for _ in 0..rng.below(12) {
            if self.device.is_idle() {
                return;
            }
            if let waiting @ 1.. = self.device.waiting().len() {
                self.device.step(rng.below(waiting as u64) as usize);
                self.state.is_due |= self.device.take_wakeup();
            }
        }
    }

    /// Runs one iteration. Returns the answer that the client has got, or the reason for which the process must exit.
    pub(super) fn iterate(&mut self, now: Time) -> Result<Option<(Operation, i32)>, Halted> {
        let outputs = self.begin_iteration(REPLICA, &clock(now))?;
        self.state.is_due = self.end_iteration(REPLICA, &clock(now));
        Ok(self.state.client.receive(outputs))
    }
}

fn default_log() -> LogConfig {
    log_config(32 << 10, 8 << 10)
}

fn open(disk: &SimDisk, has_peers: bool, log: &LogConfig, now: Instant, rng: &mut Rng) -> Storage {
    Storage::open(disk, log, &snapshot_config(), has_peers, now, rng).expect("no disk fails here")
}

/// Returns a new disk with this state, as `ringkeeper restore` writes it.
pub(super) fn restored_disk(mut tree: Tree, rng: &mut Rng) -> SimDisk {
    let disk = SimDisk::new(rng.next_u64());
    let Storage { mut log, device, .. } = open(&disk, false, &default_log(), clock(0).now(), rng);
    let run = |log: &mut Log, mut feed: Option<&mut Tree>| loop {
        let mut events = Vec::new();
        log.poll(clock(0).now(), &mut events);
        if events.iter().any(|event| matches!(event, LogEvent::EpochsSaved(_) | LogEvent::SnapshotDone { .. })) {
            return;
        }
        if let Some(tree) = feed.take_if(|_| log.poll_snapshot_ready()) {
            let mut bytes = log.take_snapshot_buffer();
            while !tree.snapshot_slice(usize::MAX, &mut bytes) {}
            log.push_snapshot_chunk(ringkeeper_txnlog::snapshot::Chunk::State(bytes), true);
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
    let head = SnapshotHead { zxid, digest, nodes, sessions, version: head.version, wall: clock(0).wall() };
    log.begin_snapshot(head, Origin::Installed).expect("the log is empty");
    run(&mut log, Some(&mut tree));
    disk.copy()
}
