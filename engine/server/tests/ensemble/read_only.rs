//! The last server of an ensemble serves read-only clients, as in ZooKeeper.

use crate::support::client::{Client, Conn, Fault, create_body};
use crate::support::ensemble::{Ensemble, Plan, commit_periodically};
use crate::support::http::get;
use crate::support::program::ringkeeper;
use crate::support::server::{ADMIN, Server, Settings, Target};
use crate::support::wait_until;
use crate::support::wire::{self, ConnectRequest, ConnectResponse, Enc, op, open_acl};

/// Expected outcomes on either kind of server.
const EXPECTED: &[&str] = &[
    "srvr: READ-ONLY mode; serving only read-only clients",
    "isro: ro",
    "new without the flag: closed",
    "new of an old client: closed",
    "new that has seen more: closed",
    "session of the ensemble: closed",
    "session that nobody knows: over, read-only Some(true)",
    "new: granted, read-only Some(true)",
    "get: ok",
    "get of nothing: -101",
    "exists with a watch: -101",
    "children: ok",
    "create: -119",
    "create of an ephemeral: -119",
    "set: -119",
    "delete: -119",
    "setACL: -119",
    "multi: -119",
    "sync: -119",
    "reconfig: -119",
    "ping: ok",
    "again: granted, read-only Some(true), the same",
    "the former connection: closed",
    "close: ok",
    "after the end: over, read-only Some(true)",
    "a quorum again: closed",
    "isro: rw",
    "read-only session: over, read-only Some(false)",
    "session of the ensemble: granted, read-only Some(false), the same",
    "set: ok",
];

fn settings(target: Target) -> Settings<'static> {
    match target {
        Target::Ringkeeper => &[("readonlymode.enabled", "true"), ADMIN],
        Target::ZooKeeper => &[
            ("readonlymode.enabled", "true"),
            ("localSessionsEnabled", "true"),
            ("localSessionsUpgradingEnabled", "true"),
        ],
    }
}

fn new_session(read_only: Option<bool>) -> ConnectRequest {
    ConnectRequest { read_only, ..ConnectRequest::default() }
}

fn resume_session(client: &Client) -> ConnectRequest {
    ConnectRequest { read_only: Some(true), ..client.reattach_request() }
}

fn outcome<T>(result: Result<T, Fault>) -> String {
    match result {
        Ok(_) => "ok".to_owned(),
        Err(Fault::Code(code)) => code.to_string(),
        Err(Fault::Closed) => "closed".to_owned(),
    }
}

/// Sends a connect request. Returns its outcome as text.
fn apply(server: &Server, request: &ConnectRequest) -> String {
    let mut conn = Conn::open(server.addr());
    conn.send(&request.framed());
    let Some(frame) = conn.frame() else { return "closed".to_owned() };
    let ConnectResponse { timeout_ms, session, read_only, .. } = ConnectResponse::decode(&frame).unwrap();
    let what = if timeout_ms > 0 { "granted" } else { "over" };
    let same = if session != 0 && session == request.session { ", the same" } else { "" };
    format!("{what}, read-only {read_only:?}{same}")
}

/// Tries reads and writes in a read-only session, and notes the outcomes.
fn read_and_write(reader: &mut Client, recorded: &mut Vec<String>) {
    let mut record = |what: &str, outcome: String| recorded.push(format!("{what}: {outcome}"));
    assert_eq!(reader.get("/a", false).unwrap().0.as_deref(), Some(&b"1"[..]));
    record("get", outcome(reader.get("/a", true)));
    record("get of nothing", outcome(reader.get("/nothing", false)));
    record("exists with a watch", outcome(reader.exists("/nothing", true)));
    record("children", outcome(reader.children("/", true)));
    record("create", outcome(reader.create("/b", b"", 0)));
    record("create of an ephemeral", outcome(reader.create("/b", b"", 1)));
    record("set", outcome(reader.set("/a", b"2", -1)));
    record("delete", outcome(reader.delete("/a", -1)));
    record("setACL", outcome(reader.set_acl("/a", &open_acl(), -1)));
    let create = wire::multi(&[(op::CREATE, create_body("/m", b"", &open_acl(), 0))]);
    record("multi", outcome(reader.call(op::MULTI, create)));
    record("sync", outcome(reader.sync("/")));
    record("reconfig", outcome(reader.call(op::RECONFIG, Enc::new().i32(-1).i32(-1).i32(-1).i64(-1))));
    record("ping", outcome(reader.ping()));
}

