//! Loads the znodes of coming transactions into the CPU's cache.
//!
//! A lookup reads a bucket, then a record, then its tail, and each read waits for the one before. In a busy server all three miss
//! the cache. Done for a group of znodes step by step, the misses of each step overlap.

use super::Tree;
use super::node::{NONE, NodeRecord, Slot};
use super::path::{PathHash, PathHashes};

/// Number of znodes in a group: about as many as the CPU has loads in flight.
pub(crate) const GROUP: usize = 16;
const CACHE_LINE: usize = 64;
/// Most bytes of a value that are loaded. The CPU recognizes a longer run by itself.
const DATA_BYTES: usize = 1024;

/// What is known about where a znode is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NodeLocation {
    pub hash: PathHash,
    /// Its slot, if that is certain; otherwise [`NodeLocation::UNKNOWN`].
    pub slot: Slot,
}

impl NodeLocation {
    pub const UNKNOWN: Slot = NONE;

    pub fn of(hash: PathHash) -> NodeLocation {
        NodeLocation { hash, slot: NodeLocation::UNKNOWN }
    }
}

impl From<PathHashes> for NodeLocation {
    fn from(hashes: PathHashes) -> NodeLocation {
        NodeLocation::of(hashes.own)
    }
}

#[inline]
fn prefetch_line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a hint, which neither reads nor faults; every x86-64 CPU has the instruction.
    unsafe {
        core::arch::x86_64::_mm_prefetch::<{ core::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: a hint, which neither reads nor faults.
    unsafe {
        core::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags));
    }
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    let _ = address;
}

#[inline]
pub(super) fn prefetch<T: ?Sized>(value: &T) {
    let (start, bytes) = (core::ptr::from_ref(value).cast::<u8>(), size_of_val(value).min(DATA_BYTES));
    let mut offset = 0;
    while offset < bytes {
        prefetch_line(start.wrapping_add(offset));
        offset += CACHE_LINE;
    }
    // The value need not begin with a line.
    if align_of_val(value) < CACHE_LINE && bytes > 0 {
        prefetch_line(start.wrapping_add(bytes - 1));
    }
}

/// A record in the slab is exactly one line.
#[inline]
pub(super) fn prefetch_record(record: &NodeRecord) {
    prefetch_line(core::ptr::from_ref(record).cast());
}

impl Tree {
    /// Loads what a walk through the slots needs soon: a record, and the tail of one that was loaded before.
    #[inline]
    pub(super) fn prefetch_ahead_of(&self, slot: Slot) {
        let ahead = |groups: Slot| self.slab.get(slot.saturating_add(groups * GROUP as Slot));
        ahead(2).into_iter().for_each(prefetch_record);
        ahead(1).into_iter().for_each(|record| record.prefetch_tail(true));
    }

    /// Loads the first [`GROUP`] of these znodes, if they exist, and `with_data` their values too.
    pub(crate) fn prefetch(&self, places: impl Iterator<Item = NodeLocation>, with_data: bool) {
        let (mut group, mut count) = ([NodeLocation::of(0); GROUP], 0);
        for (place, next) in group.iter_mut().zip(places) {
            (*place, count) = (next, count + 1);
            if next.slot == NodeLocation::UNKNOWN {
                self.index.prefetch(next.hash);
            }
        }
        if count < 2 {
            return;
        }
        for place in &mut group[..count] {
            if place.slot == NodeLocation::UNKNOWN {
                place.slot = self.index.find(place.hash, |_| true).unwrap_or(NONE);
            }
            if let Some(record) = self.slab.get(place.slot) {
                prefetch_record(record);
            }
        }
        for record in group[..count].iter().filter_map(|place| self.slab.get(place.slot)) {
            if let Some(parent) = self.slab.get(record.parent()) {
                prefetch_record(parent);
            }
            record.prefetch_tail(with_data);
        }
    }
}
