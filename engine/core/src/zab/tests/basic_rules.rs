//! The rules of ZAB itself. Each test breaks one with an injected bug, and shows that a run notices it;
//! `consensus_holds_for_every_seed` shows that they pass otherwise.

use super::schedules::tell_apart;
use super::*;
use core::ops::Range;

/// Asserts that a run with one of these seeds fails because of the bug. A bug that few random runs show needs a
/// scripted schedule instead.
fn assert_is_noticed(defect: Defect, seeds: Range<u64>) {
    let found = seeds.clone().find_map(|seed| Some((seed, run(seed, Defects::injected(defect)).err()?)));
    let (seed, why) = found.unwrap_or_else(|| panic!("{defect:?} goes unnoticed for the seeds {seeds:?}"));
    println!("{defect:?}: seed {seed}: {why}");
}

/// Asserts that the bug violates this invariant of a single server.
fn assert_violates(defect: Defect, invariant: &str) {
    let failures = (0..20).filter_map(|seed| {
        let panic = std::panic::catch_unwind(|| {
            let mut world = World::new(seed, Defects::injected(defect));
            world.always_checks_invariants = true;
            world.run();
        });
        panic.err()?.downcast::<String>().ok()
    });
    assert!(failures.into_iter().any(|why| why.ends_with(invariant)), "{defect:?} does not violate: {invariant}");
}

#[test]
fn a_commit_needs_a_quorum() {
    assert_is_noticed(Defect::CommitWithoutQuorum, 0..20);
    assert_violates(Defect::CommitWithoutQuorum, "a leader commits only what a quorum has acknowledged");
}

#[test]
fn an_acknowledgement_waits_for_the_disk() {
    assert_is_noticed(Defect::AckBeforeDurable, 0..50);
    assert_violates(Defect::AckBeforeDurable, "a learner acknowledges only durable transactions");
}

#[test]
fn an_epoch_is_durable_before_it_is_acknowledged() {
    assert_violates(Defect::AcceptedEpochNotDurable, "AckEpoch follows the durable accepted epoch");
}

#[test]
fn learner_truncates_transactions_that_the_leader_lacks() {
    assert_is_noticed(Defect::NoTruncation, 0..20);
}

#[test]
fn a_voter_with_a_longer_history_does_not_count() {
    assert_is_noticed(Defect::ElectionIgnoresZxid, 0..400);
}

/// A follower that is behind joins a new leader, and the power fails while it writes what it has missed. With the new epoch
/// as its current one, it would win the next election against a server that has everything.
#[test]
fn the_history_is_durable_before_the_current_epoch() {
    tell_apart(Defect::NewLeaderBeforeHistory, 3, 0..5, |world| {
        let leader = world.start_all();
        let (behind, complete) = ((leader + 1) % 3, (leader + 2) % 3);
        world.crash(behind);
        world.steps(300);
        world.crash(complete);
        world.crash(leader);
        world.start(leader);
        world.start(behind);
        for _ in 0..1_000 {
            world.step();
            world.hang(behind);
        }
        let disk = &mut world.nodes[behind].disk;
        assert!(disk.log.len() > disk.durable, "it has received what it has missed");
        disk.log.truncate(disk.durable);
        world.crash(behind);
        world.crash(leader);
        world.start(behind);
        world.start(complete);
        world.until("one of them leads", |world| world.leader().is_some());
        world.heal();
    });
}

#[test]
fn a_leader_counts_only_learners_as_its_support() {
    assert_is_noticed(Defect::StaleSupport, 0..200);
}

#[test]
fn a_server_that_has_lost_data_does_not_vote() {
    assert_is_noticed(Defect::VotesAfterDataLoss, 0..200);
}
