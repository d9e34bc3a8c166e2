//! Short histories of one server: the time and order of its answers, and how they depend on the log.

use crate::support::*;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::exchange::{Answer, ClientSink as _};
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::{ConnId, Epoch, SessionId, Zxid};
use ringkeeper_core::jute::{
    Create, List, MultiOp, OpCode, Request, Response, SetData, SetWatches, WatcherEvent, append_restore_request,
};
use ringkeeper_core::replica::{Input, ReplicaConfig};
use ringkeeper_core::session::password;
use ringkeeper_core::zab::Epochs;
use std::borrow::Cow;
use std::time::Duration;

#[test]
fn a_write_is_answered_only_when_the_log_is_durable() {
    let mut server = Server::start();
    let client = server.client();
    server.send(client, 1, &create("/a", b"x", 0));
    server.iterate();
    assert!(server.reads(client).is_empty());
    assert!(server.tree.get("/a").is_none(), "nobody sees it either");
    server.sync();
    assert_eq!(server.xids(client), [1]);
    assert!(server.tree.get("/a").is_some());
}

#[test]
fn requests_of_a_session_are_executed_in_order() {
    let mut server = Server::start();
    let (client, other) = (server.client(), server.client());
    server.call(client, &create("/a", b"0", 0)).unwrap();
    for n in 1..=3 {
        server.send(client, n * 10, &set("/a", n.to_string().as_bytes(), -1));
        server.send(client, n * 10 + 1, &get("/a", false));
    }
    server.send(other, 5, &get("/a", false));
    server.iterate();
    assert_eq!(server.xids(other), [5], "a read of another session waits for nobody");
    server.sync();
    let reads = server.reads(client);
    let values: Vec<(i32, Vec<u8>)> = reads
        .into_iter()
        .map(|read| match read {
            Read::Reply { xid, err: 0, body, .. } if xid % 10 == 1 => (xid, data_of(&body)),
            Read::Reply { xid, err: 0, .. } => (xid, Vec::new()),
            other => panic!("{other:?}"),
        })
        .collect();
    let expected = [(10, ""), (11, "1"), (20, ""), (21, "2"), (30, ""), (31, "3")];
    assert_eq!(values, expected.map(|(xid, data)| (xid, data.as_bytes().to_vec())));
}

#[test]
fn error_reply_waits_until_the_conflicting_write_is_durable() {
    let mut server = Server::start();
    let (a, b) = (server.client(), server.client());
    server.send(a, 1, &create("/a", b"", 0));
    server.iterate();
    server.send(b, 2, &create("/a", b"", 0));
    server.iterate();
    assert!(server.reads(b).is_empty(), "the node that stands in the way may yet be lost");
    server.sync();
    assert!(matches!(server.reads(b)[..], [Read::Reply { xid: 2, err: -110, .. }]));
}

#[test]
fn sequence_numbers_count_uncommitted_creates() {
    let mut server = Server::start();
    let client = server.client();
    for xid in 0..3 {
        server.send(client, xid, &create("/s-", b"", 2));
    }
    server.sync();
    let paths: Vec<String> = server
        .reads(client)
        .iter()
        .map(|read| if let Read::Reply { body, .. } = read { path_of(body) } else { panic!() })
        .collect();
    assert_eq!(paths, ["/s-0000000000", "/s-0000000001", "/s-0000000002"]);
}

#[test]
fn an_event_comes_before_the_reply_and_before_any_read_that_shows_the_change() {
    let mut server = Server::start();
    let (writer, watcher) = (server.client(), server.client());
    server.call(writer, &create("/a", b"0", 0)).unwrap();
    for conn in [writer, watcher] {
        server.call(conn, &get("/a", true)).unwrap();
    }
    server.send(writer, 5, &set("/a", b"1", -1));
    server.send(watcher, 6, &Request::Sync { path: Some(Cow::Borrowed("/a")) });
    server.send(watcher, 7, &get("/a", false));
    server.sync();
    for (conn, xids) in [(writer, &[5][..]), (watcher, &[6, 7])] {
        let reads = server.reads(conn);
        assert!(
            matches!(&reads[0], Read::Event { kind: WatcherEvent::DATA_CHANGED, path, .. } if path == "/a"),
            "{reads:?}"
        );
        assert_eq!(reads.len(), xids.len() + 1, "one event, used up");
    }
}

