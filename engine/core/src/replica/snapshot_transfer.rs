//! What the driver needs to send snapshots to learners, and to install one. It does the file I/O; ZAB decides.

use super::Replica;
use crate::ids::{ServerId, Zxid};
#[cfg(doc)]
use crate::zab::Zab;
use crate::zab::{SnapshotChunk, StateHead};

impl Replica {
    /// Begins to send a snapshot to `learner`. Returns false if the learner does not wait for one.
    pub fn begin_snapshot_transfer(&mut self, learner: ServerId, head: StateHead) -> bool {
        self.zab.begin_snapshot_transfer(learner, head)
    }

    /// Returns the number of bytes of the state that may be sent to `learner` now; `None` if it takes none any more.
    pub fn snapshot_window(&self, learner: ServerId) -> Option<u64> {
        self.zab.snapshot_window(learner)
    }

    /// Sends the next piece of the state with the next step.
    pub fn send_snapshot_chunk(&mut self, learner: ServerId, chunk: SnapshotChunk) {
        self.zab.send_snapshot_chunk(learner, chunk);
    }

    /// See [`Zab::takes_files`].
    pub fn takes_files(&self, learner: ServerId) -> bool {
        self.zab.takes_files(learner)
    }

    /// See [`Zab::log_needed_after`].
    pub fn log_needed_after(&self) -> impl Iterator<Item = Zxid> {
        self.zab.log_needed_after()
    }

    /// See [`Zab::is_installing`].
    pub fn is_installing(&self) -> bool {
        self.zab.is_installing()
    }

    /// See [`Zab::is_catching_up`].
    pub fn is_catching_up(&self) -> bool {
        self.zab.is_catching_up()
    }

    /// Returns true while the tree that is lent only stands in for one that is being loaded.
    pub fn is_loading(&self) -> bool {
        self.is_loading
    }
}
