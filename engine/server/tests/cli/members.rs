//! Tests `ringkeeper members` with an ensemble that grows, shrinks and gets another server.

use crate::support::client::{Client, Fault};
use crate::support::ensemble::{Ensemble, Plan};
use crate::support::program::{assert_fails, json_object, ringkeeper, transfer_leadership};
use crate::support::server::{SUPER, Server};
use crate::support::{SetOnDrop, wait_for, wait_until};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Servers that are members from the start; the others join.
const INITIAL_MEMBERS: usize = 3;

/// Prepares five servers. The initial members know only each other, and each of the others knows those with lower ids and itself.
fn prepare_servers() -> Ensemble {
    let settings = [("reconfigEnabled", "true"), ("audit.enable", "true"), SUPER];
    let mut ensemble =
        Ensemble::prepare(&Plan { voters: 5, client_ports: true, settings: &settings, ..Plan::default() });
    let lines: Vec<String> = ensemble[0].members.lines().map(|line| format!("{line}\n")).collect();
    for (at, server) in ensemble.iter_mut().enumerate() {
        server.members = lines[..INITIAL_MEMBERS.max(at + 1)].concat();
    }
    ensemble[..INITIAL_MEMBERS].iter_mut().for_each(Server::launch);
    ensemble[..INITIAL_MEMBERS].iter().for_each(Server::wait_until_serving);
    ensemble
}

/// Returns the ids of the members in the list.
fn ids(list: &Value) -> Vec<u64> {
    let members = list["servers"].as_array().unwrap().iter().filter(|server| server["member"] == json!(true));
    members.map(|server| server["id"].as_u64().unwrap()).collect()
}

#[test]
fn members_are_listed_added_replaced_and_removed() {
    let mut ensemble = prepare_servers();
    let lines: Vec<String> = (3..5).map(|at| ensemble[at].members.lines().last().unwrap().to_owned()).collect();
    let one = ensemble[1].addr().to_string();
    let list = || json_object(&[&"members", &"-s", &one]);
    wait_until("the servers have agreed on their members", || list()["version"] != json!("0"));
    let first = list();
    assert_eq!(ids(&first), [1, 2, 3], "{first}");
    let serving = first["servers"].as_array().unwrap().iter().filter(|server| server["state"] == json!("serving"));
    assert_eq!(serving.count(), 3, "{first}");

    assert_fails(&[&"members", &"-s", &one, &"add", &lines[0]], "server 4 cannot join yet: ");
    assert_eq!(list()["version"], first["version"]);
    ensemble[3].launch();
    ensemble[3].wait_until_without_leader();
    let anonymous = ringkeeper(&[&"members", &"-s", &one, &"add", &lines[0]]);
    assert!(
        anonymous.status == Some(1) && anonymous.err.contains("WRITE permission on /zookeeper/config"),
        "{anonymous:?}"
    );
    let grown = json_object(&[&"members", &"-s", &one, &"add", &lines[0]]);
    assert_eq!((ids(&grown), &grown["undo"]), (vec![1, 2, 3, 4], &json!([["remove", "4"]])));

    ensemble[4].launch();
    ensemble[4].wait_until_without_leader();
    let replaced = json_object(&[&"members", &"-s", &one, &"replace", &"1", &lines[1]]);
    assert_eq!(ids(&replaced), [2, 3, 4, 5], "{replaced}");
    assert_eq!((&replaced["undo"][0][0], &replaced["undo"][0][1]), (&json!("replace"), &json!("5")));
    ensemble[0].stop();
    let shrunk = json_object(&[&"members", &"-s", &one, &"remove", &"4"]);
    assert_eq!(ids(&shrunk), [2, 3, 5], "{shrunk}");

    // The address of a removed server that has stopped is not taken for a member that is down.
    let with_removed = format!("{one},{}", ensemble[0].addr());
    for command in ["status", "members"] {
        wait_until("the address is called no member", || {
            let out = ringkeeper(&[&command, &"-s", &with_removed]).out;
            out.contains(&format!("next: {} is not a member", ensemble[0].addr())) && !out.contains("next: start")
        });
    }

    // Monitoring follows, and the audit log has who did it.
    let version = format!("version={}\n", shrunk["version"].as_str().unwrap());
    wait_until("all servers show the new members", || {
        ensemble[1..].iter().all(|server| server.query("conf").contains(&version))
    });
    assert_eq!(ensemble[4].metric("quorum_size"), 3);
    ensemble[1].assert_logged(&["user=127.0.0.1,super", "operation=reconfig", "result=success"]);
    ensemble[1].assert_logged(&["user=127.0.0.1\t", "operation=reconfig", "result=failure"]);
}

#[test]
fn an_observer_is_promoted_in_two_steps_where_its_vote_is_needed() {
    let settings = [("reconfigEnabled", "true"), ("standaloneEnabled", "false"), SUPER];
    let ensemble =
        Ensemble::of(&Plan { voters: 1, observers: 1, client_ports: true, settings: &settings, ..Plan::default() });
    let one = ensemble[0].addr().to_string();
    let role = |list: &Value| list["servers"][1]["role"].clone();
    wait_until("the servers have agreed on their members", || {
        json_object(&[&"members", &"-s", &one])["version"] != json!("0")
    });
    assert_eq!(role(&json_object(&[&"members", &"-s", &one, &"promote", &"2"])), json!("participant"));
    assert_eq!(role(&json_object(&[&"members", &"-s", &one, &"demote", &"2"])), json!("observer"));
    assert_fails(&[&"members", &"-s", &one, &"remove", &"1"], "the change would leave no voters");
}

