//! The digest is one number for the entire tree: the wrapping sum of a hash for every node and session. Servers that
//! have applied the same transactions have the same digest, even if their slots differ.
//!
//! A node adds three hashes, one for each group of fields that changes together, so that creating a child does not hash
//! the parent's data again. Each is bound to the node by the hash of its path.

use super::acl_table::AclTable;
use super::node::{Directory, Modified, NodeRecord};
use super::path::{Hashed, PathHash, fold};
use super::value::Value;
use super::{CONFIG_PATH, NodeState, SessionEntry, Tree};
use crate::ids::{SessionId, Zxid};
use ringkeeper_protocol::checksum::crc32c;

const DATA: u64 = 0x8CB9_2BA7_2F3D_8DD7;
const CHILDREN: u64 = 0xA076_1D64_78BD_642F;
const BIRTH: u64 = 0xE703_7ED1_A0B4_28DB;
const SESSION: u64 = 0x589A_6E5C_1F3B_7C11;
const RESTORE: u64 = 0x1D8E_4E27_C47D_124F;

impl Tree {
    /// Returns the digest that servers compare. It leaves out what ZooKeeper changes without a transaction, because each
    /// server of a takeover may have copied that at another time: `/zookeeper/config`, the usage of quotas, and sessions
    /// that no client has resumed since.
    pub fn comparable_digest(&self) -> u64 {
        let config = Hashed::new(CONFIG_PATH).and_then(|at| Some((self.find_hashed(at.hash, CONFIG_PATH)?, at.hash)));
        let znodes = config.into_iter().chain(self.quotas.stats_leaves());
        let hashes = znodes.map(|(slot, path)| of_node(path, &self.slab[slot], &self.acls));
        hashes.fold(self.digest.wrapping_sub(self.ownerless_digest), u64::wrapping_sub)
    }
}

/// Hashes the fields that setting the data changes.
#[inline(always)]
pub(super) fn of_data(path: PathHash, node: &NodeRecord) -> u64 {
    let Modified { mzxid, mtime, version } = node.modified();
    let checksum_and_len = node.data().is_some().then_some((node.data_checksum(), node.data_len()));
    data(path, checksum_and_len, mzxid, mtime, version)
}

/// Returns what [`of_data`] will once a node has this value.
#[inline(always)]
pub(super) fn of_value(path: PathHash, value: &Value<'_>, Modified { mzxid, mtime, version }: Modified) -> u64 {
    data(path, value.data.map(|data| (value.checksum, data.len())), mzxid, mtime, version)
}

#[inline(always)]
fn data(path: PathHash, checksum_and_len: Option<(u32, usize)>, mzxid: u64, mtime: i64, version: i32) -> u64 {
    let data = checksum_and_len.map_or(u64::MAX, |(checksum, len)| u64::from(checksum) | ((len as u64) << 32));
    chain(DATA ^ path, [data, mzxid, mtime as u64, u64::from(version as u32)])
}

/// Hashes the fields that creating and deleting children changes.
#[inline(always)]
pub(super) fn of_children(path: PathHash, node: &NodeRecord) -> u64 {
    let Directory { pzxid, create_count, .. } = node.directory();
    children(path, pzxid, create_count)
}

fn children(path: PathHash, pzxid: u64, create_count: i32) -> u64 {
    chain(CHILDREN ^ path, [pzxid, u64::from(create_count as u32)])
}

/// Hashes the fields that never change, and the ACL.
#[inline(always)]
pub(super) fn of_birth(path: PathHash, node: &NodeRecord, acls: &AclTable) -> u64 {
    birth(path, node.czxid(), node.ctime(), node.owner(), node.aversion(), acls.hash(node.acl()))
}

fn birth(path: PathHash, czxid: u64, ctime: i64, owner: i64, aversion: i32, acl_hash: u64) -> u64 {
    chain(BIRTH ^ path, [czxid, ctime as u64, owner as u64, u64::from(aversion as u32), acl_hash])
}

/// What the digest covers of a snapshot's record, apart from the path. No cached checksum is involved.
pub(super) struct HashedFields {
    /// Without name and data.
    stat: NodeState<'static>,
    checksum_and_len: Option<(u32, usize)>,
    acl_hash: u64,
}

impl HashedFields {
    #[inline]
    pub(super) fn of(node: &NodeState<'_>, acl_hash: u64) -> HashedFields {
        let checksum_and_len = node.data.map(|data| (crc32c(data), data.len()));
        HashedFields { stat: NodeState { name: "", data: None, ..*node }, checksum_and_len, acl_hash }
    }

    pub(super) fn owner(&self) -> i64 {
        self.stat.owner
    }

    /// As [`of_node`].
    #[inline]
    pub(super) fn digest(&self, path: PathHash) -> u64 {
        let node = &self.stat;
        data(path, self.checksum_and_len, node.mzxid, node.mtime, node.version)
            .wrapping_add(children(path, node.pzxid, node.create_count))
            .wrapping_add(birth(path, node.czxid, node.ctime, node.owner, node.aversion, self.acl_hash))
    }
}

/// Returns the sum of a node's hashes.
#[inline]
pub(super) fn of_node(path: PathHash, node: &NodeRecord, acls: &AclTable) -> u64 {
    of_data(path, node).wrapping_add(of_children(path, node)).wrapping_add(of_birth(path, node, acls))
}

/// Hashes a session.
pub(super) fn of_session(id: SessionId, entry: &SessionEntry) -> u64 {
    let passwd = u128::from_le_bytes(entry.passwd);
    let timeout = u64::from(entry.timeout_ms as u32);
    chain(SESSION, [id.0 as u64, timeout, passwd as u64, (passwd >> 64) as u64, entry.owner.0])
}

/// Hashes the zxid of the last replacement of the tree; 0 if there was none.
pub(super) fn of_restore(at: Zxid) -> u64 {
    if at == Zxid::ZERO { 0 } else { chain(RESTORE, [at.0]) }
}

pub(super) fn of_bytes(seed: u64, bytes: &[u8]) -> u64 {
    super::path::child_hash(seed, bytes)
}

/// Hashes numbers in their order.
pub(super) fn chain<const N: usize>(seed: u64, words: [u64; N]) -> u64 {
    let mut hash = seed;
    for word in words {
        hash = fold(hash ^ word, BIRTH).wrapping_add(seed.rotate_left(23));
    }
    fold(hash ^ DATA, CHILDREN)
}
