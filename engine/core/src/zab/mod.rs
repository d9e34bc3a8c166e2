//! Consensus on the order of transactions: ZAB. Transactions are opaque here: bytes with a zxid.
//!
//! Has no I/O: the driver passes events in (`link_up`, `message`, `log_durable`, …), calls [`Zab::settle`], and carries out the
//! outputs of [`Zab::take_output`] in order.
//!
//! ```text
//!   Looking ──── elected by a quorum ────► Leading    epoch promised by a quorum ► its history with a quorum ► broadcast
//!      │  ▲                                   │
//!      │  └── no quorum, paused, disk stalled ┘
//!      └── a leader is reachable ───────────► Following  epoch promised ► history ► epoch ► acknowledged ► up to date
//!         ▲                                   │
//!         └── silent, unlinked, gave up ──────┘
//! ```

mod backoff;
mod broadcast;
mod diagnosis;
mod election;
mod failure_detection;
mod follower;
mod history;
mod identity;
mod leader;
mod leader_change;
mod learner_sync;
mod message;
mod observer_master;
mod oracle;
mod output;
mod quorum;
mod shared;
mod stall;
mod status;
mod takeover;
mod transfer;
mod voter_change;

pub use crate::defect::{Defect, Defects};
pub use crate::ids::{Epochs, StateHead};
use crate::shared_bytes::Payload;
pub use broadcast::Broadcast;
pub use election::{Elected, Electorate, Outcome, VotingRights, look_for_leader};
pub use failure_detection::Timing;
pub use history::{History, Position};
pub use identity::LinkTraits;
pub use leader::LearnerStatus;
pub use leader_change::{LeaderChange, LeaveLeader, Notice, RoleEnded, StepDown};
pub use learner_sync::{LogOutcome, LogRead, Synchronised};
pub use message::{Message, RoleStatus, Status, SyncStart, Voters};
pub use output::{Effect, Output, RoleChange};
pub use quorum::Quorum;
pub use shared::ZabConfig;
pub use takeover::{Completion, CopyStatus, CopyStep};
pub use transfer::NoSuccessor;

use crate::frame::FrameBatch;
use crate::ids::{Epoch, Instant, ServerId, Zxid};
use crate::voters::{ServerSet, VoterList};
use backoff::Backoff;
use core::time::Duration;
use failure_detection::PeerLiveness;
use follower::Following;
use leader::Leading;
use learner_sync::{LeaderEpoch, LearnerSync};
use shared::{Peer, Shared};
use stall::Stalls;
use std::collections::BTreeMap;
use std::sync::Arc;
use takeover::Copying;

#[derive(Clone, Hash, Debug)]
enum Role {
    Looking(Looking),
    Following(Box<Following>),
    Leading(Box<Leading>),
}

#[derive(Clone, Hash, Debug, Default)]
struct Looking {
    vote: Option<ServerId>,
    /// Server with the votes of a quorum, and since when.
    elected: Option<(ServerId, Instant)>,
    /// Time since which no server that this one could vote for is fit to lead.
    without_candidate: Option<Instant>,
    /// Time since which this observer has seen a leader, and waits for a follower that can feed it.
    leader_since: Option<Instant>,
}

/// Time for which a server is no candidate for leader after it gave up or did not answer.
const AVOIDED: Duration = Duration::from_millis(200);

#[derive(Clone, Hash, Debug)]
pub struct Zab {
    shared: Shared,
    role: Role,
    /// Leaders that must not be joined before the given time.
    avoided: BTreeMap<ServerId, Instant>,
    /// Voters that have not followed a leader in time. This observer does not wait for them again until they do.
    laggards: ServerSet,
    /// Time before which this server is no candidate.
    unfit_until: Instant,
    /// Contents of the disk when this server last stopped leading because of it. Until the disk makes progress, it is no candidate.
    hung_at: Option<(Epochs, Zxid)>,
    /// True after the server was asked to stop leading: it is no candidate any more.
    leaving: bool,
    /// Successor that this server has handed the leadership over to, and the time until which that one alone is a candidate.
    deferred: Option<(ServerId, Instant)>,
    stalls: Stalls,
    backoff: Backoff,
    /// Timestamps of the last change of leaders; `None` until the time is known.
    change: Option<LeaderChange>,
    /// Set while this server copies another ensemble: it takes no part in consensus.
    copying: Option<Copying>,
    unsettled: Unsettled,
}