#[test]
fn a_multi_is_all_or_nothing() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"0", 0)).unwrap();
    let seq = match create("/a/s-", b"", 2) {
        Request::Create(create) => MultiOp::Create(create),
        _ => unreachable!(),
    };
    let change = MultiOp::SetData(SetData { path: Cow::Borrowed("/a"), data: Some(b"1"), version: 0 });
    let impossible = MultiOp::Check { path: Cow::Borrowed("/a"), version: 7 };
    let body = server
        .call(client, &Request::Multi(list(&[seq.clone(), change.clone(), impossible, change.clone()])))
        .expect("the header of a failed multi says OK");
    let Response::Multi(results) = Response::decode(OpCode::Multi, &body).unwrap() else { panic!() };
    let errors: Vec<String> = results.iter().map(|r| format!("{r:?}")).collect();
    assert_eq!(errors, ["Error(0)", "Error(0)", "Error(-103)", "Error(-2)"]);
    assert_eq!(server.tree.get("/a").unwrap().stat().version, 0);

    let body = server.call(client, &Request::Multi(list(&[seq.clone(), seq, change]))).unwrap();
    let Response::Multi(results) = Response::decode(OpCode::Multi, &body).unwrap() else { panic!() };
    assert_eq!(results.len(), 3);
    assert!(server.tree.get("/a/s-0000000000").is_some(), "the failed multi used no number");
    let (first, second) = (server.tree.get("/a/s-0000000001").unwrap().stat(), server.tree.get("/a").unwrap().stat());
    assert_eq!((first.czxid, second.mzxid, second.version), (second.pzxid, second.pzxid, 1), "one zxid for all");
}

#[test]
fn sizes_of_replies_are_counted_without_their_length_field() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"12345", 0)).unwrap();
    server.call(client, &exists("/b", false)).unwrap_err();
    let size = server.frontend.stats().response_size;
    // Header alone; a path of two bytes with its length; the greeting of the connection.
    assert_eq!((size.last, size.min, size.max), (16, 16, 37), "{size:?}");
    server.call(client, &get("/a", false)).unwrap();
    assert_eq!(server.frontend.stats().response_size.last, 16 + 4 + 5 + 68);
}

#[test]
fn create_without_a_path_has_its_flags_validated_first() {
    let mut server = Server::start();
    let client = server.client();
    for (flags, error) in [(0, ErrorCode::MarshallingError), (7, ErrorCode::BadArguments)] {
        let Request::Create(create) = create("/a", b"", flags) else { unreachable!() };
        let without = Request::Create(Create { path: None, ..create });
        assert_eq!(server.call(client, &without), Err(error.wire()), "flags {flags}");
    }
}

#[test]
fn session_expiry_deletes_its_ephemerals() {
    let mut server = Server::start();
    let (owner, watcher) = (server.client(), server.client());
    server.call(owner, &create("/e", b"", 1)).unwrap();
    server.call(watcher, &exists("/e", true)).unwrap();
    for _ in 0..14 {
        server.send(watcher, -2, &Request::Ping);
        server.pass(Duration::from_secs(1));
        server.sync();
    }
    assert!(server.tree.get("/e").is_none());
    assert_eq!(server.closed, [owner]);
    let deleted = server.reads(watcher).into_iter().find(|read| matches!(read, Read::Event { .. }));
    assert!(matches!(deleted, Some(Read::Event { kind: WatcherEvent::DELETED, .. })));
}

