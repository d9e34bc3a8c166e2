//! Observers that get their transactions from a follower, so that the leader's work does not grow with their number.
//!
//! ```text
//!   observer ── FollowerInfo ──► leader       is admitted as by any leader, and promises the epoch
//!   observer ── AckEpoch ──────► follower     gets what it lacks, then every proposal
//!   observer ── FedBy ─────────► leader       has the history
//!   leader ── UpToDateFor, PayloadFor ──► follower ──► observer
//!   observer ── Payload ───────► leader
//! ```
//!
//! The leader's messages take the way of its proposals: its decision on a request must arrive before later transactions do.

use super::leader::{Leading, Learner};
use super::learner_sync::{LeaderEpoch, LearnerSync, LogOutcome, LogRead};
use super::{Defect, Message, Role, RoleStatus, Shared, Status, Zab};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::shared_bytes::Payload;
use std::collections::BTreeMap;

/// Follower that feeds an observer in the leader's place, and the observer's attempt to follow.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Source {
    pub(super) follower: ServerId,
    pub(super) attempt: u64,
}

/// The observers that a follower feeds.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct ObserverMaster {
    observers: BTreeMap<ServerId, Observer>,
    /// The log cannot be read after this transaction.
    unreadable: Option<Zxid>,
}

#[derive(Clone, Hash, Debug)]
struct Observer {
    epoch: Epoch,
    /// End of the history that the observer came with.
    last: Zxid,
    /// `None` until this server is up to date itself.
    sync: Option<LearnerSync>,
}

impl ObserverMaster {
    pub(super) fn message(&mut self, shared: &Shared, from: ServerId, message: Message) {
        if let Message::AckEpoch { epoch, last, .. } = message {
            self.observers.insert(from, Observer { epoch, last, sync: None });
            return;
        }
        let Some(observer) = self.observers.get_mut(&from) else { return };
        let (expected, Some(sync)) = (observer.epoch, &mut observer.sync) else { return };
        match message {
            Message::SnapTaken { epoch, bytes } if epoch == expected => sync.state_taken(bytes),
            Message::AckNewLeader { epoch } if epoch == expected => sync.acknowledge_new_leader(),
            Message::Ack { epoch, through } if epoch == expected && through <= shared.history.last() => {
                sync.arrived(through);
            }
            _ => {}
        }
    }

    /// Passes a message of the leader on to one of the observers.
    pub(super) fn pass_on(&mut self, shared: &mut Shared, to: ServerId, message: Message) {
        let Some(sync) = self.sync_of(to) else { return };
        if let Message::UpToDateFor { committed, .. } = message {
            sync.is_told_up_to_date(shared, committed);
        }
        shared.send(to, message);
    }

    /// Synchronises new observers, and sends each one the transactions that it lacks and the newest commit.
    pub(super) fn advance(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        let unreadable = self.unreadable;
        for (id, observer) in self.observers.iter_mut().filter(|(_, observer)| observer.epoch == leader.epoch) {
            let last = observer.last;
            // The observer may have more of this epoch than this server, from another follower.
            let is_ahead = last.epoch() == leader.epoch && last > shared.history.last();
            if observer.sync.is_none() && is_ahead && !shared.has(Defect::AheadIsCutOff) {
                continue;
            }
            // This server's history includes the one that the epoch began with.
            let through = shared.history.last();
            let sync = observer.sync.get_or_insert_with(|| {
                LearnerSync::new(shared.now, *id, last, through).start(shared, leader, unreadable)
            });
            sync.feed(shared, leader);
            sync.tell_committed(shared, leader, leader.committed, false);
        }
    }

    pub(super) fn sync_of(&mut self, observer: ServerId) -> Option<&mut LearnerSync> {
        self.observers.get_mut(&observer)?.sync.as_mut()
    }

    pub(super) fn state_room(&self, observer: ServerId) -> Option<u64> {
        self.observers.get(&observer)?.sync.as_ref()?.state_room()
    }

    /// Removes an observer that is gone, or no longer follows the leader; it may come back.
    pub(super) fn lost(&mut self, observer: ServerId) {
        self.observers.remove(&observer);
    }