/// True if another [`Zab::settle`] may do more without a new event. It only saves work, so it does not distinguish states.
#[derive(Clone, Copy, Debug, Default)]
struct Unsettled(bool);

impl core::hash::Hash for Unsettled {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

impl Zab {
    /// Creates a server whose state is known to be committed through `state`, and whose log continues with `tail`.
    pub fn new(config: ZabConfig, epochs: Epochs, state: Zxid, tail: &[Arc<FrameBatch>]) -> Zab {
        // Data of an ensemble is no copy any more.
        let copying = (config.copies && epochs.ensemble == 0).then(Copying::default);
        Zab {
            copying,
            backoff: Backoff::new(config.timing.silence_min),
            shared: Shared::new(config, epochs, state, tail),
            role: Role::Looking(Looking::default()),
            avoided: BTreeMap::new(),
            laggards: ServerSet::default(),
            unfit_until: Instant::default(),
            hung_at: None,
            leaving: false,
            deferred: None,
            stalls: Stalls::new(Instant::default()),
            change: None,
            unsettled: Unsettled::default(),
        }
    }

    pub fn link_up(&mut self, peer: ServerId) {
        self.link_down(peer);
        let (liveness, sent) = (PeerLiveness::new(self.shared.now), self.shared.now);
        self.shared.peers.insert(peer, Peer { liveness, status: None, sent, pace: 1, told: None, traits: None });
        self.shared.told = None;
    }

    pub fn link_down(&mut self, peer: ServerId) {
        self.check_stall();
        self.backoff.link_down(peer);
        if self.shared.peers.remove(&peer).is_none() {
            return;
        }
        match &mut self.role {
            Role::Following(following) if [following.leader, following.source].contains(&peer) => {
                self.leave(peer, LeaveLeader::LinkLost);
            }
            Role::Following(following) => following.feeding.lost(peer),
            Role::Leading(leading) => leading.lost(&mut self.shared, peer),
            _ => {}
        }
    }

    pub fn message(&mut self, from: ServerId, message: Message) {
        if let Message::HeartbeatSent { at } = message {
            return self.heartbeat_sent(at);
        }
        self.check_stall();
        let (now, timing) = (self.shared.now, self.shared.timing);
        if let Some(suspect) = self.backoff.suspects(from).then(|| self.shared.peers.get(&from)).flatten() {
            self.silence_ended(suspect.liveness.silence(now));
        }
        let Some(peer) = self.shared.peers.get_mut(&from) else { return };
        peer.liveness.heard(now, &timing);
        if let Message::Status(status) = message {
            let (role, theirs, ours) = (status.role, status.configured(), self.shared.quorum.list());
            peer.pace = 1;
            self.shared.told = None;
            let before = peer.status.replace(*status).and_then(|status| status.configured());
            // A joining server has itself in its list, beside those of the others.
            let joins = |theirs: VoterList| *theirs == ours.without(self.shared.id) || theirs.without(from) == *ours;
            let is_told = self.shared.replicated
                || self.shared.has_oracle()
                || theirs.is_some_and(joins) && self.shared.reconfigurable;
            let differ = |theirs: &VoterList| *theirs != ours && before != Some(*theirs) && !is_told;
            if let Some(theirs) = theirs.filter(differ) {
                self.shared.emit(Effect::Notice(Notice::VotersDiffer { peer: from, theirs, ours }));
            }
            self.check_identity(from, &status);
            return self.peer_became(from, role);
        }
        match &mut self.role {
            Role::Following(following) => {
                if let Err(why) = following.message(&mut self.shared, from, message) {
                    self.leave(from, why);
                }
            }
            Role::Leading(leading) => {
                if let Err(why) = leading.message(&mut self.shared, from, message) {
                    self.step_down(why);
                }
            }
            _ => {}
        }
    }

