//! The simulator: whole ensembles of real servers (requests, sessions, tree, consensus, log and recovery, the clients'
//! side included) on simulated networks, disks and clocks, under faults that a seed decides on.
//!
//! ```text
//!   plan   the plan of a seed: sizes, faults with their times, as plain data
//!   world  servers, network, disks, clocks, and the events that happen to them, one after the other
//!   server one server's process, disk, clocks and links, for this world and the operator's
//!   client sends requests, and compares every answer with the history
//!   codec  handshakes, requests and replies as bytes, for these clients and the operator's
//!   check  rules that must hold in every run
//!
//!   operator  a world of its own, with machines, addresses and files, for what operators do to an ensemble
//! ```
//!
//! The simulator replaces the sockets, the executor and the device. Tests of real processes cover what it leaves out:
//! framing, back-pressure of sockets, executors.

#![forbid(unsafe_code)]

mod check;
mod client;
mod codec;
pub mod exhaustive;
pub mod operator;
pub mod plan;
pub mod protocol;
pub mod scenario;
mod server;
pub mod trace;
mod world;

pub use world::Outcome;
