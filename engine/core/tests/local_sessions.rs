//! Sessions that only one server knows, until they create an ephemeral node.

use crate::pipelines::{Session, encode};
use crate::support::{Read, Server, create, exchange, exists, get, list, set, unite};
use core::time::Duration;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::Standing;
use ringkeeper_core::ids::{ConnId, Epoch, ServerId, SessionId};
use ringkeeper_core::jute::{Create, MultiOp, MultiResult, OPEN_ACL, OpCode, Request, Response};
use ringkeeper_core::replica::{Input, ReplicaConfig};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::zab::{Epochs, Message, Quorum, RoleChange};

const REFUSED: i32 = ErrorCode::EphemeralOnLocalSession.wire();
const NONE: [u8; 16] = [0; 16];

fn config() -> ReplicaConfig {
    ReplicaConfig { local_sessions: true, tick: Duration::from_millis(1000), ..ReplicaConfig::default() }
}

fn server(upgrade_sessions: bool) -> Server {
    let mut server = Server::start_with(config(), FrontendConfig { upgrade_sessions, ..FrontendConfig::default() });
    server.sync();
    // The first transaction begins an epoch.
    let (conn, ..) = connect(&mut server, 0, &NONE);
    server.call(conn, &create("/first", b"", 0)).unwrap();
    server.call(conn, &Request::CloseSession).unwrap();
    server.closed.clear();
    server
}

/// Connects without a disk. Returns connection, session and password.
fn connect(server: &mut Server, session: i64, passwd: &[u8]) -> (ConnId, i64, Vec<u8>) {
    let conn = server.open();
    server.connect(conn, session, passwd);
    server.iterate();
    let (session, passwd) = server.connected(conn);
    (conn, session, passwd)
}

fn multi_create(path: &str, flags: i32) -> MultiOp<'_> {
    let (path, data, acl) = (Some(path.into()), Some(&b""[..]), Some(OPEN_ACL));
    MultiOp::Create(Create { op: OpCode::Create, path, data, acl, flags, ttl: None })
}

fn local_and_global(server: &Server) -> (usize, usize) {
    let status = server.replica.status(&server.tree);
    (status.local_sessions, status.sessions)
}

#[test]
fn local_session_is_opened_and_closed_without_a_transaction() {
    let mut server = server(true);
    let zxid = server.tree.last_zxid().wire();
    let (conn, ..) = connect(&mut server, 0, &NONE);
    assert_eq!(server.call(conn, &exists("/a", true)), Err(ErrorCode::NoNode.wire()));
    assert!(server.call(conn, &Request::Sync { path: Some("/".into()) }).is_ok());
    assert_eq!((local_and_global(&server), server.tree.last_zxid().wire()), ((1, 0), zxid));
    assert!(server.call(conn, &create("/a", b"", 0)).is_ok());
    assert!(server.call(conn, &create("/c", b"", 4)).is_ok(), "a container has no owner");
    assert_eq!((local_and_global(&server), server.tree.last_zxid().wire()), ((1, 0), zxid + 2));
    server.send(conn, 5, &set("/a", b"1", -1));
    server.send(conn, 6, &Request::CloseSession);
    server.sync();
    let reply = |xid| Read::Reply { xid, zxid: zxid + 3, err: 0, body: Vec::new() };
    assert_eq!(server.reads(conn).pop(), Some(reply(6)), "after the reply to the write");
    assert_eq!((local_and_global(&server), server.closed.clone()), ((0, 0), vec![conn]));
    assert_eq!(server.tree.last_zxid().wire(), zxid + 3);
}

#[test]
fn a_client_comes_back_to_the_same_server_with_its_password() {
    let mut server = server(true);
    let (first, session, passwd) = connect(&mut server, 0, &NONE);
    assert_eq!(connect(&mut server, session, &NONE).1, 0, "a wrong password");
    assert!(server.call(first, &exists("/", false)).is_ok(), "the right client stays");
    let (second, again, _) = connect(&mut server, session, &passwd);
    assert_eq!((again, server.closed.contains(&first), server.closed.contains(&second)), (session, true, false));
    server.frontend.gone(server.now, second);
    server.iterate();
    let (third, again, _) = connect(&mut server, session, &passwd);
    assert_eq!((again, local_and_global(&server)), (session, (1, 0)));
    server.call(third, &Request::CloseSession).unwrap();
    let late = server.open();
    server.connect(late, session, &passwd);
    server.sync();
    assert_eq!(server.connected(late).0, 0, "it has ended");
}