    /// Handles a peer's new role. A follower whose leader has stopped leading looks for a new one; a leader drops learners that
    /// no longer follow it.
    fn peer_became(&mut self, peer: ServerId, role: RoleStatus) {
        let own = self.shared.id;
        match &mut self.role {
            Role::Following(following) if following.leader == peer && role != RoleStatus::Leading => {
                self.leave(peer, LeaveLeader::LeadsNoMore);
            }
            Role::Following(following) if role != (RoleStatus::Following { leader: following.leader }) => {
                if following.source == peer && following.leader != peer {
                    self.leave(peer, LeaveLeader::FollowsNoMore);
                } else {
                    following.feeding.lost(peer);
                }
            }
            Role::Leading(leading)
                if matches!(role, RoleStatus::Looking { .. }) && leading.told_successor() == Some(peer) =>
            {
                self.yield_to(peer, StepDown::HandedOver);
            }
            Role::Leading(leading) if role != (RoleStatus::Following { leader: own }) => {
                leading.lost(&mut self.shared, peer);
            }
            _ => {}
        }
    }

    /// Notes that these epochs, which [`Effect::SaveEpochs`] named, are durable. Earlier ones may have been skipped: the newer
    /// epochs include their promises.
    pub fn epochs_saved(&mut self, epochs: Epochs) {
        while self.shared.epochs != epochs {
            self.shared.epochs = self.shared.saving.pop_front().expect("epochs are saved when that is asked for");
        }
    }

    /// Notes that the log has everything through this transaction on disk.
    pub fn log_durable(&mut self, through: Zxid) {
        assert!(through <= self.shared.history.last(), "{through} is durable but was never appended");
        (self.shared.durable, self.shared.cutting) = (self.shared.durable.max(through), false);
    }

    /// Returns true if the log is to be cut back and has not been told yet. Its reports still refer to the history before the
    /// cut.
    pub fn cuts_log(&self) -> bool {
        self.shared.out.iter().any(|output| matches!(output, Output::Effect(Effect::Truncate(_))))
    }

    /// Notes that the disk has taken a piece of the state that this server receives.
    pub fn chunk_taken(&mut self, bytes: u64) {
        if let Role::Following(following) = &mut self.role {
            following.chunk_taken(&mut self.shared, bytes);
        }
    }

    /// Notes that the state received from the leader is durable and in place.
    pub fn installed(&mut self) {
        let zxid = self.shared.installing.take().expect("a state is installed if one is received");
        self.shared.restart_at(zxid);
        if let Role::Following(following) = &mut self.role {
            following.installed(&mut self.shared);
        }
    }

    /// Notes that the leader's state will not be installed; the old one stays.
    pub fn install_failed(&mut self) {
        self.shared.installing = None;
        if let Some(copying) = &mut self.copying {
            copying.failed();
        }
        if let Role::Following(following) = &self.role {
            self.leave(following.source, LeaveLeader::StateFailed);
        }
    }

