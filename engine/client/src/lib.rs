//! A blocking client for Ringkeeper and ZooKeeper, with sessions, watches and transactions. It needs no async runtime.
//!
//! ```no_run
//! use ringkeeper_client::{Acl, Client, CreateMode, HostList, Options};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let options = Options::new(HostList::parse("127.0.0.1:2181")?);
//!     let client = Client::try_open(options, |event| println!("{event}"))?;
//!     client.create("/greeting", Some(b"hello"), &[Acl::open()], CreateMode::Ephemeral)?;
//!     let (_data, stat) = client.get_data("/greeting", true)?;
//!     client.set_data("/greeting", b"goodbye", stat.version)?; // fires the watch
//!     Ok(())
//! }
//! ```
//!
//! A [`Client`] is one session. A background thread sends heartbeats and reconnects, and then restores the watches and
//! credentials. Requests in flight on a lost connection fail with [`Error::ConnectionLost`]: they may or may not have
//! been applied. Later requests wait for the next connection; see the [connection
//! timeout](Options::connection_timeout).
//!
//! [`Client::multi`] applies several operations atomically, and [`four_letter`] queries a server without a session. The
//! crate's README says which errors are safe to retry, and its `examples` directory has a lock and a leader election.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod acl;
mod address;
mod client;
mod connection;
mod create_mode;
mod ensemble;
mod error;
mod event;
mod extensions;
pub mod four_letter;
mod multi;
mod operations;
mod options;
pub mod path;
mod pending;
mod probe;
mod sasl;
mod session;
mod stream;
mod subtree;
pub mod watches;

pub use acl::Acl;
pub use address::{AddressError, DEFAULT_PORT, HostList, name as address_name};
pub use client::Client;
pub use create_mode::CreateMode;
pub use ensemble::Change;
pub use error::{Error, code, code_message, io_error_message};
pub use event::{Event, EventKind, State};
pub use extensions::Child;
pub use multi::{MultiError, Op, OpResult};
pub use options::Options;
pub use probe::ProbeError;
pub use ringkeeper_protocol::ids::Stat;
pub use ringkeeper_protocol::jute::ReadError;
pub use ringkeeper_protocol::sasl::{Initiator, digest_md5::DigestMd5Login};
pub use rustls;
pub use sasl::Login;
pub use stream::Tls;
pub use subtree::Deletion;

/// Compiles the example in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
