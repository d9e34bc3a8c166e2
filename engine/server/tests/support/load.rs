//! Writers, each with a node that it alone changes and several requests in flight. Some stay at their servers; others
//! move their session to the next server whenever their own one fails, and perhaps also without a reason.
//!
//! A move decides the outcome of unanswered requests: the writer reads its node's version at the new server, and from
//! then on every write must have the next one. If any server executes a request of a former connection later than that,
//! the sequence breaks. To cause such requests, each writer sends some more over its former connection after the move.

use super::client::{Client, ConnectError, Fault, Item, set_body};
use super::ensemble::Ensemble;
use super::wire::{self, Dec, op};
use super::{TIMEOUT, wait_until};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Number of requests in flight.
const WINDOW: usize = 16;

/// Time after which a silent server is left for another one. No assertion depends on it.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The code of a request whose session has moved to another connection.
const SESSION_MOVED: i32 = -118;

/// Signals between the threads and the test.
#[derive(Default)]
struct Signals {
    stop: AtomicBool,
    failed: AtomicBool,
    begun: AtomicUsize,
    responses: AtomicU64,
}

/// Running writers.
pub struct Load {
    signals: Arc<Signals>,
    threads: Vec<JoinHandle<Written>>,
}

/// Final state of a writer.
pub struct Written {
    path: String,
    /// Version of the last acknowledged write.
    version: i32,
    /// Writes that were sent and not answered when its last connection ended.
    unanswered: i32,
    /// Number of moves to another server.
    moves: u64,
}

impl Written {
    /// Returns true if the last connection lasted to the end.
    pub fn is_uninterrupted(&self) -> bool {
        self.unanswered == 0
    }
}

impl Load {
    /// Starts `count` writers, which stay at their servers. `name` distinguishes their nodes from those of other loads.
    pub fn start(servers: &[SocketAddr], count: usize, name: &str) -> Load {
        Load::begin(servers, count, name, None)
    }

    /// Starts writers that move if their server fails, and after every `move_every` responses, too, if that is not 0.
    pub fn moving(servers: &[SocketAddr], count: usize, name: &str, move_every: u64) -> Load {
        Load::begin(servers, count, &format!("moving-{name}"), Some(move_every))
    }

    fn begin(servers: &[SocketAddr], count: usize, name: &str, moves: Option<u64>) -> Load {
        let signals = Arc::new(Signals::default());
        let threads = (0..count).map(|n| {
            let (signals, servers, path) = (Arc::clone(&signals), servers.to_vec(), format!("/{name}-{n}"));
            thread::spawn(move || {
                let _failing = FlagOnPanic(&signals);
                Writer::new(servers, n, path).work(moves, &signals)
            })
        });
        let threads = threads.collect();
        Load { signals, threads }
    }

    /// Waits until all writers have begun, and have got this number of further responses in all.
    pub fn progress(&self, responses: u64) {
        let all = || self.signals.responses.load(Ordering::Relaxed);
        let target = all() + responses;
        wait_until("answers", || {
            assert!(!self.signals.failed.load(Ordering::Relaxed), "a client has failed");
            all() >= target && self.signals.begun.load(Ordering::Relaxed) == self.threads.len()
        });
    }

    /// Waits until all writers have lost their connections. A writer that is stopped before may report
    /// its session as closed, although it is not.
    pub fn wait_until_disconnected(&self) {
        wait_until("a client still works", || self.threads.iter().all(JoinHandle::is_finished));
    }

    /// Stops the writers after their last responses. Returns their final states.
    pub fn stop(self) -> Vec<Written> {
        self.signals.stop.store(true, Ordering::Relaxed);
        self.threads.into_iter().map(|thread| thread.join().expect("a client has failed")).collect()
    }
}

/// Sets `failed` if its thread panics.
struct FlagOnPanic<'a>(&'a Signals);

impl Drop for FlagOnPanic<'_> {
    fn drop(&mut self) {
        self.0.failed.fetch_or(thread::panicking(), Ordering::Relaxed);
    }
}

/// Ends all loads before anything is compared. No writer may have lost a connection for good, every server must have
/// exactly the acknowledged writes, and all must have the same state. Returns the number of moves.
pub fn check<const N: usize>(ensemble: &Ensemble, loads: [Load; N]) -> u64 {
    let written: Vec<Written> = loads.into_iter().flat_map(Load::stop).collect();
    assert!(written.iter().all(Written::is_uninterrupted), "a connection was lost");
    check_written(ensemble, &written);
    written.iter().map(|one| one.moves).sum()
}

/// Checks that every server has the acknowledged writes, executed once, and that all have the same state. Unanswered
/// writes may be there, too.
pub fn check_written(ensemble: &Ensemble, written: &[Written]) {
    ensemble.wait_until_equal();
    ensemble.addrs().into_iter().for_each(|addr| verify(addr, written));
}

/// Checks the writes at one server.
pub fn verify(addr: SocketAddr, written: &[Written]) {
    let mut client = Client::connect(addr);
    client.sync("/").unwrap();
    for Written { path, version, unanswered, .. } in written {
        let found = client.exists(path, false).unwrap_or_else(|e| panic!("{path}: {e:?}")).version;
        let possible = *version..=*version + *unanswered;
        assert!(possible.contains(&found), "{path}: version {found}, possible are {possible:?}");
        assert!(*unanswered > 0 || client.exists(&alive(path), false).is_err(), "{path}: the session was closed");
    }
    client.close();
}

