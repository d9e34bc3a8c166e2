//! The status of a server, as plain data. The daemon fills in the parts that [`Needs`] names.

mod clocks;
mod leader_change;
mod listings;
mod measurements;
mod members;
mod needs;
mod resources;
mod server;
mod slow_request;
mod takeover;

pub use clocks::Clocks;
pub use leader_change::LeaderChangeTimes;
pub(crate) use leader_change::micros;
pub use listings::{Connection, ConnectionSession, Deadlines, Latency, WatchCounts, Watches};
pub use measurements::{AdminMetrics, ClientLoad, ExecutorLoad, Loaded, Measurements, MemoryUse};
pub use members::Members;
pub use needs::{Needs, Reset};
pub use resources::{Descriptors, Directories};
pub use server::{
    ClientsStatus, ConsensusStatus, Listings, Mode, ProcessStatus, ServerStatus, StorageStatus, TreeStatus,
};
pub use slow_request::{SlowEntry, named_stages};
pub use takeover::{TakeoverMetrics, TakeoverStage};
