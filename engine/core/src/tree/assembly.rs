//! Makes a tree of loaded records: links children to their parents, and computes the index, the digest and the usage.
//!
//! Only parents are handled serially. The records are visited once, in parts that workers share, and in the order of
//! their slots: a walk from the root would wait for memory at every step.

use super::acl_table::AclTable;
use super::index::PathIndex;
use super::loader::LoadError;
use super::node::{NONE, ROOT, Slot};
use super::path::{PathHash, ROOT_HASH, child_hash};
use super::reap::Reapable;
use super::slab::{CHUNK, Part, Slab};
use super::{Tree, Usage, digest, sequences};
use hashbrown::HashMap;
use ringkeeper_base::workers::Workers;
use std::collections::BTreeMap;

/// A node that has children.
#[derive(Clone, Copy)]
struct Parent {
    slot: Slot,
    /// The child of the root at or above it; the root for the root.
    top: Slot,
    hash: PathHash,
    /// [`UNKNOWN`] until the hash is computed.
    path_len: u64,
}

const UNKNOWN: u64 = u64::MAX;

/// The children of one parent within one part, linked to each other.
struct Siblings {
    parent: Slot,
    oldest: Slot,
    youngest: Slot,
    count: u32,
    /// See [`Parent::top`].
    top: Slot,
    /// Bytes of their paths and data.
    bytes: u64,
}

/// What a part adds to the tree.
#[derive(Default)]
struct PartSummary {
    siblings: Vec<Siblings>,
    busy_parents: Vec<Slot>,
    digest: u64,
}

/// Completes a tree that has its records, ACLs, sessions and ephemerals. `ids` and `parent_ids` are the snapshot's ids,
/// by slot.
pub(super) fn assemble(
    tree: &mut Tree,
    ids: &[u32],
    parent_ids: Vec<u32>,
    workers: &dyn Workers,
) -> Result<(), LoadError> {
    // One number for each slot: first its parent's id, then that parent's index in `parents`, then its own hash.
    let mut numbers = parent_ids;
    let mut parents = find_parents(&tree.slab, ids, &mut numbers)?;
    hash_parents(&tree.slab, &numbers, &mut parents)?;
    if let Some((_, slots)) = tree.ephemerals.iter().find(|(session, _)| !tree.sessions.contains_key(session)) {
        let id = slots.first().map_or(ROOT, |slot| ids[*slot as usize]);
        return Err(LoadError::Structure { what: "the owning session does not exist", id });
    }

    let part_len = ids.len().div_ceil(workers.count()).next_multiple_of(CHUNK);
    let parts = tree.slab.parts(part_len).zip(numbers.chunks_mut(part_len));
    for part in workers.map(parts, |(part, numbers)| link_part(part, numbers, &parents, &tree.acls, &tree.reap)) {
        tree.digest = tree.digest.wrapping_add(part.digest);
        tree.busy_parents.extend(part.busy_parents);
        for namespace in part.siblings.chunk_by(|one, next| one.top == next.top) {
            let mut usage = Usage::default();
            for siblings in namespace {
                link_to_parent(&mut tree.slab, siblings);
                usage.add(Usage { znodes: siblings.count.into(), bytes: siblings.bytes as i64 });
            }
            tree.count_loaded(namespace[0].top, usage);
        }
    }
    tree.count_loaded(ROOT, Usage { znodes: 1, bytes: 1 + tree.slab[ROOT].data_len() as i64 });
    drop(parents);

    let slab = &tree.slab;
    let is_same_path = |a: Slot, b: Slot| slab[a].parent == slab[b].parent && slab[a].name() == slab[b].name();
    tree.index = PathIndex::of(&numbers, workers, &is_same_path)
        .map_err(|slot| LoadError::Structure { what: "duplicate path", id: ids[slot as usize] })?;
    Ok(())
}

/// Returns the parents, the root first, and replaces the ids in `numbers` by indexes of that list.
fn find_parents(slab: &Slab, ids: &[u32], numbers: &mut [u32]) -> Result<Vec<Parent>, LoadError> {
    let slots = SlotsById::new(ids)?;
    let mut parents = vec![Parent { slot: ROOT, top: ROOT, hash: ROOT_HASH, path_len: 0 }];
    // By slot. Zero stands for the root and for leaves, so that the pages of leaves are never touched.
    let mut indexes = vec![0; ids.len()];
    // Siblings are often neighbours.
    let mut at = 1;
    for siblings in numbers[1..].chunk_by_mut(|a, b| a == b) {
        let wrong = |what| LoadError::Structure { what, id: ids[at] };
        let slot = slots.get(siblings[0]).ok_or_else(|| wrong("missing parent"))?;
        let index = &mut indexes[slot as usize];
        if *index == 0 && slot != ROOT {
            if slab[slot].is_ephemeral() {
                return Err(wrong("ephemeral parent"));
            }
            *index = parents.len() as u32;
            parents.push(Parent { slot, top: slot, hash: 0, path_len: UNKNOWN });
        }
        siblings.fill(*index);
        at += siblings.len();
    }
    Ok(parents)
}

