//! kill -9 under load: several sessions write as fast as they are answered, the process is killed at a random moment
//! and started again, each time with another log driver, runtime or number of executors. Then every acknowledged write
//! is there, and of the requests in flight a prefix of each session's. Versions and sequence numbers continue, and
//! sessions attach again with their ephemeral nodes.
//!
//! `RINGKEEPER_KILL_ROUNDS` sets the number of rounds, `RINGKEEPER_SEED` the moments and the operations.

use crate::support::client::{Client, Item, create_body, set_body};
use crate::support::http::get;
use crate::support::server::{ADMIN, Server, Settings, Target};
use crate::support::wire::{self, Dec, Enc, op, open_acl};
use crate::support::{Rng, TIMEOUT, env_number, seed, skipped, wait_until};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// Number of sessions that write.
const WRITERS: usize = 4;

/// Number of requests that a session has in flight.
const WINDOW: usize = 64;

/// Largest number of acknowledgements before the server is killed.
const ACKS_MAX: u64 = 2_000;

const VARIANTS: [Settings<'static>; 8] = [
    &[("log.driver", "auto"), ("runtime", "auto"), ("client.cores", "0")],
    &[("log.driver", "uring-dsync"), ("client.cores", "2")],
    &[("log.driver", "uring-fdatasync"), ("client.cores", "0")],
    &[("log.driver", "thread"), ("client.cores", "2")],
    &[("log.driver", "auto"), ("runtime", "glommio"), ("client.cores", "0")],
    &[("runtime", "glommio"), ("client.cores", "2")],
    &[("runtime", "epoll"), ("client.cores", "0")],
    &[("runtime", "epoll"), ("client.cores", "2")],
];

/// Contents of a session's directory: nodes whose data is overwritten again and again, with their versions; sequential
/// nodes; and ephemeral nodes, of which always the oldest is deleted.
#[derive(Clone, PartialEq, Debug, Default)]
struct State {
    data: [(Vec<u8>, i32); 8],
    sequential: u64,
    ephemeral: Range<u64>,
}

#[derive(Clone, Debug)]
enum Write {
    Set(usize, Vec<u8>),
    Sequential,
    Ephemeral(u64),
    DeleteEphemeral(u64),
}

impl State {
    /// Returns the next request of a session with this directory; several writes form a multi.
    fn next(&self, rng: &mut Rng) -> Vec<Write> {
        let set = Write::Set(rng.below(8) as usize, vec![b'.'; rng.below(200) as usize]);
        match rng.below(10) {
            0..=3 => vec![set],
            4..=6 => vec![Write::Sequential],
            7 => vec![set, Write::Sequential],
            // One ephemeral node always stays: its number shows how many were created.
            _ if self.ephemeral.end - self.ephemeral.start > 1 && rng.percent(40) => {
                vec![Write::DeleteEphemeral(self.ephemeral.start)]
            }
            _ => vec![Write::Ephemeral(self.ephemeral.end)],
        }
    }

    fn apply(&mut self, request: &[Write]) {
        for write in request {
            match write {
                Write::Set(node, data) => self.data[*node] = (data.clone(), self.data[*node].1 + 1),
                Write::Sequential => self.sequential += 1,
                Write::Ephemeral(_) => self.ephemeral.end += 1,
                Write::DeleteEphemeral(_) => self.ephemeral.start += 1,
            }
        }
    }

    /// Returns `found` if it is this acknowledged state plus a prefix of the requests in flight.
    fn settle(mut self, waiting: &VecDeque<Vec<Write>>, found: &State) -> Option<State> {
        let mut waiting = waiting.iter();
        while self != *found {
            self.apply(waiting.next()?);
        }
        Some(self)
    }

    /// Applies an acknowledged request. Its reply must have the resulting versions and names.
    fn acknowledge(&mut self, dir: &str, request: &[Write], reply: &[u8]) {
        self.apply(request);
        let mut dec = Dec(reply);
        for write in request {
            if request.len() > 1 {
                dec.take(9).expect("the header of a result");
            }
            match write {
                Write::Set(node, _) => assert_eq!(dec.stat().unwrap().version, self.data[*node].1, "{dir}/{node}"),
                Write::Sequential => assert_eq!(dec.str().unwrap(), format!("{dir}/seq/{:010}", self.sequential - 1)),
                _ => {}
            }
        }
    }

