//! A few seeds of each mode, every scenario, and the promise that equal seeds make equal runs. Thousands of seeds are run
//! by the program itself: `.ci/test` does.

#![allow(clippy::unwrap_used, reason = "failing here is what a test is for")]

use ringkeeper_sim::operator;
use ringkeeper_sim::plan::{Mode, Plan};
use ringkeeper_sim::scenario;
use ringkeeper_sim::scenario::SCENARIOS;

fn run(mode: Mode, seeds: std::ops::Range<u64>) {
    for seed in seeds {
        if let Err(what) = scenario::run_seed(seed, mode) {
            panic!("{}{what}", Plan::of(seed, mode));
        }
    }
}

#[test]
fn safety_holds_under_faults() {
    run(Mode::Safety, 0..20);
}

#[test]
fn liveness_holds_for_an_undisturbed_quorum() {
    run(Mode::Liveness, 0..10);
}

#[test]
fn degraded_ensembles_keep_writing_expiring_and_catching_up() {
    run(Mode::Degraded, 0..10);
}

#[test]
fn memory_pressure_contains_growth_at_every_level() {
    let mut seen = ringkeeper_sim::trace::Seen::default();
    for seed in 0..12 {
        seen.merge(&scenario::run_seed(seed, Mode::Memory).unwrap_or_else(|what| panic!("seed {seed}: {what}")).seen);
    }
    let levels = ["moderate memory pressure", "high memory pressure", "severe memory pressure at a peak"];
    for what in
        levels.into_iter().chain(["memory pressure ended", "ticks under a follower's pressure", "growth rejected"])
    {
        assert!(seen.times(what) > 0, "never happened: {what}");
    }
}

/// These seeds meet the same situations again, as long as the servers take the same steps.
#[test]
fn regression_seeds_pass() {
    // After an outage, old messages on an ended link passed for contact, and the end of that link for a lost quorum.
    scenario::run_seed(9_406_444, Mode::Degraded).unwrap();
    // A follower that began again, while its requests waited for a restore, handed them over a second time.
    scenario::run_seed(6_003_712, Mode::Liveness).unwrap();
    // A rule of the simulator: a leader is established late, while the others, whom it cannot hear, have gone on.
    scenario::run_seed(5_004_026, Mode::Liveness).unwrap();
    // A follower whose history was cut back to nothing joined the new epoch before its disk had forgotten the rest.
    scenario::run_seed(7_103_260, Mode::Safety).unwrap();
    // An observer waited in an epoch whose leader had gone on to the next one within one iteration.
    scenario::run_seed(30_121, Mode::Safety).unwrap();
    // The old copy of a damaged epoch record, from before there was an ensemble, passed for the record of a member.
    scenario::run_seed(19_074, Mode::Safety).unwrap();
    // The server with the longest history was far away, so that one whose disk hung was elected again and again.
    scenario::run_seed(20_023_288, Mode::Liveness).unwrap();
    // An observer that had run alone could not follow the older epoch of its former ensemble, and did not say what helps.
    scenario::run_seed(20_030_842, Mode::Liveness).unwrap();
    // One of three had been standalone, and another one, about to be taken up, did not vote with the third.
    scenario::run_seed(20_121_148, Mode::Liveness).unwrap();
    // An observer waited for ever for a follower whose disk was full to send it the rest.
    scenario::run_seed(20_428_530, Mode::Liveness).unwrap();
    // A rule of the simulator: an operator adds voters when all others may vote.
    scenario::run_seed(10_735_509, Mode::Safety).unwrap();
    // All servers voted for one that reached a quorum only with servers that had lost their disks.
    scenario::run_seed(25_922, Mode::Safety).unwrap();
    // The leader had a follower's log truncated in the iteration in which that reported the removed part as durable.
    scenario::run_seed(51_858, Mode::Safety).unwrap();
    // A server that had lost its disk helped a leader whom it had deposed to commit.
    scenario::run_seed(7_008_076, Mode::Safety).unwrap();
    // The only new voter was restarted, and each leader stepped down before that server had taken the new voters.
    scenario::run_seed(1_920_000_030_544, Mode::Membership).unwrap();
    // A rule of the simulator: a history that has lost its ensemble ID is replaced by an older snapshot.
    scenario::run_seed(1_920_000_010_734, Mode::Safety).unwrap();
    // A rule of the simulator: the faults end before a standalone server has finished its first fsync.
    scenario::run_seed(1_799_094_192_509, Mode::Safety).unwrap();
    // A rule of the simulator: a snapshot whose announcement is lost in an outage has not begun to be transferred.
    scenario::run_seed(1_940_000_000_228, Mode::Degraded).unwrap();
}

/// The former leader returned with an uncommitted tail while the other voters were still storing the new epoch.
#[test]
fn a_longer_history_does_not_end_a_candidacy_on_equally_slow_disks() {
    scenario::run_seed(2_150_000_020_869, Mode::Degraded).unwrap();
}

#[test]
fn ping_may_overtake_requests_that_waited_through_a_failover() {
    scenario::run_seed(1_798_592_400_376, Mode::Liveness).unwrap();
}

/// With an fsync of 1 s and one expensive request per commit, new sessions overtook an older one again and again.
#[test]
fn no_client_of_a_saturated_ensemble_starves() {
    for seed in [1_798_374_283_172, 52_039_637, 52_042_737] {
        scenario::run_seed(seed, Mode::Liveness).unwrap();
    }
}

#[test]
fn operator_procedures_preserve_invariants() {
    // A server that was restarted during its first catch-up went on without the replicated members. And servers
    // overwrote the edited addresses in their files just before they crashed. And a rule of the simulator: the operator
    // corrects an outdated file if writes stall.
    for seed in (0..20).chain([1_666, 1_720_803, 1_800_759]) {
        if let Err(what) = operator::run(operator::Plan::of(seed), false) {
            panic!("seed {seed}: {what}");
        }
    }
}

#[test]
fn power_failures_lose_nothing_that_a_quorum_has_fsynced() {
    // A server kept the commit point of lost writes after its leader's snapshot had replaced them. And a rule of the
    // simulator: a write was fsynced on a server that crashed before the end of its catch-up.
    for seed in (0..20).chain([126_206_655, 126_307_588]) {
        if let Err(what) = operator::run(operator::Plan::for_durability(seed), false) {
            panic!("seed {seed}: {what}");
        }
    }
}

#[test]
fn a_seed_makes_the_same_run_every_time() {
    for seed in 0..5 {
        for mode in [Mode::Safety, Mode::Liveness] {
            let first = scenario::run_seed(seed, mode).unwrap();
            assert_eq!(scenario::run_seed(seed, mode).unwrap(), first, "seed {seed}, {mode:?}");
        }
    }
}

#[test]
fn different_seeds_make_different_runs() {
    let one = scenario::run_seed(1, Mode::Safety).unwrap();
    let other = scenario::run_seed(2, Mode::Safety).unwrap();
    assert_ne!(one.hash, other.hash);
}

#[test]
fn plan_runs_with_one_fault_removed() {
    let plan = Plan::of(7, Mode::Safety);
    assert!(plan.faults.len() > 2, "{plan}");
    let fewer = Plan { faults: plan.faults[1..].to_vec(), ..plan.clone() };
    assert_eq!(fewer.faults[0], plan.faults[1]);
    scenario::run(fewer, false).unwrap();
}

#[test]
fn every_scripted_scenario_passes() {
    for scenario in SCENARIOS {
        if let Err(what) = scenario.run(8, false) {
            panic!("{}: {what}", scenario.name);
        }
    }
}
