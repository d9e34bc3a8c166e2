//! Heavy clients are delayed, and light ones are not.

use crate::support::*;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::{MultiOp, ReplyHeader, Request, SetData};
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::work::{self, Work};
use std::time::Duration;

const CHILDREN: usize = 20_000;

fn with_wide_parent() -> (Server, ConnId) {
    let mut server = Server::start();
    let client = server.client();
    server.create_all(client, ["/wide".to_owned()], 0);
    server.create_all(client, (0..CHILDREN).map(|n| format!("/wide/{n}")), 0);
    (server, client)
}

fn send_counts(server: &mut Server, conn: ConnId, requests: i32) {
    (0..requests).for_each(|xid| server.send(conn, xid, &Request::GetAllChildrenNumber { path: "/wide".into() }));
}

/// Returns the number of iterations until the connection has a reply.
fn iterations_until_reply(server: &mut Server, conn: ConnId) -> usize {
    (1..).find(|_| (server.report_durable(), server.iteration(), server.xids(conn)).2.len() == 1).unwrap()
}

#[test]
fn addresses_get_equal_shares_and_their_connections_equal_shares_of_that() {
    let (mut server, _) = with_wide_parent();
    let alone = server.client_from([10, 0, 0, 1]);
    let crowd: Vec<ConnId> = (0..4).map(|_| server.client_from([10, 0, 0, 2])).collect();
    crowd.iter().chain([&alone]).for_each(|conn| send_counts(&mut server, *conn, 200));
    (0..100).for_each(|_| _ = server.iteration());
    let answered = server.xids(alone);
    assert!(answered.len() > 40 && answered.is_sorted(), "{answered:?}");
    for conn in crowd {
        let share = server.xids(conn).len();
        assert!(share.abs_diff(answered.len() / 4) <= 2, "{share}, and {} alone", answered.len());
    }
}

#[test]
fn a_light_client_does_not_wait_for_heavy_ones_of_its_own_address() {
    let (mut server, light) = with_wide_parent();
    let heavy: Vec<ConnId> = (0..100).map(|_| server.client()).collect();
    heavy.iter().for_each(|conn| send_counts(&mut server, *conn, 10));
    for _ in 0..50 {
        server.send(light, 1, &get("/wide", false));
        assert_eq!(iterations_until_reply(&mut server, light), 1);
        server.send(light, 2, &set("/wide", b"x", -1));
        assert_eq!(iterations_until_reply(&mut server, light), 2, "one to propose, one to apply");
    }
    let new = server.open();
    server.connect(new, 0, &[0; 16]);
    (0..2).for_each(|_| _ = (server.report_durable(), server.iteration()));
    assert_ne!(server.connected(new).0, 0, "handshakes go first");
    assert!(server.is_due(), "the heavy clients still wait");
}

#[test]
fn a_delayed_client_keeps_its_session_and_gets_replies_to_its_pings() {
    let (mut server, heavy) = with_wide_parent();
    send_counts(&mut server, heavy, 500);
    let mut xids = Vec::new();
    // Ten times the session timeout.
    for _ in 0..100 {
        server.iteration();
        server.tick(Duration::from_secs(1));
        server.send(heavy, ReplyHeader::PING, &Request::Ping);
        server.iteration();
        let new = server.xids(heavy);
        assert!(new.contains(&ReplyHeader::PING));
        xids.extend(new);
    }
    server.sync();
    xids.extend(server.xids(heavy));
    xids.retain(|xid| *xid != ReplyHeader::PING);
    assert_eq!((xids, server.closed.len()), ((0..500).collect(), 0));
}

#[test]
fn a_light_write_overtakes_expensive_ones() {
    let (mut server, light) = with_wide_parent();
    let heavy = server.client();
    let ops = vec![MultiOp::SetData(SetData { path: "/wide/0".into(), data: None, version: -1 }); 2_000];
    (0..100).for_each(|xid| server.send(heavy, xid, &Request::Multi(list(&ops))));
    (0..10).for_each(|_| _ = (server.report_durable(), server.iteration()));
    server.send(light, 1, &set("/wide", b"x", -1));
    assert!(iterations_until_reply(&mut server, light) <= 5);
    let early = server.xids(heavy);
    assert!(early.len() < 50);
    server.sync();
    assert_eq!([early, server.xids(heavy)].concat(), (0..100).collect::<Vec<_>>());
}

