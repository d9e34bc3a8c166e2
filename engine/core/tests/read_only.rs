//! A server that is cut off serves clients that only read, until it has a leader again.

use crate::support::{MAX_FRAME, Read, Server, create, data_of, delete, exchange, exists, get, list, set, unite};
use core::time::Duration;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::Standing;
use ringkeeper_core::ids::{ConnId, Epoch, ServerId};
use ringkeeper_core::jute::{
    ConnectResponse, MultiOp, MultiRead, OPEN_ACL, PREFIX_LEN, Request, SetData, SetWatches, append_restore_request,
    first_payload,
};
use ringkeeper_core::memory::Pressure;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::{Epochs, Quorum};
use std::borrow::Cow;

const NOT_READ_ONLY: i32 = ErrorCode::NotReadOnly.wire();
const GRACE: Duration = Duration::from_secs(2);
const HOLD: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(20);

/// Returns one server of three, which has this tree and no link to the others.
fn cut_off(id: u8, tree: Tree) -> Server {
    let config = ReplicaConfig {
        id: ServerId(id),
        quorum: Quorum::majority([1, 2, 3].map(ServerId)),
        seed: u64::from(id),
        hold_clients: HOLD,
        read_only_after: Some(GRACE),
        tick: Duration::from_millis(1000),
        ..ReplicaConfig::default()
    };
    let epoch = Epoch(tree.last_zxid().epoch().0.max(1));
    let epochs =
        Epochs { accepted: epoch, current: epoch, ensemble: 7, standing: Standing::Member, ..Epochs::default() };
    Server::recover(config, FrontendConfig::default(), epochs, tree)
}

/// Returns a tree with `/a`, and a session with its password.
fn history() -> (Tree, i64, Vec<u8>) {
    let mut alone = Server::start();
    let client = alone.open();
    alone.connect(client, 0, &[0; 16]);
    alone.sync();
    let (session, passwd) = alone.connected(client);
    alone.call(client, &create("/a", b"1", 0)).unwrap();
    (alone.tree, session, passwd)
}

/// Returns a server that is read-only, after its grace period.
fn read_only() -> (Server, i64, Vec<u8>) {
    let (tree, session, passwd) = history();
    let mut server = cut_off(1, tree);
    server.pass(TICK);
    server.pass(GRACE);
    assert!(server.replica.status(&server.tree).read_only);
    (server, session, passwd)
}

/// Connects, and returns the answer: nothing, or (timeout, session, password, read-only).
fn apply(server: &mut Server, session: i64, passwd: &[u8], flag: Option<bool>) -> Option<(i32, i64, Vec<u8>, bool)> {
    let conn = server.open();
    server.connect_as(conn, session, passwd, flag);
    server.iterate();
    answer(server, conn)
}

fn answer(server: &mut Server, conn: ConnId) -> Option<(i32, i64, Vec<u8>, bool)> {
    let bytes = server.sent.remove(&conn).unwrap_or_default();
    let response = ConnectResponse::decode(first_payload(&bytes, MAX_FRAME).unwrap()?).unwrap();
    Some((response.timeout_ms, response.session_id, response.passwd.to_vec(), response.read_only?))
}

fn reader(server: &mut Server) -> (ConnId, i64, Vec<u8>) {
    let conn = server.open();
    server.connect_as(conn, 0, &[0; 16], Some(true));
    server.iterate();
    let (timeout, session, passwd, read_only) = answer(server, conn).expect("a connect response");
    assert!(read_only && timeout == 10_000);
    (conn, session, passwd)
}

#[test]
fn read_only_mode_starts_after_the_grace_period_and_only_if_enabled() {
    let (tree, ..) = history();
    let mut server = cut_off(1, tree.clone());
    server.pass(TICK);
    server.pass(GRACE - TICK);
    let early = server.open();
    server.connect_as(early, 0, &[0; 16], Some(true));
    server.iterate();
    assert!(answer(&mut server, early).is_none() && server.closed.is_empty(), "it waits like everybody");
    server.pass(TICK);
    assert_eq!(server.closed, [early], "it asks again");
    reader(&mut server);
    let config = ReplicaConfig {
        quorum: Quorum::majority([1, 2, 3].map(ServerId)),
        hold_clients: HOLD,
        ..ReplicaConfig::default()
    };
    let mut other = Server::recover(config, FrontendConfig::default(), Epochs::default(), Tree::new());
    other.pass(TICK);
    other.pass(GRACE + HOLD);
    assert!(!other.replica.status(&other.tree).read_only);
    assert_eq!(apply(&mut other, 0, &[0; 16], Some(true)), None);
}