#[test]
fn a_session_lives_for_its_whole_timeout_after_the_last_request_of_a_lost_connection() {
    let mut server = Server::start();
    let owner = server.client();
    server.call(owner, &create("/e", b"", 1)).unwrap();
    for _ in 0..9 {
        server.pass(Duration::from_secs(1));
    }
    server.send(owner, -2, &Request::Ping);
    server.frontend.gone(server.now, owner);
    for _ in 0..9 {
        server.pass(Duration::from_secs(1));
        server.sync();
    }
    assert!(server.tree.get("/e").is_some(), "its timeout of 10 s is not over");
    for _ in 0..5 {
        server.pass(Duration::from_secs(1));
        server.sync();
    }
    assert!(server.tree.get("/e").is_none());
}

#[test]
fn closing_a_session_deletes_its_uncommitted_ephemerals() {
    let mut server = Server::start();
    let client = server.client();
    server.send(client, 1, &create("/e1", b"", 1));
    server.send(client, 2, &create("/e2", b"", 1));
    server.send(client, 3, &delete("/e1", -1));
    server.send(client, 4, &Request::CloseSession);
    server.send(client, 5, &get("/", false));
    server.sync();
    assert_eq!(server.xids(client), [1, 2, 3, 4], "nothing is answered behind the close");
    assert_eq!(server.closed, [client]);
    assert!(server.tree.get("/e1").is_none() && server.tree.get("/e2").is_none());
    assert_eq!(server.tree.get("/").unwrap().child_count(), 1);
}

#[test]
fn session_is_resumed_only_with_its_password() {
    let mut server = Server::start();
    let first = server.open();
    server.connect(first, 0, &[]);
    server.sync();
    let (session, passwd) = server.connected(first);
    let thief = server.open();
    server.connect(thief, session, &[9; 16]);
    server.sync();
    assert_eq!(server.connected(thief).0, 0);
    assert_eq!(server.closed, [thief], "the session's own connection is not harmed");
    let second = server.open();
    server.connect(second, session, &passwd);
    server.sync();
    assert_eq!(server.connected(second).0, session);
    assert_eq!(server.closed, [thief, first]);
    server.call(second, &create("/e", b"", 1)).unwrap();
}

/// In an ensemble another server may learn first that a session is committed, and its client may connect here at once.
#[test]
fn session_can_be_resumed_before_it_is_committed() {
    let mut server = Server::start();
    let earlier = server.open();
    server.connect(earlier, 0, &[]);
    server.sync();
    let next = server.connected(earlier).0 + 1;
    let first = server.open();
    server.connect(first, 0, &[]);
    server.iterate();
    assert!(server.tree.session(SessionId(next)).is_none(), "it is not durable yet");

    let (second, thief) = (server.open(), server.open());
    server.connect(thief, next, &[9; 16]);
    server.connect(second, next, &password(SessionId(next)));
    server.send(second, 1, &create("/e", b"", 1));
    server.sync();
    assert_eq!((server.connected(first).0, server.connected(thief).0, server.connected(second).0), (next, 0, next));
    assert_eq!(server.xids(second), [1]);
    assert!(server.closed.contains(&first) && !server.closed.contains(&second), "the second one speaks for it now");
}

#[test]
fn sessions_outlive_a_restart() {
    let mut server = Server::start();
    let first = server.open();
    server.connect(first, 0, &[]);
    server.sync();
    let (session, passwd) = server.connected(first);
    server.call(first, &create("/e", b"", 1)).unwrap();
    let epochs = Epochs { accepted: Epoch(1), current: Epoch(1), ..Epochs::default() };
    let mut server =
        Server::recover(ReplicaConfig::default(), FrontendConfig::default(), epochs, core::mem::take(&mut server.tree));
    let again = server.open();
    server.connect(again, session, &passwd);
    server.sync();
    assert_eq!(server.connected(again).0, session);
    server.call(again, &create("/f", b"", 0)).unwrap();
    assert_eq!(server.tree.last_zxid().epoch(), Epoch(2), "a new reign, a new epoch");
    assert_eq!(server.tree.get("/e").unwrap().stat().ephemeral_owner, session);
}

#[test]
fn requests_pipelined_with_connect_wait_for_the_session() {
    let mut server = Server::start();
    let client = server.open();
    server.connect(client, 0, &[]);
    server.send(client, 1, &create("/a", b"x", 0));
    server.send(client, 2, &get("/a", false));
    server.send(client, 3, &create("/a", b"", 0));
    server.sync();
    assert_ne!(server.connected(client).0, 0);
    assert_eq!(server.xids(client), [1, 2, 3]);
}

