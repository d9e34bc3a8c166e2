//! Server that answers every request at once with a canned reply, to measure and test loadgen itself.
//!
//! It writes its bytes by hand, so that it does not share a mistake with the codec that loadgen uses. Tests let it misbehave;
//! `self-test` measures loadgen against it.
//!
//! [`Behaviour`] is its behaviour, [`Served`] answers requests, [`Replies`] has the bytes; the rest is its event loop.

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token, Waker};
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const LISTENER: Token = Token(usize::MAX);
const WAKER: Token = Token(usize::MAX - 1);

/// The server, in a thread of its own. Dropping this ends it.
#[derive(Debug)]
pub struct NullServer {
    pub address: SocketAddr,
    pub counts: Arc<Counts>,
    stop: Arc<AtomicBool>,
    waker: Waker,
    thread: Option<JoinHandle<()>>,
}

impl NullServer {
    /// Starts a server on a free port of loopback.
    pub fn begin(behaviour: Behaviour) -> io::Result<NullServer> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let mut listener = TcpListener::bind(SocketAddr::from((behaviour.host, 0)))?;
        let address = listener.local_addr()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let counts = Arc::new(Counts::default());
        let stop = Arc::new(AtomicBool::new(false));
        let replies = Replies::new();
        let served = Served {
            behaviour,
            replies,
            counts: Arc::clone(&counts),
            mute: false,
            connections: HashMap::new(),
            next: 0,
        };
        let thread = {
            let stop = Arc::clone(&stop);
            std::thread::Builder::new()
                .name("null server".into())
                .spawn(move || served.serve(poll, &listener, &stop))?
        };
        Ok(NullServer { address, counts, stop, waker, thread: Some(thread) })
    }

    /// Closes all present connections.
    pub fn hang_up(&self) {
        let _ = self.waker.wake();
    }
}

impl Drop for NullServer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.hang_up();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Client {
    stream: TcpStream,
    greeted: bool,
    input: Vec<u8>,
    output: Vec<u8>,
}

struct Served {
    behaviour: Behaviour,
    replies: Replies,
    counts: Arc<Counts>,
    mute: bool,
    connections: HashMap<usize, Client>,
    next: usize,
}

