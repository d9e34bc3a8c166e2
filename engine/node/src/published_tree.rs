//! Shares the tree with readers on other executors: of two copies, one is read while the other is written (left-right).
//!
//! The writer applies an iteration's transactions to the copy without readers, publishes it, and catches the other copy
//! up when it next writes. A whole iteration, and with it a whole multi, appears at once. The copies share their
//! values, and catching up costs a fraction of applying.
//!
//! Neither side ever waits for a lock. Readers take the published copy, which is not written. If readers still hold the
//! other one, the writer goes without it, and the last of them wakes it.

mod catch_up;

pub use catch_up::CatchUp;

use crate::Halted;
use crate::queues::{Queues, REPLICA};
use catch_up::{Delegate, Handoff};
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::tree::{Journal, Tree};
use std::ops::Deref;
use std::sync::Arc;
use sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};
use sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

#[cfg(all(test, feature = "loom"))]
use loom::{hint, sync};
#[cfg(not(all(test, feature = "loom")))]
use std::{hint, sync};

type Transactions = (Arc<AppliedBatch>, Journal);

/// Changes that the unpublished copy still lacks. The replacement is applied before the transactions.
pub(crate) struct Changes {
    /// The second copy of a tree that has replaced the published one.
    pub(crate) replacement: Option<Box<Tree>>,
    pub(crate) transactions: Option<Transactions>,
}

struct TreeCopy {
    tree: RwLock<Tree>,
    /// Number of publications that this copy includes. The release store to `published_index` makes it visible.
    version: AtomicU64,
    /// True if the writer has found readers here.
    is_awaited: AtomicBool,
    /// Number of [`HeldTree`]s.
    holds: AtomicUsize,
}

struct Copies {
    copies: [TreeCopy; 2],
    /// Index of the copy that is read.
    published_index: AtomicUsize,
    queues: Arc<Queues>,
    handoff: Handoff,
}

impl Copies {
    /// Applies transactions of the published copy to the other one.
    fn repeat(&self, tree: &mut Tree, (batch, journal): Transactions) -> Result<(), Halted> {
        let repeated = tree.repeat(&self.read().tree, batch.transactions(), journal);
        repeated.map_err(|error| Halted(format!("the two copies of the tree have diverged: {error}")))
    }

    fn read(&self) -> PublishedGuard<'_> {
        let Copies { copies, published_index, .. } = self;
        loop {
            let index = published_index.load(Ordering::Acquire);
            // Locking fails only if the copy is not published any more. A reader that was held up for an iteration may
            // lock it when it is written but not published yet: that state must not be seen.
            let guard = copies[index]
                .tree
                .try_read()
                .map(|tree| PublishedGuard { tree, wake_on_drop: WakeOnDrop { shared: self, index } });
            if let Ok(guard) = guard
                && published_index.load(Ordering::Acquire) == index
            {
                return guard;
            }
            hint::spin_loop();
        }
    }

    /// Wakes the writer if it waits for the copy that a reader has just left.
    fn wake_writer(&self, index: usize) {
        // Pairs with the fence in `Publisher::write`: either the writer finds the copy free, or this finds the flag.
        fence(Ordering::SeqCst);
        let is_awaited = &self.copies[index].is_awaited;
        if is_awaited.load(Ordering::Relaxed) && is_awaited.swap(false, Ordering::Relaxed) {
            self.queues.wake(REPLICA);
        }
    }
}

/// The writer's hold on the copy that is not published.
pub(crate) type UnpublishedGuard<'a> = RwLockWriteGuard<'a, Tree>;

/// A reader's hold on a copy.
pub struct PublishedGuard<'a> {
    /// Dropped before `wake_on_drop`.
    tree: RwLockReadGuard<'a, Tree>,
    wake_on_drop: WakeOnDrop<'a>,
}

/// Wakes a waiting writer after the read lock has been released.
struct WakeOnDrop<'a> {
    shared: &'a Copies,
    index: usize,
}

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.shared.wake_writer(self.index);
    }
}

impl Deref for PublishedGuard<'_> {
    type Target = Tree;

    #[inline]
    fn deref(&self) -> &Tree {
        &self.tree
    }
}

impl PublishedGuard<'_> {
    pub(crate) fn version(&self) -> u64 {
        self.wake_on_drop.shared.copies[self.wake_on_drop.index].version.load(Ordering::Relaxed)
    }
}

