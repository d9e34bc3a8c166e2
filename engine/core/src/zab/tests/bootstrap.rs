//! The first leader of an ensemble.

use super::schedules::quiet;
use super::*;

#[test]
fn only_the_leader_of_the_first_epoch_has_bootstrapped() {
    let (mut world, first) = World::undisturbed(1);
    assert!(world.zab(first).has_bootstrapped());
    world.crash(first);
    world.until("the next leader", |world| world.leader().is_some());
    let next = world.leader().expect("just seen");
    assert!(!world.zab(next).has_bootstrapped());
}

#[test]
fn a_standalone_server_bootstraps_without_the_setting_if_all_other_voters_are_empty() {
    let mut world = quiet(3, 0, Defects::default());
    world.stand_alone(0);
    world.founder = None;
    assert_eq!(world.start_all(), 0);
}
