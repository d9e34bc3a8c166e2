//! Makes a tree of loaded records: links children to their parents, and computes the index, the digest and the usage.
//!
//! A server must be able to load what it has accepted, so this needs hardly more memory than the finished tree. The
//! index comes last, and until then the tables together take less than its 16 bytes for each znode.
//!
//! The records are visited in the order of their slots: a walk from the root would wait for memory at every step.

use super::index::PathIndex;
use super::loader::LoadError;
use super::node::{NONE, NodeRecord, ROOT, Slot};
use super::path::{PathHash, ROOT_HASH, child_hash};
use super::prefetch::{GROUP, prefetch_record};
use super::slab::Slab;
use super::usage::Footprint;
use super::{Tree, digest, sequences};
use hashbrown::HashMap;
use ringkeeper_base::workers::Workers;

/// Slots that a worker hashes at a time, which bounds the size of its summary.
const PART_SLOTS: usize = 1 << 15;

/// What the children of a node need to know of its path. Until the nodes are linked, each parent keeps this in its own
/// link fields: a table would take a third as much as a tree of empty directories.
#[derive(Clone, Copy)]
struct Place {
    hash: PathHash,
    path_len: u32,
    /// The child of the root at or above the node; the root for the root.
    top: Slot,
}

impl Place {
    fn is_stored(slab: &Slab, slot: Slot) -> bool {
        slot == ROOT || slab[slot].prev() != NONE
    }

    fn stored(slab: &Slab, slot: Slot) -> Place {
        if slot == ROOT {
            return Place { hash: ROOT_HASH, path_len: 0, top: ROOT };
        }
        let node = &slab[slot];
        let hash = (u64::from(node.child_count()) << 32) | u64::from(node.first_child());
        Place { hash, path_len: node.next(), top: node.prev() }
    }

    fn store(self, node: &mut NodeRecord) {
        node.set_children(self.hash as u32, (self.hash >> 32) as u32);
        node.set_next(self.path_len);
        node.set_prev(self.top);
    }

    #[inline]
    fn of_child(self, slot: Slot, name: &[u8]) -> Place {
        let path_len = self.path_len.saturating_add(1 + name.len() as u32);
        Place { hash: child_hash(self.hash, name), path_len, top: if self.top == ROOT { slot } else { self.top } }
    }
}

/// What a part of the slots adds to the tree.
#[derive(Default)]
struct PartSummary {
    /// By [`Place::top`] of the parent.
    usage: HashMap<Slot, Footprint>,
    busy_parents: Vec<Slot>,
    has_reapable: bool,
    digest: u64,
}

impl PartSummary {
    #[inline(always)]
    fn add(&mut self, tree: &Tree, slot: Slot, node: &NodeRecord, hash: PathHash) {
        self.digest = self.digest.wrapping_add(digest::of_node(hash, node, &tree.acls));
        self.has_reapable |= node.is_reapable();
        if sequences::is_tracked(node.create_count()) {
            self.busy_parents.push(slot);
        }
    }
}

/// Completes a tree that has its records, ACLs, sessions and ephemerals. `ids` and `parent_ids` are the snapshot's ids,
/// by slot.
pub(super) fn assemble(
    tree: &mut Tree,
    ids: Vec<u32>,
    parent_ids: Vec<u32>,
    workers: &dyn Workers,
) -> Result<(), LoadError> {
    let parents = find_parents(&ids, parent_ids)?;
    let with_children = store_places(&mut tree.slab, &parents, &ids)?;
    if let Some((_, slots)) = tree.ephemerals.iter().find(|(session, _)| !tree.sessions.contains_key(session)) {
        let id = slots.first().map_or(ROOT, |slot| ids[*slot as usize]);
        return Err(LoadError::Structure { what: "the owning session does not exist", id });
    }

    // The low halves of the paths' hashes take the place of the ids.
    let mut hashes = ids;
    let has_reapable = hash_nodes(tree, &parents, &mut hashes, workers);
    with_children.into_iter().for_each(|slot| tree.slab[slot].set_children(NONE, 0));
    link_nodes(tree, &parents);
    drop(parents);
    tree.count_loaded(ROOT, Footprint::of(1, &tree.slab[ROOT]));
    if has_reapable {
        let reapable = tree.slab.records_mut().filter(|(_, node)| node.is_reapable());
        reapable.for_each(|(slot, node)| tree.reap.enter(slot, node));
    }

    let slab = &tree.slab;
    let is_same_path = |a: Slot, b: Slot| slab[a].parent() == slab[b].parent() && slab[a].name() == slab[b].name();
    let index = PathIndex::of(hashes, workers, &is_same_path);
    tree.index = index.map_err(|slot| LoadError::DuplicatePath(tree.path_of(slot)))?;
    Ok(())
}

/// Replaces the ids of the parents by their slots.
fn find_parents(ids: &[u32], mut parents: Vec<u32>) -> Result<Vec<Slot>, LoadError> {
    let (slots, mut at) = (SlotsById::new(ids)?, 1);
    // Siblings are often neighbours.
    for siblings in parents[1..].chunk_by_mut(|a, b| a == b) {
        let slot =
            slots.get(siblings[0]).ok_or_else(|| LoadError::Structure { what: "missing parent", id: ids[at] })?;
        siblings.fill(slot);
        at += siblings.len();
    }
    Ok(parents)
}