#[test]
fn writes_pipelined_with_connect_stay_ahead_of_later_ones() {
    let mut server = Server::start();
    let client = server.open();
    server.connect(client, 0, &[]);
    for xid in 1..=6 {
        server.send(client, xid * 10, &create(&format!("/n{xid}"), b"x", 0));
        server.send(client, xid * 10 + 1, &get(&format!("/n{xid}"), false));
    }
    server.iterate();
    server.sync_once();
    for xid in 7..=9 {
        server.send(client, xid * 10, &create(&format!("/n{xid}"), b"x", 0));
    }
    server.sync();
    server.connected(client);
    let expected = [10, 11, 20, 21, 30, 31, 40, 41, 50, 51, 60, 61, 70, 80, 90];
    assert_eq!(server.xids(client), expected);
}

#[test]
fn full_log_disk_rejects_writes_and_serves_reads() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"x", 0)).unwrap();
    server.input(Input::LogRoom(false));
    assert_eq!(server.call(client, &set("/a", b"y", -1)), Err(ErrorCode::SystemError.wire()));
    assert_eq!(data_of(&server.call(client, &get("/a", false)).unwrap()), b"x");
    server.input(Input::LogRoom(true));
    server.call(client, &set("/a", b"y", -1)).unwrap();
}

#[test]
fn client_with_a_newer_zxid_than_the_server_is_disconnected() {
    let mut server = Server::start();
    let conn = server.open();
    server.receive(conn, &connect_request(i64::MAX, 0, &[], None));
    server.sync();
    assert_eq!(server.closed, [conn]);
    assert!(server.reads(conn).is_empty());
}