impl Served {
    fn serve(mut self, mut poll: Poll, listener: &TcpListener, stop: &AtomicBool) {
        let mut events = Events::with_capacity(1024);
        let mut scratch = vec![0; 256 << 10];
        while !stop.load(Ordering::Relaxed) {
            match poll.poll(&mut events, None) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(_) => return,
                Ok(()) => {}
            }
            for event in &events {
                match event.token() {
                    LISTENER => self.accept(&poll, listener),
                    WAKER => self.connections.clear(),
                    Token(number) => {
                        if let Some(mut client) = self.connections.remove(&number)
                            && self.pass(&mut client, &mut scratch, event.is_read_closed())
                        {
                            self.connections.insert(number, client);
                        }
                    }
                }
            }
        }
    }

    fn accept(&mut self, poll: &Poll, listener: &TcpListener) {
        while let Ok((mut stream, _)) = listener.accept() {
            let interest = Interest::READABLE | Interest::WRITABLE;
            let registered = poll.registry().register(&mut stream, Token(self.next), interest);
            if stream.set_nodelay(true).and(registered).is_err() {
                continue;
            }
            let client = Client { stream, greeted: false, input: Vec::new(), output: Vec::new() };
            self.connections.insert(self.next, client);
            self.next += 1;
        }
    }

    /// Reads, answers, and writes once. Returns false if the connection is to be closed.
    fn pass(&mut self, client: &mut Client, scratch: &mut [u8], closed: bool) -> bool {
        // Requests before the end of the stream are still answered and counted.
        let mut ended = false;
        while !ended {
            match client.stream.read(scratch) {
                Ok(0) => ended = true,
                Ok(n) => {
                    client.input.extend_from_slice(&scratch[..n]);
                    if n < scratch.len() && !closed {
                        break;
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => ended = true,
            }
        }
        let input = std::mem::take(&mut client.input);
        let mut rest = &input[..];
        let mut keep = true;
        while keep && let Some((len, tail)) = int(rest) {
            let Some((payload, tail)) = usize::try_from(len).ok().and_then(|len| tail.split_at_checked(len)) else {
                break;
            };
            keep = self.request(client, payload);
            rest = tail;
        }
        client.input = rest.to_vec();
        while !client.output.is_empty() {
            match client.stream.write(&client.output) {
                Ok(n) => drop(client.output.drain(..n)),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => return false,
            }
        }
        keep && !ended
    }
}

// Answers to requests, and deliberate faults.

const CREATE: i32 = 1;
const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const GET_DATA: i32 = 4;
pub const SET_DATA: i32 = 5;
const GET_CHILDREN: i32 = 8;
const SYNC: i32 = 9;
const PING: i32 = 11;
pub const CHECK: i32 = 13;
const MULTI: i32 = 14;
const CLOSE: i32 = -11;

/// Zxid, error code, type and state of the event for changed data.
const DATA_CHANGED: [u8; 20] = [255, 255, 255, 255, 255, 255, 255, 255, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 3];

impl Served {
    /// Answers a request. Returns false if the connection is to be closed.
    pub fn request(&mut self, client: &mut Client, payload: &[u8]) -> bool {
        if !client.greeted {
            client.greeted = true;
            return self.greet(client, payload);
        }
        if self.mute {
            return true;
        }
        // A malformed request ends the connection: loadgen must not send one.
        let Some((xid, op, body)) = int(payload).and_then(|(xid, rest)| int(rest).map(|(op, body)| (xid, op, body)))
        else {
            return false;
        };
        let counts = &self.counts;
        let count = |counter: &AtomicU64| counter.fetch_add(1, Ordering::Relaxed) + 1;
        match op {
            SET_DATA => {
                let number = count(&counts.sets);
                if let Some((at, fault)) = self.behaviour.fault
                    && at == number
                {
                    return self.fault(client, xid, fault);
                }
                reply(client, xid, &self.replies.stat);
            }
            EXISTS => reply(client, xid, &self.replies.stat),
            GET_DATA => {
                count(&counts.gets);
                reply(client, xid, &self.replies.data);
                if let Some((&1, path)) = body.split_last() {
                    count(&counts.watches);
                    reply(client, -1, &[&DATA_CHANGED[..], path].concat());
                }
            }
            CREATE | SYNC => {
                if op == CREATE {
                    count(&counts.creates);
                }
                let Some((path, _)) = text(body) else { return false };
                reply(client, xid, &[&[0; 12], path].concat());
            }
            DELETE => {
                count(&counts.deletes);
                reply(client, xid, &self.replies.empty);
            }
            MULTI => {
                count(&counts.multis);
                let Some(results) = self.replies.multi(body) else { return false };
                reply(client, xid, &results);
            }
            GET_CHILDREN => reply(client, xid, &self.replies.children),
            PING => {
                count(&counts.pings);
                reply(client, -2, &self.replies.empty);
            }
            CLOSE => {
                count(&counts.closes);
                reply(client, xid, &self.replies.empty);
            }
            _ => return false,
        }
        true
    }

    fn greet(&mut self, client: &mut Client, payload: &[u8]) -> bool {
        // A connect request with the read-only byte and a password of 16 bytes.
        if payload.len() != 45 {
            return false;
        }
        let timeout = &payload[12..16];
        let number = self.counts.sessions.fetch_add(1, Ordering::Relaxed) + 1;
        let (timeout, session) = match self.behaviour.handshake {
            Handshake::Session => (timeout.to_vec(), number),
            Handshake::Expired => (vec![0; 4], 0),
            Handshake::Close => return false,
            Handshake::Silence => return true,
        };
        let response = [&[0; 4], &timeout[..], &session.to_be_bytes(), &16i32.to_be_bytes(), &[9; 16], &[0]].concat();
        client.output.extend_from_slice(&(response.len() as i32).to_be_bytes());
        client.output.extend_from_slice(&response);
        true
    }

    fn fault(&mut self, client: &mut Client, xid: i32, fault: Fault) -> bool {
        match fault {
            Fault::Stall(time) => {
                std::thread::sleep(time);
                reply(client, xid, &self.replies.stat);
            }
            Fault::Error(code) => reply(client, xid, &[&[0; 8], &code.to_be_bytes()[..]].concat()),
            Fault::WrongXid => reply(client, xid + 1, &self.replies.stat),
            Fault::ShortBody => reply(client, xid, &self.replies.stat[..40]),
            Fault::Notification => reply(client, -1, &self.replies.empty),
            Fault::Garbage => client.output.extend_from_slice(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
            Fault::Close => return false,
            Fault::Silence => self.mute = true,
        }
        true
    }
}

fn reply(client: &mut Client, xid: i32, rest: &[u8]) {
    client.output.extend_from_slice(&(rest.len() as i32 + 4).to_be_bytes());
    client.output.extend_from_slice(&xid.to_be_bytes());
    client.output.extend_from_slice(rest);
}

// Behaviour of the server, and counts of its requests.

#[derive(Clone, Debug)]
pub struct Behaviour {
    /// Loopback address on which it listens.
    pub host: Ipv4Addr,
    pub handshake: Handshake,
    /// Fault at the setData with this number, from 1.
    pub fault: Option<(u64, Fault)>,
}

impl Default for Behaviour {
    fn default() -> Behaviour {
        Behaviour { host: Ipv4Addr::LOCALHOST, handshake: Handshake::Session, fault: None }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handshake {
    Session,
    Close,
    Silence,
    /// Answers that the session has expired.
    Expired,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Answers no client for this time, then continues.
    Stall(Duration),
    /// Answers with an error code, once.
    Error(i32),
    WrongXid,
    ShortBody,
    Notification,
    /// Sends a frame of an impossible length.
    Garbage,
    Close,
    /// Stops answering, pings included.
    Silence,
}

#[derive(Debug, Default)]
pub struct Counts {
    pub sessions: AtomicU64,
    pub sets: AtomicU64,
    pub gets: AtomicU64,
    pub creates: AtomicU64,
    pub deletes: AtomicU64,
    pub multis: AtomicU64,
    /// Gets that left a watch; its event was sent at once.
    pub watches: AtomicU64,
    pub pings: AtomicU64,
    pub closes: AtomicU64,
}

// Canned replies, and the few parsers that requests need.

/// Length of the data that gets return and that stats report.
const VALUE: usize = 100;

/// Canned replies: all bytes after the xid.
pub struct Replies {
    pub stat: Vec<u8>,
    pub data: Vec<u8>,
    pub children: Vec<u8>,
    /// Reply that has only a header.
    pub empty: Vec<u8>,
}

impl Replies {
    pub fn new() -> Replies {
        let ok = [0u8; 12];
        let mut stat = vec![0; 68];
        stat[52..56].copy_from_slice(&(VALUE as i32).to_be_bytes());
        let mut data = ok.to_vec();
        data.extend_from_slice(&(VALUE as i32).to_be_bytes());
        data.resize(data.len() + VALUE, 7);
        data.extend_from_slice(&stat);
        let children = [&ok[..], &1i32.to_be_bytes(), &1i32.to_be_bytes(), b"x"].concat();
        Replies { stat: [&ok[..], &stat].concat(), data, children, empty: ok.to_vec() }
    }

    /// Returns the results of a transaction of sets and checks; `None` if the request is malformed.
    pub fn multi(&self, mut rest: &[u8]) -> Option<Vec<u8>> {
        let mut results = self.empty.clone();
        loop {
            let (op, tail) = int(rest)?;
            let (&done, tail) = tail.split_first()?;
            let (_, tail) = int(tail)?;
            if done != 0 {
                results.extend_from_slice(&[0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff]);
                return Some(results);
            }
            let (_, tail) = text(tail)?;
            let tail = match op {
                SET_DATA => text(tail)?.1,
                CHECK => tail,
                _ => return None,
            };
            rest = int(tail)?.1;
            results.extend_from_slice(&[&op.to_be_bytes()[..], &[0; 5]].concat());
            if op == SET_DATA {
                results.extend_from_slice(&self.stat[12..]);
            }
        }
    }
}

/// Splits off the first integer.
pub fn int(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (head, tail) = bytes.split_first_chunk::<4>()?;
    Some((i32::from_be_bytes(*head), tail))
}

/// Splits off the first text or buffer, with its length.
pub fn text(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, _) = int(bytes)?;
    bytes.split_at_checked(4usize.checked_add(usize::try_from(len).ok()?)?)
}
