//! One of two voters can go on without the other if an oracle outside the ensemble permits it (`oraclePath`): something that knows
//! which server is dead, or that has stopped it.
//!
//! The server must have everything that was committed. So it was up to date with the other one when it lost that, and has not been
//! started since: while it was down, the other one may have gone on alone. Or it went on alone itself before, as its epoch
//! record says: that has this server as the only voter, on disk before anything is committed without the other one. Once the other
//! one follows and has everything, both decide again, as after any change of the voters.

use super::leader::Leading;
use super::{Electorate, Quorum, Role, RoleChange, RoleStatus, Shared, Status, StepDown, Voters, Zab};
use crate::defect::Defect;
use crate::ids::{Instant, ServerId};
use crate::voters::{VoterList, VoterLists};

/// Word of the oracle, and what this server needs to use it.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(super) struct Oracle {
    /// `None` if there is no oracle.
    permits: Option<bool>,
    /// True if this server was up to date with the other voter when it was last connected to it, since its start.
    has_all: bool,
    /// Time since which this server has had neither a leader nor the other voter.
    left_since: Option<Instant>,
}

impl Zab {
    /// Takes the word of the oracle: whether this server may go on without the other voter.
    pub fn set_oracle(&mut self, permits: bool) {
        self.shared.oracle.permits = Some(permits);
    }

    /// Notes whether this server has everything that was committed.
    pub(super) fn watch_completeness(&mut self) {
        let both = self.shared.quorum.list();
        let decide_together =
            self.shared.has_oracle() && both.len() == 2 && self.shared.epochs.lists == VoterLists::only(both);
        let has_leader = self.role() != RoleChange::Looking;
        // Any other leader needs this server for every commit.
        let went_on_alone = |leader: ServerId| match self.shared.seen(leader).map(|status| status.voters) {
            Some(Voters::Known { active, .. }) => active.iter().any(|list| !list.contains(self.shared.id)),
            _ => true,
        };
        match &self.role {
            _ if has_leader && (decide_together || self.shared.leads_alone()) => self.shared.oracle.has_all = true,
            Role::Following(following) if self.shared.oracle.has_all && went_on_alone(following.leader) => {
                self.shared.oracle.has_all = false;
            }
            _ => {}
        }
    }

    /// Begins to lead without the other voter if the oracle permits it. Returns true if this server leads now.
    pub(super) fn go_on_alone(&mut self) -> bool {
        let shared = &mut self.shared;
        let both = shared.quorum.list();
        let other = both.iter().find(|id| *id != shared.id);
        // A server that may not vote cannot lead either, and gets its vote only from a leader.
        let may_vote = |id: ServerId| {
            let rights = shared.seen(id).map(|status| shared.with_effective_rights(id, status).rights);
            let admits = |rights| Electorate::Of(shared.epochs.ensemble).admits(rights);
            rights.is_some_and(|rights| admits(rights) || shared.has(Defect::NewDiskBlocksOracle))
        };
        let is_left = shared.has_oracle()
            && both.len() == 2
            && !both.is_weighed()
            && both.contains(shared.id)
            && other.is_some_and(|other| !may_vote(other));
        let since = is_left.then(|| *shared.oracle.left_since.get_or_insert(shared.now));
        shared.oracle.left_since = since;
        let has_waited = since.is_some_and(|since| shared.now.since(since) > shared.timing.join);
        if !has_waited || shared.oracle.permits != Some(true) || !shared.may_go_on_alone() {
            return false;
        }
        let alone = VoterLists::only(shared.alone());
        shared.save(|epochs| epochs.lists = alone);
        if shared.epochs != shared.pending_epochs {
            return false;
        }
        shared.quorum = Quorum::of(shared.alone());
        let electorate = Electorate::of(&shared.quorum, shared.id, shared.rights(), &shared.reachable_peers());
        self.role = Role::Leading(Box::new(Leading::begin(shared, electorate)));
        shared.next_quorum = Some(Quorum::of(both));
        true
    }
}

impl Shared {
    /// Voter set with only this server.
    fn alone(&self) -> VoterList {
        [self.id].into_iter().collect()
    }

    /// Returns true if this server has gone on alone, by the word of an oracle, and the other voter may lack what it wrote.
    pub(super) fn went_on_alone(&self) -> bool {
        self.epochs.shared && self.epochs.lists == VoterLists::only(self.alone())
    }

    /// Returns true for a voter set with which only the oracle lets this server lead.
    pub(super) fn is_oracles(&self, voters: VoterList) -> bool {
        voters == self.alone() && (self.has_oracle() || self.went_on_alone()) && !self.has(Defect::OracleListLeads)
    }

    /// Returns true if this server could continue alone, but the oracle does not permit it.
    pub(super) fn awaits_oracle(&self) -> bool {
        self.oracle.permits == Some(false) && self.quorum.list().len() == 2 && self.may_go_on_alone()
    }

    fn may_go_on_alone(&self) -> bool {
        let is_sound = self.epochs.member && !self.epochs.lapsed && self.epochs.ensemble != 0;
        is_sound && (self.oracle.has_all || self.went_on_alone() || self.has(Defect::OracleAfterRestart))
    }

    /// Returns true if the oracle permits this server to go on alone, and the server may lack committed transactions.
    pub(super) fn is_permitted_in_vain(&self) -> bool {
        self.oracle.permits == Some(true) && self.quorum.list().len() == 2 && !self.may_go_on_alone()
    }

    /// Returns true if the other voter's voter set may differ from this server's for a while.
    pub(super) fn has_oracle(&self) -> bool {
        self.oracle.permits.is_some()
    }

    /// Returns true while this server leads without the other voter.
    pub(super) fn leads_alone(&self) -> bool {
        self.has_oracle() && self.is_alone() && self.next_quorum.is_some()
    }
}

impl Leading {
    /// Makes a server that leads alone step down when the oracle no longer permits it, or when the other voter has done the same.
    pub(super) fn heed_oracle(&self, shared: &Shared) -> Result<(), StepDown> {
        if !shared.leads_alone() {
            return Ok(());
        }
        let own = (shared.epochs.current, shared.id);
        let is_newer = |(id, status): (&ServerId, &Status)| {
            let leads = status.role == RoleStatus::Leading && status.rights.ensemble == shared.epochs.ensemble;
            leads && (status.current, *id) > own
        };
        match shared.oracle.permits {
            Some(true) if !shared.reachable_peers().iter().any(is_newer) => Ok(()),
            Some(true) => Err(StepDown::BothAlone),
            _ => Err(StepDown::Forbidden),
        }
    }
}
