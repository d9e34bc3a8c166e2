//! Sessions that mix reads and writes: their writes share fsyncs, and each read still shows the state of its place.

use crate::spread::Spread;
use crate::support::*;
use core::time::Duration;
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_core::frontend::{FrontendConfig, Limits};
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::jute::clickhouse::{API_VERSION, ListChildren, ListFields, Part};
use ringkeeper_core::jute::{MultiRead, Request, SetWatches, append_request};
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_core::work::ITERATION;

/// A session at a server with or without client executors.
pub enum Session {
    Whole(Box<Server>, ConnId),
    Spread(Box<Spread>, ConnId),
}

impl Session {
    fn open(has_executors: bool, frontend: FrontendConfig) -> Session {
        // Recursive deletes take several transactions.
        Session::open_with(has_executors, ReplicaConfig { txn_znodes: 1, ..ReplicaConfig::default() }, frontend)
    }

    pub fn open_with(has_executors: bool, replica: ReplicaConfig, frontend: FrontendConfig) -> Session {
        if has_executors {
            let mut spread = Spread::start_with(replica, &frontend);
            spread.settle();
            let conn = spread.client(0);
            Session::Spread(Box::new(spread), conn)
        } else {
            let mut server = Server::start_with(replica, frontend);
            server.sync();
            let conn = server.client();
            Session::Whole(Box::new(server), conn)
        }
    }

    /// Sends all requests at once. Returns the replies and events, and the number of fsyncs.
    pub fn pipeline(&mut self, requests: &[Vec<u8>]) -> (Vec<Read>, usize) {
        match self {
            Session::Whole(server, conn) => {
                server.receive(*conn, &requests.concat());
                let fsyncs = count_fsyncs(server);
                (server.reads(*conn), fsyncs)
            }
            Session::Spread(spread, conn) => {
                requests.iter().for_each(|request| spread.receive(*conn, request));
                let (output, fsyncs) = spread.finish(*conn);
                (reads_of(&output), fsyncs)
            }
        }
    }
}

/// Runs the server on a disk that is far slower than its CPU.
fn count_fsyncs(server: &mut Server) -> usize {
    let sync = || {
        server.iterate();
        server.report_durable().then_some(())
    };
    core::iter::from_fn(sync).count()
}

pub fn encode(request: &Request<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_request(&mut bytes, 1, request);
    bytes
}

/// Checks that the pipelined `requests` get the same replies and events as unpipelined ones. Returns their fsyncs.
fn compare(open: impl Fn() -> Session, setup: &[Vec<u8>], requests: &[Vec<u8>], what: &str) -> usize {
    let [mut pipelined, mut unpipelined] = [open(), open()];
    assert_eq!(pipelined.pipeline(setup), unpipelined.pipeline(setup));
    let mut expected: Vec<Read> = requests.chunks(1).flat_map(|request| unpipelined.pipeline(request).0).collect();
    let (mut found, fsyncs) = pipelined.pipeline(requests);
    // The reply to an authentication shows no state, so an event may pass it.
    for frames in [&mut found, &mut expected] {
        frames.sort_by_key(|frame| matches!(frame, Read::Reply { zxid: 0, err: 0, .. }));
    }
    for at in 0..found.len().max(expected.len()) {
        assert_eq!(found.get(at), expected.get(at), "{what}: frame {at}");
    }
    fsyncs
}

/// Returns a read of every kind.
fn reads_of_path(name: &str, watch: bool, is_clickhouse: bool) -> Vec<Vec<u8>> {
    let path = || name.into();
    let listing = |filter, with| Request::ListChildren(ListChildren { path: path(), watch, filter, with });
    let parts = [Part(listing(0, None)), Part(get(name, watch)), Part(exists("/b/c", watch))];
    let plain_parts = [MultiRead::GetChildren { path: path(), watch }, MultiRead::GetData { path: path(), watch }];
    let (paths, none) = ([path()], list(&[]));
    let watches = SetWatches {
        relative_zxid: 9,
        data: list(&paths),
        exist: none,
        child: none,
        persistent: none,
        persistent_recursive: none,
    };
    let mut reads = vec![
        get(name, watch),
        exists(name, watch),
        Request::GetAcl { path: path() },
        Request::GetChildren { path: path(), watch },
        Request::GetChildren2 { path: path(), watch },
        Request::GetAllChildrenNumber { path: path() },
        Request::GetEphemerals { prefix: Some(path()) },
        Request::MultiRead(list(&plain_parts)),
        Request::SetWatches(watches),
        Request::AddWatch { path: path(), mode: 0 },
        Request::RemoveWatches { path: path(), kind: 3 },
        Request::WhoAmI,
        Request::Ping,
    ];
    if is_clickhouse {
        reads.extend([
            listing(2, None),
            listing(0, Some(ListFields { stats: true, data: true })),
            Request::ListRecursive { path: path(), limit: 1_000 },
            Request::CheckNotExists { path: path(), version: -1 },
            Request::MultiReadOfParts(list(&parts)),
            get(API_VERSION, true),
        ]);
    }
    reads.iter().map(encode).collect()
}

