//! Logs whose old segments are missing, were copied too early, or have lost their first blocks.

use super::*;
use crate::recovery::Ignore;

const SEGMENT_BYTES: u64 = 16 * BLOCK as u64;
/// Seven of these fill a segment.
const TRANSACTION_BYTES: usize = 5000;
const KEEP: usize = 10;

fn bench() -> Bench {
    Bench::new(&config(SEGMENT_BYTES), KEEP)
}

fn append_and_snapshot(bench: &mut Bench, from: u64, through: u64) {
    bench.append(from, through, TRANSACTION_BYTES);
    bench.log.set_committed(Zxid(through));
    bench.snapshot(through, Origin::Local);
}

fn damaged(disk: &SimDisk, segment: u64) -> SimDisk {
    let disk = disk.copy();
    disk.scribble(&segment_name(segment), 0, &[0x55; 2 * BLOCK]);
    disk
}

/// Returns the number of the segment that begins with a batch of this kind.
fn segment_with(bench: &Bench, kind: BatchKind) -> u64 {
    let first = |number| BatchHeader::parse_any(&bench.disk.content(&segment_name(number))?[BLOCK..2 * BLOCK]).ok();
    (1..20).find(|number| first(*number).is_some_and(|batch| batch.kind == kind)).expect("the log has such a marker")
}

fn start(disk: &SimDisk) -> Result<Summary, OpenError> {
    Recovery::open(Dirs::one(Arc::new(disk.clone())), config(SEGMENT_BYTES), snapshot_config(KEEP))?.replay(&mut Ignore)
}

/// Returns the first and the last transaction of each contiguous part.
fn parts(disk: &SimDisk) -> Vec<(u64, u64)> {
    let open = || Recovery::open_history(Dirs::one(Arc::new(disk.clone()))).unwrap();
    let starts = open().gaps(true).into_iter().map(|gap| gap.next_segment);
    let bounds: Vec<u64> = [0].into_iter().chain(starts).chain([u64::MAX]).collect();
    let read = |pair: &[u64]| {
        let (mut recovery, mut zxids) = (open(), Vec::new());
        recovery.keep_only(pair[0]..pair[1]);
        let add = |frame: &Frame<'_>, _| {
            zxids.push(frame.zxid().0);
            Ok(())
        };
        recovery.frames(None, add).unwrap();
        zxids.first().copied().zip(zxids.last().copied())
    };
    bounds.windows(2).filter_map(read).collect()
}

/// Overwrites a file with its content on another disk.
fn copy_file(from: &SimDisk, to: &SimDisk, name: &str) {
    to.lose_file(name);
    to.create(name).unwrap().write_at(0, &from.content(name).unwrap()).unwrap();
}

#[test]
fn a_start_skips_a_lost_segment_only_if_a_later_snapshot_and_its_log_are_intact() {
    let mut bench = bench();
    append_and_snapshot(&mut bench, 1, 4);
    append_and_snapshot(&mut bench, 5, 25);
    bench.append(26, 40, TRANSACTION_BYTES);
    for segment in 1..=3 {
        let disk = damaged(&bench.disk, segment);
        let (mut started, count) = Bench::open(disk.copy(), &config(SEGMENT_BYTES), KEEP, 7);
        assert_eq!((count.snapshot, count.summary.last), (Some(Zxid(25)), Zxid(40)));
        started.settle();
        assert!(matches!(started.read(&LogReader::default(), 1, 1 << 20), ReadOutcome::Gone));
        assert_eq!(started.restart(&config(SEGMENT_BYTES), KEEP).1.summary.last, Zxid(40));

        for (name, offset) in [(snapshot_name(Zxid(25)), 4200), (segment_name(5), 2 * BLOCK as u64 + 9)] {
            let disk = disk.copy();
            disk.flip(&name, offset, 1);
            assert!(start(&disk).unwrap_err().to_string().contains(&segment_name(segment)), "{name}");
        }
    }
    assert!(start(&damaged(&bench.disk, 4)).is_err(), "the snapshot lies inside it");
}

#[test]
fn a_snapshot_that_a_lost_truncation_has_invalidated_is_never_loaded() {
    let mut bench = bench();
    append_and_snapshot(&mut bench, 1, 4);
    bench.append(5, 20, TRANSACTION_BYTES);
    bench.snapshot(20, Origin::Local);
    let before = bench.disk.copy();
    bench.log.truncate(Zxid(6)).unwrap();
    bench.append(7, 22, TRANSACTION_BYTES);
    let marker = segment_with(&bench, BatchKind::Cut);
    let with_stale_snapshot = |bench: &Bench| {
        let disk = damaged(&bench.disk, marker);
        copy_file(&before, &disk, &snapshot_name(Zxid(20)));
        disk
    };
    assert!(start(&with_stale_snapshot(&bench)).is_err());
    append_and_snapshot(&mut bench, 23, 24);
    let summary = start(&with_stale_snapshot(&bench)).unwrap();
    assert_eq!((summary.snapshot, summary.last), (Some(Zxid(24)), Zxid(24)));
}

#[test]
fn a_lost_restart_marker_is_skipped_only_after_a_later_snapshot() {
    let mut bench = bench();
    bench.append(1, 3, TRANSACTION_BYTES);
    bench.snapshot(100, Origin::Installed);
    bench.append(101, 120, TRANSACTION_BYTES);
    let marker = segment_with(&bench, BatchKind::Restart);
    assert!(start(&damaged(&bench.disk, marker)).is_err());
    append_and_snapshot(&mut bench, 121, 122);
    let disk = damaged(&bench.disk, marker);
    assert_eq!(start(&disk).unwrap().snapshot, Some(Zxid(122)));
    assert_eq!(parts(&disk).last(), Some(&(107, 122)));
}

#[test]
fn each_contiguous_part_is_read() {
    let mut bench = bench();
    bench.append(1, 10, TRANSACTION_BYTES);
    let first_copy = bench.disk.copy();
    bench.append(11, 30, TRANSACTION_BYTES);
    assert_eq!(parts(&bench.disk), [(1, 30)]);
    assert_eq!(parts(&damaged(&bench.disk, 1)), [(8, 30)]);
    assert_eq!(parts(&damaged(&bench.disk, 3)), [(1, 14), (22, 30)]);
    let disk = bench.disk.copy();
    copy_file(&first_copy, &disk, &segment_name(2));
    assert_eq!(parts(&disk), [(1, 10), (15, 30)], "the second segment was copied before it was full");
    disk.lose_file(&segment_name(4));
    assert_eq!(parts(&disk), [(1, 10), (15, 21), (29, 30)]);
}

#[test]
fn a_truncation_after_a_gap_applies_to_the_part_before_it() {
    let mut bench = bench();
    bench.append(1, 20, TRANSACTION_BYTES);
    bench.log.truncate(Zxid(5)).unwrap();
    bench.append(6, 8, TRANSACTION_BYTES);
    bench.disk.lose_file(&segment_name(2));
    assert_eq!(parts(&bench.disk), [(1, 5), (6, 8)]);
}