/// Computes the hash and length of each parent's path, and its namespace.
fn hash_parents(slab: &Slab, parent_indexes: &[u32], parents: &mut [Parent]) -> Result<(), LoadError> {
    let mut below = Vec::new();
    for mut at in 0..parents.len() {
        while parents[at].path_len == UNKNOWN {
            below.push(at);
            if below.len() > parents.len() {
                // These nodes form a cycle, each the parent of the next.
                return Err(LoadError::Structure { what: "znodes unreachable from the root", id: ROOT });
            }
            at = parent_indexes[parents[at].slot as usize] as usize;
        }
        while let Some(child) = below.pop() {
            let (above, name) = (parents[at], slab[parents[child].slot].name());
            parents[child].hash = child_hash(above.hash, name);
            parents[child].path_len = above.path_len + 1 + name.len() as u64;
            if above.slot != ROOT {
                parents[child].top = above.top;
            }
            at = child;
        }
    }
    Ok(())
}

/// Links the siblings within a part, and replaces the parents' indexes in `numbers` by the low halves of path hashes.
fn link_part(
    mut part: Part<'_>,
    numbers: &mut [u32],
    parents: &[Parent],
    acls: &AclTable,
    reap: &Reapable,
) -> PartSummary {
    let mut summary = PartSummary::default();
    let mut by_parent: HashMap<Slot, u32> = HashMap::new();
    for (slot, number) in (part.first..).zip(numbers) {
        let node = part.record(slot);
        let (mut hash, mut older) = (ROOT_HASH, NONE);
        if slot != ROOT {
            let parent = &parents[*number as usize];
            hash = child_hash(parent.hash, node.name());
            let at = *by_parent.entry(parent.slot).or_insert_with(|| {
                let Parent { slot: parent, top, .. } = *parent;
                summary.siblings.push(Siblings { parent, oldest: slot, youngest: NONE, count: 0, top, bytes: 0 });
                summary.siblings.len() as u32 - 1
            });
            let siblings = &mut summary.siblings[at as usize];
            older = std::mem::replace(&mut siblings.youngest, slot);
            siblings.count += 1;
            siblings.bytes += parent.path_len + (1 + node.name_len() + node.data_len()) as u64;
            (node.parent, node.next) = (parent.slot, older);
        }
        summary.digest = summary.digest.wrapping_add(digest::of_node(hash, node, reap.kind_of(slot, node), acls));
        if sequences::is_tracked(node.create_count) {
            summary.busy_parents.push(slot);
        }
        *number = hash as u32;
        if older != NONE {
            part.record(older).prev = slot;
        }
    }
    summary
}

/// Makes `siblings` the youngest children of their parent.
fn link_to_parent(slab: &mut Slab, siblings: &Siblings) {
    let parent = &mut slab[siblings.parent];
    let (older, count) = (parent.first_child(), parent.child_count());
    parent.set_children(siblings.youngest, count + siblings.count);
    if older != NONE {
        slab[older].prev = siblings.oldest;
        slab[siblings.oldest].next = older;
    }
}

/// Maps the snapshot's ids to slots. Ids are a slab's slots and so nearly always dense; only then do they index an
/// array, whose size the number of nodes bounds.
enum SlotsById {
    Dense(Vec<Slot>),
    Sparse(BTreeMap<u32, Slot>),
}

impl SlotsById {
    fn new(ids: &[u32]) -> Result<SlotsById, LoadError> {
        let span = ids.iter().max().map_or(0, |max| *max as usize + 1);
        let is_sparse = span > ids.len().saturating_mul(8);
        let mut by_id = if is_sparse { SlotsById::Sparse(BTreeMap::new()) } else { SlotsById::Dense(vec![NONE; span]) };
        for (slot, &id) in ids.iter().enumerate() {
            let is_duplicate = match &mut by_id {
                SlotsById::Dense(slots) => std::mem::replace(&mut slots[id as usize], slot as Slot) != NONE,
                SlotsById::Sparse(slots) => slots.insert(id, slot as Slot).is_some(),
            };
            if is_duplicate {
                return Err(LoadError::Structure { what: "duplicate znode ID", id });
            }
        }
        Ok(by_id)
    }

    fn get(&self, id: u32) -> Option<Slot> {
        match self {
            SlotsById::Dense(slots) => slots.get(id as usize).copied().filter(|slot| *slot != NONE),
            SlotsById::Sparse(slots) => slots.get(&id).copied(),
        }
    }
}
