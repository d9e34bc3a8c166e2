//! Consensus on the order of transactions: ZAB. Transactions are opaque here: bytes with a zxid.
//!
//! There is no I/O. The driver passes events in (`link_up`, `message`, `log_durable`, …), calls [`Zab::settle`], and
//! carries out the outputs of [`Zab::take_output`] in order. docs/internals/consensus.md lists the safety rules, each with its
//! function and its test.
//!
//! ```text
//!               a quorum votes for this server
//!   Looking ─────────────────────────────────────► Leading     leader/
//!   election/                                      Following   follower/
//!      │  ▲     a leader is reachable                 ▲  │
//!      └──┼───────────────────────────────────────────┘  │
//!         └──── timeout, lost link, lost quorum ─────────┘     role.rs
//! ```
//!
//! | Question | Function | File |
//! |---|---|---|
//! | Where is a vote decided? | `ElectionView::vote` | `election/view.rs` |
//! | How does a follower catch up? | the transitions of its `Phase` | `follower/catch_up.rs` |
//! | Where does a follower acknowledge a write? | `Following::acknowledge_proposals` | `follower/replication.rs` |
//! | Where is a write committed? | `Leading::commit_acknowledged` | `leader/commit.rs` |
//! | When do missed heartbeats end a role? | `Zab::is_worth_waiting` | `interruption.rs` |
//! | What must always hold? | [`Zab::invariants`] | `invariants.rs` |
//!
//! A statement `inject_bug!(…)` makes the code after it wrong on purpose, for tests that must notice that. It does
//! nothing in a release build, and a reader can skip it.

mod attempts;
mod bootstrap;
mod config;
mod diagnosis;
mod divergence;
mod election;
mod failure_detection;
mod fingerprints;
mod follower;
mod history;
mod identity;
mod interruption;
mod invariants;
mod lag;
mod leader;
mod leader_change;
mod learner_sync;
mod message;
mod observer_master;
mod oracle;
mod output;
mod peers;
mod quorum;
mod relocation;
mod role;
mod shared;
mod stall;
mod status;
mod storage;
mod successor;
mod takeover;
mod voter_state;

pub use crate::defect::{Defect, Defects};
pub use crate::ids::{Epochs, Standing, StateHead};
pub use config::{Timing, ZabConfig};
pub use divergence::{LossOutcome, LostWrites, StandaloneHistory};
pub use election::VotingRights;
pub use fingerprints::Fingerprints;
pub use history::{History, Position};
pub use identity::LinkTraits;
pub use leader::{Broadcast, LearnerStatus, NoSuccessor};
pub use leader_change::{LeaderChange, LeaveLeader, Notice, RoleEnded, StepDown};
pub use learner_sync::{LogOutcome, LogRead, Synchronised};
pub use message::{HistoryProof, Message, SnapshotChunk, SyncStart};
pub use output::{Effect, Output, RoleChange};
pub use peers::PING_SLACK;
pub use quorum::Quorum;
pub use status::{Candidacy, RoleStatus, Status, Voters};
pub use successor::FormerEnsembles;
pub use takeover::{Completion, CopyStatus, CopyStep};

use crate::frame::FrameBatch;
use crate::ids::{Instant, ServerId, Zxid};
use crate::shared_bytes::Payload;
use crate::voters::{ServerSet, VoterSet};
use core::time::Duration;
use election::{Abstention, Looking};
use interruption::{Grace, Interruption};
use lag::Lag;
use leader::Leading;
use learner_sync::{LeaderEpoch, LearnerSync};
use role::Role;
use shared::Shared;
use stall::Stalls;
use std::collections::BTreeMap;
use std::sync::Arc;
use takeover::Takeover;

