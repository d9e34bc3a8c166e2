//! Two voters, and an oracle that permits one to go on after the other one was stopped.

use super::schedules::{quiet, tell_apart};
use super::*;
use crate::voters::{VoterSet, VoterSets};

/// Two servers that have worked together; the oracle permits nobody to go on alone.
fn pair(seed: u64, defects: Defects) -> World {
    let mut world = World { oracle: Some(None), ..quiet(2, seed, defects) };
    world.start_all();
    world
}

impl World {
    fn permit(&mut self, whom: Option<usize>) {
        self.oracle = Some(whom);
        for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].zab.is_some()).collect::<Vec<_>>() {
            self.zab(at).set_oracle(whom == Some(at));
        }
    }
}

#[test]
fn one_of_two_voters_continues_while_the_oracle_permits_it() {
    let mut world = pair(1, Defects::default());
    for at in [0, 1] {
        world.crash(1 - at);
        world.steps(2_000);
        assert_eq!(world.leader(), None, "nobody has permitted it");
        world.permit(Some(at));
        let before = world.committed.len();
        world.steps(2_000);
        assert!(world.leader() == Some(at) && world.committed.len() > before + 50);

        // It may go on after a restart, too, and stops when the oracle says so.
        world.crash(at);
        world.start(at);
        world.steps(2_000);
        assert_eq!(world.leader(), Some(at));
        world.permit(None);
        world.steps(100);
        assert_eq!(world.leader(), None);

        // Together they can do without the oracle.
        world.start(1 - at);
        world.heal();
    }
}

#[test]
fn the_other_one_joins_while_the_oracle_still_permits_the_first() {
    let mut world = pair(2, Defects::default());
    world.crash(1);
    world.permit(Some(0));
    world.steps(2_000);
    world.start(1);
    world.steps(2_000);
    let both = VoterSets::only([0, 1].map(World::id).into_iter().collect::<VoterSet>());
    assert!(world.nodes.iter().all(|node| node.disk.epochs.voter_sets == both), "both decide again");
    world.heal();
}

/// The first one goes on alone and is stopped. The second one was down meanwhile, and lacks what the first one has
/// committed.
#[test]
fn a_server_that_was_down_does_not_continue_alone() {
    tell_apart(Defect::OracleAfterRestart, 2, 0..20, |world| {
        world.oracle = Some(None);
        world.start_all();
        for _ in 0..6 {
            let first = world.rng.below(2) as usize;
            world.crash(1 - first);
            world.permit(Some(first));
            let time = world.rng.below(2_000);
            world.steps(time);
            world.crash(first);
            world.permit(Some(1 - first));
            world.start(1 - first);
            world.steps(1_500);
            world.permit(None);
            world.start(first);
            let time = 500 + world.rng.below(1_000);
            world.steps(time);
        }
        world.heal();
    });
}

/// The second server was cut off, not stopped, while the first one went on alone. Later the oracle permits the second
/// one to do so, too.
#[test]
fn divergence_is_reported_if_both_servers_continued_alone() {
    let mut world = pair(3, Defects::default());
    world.cut_both_ways(0, 1);
    world.unlink(0, 1);
    world.permit(Some(0));
    world.steps(2_000);
    assert_eq!(world.leader(), Some(0));
    world.idle = true;
    // The writes in flight commit before the world forgets this history.
    world.steps(200);
    // The world would notice at once that the second one lacks something.
    world.committed = world.nodes[1].disk.log.clone();
    world.leaders.clear();
    world.zab(1).set_oracle(true);
    world.steps(2_000);
    world.cut.clear();
    let ends = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| world.steps(2_000)));
    let why = ends.expect_err("neither history may replace the other").downcast::<String>().expect("it has a reason");
    assert!(why.contains("both servers continued alone"), "{why}");
}

#[test]
fn a_restarted_server_explains_why_the_permission_is_not_enough() {
    let mut world = pair(4, Defects::default());
    (0..2).for_each(|at| world.crash(at));
    world.start(0);
    for whom in [None, Some(0)] {
        world.permit(whom);
        let why = world.zab(0).explain_no_leader(&[]);
        assert_eq!(why.contains("the other server may have done so"), whom.is_some(), "{why}");
    }
}
