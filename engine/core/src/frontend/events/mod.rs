//! Watch events that are not encoded yet. Those of one transaction are stored once, for all connections that get them.

mod backlog;
mod store;

pub use backlog::Position;
pub use store::{EventStore, QueuedEvents};
