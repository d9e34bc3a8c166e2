//! Settings of TLS connections.

use std::sync::Arc;
use std::time::Duration;

/// Configuration of new TLS connections.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    /// Settings of accepted connections: certificate, key, trust, protocols, cipher suites.
    pub accept: Arc<rustls::ServerConfig>,
    /// Settings of connections to other servers; `None` if there are only clients.
    pub connect: Option<Arc<rustls::ClientConfig>>,
    /// A handshake that takes longer is aborted.
    pub handshake_timeout: Duration,
    /// Maximum number of handshakes in progress; further accepted connections are closed. 0 means no limit. Links with
    /// admission rules ignore this limit, `verify_accepted` and `verify_connected`.
    pub max_handshakes: u32,
    /// The certificate of an accepted connection, if it has one, must name the other side: a client by the address that
    /// it connects from, a server by the host at which it is known.
    pub verify_accepted: bool,
    /// On an outbound connection, the peer's certificate must name the host at which the peer is known.
    pub verify_connected: bool,
}
