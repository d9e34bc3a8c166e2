//! The paths that one connection watches.

use hashbrown::HashMap;
use smallvec::SmallVec;

/// One map covers 65,536 entries of the table, so it grows in about a millisecond.
const PAGE_BITS: u32 = 16;

/// Maps each watched entry of the table to the connection's position among its watchers.
#[derive(Debug, Default)]
pub(super) struct Positions {
    pages: SmallVec<HashMap<u32, u32>, 1>,
}

impl Positions {
    pub(super) fn len(&self) -> usize {
        self.pages.iter().map(HashMap::len).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pages.iter().all(HashMap::is_empty)
    }

    pub(super) fn get(&self, slot: u32) -> Option<u32> {
        self.pages.get((slot >> PAGE_BITS) as usize)?.get(&slot).copied()
    }

    /// Returns the map that has the entry, or would have it.
    pub(super) fn page_of(&mut self, slot: u32) -> &mut HashMap<u32, u32> {
        let page = (slot >> PAGE_BITS) as usize;
        if self.pages.len() <= page {
            self.pages.resize_with(page + 1, HashMap::new);
        }
        &mut self.pages[page]
    }

    /// Returns the watched entries, in no particular order.
    #[allow(clippy::disallowed_methods, reason = "no decision of the callers depends on the order")]
    pub(super) fn slots(&self) -> impl Iterator<Item = u32> {
        self.pages.iter().flat_map(|page| page.keys().copied())
    }
}
