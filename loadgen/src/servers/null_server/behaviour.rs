//! How the null server is configured to behave.

use std::net::Ipv4Addr;
use std::time::Duration;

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
