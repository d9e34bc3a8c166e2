//! TLS settings for clients, for other servers and for the HTTP ports: keys, certificates, trusted CAs and protocols.

mod build;

pub(super) use build::{build, build_for_peers};

use super::store::Store;
use std::path::PathBuf;
use std::time::Duration;

/// TLS settings for one kind of peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    pub peer_kind: PeerKind,
    /// Key and certificate of the server.
    pub key_store: Store,
    /// CAs that sign the peers' certificates; `None` only if no connection needs it.
    pub trust_store: Option<Store>,
    /// Replaces `key_store` on outgoing connections. Except between servers, only commands make those.
    pub client_key_store: Option<Store>,
    /// Replaces `trust_store` on incoming connections.
    pub server_trust_store: Option<Store>,
    /// Whether a connecting peer must present a certificate.
    pub client_auth: ClientAuth,
    /// Check for revoked certificates; `None`: they are accepted.
    pub revocation: Option<Revocation>,
    /// TLS 1.2 is enabled.
    pub v12: bool,
    /// TLS 1.3 is enabled.
    pub v13: bool,
    /// Cipher suites by their names in Java; `None`: all that the server supports.
    pub cipher_suites: Option<Vec<String>>,
    /// The certificate of a connecting peer must name its host: for a client the address that it connects from, for a
    /// server the host in its server entry.
    pub verify_accepted: bool,
    /// The certificate of a server that this one connects to must name the host in its server entry.
    pub verify_connected: bool,
    /// Key and certificate files are reloaded when they change, not only on SIGHUP.
    pub follow_files: bool,
    /// A handshake that takes longer is aborted.
    pub handshake_timeout: Duration,
    /// Maximum number of simultaneous handshakes; 0 means no limit.
    pub max_handshakes: u32,
    /// Hosts in this server's entry, which the other servers expect in its certificate. Empty except for TLS between
    /// servers.
    pub own_hosts: Vec<String>,
    /// Pattern that a name in each server's certificate must match. Only for TLS between servers.
    pub server_names: Option<String>,
}

impl Tls {
    /// Returns the store that verifies connecting peers.
    pub fn incoming_trust_store(&self) -> Option<&Store> {
        self.server_trust_store.as_ref().or(self.trust_store.as_ref())
    }
}

/// Kind of peer on a TLS connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerKind {
    Clients,
    Servers,
    /// Clients of the admin server.
    Admin,
    /// Clients of the port that serves only metrics.
    Metrics,
}

impl PeerKind {
    /// Returns the common prefix of the setting names.
    pub const fn prefix(self) -> &'static str {
        match self {
            PeerKind::Clients => "ssl.",
            PeerKind::Servers | PeerKind::Admin => "ssl.quorum.",
            PeerKind::Metrics => "metricsProvider.ssl.",
        }
    }

    /// Returns the name of these peers for messages.
    pub const fn name(self) -> &'static str {
        match self {
            PeerKind::Clients => "clients",
            PeerKind::Servers => "servers",
            PeerKind::Admin => "admin server clients",
            PeerKind::Metrics => "metrics clients",
        }
    }
}

/// TLS between servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTls {
    pub tls: Tls,
    /// This server uses TLS when it connects to others.
    pub dial: bool,
    /// Servers that connect without TLS are accepted, too.
    pub or_plain: bool,
}

impl PeerTls {
    /// Describes the use of TLS, for the startup log message.
    pub const fn describe(&self) -> &'static str {
        match (self.dial, self.or_plain) {
            (true, false) => " (TLS)",
            (true, true) => " (TLS, also accepts plaintext)",
            (false, _) => " (plaintext, also accepts TLS)",
        }
    }
}

/// Method of checking for revoked certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revocation {
    /// OCSP is used in addition to revocation lists.
    pub with_responders: bool,
    /// File with revocation lists. Lists are also fetched from the addresses in the certificates.
    pub file: Option<PathBuf>,
    /// The `crl.location` setting with its source, for messages.
    pub setting: String,
}

/// Certificate requirement for a connecting peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// The peer must present a certificate.
    Need,
    /// The peer may present a certificate.
    Want,
    None,
}
