//! The `ringkeeper` program: the command line ([`cli`]) with its tools, and `doctor`.
//!
//! The server itself is `ringkeeper-daemon`, whose documentation says where a client is throttled. Settings are
//! declared and read in `ringkeeper-config`; the command line generates its flags from that table.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

#[cfg(test)]
#[path = "../../runtime/tests/available/mod.rs"]
mod available;
pub mod cli;
mod doctor;
#[cfg(test)]
#[path = "../../../tests/harness/src/skip.rs"]
mod skip;

pub use ringkeeper_config::exit;

/// Four-letter words: their names, the status that they show, and their responses.
pub mod four_letter {
    pub use ringkeeper_config::four_letter::{ConnectionPrefix, TELNET_INTERRUPT, Whitelist, Word};
    pub use ringkeeper_status::four_letter::{Environment, answer};
    pub use ringkeeper_status::{
        Clocks, Connection, ConnectionSession, Deadlines, Descriptors, Directories, Latency, Members, Mode, Needs,
        Reset, ServerStatus, WatchCounts, Watches,
    };
}
