//! A blocking client of ZooKeeper's protocol, for tools: one session, its watches, reconnection.
//!
//! A [`Client`] is a session. A thread of its own holds the connection: it reads, sends pings, and connects to the next server
//! when one is lost. Callers write their requests themselves. Requests that were in flight on a lost connection fail with
//! [`Error::ConnectionLost`], because the client cannot know whether they were executed; later requests wait for the next
//! connection, for a while ([`Options::patience`]). After a reconnection the session has its identities and watches again.
//!
//! The client is made for tools that send one request after another. A program that wants thousands of requests in flight is
//! better served by another client.

#![warn(missing_docs)]

mod address;
mod client;
mod connection;
mod error;
mod event;
mod extensions;
pub mod four_letter;
mod operations;
pub mod path;
mod probe;
mod session;
pub mod watches;

pub use address::{AddressError, HostList, name as address_name};
pub use client::{Client, Options};
pub use connection::{Login, Tls};
pub use error::{Error, code, code_message, io_error_message};
pub use event::{Event, EventKind, State};
pub use extensions::Child;
pub use operations::{Acl, Change, CreateMode, Deletion};
pub use probe::ProbeError;
pub use ringkeeper_core::ids::Stat;

#[allow(deprecated, reason = "released name")]
pub use error::brief;
/// Former name of [`ProbeError`].
// A type alias would break `use Trouble::*`.
#[deprecated(since = "0.2.0", note = "renamed to `ProbeError`")]
pub use probe::ProbeError as Trouble;
