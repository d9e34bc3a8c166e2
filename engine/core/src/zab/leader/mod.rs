//! State machine of a leader: chooses an epoch newer than any that a quorum has promised, brings its own history to a quorum,
//! then proposes.
//!
//! Source: ZAB (DSN'11) sections IV and V; ZooKeeper's `Leader` and `LearnerHandler`.

use super::broadcast::Broadcast;
use super::learner_sync::{LeaderEpoch, LearnerSync};
use super::observer_master::Source;
use super::transfer::Transfer;
use super::{
    Defect, Effect, Electorate, Message, Notice, Output, Quorum, Role, RoleChange, RoleStatus, Shared, Status,
    StepDown, Voters, Zab,
};
use crate::ids::{Epoch, Instant, ServerId, Zxid};
use crate::voters::VoterLists;
use core::time::Duration;
use std::collections::BTreeMap;

/// Phases of a leader, in order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Phase {
    /// A quorum must promise the epoch.
    Discovery,
    /// A quorum must have the history.
    Synchronisation,
    Broadcast,
}

/// A leader, established or not.
#[derive(Clone, Hash, Debug)]
pub(super) struct Leading {
    /// Time at which a learner that counts last got further; at first, that of the election.
    since: Instant,
    electorate: Electorate,
    ensemble: u64,
    epoch: Option<Epoch>,
    phase: Phase,
    /// Last transaction of the history that the leader begins with.
    start: Zxid,
    /// Voters that decide. Until the leader is established, the voter sets that were active before it count, too.
    quorum: Quorum,
    pub(super) learners: BTreeMap<ServerId, Learner>,
    /// Admissions of new disks that no learner has used yet; `None` until the transaction is proposed.
    pub(super) admissions: BTreeMap<ServerId, Option<Zxid>>,
    /// The log cannot be read after this transaction: a learner that lacks more gets a full snapshot.
    pub(super) unreadable: Option<Zxid>,
    pub(super) broadcast: Option<Broadcast>,
    /// Rounds of confirmation: the last one that is wanted, sent, and confirmed by a quorum.
    rounds: Rounds,
    /// Set while the log has something to write: since when it has made no progress, and its last durable transaction.
    pub(super) log_waits: Option<(Instant, Zxid)>,
    /// Set while proposals wait for the disks of others: since when nothing was committed, and the last committed transaction.
    pub(super) commit_waits: Option<(Instant, Zxid)>,
    pub(super) handover: Option<Transfer>,
}

#[derive(Clone, Copy, Hash, Debug, Default)]
struct Rounds {
    wanted: u64,
    sent: u64,
    confirmed: u64,
}

/// Rounds of confirmation that a learner was asked for: "do you still stand by this epoch?"
#[derive(Clone, Copy, Hash, Debug, Default)]
struct Asked {
    first: u64,
    last: u64,
}

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Learner {
    accepted: Epoch,
    /// True if the learner may count in a quorum: it is a voter that has forgotten nothing.
    pub(super) counts: bool,
    /// True if the learner's disk is empty or of another ensemble, or if it has given up a part of its data.
    is_new: bool,
    /// Round that a quorum must confirm before the learner is taken up.
    taken_up_after: Option<u64>,
    asked_to_promise: bool,
    pub(super) promise: Option<Promise>,
    pub(super) sync: Option<LearnerSync>,
    /// Follower that synchronises the learner in this leader's place, once the learner has the history.
    pub(super) fed_by: Option<Source>,
    pub(super) acked: Zxid,
    /// A committed transaction that the learner has not acknowledged, and since when. Kept only where voters can change.
    pub(super) behind: Option<(Zxid, Instant)>,
    asked: Asked,
    /// Last round that the learner confirmed.
    confirmed: u64,
}

impl Learner {
    /// Returns true if the learner has promised this leader the epoch, and has nothing that the leader lacks.
    fn vouches(&self) -> bool {
        self.counts && self.promise.is_some_and(|promise| promise.fresh && !promise.longer)
    }

