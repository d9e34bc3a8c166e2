//! Frontends on executors of their own: they learn of the replica's work later than it happens, and then read a tree that
//! shows whole batches.

use crate::support::{Read, auth, connect_request, create, data_of, get, reads_of, set};
use ringkeeper_core::applied_batch::{AppliedBatch, Outbox};
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frontend::{ConnectRate, Frontend, FrontendConfig, Limits};
use ringkeeper_core::ids::{ConnId, Instant, WallMs};
use ringkeeper_core::jute::{Request, WatcherEvent, append_request};
use ringkeeper_core::memory::{MemoryLimits, Pressure};
use ringkeeper_core::replica::{Effect, Input, Replica, ReplicaConfig};
use ringkeeper_core::tree::Tree;
use ringkeeper_core::watch::{WatchFilter, WatchKind, WatchTable};
use ringkeeper_core::zab::Epochs;
use std::sync::Arc;

const NOW: Instant = Instant(1);

/// One replica, two frontends, one tree.
pub struct Spread {
    replica: Replica,
    tree: Tree,
    frontends: Vec<Frontend>,
    inputs: Vec<Input>,
    outbox: Outbox,
}

impl Spread {
    fn start() -> Spread {
        Spread::start_with(ReplicaConfig::default(), &FrontendConfig::default())
    }

    pub fn start_with(replica: ReplicaConfig, frontend: &FrontendConfig) -> Spread {
        let tree = Tree::new();
        let replica = Replica::new(
            crate::support::without_finalization(replica),
            Epochs::default(),
            &tree,
            Vec::new(),
            Default::default(),
        );
        let config = |index| FrontendConfig { index, with_replica: false, ..frontend.clone() };
        let totals = Arc::default();
        let frontends =
            (0..2).map(|index| Frontend::new(config(index)).with_others(Arc::clone(&totals), Arc::default())).collect();
        Spread { replica, tree, frontends, inputs: vec![Input::Tick], outbox: Outbox::default() }
    }

    /// Proposes, makes durable and applies all requests so far. Returns the bulletin, which waits to be delivered.
    fn iterate_replica(&mut self) -> AppliedBatch {
        let (mut inbox, mut effects) = (Inbox::new(), Vec::new());
        for frontend in &mut self.frontends {
            frontend.take_requests(&mut inbox);
        }
        loop {
            let Spread { replica, tree, inputs, outbox, .. } = self;
            replica.step(NOW, WallMs(1), tree, &mut inbox, inputs, outbox, &mut effects);
            for effect in effects.drain(..) {
                match effect {
                    Effect::SaveEpochs(epochs) => inputs.push(Input::EpochsSaved(epochs)),
                    Effect::Append(batch) => {
                        inputs.push(Input::LogDurable { through: batch.last(), generation: 0 });
                    }
                    other => panic!("{other:?}"),
                }
            }
            if inputs.is_empty() {
                return outbox.take().unwrap_or_default();
            }
        }
    }

    fn deliver(&mut self, batches: &[AppliedBatch]) {
        for frontend in &mut self.frontends {
            AppliedBatch::deliver(batches, &self.tree, frontend);
            frontend.settle(&self.tree);
        }
    }

    pub fn settle(&mut self) {
        while self.frontends.iter().any(Frontend::has_requests) || !self.inputs.is_empty() {
            let bulletin = self.iterate_replica();
            if !bulletin.is_empty() {
                self.deliver(&[bulletin]);
            }
        }
    }

    /// Runs until nothing is left to do, and commits only when the frontend has submitted all that it can. Returns the
    /// connection's output, and the number of commits.
    pub fn finish(&mut self, conn: ConnId) -> (Vec<u8>, usize) {
        let (mut output, mut commits) = (Vec::new(), 0);
        loop {
            output.extend(self.output(conn));
            let frontend = &mut self.frontends[usize::from(conn.frontend)];
            frontend.end_iteration();
            assert_eq!(frontend.invariants(), Ok(()));
            if frontend.is_due() {
                frontend.settle(&self.tree);
            } else if frontend.has_requests() || self.replica.is_due() {
                let batch = self.iterate_replica();
                commits += usize::from(batch.has_transactions());
                self.deliver(&[batch]);
            } else {
                return (output, commits);
            }
        }
    }

    pub fn client(&mut self, frontend: usize) -> ConnId {
        let conn = self.frontends[frontend].open(NOW, "127.0.0.1:1".parse().unwrap());
        self.receive(conn, &connect_request(0, 0, &[], None));
        self.settle();
        let connected = self.output(conn);
        assert_eq!(connected.len(), 40, "a connect response without the readOnly byte");
        conn
    }

