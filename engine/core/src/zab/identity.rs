//! Identity of disks and ensembles: superseded disks do not vote, and a server leaves its ensemble only on request. The design is in
//! docs/identity.md.

use super::leader::Leading;
use super::{Defect, Effect, Notice, Quorum, Role, RoleStatus, Shared, Status, VotingRights, Zab};
use crate::frame::FrameBatch;
use crate::ids::{Epoch, Epochs, Instant, ServerId, Zxid};
use crate::tree::Admissions;
use crate::voters::{ServerSet, VoterLists};
use std::sync::Arc;

/// Ensemble ID that stands in for the real one of a superseded disk. No ensemble has it: their IDs are odd.
const SUPERSEDED: u64 = 2;

/// What the handshake of a link has shown about the peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LinkTraits {
    /// The peer's release reads the formats of a finalized ensemble.
    pub can_finalize: bool,
    /// The peer is at the address that this server has for its number.
    pub is_at_listed_address: bool,
}

#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Identity {
    /// As of the end of the history, committed or not, whenever this server leads or looks for a leader.
    admissions: Admissions,
    /// True if the history has replicated members.
    has_members: bool,
    /// Ensemble that the operator wants this server to leave.
    to_leave: Option<u64>,
    /// True if the data belonged to that ensemble at the start. A server that has joined it since stays.
    began_in_it: bool,
    /// Servers that this one must not dial: see [`crate::relocation`].
    pub(super) awaited: ServerSet,
    /// Epoch that this server has begun by itself, to drop the members of another ensemble.
    own_epoch: Option<Epoch>,
    /// Time of the first election.
    started: Option<Instant>,
}

impl Zab {
    /// Takes the settings that concern identity: the voters of the configuration, the ensemble to leave, and the servers that must
    /// not be dialled.
    pub fn identify(&mut self, configured: Quorum, to_leave: Option<u64>, awaited: ServerSet) {
        self.shared.configured = configured;
        self.shared.identity.to_leave = to_leave;
        self.shared.identity.began_in_it = to_leave == Some(self.shared.epochs.ensemble);
        // Until it has left, its status would make other copies believe that their ensemble has accepted them.
        self.shared.identity.awaited = if self.shared.is_told_to_leave() { ServerSet::all() } else { awaited };
    }

    /// Takes what the whole history says about the servers, including its uncommitted end.
    pub fn set_history_summary(&mut self, admissions: Admissions, has_members: bool) {
        (self.shared.identity.admissions, self.shared.identity.has_members) = (admissions, has_members);
    }

    /// Takes the result of a link's handshake. Call it before the first message of that link.
    pub fn link_traits(&mut self, peer: ServerId, traits: LinkTraits) {
        if let Some(peer) = self.shared.peers.get_mut(&peer) {
            peer.traits = Some(traits);
        }
    }

    /// Returns the servers that this one must not dial, because it has moved or is a copy.
    pub fn awaited_peers(&self) -> ServerSet {
        self.shared.identity.awaited
    }

    /// Notes that this server's ensemble knows it at its present address.
    pub fn stop_awaiting_peers(&mut self) {
        self.shared.identity.awaited = ServerSet::default();
    }

    /// Returns true if there is a link to this server, and it reads the formats of a finalized ensemble.
    pub fn can_finalize(&self, peer: ServerId) -> bool {
        self.shared.peers.get(&peer).is_some_and(|peer| peer.traits.is_some_and(|traits| traits.can_finalize))
    }

    /// Returns true if all servers with a link read the formats of a finalized ensemble.
    pub fn all_can_finalize(&self) -> bool {
        self.shared.peers.keys().all(|peer| self.can_finalize(*peer))
    }

    /// Returns true if this server leads the first epoch of a new ensemble, other than that of a standalone server.
    pub fn has_bootstrapped(&self) -> bool {
        let Role::Leading(leading) = &self.role else { return false };
        // A single voter that still has `ensemble.bootstrap` begins every epoch as a seed.
        let is_first = !self.shared.is_alone() || self.shared.reconfigurable && leading.began_empty();
        is_first && leading.has_bootstrapped()
    }

    /// Returns true if the history, committed or not, finalizes the upgrade.
    pub fn is_finalized(&self) -> bool {
        self.shared.identity.admissions.is_finalized()
    }

    /// Notes that this leader has proposed to finalize the upgrade.
    pub fn proposed_finalization(&mut self) {
        self.shared.identity.admissions.finalize();
    }

    /// Returns a learner with a new disk for which this leader must propose an admission.
    pub fn next_admission(&self) -> Option<ServerId> {
        let Role::Leading(leading) = &self.role else { return None };
        leading.admissions.iter().find(|(_, proposed)| proposed.is_none()).map(|(id, _)| *id)
    }

    pub fn proposed_admission(&mut self, server: ServerId, zxid: Zxid) {
        self.shared.identity.admissions.admit(server, zxid);
        if let Role::Leading(leading) = &mut self.role {
            leading.admissions.insert(server, Some(zxid));
        }
    }

    /// Returns true if this server would leave its ensemble without having been told to: its configuration has no other voter.
    pub fn would_leave(&self) -> bool {
        // A standalone server is no member yet if its first start was interrupted.
        let Epochs { shared, lists, .. } = self.shared.epochs;
        let had_peers = shared || !lists.voters().without(self.shared.id).is_empty();
        had_peers && self.shared.must_leave() && !self.shared.is_told_to_leave()
    }

    /// Returns the zxid for a transaction that drops the members of another ensemble from the history, if one is needed now.
    pub fn zxid_to_drop_members(&self) -> Option<Zxid> {
        let epoch = self.shared.identity.own_epoch?;
        (self.shared.epochs.current == epoch).then(|| Zxid::new(epoch, 1))
    }

