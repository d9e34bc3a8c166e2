//! TLS for the connections of both clients and other servers. This module owns no sockets.

mod budget;
mod config;
mod endpoint;
mod error;
mod permit;
mod session;
#[cfg(test)]
mod tests;

pub(crate) use budget::HandshakeSteps;
pub use config::TlsConfig;
pub use endpoint::TlsEndpoint;
pub(crate) use error::TlsError;
pub(crate) use session::{HandshakeOutcome, Plaintext, RECORD_BYTES, Session};

/// Content type of the record with which TLS begins. As the first byte of a length it would announce 369 MB or more,
/// and no four-letter word begins with it.
const HANDSHAKE_CONTENT_TYPE: u8 = 0x16;

/// Returns true if a connection that begins with this byte speaks TLS.
pub fn begins_tls(first: u8) -> bool {
    first == HANDSHAKE_CONTENT_TYPE
}
