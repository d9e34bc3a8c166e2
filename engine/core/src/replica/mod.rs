//! The replica owns all ordered state. Each turn is one [`Replica::step`]: requests of clients get a tag and go to the
//! leader; the leader prepares and proposes; transactions that a quorum has made durable are applied and answered.
//!
//! Has no I/O: the driver carries out the effects, and reports their results in a later step.

#[path = "steps/addresses.rs"]
mod addresses;
#[path = "steps/apply.rs"]
mod apply;
#[path = "state/backlog.rs"]
mod backlog;
mod config;
#[path = "steps/deletions.rs"]
mod deletions;
#[path = "steps/identity.rs"]
mod identity;
#[path = "leader/state.rs"]
mod leader;
#[path = "steps/leadership.rs"]
mod leadership;
mod lent_tree;
mod listing;
#[path = "state/local_sessions.rs"]
mod local_sessions;
#[path = "leader/lookahead.rs"]
mod lookahead;
#[path = "state/measures.rs"]
mod measures;
#[path = "state/messages.rs"]
mod messages;
#[path = "leader/parked.rs"]
mod parked;
#[path = "steps/passwords.rs"]
mod passwords;
mod read_only;
#[path = "state/rebalance.rs"]
mod rebalance;
#[path = "steps/reconfiguration.rs"]
mod reconfiguration;
#[path = "steps/proposals.rs"]
mod requests;
#[path = "steps/failover.rs"]
mod roles;
#[path = "steps/scheduling.rs"]
mod scheduling;
mod snapshot_transfer;
#[path = "steps/startup.rs"]
mod startup;
#[path = "steps/status.rs"]
mod status;
#[path = "state/submitted.rs"]
mod submitted;
#[path = "state/comparison.rs"]
mod takeover;
#[path = "steps/expiry.rs"]
mod ticks;
#[path = "steps/tree_replacement.rs"]
mod tree_replacement;

use crate::exchange::{Answer, ClientSink, Inbox};
use crate::frame::{FrameBatch, FrameBuf};
use crate::ids::{ConnId, Instant, ServerId, SessionId, Tag, WallMs, Zxid};
use crate::membership::Member;
use crate::relocation::AddressEdits;
use crate::session::SessionIds;
use crate::tree::{Applied, ENDED_PATH, Tree};
use crate::work::Budget;
use crate::zab::{Completion, CopyStep, Epochs, LinkTraits, LogOutcome, LogRead, Message, Output, RoleChange, Zab};
use backlog::Backlog;
pub use config::ReplicaConfig;
use core::time::Duration;
use leader::LeaderState;
pub use lent_tree::LentTree;
pub use listing::{DeadlineCursor, ListedDeadline};
use local_sessions::{Local, LocalSessions};
pub use measures::ReplicaMeasures;
use messages::ReplicaMessage;
use rebalance::Rebalance;
pub use reconfiguration::{CurrentMembership, ReconfigConfig};
use scheduling::Stages;
use startup::Startup;
pub use status::ReplicaStatus;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use submitted::Submitted;
use takeover::Comparison;
pub use takeover::CopyReport;
pub use ticks::LogSinceSnapshot;

pub use crate::zab::Effect;