    /// As [`Leading::log_read`].
    pub(super) fn log_read(&mut self, shared: &mut Shared, leader: LeaderEpoch, read: &LogRead, outcome: LogOutcome) {
        let damaged = matches!(outcome, LogOutcome::Corrupt);
        let Some(sync) = self.sync_of(read.learner).filter(|sync| sync.awaits(read)) else { return };
        if sync.take_log(shared, leader, outcome) {
            return;
        }
        if !sync.fall_back_to_state(shared) {
            self.lost(read.learner);
        }
        if damaged {
            self.unreadable = self.unreadable.max(Some(read.after));
        }
    }
}

impl Leading {
    /// Returns the observers that this follower feeds.
    pub(super) fn fed_by(&self, follower: ServerId) -> Vec<ServerId> {
        let is_fed = |learner: &Learner| learner.fed_by.is_some_and(|source| source.follower == follower);
        self.learners.iter().filter(|(_, learner)| is_fed(learner)).map(|(id, _)| *id).collect()
    }

    /// Notes that an observer has the history, and tells it that it is up to date.
    pub(super) fn is_fed(&mut self, shared: &mut Shared, observer: ServerId, source: Source) {
        let is_source = |learner: &Learner| learner.fed_by.is_none() && learner.is_up_to_date();
        let (Some(epoch), true) = (self.established(), self.learners.get(&source.follower).is_some_and(is_source))
        else {
            return;
        };
        let Some(learner) = self.learners.get_mut(&observer).filter(|learner| learner.sync.is_none()) else { return };
        learner.fed_by = Some(source);
        let (committed, proposed) = (shared.committed, shared.history.last());
        let Source { follower, attempt } = source;
        shared.send(follower, Message::UpToDateFor { to: observer, attempt, epoch, committed, proposed });
    }

    /// Returns the last transaction on a learner's disk, as far as this leader knows.
    pub(super) fn acked(&self, learner: &Learner) -> Zxid {
        let source = learner.fed_by.and_then(|source| self.learners.get(&source.follower));
        source.map_or(learner.acked, |source| source.acked)
    }

    /// Sends a payload to the replica of a learner. Returns false if the learner is not up to date.
    pub(super) fn send_payload(&self, shared: &mut Shared, to: ServerId, bytes: Payload) -> bool {
        let learner = self.learners.get(&to).filter(|learner| learner.is_up_to_date());
        let (Some(epoch), Some(learner)) = (self.established(), learner) else { return false };
        match learner.fed_by {
            None => shared.send(to, Message::Payload { epoch, bytes }),
            Some(Source { follower, attempt }) => {
                shared.send(follower, Message::PayloadFor { to, attempt, epoch, bytes });
            }
        }
        true
    }
}

impl Zab {
    /// Chooses the server that will synchronise this one: `leader`, or a follower if this is an observer that prefers one. Returns
    /// `None` while it is worth waiting for a follower: just after an election none follows yet.
    pub(super) fn choose_source(&mut self, leader: ServerId) -> Option<ServerId> {
        if !self.prefers_follower(leader) {
            return Some(leader);
        }
        let near = self.followers_near(leader);
        let preferred = self.preferred(&near);
        if let Some(preferred) = preferred.filter(|id| self.follows(*id, leader)) {
            return Some(preferred);
        }
        // Without a reachable follower the links to them may not be up yet.
        let absent = self.voters_of(leader).filter(|id| *id != leader && !self.laggards.contains(*id));
        let awaited: Vec<ServerId> = preferred.map_or_else(|| absent.collect(), |preferred| vec![preferred]);
        let timing = self.shared.timing;
        let (now, patience) = (self.shared.now, if preferred.is_some() { timing.heartbeat * 2 } else { timing.join });
        let Role::Looking(looking) = &mut self.role else { return Some(leader) };
        let since = *looking.leader_since.get_or_insert(now);
        if !awaited.is_empty() && now.since(since) < patience {
            return None;
        }
        awaited.into_iter().for_each(|id| self.laggards.insert(id));
        near.into_iter().find(|id| self.follows(*id, leader)).or(Some(leader))
    }

