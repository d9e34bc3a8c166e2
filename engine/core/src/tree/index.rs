//! Finds nodes, watched paths and ACLs by a hash: linear hashing, one cache line a bucket.
//!
//! The table grows by one bucket at a time, splitting the buckets in turn, so no insertion ever waits for more than one
//! split and growing needs no second copy of the table. Entries hold their hash: a split does not look at the nodes. A
//! bucket that is full before its turn comes chains to a spare one.
//!
//! It shrinks in the same way. Clients can choose names whose hashes collide; the cost is a longer chain for those
//! names.
//!
//! Source: Litwin, "Linear hashing: a new tool for file and table addressing", VLDB 1980.

use super::node::{NONE, ROOT, Slot};
use super::path::PathHash;
use ringkeeper_base::workers::{Workers, spare_addresses};
use smallvec::SmallVec;
use std::fmt;
use std::ops::Range;

const WIDTH: usize = 7;
/// Average number of entries in a bucket that the table aims at. A bucket about to be split has half as many again.
const TARGET: usize = 4;
const FIRST_BUCKETS: u32 = 16;
/// Most parts in which a table is built. Each part reads all hashes.
const MAX_PARTS: usize = 16;
/// Hashes whose buckets are loaded into the CPU's cache together.
const BATCH: usize = 128;

/// Returns true if two slots have the same path.
type IsSamePath<'a> = &'a (dyn Fn(Slot, Slot) -> bool + Sync);

/// Returns the bucket where the chain for a hash begins, in a table with `homes` buckets.
#[inline]
fn home_among(homes: u32, hash: u32) -> u32 {
    let below = 1 << homes.ilog2();
    let wide = hash & (u32::MAX >> (31 - homes.ilog2()));
    if wide < homes { wide } else { hash & (below - 1) }
}

/// 64 bytes, one cache line.
#[derive(Clone, Copy)]
#[repr(C, align(64))]
struct Bucket {
    /// Low halves of path hashes.
    hashes: [u32; WIDTH],
    slots: [Slot; WIDTH],
    len: u32,
    /// Next spare bucket of this chain, or `NONE`.
    next: u32,
}

const _: () = assert!(size_of::<Bucket>() == 64);
const EMPTY: Bucket = Bucket { hashes: [0; WIDTH], slots: [NONE; WIDTH], len: 0, next: NONE };

impl Bucket {
    fn entries(&self) -> impl Iterator<Item = (u32, Slot)> {
        let len = self.len as usize;
        self.hashes[..len].iter().copied().zip(self.slots[..len].iter().copied())
    }

    fn push(&mut self, hash: u32, slot: Slot) {
        let at = self.len as usize;
        (self.hashes[at], self.slots[at]) = (hash, slot);
        self.len += 1;
    }

    fn is_full(&self) -> bool {
        self.len as usize == WIDTH
    }
}

/// Buckets in chunks that never move.
#[derive(Clone, Default)]
struct Buckets {
    chunks: Vec<Vec<Bucket>>,
    len: u32,
}

impl Buckets {
    /// 256 KiB a chunk: large enough for the allocator to keep it apart from the nodes' small pieces.
    const CHUNK_BITS: u32 = 12;
    const CHUNK: usize = 1 << Buckets::CHUNK_BITS;

    fn empty(len: usize, workers: &dyn Workers) -> Buckets {
        let chunk = |first| {
            let (mut chunk, len) = (Vec::with_capacity(Buckets::CHUNK), Buckets::CHUNK.min(len - first));
            workers.prefault(spare_addresses(&chunk, len));
            chunk.resize(len, EMPTY);
            chunk
        };
        Buckets { chunks: (0..len).step_by(Buckets::CHUNK).map(chunk).collect(), len: len as u32 }
    }

    fn push(&mut self) -> u32 {
        if self.chunks.last().is_none_or(|last| last.len() == Buckets::CHUNK) {
            self.chunks.push(Vec::with_capacity(Buckets::CHUNK));
        }
        self.chunks.last_mut().expect("a chunk with room was just made").push(EMPTY);
        self.len += 1;
        self.len - 1
    }

    fn pop(&mut self) {
        self.len -= 1;
        self.chunks.pop_if(|last| last.pop().is_some() && last.is_empty());
    }

    fn get(&self, at: u32) -> &Bucket {
        &self.chunks[(at >> Buckets::CHUNK_BITS) as usize][at as usize & (Buckets::CHUNK - 1)]
    }

