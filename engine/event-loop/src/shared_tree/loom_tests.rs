//! The protocol between the replica and a reader, in every interleaving and with the stale reads that the memory model allows.

use super::{Clock, Instant, Lender, REPLICA, Slots, Tree, TreeGuard};
use loom::thread::JoinHandle;
use ringkeeper_core::ids::WallMs;
use std::sync::Arc;

pub(super) use loom::sync::atomic::{AtomicBool, Ordering, fence};

/// Stands in for crossbeam's cell. Its atomic has the same ordering, and the mutex is not part of the model.
#[derive(Default)]
pub(super) struct AtomicCell<T> {
    index: loom::sync::atomic::AtomicUsize,
    values: std::sync::Mutex<Vec<T>>,
}

impl<T: Default> AtomicCell<T> {
    pub(super) fn swap(&self, value: T) -> T {
        let new = {
            let mut values = self.values.lock().unwrap();
            values.push(value);
            values.len()
        };
        let old = self.index.swap(new, Ordering::AcqRel).checked_sub(1);
        old.map_or_else(T::default, |old| std::mem::take(&mut self.values.lock().unwrap()[old]))
    }
}

struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> Instant {
        Instant(0)
    }

    fn wall(&self) -> WallMs {
        WallMs(0)
    }
}

/// Returns true if the executor with this index was woken.
type IsWoken<'a> = &'a dyn Fn(usize) -> bool;

/// Runs `writer` while a thread reads once, and returns whether it has had the tree.
fn model(writer: fn(&mut Lender, &mut Arc<Tree>, JoinHandle<bool>, IsWoken<'_>)) {
    // loom's default stacks are too small for a tree.
    let thread = || loom::thread::Builder::new().stack_size(1 << 20);
    loom::model(move || {
        let main = thread().spawn(move || {
            // Not one of loom's atomics: it must add no synchronisation to the model.
            let woken = Arc::new(std::sync::atomic::AtomicUsize::new(0));
            let bits = Arc::clone(&woken);
            let slots = Slots::new(2, false, Box::new(move |index| _ = bits.fetch_or(1 << index, Ordering::Relaxed)));
            let (mut lender, mut tree) = (Lender::new(Arc::clone(&slots)), Arc::new(Tree::new()));
            lender.add_reader(1, &tree);
            let reader = thread().spawn(move || TreeGuard::take(slots, 1).is_some()).unwrap();
            writer(&mut lender, &mut tree, reader, &|index| woken.load(Ordering::Relaxed) >> index & 1 != 0);
        });
        main.unwrap().join().unwrap();
    });
}

#[test]
fn the_replica_gets_the_sole_reference_or_is_woken() {
    model(|lender, tree, reader, is_woken| {
        let is_locked = lender.lock(tree, &Stopped);
        assert!(!is_locked || Arc::get_mut(tree).is_some());
        reader.join().unwrap();
        assert!(is_locked || is_woken(REPLICA), "the wake-up was lost");
        assert!(lender.lock(tree, &Stopped) && Arc::get_mut(tree).is_some());
    });
}

#[test]
fn a_reader_gets_the_tree_or_is_woken() {
    model(|lender, tree, reader, is_woken| {
        // If this fails, the replica gives up.
        lender.lock(tree, &Stopped);
        lender.unlock(tree, &Stopped);
        assert!(reader.join().unwrap() || is_woken(1), "the wake-up was lost");
        assert!(TreeGuard::take(&*lender.slots, 1).is_some());
    });
}