#[test]
fn an_exhausted_epoch_is_followed_by_the_next_without_an_error() {
    let config = ReplicaConfig { last_counter: 3, ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    let client = server.client();
    for xid in 1..=6 {
        server.send(client, xid, &create(&format!("/n{xid}"), b"", 0));
    }
    server.sync();
    assert_eq!(server.xids(client), [1, 2, 3, 4, 5, 6]);
    let last = server.tree.last_zxid();
    assert_eq!((last.epoch(), last.counter()), (Epoch(3), 1), "the session and two, three, one");
}

#[test]
fn snapshots_are_requested_when_due_and_never_overlap() {
    let mut server =
        Server::start_with(ReplicaConfig { snap_count: 10, ..ReplicaConfig::default() }, FrontendConfig::default());
    let client = server.client();
    for n in 0..30 {
        server.call(client, &create(&format!("/n{n}"), b"", 0)).unwrap();
    }
    assert_eq!(server.snapshots_asked, 1);
    server.input(Input::SnapshotEnded);
    assert_eq!(server.snapshots_asked, 2);
}

#[test]
fn each_operation_of_a_multi_counts_towards_a_snapshot() {
    let config = ReplicaConfig { snap_count: 250, is_standalone: true, ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    let client = server.client();
    server.call(client, &create("/a", b"", 0)).unwrap();
    let changes = vec![MultiOp::SetData(SetData { path: Cow::Borrowed("/a"), data: Some(b"1"), version: -1 }); 100];
    for expected in [0, 0, 1] {
        server.call(client, &Request::Multi(list(&changes))).unwrap();
        assert_eq!(server.snapshots_asked, expected);
    }
}

#[test]
fn large_tree_is_not_snapshotted_after_few_writes() {
    let config = ReplicaConfig { snap_count: 10, snap_log_ratio: 2, is_standalone: true, ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    let client = server.client();
    server.call(client, &create("/large", &[7; 100_000], 0)).unwrap();
    let write = |server: &mut Server, count: usize| {
        for _ in 0..count {
            server.call(client, &set("/small", &[7; 1000], -1)).unwrap();
        }
        server.snapshots_asked
    };
    server.call(client, &create("/small", b"", 0)).unwrap();
    assert_eq!([write(&mut server, 80), write(&mut server, 20)], [0, 1], "the log has the tree, and as much again");
    server.input(Input::SnapshotEnded);
    assert_eq!([write(&mut server, 170), write(&mut server, 30)], [1, 2], "twice the tree was written");
}

#[test]
fn empty_containers_are_reaped_at_a_limited_rate_and_others_stay() {
    for ticks_per_second in [1, 16, 50] {
        assert_eq!(containers_left(ticks_per_second), [3, 2, 1, 0], "{ticks_per_second} ticks/s");
    }
}

/// Returns the number of empty containers after 1, 3, 5 and 7 s, if one may be removed every 2 s.
fn containers_left(ticks_per_second: u32) -> Vec<usize> {
    let config =
        ReplicaConfig { reap_interval: Duration::from_secs(1), reap_per_minute: 30, ..ReplicaConfig::default() };
    let mut server = Server::start_with(config, FrontendConfig::default());
    let client = server.client();
    let paths = ["/a", "/b", "/c", "/d"];
    for path in paths {
        server.call(client, &create(path, b"", 4)).unwrap();
        server.call(client, &create(&format!("{path}/x"), b"", 0)).unwrap();
        server.call(client, &delete(&format!("{path}/x"), -1)).unwrap();
    }
    server.call(client, &create("/used", b"", 4)).unwrap();
    server.call(client, &create("/used/x", b"", 0)).unwrap();
    let mut left = Vec::new();
    for seconds in [1, 2, 2, 2] {
        for _ in 0..seconds * ticks_per_second {
            server.pass(Duration::from_secs(1) / ticks_per_second);
            server.sync();
        }
        left.push(paths.iter().filter(|path| server.tree.get(path).is_some()).count());
    }
    assert!(server.tree.get("/used").is_some());
    left
}

#[test]
fn a_split_set_watches_shows_no_state_whose_events_are_still_to_come() {
    let mut server = Server::start();
    let (writer, first, second) = (server.client(), server.open(), server.open());
    server.connect(first, 0, &[0; 16]);
    server.call(writer, &create("/a", b"", 0)).unwrap();
    let ((session, passwd), seen) = (server.connected(first), server.tree.last_zxid().wire());
    server.call(writer, &set("/a", b"missed", -1)).unwrap();
    server.receive(second, &connect_request(seen, session, &passwd, None));
    server.sync();
    server.connected(second);
    let now = server.tree.last_zxid().wire();
    let missing: Vec<Cow<'_, str>> = (0..500).map(|n| format!("/missing-{n}").into()).collect();
    let (changed, none) = (["/a".into()], List::new(&[]));
    let part = |data| {
        let exist = List::new(&missing);
        let (child, persistent, persistent_recursive) = (none, none, none);
        Request::SetWatches(SetWatches { relative_zxid: seen, data, exist, child, persistent, persistent_recursive })
    };
    for request in [part(none), part(List::new(&changed)), Request::Ping, part(none)] {
        server.send(second, -8, &request);
    }
    server.iterate();
    let zxid = |(Read::Reply { zxid, .. } | Read::Event { zxid, .. })| zxid;
    assert_eq!(server.reads(second).into_iter().map(zxid).collect::<Vec<_>>(), [seen, -1, seen, now, now]);
}

// Replaces the tree of one server: writes wait for that, and clients get events.

const STAGING: &str = "/zookeeper/restore";

fn snapshot(server: &mut Server) -> Vec<u8> {
    let mut bytes = Vec::new();
    server.tree.snapshot_begin();
    while !server.tree.snapshot_slice(100, &mut bytes) {}
    bytes
}

/// Opens a connection of the server's own, with a session.
fn own(server: &mut Server) -> ConnId {
    let conn = server.frontend.open_own(server.now);
    server.connect(conn, 0, &[0; 16]);
    server.sync();
    server.connected(conn);
    conn
}

fn stage(server: &mut Server, conn: ConnId, bytes: &[u8]) {
    server.call(conn, &create(STAGING, b"", 0)).unwrap();
    for (n, piece) in bytes.chunks(200).enumerate() {
        server.call(conn, &create(&format!("{STAGING}/{n:04}"), piece, 0)).unwrap();
    }
}

fn ask(server: &mut Server, conn: ConnId) {
    let mut bytes = Vec::new();
    append_restore_request(&mut bytes, 99, STAGING);
    server.receive(conn, &bytes);
}

#[test]
fn restore_follows_earlier_proposals_and_later_requests_see_the_new_tree() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"old", 0)).unwrap();
    let bytes = snapshot(&mut server);
    let operator = own(&mut server);
    stage(&mut server, operator, &bytes);

    server.send(client, 1, &create("/b", b"", 0));
    server.iterate();
    ask(&mut server, operator);
    server.send(client, 2, &create("/b", b"", 0));
    server.send(client, 3, &set("/a", b"new", 0));
    server.iterate();
    server.pass(Duration::from_millis(20));
    assert!(server.reads(client).is_empty(), "nothing is durable");

    // The first write is durable; now the tree can be replaced, and the others still wait.
    server.sync_once();
    assert_eq!(server.xids(client), [1]);
    server.pass(Duration::from_millis(20));
    assert!(server.tree.get("/b").is_some() && server.tree.get(STAGING).is_some());
    server.sync_once();
    assert!(server.tree.get("/b").is_none() && server.tree.get(STAGING).is_none());
    let [Read::Reply { xid: 99, err: 0, .. }] = server.reads(operator)[..] else { panic!() };
    server.pass(Duration::from_millis(20));
    server.sync();
    assert_eq!(server.xids(client), [2, 3], "there is no /b in the new tree, and /a has the version of old");
    assert!(server.closed.contains(&operator), "its session is younger than the snapshot");
}