/// Checks that the admin server and the shell report the read-only mode, and that a read-only server is not ready.
fn check_admin(server: &Server, read_only: bool) {
    let recorded = |command: &str| get(server.admin(), &format!("/commands/{command}")).json();
    assert_eq!([&recorded("is_read_only")["read_only"], &recorded("stats")["read_only"]], [read_only, read_only]);
    assert_eq!(recorded("server_stats")["server_stats"]["server_state"] == "read-only", read_only);
    assert_eq!(get(server.admin(), "/health/ready").status, if read_only { 503 } else { 200 });
    if read_only {
        let output = ringkeeper(&[&"cli", &"--server", &server.addr().to_string(), &"ls", &"/"]);
        assert!(output.err.contains("only read-only clients (-r)"), "{output:?}");
    }
}

fn run_scenario(target: Target) -> Vec<String> {
    let mut ensemble = Ensemble::of(&Plan { target, settings: settings(target), ..Plan::default() });
    let _commits = commit_periodically(&ensemble);
    let (server, others) = ensemble.split_first_mut().unwrap();
    let check_admin = |read_only| {
        if target == Target::Ringkeeper {
            check_admin(server, read_only);
        }
    };
    check_admin(false);
    let mut owner = Client::connect(server.addr());
    owner.create("/a", b"1", 0).unwrap();
    // The ephemeral node turns ZooKeeper's local session into one of the ensemble.
    owner.create("/mine", b"", 1).unwrap();
    others.iter_mut().for_each(Server::kill);
    wait_until("a read-only server", || server.mode().as_deref() == Some("read-only"));
    check_admin(true);
    let mut recorded = vec![
        format!("srvr: {}", server.query("srvr").lines().nth(1).unwrap_or_default()),
        format!("isro: {}", server.query("isro")),
    ];
    let mut new = |who: &str, request: &ConnectRequest| recorded.push(format!("{who}: {}", apply(server, request)));
    new("new without the flag", &new_session(Some(false)));
    new("new of an old client", &new_session(None));
    new("new that has seen more", &ConnectRequest { last_zxid_seen: i64::MAX, ..new_session(Some(true)) });
    new("session of the ensemble", &resume_session(&owner));
    new("session that nobody knows", &ConnectRequest { session: 0x155, ..new_session(Some(true)) });
    new("new", &new_session(Some(true)));
    let mut reader = Client::connect_with(server.addr(), &new_session(Some(true))).unwrap();
    read_and_write(&mut reader, &mut recorded);
    recorded.push(format!("again: {}", apply(server, &resume_session(&reader))));
    recorded.push(format!("the former connection: {}", outcome(reader.get("/a", false))));
    let mut again = Client::connect_with(server.addr(), &resume_session(&reader)).unwrap();
    recorded.push(format!("close: {}", outcome(again.call(op::CLOSE_SESSION, Enc::new()))));
    assert!(again.conn.drain().is_empty());
    recorded.push(format!("after the end: {}", apply(server, &resume_session(&reader))));
    let mut last = Client::connect_with(server.addr(), &new_session(Some(true))).unwrap();
    others[0].launch();
    recorded.push(format!("a quorum again: {}", outcome(last.reply())));
    wait_until("a leader", || server.mode().is_some_and(|mode| mode == "leader" || mode == "follower"));
    recorded.push(format!("isro: {}", server.query("isro")));
    recorded.push(format!("read-only session: {}", apply(server, &resume_session(&last))));
    recorded.push(format!("session of the ensemble: {}", apply(server, &resume_session(&owner))));
    let mut owner = Client::connect_with(server.addr(), &resume_session(&owner)).unwrap();
    recorded.push(format!("set: {}", outcome(owner.set("/a", b"2", -1))));
    recorded
}

#[test]
fn the_last_server_is_read_only_until_there_is_a_quorum_again() {
    assert_eq!(run_scenario(Target::Ringkeeper), EXPECTED);
}

#[test]
fn zookeepers_last_server_is_read_only_in_the_same_way() {
    if Target::ZooKeeper.is_available("zookeepers_last_server_is_read_only_in_the_same_way") {
        assert_eq!(run_scenario(Target::ZooKeeper), EXPECTED);
    }
}
