//! The input of an election: the newest statuses of this server and of all servers that it can reach.

use super::{Electorate, VotingRights};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::zab::{Quorum, Shared, Status};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(in crate::zab) struct Statuses {
    /// This server.
    pub(in crate::zab) id: ServerId,
    pub(in crate::zab) own: Status,
    pub(in crate::zab) peers: BTreeMap<ServerId, Status>,
}

impl Statuses {
    pub(in crate::zab) fn new(shared: &Shared, own: Status) -> Statuses {
        Statuses { id: shared.id(), own, peers: shared.reachable_peers() }
    }

    /// Returns the status of this server or of a reachable one.
    pub(in crate::zab) fn get(&self, server: ServerId) -> Option<&Status> {
        if server == self.id { Some(&self.own) } else { self.peers.get(&server) }
    }

    pub(in crate::zab) fn rights(&self, server: ServerId) -> Option<VotingRights> {
        self.get(server).map(|status| status.rights)
    }

    /// Returns the peers, and then this server.
    pub(in crate::zab) fn all(&self) -> impl Iterator<Item = (ServerId, &Status)> {
        self.peers.iter().map(|(id, status)| (*id, status)).chain([(self.id, &self.own)])
    }

    /// Returns true if `candidate` can reach a quorum of servers that may vote. A voter that only the candidate can
    /// reach is assumed to have the right to vote.
    pub(super) fn reaches_quorum(&self, candidate: &Status, quorum: &Quorum, electorate: Electorate) -> bool {
        quorum.is_reached_by(|voter| {
            candidate.candidacy.reaches(voter) && self.rights(voter).is_none_or(|rights| electorate.admits(rights))
        })
    }

    /// Returns a server which shows that the voters belong to an ensemble, although none of them is a member: a voter
    /// that has received a part of a history, or a member, perhaps an observer, that has this server among its voters.
    pub(in crate::zab) fn witness_of_an_ensemble(&self, quorum: &Quorum) -> Option<ServerId> {
        self.all().find_map(|(server, status)| {
            let has_partial_history = quorum.is_voter(server) && status.current == Epoch(0) && status.last > Zxid::ZERO;
            let lists_this_server = status.configured().is_some_and(|voters| voters.contains(self.id));
            (has_partial_history || (status.rights.is_member() && lists_this_server)).then_some(server)
        })
    }

    /// Returns true if a voter whose disk is not full could be elected, or has a leader.
    pub(in crate::zab) fn can_elect_a_server_with_free_space(&self, quorum: &Quorum) -> bool {
        let electorate = Electorate::of(quorum, self);
        let voters: Vec<&Status> =
            quorum.voters().filter_map(|id| self.get(id)).filter(|voter| electorate.admits(voter.rights)).collect();
        // A server that leads or follows does not report the end of its history, which may be the longest.
        if voters.iter().any(|voter| !voter.full && !voter.is_looking()) {
            return true;
        }
        // A voter with a longer history than the leader's would end its epoch at once.
        let longest = voters.iter().map(|voter| voter.history()).max();
        voters.iter().any(|voter| {
            !voter.full && Some(voter.history()) == longest && self.reaches_quorum(voter, quorum, electorate)
        })
    }
}
