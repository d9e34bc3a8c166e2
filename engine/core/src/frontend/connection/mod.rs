//! The state of each client connection, and the table of all of them.

mod backlog;
mod client;
mod conn;
mod handshake;
mod liveness;
mod output;
mod outputs;
mod requests;
mod sasl;
mod session;
mod table;

pub use backlog::Backlog;
pub use client::{Client, IdentityLimit};
pub use conn::{Conn, Phase};
pub use handshake::Handshake;
pub use liveness::Liveness;
pub use output::Next;
pub use outputs::Outputs;
pub use requests::{DeferredRead, Pending, PendingTotals, ReadyReply, Submission};
pub use sasl::{FinishedSaslStep, SaslStep, SaslSteps};
pub use session::{Session, SessionKind};
pub use table::Connections;
