//! Clients as applications have them: one request at a time, a session that must last, and a list of servers that changes.
//!
//! Each creates nodes and changes its own one in turn, and knows how many of these writes the ensemble has acknowledged. After a
//! reconnection it reads whether its last request was executed.

use crate::support::client::{Client, ConnectError, Fault};
use crate::support::wire::ConnectRequest;
use crate::support::{wait_for, wait_until};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Time after which a client leaves a silent server. No assertion depends on it.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Shorter than the test, and longer than any pause of a busy machine.
const SESSION_TIMEOUT_MS: i32 = 15_000;

const EPHEMERAL: i32 = 1;

struct Shared {
    servers: Mutex<Vec<SocketAddr>>,
    stop: AtomicBool,
    /// Longest wait for a response, reconnections included.
    pause_ms: AtomicU64,
    /// Acknowledged writes of each client.
    writes: Vec<AtomicU64>,
}

/// Running clients.
pub struct Writers {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Writer>>,
}

impl Writers {
    pub fn start(servers: &[SocketAddr], count: usize) -> Writers {
        let shared = Arc::new(Shared {
            servers: Mutex::new(servers.to_vec()),
            stop: AtomicBool::new(false),
            pause_ms: AtomicU64::new(0),
            writes: (0..count).map(|_| AtomicU64::new(0)).collect(),
        });
        let threads = (0..count).map(|number| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || Writer::new(shared, number).work())
        });
        Writers { threads: threads.collect(), shared }
    }

    /// Replaces the list of servers, which clients read when they lose their connection.
    pub fn use_servers(&self, servers: Vec<SocketAddr>) {
        *self.shared.servers.lock().unwrap() = servers;
    }

    /// Waits until every client has sent a request and got its response.
    pub fn progress(&self) {
        let writes = || self.shared.writes.iter().map(|writes| writes.load(Ordering::Relaxed));
        // The next response may belong to an earlier request.
        let wanted: Vec<u64> = writes().map(|writes| writes + 2).collect();
        wait_until("every client writes", || {
            assert!(!self.threads.iter().any(JoinHandle::is_finished), "a client has failed");
            writes().zip(&wanted).all(|(writes, wanted)| writes >= *wanted)
        });
    }

    /// Returns the longest time that a client waited for a response since the last call.
    pub fn take_longest_pause(&self) -> Duration {
        Duration::from_millis(self.shared.pause_ms.swap(0, Ordering::Relaxed))
    }

    /// Stops the clients after their last responses. Their sessions stay open.
    pub fn stop(self) -> Written {
        self.shared.stop.store(true, Ordering::Relaxed);
        let writers = self.threads.into_iter().map(|thread| thread.join().expect("a client has failed"));
        let written = Written(Arc::new(Mutex::new(writers.collect())));
        let writers = Arc::downgrade(&written.0);
        // On a busy machine, the servers may need more than the session timeout to become equal.
        thread::spawn(move || {
            while let Some(writers) = writers.upgrade() {
                for writer in writers.lock().unwrap().iter_mut() {
                    // The test may have stopped this client's server.
                    let _ = writer.client.exists("/", false);
                }
                thread::sleep(Duration::from_secs(1));
            }
        });
        written
    }
}

/// Clients that have stopped.
pub struct Written(Arc<Mutex<Vec<Writer>>>);

impl Written {
    /// Checks that a server has exactly the acknowledged writes, and the ephemeral nodes.
    pub fn check(&self, addr: SocketAddr) {
        let mut client = Client::connect(addr);
        client.sync("/").unwrap();
        for Writer { path, alive, created, changes, client: owner, .. } in self.0.lock().unwrap().iter() {
            assert_eq!(client.exists(alive, false).unwrap().ephemeral_owner, owner.session, "{addr}: {alive}");
            let found = client.exists(path, false).unwrap();
            // One child is the ephemeral node.
            assert_eq!((found.num_children, found.version), (*created + 1, *changes), "{addr}: {path}");
        }
        client.close();
    }

    pub fn count(&self) -> i32 {
        self.0.lock().unwrap().iter().map(|writer| writer.created + writer.changes).sum()
    }
}

struct Writer {
    shared: Arc<Shared>,
    number: usize,
    client: Client,
    path: String,
    /// Ephemeral node below `path`.
    alive: String,
    /// Number of acknowledged creates.
    created: i32,
    /// Number of acknowledged changes of the data.
    changes: i32,
}

impl Writer {
    fn new(shared: Arc<Shared>, number: usize) -> Writer {
        let server = {
            let servers = shared.servers.lock().unwrap();
            servers[number % servers.len()]
        };
        let request = ConnectRequest { timeout_ms: SESSION_TIMEOUT_MS, ..ConnectRequest::default() };
        let mut client = Client::connect_with(server, &request).expect("the server accepts a new session");
        client.conn.set_timeout(READ_TIMEOUT);
        let path = format!("/writer-{number}");
        let alive = format!("{path}/alive");
        client.create(&path, b"", 0).unwrap();
        client.create(&alive, b"", EPHEMERAL).unwrap();
        Writer { shared, number, client, path, alive, created: 0, changes: 0 }
    }

    fn work(mut self) -> Writer {
        while !self.shared.stop.load(Ordering::Relaxed) {
            let (path, node, version) = (self.path.clone(), format!("{}/{}", self.path, self.created), self.changes);
            self.write(|client| client.create(&node, b"", 0).map(drop), |client| exists(client, &node));
            self.created += 1;
            self.write(
                |client| client.set(&path, b"some bytes", version).map(drop),
                |client| Ok(client.exists(&path, false)?.version > version),
            );
            self.changes += 1;
        }
        self
    }

    /// Writes once. `is_done` tells whether a request without a response was executed.
    fn write(
        &mut self,
        write: impl Fn(&mut Client) -> Result<(), Fault>,
        is_done: impl Fn(&mut Client) -> Result<bool, Fault>,
    ) {
        let sent_at = Instant::now();
        let mut outcome = write(&mut self.client);
        while outcome == Err(Fault::Closed) {
            self.reconnect();
            let (client, alive) = (&mut self.client, &self.alive);
            outcome = client.sync("/").and_then(|()| {
                assert!(exists(client, alive)?, "{alive} is gone, although its session is not");
                if is_done(client)? { Ok(()) } else { write(client) }
            });
        }
        outcome.unwrap_or_else(|fault| panic!("{}: {fault:?}", self.path));
        self.shared.pause_ms.fetch_max(sent_at.elapsed().as_millis() as u64, Ordering::Relaxed);
        self.shared.writes[self.number].fetch_add(1, Ordering::Relaxed);
    }

    /// Takes the session to the next server that accepts it.
    fn reconnect(&mut self) {
        let request = ConnectRequest { timeout_ms: SESSION_TIMEOUT_MS, ..self.client.reattach_request() };
        let mut next_server = self.number;
        self.client = wait_for("a server for a session", || {
            next_server += 1;
            let server = {
                let servers = self.shared.servers.lock().unwrap();
                servers[next_server % servers.len()]
            };
            match Client::try_connect(server, &request, READ_TIMEOUT) {
                Ok(client) => Some(client),
                Err(ConnectError::NoResponse) => None,
                Err(ConnectError::NoSession) => panic!("{}: the session is lost", self.path),
            }
        });
    }
}

fn exists(client: &mut Client, path: &str) -> Result<bool, Fault> {
    const NO_NODE: i32 = -101;
    match client.exists(path, false) {
        Ok(_) => Ok(true),
        Err(Fault::Code(NO_NODE)) => Ok(false),
        Err(fault) => Err(fault),
    }
}