    pub fn receive(&mut self, conn: ConnId, bytes: &[u8]) {
        let frontend = &mut self.frontends[usize::from(conn.frontend)];
        frontend.prepare_requests();
        frontend.receive(NOW, conn, &bytes[4..], &self.tree);
        frontend.exchange_usage();
    }

    fn send(&mut self, conn: ConnId, xid: i32, request: &Request<'_>) {
        let mut bytes = Vec::new();
        append_request(&mut bytes, xid, request);
        self.receive(conn, &bytes);
    }

    fn output(&mut self, conn: ConnId) -> Vec<u8> {
        let mut bytes = Vec::new();
        let frontend = &mut self.frontends[usize::from(conn.frontend)];
        while let Some(output) = frontend.next_output() {
            if output.conn == conn {
                bytes.append(output.bytes);
            }
        }
        bytes
    }

    fn values(&mut self, conn: ConnId) -> Vec<(i32, Vec<u8>)> {
        reads_of(&self.output(conn))
            .into_iter()
            .map(|read| match read {
                Read::Reply { xid, err: 0, body, .. } if xid % 10 == 1 => (xid, data_of(&body)),
                Read::Reply { xid, .. } => (xid, Vec::new()),
                Read::Event { .. } => (-1, Vec::new()),
            })
            .collect()
    }
}

#[test]
fn a_read_between_two_writes_sees_the_first_and_not_the_second() {
    let mut spread = Spread::start();
    let client = spread.client(1);
    spread.send(client, 10, &create("/a", b"0", 0));
    for n in 2..=4 {
        spread.send(client, n * 10, &set("/a", n.to_string().as_bytes(), -1));
        spread.send(client, n * 10 + 1, &get("/a", false));
    }
    spread.settle();
    let expected = [(10, ""), (20, ""), (21, "2"), (30, ""), (31, "3"), (40, ""), (41, "4")];
    assert_eq!(spread.values(client), expected.map(|(xid, data)| (xid, data.as_bytes().to_vec())));
}

#[test]
fn auth_between_writes_is_answered_in_order() {
    let mut spread = Spread::start();
    let client = spread.client(0);
    for (xid, request) in
        [(10, create("/a", b"", 0)), (20, auth("digest", b"u:pw")), (30, set("/a", b"1", -1)), (41, get("/a", false))]
    {
        spread.send(client, xid, &request);
    }
    spread.settle();
    let expected = [(10, ""), (20, ""), (30, ""), (41, "1")];
    assert_eq!(spread.values(client), expected.map(|(xid, data)| (xid, data.as_bytes().to_vec())));
}

#[test]
fn a_deferred_read_is_answered_after_the_events_of_the_whole_batch() {
    let mut spread = Spread::start();
    let (a, b) = (spread.client(0), spread.client(1));
    spread.send(a, 10, &create("/x", b"0", 0));
    spread.settle();
    spread.send(a, 11, &get("/x", true));
    spread.settle();
    spread.output(a);
    // One batch: a's own write, then b's change of what a watches; a's read waits for the former and shows the latter.
    spread.send(a, 20, &create("/y", b"", 0));
    spread.send(a, 21, &get("/x", false));
    spread.send(b, 30, &set("/x", b"1", -1));
    let bulletin = spread.iterate_replica();
    spread.deliver(&[bulletin]);
    assert_eq!(spread.values(a), [(20, Vec::new()), (-1, Vec::new()), (21, b"1".to_vec())]);
    assert_eq!(spread.values(b), [(30, Vec::new())]);
}

#[test]
fn session_resumed_on_another_frontend_closes_its_old_connection() {
    let mut spread = Spread::start();
    let first = spread.client(0);
    let (id, passwd) = spread.tree.sessions().map(|(id, entry)| (id, entry.passwd)).next().unwrap();
    let second = spread.frontends[1].open(NOW, "127.0.0.1:2".parse().unwrap());
    spread.receive(second, &connect_request(0, id.0, &passwd, None));
    spread.settle();
    assert_eq!(spread.output(second).len(), 40);
    let closed = spread.frontends[0].next_output().map(|output| (output.conn, output.close));
    assert_eq!(closed, Some((first, true)));
}

#[test]
fn watches_fire_on_every_frontend() {
    let mut spread = Spread::start();
    let (a, b) = (spread.client(0), spread.client(1));
    for conn in [a, b] {
        spread.send(conn, 5, &crate::support::exists("/n", true));
    }
    spread.output(a);
    spread.output(b);
    spread.send(a, 6, &create("/n", b"", 0));
    spread.settle();
    for conn in [a, b] {
        let reads = reads_of(&spread.output(conn));
        assert!(matches!(&reads[0], Read::Event { kind: WatcherEvent::CREATED, .. }), "{reads:?}");
    }
}

