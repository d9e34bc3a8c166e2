//! The parts of a replica, and the order in which an iteration works on them.

use super::startup::start;
use crate::allowances::{Allowances, ExhaustedPath};
use crate::defect::inject_bug;
use crate::exchange::{ClientSink, Inbox};
use crate::frame::FrameBatch;
use crate::ids::{Instant, ServerId, Tag, WallMs, Zxid};
use crate::invariant::{Violation, require};
use crate::pending_paths::PendingPaths;
use crate::replica::config::ReplicaConfig;
use crate::replica::iteration::{Input, Iteration, LentTree};
use crate::replica::role::Role;
use crate::replica::state::{
    Backlog, Budgets, Clients, Comparison, Digests, LeaderContact, Leaderless, LocalSessions, LogSinceSnapshot,
    Members, OwnSyncs, PeerMessage, ReplicaMeasures, ReplicaMessage, SilentSessions, Snapshots, Submitted,
};
use crate::tree::{Applied, ENDED_PATH, Tree};
use crate::zab::{Effect, Epochs, Message, Notice, Output, RoleChange, Zab};
use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::Arc;

/// All ordered state except the tree itself, which the driver lends for each step.
#[derive(Debug)]
pub struct Replica {
    pub(super) config: ReplicaConfig,
    pub(super) zab: Zab,
    pub(super) role: Role,
    pub(super) leaderless: Leaderless,
    pub(super) contact: LeaderContact,
    pub(super) members: Members,

    pub(super) clients: Clients,
    pub(super) local: LocalSessions,
    pub(super) silent: SilentSessions,
    /// Since when each server, this one included, is known to have run without a restart.
    pub(super) running_since: BTreeMap<ServerId, Instant>,
    /// Time of this server's last search for znodes to reap, or of its start.
    pub(super) reaped_at: Option<Instant>,
    pub(super) submitted: Submitted,
    pub(super) own_syncs: OwnSyncs,
    /// Submitted changes of the members that are applied. Their answers wait for the new voters.
    pub(super) reconfigurations: Vec<Tag>,
    /// Messages of other servers whose requests wait for a zxid.
    pub(super) forwarded: VecDeque<(ServerId, ReplicaMessage)>,

    pub(super) backlog: Backlog,
    pub(super) snapshots: Snapshots,
    pub(super) comparison: Comparison,
    pub(super) digests: Digests,
    /// True if the tree has had the digest of a leader or a quorum since it was loaded.
    pub(super) has_matched: bool,
    pub(super) has_log_space: bool,
    pub(super) allowances: Allowances,
    /// True once the data was handed back to ZooKeeper: the ensemble has no clients any more.
    pub(super) is_handed_back: bool,
    pub(super) is_halted: bool,

    pub(super) last_iteration_at: Instant,
    pub(super) budgets: Budgets,
    pub(super) measures: ReplicaMeasures,
    /// `None` while no client executor has a connection.
    pub(super) pending_paths: Option<Arc<PendingPaths>>,
    /// Buffers that are kept between uses.
    pub(super) applied: Applied,
    output: Vec<Output>,
}

impl Replica {
    /// Creates a replica from `tree` (snapshot and log, replayed as far as known to be committed), `tail` (the rest of
    /// the log) and the stored `epochs`. `replayed` is what was applied after the snapshot.
    pub fn new(
        config: ReplicaConfig,
        epochs: Epochs,
        tree: &Tree,
        tail: Vec<Arc<FrameBatch>>,
        replayed: LogSinceSnapshot,
    ) -> Replica {
        let (zab, members) = start(&config, epochs, tree, &tail);
        Replica {
            comparison: zab.copy_status().map_or_else(Comparison::default, |_| Comparison::begin(tree)),
            zab,
            role: Role::Leaderless,
            leaderless: Leaderless::default(),
            contact: LeaderContact::default(),
            members,
            clients: Clients::default(),
            local: LocalSessions::new(config.tick, config.local_sessions),
            silent: SilentSessions::default(),
            running_since: BTreeMap::new(),
            reaped_at: None,
            submitted: Submitted::new(Tag::first(config.id, config.seed.rotate_left(17))),
            own_syncs: OwnSyncs::default(),
            reconfigurations: Vec::new(),
            forwarded: VecDeque::new(),
            backlog: Backlog::new(tail),
            snapshots: Snapshots::new(replayed, &config),
            digests: Digests::default(),
            has_matched: false,
            has_log_space: true,
            allowances: Allowances::default(),
            is_handed_back: tree.get(ENDED_PATH).is_some(),
            is_halted: false,
            last_iteration_at: Instant::default(),
            budgets: Budgets::new(config.work_budget),
            measures: ReplicaMeasures::default(),
            pending_paths: None,
            applied: Applied::default(),
            output: Vec::new(),
            config,
        }
    }

