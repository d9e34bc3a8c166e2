//! While a server copies a ZooKeeper ensemble, it compares its tree with the source's after each transaction.

use crate::frame::Frame;
use crate::ids::Zxid;
use crate::tree::Tree;
use crate::tree::zookeeper_digest::Touched;
use crate::zab::CopyStatus;
use std::collections::VecDeque;

/// Comparison of the copy with its source.
#[derive(Debug, Default)]
pub struct Comparison {
    /// ZooKeeper's digest of the tree; `None` if it is not known yet.
    digest: Option<u64>,
    /// Digests that the source had after transactions that are not applied yet.
    expected: VecDeque<(Zxid, u64)>,
    /// Number of transactions after which both were equal.
    agreed: u64,
    differs_since: Option<Zxid>,
}

/// Progress of a copy, and its comparison with the source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CopyReport {
    pub status: CopyStatus,
    /// Last transaction that clients can read.
    pub applied: Zxid,
    /// Number of transactions after which the trees had the same digest.
    pub agreed: u64,
    /// First transaction after which they had not, unless they have agreed again since.
    pub differs_since: Option<Zxid>,
}

impl Comparison {
    /// Begins with the tree that a server has at its start, before it serves: this walks all nodes.
    pub fn begin(tree: &Tree) -> Comparison {
        Comparison { digest: Some(tree.zookeeper_digest()), ..Comparison::default() }
    }

    pub fn expect(&mut self, digests: Vec<(Zxid, u64)>) {
        self.expected.extend(digests);
    }

    /// Begins again with another tree, whose digest came with it.
    pub fn restart(&mut self, zxid: Zxid) {
        self.digest = self.expected.iter().find(|(of, _)| *of == zxid).map(|(_, digest)| *digest);
        self.expected.retain(|(of, _)| *of > zxid);
        self.differs_since = None;
    }

    /// Applies a transaction by `apply`, and compares the digests.
    pub fn watch<T>(&mut self, frame: &Frame<'_>, tree: &mut Tree, apply: impl FnOnce(&mut Tree) -> T) -> T {
        let touched = Touched::by(frame, tree);
        let before = touched.digest(tree);
        let digest = self.digest.unwrap_or_else(|| tree.zookeeper_digest());
        let applied = apply(tree);
        let digest = digest.wrapping_sub(before).wrapping_add(touched.digest(tree));
        self.digest = Some(digest);
        while let Some((_, expected)) = self.expected.pop_front_if(|(zxid, _)| *zxid <= frame.zxid()) {
            if expected == digest {
                // ZooKeeper logs a wrong digest for some transactions on the root, although the trees are equal.
                (self.agreed, self.differs_since) = (self.agreed + 1, None);
            } else {
                self.differs_since.get_or_insert(frame.zxid());
            }
        }
        applied
    }

    pub fn digest(&self) -> Option<u64> {
        self.digest
    }

    pub fn report(&self, status: CopyStatus, applied: Zxid) -> CopyReport {
        CopyReport { status, applied, agreed: self.agreed, differs_since: self.differs_since }
    }
}
