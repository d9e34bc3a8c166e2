//! Tests: a disk that is full, and has room again.

use super::*;

/// Later than every pause before another attempt.
const LATER: Instant = Instant(60_000_000_000);

#[test]
fn write_on_a_full_disk_is_retried_in_order() {
    for writes_in_flight in [1, 3] {
        let config = LogConfig { writes_in_flight, paces_writes: false, ..config(64 << 10) };
        let mut bench = Bench::new(&config, 1);
        bench.append(1, 5, 100);
        bench.disk.copy_on_write(true);
        bench.disk.set_capacity(bench.disk.used());
        for zxid in 6..=9 {
            bench.log.append(Arc::new(batch(zxid - 1, &[100])));
            bench.poll();
        }
        bench.settle();
        assert_eq!((bench.log.durable(), bench.log.has_space()), (Zxid(5), false), "full, and not failed");
        assert!(bench.events.ends_with(&[LogEvent::SpaceAvailable(false), LogEvent::SpaceLow(true)]));
        bench.settle_at(LATER);
        assert_eq!(bench.log.durable(), Zxid(5), "it is still full");
        bench.disk.set_capacity(u64::MAX);
        bench.settle_at(Instant(2 * LATER.0));
        assert_eq!((bench.log.durable(), bench.log.has_space()), (Zxid(9), true));
        assert!(bench.events.contains(&LogEvent::SpaceAvailable(true)), "{:?}", bench.events);
        let (_, count) = bench.restart(&config, 1);
        assert_eq!(count.frames, 9);
    }
}

#[test]
fn full_disk_is_reported_once() {
    let mut bench = Bench::new(&config(16 << 10), 1);
    bench.append(1, 2, 100);
    bench.disk.set_capacity(bench.disk.used());
    (3..=20).for_each(|zxid| bench.log.append(Arc::new(batch(zxid - 1, &[3000]))));
    bench.settle();
    for attempt in 1..=3 {
        bench.settle_at(Instant(attempt * LATER.0));
    }
    let told: Vec<&LogEvent> =
        bench.events.iter().filter(|event| matches!(event, LogEvent::SpaceAvailable(_))).collect();
    assert_eq!(told, [&LogEvent::SpaceAvailable(false)]);
}

#[test]
fn log_closes_although_pending_writes_do_not_fit_on_the_disk() {
    for copies in [false, true] {
        let config = config(16 << 10);
        let mut bench = Bench::new(&config, 1);
        bench.append(1, 2, 100);
        bench.disk.copy_on_write(copies);
        bench.disk.set_capacity(bench.disk.used());
        let more = |bench: &mut Bench, zxid: u64| bench.log.append(Arc::new(batch(zxid - 1, &[3000])));
        (3..=20).for_each(|zxid| more(&mut bench, zxid));
        bench.settle();
        // Nothing is committed, so the snapshot that could free space never begins. Both attempts wait for it.
        bench.settle_at(LATER);
        bench.settle_at(Instant(2 * LATER.0));
        let durable = bench.log.durable();
        assert!(durable < Zxid(20) && !bench.log.has_space());
        let epochs = Epochs { accepted: Epoch(3), ..Epochs::default() };
        bench.log.save_epochs(epochs);
        bench.log.finish();
        bench.settle();
        assert!(bench.log.is_finished(), "nobody was promised what waits");
        let (_, count) = bench.restart(&config, 1);
        assert_eq!(count.frames, durable.0);
    }
}

/// The disk has a bad block where the next file would be, and none in this one.
#[test]
fn unwritable_next_segment_is_set_aside_and_another_is_created() {
    let mut bench = Bench::new(&config(16 << 10), 1);
    let mut appended = 0;
    for now in [Instant(1), LATER] {
        let next_file = loop {
            bench.poll_at(now);
            let waiting = bench.device.waiting();
            if let Some(at) = waiting.iter().position(|waiting| matches!(waiting, Waiting::Prepare { .. })) {
                break at;
            }
            if waiting.is_empty() {
                appended += 1;
                assert!(appended < 20, "no other file is asked for: {:?}", bench.events);
                bench.log.append(Arc::new(batch(appended - 1, &[3000])));
            } else {
                bench.device.step(0);
            }
        };
        bench.disk.inject(Fault::Write, 0);
        assert!(!bench.device.step(next_file));
        bench.disk.heal();
        bench.poll_at(now);
    }
    // More than the present file has room for.
    (0..5).for_each(|more| bench.log.append(Arc::new(batch(appended + more, &[3000]))));
    bench.settle_at(LATER);
    bench.settle_at(Instant(2 * LATER.0));
    assert_eq!(bench.log.durable(), Zxid(appended + 5), "{:?}", bench.events);
    let unusable = bench.disk.names().into_iter().filter(|name| name.contains(".unusable.")).count();
    assert_eq!(unusable, 2, "their blocks are not given out again");
}
