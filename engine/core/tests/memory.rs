//! A frontend with little memory: what waits, and who is disconnected.

use crate::support::*;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::clickhouse::{FEATURE_FLAGS, ListChildren, ListFields, Part};
use ringkeeper_core::jute::{Item, MultiOp, MultiResult, Reader, Request, SetData, WatcherEvent};
use ringkeeper_core::memory::Pressure;

const MIB: usize = 1 << 20;
const THROTTLED: i32 = -127;

/// Returns a server that has 16 MiB for replies and events.
fn with_little_memory() -> (Server, ConnId) {
    let mut server = Server::start();
    server.limit_memory(|limits| limits.bound.limit = (64 * MIB) as u64);
    let client = server.client();
    (server, client)
}

fn with_children(server: &mut Server, client: ConnId, parent: &str, count: usize) {
    server.create_all(client, [parent.to_owned()], 0);
    server.create_all(client, (0..count).map(|n| format!("{parent}/{n:050}")), 0);
}

fn list_children(path: &str) -> Request<'_> {
    Request::GetChildren { path: path.into(), watch: false }
}

#[test]
fn watcher_that_does_not_read_is_closed_without_delaying_others() {
    let (mut server, writer) = with_little_memory();
    let (reading, stuck) = (server.client(), server.client());
    let path = format!("/{}", "n".repeat(1_000));
    server.call(writer, &create(&path, b"", 0)).unwrap();
    for conn in [reading, stuck] {
        server.call(conn, &Request::AddWatch { path: "/".into(), mode: 1 }).unwrap();
    }
    server.frontend.unsent(stuck, 10 * MIB);
    server.frontend.set_unsent_memory(10 * MIB);
    let ops = vec![MultiOp::SetData(SetData { path: (&*path).into(), data: None, version: -1 }); 500];
    for _ in 0..40 {
        server.call(writer, &Request::Multi(list(&ops))).unwrap();
        assert_eq!(server.reads(reading).len(), ops.len());
    }
    assert_eq!((&server.closed[..], server.frontend.limit_counts().slow_readers_closed), (&[stuck][..], 1));
    assert!(server.sent[&stuck].len() < 6 * MIB, "its events were not all encoded");
}

#[test]
fn a_small_listing_does_not_wait_for_the_memory_of_large_ones() {
    let (mut server, light) = with_little_memory();
    with_children(&mut server, light, "/large", 40_000);
    with_children(&mut server, light, "/small", 5_000);
    let heavy: Vec<ConnId> = (0..30).map(|_| server.client()).collect();
    for conn in &heavy {
        server.call(*conn, &list_children("/large")).unwrap();
    }
    heavy.iter().for_each(|conn| (0..3).for_each(|xid| server.send(*conn, xid, &list_children("/large"))));
    (0..20).for_each(|_| _ = server.iteration());
    server.send(light, 1, &list_children("/small"));
    assert!((0..10).any(|_| (server.iteration(), server.xids(light)).1 == [1]));
    server.sync();
    assert!(heavy.iter().all(|conn| server.xids(*conn) == [0, 1, 2]));
}

#[test]
fn long_reads_survive_large_writes_of_others() {
    let (mut server, writer) = with_little_memory();
    with_children(&mut server, writer, "/top", 50_000);
    let (paths, data): (Vec<String>, _) = ((0..40).map(|n| format!("/big{n}")).collect(), vec![7; MIB / 2]);
    paths.iter().for_each(|path| _ = server.call(writer, &create(path, &data, 0)).unwrap());
    let readers: Vec<ConnId> = (0..50).map(|_| server.client()).collect();
    readers.iter().for_each(|conn| server.send(*conn, 1, &Request::GetAllChildrenNumber { path: "/top".into() }));
    for path in paths.iter().cycle().take(400) {
        server.send(writer, 1, &set(path, &data, -1));
        (0..2).for_each(|_| _ = (server.report_durable(), server.iteration()));
    }
    for conn in readers {
        assert!(
            matches!(&server.reads(conn)[..], [Read::Reply { err: 0, body, .. }] if body[..] == 50_000i32.to_be_bytes())
        );
    }
}

