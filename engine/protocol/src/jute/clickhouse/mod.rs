//! ClickHouse Keeper's extensions of the protocol.
//!
//! Its opcodes begin at 500. A client reads [`FEATURE_FLAGS`] to learn which of them a server supports.

mod check_stat;
mod children;
mod features;
mod handshake;
mod multi_read;
mod paths;

pub use check_stat::{ANY_STAT, CheckStat};
pub use children::{ListChildren, ListFields, Listing};
pub use features::{Feature, Features};
pub use handshake::{Handshake, handshake_flag_bytes, has_traces};
pub use multi_read::{Part, read_parts, write_parts};
pub use paths::{API_VERSION, AVAILABILITY_ZONE, FEATURE_FLAGS, MAX_REQUEST_SIZE, MEMBERS, ROOT, SERVED};