#[test]
fn ordinary_writes_behind_an_expensive_one_do_not_wait_for_the_window() {
    // Every multi fills the window.
    let config = ReplicaConfig { work_budget: 1, ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    server.sync();
    let conn = server.client();
    server.call(conn, &create("/a", b"", 0)).unwrap();
    let ops = [MultiOp::SetData(SetData { path: "/a".into(), data: None, version: -1 })];
    (0..2).for_each(|xid| server.send(conn, xid, &Request::Multi(list(&ops))));
    (2..8).for_each(|xid| server.send(conn, xid, &set("/a", b"x", -1)));
    server.iterate();
    for answered in [0..1, 1..8] {
        server.report_durable();
        server.iterate();
        assert_eq!(server.xids(conn), answered.collect::<Vec<_>>());
    }
}

#[test]
fn deep_pipelines_of_ordinary_writes_are_shared_by_address_and_delay_no_light_write() {
    let mut server = Server::start();
    let (light, alone) = (server.client(), server.client_from([10, 0, 0, 1]));
    let crowd: Vec<ConnId> = (0..4).map(|_| server.client_from([10, 0, 0, 2])).collect();
    server.call(light, &create("/a", b"", 0)).unwrap();
    for conn in crowd.iter().chain([&alone]) {
        (0..20_000).for_each(|xid| server.send(*conn, xid, &set("/a", b"x", -1)));
    }
    for _ in 0..20 {
        let before = server.tree.last_zxid();
        server.send(light, 1, &set("/a", b"", -1));
        iterations_until_reply(&mut server, light);
        assert!(server.tree.last_zxid().0 - before.0 < 3_000);
    }
    let answered = server.xids(alone);
    let others: usize = crowd.iter().map(|conn| server.xids(*conn).len()).sum();
    assert!(answered.len() > 5_000 && others.abs_diff(answered.len()) < others / 4, "{others}, {}", answered.len());
    server.sync();
    assert_eq!([answered, server.xids(alone)].concat(), (0..20_000).collect::<Vec<_>>());
}

#[test]
fn a_herd_that_lists_an_unchanged_parent_costs_one_walk() {
    let (mut server, writer) = with_wide_parent();
    let herd: Vec<ConnId> = (0..20).map(|_| server.client()).collect();
    let walk = CHILDREN as Work * work::NODE;
    for new in 0..2 {
        herd.iter()
            .for_each(|conn| server.send(*conn, 1, &Request::GetChildren { path: "/wide".into(), watch: false }));
        let mut spent = server.iteration();
        while server.is_due() {
            spent += server.iteration();
        }
        let replies: Vec<Vec<u8>> = herd.iter().map(|conn| server.sent.remove(conn).unwrap()).collect();
        let walking = spent - work::reply(replies.concat().len());
        assert!((walk..2 * walk).contains(&walking), "{walking} units, {walk} for one walk");
        assert!(replies.iter().all(|reply| *reply == replies[0]));
        let Read::Reply { body, .. } = &reads_of(&replies[0])[0] else { panic!("an event") };
        assert_eq!(body[..4], (CHILDREN as i32 + new).to_be_bytes(), "the cache follows changes");
        server.call(writer, &create(&format!("/wide/new-{new}"), b"", 0)).unwrap();
    }
}

#[test]
fn a_large_fan_out_is_spread_over_iterations_and_precedes_newer_replies() {
    let (mut server, writer) = with_wide_parent();
    let light = server.client();
    let watchers: Vec<ConnId> = (0..100).map(|_| server.client()).collect();
    for conn in &watchers {
        server.call(*conn, &Request::AddWatch { path: "/wide".into(), mode: 1 }).unwrap();
    }
    let paths: Vec<String> = (0..1_000).map(|n| format!("/wide/{n}")).collect();
    let ops: Vec<_> =
        paths.iter().map(|path| MultiOp::SetData(SetData { path: path.into(), data: None, version: -1 })).collect();
    server.send(writer, 1, &Request::Multi(list(&ops)));
    iterations_until_reply(&mut server, writer);
    watchers.iter().for_each(|conn| server.send(*conn, 2, &get("/wide/999", false)));
    server.send(light, 3, &get("/wide", false));
    assert_eq!(iterations_until_reply(&mut server, light), 1);
    assert!(server.is_due(), "events are left");
    server.sync();
    for conn in watchers {
        let mut reads = server.reads(conn);
        assert!(matches!(reads.pop(), Some(Read::Reply { xid: 2, .. })));
        let path = |read| if let Read::Event { path, .. } = read { path } else { panic!("{read:?}") };
        assert_eq!(reads.into_iter().map(path).collect::<Vec<_>>(), paths);
    }
}

#[test]
fn deep_pipelines_get_a_smaller_window_only_while_a_light_client_writes() {
    let mut frontend = ringkeeper_core::frontend::FrontendConfig::default();
    frontend.limits.connection_pending = 10_000;
    let mut server = Server::start_with(Default::default(), frontend);
    let (light, heavy) = (server.client(), server.client());
    let in_one_commit = |server: &mut Server| {
        (0..10_000).for_each(|xid| server.send(heavy, xid, &set("/", b"x", -1)));
        server.iterate();
        server.sync_once();
        let count = server.xids(heavy).len();
        server.sync();
        server.sent.clear();
        count
    };
    assert_eq!([(); 2].map(|()| in_one_commit(&mut server)), [10_000; 2]);
    server.call(light, &set("/", b"", -1)).unwrap();
    assert!(in_one_commit(&mut server) < 2_500);
    (0..3).for_each(|_| server.pass(Duration::from_secs(1)));
    assert_eq!(in_one_commit(&mut server), 10_000);
}
