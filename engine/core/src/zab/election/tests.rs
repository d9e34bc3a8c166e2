//! Each rule of an election, on statuses written by hand.

use super::*;
use crate::ids::{Epoch, Zxid};
use crate::voters::{ServerSet, VoterSet, VoterSets};
use crate::zab::{Candidacy, Defects, Quorum, RoleStatus, Status, Voters};

const EMPTY: VotingRights = VotingRights::EMPTY;
const JOINING: VotingRights = VotingRights::Joining { ensemble: 7 };
const MEMBER: VotingRights = VotingRights::Member { ensemble: 7 };
const SEED: VotingRights = VotingRights::Seed { ensemble: 7 };
const LOST_TAIL: VotingRights = VotingRights::LostTail { ensemble: 7 };
const LOST_DATA: VotingRights = VotingRights::LostData { ensemble: 7 };

/// Returns the status of a member that has not voted yet.
fn status(epoch: u32, last: u32, reaches: &[u8]) -> Status {
    Status {
        role: RoleStatus::Looking { vote: None },
        current: Epoch(epoch),
        last: Zxid::new(Epoch(epoch), last),
        rights: MEMBER,
        candidacy: Candidacy::reaching(reaches.iter().copied().map(ServerId).collect()),
        full: false,
        voters: Voters::Known { configured: majority(3).voter_set(), active: VoterSets::default() },
    }
}

fn votes_for(status: Status, vote: u8) -> Status {
    Status { role: RoleStatus::Looking { vote: Some(ServerId(vote)) }, ..status }
}

fn majority(voters: u8) -> Quorum {
    Quorum::majority((1..=voters).map(ServerId))
}

fn statuses(id: u8, own: Status, peers: Vec<(u8, Status)>) -> Statuses {
    Statuses { id: ServerId(id), own, peers: peers.into_iter().map(|(id, status)| (ServerId(id), status)).collect() }
}

