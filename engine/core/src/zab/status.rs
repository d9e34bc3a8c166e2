//! The status that a server sends to its peers. They elect a leader by it, and notice from it when a leader has stepped
//! down.

use super::election::Statuses;
use super::{Quorum, Role, VotingRights, Zab};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::voters::{ServerSet, VoterSet, VoterSets};

/// State of a server, sent to every peer when a link comes up and whenever the state changes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Status {
    pub role: RoleStatus,
    /// Epoch whose history the server has.
    pub current: Epoch,
    /// Last transaction of that history. It is kept up to date only while the server looks for a leader.
    pub last: Zxid,
    pub rights: VotingRights,
    pub candidacy: Candidacy,
    /// True if the disk of its log is full.
    pub full: bool,
    pub voters: Voters,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RoleStatus {
    /// Has no leader; `vote` is the candidate that it votes for, if there is one.
    Looking { vote: Option<ServerId> },
    /// Follows a leader, or tries to.
    Following { leader: ServerId },
    /// Leads, or tries to, with the votes of a quorum.
    Leading,
}

/// Whether a server offers to lead and, if so, which voters it can reach.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Candidacy(ServerSet);

impl Candidacy {
    /// The server does not offer to lead. It reports no voters, so it has a quorum under no voter set.
    pub fn withdrawn() -> Candidacy {
        Candidacy(ServerSet::default())
    }

    /// The server offers to lead these voters, which include itself if it is one.
    pub fn reaching(voters: ServerSet) -> Candidacy {
        Candidacy(voters)
    }

    pub fn is_withdrawn(self) -> bool {
        self.0.is_empty()
    }

    pub fn reaches(self, voter: ServerId) -> bool {
        self.0.contains(voter)
    }

    pub fn reached_voters(self) -> ServerSet {
        self.0
    }
}

/// Voter sets of the sender. The first status over a link leaves them out.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every status has voter sets")]
pub enum Voters {
    /// The sets follow the peer's first status. Until then the server counts as unreachable.
    Pending,
    Known {
        /// The voters by which the server leads or looks for a leader.
        configured: VoterSet,
        /// The voter sets that were active in the epoch whose history the server has.
        active: VoterSets,
    },
}

impl Status {
    /// Quorum that the server needs in order to lead; `own` if it has not sent its voter sets yet.
    pub fn quorum(&self, own: &Quorum) -> Quorum {
        match self.voters {
            Voters::Known { configured, active } => Quorum::of(configured).and_of(active).and_groups_of(own),
            Voters::Pending => own.clone(),
        }
    }

    /// The server's own voters, once it has sent them.
    pub fn configured(&self) -> Option<VoterSet> {
        if let Voters::Known { configured, .. } = self.voters { Some(configured) } else { None }
    }

    /// Returns true if the server reports that it does not hear this voter.
    pub(super) fn misses(&self, voter: ServerId) -> bool {
        let is_listed = || self.configured().is_some_and(|voters| voters.contains(voter));
        !self.candidacy.reaches(voter) && !self.candidacy.is_withdrawn() && is_listed()
    }

    /// Returns true if the server reports that it hears too few voters to commit anything.
    pub(super) fn misses_its_quorum(&self) -> bool {
        let voters = self.configured().filter(|voters| voters.iter().any(|id| self.misses(id)));
        voters.is_some_and(|voters| !Quorum::of(voters).is_reached_by(|id| self.candidacy.reaches(id)))
    }

    pub(super) fn is_looking(&self) -> bool {
        matches!(self.role, RoleStatus::Looking { .. })
    }

    /// The value by which histories are compared: the greater one is called longer.
    pub(super) fn history(&self) -> (Epoch, Zxid) {
        (self.current, self.last)
    }

    /// Returns this server's own status as one peer gets it. `theirs` is that peer's status, and `sent` the one that it
    /// got last.
    pub(super) fn as_sent_to(&self, theirs: Option<&Status>, sent: Option<&Status>, is_successor: bool) -> Status {
        let mut status = *self;
        if let Some(sent) = sent.filter(|_| !self.is_looking()) {
            status.last = sent.last;
        }
        if theirs.is_none() {
            status.voters = Voters::Pending;
        }
        // The successor of a leadership transfer is the first to hear that this server no longer leads.
        if is_successor {
            (status.role, status.candidacy) = (RoleStatus::Looking { vote: None }, Candidacy::withdrawn());
        }
        status
    }
}

/// Everything of this server that decides which status each peer gets.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct LastSentStatus {
    status: Status,
    successor: Option<ServerId>,
}

impl LastSentStatus {
    pub(super) fn new(own: &Status, successor: Option<ServerId>) -> LastSentStatus {
        let last = if own.is_looking() { own.last } else { Zxid::ZERO };
        LastSentStatus { status: Status { last, ..*own }, successor }
    }
}

impl Zab {
    /// Returns the bytes by which the history in memory will still grow.
    pub fn history_room(&self) -> u64 {
        self.shared.storage.history().room()
    }

    pub(super) fn status(&self) -> Status {
        let shared = &self.shared;
        let mut status = Status {
            role: match &self.role {
                Role::Looking(looking) => RoleStatus::Looking { vote: looking.vote() },
                Role::Following(following) => RoleStatus::Following { leader: following.leader() },
                Role::Leading(_) => RoleStatus::Leading,
            },
            current: shared.storage.epochs().current,
            // The peers would get a status for each transaction of a takeover's copy, and need none.
            last: if self.takeover.is_some() { Zxid::ZERO } else { shared.storage.last() },
            rights: if shared.awaits_import() {
                VotingRights::LostData { ensemble: 0 }
            } else {
                shared.voting_rights()
            },
            candidacy: self.candidacy(),
            full: shared.storage.is_full(),
            voters: Voters::Known { configured: shared.voters.current(), active: shared.active_voter_sets() },
        };
        // A server with a full disk is a candidate only as the last resort: reads need a leader, too.
        if status.full && Statuses::new(shared, status).can_elect_a_server_with_free_space(shared.voters.quorum()) {
            status.candidacy = Candidacy::withdrawn();
        }
        status
    }

    /// Returns true if the peers' statuses show a leader whose epoch a quorum has joined without this server. So no
    /// election is in progress, nor the synchronisation that ends one.
    pub fn others_serve(&self) -> bool {
        let shared = &self.shared;
        // A follower can be the witness, because this server may have no link to the leader.
        let shows_established_leader = |witness: ServerId| {
            let Some(status) = shared.reachable(witness).filter(|status| !status.misses_its_quorum()) else {
                return false;
            };
            let leader = match status.role {
                RoleStatus::Leading => witness,
                RoleStatus::Following { leader } if leader != shared.id() && !status.misses(leader) => leader,
                _ => return false,
            };
            let has_joined = |id: ServerId| {
                let role = if id == leader { RoleStatus::Leading } else { RoleStatus::Following { leader } };
                shared.reachable(id).map_or(id == leader, |peer| peer.role == role && peer.current == status.current)
            };
            // Until they are synchronised, a new leader and its followers all report the previous epoch.
            self.following().is_none_or(|following| following.epoch() == Some(status.current))
                && status.quorum(shared.voters.quorum()).is_reached_by(has_joined)
        };
        self.interrupted_since().is_none() && shared.peers.ids().any(shows_established_leader)
    }

    /// Sends the status to every peer that has an older one.
    pub(super) fn send_status(&mut self) {
        let successor = self.leading().and_then(|leading| leading.notified_successor());
        let own = self.status();
        self.shared.publish_status(&own, successor);
    }
}
