//! Identity of disks and ensembles: superseded disks do not vote, and a server leaves its ensemble only on request. The
//! design is in docs/internals/identity.md.

use super::storage::record_membership;
use super::{Effect, Notice, Quorum, RoleStatus, Shared, Status, Unsettled, VotingRights, Zab};
use crate::defect::inject_bug;
use crate::ensemble_origin::EnsembleOrigin;
use crate::frame::{FORMAT_LEVEL, FrameBatch};
use crate::ids::{Epoch, Epochs, Instant, ServerId, Zxid};
use crate::tree::Admissions;
use crate::voters::{ServerSet, VoterSets};
use core::ops::ControlFlow;
use std::sync::Arc;

/// Ensemble ID that stands in for the real one of a superseded disk. No ensemble has it: their IDs are odd.
const SUPERSEDED: u64 = 2;

/// What the handshake of a link has shown about the peer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LinkTraits {
    /// The highest format level that the peer's release reads.
    pub format_level: u32,
    /// The peer is at the address that this server has for its number.
    pub is_at_listed_address: bool,
    /// The peer has opened the connection, so it has this server's present address.
    pub is_inbound: bool,
    /// False while the peer may be a copy of the server that it claims to be. It can follow and lead, but not vote.
    pub may_vote: bool,
}

impl LinkTraits {
    /// A peer of this release, which this server has dialled.
    pub const CURRENT: LinkTraits =
        LinkTraits { format_level: FORMAT_LEVEL, is_at_listed_address: true, is_inbound: false, may_vote: true };
}

#[derive(Clone, Hash, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Identity {
    /// As of the end of the history, committed or not, whenever this server leads or looks for a leader.
    admissions: Admissions,
    /// True if the history has replicated members.
    has_members: bool,
    /// Ensemble that the operator wants this server to leave.
    to_leave: Option<u64>,
    /// True if the data belonged to that ensemble at the start. A server that has joined it since stays.
    began_in_it: bool,
    /// True once this formerly standalone server has found all other voters empty.
    has_empty_peers: bool,
    /// Epoch that this server has begun by itself, to drop the members of another ensemble.
    own_epoch: Option<Epoch>,
    /// True if the operator has not allowed this server to bootstrap an empty ensemble.
    pub(super) is_uninitialized: bool,
    /// True if an import or a restore into this server's directory has not finished.
    pub(super) lacks_import: bool,
    /// Time of the first election.
    started: Option<Instant>,
}

impl Zab {
    /// Takes the settings that concern identity: the voters of the configuration, and the ensemble to leave.
    pub fn identify(&mut self, configured: Quorum, to_leave: Option<u64>) {
        self.shared.voters.set_configured(configured);
        self.shared.identity.to_leave = to_leave;
        self.shared.identity.began_in_it = to_leave == Some(self.shared.storage.epochs().ensemble);
        self.await_peers(ServerSet::default());
    }

    /// Takes what the whole history says about the servers, including its uncommitted end.
    pub fn set_history_summary(&mut self, admissions: Admissions, has_members: bool) {
        (self.shared.identity.admissions, self.shared.identity.has_members) = (admissions, has_members);
    }

    pub fn set_may_vote(&mut self, peer: ServerId, may_vote: bool) {
        self.unsettled = Unsettled::Anything;
        self.shared.peers.set_may_vote(peer, may_vote);
    }

    pub fn is_linked(&self, peer: ServerId) -> bool {
        self.shared.peers.is_linked(peer)
    }

    /// Returns the highest format level that a server reads; 0 without a link to it.
    pub fn level_of(&self, peer: ServerId) -> u32 {
        self.shared.peers.traits(peer).map_or(0, |traits| traits.format_level)
    }

    /// Returns the highest format level that this server and all with a link to it read.
    pub fn level_of_linked(&self) -> u32 {
        self.shared.peers.ids().map(|peer| self.level_of(peer)).fold(FORMAT_LEVEL, u32::min)
    }

    /// Returns a warning if this server leads, and a linked one cannot read the format level.
    pub fn level_warning(&self) -> Option<String> {
        self.leading()?;
        self.shared.peers.ids().find_map(|peer| self.shared.check_level(peer).err()).map(|notice| notice.to_string())
    }

    /// Returns true if the history, committed or not, has any finalization.
    pub fn was_finalized(&self) -> bool {
        self.shared.identity.admissions.was_finalized()
    }

    /// Returns the format level at the end of the history, committed or not.
    pub fn format_level(&self) -> u32 {
        self.shared.identity.admissions.level()
    }

    /// Notes that this leader has proposed to finalize the upgrade.
    pub fn proposed_finalization(&mut self, level: u32) {
        self.shared.identity.admissions.finalize(level);
    }

    /// Returns a learner with a new disk for which this leader must propose an admission.
    pub fn next_admission(&self) -> Option<ServerId> {
        self.leading()?.next_admission()
    }