#[test]
fn a_session_lives_as_long_as_its_server_hears_the_client() {
    let mut server = server(true);
    let (alive, ..) = connect(&mut server, 0, &NONE);
    let (silent, ..) = connect(&mut server, 0, &NONE);
    for second in 0..12 {
        assert!(second > 10 || !server.closed.contains(&silent), "not before its time");
        server.send(alive, -2, &Request::Ping);
        server.pass(Duration::from_millis(1000));
    }
    assert_eq!((server.closed.clone(), local_and_global(&server)), (vec![silent], (1, 0)));
}

#[test]
fn a_request_after_the_end_of_its_session_is_not_executed() {
    let mut server = server(true);
    let (former, session, passwd) = connect(&mut server, 0, &NONE);
    let new = server.open();
    server.connect(new, session, &passwd);
    server.send(former, 4, &create("/late", b"", 0));
    server.sync();
    assert_eq!((server.connected(new).0, server.closed.clone()), (session, vec![former]));
    assert_eq!(server.call(new, &exists("/late", false)), Err(ErrorCode::NoNode.wire()));
    assert!(server.replica.is_idle());
}

#[test]
fn first_ephemeral_upgrades_a_local_session_to_global() {
    let multi = [multi_create("/m", 0), multi_create("/e", 1)];
    let create2 = |flags| {
        let Request::Create(create) = create("/e", b"", flags) else { unreachable!() };
        Request::Create(Create { op: OpCode::Create2, ..create })
    };
    for request in [create("/e", b"", 1), create("/e", b"", 3), create2(1), Request::Multi(list(&multi))] {
        let mut server = server(true);
        let (conn, session, passwd) = connect(&mut server, 0, &NONE);
        server.call(conn, &create("/w", b"", 0)).unwrap();
        server.call(conn, &get("/w", true)).unwrap();
        let zxid = server.tree.last_zxid().wire();
        assert!(server.call(conn, &request).is_ok(), "{request:?}");
        assert_eq!((local_and_global(&server), server.tree.last_zxid().wire()), ((0, 1), zxid + 2));
        assert_eq!(server.tree.ephemerals(SessionId(session)).len(), 1);
        server.send(conn, 8, &set("/w", b"1", -1));
        server.sync();
        let reads = server.reads(conn);
        assert!(matches!(&reads[..], [Read::Event { kind: 3, .. }, Read::Reply { xid: 8, err: 0, .. }]), "{reads:?}");
        let again = server.open();
        server.connect(again, session, &passwd);
        server.sync();
        assert_eq!(server.connected(again), (session, passwd), "{request:?}");
        assert!(server.call(again, &create("/f", b"", 1)).is_ok());
        assert!(server.call(again, &Request::CloseSession).is_ok());
        assert_eq!((local_and_global(&server), server.tree.ephemeral_count()), ((0, 0), 0));
    }
}

#[test]
fn requests_around_an_upgrade_are_executed_and_answered_in_order() {
    for has_executors in [false, true] {
        let frontend = FrontendConfig { upgrade_sessions: true, ..FrontendConfig::default() };
        let mut session = Session::open_with(has_executors, config(), frontend);
        let (read, ephemeral) = (|| exists("/e", false), || create("/e", b"", 1));
        let requests =
            [create("/a", b"", 0), read(), ephemeral(), read(), ephemeral(), set("/a", b"", -1), Request::CloseSession];
        let error = |read| if let Read::Reply { err, .. } = read { err } else { panic!("{read:?}") };
        let errors: Vec<i32> = session.pipeline(&requests.each_ref().map(encode)).0.into_iter().map(error).collect();
        assert_eq!(errors, [0, ErrorCode::NoNode.wire(), 0, 0, ErrorCode::NodeExists.wire(), 0, 0], "{has_executors}");
        if let Session::Whole(server, _) = session {
            assert_eq!((local_and_global(&server), server.tree.ephemeral_count()), ((0, 0), 0));
        }
    }
}

#[test]
fn ephemerals_are_rejected_if_upgrades_are_disabled() {
    let mut server = server(false);
    let (conn, ..) = connect(&mut server, 0, &NONE);
    let zxid = server.tree.last_zxid();
    assert_eq!(server.call(conn, &create("/e", b"", 1)), Err(REFUSED));
    assert_eq!(server.call(conn, &create("/no/e", b"", 3)), Err(REFUSED), "the first check");
    let steps = [multi_create("/m", 0), multi_create("/e", 1)];
    let body = server.call(conn, &Request::Multi(list(&steps))).unwrap();
    let Response::Multi(results) = Response::decode(OpCode::Multi, &body).unwrap() else { panic!() };
    let errors: Vec<MultiResult<'_>> = results.iter().collect();
    assert!(matches!(errors[1], MultiResult::Error(REFUSED)), "{errors:?}");
    assert_eq!((local_and_global(&server), server.tree.last_zxid()), ((1, 0), zxid));
    assert!(server.call(conn, &create("/m", b"", 0)).is_ok());
}

