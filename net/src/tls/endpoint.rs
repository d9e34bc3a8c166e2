//! Creates TLS sessions from a configuration that all executors share. It may be replaced at run time: new connections
//! get the new certificate, and existing ones keep what they have negotiated.

use super::config::TlsConfig;
use super::error::TlsError;
use super::permit::HandshakeCounter;
use super::session::Session;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, ServerConnection};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Creates TLS sessions. Clones share the configuration and the count of handshakes.
#[derive(Clone)]
pub struct TlsEndpoint(Arc<Shared>);

struct Shared {
    config: Mutex<TlsConfig>,
    in_progress: HandshakeCounter,
}

impl fmt::Debug for TlsEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsEndpoint").field("under_way", &self.handshakes_in_progress()).finish_non_exhaustive()
    }
}

impl TlsEndpoint {
    pub fn new(config: TlsConfig) -> TlsEndpoint {
        TlsEndpoint(Arc::new(Shared { config: Mutex::new(config), in_progress: HandshakeCounter::default() }))
    }

    /// Replaces the configuration of connections that are made from now on.
    pub fn replace(&self, config: TlsConfig) {
        *self.lock_config() = config;
    }

    /// Returns the number of handshakes in progress, over all executors. Those of links with admission rules are not
    /// counted.
    pub fn handshakes_in_progress(&self) -> u32 {
        self.0.in_progress.get()
    }

    /// Returns the time limit of a handshake.
    pub(crate) fn handshake_timeout(&self) -> Duration {
        self.lock_config().handshake_timeout
    }

    fn lock_config(&self) -> MutexGuard<'_, TlsConfig> {
        self.0.config.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn config(&self) -> TlsConfig {
        self.lock_config().clone()
    }

    /// Returns the rustls configuration and the handshake timeout, for a thread that accepts connections by itself. Its
    /// handshakes do not count towards the limit.
    pub fn server_config(&self) -> (Arc<rustls::ServerConfig>, Duration) {
        let config = self.config();
        (config.accept, config.handshake_timeout)
    }

    /// Returns the rustls configuration for a thread that connects by itself, and whether it must verify the server's
    /// host name; `None` if the endpoint only accepts connections.
    pub fn client_config(&self) -> Option<(Arc<rustls::ClientConfig>, bool)> {
        let config = self.config();
        Some((config.connect?, config.verify_connected))
    }

    /// Begins the server's side of a new connection.
    pub(crate) fn accept(&self) -> Result<Session, TlsError> {
        let config = self.config();
        let permit = self.0.in_progress.acquire();
        // The permit is taken before the check, so that two executors cannot both get the last one.
        if config.max_handshakes != 0 && self.handshakes_in_progress() > config.max_handshakes {
            return Err(TlsError::TooManyHandshakes(config.max_handshakes));
        }
        let conn = ServerConnection::new(Arc::clone(&config.accept))?.into();
        Ok(Session::new(conn, permit, config))
    }

    /// Begins the client's side of a new connection to the server of this name.
    ///
    /// # Panics
    /// If [`TlsConfig::connect`] is `None`.
    pub(crate) fn connect(&self, name: ServerName<'static>) -> Result<Session, TlsError> {
        let config = self.config();
        let client_config = config.connect.clone().expect("peer TLS has a client config");
        let conn = ClientConnection::new(client_config, name)?.into();
        Ok(Session::new(conn, self.0.in_progress.acquire(), config))
    }
}
