//! The summary that precedes a snapshot.

use super::Zxid;

/// Header of a full snapshot: its last transaction, and the numbers that its content must match.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub struct StateHead {
    /// Last transaction in the state.
    pub zxid: Zxid,
    /// Digest of the tree.
    pub digest: u64,
    /// Number of znodes.
    pub nodes: u64,
    /// Number of sessions.
    pub sessions: u64,
    pub version: SnapshotVersion,
}

/// Version in the header of a snapshot file. **Each new format level needs a new one.** An older release stops at an
/// unknown version, but takes unknown contents for corruption, and discards its data.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub enum SnapshotVersion {
    /// Format levels 0 and 1.
    #[default]
    V1 = 1,
    V2 = 2,
}
