//! Small building blocks that several of Ringkeeper's crates share, and that know nothing of ZooKeeper.
//!
//! This crate is internal: its API may change in any release. Like `ringkeeper-core`, it uses no I/O, clock, thread or
//! source of entropy, which `.ci/purity` checks.

#![forbid(unsafe_code)]

mod declare;
pub mod fair_queue;
pub mod histogram;
pub mod progress;
pub mod rng;
pub mod sharded_map;
pub mod units;
pub mod work;
pub mod workers;
