//! The status of a server, as plain data. The daemon fills in the parts that [`Needs`] names.

mod clocks;
mod listings;
mod measures;
mod members;
mod needs;
mod resources;
mod server;

pub use clocks::Clocks;
pub use listings::{Connection, ConnectionSession, Deadlines, Latency, WatchCounts, Watches};
pub(crate) use measures::micros;
pub use measures::{
    AdminMeasures, ChangeTimes, ClientLoad, ExecutorLoad, Loaded, Measures, MemoryUse, SlowEntry, TakeoverMeasures,
    TakeoverStage, named_stages,
};
pub use members::Members;
pub use needs::{Needs, Reset};
pub use resources::{Descriptors, Directories};
pub use server::{
    ClientsStatus, ConsensusStatus, Listings, Mode, ProcessStatus, ServerStatus, StorageStatus, TreeStatus,
};
