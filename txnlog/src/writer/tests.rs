//! The latency that the writer achieves on models of disks, in virtual time, with and without overlapping writes.

use super::*;
use crate::format::SegmentHeader;
use crate::testing::batch;
use std::collections::BTreeSet;

const US: u64 = 1_000;
const MS: u64 = 1_000_000;
const TRANSACTIONS: usize = 20_000;

/// Takes the start of a write, and returns its end.
type Disk = Box<dyn FnMut(u64) -> u64>;

fn parallel(latency: u64) -> Disk {
    Box::new(move |start| start + latency)
}

fn serial() -> Disk {
    let mut free_at = 0;
    Box::new(move |start| {
        free_at = start.max(free_at) + 2 * MS;
        free_at
    })
}

/// Allows 500 IOPS as a cgroup does: a write beyond the quota of a `slice` waits for the next one.
fn throttled(slice: u64) -> Disk {
    let quota = slice / (2 * MS);
    let mut next_slot = 0;
    Box::new(move |start| {
        let slot = (start / slice * quota).max(next_slot);
        next_slot = slot + 1;
        start.max(slot / quota * slice) + 2 * MS
    })
}

fn changing_after_a_second(mut before: Disk, mut after: Disk) -> Disk {
    Box::new(move |start| if start < 1_000 * MS { before(start) } else { after(start) })
}

#[derive(Clone, Copy, Debug)]
enum Load {
    /// Each client waits for its last write.
    Clients(u64),
    EveryMillisecond,
}

const LOADS: [Load; 4] = [Load::Clients(2), Load::Clients(8), Load::Clients(64), Load::EveryMillisecond];

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Completion { id: u64 },
    Append { serial: u64 },
    Deadline,
}

#[derive(Debug)]
struct Outcome {
    mean: f64,
    p99: f64,
    max_in_flight: usize,
}

fn writer(writes_in_flight: usize) -> LogWriter {
    let header = SegmentHeader { generation: 1, sequence: 1, len: 1 << 40 };
    let chain = Chain {
        segments: [SegmentStart { sequence: 1, len: header.len, first: None }].into(),
        current: Some(CurrentSegment { header, offset: BLOCK as u64 }),
        next_sequence: 2,
        ..Chain::default()
    };
    let tail = Tail { chain, next_batch: 1, kind: BatchKind::Seal, ..Tail::default() };
    LogWriter::new(LogConfig { writes_in_flight, seal_after: None, ..LogConfig::default() }, tail, 1, Instant(0))
}

fn run(limit: usize, mut disk: Disk, load: Load) -> Outcome {
    let mut writer = writer(limit);
    let (count, gap) = if let Load::Clients(count) = load { (count, 30 * US) } else { (TRANSACTIONS as u64, MS) };
    let mut events: BTreeSet<_> = (0..count).map(|serial| (serial * gap, Event::Append { serial })).collect();
    let mut appended_at = Vec::new();
    let mut latencies = Vec::new();
    let mut max_in_flight = 0;
    while latencies.len() < TRANSACTIONS {
        let (now, event) = events.pop_first().expect("every transaction becomes durable");
        writer.tick(Instant(now));
        match event {
            Event::Completion { id } => writer.on_completion(Done::Write { id, result: Ok(()) }),
            Event::Append { .. } => {
                writer.append(Arc::new(batch(writer.appended().0, &[100])));
                appended_at.push(now);
            }
            Event::Deadline => {}
        }
        while latencies.len() < writer.durable().0 as usize {
            let index = latencies.len();
            latencies.push(now - appended_at[index]);
            if matches!(load, Load::Clients(_)) {
                let serial = count + index as u64;
                events.insert((now + (100 + serial * 37 % 100) * US, Event::Append { serial }));
            }
        }
        while let Some(LogOp::Write(op)) = writer.poll_op() {
            events.insert((disk(now), Event::Completion { id: op.id }));
        }
        max_in_flight = max_in_flight.max(writer.in_flight.len());
        events.extend(writer.next_deadline().map(|(at, _)| (at.0, Event::Deadline)));
    }
    latencies.sort_unstable();
    let mean = latencies.iter().sum::<u64>() as f64 / latencies.len() as f64;
    Outcome { mean, p99: latencies[latencies.len() * 99 / 100] as f64, max_in_flight }
}