/// Event that the driver passes to the replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// These epochs, which [`Effect::SaveEpochs`] named, are durable, and so are all earlier ones.
    EpochsSaved(Epochs),
    /// Everything appended through this zxid is durable. `generation` is the log's, and rises with each
    /// [`Effect::Truncate`]: reports of an earlier one, about a truncated tail, are ignored.
    LogDurable { through: Zxid, generation: u32 },
    /// True if the log can take more. If it cannot (disk full), writes are rejected and reads continue.
    LogRoom(bool),
    /// True under memory pressure. The leader then rejects writes that make the tree larger.
    MemoryShort(bool),
    /// True while an event loop of this server makes next to no progress. Another server should lead then.
    Stalling(bool),
    /// The oracle permits this server to continue without the other one of two voters, or does not.
    Oracle { permits: bool },
    /// The snapshot asked for by [`Effect::TakeSnapshot`] is durable, or (`done: false`) was abandoned.
    SnapshotEnded { done: bool },
    /// A link to this server is up.
    LinkUp(ServerId),
    /// Result of the handshake of a link that has just come up.
    LinkTraits(ServerId, LinkTraits),
    /// The link to this server is gone.
    LinkDown(ServerId),
    /// Time that a message takes to a server and back.
    RoundTrip(ServerId, Duration),
    /// A message has come over the link to a server.
    Message(ServerId, Message),
    /// A chunk of the snapshot that the leader sends has been written.
    SnapshotChunkStored { bytes: u64 },
    /// The snapshot received from the leader is durable. Until it is loaded, the tree that is lent is an empty one, which
    /// no client may see.
    TreeDiscarded,
    /// The snapshot received from the leader is durable, and is the tree that is lent from this step on. The log has
    /// been restarted: its generation has risen.
    Installed,
    /// The leader's snapshot will not be installed.
    InstallFailed,
    /// The log's answer to [`Effect::ReadLog`].
    LogRead(LogRead, LogOutcome),
    /// The next part of the copy of a ZooKeeper ensemble, and digests of the tree that its servers had after
    /// transactions.
    Copy(CopyStep, Vec<(Zxid, u64)>),
    /// The copy is complete: this server takes part in consensus from now on.
    CompleteCopy(Completion),
    /// This server is about to stop: if it leads, another one should take over.
    StepDown,
    /// Time has passed: check for expired sessions, nodes past their time to live, and silent servers.
    Tick,
}

/// Number of bytes at which a batch is proposed although the turn goes on.
const BATCH_BYTES: usize = 1 << 20;

/// Time of one turn, and what the driver lends to it.
struct Turn<'a> {
    now: Instant,
    wall: WallMs,
    /// True if [`Input::Tick`] is among the inputs.
    ticked: bool,
    /// True if enough disks have room for proposals.
    can_write: bool,
    tree: LentTree<'a>,
    clients: &'a mut dyn ClientSink,
    effects: &'a mut Vec<Effect>,
}

impl Turn<'_> {
    /// Sends an answer in the present state of the tree.
    fn answer(&mut self, answer: Answer) {
        self.clients.answer(&self.tree, self.tree.last_zxid(), answer);
    }
}

/// A connection of this server that speaks for a session, and the tag of the request that made it do so.
#[derive(Clone, Copy, Debug)]
struct Attached {
    conn: ConnId,
    #[allow(dead_code, reason = "shown in debugging output")]
    tag: Tag,
    /// The connection has asked for the end of the session, and waits for the reply.
    is_closing: bool,
}

/// All ordered state except the tree itself, which the driver lends for each step.
#[derive(Debug)]
pub struct Replica {
    config: ReplicaConfig,
    zab: Zab,
    /// Requests of this server's clients that are not answered yet.
    submitted: Submitted,
    session_ids: Option<SessionIds>,
    attached: BTreeMap<SessionId, Attached>,
    /// Sessions whose clients were heard from since the last report to the leader.
    touched: BTreeSet<SessionId>,
    /// `Some` while this server leads.
    leader: Option<LeaderState>,
    /// Messages of other servers whose requests wait for a zxid.
    forwarded: VecDeque<(ServerId, ReplicaMessage)>,
    backlog: Backlog,
    /// Role that ZAB has given this server, and the transaction that must be applied before it takes effect.
    next_role: Option<(RoleChange, Zxid)>,
    /// Connections whose requests were given up. Later ones must not be executed either, until the connection is gone.
    withdrawn: BTreeSet<ConnId>,
    log_generation: u32,
    log_room: bool,
    snapshotting: bool,
    /// True if a snapshot is due because the next start would take too long.
    snapshot_overdue: bool,
    since_snapshot: LogSinceSnapshot,
    /// True from [`Input::TreeDiscarded`] to [`Input::Installed`].
    is_loading: bool,
    without_leader_since: Option<Instant>,
    /// Time at which this server last led, or heard from the leader that it follows.
    led: Instant,
    /// Time of the last search for sessions that the other servers may end soon.
    released: Instant,
    /// `Some` while this server accepts read-only clients, without a leader.
    read_only: Option<LocalSessions>,
    /// `Some` if new sessions are known to this server alone.
    local: Option<Local>,
    /// True from the end of a leader until there is another one.
    without_leader: bool,
    applied: Applied,
    output: Vec<Output>,
    halted: bool,
    /// True once the ensemble has ended its service: it has no clients any more.
    has_ended: bool,
    comparison: Comparison,
    /// Members of the ensemble, if the tree has them.
    membership: Option<CurrentMembership>,
    /// Transaction that drops the members, if it is not applied yet.
    members_dropped: Zxid,
    /// This server's entry in the configuration of a follower.
    known_as: Option<Member>,
    address_edits: AddressEdits,
    /// Changes of the members by this server's clients, which wait for the new voters.
    applied_changes: Vec<Tag>,
    rebalance: Rebalance,
    /// Time of the last turn.
    turned: Instant,
    measures: ReplicaMeasures,
    stages: Stages,
    /// Work of all stages together.
    budget: Budget,
}