    /// Appends that transaction. No leader is needed: nobody else has this ensemble's history.
    pub fn drop_members(&mut self, batch: Arc<FrameBatch>) {
        (self.shared.identity.own_epoch, self.shared.identity.has_members) = (None, false);
        self.shared.append(batch);
        self.use_configured_voters();
    }

    /// Returns to the voters of the configuration: the history has no members any more.
    pub fn use_configured_voters(&mut self) {
        self.set_voters(self.shared.configured.list());
        self.shared.replicated = false;
    }

    /// Takes the steps by which this server's data begins a new ensemble. Returns true while it must not take part in an election.
    pub(super) fn prepares_new_ensemble(&mut self) -> bool {
        let shared = &mut self.shared;
        let is_saved = shared.epochs == shared.pending_epochs;
        if shared.must_leave() || shared.is_last_member() || shared.is_told_to_leave() {
            if is_saved {
                let last = shared.history.last();
                shared.leave_ensemble();
                shared.emit(Effect::Notice(Notice::FoundsAnew { last }));
            }
            return true;
        }
        if shared.epochs.has_no_voters() {
            shared.identity.awaited = ServerSet::default();
        }
        if shared.identity.has_members && shared.epochs.has_no_voters() {
            if is_saved && shared.identity.own_epoch.is_none() {
                let epoch = Epoch(shared.epochs.accepted.max(shared.history.last().epoch()).0.saturating_add(1));
                shared.identity.own_epoch = Some(epoch);
                shared.save(|epochs| (epochs.accepted, epochs.current) = (epoch, epoch));
            }
            return true;
        }
        // An ensemble that has grown from this server may be running. Its members dial this one in less time.
        let started = *shared.identity.started.get_or_insert(shared.now);
        let may_have_grown = shared.reconfigurable && shared.is_alone() && shared.epochs.ensemble == 0;
        let may_have_grown = may_have_grown && !shared.has(Defect::NewDiskBootstraps);
        let has_leader = || shared.reachable_peers().values().any(|status| status.role == RoleStatus::Leading);
        may_have_grown && shared.now.since(started) < shared.timing.join * 2 && !has_leader()
    }

    /// Checks the identity in a peer's new status.
    pub(super) fn check_identity(&mut self, from: ServerId, status: &Status) {
        let shared = &mut self.shared;
        if !status.rights.member || status.rights.ensemble != shared.epochs.ensemble {
            return;
        }
        // This server has not dialled that one, so its ensemble knows it at this address.
        let is_leaving = shared.is_told_to_leave() || shared.pending_epochs.ensemble != shared.epochs.ensemble;
        if shared.identity.awaited.contains(from) && !is_leaving {
            shared.identity.awaited = ServerSet::default();
        }
        let traits = shared.peers.get(&from).and_then(|peer| peer.traits);
        let is_elsewhere = traits.is_some_and(|traits| !traits.is_at_listed_address);
        if is_elsewhere && shared.quorum.is_voter(from) && shared.is_superseded_candidate(from, status) {
            shared.emit(Effect::Notice(Notice::Superseded { peer: from }));
        }
    }
}

impl Shared {
    fn is_told_to_leave(&self) -> bool {
        self.identity.began_in_it && self.identity.to_leave == Some(self.epochs.ensemble) && !self.epochs.lapsed
    }

    /// Returns true if the operator wants this server's data to begin an ensemble, once the server has it to itself.
    pub(super) fn is_seed(&self) -> bool {
        self.stood_alone() && (self.bootstrap || self.identity.to_leave.is_some())
    }

    /// Begins a new ensemble with the data that this server has, and the voters of its configuration.
    fn leave_ensemble(&mut self) {
        let seed = self.ensemble_seed;
        self.save(|epochs| {
            *epochs = Epochs { ensemble: seed, member: true, shared: false, lists: VoterLists::default(), ..*epochs };
        });
        (self.quorum, self.next_quorum, self.replicated) = (self.configured.clone(), None, false);
    }

    /// Returns true if this server must take no new members: they would dial the replicated addresses, which are the original's.
    pub(super) fn may_be_a_copy(&self) -> bool {
        self.replicated && !self.identity.awaited.is_empty()
    }

    /// Returns true if another disk has been admitted under the number of this peer, which is about to vote or to follow. At other
    /// times, its status does not have the end of its history. A lapsed server does not vote anyway.
    pub(super) fn is_superseded(&self, peer: ServerId, status: &Status) -> bool {
        let VotingRights { ensemble, lapsed, .. } = status.rights;
        ensemble != 0
            && !lapsed
            && self.identity.admissions.is_superseded(peer, status.last)
            && !self.has(Defect::SupersededDiskVotes)
    }

    pub(super) fn is_superseded_candidate(&self, peer: ServerId, status: &Status) -> bool {
        matches!(status.role, RoleStatus::Looking { .. }) && self.is_superseded(peer, status)
    }

    /// Returns a peer's status as elections see it: a superseded disk has no rights in this ensemble.
    pub(super) fn with_effective_rights(&self, peer: ServerId, status: &Status) -> Status {
        match self.is_superseded_candidate(peer, status) {
            true => Status { rights: VotingRights { ensemble: SUPERSEDED, ..VotingRights::default() }, ..*status },
            false => *status,
        }
    }
}

impl Leading {
    /// Notes that a learner has a new disk. An admission that no disk has used yet serves for it, too.
    pub(super) fn require_admission(&mut self, shared: &Shared, learner: ServerId) {
        if shared.identity.admissions.is_finalized() {
            self.admissions.entry(learner).or_default();
        }
    }
}
