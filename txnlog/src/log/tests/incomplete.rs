//! Starts on a log whose newest files were shortened, emptied or zeroed.

use super::*;
use crate::bug::{Bug, InjectedBug};
use crate::format::BATCH_HEADER;
use crate::inventory::SEGMENTS;
use crate::recovery::Ignore;

const BLOCK_BYTES: u64 = BLOCK as u64;
const SEGMENT_BYTES: u64 = 16 * BLOCK_BYTES;
/// A batch with one such transaction takes two blocks.
const TRANSACTION_BYTES: usize = 5000;
/// The segments of [`member`].
const IN_USE: u64 = 2;
const SPARE: u64 = 3;
/// End of the batches in the segment in use.
const USED_BYTES: u64 = 7 * BLOCK_BYTES;

/// Returns a member with transactions 1 to 7 in its first segment, and 8 to 10 in the second.
fn member() -> Bench {
    let mut bench = Bench::new(&config(SEGMENT_BYTES), 2);
    bench.log.save_epochs(Epochs { ensemble: 7, shared: true, standing: Standing::Member, ..Epochs::default() });
    bench.append(1, 10, TRANSACTION_BYTES);
    bench
}

fn stop(bench: Bench) -> SimDisk {
    bench.disk.power_loss(CrashStyle::All);
    bench.disk
}

fn shortened(disk: &SimDisk, segment: u64, len: u64) -> SimDisk {
    let disk = disk.copy();
    disk.shorten(&segment_name(segment), len);
    disk
}

fn replay(disk: &SimDisk, bug: InjectedBug) -> (Recovery, Summary) {
    let (dirs, config) = (Dirs::one(Arc::new(disk.clone())), LogConfig { bug, ..config(SEGMENT_BYTES) });
    let snapshots = SnapshotConfig { parallel: false, ..SnapshotConfig::default() };
    let mut recovery = Recovery::open(dirs, config, snapshots).unwrap();
    let summary = recovery.replay(&mut Ignore).unwrap();
    (recovery, summary)
}

/// Checks that the log opens without a loss, ends with `last`, and keeps what is appended.
fn assert_continues(disk: SimDisk, last: u64) {
    let config = config(SEGMENT_BYTES);
    let (mut bench, count) = Bench::open(disk, &config, 2, 99);
    assert_eq!(count.summary.last, Zxid(last));
    bench.settle();
    // Small transactions fill a batch to the last byte that the segment offers.
    bench.log.append(Arc::new(batch(last, &[10; 200])));
    bench.settle();
    assert_eq!(bench.restart(&config, 2).1.summary.last, Zxid(last + 200));
}

