//! Election: chooses the leader that a server without one would follow, and decides when the choice is final.
//!
//! As in ZooKeeper's fast leader election the longest history wins: (epoch, zxid, id). Unlike there, votes are not gathered in
//! rounds that end with a fixed wait: links keep order and lose nothing, so the newest status of each linked server is known, a
//! vote is a function of those statuses, and the election ends as soon as all reachable voters agree. Votes are no promises, so
//! they serve as the pre-vote: no server's epoch rises before a quorum looks for a leader and agrees on one. Servers with a
//! leader take no part, so no election deposes a leader that works.
//!
//! Election makes a good choice; the steps after it (`Leading`) guarantee that no acknowledged transaction is lost.

use super::{Defect, Defects, Epochs, Quorum, RoleStatus, Status};
use crate::ids::{Epoch, ServerId, Zxid};
use std::collections::BTreeMap;

/// Result of an election round over the newest statuses.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Outcome {
    pub vote: Option<ServerId>,
    /// Server with the votes of a quorum.
    pub elected: Option<Elected>,
    /// Server that leads already and can be joined.
    pub leader: Option<ServerId>,
}

/// A server with the votes of a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Elected {
    pub id: ServerId,
    /// True if every reachable voter looks for a leader and agrees: waiting gains nothing.
    pub unanimous: bool,
}

/// Evaluates the newest statuses. `own` is the status of this server, which is looking; the vote in it is not read. `avoided`
/// returns true for leaders that did not answer a moment ago. `replicated`: the history has the voters, or may have them, so every
/// server knows whether it may lead, and this one may not have their newest list yet.
pub fn look_for_leader(
    quorum: &Quorum,
    replicated: bool,
    id: ServerId,
    own: &Status,
    peers: &BTreeMap<ServerId, Status>,
    avoided: impl Fn(ServerId) -> bool,
    defects: Defects,
) -> Outcome {
    let founder_passed_over = defects.has(Defect::FounderPassedOver);
    let may_be_joined = |(peer, status): &(&ServerId, &Status)| {
        status.role == RoleStatus::Leading && !avoided(**peer) && !own.rights.is_stranger_to(status.rights)
    };
    let leader = peers.iter().filter(may_be_joined);
    let leader = leader.map(|(peer, status)| (status.current, *peer)).max().map(|(_, peer)| peer);
    let mut electorate = Electorate::of(quorum, id, own.rights, peers);
    let is_standalone = !replicated && quorum.voters().all(|voter| voter == id);
    if electorate == Electorate::Founding
        && !is_standalone
        && !defects.has(Defect::NewDiskBootstraps)
        && sign_of_an_ensemble(quorum, id, own, peers).is_some()
    {
        electorate = Electorate::Unknown;
    }
    let own_quorum = own.quorum(quorum);
    let seen = |server: ServerId| if server == id { Some(own) } else { peers.get(&server) };
    let votes = |server: ServerId| {
        seen(server).filter(|status| own_quorum.is_voter(server) && electorate.admits(status.rights))
    };
    // A candidate may know of newer voters than this server, and need its vote.
    if !electorate.admits(own.rights) {
        return Outcome { vote: None, elected: None, leader };
    }
    // The candidate with the longest history, not shorter than ours, that looks for a leader and could have a quorum. While an
    // ensemble is founded with one server's data, only servers with this data may lead: the founder, even if it does not reach
    // enough servers yet, and those that it has already synchronised. Their history is longer than the founder's if it died
    // meanwhile.
    let fit = |(server, status): &(ServerId, &Status)| {
        let looking = *server == id || matches!(status.role, RoleStatus::Looking { .. });
        let has_data = match electorate {
            Electorate::FoundedBy(ensemble) => status.rights.ensemble == ensemble || founder_passed_over,
            _ => true,
        };
        // An unreachable voter may have the right to vote.
        let supports =
            |voter| status.reaches.contains(voter) && seen(voter).is_none_or(|status| electorate.admits(status.rights));
        looking && has_data && status.quorum(quorum).is_reached_by(supports)
    };
    // Before an ensemble is founded, a server that is to join it lists itself.
    let is_known_to_candidate = replicated && electorate != Electorate::Founding;
    let may_lead = |(server, status): &(ServerId, &Status)| match status.configured().filter(|_| is_known_to_candidate)
    {
        Some(list) => list.has_weight(*server) && electorate.admits(status.rights),
        None => quorum.list().has_weight(*server) && votes(*server).is_some(),
    };
    let in_sight = peers.iter().map(|(server, status)| (*server, status)).chain([(id, own)]);
    let candidates = in_sight.filter(may_lead).filter(fit);
    let histories = candidates.map(|(server, status)| (status.current, status.last, server));
    let longest = histories.filter(|(current, last, _)| (*current, *last) >= (own.current, own.last)).max();
    let vote = longest.map(|(_, _, server)| server);
    let elected = vote.and_then(|candidate| {
        let votes_for_it = |server: ServerId| {
            server == id
                || votes(server).is_some_and(|status| status.role == RoleStatus::Looking { vote: Some(candidate) })
        };
        let unanimous = quorum.voters().all(|server| votes(server).is_none() || votes_for_it(server));
        let needed = if candidate == id { own_quorum.clone() } else { peers[&candidate].quorum(quorum) };
        needed.is_reached_by(votes_for_it).then_some(Elected { id: candidate, unanimous })
    });
    Outcome { vote, elected, leader }
}

