//! Takes a snapshot of one exact zxid while transactions go on.
//!
//! The walk goes through the slots in slices, between transactions. A node that is about to change before the walk has
//! reached it is written first, as it is (its pre-image), and marked so that the walk passes over it; a node created
//! since the beginning is marked at once. Every mark below the limit is cleared as the walk passes. Sessions are
//! treated likewise, in the order of their ids. So beginning costs nothing, and a transaction at most one copy of each
//! node that it changes and of its ancestors, which always come first, for the [`Verifier`](super::Verifier).
//! A tree that is replaced as a whole stays until its snapshot has been taken.

use super::acl_table::{AclTable, OPEN};
use super::node::{INLINE, NodeRecord, Slot, memory_with_tail};
use super::{Admissions, NodeState, SessionEntry, Tree, path};
use crate::acl::Acl;
use crate::ids::{ServerId, SessionId, SnapshotVersion, StateHead, Tag, Zxid};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

/// Bytes after which a slice ends, so that large nodes do not make it long. Four slices can be in memory at once.
const SLICE_BYTES: usize = 512 << 10;
/// Bytes after which a chunk of waiting records ends. During a mass delete, small chunks reuse the memory of the deleted
/// nodes, whereas one large buffer would need as much again.
const CHUNK_BYTES: usize = 8 << 10;

/// Progress of a running snapshot.
#[derive(Clone, Default)]
pub(super) struct Walk {
    head: StateHead,
    /// Distinguishes this snapshot from others of the same tree.
    serial: u64,
    /// Records for the next slices: the head, then pre-images.
    pub(super) pending: VecDeque<Vec<u8>>,
    /// Bytes of the first chunk of `pending` that earlier slices have taken.
    taken: usize,
    records: u64,
    /// CRC-32C of all bytes that were taken.
    crc: u32,
    /// Next slot to write.
    cursor: Slot,
    /// First slot that was not in use at the beginning.
    limit: Slot,
    lists: u32,
    /// Slots that were marked; some marks may be cleared since.
    marked: Vec<Slot>,
    /// Last session written.
    session: Option<SessionId>,
    /// Sessions behind the last one written that are younger than the snapshot, or written already.
    skipped_sessions: BTreeSet<SessionId>,
}

impl Walk {
    fn has_ahead(&self, slot: Slot) -> bool {
        self.cursor <= slot && slot < self.limit
    }

    fn has_session_ahead(&self, id: SessionId) -> bool {
        self.session.is_none_or(|last| last < id)
    }

    /// Appends whole waiting records until `out` has `full` bytes, or none is left.
    fn take_pending(&mut self, full: usize, out: &mut Vec<u8>) {
        while out.len() < full
            && let Some(chunk) = self.pending.front()
        {
            let len = chunk[self.taken..].first_chunk().expect("a chunk holds whole records");
            let end = self.taken + LEN_SIZE + u32::from_le_bytes(*len) as usize;
            out.extend_from_slice(&chunk[self.taken..end]);
            self.taken = end;
            if end == chunk.len() {
                self.pending.pop_front();
                self.taken = 0;
            }
        }
    }

    /// Queues the records that `write` appends, at least one.
    fn add_pending(&mut self, write: impl FnOnce(&mut Walk, &mut Vec<u8>)) {
        let unfilled = self.pending.pop_back_if(|chunk| chunk.len() < CHUNK_BYTES);
        let mut chunk = unfilled.unwrap_or_else(|| Vec::with_capacity(2 * CHUNK_BYTES));
        write(self, &mut chunk);
        if chunk.len() >= CHUNK_BYTES {
            chunk.shrink_to_fit();
        }
        self.pending.push_back(chunk);
    }

