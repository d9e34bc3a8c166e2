//! The rules of an election: whom a server votes for, and when the votes elect a leader. Each is a function of the
//! newest statuses.

use super::{Electorate, Statuses};
use crate::defect::inject_bug;
use crate::ids::ServerId;
use crate::zab::{Defects, Quorum, RoleStatus, Status};

/// An election as one server without a leader sees it at one moment.
#[derive(Debug)]
pub(super) struct ElectionView<'a> {
    statuses: &'a Statuses,
    /// This server's own voter set.
    voters: &'a Quorum,
    /// What this server would need in order to lead: `voters`, and the earlier sets in its epoch record.
    own_quorum: Quorum,
    /// True if the voter set is replicated, or may be, so that this server may not have the newest one yet.
    replicated: bool,
    electorate: Electorate,
    defects: Defects,
}

/// The support that a candidate has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tally {
    /// Too few servers vote for it.
    NoQuorum,
    /// A quorum votes for it, but some reachable voter does not: a longer history may still turn up.
    Quorum,
    /// A quorum votes for it, and so does every reachable voter: waiting gains nothing.
    Unanimous,
}

impl<'a> ElectionView<'a> {
    pub(super) fn new(statuses: &'a Statuses, voters: &'a Quorum, replicated: bool, defects: Defects) -> Self {
        let (own_quorum, electorate) = (statuses.own.quorum(voters), Electorate::of(voters, statuses));
        let mut view = ElectionView { statuses, voters, own_quorum, replicated, electorate, defects };
        if view.would_bootstrap_a_second_ensemble() {
            view.electorate = Electorate::Nobody;
        }
        view
    }

    pub(super) fn electorate(&self) -> Electorate {
        self.electorate
    }

    /// Returns the server to follow without an election: the leader of the newest epoch, unless it leads another
    /// ensemble than the one that this server is a member of.
    pub(super) fn leader_to_join(&self, is_avoided: impl Fn(ServerId) -> bool) -> Option<ServerId> {
        let own = self.statuses.own.rights;
        let leaders = self.statuses.peers.iter().filter(|(_, peer)| peer.role == RoleStatus::Leading);
        let joinable = leaders.filter(|(id, leader)| !is_avoided(**id) && !own.conflicts_with(leader.rights));
        joinable.max_by_key(|(id, leader)| (leader.current, **id)).map(|(id, _)| *id)
    }

    /// **Decides this server's vote**: the candidate with the longest history, and among equals the highest ID. A
    /// server never votes for a shorter history than its own, which may have committed transactions that the candidate
    /// lacks.
    ///
    /// A server votes even if it is not in its own voter set: a candidate may know of newer voters, and need this vote.
    pub(super) fn vote(&self) -> Option<ServerId> {
        let own = &self.statuses.own;
        if !self.electorate.admits(own.rights) {
            return None;
        }
        let candidates = self.statuses.all().filter(|(id, status)| self.is_candidate(*id, status));
        let (id, best) = candidates.max_by_key(|(id, status)| (status.history(), *id))?;
        (best.history() >= own.history()).then_some(id)
    }

    /// Counts the votes for the candidate that this server votes for, by the voter sets of that candidate.
    pub(super) fn tally(&self, candidate: ServerId) -> Tally {
        let status = self.statuses.get(candidate).expect("a server votes only for one that it can reach");
        if !status.quorum(self.voters).is_reached_by(|id| self.votes_for(id, candidate)) {
            return Tally::NoQuorum;
        }
        let mut reachable_voters = self.voters.voters().filter(|id| self.voter(*id).is_some());
        if reachable_voters.all(|id| self.votes_for(id, candidate)) { Tally::Unanimous } else { Tally::Quorum }
    }

    /// Returns true for a server that can be voted for. One that has a leader cannot, so an election never deposes a
    /// leader that works.
    pub(super) fn is_candidate(&self, id: ServerId, status: &Status) -> bool {
        status.is_looking() && self.may_lead(id, status) && self.has_seed_data(status) && self.can_win(status)
    }

    /// Returns true for a voter with a weight and the right to vote. Where the voter set is replicated, the candidate's
    /// own set counts, which may be newer than this server's. Before a bootstrap it does not: a server that is to join
    /// later lists itself.
    pub(super) fn may_lead(&self, id: ServerId, status: &Status) -> bool {
        let trusts_candidate = self.replicated && self.electorate != Electorate::Bootstrap;
        let voters = status.configured().filter(|_| trusts_candidate).unwrap_or(self.voters.voter_set());
        voters.has_weight(id) && self.electorate.admits(status.rights)
    }

    /// Returns false for a server without the data of a reachable seed server. Only the seed may lead then, even if it
    /// does not reach a quorum yet, or a server that it has already synchronised, which has the longer history if the
    /// seed has crashed since.
    pub(super) fn has_seed_data(&self, status: &Status) -> bool {
        inject_bug!(self.defects, SeedServerIgnored => return true);
        match self.electorate {
            Electorate::Seeded(ensemble) => status.rights.ensemble() == ensemble,
            _ => true,
        }
    }

    /// Returns true if the candidate can reach a quorum. A vote for a badly connected server with a long history would
    /// block the election.
    pub(super) fn can_win(&self, status: &Status) -> bool {
        self.statuses.reaches_quorum(status, &status.quorum(self.voters), self.electorate)
    }

    /// Returns true if all voters are empty, but another server shows that their ensemble exists: they have new disks.
    fn would_bootstrap_a_second_ensemble(&self) -> bool {
        inject_bug!(self.defects, NewDiskBootstraps => return false);
        let is_standalone = !self.replicated && self.voters.voters().all(|voter| voter == self.statuses.id);
        self.electorate == Electorate::Bootstrap
            && !is_standalone
            && self.statuses.witness_of_an_ensemble(self.voters).is_some()
    }

    /// Returns the status of a reachable server whose vote counts here.
    fn voter(&self, id: ServerId) -> Option<&Status> {
        self.statuses.get(id).filter(|status| self.own_quorum.is_voter(id) && self.electorate.admits(status.rights))
    }

    /// Returns true if a server votes for `candidate`. This server does, though its own status may not show it yet.
    fn votes_for(&self, id: ServerId, candidate: ServerId) -> bool {
        let vote = RoleStatus::Looking { vote: Some(candidate) };
        id == self.statuses.id || self.voter(id).is_some_and(|status| status.role == vote)
    }
}