/// Returns a server which shows that the voters belong to an ensemble, although none of them is a member: a voter that has received
/// a part of a history, or a member, perhaps an observer, that has this server among its voters.
pub(super) fn sign_of_an_ensemble(
    quorum: &Quorum,
    id: ServerId,
    own: &Status,
    peers: &BTreeMap<ServerId, Status>,
) -> Option<ServerId> {
    let shows_it = |(server, status): &(ServerId, &Status)| {
        let has_part = quorum.is_voter(*server) && status.current == Epoch(0) && status.last > Zxid::ZERO;
        let lists_us = status.configured().is_some_and(|voters| voters.contains(id));
        has_part || status.rights.member && lists_us
    };
    peers.iter().map(|(server, status)| (*server, status)).chain([(id, own)]).find(shows_it).map(|(server, _)| server)
}

// Voting rights. A server whose disk is empty or was replaced has forgotten its acknowledgements and promises: its vote could
// elect a leader that lacks acknowledged transactions. So only members vote, and a server becomes a member when an established
// leader has synchronised it.
//
// A server that has given up damaged data is worse than an empty one: the empty server shows that there may be nothing to lose,
// this one shows that there was. While it is reachable no ensemble is founded.
//
// A formerly standalone server is a member of an ensemble of its own, in which it committed everything by itself. Only its operator
// can decide that its history becomes that of all; then servers without data may vote for it.

/// Membership of a server, as its disk records it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct VotingRights {
    /// Identity of the ensemble that the server's history belongs to; 0 for none.
    pub ensemble: u64,
    /// True if an established leader of that ensemble has taken the server up.
    pub member: bool,
    /// True if the server has given up a part of its history, and no leader has brought it again.
    pub lapsed: bool,
    /// True if the server has lost only the end of its history.
    pub lost_tail: bool,
    /// True if the server has been standalone until now, and its operator wants its data to be that of the ensemble.
    pub founder: bool,
}

impl VotingRights {
    /// Returns true for members of different ensembles: neither can take over the other's history.
    pub fn is_stranger_to(self, other: VotingRights) -> bool {
        self.member && other.member && self.ensemble != other.ensemble
    }
}

impl From<&Epochs> for VotingRights {
    fn from(epochs: &Epochs) -> VotingRights {
        let Epochs { ensemble, member, lapsed, lost_tail, .. } = *epochs;
        VotingRights { ensemble, member, lapsed, lost_tail, founder: false }
    }
}

/// Servers that may vote, as one server sees it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Electorate {
    /// Every voter is reachable and has the same voter set, and none is a member. Nothing can have been committed, so all may
    /// vote to found an ensemble.
    Founding,
    /// The members of this ensemble, and the servers that its leader was about to take up: they have everything that they
    /// acknowledged to it.
    Of(u64),
    /// A formerly standalone server founds this ensemble with its data; servers without data vote, too.
    FoundedBy(u64),
    /// Every voter of this ensemble is reachable and has the same voter set. Too few of them have lost nothing, and the others
    /// have lost only the end of their history. If all take part, the longest history among them is that of the ensemble.
    Reunited(u64),
    /// No server may vote. Either no member is reachable, and voters are missing, have lapsed, or differ in their voter sets;
    /// or the ensemble to be founded contradicts existing data.
    Unknown,
}

