//! Storage of node records, in chunks of a fixed size that never move: growing costs one chunk and no copy.
//!
//! A new record goes into the first chunk with a vacant slot. So the records of a tree that has shrunk gather in few
//! chunks, and the memory of the others is freed.

use super::node::{NONE, NodeRecord, Slot};
use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};

const CHUNK_BITS: u32 = 11;
/// Records of one chunk: 128 KiB.
const CHUNK: usize = 1 << CHUNK_BITS;

/// A record in a cache line of its own.
#[derive(Clone)]
#[repr(align(64))]
pub(super) struct Aligned(pub NodeRecord);

#[derive(Clone)]
struct Chunk {
    /// Slots that have been used since the chunk was last empty.
    records: Vec<Aligned>,
    /// Start of the list of vacant slots among them, the last one freed first.
    first_vacant: Slot,
    occupied: u32,
}

const UNUSED: Chunk = Chunk { records: Vec::new(), first_vacant: NONE, occupied: 0 };

/// Records by slot. Equal sequences of calls give equal slots.
#[derive(Clone)]
pub(super) struct Slab {
    chunks: Vec<Chunk>,
    /// Chunks that are not full.
    with_room: BTreeSet<usize>,
    /// The chunk that was emptied last. It keeps its memory, or a lock at the border of a chunk would allocate it each time.
    emptied: usize,
    occupied: usize,
    /// Stands in for the records of freed chunks.
    vacant: NodeRecord,
}

/// Returns the number of a slot's chunk, and its index there.
fn split(slot: Slot) -> (usize, usize) {
    ((slot >> CHUNK_BITS) as usize, slot as usize & (CHUNK - 1))
}

impl Slab {
    pub fn new() -> Slab {
        let vacant = NodeRecord::vacant(NONE);
        Slab { chunks: Vec::new(), with_room: BTreeSet::new(), emptied: 0, occupied: 0, vacant }
    }

    pub fn len(&self) -> usize {
        self.occupied
    }

    /// Returns `None` for a slot without a record, not even a vacant one.
    pub fn get(&self, slot: Slot) -> Option<&NodeRecord> {
        let (chunk, at) = split(slot);
        self.chunks.get(chunk)?.records.get(at).map(|aligned| &aligned.0)
    }

    /// Returns a slot above all those in use.
    pub fn limit(&self) -> Slot {
        self.chunks.last().map_or(0, |last| ((self.chunks.len() - 1) * CHUNK + last.records.len()) as Slot)
    }

    /// Returns the next slot that a walk must visit, which skips the rest of a chunk without records.
    pub fn after(&self, slot: Slot) -> Slot {
        if self.get(slot).is_some() { slot + 1 } else { (slot | (CHUNK as Slot - 1)).saturating_add(1) }
    }

    /// Returns all records with their slots, vacant ones included.
    pub fn records_mut(&mut self) -> impl Iterator<Item = (Slot, &mut NodeRecord)> {
        let chunks = self.chunks.iter_mut().enumerate();
        chunks.flat_map(|(number, chunk)| {
            ((number * CHUNK) as Slot..).zip(chunk.records.iter_mut().map(|aligned| &mut aligned.0))
        })
    }

    pub fn insert(&mut self, record: NodeRecord) -> Slot {
        let number = self.first_with_room();
        let chunk = &mut self.chunks[number];
        let mut slot = chunk.first_vacant;
        if slot == NONE {
            slot = (number * CHUNK + chunk.records.len()) as Slot;
            assert!(slot != NONE, "the slab is full: 2^32 nodes");
            chunk.records.push(Aligned(record));
        } else {
            chunk.first_vacant = std::mem::replace(&mut chunk.records[split(slot).1].0, record).next();
        }
        self.occupy(number, 1);
        slot
    }

    /// Returns the chunk for the next record, with memory for all of its slots.
    fn first_with_room(&mut self) -> usize {
        let number = self.with_room.first().copied().unwrap_or_else(|| {
            self.with_room.insert(self.chunks.len());
            self.chunks.push(UNUSED);
            self.chunks.len() - 1
        });
        let records = &mut self.chunks[number].records;
        records.reserve_exact(CHUNK - records.len());
        number
    }

    fn occupy(&mut self, number: usize, slots: usize) {
        self.occupied += slots;
        self.chunks[number].occupied += slots as u32;
        if self.chunks[number].occupied as usize == CHUNK {
            self.with_room.remove(&number);
        }
    }

