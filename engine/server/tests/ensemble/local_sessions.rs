//! Sessions that only one server knows, as in ZooKeeper.

use crate::support::client::{Client, ConnectError, Fault, create_body};
use crate::support::ensemble::{Ensemble, HOLD, Plan};
use crate::support::http::get;
use crate::support::server::{ADMIN, Server, Settings, Target};
use crate::support::wire::{self, Acl, ConnectRequest, Dec, Enc, op, open_acl};
use crate::support::{SetOnDrop, wait_until};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

const LOCAL: (&str, &str) = ("localSessionsEnabled", "true");
const UPGRADING: (&str, &str) = ("localSessionsUpgradingEnabled", "true");

/// Expected outcomes on either kind of server; numbers are zxids more than before.
const EXPECTED: &[&str] = &[
    "connect: +0",
    "sessions: 2 local, 0 global",
    "dump: Local Session Sets, Global Session",
    "create: ok, +1",
    "container: ok, +1",
    "elsewhere: over",
    "again with a wrong password: over",
    "again: granted, the same",
    "ephemeral: ok, +2",
    "its owner: the session",
    "another ephemeral: ok, +1",
    "create with an identity: ok, +1",
    "watch: /watched",
    "sessions: 1 local, 1 global",
    "elsewhere after the upgrade: granted, the same",
    "multi with an ephemeral: 0, +2",
    "close unused: ok, +0",
    "after the end: over",
];

/// The same without upgrades.
const WITHOUT_UPGRADES: &[&str] = &[
    "ephemeral: -120",
    "sequential ephemeral: -120",
    "create2 of an ephemeral: -120",
    "ephemeral in a multi: -120",
    "persistent: ok, +1",
    "sessions: 1 local, 0 global",
];

fn outcome<T>(result: Result<T, Fault>) -> String {
    match result {
        Ok(_) => "ok".to_owned(),
        Err(Fault::Code(code)) => code.to_string(),
        Err(Fault::Closed) => "closed".to_owned(),
    }
}

fn connect(addr: SocketAddr, request: &ConnectRequest) -> (String, Option<Client>) {
    match Client::try_connect(addr, request, Duration::from_secs(60)) {
        Ok(client) if client.session == request.session => ("granted, the same".to_owned(), Some(client)),
        Ok(client) => ("granted".to_owned(), Some(client)),
        Err(ConnectError::NoSession) => ("over".to_owned(), None),
        Err(ConnectError::NoResponse) => ("closed".to_owned(), None),
    }
}

/// Returns the zxid of the ensemble's last transaction.
fn zxid(client: &mut Client) -> i64 {
    client.sync("/").unwrap();
    client.call_full(op::EXISTS, Enc::new().str("/").bool(false)).unwrap().0.zxid
}

/// Does something in a session. Returns the outcome, and the number of transactions that it took.
fn count<T>(client: &mut Client, act: impl FnOnce(&mut Client) -> Result<T, Fault>) -> String {
    let before = zxid(client);
    let outcome = outcome(act(client));
    format!("{outcome}, +{}", zxid(client) - before)
}

fn sessions(server: &Server) -> String {
    format!("{} local, {} global", server.metric("local_sessions"), server.metric("global_sessions"))
}

fn ephemeral_in_a_multi(path: &str) -> Enc {
    wire::multi(&[(op::CREATE, create_body(path, b"", &open_acl(), 1))])
}

/// Returns the error of the first step.
fn first_error(body: &[u8]) -> i32 {
    let mut d = Dec(body);
    let (kind, _, error) = (d.i32().unwrap(), d.bool().unwrap(), d.i32().unwrap());
    if kind == -1 { d.i32().unwrap() } else { error.max(0) }
}