/// One server's part in consensus.
#[derive(Clone, Hash, Debug)]
pub struct Zab {
    shared: Shared,
    role: Role,
    /// Leaders and observer masters that must not be joined before the given time.
    avoided: BTreeMap<ServerId, Instant>,
    /// Voters that have not followed a leader in time. This observer does not wait for them again until they do.
    laggards: ServerSet,
    abstention: Abstention,
    stalls: Stalls,
    interruption: Option<Interruption>,
    grace: Grace,
    /// How far this server's disk is behind its history.
    log_lag: Lag,
    /// Timestamps of the last change of leaders; `None` until the time is known.
    change: Option<LeaderChange>,
    /// Set while this server copies a ZooKeeper ensemble: it takes no part in consensus.
    takeover: Option<Takeover>,
    unsettled: Unsettled,
}

/// What the events since the last [`Zab::settle`] may have made possible. It only saves work, so it does not
/// distinguish states.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum Unsettled {
    #[default]
    Nothing,
    /// Steps of the broadcast. They do not change the status of a server that has a leader.
    Broadcast,
    Anything,
}

impl Unsettled {
    fn by(message: &Message) -> Unsettled {
        match message {
            // It only shows that its sender lives, and every tick looks at that.
            Message::Ping | Message::Unheard { .. } => Unsettled::Nothing,
            Message::Propose { .. }
            | Message::Ack { .. }
            | Message::Commit { .. }
            | Message::Confirm { .. }
            | Message::Confirmed { .. }
            | Message::Payload { .. } => Unsettled::Broadcast,
            _ => Unsettled::Anything,
        }
    }

    fn include(&mut self, more: Unsettled) {
        *self = more.max(*self);
    }
}

impl core::hash::Hash for Unsettled {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

impl Zab {
    /// Creates a server whose state is known to be committed through `state`, and whose log continues with `tail`.
    pub fn new(config: ZabConfig, epochs: Epochs, state: Zxid, tail: &[Arc<FrameBatch>]) -> Zab {
        // Data of an ensemble is no copy any more.
        let takeover = (config.copies && epochs.ensemble == 0).then(Takeover::default);
        Zab {
            takeover,
            interruption: None,
            grace: Grace::default(),
            log_lag: Lag::default(),
            shared: Shared::new(config, epochs, state, tail),
            role: Role::Looking(Looking::default()),
            avoided: BTreeMap::new(),
            laggards: ServerSet::default(),
            abstention: Abstention::default(),
            stalls: Stalls::new(Instant::default()),
            change: None,
            unsettled: Unsettled::default(),
        }
    }

    pub fn link_up(&mut self, peer: ServerId, traits: LinkTraits) {
        self.link_down(peer);
        self.shared.divergence.forget(peer);
        self.shared.peers.add(peer, traits, self.shared.now);
        self.shared.describe_data_to(peer);
    }

    pub fn link_down(&mut self, peer: ServerId) {
        self.check_stall();
        self.report_silence(peer);
        // Clones must not take over because the operator has stopped the original first.
        if !self.shared.has_conflicting_clone() {
            self.shared.divergence.forget(peer);
        }
        if !self.shared.peers.remove(peer) {
            return;
        }
        match &mut self.role {
            Role::Following(following) if [following.leader(), following.source()].contains(&peer) => {
                self.leave(peer, LeaveLeader::LinkLost);
            }
            Role::Following(following) => following.observers.remove(peer),
            Role::Leading(leading) => leading.remove_learner(&mut self.shared, peer),
            Role::Looking(_) => {}
        }
    }

    pub fn message(&mut self, from: ServerId, message: Message) {
        self.unsettled.include(Unsettled::by(&message));
        if let Message::HeartbeatSent { at } = message {
            return self.heartbeat_sent(at);
        }
        self.check_stall();
        self.report_silence(from);
        let Some(liveness) = self.shared.peers.liveness_mut(from) else { return };
        liveness.heard(self.shared.now, &self.shared.timing);
        match (&mut self.role, message) {
            (_, Message::Status(status)) => self.on_status(from, &status),
            (_, Message::Standalone(history)) => self.shared.on_standalone(from, &history),
            (_, Message::Quarantined) => self.shared.on_quarantined(from),
            (_, Message::HistoryConflict) => self.shared.note_conflict(from),
            (_, Message::SnapshotWanted) => self.shared.on_snapshot_wanted(from),
            (Role::Following(following), message) => {
                if let Err(why) = following.message(&mut self.shared, from, message) {
                    self.leave(from, why);
                }
            }
            (Role::Leading(leading), message) => {
                if let Err(why) = leading.message(&mut self.shared, from, message) {
                    self.step_down(why);
                }
            }
            (Role::Looking(_), _) => {}
        }
    }

