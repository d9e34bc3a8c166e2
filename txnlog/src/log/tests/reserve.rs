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

    fn attempt_snapshot(&mut self, zxid: u64) {
        let head = SnapshotHead {
            zxid: Zxid(zxid),
            digest: 0,
            nodes: 0,
            sessions: 0,
            wall: WallMs(0),
            version: Default::default(),
        };
        self.log.begin_snapshot(head, Origin::Local).unwrap();
        self.log.push_snapshot_chunk(crate::snapshot::Chunk::State(vec![7; 1000]), true);
    }

    fn is_half_free(&self) -> bool {
        self.log.disks().iter().all(|disk| disk.is_some_and(|disk| disk.space.free >= disk.space.total / 2))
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
fn a_quota_is_respected_after_a_failed_retry_until_it_is_outdated() {
    // The first snapshot has to fit into what the last segment leaves.
    let (mut bench, quota) = (Bench::new(&config(SEGMENT), KEEP_ALL), 20 * SEGMENT + SEGMENT / 2);
    bench.disk.report_size(1 << 30);
    bench.disk.set_capacity(quota);
    bench.serve(200);
    for _ in 0..100 {
        bench.serve(3);
        assert!((quota - 5 * SEGMENT..quota - SEGMENT).contains(&bench.disk.used()), "{:?}", bench.disk.names());
    }
    assert!(!bench.events.contains(&LogEvent::SpaceAvailable(false)));
    bench.disk.set_capacity(u64::MAX);
    bench.hand_over(500, Origin::Local);
    bench.settle_at(Instant(3_600_000_000_000));
    bench.serve(70);
    assert!(bench.disk.used() > quota);
}

#[test]
fn a_failed_overwrite_or_snapshot_frees_space_at_once_or_under_a_quota_after_a_retry() {
    for (is_overwrite, is_quota) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut bench = Bench::new(&config(SEGMENT), KEEP_ALL);
        if is_quota {
            bench.disk.report_size(1 << 30);
        }
        bench.serve(73);
        bench.snapshot(70, Origin::Local);
        bench.disk.copy_on_write(true);
        bench.disk.set_capacity(bench.disk.used());
        if is_overwrite {
            bench.log.append(Arc::new(batch(73, &[100])));
        } else {
            bench.attempt_snapshot(73);
        }
        bench.settle();
        if is_quota {
            assert_eq!(bench.oldest_segment(), 1, "one failure shows no quota");
            if !is_overwrite {
                bench.events.clear();
                bench.attempt_snapshot(73);
            }
        }
        let now = Instant(1).plus(config(SEGMENT).retry_after * u32::from(is_quota));
        bench.settle_at(now);
        assert_eq!(bench.log.durable(), Zxid(73 + u64::from(is_overwrite)));
        assert_eq!(bench.oldest_segment(), 4, "overwrite: {is_overwrite}, quota: {is_quota}");
        assert_eq!(bench.events.contains(&LogEvent::SnapshotNeeded), !is_overwrite);
        // A shortage that the file system has reported ends as soon as it reports space.
        bench.disk.set_capacity(1 << 30);
        bench.log.schedule_measurement();
        bench.settle_at(now);
        assert_eq!(bench.is_half_free(), !is_quota);
    }
}

#[test]
fn allocations_that_succeed_when_retried_delete_nothing() {
    let mut bench = Bench::new(&config(SEGMENT), KEEP_ALL);
    bench.disk.report_size(1 << 30);
    bench.serve(70);
    bench.snapshot(70, Origin::Local);
    let mut attempts = 0;
    for zxid in 70..100 {
        bench.log.append(Arc::new(batch(zxid, &[100])));
        bench.poll();
        while let Some(next) = bench.device.waiting().first() {
            let is_segment = matches!(next, Waiting::Prepare { .. });
            attempts += usize::from(is_segment);
            bench.disk.set_capacity(if is_segment && attempts % 2 == 1 { bench.disk.used() } else { 1 << 30 });
            bench.device.step(0);
            bench.poll();
        }
    }
    assert!(attempts >= 8, "each of four segments has failed once: {attempts}");
    assert_eq!((bench.oldest_segment(), bench.log.durable()), (1, Zxid(100)));
    assert!(bench.is_half_free());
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
