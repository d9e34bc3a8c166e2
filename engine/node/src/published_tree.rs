//! Copies of the tree: one if its readers are on the replica's executor, and two if they are on others. Then one copy
//! is read while the other is written (left-right).
//!
//! The writer applies a turn's transactions to the copy without readers, publishes it, and catches the other copy up
//! when it next writes. A reader never waits for the writer to finish; a whole turn, and with it a whole multi, appears
//! at once. Costs: a second tree, every transaction applied twice.
//!
//! The copies are behind ordinary read-write locks, which are never contended for long: a reader holds one for a
//! request, and the writer locks only the copy that is not published.

use crate::Halted;
use ringkeeper_core::frame::{Frame, FrameBuf};
use ringkeeper_core::tree::{Applied, ApplyError, Tree};
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Bytes above which the buffer of transactions for the other copy is freed after use.
const BEHIND_KEPT: usize = 16 << 20;

/// The writing side, with one copy or two.
#[allow(clippy::large_enum_variant, reason = "there is one in a server")]
pub(crate) enum Trees {
    One(Tree),
    Two(Publisher),
}

/// A tree to be read. Hold it for a request, never across an await: the writer may be waiting.
pub enum TreeRef<'a> {
    Only(&'a Tree),
    Published(RwLockReadGuard<'a, Copy>),
}

/// A tree to be written.
pub(crate) enum TreeMut<'a> {
    Only(&'a mut Tree),
    Unpublished(RwLockWriteGuard<'a, Copy>),
}

pub struct Copy {
    tree: Tree,
    /// Number of the last batch that the copy shows.
    pub(crate) batches: u64,
}

impl Deref for TreeRef<'_> {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        match self {
            TreeRef::Only(tree) => tree,
            TreeRef::Published(copy) => &copy.tree,
        }
    }
}

impl Deref for TreeMut<'_> {
    type Target = Tree;

    fn deref(&self) -> &Tree {
        match self {
            TreeMut::Only(tree) => tree,
            TreeMut::Unpublished(copy) => &copy.tree,
        }
    }
}

impl DerefMut for TreeMut<'_> {
    fn deref_mut(&mut self) -> &mut Tree {
        match self {
            TreeMut::Only(tree) => tree,
            TreeMut::Unpublished(copy) => &mut copy.tree,
        }
    }
}

impl Trees {
    pub(crate) fn new(tree: Tree, for_other_executors: bool) -> Trees {
        if for_other_executors { Trees::Two(Publisher::new(tree.clone(), tree)) } else { Trees::One(tree) }
    }

    /// Returns the tree as clients see it.
    pub(crate) fn read(&self) -> TreeRef<'_> {
        match self {
            Trees::One(tree) => TreeRef::Only(tree),
            Trees::Two(publisher) => TreeRef::Published(publisher.published.read()),
        }
    }

    /// Returns the tree to write to, with everything that was written before, and the index of its copy.
    pub(crate) fn write(&mut self) -> Result<(TreeMut<'_>, usize), Halted> {
        match self {
            Trees::One(tree) => Ok((TreeMut::Only(tree), 0)),
            Trees::Two(publisher) => {
                let at = publisher.written();
                let copy = publisher.write();
                let copy =
                    copy.map_err(|error| Halted(format!("the two copies of the tree have diverged: {error}")))?;
                Ok((TreeMut::Unpublished(copy), at))
            }
        }
    }

    /// Returns the tree as [`Trees::write`] does, but of the wanted copy, if any. If that is the published one, the
    /// copies swap roles.
    pub(crate) fn write_copy(&mut self, wanted: Option<usize>) -> Result<(TreeMut<'_>, usize), Halted> {
        if let Trees::Two(publisher) = self
            && wanted.is_some_and(|copy| copy != publisher.written())
        {
            drop(self.write()?);
            self.publish(&FrameBuf::new(), false);
        }
        self.write()
    }

    /// Publishes the written copy to the client loops. `frames` were applied to it, or its tree was `replaced` by
    /// another one.
    pub(crate) fn publish(&mut self, frames: &FrameBuf, replaced: bool) {
        if let Trees::Two(publisher) = self {
            publisher.publish(frames, replaced);
        }
    }

    /// Counts a batch that the next published tree shows, and returns its number.
    pub(crate) fn next_batch(&mut self) -> u64 {
        let Trees::Two(publisher) = self else { unreachable!("batches are for client loops") };
        publisher.batches += 1;
        publisher.batches
    }

    /// Returns the reading side, for a client loop.
    pub(crate) fn published(&self) -> PublishedTree {
        let Trees::Two(publisher) = self else { unreachable!("client loops come with two copies") };
        publisher.published.clone()
    }
}

