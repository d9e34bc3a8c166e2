//! Schedules that consensus must survive, each forced step by step. With the injected defect that it is about the same
//! schedule goes wrong, which proves that the test would notice it.

use super::*;
use std::panic::catch_unwind;

pub(super) fn quiet(count: usize, seed: u64, defects: Defects) -> World {
    World {
        rng: Rng(seed),
        now: 1_000,
        nodes: (0..count).map(|_| Node::default()).collect(),
        last_counter: u32::MAX,
        history_bytes: 1 << 20,
        slow_ms: 60,
        trace: std::env::var("ZAB_TRACE").is_ok(),
        defects,
        ..World::default()
    }
}

/// Runs the schedule with the seeds, without and with the defect: all runs without it must succeed, and at least one
/// run with it must fail.
pub(super) fn tell_apart(defect: Defect, servers: usize, seeds: core::ops::Range<u64>, schedule: fn(&mut World)) {
    let run = |seed: u64, defects: Defects| schedule(&mut quiet(servers, seed, defects));
    for seed in seeds.clone() {
        run(seed, Defects::default());
    }
    let wrong = seeds.clone().filter(|seed| catch_unwind(|| run(*seed, Defects::injected(defect))).is_err()).count();
    println!("{defect:?} shows in {wrong} of {} runs", seeds.count());
    assert!(wrong > 0, "{defect:?} would not be noticed");
}

impl World {
    pub(super) fn start_all(&mut self) -> usize {
        (0..self.nodes.len()).for_each(|at| self.start(at));
        self.steps(1_000);
        self.leader().expect("nothing disturbs them")
    }

    /// Makes the leader propose one transaction at once.
    pub(super) fn propose_one(&mut self, at: usize) -> Zxid {
        let zxid = self.zab(at).next_zxid().expect("it leads");
        let prev_zxid = self.zab(at).broadcast().expect("it leads").proposed();
        self.next_number += 1;
        let header = FrameHeader { cxid: self.next_number, ..header(prev_zxid, zxid) };
        self.zab(at).proposed_next(zxid);
        self.zab(at).propose(one(&header));
        self.zab(at).settle();
        self.carry_out(at);
        zxid
    }

    /// Holds all writes under way to a disk.
    pub(super) fn hang(&mut self, at: usize) {
        self.nodes[at].disk.writes.iter_mut().for_each(|(done, _)| *done = u64::MAX);
    }

    pub(super) fn cut_both_ways(&mut self, a: usize, b: usize) {
        self.cut.extend([(a, b), (b, a)]);
    }

    /// Runs for `ms` milliseconds, and returns how many of them had an established leader.
    fn led(&mut self, ms: u64) -> u64 {
        (0..ms)
            .filter(|_| {
                self.step();
                self.leader().is_some()
            })
            .count() as u64
    }
}

/// A server with data founds an ensemble with two empty ones. It is far away from them, or stands still for a moment.
/// The world asserts that each leader has the founder's data.
#[test]
fn servers_without_data_wait_for_the_seed() {
    tell_apart(Defect::SeedServerIgnored, 3, 0..12, |world| {
        let ways = [(0, 0), (12, 0), (40, 0), (0, 30), (0, 120)];
        let (far, pause) = ways[world.rng.0 as usize % ways.len()];
        world.far = far;
        world.stand_alone(0);
        world.start(1);
        world.start(2);
        world.steps(200);
        world.start(0);
        world.until("the founder is linked", |world| world.up.len() == 3);
        world.nodes[0].paused_until = world.now + pause;
        world.steps(3_000);
        assert!(world.committed.len() > 20 && world.leader().is_some(), "the ensemble is founded");
    });
}

#[test]
fn a_standalone_server_bootstraps_without_the_setting_if_all_other_voters_are_empty() {
    let mut world = quiet(3, 0, Defects::default());
    world.stand_alone(0);
    world.founder = None;
    assert_eq!(world.start_all(), 0);
}

/// The founder dies when the others have its data, and its own disk does not know yet that it leads.
#[test]
fn bootstrap_completes_after_the_seed_server_crashes() {
    for seed in 0..10 {
        let mut world = quiet(3, seed, Defects::default());
        world.stand_alone(0);
        (0..3).for_each(|at| world.start(at));
        world.until("the others have the data", |world| {
            let saving = &mut world.nodes[0].disk.saving;
            saving.iter_mut().filter(|(_, epochs)| epochs.current > Epoch(1)).for_each(|(done, _)| *done = u64::MAX);
            (1..3).all(|at| world.nodes[at].disk.epochs.current > Epoch(1))
        });
        world.nodes[0].disk.saving.clear();
        world.crash(0);
        world.steps(100);
        world.start(0);
        world.heal();
    }
}

