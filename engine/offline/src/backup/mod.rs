//! Backups: a directory of snapshots and of the transactions after them. Each run adds only new transactions.
//! `docs/internals/formats.md` describes the files.
//!
//! A backup takes only committed transactions: those that the log marks as committed, that a snapshot includes or a
//! serving server has applied, and all of a stopped standalone server. Every state within `Contents::ranges` can be
//! restored exactly. There is a gap if the server has purged transactions before a run could copy them.

mod contents;
mod directory;
#[cfg(test)]
mod fixtures;
mod frames_file;
pub mod heartbeat;
mod identity;
mod inventory;
mod local;
#[cfg(test)]
mod memory_tests;
mod point_in_time;
mod restore;
mod run;
mod server_history;
mod snapshot_request;
mod source;
mod subtree_history;
mod verify;

pub use contents::Contents;
pub use directory::{BackupDir, sync_directory};
pub use frames_file::{FramesHeader, file_name, read_frames, read_head};
pub use inventory::Chain;
pub use local::{LocalSource, LogExport, export_log_after, stored_snapshots};
pub use point_in_time::zookeeper_zxid;
pub use restore::{BackupTooShort, Restored, Target, count_after, read_transactions, rebuild, rebuild_subtree};
pub use run::{BackupResult, CATCH_UP_TIMEOUT, POLL_INTERVAL, StaleBackup, take};
pub use server_history::{ServerHistory, ServerRange, too_old};
pub use snapshot_request::is_snapshot_requested;
pub use source::{Checkpoint, Fetched, NoNewerSnapshot, Reach, ServerState, Source};
pub use subtree_history::LogSource;
pub use verify::{Verified, verify};