/// Blocks writes to a copy, as a slow reader does. It lets the single-threaded simulator interleave reads and writes.
pub struct HeldTree {
    shared: Arc<Copies>,
    index: usize,
}

impl Drop for HeldTree {
    fn drop(&mut self) {
        self.shared.copies[self.index].holds.fetch_sub(1, Ordering::Relaxed);
        self.shared.wake_writer(self.index);
    }
}

/// The reading side; one for each client loop.
#[derive(Clone)]
pub(crate) struct PublishedTree(Arc<Copies>);

impl PublishedTree {
    pub(crate) fn read(&self) -> PublishedGuard<'_> {
        self.0.read()
    }

    pub(crate) fn hold(&self) -> HeldTree {
        let index = self.read().wake_on_drop.index;
        self.0.copies[index].holds.fetch_add(1, Ordering::Relaxed);
        HeldTree { shared: Arc::clone(&self.0), index }
    }
}

/// The writing side of two copies.
pub(crate) struct Publisher {
    published_tree: PublishedTree,
    pending_changes: Option<Changes>,
    /// `None` without a thread for large batches.
    delegate: Option<Delegate>,
    /// True from when that thread gets a batch until [`Publisher::write`] has seen it applied.
    is_delegated: bool,
    replaced_tree: Option<Box<Tree>>,
    /// Version of the published copy.
    version: u64,
}

impl Publisher {
    pub(crate) fn new(mut tree: Tree, queues: Arc<Queues>) -> Publisher {
        tree.begin_journal();
        let copies = [tree.twin(), tree].map(|tree| TreeCopy {
            tree: RwLock::new(tree),
            version: AtomicU64::new(0),
            is_awaited: AtomicBool::new(false),
            holds: AtomicUsize::new(0),
        });
        let published = PublishedTree(Arc::new(Copies {
            copies,
            published_index: AtomicUsize::new(0),
            queues,
            handoff: Handoff::default(),
        }));
        Publisher {
            published_tree: published,
            pending_changes: None,
            delegate: None,
            is_delegated: false,
            replaced_tree: None,
            version: 0,
        }
    }

    /// Leaves the second apply of batches with at least `min_batch` entries to a thread, which `wake` must wake.
    pub(crate) fn delegate(&mut self, min_batch: usize, wake: Box<dyn Fn() + Send>) {
        self.delegate = Some(Delegate { min_batch, wake });
    }

    /// Returns the part of that thread.
    pub(crate) fn catch_up(&self) -> CatchUp {
        CatchUp(Arc::clone(&self.published_tree.0))
    }

    /// Returns true while that thread has work.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.is_delegated && matches!(self.published_tree.0.handoff.is_done(), Ok(false))
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn published(&self) -> &PublishedTree {
        &self.published_tree
    }

    /// Takes the copy that a replacement has displaced.
    pub(crate) fn take_replaced(&mut self) -> Option<Box<Tree>> {
        self.replaced_tree.take()
    }

    /// Returns the index of the copy to write to.
    pub(crate) fn write_index(&self) -> usize {
        1 - self.published_tree.0.published_index.load(Ordering::Relaxed)
    }

