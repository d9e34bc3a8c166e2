//! The status of a server, as plain data. The daemon fills in the parts that [`Needs`] names.

mod clocks;
mod connection;
mod deadlines;
mod descriptors;
mod directories;
mod latency;
mod leader_change;
mod measurements;
mod members;
mod mode;
mod needs;
mod reset;
mod server;
mod slow_request;
mod takeover;
mod watches;

pub use clocks::Clocks;
pub use connection::{Connection, ConnectionSession};
pub use deadlines::Deadlines;
pub use descriptors::Descriptors;
pub use directories::Directories;
pub use latency::Latency;
pub use leader_change::LeaderChangeTimes;
pub(crate) use leader_change::micros;
pub use measurements::{AdminMetrics, ClientLoad, ExecutorLoad, Loaded, Measurements, MemoryUse};
pub use members::Members;
pub use mode::Mode;
pub use needs::Needs;
pub use reset::Reset;
pub use server::{
    ClientsStatus, ConsensusStatus, Listings, Namespace, ProcessStatus, ServerStatus, StorageStatus, TreeStatus,
};
pub use slow_request::{SlowEntry, named_stages};
pub use takeover::{TakeoverMetrics, TakeoverStage};
pub use watches::{WatchCounts, Watches};