#[test]
fn rejected_restore_returns_an_error_and_requests_continue() {
    let mut server = Server::start();
    let operator = own(&mut server);
    for (path, error) in [("/nowhere", ErrorCode::NoNode), ("/zookeeper", ErrorCode::BadArguments)] {
        let mut bytes = Vec::new();
        append_restore_request(&mut bytes, 5, path);
        server.receive(operator, &bytes);
        server.sync();
        let reads = server.reads(operator);
        assert!(matches!(reads[..], [Read::Reply { xid: 5, err, .. }] if err == error.wire()), "{path}: {reads:?}");
    }
    server.call(operator, &create("/a", b"", 0)).unwrap();
    // To a client it is an opcode that does not exist: the connection goes, as with any such.
    let client = server.client();
    ask(&mut server, client);
    server.sync();
    assert!(matches!(server.reads(client)[..], [Read::Reply { err: -6, .. }]));
    assert!(server.closed.contains(&client));
}

#[test]
fn set_watches_fires_for_znodes_that_a_restore_rolled_back() {
    let mut server = Server::start();
    let client = server.client();
    server.call(client, &create("/a", b"old", 0)).unwrap();
    let bytes = snapshot(&mut server);
    server.call(client, &set("/a", b"new", -1)).unwrap();
    let seen = server.tree.last_zxid().wire();
    let operator = own(&mut server);
    stage(&mut server, operator, &bytes);
    ask(&mut server, operator);
    server.sync();

    let (data, child, nothing) = ([Cow::Borrowed("/a")], [Cow::Borrowed("/")], List::new(&[]));
    let mut watches = SetWatches {
        relative_zxid: seen,
        data: List::new(&data),
        exist: nothing,
        child: List::new(&child),
        persistent: nothing,
        persistent_recursive: nothing,
    };
    server.reads(client);
    server.send(client, -8, &Request::SetWatches(watches.clone()));
    server.iterate();
    let told: Vec<_> = server.reads(client);
    let kind = |n: usize| if let Read::Event { kind, .. } = told[n] { kind } else { panic!("{told:?}") };
    assert_eq!((kind(0), kind(1)), (WatcherEvent::DATA_CHANGED, WatcherEvent::CHILDREN_CHANGED));
    // A client that has seen the new tree gets no events.
    watches.relative_zxid = server.tree.last_zxid().wire();
    server.send(client, -8, &Request::SetWatches(watches));
    server.iterate();
    assert!(matches!(server.reads(client)[..], [Read::Reply { .. }]));
}

