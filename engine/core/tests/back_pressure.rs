//! Clients that read slowly: they are delayed, they do not delay others for long, and only a watcher is ever disconnected.

use crate::support::*;
use core::time::Duration;
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::{MultiOp, MultiRead, ReplyHeader, Request, SetData};
use ringkeeper_core::replica::ReplicaConfig;
use std::collections::BTreeMap;

const MIB: usize = 1 << 20;
/// Memory for responses, and again for events.
const BUFFERS: usize = 8 * MIB;

/// A server whose sockets take only what their clients have read.
struct SlowSockets {
    server: Server,
    /// Bytes of each connection's output that its client has read.
    read: BTreeMap<ConnId, usize>,
}

impl SlowSockets {
    fn start(config: FrontendConfig) -> SlowSockets {
        let mut server = Server::start_with(ReplicaConfig::default(), config);
        server.limit_memory(|limits| limits.bound.limit = (4 * BUFFERS) as u64);
        SlowSockets { server, read: BTreeMap::new() }
    }

    fn slow_clients(&mut self, count: usize, first: impl Fn(&mut Server, ConnId)) -> Vec<ConnId> {
        let conns: Vec<ConnId> = (0..count).map(|_| self.server.client()).collect();
        conns.iter().for_each(|conn| first(&mut self.server, *conn));
        self.read.extend(conns.iter().map(|conn| (*conn, 0)));
        conns
    }

    /// Runs an iteration, after which each slow client reads at most so many bytes. Returns the bytes that are unsent then.
    fn iteration(&mut self, mut bytes: impl FnMut(ConnId) -> usize) -> usize {
        let Self { server, read } = self;
        server.report_durable();
        server.iteration();
        let mut total = 0;
        for (conn, read) in read {
            let sent = server.sent.get(conn).map_or(0, Vec::len);
            server.frontend.unsent(*conn, sent - *read);
            *read = sent.min(*read + bytes(*conn));
            server.frontend.unsent(*conn, sent - *read);
            total += sent - *read;
        }
        server.frontend.set_unsent_memory(total);
        total
    }

    /// Runs until the clients have read everything. Returns the most bytes that were unsent.
    fn drain(&mut self, bytes: usize) -> usize {
        let mut peak = 0;
        loop {
            let unsent = self.iteration(|_| bytes);
            peak = peak.max(unsent);
            if unsent == 0 && !self.server.is_due() && !self.server.report_durable() {
                return peak;
            }
        }
    }
}

fn event_paths(server: &mut Server, conn: ConnId) -> Vec<String> {
    let path = |read| if let Read::Event { path, .. } = read { Some(path) } else { None };
    server.reads(conn).into_iter().filter_map(path).collect()
}

fn watch_below(server: &mut Server, conn: ConnId, path: &str) {
    server.call(conn, &Request::AddWatch { path: path.into(), mode: 1 }).unwrap();
}

#[test]
fn large_responses_of_every_kind_wait_for_memory() {
    let parts = vec![MultiRead::GetData { path: "/big".into(), watch: false }; 2];
    let sets = vec![MultiOp::SetData(SetData { path: "/dir".into(), data: None, version: -1 }); 4_000];
    let listing = Request::GetChildren { path: "/dir".into(), watch: true };
    for request in [get("/big", true), listing, Request::MultiRead(list(&parts)), Request::Multi(list(&sets))] {
        let mut sockets = SlowSockets::start(FrontendConfig::default());
        let writer = sockets.server.client();
        sockets.server.call(writer, &create("/big", &vec![7; MIB / 2], 0)).unwrap();
        sockets.server.create_all(writer, ["/dir".to_owned()], 0);
        sockets.server.create_all(writer, (0..5_000).map(|n| format!("/dir/{n:0100}")), 0);
        let herd = sockets.slow_clients(80, |_, _| {});
        let mut peak = 0;
        for conn in &herd {
            sockets.server.send(*conn, 1, &request);
            (0..20).for_each(|_| peak = peak.max(sockets.iteration(|_| 0)));
        }
        peak = peak.max(sockets.drain(20_000));
        assert!(peak < BUFFERS * 3 / 2, "{peak} bytes for {:?}", request.op());
        for conn in herd {
            assert!(matches!(sockets.server.reads(conn)[..], [Read::Reply { xid: 1, err: 0, .. }]));
        }
    }
}

