//! What goes over a connection or into the transaction log: ZooKeeper's client protocol, IDs, error codes, transaction
//! frames, the SASL mechanisms, and texts that tools act on. This crate encodes and decodes; `ringkeeper-core` decides
//! what the messages do.
//!
//! This crate also has the rules for links between servers, which the network and the simulator share.
//!
//! This crate is internal: its API may change in any release. Like `ringkeeper-core`, it uses no I/O, clock, randomness
//! or threads, which `.ci/purity` checks.

pub mod checksum;
pub mod error_code;
pub mod frame;
pub mod identity;
pub mod ids;
pub mod jute;
pub mod link_rules;
pub mod sasl;
pub mod server_line;
pub mod shared_bytes;
pub mod text;
pub mod voters;
pub mod zookeeper_settings;
