//! Builds a tree from the bytes of a snapshot, and trusts none of them: the result is a whole tree that matches its
//! digest, or an error.

use super::node::{Kind, NAME_MAX, NONE, NodeRecord, ROOT, Slot};
use super::path::{ROOT_HASH, child_hash};
use super::snapshot::{self, NodeFields, Record};
use super::{FORMAT_LEVEL, SessionEntry, Tree, digest, node};
use crate::acl::Acl;
use crate::ids::{SessionId, StateHead, Zxid};
use std::collections::BTreeMap;
use thiserror::Error;

/// Error in the bytes of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum LoadError {
    /// Records are numbered from 0.
    #[error("record {at} of the snapshot: {what}")]
    Record { at: u64, what: &'static str },
    #[error("unsupported snapshot format {0}")]
    Format(u32),
    #[error("the snapshot is truncated after {records} records")]
    Short { records: u64 },
    #[error("the snapshot's znodes do not form a tree: {what}, znode {id}")]
    Structure { what: &'static str, id: u32 },
    /// A number in the head or the end does not match the content.
    #[error("the snapshot's {what} does not match: expected {stated:#x}, found {found:#x}")]
    Mismatch { what: &'static str, stated: u64, found: u64 },
}

/// Loads one snapshot, which is fed in pieces of any size.
pub struct Loader {
    tree: Tree,
    head: Option<StateHead>,
    records: u64,
    /// CRC-32C of all records taken.
    crc: u32,
    ended: bool,
    /// Beginning of a record whose end has not been fed yet.
    partial: Vec<u8>,
    /// From the numbers of ACLs to slots of the table. Loading counts as one user of each.
    lists: Vec<u32>,
    /// Snapshot's id of the node in each slot.
    ids: Vec<u32>,
    root_seen: bool,
}

impl Default for Loader {
    fn default() -> Loader {
        Loader::new()
    }
}

impl Loader {
    pub fn new() -> Loader {
        let mut tree = Tree::empty();
        // The root's slot is reserved for it, wherever its record stands.
        tree.slab.insert(NodeRecord::new("", None, Kind::Persistent, node::OPEN));
        let lists = vec![node::OPEN];
        Loader {
            tree,
            head: None,
            records: 0,
            crc: 0,
            ended: false,
            partial: Vec::new(),
            lists,
            ids: vec![ROOT],
            root_seen: false,
        }
    }

    pub fn feed(&mut self, mut bytes: &[u8]) -> Result<(), LoadError> {
        while !self.partial.is_empty() && !bytes.is_empty() {
            let have = self.partial.len();
            let whole = if have < snapshot::LEN_SIZE { snapshot::LEN_SIZE } else { self.whole_len(&self.partial)? };
            let more = (whole - have).min(bytes.len());
            self.partial.extend_from_slice(&bytes[..more]);
            bytes = &bytes[more..];
            let have = self.partial.len();
            if have >= snapshot::LEN_SIZE && have == self.whole_len(&self.partial)? {
                let mut partial = std::mem::take(&mut self.partial);
                self.take(&partial)?;
                partial.clear();
                self.partial = partial;
            }
        }
        while bytes.len() >= snapshot::LEN_SIZE {
            let whole = self.whole_len(bytes)?;
            let Some((first, rest)) = bytes.split_at_checked(whole) else { break };
            self.take(first)?;
            bytes = rest;
        }
        self.partial.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns the tree, if the snapshot is complete and consistent.
    pub fn finish(self) -> Result<Tree, LoadError> {
        let (Some(head), true) = (self.head, self.ended) else {
            return Err(LoadError::Short { records: self.records });
        };
        if !self.partial.is_empty() {
            return Err(self.wrong("data after the end record"));
        }
        let tree = self.assemble(head.zxid)?;
        check("number of znodes", head.nodes, tree.node_count() as u64)?;
        check("number of sessions", head.sessions, tree.sessions.len() as u64)?;
        check("digest", head.digest, tree.digest)?;
        Ok(tree)
    }

    /// Makes a tree of the nodes and sessions that were added.
    pub(super) fn assemble(mut self, zxid: Zxid) -> Result<Tree, LoadError> {
        if !self.root_seen {
            return Err(LoadError::Structure { what: "no root znode", id: ROOT });
        }
        self.link()?;
        self.index()?;
        for slot in std::mem::take(&mut self.lists) {
            self.tree.acls.release(slot);
        }
        self.tree.last_zxid = zxid;
        self.tree.find_quotas();
        Ok(self.tree)
    }

    /// Returns the length of the record at the start of at least [`snapshot::LEN_SIZE`] bytes, its length field
    /// included.
    fn whole_len(&self, bytes: &[u8]) -> Result<usize, LoadError> {
        let len = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize;
        if len > snapshot::LEN_MAX { Err(self.wrong("record too long")) } else { Ok(snapshot::LEN_SIZE + len) }
    }

    fn wrong(&self, what: &'static str) -> LoadError {
        LoadError::Record { at: self.records, what }
    }

    /// Adds a whole record, its length field included.
    fn take(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        let record = snapshot::read(&bytes[snapshot::LEN_SIZE..]).ok_or_else(|| self.wrong("malformed"))?;
        if self.ended {
            return Err(self.wrong("data after the end record"));
        }
        match record {
            Record::Head { format: snapshot::FORMAT..=snapshot::FORMAT_FINALIZED, head } if self.records == 0 => {
                self.head = Some(head);
            }
            Record::Head { format, .. } if self.records == 0 => return Err(LoadError::Format(format)),
            Record::Head { .. } => return Err(self.wrong("duplicate header")),
            _ if self.records == 0 => return Err(self.wrong("missing header")),
            Record::List { number, acl } => {
                if number as usize != self.lists.len() || acl.is_empty() {
                    return Err(self.wrong("empty or out-of-order ACL record"));
                }
                self.take_list(acl.into_iter());
            }
            Record::Node(fields) => self.take_node(&fields)?,
            Record::Session { id, entry } => self.take_session(id, entry)?,
            Record::Restored { zxid } if self.records == 1 && zxid != Zxid::ZERO => {
                self.tree.restored_at = zxid;
                self.tree.digest = self.tree.digest.wrapping_add(digest::of_restore(zxid));
            }
            Record::Restored { .. } => return Err(self.wrong("unexpected restore record")),
            Record::Admissions(admissions) if self.records <= 2 && (1..=FORMAT_LEVEL).contains(&admissions.level) => {
                self.tree.admissions = admissions;
            }
            Record::Admissions(_) => return Err(self.wrong("admissions out of order, or of an unknown level")),
            Record::End { records, crc } => {
                check("number of records", records, self.records)?;
                check("checksum", crc.into(), self.crc.into())?;
                self.ended = true;
            }
        }
        self.records += 1;
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        Ok(())
    }

    /// Adds an ACL and returns its number.
    pub(super) fn take_list<'a>(&mut self, acl: impl ExactSizeIterator<Item = (i32, &'a str, &'a str)> + Clone) -> u32 {
        let slot = self.tree.acls.acquire(acl);
        self.lists.push(slot);
        self.lists.len() as u32 - 1
    }

    pub(super) fn take_session(&mut self, id: SessionId, entry: SessionEntry) -> Result<(), LoadError> {
        if self.tree.sessions.contains_key(&id) {
            return Err(self.wrong("duplicate session"));
        }
        self.tree.set_session(id, Some(entry));
        Ok(())
    }

    pub(super) fn take_node(&mut self, fields: &NodeFields<'_>) -> Result<(), LoadError> {
        let NodeFields { id, parent, state: node } = *fields;
        let kind = Kind::from_owner(node.owner).ok_or_else(|| self.wrong("unknown owner marker"))?;
        let is_root = id == ROOT;
        if is_root != (parent == NONE) || is_root != node.name.is_empty() || id == NONE {
            return Err(self.wrong("invalid root znode"));
        }
        if node.name.contains('/') || (is_root && (self.root_seen || kind != Kind::Persistent)) {
            return Err(self.wrong("invalid znode"));
        }
        let acl = *self.lists.get(node.acl as usize).ok_or_else(|| self.wrong("reference to an unknown ACL"))?;
        self.tree.acls.add_user(acl);
        let mut record = NodeRecord::new(node.name, node.data, kind, acl);
        (record.czxid, record.mzxid, record.pzxid) = (node.czxid, node.mzxid, node.pzxid);
        (record.ctime, record.mtime) = (node.ctime, node.mtime);
        (record.version, record.create_count, record.aversion) = (node.version, node.create_count, node.aversion);
        record.parent = parent;
        if is_root {
            self.root_seen = true;
            self.tree.slab[ROOT] = record;
            return Ok(());
        }
        let slot = self.tree.slab.insert(record);
        self.ids.push(id);
        match kind {
            Kind::Persistent => {}
            Kind::Ephemeral(session) => {
                self.tree.ephemerals.entry(session).or_default().insert(slot);
                self.tree.ephemeral_count += 1;
            }
            // `index` adds it to the reapable nodes, once the children are known.
            Kind::Container | Kind::Ttl(_) => self.tree.reap.note(slot, kind),
        }
        Ok(())
    }

    /// Replaces the parents' ids by their slots and builds the lists of children.
    fn link(&mut self) -> Result<(), LoadError> {
        let slots = SlotsById::new(&self.ids)?;
        for slot in 1..self.ids.len() as Slot {
            let wrong = |what| LoadError::Structure { what, id: self.ids[slot as usize] };
            let parent = slots.get(self.tree.slab[slot].parent).ok_or_else(|| wrong("missing parent"))?;
            if self.tree.slab[parent].is_ephemeral() {
                return Err(wrong("ephemeral parent"));
            }
            self.tree.link(slot, parent);
        }
        Ok(())
    }

    /// Walks the tree from the root: fills the index and the table of reapable nodes, and computes digest and size.
    fn index(&mut self) -> Result<(), LoadError> {
        let tree = &mut self.tree;
        tree.index.reserve(tree.slab.len());
        let mut open = vec![(ROOT, ROOT_HASH, 0)];
        let mut visited = 0;
        while let Some((slot, hash, path_len)) = open.pop() {
            visited += 1;
            let kind = tree.kind_of(slot);
            let node = &tree.slab[slot];
            if slot != ROOT {
                let same = |other: Slot| {
                    let other = &tree.slab[other];
                    other.parent == node.parent && other.name() == node.name()
                };
                if tree.index.find(hash, same).is_some() {
                    return Err(LoadError::Structure { what: "duplicate path", id: self.ids[slot as usize] });
                }
                tree.index.insert(hash, slot);
            }
            if let Kind::Ephemeral(session) = kind
                && !tree.sessions.contains_key(&session)
            {
                return Err(LoadError::Structure {
                    what: "the owning session does not exist",
                    id: self.ids[slot as usize],
                });
            }
            if node.is_container() || node.is_ttl() {
                tree.reap.enter(slot, node);
            }
            tree.digest = tree.digest.wrapping_add(digest::of_node(hash, node, kind, &tree.acls));
            tree.size += path_len + node.data_len() as u64;
            open.extend(tree.children(slot).map(|child| {
                let below = &tree.slab[child];
                (child, child_hash(hash, below.name()), path_len + 1 + below.name_len() as u64)
            }));
        }
        if visited < self.ids.len() {
            // These nodes form a cycle, each the parent of the next, which cannot be reached from the root.
            return Err(LoadError::Structure { what: "znodes unreachable from the root", id: ROOT });
        }
        Ok(())
    }
}

fn check(what: &'static str, stated: u64, found: u64) -> Result<(), LoadError> {
    if stated == found { Ok(()) } else { Err(LoadError::Mismatch { what, stated, found }) }
}

/// Maps the snapshot's ids to slots. Ids are a slab's slots and so nearly always dense; only then do they index an
/// array, whose size the number of nodes bounds.
enum SlotsById {
    Dense(Vec<Slot>),
    Sparse(BTreeMap<u32, Slot>),
}

impl SlotsById {
    fn new(ids: &[u32]) -> Result<SlotsById, LoadError> {
        let twice = |id| LoadError::Structure { what: "duplicate znode ID", id };
        let span = ids.iter().max().map_or(0, |max| *max as usize + 1);
        let by_slot = ids.iter().enumerate().map(|(slot, id)| (*id, slot as Slot));
        if span > ids.len().saturating_mul(8) {
            let mut slots = BTreeMap::new();
            for (id, slot) in by_slot {
                if slots.insert(id, slot).is_some() {
                    return Err(twice(id));
                }
            }
            return Ok(SlotsById::Sparse(slots));
        }
        let mut slots = vec![NONE; span];
        for (id, slot) in by_slot {
            if std::mem::replace(&mut slots[id as usize], slot) != NONE {
                return Err(twice(id));
            }
        }
        Ok(SlotsById::Dense(slots))
    }

    fn get(&self, id: u32) -> Option<Slot> {
        match self {
            SlotsById::Dense(slots) => slots.get(id as usize).copied().filter(|slot| *slot != NONE),
            SlotsById::Sparse(slots) => slots.get(&id).copied(),
        }
    }
}

// Builds a tree from nodes of another source than a snapshot of ours, with all fields of their stats.

#[derive(Clone, Copy, Debug, Default)]
pub struct NodeState<'a> {
    /// Last component of the path; empty for the root.
    pub name: &'a str,
    /// `None` is null, which is not the same as empty.
    pub data: Option<&'a [u8]>,
    /// Number of the ACL, as returned by [`Builder::list`].
    pub acl: u32,
    pub czxid: u64,
    pub mzxid: u64,
    pub pzxid: u64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    /// Number of children ever created: the persisted `cversion`.
    pub create_count: i32,
    pub aversion: i32,
    /// Stored owner marker.
    pub owner: i64,
}

/// Builds a tree. ACLs must be added before the nodes that have them, and parents before their children.
/// Contradictions are refused, here or at the end.
#[derive(Default)]
pub struct Builder {
    loader: Loader,
    nodes: u32,
}

impl Builder {
    /// Adds an access control list and returns its number.
    pub fn list(&mut self, acl: &[Acl]) -> u32 {
        self.loader.take_list(acl.iter().map(|entry| (entry.perms, &*entry.scheme, &*entry.id)))
    }

    /// Adds a node below the node with the number `parent` and returns its number. The first node is the root, for
    /// which `parent` is ignored.
    pub fn node(&mut self, parent: u32, node: &NodeState<'_>) -> Result<u32, LoadError> {
        let id = self.nodes;
        if node.name.len() > NAME_MAX || id == NONE {
            return Err(LoadError::Structure { what: "name too long, or too many znodes", id });
        }
        let parent = if id == ROOT { NONE } else { parent };
        self.loader.take_node(&NodeFields { id, parent, state: *node })?;
        self.nodes += 1;
        Ok(id)
    }

    pub fn session(&mut self, id: SessionId, entry: SessionEntry) -> Result<(), LoadError> {
        self.loader.take_session(id, entry)
    }

    pub fn finish(self, zxid: Zxid) -> Result<Tree, LoadError> {
        self.loader.assemble(zxid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::perms;
    use crate::ids::Tag;

    fn node<'a>(name: &'a str, owner: i64) -> NodeState<'a> {
        NodeState {
            name,
            data: Some(b"data"),
            acl: 0,
            czxid: 3,
            mzxid: 4,
            pzxid: 5,
            ctime: 6,
            mtime: 7,
            version: 8,
            create_count: 9,
            aversion: 10,
            owner,
        }
    }

    #[test]
    fn a_tree_is_built_that_a_snapshot_brings_back() {
        let mut builder = Builder::default();
        let acl = [Acl::new(perms::READ, "digest", "a:b")];
        let list = builder.list(&acl);
        let root = builder.node(0, &node("", 0)).unwrap();
        let parent = builder.node(root, &NodeState { acl: list, data: None, ..node("p", i64::MIN) }).unwrap();
        builder.node(parent, &node("e", 77)).unwrap();
        let entry = SessionEntry { timeout_ms: 5000, passwd: [1; 16], owner: Tag::NONE };
        builder.session(SessionId(77), entry).unwrap();
        let mut tree = builder.finish(Zxid(20)).unwrap();
        let stat = tree.get("/p").unwrap().stat();
        assert_eq!((stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime), (3, 4, 5, 6, 7));
        assert_eq!((stat.version, stat.cversion, stat.aversion, stat.num_children), (8, 17, 10, 1));
        assert_eq!(tree.get("/p").unwrap().acl().as_deref(), Some(&acl[..]));
        assert_eq!(tree.ephemerals(SessionId(77)), ["/p/e"]);

        let mut bytes = Vec::new();
        tree.snapshot_begin();
        while !tree.snapshot_slice(100, &mut bytes) {}
        let mut loader = Loader::new();
        loader.feed(&bytes).unwrap();
        assert_eq!(loader.finish().unwrap().digest(), tree.digest());
    }

    #[test]
    fn what_is_no_tree_is_refused() {
        assert!(Builder::default().finish(Zxid(1)).is_err(), "no root");
        let mut orphan = Builder::default();
        orphan.node(0, &node("", 0)).unwrap();
        orphan.node(0, &node("e", 77)).unwrap();
        assert!(orphan.finish(Zxid(1)).is_err(), "no session");
        let mut twice = Builder::default();
        let root = twice.node(0, &node("", 0)).unwrap();
        twice.node(root, &node("a", 0)).unwrap();
        twice.node(root, &node("a", 0)).unwrap();
        assert!(twice.finish(Zxid(1)).is_err(), "two of one path");
        let mut slash = Builder::default();
        slash.node(0, &node("", 0)).unwrap();
        assert!(slash.node(0, &node("a/b", 0)).is_err());
    }
}
