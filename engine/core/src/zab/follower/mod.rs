//! The learner's side: joining a leader, promising its epoch, taking over its history, then logging what it proposes.
//!
//! The order of durable steps is history, then epoch, then the acknowledgement of NEWLEADER: a server that claims an
//! epoch has everything that the epoch began with.

use super::failure_detection::Lag;
use super::learner_sync::LeaderEpoch;
use super::observer_master::ObserverMaster;
use super::{Defect, Effect, LeaveLeader, Message, Output, RoleChange, Shared, SyncStart, Voters};
use crate::frame::FrameBatch;
use crate::ids::{Epoch, Instant, ServerId, Zxid};
use crate::voters::{VoterList, VoterLists};
use core::time::Duration;
use std::sync::Arc;

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Following {
    pub(super) leader: ServerId,
    /// Server that synchronises this one: the leader, or a follower if this is an observer.
    pub(super) source: ServerId,
    /// Number of this attempt to follow; 0 if the leader itself is the source.
    attempt: u64,
    /// Follower that should be the source instead, and since when.
    better_source: Option<(ServerId, Instant)>,
    /// Observers that get the leader's transactions from this server.
    pub(super) feeding: ObserverMaster,
    since: Instant,
    /// Time at which the last part of the history came.
    received: Instant,
    /// The leader's epoch, once the leader has named it.
    epoch: Option<Epoch>,
    /// True if this leader's message led to the promise of the epoch.
    fresh: bool,
    promised: bool,
    ensemble: u64,
    /// True once the leader has begun to synchronise this server.
    synchronising: bool,
    /// Set while a full snapshot is being received; proposals wait until it is in place.
    installing: Option<Installing>,
    new_leader: Option<Zxid>,
    new_leader_acked: bool,
    /// Time at which the leader was told that a follower has brought its history.
    fed_since: Option<Instant>,
    /// Set when a quorum has the history. Once this transaction is committed, the outcome of all earlier requests is known.
    up_to_date: Option<Zxid>,
    active: bool,
    leader_committed: Zxid,
    /// Newest transaction that is committed as soon as it is durable here.
    committed_with_ours: Zxid,
    acked: Zxid,
    pub(super) lag: Lag,
    /// Set while the leader does not hear this server: since when it has said so.
    unheard_since: Option<Instant>,
}

#[derive(Clone, Hash, Debug)]
struct Installing {
    zxid: Zxid,
    taken: u64,
    held: Vec<Arc<FrameBatch>>,
}

impl Following {
    /// Asks `leader` to accept this server as a learner. Its transactions will come from `source`.
    pub(super) fn join(shared: &mut Shared, leader: ServerId, source: ServerId) -> Following {
        let accepted = shared.pending_epochs.accepted;
        shared.send(leader, Message::FollowerInfo { accepted });
        let attempt = if source == leader { 0 } else { shared.next_attempt() };
        Following { leader, source, attempt, since: shared.now, received: shared.now, ..Following::default() }
    }

    /// Watches this server's lag. `better_source` is the follower that should be the source instead.
    pub(super) fn tick(&mut self, shared: &Shared, better_source: Option<ServerId>) {
        self.better_source = match (self.better_source, better_source) {
            (Some((known, since)), Some(better)) if known == better => Some((known, since)),
            (_, better) => better.map(|better| (better, shared.now)),
        };
        if self.active {
            self.lag.watch(shared, self.leader_committed);
            self.unheard_since = self.unheard_since.or(Some(shared.now)).filter(|_| self.is_missed(shared));
        }
    }

    /// Excludes time for which this server was busy from its timeouts: it neither drove its log nor read the leader's messages.
    pub(super) fn extend_timeouts(&mut self, by: Duration) {
        let optional = [&mut self.fed_since, &mut self.unheard_since].into_iter().flatten();
        for since in optional.chain([&mut self.since, &mut self.received]) {
            *since = since.plus(by);
        }
        self.lag.extend_timeout(by);
    }

    /// Returns true if the leader counts this voter among those out of its sight.
    fn is_missed(&self, shared: &Shared) -> bool {
        shared.peers.get(&self.leader).and_then(|peer| peer.status.as_ref()).is_some_and(|leader| {
            let expects = leader.configured().is_some_and(|voters| voters.iter().any(|id| id == shared.id));
            // A leader that is no candidate names nobody.
            expects && !leader.reaches.is_empty() && !leader.reaches.contains(shared.id)
        })
    }

    /// Returns true if the leader has not heard this server for so long that its clients should go elsewhere: no request gets there.
    pub(super) fn is_unheard(&self, shared: &Shared) -> bool {
        self.unheard_since.is_some_and(|since| shared.now.since(since) > shared.timing.lag)
    }

