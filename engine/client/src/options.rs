//! The options with which a session is opened.

use crate::address::HostList;
use crate::sasl::Login;
use crate::stream::Tls;
use std::time::Duration;

/// Settings of a session.
#[derive(Clone, Debug)]
pub struct Options {
    /// The servers, tried in this order, and the root of all paths.
    pub servers: HostList,
    /// Session timeout to request; the server may grant another.
    pub timeout: Duration,
    /// True to accept a read-only server, which has lost its quorum. While connected to one, the client does not look
    /// for a server that accepts writes.
    pub read_only: bool,
    /// The [connection timeout](Options::connection_timeout).
    pub connection_timeout: Duration,
    /// TLS settings; `None` for a plain connection.
    pub tls: Option<Tls>,
    /// SASL credentials, used on every connection; `None` disables SASL.
    pub login: Option<Login>,
}

impl Options {
    /// Creates options with ZooKeeper's default session timeout (30 s), and a 1 s wait for a connection.
    pub const fn new(servers: HostList) -> Options {
        Options {
            servers,
            timeout: Duration::from_secs(30),
            read_only: false,
            connection_timeout: Duration::from_secs(1),
            tls: None,
            login: None,
        }
    }

    /// Returns how long a request waits for a connection before it fails with [`Error::NoServer`]. The request also
    /// waits for the end of the current pass over the servers, even if that takes longer. A server that loads or
    /// catches up can prolong a pass by its share of the session timeout, at most 10 s.
    ///
    /// [`Error::NoServer`]: crate::Error::NoServer
    pub const fn connection_timeout(&self) -> Duration {
        self.connection_timeout
    }

    /// Sets the [connection timeout](Options::connection_timeout).
    #[must_use]
    pub const fn with_connection_timeout(mut self, timeout: Duration) -> Options {
        self.connection_timeout = timeout;
        self
    }

    /// Sets the session timeout to request.
    #[must_use]
    pub const fn with_session_timeout(mut self, timeout: Duration) -> Options {
        self.timeout = timeout;
        self
    }
}