/// Returns what clients of server `at` see.
fn outcomes_at(ensemble: &Ensemble, at: usize) -> Vec<String> {
    let (server, other) = (&ensemble[at], &ensemble[(at + 1) % 3]);
    let node = |name: &str| format!("/{at}-{name}");
    let (mut watcher, mut recorded) = (Client::connect(server.addr()), Vec::new());
    let mut record = |what: &str, outcome: String| recorded.push(format!("{what}: {outcome}"));
    let before = zxid(&mut watcher);
    let mut client = Client::connect(server.addr());
    record("connect", format!("+{}", zxid(&mut watcher) - before));
    record("sessions", sessions(server));
    let dump = server.query("dump");
    let lists = dump.contains("\nLocal Session Sets (1)/(2):\n") || dump.contains("\nLocal Session Sets (2)/(2):\n");
    let global = dump.contains("\nGlobal Session Sets (0)/(0):\n") || dump.contains("\nGlobal Sessions(0):\n");
    let known = dump.contains(&format!("\t0x{:x}\n", client.session));
    record("dump", if lists && global && known { "Local Session Sets, Global Session".to_owned() } else { dump });
    assert!(server.query("cons").contains(&format!("sid=0x{:x}", client.session)));
    record("create", count(&mut client, |client| client.create(&node("a"), b"", 0)));
    let container = create_body(&node("c"), b"", &open_acl(), 4);
    record("container", count(&mut client, |client| client.call(op::CREATE_CONTAINER, container)));
    record("elsewhere", connect(other.addr(), &client.reattach_request()).0);
    let wrong = ConnectRequest { passwd: Some(vec![1; 16]), ..client.reattach_request() };
    record("again with a wrong password", connect(server.addr(), &wrong).0);
    let (again, new) = connect(server.addr(), &client.reattach_request());
    record("again", again);
    let mut client = new.unwrap();
    client.auth("digest", b"ops:secret").unwrap();
    assert_eq!(client.exists(&node("watched"), true).map(|_| ()), Err(Fault::Code(-101)));
    record("ephemeral", count(&mut client, |client| client.create(&node("e"), b"", 1)));
    let owner = client.exists(&node("e"), false).unwrap().ephemeral_owner;
    record("its owner", if owner == client.session { "the session".to_owned() } else { format!("{owner:x}") });
    record("another ephemeral", count(&mut client, |client| client.create(&node("f"), b"", 1)));
    let own = [Acl::new(31, "auth", "")];
    record("create with an identity", count(&mut client, |client| client.create_acl(&node("mine"), b"", &own, 0)));
    watcher.create(&node("watched"), b"", 0).unwrap();
    record("watch", client.event().path.replace(&format!("{at}-"), ""));
    record("sessions", sessions(server));
    let (again, client) = connect(other.addr(), &client.reattach_request());
    record("elsewhere after the upgrade", again);
    client.unwrap().close();
    let mut third = Client::connect(server.addr());
    let before = zxid(&mut third);
    let error = first_error(&third.call(op::MULTI, ephemeral_in_a_multi(&node("m"))).unwrap());
    record("multi with an ephemeral", format!("{error}, +{}", zxid(&mut third) - before));
    third.close();
    let before = zxid(&mut watcher);
    let mut unused = Client::connect(server.addr());
    let closed = outcome(unused.call(op::CLOSE_SESSION, Enc::new()));
    record("close unused", format!("{closed}, +{}", zxid(&mut watcher) - before));
    assert!(unused.conn.drain().is_empty());
    record("after the end", connect(server.addr(), &unused.reattach_request()).0);
    watcher.close();
    wait_until("no sessions", || sessions(server) == "0 local, 0 global");
    recorded
}

/// Returns what clients may do if sessions are never upgraded.
fn outcomes_without_upgrades(server: &Server, at: usize) -> Vec<String> {
    let (mut client, mut recorded) = (Client::connect(server.addr()), Vec::new());
    let mut record = |what: &str, outcome: String| recorded.push(format!("{what}: {outcome}"));
    record("ephemeral", outcome(client.create("/e", b"", 1)));
    record("sequential ephemeral", outcome(client.create("/e", b"", 3)));
    let body = create_body("/e", b"", &open_acl(), 1);
    record("create2 of an ephemeral", outcome(client.call(op::CREATE2, body)));
    let multi = first_error(&client.call(op::MULTI, ephemeral_in_a_multi("/e")).unwrap());
    record("ephemeral in a multi", multi.to_string());
    record("persistent", count(&mut client, |client| client.create(&format!("/{at}-p"), b"", 0)));
    record("sessions", sessions(server));
    recorded
}

/// Starts servers whose tree has a transaction of the leader's epoch, and which have no sessions.
fn start(target: Target, observers: usize, settings: Settings<'_>) -> Ensemble {
    let ensemble = Ensemble::of(&Plan { target, observers, settings, ..Plan::default() });
    let mut client = Client::connect(ensemble[0].addr());
    client.create("/epoch", b"", 0).unwrap();
    client.close();
    ensemble
}

#[test]
fn sessions_are_local_until_they_own_an_ephemeral_node() {
    for cores in ["0", "2"] {
        let ensemble = start(Target::Ringkeeper, 1, &[LOCAL, UPGRADING, ADMIN, ("client.cores", cores)]);
        for at in 0..4 {
            assert_eq!(outcomes_at(&ensemble, at), EXPECTED, "server {at}, client.cores={cores}");
        }
        // Only the leader's list of times has sessions, its own among them.
        for server in ensemble.iter() {
            let client = Client::connect(server.addr());
            let dump = get(server.admin(), "/commands/dump").json()["expiry_time_to_session_ids"].to_string();
            let leads = server.mode().as_deref() == Some("leader");
            assert_eq!(dump.contains(&client.session.to_string()), leads, "{dump}");
        }
    }
}

