//! The restore of one subtree. A tool compares the znodes of a source with the current ones ([`Plan`]), and sends the
//! differences in [`Batch`]es. The leader compares each batch again, and makes one ordinary transaction of it.

mod changes;
mod history;
mod plan;

pub use changes::{Change, ChangeKind, Changes};
pub use history::{DeleteRun, History, Write};
pub use plan::{Counts, Plan};

use crate::acl::{self, Acl, AclRef};
use crate::jute::{ReadError, Reader, Writer};
use crate::tree::{Kind, Node, Tree, path};

/// The server's own znodes, which are never restored.
pub const SYSTEM_PATH: &str = "/zookeeper";

/// Returns true if `path` is `root` or below it.
pub fn is_within(path: &str, root: &str) -> bool {
    root == "/" || path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub fn child_path(parent: &str, name: &str) -> String {
    [parent.trim_end_matches('/'), name].join("/")
}

/// What a restore keeps of a znode. Its zxids and times are new, as after any write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Znode {
    pub path: String,
    pub data: Option<Box<[u8]>>,
    pub acl: AclRef,
    pub kind: Kind,
    pub version: i32,
    /// The next sequence number of its children.
    pub counter: i32,
}

impl Znode {
    pub fn of(path: String, node: Node<'_>) -> Znode {
        let (data, acl) = (node.data().map(Box::from), node.acl().clone());
        Znode { path, data, acl, kind: node.kind(), version: node.stat().version, counter: node.create_count() }
    }

    pub fn data_len(&self) -> usize {
        self.data.as_deref().map_or(0, <[u8]>::len)
    }

    /// Returns the bytes of its path, data and ACL.
    pub fn bytes(&self) -> usize {
        self.path.len() + self.data_len() + acl::length(&self.acl)
    }

    pub fn is_ephemeral(&self) -> bool {
        matches!(self.kind, Kind::Ephemeral(_))
    }

    /// Encodes the znode. Safety copies store these bytes, so the layout must not change.
    pub fn write(&self, writer: &mut Writer<'_>) {
        writer.string(&self.path);
        writer.buffer(self.data.as_deref());
        writer.i64(self.kind.owner());
        writer.i32(self.version);
        writer.i32(self.counter);
        let entries = self.acl.as_deref().unwrap_or_default();
        writer.len(entries.len());
        for entry in entries {
            writer.i32(entry.perms);
            writer.string(&entry.scheme);
            writer.string(&entry.id);
        }
    }

    /// Decodes znodes up to the end of the input.
    pub fn read_all(reader: &mut Reader<'_>) -> Result<Vec<Znode>, ReadError> {
        core::iter::from_fn(|| (!reader.rest().is_empty()).then(|| Znode::read(reader))).collect()
    }

    fn read(reader: &mut Reader<'_>) -> Result<Znode, ReadError> {
        let (path, data) = (reader.required_string()?.into_owned(), reader.buffer()?.map(Box::from));
        let kind = Kind::from_owner(reader.i64()?).ok_or(ReadError::Null)?;
        let (version, counter, count) = (reader.i32()?, reader.i32()?, reader.i32()?);
        let entry = |_| Ok(Acl::new(reader.i32()?, &reader.required_string()?, &reader.required_string()?));
        let entries = (0..count).map(entry).collect::<Result<Vec<Acl>, ReadError>>()?;
        Ok(Znode { path, data, acl: (!entries.is_empty()).then(|| entries.into()), kind, version, counter })
    }
}

/// The znodes at and below a path, and its ancestors, as far as they exist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subtree {
    root: String,
    /// Sorted by path, which puts parents first, and the items of a queue in their order.
    znodes: Vec<Znode>,
}

impl Subtree {
    /// Sorts the znodes, and drops duplicates and those that do not belong.
    pub fn new(root: &str, mut znodes: Vec<Znode>) -> Subtree {
        let is_hidden = |path: &str| root == "/" && is_within(path, SYSTEM_PATH);
        znodes.retain(|Znode { path, .. }| (is_within(path, root) || is_within(root, path)) && !is_hidden(path));
        znodes.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        znodes.dedup_by(|one, other| one.path == other.path);
        Subtree { root: root.to_owned(), znodes }
    }

