//! Busy and paused servers.

use super::*;

fn ms(n: u64) -> Instant {
    Instant(n * 1_000_000)
}

impl World {
    /// Returns three servers that have a leader, and that leader.
    pub(super) fn undisturbed(seed: u64) -> (World, usize) {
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
}

#[test]
fn a_busy_leader_keeps_its_role_although_its_log_has_waited() {
    // The driver may read the clock before the slow part of the iteration, or after it.
    for reads_clock_first in [false, true] {
        let (mut world, leader) = World::undisturbed(1);
        world.nodes[leader].slow_disk = true;
        let waits = |zab: &Zab| !zab.log_lag.current(zab.shared.now).is_zero();
        world.until("the log has a write in flight", |world| waits(world.zab(leader)));
        let began = world.now;
        let heartbeats = world.keep_busy(leader, 4_000);
        let now = world.now;
        world.report(leader, if reads_clock_first { began } else { now }, &heartbeats);
        world.zab(leader).advance_clock(ms(now));
        // The log reports its progress after the tick.
        world.zab(leader).tick();
        assert!(world.zab(leader).log_lag() < Duration::from_secs(1));
        world.steps(1_000);
        assert_eq!(world.seen.get("role ended"), None);
    }
}

#[test]
fn a_pause_within_a_busy_period_interrupts_the_leader() {
    for (paused, interrupts) in [(0..0, false), (0..10, true), (20..30, true), (40..50, true)] {
        let (mut world, leader) = World::undisturbed(2);
        let mut heartbeats = world.keep_busy(leader, 2_000);
        heartbeats.drain(paused.clone());
        world.report(leader, world.now, &heartbeats);
        world.zab(leader).settle_again();
        assert_eq!(world.zab(leader).interrupted_since().is_some(), interrupts, "without the heartbeats {paused:?}");
    }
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