    fn on_status(&mut self, from: ServerId, status: &Status) {
        if !self.hear_awaited_peer(from, status) {
            return;
        }
        let before = self.shared.peers.set_status(from, *status).and_then(|status| status.configured());
        if let Some(theirs) = status.configured()
            && before != Some(theirs)
            && self.is_misconfigured(from, theirs)
        {
            let (theirs, ours) = (Box::new(theirs), Box::new(self.shared.voters.current()));
            self.shared.emit(Effect::Notice(Notice::VotersDiffer { peer: from, theirs, ours }));
        }
        self.shared.check_identity(from, status);
        self.peer_became(from, status.role);
        // A failover must not wait for the next tick.
        if self.following().is_some_and(|following| following.lost_contact(&self.shared).is_some()) {
            self.end_role_if_that_helps();
        }
    }

    /// Returns true if a peer's voter set differs from this server's, and only their configurations can be the cause.
    fn is_misconfigured(&self, peer: ServerId, theirs: VoterSet) -> bool {
        let (shared, ours) = (&self.shared, self.shared.voters.current());
        // A joining server has itself in its set, in addition to the voters.
        let one_is_joining = *theirs == ours.without(shared.id()) || theirs.without(peer) == *ours;
        let may_differ = shared.voters.are_replicated()
            || shared.has_oracle()
            || (one_is_joining && shared.settings().reconfigurable);
        theirs != ours && !may_differ
    }

    /// Notes that these epochs, which [`Effect::SaveEpochs`] named, are durable. Earlier ones may have been skipped:
    /// the newer epochs include them.
    pub fn epochs_saved(&mut self, epochs: Epochs) {
        self.shared.storage.epochs_saved(epochs);
    }

    /// Notes that the log has everything through this transaction on disk.
    pub fn log_durable(&mut self, through: Zxid) {
        self.unsettled.include(Unsettled::Broadcast);
        self.shared.storage.log_durable(through);
    }

    /// Notes whether the disk of the log has free space.
    pub fn set_disk_space(&mut self, has_space: bool) {
        self.shared.storage.set_full(!has_space, self.shared.now);
    }

    /// Notes whether the log can grow only as snapshots free space. Commits then wait for this server's own disk.
    pub fn set_space_low(&mut self, is_low: bool) {
        self.shared.storage.set_space_low(is_low);
    }

    /// Returns true if the log is to be truncated and the driver has not taken that output yet. The log's reports
    /// still refer to the history before the truncation.
    pub fn has_pending_truncation(&self) -> bool {
        self.shared.out.iter().any(|output| matches!(output, Output::Effect(Effect::Truncate(_))))
    }

    /// Notes that the disk has taken a chunk of the snapshot that this server receives.
    pub fn snapshot_chunk_stored(&mut self, bytes: u64) {
        if let Role::Following(following) = &mut self.role {
            following.snapshot_chunk_stored(&mut self.shared, bytes);
        }
    }

    /// Notes that the snapshot received from the leader is durable and in place.
    pub fn installed(&mut self) {
        self.shared.storage.installed();
        if let Role::Following(following) = &mut self.role {
            following.snapshot_installed(&mut self.shared);
        }
    }

    /// Notes that the leader's snapshot will not be installed; the old one stays.
    pub fn install_failed(&mut self) {
        self.shared.storage.install_failed();
        if let Some(takeover) = &mut self.takeover {
            takeover.failed();
        }
        if let Role::Following(following) = &self.role {
            self.leave(following.source(), LeaveLeader::SnapshotFailed);
        }
    }

