//! What the server and its tools need from the machine: clocks, `/proc`, cgroup limits and temporary files.
//!
//! This crate is internal: its API may change in any release.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod available_memory;
pub mod cgroup;
pub mod clock;
pub mod container;
pub mod date;
pub mod mountinfo;
pub mod procfs;
pub mod scratch;
