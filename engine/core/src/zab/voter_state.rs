//! The voter sets of a server: the one that it counts by, the configured one, the next one, and the earlier ones in its
//! epoch record, which a new leader still needs a majority of. A leader changes them in `leader/voter_change.rs`.

use super::{Quorum, Role, Shared, Voters, Zab};
use crate::defect::inject_bug;
use crate::ids::ServerId;
use crate::voters::{VoterSet, VoterSets};

#[derive(Clone, Hash, Debug)]
pub(super) struct VoterState {
    /// The voters by which this server leads or looks for a leader.
    current: Quorum,
    /// The voters in the server's configuration.
    configured: Quorum,
    /// The voters of a membership that was committed while this server leads: they decide from the next epoch on.
    next: Option<Quorum>,
    /// True if the voters are those of a membership in the history.
    replicated: bool,
}

impl VoterState {
    pub(super) fn new(quorum: Quorum, replicated: bool) -> VoterState {
        VoterState { current: quorum.clone(), configured: quorum, next: None, replicated }
    }

    /// The voters by which this server leads or looks for a leader.
    pub(super) fn quorum(&self) -> &Quorum {
        &self.current
    }

    /// The same voters, without the rule.
    pub(super) fn current(&self) -> VoterSet {
        self.current.voter_set()
    }

    pub(super) fn configured(&self) -> VoterSet {
        self.configured.voter_set()
    }

    pub(super) fn next(&self) -> Option<&Quorum> {
        self.next.as_ref()
    }

    pub(super) fn are_replicated(&self) -> bool {
        self.replicated
    }

    pub(super) fn set_configured(&mut self, configured: Quorum) {
        self.configured = configured;
    }

    pub(super) fn set_replicated(&mut self, replicated: bool) {
        self.replicated = replicated;
    }

    /// Counts by `voters` from now on.
    pub(super) fn change_now(&mut self, voters: VoterSet) {
        if voters != self.current() {
            self.current = Quorum::of(voters);
        }
    }

    /// Counts by `voters` once this server has stopped leading.
    pub(super) fn change_after_epoch(&mut self, voters: VoterSet) {
        self.next = (voters != self.current()).then(|| Quorum::of(voters));
    }

    /// Returns to the configured voters, for a new ensemble.
    pub(super) fn reset(&mut self) {
        *self = VoterState::new(self.configured.clone(), false);
    }
}

impl Zab {
    /// Exempts the reachable voters that are no members from the groups of static members. Such a server, as one with a new
    /// disk, cannot vote until a leader has admitted it, so groups that need it would never have a leader again.
    pub(super) fn exempt_non_members(&mut self) {
        let shared = &mut self.shared;
        let Some(groups) = shared.voters.current.groups() else { return };
        let rights =
            |id| if id == shared.id() { Some(shared.voting_rights()) } else { Some(shared.reachable(id)?.rights) };
        let exempt = groups.iter().filter(|id| rights(*id).is_some_and(|rights| !rights.is_member())).collect();
        shared.voters.current.set_exempt(exempt);
        if let Role::Leading(leading) = &mut self.role {
            leading.set_exempt(exempt);
        }
    }
}

impl Shared {
    /// Returns true if no other server votes.
    pub(super) fn is_only_voter(&self) -> bool {
        self.voters.current.voters().all(|id| id == self.id())
    }

    /// The voter sets that were active in the epoch whose history this server has.
    pub(super) fn active_voter_sets(&self) -> VoterSets {
        let recorded = self.storage.epochs().voter_sets;
        inject_bug!(self.defects(), VotersAsConfigured => return VoterSets::default());
        inject_bug!(self.defects(), GroupsForgotten => return recorded.without_groups());
        recorded
    }

    /// The quorum that this server needs in order to lead: a majority of its own voters, and of each active voter set.
    /// So each quorum of the previous epoch shares a server with each quorum that decides now.
    pub(super) fn quorum_to_lead(&self) -> Quorum {
        self.voters.current.and_of(self.active_voter_sets())
    }

    /// The voter sets that are active while this server tries to lead; `None` if there are too many to record.
    pub(super) fn voter_sets_to_lead(&self) -> Option<VoterSets> {
        self.active_voter_sets().and(self.voters.current())
    }

    /// The voter sets to record when this server becomes a member by its own voters. A standalone server records none,
    /// unless it is an ensemble that can grow: its server ID may change when it bootstraps one.
    pub(super) fn voter_sets_as_member(&self, others_vote: bool) -> VoterSets {
        match others_vote || self.settings().reconfigurable {
            true => VoterSets::only(self.voters.current()),
            false => VoterSets::default(),
        }
    }

    /// Chooses the voters with which this server looks for a leader: those of the newest membership or, before there is
    /// one, of the configuration. A joining server lists itself there, but is no voter until a leader has said so.
    pub(super) fn choose_voters(&mut self) {
        if let Some(next) = self.voters.next.take() {
            self.voters.current = next;
        } else if self.settings().reconfigurable && !self.voters.replicated {
            let recorded = self.storage.epochs().voter_sets;
            let is_joining = !recorded.iter().any(|voters| voters.contains(self.id()));
            self.voters.current = match recorded.iter().last() {
                Some(others) if is_joining => Quorum::of(others),
                _ => self.voters.configured.clone(),
            };
        }
    }

    /// Looks for a leader with another active voter set that contains this server. The voters of a new membership may
    /// be down, not know of it yet, or have shorter histories. The next leader tries the change again.
    pub(super) fn try_other_voters(&mut self) {
        inject_bug!(self.defects(), NoFallbackVoters => return);
        if !self.voters.replicated {
            return;
        }
        let recorded = self.storage.epochs().voter_sets;
        let mut own_sets = recorded.iter().filter(|voters| voters.contains(self.id()));
        if let Some(other) = own_sets.find(|voters| *voters != self.voters.current() && !self.needs_oracle(*voters)) {
            self.voters.change_now(other);
        }
    }

    /// Drops former voter sets from the epoch record if another server of the same epoch has only one: that epoch's
    /// leader was established, and this server has not heard of it. Otherwise it could not lead without the former
    /// voters, which may be gone.
    pub(super) fn drop_former_voter_sets(&mut self) {
        inject_bug!(self.defects(), FormerVotersNeeded => return);
        if !self.storage.epochs_are_durable() || self.storage.epochs().voter_sets.iter().count() < 2 {
            return;
        }
        let established = self.peers.ids().find_map(|id| self.established_voter_set_of(id));
        if let Some(voter_sets) = established {
            self.save_epochs(|epochs| epochs.voter_sets = voter_sets);
        }
    }

    /// Returns the only active voter set of a reachable server that has the history of the same epoch as this one.
    fn established_voter_set_of(&self, peer: ServerId) -> Option<VoterSets> {
        let (status, own) = (self.reachable(peer)?, self.storage.epochs());
        let Voters::Known { active, .. } = status.voters else { return None };
        let is_same_epoch = status.current == own.current && status.rights.ensemble() == own.ensemble;
        (is_same_epoch && active.iter().count() == 1).then_some(active)
    }
}