    /// Returns true if a better source has been there for so long that it should stay. The change makes clients wait for a moment.
    pub(super) fn should_change_source(&self, shared: &Shared) -> bool {
        self.active && self.better_source.is_some_and(|(_, since)| shared.now.since(since) > shared.timing.sync)
    }

    /// Returns the server that has not answered in time; `None` while both the leader and the source have, or still have time to.
    pub(super) fn owes_answer(&self, shared: &Shared) -> Option<ServerId> {
        let (silent, since) = match (self.epoch, self.fed_since) {
            (None, _) => (self.leader, self.since),
            (Some(_), _) if self.source != self.leader && !self.synchronising => (self.source, self.since),
            // The leader answers through the source, if it knows that as one.
            (Some(_), Some(since)) if self.up_to_date.is_none() => (self.source, since),
            _ => return None,
        };
        (shared.now.since(since) > shared.patience_to_join()).then_some(silent)
    }

    /// Returns the leader's epoch once this learner is up to date: it shows committed transactions, and may send payloads.
    pub(super) fn active_epoch(&self) -> Option<Epoch> {
        self.epoch.filter(|_| self.active)
    }

    /// Returns the epoch of the leader if this server can feed observers: it is up to date.
    pub(super) fn fed_epoch(&self, shared: &Shared) -> Option<LeaderEpoch> {
        // If this server falls behind, its observers must see that they do, too.
        let known = if shared.has(Defect::FollowerHidesLag) { Zxid::ZERO } else { self.leader_committed };
        let committed = known.max(shared.committed);
        Some(LeaderEpoch { epoch: self.active_epoch()?, ensemble: self.ensemble, committed })
    }

    /// Handles a message from the leader, from the source, or from an observer that this server feeds.
    pub(super) fn message(&mut self, shared: &mut Shared, from: ServerId, message: Message) -> Result<(), LeaveLeader> {
        match message {
            Message::LeaderInfo { epoch } if from == self.leader => self.leader_info(shared, epoch),
            _ if from == self.source => self.message_of_source(shared, message),
            _ => {
                self.feeding.message(shared, from, message);
                Ok(())
            }
        }
    }

    /// Returns true if this server has waited for too long for the rest of the history. Its source may have a disk that hangs.
    pub(super) fn waits_in_vain(&self, shared: &Shared) -> bool {
        !self.active && shared.now.since(self.received) > shared.timing.sync
    }

    fn message_of_source(&mut self, shared: &mut Shared, message: Message) -> Result<(), LeaveLeader> {
        if matches!(message, Message::Sync { .. } | Message::SnapChunk { .. } | Message::Propose { .. }) {
            self.received = shared.now;
        }
        match message {
            Message::Sync { epoch, ensemble, start } if self.is_of(epoch) && self.promised => {
                self.begin_sync(shared, ensemble, start)?;
            }
            Message::SnapChunk { epoch, bytes, last } if self.is_of(epoch) => self.chunk(shared, &bytes, last)?,
            Message::NewLeader { epoch, through } if self.is_of(epoch) && self.synchronising => {
                self.new_leader = Some(through);
            }
            Message::UpToDate { epoch, committed, proposed } if self.is_of(epoch) && self.new_leader_acked => {
                self.up_to_date = Some(proposed);
                self.leader_committed = self.leader_committed.max(committed);
            }
            Message::Propose { epoch, committed, batch } if self.is_of(epoch) && self.synchronising => {
                self.leader_committed = self.leader_committed.max(committed);
                self.propose(shared, batch)?;
            }
            Message::Commit { epoch, through, with_yours } if self.is_of(epoch) => {
                self.leader_committed = self.leader_committed.max(through);
                self.committed_with_ours = self.committed_with_ours.max(with_yours);
            }
            Message::Confirm { epoch, round } if self.is_of(epoch) && self.promised => {
                shared.send(self.leader, Message::Confirmed { epoch, round });
            }
            Message::Payload { epoch, bytes } if self.is_of(epoch) && self.active => {
                shared.out.push(Output::Payload { from: self.leader, bytes });
            }
            Message::UpToDateFor { to, .. } | Message::PayloadFor { to, .. } if to != shared.id => {
                self.feeding.pass_on(shared, to, message);
            }
            Message::UpToDateFor { attempt, epoch, committed, proposed, .. } if self.is_attempt(shared, attempt) => {
                return self.message_of_source(shared, Message::UpToDate { epoch, committed, proposed });
            }
            Message::PayloadFor { attempt, epoch, bytes, .. } if self.is_attempt(shared, attempt) => {
                return self.message_of_source(shared, Message::Payload { epoch, bytes });
            }
            // Messages of an earlier epoch of the same leader are ignored.
            _ => {}
        }
        Ok(())
    }