#[test]
fn a_listing_that_begins_again_sends_no_event_before_its_reply() {
    for is_changed_before_the_restart in [true, false] {
        let (mut server, writer) = with_little_memory();
        with_children(&mut server, writer, "/top", 15_000);
        let data = vec![7; MIB / 2];
        let paths: Vec<String> = (0..12).map(|n| format!("/big{n}")).collect();
        paths.iter().for_each(|path| _ = server.call(writer, &create(path, &data, 0)).unwrap());
        let reader = server.client();
        let mut writes: Vec<_> = paths.iter().map(|path| set(path, b"", -1)).collect();
        writes.insert(if is_changed_before_the_restart { 0 } else { paths.len() }, create("/top/new", b"", 0));
        writes.iter().for_each(|write| server.send(writer, 1, write));
        server.iterate();
        // While a read that shows data is running, the history keeps the old data, and overflows.
        let with = Some(ListFields { stats: true, data: true });
        server.send(
            reader,
            1,
            &Request::ListChildren(ListChildren { path: "/top".into(), watch: true, filter: 0, with }),
        );
        server.iteration();
        server.report_durable();
        server.sync();
        let received = server.reads(reader);
        let [Read::Reply { err: 0, body, .. }] = &received[..] else { panic!("{} frames", received.len()) };
        assert_eq!(body[..4], 15_001i32.to_be_bytes(), "the listing has begun again");
        server.call(writer, &create("/top/later", b"", 0)).unwrap();
        assert_eq!(server.reads(reader).len(), 1, "the watch of the last attempt fires");
    }
}

#[test]
fn a_multi_read_that_restarts_sends_no_event_before_its_reply() {
    // The watches fire during the last attempt that is abandoned. Those of an earlier one are withdrawn without having fired.
    for restarts in [1, 2] {
        let (mut server, writer) = with_little_memory();
        server.create_all(writer, ["/data", "/dir"].map(String::from), 0);
        let data = vec![7; MIB / 2];
        let paths: Vec<String> = (0..12 * restarts).map(|n| format!("/big{n}")).collect();
        paths.iter().for_each(|path| _ = server.call(writer, &create(path, &data, 0)).unwrap());
        // Only in ClickHouse Keeper's form does a multiRead set watches.
        let reader = server.client();
        server.call(reader, &get(FEATURE_FLAGS, false)).unwrap();
        let children = Request::GetChildren { path: "/dir".into(), watch: true };
        let mut parts = vec![Part(get("/data", true)), Part(exists("/node", true)), Part(children)];
        // An attempt takes more than ten iterations.
        parts.resize(30_000, Part(get("/dir", false)));
        server.send(reader, 1, &Request::MultiReadOfParts(list(&parts)));
        for (attempt, overwritten) in (1..).zip(paths.chunks(12)) {
            assert_eq!((server.frontend.watch_summary().watches, server.reads(reader).len()), (3, 0));
            if attempt == restarts {
                let changes = [set("/data", b"new", -1), create("/node", b"", 0), create("/dir/a", b"", 0)];
                changes.iter().for_each(|write| server.send(writer, 1, write));
            }
            // The history keeps the old data, and overflows.
            overwritten.iter().for_each(|path| server.send(writer, 1, &set(path, b"", -1)));
            (0..5).for_each(|_| _ = (server.report_durable(), server.iteration()));
        }
        server.sync();
        let received = server.reads(reader);
        let [Read::Reply { err: 0, body, .. }] = &received[..] else {
            panic!("{} frames after {restarts} restarts", received.len())
        };
        let first = MultiResult::read(&mut Reader::new(body));
        assert!(matches!(first, Ok(MultiResult::Data { data: Some(b"new"), .. })), "no restart: {first:?}");

        for write in [set("/data", b"", -1), delete("/node", -1), create("/dir/b", b"", 0)] {
            server.call(writer, &write).unwrap();
        }
        let event = |read| if let Read::Event { kind, path, .. } = read { (kind, path) } else { panic!("{read:?}") };
        let events: Vec<(i32, String)> = server.reads(reader).into_iter().map(event).collect();
        let expected = [
            (WatcherEvent::DATA_CHANGED, "/data".into()),
            (WatcherEvent::DELETED, "/node".into()),
            (WatcherEvent::CHILDREN_CHANGED, "/dir".into()),
        ];
        assert_eq!(events, expected, "the watches of the last attempt fire");
    }
}

