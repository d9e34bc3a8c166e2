//! Everything that Ringkeeper decides: request handling, tree, sessions, watches, consensus.
//!
//! This crate is internal: its API may change in any release.
//!
//! PURE: no I/O, clock, randomness, thread or async in this crate; its dependencies have none either. Time and seeds
//! are arguments. An error that an operator, a client or a peer can cause is a value; one that only a bug can cause is
//! a panic that names the broken invariant.

pub mod acl;
pub mod allowances;
pub mod applied_batch;
pub mod authentication;
#[doc(hidden)]
pub mod defect;
mod distinguished_name;
pub mod ensemble_origin;
pub mod exchange;
pub mod frontend;
pub mod invariant;
pub mod listing;
pub mod membership;
pub mod memory;
pub mod peer;
pub mod pending_paths;
pub mod prepare;
pub mod relocation;
pub mod replica;
pub mod sasl;
pub mod session;
pub mod subtree;
pub mod takeover;
#[cfg(test)]
mod testing;
pub mod tree;
pub mod txn;
pub mod watch;
pub mod work;
pub mod zab;

pub use ringkeeper_base::{fair_queue, histogram, progress, settings, workers};
pub use ringkeeper_protocol::{
    checksum, error_code, frame, ids, jute, link_rules, server_line, shared_bytes, text, voters, zookeeper_settings,
};
