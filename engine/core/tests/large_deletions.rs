//! Session closes and recursive deletes that are too large for one transaction.

use crate::support::*;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::{MultiOp, Request};
use ringkeeper_core::replica::ReplicaConfig;
use std::time::Duration;

const TXN_ZNODES: usize = 10;

fn config() -> ReplicaConfig {
    ReplicaConfig { txn_znodes: TXN_ZNODES, ..ReplicaConfig::default() }
}

/// Returns a server on which a session has created `children` znodes below `/top`, with that session's id and password.
fn with_children(children: usize, flags: i32) -> (Server, ConnId, (i64, Vec<u8>)) {
    let mut server = Server::start_with(config(), FrontendConfig::default());
    let conn = server.open();
    server.connect(conn, 0, &[0; 16]);
    server.sync();
    let session = server.connected(conn);
    server.create_all(conn, ["/top".to_owned()], 0);
    server.create_all(conn, (0..children).map(|n| format!("/top/{n}")), flags);
    (server, conn, session)
}

#[test]
fn a_close_is_one_transaction_up_to_the_threshold() {
    // Above it: the mark, parts of a fifth of the threshold, and the close with the rest.
    for (znodes, transactions) in [(TXN_ZNODES, 1), (TXN_ZNODES + 1, 7), (10 * TXN_ZNODES, 51)] {
        let (mut server, conn, _) = with_children(znodes, 1);
        let before = server.tree.last_zxid();
        server.call(conn, &Request::CloseSession).unwrap();
        assert_eq!(server.tree.last_zxid().0 - before.0, transactions, "{znodes} znodes");
        assert_eq!((server.tree.ephemeral_count(), server.tree.session_count()), (0, 0));
    }
}

/// Lets the session expire until it has lost some of its znodes.
fn expire_partly(server: &mut Server) {
    let all = server.tree.ephemeral_count();
    while server.tree.ephemeral_count() == all {
        server.tick(Duration::from_secs(1));
        server.report_durable();
        server.iteration();
    }
    assert!(server.tree.ephemeral_count() > 0);
}

#[test]
fn a_session_that_has_lost_znodes_is_disconnected_and_cannot_be_resumed() {
    let (mut server, conn, (id, password)) = with_children(20_000, 1);
    expire_partly(&mut server);
    assert_eq!(server.closed, [conn]);
    let again = server.open();
    server.connect(again, id, &password);
    server.sync();
    assert_eq!((server.connected(again).0, server.tree.ephemeral_count()), (0, 0));
}

#[test]
fn the_next_leader_continues_a_close_at_once() {
    let (mut server, _, (id, password)) = with_children(20_000, 1);
    expire_partly(&mut server);
    let mut next = Server::recover(config(), FrontendConfig::default(), server.epochs, server.tree.clone());
    let again = next.open();
    next.connect(again, id, &password);
    next.sync();
    assert_eq!((next.connected(again).0, next.tree.ephemeral_count(), next.tree.session_count()), (0, 0, 0));
}

#[test]
fn a_large_recursive_delete_is_checked_before_anything_is_deleted() {
    let (mut server, conn, _) = with_children(500, 0);
    let remove = |limit| Request::RemoveRecursive { path: "/top".into(), limit };
    assert_eq!(server.call(conn, &remove(500)), Err(ErrorCode::NotEmpty.wire()));
    assert_eq!(server.tree.descendant_count("/top"), Some(500));
    server.send(conn, 1, &remove(501));
    server.send(conn, 2, &create("/top", b"", 0));
    server.sync();
    let errors = server.reads(conn).into_iter().map(|read| matches!(read, Read::Reply { err: 0, .. }));
    assert_eq!(errors.collect::<Vec<_>>(), [true, true], "the create waits for the delete");
    assert_eq!(server.tree.descendant_count("/top"), Some(0));
}

#[test]
fn a_recursive_delete_in_a_multi_is_atomic_or_rejected() {
    for (children, left) in [(4 * TXN_ZNODES - 1, None), (4 * TXN_ZNODES, Some(4 * TXN_ZNODES))] {
        let (mut server, conn, _) = with_children(children, 0);
        let before = server.tree.last_zxid();
        let ops = [MultiOp::RemoveRecursive { path: "/top".into(), limit: u32::MAX }];
        server.call(conn, &Request::Multi(list(&ops))).unwrap();
        assert_eq!(server.tree.descendant_count("/top"), left);
        assert_eq!(server.tree.last_zxid().0 - before.0, u64::from(left.is_none()));
    }
}

#[test]
fn every_ephemeral_of_a_large_close_is_audited() {
    let mut server = Server::start_with(config(), FrontendConfig { audit: true, ..FrontendConfig::default() });
    let conn = server.client();
    server.create_all(conn, (0..35).map(|n| format!("/{n}")), 1);
    server.call(conn, &Request::CloseSession).unwrap();
    let records = server.frontend.take_audit();
    assert_eq!(records.iter().filter(|record| record.operation.starts_with("ephemeralZNodeDeletion")).count(), 35);
}

#[test]
fn a_large_close_is_answered_although_requests_follow_it() {
    let (mut server, conn, _) = with_children(35, 1);
    server.send(conn, 1, &Request::CloseSession);
    server.send(conn, 2, &create("/late", b"", 0));
    server.sync();
    assert_eq!((server.xids(conn), server.tree.get("/late").is_none()), (vec![1], true));
}
