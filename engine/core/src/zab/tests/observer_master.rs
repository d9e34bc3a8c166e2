//! Observers that followers feed.

use super::schedules::{quiet, tell_apart};
use super::*;

/// Three voters, and two observers that follow followers.
fn fed(world: &mut World) -> usize {
    let voters: Vec<usize> = (0..3).collect();
    world.observers.extend([3, 4]);
    world.voter_sets = (0..5).map(|at| (at, voters.clone())).collect();
    world.start_all()
}

fn source_of(world: &mut World, at: usize) -> usize {
    let Role::Following(following) = &world.zab(at).role else { panic!("{at} follows") };
    usize::from(following.source().0) - 1
}

fn taken(world: &mut World, at: usize) -> Vec<Output> {
    let mut output = Vec::new();
    world.zab(at).take_output(&mut output);
    output
}

#[test]
fn the_leader_sends_observers_no_transactions() {
    let mut world = quiet(5, 1, Defects::default());
    let leader = fed(&mut world);
    let sources = [3, 4].map(|observer| source_of(&mut world, observer));
    assert!(sources[0] != sources[1] && !sources.contains(&leader), "each follower feeds one: {sources:?}");
    let shown = world.zab(leader).learners();
    assert_eq!(shown.iter().filter(|learner| learner.up_to_date).count(), 4, "the leader knows them: {shown:?}");
    world.wires.retain(|(from, to), _| *from != leader || *to < 3);
    let before = world.nodes[3].delivered;
    for _ in 0..500 {
        world.step();
        let to_observers = world.wires.iter().filter(|((from, to), _)| *from == leader && *to >= 3);
        let is_bulk = |(_, message): &(u64, Message)| !matches!(message, Message::Ping | Message::Status(_));
        assert!(!to_observers.flat_map(|(_, wire)| wire).any(is_bulk));
    }
    assert!(world.nodes[3].delivered > before + 30 && world.nodes[4].delivered > before + 30);
}

#[test]
fn observers_continue_after_any_voter_crashes() {
    for dies in 0..3 {
        let mut world = quiet(5, dies, Defects::default());
        fed(&mut world);
        world.crash(dies as usize);
        world.steps(1_500);
        let leader = world.leader().expect("two of three voters are left");
        let follower = (0..3).find(|at| *at != leader && *at != dies as usize).expect("the third voter");
        assert_eq!([3, 4].map(|observer| source_of(&mut world, observer)), [follower; 2]);
        world.heal();
    }
}

#[test]
fn an_observer_with_an_old_list_of_voters_follows_one_that_votes_now() {
    let mut world = quiet(5, 1, Defects::default());
    let voters: Vec<usize> = (0..3).collect();
    world.observers.extend([3, 4]);
    world.voter_sets = (0..5).map(|at| (at, voters.clone())).collect();
    world.voter_sets.insert(4, (0..4).collect());
    let leader = world.start_all();
    // By the old voter set its next source would be the other observer.
    let source = source_of(&mut world, 4);
    world.unlink(4, source);
    world.steps(300);
    let source = source_of(&mut world, 4);
    assert!(source != leader && source < 3, "it follows {source}");
    let before = world.nodes[4].delivered;
    world.steps(500);
    assert!(world.nodes[4].delivered > before + 30);
}

/// The leader does not hear that the observer has the history, so it never tells it that it is up to date.
#[test]
fn observer_retries_when_its_message_to_the_leader_is_lost() {
    let mut world = quiet(5, 1, Defects::default());
    let leader = fed(&mut world);
    let source = source_of(&mut world, 3);
    world.unlink(3, source);
    let mut lost = 0;
    while lost == 0 {
        world.step();
        if let Some(wire) = world.wires.get_mut(&(3, leader)) {
            let before = wire.len();
            wire.retain(|(_, message)| !matches!(message, Message::FedBy { .. }));
            lost = before - wire.len();
        }
    }
    world.until("the observer serves again", |world| world.zab(3).role() != RoleChange::Looking);
}

#[test]
fn without_a_follower_near_it_an_observer_follows_the_leader() {
    let mut world = quiet(5, 1, Defects::default());
    let leader = fed(&mut world);
    let followers: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    for follower in followers {
        world.cut.extend([(3, follower), (follower, 3)]);
        world.unlink(3, follower);
    }
    world.steps(1_500);
    assert_eq!((world.leader(), source_of(&mut world, 3)), (Some(leader), leader));
    world.cut.clear();
    let patience = Timing::default().sync.as_millis() as u64;
    world.steps(patience / 2);
    assert_eq!(source_of(&mut world, 3), leader, "a follower may be gone again at once");
    world.steps(patience);
    assert_ne!(source_of(&mut world, 3), leader, "it has a follower again");
    world.heal();
}