#[test]
fn zookeepers_leader_has_local_sessions_in_the_same_way() {
    if Target::ZooKeeper.is_available("zookeepers_leader_has_local_sessions_in_the_same_way") {
        let ensemble = start(Target::ZooKeeper, 0, &[LOCAL, UPGRADING]);
        assert_eq!(outcomes_at(&ensemble, ensemble.leader()), EXPECTED);
    }
}

#[test]
fn without_upgrades_local_sessions_own_no_ephemeral_nodes() {
    let ensemble = start(Target::Ringkeeper, 0, &[LOCAL]);
    let leader = ensemble.leader();
    for at in [leader, (leader + 1) % 3] {
        assert_eq!(outcomes_without_upgrades(&ensemble[at], at), WITHOUT_UPGRADES);
    }
}

#[test]
fn zookeeper_rejects_the_same_ephemeral_nodes() {
    if Target::ZooKeeper.is_available("zookeeper_rejects_the_same_ephemeral_nodes") {
        let ensemble = start(Target::ZooKeeper, 0, &[LOCAL]);
        assert_eq!(outcomes_without_upgrades(&ensemble[ensemble.leader()], 0), WITHOUT_UPGRADES);
    }
}

#[test]
fn local_session_expires_on_timeout_or_server_restart() {
    let mut ensemble = start(Target::Ringkeeper, 1, &[LOCAL, ("tickTime", "200"), ("minSessionTimeout", "400")]);
    let leader = ensemble.leader();
    for at in [leader, (leader + 1) % 3, 3] {
        let addr = ensemble[at].addr();
        let mut silent =
            Client::connect_with(addr, &ConnectRequest { timeout_ms: 1000, ..Default::default() }).unwrap();
        let mut alive = Client::connect_with(addr, &ConnectRequest { timeout_ms: 4000, ..Default::default() }).unwrap();
        wait_until("one session is left", || {
            alive.ping().unwrap();
            ensemble[at].metric("local_sessions") == 1
        });
        assert!(silent.conn.drain().is_empty());
        assert_eq!(connect(addr, &silent.reattach_request()).0, "over");
        ensemble[at].kill();
        ensemble[at].restart();
        assert_eq!(connect(addr, &alive.reattach_request()).0, "over");
    }
}

#[test]
fn sessions_are_upgraded_once_whenever_the_leader_dies() {
    let settings = [HOLD, &[LOCAL, UPGRADING]].concat();
    let mut ensemble = Ensemble::of(&Plan { observers: 1, steady: false, settings: &settings, ..Plan::default() });
    let (observer, ended, upgraded) = (ensemble[3].addr(), AtomicBool::new(false), AtomicUsize::new(0));
    // Each client writes before and behind the upgrade, without waiting for responses.
    let upgrade_many = |name: usize| {
        for round in 0.. {
            if ended.load(Ordering::Relaxed) {
                break;
            }
            // The observer closes handshakes if it is slow to join a new leader.
            let Some(mut client) = Client::connect_with(observer, &Default::default()) else { continue };
            let path = format!("/{name}-{round}");
            for (path, flags) in [(&path, 0), (&format!("{path}-e"), 1), (&format!("{path}-e"), 1)] {
                client.send(op::CREATE, &create_body(path, b"", &open_acl(), flags).0);
            }
            let errors = [(); 3].map(|()| client.reply().unwrap().0.err);
            assert_eq!(errors, [0, 0, -110], "{path}");
            assert_eq!(client.exists(&format!("{path}-e"), false).unwrap().ephemeral_owner, client.session);
            client.close();
            upgraded.fetch_add(1, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        let _end_clients = SetOnDrop(&ended);
        let clients: Vec<_> = (0..4).map(|name| scope.spawn(move || upgrade_many(name))).collect();
        for _ in 0..4 {
            let before = upgraded.load(Ordering::Relaxed);
            let over = || clients.iter().any(std::thread::ScopedJoinHandle::is_finished);
            wait_until("sessions are upgraded", || over() || upgraded.load(Ordering::Relaxed) > before + 40);
            let leader = ensemble.leader();
            ensemble[leader].kill();
            ensemble[leader].restart();
        }
    });
    ensemble.wait_until_equal();
    assert_eq!(ensemble[0].metric("ephemerals_count"), 0);
}