/// Checks that the loss of all after `last` is reported, and that no crash while it is accepted leaves a voter.
fn assert_lost_after(disk: &SimDisk, last: u64) {
    for style in CrashStyle::ALL {
        for operations in 0.. {
            let disk = disk.copy();
            let (recovery, summary) = replay(&disk, InjectedBug::default());
            assert!(summary.loss.and_then(|loss| loss.log).is_some_and(|log| log.is_destroyed()));
            disk.crash_after(operations);
            let is_done = recovery.accept_loss().is_ok();
            disk.power_loss(style);
            let (recovery, summary) = replay(&disk, InjectedBug::default());
            let must_repeat = summary.loss.is_some() && !is_done;
            let epochs = if must_repeat { recovery.accept_loss().unwrap() } else { recovery.epochs() };
            assert_eq!(epochs.standing, Standing::LostTail, "{style:?} after {operations} operations");
            assert_continues(disk, last);
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_segment_that_ends_too_early_is_a_loss() {
    let disk = stop(member());
    let lengths = (0..=USED_BYTES).step_by(BLOCK).chain([20, 5000, 3 * BLOCK_BYTES + 1, USED_BYTES - 1]);
    for len in lengths {
        let whole_batches = len.saturating_sub(BLOCK_BYTES) / (2 * BLOCK_BYTES);
        assert_lost_after(&shortened(&disk, IN_USE, len), 7 + whole_batches);
    }
}

#[test]
fn either_the_inventory_or_the_next_file_shows_that_an_erased_segment_was_used() {
    let disk = stop(member());
    disk.scribble(&segment_name(IN_USE), 0, &vec![0; SEGMENT_BYTES as usize]);
    for lost in [SEGMENTS, &segment_name(SPARE)] {
        let disk = shortened(&disk, SPARE, 0);
        disk.lose_file(lost);
        assert_lost_after(&disk, 7);
    }
}

#[test]
fn the_loss_of_unused_space_is_harmless() {
    let disk = stop(member());
    for unused in [BATCH_HEADER as u64, BLOCK_BYTES, BLOCK_BYTES + 1000] {
        assert_continues(shortened(&disk, IN_USE, USED_BYTES + unused), 10);
    }
    for len in [0, 20, BLOCK_BYTES, 3 * BLOCK_BYTES] {
        assert_continues(shortened(&disk, SPARE, len), 10);
    }
}

#[test]
fn a_snapshot_does_not_hide_the_loss() {
    let mut bench = member();
    bench.log.set_committed(Zxid(9));
    bench.snapshot(9, Origin::Local);
    let disk = stop(bench);
    for blocks in [0, 2, 3] {
        assert_lost_after(&shortened(&disk, IN_USE, blocks * BLOCK_BYTES), 9);
    }
}

#[test]
fn a_lost_restart_marker_is_not_taken_for_an_unfinished_installation() {
    let mut bench = member();
    let invalidated = bench.disk.content(&segment_name(IN_USE)).unwrap();
    bench.snapshot(50, Origin::Installed);
    bench.append(51, 52, 10);
    // Whether the file has been recycled yet is a matter of timing.
    bench.disk.create(&segment_name(IN_USE)).unwrap().write_at(0, &invalidated).unwrap();
    let disk = stop(bench);
    assert_lost_after(&shortened(&disk, SPARE, 0), 50);
    [SPARE, SPARE + 1].into_iter().for_each(|segment| disk.lose_file(&segment_name(segment)));
    assert_lost_after(&disk, 50);
    assert_lost_after(&shortened(&disk, IN_USE, 3 * BLOCK_BYTES), 50);
}

#[test]
fn a_shortened_log_that_an_earlier_release_has_repaired_still_opens() {
    let disk = stop(member());
    for (len, last) in [(0, 7), (BLOCK_BYTES, 7), (3 * BLOCK_BYTES, 8), (3 * BLOCK_BYTES + 1000, 8)] {
        let disk = shortened(&disk, IN_USE, len);
        replay(&disk, InjectedBug::new(Bug::IncompleteSegmentAccepted)).0.repair(1).unwrap();
        assert_continues(disk, last);
    }
}

fn stop_gracefully(mut bench: Bench) -> SimDisk {
    bench.log.finish();
    bench.settle();
    stop(bench)
}

#[test]
fn erased_batches_are_a_loss_after_a_graceful_stop() {
    let erased = |disk: &SimDisk, from: u64| {
        let disk = disk.copy();
        disk.scribble(&segment_name(IN_USE), from, &vec![0; (SEGMENT_BYTES - from) as usize]);
        disk
    };
    let disk = stop_gracefully(member());
    for (blocks, last) in [(3, 8), (4, 8), (5, 9)] {
        assert_lost_after(&erased(&disk, blocks * BLOCK_BYTES), last);
    }
    // Only the seal is lost.
    assert_continues(erased(&disk, USED_BYTES), 10);
    // In the copy of a running server, they were not written yet.
    assert_continues(erased(&stop(member()), 5 * BLOCK_BYTES), 9);
}

#[test]
fn the_record_of_an_earlier_stop_allows_a_truncation() {
    let disk = stop_gracefully(member());
    let record = disk.content(SEGMENTS).unwrap();
    let (mut bench, _) = Bench::open(disk, &config(SEGMENT_BYTES), 2, 99);
    bench.log.truncate(Zxid(8)).unwrap();
    bench.settle();
    // The record is never synced.
    let disk = stop(bench);
    disk.scribble(SEGMENTS, 0, &record);
    assert_continues(disk, 8);
}
