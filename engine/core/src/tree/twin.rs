//! Two copies of a tree that share their values, for servers whose clients read on other threads.
//!
//! A transaction is applied to one copy, which notes in a [`Journal`] where each value went. The other copy repeats the
//! transaction later: it neither looks the znode up, nor copies or checksums a long value. Both copies have the same slots.

use super::node::{Kind, NodeRecord};
use super::value::{SharedContent, Source};
use super::{Applied, ApplyError, GROUP, NodeLocation, Tree};
use crate::frame::Frame;
use ringkeeper_protocol::checksum::MIN_DERIVE_LEN;
use std::collections::VecDeque;
use std::sync::Arc;

/// Entries for which an emptied journal keeps memory.
const KEPT: usize = 16_384;

/// The values that transactions have written to one copy, in their order.
#[derive(Debug, Default)]
pub struct Journal(VecDeque<Written>);

#[derive(Debug)]
struct Written {
    /// The znode; unused for a new one.
    place: NodeLocation,
    checksum: u32,
    /// `None` if the value is short, and so stored in both copies.
    content: Option<Arc<SharedContent>>,
}

/// A tree's part in a pair of copies.
#[derive(Default)]
pub(super) enum Twin {
    /// It is the only copy.
    #[default]
    None,
    Recording(Journal),
    Repeating(Journal),
}

/// An ordinary clone is no part of the pair: nobody would take its journal.
impl Clone for Twin {
    fn clone(&self) -> Twin {
        Twin::None
    }
}

impl Twin {
    pub(super) fn is_repeating(&self) -> bool {
        matches!(self, Twin::Repeating(_))
    }

    /// Returns the znode whose data is replaced next, if the other copy has found it already.
    pub(super) fn next_place(&self) -> Option<NodeLocation> {
        let Twin::Repeating(journal) = self else { return None };
        journal.0.front().map(|written| written.place)
    }

    pub(super) fn new_record(
        &mut self,
        source: Source<'_>,
        (name, data): (&str, Option<&[u8]>),
        kind: Kind,
        acl: u32,
    ) -> NodeRecord {
        // A short value and a long name take one allocation.
        let is_complete = !self.is_repeating() && data.is_none_or(|data| data.len() < MIN_DERIVE_LEN);
        let mut record = NodeRecord::new(name, data.filter(|_| is_complete), kind, acl);
        match self {
            _ if !is_complete => self.set_data(Some(source), &mut record, NodeLocation::of(0), data),
            Twin::Recording(journal) => journal.record(&mut record, NodeLocation::of(0)),
            Twin::None | Twin::Repeating(_) => {}
        }
        record
    }

    /// `source` is `None` if the data is in no frame.
    pub(super) fn set_data(
        &mut self,
        source: Option<Source<'_>>,
        node: &mut NodeRecord,
        place: NodeLocation,
        data: Option<&[u8]>,
    ) {
        match (&mut *self, source) {
            (Twin::Repeating(journal), _) => journal.repeat(node, data),
            (_, Some(source)) => source.set_data(node, data),
            (_, None) => node.set_data(data),
        }
        if let Twin::Recording(journal) = self {
            journal.record(node, place);
        }
    }
}

impl Journal {
    fn record(&mut self, node: &mut NodeRecord, place: NodeLocation) {
        node.share_content();
        self.0.push_back(Written { place, checksum: node.data_checksum, content: node.shared_content() });
    }

    fn repeat(&mut self, node: &mut NodeRecord, data: Option<&[u8]>) {
        let Written { checksum, content, .. } = self.0.pop_front().expect("the other copy has written this value");
        node.set_known_data(data, checksum, content);
    }
}

impl Tree {
    /// Makes this tree one of two copies: its long values can be shared, and it keeps a journal from now on.
    pub fn begin_journal(&mut self) {
        self.share_contents();
        self.twin = Twin::Recording(Journal::default());
    }

    pub(super) fn share_contents(&mut self) {
        self.slab.records_mut().for_each(|(_, record)| record.share_content());
    }

    /// Returns the second copy of a tree that keeps a journal.
    #[must_use]
    pub fn twin(&self) -> Tree {
        Tree { twin: Twin::Recording(Journal::default()), ..self.clone() }
    }

    /// Takes the journal of the transactions since the last call.
    pub fn take_journal(&mut self) -> Journal {
        if let Twin::Recording(journal) = &mut self.twin { core::mem::take(journal) } else { Journal::default() }
    }

    /// Catches up with `other`, to which `frames` were applied with this journal.
    ///
    /// # Errors
    /// The copies have diverged.
    pub fn repeat<'a>(
        &mut self,
        other: &Tree,
        frames: impl Iterator<Item = Frame<'a>>,
        journal: Journal,
    ) -> Result<(), ApplyError> {
        let (restored_at, mut applied) = (self.restored_at, Applied::default());
        self.twin = Twin::Repeating(journal);
        for (number, frame) in frames.enumerate() {
            if let (0, Twin::Repeating(journal)) = (number % GROUP, &self.twin) {
                self.prefetch(journal.0.iter().map(|written| written.place), true);
            }
            self.apply(&frame, &mut applied)?;
        }
        if let Twin::Repeating(mut journal) = core::mem::take(&mut self.twin) {
            journal.0.shrink_to(KEPT);
            self.twin = Twin::Recording(journal);
        }
        if self.digest != other.digest {
            return Err(ApplyError::Diverged { digest: self.digest, other: other.digest });
        }
        if self.restored_at != restored_at {
            // Each copy has loaded the snapshot by itself.
            self.slab.records_mut().for_each(|(slot, record)| record.adopt_content(&other.slab[slot]));
        }
        Ok(())
    }
}
