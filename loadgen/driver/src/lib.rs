//! The part of `loadgen` that runs for every request: sessions, their event loop, workloads and latency histograms. It
//! is a crate of its own so that a quick build can optimise it, and not the commands and reports.
//!
//! This crate is internal: its API may change in any release.

#![forbid(unsafe_code)]

pub mod engine;
pub mod keyspace;
mod op_kind;
pub mod random;
pub mod recorder;
pub mod security;
pub mod times;
pub mod units;
pub mod workload;