    /// Writes a node, and its ACL before it if the snapshot does not have it yet.
    fn write(&mut self, slot: Slot, node: &NodeRecord, acls: &mut AclTable, out: &mut Vec<u8>) {
        let (mut number, acl) = (0, node.acl());
        if acl != OPEN {
            let (given, new) = acls.number_in(acl, self.serial, self.lists + 1);
            number = given;
            if new {
                self.lists += 1;
                write_list(out, number, acls.get(acl).as_deref().unwrap_or_default());
                self.records += 1;
            }
        }
        write_node(out, slot, node, number);
        self.records += 1;
    }
}

impl Tree {
    /// Returns the head that a snapshot of this state has.
    pub fn head(&self) -> StateHead {
        StateHead {
            zxid: self.last_zxid,
            digest: self.digest,
            nodes: self.node_count() as u64,
            sessions: self.sessions.len() as u64,
            version: FILE_VERSIONS[self.admissions.level as usize],
        }
    }

    /// Begins a snapshot of the tree as it is now. Take it with [`Tree::snapshot_slice`].
    pub fn snapshot_begin(&mut self) -> StateHead {
        assert!(self.snapshot_running().is_none(), "one snapshot at a time");
        self.snapshots_begun += 1;
        let head = self.head();
        let (mut pending, mut records) = (Vec::new(), 1);
        let (is_restored, is_finalized) = (self.restored_at != Zxid::ZERO, self.admissions.level > 0);
        let format = match (is_finalized, is_restored) {
            (true, _) => FORMAT_FINALIZED,
            (false, true) => FORMAT_RESTORED,
            (false, false) => FORMAT,
        };
        write_head(&mut pending, format, &head);
        if is_restored {
            write_restored(&mut pending, self.restored_at);
            records += 1;
        }
        if is_finalized {
            write_admissions(&mut pending, &self.admissions);
            records += 1;
        }
        self.walk = Some(Walk {
            head,
            serial: self.snapshots_begun,
            pending: [pending].into(),
            records,
            limit: self.slab.limit(),
            ..Walk::default()
        });
        head
    }

    /// Returns an upper bound of a snapshot's uncompressed size, without its ACLs.
    pub fn approximate_snapshot_size(&self) -> u64 {
        // A session's record is shorter than a node's.
        self.size + ((LEN_SIZE + 1 + NODE_FIXED_BYTES) * (self.node_count() + self.sessions.len())) as u64
    }

    /// Returns a lower bound of the memory for a snapshot with this many znodes and uncompressed bytes.
    pub fn least_memory(nodes: u64, snapshot_bytes: u64) -> u64 {
        let (fixed, smallest) = ((LEN_SIZE + 1 + NODE_FIXED_BYTES) as u64, memory_with_tail(0) as u64);
        // A corrupt header may state any number.
        let nodes = nodes.min(snapshot_bytes / fixed);
        nodes * smallest + snapshot_bytes.saturating_sub(nodes * (fixed + INLINE as u64))
    }

    /// Returns the head of the running snapshot, if there is one.
    pub fn snapshot_running(&self) -> Option<StateHead> {
        match &self.replaced {
            Some(replaced) => replaced.snapshot_running(),
            None => self.walk.as_ref().map(|walk| walk.head),
        }
    }

    /// Appends the next part of the snapshot to `out`: waiting pre-images, then nodes and sessions from at most
    /// `max_nodes` places, fewer of each if they are large. Returns true after the last part.
    pub fn snapshot_slice(&mut self, max_nodes: usize, out: &mut Vec<u8>) -> bool {
        if let Some(replaced) = &mut self.replaced {
            let last = replaced.snapshot_slice(max_nodes, out);
            if last {
                self.replaced = None;
            }
            return last;
        }
        let mut walk = self.walk.take().expect("a slice is taken of a snapshot that was begun");
        let start = out.len();
        let full = start.saturating_add(SLICE_BYTES);
        // If records remain, the slice is full, so no node overtakes an ACL that is among them.
        walk.take_pending(full, out);
        let mut left = max_nodes;
        while left > 0 && walk.cursor < walk.limit && out.len() < full {
            self.walk_node(&mut walk, out);
            left -= 1;
        }
        if walk.cursor == walk.limit {
            left = self.walk_sessions(&mut walk, left, full, out);
        }
        walk.crc = crc32c::crc32c_append(walk.crc, &out[start..]);
        if left == 0 || walk.cursor < walk.limit || out.len() >= full {
            self.walk = Some(walk);
            return false;
        }
        write_end(out, walk.records, walk.crc);
        true
    }

