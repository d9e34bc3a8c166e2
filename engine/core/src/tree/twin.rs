//! Two copies of a tree that share their values, for servers whose clients read on other threads.
//!
//! A transaction is applied to one copy, which notes in a [`Journal`] where each value went. The other copy repeats the
//! transaction later: it neither looks the znode up, nor copies or checksums a long value. Both copies have the same slots.

use super::value::{SharedContent, Source, Value};
use super::{Applied, ApplyError, GROUP, NodeLocation, Tree};
use crate::frame::Frame;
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
    shared: Option<Arc<SharedContent>>,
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

    /// Returns the value to write to the znode at `place`. `source` is `None` if the data is in no frame.
    #[inline(always)]
    pub(super) fn value<'a>(
        &mut self,
        source: Option<Source<'_>>,
        place: NodeLocation,
        data: Option<&'a [u8]>,
    ) -> Value<'a> {
        if let Twin::Repeating(journal) = self {
            let Written { checksum, shared, .. } =
                journal.0.pop_front().expect("the other copy has written this value");
            return Value { data, checksum, shared };
        }
        let mut value = match source {
            Some(source) => source.value(data),
            None => Value::of(data),
        };
        if let Twin::Recording(journal) = self {
            value.share(Vec::new());
            journal.0.push_back(Written { place, checksum: value.checksum, shared: value.shared.clone() });
        }
        value
    }
}

impl Tree {
    /// Makes this tree one of two copies: its long values can be shared, and it keeps a journal from now on.
    pub fn begin_journal(&mut self) {
        self.share_contents();
        self.twin = Twin::Recording(Journal::default());
    }

    pub(super) fn share_contents(&mut self) {
        self.slab.records_mut().for_each(|(_, record)| record.share_data());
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
            self.slab.records_mut().for_each(|(slot, record)| record.adopt_data(&other.slab[slot]));
        }
        Ok(())
    }
}