    /// Checks what holds between any two steps, also [in consensus](Zab::invariants). Only tests and the simulator call
    /// it.
    pub fn invariants(&self) -> Result<(), Violation> {
        self.zab.invariants()?;
        self.submitted.invariants()?;
        self.backlog.invariants()?;
        self.local.invariants(self.role.has_leader())?;
        self.role.leader().map_or(Ok(()), |leader| leader.invariants())?;
        require(self.forwarded.is_empty() || self.role.leads_now_or_next(), "only a leader keeps forwarded requests")
    }

    /// See [`MemoryLimits::learner_window`](crate::memory::MemoryLimits::learner_window).
    pub fn set_window(&mut self, bytes: usize) {
        self.zab.set_window(bytes);
        self.backlog.window = bytes;
    }

    /// Returns true if a step with these inputs cannot put off applying: the tree may have to be replaced, or too much
    /// waits.
    pub fn needs_writable_tree(&self, inputs: &[Input]) -> bool {
        let replaces_tree = |input: &Input| matches!(input, Input::Installed | Input::Message(_, Message::Sync { .. }));
        self.role() == RoleChange::Looking
            || self.is_copying()
            || self.backlog.is_overfull()
            || inputs.iter().any(replaces_tree)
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
        if !self.is_halted {
            let tree = tree.into();
            let mut iteration = Iteration { now, wall, has_tick: false, can_write: true, tree, clients, effects };
            self.run_step(&mut iteration, inbox, inputs);
        }
    }

    /// Runs the phases of an iteration. Their order lets a request be received, prepared and sent to the followers in
    /// one iteration; each phase documents what it needs from the earlier ones.
    fn run_step(&mut self, iteration: &mut Iteration<'_>, inbox: &mut Inbox, inputs: &mut Vec<Input>) {
        self.begin_step(iteration.now);
        let needs_full_settle =
            inputs.iter().any(|input| !matches!(input, Input::Message(..) | Input::LogDurable { .. }));
        self.take_inputs(iteration, inbox, inputs);
        self.advance_consensus(iteration, needs_full_settle);
        if let Err(reason) = self.check_for_divergence(iteration) {
            return self.halt(iteration, reason);
        }
        self.prepare_transactions(iteration);
        self.send_to_peers(iteration);
        self.respond_to_clients(iteration);
        self.end_step(iteration);
    }

    /// Phase 1: renews the budgets and advances the clocks. It comes before any timeout is checked, so that a pause of
    /// this server expires no session.
    fn begin_step(&mut self, now: Instant) {
        self.budgets = Budgets::new(self.config.work_budget);
        self.reaped_at.get_or_insert(now);
        self.extend_deadlines(now);
        self.zab.advance_clock(now);
    }

    /// Phase 2: takes the events of the log and the links, and queues the clients' requests, so that all that has
    /// arrived is handled together. `can_write` is read after the events, which report full disks.
    fn take_inputs(&mut self, iteration: &mut Iteration<'_>, inbox: &mut Inbox, inputs: &mut Vec<Input>) {
        inputs.drain(..).for_each(|input| self.input(iteration, input));
        iteration.can_write = self.zab.can_write();
        inbox.drain().for_each(|request| self.take_request(iteration, request));
    }

    /// Phase 3: lets consensus act on all events at once, and applies what it commits. The later phases then see the
    /// current role, and the requests that other servers have forwarded.
    fn advance_consensus(&mut self, iteration: &mut Iteration<'_>, needs_full_settle: bool) {
        // This transaction belongs to the history that a new ensemble starts with, so it cannot wait for phase 5.
        self.drop_foreign_members(iteration);
        if needs_full_settle || self.zab.is_looking() {
            self.zab.settle();
        } else {
            self.zab.settle_again();
        }
        self.act_on_output(iteration);
    }

