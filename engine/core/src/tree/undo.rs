//! The states between the transactions of a few batches, for a reader whose tree already shows all of them.
//!
//! Unlike a [`History`](super::History) it borrows the images, so it is cheap enough to be built for every batch.

use super::history::{Image, Version};
use super::node::{NodeRecord, Slot};
use super::path::PathHash;
use crate::ids::Zxid;

/// An index of the images of consecutive transactions.
pub struct UndoIndex<'a> {
    /// By slot, then in the order of the changes.
    changes: Vec<Change<'a>>,
    /// By the hash of the path, then in the order of the changes.
    deleted: Vec<(PathHash, Zxid, Slot)>,
}

struct Change<'a> {
    slot: Slot,
    version: &'a Version,
    /// The name and data that the slot had before, unless it still has them.
    content: Option<&'a NodeRecord>,
}

impl<'a> UndoIndex<'a> {
    /// `versions` are in the order of the changes.
    pub fn new(versions: impl Iterator<Item = &'a Version>) -> UndoIndex<'a> {
        let (mut changes, mut deleted) = (Vec::new(), Vec::new());
        for version @ (zxid, image) in versions {
            changes.push(Change { slot: image.slot, version, content: image.content.as_deref() });
            deleted.extend(image.deleted.map(|hash| (hash, *zxid, image.slot)));
        }
        changes.sort_by_key(|change| change.slot);
        deleted.sort_unstable();
        for of_slot in changes.chunk_by_mut(|one, other| one.slot == other.slot) {
            let mut later = None;
            for change in of_slot.iter_mut().rev() {
                change.content = change.content.or(later);
                later = change.content;
            }
        }
        UndoIndex { changes, deleted }
    }

    /// Returns what a slot was in `state`, if it has changed since: its image, and its content if that has changed.
    pub(super) fn at(&self, slot: Slot, state: Zxid) -> Option<(&Image, Option<&NodeRecord>)> {
        let is_earlier = |change: &Change<'_>| change.slot < slot || change.slot == slot && change.version.0 <= state;
        let change = self.changes.get(self.changes.partition_point(is_earlier))?;
        (change.slot == slot).then_some((&change.version.1, change.content))
    }

    /// Returns the slots of znodes with this hash that were deleted after `state`.
    pub(super) fn deleted_after(&self, hash: PathHash, state: Zxid) -> impl Iterator<Item = Slot> {
        let first = self.deleted.partition_point(|deleted| *deleted <= (hash, state, Slot::MAX));
        self.deleted[first..].iter().take_while(move |deleted| deleted.0 == hash).map(|(.., slot)| *slot)
    }

    /// Returns the first changed slot from `from` on.
    pub(super) fn next_changed(&self, from: Slot) -> Option<Slot> {
        self.changes.get(self.changes.partition_point(|change| change.slot < from)).map(|change| change.slot)
    }
}