    pub fn copy(tree: &Tree, root: &str) -> Subtree {
        let mut pending: Vec<String> = path::ancestors(root).chain([root]).map(str::to_owned).collect();
        let mut znodes = Vec::new();
        while let Some(path) = pending.pop() {
            let Some(node) = tree.get(&path) else { continue };
            if is_within(&path, root) {
                pending.extend(node.children().map(|name| child_path(&path, name)));
            }
            znodes.push(Znode::of(path, node));
        }
        Subtree::new(root, znodes)
    }

    /// Returns a lower bound of the memory for [`Subtree::copy`].
    pub fn bytes_to_copy(tree: &Tree, root: &str) -> u64 {
        let mut bytes = 0;
        tree.visit_subtree(root, None, usize::MAX, |node| {
            bytes += size_of::<Znode>() + root.len() + node.data().map_or(0, <[u8]>::len);
        });
        bytes as u64
    }

    pub fn znodes(&self) -> &[Znode] {
        &self.znodes
    }

    pub fn get(&self, path: &str) -> Option<&Znode> {
        self.position(path).map(|at| &self.znodes[at])
    }

    fn position(&self, path: &str) -> Option<usize> {
        self.znodes.binary_search_by(|znode| (*znode.path).cmp(path)).ok()
    }
}

/// What the leader does with a znode of a batch if it exists. The values are part of the request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfExists {
    Revert = 0,
    /// Reject the batch if the znode has other data; in a batch that sets an ACL, another version.
    RejectIfDifferent = 1,
    Keep = 2,
}

/// The body of a [`RESTORE_ZNODES`](crate::jute::RESTORE_ZNODES) request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// The restored path. Its ancestors are created if they are missing, but never reverted.
    pub root: String,
    /// Only the ACL of one znode is set. A multi cannot hold that change.
    pub is_acl_only: bool,
    /// Parents first.
    pub znodes: Vec<Znode>,
    /// One for each znode; empty if all are reverted.
    pub if_exists: Vec<IfExists>,
}

impl Batch {
    /// A null path ends the znodes.
    const END_OF_ZNODES: [u8; 4] = (-1i32).to_be_bytes();

    pub fn if_exists(&self, index: usize) -> IfExists {
        self.if_exists.get(index).copied().unwrap_or(IfExists::Revert)
    }

    pub fn write(&self, writer: &mut Writer<'_>) {
        writer.string(&self.root);
        writer.bool(self.is_acl_only);
        self.znodes.iter().for_each(|znode| znode.write(writer));
        if !self.if_exists.is_empty() {
            writer.raw(&Batch::END_OF_ZNODES);
            self.if_exists.iter().for_each(|rule| writer.raw(&[*rule as u8]));
        }
    }

    pub fn decode(body: &[u8]) -> Result<Batch, ReadError> {
        let reader = &mut Reader::new(body);
        let (root, is_acl_only) = (reader.required_string()?.into_owned(), reader.bool()?);
        let mut znodes = Vec::new();
        while !reader.rest().is_empty() && !reader.rest().starts_with(&Batch::END_OF_ZNODES) {
            znodes.push(Znode::read(reader)?);
        }
        let rules = reader.rest().get(Batch::END_OF_ZNODES.len()..).unwrap_or_default();
        let known = [IfExists::Revert, IfExists::RejectIfDifferent, IfExists::Keep];
        let if_exists: Option<Vec<_>> = rules.iter().map(|rule| known.get(usize::from(*rule)).copied()).collect();
        let if_exists = if_exists.filter(|rules| rules.is_empty() || rules.len() == znodes.len());
        Ok(Batch { root, is_acl_only, znodes, if_exists: if_exists.ok_or(ReadError::Null)? })
    }
}
