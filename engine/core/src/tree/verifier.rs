//! Recomputes a snapshot's digest from its records, without building a tree. That finds what no checksum of the file can:
//! a tree that was already wrong in memory.
//!
//! The digest of a znode depends on the hash of its parent's path. [`Tree::snapshot_slice`](super::Tree::snapshot_slice)
//! writes parents first, and their counters show which znodes can have children, so only those hashes are kept. If a
//! snapshot defies that, as those of earlier releases can, it is read again: then all hashes are kept, and a znode may
//! have to wait for its parent, without its data.

use super::acl_table::content_hash;
use super::digest::HashedFields;
use super::loader::{LoadError, check};
use super::node::{ROOT, Slot};
use super::path::{PathHash, ROOT_HASH, child_hash};
use super::snapshot::{self, LEN_SIZE, NodeOutline, Record};
use super::{FORMAT_LEVEL, NodeState, digest};
use crate::ids::StateHead;
use hashbrown::HashMap;
use std::collections::BTreeMap;

/// Verifies one snapshot, which is fed in chunks of any size.
#[derive(Default)]
pub struct Verifier<V = ()> {
    visitor: V,
    stated: StateHead,
    found: StateHead,
    records: u64,
    has_ended: bool,
    /// Beginning of a record whose end has not been fed yet.
    partial: Vec<u8>,
    /// Hashes of the ACLs from number 1 on.
    acls: Vec<u64>,
    paths: ParentPaths,
    is_second_pass: bool,
    needs_second_pass: bool,
    /// Znodes whose path is not known yet, with their IDs and names, by the ID of the parent.
    orphans: BTreeMap<Slot, Vec<(Slot, Box<str>, HashedFields)>>,
}

/// Gets each znode of a snapshot, parents first.
pub trait Visitor: Clone + Default {
    fn visit(&mut self, _node: &VisitedNode<'_>) {}
}

impl Visitor for () {}

pub struct VisitedNode<'a> {
    pub id: Slot,
    pub parent: Slot,
    pub name: &'a str,
    pub path: PathHash,
    pub owner: i64,
}

/// Hashes of paths by ID, in little more than eight bytes each.
#[derive(Default)]
struct ParentPaths(HashMap<u32, Block>);

/// The hashes of 128 consecutive IDs.
#[derive(Default)]
struct Block {
    /// A bit for each ID that has a hash.
    present: u128,
    /// A bit for each hash that is needed only once.
    single: u128,
    hashes: Vec<PathHash>,
}

impl Block {
    fn index_of(&self, bit: u128) -> usize {
        (self.present & (bit - 1)).count_ones() as usize
    }
}

impl ParentPaths {
    /// Ignores a duplicate ID, which the loader rejects.
    fn insert(&mut self, id: Slot, path: PathHash, has_one_child: bool) {
        let (block, bit) = (self.0.entry(id / u128::BITS).or_default(), 1 << (id % u128::BITS));
        if block.present & bit == 0 {
            if block.hashes.len() == block.hashes.capacity() {
                block.hashes.reserve_exact(16);
            }
            block.hashes.insert(block.index_of(bit), path);
            block.present |= bit;
            block.single = if has_one_child { block.single | bit } else { block.single & !bit };
        }
    }

    /// Returns the hash of a znode for one of its children.
    fn for_child(&mut self, id: Slot) -> Option<PathHash> {
        let bit = 1 << (id % u128::BITS);
        let block = self.0.get_mut(&(id / u128::BITS)).filter(|block| block.present & bit != 0)?;
        let index = block.index_of(bit);
        if block.single & bit == 0 {
            return Some(block.hashes[index]);
        }
        let path = block.hashes.remove(index);
        block.present &= !bit;
        if block.present == 0 {
            self.0.remove(&(id / u128::BITS));
        }
        Some(path)
    }
}

impl Verifier {
    /// Verifies the snapshot that `read` [feeds](Verifier::feed) to its argument. It may be called twice.
    ///
    /// # Errors
    /// That of `read`. The inner result is the verdict on a snapshot that was read to its end.
    pub fn run<E>(read: impl Fn(&mut Verifier) -> Result<(), E>) -> Result<Result<(), LoadError>, E> {
        Ok(Verifier::visit((), read)?.map(drop))
    }
}