    /// Reads a session's directory.
    fn read(client: &mut Client, dir: &str) -> State {
        let data = std::array::from_fn(|node| {
            let (data, stat) = client.get(&format!("{dir}/{node}"), false).expect("the node is there");
            (data.unwrap_or_default(), stat.version)
        });
        let mut numbers = |folder: &str| {
            let names = client.children(&format!("{dir}/{folder}"), false).expect("it is there");
            let first = names.first().map_or(0, |name| name.parse::<u64>().unwrap());
            let all = first..first + names.len() as u64;
            assert!(all.clone().map(|n| format!("{n:010}")).eq(names), "{dir}/{folder} has no gaps");
            all
        };
        let (sequential, ephemeral) = (numbers("seq"), numbers("e"));
        assert_eq!(sequential.start, 0);
        let own = client.call(op::GET_EPHEMERALS, Enc::new().str(dir)).expect("ephemerals are listed");
        assert_eq!(
            Dec(&own).strs().unwrap().unwrap().len() as u64,
            ephemeral.end - ephemeral.start,
            "they are its own"
        );
        State { data, sequential: sequential.end, ephemeral }
    }
}

fn encode(dir: &str, request: &[Write]) -> (i32, Enc) {
    let create = |path: String, flags| (op::CREATE, create_body(&path, b"", &open_acl(), flags));
    let one = |write: &Write| match write {
        Write::Set(node, data) => (op::SET_DATA, set_body(&format!("{dir}/{node}"), data)),
        Write::Sequential => create(format!("{dir}/seq/"), 2),
        Write::Ephemeral(n) => create(format!("{dir}/e/{n:010}"), 1),
        Write::DeleteEphemeral(n) => (op::DELETE, Enc::new().str(&format!("{dir}/e/{n:010}")).i32(-1)),
    };
    match request {
        [write] => one(write),
        all => (op::MULTI, wire::multi(&all.iter().map(one).collect::<Vec<_>>())),
    }
}

/// A session that writes, with the acknowledged state of its directory.
struct Writer {
    dir: String,
    client: Client,
    state: State,
    rng: Rng,
    last_zxid: i64,
}

impl Writer {
    /// A new session with its directory.
    fn begin(addr: SocketAddr, number: usize, seed: u64) -> Writer {
        let (mut client, dir) = (Client::connect(addr), format!("/kill-{number}"));
        for path in ["", "/seq", "/e"].map(str::to_owned).into_iter().chain((0..8).map(|node| format!("/{node}"))) {
            client.create(&format!("{dir}{path}"), b"", 0).expect("a fresh node");
        }
        client.create(&format!("{dir}/e/{:010}", 0), b"", 1).expect("a fresh node");
        let state = State { ephemeral: 0..1, ..State::default() };
        Writer { dir, client, state, rng: Rng::new(seed), last_zxid: 0 }
    }