/// Two servers have the old voter set of three voters; one has the new voter set of five, and leads. Each quorum that
/// commits by the new voter set must share a server with each quorum that can elect a leader by the old one.
#[test]
fn a_majority_of_each_active_voter_set_decides() {
    tell_apart(Defect::VotersAsConfigured, 5, 0..8, |world| {
        (0..3).for_each(|at| _ = world.voter_sets.insert(at, vec![0, 1, 2]));
        (0..3).for_each(|at| world.start(at));
        world.steps(1_000);
        // The third server gets the new voter set, and is made to lead.
        world.crash(2);
        world.voter_sets.remove(&2);
        (2..5).for_each(|at| world.start(at));
        world.steps(1_000);
        for _ in 0..20 {
            match world.leader() {
                Some(2) => break,
                Some(leader) => world.zab(leader).renew_epoch(),
                None => {}
            }
            world.steps(300);
        }
        assert_eq!(world.leader(), Some(2));
        world.steps(1_000);
        for (a, b) in [(0, 2), (1, 2)] {
            world.cut_both_ways(a, b);
        }
        world.steps(5_000);
        let leaders = (0..5).filter(|at| world.zab(*at).broadcast().is_some()).count();
        assert!(leaders <= 1, "two leaders");
    });
}

/// Links so long that the promises of an epoch take longer than a candidate waits at first.
#[test]
fn leader_is_elected_over_high_latency_links() {
    tell_apart(Defect::FixedJoinTimeout, 3, 0..3, |world| {
        world.everywhere = [100, 300, 700][world.rng.0 as usize % 3];
        (0..3).for_each(|at| world.start(at));
        world.steps(60_000);
        assert!(world.led(10_000) > 9_900, "no leader with links of {} ms", world.everywhere);
    });
}

/// Three servers become five in the order that operators use: first new ones with the new voter set, then the old ones,
/// one after the other.
#[test]
fn an_ensemble_grows_by_edited_lists_and_rolling_restarts() {
    for seed in 0..10 {
        let mut world = quiet(5, seed, Defects::default());
        (0..3).for_each(|at| _ = world.voter_sets.insert(at, vec![0, 1, 2]));
        (0..3).for_each(|at| world.start(at));
        world.steps(1_000);
        (3..5).for_each(|at| world.start(at));
        for at in [(seed as usize) % 3, (seed as usize + 1) % 3, (seed as usize + 2) % 3] {
            world.steps(500);
            let before = world.committed.len();
            world.crash(at);
            world.steps(200);
            world.voter_sets.remove(&at);
            world.start(at);
            world.steps(1_500);
            assert!(
                world.committed.len() > before + 50,
                "seed {seed}: no writes after server {at} has the new voter set"
            );
        }
        world.heal();
        assert!(world.nodes.iter().all(|node| node.disk.epochs.is_member()), "seed {seed}: all five vote");
        // Any three of the five are enough now.
        let leader = world.leader().expect("all is well");
        world.crash(leader);
        world.crash((leader + 1) % 5);
        let before = world.committed.len();
        world.steps(1_500);
        assert!(world.committed.len() > before + 50, "seed {seed}: three of five go on");
    }
}

#[test]
fn an_ensemble_shrinks_by_edited_lists_and_rolling_restarts() {
    for seed in 0..10 {
        let mut world = quiet(5, seed, Defects::default());
        world.start_all();
        world.crash(3);
        world.crash(4);
        for at in [(seed as usize) % 3, (seed as usize + 1) % 3, (seed as usize + 2) % 3] {
            let before = world.committed.len();
            world.crash(at);
            world.steps(200);
            world.voter_sets.insert(at, vec![0, 1, 2]);
            world.start(at);
            world.steps(1_500);
            assert!(
                world.committed.len() > before + 50,
                "seed {seed}: no writes after server {at} has the new voter set"
            );
        }
        // Any two of the three are enough now, and the servers that have left do not count.
        let leader = world.leader().expect("all is well");
        world.crash(leader);
        let before = world.committed.len();
        world.steps(1_500);
        assert!(world.committed.len() > before + 50, "seed {seed}: two of three go on");
        world.start(3);
        world.start(4);
        world.steps(1_000);
        assert_eq!((3..5).find(|at| world.zab(*at).broadcast().is_some()), None, "seed {seed}: they lead nobody");
    }
}