    pub fn proposed_admission(&mut self, server: ServerId, zxid: Zxid) {
        self.shared.identity.admissions.admit(server, zxid);
        if let Some(leading) = self.role.leading_mut() {
            leading.proposed_admission(server, zxid);
        }
    }

    /// Returns true if this server would leave its ensemble without having been told to: its configuration has no other
    /// voter.
    pub fn would_leave(&self) -> bool {
        // A standalone server is no member yet if its first start was interrupted.
        let Epochs { shared, voter_sets, .. } = *self.shared.storage.epochs();
        let had_peers = shared || !voter_sets.voters().without(self.shared.id()).is_empty();
        had_peers && self.shared.must_leave() && !self.shared.is_told_to_leave()
    }

    /// Returns the zxid for a transaction that drops the members of another ensemble from the history, if one is needed
    /// now.
    pub fn zxid_to_drop_members(&self) -> Option<Zxid> {
        let epoch = self.shared.identity.own_epoch?;
        (self.shared.storage.epochs().current == epoch).then(|| Zxid::new(epoch, 1))
    }

    /// Appends that transaction. No leader is needed: nobody else has this ensemble's history.
    pub fn drop_members(&mut self, batch: Arc<FrameBatch>) {
        (self.shared.identity.own_epoch, self.shared.identity.has_members) = (None, false);
        self.shared.append(batch);
        self.use_configured_voters();
    }

    /// Returns to the voters of the configuration: the history has no members any more.
    pub fn use_configured_voters(&mut self) {
        self.set_voters(self.shared.voters.configured());
        self.shared.voters.set_replicated(false);
    }
}

impl Identity {
    pub(super) fn was_finalized(&self) -> bool {
        self.admissions.was_finalized()
    }
}

