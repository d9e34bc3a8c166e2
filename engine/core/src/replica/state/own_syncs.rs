//! Progress of the syncs that the server makes for itself.

use crate::ids::Tag;

/// The syncs are numbered from 1. At most one is in flight.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OwnSyncs {
    /// Tag of the last one that has begun.
    pub tag: Option<Tag>,
    pub begun: u64,
    pub completed: u64,
}

impl OwnSyncs {
    pub fn complete(&mut self) {
        self.completed = self.begun;
    }
}
