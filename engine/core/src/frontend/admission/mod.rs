//! Decides whether a new session, a large request, a watch or a write fits into the limits and the memory.

mod growth;
mod large_requests;
mod memory;
mod sessions;

pub use growth::exceeds_allowance;
pub use large_requests::LargeRequests;
pub use memory::Memory;
pub use sessions::SessionAdmission;
