//! Recomputes a snapshot's digest from its records, without building a tree. That finds what no checksum of the file can:
//! a tree that was already wrong in memory.
//!
//! It takes eight bytes for each znode, because [`Tree::snapshot_slice`](super::Tree::snapshot_slice) writes parents before
//! their children. In a snapshot of an earlier release, a znode may have to wait for its parent, without its data.

use super::acl_table::content_hash;
use super::digest::HashedFields;
use super::loader::{LoadError, check};
use super::node::{ROOT, Slot};
use super::path::{PathHash, ROOT_HASH, child_hash};
use super::slab::CHUNK;
use super::snapshot::{self, LEN_SIZE, NodeOutline, Record};
use super::{FORMAT_LEVEL, NodeState, digest};
use crate::ids::StateHead;
use std::collections::BTreeMap;

/// Verifies one snapshot, which is fed in chunks of any size.
#[derive(Default)]
pub struct Verifier {
    stated: StateHead,
    found: StateHead,
    records: u64,
    has_ended: bool,
    /// Beginning of a record whose end has not been fed yet.
    partial: Vec<u8>,
    /// Hashes of the ACLs from number 1 on.
    acls: Vec<u64>,
    /// Hashes of the paths by ID, in chunks like the slab's: a tree that has shrunk uses few of them.
    paths: Vec<Vec<PathHash>>,
    /// Znodes whose path is not known yet, with their IDs and names, by the ID of the parent.
    orphans: BTreeMap<Slot, Vec<(Slot, Box<str>, HashedFields)>>,
}

/// Stands in for the hash of a path that has not come.
const UNKNOWN: PathHash = 0;

impl Verifier {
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

    pub fn finish(self) -> Result<(), LoadError> {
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
        let acl = match outline.acl.checked_sub(1) {
            Some(index) => *self.acls.get(index as usize)?,
            None => 0,
        };
        let (fields, parent) = (HashedFields::of(state, acl), outline.parent as usize);
        let path = match self.paths.get(parent / CHUNK).and_then(|chunk| chunk.get(parent % CHUNK)) {
            _ if outline.id == ROOT => ROOT_HASH,
            None | Some(&UNKNOWN) => {
                self.orphans.entry(outline.parent).or_default().push((outline.id, state.name.into(), fields));
                return Some(());
            }
            Some(parent) => child_hash(*parent, state.name.as_bytes()),
        };
        self.count_node(outline.id, path, &fields);
        if !self.orphans.is_empty() {
            self.count_descendants(outline.id, path);
        }
        Some(())
    }

    #[inline]
    fn count_node(&mut self, id: Slot, path: PathHash, fields: &HashedFields) {
        let id = id as usize;
        self.paths.resize_with(self.paths.len().max(id / CHUNK + 1), Vec::new);
        let chunk = &mut self.paths[id / CHUNK];
        chunk.resize(CHUNK, UNKNOWN);
        chunk[id % CHUNK] = path;
        self.found.nodes += 1;
        self.found.digest = self.found.digest.wrapping_add(fields.digest(path));
    }

    /// Counts the znodes that have waited for this one.
    fn count_descendants(&mut self, id: Slot, path: PathHash) {
        let mut parents = vec![(id, path)];
        while let Some((parent, above)) = parents.pop() {
            for (id, name, fields) in self.orphans.remove(&parent).unwrap_or_default() {
                let path = child_hash(above, name.as_bytes());
                self.count_node(id, path, &fields);
                parents.push((id, path));
            }
        }
    }
}
