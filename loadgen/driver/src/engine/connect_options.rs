//! The settings that all connections of a pool share.

use super::clock::{Nanos, nanos};
use crate::security::Security;
use std::net::SocketAddr;
use std::time::Duration;

/// Servers, limits and credentials of new connections.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// Servers at which a session continues when it loses its connection. With fewer than two, an `Engine` does not
    /// reconnect.
    pub servers: Vec<SocketAddr>,
    pub session_timeout: Nanos,
    /// Timeout of each attempt, including the handshake: a paused server accepts connections but never responds.
    pub connect_timeout: Nanos,
    pub security: Security,
}

impl ConnectOptions {
    pub fn new(
        servers: Vec<SocketAddr>,
        security: &Security,
        session_timeout: Duration,
        connect_timeout: Duration,
    ) -> ConnectOptions {
        let (session_timeout, connect_timeout) = (nanos(session_timeout), nanos(connect_timeout));
        ConnectOptions { servers, session_timeout, connect_timeout, security: security.clone() }
    }
}