/// Applies a rule to the view of server 1 of 3.
fn with_view<T>(own: Status, peers: Vec<(u8, Status)>, rule: impl FnOnce(&ElectionView<'_>) -> T) -> T {
    rule(&ElectionView::new(&statuses(1, own, peers), &majority(3), false, Defects::default()))
}

struct Outcome {
    vote: Option<ServerId>,
    elected: Option<(ServerId, Tally)>,
    leader: Option<ServerId>,
}

fn evaluate(voters: u8, id: u8, own: &Status, peers: Vec<(u8, Status)>) -> Outcome {
    let (statuses, quorum) = (statuses(id, *own, peers), majority(voters));
    let view = ElectionView::new(&statuses, &quorum, false, Defects::default());
    let elected = view.vote().map(|vote| (vote, view.tally(vote))).filter(|(_, tally)| *tally != Tally::NoQuorum);
    Outcome { vote: view.vote(), elected, leader: view.leader_to_join(|_| false) }
}

#[test]
fn the_newest_leader_of_the_own_ensemble_is_joined() {
    let leads = |epoch, rights| Status { role: RoleStatus::Leading, rights, ..status(epoch, 0, &[1, 2, 3]) };
    let own = status(1, 5, &[1, 2, 3]);
    let two_leaders = vec![(2, leads(3, MEMBER)), (3, leads(2, MEMBER))];
    assert_eq!(with_view(own, two_leaders.clone(), |view| view.leader_to_join(|_| false)), Some(ServerId(2)));
    assert_eq!(with_view(own, two_leaders, |view| view.leader_to_join(|id| id == ServerId(2))), Some(ServerId(3)));
    let foreign = vec![(2, leads(3, VotingRights::Member { ensemble: 8 }))];
    assert_eq!(with_view(own, foreign.clone(), |view| view.leader_to_join(|_| false)), None);
    let empty = Status { rights: EMPTY, ..own };
    assert_eq!(with_view(empty, foreign, |view| view.leader_to_join(|_| false)), Some(ServerId(2)));
}

#[test]
fn server_does_not_vote_for_a_shorter_history_than_its_own() {
    let withdrawn = |last| Status { candidacy: Candidacy::withdrawn(), ..status(1, last, &[]) };
    let peers = vec![(2, status(1, 5, &[1, 2, 3]))];
    assert_eq!(with_view(withdrawn(5), peers.clone(), |view| view.vote()), Some(ServerId(2)));
    assert_eq!(with_view(withdrawn(6), peers, |view| view.vote()), None);
}

#[test]
fn only_a_voter_with_the_right_to_vote_may_lead() {
    let member = status(1, 5, &[1, 2, 3]);
    with_view(member, vec![], |view| {
        assert!(view.may_lead(ServerId(2), &member));
        assert!(!view.may_lead(ServerId(4), &member), "an observer");
        assert!(!view.may_lead(ServerId(2), &Status { rights: LOST_TAIL, ..member }));
    });
}

#[test]
fn while_a_seed_is_reachable_only_its_data_can_lead() {
    let empty = Status { rights: EMPTY, ..status(0, 0, &[1, 2]) };
    let seed = Status { rights: SEED, ..status(1, 5, &[3]) };
    with_view(empty, vec![(2, empty), (3, seed)], |view| {
        assert!(view.has_seed_data(&seed) && view.has_seed_data(&Status { rights: JOINING, ..seed }));
        assert!(!view.has_seed_data(&empty));
        assert!(view.can_win(&empty) && !view.can_win(&seed), "the seed reaches nobody yet");
        assert_eq!(view.vote(), None);
    });
}

#[test]
fn empty_voters_do_not_bootstrap_if_a_member_lists_them() {
    let empty = Status { rights: EMPTY, ..status(0, 0, &[1, 2, 3]) };
    let mut peers = vec![(2, empty), (3, empty)];
    assert_eq!(with_view(empty, peers.clone(), |view| view.vote()), Some(ServerId(3)));
    let voters = Voters::Known { configured: majority(3).voter_set(), active: VoterSets::default() };
    peers.push((4, Status { voters, ..status(1, 5, &[1, 2, 3]) }));
    assert_eq!(with_view(empty, peers, |view| (view.electorate(), view.vote())), (Electorate::Nobody, None));
}

#[test]
fn a_full_disk_is_not_needed_if_a_server_with_free_space_has_the_longest_history() {
    let full = Status { full: true, ..status(1, 5, &[1, 2]) };
    let is_needed = |other| !statuses(1, full, vec![(2, other)]).can_elect_a_server_with_free_space(&majority(3));
    assert!(!is_needed(status(1, 5, &[1, 2])));
    assert!(is_needed(status(1, 4, &[1, 2])), "the other history is shorter");
    assert!(is_needed(status(1, 5, &[2])), "the other server reaches no quorum");
    assert!(is_needed(full));
}

#[test]
fn the_longest_history_wins_then_the_highest_id() {
    for (own, other, vote) in [((1, 5), (1, 5), 2), ((1, 6), (1, 5), 1), ((1, 6), (2, 1), 2)] {
        let own = status(own.0, own.1, &[1, 2]);
        let outcome = evaluate(3, 1, &own, vec![(2, status(other.0, other.1, &[1, 2]))]);
        assert_eq!((outcome.vote, outcome.elected), (Some(ServerId(vote)), None), "nobody else has voted yet");
    }
}

#[test]
fn the_tally_is_unanimous_when_all_reachable_voters_agree() {
    let own = status(1, 5, &[1, 2, 3]);
    let second = status(1, 5, &[1, 2, 3]);
    let third = status(1, 4, &[1, 2, 3]);
    let elected = |tally| Some((ServerId(2), tally));
    let two = vec![(2, votes_for(second, 2))];
    assert_eq!(
        evaluate(3, 1, &status(1, 5, &[1, 2]), two).elected,
        elected(Tally::Unanimous),
        "the third is unreachable"
    );
    let late = vec![(2, votes_for(second, 2)), (3, third)];
    assert_eq!(evaluate(3, 1, &own, late).elected, elected(Tally::Quorum), "the third has not voted");
    let all = vec![(2, votes_for(second, 2)), (3, votes_for(third, 2))];
    assert_eq!(evaluate(3, 1, &own, all).elected, elected(Tally::Unanimous));
}

fn status_among_five(epoch: u32, last: u32, reaches: &[u8]) -> Status {
    let voters = Voters::Known { configured: majority(5).voter_set(), active: VoterSets::default() };
    Status { voters, ..status(epoch, last, reaches) }
}

#[test]
fn candidate_that_cannot_reach_a_quorum_gets_no_vote() {
    // A line of five: 1-2-3-4-5. The ends have the longest history but reach nobody.
    let status = status_among_five;
    let own = status(1, 5, &[3, 4, 5]);
    let peers = vec![(3, status(1, 5, &[2, 3, 4])), (5, status(1, 5, &[4, 5]))];
    assert_eq!(evaluate(5, 4, &own, peers).vote, Some(ServerId(4)));
}

#[test]
fn candidate_whose_quorum_has_empty_disks_gets_no_vote() {
    // The fifth has the highest id, but of those that it reaches two have lost their disks.
    let status = status_among_five;
    let own = status(1, 5, &[1, 2, 3, 4, 5]);
    let empty = Status { rights: EMPTY, ..status(0, 0, &[1, 2, 3, 4, 5]) };
    let (third, fifth) = (status(1, 5, &[1, 2, 3]), status(1, 5, &[1, 2, 4, 5]));
    assert_eq!(evaluate(5, 1, &own, vec![(2, empty), (3, third), (4, empty), (5, fifth)]).vote, Some(ServerId(1)));
    assert_eq!(evaluate(5, 5, &fifth, vec![(1, own), (2, empty), (4, empty)]).vote, Some(ServerId(1)));
}

#[test]
fn a_server_votes_even_if_it_has_not_heard_that_it_is_a_voter() {
    let candidate = status(1, 9, &[1, 2, 4]);
    let outcome = evaluate(3, 4, &status(1, 5, &[1, 2]), vec![(1, status(1, 5, &[1, 2, 4])), (2, candidate)]);
    assert_eq!(outcome.vote, Some(ServerId(2)));
    let longest = evaluate(3, 4, &status(1, 9, &[1, 2]), vec![(1, status(1, 5, &[1, 2, 4]))]);
    assert_eq!((longest.vote, longest.elected), (None, None), "it cannot lead");
}

/// Returns the vote of the first server among voters of the history.
fn vote_of_first(voters: &[u8], peers: &[(u8, VotingRights, &[u8])]) -> Option<ServerId> {
    let voter_set = |ids: &[u8]| VoterSet::from(ids.iter().copied().map(ServerId).collect::<ServerSet>());
    let known = |rights: VotingRights, last: u8, configured: &[u8]| {
        let voters = Voters::Known { configured: voter_set(configured), active: VoterSets::only(voter_set(voters)) };
        Status { rights, voters, ..status(1, last.into(), &[1, 2, 3, 4]) }
    };
    let quorum = Quorum::of(voter_set(voters));
    let own = known(peers[0].1, 1, voters);
    let peers = peers.iter().map(|(id, rights, configured)| (ServerId(*id), known(*rights, *id, configured))).collect();
    ElectionView::new(&Statuses { id: ServerId(1), own, peers }, &quorum, true, Defects::default()).vote()
}

#[test]
fn new_voter_can_be_elected_by_servers_that_do_not_list_it() {
    let others = |joined| [(2, MEMBER, &[1, 2, 4][..]), (4, joined, &[1, 2, 4])];
    assert_eq!(vote_of_first(&[1, 2, 3], &others(MEMBER)), Some(ServerId(4)));
    assert_eq!(vote_of_first(&[1, 2, 3], &others(EMPTY)), Some(ServerId(2)));
    let voters = [(2, EMPTY, &[1, 2][..]), (4, EMPTY, &[1, 2, 4])];
    assert_eq!(
        vote_of_first(&[1, 2], &voters),
        Some(ServerId(2)),
        "it is to join the ensemble that the others bootstrap"
    );
}

#[test]
fn servers_with_a_leader_do_not_take_part_in_an_election() {
    let own = status(1, 5, &[1, 2, 3]);
    let following = Status { role: RoleStatus::Following { leader: ServerId(3) }, ..status(1, 9, &[1, 2, 3]) };
    let leading = Status { role: RoleStatus::Leading, ..status(1, 9, &[1, 2, 3]) };
    let outcome = evaluate(3, 1, &own, vec![(2, following), (3, leading)]);
    assert_eq!((outcome.elected, outcome.leader), (None, Some(ServerId(3))));
    let unreachable = evaluate(3, 1, &own, vec![(2, following)]);
    assert_eq!((unreachable.elected, unreachable.leader), (None, None), "the leader that works stays");
}

#[test]
fn a_voter_with_an_empty_disk_neither_votes_nor_is_elected() {
    let empty = Status { rights: EMPTY, ..status(0, 0, &[1, 2]) };
    let member = status(3, 7, &[1, 2]);
    assert_eq!(evaluate(3, 1, &empty, vec![(2, votes_for(member, 2))]).vote, None);
    let outcome = evaluate(3, 2, &member, vec![(1, votes_for(empty, 2))]);
    assert_eq!(outcome.elected, None, "one member of three is no quorum");
}

fn electorate(own: VotingRights, others: &[(u8, VotingRights)]) -> Electorate {
    let peers = others.iter().map(|(id, rights)| (ServerId(*id), Status { rights: *rights, ..status(0, 0, &[]) }));
    let peers = peers.collect();
    let own = Status { rights: own, ..status(0, 0, &[]) };
    Electorate::of(&majority(3), &Statuses { id: ServerId(1), own, peers })
}

#[test]
fn a_bootstrap_needs_all_voters() {
    assert_eq!(electorate(EMPTY, &[(2, EMPTY), (3, EMPTY)]), Electorate::Bootstrap);
    assert_eq!(electorate(EMPTY, &[(2, JOINING), (3, EMPTY)]), Electorate::Bootstrap, "an attempt that failed");
    assert_eq!(electorate(EMPTY, &[(2, EMPTY)]), Electorate::Nobody);
    assert_eq!(electorate(JOINING, &[(2, JOINING)]), Electorate::Nobody);
}

#[test]
fn an_empty_voter_does_not_vote_if_there_is_a_member() {
    for view in [electorate(MEMBER, &[]), electorate(EMPTY, &[(3, MEMBER)]), electorate(MEMBER, &[(2, EMPTY)])] {
        assert_eq!(view, Electorate::Members(7));
        assert!(view.admits(MEMBER) && view.admits(JOINING) && !view.admits(EMPTY) && !view.admits(LOST_DATA));
    }
}

#[test]
fn a_joining_server_votes_in_its_own_ensemble() {
    let foreign = VotingRights::Member { ensemble: 8 };
    for others in [[(2, foreign), (3, MEMBER)], [(2, MEMBER), (3, foreign)]] {
        assert_eq!(electorate(JOINING, &others), Electorate::Members(7));
    }
}

#[test]
fn empty_servers_vote_for_a_seed_server() {
    const OTHER: VotingRights = VotingRights::Member { ensemble: 8 };
    for view in [
        electorate(SEED, &[(2, EMPTY)]),
        electorate(EMPTY, &[(3, SEED)]),
        electorate(JOINING, &[(2, SEED), (3, EMPTY)]),
    ] {
        assert_eq!(view, Electorate::Seeded(7));
        assert!(view.admits(SEED) && view.admits(EMPTY) && view.admits(JOINING));
        assert!(!view.admits(OTHER) && !view.admits(LOST_DATA));
    }
    assert_eq!(electorate(MEMBER, &[(2, EMPTY)]), Electorate::Members(7), "nobody has said so");
    for (own, others) in [(SEED, [(2, EMPTY), (3, OTHER)]), (EMPTY, [(2, SEED), (3, OTHER)])] {
        assert_eq!(electorate(own, &others), Electorate::Nobody, "there is other data");
    }
    assert_eq!(electorate(OTHER, &[(2, SEED), (3, OTHER)]), Electorate::Members(8), "an ensemble is not disturbed");
    let second = VotingRights::Seed { ensemble: 9 };
    for (own, other) in [(SEED, second), (second, SEED)] {
        assert_eq!(electorate(own, &[(2, other), (3, EMPTY)]), Electorate::Nobody, "there can be only one seed");
    }
}

#[test]
fn servers_that_lost_their_log_tail_vote_only_when_all_voters_are_reachable() {
    for (own, others) in [
        (LOST_TAIL, [(2, LOST_TAIL), (3, LOST_TAIL)]),
        (MEMBER, [(2, LOST_TAIL), (3, LOST_TAIL)]),
        (LOST_TAIL, [(2, MEMBER), (3, EMPTY)]),
        (LOST_TAIL, [(2, JOINING), (3, JOINING)]),
    ] {
        let view = electorate(own, &others);
        assert_eq!(view, Electorate::AllVoters(7));
        assert!(view.admits(LOST_TAIL) && view.admits(MEMBER) && view.admits(EMPTY) && !view.admits(LOST_DATA));
    }
    assert_eq!(electorate(LOST_TAIL, &[(2, MEMBER), (3, MEMBER)]), Electorate::Members(7), "the two can do without it");
    assert_eq!(electorate(LOST_TAIL, &[(2, LOST_TAIL)]), Electorate::Nobody, "the third may have more");
    assert_eq!(electorate(LOST_TAIL, &[(2, LOST_TAIL), (3, LOST_DATA)]), Electorate::Nobody, "the third has lost more");
    assert!(!electorate(MEMBER, &[(2, LOST_TAIL)]).admits(LOST_TAIL));
    let unknown = VotingRights::LostTail { ensemble: 0 };
    assert_eq!(electorate(unknown, &[(2, unknown), (3, EMPTY)]), Electorate::Nobody, "an ensemble has an identity");
}

#[test]
fn a_server_that_has_lost_data_neither_votes_nor_bootstraps() {
    assert_eq!(electorate(LOST_DATA, &[(2, LOST_DATA), (3, LOST_DATA)]), Electorate::Nobody);
    assert_eq!(electorate(EMPTY, &[(2, LOST_DATA), (3, EMPTY)]), Electorate::Nobody);
    assert_eq!(electorate(LOST_DATA, &[(2, MEMBER)]), Electorate::Members(7));
    assert!(!Electorate::Bootstrap.admits(LOST_DATA) && !Electorate::Members(7).admits(LOST_DATA));
}
