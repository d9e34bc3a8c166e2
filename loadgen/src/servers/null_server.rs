//! A server that immediately sends a canned reply to each request of a load, to measure and test loadgen itself. Any
//! other request closes the connection.
//!
//! It encodes its replies by hand, so that it cannot share a bug with the codec that loadgen uses. `self-test` measures
//! loadgen against it. The system tests include this module by path, so it must not import the rest of the crate.

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token, Waker};
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

const MAX_EVENTS: usize = 1024;
const READ_BUFFER_BYTES: usize = 256 << 10;
/// Cuts a reply in the middle of its stat.
const SHORT_REPLY_BYTES: usize = 40;

const LISTENER: Token = Token(usize::MAX);
/// A wake-up closes all connections.
const WAKER: Token = Token(usize::MAX - 1);

const CREATE: i32 = 1;
const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const GET_CHILDREN: i32 = 8;
const SYNC: i32 = 9;
const PING: i32 = 11;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
const CLOSE: i32 = -11;

const NOTIFICATION_XID: i32 = -1;
const PING_XID: i32 = -2;

/// Length of a connect request with a password of 16 bytes and the read-only flag.
const CONNECT_REQUEST_BYTES: usize = 45;
/// Position of the session timeout in a connect request.
const CONNECT_TIMEOUT_FIELD: Range<usize> = 12..16;

/// The header of a successful reply, after the xid: zxid 0 and error code 0.
const OK_HEADER: [u8; 12] = [0; 12];
const STAT_BYTES: usize = 68;
/// Position of `dataLength` in a stat.
const STAT_DATA_LENGTH: Range<usize> = 52..56;
/// The header that ends a multi: opcode -1, the `done` flag, and error code -1.
const MULTI_END: [u8; 9] = [0xff, 0xff, 0xff, 0xff, 1, 0xff, 0xff, 0xff, 0xff];

/// Zxid, error code, type and state of the event for changed data.
const DATA_CHANGED: [u8; 20] = [255, 255, 255, 255, 255, 255, 255, 255, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 3];

/// Length of the data that gets return and that stats report.
const VALUE_LEN: usize = 100;

/// How the null server is configured to behave.
#[derive(Clone, Debug)]
pub struct Behaviour {
    /// Loopback address on which it listens.
    pub host: Ipv4Addr,
    pub handshake: Handshake,
    /// The number of a `setData` request, counted from 1, and the fault that it triggers.
    pub fault: Option<(u64, Fault)>,
}

impl Default for Behaviour {
    fn default() -> Behaviour {
        Behaviour { host: Ipv4Addr::LOCALHOST, handshake: Handshake::Session, fault: None }
    }
}

/// How the server reacts to a connect request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handshake {
    /// Establishes a session.
    Session,
    /// Closes the connection.
    Close,
    /// Keeps the connection open, but never responds.
    Unresponsive,
    /// Responds that the session has expired.
    Expired,
}

/// What the server does instead of replying normally.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Responds to no client for this time, then continues.
    Stall(Duration),
    /// Replies with an error code, once.
    Error(i32),
    /// Replies with the xid of the next request.
    WrongXid,
    /// Replies with a truncated stat.
    ShortBody,
    /// Sends a watch event without a body.
    Notification,
    /// Sends a frame of an impossible length.
    Garbage,
    /// Closes the connection.
    Close,
    /// Stops replying, even to pings.
    Unresponsive,
}

/// Numbers of requests by kind. They publish no other data, so relaxed ordering is enough.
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

