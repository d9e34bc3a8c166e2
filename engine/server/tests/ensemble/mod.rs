//! Tests real processes as one ensemble. If a server is killed, stopped, paused, wiped, restarted or partitioned, every
//! acknowledged write is there, executed once and in order, clients of the others notice nothing, sessions are kept,
//! and all servers end up with the same state.

mod busy;
mod edited_files;
mod expiry;
mod faults;
mod fresh_reads;
mod full_disk;
mod local_sessions;
mod members;
mod observers;
mod oracle;
mod outsiders;
mod peer_admission;
mod peer_sasl;
mod peer_tls;
mod procedures;
mod read_only;
mod reconfig;
mod restarts;
mod session_passwords;
mod snapshot_transfer;
mod stale_dns;
pub mod upgrade;

use crate::support::client::{Client, Fault};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::load::{Load, check};
use crate::support::server::Server;
use crate::support::{wait_for, wait_until};

// One server that is short of memory.

/// ThrottledOp
const THROTTLED: i32 = -127;

#[test]
fn leader_under_memory_pressure_rejects_growing_writes_from_followers() {
    let mut ensemble = Ensemble::of(&Plan { settings: &[("client.cores", "2")], ..Plan::default() });
    let leader = ensemble.leader();
    let follower = (leader + 1) % 3;
    let mut client = Client::connect(ensemble[follower].addr());
    client.create("/a", b"123", 0).unwrap();
    ensemble[leader].reconfigure(&[("memory.limit.bytes", "1000")]);
    wait_until("creates refused", || client.create("/probe-", b"", 2) == Err(Fault::Code(THROTTLED)));
    client.set("/a", b"12", -1).expect("what does not grow goes on");
    let counted = ["memory_short", "memory_rejected_writes"].map(|name| ensemble[follower].metric(name));
    assert_eq!(counted, [0, 1]);
}

#[test]
fn a_follower_under_memory_pressure_makes_the_leader_stop_only_a_leak() {
    let mut ensemble = Ensemble::start();
    let leader = ensemble.leader();
    let follower = (leader + 1) % 3;
    let mut client = Client::connect(ensemble[leader].addr());
    for path in ["/leaky", "/orders"] {
        client.create(path, b"", 0).unwrap();
    }
    ensemble[follower].reconfigure(&[("memory.limit.bytes", "1000")]);
    ensemble[leader].wait_for("a follower is under memory pressure");
    let leak = |client: &mut Client| client.create("/leaky/n-", &[7; 10_000], 2);
    assert_eq!((0..100).find_map(|_| leak(&mut client).err()), Some(Fault::Code(THROTTLED)));
    for _ in 0..200 {
        client.create("/orders/lock", b"", 1).unwrap();
        client.delete("/orders/lock", -1).unwrap();
    }
    let warning = format!("memory pressure on server {}", follower + 1);
    let names_both = |status: String| status.contains(&warning) && status.contains("below /leaky");
    wait_until("the status names both", || names_both(ensemble[leader].try_query("srvr")));
    ensemble[follower].kill();
    wait_until("the leak continues", || leak(&mut client).is_ok());
}

// Sessions belong to the ensemble: they outlive servers and move between them.

#[test]
fn sessions_and_ephemeral_nodes_outlive_their_server_and_move() {
    let mut ensemble = Ensemble::start();
    let leader = ensemble.leader();
    let mut first = Client::connect(ensemble[leader].addr());
    first.create("/mine", b"", 1).unwrap();
    ensemble[leader].kill();
    let other = &ensemble[(leader + 1) % 3];
    other.wait_until_serving();
    let mut second = first.reattach(other.addr()).expect("the session is kept");
    assert_eq!(second.exists("/mine", false).unwrap().ephemeral_owner, first.session);
    // The session moves again while its former connection is open: the server closes that one.
    let mut third = first.reattach(ensemble[(leader + 2) % 3].addr()).expect("the session is kept");
    third.set("/mine", b"moved", -1).unwrap();
    assert!(second.set("/mine", b"too late", -1).is_err(), "the former connection speaks for nobody");
    third.close();
    let mut fourth = Client::connect(other.addr());
    fourth.sync("/").unwrap();
    assert!(fourth.exists("/mine", false).is_err(), "ephemeral nodes go with their session");
}

