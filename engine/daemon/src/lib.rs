//! The running server: executors that drive the pure core, and the services around them. [`start::run`] is the entry.
//!
//! | layer | modules |
//! |---|---|
//! | startup | `start` connects everything below |
//! | features | `admin` (with the console), `reports`, `takeover`, `monitoring`, `internal_session` |
//! | event loop | `executor`, which calls the features only through the traits in `executor/hooks.rs` |
//! | services | `audit`, `authentication`, `directory`, `logging`, `membership_files`, `memory` |
//! | | `reload`, `sasl`, `storage`, `tls` |
//!
//! A module imports only from its own layer and those below, without cycles. `.ci/layers` checks for cycles, and that
//! the event loop imports no feature.
//!
//! **Where a setting is read.** `ringkeeper-config` parses and checks it. [`start`] passes it to the part that uses it;
//! `reload` and `executor/worker/tick.rs` apply the settings that can change at run time.
//!
//! **Where a client is throttled.** `Worker::receive` in `executor/worker/service.rs` stops reading a connection as
//! soon as the core's `Frontend::accepts_input` returns false. `Worker::apply_limits` gives the frontend its limits,
//! and `ringkeeper_net::ConnectionLimiter` rejects connections before they have a session.
//!
//! This crate is internal: its API may change in any release.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod admin;
mod admission;
mod audit;
mod authentication;
#[cfg(test)]
#[path = "../../../engine/runtime/tests/available/mod.rs"]
mod available;
mod blocked_signals;
pub mod directory;
pub mod error;
pub mod executor;
mod internal_session;
mod lock_file;
pub mod logging;
mod membership_files;
mod memory;
mod monitoring;
mod read_policy;
mod reload;
mod reports;
pub mod sasl;
#[cfg(test)]
#[path = "../../../tests/harness/src/skip.rs"]
mod skip;
pub mod start;
mod storage;
pub mod takeover;
pub mod tls;
