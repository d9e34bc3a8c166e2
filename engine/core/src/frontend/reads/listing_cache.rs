//! Encoded child names of large parents, so that a herd of clients that list the same unchanged parent costs one
//! encoding.
//!
//! A listing is cached in chunks, each as soon as some read has produced it: reads that run side by side share the
//! work, too.

use crate::ids::{Instant, Stat};
use crate::tree::{Layout, NodeId, View};
use core::time::Duration;
use std::collections::BTreeMap;

/// Fewest children of a cached parent. Fewer are encoded as fast as they are looked up.
pub const MIN_CHILDREN: i32 = 64;
const MAX_BYTES: usize = 64 << 20;
const MAX_PARENTS: usize = 1_024;
/// A listing that was not used for one to two such periods is dropped.
const UNUSED: Duration = Duration::from_secs(10);

/// Identifies a parent's set of children: every create and delete below it changes the zxid or, at the maximum of the
/// sequence number, the count.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ChildVersion {
    pzxid: i64,
    children: i32,
    czxid: i64,
}

impl ChildVersion {
    pub fn of(stat: &Stat) -> ChildVersion {
        ChildVersion { pzxid: stat.pzxid, children: stat.num_children, czxid: stat.czxid }
    }
}

#[derive(Debug)]
pub struct Chunk {
    pub bytes: Box<[u8]>,
    /// The first child of the next chunk.
    pub next: Option<NodeId>,
}

#[derive(Debug)]
struct Listing {
    version: ChildVersion,
    chunks: Vec<Chunk>,
    bytes: usize,
    was_used: bool,
}

#[derive(Debug, Default)]
pub struct ListingCache {
    listings: BTreeMap<Box<str>, Listing>,
    bytes: usize,
    swept_at: Instant,
    layout: Layout,
}

impl ListingCache {
    pub fn get(&mut self, view: &View<'_>, path: &str, version: ChildVersion, index: usize) -> Option<&Chunk> {
        if self.layout.update(view) {
            self.clear();
        }
        let listing = self.listings.get_mut(path).filter(|listing| listing.version == version)?;
        listing.was_used = true;
        listing.chunks.get(index)
    }

    /// Adds a chunk if it continues the cached ones, or begins a newer listing. `bytes` are copied only then.
    pub fn offer(
        &mut self,
        (path, version, index): (&str, ChildVersion, usize),
        bytes: &[u8],
        next: Option<NodeId>,
        buffer_limit: usize,
    ) {
        let continues = match self.listings.get(path) {
            Some(listing) if listing.version == version => listing.chunks.len() == index,
            known => index == 0 && known.is_none_or(|listing| listing.version < version),
        };
        if !continues {
            return;
        }
        let former = self.listings.remove(path);
        self.bytes -= former.as_ref().map_or(0, |listing| listing.bytes);
        let empty = Listing { version, chunks: Vec::new(), bytes: path.len(), was_used: true };
        let mut listing = former.filter(|_| index > 0).unwrap_or(empty);
        let limit = MAX_BYTES.min(buffer_limit / 8);
        if listing.bytes + bytes.len() <= limit {
            listing.chunks.push(Chunk { bytes: bytes.into(), next });
            listing.bytes += bytes.len();
        }
        if self.bytes + listing.bytes > limit || self.listings.len() >= MAX_PARENTS {
            self.clear();
        }
        self.bytes += listing.bytes;
        self.listings.insert(path.into(), listing);
    }

    fn clear(&mut self) {
        self.listings.clear();
        self.bytes = 0;
    }

    pub fn tick(&mut self, now: Instant) {
        if now.since(self.swept_at) >= UNUSED {
            self.swept_at = now;
            self.listings.retain(|_, listing| core::mem::take(&mut listing.was_used));
            self.bytes = self.listings.values().map(|listing| listing.bytes).sum();
        }
    }
}