    /// Checks timeouts and sends heartbeats. Called every few milliseconds.
    pub fn tick(&mut self) {
        self.check_stall();
        self.log_lag.watch(self.last(), self.shared.storage.durable(), self.shared.now);
        self.watch_contact();
        match &mut self.role {
            Role::Leading(leading) => {
                if let Err(why) = leading.tick(&self.shared) {
                    return self.step_down(why);
                }
                if let Some(successor) = leading.better_connected_follower(&self.shared) {
                    return self.yield_to(successor, StepDown::FollowersStalled);
                }
                if self.stalls.is_stalling
                    && let Some(successor) = leading.independent_follower(&self.shared)
                {
                    return self.yield_to(successor, StepDown::Stalling);
                }
            }
            Role::Following(following) => {
                if let Some((peer, why)) = following.reason_to_leave(&self.shared) {
                    self.leave(peer, why);
                } else {
                    let better = self.better_source();
                    if let Role::Following(following) = &mut self.role {
                        following.tick(&self.shared, better);
                    }
                }
            }
            Role::Looking(_) => {}
        }
        self.notify_unheard_peers();
        self.send_heartbeats();
    }

    /// Does everything that has become possible. Call it after passing events in, and before taking the output.
    pub fn settle(&mut self) {
        self.unsettled = Unsettled::Anything;
        self.settle_again();
    }

    /// Like [`Zab::settle`], if only messages, proposals and [`Zab::log_durable`] have come since that was called. It
    /// leaves out the steps that they cannot have made possible.
    pub fn settle_again(&mut self) {
        self.check_stall();
        if self.unsettled == Unsettled::Nothing {
            return;
        }
        let (before, was_steady) = (self.shared.out.len(), self.is_steady());
        self.exempt_non_members();
        self.advance_copy();
        // Each step can make another one possible: a vote completes a quorum, a saved epoch an acknowledgement.
        loop {
            self.advance();
            if !self.elect() {
                break;
            }
        }
        self.note_change();
        self.watch_completeness();
        if self.unsettled == Unsettled::Anything || !was_steady {
            self.send_status();
        }
        if self.shared.out.len() == before {
            self.unsettled = Unsettled::Nothing;
        }
    }

    /// Returns true if this server has a leader, and is not handing its own leadership over.
    fn is_steady(&self) -> bool {
        self.role() != RoleChange::Looking && self.leading().is_none_or(|leading| leading.successor().is_none())
    }

    fn note_change(&mut self) {
        let role = self.role();
        if role != RoleChange::Looking {
            self.shared.attempts.note_success();
            self.shared.divergence.joined_quorum();
        }
        if let Some(change) = self.change.as_mut().filter(|change| !change.is_complete()) {
            change.note(self.shared.now, role, self.shared.storage.committed());
        }
    }

    fn advance(&mut self) {
        match &mut self.role {
            Role::Following(following) => {
                if let Err(why) = following.advance(&mut self.shared) {
                    let source = following.source();
                    self.leave(source, why);
                }
            }
            Role::Leading(leading) => {
                if let Err(why) = leading.advance(&mut self.shared) {
                    self.step_down(why);
                }
            }
            Role::Looking(_) => {}
        }
    }

    /// Steps down for a shutdown, so that the others elect another leader at once, and is never a candidate again.
    pub fn stop_leading(&mut self) {
        if self.shared.is_only_voter() {
            return;
        }
        self.abstention.make_permanent();
        if matches!(self.role, Role::Leading(_)) {
            self.step_down(StepDown::Shutdown);
        }
    }

    /// The zxid that the next proposal will have; `None` unless this server is an established leader whose epoch has
    /// one.
    pub fn next_zxid(&self) -> Option<Zxid> {
        self.broadcast().and_then(Broadcast::next_zxid)
    }

    /// The established leader's pipeline.
    pub fn broadcast(&self) -> Option<&Broadcast> {
        self.leading()?.broadcast()
    }

    /// Assigns `zxid`, which [`Zab::next_zxid`] returned, to a transaction of the next batch.
    pub fn proposed_next(&mut self, zxid: Zxid) {
        let broadcast = self.role.leading_mut().and_then(Leading::broadcast_mut);
        broadcast.expect("only an established leader proposes").proposed_next(zxid);
    }