/// The server, in a separate thread. Dropping this stops it.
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
    pub fn spawn(behaviour: Behaviour) -> io::Result<NullServer> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let mut listener = TcpListener::bind(SocketAddr::from((behaviour.host, 0)))?;
        let address = listener.local_addr()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let counts = Arc::new(Counts::default());
        let stop = Arc::new(AtomicBool::new(false));
        let event_loop = EventLoop::new(behaviour, Arc::clone(&counts));
        let thread = {
            let stop = Arc::clone(&stop);
            std::thread::Builder::new()
                .name("null server".into())
                .spawn(move || event_loop.serve(poll, &listener, &stop))?
        };
        Ok(NullServer { address, counts, stop, waker, thread: Some(thread) })
    }

    /// Asks the server's thread to close all connections, and does not wait for it.
    pub fn close_connections(&self) {
        // Writing to an open eventfd does not fail.
        let _ = self.waker.wake();
    }
}

impl Drop for NullServer {
    fn drop(&mut self) {
        // The flag publishes no other data. The wake-up below makes the thread read it.
        self.stop.store(true, Ordering::Relaxed);
        self.close_connections();
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has printed its message.
            let _ = thread.join();
        }
    }
}

struct Client {
    stream: TcpStream,
    has_handshake: bool,
    input: Vec<u8>,
    output: Vec<u8>,
}

/// The null server's thread: accepts connections, and replies to each request or injects a fault.
struct EventLoop {
    behaviour: Behaviour,
    replies: Replies,
    counts: Arc<Counts>,
    is_unresponsive: bool,
    /// Clients by token.
    connections: HashMap<usize, Client>,
    next_token: usize,
}

impl EventLoop {
    fn new(behaviour: Behaviour, counts: Arc<Counts>) -> EventLoop {
        EventLoop {
            behaviour,
            replies: Replies::new(),
            counts,
            is_unresponsive: false,
            connections: HashMap::new(),
            next_token: 0,
        }
    }