#[test]
fn client_waiting_for_memory_gets_events_pings_and_a_fair_share() {
    let mut sockets = SlowSockets::start(FrontendConfig::default());
    let (light, waiting) = (sockets.server.client(), sockets.server.client_from([10, 0, 0, 1]));
    sockets.server.call(light, &create("/big", &vec![7; MIB / 2], 0)).unwrap();
    watch_below(&mut sockets.server, waiting, "/");
    let herd = sockets.slow_clients(40, |_, _| {});
    herd.iter().for_each(|conn| sockets.server.send(*conn, 1, &get("/big", false)));
    (0..100).for_each(|_| _ = sockets.iteration(|_| 0));
    let server = &mut sockets.server;
    server.send(waiting, 1, &get("/big", false));
    server.call(light, &create("/small", b"", 0)).unwrap();
    server.call(light, &get("/small", false)).unwrap();
    assert_eq!(event_paths(server, waiting), ["/small"]);
    // With this much unsent, no response starts ahead of the slow ones.
    server.frontend.set_unsent_memory(2 * BUFFERS);
    server.pass(Duration::from_millis(300));
    server.send(waiting, ReplyHeader::PING, &Request::Ping);
    server.iterate();
    assert_eq!(server.xids(waiting), [ReplyHeader::PING]);
    // One client of the herd reads its response. Another address comes before the rest of the herd.
    let last = *herd.iter().rfind(|conn| sockets.server.sent[conn].len() > MIB / 2).unwrap();
    (0..10).for_each(|_| _ = sockets.iteration(|conn| if conn == last { MIB } else { 0 }));
    assert_eq!(sockets.server.xids(waiting), [1]);
}

#[test]
fn a_pipeline_continues_after_a_congestion_although_its_client_has_not_read() {
    let mut server = SlowSockets::start(FrontendConfig::default()).server;
    let client = server.client();
    server.frontend.set_unsent_memory(2 * BUFFERS);
    server.frontend.unsent(client, MIB / 2);
    server.send(client, 1, &get("/", false));
    server.iterate();
    assert!(server.xids(client).is_empty());
    server.frontend.set_unsent_memory(MIB / 2);
    (0..2).for_each(|_| _ = server.iteration());
    assert_eq!(server.xids(client), [1]);
}

#[test]
fn a_fast_client_is_served_while_slow_watchers_keep_the_memory_full() {
    let mut sockets = SlowSockets::start(FrontendConfig::default());
    let server = &mut sockets.server;
    let client = server.client();
    server.call(client, &create("/big", &vec![7; MIB / 2], 0)).unwrap();
    server.frontend.set_unsent_memory(2 * BUFFERS);
    let parts = vec![MultiRead::GetData { path: "/big".into(), watch: false }; 3];
    for request in [get("/big", false), Request::MultiRead(list(&parts)), get("/big", false)] {
        server.call(client, &request).unwrap();
    }
}

#[test]
fn a_fast_client_does_not_wait_until_a_slow_transfer_ends() {
    let mut sockets = SlowSockets::start(FrontendConfig::default());
    let fast = sockets.server.client_from([10, 0, 0, 1]);
    sockets.server.call(fast, &create("/big", &vec![7; MIB / 2], 0)).unwrap();
    let herd = sockets.slow_clients(40, |_, _| {});
    herd.iter().for_each(|conn| sockets.server.send(*conn, 1, &get("/big", false)));
    (0..100).for_each(|_| _ = sockets.iteration(|_| 1));
    let small = [
        MultiRead::GetData { path: "/".into(), watch: false },
        MultiRead::GetChildren { path: "/".into(), watch: false },
    ];
    sockets.server.call(fast, &Request::MultiRead(list(&small))).expect("a short response does not wait");
    sockets.server.send(fast, 1, &get("/big", false));
    sockets.server.tick(Duration::from_millis(250));
    sockets.iteration(|_| 1);
    assert_eq!(sockets.server.xids(fast), [1]);
}

