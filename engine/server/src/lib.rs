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
