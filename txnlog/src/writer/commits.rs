//! Tracks the newest committed transaction, and decides whether a seal should record it in the log. A seal is a
//! batch without transactions.

use super::LogWriter;
use crate::format::BLOCK;
use ringkeeper_protocol::ids::Zxid;

impl LogWriter {
    /// Notes that everything through `zxid` is committed: a quorum has it, and no leader will ever truncate it. Batches
    /// and seals written from now on record this commit point, capped at their last zxid, and recovery applies the log
    /// up to it. Call this before each round of [`poll_op`](Self::poll_op); an older `zxid` than before changes
    /// nothing.
    ///
    /// `zxid` must belong to the history of this log. Calls are ignored while the log [is frozen](Self::freeze),
    /// because a snapshot may be about to replace that history.
    pub fn set_committed(&mut self, zxid: Zxid) {
        if !self.frozen {
            self.committed = self.committed.max(zxid);
        }
        self.invariants();
    }

    pub fn known_committed(&self) -> Zxid {
        self.committed
    }

    /// Returns true if a seal can be written at once. A seal does not wait until a segment is prepared.
    pub(crate) fn has_space_for_seal(&self) -> bool {
        self.segments.free_bytes() >= BLOCK as u64 || self.segments.next_is_ready()
    }

    /// Returns true if a seal would state a newer committed transaction than the last batch does. On a full disk that
    /// is not worth a block, which transactions may need, except when the log is closed.
    pub(super) fn has_unlogged_commit(&self) -> bool {
        let has_advanced = self.committed.min(self.written) > self.logged_commit;
        has_advanced && (self.finishing || !self.segments.is_disk_full())
    }
}