    /// Writes until the server is gone. Checks and applies acknowledged requests; returns those without a reply.
    fn run(&mut self, acks: &AtomicU64) -> VecDeque<Vec<Write>> {
        let (mut waiting, mut ahead) = (VecDeque::new(), self.state.clone());
        loop {
            let mut bytes = Vec::new();
            while waiting.len() < WINDOW {
                let request = ahead.next(&mut self.rng);
                ahead.apply(&request);
                let (code, body) = encode(&self.dir, &request);
                bytes.extend(wire::request(self.client.next_xid(), code, &body.0));
                waiting.push_back(request);
            }
            self.client.conn.send(&bytes);
            match self.client.item() {
                Item::Closed => return waiting,
                Item::Event(event) => panic!("nobody watches: {event:?}"),
                Item::Reply(header, body) => {
                    let request = waiting.pop_front().expect("a reply to a request");
                    assert!(header.err == 0 && header.zxid > self.last_zxid, "{request:?}: {header:?}");
                    self.last_zxid = header.zxid;
                    self.state.acknowledge(&self.dir, &request, &body);
                    acks.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    /// Attaches the session again. Compares its directory with the acknowledged requests and those in flight.
    fn come_back(&mut self, addr: SocketAddr, waiting: &VecDeque<Vec<Write>>) {
        self.client = self.client.reattach(addr).expect("the session is there after the restart");
        let found = State::read(&mut self.client, &self.dir);
        let settled = self.state.clone().settle(waiting, &found);
        self.state = settled.unwrap_or_else(|| {
            panic!("{}: acknowledged {:?} and perhaps {waiting:?}, found {found:?}", self.dir, self.state)
        });
    }
}

#[test]
fn acknowledged_writes_survive_kill_9() {
    let target = Target::from_env();
    if !target.is_available("acknowledged_writes_survive_kill_9") {
        return;
    }
    let (seed, rounds) = (seed(9), env_number("RINGKEEPER_KILL_ROUNDS", 12));
    println!("seed {seed}, {rounds} rounds");
    let mut rng = Rng::new(seed);
    // Snapshots are so frequent that some kills interrupt one.
    let mut server = Server::start(target, &[("snapCount", "500")]);
    let mut writers: Vec<Writer> = (0..WRITERS).map(|n| Writer::begin(server.addr(), n, rng.next())).collect();
    for round in 0..rounds {
        // Small numbers are more frequent than large ones: the moments right after a start matter, too.
        let limit = 1 + rng.below(ACKS_MAX);
        let (wanted, acks) = (rng.below(limit), AtomicU64::new(0));
        let waiting: Vec<_> = thread::scope(|scope| {
            let acks = &acks;
            let threads: Vec<_> = writers.iter_mut().map(|writer| scope.spawn(move || writer.run(acks))).collect();
            wait_until("acknowledgements", || {
                acks.load(Ordering::Relaxed) >= wanted || threads.iter().any(ScopedJoinHandle::is_finished)
            });
            // A server that is asked to stop must keep its guarantees, too.
            if round % 4 == 3 {
                server.stop()
            } else {
                server.kill()
            }
            threads.into_iter().map(|thread| thread.join().expect("a writer has failed")).collect()
        });
        if target == Target::Ringkeeper {
            server.configure(VARIANTS[round as usize % VARIANTS.len()]);
        }
        server.restart();
        writers.iter_mut().zip(&waiting).for_each(|(writer, waiting)| writer.come_back(server.addr(), waiting));
    }
    if target == Target::Ringkeeper {
        let output = server.output();
        let last = output.lines().rfind(|line| line.contains("state recovered")).unwrap();
        assert!(!last.contains("snapshot=\"none\""), "{last}");
    }
    // Sessions can still be ended, and take their ephemeral nodes with them.
    let mut witness = Client::connect(server.addr());
    for writer in writers {
        writer.client.close();
        assert!(witness.children(&format!("{}/e", writer.dir), false).expect("it is there").is_empty());
    }
}

#[test]
fn acknowledged_writes_survive_kill_9_while_writes_overlap() {
    let mut server = Server::start(Target::Ringkeeper, &[ADMIN, ("log.sync.delay.us", "20000")]);
    let output = server.output();
    if output.contains("falling back to a thread") || output.contains("may not support synchronous writes") {
        return skipped("kill -9 while writes overlap", "it needs io_uring and synchronous writes");
    }
    let overlapped = |server: &Server| -> u64 {
        let metrics = get(server.admin(), "/metrics");
        let count =
            metrics.text().lines().find_map(|line| line.strip_prefix("ringkeeper_log_overlapped_writes_total "));
        count.expect("the metric").parse().unwrap()
    };
    let mut writers: Vec<Writer> = (0..2).map(|n| Writer::begin(server.addr(), n, seed(9) + n as u64)).collect();
    for round in 0..3 {
        let acks = &AtomicU64::new(0);
        let waiting: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = writers.iter_mut().map(|writer| scope.spawn(move || writer.run(acks))).collect();
            // The writers stop only with the server, so a timeout must not panic here.
            let deadline = Instant::now() + TIMEOUT;
            while overlapped(&server) < 10 + round && Instant::now() < deadline {
                thread::sleep(Duration::from_millis(30));
            }
            let count = overlapped(&server);
            server.kill();
            assert!(count > 0, "no writes have overlapped");
            threads.into_iter().map(|thread| thread.join().expect("a writer has failed")).collect()
        });
        server.restart();
        writers.iter_mut().zip(&waiting).for_each(|(writer, waiting)| writer.come_back(server.addr(), waiting));
    }
}

#[test]
fn checker_detects_lost_and_reordered_writes() {
    let (mut state, mut rng) = (State::default(), Rng::new(5));
    let first = Write::Set(0, b"first".to_vec());
    let waiting: VecDeque<_> =
        (0..10).map(|_| state.next(&mut rng)).chain([vec![Write::Set(0, b"then".to_vec())]]).collect();
    let before = state.clone();
    state.apply(&[first]);
    assert_eq!(state.clone().settle(&waiting, &before), None, "an acknowledged write is lost");
    let mut after = state.clone();
    for request in &waiting {
        after.apply(request);
        assert_eq!(
            state.clone().settle(&waiting, &after).as_ref(),
            Some(&after),
            "a first part of what was on its way"
        );
    }
    let mut later = state.clone();
    later.apply(&waiting[10]);
    assert_eq!(state.settle(&waiting, &later), None, "a later write without an earlier one");
}
