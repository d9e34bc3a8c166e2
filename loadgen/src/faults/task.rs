//! Background tasks: slow steps, such as a restart, that must not block the clients' event loop.

use anyhow::{Result, anyhow};
use std::thread::JoinHandle;

/// A thread that runs a slow step while the load continues.
pub type Task<T> = JoinHandle<Result<T>>;

/// Waits for the end of a task, and returns its result.
pub fn join<T>(task: Task<T>) -> Result<T> {
    task.join().unwrap_or_else(|_| Err(anyhow!("a background task exited without a result")))
}