    /// Aborts the running snapshot, if there is one.
    pub fn snapshot_abort(&mut self) {
        self.replaced = None;
        let Some(walk) = self.walk.take() else { return };
        for slot in walk.marked {
            if self.slab[slot].is_skipped() {
                self.slab[slot].set_skipped(false);
            }
        }
    }

    fn walk_node(&mut self, walk: &mut Walk, out: &mut Vec<u8>) {
        let slot = walk.cursor;
        walk.cursor = self.slab.after(slot).min(walk.limit);
        self.prefetch_ahead_of(slot);
        if self.slab[slot].is_vacant() {
            return;
        }
        if self.slab[slot].is_skipped() {
            self.slab[slot].set_skipped(false);
            return;
        }
        self.write_early(walk, self.slab[slot].parent(), out);
        walk.write(slot, &self.slab[slot], &mut self.acls, out);
    }

    /// Writes sessions from at most `left` places. Returns the number of places left; 0 if there may be more sessions.
    fn walk_sessions(&self, walk: &mut Walk, mut left: usize, full: usize, out: &mut Vec<u8>) -> usize {
        for (id, entry) in self.sessions.range((walk.session.map_or(Unbounded, Excluded), Unbounded)) {
            if left == 0 || out.len() >= full {
                return 0;
            }
            left -= 1;
            walk.session = Some(*id);
            if !walk.skipped_sessions.remove(id) {
                write_session(out, *id, entry);
                walk.records += 1;
            }
        }
        left
    }

    /// Writes a node's pre-image if the running snapshot needs it. Must be called before any field changes that a
    /// snapshot has.
    pub(super) fn save_for_snapshot(&mut self, slot: Slot) {
        if self.walk.as_ref().is_some_and(|walk| walk.has_ahead(slot)) && !self.slab[slot].is_skipped() {
            let mut walk = self.walk.take().expect("seen just now");
            walk.add_pending(|walk, chunk| self.write_early(walk, slot, chunk));
            self.walk = Some(walk);
        }
    }

    /// Writes a node that the walk has not reached, after its ancestors, unless the snapshot has them already.
    fn write_early(&mut self, walk: &mut Walk, mut slot: Slot, out: &mut Vec<u8>) {
        let before = walk.marked.len();
        while walk.has_ahead(slot) && !self.slab[slot].is_skipped() {
            walk.marked.push(slot);
            self.slab[slot].set_skipped(true);
            slot = self.slab[slot].parent();
        }
        for at in (before..walk.marked.len()).rev() {
            let slot = walk.marked[at];
            walk.write(slot, &self.slab[slot], &mut self.acls, out);
        }
    }

    /// Excludes a node from the running snapshot. Must be called when the node was created.
    pub(super) fn hide_from_snapshot(&mut self, slot: Slot) {
        if let Some(walk) = &mut self.walk
            && walk.has_ahead(slot)
        {
            walk.marked.push(slot);
            self.slab[slot].set_skipped(true);
        }
    }

    /// Writes a session as it is if the running snapshot needs it. Must be called before the session changes or is
    /// removed.
    pub(super) fn save_session_for_snapshot(&mut self, id: SessionId) {
        let (Some(walk), Some(entry)) = (&mut self.walk, self.sessions.get(&id)) else { return };
        if walk.has_session_ahead(id) && walk.skipped_sessions.insert(id) {
            walk.add_pending(|_, chunk| write_session(chunk, id, entry));
            walk.records += 1;
        }
    }