impl<V: Visitor> Verifier<V> {
    /// As [`Verifier::run`]. Returns the visitor once it has seen every znode, and the snapshot's head.
    pub(super) fn visit<E>(
        visitor: V,
        mut read: impl FnMut(&mut Self) -> Result<(), E>,
    ) -> Result<Result<(V, StateHead), LoadError>, E> {
        let mut verifier = Verifier { visitor: visitor.clone(), ..Verifier::default() };
        let mut outcome = read(&mut verifier);
        if verifier.needs_second_pass {
            verifier = Verifier { visitor, is_second_pass: true, ..Verifier::default() };
            outcome = read(&mut verifier);
        }
        outcome.map(|()| verifier.finish().map(|()| (verifier.visitor, verifier.stated)))
    }

    pub fn feed(&mut self, chunk: &[u8]) -> Result<(), LoadError> {
        let mut bytes = std::mem::take(&mut self.partial);
        bytes.extend_from_slice(chunk);
        let mut rest = &bytes[..];
        while let Some((len, behind)) = rest.split_first_chunk::<LEN_SIZE>()
            && let Some((record, behind)) = behind.split_at_checked(u32::from_le_bytes(*len) as usize)
        {
            self.add(record).ok_or(LoadError::Record { at: self.records, what: "malformed" })?;
            (rest, self.records) = (behind, self.records + 1);
        }
        bytes.drain(..bytes.len() - rest.len());
        self.partial = bytes;
        Ok(())
    }

    fn finish(&self) -> Result<(), LoadError> {
        if !self.has_ended || !self.partial.is_empty() {
            return Err(LoadError::Short { records: self.records });
        }
        check("number of znodes", self.stated.nodes, self.found.nodes)?;
        check("number of sessions", self.stated.sessions, self.found.sessions)?;
        check("digest", self.stated.digest, self.found.digest)
    }

    fn add(&mut self, record: &[u8]) -> Option<()> {
        let mut hash = 0;
        match snapshot::read(record)? {
            Record::Head { head, .. } => self.stated = head,
            Record::List { acl, .. } => self.acls.push(content_hash(acl.into_iter())),
            Record::Node(outline, state) => self.add_node(&outline, &state)?,
            Record::Session { id, entry } => {
                self.found.sessions += 1;
                hash = digest::of_session(id, &entry);
            }
            Record::Restored { zxid } => hash = digest::of_restore(zxid),
            Record::Admissions(admissions) if (1..=FORMAT_LEVEL).contains(&admissions.level) => {}
            Record::Admissions(_) => return None,
            Record::End { records, .. } => self.has_ended = records == self.records,
        }
        self.found.digest = self.found.digest.wrapping_add(hash);
        Some(())
    }

    fn add_node(&mut self, outline: &NodeOutline, state: &NodeState<'_>) -> Option<()> {
        let acl = match state.acl.checked_sub(1) {
            Some(index) => *self.acls.get(index as usize)?,
            None => 0,
        };
        let fields = HashedFields::of(state, acl);
        let path = match self.paths.for_child(outline.parent) {
            _ if outline.id == ROOT => ROOT_HASH,
            Some(parent) => child_hash(parent, state.name.as_bytes()),
            None if self.is_second_pass => {
                self.orphans.entry(outline.parent).or_default().push((outline.id, state.name.into(), fields));
                return Some(());
            }
            None => {
                self.needs_second_pass = true;
                return None;
            }
        };
        // The initial znodes do not count their initial children.
        let most_children = if self.is_second_pass || state.czxid == 0 { i32::MAX } else { state.create_count };
        if most_children != 0 {
            self.paths.insert(outline.id, path, most_children == 1);
        }
        self.count_node((outline.id, outline.parent), state.name, path, &fields);
        if !self.orphans.is_empty() {
            self.count_descendants(outline.id, path);
        }
        Some(())
    }

    #[inline]
    fn count_node(&mut self, (id, parent): (Slot, Slot), name: &str, path: PathHash, fields: &HashedFields) {
        self.visitor.visit(&VisitedNode { id, parent, name, path, owner: fields.owner() });
        self.found.nodes += 1;
        self.found.digest = self.found.digest.wrapping_add(fields.digest(path));
    }

    /// Counts the znodes that have waited for this one.
    fn count_descendants(&mut self, id: Slot, path: PathHash) {
        let mut parents = vec![(id, path)];
        while let Some((parent, above)) = parents.pop() {
            for (id, name, fields) in self.orphans.remove(&parent).unwrap_or_default() {
                let path = child_hash(above, name.as_bytes());
                self.paths.insert(id, path, false);
                self.count_node((id, parent), &name, path, &fields);
                parents.push((id, path));
            }
        }
    }
}
