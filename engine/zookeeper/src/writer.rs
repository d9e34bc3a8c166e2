//! Writes a Ringkeeper tree as a snapshot that ZooKeeper can start from.

#![allow(clippy::mutable_key_type, reason = "the index that an ACL caches is no part of its hash")]

use crate::digest::tree_digest;
use crate::output::Output;
use crate::snapshot::{MAGIC, OPEN_ACL, Stat, VERSION};
use ringkeeper_core::acl::Acl;
use ringkeeper_core::tree::{Node, Tree};
use std::collections::HashMap;
use std::io::{self, Write};

/// Id of the database, as ZooKeeper itself writes it.
const DBID: i64 = -1;

/// Writes the whole tree with its sessions. Returns the number of bytes. If `with_digest`, appends ZooKeeper's digest:
/// versions before 3.6 ignore it, later ones compare it if it is there, and some fail on it with
/// `digest.enabled=false`.
pub fn write_snapshot(tree: &Tree, with_digest: bool, to: impl Write) -> io::Result<u64> {
    let mut out = Output::new(to);
    out.int(i32::from_be_bytes(MAGIC))?;
    out.int(VERSION)?;
    out.long(DBID)?;
    out.count(tree.session_count())?;
    for (id, entry) in tree.sessions() {
        out.long(id.0)?;
        out.int(entry.timeout_ms)?;
    }
    let acl_numbers = write_acls(tree, &mut out)?;
    for (path, node) in nodes(tree) {
        out.string(&path)?;
        out.buffer(node.data())?;
        out.long(node.acl().as_ref().map_or(OPEN_ACL, |acl| acl_numbers[&**acl]))?;
        write_stat(&mut out, &node.stored_stat())?;
    }
    // The path "/" marks the end of the nodes.
    out.string("/")?;
    write_checksum(&mut out)?;
    if with_digest {
        let digest = tree_digest(tree);
        out.long(tree.last_zxid().wire())?;
        out.int(digest.version)?;
        out.long(digest.value as i64)?;
        write_checksum(&mut out)?;
    }
    out.finish()
}

/// Writes the access control lists. Returns their numbers, by which nodes refer to them.
fn write_acls<'a, W: Write>(tree: &'a Tree, out: &mut Output<W>) -> io::Result<HashMap<&'a [Acl], i64>> {
    let mut acl_numbers: HashMap<&[Acl], i64> = HashMap::new();
    let mut in_order: Vec<&[Acl]> = Vec::new();
    for (_, node) in nodes(tree) {
        if let Some(acl) = node.acl().as_deref()
            && !acl_numbers.contains_key(acl)
        {
            in_order.push(acl);
            acl_numbers.insert(acl, in_order.len() as i64);
        }
    }
    out.count(in_order.len())?;
    for (index, acl) in in_order.iter().enumerate() {
        out.long(index as i64 + 1)?;
        out.acl(acl)?;
    }
    Ok(acl_numbers)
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

fn write_checksum<W: Write>(out: &mut Output<W>) -> io::Result<()> {
    out.long(out.checksum().into())?;
    out.string("/")
}

/// Returns all nodes with their paths: parents before their children, siblings in the order of their names. The root's
/// path is "".
pub fn nodes(tree: &Tree) -> impl Iterator<Item = (String, Node<'_>)> {
    let mut stack = vec![String::new()];
    std::iter::from_fn(move || {
        let path = stack.pop()?;
        let node = tree.get(if path.is_empty() { "/" } else { &path }).expect("a tree has its root, and all children");
        let mut names: Vec<&str> = node.children().collect();
        names.sort_unstable();
        stack.extend(names.into_iter().rev().map(|name| format!("{path}/{name}")));
        Some((path, node))
    })
}
