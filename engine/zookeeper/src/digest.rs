//! ZooKeeper's digest of a tree, which its servers compare to detect divergence. The core's `zookeeper_digest` computes
//! it.

use crate::snapshot::Node;
use ringkeeper_core::tree::{Tree, zookeeper_digest};

/// The only version of the digest so far.
pub(crate) const VERSION: i32 = 2;

/// A digest and the version of its algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TreeDigest {
    pub version: i32,
    pub value: u64,
}

impl TreeDigest {
    pub(crate) fn new(value: u64) -> TreeDigest {
        TreeDigest { version: VERSION, value }
    }

    /// Returns true if it can be compared with the digests computed here.
    pub fn is_known(self) -> bool {
        self.version == VERSION
    }
}

/// Returns the digest that ZooKeeper would compute for a tree of Ringkeeper's.
pub fn tree_digest(tree: &Tree) -> TreeDigest {
    TreeDigest::new(tree.zookeeper_digest())
}

/// Returns a node's share of the digest. The root's path is "".
pub(crate) fn node_digest(node: &Node) -> u64 {
    zookeeper_digest::of_node(&node.path, node.data.as_deref(), &node.stat)
}
