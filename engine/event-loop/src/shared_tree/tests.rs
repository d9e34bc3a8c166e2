use super::*;
use ringkeeper_core::ids::WallMs;
use std::sync::Mutex;

struct At(u64);

impl Clock for At {
    fn now(&self) -> Instant {
        Instant(self.0 * 1_000)
    }

    fn wall(&self) -> WallMs {
        WallMs(0)
    }
}

/// A tree with the readers 1 and 2. Times are in microseconds.
struct Bench {
    tree: Arc<Tree>,
    lender: Lender,
    woken: Arc<Mutex<Vec<usize>>>,
}

impl Bench {
    fn new() -> Bench {
        let (tree, woken) = (Arc::new(Tree::new()), Arc::new(Mutex::new(Vec::new())));
        let list = Arc::clone(&woken);
        let mut lender =
            Lender::new(Slots::new(3, false, Box::new(move |executor| list.lock().unwrap().push(executor))));
        (1..3).for_each(|reader| lender.add_reader(reader, &tree));
        Bench { tree, lender, woken }
    }

    fn read(&self, reader: usize) -> Option<TreeGuard<Arc<Slots>>> {
        TreeGuard::take(Arc::clone(&self.lender.slots), reader)
    }

    fn lock(&mut self, at: u64) -> bool {
        let is_locked = self.lender.lock(&self.tree, &At(at));
        assert_eq!(is_locked, Arc::get_mut(&mut self.tree).is_some());
        is_locked
    }

    fn unlock(&mut self, at: u64) {
        self.lender.unlock(&self.tree, &At(at));
    }

    fn woken(&self) -> Vec<usize> {
        std::mem::take(&mut self.woken.lock().unwrap())
    }
}

#[test]
fn readers_cannot_starve_the_replica() {
    let mut bench = Bench::new();
    let held = bench.read(1).unwrap();
    assert!(!bench.lock(0));
    drop(held);
    assert_eq!(bench.woken(), [REPLICA]);
    assert!(bench.read(1).is_none() && bench.read(2).is_none() && bench.lock(1));
    bench.unlock(2);
    assert_eq!(bench.woken(), [1, 2]);
    assert!(bench.read(1).is_some() && !bench.lender.slots.is_locked_out(2));
}

#[test]
fn the_replica_cannot_starve_readers() {
    let mut bench = Bench::new();
    assert!(bench.lock(0));
    bench.unlock(200);
    assert!(bench.lock(200), "nobody has waited");
    assert!(bench.read(1).is_none());
    bench.unlock(400);
    assert!(!bench.lock(599) && bench.read(1).is_some());
    assert_eq!(bench.lender.retry_at(), Some(At(600).now()));
    assert!(bench.lock(600) && bench.read(1).is_none());
    bench.unlock(5_000_000);
    assert!(bench.lock(5_001_000), "their turn is short even after a long lock");
}

#[test]
fn a_stopped_reader_locks_the_others_out_only_briefly() {
    let mut bench = Bench::new();
    let stopped = bench.read(1).unwrap();
    assert!(!bench.lock(0) && !bench.lock(9_999) && bench.read(2).is_none());
    assert!(!bench.lock(10_000) && bench.lender.retry_at().is_none());
    assert_eq!(bench.woken(), [2]);
    assert!(!bench.lock(5_000_000) && bench.read(2).is_some());
    drop(stopped);
    assert_eq!(bench.woken(), [REPLICA]);
    assert!(bench.lock(5_000_001));
}

#[test]
fn slow_readers_that_take_turns_do_not_starve_the_replica() {
    let mut bench = Bench::new();
    // Each holds the tree for 50 ms, and takes it again as soon as it can.
    let mut holds = [0, 25].map(|since| (bench.read(1 + since as usize / 25), since));
    let locked_at = (25..1_000).find(|&ms| {
        for (reader, (hold, since)) in (1..).zip(&mut holds) {
            hold.take_if(|_| ms >= *since + 50);
            if hold.is_none() {
                (*hold, *since) = (bench.read(reader), ms);
            }
        }
        bench.lock(ms * 1_000)
    });
    assert!(locked_at.is_some_and(|ms| ms < 300), "{locked_at:?}");
}

#[test]
fn a_reader_can_leave_and_join_while_the_replica_waits() {
    let mut bench = Bench::new();
    let loan = bench.read(1).unwrap().end_loan();
    assert!(!bench.lock(0));
    bench.lender.remove_reader(1, loan);
    bench.lender.add_reader(1, &bench.tree);
    assert!(bench.read(1).is_none() && bench.lock(1));
    bench.unlock(1);
    assert!(bench.read(1).is_some());
}