    /// Returns the copy to write to, caught up with the published one; `None` while it has readers, or another thread
    /// catches it up.
    ///
    /// # Errors
    /// A transaction that the other copy has taken does not fit this one: the copies have diverged.
    pub(crate) fn write(&mut self) -> Result<Option<UnpublishedGuard<'_>>, Halted> {
        let shared = &*self.published_tree.0;
        let copy = &shared.copies[self.write_index()];
        let lock = || -> Result<_, Halted> {
            let is_free =
                copy.holds.load(Ordering::Relaxed) == 0 && (!self.is_delegated || shared.handoff.is_done()?);
            Ok(is_free.then(|| copy.tree.try_write().ok()).flatten())
        };
        let mut locked = lock()?;
        if locked.is_none() {
            copy.is_awaited.store(true, Ordering::Relaxed);
            // Pairs with the fence in `wake_writer`. The last reader may have left before the flag was set.
            fence(Ordering::SeqCst);
            locked = lock()?;
        }
        let Some(mut tree) = locked else { return Ok(None) };
        self.is_delegated = false;
        let Some(Changes { replacement, transactions }) = self.pending_changes.take() else { return Ok(Some(tree)) };
        if let Some(mut other) = replacement {
            std::mem::swap(&mut *tree, &mut other);
            self.replaced_tree = Some(other);
        }
        if let Some(transactions) = transactions {
            shared.repeat(&mut tree, transactions)?;
        }
        Ok(Some(tree))
    }

    /// Publishes the written copy, which has these changes, as the next version.
    pub(crate) fn publish(&mut self, changes: Changes) {
        self.version += 1;
        self.swap();
        match (&self.delegate, changes) {
            (Some(delegate), Changes { replacement: None, transactions: Some(transactions) })
                if transactions.0.len() >= delegate.min_batch =>
            {
                self.is_delegated = true;
                delegate.submit(&self.published_tree.0, self.write_index(), transactions);
            }
            (_, changes) => self.pending_changes = Some(changes),
        }
    }

    /// Makes readers use the other copy from now on.
    pub(crate) fn swap(&mut self) {
        assert!(self.pending_changes.is_none() && !self.is_delegated, "a copy is caught up before it is published");
        let index = self.write_index();
        self.published_tree.0.copies[index].version.store(self.version, Ordering::Relaxed);
        self.published_tree.0.published_index.store(index, Ordering::Release);
    }
}

