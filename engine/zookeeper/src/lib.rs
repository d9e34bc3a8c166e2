//! Reads ZooKeeper's snapshots and transaction logs (3.4 to 3.10) into a Ringkeeper tree, and writes such a tree as a
//! ZooKeeper snapshot. [`observer`] receives the same data from a running ensemble.
//!
//! The crate does I/O only through the readers and writers that it is given. The caller handles files and directories.
//!
//! | file | contents |
//! |---|---|
//! | `input`, `output` | integers, strings and vectors in ZooKeeper's archives, with offset and checksum |
//! | `compression` | decompression of snapshots |
//! | `snapshot`, `writer` | a snapshot as a stream of items, and back |
//! | `txn`, `log` | one transaction, and a log file as a stream of them |
//! | `replay` | the logs replayed over a snapshot |
//! | `data_tree`, `acl_table`, `digest` | the resulting state, and its digest |
//! | `frames` | ZooKeeper's transactions as Ringkeeper's frames |
//! | `load`, `file_names` | a whole directory: which files count, and in which order |
//! | `convert` | from ZooKeeper's state to Ringkeeper's |
//! | `server_ids` | the IDs that Ringkeeper cannot represent |
//! | `report`, `findings` | what loading and converting have found, as every command reports it |

#![forbid(unsafe_code)]

mod acl_table;
mod compression;
mod convert;
mod data_tree;
mod digest;
mod error;
mod file_names;
mod findings;
mod frames;
mod input;
mod load;
mod log;
pub mod observer;
mod output;
mod replay;
mod report;
mod server_ids;
mod snapshot;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests fail by panicking")]
mod tests;
mod txn;
mod writer;

pub use compression::decompressed;
pub use convert::{Repairs, into_tree};
pub use data_tree::DataTree;
pub use digest::{TreeDigest, tree_digest};
pub use error::FileError;
pub use file_names::{REPAIRED_SUFFIX, log_zxid, snapshot_zxid};
pub use findings::Finding;
pub use frames::{advance_to_epoch, append_frame};
pub use load::{Files, Loaded, load, verify_snapshot};
pub use log::{LogEnd, LogReader};
pub use replay::follows;
pub use report::{DigestCheck, Report};
pub use server_ids::check_server_id;
pub use snapshot::{Item, Node, SnapshotReader, Stat, Tail};
pub use txn::{Entry, Txn, TxnHeader};
pub use writer::{nodes, write_snapshot};
