//! Tests: the snapshots and segments that are kept for their age.

use super::*;
use crate::disk::Disk as _;

/// Room for seven small writes.
const SEGMENT: u64 = 32 << 10;
const DISK: u64 = 200 * SEGMENT;
const DAY: Duration = Duration::from_secs(24 * 3600);

fn start(disk: &SimDisk, is_history_capped: bool, started_at: WallMs) -> Bench {
    let snapshots = SnapshotConfig { history_age: DAY, is_history_capped, started_at, ..snapshot_config(3) };
    let mut bench = Bench::open_with(disk.clone(), &config(SEGMENT), snapshots, 1 + started_at.0 as u64).0;
    bench.settle();
    bench
}

/// Takes snapshots, with two segments of log before each. Returns the most bytes that the disk had after any.
fn age(bench: &mut Bench, snapshots: usize) -> u64 {
    let sizes = (0..snapshots).map(|_| {
        let last = bench.log.durable().0 + 14;
        bench.log.set_committed(Zxid(last - 14));
        bench.append(last - 13, last, 100);
        bench.snapshot(last, Origin::Local);
        bench.disk.used()
    });
    sizes.max().unwrap()
}

/// The history is shortened by a snapshot and its log at a time.
#[track_caller]
fn assert_is_a_fifth(history: u64, spare: u64) {
    assert!((spare / 5 - 3 * SEGMENT..=spare / 5).contains(&history), "{history} of {spare}");
}

fn new_disk(bytes: u64) -> SimDisk {
    let disk = SimDisk::new(1);
    disk.set_capacity(bytes);
    disk
}

#[test]
fn the_history_survives_a_start_until_it_is_too_old() {
    let disk = new_disk(DISK);
    age(&mut start(&disk, true, WallMs(0)), 8);
    let bench = start(&disk, true, WallMs(DAY.as_millis() as i64 - 1));
    assert_eq!((bench.log.snapshots().len(), bench.log.reaches_back_to()), (8, Some(Zxid::ZERO)));
    drop(bench);
    let bench = start(&disk, true, WallMs(DAY.as_millis() as i64));
    assert_eq!(bench.log.snapshots(), [84, 98, 112].map(Zxid));
    assert!(bench.log.reaches_back_to() > Some(Zxid(70)));
}

#[test]
fn the_history_takes_a_fifth_of_the_spare_space_or_with_an_explicit_age_up_to_half_of_the_disk() {
    let without_history = age(&mut Bench::new(&config(SEGMENT), 3), 10);
    let mut bench = start(&new_disk(DISK), true, WallMs(0));
    let added = age(&mut bench, 60) - without_history;
    assert_is_a_fifth(added, DISK - DISK / 4 - without_history);
    assert!(bench.log.reaches_back_to() <= Some(bench.log.snapshots()[0]));
    let used = age(&mut start(&new_disk(DISK), false, WallMs(0)), 60);
    assert!((DISK / 2 - 3 * SEGMENT..=DISK / 2).contains(&used), "{used}");
}

#[test]
fn the_history_yields_to_other_files_without_a_new_snapshot() {
    let mut bench = start(&new_disk(DISK), true, WallMs(0));
    age(&mut bench, 20);
    let mut counts = vec![bench.log.snapshots().len()];
    for (name, len) in [("backup", DISK / 2), ("audit.log", DISK / 4)] {
        bench.disk.create(name).unwrap().write_at(0, &crate::format::zeros(len as usize)).unwrap();
        bench.log.schedule_measurement();
        bench.settle();
        counts.push(bench.log.snapshots().len());
    }
    assert!(counts[0] > counts[1] && counts[1] > 3 && counts[2] == 3, "{counts:?}");
    assert_eq!(bench.disk.names().iter().filter(|name| name.starts_with("snap.")).count(), 3);
}

#[test]
fn the_history_does_not_yield_to_the_copy_that_a_download_needs() {
    let mut bench = start(&new_disk(DISK), true, WallMs(0));
    age(&mut bench, 20);
    let before = bench.log.snapshots().len();
    bench.disk.create("copy").unwrap().write_at(0, &crate::format::zeros(DISK as usize / 2)).unwrap();
    let mut count_with = |has_download: fn() -> bool| {
        bench.log.snapshot_config.has_download = has_download;
        bench.log.schedule_measurement();
        bench.settle();
        bench.log.snapshots().len()
    };
    assert_eq!(count_with(|| true), before);
    assert!(count_with(|| false) < before);
}

#[test]
fn a_history_of_an_explicit_age_yields_only_at_a_snapshot() {
    let mut bench = start(&new_disk(DISK), false, WallMs(0));
    age(&mut bench, 10);
    bench.disk.create("backup").unwrap().write_at(0, &crate::format::zeros(DISK as usize / 2)).unwrap();
    bench.log.schedule_measurement();
    bench.settle();
    assert_eq!(bench.log.snapshots().len(), 10);
    age(&mut bench, 1);
    assert_eq!(bench.log.snapshots().len(), 3);
}

#[test]
fn a_tmpfs_counts_as_no_larger_than_the_memory_that_the_process_leaves() {
    const PROCESS: u64 = DISK / 4;
    let without_history = age(&mut Bench::new(&config(SEGMENT), 3), 10);
    for is_history_capped in [true, false] {
        let disk = new_disk(100 * DISK);
        disk.report_tmpfs();
        let limited = SnapshotConfig { memory_limit: DISK, process_bytes: || PROCESS, ..snapshot_config(3) };
        let snapshots = SnapshotConfig { history_age: DAY, is_history_capped, ..limited };
        let mut bench = Bench::open_with(disk, &config(SEGMENT), snapshots, 1).0;
        assert_is_a_fifth(age(&mut bench, 60) - without_history, DISK - DISK / 4 - PROCESS - without_history);
        assert!(bench.log.disks().iter().flatten().all(|disk| disk.space.total == 100 * DISK));
    }
}

#[test]
fn a_guessed_quota_is_the_size_of_the_disk_and_limits_the_history_after_it_has_expired() {
    let disk = new_disk(DISK / 2);
    disk.report_size(100 * DISK);
    let mut bench = start(&disk, true, WallMs(0));
    age(&mut bench, 60);
    let sizes = |bench: &Bench| bench.log.disks().map(|disk| disk.unwrap().space.total);
    assert!(sizes(&bench).iter().all(|size| (DISK / 3..=DISK / 2).contains(size)), "{:?}", sizes(&bench));
    let last = bench.log.durable().0 + 1;
    bench.append(last, last, 100);
    bench.hand_over(last, Origin::Local);
    bench.settle_at(Instant(1).plus(Duration::from_secs(3600)));
    assert!(age(&mut bench, 60) < DISK / 4);
    assert_eq!(sizes(&bench), [100 * DISK; 2]);
}
