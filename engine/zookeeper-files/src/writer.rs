//! Writes a Ringkeeper tree as a snapshot that ZooKeeper can start from.

#![allow(clippy::mutable_key_type, reason = "the index that an ACL caches is no part of its hash")]

use crate::data_tree;
use crate::snapshot::{MAGIC, OPEN_ACL, Stat, VERSION};
use ringkeeper_core::acl::Acl;
use ringkeeper_core::tree::{Node, Tree};
use simd_adler32::Adler32;
use std::collections::HashMap;
use std::io::{self, Write};

/// Id of the database, as ZooKeeper itself writes it.
const DBID: i64 = -1;

/// Writes the whole tree with its sessions. Returns the number of bytes. With `digest`, appends ZooKeeper's digest:
/// versions before 3.6 ignore it, later ones compare it if it is there, and some fail on it with `digest.enabled=false`.
pub fn write_snapshot(tree: &Tree, digest: bool, to: impl Write) -> io::Result<u64> {
    let mut out = Output::new(to);
    out.int(i32::from_be_bytes(MAGIC))?;
    out.int(VERSION)?;
    out.long(DBID)?;
    out.count(tree.session_count())?;
    for (id, entry) in tree.sessions() {
        out.long(id.0)?;
        out.int(entry.timeout_ms)?;
    }
    let lists = write_lists(tree, &mut out)?;
    for (path, node) in nodes(tree) {
        out.string(&path)?;
        out.buffer(node.data())?;
        out.long(node.acl().as_ref().map_or(OPEN_ACL, |acl| lists[&**acl]))?;
        write_stat(&mut out, &node.stored_stat())?;
    }
    out.string("/")?;
    seal(&mut out)?;
    if digest {
        let digest = data_tree::of_tree(tree);
        out.long(tree.last_zxid().wire())?;
        out.int(digest.version)?;
        out.long(digest.value as i64)?;
        seal(&mut out)?;
    }
    out.to.flush()?;
    Ok(out.at)
}

/// Writes the access control lists. Returns their numbers, by which nodes refer to them.
fn write_lists<'a, W: Write>(tree: &'a Tree, out: &mut Output<W>) -> io::Result<HashMap<&'a [Acl], i64>> {
    let mut lists: HashMap<&[Acl], i64> = HashMap::new();
    let mut in_order: Vec<&[Acl]> = Vec::new();
    for (_, node) in nodes(tree) {
        if let Some(acl) = node.acl().as_deref()
            && !lists.contains_key(acl)
        {
            in_order.push(acl);
            lists.insert(acl, in_order.len() as i64);
        }
    }
    out.count(in_order.len())?;
    for (at, acl) in in_order.iter().enumerate() {
        out.long(at as i64 + 1)?;
        out.acl(acl)?;
    }
    Ok(lists)
}

fn write_stat<W: Write>(out: &mut Output<W>, stat: &Stat) -> io::Result<()> {
    for field in [stat.czxid, stat.mzxid, stat.ctime, stat.mtime] {
        out.long(field)?;
    }
    for field in [stat.version, stat.cversion, stat.aversion] {
        out.int(field)?;
    }
    out.long(stat.owner)?;
    out.long(stat.pzxid)
}

fn seal<W: Write>(out: &mut Output<W>) -> io::Result<()> {
    out.long(out.checksum().into())?;
    out.string("/")
}

/// Returns all nodes with their paths: parents before their children, siblings in the order of their names. The root's
/// path is "".
pub fn nodes(tree: &Tree) -> impl Iterator<Item = (String, Node<'_>)> {
    let mut open = vec![String::new()];
    std::iter::from_fn(move || {
        let path = open.pop()?;
        let node = tree.get(if path.is_empty() { "/" } else { &path }).expect("a tree has its root, and all children");
        let mut names: Vec<&str> = node.children().collect();
        names.sort_unstable();
        open.extend(names.into_iter().rev().map(|name| format!("{path}/{name}")));
        Some((path, node))
    })
}

// Output in the format of ZooKeeper's archives.
//
// Source: `BinaryOutputArchive`.

/// A stream with the length and a checksum of all bytes written.
pub(crate) struct Output<W> {
    to: W,
    /// Bytes so far.
    at: u64,
    adler: Adler32,
}

impl<W: Write> Output<W> {
    pub fn new(to: W) -> Output<W> {
        Output { to, at: 0, adler: Adler32::new() }
    }

    #[cfg(test)]
    pub fn into_inner(self) -> W {
        self.to
    }

    /// Adler-32 of everything so far.
    pub fn checksum(&self) -> u32 {
        self.adler.finish()
    }

    fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.at += bytes.len() as u64;
        self.adler.write(bytes);
        self.to.write_all(bytes)
    }

    pub fn int(&mut self, n: i32) -> io::Result<()> {
        self.bytes(&n.to_be_bytes())
    }

    pub fn long(&mut self, n: i64) -> io::Result<()> {
        self.bytes(&n.to_be_bytes())
    }

    pub fn count(&mut self, n: usize) -> io::Result<()> {
        let too_many = |_| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("count {n} exceeds the limit of the snapshot format"))
        };
        self.int(i32::try_from(n).map_err(too_many)?)
    }

    pub fn buffer(&mut self, bytes: Option<&[u8]>) -> io::Result<()> {
        match bytes {
            None => self.int(-1),
            Some(bytes) => self.count(bytes.len()).and_then(|()| self.bytes(bytes)),
        }
    }

    pub fn string(&mut self, text: &str) -> io::Result<()> {
        self.buffer(Some(text.as_bytes()))
    }

    pub fn acl(&mut self, acl: &[Acl]) -> io::Result<()> {
        self.count(acl.len())?;
        for entry in acl {
            self.int(entry.perms)?;
            self.string(&entry.scheme)?;
            self.string(&entry.id)?;
        }
        Ok(())
    }
}