struct Copies {
    copies: [RwLock<Copy>; 2],
    /// Index of the copy that is read.
    published: AtomicUsize,
}

/// The reading side; one for each client loop.
#[derive(Clone)]
pub(crate) struct PublishedTree(Arc<Copies>);

impl PublishedTree {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Copy> {
        let Copies { copies, published } = &*self.0;
        loop {
            let at = published.load(Ordering::Acquire);
            // Locking fails only if the copy is not published any more. A reader that was held up for a turn may lock
            // it when it is written but not published yet: that state must not be seen.
            if let Ok(copy) = copies[at].try_read()
                && published.load(Ordering::Acquire) == at
            {
                return copy;
            }
            std::hint::spin_loop();
        }
    }
}

/// The writing side of two copies.
pub(crate) struct Publisher {
    published: PublishedTree,
    /// Transactions that were applied to the published copy and not to the other.
    behind: FrameBuf,
    /// The published copy has another tree altogether, of which the other copy must become a clone.
    replaced: bool,
    batches: u64,
    applied: Applied,
}

impl Publisher {
    /// Publishes `tree`; `twin` is an equal second copy.
    fn new(tree: Tree, twin: Tree) -> Publisher {
        let copies = [tree, twin].map(|tree| RwLock::new(Copy { tree, batches: 0 }));
        let published = PublishedTree(Arc::new(Copies { copies, published: AtomicUsize::new(0) }));
        Publisher { published, behind: FrameBuf::new(), replaced: false, batches: 0, applied: Applied::default() }
    }

    /// Returns the index of the copy to write to.
    fn written(&self) -> usize {
        1 - self.published.0.published.load(Ordering::Relaxed)
    }