fn choose_dialect(is_clickhouse: bool) -> Vec<u8> {
    encode(&get(if is_clickhouse { API_VERSION } else { "/" }, false))
}

fn usual() -> FrontendConfig {
    FrontendConfig { iteration_work: ITERATION, ..FrontendConfig::default() }
}

#[test]
fn writes_share_fsyncs_whatever_is_read_between_them() {
    for (has_executors, is_clickhouse) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut setup = vec![choose_dialect(is_clickhouse), encode(&create("/a", &vec![7; 30_000], 0))];
        setup.extend((0..300).map(|n| encode(&create(&format!("/a/{n:060}"), b"", 0))));
        let single = reads_of_path("/a", true, is_clickhouse).into_iter().map(|read| vec![read]);
        for (kind, reads) in single.chain([vec![encode(&exists("/a", false)); 40]]).enumerate() {
            let step = |n| [&[encode(&create(&format!("/a/{n}"), b"", 1))], &reads[..]].concat();
            let requests: Vec<_> = (0..60).flat_map(step).collect();
            let what = format!("read {kind}, executors: {has_executors}, ClickHouse: {is_clickhouse}");
            let fsyncs = compare(|| Session::open(has_executors, usual()), &setup, &requests, &what);
            assert!(fsyncs <= 3, "{what}: {fsyncs} fsyncs");
        }
    }
}

fn random_request(rng: &mut SplitMix64, is_clickhouse: bool) -> Vec<u8> {
    let path = rng.pick(&["/a", "/a", "/a/b", "/a/a-name-too-long-for-its-record", "/b", "/b/c"]);
    let data = vec![rng.below(256) as u8; rng.pick(&[0, 10, 300, 40_000])];
    match rng.below(20) {
        0..3 => encode(&create(path, &data, i32::from(path == "/a/b" && rng.percent(50)))),
        3..5 => encode(&set(path, &data, -1)),
        5 => encode(&delete(path, -1)),
        6 if is_clickhouse => encode(&Request::RemoveRecursive { path: path.into(), limit: 9 }),
        7 if rng.percent(50) => encode(&Request::Sync { path: Some(path.into()) }),
        7 => encode(&auth("digest", &data[..data.len().min(1)])),
        _ => {
            let mut reads = reads_of_path(path, rng.percent(60), is_clickhouse);
            reads.swap_remove(rng.below(reads.len() as u64) as usize)
        }
    }
}

#[test]
fn pipelining_changes_no_reply_and_no_event() {
    for seed in 0..1_000 {
        let mut rng = SplitMix64::new(seed);
        let (has_executors, is_clickhouse) = (rng.percent(50), rng.percent(50));
        let config = FrontendConfig {
            iteration_work: rng.pick(&[ITERATION, 20_000, 100]),
            max_unsent: rng.pick(&[1 << 20, 5_000]),
            limits: Limits { connection_watches: rng.pick(&[usize::MAX, 2]), ..Limits::default() },
            ..usual()
        };
        let mut requests: Vec<_> = (0..150).map(|_| random_request(&mut rng, is_clickhouse)).collect();
        requests.push(encode(&if rng.percent(50) { Request::CloseSession } else { auth("unknown", b"") }));
        let open = || Session::open(has_executors, config.clone());
        compare(open, &[choose_dialect(is_clickhouse)], &requests, &format!("seed {seed}"));
    }
}

#[test]
fn a_write_waits_for_reads_beyond_the_budget() {
    let mut session = Session::open(false, usual());
    session.pipeline(&[encode(&create("/a", &vec![7; 1_000_000], 0))]);
    let (write, read) = (vec![encode(&set("/", b"", -1))], encode(&get("/a", false)));
    let fsyncs = [8, 9].map(|count| session.pipeline(&[&write[..], &vec![read.clone(); count], &write].concat()).1);
    assert_eq!(fsyncs, [1, 2]);
}

#[test]
fn a_burst_of_large_writes_after_a_pause_takes_one_fsync_of_a_slow_disk() {
    let mut server = Server::start();
    let client = server.client();
    for _ in 0..3 {
        server.send(client, 1, &set("/", b"", -1));
        server.pass(Duration::from_millis(20));
        server.sync();
    }
    for pause in [1, 38, 39, 100] {
        server.call(client, &delete("/missing", -1)).expect_err("it is rejected without an fsync");
        (0..=pause).for_each(|_| server.pass(Duration::from_millis(50)));
        (0..60).for_each(|xid| server.send(client, xid, &set("/", &vec![7; 100_000], -1)));
        server.iterate();
        server.pass(Duration::from_millis(20));
        assert_eq!(count_fsyncs(&mut server), 1, "after {pause} ticks");
    }
}