#[test]
fn a_lost_connection_is_dropped_however_far_behind_it_was() {
    let mut server = SlowSockets::start(FrontendConfig::default()).server;
    let (writer, lost) = (server.client(), server.client());
    watch_below(&mut server, lost, "/");
    server.frontend.unsent(lost, 2 * BUFFERS);
    server.frontend.set_unsent_memory(2 * BUFFERS);
    server.create_all(writer, ["/a", "/b"].map(String::from), 0);
    server.send(lost, 1, &get("/a", false));
    server.frontend.gone(server.now, lost);
    server.sync();
    assert_eq!((server.frontend.stats().connections, server.frontend.watch_summary().watches), (1, 0));
}

#[test]
fn slow_watchers_get_all_their_events_of_a_burst_in_order() {
    let (mut sockets, mut rng) = (SlowSockets::start(FrontendConfig::default()), SplitMix64::new(1));
    let writer = sockets.server.client();
    let paths = ["a", "b", "c"].map(|name| format!("/{}", name.repeat(100)));
    sockets.server.create_all(writer, paths.clone(), 0);
    // Each combination of the paths; and with the root, two watches for each event.
    let watched = |conn: ConnId, at: usize| conn.slot >> at & 1 == 1;
    let watchers = sockets.slow_clients(96, |server, conn| {
        (0..3).filter(|at| watched(conn, *at)).for_each(|at| watch_below(server, conn, &paths[at]));
        if watched(conn, 3) {
            watch_below(server, conn, "/");
        }
    });
    let written: Vec<usize> = (0..6_000).map(|_| rng.below(3) as usize).collect();
    let mut peak = 0;
    for burst in written.chunks(50) {
        burst.iter().for_each(|at| sockets.server.send(writer, 1, &set(&paths[*at], b"", -1)));
        sockets.server.send(rng.pick(&watchers), 1, &get("/", false));
        (0..5).for_each(|_| peak = peak.max(sockets.iteration(|_| rng.below(100) as usize)));
    }
    // Encoded, the events take more than 50 MB.
    assert!(peak.max(sockets.drain(5_000)) < BUFFERS);
    for conn in watchers {
        let expected = written.iter().filter(|at| watched(conn, **at) || watched(conn, 3)).map(|at| &paths[*at]);
        assert!(event_paths(&mut sockets.server, conn).iter().eq(expected), "{conn:?}");
    }
    assert_eq!(sockets.server.closed, []);
}

#[test]
fn a_watcher_that_stays_slower_than_the_writes_is_closed_at_its_limit() {
    let mut sockets = SlowSockets::start(FrontendConfig { max_event_backlog: MIB, ..FrontendConfig::default() });
    let (writer, path) = (sockets.server.client(), format!("/{}", "n".repeat(991)));
    sockets.server.create_all(writer, [path.clone()], 0);
    let slow = sockets.slow_clients(1, |server, conn| watch_below(server, conn, "/"));
    let closed_after = (1..10_000).find(|_| {
        sockets.server.call(writer, &set(&path, b"", -1)).unwrap();
        sockets.iteration(|_| 512);
        sockets.server.closed == slow
    });
    assert_eq!(closed_after, Some(2_050), "each event of 1 KiB adds half of it to the backlog");
}