#[cfg(test)]
#[cfg(feature = "loom")]
mod loom_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trees::{TreeRef, Trees};
    use ringkeeper_core::applied_batch::Outbox;
    use ringkeeper_core::exchange::{ClientSink, Committed};
    use ringkeeper_core::frame::{Frame, FrameBatch, FrameBuf, FrameHeader, encode};
    use ringkeeper_core::ids::{SessionId, Tag, WallMs, Zxid};
    use ringkeeper_core::tree::Applied;
    use ringkeeper_core::txn::{self, TxnType, v1};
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

    pub(super) fn create(zxid: u64, path: &str) -> FrameBuf {
        let mut out = FrameBuf::new();
        let txn = v1::Create { path, data: Some(b"0"), acl: &[], owner: 0, parent_cversion: zxid as i32 };
        encode(&mut out, &header(zxid, TxnType::Create), |buf| txn::write_create(buf, &txn));
        out
    }

    /// Both nodes get the same data in one transaction.
    fn set_both(zxid: u64) -> FrameBuf {
        let mut out = FrameBuf::new();
        // Short values are stored in both copies, and long ones shared.
        let data = zxid.to_string().repeat(if zxid.is_multiple_of(3) { 200 } else { 1 });
        let set = |path| v1::Op::SetData(v1::SetData { path, data: Some(data.as_bytes()), version: zxid as i32 });
        let ops = [set("/a"), set("/b")];
        encode(&mut out, &header(zxid, TxnType::Multi), |buf| txn::write_multi(buf, &v1::Multi { ops: &ops }));
        out
    }

    fn two_copies() -> (Trees, PublishedTree) {
        let trees = Trees::new(Tree::new(), &Queues::new(1, |_| {}));
        let published = trees.published();
        (trees, published)
    }

    pub(super) fn iterate(trees: &mut Trees, frames: &FrameBuf) {
        let (batch, mut outbox, mut applied) =
            (Arc::new(FrameBatch::new(frames.clone())), Outbox::default(), Applied::default());
        let frame = Frame::parse(frames).unwrap();
        let journal = loop {
            let Some((mut tree, _)) = trees.write().unwrap() else {
                thread::yield_now();
                continue;
            };
            tree.apply(&frame, &mut applied).unwrap();
            outbox.next_frames(&batch, 0);
            outbox.committed(&tree, &Committed { zxid: frame.zxid(), origin: None, frame, applied: &applied });
            break tree.take_journal();
        };
        trees
            .publisher()
            .publish(Changes { replacement: None, transactions: Some((Arc::new(outbox.take().unwrap()), journal)) });
    }

    #[test]
    fn a_delegated_batch_blocks_the_writer_until_the_other_thread_has_applied_it() {
        let (mut trees, published) = two_copies();
        trees.publisher().delegate(1, Box::new(|| {}));
        iterate(&mut trees, &create(1, "/a"));
        assert!(published.read().get("/a").is_some());
        assert!(trees.publisher().is_catching_up() && trees.write().unwrap().is_none());
        trees.publisher().catch_up().run();
        assert!(trees.write().unwrap().is_some_and(|(tree, _)| tree.get("/a").is_some()));
    }

    #[test]
    fn the_writer_does_not_wait_for_a_reader_and_is_woken_when_it_leaves() {
        let woken = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&woken);
        let mut trees = Trees::new(Tree::new(), &Queues::new(1, move |_| _ = count.fetch_add(1, Ordering::Relaxed)));
        let published = trees.published();
        let guard = published.read();
        iterate(&mut trees, &create(1, "/a"));
        assert!(trees.write().unwrap().is_none());
        drop(published.read());
        assert_eq!(woken.load(Ordering::Relaxed), 0, "readers of the published copy are not awaited");
        drop(guard);
        assert_eq!(woken.load(Ordering::Relaxed), 1);
        assert!(trees.write().unwrap().is_some_and(|(tree, _)| tree.get("/a").is_some()));
    }

    #[test]
    fn a_long_value_is_stored_once() {
        let (mut trees, published) = two_copies();
        for frames in [create(1, "/a"), create(2, "/b"), set_both(3)] {
            iterate(&mut trees, &frames);
        }
        let value = |tree: &Tree| tree.get("/a").unwrap().data().unwrap().as_ptr_range();
        assert_eq!(value(&trees.write().unwrap().unwrap().0), value(&published.read().tree));
    }

    #[test]
    fn readers_see_whole_transactions_and_never_go_back() {
        let (mut trees, published) = two_copies();
        iterate(&mut trees, &create(1, "/a"));
        iterate(&mut trees, &create(2, "/b"));
        let is_done = Arc::new(AtomicBool::new(false));
        let readers: Vec<_> = (0..2)
            .map(|_| {
                let (published, is_done) = (published.clone(), Arc::clone(&is_done));
                thread::spawn(move || {
                    let mut seen = Zxid::ZERO;
                    while !is_done.load(Ordering::Relaxed) {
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
            iterate(&mut trees, &set_both(zxid));
        }
        is_done.store(true, Ordering::Relaxed);
        for reader in readers {
            reader.join().unwrap();
        }
        let digest = trees.read().digest();
        assert_eq!(trees.write().unwrap().unwrap().0.digest(), digest, "the other copy catches up to the same");
    }

    #[test]
    fn replacing_one_copy_of_the_tree_replaces_the_other_too() {
        let (mut trees, published) = two_copies();
        iterate(&mut trees, &create(1, "/gone"));
        let mut other = Tree::new();
        for (zxid, path) in [(1, "/a"), (2, "/b")] {
            other.apply(&Frame::parse(&create(zxid, path)).unwrap(), &mut Applied::default()).unwrap();
        }
        let (mut tree, _) = trees.write().unwrap().unwrap();
        *tree = other;
        tree.begin_journal();
        let replacement = Some(Box::new(tree.twin()));
        // In the same iteration a snapshot of it may begin.
        tree.snapshot_begin();
        drop(tree);
        trees.publisher().publish(Changes { replacement, transactions: None });
        assert!(trees.read().get("/gone").is_none());
        for zxid in 3..6 {
            iterate(&mut trees, &set_both(zxid));
            let tree = TreeRef::Published(published.read());
            assert_eq!(
                (tree.last_zxid(), tree.get("/a").unwrap().data().map(|data| &data[..1])),
                (Zxid(zxid), Some(&[b'0' + zxid as u8][..]))
            );
        }
        let copies = &published.0.copies;
        let walked = copies.iter().filter(|copy| copy.tree.read().unwrap().snapshot_running().is_some());
        assert_eq!(walked.count(), 1, "one copy is walked");
    }

    #[test]
    fn specific_copy_can_be_locked_for_writing_while_it_is_published() {
        let (mut trees, _) = two_copies();
        iterate(&mut trees, &create(1, "/a"));
        for wanted in [0, 1, 1, 0] {
            let (tree, copy) = trees.write_copy(wanted).unwrap().unwrap();
            assert_eq!((copy, tree.last_zxid()), (wanted, Zxid(1)));
            drop(tree);
            assert_eq!(trees.read().last_zxid(), Zxid(1));
        }
    }
}
