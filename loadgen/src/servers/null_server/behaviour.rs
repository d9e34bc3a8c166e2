//! How the null server is configured to behave, and the requests that it has counted.

use std::net::Ipv4Addr;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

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