/// One of three is started without the others in its configuration, and comes back: the transactions that it committed
/// alone must not count as the ensemble's.
#[test]
fn a_member_that_continues_alone_is_a_new_ensemble() {
    tell_apart(Defect::StandaloneKeepsId, 3, 0..8, |world| {
        world.start_all();
        for at in 0..3 {
            world.crash(at);
        }
        // Transactions committed alone are another ensemble's history.
        let before = std::mem::take(&mut world.committed);
        world.voter_sets.insert(0, vec![0]);
        world.start(0);
        world.steps(500);
        assert!(world.leader() == Some(0), "it serves alone");
        world.crash(0);
        world.committed = before;
        world.leaders.clear();
        world.voter_sets.clear();
        world.start(1);
        world.start(2);
        world.steps(1_000);
        world.start(0);
        world.steps(2_000);
        assert!(world.leader().is_some_and(|leader| leader != 0), "the others go on");
    });
}

#[test]
fn leader_is_elected_despite_slow_fsync() {
    tell_apart(Defect::FixedJoinTimeout, 3, 0..4, |world| {
        let leader = world.start_all();
        world.slow_ms = 520 + 100 * (world.rng.0 % 5);
        (0..3).for_each(|at| world.nodes[at].slow_disk = true);
        world.crash(leader);
        world.start(leader);
        world.steps(20_000);
        assert!(world.led(10_000) > 9_000, "with syncs of {} ms nobody leads", world.slow_ms);
    });
}

/// Four of five reach each other. The fifth, which has logged one transaction more than they have, reaches one of them,
/// and its disk is the quickest.
#[test]
fn poorly_connected_server_with_a_longer_history_does_not_block_elections() {
    tell_apart(Defect::LongerHistoryDeposes, 5, 0..10, |world| {
        let (longer, only) = (3, 4);
        world.start_all();
        world.idle = true;
        world.steps(500);
        (0..5).for_each(|at| world.crash(at));
        // It had led, and no other server has its last proposal.
        let disk = &mut world.nodes[longer].disk;
        let (last, zxid) = (disk.last(), disk.last().next().expect("the epoch is long"));
        disk.log.push((zxid, 999_999));
        disk.durable += 1;
        world.nodes[longer].frames.push(one(&FrameHeader { cxid: 999_999, ..header(last, zxid) }));
        for other in (0..5).filter(|other| ![longer, only].contains(other)) {
            world.cut_both_ways(longer, other);
        }
        (0..5).for_each(|at| {
            world.start(at);
            world.nodes[at].slow_disk = at != longer;
        });
        world.idle = false;
        world.steps(5_000);
        assert!(world.led(5_000) > 4_500, "four healthy servers have no leader");
    });
}

/// The learner that is asked whether the leader still leads dies before it answers; another follower is up to date a
/// moment later.
#[test]
fn late_follower_confirms_a_pending_leadership_round() {
    tell_apart(Defect::LateLearnersNotAsked, 3, 0..4, |world| {
        let leader = world.start_all();
        let (first, late) = ((leader + 1) % 3, (leader + 2) % 3);
        world.crash(late);
        world.steps(100);
        world.start(late);
        for time in 0..400 {
            world.idle = time >= 300;
            world.step();
            world.hang(late);
        }
        let up_to_date = |world: &mut World, at: usize| {
            world.zab(leader).learners().iter().any(|learner| learner.id == World::id(at) && learner.up_to_date)
        };
        assert!(up_to_date(world, first) && !up_to_date(world, late));
        let round = world.zab(leader).confirm().expect("others vote");
        world.zab(leader).settle();
        world.carry_out(leader);
        world.crash(first);
        let now = world.now;
        world.nodes[late].disk.writes.iter_mut().for_each(|(done, _)| *done = now);
        world.steps(5_000);
        assert_eq!(world.leader(), Some(leader));
        assert!(world.confirmed.get(&leader).is_some_and(|confirmed| *confirmed >= round), "nobody answers");
    });
}

