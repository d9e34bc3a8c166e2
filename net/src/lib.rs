//! Sockets: client connections, links between servers, TLS, framing, buffers, back-pressure.
//!
//! This crate is internal: its API may change in any release.
//!
//! This crate handles the kernel's sockets, and does not interpret frames. One task reads all connections of an
//! executor and hands complete frames to a [`Service`]. The executor's iteration writes with [`Sockets::send`], usually
//! with one system call for all output of a connection in an iteration.
//!
//! # Layers
//!
//! A module imports only those before it in this list, which `.ci/layers` checks.
//!
//! | Module | Job |
//! |---|---|
//! | `nonblocking`, `readiness`, `wake`, `signal` | system calls: send and receive, epoll, wake-ups |
//! | `tls` | TLS sessions, without I/O |
//! | `accept` | listening sockets, connection limits, handover between executors |
//! | `receive_buffer`, `foreign_protocol`, `framer` | buffers a client's input, and splits it into frames |
//! | `output` | queues the output that a socket has not taken |
//! | `connection` | the state of one client connection |
//! | `sockets` | the state of [`Sockets`], and the calls of its owner |
//! | `client_ports`, `closing` | methods of [`Sockets`] that manage listeners and close connections |
//! | `transport`, `sending` | methods of [`Sockets`] that receive and send |
//! | `input`, `backpressure`, `stalls` | methods of [`Sockets`] that bound memory |
//! | `registration`, `events` | the event loop of [`Sockets`] |
//! | `links` | connections between servers |

mod accept;
#[cfg(test)]
#[path = "../../engine/runtime/tests/available/mod.rs"]
mod available;
mod backpressure;
mod client_ports;
mod closing;
mod connection;
mod events;
mod foreign_protocol;
mod framer;
mod input;
pub mod links;
mod nonblocking;
mod output;
mod readiness;
mod receive_buffer;
mod registration;
mod sending;
mod signal;
#[cfg(test)]
#[path = "../../tests/harness/src/skip.rs"]
mod skip;
mod sockets;
mod stalls;
mod tls;
mod transport;
mod wake;

pub use accept::{
    ConnectionLimiter, ConnectionLimits, DEFAULT_BACKLOG, EarlyConnection, Handover, ListenOptions, ListenerProtocol,
    SocketOptions, listen, listen_on_first, raise_fd_limit,
};
pub use foreign_protocol::ForeignProtocol;
pub use framer::{Fault, Framer, Frames, Outcome, Rules, Word};
pub use ringkeeper_certificates::{
    BadRevocationList, CrlValidity, HandshakeFailure, OcspRequest, OwnPath, RevocationList, Revocations, Trust,
    certificate_has_address, crypto_provider, verify_hosts,
};
pub use signal::Signal;
pub use sockets::{Listening, MemoryLimits, Service, SocketStats, Sockets, SocketsConfig};
pub use tls::{TlsConfig, TlsEndpoint, begins_tls};