    /// Excludes a session from the running snapshot. Must be called when the session was created.
    pub(super) fn hide_session_from_snapshot(&mut self, id: SessionId) {
        if let Some(walk) = &mut self.walk
            && walk.has_session_ahead(id)
        {
            walk.skipped_sessions.insert(id);
        }
    }
}

// Format of snapshots, with a function that writes each kind of record, and one that reads them.
//
// A snapshot is a sequence of records. All integers are little-endian; nothing is aligned. The loader checks that the
// content is complete and matches the digest. Locating damage and compressing the bytes are left to the code that
// stores them.
//
// ```text
// every record
// off size  field
//   0    4  len          bytes behind this field
//   4    1  tag
//
// tag 1, head: first, once
//   5    4  format       1; 2 if a record of tag 6 follows; 3 if one of tag 7 does
//   9    8  zxid         of the last transaction in it
//  17    8  digest       of nodes and sessions
//  25    8  nodes        number of node records
//  33    8  sessions     number of session records
//
// tag 2, list: an ACL, before the first node that has it
//   5    4  number       from 1; 0 is the open list, which is never written
//   9    4  entries      their number, then for each:
//        4  perms
//        4  scheme_len, then the scheme
//        4  id_len, then the id
//
// tag 3, node: in any order, a parent perhaps behind its children
//   5    4  id           any number but 2^32-1, different for each node; 0 is the root
//   9    4  parent       id of the parent; 2^32-1 for the root
//  13    4  acl          number of the list
//  17    8  czxid
//  25    8  mzxid
//  33    8  pzxid
//  41    8  ctime
//  49    8  mtime
//  57    8  owner        the stored owner marker
//  65    4  version
//  69    4  create_count the persisted cversion
//  73    4  aversion
//  77    4  name_len
//  81    4  data_len     2^32-1 for null
//  85   ..  name, data
//
// tag 4, session
//   5    8  id
//  13    4  timeout_ms
//  17   16  passwd
//  33    8  owner        tag of the request by which a connection became its owner
//
// tag 6, restored: behind the head, once, if the tree was ever replaced by that of a snapshot
//   5    8  zxid         of the transaction that did it
//
// tag 7, admissions: behind the head and tag 6, once, if the ensemble is finalized
//   5    4  level        of the formats that servers may write
//   9    4  servers      their number, then for each:
//        1  id
//        8  zxid         of the transaction that admitted its disk
//
// tag 5, end: last, once
//   5    8  records      number of records before it
//  13    4  crc          CRC-32C of all bytes before this record
// ```

/// Format of a tree that was never replaced.
pub(super) const FORMAT: u32 = 1;
/// Format of a tree that was replaced. Programs that do not know the record of that must refuse the snapshot.
pub(super) const FORMAT_RESTORED: u32 = 2;
/// Format of a finalized ensemble.
pub(super) const FORMAT_FINALIZED: u32 = 3;
/// The version of the file for each format level.
const FILE_VERSIONS: [SnapshotVersion; super::FORMAT_LEVEL as usize + 1] =
    [SnapshotVersion::V1, SnapshotVersion::V1, SnapshotVersion::V2];
/// Longest record: a node whose name and data fill a frame.
pub(super) const LEN_MAX: usize = crate::frame::MAX_LEN + 1024;
/// Bytes of the length field.
pub(super) const LEN_SIZE: usize = 4;

const HEAD: u8 = 1;
const LIST: u8 = 2;
const NODE: u8 = 3;
const SESSION: u8 = 4;
const END: u8 = 5;
const RESTORED: u8 = 6;
const ADMISSIONS: u8 = 7;
const NULL_DATA: u32 = u32::MAX;
/// Bytes of a node's record between its tag and its name.
const NODE_FIXED_BYTES: usize = 80;

