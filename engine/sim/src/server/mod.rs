//! A simulated server, for both worlds: the real event loops on a simulated disk, clock and links.
//!
//! This is only the mechanism. Each world decides when a process starts, iterates and ends, and how it is configured.

mod cable;
mod clock;
mod process;
mod storage;

pub use cable::{Cable, LinkRequest};
pub use clock::ServerClock;
pub use process::{Executor, Output, Process};
pub use storage::{Storage, dirs, log_config, snapshot_config};