#[test]
fn read_only_server_accepts_the_same_clients_as_zookeeper() {
    let (mut server, session, passwd) = read_only();
    let none = [0; 16];
    let over = Some((0, 0, vec![0; 16], true));
    assert_eq!(apply(&mut server, 0, &none, Some(false)), None, "it would want to write");
    assert_eq!(apply(&mut server, 0, &none, None), None, "it knows of no such servers");
    assert_eq!(apply(&mut server, session, &passwd, Some(true)), None, "a session of the ensemble");
    assert_eq!(apply(&mut server, session, &none, Some(true)), None);
    assert_eq!(server.closed.len(), 4);
    assert_eq!(apply(&mut server, 0x155, &none, Some(true)), over, "nobody's session, as far as is known here");
    let (first, own, passwd) = reader(&mut server);
    assert_eq!(apply(&mut server, own, &none, Some(true)), over, "a wrong password");
    assert!(!server.closed.contains(&first));
    assert_eq!(apply(&mut server, own, &passwd, Some(true)), Some((10_000, own, passwd, true)));
    assert!(server.closed.contains(&first), "the former connection");
    assert_eq!(server.replica.status(&server.tree).local_sessions, 1);
}

/// Returns requests that change nothing but watches, which belong to this server alone.
fn reads() -> [Request<'static>; 9] {
    const PATHS: &[Cow<'static, str>] = &[Cow::Borrowed("/a")];
    const PARTS: &[MultiRead<'static>] = &[MultiRead::GetData { path: Cow::Borrowed("/a"), watch: false }];
    let path = || Cow::Borrowed("/a");
    let (data, none) = (list(PATHS), || list(&[]));
    let (exist, child, persistent, persistent_recursive) = (none(), none(), none(), none());
    let relative_zxid = i64::MAX;
    let set_watches = SetWatches { relative_zxid, data, exist, child, persistent, persistent_recursive };
    [
        Request::GetAcl { path: path() },
        Request::MultiRead(list(PARTS)),
        Request::GetEphemerals { prefix: None },
        Request::GetAllChildrenNumber { path: path() },
        Request::WhoAmI,
        Request::SetWatches(set_watches),
        Request::AddWatch { path: path(), mode: 0 },
        Request::CheckWatches { path: path(), kind: 3 },
        Request::RemoveWatches { path: path(), kind: 3 },
    ]
}

#[test]
fn read_only_server_serves_reads_and_rejects_writes() {
    let (mut server, ..) = read_only();
    let (conn, ..) = reader(&mut server);
    let zxid = server.tree.last_zxid();
    assert_eq!(data_of(&server.call(conn, &get("/a", true)).unwrap()), b"1");
    assert_eq!(server.call(conn, &exists("/b", true)), Err(ErrorCode::NoNode.wire()));
    for read in &reads() {
        assert!(server.call(conn, read).is_ok(), "{read:?}");
    }
    let set_a = [MultiOp::SetData(SetData { path: "/a".into(), data: None, version: -1 })];
    let path = || Cow::Borrowed("/a");
    let changes = [
        create("/b", b"", 0),
        create("/b", b"", 1),
        create("/b", b"", 4),
        set("/a", b"2", -1),
        delete("/a", -1),
        Request::SetAcl { path: path(), acl: Some(OPEN_ACL), version: -1 },
        Request::Multi(list(&set_a)),
        Request::Sync { path: Some(path()) },
    ];
    for change in &changes {
        server.send(conn, 7, change);
        server.iterate();
        let zxid = zxid.wire();
        let refused = Read::Reply { xid: 7, zxid, err: NOT_READ_ONLY, body: Vec::new() };
        assert_eq!(server.reads(conn), [refused], "{change:?}");
    }
    server.limit_memory(|limits| limits.pressure = Pressure::Severe);
    assert_eq!(server.call(conn, &create("/b", b"", 0)), Err(NOT_READ_ONLY), "and not that it may try again");
    assert_eq!((server.tree.last_zxid(), server.replica.is_idle()), (zxid, true), "nothing is left for a leader");
    assert!(server.closed.is_empty());
}

#[test]
fn read_only_server_rejects_a_restore() {
    let (mut server, ..) = read_only();
    let own = server.frontend.open_own(server.now);
    server.connect_as(own, 0, &[0; 16], Some(true));
    server.iterate();
    answer(&mut server, own).expect("a connect response");
    let mut bytes = Vec::new();
    append_restore_request(&mut bytes, 3, "/a");
    server.receive(own, &bytes);
    server.iterate();
    let zxid = server.tree.last_zxid().wire();
    assert_eq!(server.reads(own), [Read::Reply { xid: 3, zxid, err: NOT_READ_ONLY, body: Vec::new() }]);
    assert!(server.replica.is_idle() && server.closed.is_empty());
}

#[test]
fn read_only_sessions_can_be_closed_and_expire() {
    let (mut server, ..) = read_only();
    let (leaving, over, passwd) = reader(&mut server);
    server.send(leaving, 3, &Request::CloseSession);
    server.iterate();
    assert_eq!(server.xids(leaving), [3]);
    assert_eq!(server.closed, [leaving]);
    assert_eq!(apply(&mut server, over, &passwd, Some(true)).map(|answer| answer.0), Some(0), "it is over");
    let (alive, ..) = reader(&mut server);
    let (silent, ..) = reader(&mut server);
    let (gone, later, passwd) = reader(&mut server);
    server.frontend.gone(server.now, gone);
    for second in 0..12 {
        assert!(second > 10 || !server.closed.contains(&silent), "not before its time");
        server.send(alive, -2, &Request::Ping);
        server.iterate();
        assert_eq!(server.xids(alive), [-2]);
        server.pass(Duration::from_millis(1000));
    }
    assert!(server.closed.contains(&silent) && !server.closed.contains(&alive));
    assert_eq!(server.replica.status(&server.tree).local_sessions, 1);
    assert_eq!(apply(&mut server, later, &passwd, Some(true)).map(|answer| answer.0), Some(0), "as silent");
}

#[test]
fn close_on_a_superseded_connection_does_not_close_the_session() {
    let (mut server, ..) = read_only();
    let (old, session, passwd) = reader(&mut server);
    let new = server.open();
    server.connect_as(new, session, &passwd, Some(true));
    server.send(old, 3, &Request::CloseSession);
    server.iterate();
    assert_eq!(answer(&mut server, new), Some((10_000, session, passwd, true)));
    assert_eq!((server.closed.clone(), server.replica.status(&server.tree).local_sessions), (vec![old], 1));
}

#[test]
fn requests_pipelined_with_connect_get_replies() {
    let (mut server, ..) = read_only();
    let conn = server.open();
    server.connect_as(conn, 0, &[0; 16], Some(true));
    server.send(conn, 1, &get("/a", false));
    server.send(conn, 2, &create("/b", b"", 0));
    server.send(conn, 3, &get("/b", false));
    server.iterate();
    let bytes = server.sent.remove(&conn).unwrap();
    let first = first_payload(&bytes, MAX_FRAME).unwrap().unwrap().len() + PREFIX_LEN;
    let errors: Vec<(i32, i32)> = crate::support::reads_of(&bytes[first..])
        .into_iter()
        .map(|read| if let Read::Reply { xid, err, .. } = read { (xid, err) } else { panic!("{read:?}") })
        .collect();
    assert_eq!(errors, [(1, 0), (2, NOT_READ_ONLY), (3, ErrorCode::NoNode.wire())]);
}

#[test]
fn read_only_clients_are_disconnected_when_a_leader_is_elected() {
    let (tree, ..) = history();
    let mut pair = [cut_off(1, tree.clone()), cut_off(2, tree)];
    let mut readers = Vec::new();
    for server in &mut pair {
        server.pass(TICK);
        server.pass(GRACE);
        readers.push(reader(server));
    }
    unite(&mut pair);
    for (server, (conn, session, passwd)) in pair.iter_mut().zip(readers) {
        assert_eq!(server.closed, [conn]);
        let status = server.replica.status(&server.tree);
        assert_eq!((status.serving, status.read_only, status.local_sessions), (true, false, 0));
        assert!(apply(server, session, &passwd, Some(true)).is_none(), "that is for the leader to say");
    }
}

#[test]
fn a_server_that_is_cut_off_disconnects_a_client_after_half_of_its_timeout() {
    let (tree, ..) = history();
    let mut pair = [cut_off(1, tree.clone()), cut_off(2, tree)];
    unite(&mut pair);
    let follower = usize::from(pair[0].replica.leads());
    let conn = pair[follower].open();
    pair[follower].connect(conn, 0, &[0; 16]);
    (0..20).for_each(|_| exchange(&mut pair));
    let server = &mut pair[follower];
    let (timeout_ms, ..) = answer(server, conn).unwrap();
    let mut held_ms = 0;
    while !server.closed.contains(&conn) {
        server.pass(TICK);
        held_ms += TICK.as_millis() as i32;
    }
    assert!((timeout_ms / 2 - 300..=timeout_ms / 2).contains(&held_ms), "{held_ms} of {timeout_ms} ms");
}
