//! Changes of the voter set while the ensemble runs.

use super::schedules::{quiet, tell_apart};
use super::*;
use crate::voters::VoterSets;

const OWN: ServerId = ServerId(3);
const OTHER: ServerId = ServerId(4);

fn set(ids: &[u8]) -> ServerSet {
    ids.iter().copied().map(ServerId).collect()
}

/// A server that has the history of epoch 5, and has not heard that its leader was established.
fn looking(defects: Defects) -> Zab {
    let voter_sets = VoterSets::only(set(&[1, 2, 3])).and(set(&[3, 4, 5])).unwrap();
    let epochs = Epochs {
        accepted: Epoch(5),
        current: Epoch(5),
        ensemble: 7,
        standing: Standing::Member,
        shared: true,
        voter_sets,
    };
    let config = ZabConfig {
        id: OWN,
        quorum: Quorum::majority(set(&[3, 4, 5]).iter()),
        replicated: true,
        reconfigurable: true,
        uses_observer_master: false,
        timing: Timing::default(),
        last_counter: u32::MAX,
        history_bytes: 1 << 20,
        new_ensemble_id: 1,
        bootstrap: false,
        copies: false,
        defects,
    };
    Zab::new(config, epochs, Zxid::ZERO, &[])
}

/// Returns the voter sets that the server saves when it sees another one of the same epoch with only the new voter set.
fn saved_lists(defects: Defects) -> Option<VoterSets> {
    let mut zab = looking(defects);
    let rights = VotingRights::Member { ensemble: 7 };
    let new = set(&[3, 4, 5]);
    let status = Status {
        role: RoleStatus::Looking { vote: None },
        current: Epoch(5),
        last: Zxid::ZERO,
        rights,
        candidacy: Candidacy::reaching(set(&[3, 4])),
        full: false,
        voters: Voters::Known { configured: new.into(), active: VoterSets::only(new) },
    };
    zab.link_up(OTHER, LinkTraits::CURRENT);
    zab.message(OTHER, Message::Status(status.into()));
    zab.settle();
    let mut output = Vec::new();
    zab.take_output(&mut output);
    output.into_iter().find_map(|output| match output {
        Output::Effect(Effect::SaveEpochs(epochs)) if epochs.accepted == Epoch(5) => Some(epochs.voter_sets),
        _ => None,
    })
}

#[test]
fn former_voters_are_dropped_once_another_server_has_dropped_them() {
    assert_eq!(saved_lists(Defects::default()), Some(VoterSets::only(set(&[3, 4, 5]))));
    assert_eq!(saved_lists(Defects::injected(Defect::FormerVotersNeeded)), None);
}

#[test]
fn a_leader_keeps_its_voters_until_its_epoch_ends() {
    tell_apart(Defect::VotersChangeWithinEpoch, 3, 0..2, |world| {
        let leader = world.start_all();
        let (before, epoch) = (world.zab(leader).voters(), world.zab(leader).epochs().current);
        let next = VoterSet::from(before.without(World::id((leader + 1) % 3)));
        (0..3).for_each(|at| world.zab(at).set_voters(next));
        assert_eq!(world.zab(leader).voters(), before);
        world.until("the next voters", |world| world.zab(leader).voters() == next);
        assert!(world.zab(leader).broadcast().is_none_or(|broadcast| broadcast.epoch() > epoch));
    });
}

#[test]
fn a_new_leader_waits_a_limited_time_for_the_next_voters_to_learn_of_the_change() {
    let mut world = quiet(3, 0, Defects::default());
    let leader = world.start_all();
    let before = world.zab(leader).voters();
    let next = VoterSet::from(before.without(World::id(leader)));
    world.zab(leader).set_voters(next);
    for _ in 0..300 {
        world.step();
        assert_eq!(world.zab(leader).voters(), before);
    }
    world.until("the leader steps down", |world| world.zab(leader).voters() == next);
}

#[test]
fn new_voters_decide_only_when_a_quorum_of_them_has_recorded_it() {
    let mut world = quiet(3, 0, Defects::default());
    let leader = world.start_all();
    let (before, epoch) = (world.zab(leader).voters(), world.zab(leader).epochs().current);
    let removed = (leader + 1) % 3;
    let next = VoterSet::from(before.without(World::id(removed)));
    (0..3).for_each(|at| world.zab(at).set_voters(next));
    world.until("the change is complete", |world| world.zab(leader).is_decided_by(next, epoch));
    for at in (0..3).filter(|at| *at != removed) {
        assert_eq!(world.nodes[at].disk.epochs.voter_sets, VoterSets::only(next), "server {at}");
    }
}

#[test]
fn a_server_returns_to_the_configured_voters_when_its_history_has_no_members() {
    let mut zab = looking(Defects::default());
    zab.set_voters(set(&[1, 2, 3]).into());
    zab.use_configured_voters();
    assert_eq!((zab.voters(), zab.shared.voters.are_replicated()), (set(&[3, 4, 5]).into(), false));
}

#[test]
fn a_server_without_a_leader_alternates_between_its_active_voter_sets() {
    let mut zab = looking(Defects::default());
    for expected in [[1, 2, 3], [3, 4, 5], [1, 2, 3]] {
        zab.shared.try_other_voters();
        assert_eq!(zab.voters(), set(&expected).into());
    }
}

#[test]
fn excluded_and_stopped_servers_do_not_count_as_following_a_leader() {
    let (mut world, leader) = World::undisturbed(1);
    let [stopped, running] = [1, 2].map(|n| (leader + n) % 3);
    world.crash(stopped);
    let zab = world.zab(leader);
    assert!(zab.is_followed_by(zab.voters(), set(&[])));
    assert!(!zab.is_followed_by(zab.voters(), set(&[World::id(running).0])));
}