    /// Phase 4: compares the tree's digest with those of other servers, before requests are validated against a tree
    /// that may be corrupt. An error is the reason to halt.
    fn check_for_divergence(&mut self, iteration: &mut Iteration<'_>) -> Result<(), String> {
        if iteration.has_tick || self.has_digests_to_compare() {
            self.compare_digests(iteration)?;
            // The comparison may begin or end a role.
            self.act_on_output(iteration);
        }
        Ok(())
    }

    /// Phase 5: builds the leader's batch, and runs every server's timers. Zxids are assigned in the order of these
    /// calls, so new requests do not wait behind the expensive parked work of the same iteration.
    ///
    /// A pending replacement of the tree blocks other proposals, so it is tried wherever it can have become ready.
    fn prepare_transactions(&mut self, iteration: &mut Iteration<'_>) {
        self.raise_to_minimum_level(iteration);
        self.admit_new_disks(iteration);
        // The last proposal that a replacement waits for may just have been applied.
        self.replace_tree_if_ready(iteration);
        self.prepare_new(iteration);
        // A new request may be a replacement.
        self.replace_tree_if_ready(iteration);
        if iteration.has_tick {
            self.run_periodic_tasks(iteration);
        }
        // A tick starts the expiry, which parks the closes of expired sessions for `serve_parked`.
        self.expire_sessions(iteration);
        self.serve_parked(iteration);
        // A parked request may be a replacement, too.
        self.replace_tree_if_ready(iteration);
        // The marker of a leadership transfer follows all other proposals.
        self.continue_move(iteration);
    }

    fn run_periodic_tasks(&mut self, iteration: &mut Iteration<'_>) {
        self.bootstrap_membership(iteration);
        self.drop_disabled_membership(iteration);
        self.replicate_addresses(iteration);
        self.check_invitation(iteration.now);
        self.begin_expiry(iteration);
        self.carry_over_session_timeouts(iteration.now);
        self.hold_clients(iteration);
    }

    /// Phase 6: sends a leader's batch and decisions, or a follower's requests. It follows all preparation, so that the
    /// transactions share messages and a log write. Consensus runs again to emit those in this iteration.
    fn send_to_peers(&mut self, iteration: &mut Iteration<'_>) {
        self.seal();
        self.forward(iteration.has_tick);
        self.send_decisions();
        self.zab.settle_again();
        self.act_on_output(iteration);
    }

    /// Phase 7: responds to rejected writes, `sync` calls and reconfigurations. They wait for transactions to be
    /// applied or for a quorum's confirmation, which phase 6 may have brought. Other writes get their response when
    /// applied.
    fn respond_to_clients(&mut self, iteration: &mut Iteration<'_>) {
        self.send_answers(iteration, None, self.role.has_leader());
        self.answer_reconfigurations(iteration);
    }

    /// Phase 8: does what depends on all that this iteration has applied.
    fn end_step(&mut self, iteration: &mut Iteration<'_>) {
        self.renew_epoch_if_exhausted(iteration);
        self.request_snapshot_if_due(iteration);
        // `is_due` must see the parked tasks that can continue now, or they would wait for the next input.
        self.wake_parked(iteration);
        self.backlog.note_lag(iteration.now, iteration.tree.last_zxid(), self.role.leads());
        self.budgets.end_iteration();
    }

    /// Extends the sessions' deadlines if this server was stopped for a while, as with its machine, or has not heard
    /// its quorum: the clients may have been there all the time.
    fn extend_deadlines(&mut self, now: Instant) {
        let previous = core::mem::replace(&mut self.last_iteration_at, now);
        let paused_at = Some(previous).filter(|previous| now.since(*previous) > self.config.tick);
        paused_at.into_iter().for_each(|since| self.local.excuse(now.since(since)));
        let mut since = self.zab.interrupted_since().or(paused_at);
        inject_bug!(self.config.defects, InterruptionNotExcused => since = None);
        if let (Some(leader), Some(since)) = (self.role.leader_mut(), since) {
            leader.excuse(since, now);
        }
    }

