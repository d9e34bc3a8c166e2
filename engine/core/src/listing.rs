//! Listings for operators, taken in slices of bounded work.
//!
//! The state may change between two slices. An entry that exists during the whole listing appears at least once; one
//! that is added or removed meanwhile may or may not appear. The caller sorts the entries and removes duplicates.

use crate::work::{self, Budget, Work};

/// Price of copying one entry, without its bytes. An entry usually costs a cache miss and an allocation.
pub const ENTRY: Work = 100;

/// A part of a listing.
#[derive(Debug)]
pub struct Slice<T, C> {
    pub entries: Vec<T>,
    /// Cursor of the next slice; `None` if this one is the last.
    pub next: Option<C>,
}

impl<T, C> Slice<T, C> {
    /// Takes entries until the budget is exhausted, and at least one. `entry` converts an item and returns the work
    /// beyond [`ENTRY`]; `cursor` returns the position of the first item that is left.
    pub fn take<I>(
        items: impl IntoIterator<Item = I>,
        budget: &mut Budget,
        cursor: impl FnOnce(I) -> C,
        mut entry: impl FnMut(I) -> (Option<T>, Work),
    ) -> Slice<T, C> {
        let (mut items, mut entries) = (items.into_iter(), Vec::new());
        for item in items.by_ref() {
            let (entry, work) = entry(item);
            entries.extend(entry);
            budget.charge(ENTRY + work);
            if budget.is_exhausted() {
                break;
            }
        }
        Slice { entries, next: items.next().map(cursor) }
    }
}

/// Returns the price of building or looking up a path, which may visit a znode for every two bytes.
pub fn path_work(path: &str) -> Work {
    work::bytes(path.len()) + work::NODE * path.bytes().filter(|byte| *byte == b'/').count() as Work
}
