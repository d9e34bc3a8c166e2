//! Reads ZooKeeper's snapshots and transaction logs (3.4 to 3.10) into a Ringkeeper tree, and writes such a tree as a
//! ZooKeeper snapshot.
//!
//! PURE but for the readers and writers that it is given: file names, directories and progress belong to the caller.
//!
//! | file | contents |
//! |---|---|
//! | `input` | integers, strings and vectors as ZooKeeper's archives have them, with offset and checksum; decompression |
//! | `snapshot`, `writer` | a snapshot as a stream of items, and back |
//! | `log` | a log file as a stream of transactions, and all of them replayed over a snapshot |
//! | `data_tree`, `acl_table` | the state that these make, by ZooKeeper's rules of replaying, and its digest |
//! | `frames` | ZooKeeper's transactions as frames of ours |
//! | `load` | a whole directory: which files count, and in which order |
//! | `convert` | from ZooKeeper's state to ours |
//! | `findings` | what loading and converting have found, as every command reports it |

#![forbid(unsafe_code)]

mod acl_table;
mod convert;
mod data_tree;
mod findings;
mod frames;
mod input;
mod load;
mod log;
mod server_ids;
mod snapshot;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests fail by panicking")]
mod tests;
mod writer;

pub use convert::{Repairs, into_tree};
pub use data_tree::{DataTree, TreeDigest, of_tree};
pub use findings::Finding;
pub use frames::{advance_to_epoch, append_frame};
pub use input::decompressed;
pub use load::{DigestCheck, Files, Loaded, REPAIRED_SUFFIX, Report, load, log_zxid, snapshot_zxid, verify_snapshot};
pub use log::{Entry, LogEnd, LogReader, Txn, TxnHeader, follows};
pub use server_ids::check_server_id;
pub use snapshot::{FileError, Item, Node, SnapshotReader, Stat, Tail};
pub use writer::{nodes, write_snapshot};