#[test]
fn a_batch_may_fire_a_watch_that_only_a_later_transaction_touches() {
    for (later, kind, may_fire) in [
        (set("/watched", b"1", -1), WatchKind::Data, true),
        (create("/watched/child", b"", 0), WatchKind::Child, true),
        (create("/unrelated", b"", 0), WatchKind::Data, false),
    ] {
        let mut spread = Spread::start();
        let client = spread.client(0);
        spread.send(client, 10, &create("/watched", b"", 0));
        spread.settle();
        let (filter, mut watches) = (Arc::new(WatchFilter::default()), WatchTable::default());
        watches.set_filter(Arc::clone(&filter));
        watches.add(0, "/watched", kind);
        // The paths differ in length, and the rejected write is an entry of the batch without a transaction.
        spread.send(client, 20, &create("/a", b"", 0));
        spread.send(client, 30, &set("/watched", b"rejected", 7));
        spread.send(client, 40, &create("/a/b", b"", 0));
        spread.send(client, 50, &later);
        spread.send(client, 60, &set("/a", b"1", -1));
        let before = spread.tree.last_zxid();
        let batch = spread.iterate_replica();
        assert_eq!(spread.tree.last_zxid().0 - before.0, 4, "all writes are in one batch");
        assert_eq!(batch.may_fire(&filter), may_fire, "{later:?}");
    }
}

#[test]
fn rejected_write_is_counted_by_the_frontend_that_received_it() {
    let mut spread = Spread::start();
    let client = spread.client(1);
    spread.inputs.push(Input::MemoryPressure(Pressure::Severe));
    spread.send(client, 10, &create("/a", b"", 0));
    spread.settle();
    let counts = [0, 1].map(|at: usize| spread.frontends[at].limit_counts().writes_refused_for_memory);
    assert_eq!(counts, [0, 1]);
}

#[test]
fn writes_overtake_the_reads_between_them() {
    let mut spread = Spread::start();
    let (client, other) = (spread.client(1), spread.client(0));
    spread.send(client, 10, &create("/a", b"0", 0));
    spread.send(client, 11, &get("/a", true));
    spread.send(client, 20, &set("/a", b"1", -1));
    spread.send(client, 21, &get("/a", true));
    spread.send(client, 22, &get("/missing", false));
    spread.send(client, 30, &set("/a", b"rejected", 7));
    spread.send(client, 31, &get("/a", false));
    spread.send(client, 40, &set("/a", b"2", -1));
    spread.send(other, 50, &get("/a", false));
    let before = spread.tree.last_zxid();
    let batch = spread.iterate_replica();
    assert_eq!(spread.tree.last_zxid().0 - before.0, 3, "all writes are in one batch");
    assert_eq!([0, 1].map(|frontend| batch.is_for(frontend)), [false, true]);
    spread.deliver(&[batch]);
    let expected =
        [(10, ""), (11, "0"), (-1, ""), (20, ""), (21, "1"), (22, ""), (30, ""), (31, "1"), (-1, ""), (40, "")];
    assert_eq!(spread.values(client), expected.map(|(xid, data)| (xid, data.as_bytes().to_vec())));
}

#[test]
fn a_read_that_is_overtaken_late_shows_the_state_before_the_later_write() {
    let mut spread = Spread::start();
    let client = spread.client(0);
    spread.send(client, 10, &create("/a", b"0", 0));
    spread.send(client, 11, &get("/a", false));
    // The replica has answered the first write before it hears of the read.
    let first = spread.iterate_replica();
    spread.send(client, 20, &set("/a", b"1", -1));
    let second = spread.iterate_replica();
    spread.deliver(&[first, second]);
    assert_eq!(spread.values(client), [(10, Vec::new()), (11, b"0".to_vec()), (20, Vec::new())]);
}

fn with_limits(limits: Limits) -> Spread {
    Spread::start_with(ReplicaConfig::default(), &FrontendConfig { limits, ..FrontendConfig::default() })
}

#[test]
fn the_limit_on_watches_is_a_total_that_one_client_may_use_up() {
    let mut spread = with_limits(Limits { watches: 3, ..Limits::default() });
    let (a, b) = (spread.client(0), spread.client(1));
    let mut watches = |conn, path| {
        spread.send(conn, 1, &crate::support::exists(path, true));
        matches!(reads_of(&spread.output(conn))[..], [Read::Reply { err: -101, .. }])
    };
    let admitted = [(b, "/1"), (b, "/2"), (b, "/3"), (b, "/4"), (a, "/5")].map(|(conn, path)| watches(conn, path));
    assert_eq!(admitted, [true, true, true, false, false]);
}