/// Checks the ratios of the latency with overlap to that without, under every load.
#[track_caller]
fn assert_ratios(disk: fn() -> Disk, max_mean: f64, max_p99: f64) {
    for load in LOADS {
        let with = run(4, disk(), load);
        let without = run(1, disk(), load);
        let holds = with.mean <= without.mean * max_mean && with.p99 <= without.p99 * max_p99;
        assert!(holds, "{load:?}: {with:?}, but without overlap {without:?}");
    }
}

#[test]
fn overlap_lowers_the_latency_on_a_parallel_disk() {
    assert_ratios(|| parallel(2_200 * US), 0.72, 1.05);
}

#[test]
fn occasional_fast_writes_do_not_end_the_overlap() {
    let disk = || -> Disk {
        let mut writes = 0;
        Box::new(move |start| {
            writes += 1;
            start + if writes % 19 == 0 { 900 * US } else { 2_200 * US }
        })
    };
    assert_ratios(disk, 0.8, 1.05);
}

#[test]
fn a_serial_disk_is_no_slower() {
    assert_ratios(serial, 1.05, 1.1);
}

#[test]
fn a_throttled_disk_is_no_slower() {
    assert_ratios(|| throttled(100 * MS), 1.05, 1.1);
    assert_ratios(|| throttled(20 * MS), 1.05, 1.1);
}

#[test]
fn overlap_follows_a_change_of_the_disk() {
    let mean = |limit, disk| run(limit, disk, Load::Clients(8)).mean;
    let without = mean(1, serial());
    assert!(mean(4, changing_after_a_second(parallel(2 * MS), serial())) < without);
    assert!(mean(4, changing_after_a_second(serial(), parallel(2 * MS))) < without * 0.9);
    // The old baseline is so high that four writes in a queue do not exceed it.
    assert!(mean(4, changing_after_a_second(parallel(7 * MS), serial())) < without * 1.2);
}

#[test]
fn fast_and_degraded_disks_and_large_backlogs_get_one_write() {
    let mut writes = 0;
    let mostly_fast = Box::new(move |start| {
        writes += 1;
        start + if writes % 50 < 30 { 200 * US } else { 5 * MS }
    });
    assert_eq!(run(4, mostly_fast, Load::Clients(8)).max_in_flight, 1);
    assert_eq!(run(4, parallel(1_000 * MS), Load::Clients(8)).max_in_flight, 1);
    assert_eq!(run(4, parallel(20 * MS), Load::Clients(1_000)).max_in_flight, 1);
}

/// Returns the numbers of batches in the first segments, if every fill ends when the writer asks for that.
fn batches_per_segment(batch_bytes: usize) -> Vec<usize> {
    let config =
        LogConfig { segment_bytes: 1 << 20, large_write_bytes: 64 << 10, seal_after: None, ..LogConfig::default() };
    let tail = Tail { chain: Chain { next_sequence: 1, ..Chain::default() }, next_batch: 1, ..Tail::default() };
    let (mut writer, mut counts, mut preparing) = (LogWriter::new(config, tail, 1, Instant(0)), vec![0; 6], None);
    while counts[5] == 0 {
        if writer.is_idle() {
            writer.append(Arc::new(batch(writer.appended().0, &[batch_bytes - 1000])));
        }
        if writer.segments.take_request() {
            writer.segments.allow_next();
        }
        if let Some(segment) = preparing.take_if(|_| writer.segment_urgency() == Urgency::Now) {
            writer.on_completion(Done::Prepared { segment, is_cut_short: true, result: Ok(()) });
        }
        for op in std::iter::from_fn(|| writer.poll_op()).collect::<Vec<_>>() {
            match op {
                LogOp::Prepare(op) => preparing = Some(op.segment),
                LogOp::Write(op) => {
                    counts[op.segment as usize] += 1;
                    writer.on_completion(Done::Write { id: op.id, result: Ok(()) });
                }
                other => panic!("{other:?}"),
            }
        }
    }
    counts[2..5].to_vec()
}

#[test]
fn only_small_batches_skip_the_rest_of_a_segment_whose_fill_was_cut_short() {
    assert_eq!(batches_per_segment(32 << 10), [31; 3]);
    assert_eq!(batches_per_segment(4 << 10), [191; 3]);
}

#[test]
fn writes_in_flight_reach_the_limit_and_do_not_exceed_it() {
    for limit in [1, 2, 4, 16] {
        assert_eq!(run(limit, parallel(20 * MS), Load::EveryMillisecond).max_in_flight, limit);
    }
}