    fn get_mut(&mut self, at: u32) -> &mut Bucket {
        &mut self.chunks[(at >> Buckets::CHUNK_BITS) as usize][at as usize & (Buckets::CHUNK - 1)]
    }
}

/// Place of a bucket: in the table, or among the spare ones.
#[derive(Clone, Copy)]
enum BucketLocation {
    Home(u32),
    Spare(u32),
}

/// Maps path hashes to slots. Hashes can collide, so the caller checks each candidate.
#[derive(Clone)]
pub(crate) struct PathIndex {
    homes: Buckets,
    spares: Buckets,
    /// The first spare bucket that no chain uses.
    free: u32,
    len: usize,
}

impl Default for PathIndex {
    fn default() -> PathIndex {
        PathIndex::new()
    }
}

impl fmt::Debug for PathIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PathIndex").field("len", &self.len).finish_non_exhaustive()
    }
}

impl PathIndex {
    pub fn new() -> PathIndex {
        let mut index = PathIndex { homes: Buckets::default(), spares: Buckets::default(), free: NONE, len: 0 };
        for _ in 0..FIRST_BUCKETS {
            index.homes.push();
        }
        index
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Builds the table of all slots but the root's, from the low halves of their hashes. Each worker fills a range of
    /// buckets.
    ///
    /// # Errors
    /// A slot that has the same path as another one.
    pub fn of(hashes: Vec<u32>, workers: &dyn Workers, is_same_path: IsSamePath<'_>) -> Result<PathIndex, Slot> {
        let homes = FIRST_BUCKETS.max((hashes.len() - 1).div_ceil(TARGET) as u32);
        let part_len = homes.div_ceil(workers.count().min(MAX_PARTS) as u32).next_multiple_of(Buckets::CHUNK as u32);
        let ranges = (0..homes).step_by(part_len as usize).map(|first| first..homes.min(first + part_len));
        let mut index =
            PathIndex { homes: Buckets::default(), spares: Buckets::default(), free: NONE, len: hashes.len() - 1 };
        let mut overflow = Vec::new();
        for part in workers.map(ranges, |range| fill_buckets(range, homes, &hashes, is_same_path, workers)) {
            let (buckets, entries) = part?;
            index.homes.chunks.extend(buckets.chunks);
            index.homes.len += buckets.len;
            overflow.push(entries);
        }
        drop(hashes);
        for batch in overflow.iter().flat_map(|entries| entries.chunks(BATCH)) {
            batch.iter().for_each(|(hash, _)| index.prefetch((*hash).into()));
            for (hash, slot) in batch.iter().copied() {
                if index.find(hash.into(), |other| is_same_path(slot, other)).is_some() {
                    return Err(slot);
                }
                index.put(index.home(hash), hash, slot);
            }
        }
        Ok(index)
    }

    pub fn find(&self, hash: PathHash, mut is_it: impl FnMut(Slot) -> bool) -> Option<Slot> {
        let low = hash as u32;
        let mut bucket = self.homes.get(self.home(low));
        loop {
            for (hash, slot) in bucket.entries() {
                if hash == low && is_it(slot) {
                    return Some(slot);
                }
            }
            if bucket.next == NONE {
                return None;
            }
            bucket = self.spares.get(bucket.next);
        }
    }

    pub fn prefetch(&self, hash: PathHash) {
        super::prefetch::prefetch(self.homes.get(self.home(hash as u32)));
    }

    /// Adds `slot`, which must not be in the table yet.
    pub fn insert(&mut self, hash: PathHash, slot: Slot) {
        let low = hash as u32;
        self.put(self.home(low), low, slot);
        self.len += 1;
        if self.len > self.homes.len as usize * TARGET {
            self.split();
        }
    }

    pub fn remove(&mut self, hash: PathHash, slot: Slot) {
        let home = self.home(hash as u32);
        let (mut before, mut at) = (BucketLocation::Home(home), BucketLocation::Home(home));
        let (found, index) = loop {
            let bucket = self.bucket(at);
            if let Some(index) = bucket.entries().position(|(_, other)| other == slot) {
                break (at, index);
            }
            assert!(bucket.next != NONE, "every node is in the index");
            (before, at) = (at, BucketLocation::Spare(bucket.next));
        };
        // The last entry of the chain replaces the removed one.
        while self.bucket(at).next != NONE {
            (before, at) = (at, BucketLocation::Spare(self.bucket(at).next));
        }
        let last = self.bucket_mut(at);
        last.len -= 1;
        let end = last.len as usize;
        let (moved, is_empty) = ((last.hashes[end], last.slots[end]), end == 0);
        let target = self.bucket_mut(found);
        (target.hashes[index], target.slots[index]) = moved;
        if let (true, BucketLocation::Spare(spare)) = (is_empty, at) {
            self.bucket_mut(before).next = NONE;
            self.free_spare(spare);
        }
        self.len -= 1;
        if self.homes.len > FIRST_BUCKETS && self.len < self.homes.len as usize * TARGET / 2 {
            self.merge();
        }
    }

    /// Returns the bucket where the chain for a hash begins.
    fn home(&self, hash: u32) -> u32 {
        home_among(self.homes.len, hash)
    }

    fn bucket(&self, at: BucketLocation) -> &Bucket {
        match at {
            BucketLocation::Home(at) => self.homes.get(at),
            BucketLocation::Spare(at) => self.spares.get(at),
        }
    }

    fn bucket_mut(&mut self, at: BucketLocation) -> &mut Bucket {
        match at {
            BucketLocation::Home(at) => self.homes.get_mut(at),
            BucketLocation::Spare(at) => self.spares.get_mut(at),
        }
    }

    /// Adds an entry to the chain that begins at `home`. Only the last bucket of a chain has room.
    fn put(&mut self, home: u32, hash: u32, slot: Slot) {
        let mut at = BucketLocation::Home(home);
        while self.bucket(at).next != NONE {
            at = BucketLocation::Spare(self.bucket(at).next);
        }
        if self.bucket(at).is_full() {
            let spare = self.take_spare();
            self.bucket_mut(at).next = spare;
            at = BucketLocation::Spare(spare);
        }
        self.bucket_mut(at).push(hash, slot);
    }

    /// Adds one bucket, and moves the entries that belong there from the bucket whose turn it is.
    fn split(&mut self) {
        if self.homes.len == 1 << 31 {
            return;
        }
        let from = self.homes.len - (1 << self.homes.len.ilog2());
        let entries = self.take_chain(from);
        self.homes.push();
        entries.into_iter().for_each(|(hash, slot)| self.put(self.home(hash), hash, slot));
    }

    /// Undoes the last split.
    fn merge(&mut self) {
        let entries = self.take_chain(self.homes.len - 1);
        self.homes.pop();
        entries.into_iter().for_each(|(hash, slot)| self.put(self.home(hash), hash, slot));
    }

    /// Empties the chain that begins at `home`, and returns its entries.
    fn take_chain(&mut self, home: u32) -> SmallVec<(u32, Slot), { 2 * WIDTH }> {
        let mut entries = SmallVec::new();
        let home = std::mem::replace(self.homes.get_mut(home), EMPTY);
        entries.extend(home.entries());
        let mut next = home.next;
        while next != NONE {
            let spare = next;
            let bucket = self.spares.get(spare);
            entries.extend(bucket.entries());
            next = bucket.next;
            self.free_spare(spare);
        }
        entries
    }

    fn take_spare(&mut self) -> u32 {
        if self.free == NONE {
            return self.spares.push();
        }
        let spare = self.free;
        self.free = self.spares.get(spare).next;
        *self.spares.get_mut(spare) = EMPTY;
        spare
    }

    fn free_spare(&mut self, spare: u32) {
        *self.spares.get_mut(spare) = Bucket { next: self.free, ..EMPTY };
        self.free = spare;
    }
}

/// Returns the buckets of `range` in a table of `homes`, and the hashes and slots for which they have no room.
fn fill_buckets(
    range: Range<u32>,
    homes: u32,
    hashes: &[u32],
    is_same_path: IsSamePath<'_>,
    workers: &dyn Workers,
) -> Result<(Buckets, Vec<(u32, Slot)>), Slot> {
    let (mut buckets, mut overflow) = (Buckets::empty(range.len(), workers), Vec::new());
    let mut batch = [(ROOT, 0); BATCH];
    for (first, group) in (ROOT + 1..).step_by(BATCH).zip(hashes[1..].chunks(BATCH)) {
        let mut count = 0;
        // Without a branch, which could not be predicted.
        for (slot, hash) in (first..).zip(group) {
            let at = home_among(homes, *hash).wrapping_sub(range.start);
            batch[count] = (slot, at);
            count += usize::from(at < buckets.len);
        }
        batch[..count].iter().for_each(|(_, at)| super::prefetch::prefetch(buckets.get(*at)));
        for (slot, at) in batch[..count].iter().copied() {
            let (hash, bucket) = (hashes[slot as usize], buckets.get_mut(at));
            if bucket.is_full() {
                overflow.push((hash, slot));
            } else if bucket.entries().any(|(other_hash, other)| other_hash == hash && is_same_path(slot, other)) {
                return Err(slot);
            } else {
                bucket.push(hash, slot);
            }
        }
    }
    Ok((buckets, overflow))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Checks every hash and slot in the index, and the invariants of its chains.
    fn check(index: &PathIndex, expected: &BTreeMap<Slot, u64>) {
        let mut found = BTreeMap::new();
        let mut chained = 0;
        for home in 0..index.homes.len {
            let mut at = BucketLocation::Home(home);
            loop {
                let bucket = index.bucket(at);
                for (hash, slot) in bucket.entries() {
                    assert_eq!(index.home(hash), home);
                    assert_eq!(found.insert(slot, hash), None);
                }
                chained += u32::from(matches!(at, BucketLocation::Spare(_)));
                assert!(matches!(at, BucketLocation::Home(_)) || bucket.len > 0, "no empty spare bucket is chained");
                if bucket.next == NONE {
                    break;
                }
                assert!(bucket.is_full(), "only the last bucket of a chain has room");
                at = BucketLocation::Spare(bucket.next);
            }
        }
        assert_eq!(found, expected.iter().map(|(slot, hash)| (*slot, *hash as u32)).collect());
        let mut free = 0;
        let mut at = index.free;
        while at != NONE {
            free += 1;
            at = index.spares.get(at).next;
        }
        assert_eq!(chained + free, index.spares.len, "no spare bucket is lost");
        assert_eq!(index.len(), expected.len());
    }

    fn grow_and_shrink(hash_of: impl Fn(u32) -> u64, count: u32) {
        let mut index = PathIndex::new();
        let mut expected = BTreeMap::new();
        for slot in 0..count {
            index.insert(hash_of(slot), slot);
            expected.insert(slot, hash_of(slot));
            if slot % 3 == 0 {
                let gone = slot / 2;
                if let Some(hash) = expected.remove(&gone) {
                    index.remove(hash, gone);
                }
            }
            if slot % 97 == 0 {
                check(&index, &expected);
            }
        }
        check(&index, &expected);
        for slot in 0..count {
            let found = index.find(hash_of(slot), |other| other == slot);
            assert_eq!(found, expected.contains_key(&slot).then_some(slot));
        }
        for (slot, hash) in std::mem::take(&mut expected) {
            index.remove(hash, slot);
        }
        check(&index, &expected);
    }

    #[test]
    fn entries_are_found_through_growth_and_removal() {
        grow_and_shrink(|slot| super::super::path::child_hash(7, &slot.to_le_bytes()), 5000);
    }

    #[test]
    fn hashes_that_collide_only_make_chains_longer() {
        grow_and_shrink(|slot| u64::from(slot % 3), 800);
        grow_and_shrink(|_| u64::MAX, 300);
        grow_and_shrink(|slot| u64::from(slot) << 16, 2000);
    }

    #[test]
    fn load_factor_stays_near_its_target_while_the_table_grows() {
        let mut index = PathIndex::new();
        for slot in 0..100_000_u32 {
            index.insert(super::super::path::child_hash(1, &slot.to_le_bytes()), slot);
            if slot.is_multiple_of(5000) && slot > 0 {
                let entries = f64::from(slot + 1);
                let homes = f64::from(index.homes.len);
                assert!((entries / homes - TARGET as f64).abs() < 0.2 || index.homes.len == FIRST_BUCKETS);
                assert!(f64::from(index.spares.len) < homes * 0.15, "{} spare of {homes}", index.spares.len);
            }
        }
    }

    #[test]
    fn the_table_shrinks_with_its_entries() {
        let hash_of = |slot: Slot| super::super::path::child_hash(1, &slot.to_le_bytes());
        let mut index = PathIndex::new();
        (0..100_000).for_each(|slot| index.insert(hash_of(slot), slot));
        (100..100_000).for_each(|slot| index.remove(hash_of(slot), slot));
        check(&index, &(0..100).map(|slot| (slot, hash_of(slot))).collect());
        assert_eq!((index.homes.len, index.homes.chunks.len()), (50, 1));
    }
}
