//! Lists the watch table in slices.

use super::{Positions, WatchTable};
use crate::listing::{ENTRY, Slice};
use crate::work::{self, Budget};

/// Position in a listing of all watches. The default is its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchCursor {
    entry: usize,
    /// Number of the entry's watchers that are not listed yet; `None`: all.
    left: Option<usize>,
}

impl WatchTable {
    /// Lists watched paths with at most `most` watchers each. `watcher` converts a connection slot, or skips it. A path
    /// with many watchers appears in several slices.
    pub(crate) fn list<T>(
        &self,
        from: WatchCursor,
        most: usize,
        budget: &mut Budget,
        watcher: impl Fn(u32) -> Option<T>,
    ) -> Slice<(String, Vec<T>), WatchCursor> {
        let (mut entries, mut at) = (Vec::new(), from);
        while let Some(entry) = self.entries.get(at.entry) {
            // Backwards: a removal moves the last watcher to a lower position, so none can pass the cursor unseen.
            let mut left = at.left.unwrap_or(usize::MAX).min(entry.watchers.len());
            let mut watchers = Vec::new();
            budget.charge(work::NODE);
            while left > 0 && watchers.len() < most {
                left -= 1;
                watchers.extend(watcher(entry.watchers[left].conn));
                budget.charge(work::NODE);
                if budget.is_exhausted() {
                    break;
                }
            }
            at = match left > 0 && watchers.len() < most {
                true => WatchCursor { left: Some(left), ..at },
                false => WatchCursor { entry: at.entry + 1, left: None },
            };
            if !watchers.is_empty() {
                budget.charge(2 * ENTRY + work::bytes(entry.path.len()));
                entries.push((entry.path.to_string(), watchers));
            }
            if budget.is_exhausted() {
                break;
            }
        }
        Slice { entries, next: (at.entry < self.entries.len()).then_some(at) }
    }

    /// Returns the paths that a connection watches, in no particular order.
    pub(crate) fn watched_by(&self, conn: u32) -> impl Iterator<Item = &str> {
        let slots = self.by_conn.get(&conn).into_iter().flat_map(Positions::slots);
        slots.map(|slot| &*self.entries[slot as usize].path)
    }
}
