//! Links: the connections between the servers of an ensemble, one for each pair. They carry messages without
//! interpreting them. A message has a short *head*, and a *tail* for bulk data, which is copied only if it is short or
//! must be encrypted.
//!
//! A link that breaks is reported down, and a new one up. Messages in flight are lost; the owner of the links must know
//! which ones to send again.
//!
//! A connection becomes a link in these steps:
//!
//! 1. The TLS handshake, if links use TLS (`steps/tls.rs`).
//! 2. Both sides send a *hello* message with their identity, and check the other's (`steps/handshake.rs`).
//! 3. SASL authentication, if it is enabled (`steps/sasl.rs`).
//! 4. The peer's certificate and principal must be those of a server (`steps/admission.rs`).
//! 5. A peer without either must be at its listed address, or have the ensemble's key (`steps/verification.rs`).
//!
//! # Where to look
//!
//! - Who may connect, which of two connections wins, and when to dial again: [`ringkeeper_protocol::link_rules`].
//! - What happens when two processes claim one server ID: `steps/duplicate_ids.rs`.
//! - How servers find each other when DNS is outdated: `steps/discovery.rs`.
//! - The invariants: `steps/links.rs`.
//!
//! # Layers
//!
//! A module imports only those before it in this list, which `.ci/layers` checks. Only `steps` knows [`Links`].
//!
//! | Modules | Job |
//! |---|---|
//! | `address`, `config` | settings |
//! | `hello`, `rejection`, `envelope`, `tail`, `hints`, `trust_messages` | wire formats |
//! | `foreign_protocol`, `handshake_error`, `close_reason`, `tls_advice` | errors |
//! | `identity`, `peer_certificate`, `credentials`, `sasl` | checks of who the other side is |
//! | `inbound`, `outbound`, `stream`, `link` | one connection and its buffers |
//! | `service`, `diagnostics` | reports to the owner and the operator |
//! | `connections`, `heartbeats`, `idle`, `listeners`, `security` | all connections, and what is required of them |
//! | `hint_schedule`, `entry`, `peer`, `peer_table` | the other servers |
//! | `resolver`, `lookups`, `timer` | DNS and time |
//! | `steps` | the methods of [`Links`] |

mod address;
mod close_reason;
mod config;
mod connections;
mod credentials;
mod diagnostics;
mod entry;
mod envelope;
mod foreign_protocol;
mod handshake_error;
mod heartbeats;
mod hello;
mod hint_schedule;
mod hints;
mod identity;
mod idle;
mod inbound;
mod link;
mod listeners;
mod lookups;
mod outbound;
mod peer;
mod peer_certificate;
mod peer_table;
mod rejection;
mod resolver;
mod sasl;
mod security;
mod service;
mod steps;
mod stream;
mod tail;
mod timer;
mod tls_advice;
mod trust_messages;

pub use address::{BadPeerAddress, PeerAddress};
pub use close_reason::LinkDown;
pub use config::{LinkLimits, LinkTls, LinksConfig};
pub use credentials::AdmissionRules;
pub use envelope::{LinkFault, MAX_HEAD, MAX_TAIL};
pub use heartbeats::Heartbeats;
pub use peer_certificate::certificate_matches;
pub use sasl::{LinkSasl, PeerAuthenticator};
pub use security::Admission;
pub use service::{Handshake, LinkService, LinkStats, UpLink};
pub use steps::Links;
pub use tail::Tail;