    pub fn remove(&mut self, slot: Slot) -> NodeRecord {
        let (number, at) = split(slot);
        let chunk = &mut self.chunks[number];
        let record = std::mem::replace(&mut chunk.records[at].0, NodeRecord::vacant(chunk.first_vacant));
        assert!(!record.is_vacant(), "slot {slot} is freed once");
        if chunk.occupied as usize == CHUNK {
            self.with_room.insert(number);
        }
        (chunk.first_vacant, chunk.occupied) = (slot, chunk.occupied - 1);
        self.occupied -= 1;
        if chunk.occupied == 0 {
            chunk.records.clear();
            chunk.first_vacant = NONE;
            let before = std::mem::replace(&mut self.emptied, number);
            if before != number && self.chunks[before].occupied == 0 {
                self.chunks[before] = UNUSED;
            }
        }
        record
    }

    /// Allocates the next `count` slots of a slab from which nothing was removed. [`Slab::unfilled`] gives them records.
    pub fn reserve(&mut self, mut count: usize) {
        while count > 0 {
            let number = self.first_with_room();
            let slots = count.min(CHUNK - self.chunks[number].occupied as usize);
            self.occupy(number, slots);
            count -= slots;
        }
    }

    /// Returns, in order, the chunks to which records must be pushed after [`Slab::reserve`], and how many.
    pub fn unfilled(&mut self) -> impl Iterator<Item = (&mut Vec<Aligned>, usize)> {
        let missing = |chunk: &Chunk| chunk.occupied as usize - chunk.records.len();
        let first = self.chunks.partition_point(|chunk| missing(chunk) == 0);
        self.chunks[first..].iter_mut().map(move |chunk| {
            let count = missing(chunk);
            (&mut chunk.records, count)
        })
    }
}

impl Index<Slot> for Slab {
    type Output = NodeRecord;

    fn index(&self, slot: Slot) -> &NodeRecord {
        self.get(slot).unwrap_or(&self.vacant)
    }
}

impl IndexMut<Slot> for Slab {
    fn index_mut(&mut self, slot: Slot) -> &mut NodeRecord {
        let (chunk, at) = split(slot);
        &mut self.chunks[chunk].records[at].0
    }
}

#[cfg(test)]
mod tests {
    use super::super::NodeState;
    use super::*;

    fn record(name: &str) -> NodeRecord {
        NodeRecord::new(&NodeState { name, ..NodeState::default() })
    }

    fn filled(count: Slot) -> Slab {
        let mut slab = Slab::new();
        (0..count).for_each(|n| assert_eq!(slab.insert(record(&n.to_string())), n));
        slab
    }

    #[test]
    fn freed_slots_are_used_again_from_the_first_chunk_on() {
        let mut slab = filled(5000);
        assert_eq!((slab.len(), slab.limit()), (5000, 5000));
        for n in [7, 4999, 2048] {
            assert_eq!(slab.remove(n).name(), n.to_string().as_bytes());
            assert!(slab[n].is_vacant());
        }
        assert_eq!((slab.len(), slab.limit()), (4997, 5000));
        assert_eq!(["a", "b", "c", "d"].map(|name| slab.insert(record(name))), [7, 2048, 4999, 5000]);
        assert_eq!(slab[2048].name(), b"b");
    }

    #[test]
    fn empty_chunks_are_freed_except_for_one() {
        let (count, kept) = (10 * CHUNK as Slot, 5 * CHUNK as Slot + 3);
        let mut slab = filled(count);
        (0..count).filter(|slot| *slot != kept).for_each(|slot| drop(slab.remove(slot)));
        assert_eq!(slab.chunks.iter().map(|chunk| chunk.records.capacity()).sum::<usize>(), 2 * CHUNK);
        assert!(slab[3].is_vacant() && !slab[kept].is_vacant());
        let walk: Vec<Slot> =
            std::iter::successors(Some(0), |slot| Some(slab.after(*slot))).take_while(|slot| *slot < count).collect();
        assert!(walk.contains(&kept) && walk.len() == CHUNK + 9, "{} slots were visited", walk.len());
        let refilled: BTreeSet<Slot> = (1..count).map(|_| slab.insert(record("new"))).collect();
        assert_eq!(refilled, (0..count).filter(|slot| *slot != kept).collect());
    }
}