impl Electorate {
    /// Returns the electorate as seen by `own`, which has links to `peers`.
    pub fn of(quorum: &Quorum, own: ServerId, rights: VotingRights, peers: &BTreeMap<ServerId, Status>) -> Electorate {
        let seen = |id: ServerId| if id == own { Some(rights) } else { peers.get(&id).map(|peer| peer.rights) };
        if let Some(founded) = founded(own, rights, quorum.voters().filter_map(|id| Some((id, seen(id)?)))) {
            return founded;
        }
        // A formerly standalone voter may be reachable, too: a server that was about to be taken up belongs to its former leader's.
        let members = || quorum.voters().filter_map(seen).filter(|rights| rights.member);
        let member = members().find(|member| member.ensemble == rights.ensemble).or_else(|| members().next());
        let differs = |peer: &Status| peer.configured().is_some_and(|configured| configured != quorum.list());
        let agree = !peers.iter().any(|(id, peer)| quorum.is_voter(*id) && differs(peer));
        if let Some(ensemble) = reunited(quorum, seen).filter(|_| agree) {
            return Electorate::Reunited(ensemble);
        }
        // A server's own ensemble comes first: members of another one are outsiders.
        match member {
            _ if rights.member => Electorate::Of(rights.ensemble),
            Some(member) => Electorate::Of(member.ensemble),
            None if quorum.voters().all(|id| seen(id).is_some_and(|rights| !rights.lapsed)) && agree => {
                Electorate::Founding
            }
            None => Electorate::Unknown,
        }
    }

    /// Returns true if a server with these rights may vote.
    pub fn admits(self, rights: VotingRights) -> bool {
        match self {
            Electorate::Founding => !rights.lapsed,
            Electorate::Of(ensemble) => ensemble != 0 && rights.ensemble == ensemble && !rights.lapsed,
            Electorate::FoundedBy(ensemble) => [0, ensemble].contains(&rights.ensemble) && !rights.lapsed,
            Electorate::Reunited(ensemble) => {
                [0, ensemble].contains(&rights.ensemble) && (!rights.lapsed || rights.lost_tail)
            }
            Electorate::Unknown => false,
        }
    }
}

/// Returns the ensemble whose voters are all reachable, if only [all of them together](Electorate::Reunited) can go on.
fn reunited(quorum: &Quorum, seen: impl Fn(ServerId) -> Option<VotingRights>) -> Option<u64> {
    let short = quorum.voters().filter_map(&seen).find(|rights| rights.lost_tail && rights.ensemble != 0)?;
    let electorate = Electorate::Reunited(short.ensemble);
    let all = quorum.voters().all(|id| seen(id).is_some_and(|rights| electorate.admits(rights)));
    let can_do_without = |id| seen(id).is_some_and(|rights| Electorate::Of(short.ensemble).admits(rights));
    // Servers that were about to be taken up vote beside a member only.
    let has_member = quorum.voters().filter_map(&seen).any(|rights| rights.member);
    (all && !(has_member && quorum.is_reached_by(can_do_without))).then_some(short.ensemble)
}

/// Returns the electorate that follows from a reachable founder; `None` if there is no founder, or it does not concern a server
/// with these rights.
fn founded(
    own: ServerId,
    rights: VotingRights,
    voters: impl Iterator<Item = (ServerId, VotingRights)>,
) -> Option<Electorate> {
    let voters: Vec<(ServerId, VotingRights)> = voters.collect();
    let mut founders = voters.iter().filter(|(_, rights)| rights.founder);
    let (id, founder) = founders.next()?;
    let concerned = [0, founder.ensemble].contains(&rights.ensemble) || rights.founder && *id != own;
    if !concerned {
        return None;
    }
    let stranger = |(_, other): &(ServerId, VotingRights)| ![0, founder.ensemble].contains(&other.ensemble);
    let contradicted = founders.next().is_some() || voters.iter().any(stranger);
    Some(if contradicted { Electorate::Unknown } else { Electorate::FoundedBy(founder.ensemble) })
}

#[cfg(test)]
mod tests {
    use super::super::Voters;
    use super::*;
    use crate::voters::{ServerSet, VoterList, VoterLists};