    /// Proposes transactions, numbered by [`Zab::proposed_next`].
    pub fn propose(&mut self, batch: Arc<FrameBatch>) {
        assert!(self.broadcast().is_some(), "only an established leader proposes");
        self.unsettled.include(Unsettled::Broadcast);
        self.shared.append(batch);
    }

    /// Begins a new epoch because the present one has no zxid left. Everything in it must have been committed.
    pub fn renew_epoch(&mut self) {
        self.step_down(StepDown::Exhausted);
    }

    /// Asks a quorum to confirm that this server still leads, and returns the round. [`Output::Confirmed`] with this
    /// round, or a later one, is the answer. Returns `None` if no other server needs to be asked.
    pub fn confirm(&mut self) -> Option<u64> {
        let Role::Leading(leading) = &mut self.role else { panic!("only a leader can be confirmed") };
        self.unsettled.include(Unsettled::Broadcast);
        if self.shared.is_only_voter() { None } else { Some(leading.request_confirmation()) }
    }

    /// Sends a payload to the replica of an up-to-date learner, or of the leader that this server is up to date with.
    /// Returns false if `to` is neither.
    pub fn send_parts(&mut self, to: ServerId, bytes: Payload) -> bool {
        match &self.role {
            Role::Following(following) if following.leader() == to => {
                let Some(epoch) = following.serving_epoch() else { return false };
                self.shared.send(to, Message::Payload { epoch, bytes });
                true
            }
            Role::Leading(leading) => leading.send_payload(&mut self.shared, to, bytes),
            _ => false,
        }
    }

    /// Passes the result of [`Effect::ReadLog`] to the learner's synchronisation.
    pub fn log_read(&mut self, read: &LogRead, outcome: LogOutcome) {
        match &mut self.role {
            Role::Leading(leading) => leading.log_read(&mut self.shared, read, outcome),
            Role::Following(following) => {
                if let Some(leader) = following.leader_epoch(&self.shared) {
                    following.observers.log_read(&mut self.shared, leader, read, outcome);
                }
            }
            Role::Looking(_) => {}
        }
    }

    /// Returns the synchronisation of `learner`, and the arguments that its methods need; `None` if it is no learner of
    /// this server.
    fn sync_of(&mut self, learner: ServerId) -> Option<(&mut LearnerSync, &mut Shared, LeaderEpoch)> {
        self.unsettled = Unsettled::Anything;
        let (sync, leader_epoch) = match &mut self.role {
            Role::Leading(leading) => {
                let leader_epoch = leading.leader_epoch(&self.shared)?;
                (leading.sync_of(learner)?, leader_epoch)
            }
            Role::Following(following) => {
                let leader_epoch = following.leader_epoch(&self.shared)?;
                (following.observers.sync_of(learner)?, leader_epoch)
            }
            Role::Looking(_) => return None,
        };
        Some((sync, &mut self.shared, leader_epoch))
    }

    /// Begins to send a snapshot that [`Effect::SendSnapshot`] requested. Returns false if the learner no longer waits
    /// for it.
    pub fn begin_snapshot_transfer(&mut self, learner: ServerId, head: StateHead) -> bool {
        let Some((sync, shared, leader_epoch)) = self.sync_of(learner) else { return false };
        sync.begin_snapshot(shared, leader_epoch, head)
    }

    /// See [`MemoryLimits::learner_window`](crate::memory::MemoryLimits::learner_window).
    pub fn set_window(&mut self, bytes: usize) {
        self.shared.window = bytes;
    }

    /// Returns the number of bytes of the snapshot that may be sent now; `None` if the learner receives none.
    pub fn snapshot_window(&self, learner: ServerId) -> Option<u64> {
        match &self.role {
            Role::Leading(leading) => leading.snapshot_window(learner, self.shared.window),
            Role::Following(following) => following.observers.snapshot_window(learner, self.shared.window),
            Role::Looking(_) => None,
        }
    }

