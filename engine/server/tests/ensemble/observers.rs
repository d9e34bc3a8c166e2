//! A fourth server that serves clients and does not vote.

use crate::support::client::Client;
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::load::{Load, check, check_written};
use crate::support::server::Settings;
use crate::support::wait_until;

const OBSERVER: usize = 3;

fn with_an_observer(steady: bool, settings: Settings<'_>) -> Ensemble {
    Ensemble::of(&Plan { observers: 1, steady, settings, ..Plan::default() })
}

#[test]
fn observer_clients_read_and_write_across_leader_failures() {
    let mut ensemble = with_an_observer(false, HOLD);
    assert_eq!(ensemble[OBSERVER].mode().as_deref(), Some("observer"));
    let writers = Load::start(&[ensemble[OBSERVER].addr()], 4, "");
    for _ in 0..2 {
        writers.progress(200);
        let leader = ensemble.leader();
        ensemble[leader].kill();
        writers.progress(200);
        ensemble[leader].restart();
    }
    check(&ensemble, [writers]);
    let mut here = Client::connect(ensemble[OBSERVER].addr());
    here.create("/here", b"1", 1).unwrap();
    assert_eq!(here.get("/here", false).unwrap().0.as_deref(), Some(&b"1"[..]));
    let mut there = Client::connect(ensemble[ensemble.leader()].addr());
    there.sync("/").unwrap();
    assert_eq!(there.exists("/here", true).unwrap().ephemeral_owner, here.session);
    here.close();
    assert_eq!(there.event().path, "/here");
}

/// An observer does not keep a leader in office either: only one voter is left, the leader or a follower.
#[test]
fn an_observer_does_not_elect_a_leader() {
    // Servers drop their clients only after a time in which two connected voters would have elected a leader.
    let mut ensemble = with_an_observer(false, &[("ensemble.hold.clients.ms", "5000")]);
    for leads in [true, false] {
        let writers = Load::start(&[ensemble[OBSERVER].addr()], 2, &leads.to_string());
        writers.progress(100);
        let voter = (ensemble.leader() + usize::from(!leads)) % 3;
        (1..3).for_each(|other| ensemble[(voter + other) % 3].kill());
        writers.wait_until_disconnected();
        for at in [voter, OBSERVER] {
            ensemble[at].wait_until_without_leader();
        }
        let written = writers.stop();
        (1..3).for_each(|other| ensemble[(voter + other) % 3].launch());
        ensemble.wait_until_serving();
        assert!(ensemble.leader() < OBSERVER);
        check_written(&ensemble, &written);
    }
}

#[test]
fn observer_restart_loses_no_write_and_causes_no_election() {
    let mut ensemble = with_an_observer(true, HOLD);
    let leader = ensemble.leader();
    let voters = ensemble.addrs_without(OBSERVER);
    let writers = Load::start(&voters, 3, "");
    let moving = Load::moving(&[ensemble[OBSERVER].addr(), voters[0]], 2, "", 0);
    for wiped in [false, true] {
        [&writers, &moving].into_iter().for_each(|load| load.progress(200));
        ensemble[OBSERVER].kill();
        if wiped {
            ensemble[OBSERVER].wipe();
        }
        [&writers, &moving].into_iter().for_each(|load| load.progress(200));
        ensemble[OBSERVER].restart();
    }
    assert_eq!(ensemble.leader(), leader, "nobody had a reason to elect");
    assert!(check(&ensemble, [writers, moving]) > 0, "the observer had a client");
}

/// Two observers spread over the two followers, also after a time in which there was only one.
#[test]
fn observers_follow_followers_if_a_port_for_them_is_set() {
    // An observer changes over to a follower that has been back for this many ticks.
    let settings = [HOLD, &[("observerMasterPort", "2191"), ("tickTime", "1000"), ("initLimit", "2")]].concat();
    let mut ensemble = Ensemble::of(&Plan { observers: 2, steady: false, settings: &settings, ..Plan::default() });
    let observers = [3, 4].map(|at| ensemble[at].addr());
    let writers = Load::start(&observers, 4, "");
    let wait_until_balanced = |ensemble: &Ensemble, leader: usize| {
        wait_until("each follower has an observer", || {
            let sources = [3, 4].map(|at| ensemble[at].metric_if_serving("observer_master_id"));
            sources[0] != sources[1] && !sources.contains(&None) && !sources.contains(&Some(leader as i64 + 1))
        });
    };
    for _ in 0..3 {
        writers.progress(200);
        let leader = ensemble.leader();
        wait_until_balanced(&ensemble, leader);
        ensemble[leader].kill();
        writers.progress(200);
        ensemble[leader].restart();
        ensemble.wait_until_serving();
    }
    // An observer accepts no new session while it changes over.
    wait_until_balanced(&ensemble, ensemble.leader());
    check(&ensemble, [writers]);
}