/// A follower that has deposed a leader loses its epoch record, and with it its promise, and meets the old leader
/// again.
#[test]
fn server_with_a_corrupt_epoch_record_does_not_help_a_deposed_leader() {
    tell_apart(Defect::RecoveringNotConfirmed, 3, 0..30, |world| {
        let old = world.start_all();
        let (lost, third) = ((old + 1) % 3, (old + 2) % 3);
        world.cut.extend([(old, lost), (old, third)]);
        world.steps(200);
        world.cut.extend([(lost, old), (third, old)]);
        world.until("another leader", |world| [lost, third].iter().any(|at| world.zab(*at).broadcast().is_some()));
        world.steps(20);
        world.crash(lost);
        world.nodes[lost] = Node::default();
        world.nodes[lost].disk.epochs = Epochs { standing: Standing::LostData, ..Epochs::default() };
        world.start(lost);
        world.cut = [(lost, third), (third, lost), (old, third), (third, old)].into();
        world.steps(1_000);
        world.heal();
    });
}

/// A follower shows a transaction that only it and the leader have. It loses that before the leader hears of it, is
/// taken up again, and elects the next leader.
#[test]
fn transaction_that_a_follower_delivered_survives_the_loss_of_its_log() {
    tell_apart(Defect::RecoveryEndsEarly, 3, 0..20, |world| {
        let leader = world.start_all();
        world.idle = true;
        world.steps(300);
        let (shows, slow) = ((leader + 1) % 3, (leader + 2) % 3);
        let before = world.committed.len();
        let zxid = world.propose_one(leader);
        // Its disk takes a little longer than the leader's.
        let mut held = 0;
        for _ in 0..300 {
            if world.nodes[shows].delivered > before {
                break;
            }
            world.step();
            world.hang(slow);
            if held < 15 && !world.nodes[shows].disk.writes.is_empty() {
                held += 1;
                // Its acknowledgement is still on its way when it dies.
                world.cut.insert((shows, leader));
                let now = world.now;
                world.nodes[shows].disk.writes.iter_mut().for_each(|(done, _)| *done = now + 3);
            }
        }
        assert_eq!(world.committed.len(), before + 1, "the follower shows it");
        assert!(world.zab(leader).shared.storage.committed() < zxid, "the leader does not know that it is committed");
        world.crash(shows);
        world.cut.clear();
        let disk = &mut world.nodes[shows].disk;
        disk.log.retain(|(zxid_of, _)| *zxid_of < zxid);
        disk.durable = disk.log.len();
        disk.epochs = Epochs { standing: Standing::LostData, ..disk.epochs };
        let last = disk.last();
        world.cut_frames(shows, last);
        world.start(shows);
        for _ in 0..3_000 {
            if !world.nodes[shows].disk.epochs.has_lost_data() {
                break;
            }
            world.step();
            world.hang(slow);
            world.hang(shows);
        }
        // The power fails everywhere, and the leader stays away.
        for at in 0..3 {
            let durable = world.nodes[at].disk.durable;
            if at != leader {
                world.nodes[at].disk.log.truncate(durable);
            }
            world.crash(at);
        }
        world.start(shows);
        world.start(slow);
        world.idle = false;
        world.steps(2_000);
        world.start(leader);
        world.heal();
    });
}

/// All servers are started on copies, of which two lack the end of the log. The disk of the third, which has
/// everything, is there only when the others are about to follow one of themselves.
#[test]
fn one_intact_log_survives_when_the_others_lose_their_tail() {
    tell_apart(Defect::MajorityAfterDataLoss, 3, 0..20, |world| {
        let whole = world.start_all();
        world.steps(500);
        world.idle = true;
        world.steps(200);
        let others = [(whole + 1) % 3, (whole + 2) % 3];
        (0..3).for_each(|at| world.crash(at));
        others.iter().for_each(|at| world.lose_tail(*at));
        let late = std::mem::take(&mut world.nodes[whole]);
        let accepted = late.disk.epochs.accepted;
        (0..3).for_each(|at| world.start(at));
        world.until("the others have promised an epoch", |world| {
            world.nodes[whole].disk.saving.iter_mut().for_each(|(done, _)| *done = u64::MAX);
            others.iter().all(|at| world.nodes[*at].disk.epochs.accepted > accepted)
        });
        world.crash(whole);
        world.nodes[whole] = late;
        world.start(whole);
        world.idle = false;
        world.heal();
    });
}