/// A record, borrowed from the bytes that it was read from.
pub(super) enum Record<'a> {
    Head { format: u32, head: StateHead },
    List { number: u32, acl: Vec<(i32, &'a str, &'a str)> },
    Node(NodeOutline, NodeState<'a>),
    Session { id: SessionId, entry: SessionEntry },
    Restored { zxid: Zxid },
    Admissions(Admissions),
    End { records: u64, crc: u32 },
}

/// The fields of a node's record that give it a place in the tree, and the lengths of its name and data.
pub(super) struct NodeOutline {
    pub id: Slot,
    pub parent: Slot,
    pub name_len: usize,
    pub data_len: usize,
}

impl NodeOutline {
    pub fn of(id: Slot, parent: Slot, node: &NodeState<'_>) -> NodeOutline {
        NodeOutline { id, parent, name_len: node.name.len(), data_len: node.data.map_or(0, <[u8]>::len) }
    }
}

pub(super) fn write_head(out: &mut Vec<u8>, format: u32, head: &StateHead) {
    write(out, HEAD, |out| {
        out.extend_from_slice(&format.to_le_bytes());
        for field in [head.zxid.0, head.digest, head.nodes, head.sessions] {
            out.extend_from_slice(&field.to_le_bytes());
        }
    });
}

pub(super) fn write_list(out: &mut Vec<u8>, number: u32, acl: &[Acl]) {
    write(out, LIST, |out| {
        out.extend_from_slice(&number.to_le_bytes());
        out.extend_from_slice(&(acl.len() as u32).to_le_bytes());
        for entry in acl {
            out.extend_from_slice(&entry.perms.to_le_bytes());
            for text in [&entry.scheme, &entry.id] {
                out.extend_from_slice(&(text.len() as u32).to_le_bytes());
                out.extend_from_slice(text.as_bytes());
            }
        }
    });
}

pub(super) fn write_node(out: &mut Vec<u8>, id: Slot, node: &NodeRecord, acl: u32) {
    let (modified, directory, name, data) = (node.modified(), node.directory(), node.name(), node.data());
    write(out, NODE, |out| {
        for field in [id, node.parent(), acl] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        for field in [node.czxid(), modified.mzxid, directory.pzxid] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        for field in [node.ctime(), modified.mtime, node.owner()] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        for field in [modified.version, directory.create_count, node.aversion()] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        for field in [name.len() as u32, data.map_or(NULL_DATA, |data| data.len() as u32)] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        out.extend_from_slice(name);
        out.extend_from_slice(data.unwrap_or_default());
    });
}

pub(super) fn write_session(out: &mut Vec<u8>, id: SessionId, entry: &SessionEntry) {
    write(out, SESSION, |out| {
        out.extend_from_slice(&id.0.to_le_bytes());
        out.extend_from_slice(&entry.timeout_ms.to_le_bytes());
        out.extend_from_slice(&entry.passwd);
        out.extend_from_slice(&entry.owner.0.to_le_bytes());
    });
}

pub(super) fn write_restored(out: &mut Vec<u8>, zxid: Zxid) {
    write(out, RESTORED, |out| out.extend_from_slice(&zxid.0.to_le_bytes()));
}

fn write_admissions(out: &mut Vec<u8>, admissions: &Admissions) {
    write(out, ADMISSIONS, |out| {
        out.extend_from_slice(&admissions.level.to_le_bytes());
        out.extend_from_slice(&(admissions.by_server.len() as u32).to_le_bytes());
        for (server, zxid) in &admissions.by_server {
            out.push(server.0);
            out.extend_from_slice(&zxid.0.to_le_bytes());
        }
    });
}

pub(super) fn write_end(out: &mut Vec<u8>, records: u64, crc: u32) {
    write(out, END, |out| {
        out.extend_from_slice(&records.to_le_bytes());
        out.extend_from_slice(&crc.to_le_bytes());
    });
}

