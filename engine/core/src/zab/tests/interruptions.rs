//! A role ends for missed heartbeats or a slow disk only if that helps.

use super::*;

impl World {
    /// Holds back the messages on the selected ways for a while. Unlike a cut, that ends no link.
    fn hold_messages(&mut self, time: u64, is_held: impl Fn(usize, usize) -> bool) {
        for _ in 0..time {
            for (_, wire) in self.wires.iter_mut().filter(|((from, to), _)| is_held(*from, *to)) {
                wire.front_mut().into_iter().for_each(|(arrival, _)| *arrival = self.now + 2);
            }
            self.step();
        }
    }

    fn interrupted(&mut self) -> usize {
        (0..self.nodes.len()).filter(|at| self.zab(*at).interrupted_since().is_some()).count()
    }
}

#[test]
fn all_roles_survive_an_outage_after_which_the_leader_returns_last() {
    let (mut world, leader) = World::undisturbed(1);
    world.hold_messages(1_000, |_, _| true);
    assert_eq!(world.interrupted(), 3);
    world.hold_messages(800, |from, to| [from, to].contains(&leader));
    world.steps(200);
    assert_eq!((world.interrupted(), world.seen.get("role ended")), (0, None));
    assert_eq!(world.seen["missed heartbeats"], 6);
}

#[test]
fn a_follower_that_alone_loses_the_leader_keeps_its_role_and_names_the_link() {
    let (mut world, leader) = World::undisturbed(2);
    let follower = (leader + 1) % 3;
    world.hold_messages(2_000, |from, to| (from, to) == (leader, follower));
    let (why, link) = (world.zab(follower).explain_no_leader(&[]), [follower, leader].map(|at| World::id(at).0));
    assert!(why.contains(&format!("server {} receives nothing from server {}", link[0], link[1])), "{why}");
    world.steps(200);
    assert_eq!((world.interrupted(), world.seen.get("role ended")), (0, None));
}

#[test]
fn a_leader_that_sends_or_receives_nothing_is_replaced_after_one_timeout() {
    for (is_mute, is_deaf) in [(true, false), (false, true), (true, true)] {
        let (mut world, leader) = World::undisturbed(3);
        world.hold_messages(400, |from, to| is_mute && from == leader || is_deaf && to == leader);
        assert_eq!(world.leaders.len(), 2, "mute: {is_mute}, deaf: {is_deaf}");
    }
}

#[test]
fn a_leader_steps_down_for_a_quorum_that_needs_its_vote() {
    let mut world = schedules::quiet(5, 4, Defects::default());
    let leader = world.start_all();
    let [hub, far, gone @ ..] = [1, 2, 3, 4].map(|n| (leader + n) % 5);
    let is_held = |from, to| gone.contains(&from) || gone.contains(&to) || ![from, to].contains(&hub);
    world.hold_messages(1_500, is_held);
    assert!(matches!(world.zab(far).role(), RoleChange::Following { leader, .. } if leader == World::id(hub)));
}

#[test]
fn a_pause_of_the_leader_that_is_shorter_than_an_election_on_slow_disks_causes_none() {
    let (mut world, leader) = World::undisturbed(6);
    world.slow_ms = 2_500;
    world.nodes.iter_mut().for_each(|node| node.slow_disk = true);
    world.steps(6_000);
    world.nodes[leader].paused_until = world.now + 1_000;
    world.steps(2_000);
    assert_eq!(world.seen.get("role ended"), None);
}

#[test]
fn a_leader_whose_disk_alone_hangs_stays_until_that_holds_up_commits() {
    let (mut world, leader) = World::undisturbed(8);
    (world.slow_ms, world.nodes[leader].slow_disk) = (60_000, true);
    world.steps(25_000);
    assert_eq!(world.seen.get("role ended"), None);
    world.zab(leader).set_space_low(true);
    world.steps(500);
    assert!(world.leader().is_some_and(|next| next != leader));
}

#[test]
fn a_candidate_names_the_disks_that_it_waits_for() {
    let (mut world, leader) = World::undisturbed(7);
    world.slow_ms = 8_000;
    world.nodes.iter_mut().for_each(|node| node.slow_disk = true);
    world.zab(leader).renew_epoch();
    world.steps(3_000);
    let why = world.zab(leader).explain_no_leader(&[]);
    assert!(why.contains("waiting for a slow disk on servers 1, 2, 3"), "{why}");
}

#[test]
fn followers_whose_links_to_the_leader_ended_in_an_outage_wait_for_it_before_they_vote() {
    let (mut world, leader) = World::undisturbed(1);
    world.hold_messages(1_000, |_, _| true);
    for follower in [1, 2].map(|n| (leader + n) % 3) {
        world.cut_both_ways(leader, follower);
        world.unlink(leader, follower);
    }
    world.steps(500);
    assert_eq!(world.leaders.len(), 1);
    world.until("they stop waiting", |world| world.leaders.len() == 2);
}

#[test]
fn an_interrupted_follower_names_the_link_although_its_disk_is_slow() {
    let (mut world, leader) = World::undisturbed(2);
    let follower = (leader + 1) % 3;
    (world.slow_ms, world.nodes[follower].slow_disk) = (60_000, true);
    world.steps(100);
    world.hold_messages(600, |from, to| (from, to) == (leader, follower));
    let why = world.zab(follower).explain_no_leader(&[]);
    assert!(why.contains("receives nothing from") && !why.contains("slow disk"), "{why}");
}
