//! The client protocol as the frontend uses it: kinds of requests, forms of replies, and ClickHouse Keeper's variants.

mod dialect;
mod kinds;
mod operation;
mod reply_size;
mod wide_xids;

pub use dialect::{Dialect, FailedStep, asks_for_extensions, check_as_check_stat};
pub use kinds::*;
pub use operation::{Expected, Operation, clickhouse_members, namespaces};
pub use reply_size::{SMALL_OUTPUT, may_have_large_reply, reply_cost, request_cost};
pub use wide_xids::WideXids;