    /// Returns the paths that have used up their allowance under memory pressure since the last call.
    pub fn take_exhausted_paths(&mut self) -> Vec<ExhaustedPath> {
        self.allowances.take_exhausted()
    }

    fn input(&mut self, iteration: &mut Iteration<'_>, input: Input) {
        match input {
            Input::EpochsSaved(epochs) => self.zab.epochs_saved(*epochs),
            Input::LogDurable { through, generation }
                if generation == self.backlog.generation() && !self.zab.has_pending_truncation() =>
            {
                self.zab.log_durable(through);
            }
            Input::LogDurable { .. } => {}
            Input::LogRoom(has_space) => {
                self.has_log_space = has_space;
                self.zab.set_disk_space(has_space);
            }
            Input::LogSpaceLow(is_low) => self.zab.set_space_low(is_low),
            Input::MemoryPressure(pressure) => self.allowances.set_pressure(pressure),
            Input::LiveChecks(checks) => self.config.prepare.set_live_checks(checks),
            Input::Stalling(is_stalling) => self.zab.set_stalling(is_stalling),
            Input::Oracle { permits } => self.zab.set_oracle(permits),
            Input::SnapshotEnded => self.snapshots.ended(),
            Input::LinkUp(peer, traits) => {
                self.running_since.entry(self.config.id).or_insert(iteration.now);
                self.running_since.insert(peer, iteration.now);
                self.zab.link_up(peer, traits);
            }
            Input::LinkDown(peer) => self.zab.link_down(peer),
            Input::MayVote(peer, may_vote) => self.zab.set_may_vote(peer, may_vote),
            Input::AddressAnswered { peer, former_ensemble } => self.zab.address_answered(peer, former_ensemble),
            Input::RoundTrip(peer, takes) => self.zab.round_trip(peer, takes),
            Input::Message(from, message) => {
                if matches!(self.zab.role(), RoleChange::Following { leader, .. } if leader == from) {
                    self.contact.on_leader_message(iteration.now, &message, self.is_interrupted());
                }
                self.zab.message(from, message);
            }
            Input::SnapshotChunkStored { bytes } => self.zab.snapshot_chunk_stored(bytes),
            Input::TreeDiscarded => {
                self.disconnect_for_new_tree(iteration);
                self.snapshots.begin_loading();
            }
            Input::Installed => self.installed(iteration),
            Input::InstallFailed => self.zab.install_failed(),
            Input::LogRead(read, outcome) => self.zab.log_read(&read, outcome),
            Input::LostWritesSaved(outcome) => self.zab.lost_writes_saved(outcome),
            Input::Copy(step, digests) => {
                self.comparison.expect(digests);
                self.zab.copy(step);
            }
            Input::CompleteCopy(completion) => self.zab.complete_copy(completion),
            Input::StepDown => self.zab.stop_leading(),
            Input::Tick => {
                iteration.has_tick = true;
                self.zab.tick();
            }
        }
    }

    /// Adapts to the leader's snapshot, which has replaced the tree and the log.
    fn installed(&mut self, iteration: &mut Iteration<'_>) {
        self.disconnect_for_new_tree(iteration);
        self.snapshots.installed();
        self.backlog.restart();
        self.has_matched = false;
        self.silent = SilentSessions::default();
        self.zab.installed();
        self.comparison.restart(iteration.tree.last_zxid());
        self.is_handed_back = iteration.tree.get(ENDED_PATH).is_some();
        self.summarize_history(&iteration.tree);
        self.take_membership(iteration);
    }

    fn disconnect_for_new_tree(&mut self, iteration: &mut Iteration<'_>) {
        self.forget_clients(iteration);
        self.local.end_read_only(iteration);
    }

    fn act_on_output(&mut self, iteration: &mut Iteration<'_>) {
        let is_role_pending = matches!(self.role, Role::Pending { .. });
        if self.is_halted || !(self.zab.has_output() || self.is_applying() || is_role_pending) {
            return;
        }
        let mut output = core::mem::take(&mut self.output);
        self.zab.take_output(&mut output);
        let acted = self.apply_committed(iteration, false);
        let acted = acted.and_then(|()| output.drain(..).try_for_each(|output| self.act(iteration, output)));
        if let Err(reason) = acted {
            return self.halt(iteration, reason);
        }
        self.output = output;
    }

