//! The parents that have used the most sequence numbers. Each create below a parent takes one, sequential or not. At
//! 2^31 - 1 the counter stops, as in ZooKeeper, and sequential creates are rejected.

use super::Tree;
use std::cmp::Reverse;

/// Counters are tracked from here on. It takes so many creates to get there that few parents ever do.
const TRACKED_FROM: u32 = 1 << 24;

/// ZooKeeper 3.4 let counters wrap, so an imported one may be negative. That counts as beyond the limit.
pub(super) fn is_tracked(create_count: i32) -> bool {
    create_count.cast_unsigned() >= TRACKED_FROM
}

impl Tree {
    /// Returns the paths and counters of up to `most` parents, the highest first. Low counters are left out.
    pub fn highest_sequences(&self, most: usize) -> Vec<(String, u32)> {
        let counter = |slot: &u32| (Reverse(self.slab[*slot].create_count().cast_unsigned()), *slot);
        let mut counters: Vec<_> = self.busy_parents.iter().map(counter).collect();
        counters.sort_unstable();
        counters.into_iter().take(most).map(|(Reverse(count), slot)| (self.path_of(slot), count)).collect()
    }
}