    /// Returns the follower that should feed this observer in place of the present source: it was away when this server chose.
    pub(super) fn better_source(&mut self) -> Option<ServerId> {
        let Role::Following(following) = &self.role else { return None };
        if !self.prefers_follower(following.leader) {
            return None;
        }
        self.laggards = self.laggards.iter().filter(|id| !self.follows(*id, following.leader)).collect();
        let preferred = self.preferred(&self.followers_near(following.leader))?;
        (preferred != following.source && self.follows(preferred, following.leader)).then_some(preferred)
    }

    /// Returns true for a link between an observer and a voter if neither sends the other transactions: it is there for the next
    /// election. The observer notices the end of its leader by that of the link, or from the follower that feeds it.
    pub(super) fn is_spare_link(&self, peer: ServerId) -> bool {
        let votes = |id: ServerId| self.shared.quorum.is_voter(id);
        let Some(status) = self.shared.peers.get(&peer).and_then(|peer| peer.status.as_ref()) else { return false };
        let has_leader = !matches!(status.role, RoleStatus::Looking { .. });
        let is_needed = match &self.role {
            Role::Looking(_) => true,
            Role::Following(following) => following.source == peer || following.feeding.observers.contains_key(&peer),
            Role::Leading(leading) => leading.learners.get(&peer).is_none_or(|learner| learner.fed_by.is_none()),
        };
        votes(self.shared.id) != votes(peer) && has_leader && status.counts_groups && !is_needed
    }

    /// Returns true if this server is an observer that is to get its transactions from a follower, and the leader knows that way.
    fn prefers_follower(&self, leader: ServerId) -> bool {
        self.shared.follows_followers && !self.may_have_vote(leader) && self.can_feed(leader)
    }

    /// Returns true if this server is in a voter set that is active, be it a former one: the leader may need its vote.
    pub(super) fn may_have_vote(&self, leader: ServerId) -> bool {
        let shared = &self.shared;
        let status = shared.peers.get(&leader).and_then(|peer| peer.status.as_ref());
        let votes_for = |status: &Status| status.quorum(&shared.quorum).is_voter(shared.id);
        shared.quorum_to_lead().is_voter(shared.id) || status.is_some_and(votes_for)
    }

    /// Returns true if a server is reachable, of a release that can feed observers, and has room on its disk. Otherwise its log lacks
    /// what it has to send.
    pub(super) fn can_feed(&self, id: ServerId) -> bool {
        self.shared.seen(id).is_some_and(|status| status.counts_groups && !status.full)
    }

    /// Returns the reachable followers, and voters that may soon follow, that can feed this server.
    fn followers_near(&self, leader: ServerId) -> Vec<ServerId> {
        let shared = &self.shared;
        let may_follow = |id: ServerId| !self.laggards.contains(id);
        let is_avoided = |id: ServerId| self.avoided.get(&id).is_some_and(|until| shared.now < *until);
        let is_near = |id: &ServerId| {
            *id != leader && !is_avoided(*id) && self.can_feed(*id) && (self.follows(*id, leader) || may_follow(*id))
        };
        self.voters_of(leader).filter(is_near).collect()
    }

    /// Returns the voters by the list of a leader. This server may have an older one.
    fn voters_of(&self, leader: ServerId) -> impl Iterator<Item = ServerId> + use<> {
        let configured = self.shared.seen(leader).and_then(Status::configured);
        configured.unwrap_or(self.shared.quorum.list()).iter()
    }

    /// Returns true if a server follows the leader, and has the history of its epoch. One that only tries to may try for long.
    fn follows(&self, id: ServerId, leader: ServerId) -> bool {
        let epoch = self.shared.seen(leader).map(|status| status.current);
        let does = |status: &Status| status.role == RoleStatus::Following { leader } && Some(status.current) == epoch;
        self.shared.seen(id).is_some_and(does)
    }

    /// Returns this observer's share of the followers: its number decides, so that observers spread over them.
    fn preferred(&self, near: &[ServerId]) -> Option<ServerId> {
        near.get(usize::from(self.shared.id.0) % near.len().max(1)).copied()
    }
}