#[test]
fn local_session_ids_do_not_collide_with_global_ones_after_a_clock_rollback() {
    let mut before = Server::start();
    let former: Vec<i64> = (0..3)
        .map(|_| {
            let conn = before.open();
            before.connect(conn, 0, &NONE);
            before.sync();
            before.connected(conn).0
        })
        .collect();
    let mut server = Server::recover(config(), FrontendConfig::default(), Epochs::default(), before.tree);
    server.sync();
    assert_eq!(server.wall, before.wall);
    let (_, session, _) = connect(&mut server, 0, &NONE);
    assert_eq!(session, former[2] + 1);
}

#[test]
fn a_session_that_cannot_be_upgraded_stays_local() {
    let mut server = server(true);
    let (conn, session, passwd) = connect(&mut server, 0, &NONE);
    server.input(Input::LogRoom(false));
    server.send(conn, 3, &create("/e", b"", 1));
    server.sync();
    assert_eq!((server.xids(conn), server.closed.clone(), local_and_global(&server)), (vec![], vec![conn], (1, 0)));
    let (again, same, _) = connect(&mut server, session, &passwd);
    assert_eq!(same, session);
    server.input(Input::LogRoom(true));
    assert!(server.call(again, &create("/e", b"", 1)).is_ok());
    assert_eq!(local_and_global(&server), (0, 1));
}

// Two servers of three.

fn of_two(id: u8, read_only_after: Option<Duration>) -> Server {
    let config = ReplicaConfig {
        id: ServerId(id),
        quorum: Quorum::majority([1, 2, 3].map(ServerId)),
        seed: u64::from(id),
        read_only_after,
        ..config()
    };
    let epochs =
        Epochs { accepted: Epoch(1), current: Epoch(1), ensemble: 7, standing: Standing::Member, ..Epochs::default() };
    Server::recover(config, FrontendConfig { upgrade_sessions: true, ..FrontendConfig::default() }, epochs, Tree::new())
}

/// Returns two servers that work, and the indexes of leader and follower.
fn two() -> ([Server; 2], usize, usize) {
    two_with(None)
}

fn two_with(read_only_after: Option<Duration>) -> ([Server; 2], usize, usize) {
    let mut pair = [1, 2].map(|id| of_two(id, read_only_after));
    unite(&mut pair);
    for _ in 0..10 {
        exchange(&mut pair);
    }
    let leader = usize::from(!matches!(pair[0].replica.role(), RoleChange::Leading { .. }));
    (pair, leader, 1 - leader)
}

/// Breaks the link between two servers. Messages on their way are lost.
fn part(pair: &mut [Server; 2]) {
    for (server, other) in pair.iter_mut().zip([2, 1]) {
        server.outbox.clear();
        server.input(Input::LinkDown(ServerId(other)));
        server.outbox.clear();
    }
}

fn settle(pair: &mut [Server; 2]) {
    for _ in 0..20 {
        exchange(pair);
    }
}

#[test]
fn a_followers_session_writes_through_the_leader_and_is_unknown_elsewhere() {
    let (mut pair, leader, follower) = two();
    let (conn, session, passwd) = connect(&mut pair[follower], 0, &NONE);
    pair[follower].send(conn, 1, &create("/a", b"", 0));
    settle(&mut pair);
    assert_eq!(pair[follower].xids(conn), [1]);
    assert_eq!(pair.each_ref().map(|server| server.tree.session_count()), [0, 0]);
    let elsewhere = pair[leader].open();
    pair[leader].connect(elsewhere, session, &passwd);
    settle(&mut pair);
    assert_eq!(pair[leader].connected(elsewhere).0, 0);
    pair[follower].send(conn, 2, &create("/e", b"", 1));
    settle(&mut pair);
    assert_eq!(pair[follower].xids(conn), [2]);
    let elsewhere = pair[leader].open();
    pair[leader].connect(elsewhere, session, &passwd);
    settle(&mut pair);
    assert_eq!(pair[leader].connected(elsewhere).0, session, "the ensemble's now");
}

#[test]
fn pings_of_local_sessions_do_not_reach_the_leader() {
    let (mut pair, _, follower) = two();
    let (conn, ..) = connect(&mut pair[follower], 0, &NONE);
    for _ in 0..30 {
        pair[follower].send(conn, -2, &Request::Ping);
        pair[follower].pass(Duration::from_millis(20));
        let payloads = pair[follower].outbox.iter().filter(|(_, message)| matches!(message, Message::Payload { .. }));
        assert_eq!(payloads.count(), 0);
        exchange(&mut pair);
    }
    assert!(pair[follower].closed.is_empty());
}

