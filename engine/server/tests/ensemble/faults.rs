//! Servers that are killed, stopped, paused or partitioned, and disks that are gone.
//!
//! `RINGKEEPER_LEADER_KILLS` sets how often the leader is killed.

use crate::support::client::{Client, Item, get_body};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::load::{Load, Written, check, check_written};
use crate::support::network::Network;
use crate::support::wire::{ConnectRequest, Dec, Enc, op};
use crate::support::{env_number, skipped, wait_until};
use std::time::Duration;

/// Takes the leader away (`remove`) until the other servers have a new one, then brings it back (`comes_back`). Clients
/// of the other servers must notice nothing, moving clients keep their sessions, and writes that the old leader
/// acknowledged are kept.
fn without_its_leader<T>(
    ensemble: &mut Ensemble,
    name: &str,
    remove: impl FnOnce(&mut Ensemble, usize) -> T,
    comes_back: impl FnOnce(&mut Ensemble, usize, T),
) {
    let leader = ensemble.leader();
    let writers = Load::start(&ensemble.addrs_without(leader), 4, name);
    let its_own = Load::start(&[ensemble[leader].addr()], 2, &format!("own-{name}"));
    // The first moving client starts at the leader.
    let mut addrs = ensemble.addrs();
    addrs.rotate_left(leader);
    let moving = Load::moving(&addrs, 3, name, 0);
    [&writers, &its_own, &moving].into_iter().for_each(|load| load.progress(100));
    let gone = remove(ensemble, leader);
    ensemble.leader_without(leader);
    [&writers, &moving].into_iter().for_each(|load| load.progress(200));
    comes_back(ensemble, leader, gone);
    ensemble[leader].wait_until_serving();
    writers.progress(100);
    // Clients of the old leader have lost their connections, or all their requests were executed in the end.
    let its_own = its_own.stop();
    check(ensemble, [writers, moving]);
    check_written(ensemble, &its_own);
}

#[test]
fn leader_kill_causes_no_errors_for_clients_of_followers() {
    let mut ensemble = Ensemble::start();
    for round in 0..env_number("RINGKEEPER_LEADER_KILLS", 3) {
        let restart = |ensemble: &mut Ensemble, at: usize, ()| ensemble[at].restart();
        without_its_leader(&mut ensemble, &format!("kill-{round}"), |ensemble, at| ensemble[at].kill(), restart);
    }
}

#[test]
fn acknowledged_writes_survive_killing_all_servers() {
    let mut ensemble = Ensemble::start();
    let mut written: Vec<Written> = Vec::new();
    for round in 0..3 {
        let writers = Load::start(&ensemble.addrs(), 6, &round.to_string());
        writers.progress(500);
        ensemble.kill_all();
        writers.wait_until_disconnected();
        written.extend(writers.stop());
        ensemble.launch_all();
        check_written(&ensemble, &written);
    }
}

#[test]
fn server_with_a_replaced_disk_recovers_from_its_peers() {
    let mut ensemble = Ensemble::start();
    let follower = (ensemble.leader() + 1) % 3;
    let writers = Load::start(&ensemble.addrs_without(follower), 4, "");
    writers.progress(500);
    ensemble[follower].kill();
    ensemble[follower].wipe();
    ensemble[follower].restart();
    writers.progress(100);
    check(&ensemble, [writers]);
}

/// Servers are asked to stop, one after the other, as for an upgrade: a leader hands over.
#[test]
fn rolling_restarts_under_load_lose_no_write_and_no_session() {
    let mut ensemble = Ensemble::start();
    // Settled clients move only when they must, restless ones all the time: so every server has clients when it is stopped.
    let loads =
        [("settled", 0), ("restless", 100)].map(|(name, moves)| Load::moving(&ensemble.addrs(), 3, name, moves));
    for round in 0..2 {
        for at in 0..3 {
            let others = Load::start(&ensemble.addrs_without(at), 2, &format!("{round}-{at}"));
            let progress = || loads.iter().chain([&others]).for_each(|load| load.progress(100));
            progress();
            ensemble[at].stop();
            progress();
            ensemble[at].restart();
            assert!(others.stop().iter().all(Written::is_uninterrupted), "a connection to another server was lost");
        }
    }
    assert!(check(&ensemble, loads) > 6, "a server that stops ends its connections");
}

// SIGSTOP: a server is paused, and resumes in its former role.

const BAD_VERSION: i32 = -103;

/// Longer than any timeout between servers, and than servers hold clients without a leader.
const LONG: Duration = Duration::from_secs(22);