impl Replica {
    /// Creates a replica from `tree` (snapshot and log, replayed as far as known to be committed), `tail` (the rest of
    /// the log) and the promises in `epochs`. `replayed` is what was applied after the snapshot.
    pub fn new(
        config: ReplicaConfig,
        epochs: Epochs,
        tree: &Tree,
        tail: Vec<Arc<FrameBatch>>,
        replayed: LogSinceSnapshot,
    ) -> Replica {
        let Startup { zab, membership, members_dropped } = Startup::of(&config, epochs, tree, &tail);
        let comparison = zab.copy_status().map_or_else(Comparison::default, |_| Comparison::begin(tree));
        Replica {
            zab,
            submitted: Submitted::new(Tag::first(config.id, config.seed.rotate_left(17))),
            session_ids: None,
            attached: BTreeMap::new(),
            touched: BTreeSet::new(),
            leader: None,
            forwarded: VecDeque::new(),
            backlog: Backlog::new(tail),
            next_role: None,
            withdrawn: BTreeSet::new(),
            log_generation: 0,
            log_room: true,
            snapshotting: false,
            snapshot_overdue: replayed.operations >= config.snap_count,
            since_snapshot: replayed,
            is_loading: false,
            without_leader_since: None,
            led: Instant::default(),
            released: Instant::default(),
            read_only: None,
            local: config.local_sessions.then(|| Local::new(config.tick)),
            without_leader: true,
            applied: Applied::default(),
            output: Vec::new(),
            halted: false,
            has_ended: tree.get(ENDED_PATH).is_some(),
            comparison,
            membership,
            members_dropped,
            known_as: None,
            address_edits: AddressEdits::default(),
            applied_changes: Vec::new(),
            rebalance: Rebalance::default(),
            turned: Instant::default(),
            measures: ReplicaMeasures::default(),
            stages: Stages::new(config.work_budget),
            budget: Budget::new(config.work_budget),
            config,
        }
    }