#[test]
fn the_limit_on_large_requests_is_a_total_that_one_client_may_use_up() {
    let mut spread = with_limits(Limits { large_request: 100, large_bytes: 1_000, ..Limits::default() });
    let (a, b) = (spread.client(0), spread.client(1));
    [a, b].into_iter().for_each(|conn| spread.send(conn, 1, &create("/large", &[7; 800], 0)));
    let rejected = spread.frontends.iter().map(|frontend| frontend.limit_counts().large_requests_rejected);
    assert_eq!(rejected.collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn pending_requests_of_all_frontends_throttle_a_pipeline() {
    let mut spread = with_limits(Limits { pending: 4, ..Limits::default() });
    let (a, b) = (spread.client(0), spread.client(1));
    (0..3).for_each(|xid| spread.send(a, xid, &set("/", b"", -1)));
    assert!(spread.frontends[0].accepts_input(a) && spread.frontends[1].accepts_input(b));
    spread.send(b, 0, &set("/", b"", -1));
    assert!(!spread.frontends[1].accepts_input(b));
}

#[test]
fn all_frontends_take_connection_tokens_from_one_bucket() {
    let connects = ConnectRate { tokens: 2, fill_time: std::time::Duration::from_secs(1), fill_count: 1 };
    let mut spread = with_limits(Limits { connects, ..Limits::default() });
    (0..2).for_each(|_| _ = spread.client(0));
    let third = spread.frontends[1].open(NOW, "127.0.0.1:1".parse().unwrap());
    spread.receive(third, &connect_request(0, 0, &[], None));
    assert_eq!(spread.frontends[1].limit_counts().connects_throttled, 1);
}

#[test]
fn small_requests_do_not_count_as_large_ones_at_other_frontends() {
    let mut spread = with_limits(Limits { large_request: 100, large_bytes: 1_000, ..Limits::default() });
    let (a, b) = (spread.client(0), spread.client(1));
    spread.send(a, 1, &create("/large", &[7; 800], 0));
    spread.settle();
    (2..50).for_each(|xid| spread.send(a, xid, &set("/large", b"", -1)));
    spread.send(b, 1, &set("/large", &[7; 800], -1));
    assert_eq!(spread.frontends[1].limit_counts().large_requests_rejected, 0);
}

/// Returns a client of each frontend. Both frontends together have 16 MiB for replies and events.
fn with_little_memory() -> (Spread, [ConnId; 2]) {
    let config = FrontendConfig { iteration_work: ringkeeper_core::work::ITERATION, ..FrontendConfig::default() };
    let (mut spread, mut limits) = (Spread::start_with(ReplicaConfig::default(), &config), MemoryLimits::default());
    let clients = [0, 1].map(|frontend| spread.client(frontend));
    limits.bound.limit = 64 << 20;
    for frontend in &mut spread.frontends {
        frontend.exchange_usage();
        frontend.set_memory_limits(&limits, 1 << 20);
    }
    (spread, clients)
}

#[test]
fn replies_beyond_the_share_of_a_frontend_are_made_one_at_a_time() {
    let (mut spread, [a, b]) = with_little_memory();
    for number in 0..200 {
        spread.send(a, 1, &create(&format!("/{number:060000}"), b"", 0));
        spread.finish(a);
    }
    let list = Request::GetChildren { path: "/".into(), watch: false };
    let is_listing =
        |bytes: &[u8]| matches!(&reads_of(bytes)[..], [Read::Reply { err: 0, body, .. }] if body.len() > 12_000_000);
    spread.send(a, 2, &list);
    let mut reply = Vec::new();
    while reply.is_empty() {
        spread.frontends[0].end_iteration();
        spread.frontends[0].settle(&spread.tree);
        reply = spread.output(a);
    }
    assert!(is_listing(&reply));
    spread.frontends[0].unsent(a, reply.len());
    spread.frontends[0].end_iteration();
    spread.send(b, 2, &list);
    assert!(spread.finish(b).0.is_empty(), "the first client has not read its reply");
    spread.frontends[0].unsent(a, 0);
    spread.frontends[0].end_iteration();
    spread.frontends[1].settle(&spread.tree);
    assert!(is_listing(&spread.finish(b).0));
}

#[test]
fn a_paused_watcher_may_use_the_memory_for_events_that_other_frontends_leave() {
    let (mut spread, [writer, watcher]) = with_little_memory();
    let path = format!("/{}", "n".repeat(50_000));
    spread.send(writer, 1, &create(&path, b"", 0));
    spread.send(watcher, 1, &Request::AddWatch { path: "/".into(), mode: 1 });
    spread.output(watcher);
    spread.frontends[1].unsent(watcher, 10 << 20);
    spread.frontends[1].set_unsent_memory(10 << 20);
    let mut closed_after = |events| {
        for _ in 0..events {
            spread.send(writer, 1, &set(&path, b"", -1));
            spread.finish(writer);
        }
        spread.frontends[1].limit_counts().slow_readers_closed
    };
    assert_eq!([240, 240].map(&mut closed_after), [0, 1]);
}
