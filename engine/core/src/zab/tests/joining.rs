//! A server joins an established leader.

use super::schedules::quiet;
use super::*;
use crate::tree::Admissions;

/// Returns an idle ensemble of three, its leader, and a follower.
fn established() -> (World, usize, usize) {
    let mut world = quiet(3, 0, Defects::default());
    let leader = world.start_all();
    world.idle = true;
    world.steps(200);
    (world, leader, (leader + 1) % 3)
}

#[test]
fn a_follower_pauses_before_it_joins_a_leader_that_has_failed_it() {
    let (mut world, leader, follower) = established();
    world.zab(follower).leave(World::id(leader), LeaveLeader::Protocol);
    for _ in 0..100 {
        world.step();
        assert!(world.zab(follower).following().is_none());
    }
    world.until("it follows again", |world| world.zab(follower).following().is_some());
}

#[test]
fn the_synchronization_of_an_earlier_attempt_is_ignored() {
    let (mut world, leader, follower) = established();
    let Epochs { current: epoch, ensemble, .. } = world.zab(leader).epochs();
    world.unlink(follower, leader);
    world.until("it joins again", |world| world.zab(follower).following().is_some());
    // The follower has not saved this epoch yet, so the leader cannot have had its acknowledgement.
    let epoch = Epoch(epoch.0 + 1);
    world.zab(follower).message(World::id(leader), Message::LeaderInfo { epoch });
    world.zab(follower).message(World::id(leader), Message::Sync { epoch, ensemble, start: SyncStart::Diff });
    assert!(world.zab(follower).following().is_some());
}

#[test]
fn a_server_that_cannot_read_the_format_level_joins_only_after_its_upgrade() {
    let (mut world, leader, follower) = established();
    let mut admissions = Admissions::default();
    admissions.finalize(2);
    world.zab(leader).set_history_summary(admissions, false);
    world.old_format = Some(follower);
    world.unlink(leader, follower);
    world.steps(5_000);
    assert!(!world.zab(leader).has_learner(World::id(follower)));
    assert!(world.zab(leader).level_warning().is_some_and(|warning| warning.contains("reads format level 1")));
    assert_eq!(world.seen["release too old"], 1);

    world.old_format = None;
    world.unlink(leader, follower);
    world.until("it follows", |world| world.zab(leader).has_learner(World::id(follower)));
    assert_eq!(world.zab(leader).level_warning(), None);
}

#[test]
fn a_new_disk_joins_once_its_admission_is_committed_without_another_write() {
    let (mut world, leader, follower) = established();
    let mut admissions = Admissions::default();
    admissions.finalize(1);
    world.zab(leader).set_history_summary(admissions, false);
    world.crash(follower);
    world.nodes[follower] = Node::default();
    world.start(follower);
    world.until("an admission is needed", |world| world.zab(leader).next_admission().is_some());
    world.steps(100);
    assert_eq!(world.zab(follower).epochs().accepted, Epoch(0));
    let zxid = world.propose_one(leader);
    world.zab(leader).proposed_admission(World::id(follower), zxid);
    world.steps(200);
    assert!(world.zab(follower).epochs().is_member());
}

/// Returns an idle ensemble, its leader, and a server with a new disk whose admission has not been proposed yet.
fn awaiting_admission() -> (World, usize, usize) {
    let (mut world, leader, follower) = established();
    world.zab(leader).proposed_finalization(1);
    world.crash(follower);
    world.nodes[follower] = Node::default();
    world.start(follower);
    world.until("an admission is needed", |world| world.zab(leader).next_admission().is_some());
    (world, leader, follower)
}

#[test]
fn a_new_disk_is_not_sent_the_epoch_while_its_admission_is_uncommitted() {
    let (mut world, leader, follower) = awaiting_admission();
    (world.slow_ms, world.nodes[(leader + 2) % 3].slow_disk) = (200, true);
    let zxid = world.propose_one(leader);
    world.zab(leader).proposed_admission(World::id(follower), zxid);
    world.steps(150);
    assert_eq!(world.zab(follower).epochs().accepted, Epoch(0));
    world.until("it is admitted", |world| world.zab(follower).epochs().is_member());
}

#[test]
fn an_admission_is_needed_only_as_long_as_the_new_disk_is_a_learner() {
    let (mut world, leader, follower) = awaiting_admission();
    world.unlink(leader, (leader + 2) % 3);
    assert_eq!(world.zab(leader).next_admission(), Some(World::id(follower)));
    world.unlink(leader, follower);
    assert_eq!(world.zab(leader).next_admission(), None);
}
