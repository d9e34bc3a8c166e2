//! Tests: a disk that is too small for the retention settings.

use super::*;
use crate::format::segment_sequence;

/// Room for seven small writes.
const SEGMENT: u64 = 32 << 10;
const KEEP_ALL: usize = 1000;

impl Bench {
    /// Commits transactions one by one, and takes the snapshots that the log asks for.
    fn serve(&mut self, count: u64) {
        for zxid in (self.log.durable().0 + 1..).take(count as usize) {
            self.log.set_committed(Zxid(zxid));
            self.append(zxid, zxid, 100);
            if self.events.extract_if(.., |event| *event == LogEvent::SnapshotNeeded).count() > 0 {
                self.snapshot(zxid, Origin::Local);
            }
        }
    }

    fn oldest_segment(&self) -> u64 {
        self.disk.names().iter().find_map(|name| segment_sequence(name)).unwrap()
    }
}

#[test]
fn a_small_disk_never_fills_and_keeps_as_much_as_fits() {
    for segments in [4, 6, 20] {
        let (mut bench, capacity) = (Bench::new(&config(SEGMENT), KEEP_ALL), segments * SEGMENT);
        bench.disk.set_capacity(capacity);
        bench.serve(7 * segments);
        for _ in 0..200 {
            bench.serve(3);
            assert!(bench.disk.used() + 4 * SEGMENT >= capacity, "{:?}", bench.disk.names());
        }
        assert!(!bench.events.contains(&LogEvent::SpaceAvailable(false)), "{segments} segments");
        let last = bench.log.durable();
        assert_eq!(bench.restart(&config(SEGMENT), KEEP_ALL).1.summary.last, last);
    }
}

#[test]
fn a_start_on_a_full_disk_frees_space_behind_the_snapshot_that_it_has_loaded() {
    let mut bench = Bench::new(&config(SEGMENT), KEEP_ALL);
    bench.serve(70);
    bench.snapshot(70, Origin::Local);
    bench.disk.set_capacity(bench.disk.used());
    let (mut bench, _) = bench.restart(&config(SEGMENT), KEEP_ALL);
    bench.settle();
    assert_eq!(bench.oldest_segment(), 4, "two segments, and one for the snapshot");
}

#[test]
fn nothing_is_released_behind_a_snapshot_that_was_not_verified_by_this_process() {
    let mut bench = Bench::new(&config(SEGMENT), KEEP_ALL);
    for zxid in [35, 70] {
        bench.serve(35);
        bench.snapshot(zxid, Origin::Local);
    }
    bench.disk.set_capacity(bench.disk.used() + SEGMENT);
    let (mut bench, _) = bench.restart(&config(SEGMENT), KEEP_ALL);
    bench.log.forget_snapshot(Zxid(70));
    bench.settle();
    assert_eq!(bench.oldest_segment(), 1);
    assert!(bench.events.contains(&LogEvent::SnapshotNeeded));
}

#[test]
fn nothing_is_released_behind_a_snapshot_that_was_deleted_or_has_rotted() {
    for (is_deleted, has_older) in [(true, true), (false, true), (false, false)] {
        let mut bench = Bench::new(&config(SEGMENT), KEEP_ALL);
        bench.serve(14);
        if has_older {
            bench.snapshot(10, Origin::Local);
        }
        bench.snapshot(14, Origin::Local);
        let newest = snapshot_name(Zxid(14));
        if is_deleted {
            bench.disk.lose_file(&newest)
        } else {
            bench.disk.flip(&newest, BLOCK as u64 + 35, 1)
        }
        bench.disk.set_capacity(bench.disk.used());
        bench.append(15, 22, 100);
        assert!(bench.events.contains(&LogEvent::SnapshotNeeded));
        assert_eq!(bench.restart(&config(SEGMENT), KEEP_ALL).1.summary.last, Zxid(22));
    }
}

#[test]
fn a_snapshot_with_a_wrong_state_fails_the_log_and_replaces_nothing() {
    let mut bench = Bench::new(&config(SEGMENT), 1);
    bench.serve(30);
    bench.snapshot(30, Origin::Local);
    bench.serve(30);
    let before = bench.disk.names();
    bench.log.check_snapshots_with(Some(|_| Err(OpenError::Rejected("wrong digest".into()))));
    bench.hand_over(60, Origin::Local);
    bench.settle();
    assert!(matches!(bench.events.last(), Some(LogEvent::Failed(why)) if why.error.contains("wrong digest")));
    assert_eq!(bench.disk.names(), before);
}

#[test]
fn a_stalled_data_disk_does_not_stop_the_log() {
    for stalled in ["space", "purge"].map(Waiting::Job) {
        let mut bench = Bench::new(&config(SEGMENT), 1);
        bench.serve(1);
        bench.hand_over(1, Origin::Local);
        for second in 0..500 {
            if second == 20 {
                assert!(bench.device.waiting().contains(&stalled));
                (2..=50).for_each(|zxid| bench.log.append(Arc::new(batch(zxid - 1, &[3000]))));
            }
            bench.poll_at(Instant(second * 1_000_000_000));
            if let Some(other) = bench.device.waiting().iter().position(|job| *job != stalled) {
                bench.device.step(other);
            }
        }
        assert_eq!(bench.log.durable(), Zxid(50), "{stalled:?}");
    }
}

#[test]
fn the_segments_of_one_snapshot_interval_are_reused() {
    let mut bench = Bench::new(&config(SEGMENT), 1);
    for zxid in [70, 140] {
        bench.serve(70);
        bench.snapshot(zxid, Origin::Local);
    }
    let used = bench.disk.used();
    bench.serve(70);
    assert_eq!(bench.disk.used(), used);
}
