//! Sockets: client connections, links between servers, TLS, framing, buffers, back-pressure.
//!
//! This crate is internal: its API may change in any release.
//!
//! This crate handles the kernel's sockets, and does not interpret frames. One task reads all connections of an
//! executor and hands complete frames to a [`Service`]. The executor's iteration writes with [`Sockets::send`], with
//! one system call for all output of a connection in an iteration.

mod accept;
#[cfg(test)]
#[path = "../../engine/runtime/tests/available/mod.rs"]
mod available;
mod backpressure;
mod connection;
mod events;
mod framer;
mod input;
pub mod links;
mod nonblocking;
mod output;
mod readiness;
mod receive_buffer;
mod sending;
#[cfg(test)]
#[path = "../../tests/harness/src/skip.rs"]
mod skip;
mod sockets;
mod stalls;
mod tls;
mod transport;
mod wake;

pub use accept::Handover;
pub use accept::ListenerProtocol;
pub use accept::{ConnectionLimiter, ConnectionLimits};
pub use accept::{DEFAULT_BACKLOG, ListenOptions, SocketOptions, listen, listen_on_first, raise_fd_limit};
pub use framer::{Fault, ForeignProtocol, Framer, Frames, Outcome, Rules, Word};
pub use ringkeeper_certificates::{
    BadRevocationList, CrlValidity, HandshakeFailure, OcspRequest, OwnPath, RevocationList, Revocations, Trust,
    certificate_has_address, crypto_provider, verify_hosts,
};
pub use sockets::Service;
pub use sockets::{Listening, MemoryLimits, SocketStats, Sockets, SocketsConfig};
pub use tls::{TlsConfig, TlsEndpoint, begins_tls};
pub use wake::Signal;