/// As in ZooKeeper: if each program's connection closed the other's at once, they would take the session from each
/// other for ever.
#[test]
fn two_connections_share_a_session_while_one_only_reads() {
    let ensemble = Ensemble::start();
    for leader_reads in [true, false] {
        let leader = ensemble.leader();
        let (reading, writing) = if leader_reads { (leader, (leader + 1) % 3) } else { ((leader + 1) % 3, leader) };
        let mut reader = Client::connect(ensemble[reading].addr());
        let mut writer = reader.reattach(ensemble[writing].addr()).expect("the session is there");
        writer.create("/shared", b"", 1).unwrap();
        reader.sync("/").unwrap();
        assert_eq!(reader.exists("/shared", true).unwrap().ephemeral_owner, reader.session);
        writer.set("/shared", b"new", -1).unwrap();
        assert_eq!(reader.event().path, "/shared");
        reader.ping().unwrap();
        assert!(reader.set("/shared", b"mine", -1).is_err(), "one speaks for the session");
        assert_eq!(writer.get("/shared", false).unwrap().0.as_deref(), Some(&b"new"[..]));
        writer.close();
    }
}

#[test]
fn requests_in_flight_run_before_a_session_moves_or_never() {
    let ensemble = Ensemble::start();
    // A moving writer's connection can end before the check has found its executor.
    let mut resting = Client::connect(ensemble[0].addr());
    resting.sync("/").unwrap();
    ensemble.assert_client_executors_serve();
    resting.close();
    let moving = Load::moving(&ensemble.addrs(), 6, "restless", 20);
    moving.progress(4_000);
    assert!(check(&ensemble, [moving]) >= 150, "each moves every twenty answers");
}

#[test]
fn with_leader_serves_set_to_no_the_followers_have_all_clients() {
    let settings = [HOLD, &[("leaderServes", "no")]].concat();
    let mut ensemble = Ensemble::prepare(&Plan { settings: &settings, ..Plan::default() });
    ensemble.iter_mut().for_each(Server::launch);
    let [first, second] = wait_for("two followers serve", || {
        let modes = [0, 1, 2].map(|at| ensemble[at].mode());
        assert!(!modes.contains(&Some("leader".to_owned())), "the leader serves: {modes:?}");
        let serving: Vec<usize> = (0..3).filter(|at| modes[*at].is_some()).collect();
        serving.try_into().ok()
    });
    let mut clients = [first, second].map(|at| Client::connect(ensemble[at].addr()));
    clients[0].create("/by-a-follower", b"", 0).unwrap();

    ensemble[3 - first - second].kill();
    let closed = wait_for("the new leader closes its client's connection", || {
        clients.iter_mut().position(|client| client.sync("/") == Err(Fault::Closed))
    });
    clients[1 - closed].sync("/").unwrap();
    let follower = [second, first][closed];
    let mut moved = clients[closed].reattach(ensemble[follower].addr()).expect("the session is kept");
    assert!(moved.exists("/by-a-follower", false).is_ok());
}

#[test]
fn servers_start_although_one_of_their_addresses_does_not_resolve() {
    let mut ensemble = Ensemble::prepare(&Plan::default());
    for server in ensemble.iter_mut() {
        let with_another = |line: &str| {
            let (_, ports) = line.split_once("127.0.0.1").expect("the address of a server on loopback");
            format!("{line}|nowhere.invalid{ports}\n")
        };
        server.members = server.members.lines().map(with_another).collect();
    }
    ensemble.launch_all();
    Client::connect(ensemble[0].addr()).create("/written", b"", 0).unwrap();
    ensemble.wait_until_equal();
}
