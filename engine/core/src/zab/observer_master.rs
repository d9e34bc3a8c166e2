//! Observer masters: followers that pass the leader's transactions on to observers, so that the leader's work does not
//! grow with the number of observers.
//!
//! ```text
//!   observer ── FollowerInfo ──► leader       is admitted as by any leader, and accepts the epoch
//!   observer ── AckEpoch ──────► follower     gets what it lacks, then every proposal
//!   observer ── FedBy ─────────► leader       has the history
//!   leader ── UpToDateFor, PayloadFor ──► follower ──► observer
//!   observer ── Payload ───────► leader
//! ```
//!
//! The leader's messages take the path of its proposals: its decision on a request must arrive before later
//! transactions.

use super::learner_sync::{LeaderEpoch, LearnerSync, LogOutcome, LogRead, ReadResult};
use super::{Message, Role, RoleStatus, Shared, Status, Zab};
use crate::defect::inject_bug;
use crate::ids::{Epoch, ServerId, Zxid};
use std::collections::BTreeMap;

/// The observers of one follower.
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
        let observer = self.observers.get_mut(&from).filter(|observer| message.epoch() == Some(observer.epoch));
        let Some(sync) = observer.and_then(|observer| observer.sync.as_mut()) else { return };
        match message {
            Message::SnapTaken { bytes, .. } => sync.on_snapshot_stored(bytes),
            Message::AckNewLeader { .. } => sync.on_ack_new_leader(),
            Message::Ack { through, .. } if through <= shared.storage.last() => sync.on_ack(through),
            _ => {}
        }
    }

    /// Passes a message of the leader on to one of the observers.
    pub(super) fn relay(&mut self, shared: &mut Shared, to: ServerId, message: Message) {
        let Some(sync) = self.sync_of(to) else { return };
        if let Message::UpToDateFor { committed, .. } = message {
            sync.note_up_to_date(shared, committed);
        }
        shared.send(to, message);
    }

    /// Synchronises new observers, and sends each one the transactions that it lacks and the newest commit.
    pub(super) fn advance(&mut self, shared: &mut Shared, leader: LeaderEpoch) {
        for (id, observer) in self.observers.iter_mut().filter(|(_, observer)| observer.epoch == leader.epoch) {
            if observer.sync.is_none() && !observer.is_ahead_of(shared) {
                // This server's history includes the one that the epoch began with.
                let sync = LearnerSync::new(shared.now, *id, observer.last, shared.storage.last());
                observer.sync = Some(sync.start(shared, leader, self.unreadable));
            }
            if let Some(sync) = &mut observer.sync {
                sync.replicate(shared, leader);
                sync.send_commit(shared, leader, leader.committed, false);
            }
        }
    }

    pub(super) fn sync_of(&mut self, observer: ServerId) -> Option<&mut LearnerSync> {
        self.observers.get_mut(&observer)?.sync.as_mut()
    }

    pub(super) fn syncs(&self) -> impl Iterator<Item = &LearnerSync> {
        self.observers.values().filter_map(|observer| observer.sync.as_ref())
    }

    pub(super) fn snapshot_window(&self, observer: ServerId, window: usize) -> Option<u64> {
        self.observers.get(&observer)?.sync.as_ref()?.snapshot_window(window)
    }

    /// Removes an observer that is gone, or no longer follows the leader; it may come back.
    pub(super) fn remove(&mut self, observer: ServerId) {
        self.observers.remove(&observer);
    }

    /// Passes the result of a read of the log to the synchronisation that requested it.
    pub(super) fn log_read(&mut self, shared: &mut Shared, leader: LeaderEpoch, read: &LogRead, outcome: LogOutcome) {
        let Some(sync) = self.observers.get_mut(&read.learner).and_then(|observer| observer.sync.as_mut()) else {
            return;
        };
        if sync.on_log_read(shared, leader, read, outcome, &mut self.unreadable) == ReadResult::Disconnected {
            self.remove(read.learner);
        }
    }
}

impl Observer {
    /// Returns true if the observer has more of this epoch than this server, from another follower. It must wait: a
    /// synchronisation now would truncate transactions that may be committed.
    fn is_ahead_of(&self, shared: &Shared) -> bool {
        inject_bug!(shared.defects(), ObserverAheadTruncated => return false);
        self.last.epoch() == self.epoch && self.last > shared.storage.last()
    }
}

// The observer's side: the choice of a source.

