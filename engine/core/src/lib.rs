//! Everything that Ringkeeper decides: protocol, tree, sessions, watches, consensus.
//!
//! PURE: no I/O, clock, randomness, thread or async in this crate; its dependencies have none either. Time and seeds
//! are arguments. An error that an operator, a client or a peer can cause is a value; one that only a bug can cause is
//! a panic that names the broken invariant.

pub mod acl;
pub mod applied_batch;
mod checksum;
mod declare;
pub mod defect;
mod distinguished_name;
pub mod error_code;
pub mod exchange;
pub mod fair_queue;
pub mod frame;
pub mod frontend;
pub mod histogram;
pub mod ids;
pub mod jute;
pub mod listing;
pub mod membership;
pub mod memory;
pub mod peer;
pub mod prepare;
pub mod relocation;
pub mod replica;
pub mod sasl;
pub mod session;
pub mod shared_bytes;
pub mod takeover;
#[cfg(test)]
mod testing;
pub mod tree;
pub mod txn;
pub mod voters;
pub mod watch;
pub mod work;
pub mod zab;
pub mod zookeeper_settings;
