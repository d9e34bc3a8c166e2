//! ZooKeeper's digest of a tree: one number that its servers compare. A copy of a ZooKeeper ensemble is checked by it after each
//! transaction.
//!
//! It is the sum of a CRC-32 of each node (path, data, stat), without the nodes below `/zookeeper`. ACLs and sessions do
//! not count. Source: `DigestCalculator`.

use super::Tree;
use crate::frame::Frame;
use crate::txn::{self, TxnType, v1};
use std::collections::BTreeSet;

/// Fields of a node's stat as ZooKeeper stores them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct StoredStat {
    pub czxid: i64,
    pub mzxid: i64,
    pub pzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    /// Number of children ever created.
    pub cversion: i32,
    pub aversion: i32,
    /// A session, or the marker of a container or TTL node.
    pub owner: i64,
}

/// Returns a node's share of the digest. The root's path is "".
pub fn of_node(path: &str, data: Option<&[u8]>, stat: &StoredStat) -> u64 {
    if path.starts_with("/zookeeper/") {
        return 0;
    }
    let mut crc = crc32fast::Hasher::new();
    crc.update(path.as_bytes());
    crc.update(data.unwrap_or_default());
    for field in [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime] {
        crc.update(&field.to_be_bytes());
    }
    for field in [stat.version, stat.cversion, stat.aversion] {
        crc.update(&field.to_be_bytes());
    }
    crc.update(&stat.owner.to_be_bytes());
    crc.finalize().into()
}

/// Paths of nodes that a transaction may change.
#[derive(Default)]
pub struct Touched(BTreeSet<String>);

impl Touched {
    /// Returns the nodes that `frame` may change in `tree`, to which it has not been applied yet.
    pub fn by(frame: &Frame<'_>, tree: &Tree) -> Touched {
        let (mut touched, body) = (Touched::default(), frame.body());
        match TxnType::from_wire(frame.txn_type()) {
            Some(TxnType::Create) => touched.with_parent(txn::read_create(body).map_or("", |txn| &txn.path)),
            Some(TxnType::Delete) => touched.with_parent(txn::read_delete(body).map_or("", |txn| &txn.path)),
            Some(TxnType::SetData) => touched.add(txn::read_set_data(body).map_or("", |txn| &txn.path)),
            Some(TxnType::SetAcl) => touched.add(txn::read_set_acl(body).map_or("", |txn| &txn.path)),
            Some(TxnType::CloseSession) => {
                tree.ephemerals(frame.session()).iter().for_each(|path| touched.with_parent(path));
            }
            Some(TxnType::Multi) => {
                for op in txn::read_multi(body).iter().flat_map(|txn| txn.ops.iter()) {
                    match op {
                        v1::ArchivedOp::Create { txn, .. } => touched.with_parent(&txn.path),
                        v1::ArchivedOp::Delete(txn) => touched.with_parent(&txn.path),
                        v1::ArchivedOp::SetData(txn) => touched.add(&txn.path),
                        v1::ArchivedOp::Check => {}
                    }
                }
            }
            _ => {}
        }
        touched
    }

    fn add(&mut self, path: &str) {
        self.0.insert(if path == "/" { String::new() } else { path.to_owned() });
    }

    fn with_parent(&mut self, path: &str) {
        self.add(path);
        self.add(path.rsplit_once('/').map_or("", |(parent, _)| parent));
    }

    /// Returns the sum of these nodes' shares, as far as they exist.
    pub fn digest(&self, tree: &Tree) -> u64 {
        self.0.iter().fold(0, |sum, path| sum.wrapping_add(tree.zookeeper_digest_of(path)))
    }
}

impl Tree {
    /// Returns the digest that ZooKeeper would compute for this tree. Walks all nodes.
    pub fn zookeeper_digest(&self) -> u64 {
        let (mut sum, mut open) = (0_u64, vec![String::new()]);
        while let Some(path) = open.pop() {
            let node = self.get(&path).expect("a tree has its root, and all children");
            sum = sum.wrapping_add(of_node(&path, node.data(), &node.stored_stat()));
            open.extend(node.children().map(|name| format!("{path}/{name}")));
        }
        sum
    }

    fn zookeeper_digest_of(&self, path: &str) -> u64 {
        self.get(path).map_or(0, |node| of_node(path, node.data(), &node.stored_stat()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{FrameBuf, FrameHeader, encode};
    use crate::ids::{SessionId, Zxid};
    use crate::testing::header;
    use crate::tree::Applied;

    /// A tree whose digest is kept up to date by the nodes that each transaction touches.
    struct Followed {
        tree: Tree,
        digest: u64,
    }

    impl Followed {
        fn apply(&mut self, txn_type: TxnType, session: i64, body: impl FnOnce(&mut FrameBuf)) {
            let (last, mut bytes) = (self.tree.last_zxid(), FrameBuf::new());
            let header = FrameHeader {
                txn_type: txn_type as i32,
                session: SessionId(session),
                ..header(last, Zxid(last.0 + 1))
            };
            encode(&mut bytes, &header, body);
            let frame = Frame::trusted(&bytes);
            let touched = Touched::by(&frame, &self.tree);
            let before = touched.digest(&self.tree);
            self.tree.apply(&frame, &mut Applied::default()).unwrap();
            let changed = touched.digest(&self.tree).wrapping_sub(before);
            assert_eq!(changed == 0, matches!(txn_type, TxnType::CreateSession), "{txn_type:?}");
            self.digest = self.digest.wrapping_add(changed);
            assert_eq!(self.digest, self.tree.zookeeper_digest(), "{txn_type:?}");
        }
    }

    #[test]
    fn incremental_digest_matches_a_full_recomputation() {
        let tree = Tree::new();
        let mut followed = Followed { digest: tree.zookeeper_digest(), tree };
        let create =
            |path, owner, parent_cversion| v1::Create { path, data: Some(b"x"), acl: &[], owner, parent_cversion };
        followed.apply(TxnType::CreateSession, 7, |out| {
            txn::write_create_session(out, &v1::CreateSession { timeout_ms: 1, passwd: &[0; 16] });
        });
        followed.apply(TxnType::Create, 7, |out| txn::write_create(out, &create("/a", 0, 1)));
        followed.apply(TxnType::Create, 7, |out| txn::write_create(out, &create("/a/e", 7, 1)));
        followed.apply(TxnType::SetData, 7, |out| {
            txn::write_set_data(out, &v1::SetData { path: "/", data: None, version: 1 });
        });
        followed.apply(TxnType::SetAcl, 7, |out| {
            txn::write_set_acl(out, &v1::SetAcl { path: "/a", acl: &[], aversion: 1 });
        });
        let ops = [
            v1::Op::Create { txn: create("/b", 0, 2), create2: false },
            v1::Op::Create { txn: create("/b/c", 0, 1), create2: true },
            v1::Op::SetData(v1::SetData { path: "/a", data: Some(b"y"), version: 1 }),
            v1::Op::Delete(v1::Delete { path: "/b/c" }),
        ];
        followed.apply(TxnType::Multi, 7, |out| txn::write_multi(out, &v1::Multi { ops: &ops }));
        followed.apply(TxnType::CloseSession, 7, |_| {});
        followed.apply(TxnType::Delete, 7, |out| txn::write_delete(out, &v1::Delete { path: "/b" }));
    }
}