    /// Sends the next chunk of that snapshot.
    pub fn send_snapshot_chunk(&mut self, learner: ServerId, chunk: SnapshotChunk) {
        if let Some((sync, shared, leader_epoch)) = self.sync_of(learner) {
            sync.send_snapshot_chunk(shared, leader_epoch.epoch, chunk);
        }
    }

    /// Returns, for each learner that needs more than the transactions in memory, the last one that it has been sent.
    pub fn log_needed_after(&self) -> impl Iterator<Item = Zxid> {
        self.syncs().filter_map(LearnerSync::log_needed_after)
    }

    /// Returns the synchronisations of this leader's learners, or of this follower's observers.
    fn syncs(&self) -> impl Iterator<Item = &LearnerSync> {
        let learners = self.leading().into_iter().flat_map(Leading::syncs);
        let observers = self.following().into_iter().flat_map(|following| following.observers.syncs());
        learners.chain(observers)
    }

    /// Returns the time that transactions wait for this server's disk, unless that is full.
    pub fn log_lag(&self) -> Duration {
        if self.shared.storage.is_full() { Duration::ZERO } else { self.log_lag.recent(self.shared.now) }
    }

    /// Returns true from the announcement of a leader's snapshot until it is in place, or has failed.
    pub fn is_installing(&self) -> bool {
        self.shared.storage.installing().is_some()
    }

    /// Returns true if this server does not serve only because it has yet to get a leader's snapshot or transactions.
    pub fn is_catching_up(&self) -> bool {
        let is_blocked = self.shared.storage.is_full() || self.interruption.is_some();
        self.takeover.is_none() && self.is_installing()
            || !is_blocked && self.following().is_some_and(follower::Following::is_catching_up)
    }

    pub fn has_output(&self) -> bool {
        !self.shared.out.is_empty()
    }

    /// Moves all pending outputs to `into`, in order.
    pub fn take_output(&mut self, into: &mut Vec<Output>) {
        into.append(&mut self.shared.out);
    }

    pub fn last(&self) -> Zxid {
        self.shared.storage.last()
    }

    /// Timestamps of the last change of leaders; `None` before the first iteration.
    pub fn leader_change(&self) -> Option<LeaderChange> {
        self.change
    }

    pub fn epochs(&self) -> Epochs {
        *self.shared.storage.epochs()
    }

    /// Returns true if this server neither leads nor follows, nor tries to.
    pub fn is_looking(&self) -> bool {
        matches!(self.role, Role::Looking(_))
    }

    /// Returns this server's role, as the users of consensus see it: only an established leader leads, only an
    /// up-to-date learner follows.
    pub fn role(&self) -> RoleChange {
        let role = match &self.role {
            Role::Leading(leading) => leading.established_epoch().map(|epoch| RoleChange::Leading { epoch }),
            Role::Following(following) => {
                following.serving_epoch().map(|epoch| RoleChange::Following { leader: following.leader(), epoch })
            }
            Role::Looking(_) => None,
        };
        role.unwrap_or(RoleChange::Looking)
    }

    /// Returns the server that this one gets the transactions from: the leader or, for an observer, perhaps a follower.
    pub fn source(&self) -> Option<ServerId> {
        let Role::Following(following) = &self.role else { return None };
        following.serving_epoch().map(|_| following.source())
    }

    /// Returns true if proposals can reach enough disks, as far as is known: this server's disk has free space, and so
    /// have those of a quorum.
    pub fn can_write(&self) -> bool {
        let Shared { storage, peers, voters, .. } = &self.shared;
        let no_peer_is_full = peers.statuses().all(|(_, status)| status.is_none_or(|status| !status.full));
        !storage.is_full()
            && (no_peer_is_full || voters.quorum().is_reached_by(|id| peers.status(id).is_none_or(|peer| !peer.full)))
    }

    /// Returns true if this server follows, but its clients are better off elsewhere. Either it has lacked
    /// committed transactions for too long, and they would read older and older states; or the leader does not hear it,
    /// and their writes would wait for ever.
    pub fn is_lagging(&self) -> bool {
        self.following().is_some_and(|following| following.is_lagging(&self.shared))
    }
}

#[cfg(test)]
mod tests;