    const BLANK: VotingRights =
        VotingRights { ensemble: 0, member: false, lapsed: false, lost_tail: false, founder: false };
    const MEMBER: VotingRights = VotingRights { ensemble: 7, member: true, ..BLANK };
    const TAKEN_UP: VotingRights = VotingRights { ensemble: 7, ..BLANK };
    const LAPSED: VotingRights = VotingRights { lapsed: true, ..TAKEN_UP };

    fn status(epoch: u32, last: u32, reaches: &[u8]) -> Status {
        Status {
            role: RoleStatus::Looking { vote: None },
            takes_local_sessions: false,
            knows_keeper: false,
            current: Epoch(epoch),
            last: Zxid::new(Epoch(epoch), last),
            rights: MEMBER,
            reaches: reaches.iter().map(|id| ServerId(*id)).collect(),
            full: false,
            applies_membership: false,
            counts_groups: false,
            voters: Voters::Unsupported,
        }
    }

    fn votes_for(mut status: Status, vote: u8) -> Status {
        status.role = RoleStatus::Looking { vote: Some(ServerId(vote)) };
        status
    }

    fn looked(voters: u8, id: u8, own: &Status, peers: Vec<(u8, Status)>) -> Outcome {
        let quorum = Quorum::majority((1..=voters).map(ServerId));
        let peers = peers.into_iter().map(|(id, status)| (ServerId(id), status)).collect();
        look_for_leader(&quorum, false, ServerId(id), own, &peers, |_| false, Defects::default())
    }

    #[test]
    fn the_longest_history_wins_then_the_highest_id() {
        for (own, other, vote) in [((1, 5), (1, 5), 2), ((1, 6), (1, 5), 1), ((1, 6), (2, 1), 2)] {
            let own = status(own.0, own.1, &[1, 2]);
            let outcome = looked(3, 1, &own, vec![(2, status(other.0, other.1, &[1, 2]))]);
            assert_eq!((outcome.vote, outcome.elected), (Some(ServerId(vote)), None), "nobody else has voted yet");
        }
    }

    #[test]
    fn it_is_decided_when_all_in_sight_agree_or_a_quorum_does() {
        let own = status(1, 5, &[1, 2, 3]);
        let second = status(1, 5, &[1, 2, 3]);
        let third = status(1, 4, &[1, 2, 3]);
        let elected = |unanimous| Some(Elected { id: ServerId(2), unanimous });
        let two = vec![(2, votes_for(second, 2))];
        assert_eq!(looked(3, 1, &status(1, 5, &[1, 2]), two).elected, elected(true), "the third is unreachable");
        let late = vec![(2, votes_for(second, 2)), (3, third)];
        assert_eq!(looked(3, 1, &own, late).elected, elected(false), "the third has not voted");
        let all = vec![(2, votes_for(second, 2)), (3, votes_for(third, 2))];
        assert_eq!(looked(3, 1, &own, all).elected, elected(true));
    }

    #[test]
    fn nobody_votes_for_a_candidate_that_cannot_have_a_quorum() {
        // A line of five: 1-2-3-4-5. The ends have the longest history but reach nobody.
        let own = status(1, 5, &[3, 4, 5]);
        let peers = vec![(3, status(1, 5, &[2, 3, 4])), (5, status(1, 5, &[4, 5]))];
        assert_eq!(looked(5, 4, &own, peers).vote, Some(ServerId(4)));
    }

    #[test]
    fn nor_for_one_whose_quorum_has_forgotten() {
        // The fifth has the highest id, but of those that it reaches two have lost their disks.
        let own = status(1, 5, &[1, 2, 3, 4, 5]);
        let blank = Status { rights: BLANK, ..status(0, 0, &[1, 2, 3, 4, 5]) };
        let (third, fifth) = (status(1, 5, &[1, 2, 3]), status(1, 5, &[1, 2, 4, 5]));
        assert_eq!(looked(5, 1, &own, vec![(2, blank), (3, third), (4, blank), (5, fifth)]).vote, Some(ServerId(1)));
        assert_eq!(looked(5, 5, &fifth, vec![(1, own), (2, blank), (4, blank)]).vote, Some(ServerId(1)));
    }

    #[test]
    fn a_server_votes_even_if_it_has_not_heard_that_it_is_a_voter() {
        let candidate = status(1, 9, &[1, 2, 4]);
        let outcome = looked(3, 4, &status(1, 5, &[1, 2]), vec![(1, status(1, 5, &[1, 2, 4])), (2, candidate)]);
        assert_eq!(outcome.vote, Some(ServerId(2)));
        let longest = looked(3, 4, &status(1, 9, &[1, 2]), vec![(1, status(1, 5, &[1, 2, 4]))]);
        assert_eq!((longest.vote, longest.elected), (None, None), "it cannot lead");
    }