    /// Returns true if the learner counts, and has taken over the history.
    fn has_history(&self) -> bool {
        self.counts && self.sync.as_ref().is_some_and(|sync| sync.has_history)
    }

    /// Returns true if the learner shows committed transactions, and accepts payloads.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.fed_by.is_some() || self.sync.as_ref().is_some_and(|sync| sync.up_to_date)
    }
}

#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Promise {
    fresh: bool,
    pub(super) last: Zxid,
    /// True if the learner's history is longer than the one that the leader begins with.
    longer: bool,
}

impl Leading {
    /// Begins to lead after a quorum has voted for this server.
    pub(super) fn begin(shared: &Shared, electorate: Electorate) -> Leading {
        let own = shared.epochs.ensemble;
        let ensemble = match electorate {
            Electorate::Of(ensemble) | Electorate::FoundedBy(ensemble) | Electorate::Reunited(ensemble) => ensemble,
            _ if own != 0 => own,
            _ => shared.ensemble_seed,
        };
        let quorum = match electorate {
            Electorate::Reunited(_) if !shared.has(Defect::ReunitedByMajority) => shared.quorum_to_lead().unanimous(),
            _ => shared.quorum_to_lead(),
        };
        Leading {
            since: shared.now,
            electorate,
            ensemble,
            epoch: None,
            phase: Phase::Discovery,
            start: shared.history.last(),
            quorum,
            learners: BTreeMap::new(),
            admissions: BTreeMap::new(),
            unreadable: None,
            broadcast: None,
            rounds: Rounds::default(),
            log_waits: None,
            commit_waits: None,
            handover: None,
        }
    }

    pub(super) fn established(&self) -> Option<Epoch> {
        self.epoch.filter(|_| self.phase == Phase::Broadcast)
    }

    /// Returns true if this leader's epoch is the first of a new ensemble.
    pub(super) fn has_bootstrapped(&self) -> bool {
        matches!(self.electorate, Electorate::FoundedBy(_)) || self.began_empty()
    }

    pub(super) fn began_empty(&self) -> bool {
        self.electorate == Electorate::Founding && self.start == Zxid::ZERO
    }

    /// Returns the fields of this leader that its messages need, once it has an epoch.
    pub(super) fn leader_epoch(&self, shared: &Shared) -> Option<LeaderEpoch> {
        let committed = if self.phase == Phase::Broadcast { shared.committed } else { Zxid::ZERO };
        Some(LeaderEpoch { epoch: self.epoch?, ensemble: self.ensemble, committed })
    }

    /// Returns the last transaction that a learner must have before it counts.
    pub(super) fn must_have(&self) -> Zxid {
        self.broadcast.as_ref().map_or(self.start, Broadcast::committed).max(self.start)
    }

    /// Removes a learner that is gone; it may come back.
    pub(super) fn lost(&mut self, shared: &mut Shared, learner: ServerId) {
        if self.learners.remove(&learner).is_none() {
            return;
        }
        self.admissions.retain(|id, proposed| *id != learner || proposed.is_some());
        if self.successor() == Some(learner) {
            self.handover = None;
        }
        shared.out.push(Output::LearnerLost(learner));
        if let Some(broadcast) = &mut self.broadcast {
            broadcast.forget(learner);
        }
        for observer in self.fed_by(learner) {
            self.lost(shared, observer);
        }
    }