    /// Returns true if a message that was passed on belongs to this attempt. One of an earlier attempt may decide a request that this
    /// server has sent again since.
    fn is_attempt(&self, shared: &Shared, attempt: u64) -> bool {
        attempt == self.attempt || shared.has(Defect::FormerAttemptCounts)
    }

    fn is_of(&self, epoch: Epoch) -> bool {
        self.epoch == Some(epoch)
    }

    fn leader_info(&mut self, shared: &mut Shared, epoch: Epoch) -> Result<(), LeaveLeader> {
        if self.epoch.is_some() {
            return Err(LeaveLeader::Protocol);
        }
        if epoch < shared.pending_epochs.accepted {
            return Err(LeaveLeader::OldEpoch);
        }
        self.fresh = epoch > shared.pending_epochs.accepted;
        self.epoch = Some(epoch);
        shared.save(|epochs| epochs.accepted = epochs.accepted.max(epoch));
        Ok(())
    }

    fn begin_sync(&mut self, shared: &mut Shared, ensemble: u64, start: SyncStart) -> Result<(), LeaveLeader> {
        if self.synchronising || ensemble == 0 {
            return Err(LeaveLeader::Protocol);
        }
        if shared.pending_epochs.member && shared.pending_epochs.ensemble != ensemble {
            return Err(LeaveLeader::OtherEnsemble);
        }
        let leads_without_ours =
            |lists: VoterLists| !lists.iter().any(|list| VoterLists::only(list) == shared.epochs.lists);
        if shared.went_on_alone() && self.leaders_lists(shared).is_none_or(|(_, lists)| leads_without_ours(lists)) {
            let why = "split brain: this server continued alone with the oracle's permission, and the leader lacks the \
                 writes of that time, so both servers continued alone. Save the data that you need from one of them, \
                 and restart that one with an empty data directory";
            shared.emit(Effect::Halt(why.to_owned()));
            return Err(LeaveLeader::Protocol);
        }
        self.synchronising = true;
        self.ensemble = ensemble;
        match start {
            SyncStart::Diff => {}
            SyncStart::Trunc(to) => {
                if to >= shared.history.last() {
                    return Err(LeaveLeader::Protocol);
                }
                if to < shared.committed {
                    let committed = shared.committed;
                    let why = format!(
                        "the leader's data ends at {to}, but this server knows that {committed} was committed: the \
                         other servers have lost data, or belong to another ensemble"
                    );
                    shared.emit(Effect::Halt(why));
                    return Err(LeaveLeader::Protocol);
                }
                shared.truncate(to);
            }
            SyncStart::Snap(head) => {
                self.installing = Some(Installing { zxid: head.zxid, taken: 0, held: Vec::new() });
                shared.installing = Some(head.zxid);
                shared.emit(Effect::BeginInstall(head));
            }
        }
        Ok(())
    }

    fn chunk(&mut self, shared: &mut Shared, bytes: &Arc<[u8]>, last: bool) -> Result<(), LeaveLeader> {
        if self.installing.is_none() {
            return Err(LeaveLeader::Protocol);
        }
        shared.emit(Effect::InstallChunk { bytes: Arc::clone(bytes), last });
        Ok(())
    }

    /// Tells the source how much of the state this server's disk has taken, so that no more is on the way than that can bear.
    pub(super) fn chunk_taken(&mut self, shared: &mut Shared, bytes: u64) {
        if let (Some(installing), Some(epoch)) = (&mut self.installing, self.epoch) {
            installing.taken += bytes;
            shared.send(self.source, Message::SnapTaken { epoch, bytes: installing.taken });
        }
    }

    /// Appends the transactions that were proposed while the state was received, now that it is durable and in place.
    pub(super) fn installed(&mut self, shared: &mut Shared) {
        let Some(installing) = self.installing.take() else { return };
        for batch in installing.held {
            shared.append(batch);
        }
    }

    fn propose(&mut self, shared: &mut Shared, batch: Arc<FrameBatch>) -> Result<(), LeaveLeader> {
        if let Some(installing) = &mut self.installing {
            let last = installing.held.last().map_or(installing.zxid, |batch| batch.last());
            if batch.prev() != last {
                return Err(LeaveLeader::Protocol);
            }
            installing.held.push(batch);
            return Ok(());
        }
        if batch.prev() != shared.history.last() || batch.last().epoch() > self.epoch.expect("proposals have an epoch")
        {
            return Err(LeaveLeader::Protocol);
        }
        shared.append(batch);
        Ok(())
    }

