//! Decides whether a new session, a large request or a watch fits into the limits and the memory.

mod large_requests;
mod memory;
mod sessions;

pub use large_requests::LargeRequests;
pub use memory::Memory;
pub use sessions::SessionAdmission;
