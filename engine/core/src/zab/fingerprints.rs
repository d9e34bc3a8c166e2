//! What a server remembers of transactions that have left memory, to compare its history with another server's.

use crate::frame::{Fingerprint, Frame};
use crate::ids::Zxid;

/// Number of epochs that are remembered. They fit into one block of a file.
const MAX_EPOCHS: usize = 160;

/// Fingerprints of a history. A start takes them from the log and from a file of their own, and a learner
/// inherits its leader's.
#[derive(Clone, Hash, Debug, Default)]
pub struct Fingerprints {
    /// The first transaction of each epoch, oldest first. It also shows where the epoch before it ended.
    epoch_starts: Vec<Fingerprint>,
    /// The newest transaction that is not in memory.
    base: Option<Fingerprint>,
}

impl Fingerprints {
    /// Notes the next committed transaction that a start finds in the log.
    #[inline]
    pub fn recovered(&mut self, frame: &Frame<'_>) {
        self.set_base(frame.fingerprint());
        self.add_if_epoch_start(frame.fingerprint());
    }

    pub(super) fn set_base(&mut self, base: Fingerprint) {
        self.base = Some(base);
    }

    #[inline]
    pub fn add_if_epoch_start(&mut self, new: Fingerprint) {
        if new.prev.epoch() != new.zxid.epoch()
            && let Err(at) = self.epoch_starts.binary_search_by_key(&new.zxid, |start| start.zxid)
        {
            self.epoch_starts.insert(at, new);
            self.epoch_starts.drain(..self.epoch_starts.len().saturating_sub(MAX_EPOCHS));
        }
    }

    pub(super) fn truncate(&mut self, to: Zxid) {
        self.epoch_starts.retain(|start| start.zxid <= to);
        self.base.take_if(|base| base.zxid > to);
    }

    pub(super) fn epoch_starts(&self, through: Zxid) -> &[Fingerprint] {
        &self.epoch_starts[..self.epoch_starts.partition_point(|start| start.zxid <= through)]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Fingerprint> {
        self.epoch_starts.iter().copied().chain(self.base)
    }
}
