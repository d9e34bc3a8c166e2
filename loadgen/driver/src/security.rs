//! TLS and credentials of the connections to a set of servers.

use ringkeeper_protocol::sasl::Initiator;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::{fmt, io};

/// Begins a SASL exchange with the server that has this host name.
pub type SaslFactory = Arc<dyn Fn(&str) -> Box<dyn Initiator> + Send + Sync>;

/// The contents of an authentication packet, as in ZooKeeper's `addAuthInfo` (`--auth`).
pub struct AuthInfo {
    pub scheme: String,
    pub credential: String,
}

/// How connections are encrypted and authenticated. The default is plaintext and anonymous.
#[derive(Clone, Default)]
pub struct Security {
    pub tls: Option<Arc<ClientConfig>>,
    /// SASL authentication, from the JAAS file of `--login`.
    pub login: Option<SaslFactory>,
    /// Sent after SASL, if both are set.
    pub auth: Option<Arc<AuthInfo>>,
    /// Name under which each address was given. The server's certificate and Kerberos principal must have it.
    pub hosts: Arc<HashMap<SocketAddr, String>>,
}

impl Security {
    /// Returns the host name of a server, or else its IP address.
    pub fn host(&self, server: SocketAddr) -> String {
        self.hosts.get(&server).cloned().unwrap_or_else(|| server.ip().to_string())
    }

    /// Creates the TLS state of a new connection; `None` for plaintext.
    pub(crate) fn begin_tls(&self, server: SocketAddr) -> io::Result<Option<ClientConnection>> {
        let Some(config) = &self.tls else { return Ok(None) };
        // No certificate can contain an invalid DNS name, so the IP address is verified instead.
        let name = ServerName::try_from(self.host(server)).unwrap_or_else(|_| server.ip().into());
        ClientConnection::new(Arc::clone(config), name).map(Some).map_err(io::Error::other)
    }
}

/// Omits the fields, which contain secrets.
impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Security(..)")
    }
}