/// Sends reads that are small now, between a write that makes them large and one that makes them small again.
fn send_growing_reads(server: &mut Server, conn: ConnId, path: &str, reads: i32) {
    server.send(conn, 0, &set(path, &vec![7; MIB / 4], -1));
    (1..=reads).for_each(|xid| server.send(conn, xid, &get(path, false)));
    server.send(conn, reads + 1, &set(path, b"", -1));
}

#[test]
fn overtaken_reads_that_have_grown_wait_for_their_clients() {
    let mut sockets = SlowSockets::start(FrontendConfig::default());
    let path = |conn: ConnId| format!("/{}", conn.slot);
    let clients = sockets.slow_clients(12, |server, conn| server.create_all(conn, [path(conn)], 0));
    clients.iter().for_each(|conn| send_growing_reads(&mut sockets.server, *conn, &path(*conn), 30));
    let peak = (0..100).map(|_| sockets.iteration(|_| 0)).max().unwrap();
    assert_eq!(sockets.server.tree.get(&path(clients[0])).unwrap().stat().version, 2, "the write has not waited");
    let peak = peak.max(sockets.drain(50_000));
    assert!(peak < BUFFERS * 3 / 2, "{peak} bytes");
    for conn in clients {
        let is_large = |read: &&Read| matches!(read, Read::Reply { body, .. } if body.len() > MIB / 4);
        let reads = sockets.server.reads(conn);
        assert_eq!((reads.len(), reads.iter().filter(is_large).count()), (32, 30));
    }
}

#[test]
fn a_slow_client_loses_its_overtaken_reads_only_if_the_old_versions_exceed_the_memory() {
    // Values that it does not read are not kept, but every changed znode takes some memory.
    for (znodes, bytes, is_closed) in [(40, MIB / 2, false), (25_000, 0, true)] {
        let mut sockets = SlowSockets::start(FrontendConfig::default());
        let writer = sockets.server.client();
        let paths: Vec<String> = (0..znodes).map(|n| format!("/{n}")).collect();
        paths.iter().for_each(|path| sockets.server.send(writer, 1, &create(path, &vec![7; bytes], 0)));
        sockets.server.sync();
        let slow = sockets.slow_clients(1, |server, conn| send_growing_reads(server, conn, "/", 100));
        (0..20).for_each(|_| _ = sockets.iteration(|_| 0));
        paths.iter().for_each(|path| sockets.server.send(writer, 1, &set(path, b"", -1)));
        sockets.server.sync();
        sockets.drain(MIB);
        let xids = sockets.server.xids(slow[0]);
        assert!(xids.iter().copied().eq(0..xids.len() as i32), "no reply is skipped");
        assert_eq!((sockets.server.closed == slow, xids.len() < 102), (is_closed, is_closed));
    }
}

#[test]
fn unfinished_replies_to_underestimated_reads_count_as_memory() {
    let mut sockets = SlowSockets::start(FrontendConfig::default());
    let writer = sockets.server.client();
    // The estimate looks at the newest child.
    let children = (0..30).map(|n| format!("/{n:06000}")).chain(["/short".to_owned()]);
    sockets.server.create_all(writer, children, 0);
    let clients = sockets.slow_clients(250, |_, _| {});
    let work = |server: &Server| server.frontend.usage().iter().map(|usage| usage.work).sum::<u64>();
    let before = work(&sockets.server);
    for conn in clients.iter().flat_map(|conn| [*conn; 3]) {
        sockets.server.send(conn, 1, &set("/", b"", -1));
        sockets.server.send(conn, 2, &Request::GetChildren { path: "/".into(), watch: false });
    }
    (0..200).for_each(|_| _ = sockets.iteration(|_| 0));
    // No client has read anything, so the work is an upper bound of the bytes that are held.
    let held = work(&sockets.server) - before;
    assert!(held < 3 * BUFFERS as u64, "{held}");
    sockets.drain(MIB);
    assert!(clients.into_iter().all(|conn| sockets.server.xids(conn).len() == 6));
}
