//! Busy and paused servers, and the backoff of the failure detector.

use super::*;

fn ms(n: u64) -> Instant {
    Instant(n * 1_000_000)
}

impl World {
    /// Returns three servers that have a leader, and that leader.
    fn undisturbed(seed: u64) -> (World, usize) {
        let mut world = schedules::quiet(3, seed, Defects::default());
        let leader = world.start_all();
        world.seen.clear();
        (world, leader)
    }

    /// Stops a server for a while, with a heartbeat of its watchdog every 40 ms. Returns the times of these.
    fn keep_busy(&mut self, at: usize, time: u64) -> Vec<Instant> {
        self.nodes[at].paused_until = self.now + time + 1;
        let heartbeat = |_| {
            self.steps(40);
            (0..3).filter(|to| *to != at).for_each(|to| self.transmit(at, to, Message::Ping));
            ms(self.now)
        };
        (0..time / 40).map(heartbeat).collect()
    }

    fn report(&mut self, at: usize, now: u64, heartbeats: &[Instant]) {
        let zab = self.zab(at);
        zab.advance_clock(ms(now));
        heartbeats.iter().for_each(|sent| zab.message(World::id(at), Message::HeartbeatSent { at: *sent }));
    }

    /// Pauses the leader, and runs for `then` after it has resumed.
    fn pause_leader(&mut self, time: u64, then: u64) {
        let leader = *self.leaders.values().last().expect("there was a leader");
        self.nodes[leader].paused_until = self.now + time;
        self.steps(time + then);
    }

    fn timeouts(&mut self) -> [u128; 3] {
        [0, 1, 2].map(|at| self.zab(at).shared.timing.silence_min.as_millis())
    }
}

#[test]
fn a_busy_leader_keeps_its_role_although_its_log_has_waited() {
    // The driver may read the clock before the slow part of the iteration, or after it.
    for reads_clock_first in [false, true] {
        let (mut world, leader) = World::undisturbed(1);
        world.nodes[leader].slow_disk = true;
        let waits = |zab: &Zab| matches!(&zab.role, Role::Leading(leading) if leading.waits_for_log());
        world.until("the log has a write in flight", |world| waits(world.zab(leader)));
        let began = world.now;
        let heartbeats = world.keep_busy(leader, 4_000);
        let now = world.now;
        world.report(leader, if reads_clock_first { began } else { now }, &heartbeats);
        world.zab(leader).advance_clock(ms(now));
        // The log reports its progress after the tick.
        world.zab(leader).tick();
        world.steps(1_000);
        assert_eq!(world.seen.get("role ended"), None);
    }
}

#[test]
fn a_pause_within_a_busy_period_makes_the_leader_step_down() {
    for (paused, steps_down) in [(0..0, false), (0..10, true), (20..30, true), (40..50, true)] {
        let (mut world, leader) = World::undisturbed(2);
        let mut heartbeats = world.keep_busy(leader, 2_000);
        heartbeats.drain(paused.clone());
        world.report(leader, world.now, &heartbeats);
        world.zab(leader).settle_again();
        assert_eq!(world.zab(leader).is_looking(), steps_down, "without the heartbeats {paused:?}");
    }
}

#[test]
fn repeated_short_pauses_raise_the_timeout_and_it_recovers() {
    let (mut world, _) = World::undisturbed(3);
    world.idle = true;
    // By the next pause every server has forgotten the gaps of single peers.
    (0..2).for_each(|_| world.pause_leader(400, 12_000));
    assert_eq!((world.leaders.len(), world.timeouts()), (3, [500; 3]));
    world.pause_leader(400, 1_000);
    assert_eq!(world.leaders.len(), 3, "the same pause causes no further election");
    world.steps(30_000);
    assert_eq!(world.timeouts(), [250; 3]);
}

#[test]
fn leaders_that_fail_in_rapid_succession_raise_the_timeout() {
    let mut world = schedules::quiet(7, 4, Defects::default());
    world.start_all();
    for _ in 0..3 {
        let elected = world.leaders.len();
        let leader = *world.leaders.values().last().expect("there was a leader");
        world.nodes[leader].paused_until = u64::MAX;
        world.until("the next leader", |world| world.leaders.len() > elected);
        world.steps(250);
    }
    assert!(world.seen.contains_key("timeout raised"));
}

#[test]
fn crashes_and_long_pauses_that_are_seconds_apart_leave_the_timeout_unchanged() {
    let (mut world, _) = World::undisturbed(5);
    world.idle = true;
    for _ in 0..6 {
        world.pause_leader(1_000, 2_000);
        let leader = world.leader().expect("there is a leader");
        world.crash(leader);
        world.steps(300);
        world.start(leader);
        world.steps(2_000);
    }
    assert!(world.leaders.len() > 6);
    assert_eq!(world.seen.get("timeout raised"), None);
}

#[test]
fn a_stalling_leader_is_replaced_and_does_not_win_the_next_elections() {
    let mut world = schedules::quiet(5, 6, Defects::default());
    let stalling = world.start_all();
    // With equal histories it would win every election, as it has won the first.
    world.idle = true;
    world.steps(200);
    world.zab(stalling).set_stalling(true);
    world.steps(2_000);
    let successor = world.leader().expect("there is a leader");
    assert_eq!((successor == stalling, world.leaders.len()), (false, 2));
    world.crash(successor);
    world.steps(2_000);
    assert_eq!((world.leader() == Some(stalling), world.leaders.len()), (false, 3));
}

#[test]
fn stalling_leader_stays_until_a_quorum_without_stalls_exists() {
    let (mut world, leader) = World::undisturbed(7);
    let others = [1, 2].map(|n| (leader + n) % 3);
    others.into_iter().for_each(|at| world.zab(at).set_stalling(true));
    world.steps(200);
    world.zab(leader).set_stalling(true);
    world.steps(2_000);
    assert_eq!(world.leaders.len(), 1, "all servers stall");
    world.crash(others[0]);
    world.steps(200);
    world.zab(others[1]).set_stalling(false);
    world.steps(2_000);
    assert_eq!(world.leaders.len(), 1, "every quorum needs the leader");
    world.start(others[0]);
    world.until("another leader", |world| world.leader().is_some_and(|next| next != leader));
}

#[test]
fn servers_that_all_stall_still_elect_a_leader() {
    let (mut world, leader) = World::undisturbed(8);
    (0..3).for_each(|at| world.zab(at).set_stalling(true));
    world.crash(leader);
    world.until("the next leader", |world| world.leaders.len() == 2);
}