    /// Returns the vote of the first server among voters of the history.
    fn vote_of_first(voters: &[u8], peers: &[(u8, VotingRights, &[u8])]) -> Option<ServerId> {
        let list = |ids: &[u8]| VoterList::from(ids.iter().copied().map(ServerId).collect::<ServerSet>());
        let told = |rights: VotingRights, last: u8, configured: &[u8]| {
            let voters = Voters::Known { configured: list(configured), active: VoterLists::only(list(voters)) };
            Status { rights, voters, ..status(1, last.into(), &[1, 2, 3, 4]) }
        };
        let quorum = Quorum::of(list(voters));
        let own = told(peers[0].1, 1, voters);
        let peers =
            peers.iter().map(|(id, rights, configured)| (ServerId(*id), told(*rights, *id, configured))).collect();
        look_for_leader(&quorum, true, ServerId(1), &own, &peers, |_| false, Defects::default()).vote
    }

    #[test]
    fn a_new_voter_can_lead_those_who_have_not_heard_of_it() {
        let others = |joined| [(2, MEMBER, &[1, 2, 4][..]), (4, joined, &[1, 2, 4])];
        assert_eq!(vote_of_first(&[1, 2, 3], &others(MEMBER)), Some(ServerId(4)));
        assert_eq!(vote_of_first(&[1, 2, 3], &others(BLANK)), Some(ServerId(2)));
        let founders = [(2, BLANK, &[1, 2][..]), (4, BLANK, &[1, 2, 4])];
        assert_eq!(vote_of_first(&[1, 2], &founders), Some(ServerId(2)), "it is to join what the others found");
    }

    #[test]
    fn servers_with_a_leader_are_not_asked() {
        let own = status(1, 5, &[1, 2, 3]);
        let following = Status { role: RoleStatus::Following { leader: ServerId(3) }, ..status(1, 9, &[1, 2, 3]) };
        let leading = Status { role: RoleStatus::Leading, ..status(1, 9, &[1, 2, 3]) };
        let outcome = looked(3, 1, &own, vec![(2, following), (3, leading)]);
        assert_eq!((outcome.elected, outcome.leader), (None, Some(ServerId(3))));
        let out_of_sight = looked(3, 1, &own, vec![(2, following)]);
        assert_eq!((out_of_sight.elected, out_of_sight.leader), (None, None), "the leader that works stays");
    }

    #[test]
    fn a_voter_that_has_forgotten_neither_votes_nor_is_elected() {
        let blank = Status { rights: BLANK, ..status(0, 0, &[1, 2]) };
        let member = status(3, 7, &[1, 2]);
        assert_eq!(looked(3, 1, &blank, vec![(2, votes_for(member, 2))]).vote, None);
        let outcome = looked(3, 2, &member, vec![(1, votes_for(blank, 2))]);
        assert_eq!(outcome.elected, None, "one member of three is no quorum");
    }

    fn electorate(own: VotingRights, others: &[(u8, VotingRights)]) -> Electorate {
        let peers = others.iter().map(|(id, rights)| (ServerId(*id), Status { rights: *rights, ..status(0, 0, &[]) }));
        let peers = peers.collect();
        Electorate::of(&Quorum::majority([1, 2, 3].map(ServerId)), ServerId(1), own, &peers)
    }

    #[test]
    fn an_ensemble_is_founded_only_by_all() {
        assert_eq!(electorate(BLANK, &[(2, BLANK), (3, BLANK)]), Electorate::Founding);
        assert_eq!(electorate(BLANK, &[(2, TAKEN_UP), (3, BLANK)]), Electorate::Founding, "an attempt that failed");
        assert_eq!(electorate(BLANK, &[(2, BLANK)]), Electorate::Unknown);
        assert_eq!(electorate(TAKEN_UP, &[(2, TAKEN_UP)]), Electorate::Unknown);
    }