    /// Runs one iteration, which takes all of `inputs` and all of `inbox`. Work beyond its budgets is left to the next
    /// one: see [`Replica::is_due`].
    #[allow(clippy::too_many_arguments, reason = "the driver lends what it owns; a struct would only rename that")]
    pub fn step<'t>(
        &mut self,
        now: Instant,
        wall: WallMs,
        tree: impl Into<LentTree<'t>>,
        inbox: &mut Inbox,
        inputs: &mut Vec<Input>,
        clients: &mut dyn ClientSink,
        effects: &mut Vec<Effect>,
    ) {
        if !self.halted {
            let tree = tree.into();
            self.run_step(
                &mut Turn { now, wall, ticked: false, can_write: true, tree, clients, effects },
                inbox,
                inputs,
            );
        }
    }

    fn run_step(&mut self, turn: &mut Turn<'_>, inbox: &mut Inbox, inputs: &mut Vec<Input>) {
        let now = turn.now;
        self.budget.renew();
        self.stages = Stages::new(self.config.work_budget);
        self.note_absence(now);
        self.zab.advance_clock(now);
        // A ping only shows that its sender lives, and every tick looks at that.
        let has_news = inputs.iter().any(|input| !matches!(input, Input::Message(_, Message::Ping)));
        for input in inputs.drain(..) {
            turn.ticked |= matches!(input, Input::Tick);
            if matches!(input, Input::TreeDiscarded | Input::Installed) {
                self.forget_clients(turn);
                self.end_read_only(turn);
            }
            let installed = matches!(input, Input::Installed);
            self.input(input);
            if installed {
                self.comparison.restart(turn.tree.last_zxid());
                self.has_ended = turn.tree.get(ENDED_PATH).is_some();
                self.summarize_history(&turn.tree);
                self.take_membership(turn);
            }
        }
        turn.can_write = self.zab.can_write();
        self.take_requests(turn, inbox);
        self.drop_foreign_members(turn);
        if has_news || self.zab.is_looking() {
            self.zab.settle();
        } else {
            self.zab.settle_again();
        }
        self.act_on_output(turn);
        self.finalize_new_ensemble(turn);
        self.admit_new_disks(turn);
        self.replace_tree_if_ready(turn);
        self.prepare_new(turn);
        self.replace_tree_if_ready(turn);
        if turn.ticked {
            self.found_membership(turn);
            self.drop_disabled_membership(turn);
            self.replicate_addresses(turn);
            self.tick(turn);
        }
        self.expire_sessions(turn);
        self.serve_parked(turn);
        self.replace_tree_if_ready(turn);
        self.attend_move(turn);
        self.seal();
        self.forward(turn.ticked);
        self.send_decisions();
        self.zab.settle_again();
        self.act_on_output(turn);
        self.release(turn, None);
        self.release_applied_changes(turn);
        self.renew_epoch_if_exhausted(turn);
        self.ask_for_snapshot(turn);
        self.wake_parked(turn);
        self.backlog.note_lag(now, turn.tree.last_zxid(), self.leader.is_some());
        self.budget.charge(self.stages.spent());
    }

    /// Extends the sessions' deadlines if this server was stopped for a while, as with its machine: its clients may
    /// have been there all the time.
    fn note_absence(&mut self, now: Instant) {
        let away = now.since(std::mem::replace(&mut self.turned, now));
        if away <= self.config.tick {
            return;
        }
        if let Some(leader) = &mut self.leader {
            leader.sessions.excuse(away);
        }
        if let Some(local) = &mut self.local {
            local.known.sessions.excuse(away);
        }
    }

    fn input(&mut self, input: Input) {
        match input {
            Input::EpochsSaved(epochs) => self.zab.epochs_saved(epochs),
            Input::LogDurable { through, generation }
                if generation == self.log_generation && !self.zab.has_pending_truncation() =>
            {
                self.zab.log_durable(through);
            }
            Input::LogDurable { .. } => {}
            Input::LogRoom(room) => {
                self.log_room = room;
                self.zab.set_disk_space(room);
            }
            Input::MemoryShort(short) => self.config.prepare.memory_short = short,
            Input::Stalling(is_stalling) => self.zab.set_stalling(is_stalling),
            Input::Oracle { permits } => self.zab.set_oracle(permits),
            Input::SnapshotEnded { done } => self.snapshot_ended(done),
            Input::LinkUp(peer) => self.zab.link_up(peer),
            Input::LinkTraits(peer, traits) => self.zab.link_traits(peer, traits),
            Input::LinkDown(peer) => self.zab.link_down(peer),
            Input::RoundTrip(peer, takes) => self.zab.round_trip(peer, takes),
            Input::Message(from, message) => {
                if matches!(self.zab.role(), RoleChange::Following { leader, .. } if leader == from) {
                    self.led = self.turned;
                }
                self.zab.message(from, message);
            }
            Input::SnapshotChunkStored { bytes } => self.zab.snapshot_chunk_stored(bytes),
            Input::TreeDiscarded => self.is_loading = true,
            Input::Installed => {
                (self.is_loading, self.snapshot_overdue, self.since_snapshot) =
                    (false, false, LogSinceSnapshot::default());
                self.backlog = Backlog::new(Vec::new());
                self.log_generation += 1;
                self.zab.installed();
            }
            Input::InstallFailed => self.zab.install_failed(),
            Input::LogRead(read, outcome) => self.zab.log_read(&read, outcome),
            Input::Copy(step, digests) => {
                self.comparison.expect(digests);
                self.zab.copy(step);
            }
            Input::CompleteCopy(completion) => self.zab.complete_copy(completion),
            Input::StepDown => self.zab.stop_leading(),
            Input::Tick => self.zab.tick(),
        }
    }

    /// Lets consensus do everything that has become possible, and acts on its output.
    fn agree(&mut self, turn: &mut Turn<'_>) {
        self.zab.settle();
        self.act_on_output(turn);
    }

    fn act_on_output(&mut self, turn: &mut Turn<'_>) {
        if self.halted {
            return;
        }
        let mut output = core::mem::take(&mut self.output);
        self.zab.take_output(&mut output);
        let acted = self.apply_committed(turn, false);
        let acted = acted.and_then(|()| output.drain(..).try_for_each(|output| self.act(turn, output)));
        if let Err(reason) = acted {
            self.halted = true;
            turn.effects.push(Effect::Halt(reason));
            return;
        }
        self.output = output;
    }

    fn act(&mut self, turn: &mut Turn<'_>, output: Output) -> Result<(), String> {
        match output {
            Output::Effect(Effect::Halt(reason)) => return Err(reason),
            Output::Effect(effect) => {
                match &effect {
                    Effect::Append(batch) => self.backlog.append(Arc::clone(batch)),
                    Effect::Truncate(to) => self.truncate(*to, turn.tree.last_zxid())?,
                    // No snapshot of the old tree may begin while the new one is received.
                    Effect::BeginInstall(_) => self.apply_committed(turn, true)?,
                    Effect::RoleEnded(ended) => self.role_ended(ended),
                    _ => {}
                }
                turn.effects.push(effect);
            }
            Output::Committed(through) => {
                self.backlog.commit(through);
                // A copy is compared with its source only until it is complete.
                return self.apply_committed(turn, self.is_copying());
            }
            Output::Role(role) => {
                self.role_changed(role);
                // A follower that has caught up needs it to recognise superseded disks.
                if !matches!(role, RoleChange::Leading { .. }) && !self.is_loading {
                    self.summarize_history(&turn.tree);
                }
                return self.apply_committed(turn, false);
            }
            Output::Payload { from, bytes } => self.message(turn.now, from, &bytes),
            Output::Confirmed(round) => self.confirmed(round),
            Output::LearnerLost(peer) => self.forget_requests(peer),
        }
        Ok(())
    }

    /// Cuts off the history after `to`. Nothing of that has been applied, since it was not committed.
    fn truncate(&mut self, to: Zxid, applied: Zxid) -> Result<(), String> {
        if to < applied {
            return Err(format!("{to} is to be the last transaction, but {applied} is applied"));
        }
        self.log_generation += 1;
        self.backlog.truncate(to);
        Ok(())
    }

    /// Proposes the batch early if it is large: a batch goes over a link as a whole.
    fn seal_if_large(&mut self) {
        if self.leader.as_ref().is_some_and(|leader| leader.batch.len() >= BATCH_BYTES) {
            self.seal();
        }
    }

    /// Proposes the transactions of this turn as one batch.
    fn seal(&mut self) {
        let Some(leader) = &mut self.leader else { return };
        if !leader.batch.is_empty() {
            // The next batch is often as large.
            let next = FrameBuf::with_capacity(leader.batch.len().min(BATCH_BYTES));
            let batch = core::mem::replace(&mut leader.batch, next);
            self.zab.propose(Arc::new(FrameBatch::new(batch)));
        }
    }

    /// Begins the next epoch when the present one has no zxid left and all of it is applied. Requests wait meanwhile.
    fn renew_epoch_if_exhausted(&mut self, turn: &mut Turn<'_>) {
        if self.leader.is_some() && self.zab.next_zxid().is_none() && self.backlog.is_empty() {
            self.zab.renew_epoch();
            self.agree(turn);
        }
    }
}

/// Converts a stored timeout to a duration.
fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::from(ms.max(0).unsigned_abs()))
}
