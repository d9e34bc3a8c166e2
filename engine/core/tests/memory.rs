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

/// Measures a server with a limit of 64 MiB, of which everything but the watches takes so many permille.
fn measure(server: &mut Server, permille: u64) {
    let used = (64 * MIB) as u64 * permille / 1000 + server.frontend.watch_bytes() as u64;
    server.limit_memory(|limits| (limits.bound.percent, limits.used) = (90, used));
}

/// Watches paths until one is rejected, and returns their number.
fn watch_paths(server: &mut Server, client: ConnId, permille: u64, prefix: &str, most: usize) -> usize {
    let is_accepted = |n: &usize| {
        measure(server, permille);
        server.call(client, &exists(&format!("{prefix}{n}"), true)) != Err(THROTTLED)
    };
    (0..most).take_while(is_accepted).count()
}

fn leak_watches(server: &mut Server, permille: u64) -> ConnId {
    let client = server.client();
    let prefix = format!("/{client:?}{}", "x".repeat(2_000));
    assert!(watch_paths(server, client, permille, &prefix, 10_000) < 10_000, "the leak is stopped");
    client
}

#[test]
fn a_split_set_watches_stops_when_memory_is_exhausted_meanwhile() {
    let (mut server, client) = with_little_memory();
    restore_watches(&mut server, client, 10_000);
    restore_watches(&mut server, client, 20_000);
    measure(&mut server, 950);
    server.sync();
    assert_eq!((&server.closed[..], server.frontend.watch_summary().watches), (&[client][..], 0));
    assert!(matches!(server.reads(client)[..], [.., Read::Reply { zxid: 0, err: THROTTLED, .. }]));
}

#[test]
fn leaks_of_watches_leave_room_for_smaller_connections_and_cause_no_pressure() {
    let (mut server, cache) = with_little_memory();
    let largest = leak_watches(&mut server, 700);
    (0..5).for_each(|_| _ = leak_watches(&mut server, 700));
    assert!(server.frontend.watch_bytes() < 64 * MIB / 5, "the usage stays below the bound");
    assert_eq!(watch_paths(&mut server, cache, 700, "/cache", 1_000), 1_000);
    assert_eq!(server.frontend.take_largest_watcher().unwrap().paths, server.frontend.watched_count(largest));
    server.frontend.gone(server.now, largest);
    assert_eq!([(); 2].map(|()| server.frontend.take_largest_watcher().is_some()), [true, false]);
}

#[test]
fn a_connection_renews_its_watches_at_every_level() {
    for pressure in [Pressure::None, Pressure::High { allowance: 1 }, Pressure::Severe] {
        let (mut server, cache) = with_little_memory();
        server.create_all(cache, (0..1_000).map(|n| format!("/{n}")), 0);
        assert_eq!(watch_paths(&mut server, cache, 0, "/", 1_000), 1_000);
        server.limit_memory(|limits| limits.pressure = pressure);
        leak_watches(&mut server, 960);
        let writer = server.client();
        (0..1_000).for_each(|n| _ = server.call(writer, &set(&format!("/{n}"), b"", -1)).unwrap());
        assert_eq!(server.reads(cache).len(), 1_000, "all have fired");
        leak_watches(&mut server, 960);
        assert_eq!(watch_paths(&mut server, cache, 960, "/", 1_000), 1_000, "{pressure:?}");
        let locks = watch_paths(&mut server, cache, 960, "/lock", 100);
        assert_eq!(locks.min(50), if pressure == Pressure::Severe { 0 } else { 50 });
        assert!(locks < 100, "it cannot grow");
    }
}

#[test]
fn a_flood_of_connections_with_watches_causes_no_pressure_and_spares_the_established_ones() {
    let (mut server, cache) = with_little_memory();
    assert_eq!(watch_paths(&mut server, cache, 740, "/cache", 1_000), 1_000);
    for n in 0..600 {
        let client = server.client();
        watch_paths(&mut server, client, 740, &format!("/{n:0500}-"), 100);
    }
    assert!(server.frontend.watch_bytes() < 64 * MIB * 15 / 100, "the usage stays below 89 %");
    assert_eq!(watch_paths(&mut server, cache, 740, "/lock", 10), 10);
}

#[test]
fn many_small_leaks_leave_room_for_a_lock() {
    let (mut server, waiter) = with_little_memory();
    for n in 0..100 {
        let client = server.client();
        watch_paths(&mut server, client, 960, &format!("/{n}-"), 60);
    }
    assert!(server.frontend.watch_bytes() <= 64 * MIB / 256);
    assert_eq!(watch_paths(&mut server, waiter, 960, "/lock", 3), 3);
}

#[test]
fn multi_that_cannot_fit_in_memory_is_rejected_before_it_runs() {
    let (mut server, client) = with_little_memory();
    server.call(client, &create("/a", b"", 0)).unwrap();
    server.limit_memory(|limits| limits.bound.limit = (10 * MIB) as u64);
    let mut sets = |count, data: &[u8]| {
        let ops = vec![MultiOp::SetData(SetData { path: "/a".into(), data: Some(data), version: -1 }); count];
        server.call(client, &Request::Multi(list(&ops))).map(drop)
    };
    assert_eq!([sets(6_000, b""), sets(5_000, b""), sets(9, &[7; 100_000])], [Err(THROTTLED), Ok(()), Ok(())]);
}