#[test]
fn a_leader_that_was_paused_acknowledges_nothing_and_comes_back_as_a_follower() {
    let mut ensemble = Ensemble::start();
    for (name, time) in [("short", Duration::ZERO), ("long", LONG)] {
        let node = format!("/{name}");
        let sleeps = |ensemble: &mut Ensemble, leader: usize| {
            let mut witnesses = [(); 2].map(|()| Client::connect(ensemble[leader].addr()));
            witnesses[0].create(&node, b"", 0).unwrap();
            ensemble[leader].pause();
            // The leader reads these requests when it resumes: it must not respond to them from its old state.
            witnesses[0].send(op::SET_DATA, &Enc::new().str(&node).buf(Some(b"leader")).i32(0).0);
            for witness in &mut witnesses {
                witness.send(op::SYNC, &Enc::new().str(&node).0);
                witness.send(op::GET_DATA, &get_body(&node).0);
            }
            witnesses
        };
        let wakes = |ensemble: &mut Ensemble, leader: usize, [mut writing, mut reading]: [Client; 2]| {
            let mut other = Client::connect(ensemble[(leader + 1) % 3].addr());
            other.set(&node, b"majority", 0).expect("the node is as the witness made it");
            std::thread::sleep(time);
            ensemble[leader].resume();
            if let Item::Reply(set, _) = writing.item() {
                assert_eq!(set.err, BAD_VERSION, "the node has been written in the meantime");
            }
            reads_what_the_majority_wrote(&mut writing);
            reads_what_the_majority_wrote(&mut reading);
        };
        without_its_leader(&mut ensemble, name, sleeps, wakes);
    }
}

/// Checks the replies to sync and getData, if there are any: they must show the majority's write.
fn reads_what_the_majority_wrote(witness: &mut Client) {
    let Item::Reply(sync, _) = witness.item() else { return };
    assert_eq!(sync.err, 0);
    let Item::Reply(get, body) = witness.item() else { return };
    assert_eq!((get.err, Dec(&body).buf().unwrap()), (0, Some(&b"majority"[..])));
}

/// A network between the servers that loses packets, while clients reach every server.
#[test]
fn partitioned_leader_acknowledges_nothing_while_the_majority_continues() {
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(reason) => return skipped("partitioned_leader_acknowledges_nothing_while_the_majority_continues", &reason),
    };
    let plan = Plan { steady: false, settings: HOLD, network: Some(&network), ..Plan::default() };
    let mut ensemble = Ensemble::of(&plan);
    // Packets from the leader are lost, or those to it, or both.
    for (name, from_it, to_it) in [("from", true, false), ("to", false, true), ("both", true, true)] {
        let lost = |leader: usize| {
            let others = (0..3).filter(move |at| *at != leader);
            let ways = others.flat_map(move |other| [(from_it, leader, other), (to_it, other, leader)]);
            ways.filter(|(is_lost, ..)| *is_lost).map(|(_, from, to)| (from, to))
        };
        without_its_leader(
            &mut ensemble,
            name,
            |_, leader| lost(leader).for_each(|(from, to)| network.lose_packets(from, to)),
            |ensemble, leader, ()| {
                if from_it && to_it {
                    ensemble[leader].wait_until_without_leader();
                }
                lost(leader).for_each(|(from, to)| network.deliver_packets(from, to));
            },
        );
    }
}

/// Otherwise two clients could hold a lock: one at the follower that is partitioned, and one to which the majority has given it.
#[test]
fn client_of_a_partitioned_follower_is_disconnected_before_its_session_expires() {
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(reason) => {
            return skipped("client_of_a_partitioned_follower_is_disconnected_before_its_session_expires", &reason);
        }
    };
    let plan = Plan { steady: false, settings: HOLD, network: Some(&network), ..Plan::default() };
    let ensemble = Ensemble::of(&plan);
    let (follower, other) = ((ensemble.leader() + 1) % 3, (ensemble.leader() + 2) % 3);
    let four_seconds = ConnectRequest { timeout_ms: 4_000, ..ConnectRequest::default() };
    let mut holder = Client::connect_with(ensemble[follower].addr(), &four_seconds).unwrap();
    let mut waiting = Client::connect(ensemble[other].addr());
    holder.create("/lock", b"", 1).unwrap();
    waiting.sync("/").unwrap();
    for at in (0..3).filter(|at| *at != follower) {
        network.lose_packets(at, follower);
        network.lose_packets(follower, at);
    }
    while holder.ping().is_ok() {
        waiting.exists("/lock", false).expect("its holder's server still answers");
        std::thread::sleep(Duration::from_millis(50));
    }
    waiting.exists("/lock", false).expect("the holder was let go in time");
    wait_until("the lock is free", || waiting.exists("/lock", false).is_err());
}