fn write(out: &mut Vec<u8>, tag: u8, fields: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0, 0, 0, 0, tag]);
    fields(out);
    let len = (out.len() - start - LEN_SIZE) as u32;
    out[start..start + LEN_SIZE].copy_from_slice(&len.to_le_bytes());
}

/// Reads one record without its length field; `None` if it is malformed.
pub(super) fn read(bytes: &[u8]) -> Option<Record<'_>> {
    let mut from = Fields { rest: bytes };
    let record = match from.u8()? {
        HEAD => {
            let format = from.u32()?;
            let (zxid, digest) = (Zxid(from.u64()?), from.u64()?);
            let head = StateHead { zxid, digest, nodes: from.u64()?, sessions: from.u64()?, ..StateHead::default() };
            Record::Head { format, head }
        }
        LIST => {
            let number = from.u32()?;
            let entries = from.u32()?;
            let acl: Option<Vec<_>> = (0..entries).map(|_| Some((from.i32()?, from.text()?, from.text()?))).collect();
            Record::List { number, acl: acl? }
        }
        NODE => return node(bytes).map(|(outline, state)| Record::Node(outline, state)),
        SESSION => {
            let (id, timeout_ms) = (SessionId(from.i64()?), from.i32()?);
            Record::Session { id, entry: SessionEntry { timeout_ms, passwd: from.array()?, owner: Tag(from.u64()?) } }
        }
        RESTORED => Record::Restored { zxid: Zxid(from.u64()?) },
        ADMISSIONS => {
            let (level, servers) = (from.u32()?, from.u32()?);
            let by_server =
                (0..servers).map(|_| Some((ServerId(from.u8()?), Zxid(from.u64()?)))).collect::<Option<_>>()?;
            Record::Admissions(Admissions { level, by_server })
        }
        END => Record::End { records: from.u64()?, crc: from.u32()? },
        _ => return None,
    };
    from.rest.is_empty().then_some(record)
}

/// Reads a record without its length field, apart from its name; `None` unless it is a node of the right length.
#[inline(always)]
pub(super) fn outline(bytes: &[u8]) -> Option<(NodeOutline, NodeState<'_>)> {
    let (fixed, content) = bytes.strip_prefix(&[NODE])?.split_first_chunk::<NODE_FIXED_BYTES>()?;
    let mut from = Fields { rest: fixed };
    let (id, parent, acl) = (from.u32()?, from.u32()?, from.u32()?);
    let (czxid, mzxid, pzxid) = (from.u64()?, from.u64()?, from.u64()?);
    let (ctime, mtime, owner) = (from.i64()?, from.i64()?, from.i64()?);
    let (version, create_count, aversion) = (from.i32()?, from.i32()?, from.i32()?);
    let (name_len, stated_len) = (from.u32()? as usize, from.u32()?);
    let data_len = if stated_len == NULL_DATA { 0 } else { stated_len as usize };
    let data = content.get(name_len..).filter(|data| data.len() == data_len)?;
    let (name, data) = ("", (stated_len != NULL_DATA).then_some(data));
    let state =
        NodeState { name, data, acl, czxid, mzxid, pzxid, ctime, mtime, version, create_count, aversion, owner };
    Some((NodeOutline { id, parent, name_len, data_len }, state))
}

/// As [`read`], for a node.
#[inline(always)]
pub(super) fn node(bytes: &[u8]) -> Option<(NodeOutline, NodeState<'_>)> {
    let (outline, state) = outline(bytes)?;
    let name = path::as_name(&bytes[1 + NODE_FIXED_BYTES..][..outline.name_len])?;
    Some((outline, NodeState { name, ..state }))
}

struct Fields<'a> {
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len)?;
        self.rest = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.array().map(i32::from_le_bytes)
    }

    fn i64(&mut self) -> Option<i64> {
        self.array().map(i64::from_le_bytes)
    }

    fn text(&mut self) -> Option<&'a str> {
        let len = self.u32()?;
        std::str::from_utf8(self.take(len as usize)?).ok()
    }
}