#[test]
fn an_upgrade_that_was_lost_with_the_leader_is_done_once() {
    // Number of exchanges after which the link breaks: before, amidst and after the transactions.
    for rounds in 0..6 {
        let (mut pair, _, follower) = two();
        let (conn, session, _) = connect(&mut pair[follower], 0, &NONE);
        pair[follower].send(conn, 1, &create("/a", b"", 0));
        pair[follower].send(conn, 2, &create("/e", b"", 1));
        pair[follower].send(conn, 3, &create("/e", b"", 1));
        pair[follower].iterate();
        for _ in 0..rounds {
            exchange(&mut pair);
        }
        part(&mut pair);
        assert_eq!(pair[follower].replica.role(), RoleChange::Looking);
        unite(&mut pair);
        settle(&mut pair);
        let replies = pair[follower].reads(conn).into_iter();
        let errors: Vec<i32> = replies.map(|read| if let Read::Reply { err, .. } = read { err } else { 1 }).collect();
        assert_eq!(errors, [0, 0, ErrorCode::NodeExists.wire()], "after {rounds} rounds");
        for server in &pair {
            assert_eq!(server.tree.ephemerals(SessionId(session)), ["/e"]);
        }
        assert!(pair[follower].closed.is_empty());
    }
}

#[test]
fn upgrade_during_a_long_leader_outage_completes_or_expires_the_session() {
    for (rounds, completes) in [(0, false), (4, true)] {
        let (mut pair, leader, follower) = two();
        let (conn, session, passwd) = connect(&mut pair[follower], 0, &NONE);
        pair[follower].send(conn, 2, &create("/e", b"", 1));
        pair[follower].iterate();
        for _ in 0..rounds {
            exchange(&mut pair);
        }
        pair[follower].reads(conn);
        part(&mut pair);
        pair[leader].pass(Duration::from_secs(6));
        pair[follower].pass(Duration::from_millis(20));
        pair[follower].pass(Duration::from_secs(6));
        assert_eq!(pair[follower].closed, [conn]);
        unite(&mut pair);
        let again = pair[follower].open();
        pair[follower].connect(again, session, &passwd);
        settle(&mut pair);
        let expected = if completes { session } else { 0 };
        assert_eq!(
            (pair[follower].connected(again).0, pair[follower].tree.ephemeral_count()),
            (expected, usize::from(completes))
        );
    }
}

#[test]
fn clients_that_come_while_there_is_no_leader_wait_for_one() {
    let mut pair = [1, 2].map(|id| of_two(id, None));
    let early = pair[0].open();
    pair[0].connect(early, 0, &NONE);
    let left = pair[0].open();
    pair[0].connect(left, 0, &NONE);
    pair[0].iterate();
    pair[0].frontend.gone(pair[0].now, left);
    assert!(pair[0].sent.is_empty());
    unite(&mut pair);
    assert_ne!(pair[0].connected(early).0, 0);
    assert_eq!(local_and_global(&pair[0]), (1, 0));
}

#[test]
fn a_session_waits_while_its_server_is_read_only() {
    let (mut pair, _, follower) = two_with(Some(Duration::from_secs(2)));
    let (_, session, passwd) = connect(&mut pair[follower], 0, &NONE);
    part(&mut pair);
    for _ in 0..4 {
        pair.iter_mut().for_each(|server| server.pass(Duration::from_millis(900)));
    }
    assert!(pair[follower].replica.is_read_only());
    let again = pair[follower].open();
    pair[follower].connect_as(again, session, &passwd, Some(true));
    pair[follower].iterate();
    assert_eq!((pair[follower].sent.remove(&again), pair[follower].closed.last()), (Some(Vec::new()), Some(&again)));
    unite(&mut pair);
    assert_eq!(connect(&mut pair[follower], session, &passwd).1, session);
}

#[test]
fn an_unknown_payload_ends_the_link_in_both_directions() {
    let (mut pair, leader, _) = two();
    let RoleChange::Leading { epoch } = pair[leader].replica.role() else { unreachable!("it leads") };
    for (server, peer) in pair.iter_mut().zip([2, 1].map(ServerId)) {
        assert_eq!(server.unlinked, []);
        server.input(Input::Message(peer, Message::Payload { epoch, bytes: [9; 5][..].into() }));
        server.iterate();
        assert_eq!(server.unlinked, [peer]);
    }
}
