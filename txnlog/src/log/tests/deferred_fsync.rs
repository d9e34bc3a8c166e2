//! Tests: the durability modes that acknowledge a write before its fsync.

use super::*;
use crate::config::Durability;
use std::cell::Cell;
use std::task::{Context, Poll, Waker};

const INTERVAL: Durability = Durability::Interval(Duration::from_millis(10));
const MODES: [Durability; 2] = [INTERVAL, Durability::Os];

fn deferring(durability: Durability) -> LogConfig {
    LogConfig { durability, ..config(8 << 20) }
}

fn epoch(number: u32) -> Epochs {
    Epochs { accepted: Epoch(number), current: Epoch(number), ..Epochs::default() }
}

impl Bench {
    /// Carries out the requests and jobs that the disk is ready for.
    fn settle_only(&mut self, now: Instant, is_ready: impl Fn(&Waiting) -> bool) {
        self.poll_at(now);
        while let Some(index) = self.device.waiting().iter().position(&is_ready) {
            self.device.step(index);
            self.poll_at(now);
        }
    }

    /// Appends a transaction while the disk completes no fsync of the log. Returns true if it is acknowledged.
    fn append_without_fsync(&mut self, now: Instant) -> bool {
        let prev = self.log.writer().appended().0;
        self.poll_at(now);
        self.log.append(Arc::new(batch(prev, &[100])));
        self.settle_only(now, |waiting| !matches!(waiting, Waiting::Sync { .. }));
        self.log.durable() > Zxid(prev)
    }
}

#[test]
fn the_epoch_record_waits_for_the_fsync_of_acknowledged_writes() {
    for durability in MODES {
        let config = deferring(durability);
        let mut bench = Bench::new(&config, 1);
        bench.append(1, 5, 100);
        bench.log.save_epochs(epoch(1));
        assert!(bench.append_without_fsync(Instant(1)));
        assert_eq!(bench.log.epochs, Epochs::default(), "{durability:?}");
        bench.settle();
        let (bench, count) = bench.restart(&config, 1);
        assert_eq!(bench.log.epochs, epoch(1));
        assert!(count.frames >= 5, "{durability:?}: {} transactions", count.frames);
    }
}

#[test]
fn a_later_epoch_record_waits_for_its_own_history() {
    let config = deferring(Durability::Os);
    let mut bench = Bench::new(&config, 1);
    bench.log.save_epochs(epoch(1));
    bench.log.append(Arc::new(batch(0, &[100])));
    bench.settle_only(Instant(1), |waiting| matches!(waiting, Waiting::Write { .. }));
    bench.log.save_epochs(epoch(2));
    assert!(bench.append_without_fsync(Instant(1)));
    assert_eq!(bench.log.epochs, epoch(1));
    bench.settle();
    assert_eq!(bench.log.epochs, epoch(2));
}

#[test]
fn writes_in_flight_do_not_delay_the_fsync_for_an_epoch_record() {
    let mut bench = Bench::new(&deferring(Durability::Os), 1);
    bench.append(1, 5, 100);
    bench.log.append(Arc::new(batch(5, &[100])));
    bench.poll();
    bench.log.save_epochs(epoch(1));
    bench.settle_only(Instant(1), |waiting| !matches!(waiting, Waiting::Write { .. }));
    assert_eq!((bench.log.epochs, bench.log.durable()), (epoch(1), Zxid(5)));
}

#[test]
fn a_sync_starts_after_2_mib_and_writes_do_not_wait_for_it() {
    for durability in [Durability::Interval(Duration::from_secs(60)), Durability::Os] {
        let mut bench = Bench::new(&deferring(durability), 1);
        let blocks = (2 << 20) / BLOCK as u64;
        for zxid in 1..2 * blocks {
            assert!(bench.append_without_fsync(Instant(1)));
            assert_eq!(bench.device.waiting().len(), usize::from(zxid >= blocks), "{durability:?}: {zxid}");
        }
        bench.settle();
        assert_eq!(bench.log.writer().stable(), Zxid(blocks));
    }
}

#[test]
fn a_hanging_fsync_stops_acknowledgements_after_the_interval_and_a_second() {
    let ms = |ms: u64| Instant(1).plus(Duration::from_millis(ms));
    for (durability, is_bounded) in [(INTERVAL, true), (Durability::Os, false)] {
        let mut bench = Bench::new(&deferring(durability), 1);
        // An idle log has no overdue sync.
        for at in [5_000, 5_010, 6_009] {
            assert!(bench.append_without_fsync(ms(at)), "{durability:?} after {at} ms");
        }
        assert_eq!(bench.append_without_fsync(ms(6_010)), !is_bounded, "{durability:?}");
        bench.settle_at(ms(60_000));
        assert_eq!(bench.log.durable(), Zxid(4), "{durability:?}");
    }
}