    #[test]
    fn a_blank_voter_does_not_vote_beside_a_member() {
        for view in [electorate(MEMBER, &[]), electorate(BLANK, &[(3, MEMBER)]), electorate(MEMBER, &[(2, BLANK)])] {
            assert_eq!(view, Electorate::Of(7));
            assert!(view.admits(MEMBER) && view.admits(TAKEN_UP) && !view.admits(BLANK) && !view.admits(LAPSED));
        }
    }

    #[test]
    fn a_server_that_was_about_to_be_taken_up_votes_beside_a_stranger() {
        let stranger = VotingRights { ensemble: 8, ..MEMBER };
        for others in [[(2, stranger), (3, MEMBER)], [(2, MEMBER), (3, stranger)]] {
            assert_eq!(electorate(TAKEN_UP, &others), Electorate::Of(7));
        }
    }

    #[test]
    fn those_who_have_nothing_vote_for_the_data_of_one_that_stood_alone() {
        const FOUNDER: VotingRights = VotingRights { founder: true, ..MEMBER };
        const OTHER: VotingRights = VotingRights { ensemble: 8, ..MEMBER };
        for view in [
            electorate(FOUNDER, &[(2, BLANK)]),
            electorate(BLANK, &[(3, FOUNDER)]),
            electorate(TAKEN_UP, &[(2, FOUNDER), (3, BLANK)]),
        ] {
            assert_eq!(view, Electorate::FoundedBy(7));
            assert!(view.admits(FOUNDER) && view.admits(BLANK) && view.admits(TAKEN_UP));
            assert!(!view.admits(OTHER) && !view.admits(LAPSED));
        }
        assert_eq!(electorate(MEMBER, &[(2, BLANK)]), Electorate::Of(7), "nobody has said so");
        for (own, others) in [(FOUNDER, [(2, BLANK), (3, OTHER)]), (BLANK, [(2, FOUNDER), (3, OTHER)])] {
            assert_eq!(electorate(own, &others), Electorate::Unknown, "there is other data");
        }
        assert_eq!(electorate(OTHER, &[(2, FOUNDER), (3, OTHER)]), Electorate::Of(8), "an ensemble is not disturbed");
        let second = VotingRights { ensemble: 9, ..FOUNDER };
        for (own, other) in [(FOUNDER, second), (second, FOUNDER)] {
            assert_eq!(electorate(own, &[(2, other), (3, BLANK)]), Electorate::Unknown, "only one can be the founder");
        }
    }

    #[test]
    fn servers_that_lack_the_end_of_their_history_vote_when_all_are_there() {
        const SHORT: VotingRights = VotingRights { lost_tail: true, ..LAPSED };
        for (own, others) in [
            (SHORT, [(2, SHORT), (3, SHORT)]),
            (MEMBER, [(2, SHORT), (3, SHORT)]),
            (SHORT, [(2, MEMBER), (3, BLANK)]),
            (SHORT, [(2, TAKEN_UP), (3, TAKEN_UP)]),
        ] {
            let view = electorate(own, &others);
            assert_eq!(view, Electorate::Reunited(7));
            assert!(view.admits(SHORT) && view.admits(MEMBER) && view.admits(BLANK) && !view.admits(LAPSED));
        }
        assert_eq!(electorate(SHORT, &[(2, MEMBER), (3, MEMBER)]), Electorate::Of(7), "the two can do without it");
        assert_eq!(electorate(SHORT, &[(2, SHORT)]), Electorate::Unknown, "the third may have more");
        assert_eq!(electorate(SHORT, &[(2, SHORT), (3, LAPSED)]), Electorate::Unknown, "the third has given up more");
        assert!(!electorate(MEMBER, &[(2, SHORT)]).admits(SHORT));
        let unknown = VotingRights { ensemble: 0, ..SHORT };
        assert_eq!(
            electorate(unknown, &[(2, unknown), (3, BLANK)]),
            Electorate::Unknown,
            "an ensemble has an identity"
        );
    }

    #[test]
    fn a_server_that_has_lapsed_neither_votes_nor_founds() {
        assert_eq!(electorate(LAPSED, &[(2, LAPSED), (3, LAPSED)]), Electorate::Unknown);
        assert_eq!(electorate(BLANK, &[(2, LAPSED), (3, BLANK)]), Electorate::Unknown);
        assert_eq!(electorate(LAPSED, &[(2, MEMBER)]), Electorate::Of(7));
        assert!(!Electorate::Founding.admits(LAPSED) && !Electorate::Of(7).admits(LAPSED));
    }
}