    /// Checks timeouts and sends heartbeats. Called every few milliseconds.
    pub fn tick(&mut self) {
        self.check_stall();
        self.recover_timeout();
        match &mut self.role {
            Role::Leading(leading) => {
                if let Err(why) = leading.tick(&self.shared) {
                    return self.step_down(why);
                }
                if let Some(successor) = leading.better_placed(&self.shared) {
                    return self.yield_to(successor, StepDown::FollowersStalled);
                }
            }
            Role::Following(_) => {
                if let Some((peer, why)) = self.reason_to_leave() {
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
        self.heartbeat();
    }

    /// Returns why this server should stop following, if it should, and the server because of which.
    fn reason_to_leave(&self) -> Option<(ServerId, LeaveLeader)> {
        let (Role::Following(following), shared) = (&self.role, &self.shared) else { return None };
        let is_silent =
            |id: &ServerId| shared.peers.get(id).is_none_or(|peer| peer.liveness.is_silent(shared.now, &shared.timing));
        let (leader, source) = (following.leader, following.source);
        if is_silent(&source) {
            return Some((source, LeaveLeader::Silent));
        }
        if let Some(silent) = following.owes_answer(shared) {
            return Some((silent, LeaveLeader::NoAnswer));
        }
        let why = match () {
            () if source != leader && self.may_have_vote(leader) => LeaveLeader::Votes,
            () if source != leader && (following.lag.is_of_source(shared) || following.waits_in_vain(shared)) => {
                LeaveLeader::Lags
            }
            () if source != leader && !self.can_feed(source) => LeaveLeader::Lags,
            () if following.should_change_source(shared) => LeaveLeader::Spreads,
            () => return None,
        };
        Some((source, why))
    }

    /// Does everything that has become possible. Call it after passing events in, and before taking the output.
    pub fn settle(&mut self) {
        self.check_stall();
        let before = self.shared.out.len();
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
        self.tell_status();
        self.unsettled.0 = self.shared.out.len() > before;
    }

    /// Like [`Zab::settle`], if no event has come since that was called. Then there is mostly nothing to do.
    pub fn settle_again(&mut self) {
        self.check_stall();
        if self.unsettled.0 {
            self.settle();
        }
    }

    fn note_change(&mut self) {
        let role = self.role();
        if role != RoleChange::Looking {
            self.shared.unanswered = 0;
        }
        if let Some(change) = self.change.as_mut().filter(|change| !change.is_complete()) {
            change.note(self.shared.now, role, self.shared.committed);
        }
    }

    fn advance(&mut self) {
        match &mut self.role {
            Role::Following(following) => {
                if let Err(why) = following.advance(&mut self.shared) {
                    let source = following.source;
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

    /// Looks for a leader, if there is none. Returns true if this server's role has changed.
    fn elect(&mut self) -> bool {
        // While a received state may still replace this one, the server cannot tell others which data it has.
        if !matches!(self.role, Role::Looking(_)) || self.shared.installing.is_some() || self.copying.is_some() {
            return false;
        }
        if self.prepares_new_ensemble() {
            return false;
        }
        if self.go_on_alone() {
            self.elected();
            return true;
        }
        self.shared.drop_former_lists();
        self.shared.choose_voters();
        let now = self.shared.now;
        let (own, peers) = (self.status(), self.shared.reachable_peers());
        let avoided = |id: ServerId| self.avoided.get(&id).is_some_and(|until| now < *until);
        let Shared { quorum, replicated, reconfigurable, id, .. } = &self.shared;
        let may_be_replicated = *replicated || *reconfigurable;
        let outcome = look_for_leader(quorum, may_be_replicated, *id, &own, &peers, avoided, self.shared.defects());
        if let Some(leader) = outcome.leader {
            let Some(source) = self.choose_source(leader) else { return false };
            // The leader needs this server's status before the request to join.
            self.tell_status();
            self.role = Role::Following(Box::new(Following::join(&mut self.shared, leader, source)));
            self.elected();
            return true;
        }
        let Role::Looking(looking) = &mut self.role else { unreachable!("checked above") };
        looking.vote = outcome.vote;
        looking.without_candidate = looking.without_candidate.or(Some(now)).filter(|_| outcome.vote.is_none());
        if looking.without_candidate.is_some_and(|since| now.since(since) >= self.shared.timing.join) {
            looking.without_candidate = None;
            self.shared.try_other_voters();
        }
        looking.elected = outcome.elected.map(|elected| match looking.elected {
            Some((id, since)) if id == elected.id => (id, since),
            _ => (elected.id, now),
        });
        let Some(elected) = outcome.elected.filter(|elected| elected.id == self.shared.id) else { return false };
        let since = looking.elected.map_or(now, |(_, since)| since);
        if elected.unanimous || now.since(since) >= self.shared.patience_with_voters() {
            let electorate = Electorate::of(&self.shared.quorum, self.shared.id, own.rights, &peers);
            self.role = Role::Leading(Box::new(Leading::begin(&self.shared, electorate)));
            self.elected();
            return true;
        }
        false
    }

    fn elected(&mut self) {
        if let Some(change) = &mut self.change {
            change.elected(self.shared.now);
        }
    }

    fn look(&mut self, ended: RoleEnded) {
        self.unsettled.0 = true;
        self.role = Role::Looking(Looking::default());
        self.shared.peers.values_mut().for_each(|peer| peer.pace = 1);
        self.shared.choose_voters();
        if let Some(change) = &mut self.change {
            change.looks(self.shared.now);
        }
        if self.shared.installing.is_some() {
            self.shared.emit(Effect::AbortInstall);
        }
        self.shared.emit(Effect::RoleEnded(ended));
        self.note_timeout(ended);
        self.shared.out.push(Output::Role(RoleChange::Looking));
        // This server may lead again in the same turn. Learners that were not told of the end would wait in the old epoch for
        // ever.
        if !self.shared.has(Defect::EndNotTold) {
            self.tell_status();
        }
    }

    /// Stops following the leader because of `peer`: the leader, or the follower that feeds this observer. Avoids that server for a
    /// while unless it has only another role or no link.
    fn leave(&mut self, peer: ServerId, why: LeaveLeader) {
        let Role::Following(following) = &self.role else { return };
        // The leader's last commits count, too: the next leader may need the voters of a membership among them.
        following.commit(&mut self.shared);
        let pause = match why {
            LeaveLeader::LinkLost
            | LeaveLeader::LeadsNoMore
            | LeaveLeader::FollowsNoMore
            | LeaveLeader::Votes
            | LeaveLeader::Spreads => Duration::ZERO,
            // Most likely the disk is full, and each attempt costs the leader a walk through its tree.
            LeaveLeader::StateFailed => self.shared.timing.disk_stall,
            _ => AVOIDED,
        };
        self.shared.unanswered += u32::from(why == LeaveLeader::NoAnswer);
        if !pause.is_zero() {
            self.avoided.insert(peer, self.shared.now.plus(pause));
        }
        self.look(RoleEnded::Following { leader: peer, why });
    }

    fn step_down(&mut self, why: StepDown) {
        self.shared.unanswered += u32::from(why == StepDown::NotSupported);
        if matches!(why, StepDown::NotSupported | StepDown::DiskStalled | StepDown::DiskFull) {
            self.unfit_until = self.shared.now.plus(AVOIDED.max(self.shared.patience_to_join() / 2));
            self.hung_at = self.shared.awaited_disk();
        }
        self.look(RoleEnded::Leading(why));
    }

    /// Gives up leading, so that others elect another leader at once, and is no candidate any more.
    pub fn stop_leading(&mut self) {
        if self.shared.is_alone() {
            return;
        }
        self.leaving = true;
        if matches!(self.role, Role::Leading(_)) {
            self.step_down(StepDown::Asked);
        }
    }

    /// The zxid that the next proposal will have; `None` unless this server is an established leader whose epoch has one.
    pub fn next_zxid(&self) -> Option<Zxid> {
        self.broadcast().and_then(Broadcast::next_zxid)
    }

    /// The established leader's pipeline.
    pub fn broadcast(&self) -> Option<&Broadcast> {
        if let Role::Leading(leading) = &self.role { leading.broadcast.as_ref() } else { None }
    }

    /// Assigns `zxid`, which [`Zab::next_zxid`] returned, to a transaction of the next batch.
    pub fn proposed_next(&mut self, zxid: Zxid) {
        let Role::Leading(leading) = &mut self.role else { panic!("only a leader proposes") };
        leading.broadcast.as_mut().expect("an established leader proposes").proposed_next(zxid);
    }

    /// Proposes transactions, numbered by [`Zab::proposed_next`].
    pub fn propose(&mut self, batch: Arc<FrameBatch>) {
        let established = matches!(&self.role, Role::Leading(leading) if leading.established().is_some());
        assert!(established, "only an established leader proposes");
        self.unsettled.0 = true;
        self.shared.append(batch);
    }

    /// Begins a new epoch because the present one has no zxid left. Everything in it must have been committed.
    pub fn renew_epoch(&mut self) {
        self.step_down(StepDown::Exhausted);
    }

    /// Asks a quorum to confirm that this server still leads, and returns the round. [`Output::Confirmed`] with this round, or a
    /// later one, is the answer. Returns `None` if no other server needs to be asked.
    pub fn confirm(&mut self) -> Option<u64> {
        let Role::Leading(leading) = &mut self.role else { panic!("only a leader can be confirmed") };
        self.unsettled.0 = true;
        if self.shared.is_alone() { None } else { Some(leading.confirm()) }
    }

    /// Sends a payload to the replica of an up-to-date learner, or of the leader that this server is up to date with. Returns
    /// false if `to` is neither.
    pub fn send_payload(&mut self, to: ServerId, bytes: Arc<[u8]>) -> bool {
        self.send_parts(to, Payload::from(&*bytes))
    }

    /// Does the same without a copy.
    pub fn send_parts(&mut self, to: ServerId, bytes: Payload) -> bool {
        match &self.role {
            Role::Following(following) if following.leader == to => {
                let Some(epoch) = following.active_epoch() else { return false };
                self.shared.send(to, Message::Payload { epoch, bytes });
                true
            }
            Role::Leading(leading) => leading.send_payload(&mut self.shared, to, bytes),
            _ => false,
        }
    }

    /// Passes the log's answer to [`Effect::ReadLog`] to the learner's synchronisation.
    pub fn log_read(&mut self, read: &LogRead, outcome: LogOutcome) {
        match &mut self.role {
            Role::Leading(leading) => leading.log_read(&mut self.shared, read, outcome),
            Role::Following(following) => {
                if let Some(leader) = following.fed_epoch(&self.shared) {
                    following.feeding.log_read(&mut self.shared, leader, read, outcome);
                }
            }
            Role::Looking(_) => {}
        }
    }

    /// Returns the synchronisation of `learner`, and the arguments that its methods need; `None` if it is no learner of this
    /// server.
    fn sync_of(&mut self, learner: ServerId) -> Option<(&mut LearnerSync, &mut Shared, LeaderEpoch)> {
        self.unsettled.0 = true;
        let (sync, leader_epoch) = match &mut self.role {
            Role::Leading(leading) => {
                let leader_epoch = leading.leader_epoch(&self.shared)?;
                (leading.sync_of(learner)?, leader_epoch)
            }
            Role::Following(following) => {
                let leader_epoch = following.fed_epoch(&self.shared)?;
                (following.feeding.sync_of(learner)?, leader_epoch)
            }
            Role::Looking(_) => return None,
        };
        Some((sync, &mut self.shared, leader_epoch))
    }

    pub fn state_begins(&mut self, learner: ServerId, head: StateHead) -> bool {
        let Some((sync, shared, leader_epoch)) = self.sync_of(learner) else { return false };
        sync.state_begins(shared, leader_epoch, head)
    }

    pub fn state_room(&self, learner: ServerId) -> Option<u64> {
        match &self.role {
            Role::Leading(leading) => leading.learners.get(&learner)?.sync.as_ref()?.state_room(),
            Role::Following(following) => following.feeding.state_room(learner),
            Role::Looking(_) => None,
        }
    }

    pub fn state_chunk(&mut self, learner: ServerId, bytes: Arc<[u8]>, last: bool) {
        if let Some((sync, shared, leader_epoch)) = self.sync_of(learner) {
            sync.state_chunk(shared, leader_epoch.epoch, bytes, last);
        }
    }

    /// Moves all pending outputs to `into`, in order.
    pub fn take_output(&mut self, into: &mut Vec<Output>) {
        into.append(&mut self.shared.out);
    }

    /// The newest transaction known to be committed.
    pub fn committed(&self) -> Zxid {
        self.shared.committed
    }

    pub fn last(&self) -> Zxid {
        self.shared.history.last()
    }

    /// Timestamps of the last change of leaders; `None` before the first turn.
    pub fn leader_change(&self) -> Option<LeaderChange> {
        self.change
    }

    pub fn epochs(&self) -> Epochs {
        self.shared.epochs
    }

    /// Returns true if this server neither leads nor follows, nor tries to.
    pub fn is_looking(&self) -> bool {
        matches!(self.role, Role::Looking(_))
    }

    /// Returns this server's role, as the users of consensus see it: only an established leader leads, only an up-to-date learner
    /// follows.
    pub fn role(&self) -> RoleChange {
        let role = match &self.role {
            Role::Leading(leading) => leading.established().map(|epoch| RoleChange::Leading { epoch }),
            Role::Following(following) => {
                following.active_epoch().map(|epoch| RoleChange::Following { leader: following.leader, epoch })
            }
            Role::Looking(_) => None,
        };
        role.unwrap_or(RoleChange::Looking)
    }

    /// Returns the server that this one gets the transactions from: the leader or, for an observer, perhaps a follower.
    pub fn source(&self) -> Option<ServerId> {
        let Role::Following(following) = &self.role else { return None };
        following.active_epoch().map(|_| following.source)
    }

    /// Returns true if the leader takes writes of sessions that only this server knows. One of an older release refuses them.
    pub fn leader_takes_local_sessions(&self) -> bool {
        self.leader_status().is_none_or(|status| status.is_some_and(|status| status.takes_local_sessions))
    }

    /// Returns true if the leader can order the requests of ClickHouse Keeper's dialect. One of an older release refuses them.
    pub fn leader_knows_keeper(&self) -> bool {
        self.leader_status().is_none_or(|status| status.is_some_and(|status| status.knows_keeper))
    }

    /// Returns what the leader has told of itself; `None` without another leader.
    fn leader_status(&self) -> Option<Option<&Status>> {
        let RoleChange::Following { leader, .. } = self.role() else { return None };
        Some(self.shared.peers.get(&leader).and_then(|peer| peer.status.as_ref()))
    }
}

#[cfg(test)]
mod tests;