#[test]
fn leadership_transfer_to_an_unfit_server_is_rejected_with_the_reason() {
    let settings = [("audit.enable", "true"), SUPER];
    let mut ensemble =
        Ensemble::of(&Plan { voters: 3, observers: 1, client_ports: true, settings: &settings, ..Plan::default() });
    let leader = ensemble.leader();
    let (next, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let servers = ensemble[next].addr().to_string();
    let id = |at: usize| (at + 1).to_string();
    assert_fails(&[&"members", &"-s", &servers, &"lead", &"4"], "server 4 is an observer");
    assert_fails(&[&"members", &"-s", &servers, &"lead", &"9"], "server 9 is not a member; the members are 1 2 3 4");
    let anonymous = ringkeeper(&[&"members", &"-s", &servers, &"lead", &id(next)]);
    assert!(
        anonymous.status == Some(1) && anonymous.err.contains("WRITE permission on /zookeeper/config"),
        "{anonymous:?}"
    );
    ensemble[other].stop();
    assert_fails(&[&"members", &"-s", &servers, &"lead", &id(other)], "does not follow the leader");
    assert_eq!(ensemble.leader(), leader);

    // With one server away the two others still can, and a server that leads already is no error.
    for undo in [json!([["lead", id(leader)]]), json!(null)] {
        let done = transfer_leadership(&servers, &id(next));
        assert_eq!(done["undo"], undo, "{done}");
        assert_eq!(ensemble.leader(), next);
    }
    ensemble[next].assert_logged(&["user=127.0.0.1,super", "operation=moveLeadership", "result=success"]);
    ensemble[next].assert_logged(&["user=127.0.0.1\t", "operation=moveLeadership", "result=failure"]);
}

#[test]
fn leadership_transfer_works_with_leader_serves_no() {
    let settings = [("leaderServes", "no"), SUPER];
    let mut ensemble = Ensemble::prepare(&Plan { client_ports: true, settings: &settings, ..Plan::default() });
    ensemble.iter_mut().for_each(Server::launch);
    let leader = || {
        wait_for("two servers are serving", || {
            let away: Vec<usize> = (0..3).filter(|at| ensemble[*at].mode().is_none()).collect();
            <[usize; 1]>::try_from(away).ok()
        })[0]
    };
    let from = leader();
    let to = (from + 1) % 3;
    // The command may be connected to the next leader, which closes that connection.
    let servers = [to, from, 3 - from - to].map(|at| ensemble[at].addr().to_string()).join(",");
    let done = transfer_leadership(&servers, &(to + 1).to_string());
    assert_eq!(done["undo"], json!([["lead", (from + 1).to_string()]]), "{done}");
    assert_eq!(leader(), to);
}

#[test]
fn leadership_transfer_works_in_an_idle_ensemble_with_local_sessions() {
    let settings = [("localSessionsEnabled", "true"), ("localSessionsUpgradingEnabled", "true"), SUPER];
    let mut ensemble = Ensemble::prepare(&Plan { client_ports: true, settings: &settings, ..Plan::default() });
    ensemble.launch_all();
    for to in [0, 1, 2] {
        transfer_leadership(&ensemble.hosts(), &(to + 1).to_string());
        assert_eq!(ensemble.leader(), to);
    }
}

/// Clients that are idle most of the time. When their connections are closed they go to the next server of their list, with the same
/// session; the first one's list has no other server.
fn keep_sessions(servers: &[SocketAddr], stop: &AtomicBool) -> Vec<usize> {
    let mut clients: Vec<Client> = (0..30).map(|_| Client::connect(servers[0])).collect();
    let mut moves = vec![0; clients.len()];
    while !stop.load(Ordering::Relaxed) {
        for (number, client) in clients.iter_mut().enumerate() {
            match client.sync("/") {
                Err(Fault::Closed) => {
                    moves[number] += 1;
                    let next = if number == 0 { 0 } else { (number + moves[number]) % servers.len() };
                    *client = client.reattach(servers[next]).expect("the session is kept");
                }
                response => response.expect("the server answers"),
            }
        }
        thread::sleep(Duration::from_millis(300));
    }
    moves
}

#[test]
fn balance_spreads_clients_without_losing_a_session() {
    let ensemble = Ensemble::of(&Plan { client_ports: true, settings: &[SUPER], ..Plan::default() });
    let (addrs, stop) = (ensemble.addrs(), AtomicBool::new(false));
    let connections = |list: &Value, at: usize| list["servers"][at]["connections"].as_u64().unwrap();
    let moves = thread::scope(|scope| {
        let stop_clients = SetOnDrop(&stop);
        let clients = scope.spawn(|| keep_sessions(&addrs, &stop));
        let servers = addrs[1].to_string();
        wait_until("all clients are at the first server", || {
            connections(&json_object(&[&"members", &"-s", &servers]), 0) >= 30 || clients.is_finished()
        });
        let anonymous = ringkeeper(&[&"members", &"-s", &servers, &"balance"]);
        assert!(
            anonymous.status == Some(1) && anonymous.err.contains("WRITE permission on /zookeeper/config"),
            "{anonymous:?}"
        );
        let done = json_object(&[&"members", &"-s", &servers, &"balance"]);
        assert!((0..3).all(|at| (5..=16).contains(&connections(&done, at))), "{done}");
        drop(stop_clients);
        clients.join().expect("all sessions are kept")
    });
    assert!(moves.iter().all(|moves| *moves <= 2) && moves[0] <= 1, "nobody is sent away for ever: {moves:?}");
}
