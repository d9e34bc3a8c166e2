//! Decides whether a new session, a large request or a watch fits into the limits and the memory.

mod large_requests;
mod memory;
mod sessions;
mod totals;
mod watch_memory;

pub use large_requests::LargeRequests;
pub use memory::Memory;
pub use sessions::SessionAdmission;
pub use totals::{Share, Totals, Usage};
pub use watch_memory::{LargestWatcher, WatchDemand, WatchMemory};
