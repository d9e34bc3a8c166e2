//! The oracle (`oraclePath`): something outside the ensemble that knows which of two voters is dead, or has stopped it,
//! and permits the other one to continue alone.
//!
//! That server must have everything that was committed. Either it was up to date with the other one when it lost the
//! link, and has not been restarted since. Or it has continued alone before, as its epoch record shows: that has this
//! server as the only voter, on disk before anything is committed without the other one. Once the other one follows and
//! has everything, both decide again, as after any change of the voter set.

use super::election::{Electorate, Statuses};
use super::{RoleChange, RoleStatus, Shared, StepDown, Voters, Zab};
use crate::defect::inject_bug;
use crate::ids::{Instant, ServerId};
use crate::voters::{VoterSet, VoterSets};

#[derive(Clone, Copy, Hash, Debug, Default)]
pub(super) struct Oracle {
    /// `None` if there is no oracle.
    permits: Option<bool>,
    /// True if this server was up to date with the other voter when it was last connected to it, since its start.
    has_all: bool,
    /// Time since which this server has had neither a leader nor the other voter.
    alone_since: Option<Instant>,
}

impl Zab {
    /// Takes the oracle's decision: whether this server may continue without the other voter.
    pub fn set_oracle(&mut self, permits: bool) {
        self.shared.oracle.permits = Some(permits);
    }

    /// Notes whether this server has everything that was committed.
    pub(super) fn watch_completeness(&mut self) {
        let shared = &self.shared;
        if !shared.has_oracle() {
            return;
        }
        let both = shared.voters.current();
        let decide_together = both.len() == 2 && shared.storage.epochs().voter_sets == VoterSets::only(both);
        if self.role() != RoleChange::Looking && (decide_together || shared.leads_by_oracle()) {
            self.shared.oracle.has_all = true;
        } else if self.following().is_some_and(|following| shared.may_commit_without_this_server(following.leader())) {
            self.shared.oracle.has_all = false;
        }
    }

    /// Begins to lead without the other voter if the oracle permits it. Returns true if this server leads now.
    pub(super) fn lead_by_oracle(&mut self) -> bool {
        let shared = &mut self.shared;
        let since = shared.oracle.alone_since.unwrap_or(shared.now);
        shared.oracle.alone_since = shared.lacks_other_voter().then_some(since);
        let has_waited = shared.oracle.alone_since.is_some_and(|since| shared.elapsed(since) > shared.timing.join);
        if !has_waited || shared.oracle.permits != Some(true) || !shared.may_continue_alone() {
            return false;
        }
        let (both, alone) = (shared.voters.current(), shared.only_this_server());
        shared.save_epochs(|epochs| epochs.voter_sets = VoterSets::only(alone));
        if !shared.storage.epochs_are_durable() {
            return false;
        }
        shared.voters.change_now(alone);
        self.become_leader(Electorate::of(self.shared.voters.quorum(), &Statuses::new(&self.shared, self.status())));
        self.shared.voters.change_after_epoch(both);
        true
    }
}

impl Shared {
    /// Returns true if there is an oracle, so that the other voter's voter set may differ from this server's for a
    /// while.
    pub(super) fn has_oracle(&self) -> bool {
        self.oracle.permits.is_some()
    }

    fn only_this_server(&self) -> VoterSet {
        [self.id()].into_iter().collect()
    }

    /// Returns true if this server is one of two voters with an oracle, and the other one cannot vote now.
    fn lacks_other_voter(&self) -> bool {
        if !self.has_oracle() {
            return false;
        }
        let both = self.voters.current();
        let is_pair = both.len() == 2 && !both.is_weighted() && both.contains(self.id());
        is_pair && both.iter().all(|id| id == self.id() || !self.can_vote_now(id))
    }

    /// Returns false for a server with a new disk, too: it cannot lead, and gets its vote only from a leader.
    fn can_vote_now(&self, id: ServerId) -> bool {
        let Some(status) = self.reachable(id) else { return false };
        inject_bug!(self.defects(), NewDiskBlocksOracle => return true);
        Electorate::Members(self.storage.epochs().ensemble).admits(self.effective_rights(id, status))
    }

    /// Returns true unless the leader is known to need this server for every commit.
    fn may_commit_without_this_server(&self, leader: ServerId) -> bool {
        match self.reachable(leader).map(|status| status.voters) {
            Some(Voters::Known { active, .. }) => active.iter().any(|voter_set| !voter_set.contains(self.id())),
            _ => true,
        }
    }

    /// Returns true if this server has everything that was committed. One that was down cannot know that: the other
    /// server may have continued alone meanwhile.
    fn may_continue_alone(&self) -> bool {
        let is_member = self.storage.epochs().is_member() && self.storage.epochs().ensemble != 0;
        inject_bug!(self.defects(), OracleAfterRestart => return is_member);
        is_member && (self.oracle.has_all || self.has_continued_alone())
    }

    /// Returns true if this server has continued alone, and the other voter may lack what it wrote.
    pub(super) fn has_continued_alone(&self) -> bool {
        let epochs = self.storage.epochs();
        epochs.shared && epochs.voter_sets == VoterSets::only(self.only_this_server())
    }

    /// Returns true for a voter set with which only the oracle lets this server lead.
    pub(super) fn needs_oracle(&self, voters: VoterSet) -> bool {
        inject_bug!(self.defects(), LeadsWithoutOracle => return false);
        voters == self.only_this_server() && (self.has_oracle() || self.has_continued_alone())
    }

    /// Returns true if this server could continue alone, but the oracle does not permit it.
    pub(super) fn awaits_oracle(&self) -> bool {
        self.oracle.permits == Some(false) && self.voters.current().len() == 2 && self.may_continue_alone()
    }

    /// Returns true if the oracle permits this server to continue alone, but it may lack committed transactions.
    pub(super) fn is_permitted_but_may_lack_commits(&self) -> bool {
        self.oracle.permits == Some(true) && self.voters.current().len() == 2 && !self.may_continue_alone()
    }

    /// Returns true while this server leads without the other voter.
    pub(super) fn leads_by_oracle(&self) -> bool {
        self.has_oracle() && self.is_only_voter() && self.voters.next().is_some()
    }

    /// Makes a server that leads alone step down when the oracle no longer permits it, or when the other voter has done
    /// the same in a newer epoch.
    pub(super) fn check_oracle(&self) -> Result<(), StepDown> {
        if !self.leads_by_oracle() {
            return Ok(());
        }
        if self.oracle.permits != Some(true) {
            return Err(StepDown::Forbidden);
        }
        let own = self.storage.epochs();
        let has_newer_leader = self.reachable_peers().iter().any(|(id, peer)| {
            let leads = peer.role == RoleStatus::Leading && peer.rights.ensemble() == own.ensemble;
            leads && (peer.current, *id) > (own.current, self.id())
        });
        if has_newer_leader { Err(StepDown::BothAlone) } else { Ok(()) }
    }
}