    /// Serves clients until `stop` is set. An I/O error on a connection closes it without a message: the client is
    /// loadgen, which reports the loss.
    fn serve(mut self, mut poll: Poll, listener: &TcpListener, stop: &AtomicBool) {
        let mut events = Events::with_capacity(MAX_EVENTS);
        let mut scratch = vec![0; READ_BUFFER_BYTES];
        while !stop.load(Ordering::Relaxed) {
            match poll.poll(&mut events, None) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => {
                    eprintln!("loadgen: the null server cannot wait for events: {e}");
                    return;
                }
                Ok(()) => {}
            }
            for event in &events {
                match event.token() {
                    LISTENER => self.accept(&poll, listener),
                    WAKER => self.connections.clear(),
                    Token(number) => {
                        if let Some(mut client) = self.connections.remove(&number)
                            && self.serve_client(&mut client, &mut scratch, event.is_read_closed())
                        {
                            self.connections.insert(number, client);
                        }
                    }
                }
            }
        }
    }

    fn accept(&mut self, poll: &Poll, listener: &TcpListener) {
        // The usual error is `WouldBlock`. After any other, a client that stays in the backlog reports a timeout.
        while let Ok((mut stream, _)) = listener.accept() {
            let interest = Interest::READABLE | Interest::WRITABLE;
            let registered = poll.registry().register(&mut stream, Token(self.next_token), interest);
            if stream.set_nodelay(true).and(registered).is_err() {
                continue;
            }
            let client = Client { stream, has_handshake: false, input: Vec::new(), output: Vec::new() };
            self.connections.insert(self.next_token, client);
            self.next_token += 1;
        }
    }

    /// Reads the requests, and writes their replies. Returns false if the connection is to be closed.
    fn serve_client(&mut self, client: &mut Client, scratch: &mut [u8], is_read_closed: bool) -> bool {
        // Requests before the end of the stream are still handled and counted.
        let mut at_eof = false;
        while !at_eof {
            match client.stream.read(scratch) {
                Ok(0) => at_eof = true,
                Ok(n) => {
                    client.input.extend_from_slice(&scratch[..n]);
                    // A short read has drained the socket. If the peer has closed it, no further event will
                    // come, so reading continues until the end of the stream.
                    if n < scratch.len() && !is_read_closed {
                        break;
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => at_eof = true,
            }
        }
        let input = std::mem::take(&mut client.input);
        let mut rest = &input[..];
        let mut keep_open = true;
        while keep_open && let Some((len, tail)) = split_int(rest) {
            let Ok(len) = usize::try_from(len) else {
                keep_open = false;
                break;
            };
            let Some((payload, tail)) = tail.split_at_checked(len) else { break };
            keep_open = self.handle_request(client, payload);
            rest = tail;
        }
        client.input = rest.to_vec();
        while !client.output.is_empty() {
            match client.stream.write(&client.output) {
                Ok(n) => {
                    client.output.drain(..n);
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => return false,
            }
        }
        keep_open && !at_eof
    }

    /// Replies to a request. Returns false if the connection is to be closed.
    fn handle_request(&mut self, client: &mut Client, payload: &[u8]) -> bool {
        if !client.has_handshake {
            client.has_handshake = true;
            return self.handshake(client, payload);
        }
        if self.is_unresponsive {
            return true;
        }
        // A malformed request ends the connection: loadgen must not send one.
        let Some((xid, rest)) = split_int(payload) else { return false };
        let Some((op, body)) = split_int(rest) else { return false };
        let counts = &self.counts;
        let increment = |counter: &AtomicU64| counter.fetch_add(1, Ordering::Relaxed) + 1;
        match op {
            SET_DATA => {
                let number = increment(&counts.sets);
                if let Some((faulty_set, fault)) = self.behaviour.fault
                    && faulty_set == number
                {
                    return self.inject_fault(client, xid, fault);
                }
                reply(client, xid, &self.replies.stat);
            }
            EXISTS => reply(client, xid, &self.replies.stat),
            GET_DATA => {
                increment(&counts.gets);
                reply(client, xid, &self.replies.data);
                // The last byte is the watch flag.
                if let Some((&1, path)) = body.split_last() {
                    increment(&counts.watches);
                    reply(client, NOTIFICATION_XID, &[&DATA_CHANGED[..], path].concat());
                }
            }
            CREATE | SYNC => {
                if op == CREATE {
                    increment(&counts.creates);
                }
                let Some((path, _)) = split_buffer(body) else { return false };
                reply(client, xid, &[&OK_HEADER, path].concat());
            }
            DELETE => {
                increment(&counts.deletes);
                reply(client, xid, &self.replies.empty);
            }
            MULTI => {
                increment(&counts.multis);
                let Some(results) = self.replies.multi(body) else { return false };
                reply(client, xid, &results);
            }
            GET_CHILDREN => reply(client, xid, &self.replies.children),
            PING => {
                increment(&counts.pings);
                reply(client, PING_XID, &self.replies.empty);
            }
            CLOSE => {
                increment(&counts.closes);
                reply(client, xid, &self.replies.empty);
            }
            _ => return false,
        }
        true
    }

    /// Handles a connect request. Returns false if the connection is to be closed.
    fn handshake(&mut self, client: &mut Client, payload: &[u8]) -> bool {
        if payload.len() != CONNECT_REQUEST_BYTES {
            return false;
        }
        let timeout = &payload[CONNECT_TIMEOUT_FIELD];
        let number = self.counts.sessions.fetch_add(1, Ordering::Relaxed) + 1;
        let (timeout, session) = match self.behaviour.handshake {
            Handshake::Session => (timeout.to_vec(), number),
            Handshake::Expired => (vec![0; 4], 0),
            Handshake::Close => return false,
            Handshake::Unresponsive => return true,
        };
        // Protocol version, session timeout, session ID, an arbitrary password with its length, and the read-only flag.
        let response = [&[0; 4], &timeout[..], &session.to_be_bytes(), &16i32.to_be_bytes(), &[9; 16], &[0]].concat();
        client.output.extend_from_slice(&(response.len() as i32).to_be_bytes());
        client.output.extend_from_slice(&response);
        true
    }

    /// Returns false if the connection is to be closed.
    fn inject_fault(&mut self, client: &mut Client, xid: i32, fault: Fault) -> bool {
        match fault {
            Fault::Stall(time) => {
                std::thread::sleep(time);
                reply(client, xid, &self.replies.stat);
            }
            Fault::Error(code) => reply(client, xid, &[&[0; 8], &code.to_be_bytes()[..]].concat()),
            Fault::WrongXid => reply(client, xid + 1, &self.replies.stat),
            Fault::ShortBody => reply(client, xid, &self.replies.stat[..SHORT_REPLY_BYTES]),
            Fault::Notification => reply(client, NOTIFICATION_XID, &self.replies.empty),
            Fault::Garbage => client.output.extend_from_slice(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
            Fault::Close => return false,
            Fault::Unresponsive => self.is_unresponsive = true,
        }
        true
    }
}

/// Queues a frame. `rest` is everything after the xid.
fn reply(client: &mut Client, xid: i32, rest: &[u8]) {
    client.output.extend_from_slice(&(rest.len() as i32 + 4).to_be_bytes());
    client.output.extend_from_slice(&xid.to_be_bytes());
    client.output.extend_from_slice(rest);
}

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
        let ok = OK_HEADER;
        let mut stat = vec![0; STAT_BYTES];
        stat[STAT_DATA_LENGTH].copy_from_slice(&(VALUE_LEN as i32).to_be_bytes());
        let mut data = ok.to_vec();
        data.extend_from_slice(&(VALUE_LEN as i32).to_be_bytes());
        data.resize(data.len() + VALUE_LEN, 7);
        data.extend_from_slice(&stat);
        // A list with one name of one byte.
        let children = [&ok[..], &1i32.to_be_bytes(), &1i32.to_be_bytes(), b"x"].concat();
        Replies { stat: [&ok[..], &stat].concat(), data, children, empty: ok.to_vec() }
    }

    /// Returns the results of a transaction of sets, creates and checks; `None` if the request is malformed or has other
    /// operations.
    pub fn multi(&self, mut rest: &[u8]) -> Option<Vec<u8>> {
        let mut results = self.empty.clone();
        loop {
            let (op, tail) = split_int(rest)?;
            let (&done, tail) = tail.split_first()?;
            let (_error_code, tail) = split_int(tail)?;
            if done != 0 {
                results.extend_from_slice(&MULTI_END);
                return Some(results);
            }
            let (path, tail) = split_buffer(tail)?;
            let tail = match op {
                SET_DATA => split_buffer(tail)?.1,
                CREATE => skip_acl(split_buffer(tail)?.1)?,
                CHECK => tail,
                _ => return None,
            };
            let (_version_or_flags, tail) = split_int(tail)?;
            rest = tail;
            // The header of a result: its opcode, then zeros for the `done` flag and the error code.
            results.extend_from_slice(&[&op.to_be_bytes()[..], &[0; 5]].concat());
            if op == SET_DATA {
                results.extend_from_slice(&self.stat[OK_HEADER.len()..]);
            } else if op == CREATE {
                results.extend_from_slice(path);
            }
        }
    }
}

fn skip_acl(bytes: &[u8]) -> Option<&[u8]> {
    let (entries, rest) = split_int(bytes)?;
    // An entry has its permissions, its scheme and its ID.
    (0..entries).try_fold(rest, |rest, _| Some(split_buffer(split_buffer(split_int(rest)?.1)?.1)?.1))
}

/// Splits off the first integer.
fn split_int(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (head, tail) = bytes.split_first_chunk::<4>()?;
    Some((i32::from_be_bytes(*head), tail))
}

/// Splits off the first string or buffer. The part that is split off includes its length prefix.
fn split_buffer(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, _) = split_int(bytes)?;
    bytes.split_at_checked(4usize.checked_add(usize::try_from(len).ok()?)?)
}