    /// Handles a message from a learner, or from a server that asks to become one.
    pub(super) fn message(&mut self, shared: &mut Shared, from: ServerId, message: Message) -> Result<(), StepDown> {
        match message {
            Message::FollowerInfo { accepted } => self.follower_info(shared, from, accepted)?,
            Message::AckEpoch { epoch, fresh, current, last } if self.epoch == Some(epoch) => {
                let own = (shared.epochs.current, self.start);
                let longer = (current, last) > own && !shared.has(Defect::ElectionIgnoresZxid);
                self.note_step(shared, from);
                self.ack_epoch(shared, from, Promise { fresh, last, longer })?;
            }
            Message::SnapTaken { epoch, bytes } if self.epoch == Some(epoch) => {
                if let Some(sync) = self.sync_of(from) {
                    sync.state_taken(bytes);
                }
                self.note_step(shared, from);
            }
            Message::AckNewLeader { epoch } if self.epoch == Some(epoch) => {
                if let Some(sync) = self.sync_of(from) {
                    sync.acknowledge_new_leader();
                }
            }
            Message::Ack { epoch, through } if self.epoch == Some(epoch) => {
                if let Some(learner) = self.learners.get_mut(&from)
                    && through <= shared.history.last()
                {
                    learner.acked = learner.acked.max(through);
                    if let Some(sync) = &mut learner.sync {
                        sync.arrived(through);
                    }
                }
                self.note_step(shared, from);
            }
            Message::Confirmed { epoch, round } if self.epoch == Some(epoch) => {
                let round = if shared.has(Defect::OldAnswerCounts) { self.rounds.sent } else { round };
                if let Some(learner) = self.learners.get_mut(&from) {
                    learner.confirmed = learner.confirmed.max(round).min(self.rounds.sent);
                }
                self.note_step(shared, from);
            }
            Message::Payload { epoch, bytes }
                if self.epoch == Some(epoch) && self.learners.get(&from).is_some_and(Learner::is_up_to_date) =>
            {
                shared.out.push(Output::Payload { from, bytes });
            }
            Message::FedBy { epoch, source, attempt } if self.established() == Some(epoch) => {
                self.is_fed(shared, from, Source { follower: source, attempt });
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes that a learner has got further. Slow disks, long links and large histories take their time: an attempt that began again
    /// would not be faster.
    fn note_step(&mut self, shared: &Shared, learner: ServerId) {
        if self.phase != Phase::Broadcast && self.learners.get(&learner).is_some_and(|learner| learner.counts) {
            self.since = shared.now;
        }
    }

    pub(super) fn sync_of(&mut self, learner: ServerId) -> Option<&mut LearnerSync> {
        self.learners.get_mut(&learner)?.sync.as_mut()
    }

    fn follower_info(&mut self, shared: &mut Shared, from: ServerId, accepted: Epoch) -> Result<(), StepDown> {
        self.lost(shared, from);
        let status = shared.peers.get(&from).and_then(|peer| peer.status.as_ref());
        let rights = status.filter(|status| !shared.is_superseded(from, status)).map(|status| status.rights);
        // Servers without data could vote to found the ensemble, and only for that.
        let electorate = if self.phase == Phase::Broadcast { Electorate::Of(self.ensemble) } else { self.electorate };
        let admitted = rights.is_some_and(|rights| electorate.admits(rights));
        let counts = self.quorum.is_voter(from) && admitted;
        let trusted = shared.has(Defect::LostPromiseIgnored)
            || shared.has(Defect::LapsedPromiseTrusted) && rights.is_some_and(|rights| rights.lapsed);
        let is_new = !admitted && !trusted;
        // A voter that has promised a newer epoch can follow no leader of this one. So this leader steps down, and the next epoch
        // is newer than that promise. Where voters change, the same holds for a former one.
        let votes_next = shared.next_quorum.as_ref().is_some_and(|next| next.is_voter(from));
        let may_have_voted = self.quorum.is_voter(from) || (shared.reconfigurable || votes_next) && admitted;
        if self.epoch.is_some_and(|epoch| accepted > epoch) {
            shared.newest_promise = shared.newest_promise.max(accepted);
            if may_have_voted {
                return Err(StepDown::Behind);
            }
        }
        if is_new && shared.may_be_a_copy() {
            let ensemble = self.ensemble;
            shared.emit(Effect::Notice(Notice::JoinsCopy { peer: from, ensemble }));
            return Ok(());
        }
        if is_new {
            self.require_admission(shared, from);
        }
        self.learners.insert(from, Learner { accepted, counts, is_new, ..Learner::default() });
        Ok(())
    }

    fn ack_epoch(&mut self, shared: &Shared, from: ServerId, promise: Promise) -> Result<(), StepDown> {
        let Some(learner) = self.learners.get_mut(&from).filter(|learner| learner.asked_to_promise) else {
            return Ok(());
        };
        learner.promise = Some(promise);
        if self.phase != Phase::Discovery || !learner.counts {
            return Ok(());
        }
        if learner.vouches() {
            // Learners that promised before have to confirm their promise now: see `is_confirmed`.
            self.rounds.wanted = self.rounds.sent + 1;
        }
        // A majority that lacks the end of a longer history proves that it was not committed. Only without such a majority must the
        // longer history lead: so one server that the others do not reach cannot end every attempt.
        let hopeless = !self.quorum.is_reached_by(|id| self.may_vouch(shared, id));
        if promise.longer && (hopeless || shared.has(Defect::LongerHistoryDeposes)) {
            Err(StepDown::Behind)
        } else {
            Ok(())
        }
    }

    /// Returns true if a server vouches for this leader, or may still do so.
    fn may_vouch(&self, shared: &Shared, id: ServerId) -> bool {
        if id == shared.id {
            return true;
        }
        match self.learners.get(&id) {
            Some(learner) => learner.counts && (learner.promise.is_none() || learner.vouches()),
            None => shared.seen(id).map(|status| shared.with_effective_rights(id, status)).is_some_and(|status| {
                matches!(status.role, RoleStatus::Looking { .. }) && self.electorate.admits(status.rights)
            }),
        }
    }

    /// Does everything that has become possible.
    pub(super) fn advance(&mut self, shared: &mut Shared) -> Result<(), StepDown> {
        self.choose_epoch(shared);
        if self.phase == Phase::Broadcast {
            self.confirm_rounds(shared);
        }
        self.ask_for_promises(shared);
        if self.phase == Phase::Discovery && self.is_promised(shared) {
            self.ask_to_confirm(shared);
            if self.is_confirmed(shared) {
                self.phase = Phase::Synchronisation;
            }
        }
        if self.phase != Phase::Discovery {
            self.begin_syncs(shared);
        }
        if self.phase == Phase::Synchronisation {
            self.take_over(shared);
        }
        if self.phase == Phase::Broadcast {
            self.commit_acknowledged(shared);
            self.tell_up_to_date(shared);
            self.advance_handover(shared);
        }
        self.feed(shared);
        self.make_way(shared)?;
        self.make_way_for_voters(shared)
    }

    /// Chooses an epoch newer than any that a quorum has promised.
    fn choose_epoch(&mut self, shared: &mut Shared) {
        if self.epoch.is_some() {
            return;
        }
        let joined = |id: ServerId| id == shared.id || self.learners.get(&id).is_some_and(|learner| learner.counts);
        if !self.quorum.is_reached_by(joined) {
            return;
        }
        let promised = self.learners.values().map(|learner| learner.accepted);
        let known = shared.newest_promise.max(shared.pending_epochs.accepted).max(self.start.epoch());
        let newest = promised.max().unwrap_or_default().max(known);
        let Some(next) = newest.0.checked_add(1) else {
            shared.emit(Effect::Halt("the highest possible epoch (2^32 - 1) has been used".into()));
            return;
        };
        let epoch = Epoch(next);
        self.epoch = Some(epoch);
        shared.save(|epochs| epochs.accepted = epoch);
    }

    /// Asks learners to promise the epoch; new ones only after a quorum has confirmed this leader. A new server may have been in
    /// this ensemble before, with another disk, and have promised a newer epoch. If that promise has established another leader,
    /// no quorum confirms this one any more. Its admission must be committed, too, so that every quorum without it knows that the
    /// former disk is superseded.
    ///
    /// A leader that is not established asks only servers whose promise counts. The others would be bound by a promise to a
    /// leader that may never be established, and could not follow the one that is.
    fn ask_for_promises(&mut self, shared: &mut Shared) {
        let Some(epoch) = self.epoch else { return };
        let confirmed = self.rounds.confirmed;
        let established = self.phase == Phase::Broadcast || shared.has(Defect::LearnersPromiseEarly);
        for (id, learner) in &mut self.learners {
            let is_admitted = || self.admissions.get(id).is_none_or(|at| at.is_some_and(|at| at <= shared.committed));
            let welcome =
                || !learner.is_new || learner.taken_up_after.is_some_and(|round| round <= confirmed) && is_admitted();
            if !learner.asked_to_promise && (learner.counts || established) && welcome() {
                self.admissions.remove(id);
                learner.asked_to_promise = true;
                shared.send(*id, Message::LeaderInfo { epoch });
            }
        }
    }

    /// Returns true if a quorum vouches for this leader.
    fn is_promised(&self, shared: &Shared) -> bool {
        let Some(epoch) = self.epoch else { return false };
        self.quorum.is_reached_by(|id| {
            if id == shared.id {
                shared.epochs.accepted >= epoch
            } else {
                self.learners.get(&id).is_some_and(Learner::vouches)
            }
        })
    }

    /// Returns true if all that is missing to establish this leader is on its own disk.
    fn waits_for_own_disk(&self, shared: &Shared) -> bool {
        let has_history = |id: ServerId| id == shared.id || self.learners.get(&id).is_some_and(Learner::has_history);
        shared.awaited_disk().is_some() && self.quorum.is_reached_by(has_history)
    }

    /// Asks the learners that have promised the epoch to confirm it, again whenever another server has promised it.
    fn ask_to_confirm(&mut self, shared: &mut Shared) {
        if self.rounds.wanted <= self.rounds.sent || self.is_confirmed(shared) {
            return;
        }
        let (epoch, round) = (self.epoch.expect("the epoch has been promised"), self.rounds.wanted);
        self.rounds.sent = round;
        for (id, learner) in self.learners.iter_mut().filter(|(_, learner)| learner.vouches()) {
            learner.asked =
                Asked { first: if learner.asked.first == 0 { round } else { learner.asked.first }, last: round };
            shared.send(*id, Message::Confirm { epoch, round });
        }
    }

    /// Returns true if there was a moment at which each server of a quorum had the promise on its disk.
    ///
    /// A server may lose its disk after its promise, before this one notices, and then help an older leader. So learners that
    /// promised first must confirm their promise after the last one has promised. No question is needed where one other server
    /// makes the quorum, as with three voters.
    fn is_confirmed(&self, shared: &Shared) -> bool {
        let own = |id: ServerId| id == shared.id && shared.epochs.accepted >= self.epoch.unwrap_or_default();
        let vouching = || self.learners.iter().filter(|(_, learner)| learner.vouches());
        let with = |one: ServerId| self.quorum.is_reached_by(|id| own(id) || id == one);
        if with(shared.id) || vouching().any(|(one, _)| with(*one)) || shared.has(Defect::StalePromiseCounted) {
            return true;
        }
        // Releases without voter sets answer only established leaders.
        let cannot_say = |id: ServerId| shared.seen(id).is_some_and(|status| status.voters == Voters::Unsupported);
        (1..=self.rounds.sent).any(|round| {
            let stood = |learner: &Learner| (learner.asked.first..=learner.confirmed).contains(&round);
            let confirms = |id: ServerId| {
                self.learners.get(&id).is_some_and(|learner| learner.vouches() && (stood(learner) || cannot_say(id)))
            };
            self.quorum.is_reached_by(|id| own(id) || confirms(id))
        })
    }

    /// Establishes the leader once the history is durable on a quorum that includes this server's own disk.
    fn take_over(&mut self, shared: &mut Shared) {
        let epoch = self.epoch.expect("synchronisation follows the choice of an epoch");
        if shared.has_durable(self.start) && shared.pending_epochs.current < epoch && shared.epochs.accepted >= epoch {
            let (ensemble, lists) = (self.ensemble, shared.lists_to_lead());
            shared.save(|epochs| epochs.adopt(epoch, ensemble, lists));
        }
        let has_it = |id: ServerId| {
            if id == shared.id {
                return shared.epochs.current == epoch;
            }
            self.learners.get(&id).is_some_and(Learner::has_history)
        };
        if !self.quorum.is_reached_by(has_it) || shared.epochs.current != epoch {
            return;
        }
        // Membership must be durable before anything is committed in this ensemble: see `VotingRights`.
        let (others_vote, reconfigurable, list) =
            (!shared.is_alone() || shared.leads_alone(), shared.reconfigurable, shared.quorum.list());
        shared.save(|epochs| epochs.join(others_vote, reconfigurable, Some(list)));
        if shared.epochs != shared.pending_epochs {
            return;
        }
        self.phase = Phase::Broadcast;
        // A majority of each former list knows this one by now.
        self.quorum = shared.quorum.clone();
        let mut broadcast = Broadcast::new(shared.quorum.clone(), epoch, self.start, shared.last_counter);
        broadcast.acknowledge(shared.id, self.start);
        self.broadcast = Some(broadcast);
        shared.commit(self.start);
        shared.out.push(Output::Role(RoleChange::Leading { epoch }));
    }

    /// Commits the transactions that a quorum has on disk.
    ///
    /// Only members count that have recorded this leader's voters as the only ones. So a majority of the voters are members before
    /// anything is committed, and an ensemble that has data is never founded again by servers of which none is a member. And these
    /// voters can elect the next leader without those of a former list.
    fn commit_acknowledged(&mut self, shared: &mut Shared) {
        let broadcast = self.broadcast.as_mut().expect("an established leader broadcasts");
        broadcast.acknowledge(shared.id, shared.durable.min(broadcast.proposed()));
        let list = VoterLists::only(shared.quorum.list());
        let former_voters_count = shared.has(Defect::FormerVotersNeeded);
        let is_member = |id: &ServerId| {
            let status = shared.peers.get(id).and_then(|peer| peer.status.as_ref());
            let belongs = |status: &&Status| status.rights.member && status.rights.ensemble == self.ensemble;
            status.filter(belongs).is_some_and(|status| match status.voters {
                Voters::Known { active, .. } => active == list || former_voters_count,
                Voters::Unsupported | Voters::Pending => true,
            })
        };
        for (id, learner) in &self.learners {
            let has_history = learner.sync.as_ref().is_some_and(|sync| sync.has_history);
            let counts = || is_member(id) || shared.has(Defect::CountedBeforeMember);
            if has_history && shared.quorum.is_voter(*id) && counts() {
                broadcast.acknowledge(*id, learner.acked.min(broadcast.proposed()));
            }
        }
        let mut committed = broadcast.committed();
        if shared.has(Defect::CommitWithoutQuorum) {
            committed = broadcast.proposed();
        }
        shared.commit(committed);
    }

    /// Requests a new confirmation that this server leads, and returns its round.
    pub(super) fn confirm(&mut self) -> u64 {
        self.rounds.wanted = self.rounds.sent + 1;
        self.rounds.wanted
    }

    fn confirm_rounds(&mut self, shared: &mut Shared) {
        let epoch = self.epoch.expect("an established leader has an epoch");
        let next = self.rounds.sent + 1;
        for learner in self.learners.values_mut().filter(|learner| learner.is_new) {
            self.rounds.wanted = self.rounds.wanted.max(*learner.taken_up_after.get_or_insert(next));
        }
        let is_new_round = self.rounds.wanted > self.rounds.sent;
        self.rounds.sent = self.rounds.sent.max(self.rounds.wanted);
        let round = self.rounds.sent;
        // A learner that has just become up to date is asked, too: the learners that were asked before may be gone.
        for (id, learner) in &mut self.learners {
            let up_to_date = learner.sync.as_ref().is_some_and(|sync| sync.up_to_date);
            let due = if shared.has(Defect::LateLearnersNotAsked) { is_new_round } else { learner.asked.last < round };
            if up_to_date && due {
                learner.asked.last = round;
                shared.send(*id, Message::Confirm { epoch, round });
            }
        }
        let (own, sent) = (shared.id, self.rounds.sent);
        let confirmed_by =
            |id: ServerId| if id == own { sent } else { self.learners.get(&id).map_or(0, |l| l.confirmed) };
        let confirmed = shared.quorum.reached(confirmed_by);
        if confirmed > self.rounds.confirmed {
            self.rounds.confirmed = confirmed;
            shared.out.push(Output::Confirmed(confirmed));
        }
    }

    /// Excludes time for which this server was busy from its timeouts: it neither drove its log nor read acknowledgements.
    pub(super) fn extend_timeouts(&mut self, by: Duration) {
        self.since = self.since.plus(by);
        for (since, _) in [&mut self.log_waits, &mut self.commit_waits].into_iter().flatten() {
            *since = since.plus(by);
        }
        if let Some(handover) = &mut self.handover {
            handover.since = handover.since.plus(by);
        }
    }

    pub(super) fn tick(&mut self, shared: &Shared) -> Result<(), StepDown> {
        let age = shared.now.since(self.since);
        let patience = match self.phase {
            // A slow disk is worth waiting for, unless somebody else should lead.
            Phase::Discovery if !self.is_owed_a_promise(shared) || self.has_met_longer_history() => {
                shared.patience_to_join()
            }
            Phase::Discovery => shared.patience_with_disk(),
            _ if self.waits_for_own_disk(shared) => shared.patience_with_disk(),
            _ => shared.timing.sync,
        };
        if self.phase != Phase::Broadcast && age > patience {
            return Err(StepDown::NotSupported);
        }
        if self.epoch.is_some() && !self.quorum.is_reached_by(|id| self.supports(shared, id)) {
            return Err(StepDown::QuorumLost);
        }
        self.watch_learners(shared);
        self.heed_oracle(shared)?;
        self.watch_log(shared)
    }

    /// Returns true if a server that counts has a longer history than this leader.
    fn has_met_longer_history(&self) -> bool {
        let is_longer = |learner: &Learner| learner.counts && learner.promise.is_some_and(|promise| promise.longer);
        self.learners.values().any(is_longer)
    }

    /// Returns true if the disk of a server that counts, this server's included, has been asked for a promise and has not stored
    /// it yet. A sync may take any disk longer than a candidate waits for silent servers.
    fn is_owed_a_promise(&self, shared: &Shared) -> bool {
        if shared.has(Defect::ImpatientCandidate) {
            return false;
        }
        let owes = |learner: &Learner| learner.counts && learner.asked_to_promise && learner.promise.is_none();
        self.epoch.is_some_and(|epoch| shared.epochs.accepted < epoch) || self.learners.values().any(owes)
    }

    /// Returns true if `id` supports this leader: it has promised the epoch, and was heard from lately. A server that has
    /// promised a newer epoch does not.
    fn supports(&self, shared: &Shared, id: ServerId) -> bool {
        if id == shared.id {
            return true;
        }
        if shared.has(Defect::StaleSupport) {
            return shared.peers.contains_key(&id);
        }
        let has_promised = |learner: &&Learner| self.phase == Phase::Broadcast && learner.asked_to_promise;
        let learner = self.learners.get(&id).filter(|learner| learner.counts || has_promised(learner));
        learner.is_some()
            && shared.peers.get(&id).is_some_and(|peer| !peer.liveness.is_silent(shared.now, &shared.timing))
    }
}

// Status of the leader's learners, for operators.

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LearnerStatus {
    pub id: ServerId,
    pub votes: bool,
    /// True if the learner has caught up, and shows committed transactions.
    pub up_to_date: bool,
    /// Last transaction on the learner's disk, as far as the learner has reported. An observer reports to the follower that feeds it:
    /// here it has what that follower has.
    pub acked: Zxid,
}

impl Zab {
    /// Returns the servers that follow this one, by number; none if it does not lead.
    pub fn learners(&self) -> Vec<LearnerStatus> {
        let Role::Leading(leading) = &self.role else { return Vec::new() };
        let status = |(id, learner): (&ServerId, &Learner)| LearnerStatus {
            id: *id,
            votes: self.shared.quorum.voters().any(|voter| voter == *id),
            up_to_date: learner.is_up_to_date(),
            acked: leading.acked(learner),
        };
        leading.learners.iter().map(status).collect()
    }
}
