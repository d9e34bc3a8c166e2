//! Tests servers with hundreds of clients that send random requests in any order, many of them malformed. No server may
//! end, and regular clients must notice nothing.
//!
//! `RINGKEEPER_RANDOM_SECONDS=n` sets the duration, `RINGKEEPER_RANDOM_SEED=n` the seed.

use crate::support::ensemble::{Ensemble, Plan};
use crate::support::load::{Load, check};
use crate::support::{Rng, env_number};
use ringkeeper_core::jute::arbitrary::{Parts, Source};
use ringkeeper_core::jute::{
    ConnectRequest, ConnectResponse, OpCode, append_connect_request, append_request, first_payload,
};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

const THREADS: u64 = 16;
const CONNECTIONS: usize = 16;
/// Pause between two steps of a thread: the servers need time for regular clients, too.
const PAUSE: Duration = Duration::from_millis(20);

/// A connection that may be at any point of the protocol.
struct RandomClient {
    stream: TcpStream,
    /// True if the client reads no replies.
    is_deaf: bool,
}

/// Connections of one thread, and the sessions that it has had.
struct Crowd {
    rng: Rng,
    servers: Vec<SocketAddr>,
    clients: Vec<Option<RandomClient>>,
    sessions: Vec<(i64, [u8; 16])>,
}

impl Crowd {
    fn new(seed: u64, servers: Vec<SocketAddr>) -> Crowd {
        let clients = (0..CONNECTIONS).map(|_| None).collect();
        Crowd { rng: Rng::new(seed), servers, clients, sessions: Vec::new() }
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    fn bytes(&mut self, most: u64) -> Vec<u8> {
        (0..self.rng.below(most)).map(|_| self.rng.next() as u8).collect()
    }

    /// Opens, uses or drops one of the connections.
    fn step(&mut self) {
        let at = self.rng.below(CONNECTIONS as u64) as usize;
        let client = match self.clients[at].take() {
            Some(client) => client,
            None => match self.open_connection() {
                Some(client) => client,
                None => return,
            },
        };
        if !self.chance(4) {
            self.clients[at] = self.exchange(client);
        }
    }

    /// Opens a connection. Most ask for a session, a new one or an earlier one of this thread; some send random bytes.
    fn open_connection(&mut self) -> Option<RandomClient> {
        let server = self.servers[self.rng.below(self.servers.len() as u64) as usize];
        let mut stream = TcpStream::connect(server).expect("the server listens");
        stream.set_nodelay(true).unwrap();
        stream.set_write_timeout(Some(Duration::from_millis(100))).unwrap();
        let mut bytes = Vec::new();
        let (session_id, passwd) = match self.rng.below(self.sessions.len() as u64 + 3) {
            known @ 3.. => self.sessions[known as usize - 3],
            _ => (0, [0; 16]),
        };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: if self.chance(3) { self.rng.next() as i64 } else { 0 },
            timeout_ms: 4_000 + self.rng.below(20_000) as i32,
            session_id,
            passwd: Some(&passwd),
            read_only: [None, Some(false), Some(true)][self.rng.below(3) as usize],
        };
        append_connect_request(&mut bytes, &request);
        if self.chance(5) {
            self.corrupt(&mut bytes);
        }
        stream.write_all(&bytes).ok()?;
        let is_deaf = self.chance(5);
        if !is_deaf && self.chance(80) {
            stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
            let mut buffer = [0; 64];
            let got = stream.read(&mut buffer).unwrap_or(0);
            let response =
                first_payload(&buffer[..got], 64).ok().flatten().and_then(|p| ConnectResponse::decode(p).ok());
            if let Some(ConnectResponse { session_id, passwd, .. }) =
                response.filter(|response| response.timeout_ms > 0)
            {
                self.sessions.truncate(20);
                self.sessions.insert(0, (session_id, passwd.try_into().unwrap()));
            }
        }
        stream.set_nonblocking(false).unwrap();
        Some(RandomClient { stream, is_deaf })
    }

    /// Sends a few requests at once, and reads the replies that have arrived.
    fn exchange(&mut self, mut client: RandomClient) -> Option<RandomClient> {
        let mut bytes = Vec::new();
        for _ in 0..=self.rng.below(20) {
            let seed = self.bytes(200);
            let parts = Parts::take(&mut Source::new(&seed));
            let number = self.rng.below(120) as i32 - 12;
            // Requests that end the session are rare: otherwise few sessions would last.
            let is_end = matches!(OpCode::from_wire(number), None | Some(OpCode::CloseSession | OpCode::CreateSession));
            let op =
                OpCode::from_wire(number).filter(|_| !is_end || self.rng.below(50) == 0).unwrap_or(OpCode::GetData);
            let xid = self.rng.below(1000) as i32;
            let begin = bytes.len();
            parts.with_request(op, |request| append_request(&mut bytes, xid, request));
            if self.chance(2) {
                let mut spoilt = bytes.split_off(begin);
                self.corrupt(&mut spoilt);
                bytes.append(&mut spoilt);
            }
        }
        client.stream.write_all(&bytes).ok()?;
        if client.is_deaf {
            return Some(client);
        }
        client.stream.set_nonblocking(true).ok()?;
        let mut responses = [0; 64 << 10];
        let is_open = match client.stream.read(&mut responses) {
            Ok(got) => got > 0,
            Err(error) => error.kind() == ErrorKind::WouldBlock,
        };
        client.stream.set_nonblocking(false).ok()?;
        is_open.then_some(client)
    }

    fn corrupt(&mut self, bytes: &mut Vec<u8>) {
        match self.rng.below(4) {
            0 => *bytes = self.bytes(100),
            1 => bytes.truncate(self.rng.below(bytes.len() as u64 + 1) as usize),
            2 => bytes.extend(self.bytes(20)),
            _ => {
                let at = self.rng.below(bytes.len().max(1) as u64) as usize;
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = self.rng.next() as u8;
                }
            }
        }
    }
}

#[test]
fn random_requests_crash_no_server() {
    let (seconds, seed) = (env_number("RINGKEEPER_RANDOM_SECONDS", 4), env_number("RINGKEEPER_RANDOM_SEED", 1));
    for cores in ["0", "1"] {
        // With `skipACL`, a random client cannot lock the others out by an ACL.
        let settings = &[("client.cores", cores), ("skipACL", if cores == "0" { "no" } else { "yes" })];
        let ensemble = Ensemble::of(&Plan { settings, ..Plan::default() });
        let writers = Load::start(&ensemble.addrs(), 3, "orderly");
        let end = Instant::now() + Duration::from_secs(seconds);
        std::thread::scope(|scope| {
            for thread in 0..THREADS {
                let mut crowd = Crowd::new(seed * THREADS + thread, ensemble.addrs());
                scope.spawn(move || {
                    while Instant::now() < end {
                        crowd.step();
                        std::thread::sleep(PAUSE);
                    }
                });
            }
        });
        assert!(ensemble.iter().all(|server| server.is_running()), "a server has ended");
        let confused = |output: String| output.contains("a response did not match") || output.contains("panicked");
        assert!(!ensemble.iter().any(|server| confused(server.output())), "a server was confused");
        check(&ensemble, [writers]);
    }
}
