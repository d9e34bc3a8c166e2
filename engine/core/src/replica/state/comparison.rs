//! Copy of a ZooKeeper ensemble: the replica applies what that one has committed, and compares the trees after each transaction.

use super::Replica;
use crate::frame::Frame;
use crate::ids::Zxid;
use crate::tree::Tree;
use crate::tree::zookeeper_digest::Touched;
use crate::zab::CopyStatus;
use std::collections::VecDeque;

/// Comparison of the copy with its source.
#[derive(Debug, Default)]
pub(super) struct Comparison {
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
    pub(super) fn begin(tree: &Tree) -> Comparison {
        Comparison { digest: Some(tree.zookeeper_digest()), ..Comparison::default() }
    }

    pub(super) fn expect(&mut self, digests: Vec<(Zxid, u64)>) {
        self.expected.extend(digests);
    }

    /// Begins again with another tree, whose digest came with it.
    pub(super) fn restart(&mut self, zxid: Zxid) {
        self.digest = self.expected.iter().find(|(of, _)| *of == zxid).map(|(_, digest)| *digest);
        self.expected.retain(|(of, _)| *of > zxid);
        self.differs_since = None;
    }

    /// Applies a transaction by `apply`, and compares the digests.
    pub(super) fn watch<T>(&mut self, frame: &Frame<'_>, tree: &mut Tree, apply: impl FnOnce(&mut Tree) -> T) -> T {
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
}

impl Replica {
    /// Returns true if this server copies a ZooKeeper ensemble, and takes no part in its own yet.
    pub fn is_copying(&self) -> bool {
        self.zab.copy_status().is_some()
    }

    /// Returns ZooKeeper's digest of the copy.
    pub fn copy_digest(&self) -> Option<u64> {
        self.comparison.digest
    }

    /// Returns the ID of the ensemble that this server's data belongs to; 0 for none.
    pub fn ensemble_id(&self) -> u64 {
        self.zab.epochs().ensemble
    }

    /// Returns true once the data was handed back to ZooKeeper.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the progress of the copy; `None` if this server copies nothing, or no longer.
    pub fn copy_report(&self, tree: &Tree) -> Option<CopyReport> {
        let Comparison { agreed, differs_since, .. } = self.comparison;
        Some(CopyReport { status: self.zab.copy_status()?, applied: tree.last_zxid(), agreed, differs_since })
    }
}