#[test]
fn restored_session_expires_unless_its_client_reconnects() {
    let tick = Duration::from_millis(100);
    let mut server = Server::start_with(ReplicaConfig { tick, ..ReplicaConfig::default() }, Default::default());
    // A leap of time would count as an absence of the server, during which no session expires.
    let pass = |server: &mut Server, ticks: usize| {
        (0..ticks).for_each(|_| {
            server.pass(tick);
            server.sync();
        });
    };
    let gone = server.client();
    server.call(gone, &create("/mine", b"", 1)).unwrap();
    let bytes = snapshot(&mut server);
    server.call(gone, &Request::CloseSession).unwrap();
    assert!(server.tree.get("/mine").is_none());
    let operator = own(&mut server);
    stage(&mut server, operator, &bytes);
    ask(&mut server, operator);
    server.sync();
    assert!(server.tree.get("/mine").is_some());
    pass(&mut server, 90);
    assert!(server.tree.get("/mine").is_some());
    server.pass(Duration::from_secs(60));
    server.sync();
    assert!(server.tree.get("/mine").is_some(), "the server was away, not the client");
    pass(&mut server, 20);
    assert!(server.tree.get("/mine").is_none() && server.tree.session_count() == 0);
}

#[test]
fn watches_of_a_closed_connection_are_removed_incrementally_and_not_inherited() {
    let mut server = Server::start();
    let (writer, watcher) = (server.client(), server.client());
    let paths: Vec<String> = (0..5_000).map(|n| format!("/n{n}")).collect();
    for (xid, path) in (1..).zip(&paths) {
        server.send(watcher, xid, &exists(path, true));
    }
    server.iterate();
    server.frontend.gone(server.now, watcher);
    server.iteration();
    let left = server.frontend.watch_summary().watches;
    assert!((1..5_000).contains(&left), "{left} are left");
    assert_eq!(paths.iter().flat_map(|path| server.frontend.some_watchers(path, 1)).count(), 0, "nobody has them");
    let next = server.open();
    server.connect(next, 0, &[0; 16]);
    for path in &paths[..2_500] {
        server.send(writer, 1, &create(path, b"", 0));
    }
    server.sync();
    server.connected(next);
    assert_eq!(server.reads(next), []);
    server.send(next, 1, &exists("/later", true));
    (0..5).for_each(|_| server.pass(Duration::from_millis(20)));
    assert_eq!(server.frontend.watch_summary().watches, 1);
}

/// Its session has moved to another server. Most such clients are gone, and their sockets do not tell.
#[test]
fn connection_of_a_moved_session_stays_open_until_it_is_idle() {
    let mut server = Server::start();
    let client = server.client();
    server.frontend.answer(&server.tree, Zxid(1), Answer::Moved { conn: client });
    let seconds = Duration::from_secs;
    for _ in 0..3 {
        server.pass(seconds(9));
        server.call(client, &exists("/", false)).unwrap();
    }
    server.pass(Duration::from_millis(5));
    server.pass(seconds(9));
    assert_eq!(server.closed, []);
    server.pass(seconds(1));
    assert_eq!(server.closed, [client]);
}

#[test]
fn sessions_pings_and_monitoring_are_not_traffic() {
    let mut server = Server::start();
    let (writes, conn) = (server.replica.measures().applied_writes(), server.open());
    server.connect(conn, 0, &[0; 16]);
    server.sync();
    server.connected(conn);
    for (request, expected) in [
        (Request::Ping, (false, 0)),
        (get("/zookeeper/config", false), (false, 0)),
        (get("/", false), (true, 0)),
        (create("/a", b"", 0), (true, 1)),
        (Request::CloseSession, (false, 1)),
    ] {
        server.send(conn, 1, &request);
        server.sync();
        let seen = (server.frontend.take_traffic(), server.replica.measures().applied_writes() - writes);
        assert_eq!(seen, expected, "{request:?}");
    }
}