#[test]
fn an_observer_waits_for_its_links_to_the_followers_before_it_loads_the_leader() {
    let mut world = quiet(5, 1, Defects::default());
    let leader = fed(&mut world);
    world.crash(3);
    world.cut.extend((0..3).filter(|at| *at != leader).map(|follower| (3, follower)));
    world.start(3);
    world.steps(Timing::default().join.as_millis() as u64 / 2);
    assert!(matches!(world.zab(3).role, Role::Looking(_)));
    world.cut.clear();
    world.until("the observer has a source", |world| world.zab(3).following().is_some());
    assert_ne!(source_of(&mut world, 3), leader);
}

/// The leader's decision on a request is late, and the observer has sent the request again.
#[test]
fn a_payload_for_a_former_attempt_to_follow_is_dropped() {
    tell_apart(Defect::FormerAttemptCounts, 5, 0..1, |world| {
        let leader = fed(world);
        let source = source_of(world, 3);
        let (to, from) = (World::id(3), World::id(source));
        assert!(world.zab(leader).send_parts(to, [7][..].into()));
        let late = taken(world, leader).into_iter().find_map(|output| match output {
            Output::Effect(Effect::Send(via, message @ Message::PayloadFor { .. })) if via == from => Some(message),
            _ => None,
        });
        // It goes to the other follower, and comes back.
        for _ in 0..2 {
            let now = source_of(world, 3);
            world.unlink(3, now);
            world.steps(300);
        }
        assert_eq!(source_of(world, 3), source);
        let has_payload = |output: &Output| matches!(output, Output::Payload { .. });
        world.zab(source).message(World::id(leader), late.expect("it is sent to the follower"));
        let passed_on = taken(world, source).into_iter().find_map(|output| match output {
            Output::Effect(Effect::Send(whom, message @ Message::PayloadFor { .. })) if whom == to => Some(message),
            _ => None,
        });
        world.zab(3).message(from, passed_on.expect("the follower does not know attempts"));
        assert!(!taken(world, 3).iter().any(has_payload), "it decides a request that was sent again");
    });
}

/// An observer has a committed transaction that its next source has not received yet.
#[test]
fn an_observer_that_is_ahead_is_not_truncated() {
    tell_apart(Defect::ObserverAheadTruncated, 5, 0..6, |world| {
        let leader = fed(world);
        let source = source_of(world, 3);
        let other = (0..3).find(|at| ![leader, source].contains(at)).expect("the third voter");
        world.cut.insert((leader, other));
        world.steps(100);
        assert!(world.nodes[3].delivered > world.nodes[other].delivered, "the observer is ahead");
        world.unlink(3, source);
        world.steps(30);
        world.cut.clear();
        world.heal();
    });
}

#[test]
fn an_observer_master_takes_the_acknowledgements_of_its_observer() {
    let mut world = quiet(5, 1, Defects::default());
    fed(&mut world);
    let source = source_of(&mut world, 3);
    assert_eq!(world.zab(source).syncs().map(LearnerSync::has_history).collect::<Vec<_>>(), [true]);
}

#[test]
fn the_links_of_an_observer_to_all_voters_but_its_source_are_spare() {
    let mut world = quiet(5, 1, Defects::default());
    fed(&mut world);
    let source = source_of(&mut world, 3);
    for voter in 0..3 {
        let at_both_ends = [(3, voter), (voter, 3)].map(|(at, peer)| world.zab(at).is_spare_link(World::id(peer)));
        assert_eq!(at_both_ends, [voter != source; 2], "voter {voter}");
    }
}

#[test]
fn an_observer_keeps_its_source_if_only_its_own_disk_delays_a_commit() {
    let mut world = quiet(5, 1, Defects::default());
    let leader = fed(&mut world);
    world.idle = true;
    world.steps(200);
    world.seen.clear();
    world.zab(3).set_space_low(true);
    (world.slow_ms, world.nodes[3].slow_disk) = (60_000, true);
    world.propose_one(leader);
    world.steps(Timing::default().lag.as_millis() as u64 / 2 + 200);
    assert!(world.nodes[3].delivered < world.committed.len());
    assert_eq!(world.seen.get("role ended"), None);
}
