//! Recomputes a new snapshot's digest from its records, without building a tree. That finds what no checksum of the file
//! can: a tree that was already wrong in memory.
//!
//! It takes eight bytes for each znode, and relies on [`Tree::snapshot_slice`](super::Tree::snapshot_slice) to write
//! parents before their children. Snapshots of earlier releases may have another order, and need the loader.

use super::loader::{LoadError, check};
use super::node::{ROOT, content_hash};
use super::path::{PathHash, ROOT_HASH, child_hash};
use super::slab::CHUNK;
use super::snapshot::{self, LEN_SIZE, NodeOutline, Record};
use super::{NodeState, digest};
use crate::ids::StateHead;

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
}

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
            Record::Node(outline, state) => hash = self.add_node(&outline, &state)?,
            Record::Session { id, entry } => {
                self.found.sessions += 1;
                hash = digest::of_session(id, &entry);
            }
            Record::Restored { zxid } => hash = digest::of_restore(zxid),
            Record::Admissions(_) => {}
            Record::End { records, .. } => self.has_ended = records == self.records,
        }
        self.found.digest = self.found.digest.wrapping_add(hash);
        Some(())
    }

    /// Returns the znode's part of the digest.
    fn add_node(&mut self, outline: &NodeOutline, state: &NodeState<'_>) -> Option<u64> {
        let (id, parent) = (outline.id as usize, outline.parent as usize);
        let path = match outline.id {
            ROOT => ROOT_HASH,
            _ => child_hash(*self.paths.get(parent / CHUNK)?.get(parent % CHUNK)?, state.name.as_bytes()),
        };
        self.paths.resize_with(self.paths.len().max(id / CHUNK + 1), Vec::new);
        let chunk = &mut self.paths[id / CHUNK];
        chunk.resize(CHUNK, 0);
        chunk[id % CHUNK] = path;
        self.found.nodes += 1;
        let acl = match outline.acl.checked_sub(1) {
            Some(index) => *self.acls.get(index as usize)?,
            None => 0,
        };
        Some(digest::of_state(path, state, acl))
    }
}
