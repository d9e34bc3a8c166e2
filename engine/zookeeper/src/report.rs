//! The report of loading a directory.

use crate::digest::TreeDigest;
use std::collections::BTreeMap;

/// Files that were read, and problems found in them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Report {
    /// Snapshot that the replay began with; `None` if none was usable, and the logs were replayed onto an empty tree.
    pub snapshot: Option<String>,
    /// Newer snapshots that could not be used, with the reasons.
    pub skipped_snapshots: Vec<String>,
    /// Log files that were read.
    pub logs: usize,
    /// Transactions after the snapshot, rejected and repeated ones included.
    pub transactions: u64,
    /// Descriptions of the logs that end in an incomplete transaction.
    pub torn: Vec<String>,
    /// Corruption in logs that lost nothing: the snapshot has those transactions.
    pub skipped_corruption: Vec<String>,
    /// Number of repeated transactions in the logs. They are applied again, as in ZooKeeper.
    pub repeated: u64,
    /// Comparison of the state's digest with ZooKeeper's.
    pub digest: DigestCheck,
    /// Newest transaction that the snapshot contains, if the logs end before it.
    pub fuzzy_through: Option<i64>,
    /// Zxids that no log contains, each with the file whose name shows that the server had reached it.
    pub missing: BTreeMap<i64, String>,
    /// True if no log reaches the snapshot. That is normal for an export, and after a snapshot from the leader.
    pub snapshot_only: bool,
    /// Time of the newest change that was read, in milliseconds since 1970.
    pub last_change: Option<i64>,
}

/// Result of comparing digests.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DigestCheck {
    /// ZooKeeper wrote no digest of this state, or one of an unknown version.
    #[default]
    Absent,
    Agrees(TreeDigest),
    /// `stated` is ZooKeeper's digest, `found` that of the loaded state.
    Differs {
        stated: TreeDigest,
        found: TreeDigest,
    },
}