    fn halt(&mut self, iteration: &mut Iteration<'_>, reason: String) {
        self.is_halted = true;
        iteration.effects.push(Effect::Halt(reason));
    }

    fn act(&mut self, iteration: &mut Iteration<'_>, output: Output) -> Result<(), String> {
        match output {
            Output::Effect(Effect::Halt(reason)) => return Err(reason),
            Output::Effect(effect) => {
                match &effect {
                    Effect::Append(batch) => self.backlog.append(Arc::clone(batch)),
                    Effect::Truncate(to) => self.truncate(*to, iteration.tree.last_zxid())?,
                    // No snapshot of the old tree may begin while the new one is received.
                    Effect::BeginInstall(_) => self.apply_committed(iteration, true)?,
                    Effect::RoleEnded(ended) => self.role_ended(ended),
                    Effect::Quarantine(_) | Effect::Notice(Notice::DataDiffers { .. }) => {
                        self.measures.digest_mismatches += 1
                    }
                    _ => {}
                }
                iteration.effects.push(effect);
            }
            Output::Committed(through) => {
                self.backlog.commit(through);
                // A copy is compared with its source only until it is complete.
                return self.apply_committed(iteration, self.is_copying());
            }
            Output::Role(role) => {
                self.role_changed(role);
                // A follower that has caught up needs it to recognise superseded disks.
                if !matches!(role, RoleChange::Leading { .. }) && !self.snapshots.is_loading() {
                    self.summarize_history(&iteration.tree);
                }
                return self.apply_committed(iteration, false);
            }
            Output::Payload { from, bytes } => match PeerMessage::decode(iteration.now, &bytes.joined()) {
                Some(PeerMessage::Replica(message)) => self.receive(iteration.now, from, message),
                Some(PeerMessage::Digest(message)) => self.receive_digest(iteration, from, message)?,
                Some(PeerMessage::SilentSessions(silent)) => {
                    self.clients.touch_again(silent.last_heard());
                    self.silent = silent;
                }
                Some(PeerMessage::Addresses(Some(theirs))) => {
                    self.members.compare_addresses(self.config.id, from, &theirs)
                }
                Some(PeerMessage::Addresses(None)) => {}
                None => iteration
                    .effects
                    .extend([Effect::Notice(Notice::InvalidMessage { peer: from }), Effect::Unlink(from)]),
            },
            Output::Confirmed(round) => self.confirmed(round),
            Output::LearnerJoined => self.digests.learner_joined(),
            Output::LearnerLost(peer) => {
                self.digests.learner_lost(peer);
                self.forget_requests(peer);
            }
        }
        Ok(())
    }

    /// Truncates the history after `to`. Nothing of that has been applied, since it was not committed.
    fn truncate(&mut self, to: Zxid, applied: Zxid) -> Result<(), String> {
        if to < applied {
            return Err(format!("{to} is to be the last transaction, but {applied} is applied"));
        }
        self.backlog.truncate(to);
        Ok(())
    }

    /// Begins the next epoch when the present one has no zxid left and all of it is applied. Requests wait meanwhile.
    fn renew_epoch_if_exhausted(&mut self, iteration: &mut Iteration<'_>) {
        if self.role.leads() && self.zab.next_zxid().is_none() && self.backlog.is_empty() {
            self.zab.renew_epoch();
            self.zab.settle();
            self.act_on_output(iteration);
        }
    }

    /// Notes that the log takes this many more bytes on the disk.
    pub fn log_grew(&mut self, disk_bytes: u64) {
        self.snapshots.log_grew(disk_bytes);
    }

    /// Notes a snapshot that the replica has not asked for. [`Input::SnapshotEnded`] must follow.
    pub fn snapshot_begun(&mut self) {
        self.snapshots.begin();
    }

    fn request_snapshot_if_due(&mut self, iteration: &mut Iteration<'_>) {
        let is_due = self.snapshots.is_due(&self.config, &iteration.tree);
        if is_due && self.has_log_space && !self.zab.is_installing() && !self.is_suspect() && iteration.lock_tree() {
            self.snapshots.begin();
            iteration.effects.push(Effect::TakeSnapshot);
        }
    }
}
