//! Values on their way from a frame into a znode. A long one is not scanned again, and a large one is not copied.

use super::node::NodeRecord;
use crate::frame::{Frame, FrameBatch, range_within};
use core::ops::{Deref, Range};
use std::sync::Arc;

/// Length from which a value may stay in its batch. For a shorter one, a message of its own costs more than a copy.
pub(crate) const SHARED_VALUE_BYTES: usize = 32 << 10;
/// Other bytes that a value may keep allocated, as a fraction of its length.
const WASTE_FRACTION: usize = 16;

/// Content of a znode that has several owners.
#[derive(Debug)]
pub(super) enum SharedContent {
    /// Both copies of a tree refer to it.
    Boxed(Box<[u8]>),
    InBatch(Arc<FrameBatch>, Range<u32>),
}

impl Deref for SharedContent {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            SharedContent::Boxed(bytes) => bytes,
            SharedContent::InBatch(batch, range) => &batch.as_bytes()[range.start as usize..range.end as usize],
        }
    }
}

/// The transaction that is being applied.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub frame: Frame<'a>,
    /// The batch that holds the frame, if the tree may keep it.
    pub batch: Option<&'a Arc<FrameBatch>>,
}

impl Source<'_> {
    /// Sets the data of a node to a value in the frame.
    #[inline]
    pub fn set_data(&self, node: &mut NodeRecord, data: Option<&[u8]>) {
        let value = data.unwrap_or_default();
        let shared = if value.len() >= SHARED_VALUE_BYTES { self.share(node.long_name(), value) } else { None };
        node.set_known_data(data, self.frame.checksum_of(value), shared);
    }

    /// Returns a node's content within the batch, if that holds little else. In a frame, the value follows the path.
    fn share(&self, long_name: &[u8], value: &[u8]) -> Option<Arc<SharedContent>> {
        let batch = self.batch.filter(|batch| batch.allocated() <= value.len() + value.len() / WASTE_FRACTION)?;
        let Range { start, end } = range_within(batch.as_bytes(), value)?;
        let start = batch.as_bytes()[..start].strip_suffix(long_name)?.len();
        Some(Arc::new(SharedContent::InBatch(Arc::clone(batch), start.try_into().ok()?..end.try_into().ok()?)))
    }
}