struct Writer {
    servers: Vec<SocketAddr>,
    at: usize,
    client: Client,
    path: String,
    /// Version of the last write that is known to be executed.
    version: i32,
    waiting: VecDeque<i32>,
    moves: u64,
}

impl Writer {
    fn new(servers: Vec<SocketAddr>, first: usize, path: String) -> Writer {
        let at = first % servers.len();
        let mut client = Client::connect(servers[at]);
        client.create(&path, b"", 0).unwrap();
        client.create(&alive(&path), b"", 1).unwrap();
        Writer { servers, at, client, path, version: 0, waiting: VecDeque::new(), moves: 0 }
    }

    fn work(mut self, moves: Option<u64>, signals: &Signals) -> Written {
        signals.begun.fetch_add(1, Ordering::Relaxed);
        if moves.is_some() {
            self.client.conn.set_timeout(READ_TIMEOUT);
        }
        let mut responses = 0;
        loop {
            self.fill_window(signals);
            if self.waiting.is_empty() {
                self.client.conn.reset_timeout();
                self.client.close();
                return Written { path: self.path, version: self.version, unanswered: 0, moves: self.moves };
            }
            let item = self.client.item();
            match (&item, moves) {
                (Item::Closed, None) => {
                    let unanswered = self.waiting.len() as i32;
                    return Written { path: self.path, version: self.version, unanswered, moves: 0 };
                }
                (Item::Closed, Some(_)) => self.switch_server(false),
                _ => {
                    assert_eq!(self.acknowledged(&item), self.waiting.pop_front(), "answers come in order");
                    signals.responses.fetch_add(1, Ordering::Relaxed);
                    responses += 1;
                    if Some(responses) == moves {
                        responses = 0;
                        self.switch_server(true);
                    }
                }
            }
        }
    }

    fn fill_window(&mut self, signals: &Signals) {
        let mut bytes = Vec::new();
        while self.waiting.len() < WINDOW && !signals.stop.load(Ordering::Relaxed) {
            let xid = self.client.next_xid();
            bytes.extend(wire::request(xid, op::SET_DATA, &set_body(&self.path, b"some bytes").0));
            self.waiting.push_back(xid);
        }
        self.client.conn.send(&bytes);
    }

    /// Checks the response to a write, which must have the next version. Returns the number of the request.
    fn acknowledged(&mut self, item: &Item) -> Option<i32> {
        let Item::Reply(header, body) = item else { panic!("nobody watches: {item:?}") };
        assert_eq!(header.err, 0, "{}", self.path);
        self.version += 1;
        assert_eq!(Dec(body).stat().unwrap().version, self.version, "{}: executed once, in order", self.path);
        Some(header.xid)
    }

    /// Moves to another server, and determines the outcome of the requests in flight. If the former server is `alive`,
    /// it must close the connection, and its responses until then must be true.
    fn switch_server(&mut self, alive: bool) {
        let (mut former, found) = self.reconnect();
        let possible = self.version..=self.version + self.waiting.len() as i32;
        assert!(possible.contains(&found), "{}: version {found}, possible are {possible:?}", self.path);
        if alive {
            former.conn.reset_timeout();
            self.drain_old_connection(&mut former, found);
        }
        self.waiting.clear();
        self.version = found;
        self.moves += 1;
    }

    /// Moves the session to the next server that accepts it. Returns the former connection, and the version of the node.
    fn reconnect(&mut self) -> (Client, i32) {
        let session = self.client.reattach_request();
        let mut first_left = None;
        for _ in 0..TIMEOUT.as_millis() / 10 {
            self.at = (self.at + 1) % self.servers.len();
            match Client::try_connect(self.servers[self.at], &session, READ_TIMEOUT) {
                Ok(client) => {
                    let mut left = std::mem::replace(&mut self.client, client);
                    // The former server may not know yet that the session has moved, but these requests must never be executed.
                    (0..4).for_each(|_| _ = left.send(op::SET_DATA, &set_body(&self.path, b"too late").0));
                    let former = first_left.take().unwrap_or(left);
                    match self.read_version() {
                        Ok(found) => return (former, found),
                        Err(Fault::Closed) => first_left = Some(former),
                        Err(Fault::Code(code)) => panic!("{}: {code} after a move", self.path),
                    }
                }
                Err(ConnectError::NoSession) => panic!("{}: the session is lost", self.path),
                Err(ConnectError::NoResponse) => thread::sleep(Duration::from_millis(10)),
            }
        }
        panic!("{}: no server takes up the session", self.path)
    }

    /// Returns the version of the node. The session's ephemeral node must be there.
    fn read_version(&mut self) -> Result<i32, Fault> {
        self.client.sync("/")?;
        let owner = self.client.exists(&alive(&self.path), false)?.ephemeral_owner;
        assert_eq!(owner, self.client.session, "{}: the session's node", self.path);
        Ok(self.client.exists(&self.path, false)?.version)
    }

    /// Reads the rest of the former connection. Writes that were acknowledged on it must be part of version `found`.
    fn drain_old_connection(&mut self, former: &mut Client, found: i32) {
        let mut refused = false;
        loop {
            match former.item() {
                Item::Closed => return,
                Item::Reply(header, _) if header.err == SESSION_MOVED => refused = true,
                item => {
                    assert!(!refused, "{}: executed after a refusal", self.path);
                    self.acknowledged(&item);
                    assert!(self.version <= found, "{}: acknowledged, and not there after the move", self.path);
                }
            }
        }
    }
}

/// Returns the path of the writer's ephemeral node.
fn alive(path: &str) -> String {
    format!("{path}-alive")
}