#[test]
fn a_failed_writeback_stops_a_quiet_log_and_names_the_last_synced_transaction() {
    for durability in MODES {
        let mut bench = Bench::new(&deferring(durability), 1);
        bench.append(1, 2, 100);
        bench.log.save_epochs(epoch(1));
        bench.append(3, 3, 100);
        bench.append(4, 4, 100);
        let synced = bench.log.writer().stable();
        bench.disk.inject(Fault::Sync, 0);
        bench.settle_at(Instant(1).plus(Duration::from_secs(5)));
        let has_failed = |event: &LogEvent| matches!(event, LogEvent::Failed(failure) if failure.durable == synced);
        assert!(synced < Zxid(4) && bench.events.iter().any(has_failed), "{durability:?}: {:?}", bench.events);
    }
}

#[test]
fn at_most_4_mib_are_unsynced_and_the_writes_that_wait_share_a_batch() {
    for durability in [Durability::Interval(Duration::from_secs(60)), Durability::Os] {
        let mut bench = Bench::new(&LogConfig { batch_bytes: 4 << 20, ..deferring(durability) }, 1);
        let blocks = (4 << 20) / BLOCK as u64;
        let acknowledged = (0..blocks + 500).filter(|_| bench.append_without_fsync(Instant(1))).count();
        assert_eq!(acknowledged as u64, blocks, "{durability:?}");
        bench.settle();
        assert_eq!(bench.log.durable(), Zxid(blocks + 500));
        assert_eq!(bench.log.metrics().batch_frames.count(), blocks + 1);
    }
}

#[test]
fn a_larger_batch_is_the_only_unsynced_one() {
    let mut bench = Bench::new(&deferring(Durability::Os), 1);
    bench.append(1, 1, 100);
    bench.log.append(Arc::new(batch(1, &[5 << 20])));
    bench.settle_only(Instant(1), |waiting| !matches!(waiting, Waiting::Sync { .. }));
    assert_eq!(bench.log.durable(), Zxid(1));
    bench.device.step(0);
    assert!(!bench.append_without_fsync(Instant(1)));
    assert_eq!((bench.log.writer().stable(), bench.log.durable()), (Zxid(1), Zxid(2)));
}

#[test]
fn the_switch_to_the_next_segment_waits_for_one_small_fsync() {
    let mut bench = Bench::new(&deferring(Durability::Os), 1);
    // Each fsync takes as long as 100 writes.
    for count in 1.. {
        if !bench.append_without_fsync(Instant(1)) {
            break;
        }
        if count % 100 == 0 && !bench.device.waiting().is_empty() {
            bench.device.step(0);
        }
    }
    let written = bench.log.durable();
    assert!(written > Zxid(1900) && bench.log.writer().bytes_to_sync() <= 100 * BLOCK, "{written}");
    bench.device.step(0);
    assert!(bench.append_without_fsync(Instant(1)));
    let (_, count) = bench.restart(&deferring(Durability::Os), 1);
    assert_eq!(count.frames, written.0);
}

#[test]
fn an_overdue_fsync_is_lag_although_no_write_waits() {
    let seconds = |seconds: u64| Instant(1).plus(Duration::from_secs(seconds));
    for (durability, due) in [(Durability::Interval(Duration::from_secs(1)), 1), (Durability::Os, 5)] {
        let mut bench = Bench::new(&deferring(durability), 1);
        assert!(bench.append_without_fsync(Instant(1)));
        bench.poll_at(seconds(due));
        assert_eq!(bench.log.sync_lag(), Duration::ZERO);
        bench.poll_at(seconds(due + 7));
        assert_eq!(bench.log.sync_lag(), Duration::from_secs(7), "{durability:?}");
        bench.log.discount_stall(Duration::from_secs(4));
        assert_eq!(bench.log.sync_lag(), Duration::from_secs(3), "a pause of the server is not the disk's");
        bench.settle_at(seconds(due + 7));
        assert_eq!(bench.log.sync_lag(), Duration::ZERO);
    }
}

#[test]
fn a_graceful_stop_gives_the_disk_more_time_if_more_is_unsynced() {
    for (len, is_waiting) in [(100, false), (3 << 20, true)] {
        let mut bench = Bench::new(&deferring(Durability::Os), 1);
        bench.log.append(Arc::new(batch(0, &[len])));
        bench.settle_only(Instant(1), |waiting| !matches!(waiting, Waiting::Sync { .. }));
        let (clock, completions) = (Cell::new(Instant(1)), Arc::clone(&bench.log.completions));
        let mut closing = std::pin::pin!(bench.log.close(|| clock.get()));
        let mut poll_after = |seconds| {
            clock.set(Instant(1).plus(Duration::from_secs(seconds)));
            completions.notify();
            closing.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        };
        assert!(poll_after(0).is_pending());
        assert_eq!(poll_after(12).is_pending(), is_waiting, "{len} bytes");
        assert!(!is_waiting || matches!(poll_after(25), Poll::Ready(Err(_))));
    }
}
