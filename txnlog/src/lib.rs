//! Ringkeeper's disk: the transaction log, snapshots and the epoch record.
//!
//! This crate is internal: its API may change in any release.
//!
//! With the default durability, acknowledged transactions survive power loss. Writes torn by a crash are truncated.
//! Recovery works around corruption that loses no data, and reports other corruption that it detects. The caller then
//! either does not start or, in an ensemble, discards the corrupt part and gets it from the leader.
//!
//! ```text
//!   Recovery  ──replay──►  your state      reads snapshots and segments, and validates them
//!      │ repair
//!      ▼
//!   LogWriter  ◄──────►  LogDevice         decides what to write where and when to acknowledge / carries it out
//!      └──────── Log ────────┘             ties them together for the server's executor
//! ```
//!
//! [`LogWriter`](writer::LogWriter), [`recovery::decide`], [`snapshot::purge::plan`], [`space`] and [`pacer::Pacer`]
//! are pure. Recovery, snapshots, the epoch record and segment preparation see the disk only through [`disk::Disk`], so
//! that a simulated one (`sim`) can stand in for it; work that runs concurrently with the writes is done in
//! [`background::Job`]s. Only `driver`, `disk` and [`background::Threads`] know the operating system, apart from the
//! log's start (a random salt), its shutdown (a timer thread) and the threads that load a snapshot.

pub mod background;
#[doc(hidden)]
pub mod bug;
pub mod config;
pub mod disk;
pub mod driver;
pub mod epochs;
pub mod error;
pub mod format;
pub mod frames_header;
mod fsync;
#[cfg(test)]
mod golden;
pub mod inventory;
pub mod log;
pub mod pacer;
pub mod reader;
pub mod recovery;
pub mod recovery_progress;
mod segment;
#[cfg(test)]
#[path = "../../tests/harness/src/skip.rs"]
mod skip;
pub mod snapshot;
pub mod space;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
pub mod writer;

/// A simulated disk and a log device that is driven by hand, for tests and for simulations of whole ensembles.
/// `.ci/layers` checks that the product does not use them.
#[doc(hidden)]
pub mod sim {
    pub use crate::disk::sim::*;
    pub use crate::driver::sim::{SimDevice, Waiting};
}

pub use log::{Log, LogEvent};
