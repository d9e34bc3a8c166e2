//! Requests that are answered from this server's tree and watches. A read runs in slices of bounded work; one that
//! needs more than one slice is a long read.

mod clickhouse;
mod listing_cache;
mod long_reads;
mod progress;
mod reader;
mod shown_values;
mod viewer;
mod walks;
mod watch_limits;
mod watching;

pub use clickhouse::clickhouse_features;
pub use listing_cache::ListingCache;
pub use long_reads::{Continuation, Finished, LongRead, LongReads, MemoryPressure, SMALL_REPLY};
pub use progress::{Progress, Read, Slice, Step};
pub use reader::{Reader, Requester, Shared};
pub use viewer::{Viewer, VisibleNode, acl_work};
