//! The null server's thread: accepts connections, and replies to each request or injects a fault.

use super::behaviour::{Behaviour, Fault, Handshake};
use super::counts::Counts;
use super::wire::{
    CLOSE, CONNECT_REQUEST_BYTES, CONNECT_TIMEOUT_FIELD, CREATE, DATA_CHANGED, DELETE, EXISTS, GET_CHILDREN, GET_DATA,
    MULTI, NOTIFICATION_XID, OK_HEADER, PING, PING_XID, Replies, SET_DATA, SYNC, split_buffer, split_int,
};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const MAX_EVENTS: usize = 1024;
const READ_BUFFER_BYTES: usize = 256 << 10;
/// Cuts a reply in the middle of its stat.
const SHORT_REPLY_BYTES: usize = 40;

pub const LISTENER: Token = Token(usize::MAX);
/// A wake-up closes all connections.
pub const WAKER: Token = Token(usize::MAX - 1);

struct Client {
    stream: TcpStream,
    has_handshake: bool,
    input: Vec<u8>,
    output: Vec<u8>,
}

pub struct EventLoop {
    behaviour: Behaviour,
    replies: Replies,
    counts: Arc<Counts>,
    is_unresponsive: bool,
    /// Clients by token.
    connections: HashMap<usize, Client>,
    next_token: usize,
}

impl EventLoop {
    pub fn new(behaviour: Behaviour, counts: Arc<Counts>) -> EventLoop {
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
    pub fn serve(mut self, mut poll: Poll, listener: &TcpListener, stop: &AtomicBool) {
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