/// Stores the [`Place`] of each node that has children, apart from the root. Returns those nodes.
fn store_places(slab: &mut Slab, parents: &[Slot], ids: &[u32]) -> Result<Vec<Slot>, LoadError> {
    let mut stored = Vec::new();
    for first in (1..parents.len()).filter(|at| parents[*at] != parents[at - 1]) {
        let (known, mut child) = (stored.len(), first);
        while !Place::is_stored(slab, parents[child]) {
            if slab[parents[child]].is_ephemeral() {
                return Err(LoadError::Structure { what: "ephemeral parent", id: ids[child] });
            }
            if stored.len() == parents.len() {
                // These nodes form a cycle, each the parent of the next.
                return Err(LoadError::Structure { what: "znodes unreachable from the root", id: ROOT });
            }
            stored.push(parents[child]);
            child = parents[child] as usize;
        }
        for slot in stored[known..].iter().copied().rev() {
            Place::stored(slab, parents[slot as usize]).of_child(slot, slab[slot].name()).store(&mut slab[slot]);
        }
    }
    Ok(stored)
}

/// Fills `hashes`, and adds the nodes to the digest and, apart from the root, to the usage. Returns true if there are
/// containers or TTL nodes.
fn hash_nodes(tree: &mut Tree, parents: &[Slot], hashes: &mut [u32], workers: &dyn Workers) -> bool {
    let mut root = PartSummary::default();
    root.add(tree, ROOT, &tree.slab[ROOT], ROOT_HASH);
    let (mut summaries, mut has_reapable) = (vec![root], false);
    let mut parts =
        (1..).step_by(PART_SLOTS).zip(parents[1..].chunks(PART_SLOTS).zip(hashes[1..].chunks_mut(PART_SLOTS)));
    while !summaries.is_empty() {
        for summary in summaries {
            tree.digest = tree.digest.wrapping_add(summary.digest);
            tree.busy_parents.extend(summary.busy_parents);
            summary.usage.into_iter().for_each(|(top, loaded)| tree.count_loaded(top, loaded));
            has_reapable |= summary.has_reapable;
        }
        let round = parts.by_ref().take(workers.count());
        summaries = workers.map(round, |(first, (parents, hashes))| hash_part(tree, first, parents, hashes));
    }
    has_reapable
}

fn hash_part(tree: &Tree, first: Slot, parents: &[Slot], hashes: &mut [u32]) -> PartSummary {
    let (mut summary, mut slots) = (PartSummary::default(), (first..).zip(hashes));
    for siblings in parents.chunk_by(|a, b| a == b) {
        let (above, mut usage) = (Place::stored(&tree.slab, siblings[0]), Footprint::default());
        for (slot, hash) in slots.by_ref().take(siblings.len()) {
            prefetch_parent(&tree.slab, parents, (slot - first) as usize);
            let node = &tree.slab[slot];
            let place = above.of_child(slot, node.name());
            summary.add(tree, slot, node, place.hash);
            usage += Footprint::of(place.path_len as usize, node);
            *hash = place.hash as u32;
        }
        *summary.usage.entry(above.top).or_default() += usage;
    }
    summary
}

fn link_nodes(tree: &mut Tree, parents: &[Slot]) {
    let mut slot = ROOT + 1;
    for siblings in parents[1..].chunk_by(|a, b| a == b) {
        prefetch_parent(&tree.slab, parents, slot as usize);
        let (parent, end) = (siblings[0], slot + siblings.len() as Slot);
        let (mut older, count) = (tree.slab[parent].first_child(), tree.slab[parent].child_count());
        tree.slab[parent].set_children(end - 1, count + siblings.len() as u32);
        if older != NONE {
            tree.slab[older].set_prev(slot);
        }
        while slot < end {
            let node = &mut tree.slab[slot];
            node.set_parent(parent);
            node.set_next(older);
            node.set_prev(if slot + 1 < end { slot + 1 } else { NONE });
            (older, slot) = (slot, slot + 1);
        }
    }
}

/// Loads the parents of the nodes that come soon after `at`. In a tree that has aged, neighbours have different ones.
#[inline(always)]
fn prefetch_parent(slab: &Slab, parents: &[Slot], at: usize) {
    if let Some(&[near, .., far]) = parents.get(at + GROUP / 2..=at + GROUP)
        && near != far
    {
        prefetch_record(&slab[far]);
        slab[near].prefetch_tail(false);
    }
}

/// Maps the snapshot's ids to slots, in at most eight bytes for each node. Ids are a slab's slots, and so dense unless
/// the tree has shrunk.
enum SlotsById {
    Dense(Vec<Slot>),
    /// Sorted.
    Sparse(Vec<(u32, Slot)>),
}

impl SlotsById {
    fn new(ids: &[u32]) -> Result<SlotsById, LoadError> {
        let duplicate = |id| Err(LoadError::Structure { what: "duplicate znode ID", id });
        let span = ids.iter().max().map_or(0, |max| *max as usize + 1);
        if span > 2 * ids.len() {
            let mut slots: Vec<(u32, Slot)> = ids.iter().copied().zip(0..).collect();
            slots.sort_unstable();
            return match slots.windows(2).find(|pair| pair[0].0 == pair[1].0) {
                Some(pair) => duplicate(pair[0].0),
                None => Ok(SlotsById::Sparse(slots)),
            };
        }
        let mut slots = vec![NONE; span];
        for (id, slot) in ids.iter().copied().zip(0..) {
            if std::mem::replace(&mut slots[id as usize], slot) != NONE {
                return duplicate(id);
            }
        }
        Ok(SlotsById::Dense(slots))
    }

    fn get(&self, id: u32) -> Option<Slot> {
        match self {
            SlotsById::Dense(slots) => slots.get(id as usize).copied().filter(|slot| *slot != NONE),
            SlotsById::Sparse(slots) => slots.binary_search_by_key(&id, |(id, _)| *id).ok().map(|at| slots[at].1),
        }
    }
}
