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
}
