//! Tests servers that have fallen far behind, or have a corrupt disk: they get the missing data from the others, which
//! continue meanwhile.

mod bootstrap;
mod copies;
mod corruption;
mod disks;
mod divergence;

use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::load::{Load, check, check_written};
use crate::support::server::Settings;

/// Starts three servers with these settings in addition to the common ones, and waits until they serve.
fn started(settings: Settings<'_>) -> Ensemble {
    Ensemble::of(&Plan { settings: &[HOLD, settings].concat(), ..Plan::default() })
}

/// Checks that no server has sent a snapshot to another one.
fn no_state_was_sent(ensemble: &Ensemble, leader: usize) {
    assert!(ensemble[leader].metric("snap_count") == 0 && ensemble[leader].metric("diff_count") >= 1);
    assert!(!ensemble.iter().any(|server| server.has_logged(&["sending a snapshot to the learner"])));
}

#[test]
fn follower_behind_the_in_memory_history_catches_up_from_the_log_under_load() {
    let mut ensemble = started(&[("ensemble.history.bytes", "65536")]);
    let leader = ensemble.leader();
    let follower = (leader + 1) % 3;
    let writers = Load::start(&ensemble.addrs_without(follower), 4, "");
    writers.progress(200);
    ensemble[follower].kill();
    // Each of these is more than a hundred bytes.
    writers.progress(3_000);
    ensemble[follower].restart();
    writers.progress(200);
    check(&ensemble, [writers]);
    let learner = format!("learner={}", follower + 1);
    ensemble[leader].assert_logged(&["learner synchronised", &learner, "DIFF", "source=\"log\""]);
    no_state_was_sent(&ensemble, leader);
}

#[test]
fn follower_catches_up_from_the_log_after_the_others_restarted() {
    let mut ensemble = started(&[]);
    let follower = (ensemble.leader() + 1) % 3;
    let writers = Load::start(&ensemble.addrs_without(follower), 4, "");
    writers.progress(300);
    ensemble[follower].kill();
    writers.progress(300);
    let written = writers.stop();
    let others = [(follower + 1) % 3, (follower + 2) % 3];
    others.into_iter().for_each(|at| ensemble[at].stop());
    others.into_iter().for_each(|at| ensemble[at].launch());
    let leader = ensemble.leader();
    ensemble[follower].restart();
    check_written(&ensemble, &written);
    no_state_was_sent(&ensemble, leader);
}