impl Shared {
    /// Takes the steps by which this server's data begins a new ensemble. Breaks while it must not take part in an
    /// election.
    pub(super) fn prepare_new_ensemble(&mut self) -> ControlFlow<()> {
        let (epochs, is_saved) = (*self.storage.epochs(), self.storage.epochs_are_durable());
        if self.must_leave() || self.is_last_member() || self.is_told_to_leave() {
            if is_saved {
                self.leave_ensemble();
                self.emit(Effect::Notice(Notice::FoundsAnew { last: self.storage.last() }));
            }
            return ControlFlow::Break(());
        }
        if epochs.has_no_voters() {
            self.arrive_at_home();
        }
        self.schedule_admission_request();
        if self.identity.has_members && epochs.has_no_voters() {
            if is_saved && self.identity.own_epoch.is_none() {
                let epoch = Epoch(epochs.accepted.max(self.storage.last().epoch()).0.saturating_add(1));
                self.identity.own_epoch = Some(epoch);
                self.save_epochs(|epochs| (epochs.accepted, epochs.current) = (epoch, epoch));
            }
            return ControlFlow::Break(());
        }
        let started = *self.identity.started.get_or_insert(self.now);
        self.identity.has_empty_peers =
            self.was_standalone() && (self.identity.has_empty_peers || self.other_voters_are_empty());
        // Members of an ensemble that exists need a moment to connect.
        let is_early = self.elapsed(started) < self.timing.join * 2;
        let may_be_mistaken =
            self.may_belong_to_grown_ensemble() || self.empty_seed().is_some() || self.may_miss_a_clone();
        if is_early && may_be_mistaken { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Returns true for a formerly standalone server that has not heard from all voters. One may have other writes.
    fn may_miss_a_clone(&self) -> bool {
        let is_missing = |id| id != self.id() && self.reachable(id).is_none();
        self.was_standalone()
            && !self.is_seed()
            && self.storage.epochs().has_no_voters()
            && self.voters.current().iter().any(is_missing)
    }

    /// Returns true for a single voter with an empty disk that sees no leader. An ensemble that has grown from this
    /// server may be running.
    fn may_belong_to_grown_ensemble(&self) -> bool {
        inject_bug!(self.defects(), NewDiskBootstraps => return false);
        let may_have_grown =
            self.settings().reconfigurable && self.is_only_voter() && self.storage.epochs().ensemble == 0;
        may_have_grown && !self.reachable_peers().values().any(|status| status.role == RoleStatus::Leading)
    }

    /// Returns true if this server belonged to an ensemble of several, and is the only voter in its configuration now.
    /// It must take a new ensemble ID: the others may continue, too, and neither history may pass for the other. Where
    /// members can change, one entry may be all that a server's configuration has ever had.
    fn must_leave(&self) -> bool {
        inject_bug!(self.defects(), StandaloneKeepsId => return false);
        let epochs = self.storage.epochs();
        let has_fixed_voters = !self.voters.are_replicated() && !self.settings().reconfigurable;
        let has_shared_history = epochs.ensemble != 0 && !epochs.has_lost_data() && !self.was_standalone();
        has_fixed_voters && self.is_only_voter() && has_shared_history
    }

    /// Returns true for the last server that has the ensemble's data, if it is to bootstrap the ensemble again
    /// (`ensemble.bootstrap`): all other voters are reachable, and have no data.
    fn is_last_member(&self) -> bool {
        inject_bug!(self.defects(), BootstrapIgnored => if self.voters.are_replicated() { return false });
        let epochs = self.storage.epochs();
        self.settings().bootstrap
            && epochs.is_member()
            && epochs.shared
            && !self.is_only_voter()
            && self.voters.current().iter().all(|id| id == self.id() || self.reachable(id).is_some_and(has_no_data))
    }

    pub(super) fn is_told_to_leave(&self) -> bool {
        let epochs = self.storage.epochs();
        self.identity.began_in_it && self.identity.to_leave == Some(epochs.ensemble) && !epochs.has_lost_data()
    }

    /// Returns true if no other server has had a part in this server's data.
    pub(super) fn was_standalone(&self) -> bool {
        self.storage.epochs().is_member() && !self.storage.epochs().shared
    }

    /// Returns true if this server's data is to begin an ensemble, once the server has it to itself: the operator wants
    /// that, or there is no other data.
    pub(super) fn is_seed(&self) -> bool {
        let is_wanted = self.settings().bootstrap || self.identity.to_leave.is_some();
        self.was_standalone() && (is_wanted || self.identity.has_empty_peers)
    }

    /// Begins a new ensemble with the data that this server has, and the voters of its configuration.
    fn leave_ensemble(&mut self) {
        // Otherwise the servers that join would not know of a takeover, and finalize it.
        let (origin, random) = (EnsembleOrigin::Takeover, self.settings().new_ensemble_id);
        let ensemble = if origin.is_of(self.storage.epochs().ensemble) { origin.id(random) } else { random };
        self.save_epochs(|epochs| {
            epochs.ensemble = ensemble;
            record_membership(epochs, false, VoterSets::default());
        });
        self.voters.reset();
    }

    /// Fails if the peer's release cannot read this server's history.
    pub(super) fn check_level(&self, peer: ServerId) -> Result<(), Notice> {
        let level = self.identity.admissions.level();
        match self.peers.traits(peer).map(|traits| traits.format_level) {
            Some(theirs) if theirs < level => Err(Notice::ReleaseTooOld { peer, theirs, level }),
            _ => Ok(()),
        }
    }

    /// Checks the identity in a peer's new status.
    pub(super) fn check_identity(&mut self, from: ServerId, status: &Status) {
        let ensemble = self.storage.epochs().ensemble;
        if !status.rights.is_member_of(ensemble) {
            return;
        }
        let is_elsewhere = self.peers.traits(from).is_some_and(|traits| !traits.is_at_listed_address);
        if is_elsewhere && self.voters.quorum().is_voter(from) && self.is_superseded_candidate(from, status) {
            self.emit(Effect::Notice(Notice::Superseded { peer: from }));
        }
    }

    /// Returns true if another disk has been admitted under the ID of this peer, which is about to vote or to follow.
    /// At other times, its status does not have the end of its history. A server that has lost data does not vote
    /// anyway.
    pub(super) fn is_superseded(&self, peer: ServerId, status: &Status) -> bool {
        inject_bug!(self.defects(), SupersededDiskVotes => return false);
        status.rights.ensemble() != 0
            && !status.rights.has_lost_data()
            && self.identity.admissions.is_superseded(peer, status.last)
    }

    pub(super) fn is_superseded_candidate(&self, peer: ServerId, status: &Status) -> bool {
        status.is_looking() && self.is_superseded(peer, status)
    }

    pub(super) fn is_unverified(&self, peer: ServerId) -> bool {
        self.peers.traits(peer).is_some_and(|traits| !traits.may_vote)
    }

    /// Returns true for a peer that elections must ignore. One that leads has had the votes of servers that know it.
    pub(super) fn is_unverified_candidate(&self, peer: ServerId, status: &Status) -> bool {
        status.is_looking() && self.is_unverified(peer)
    }

    /// Returns a peer's rights as elections see them: a superseded disk has none in this ensemble, nor has other data.
    pub(super) fn effective_rights(&self, peer: ServerId, status: &Status) -> VotingRights {
        let is_barred = self.is_superseded_candidate(peer, status) || self.is_unverified_candidate(peer, status);
        match is_barred || self.divergence.has_conflict_with(peer) {
            true => VotingRights::Joining { ensemble: SUPERSEDED },
            false => status.rights,
        }
    }
}

/// Servers report their data only while they look for a leader. A follower may have received everything since.
fn has_no_data(status: &Status) -> bool {
    status.is_looking() && status.rights == VotingRights::EMPTY && status.last == Zxid::ZERO
}
