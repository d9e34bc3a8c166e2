//! Kerberos authentication (SASL mechanism GSSAPI), of clients and between servers.
//!
//! Source: RFC 4752. The order of tokens is that of Java's server.

mod acceptor;
pub mod blocking;
mod ffi;
mod gss;
mod initiator;
mod krb5_conf;
mod replay_cache;

pub use acceptor::Kerberos;
pub use gss::Name;
pub use initiator::{TicketLogin, check_credentials, check_credentials_offline};
pub use krb5_conf::{default_realm, use_configuration};