/// Only one server with data is left, and its operator wants the ensemble to have that data (`ensemble.bootstrap`).
#[test]
fn last_member_with_data_can_bootstrap_the_ensemble_again() {
    for seed in 0..10 {
        let mut world = quiet(3, seed, Defects::default());
        world.start_all();
        world.idle = true;
        world.steps(500);
        (0..3).for_each(|at| world.crash(at));
        (1..3).for_each(|at| world.nodes[at] = Node::default());
        (0..3).for_each(|at| world.start(at));
        world.steps(2_000);
        assert_eq!(world.leader(), None, "seed {seed}: only the operator can know that nobody else has more");
        world.crash(0);
        world.founder = Some(0);
        world.start(0);
        world.idle = false;
        world.heal();
        assert!(world.nodes.iter().all(|node| node.disk.epochs.is_member()));
    }
}

/// An observer that had promised the epoch of a candidate which is never established could not follow the leader that
/// there is instead.
#[test]
fn observer_accepts_an_epoch_only_from_an_established_leader() {
    tell_apart(Defect::ObserversAcceptEarly, 4, 0..4, |world| {
        (0..4).for_each(|at| _ = world.voter_sets.insert(at, vec![0, 1, 2]));
        world.observers.insert(3);
        let leader = world.start_all();
        let before = world.nodes[3].disk.epochs.accepted;
        world.zab(leader).renew_epoch();
        for _ in 0..400 {
            world.step();
            // No voter's disk gets as far as a promise.
            for node in &mut world.nodes[..3] {
                node.disk.saving.iter_mut().for_each(|(done, _)| *done = u64::MAX);
            }
        }
        assert_eq!(world.nodes[3].disk.epochs.accepted, before, "it has promised an epoch that may never be");
    });
}

/// A leader loses its majority, and already has the votes for the next epoch: an observer must not wait in the old one.
#[test]
fn reelected_leader_notifies_observers_that_the_old_epoch_is_over() {
    tell_apart(Defect::EpochEndNotSent, 4, 0..3, |world| {
        (0..4).for_each(|at| _ = world.voter_sets.insert(at, vec![0, 1, 2]));
        world.observers.insert(3);
        let leader = world.start_all();
        let (gone, voter) = ((leader + 1) % 3, (leader + 2) % 3);
        world.crash(gone);
        world.steps(5);
        let (own, from) = (World::id(leader), World::id(voter));
        let zab = world.zab(leader);
        let status = *zab.shared.peers.status(from).expect("it follows");
        zab.message(from, Message::Status(Status { role: RoleStatus::Looking { vote: Some(own) }, ..status }.into()));
        zab.renew_epoch();
        zab.settle();
        assert!(matches!(zab.role, Role::Leading(_)) && zab.broadcast().is_none(), "it is a candidate");
        let mut output = Vec::new();
        zab.take_output(&mut output);
        let told = output.iter().any(|output| {
            let Output::Effect(Effect::Send(to, Message::Status(status))) = output else { return false };
            *to == World::id(3) && matches!(status.role, RoleStatus::Looking { .. })
        });
        assert!(told, "the observer does not hear that the epoch is over");
    });
}

