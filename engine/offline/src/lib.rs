//! Works on a server's stored state through its files: reads it, backs it up, and creates directories that a server can
//! start from. Backups and most reads also work while the server runs.
//!
//! This crate is internal: its API may change in any release.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod backup;
pub mod describe;
pub mod directories;
pub mod files;
pub mod memory;
pub mod ownership;
pub mod reserve;
pub mod source;
pub mod stop_marker;
pub mod subtree_file;
pub mod unfinished;
pub mod zookeeper;

pub use directories::Directories;