#[test]
fn large_reads_between_two_writes_wait_for_their_client() {
    let (mut server, client) = with_little_memory();
    server.call(client, &create("/big", &vec![7; MIB / 2], 0)).unwrap();
    server.send(client, 0, &create("/before", b"", 0));
    (1..=16).for_each(|xid| server.send(client, xid, &get("/big", false)));
    server.send(client, 17, &create("/after", b"", 0));
    let mut xids = Vec::new();
    while server.is_due() | server.report_durable() {
        server.iteration();
        assert!(server.sent.get(&client).map_or(0, Vec::len) < 2 * MIB);
        xids.extend(server.xids(client));
    }
    assert_eq!(xids, (0..=17).collect::<Vec<_>>());
}

fn restore_watches(server: &mut Server, client: ConnId, count: usize) {
    let paths: Vec<_> = (0..count).map(|n| format!("/{n}").into()).collect();
    let (exist, none) = (list(&paths), list(&[]));
    let watches = ringkeeper_core::jute::SetWatches {
        relative_zxid: 0,
        data: none,
        exist,
        child: none,
        persistent: none,
        persistent_recursive: none,
    };
    server.send(client, -8, &Request::SetWatches(watches));
}

#[test]
fn a_split_set_watches_stops_when_memory_is_exhausted_meanwhile() {
    let (mut server, client) = with_little_memory();
    restore_watches(&mut server, client, 10_000);
    restore_watches(&mut server, client, 20_000);
    server.limit_memory(|limits| limits.watch_allowance = Some(0));
    server.sync();
    assert_eq!((&server.closed[..], server.frontend.watch_summary().watches), (&[client][..], 0));
}

#[test]
fn only_new_watches_are_rejected_when_watches_fill_the_memory() {
    let (mut server, cache) = with_little_memory();
    restore_watches(&mut server, cache, 1_000);
    server.sync();
    server.limit_memory(|limits| limits.most_watch_bytes = Some(0));
    let (moved_cache, lock) = (server.client(), server.client());
    restore_watches(&mut server, moved_cache, 1_000);
    restore_watches(&mut server, lock, 3);
    server.call(lock, &create("/500", b"", 0)).unwrap();
    server.call(cache, &get("/500", true)).expect("a watch that has fired can be set again");
    assert_eq!((&server.closed[..], server.frontend.watch_summary().watches), (&[moved_cache][..], 1_003));
    assert!(matches!(server.reads(moved_cache)[..], [Read::Reply { zxid: 0, err: THROTTLED, .. }]));
    let is_refused = |n| server.call(cache, &exists(&format!("/more{n}"), true)) == Err(THROTTLED);
    assert!((0..20).any(is_refused));
}

#[test]
fn a_connection_keeps_its_first_watches_until_the_last_level() {
    let (mut server, client) = with_little_memory();
    let accepted = |server: &mut Server, client| {
        (0..100).take_while(|n| server.call(client, &exists(&format!("/{n}"), true)) != Err(THROTTLED)).count()
    };
    let late = server.client();
    server.limit_memory(|limits| {
        (limits.watch_allowance, limits.pressure) = (Some(1 << 20), Pressure::High { allowance: 1 })
    });
    assert_eq!(accepted(&mut server, client), 64);
    server.limit_memory(|limits| limits.pressure = Pressure::Severe);
    assert_eq!(accepted(&mut server, late), 0);
}

#[test]
fn the_first_watches_of_many_connections_share_an_allowance() {
    let (mut server, _) = with_little_memory();
    server.limit_memory(|limits| limits.watch_allowance = Some(100_000));
    let accepted = (0..100).take_while(|n| {
        let client = server.client();
        server.limit_memory(|_| {});
        server.call(client, &exists(&format!("/{n:010000}"), true)) != Err(THROTTLED)
    });
    assert_eq!(accepted.count(), 10);
}

#[test]
fn multi_that_cannot_fit_in_memory_is_rejected_before_it_runs() {
    let (mut server, client) = with_little_memory();
    server.call(client, &create("/a", b"", 0)).unwrap();
    server.limit_memory(|limits| limits.bound.limit = (5 * MIB) as u64);
    let mut sets = |count, data: &[u8]| {
        let ops = vec![MultiOp::SetData(SetData { path: "/a".into(), data: Some(data), version: -1 }); count];
        server.call(client, &Request::Multi(list(&ops))).map(drop)
    };
    assert_eq!([sets(6_000, b""), sets(5_000, b""), sets(9, &[7; 100_000])], [Err(THROTTLED), Ok(()), Ok(())]);
}