/// One of five voters promises a candidate its epoch, loses its disk before the candidate hears of that, and helps the
/// old leader to commit. Then another voter promises, too.
#[test]
fn an_epoch_that_was_lost_with_its_disk_does_not_count() {
    tell_apart(Defect::StaleEpochAckCounted, 5, 0..20, |world| {
        let old = world.start_all();
        world.idle = true;
        world.steps(300);
        let others: Vec<usize> = (0..5).filter(|at| *at != old).collect();
        let [faithful, wavering, replaced, candidate] = others[..] else { unreachable!("four of five") };
        // Three lose the leader, which does not notice it yet, and elect the candidate. Its question does not get to
        // one of them.
        for at in [wavering, replaced, candidate] {
            world.cut_both_ways(old, at);
            world.zab(at).link_down(World::id(old));
        }
        world.until("a candidate", |world| matches!(world.zab(candidate).role, Role::Leading(_)));
        world.until("a vote", |world| matches!(world.zab(wavering).role, Role::Following(_)));
        world.cut.insert((candidate, wavering));
        let before = world.nodes[faithful].disk.epochs.accepted;
        world.until("a promise", |world| world.nodes[replaced].disk.epochs.accepted > before);
        world.steps(5);
        // The wavering server goes back to the old leader, which the candidate does not notice yet.
        world.cut_both_ways(candidate, wavering);
        world.zab(wavering).link_down(World::id(candidate));
        for at in [wavering, replaced] {
            world.cut.retain(|(a, b)| ![(old, at), (at, old)].contains(&(*a, *b)));
            world.unlink(old, at);
        }
        // The other server has lost its disk, and its promise. The candidate still believes in its link.
        (0..5).filter(|at| *at != candidate).for_each(|at| world.unlink(replaced, at));
        world.nodes[replaced] = Node::default();
        world.start(replaced);
        for _ in 0..150 {
            if world.nodes[replaced].disk.epochs.is_member() {
                break;
            }
            world.step();
        }
        let committed = world.committed.len();
        world.cut.insert((old, wavering));
        if world.zab(old).broadcast().is_some() {
            world.propose_one(old);
        }
        world.steps(30);
        // The wavering server leaves the old leader for the candidate, before the candidate checks its support.
        world.until("the candidate has looked", |world| world.now % 20 == candidate as u64);
        world.cut_both_ways(old, wavering);
        world.unlink(old, wavering);
        world.unlink(candidate, wavering);
        world.cut.retain(|(a, b)| ![(candidate, wavering), (wavering, candidate)].contains(&(*a, *b)));
        world.steps(12);
        world.cut_both_ways(old, faithful);
        world.unlink(old, faithful);
        world.steps(600);
        // By now all have noticed which links are gone.
        [old, replaced].into_iter().for_each(|at| world.unlink(candidate, at));
        world.idle = false;
        world.heal();
        assert!(world.committed.len() > committed);
    });
}

/// The leader of a new ensemble loses its disk when it has committed a transaction with a server that is no member yet.
/// Then all three are reachable, and none is a member, as if there had never been any data.
#[test]
fn first_commit_waits_until_a_majority_are_members() {
    tell_apart(Defect::CountedBeforeMember, 3, 0..10, |world| {
        world.idle = true;
        (0..3).for_each(|at| world.start(at));
        let mut proposed = false;
        for _ in 0..400 {
            world.step();
            world.hang(1);
            world.nodes[1].disk.saving.iter_mut().for_each(|(done, _)| *done = u64::MAX);
            let joins = world.nodes[0].disk.saving.iter_mut().filter(|(_, epochs)| epochs.is_member());
            joins.for_each(|(done, _)| *done = u64::MAX);
            if !proposed && world.leader() == Some(2) {
                world.propose_one(2);
                proposed = true;
            }
        }
        assert!(proposed, "the one with the highest number founds the ensemble");
        if world.committed.is_empty() {
            let now = world.now;
            world.nodes[0].disk.saving.iter_mut().for_each(|(done, _)| *done = now);
            return world.until("the member's acknowledgement counts", |world| world.committed.len() == 1);
        }
        (0..3).for_each(|at| world.crash(at));
        world.nodes[2] = Node::default();
        // The server with the transaction is far away, and has no links yet when the others see it.
        world.far = 30;
        (0..3).for_each(|at| world.start(at));
        world.steps(1_000);
        world.far = 0;
        world.idle = false;
        world.heal();
    });
}

/// A server has promised epochs of another ensemble before its disk was damaged. An epoch that is newer than its
/// promise must be found at once, not one by one: each attempt interrupts the ensemble.
#[test]
fn accepted_epoch_from_another_ensemble_causes_few_elections() {
    for (seed, far) in [0, 0, 0, 12, 12, 40, 40, 100, 100].into_iter().enumerate() {
        let mut world = quiet(3, seed as u64, Defects::default());
        world.far = far;
        world.start_all();
        world.crash(0);
        world.nodes[0] = Node::default();
        world.nodes[0].disk.epochs =
            Epochs { accepted: Epoch(1_000), ensemble: 8, standing: Standing::LostData, ..Epochs::default() };
        world.steps(2_000);
        let before = world.leaders.len();
        world.start(0);
        world.heal();
        let leaders = world.leaders.len() - before;
        assert!(leaders <= 3, "seed {seed}: {leaders} leaders, one after the other");
    }
}