    /// Does everything that has become possible now that further steps are durable.
    pub(super) fn advance(&mut self, shared: &mut Shared) -> Result<(), LeaveLeader> {
        let Some(epoch) = self.epoch else { return Ok(()) };
        let stored = shared.epochs.accepted >= epoch || shared.has(Defect::PromiseForgotten);
        if !self.promised && stored {
            self.promised = true;
            let (fresh, current, last) = (self.fresh, shared.epochs.current, shared.history.last());
            shared.send(self.source, Message::AckEpoch { epoch, fresh, current, last });
        }
        self.take_over(shared, epoch)?;
        let durable = if shared.has(Defect::AckBeforeDurable) { shared.history.last() } else { shared.durable };
        if self.synchronising && self.installing.is_none() && durable > self.acked {
            self.acked = durable;
            shared.send(self.source, Message::Ack { epoch, through: self.acked });
        }
        self.commit(shared);
        self.become_active(shared, epoch);
        if let Some(leader) = self.fed_epoch(shared) {
            self.feeding.advance(shared, leader);
        }
        Ok(())
    }

    /// Commits everything that is known to be committed, and follows for good once the outcome of all earlier requests is known.
    fn become_active(&mut self, shared: &mut Shared, epoch: Epoch) {
        let Some(proposed) = self.up_to_date.filter(|_| shared.epochs.member) else { return };
        // A server that promises another epoch stops following this leader. So transactions that are durable here now are in the
        // next leader's history, as if this leader had counted their acknowledgement.
        let ours = if shared.has(Defect::CountedBeforeDurable) { shared.history.last() } else { shared.durable };
        let with_ours = self.committed_with_ours.min(ours);
        shared.commit(self.leader_committed.min(shared.history.last()).max(with_ours));
        if !self.active && (shared.committed >= proposed || shared.has(Defect::ResubmittedTooEarly)) {
            self.active = true;
            shared.out.push(Output::Role(RoleChange::Following { leader: self.leader, epoch }));
        }
    }

    /// Commits what the leader has reported as committed, as far as it is on this server's disk. That is a prefix of the leader's
    /// history, and transactions that a quorum has stay, whatever becomes of this leader. So they need not be kept in memory until
    /// everything has arrived.
    pub(super) fn commit(&self, shared: &mut Shared) {
        if self.synchronising && self.installing.is_none() {
            shared.commit(self.leader_committed.min(shared.durable));
        }
    }

    /// Makes the history durable, then the epoch, then acknowledges both. Becomes a member when a quorum has got as far.
    fn take_over(&mut self, shared: &mut Shared, epoch: Epoch) -> Result<(), LeaveLeader> {
        let Some(through) = self.new_leader else { return Ok(()) };
        if self.installing.is_some() {
            return Ok(());
        }
        if through > shared.history.last() {
            return Err(LeaveLeader::Protocol);
        }
        let durable = shared.has_durable(through) || shared.has(Defect::NewLeaderBeforeHistory);
        let ensemble = self.ensemble;
        // A server that has lapsed in this very epoch takes it over again, and so does one that was in an epoch of the same
        // number in another ensemble.
        if durable
            && (shared.pending_epochs.current < epoch
                || shared.pending_epochs.lapsed
                || shared.pending_epochs.ensemble != ensemble)
        {
            let lists = self.leaders_lists(shared).and_then(|(configured, active)| active.and(configured));
            shared.save(|epochs| epochs.adopt(epoch, ensemble, lists));
        }
        let taken_over = shared.epochs.current == epoch && !shared.epochs.lapsed;
        if durable && !self.new_leader_acked && taken_over {
            self.new_leader_acked = true;
            shared.send(self.source, Message::AckNewLeader { epoch });
            if self.source != self.leader {
                self.fed_since = Some(shared.now);
                shared.send(self.leader, Message::FedBy { epoch, source: self.source, attempt: self.attempt });
            }
        }
        if self.up_to_date.is_some() {
            let list = self.leaders_lists(shared).map(|(configured, _)| configured);
            shared.save(|epochs| epochs.join(true, true, list));
        }
        Ok(())
    }

    /// Returns the voters in the leader's configuration, and the active lists that it began with; `None` if it does not send
    /// them.
    fn leaders_lists(&self, shared: &Shared) -> Option<(VoterList, VoterLists)> {
        match shared.peers.get(&self.leader)?.status.as_ref()?.voters {
            Voters::Known { configured, active } => Some((configured, active)),
            Voters::Unsupported | Voters::Pending => None,
        }
    }
}