    /// Returns the copy to write to, caught up with the published one.
    ///
    /// # Errors
    /// A transaction that the other copy has taken does not fit this one: the copies have diverged.
    fn write(&mut self) -> Result<RwLockWriteGuard<'_, Copy>, ApplyError> {
        let at = self.written();
        let copies = &self.published.0.copies;
        let mut copy = copies[at].write().unwrap_or_else(PoisonError::into_inner);
        if std::mem::take(&mut self.replaced) {
            // Memory may not suffice for three trees.
            copy.tree = Tree::new();
            copy.tree = copies[1 - at].read().unwrap_or_else(PoisonError::into_inner).tree.clone();
            // A snapshot walks the published copy, not this one.
            copy.tree.snapshot_abort();
        }
        let mut rest: &[u8] = &self.behind;
        while !rest.is_empty() {
            let frame = Frame::trusted(rest);
            copy.tree.apply(&frame, &mut self.applied)?;
            self.applied.shrink();
            rest = &rest[frame.as_bytes().len()..];
        }
        self.behind.clear();
        if self.behind.capacity() > BEHIND_KEPT {
            self.behind = FrameBuf::new();
        }
        Ok(copy)
    }

    fn publish(&mut self, frames: &FrameBuf, replaced: bool) {
        assert!(self.behind.is_empty(), "a copy is caught up before it is published");
        let at = self.written();
        let Copies { copies, published } = &*self.published.0;
        copies[at].write().unwrap_or_else(PoisonError::into_inner).batches = self.batches;
        published.store(at, Ordering::Release);
        if replaced {
            self.replaced = true;
        } else {
            self.behind.extend_from_slice(frames);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::frame::{FrameHeader, encode};
    use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
    use ringkeeper_core::txn::{self, TxnType, v1};
    use std::sync::atomic::AtomicBool;
    use std::thread;

    fn header(zxid: u64, txn_type: TxnType) -> FrameHeader {
        let (session, wall) = (SessionId::NONE, WallMs(1));
        FrameHeader {
            zxid: Zxid(zxid),
            prev_zxid: Zxid(zxid - 1),
            session,
            wall,
            cxid: 0,
            txn_type: txn_type as i32,
            tag: Tag::NONE,
        }
    }

    fn create(zxid: u64, path: &str) -> FrameBuf {
        let mut out = FrameBuf::new();
        let txn = v1::Create { path, data: Some(b"0"), acl: &[], owner: 0, parent_cversion: zxid as i32 };
        encode(&mut out, &header(zxid, TxnType::Create), |buf| txn::write_create(buf, &txn));
        out
    }

    /// Both nodes get the same data in one transaction.
    fn set_both(zxid: u64) -> FrameBuf {
        let mut out = FrameBuf::new();
        let data = zxid.to_string();
        let set = |path| v1::Op::SetData(v1::SetData { path, data: Some(data.as_bytes()), version: zxid as i32 });
        let ops = [set("/a"), set("/b")];
        encode(&mut out, &header(zxid, TxnType::Multi), |buf| txn::write_multi(buf, &v1::Multi { ops: &ops }));
        out
    }

    fn two() -> (Trees, PublishedTree) {
        let trees = Trees::new(Tree::new(), true);
        let published = trees.published();
        (trees, published)
    }

    fn turn(trees: &mut Trees, frames: &FrameBuf) {
        let (mut tree, _) = trees.write().unwrap();
        tree.apply(&Frame::parse(frames).unwrap(), &mut Applied::default()).unwrap();
        drop(tree);
        trees.publish(frames, false);
    }

    #[test]
    fn readers_see_whole_transactions_and_never_go_back() {
        let (mut trees, published) = two();
        turn(&mut trees, &create(1, "/a"));
        turn(&mut trees, &create(2, "/b"));
        let over = Arc::new(AtomicBool::new(false));
        let readers: Vec<_> = (0..2)
            .map(|_| {
                let (published, over) = (published.clone(), Arc::clone(&over));
                thread::spawn(move || {
                    let mut seen = Zxid::ZERO;
                    while !over.load(Ordering::Relaxed) {
                        let tree = TreeRef::Published(published.read());
                        let (a, b) = (tree.get("/a").unwrap(), tree.get("/b").unwrap());
                        assert_eq!(a.data(), b.data(), "a multi appears whole");
                        assert!(tree.last_zxid() >= seen);
                        seen = tree.last_zxid();
                    }
                    seen
                })
            })
            .collect();
        for zxid in 3..20_000 {
            turn(&mut trees, &set_both(zxid));
        }
        over.store(true, Ordering::Relaxed);
        for reader in readers {
            reader.join().unwrap();
        }
        let digest = trees.read().digest();
        assert_eq!(trees.write().unwrap().0.digest(), digest, "the other copy catches up to the same");
    }

    #[test]
    fn when_a_copy_becomes_another_tree_the_other_one_follows() {
        let (mut trees, published) = two();
        turn(&mut trees, &create(1, "/gone"));
        let mut other = Tree::new();
        for (zxid, path) in [(1, "/a"), (2, "/b")] {
            other.apply(&Frame::parse(&create(zxid, path)).unwrap(), &mut Applied::default()).unwrap();
        }
        let (mut tree, _) = trees.write().unwrap();
        *tree = other;
        // In the same turn a snapshot of it may begin.
        tree.snapshot_begin();
        drop(tree);
        trees.publish(&FrameBuf::new(), true);
        assert!(trees.read().get("/gone").is_none());
        for zxid in 3..6 {
            turn(&mut trees, &set_both(zxid));
            let tree = TreeRef::Published(published.read());
            assert_eq!(
                (tree.last_zxid(), tree.get("/a").unwrap().data()),
                (Zxid(zxid), Some(&[b'0' + zxid as u8][..]))
            );
        }
        let copies = &published.0.copies;
        let walked = copies.iter().filter(|copy| copy.read().unwrap().tree.snapshot_running().is_some());
        assert_eq!(walked.count(), 1, "one copy is walked");
    }

    #[test]
    fn a_copy_that_is_walked_can_be_had_though_it_is_published() {
        let (mut trees, _) = two();
        turn(&mut trees, &create(1, "/a"));
        for wanted in [0, 1, 1, 0] {
            let (tree, copy) = trees.write_copy(Some(wanted)).unwrap();
            assert_eq!((copy, tree.last_zxid()), (wanted, Zxid(1)));
            drop(tree);
            assert_eq!(trees.read().last_zxid(), Zxid(1));
        }
    }
}