impl Zab {
    /// Chooses the server that will synchronise this one: `leader`, or a follower if this is an observer that prefers
    /// one. Returns `None` while it is worth waiting for a follower: just after an election none follows yet.
    pub(super) fn choose_source(&mut self, leader: ServerId) -> Option<ServerId> {
        let shared = &self.shared;
        if !shared.prefers_observer_master(leader) {
            return Some(leader);
        }
        let masters = self.possible_masters(leader);
        let (awaited, timeout) = match shared.preferred_master(&masters) {
            Some(preferred) if shared.is_follower_of(preferred, leader) => return Some(preferred),
            Some(preferred) => (vec![preferred], shared.timing.heartbeat * 2),
            // The links to the followers may not be up yet.
            None => {
                let absent = shared.voters_of(leader).filter(|id| *id != leader && !self.laggards.contains(*id));
                (absent.collect(), shared.timing.join)
            }
        };
        let since = self.role.looking_mut()?.leader_since(shared.now);
        if !awaited.is_empty() && shared.elapsed(since) < timeout {
            return None;
        }
        awaited.into_iter().for_each(|id| self.laggards.insert(id));
        masters.into_iter().find(|id| shared.is_follower_of(*id, leader)).or(Some(leader))
    }

    /// Returns the follower that should be this observer's source instead: it was unavailable when this server chose.
    pub(super) fn better_source(&mut self) -> Option<ServerId> {
        let (leader, source) = self.following().map(|following| (following.leader(), following.source()))?;
        if !self.shared.prefers_observer_master(leader) {
            return None;
        }
        self.laggards = self.laggards.iter().filter(|id| !self.shared.is_follower_of(*id, leader)).collect();
        let preferred = self.shared.preferred_master(&self.possible_masters(leader))?;
        (preferred != source && self.shared.is_follower_of(preferred, leader)).then_some(preferred)
    }

    /// Returns the reachable followers, and the voters that may soon follow, that can be this observer's master.
    fn possible_masters(&self, leader: ServerId) -> Vec<ServerId> {
        let shared = &self.shared;
        let others = shared.voters_of(leader).filter(|id| *id != leader && !self.avoids(*id));
        let able = others.filter(|id| shared.can_be_observer_master(*id));
        able.filter(|id| shared.is_follower_of(*id, leader) || !self.laggards.contains(*id)).collect()
    }

    /// Returns true for a link between an observer and a voter if neither sends the other transactions: it is there for
    /// the next election. The observer notices the end of its leader by that of the link, or from its master.
    pub(super) fn is_spare_link(&self, peer: ServerId) -> bool {
        let Some(status) = self.shared.peers.status(peer) else { return false };
        let is_needed = match &self.role {
            Role::Looking(_) => true,
            Role::Following(following) => {
                following.source() == peer || following.observers.observers.contains_key(&peer)
            }
            Role::Leading(leading) => !leading.has_observer_master(peer),
        };
        let quorum = self.shared.voters.quorum();
        let joins_observer_and_voter = quorum.is_voter(self.shared.id()) != quorum.is_voter(peer);
        joins_observer_and_voter && !status.is_looking() && !is_needed
    }
}

impl Shared {
    /// Returns true if this server is an observer that is to use an observer master, and the leader could be one.
    fn prefers_observer_master(&self, leader: ServerId) -> bool {
        self.settings().uses_observer_master && !self.may_be_voter_of(leader) && self.can_be_observer_master(leader)
    }

    /// Returns true if this server is in an active voter set, even a former one: the leader may need its vote.
    pub(super) fn may_be_voter_of(&self, leader: ServerId) -> bool {
        self.quorum_to_lead().is_voter(self.id())
            || self.peers.status(leader).is_some_and(|leader| leader.quorum(self.voters.quorum()).is_voter(self.id()))
    }

    /// Returns true if a server is reachable and has free disk space. With a full
    /// disk, its log would lack what it has to send.
    pub(super) fn can_be_observer_master(&self, id: ServerId) -> bool {
        self.reachable(id).is_some_and(|status| !status.full)
    }

    /// Returns the voters by the set of a leader. This server may have an older one.
    fn voters_of(&self, leader: ServerId) -> impl Iterator<Item = ServerId> + use<> {
        self.reachable(leader).and_then(Status::configured).unwrap_or(self.voters.current()).iter()
    }

    /// Returns true if a server follows the leader, and has the history of its epoch. One that only tries to follow may
    /// try for a long time.
    fn is_follower_of(&self, id: ServerId, leader: ServerId) -> bool {
        let (Some(status), Some(leaders)) = (self.reachable(id), self.reachable(leader)) else { return false };
        status.role == RoleStatus::Following { leader } && status.current == leaders.current && !status.misses(leader)
    }

    /// Chooses among the masters by this observer's ID, so that observers spread over them.
    fn preferred_master(&self, masters: &[ServerId]) -> Option<ServerId> {
        masters.get(usize::from(self.id().0) % masters.len().max(1)).copied()
    }
}
