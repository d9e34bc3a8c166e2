//! Moves of the leadership to a named server.

use super::*;

impl World {
    /// Asks the leader, if there is one, to hand over to a server. Returns its answer.
    pub(super) fn transfer_leadership(&mut self, to: usize) -> Option<Result<(), NoSuccessor>> {
        let leader = self.leader().filter(|leader| *leader != to && self.running(*leader))?;
        let answer = self.zab(leader).transfer_leadership(World::id(to));
        if answer.is_ok() {
            self.note("leadership moves");
        }
        Some(answer)
    }

    /// Returns an ensemble without faults whose servers have all caught up.
    fn calm(count: usize, seed: u64) -> World {
        let mut world = schedules::quiet(count, seed, Defects::default());
        (0..count).for_each(|at| world.start(at));
        world.steps(1_000);
        world
    }

    /// Returns the newest epoch that had a leader, and that leader.
    fn newest(&self) -> (Epoch, usize) {
        self.leaders.last_key_value().map(|(epoch, at)| (*epoch, *at)).expect("there was a leader")
    }
}

#[test]
fn chosen_successor_leads_the_next_epoch_regardless_of_id_and_latency() {
    for (seed, (count, everywhere, far)) in
        (0..).zip([(3, 0, 0), (5, 0, 0), (5, 0, 60), (3, 40, 0), (5, 25, 0), (2, 0, 0)].repeat(5))
    {
        let mut world = World::calm(count, seed);
        (world.everywhere, world.far) = (everywhere, far);
        world.steps(500);
        for to in (0..count).rev().chain(0..count) {
            let (epoch, from) = world.newest();
            if from == to {
                continue;
            }
            assert_eq!(world.transfer_leadership(to), Some(Ok(())), "seed {seed}");
            world.until("the next leader", |world| world.newest().0 > epoch);
            assert_eq!(world.newest(), (Epoch(epoch.0 + 1), to), "seed {seed}: {count} servers, {everywhere}, {far}");
            world.steps(500);
        }
        world.heal();
    }
}

#[test]
fn a_successor_that_dies_meanwhile_is_replaced_by_an_ordinary_election() {
    for moment in 0..60 {
        for count in [3, 5] {
            let mut world = World::calm(count, moment);
            let leader = world.leader().expect("nothing disturbs them");
            let to = (leader + 1) % count;
            assert_eq!(world.transfer_leadership(to), Some(Ok(())));
            world.steps(moment);
            world.crash(to);
            let before = world.committed.len();
            world.until("the others go on", |world| world.committed.len() > before + 10);
            world.heal();
        }
    }
}

#[test]
fn successor_that_cannot_lead_is_rejected() {
    let mut world = World::calm(5, 1);
    let leader = world.leader().expect("nothing disturbs them");
    let [full, away, lonely, fit] = [1, 2, 3, 4].map(|n| (leader + n) % 5);
    assert_eq!(world.zab(leader).transfer_leadership(ServerId(77)), Err(NoSuccessor::NotVoter));
    world.zab(full).set_disk_space(false);
    world.crash(away);
    for other in [full, fit] {
        world.cut.extend([(lonely, other), (other, lonely)]);
        world.unlink(lonely, other);
    }
    world.steps(100);
    for (to, answer) in [
        (full, Err(NoSuccessor::Unfit)),
        (away, Err(NoSuccessor::Away)),
        (lonely, Err(NoSuccessor::Unfit)),
        (fit, Ok(())),
        (fit, Err(NoSuccessor::Busy)),
    ] {
        assert_eq!(world.transfer_leadership(to), Some(answer), "{to}");
    }
}

/// A successor whose disk hangs cannot get everything. The leader stays, and goes on proposing.
#[test]
fn a_successor_that_is_too_slow_does_not_stop_the_ensemble() {
    let mut world = World::calm(3, 1);
    let before = world.newest();
    let to = (before.1 + 1) % 3;
    world.steps(100);
    world.transfer_leadership(to);
    for _ in 0..1_000 {
        world.nodes[to].disk.writes.iter_mut().for_each(|(done, _)| *done = u64::MAX);
        world.step();
    }
    assert_eq!((world.newest(), world.zab(before.1).successor()), (before, None));
    let committed = world.committed.len();
    world.steps(500);
    assert!(world.committed.len() > committed);
}

/// The driver calls only `settle_again` after an acknowledgement.
#[test]
fn only_the_successor_gets_the_marker_and_is_notified_as_soon_as_it_acknowledges_it() {
    let (mut world, leader) = World::undisturbed(1);
    world.idle = true;
    world.steps(200);
    let (successor, other) = ((leader + 1) % 3, (leader + 2) % 3);
    assert_eq!(world.transfer_leadership(successor), Some(Ok(())));
    assert_eq!(world.zab(leader).successor(), Some(World::id(successor)));
    world.zab(leader).settle();
    let through = world.propose_one(leader);
    let is_proposal = |(_, message): &(u64, Message)| matches!(message, Message::Propose { .. });
    assert_eq!([successor, other].map(|to| world.wires[&(leader, to)].iter().any(is_proposal)), [true, false]);

    let (zab, mut output) = (world.zab(leader), Vec::new());
    zab.settle();
    zab.message(World::id(successor), Message::Ack { epoch: through.epoch(), through });
    zab.settle_again();
    zab.take_output(&mut output);
    let notified = output.into_iter().filter_map(|output| match output {
        Output::Effect(Effect::Send(to, Message::Status(status))) if status.is_looking() => Some(to),
        _ => None,
    });
    assert_eq!(notified.collect::<Vec<_>>(), [World::id(successor)]);
}
