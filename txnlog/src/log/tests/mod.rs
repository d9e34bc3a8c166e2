//! The log of a server on a simulated disk, with every step in the test's hand.

mod committed;
mod deferred_fsync;
mod full_disk;
mod gaps;
mod history;
mod incomplete;
mod reserve;
mod running;

use super::*;
use crate::disk::Disk;
use crate::epochs::EPOCHS;
use crate::error::OpenError;
use crate::format::{BLOCK, BatchHeader, BatchKind, SegmentHeader, segment_name};
use crate::reader::LogReader;
use crate::recovery::{Dirs, Rebuild, Summary};
use crate::sim::{CrashStyle, Fault, SimDevice, SimDisk, Waiting};
use crate::snapshot::{Origin, SnapshotHead, snapshot_name};
use crate::testing::batch;
use ringkeeper_protocol::frame::Frame;
use ringkeeper_protocol::ids::Standing;
use ringkeeper_protocol::ids::{Epoch, WallMs};

#[derive(Default)]
struct Count {
    snapshot: Option<Zxid>,
    /// Transactions behind the snapshot, with those of the tail.
    frames: u64,
    summary: Summary,
}

impl Rebuild for Count {
    fn begin(&mut self, head: &SnapshotHead) {
        *self = Count { snapshot: Some(head.zxid), ..Count::default() };
    }
    fn empty(&mut self) {
        *self = Count::default();
    }
    fn frame(&mut self, _: &Frame<'_>) -> Result<(), String> {
        self.frames += 1;
        Ok(())
    }
}

struct Bench {
    disk: SimDisk,
    log: Log,
    device: SimDevice,
    events: Vec<LogEvent>,
    salt: u64,
}

fn config(segment_bytes: u64) -> LogConfig {
    LogConfig { segment_bytes, batch_bytes: 8 << 10, reserve_bytes: 8 << 10, recycle: 1, ..LogConfig::default() }
}

fn snapshot_config(keep: usize) -> SnapshotConfig {
    SnapshotConfig { keep, parallel: false, block_bytes: 256, ..SnapshotConfig::default() }
}

impl Bench {
    fn new(config: &LogConfig, keep: usize) -> Bench {
        Bench::open(SimDisk::new(1), config, keep, 1).0
    }

    /// Returns a bench whose log has `count` transactions.
    fn with(count: u64) -> Bench {
        let mut bench = Bench::new(&config(64 << 10), 1);
        bench.append(1, count, 100);
        bench
    }

    fn open(disk: SimDisk, config: &LogConfig, keep: usize, salt: u64) -> (Bench, Count) {
        Bench::open_with(disk, config, snapshot_config(keep), salt)
    }

    fn open_with(disk: SimDisk, config: &LogConfig, snapshots: SnapshotConfig, salt: u64) -> (Bench, Count) {
        let mut recovery = Recovery::open(Dirs::one(Arc::new(disk.clone())), config.clone(), snapshots).unwrap();
        let mut count = Count::default();
        count.summary = recovery.replay(&mut count).unwrap();
        assert_eq!(count.frames, count.summary.frames);
        count.frames += recovery.take_tail().iter().map(|batch| u64::from(batch.count())).sum::<u64>();
        let (log, device) = Log::simulated(recovery, salt, Instant(1)).unwrap();
        (Bench { disk, log, device, events: Vec::new(), salt }, count)
    }

    /// The same disk after a loss of power.
    fn restart(self, config: &LogConfig, keep: usize) -> (Bench, Count) {
        let Bench { disk, salt, .. } = self;
        disk.power_loss(CrashStyle::None);
        Bench::open(disk, config, keep, salt + 1)
    }

    fn poll(&mut self) {
        self.poll_at(Instant(1));
    }

    fn poll_at(&mut self, now: Instant) {
        if self.log.needs_poll(now) {
            self.log.poll(now, &mut self.events);
        }
    }

    /// Carries out all requests and jobs.
    fn settle(&mut self) {
        self.settle_at(Instant(1));
    }

    fn settle_at(&mut self, now: Instant) {
        self.poll_at(now);
        while !self.device.waiting().is_empty() {
            self.device.step(0);
            self.poll_at(now);
        }
    }

    /// Carries out a part of a job, and nothing else.
    fn step_job(&mut self, name: &'static str) {
        let index = self.device.waiting().iter().position(|w| *w == Waiting::Job(name)).expect("the job waits");
        self.device.step(index);
    }

    /// Appends transactions `from..=to` of the epoch 0, one after the other, all of them durable.
    fn append(&mut self, from: u64, to: u64, len: usize) {
        for zxid in from..=to {
            self.log.append(Arc::new(batch(zxid - 1, &[len])));
            self.settle();
        }
        assert_eq!(self.log.durable(), Zxid(to));
    }

    /// Appends one transaction that leaves out zxids.
    fn append_after(&mut self, prev: u64, zxid: u64) {
        let mut frame = ringkeeper_protocol::frame::FrameBuf::new();
        crate::testing::frame(&mut frame, prev, zxid, 0, 10);
        self.log.append(Arc::new(FrameBatch::new(frame)));
        self.settle();
    }

    /// Hands a snapshot over, up to the step before it is verified.
    fn hand_over(&mut self, zxid: u64, origin: Origin) {
        let head = SnapshotHead {
            zxid: Zxid(zxid),
            digest: 0,
            nodes: 0,
            sessions: 0,
            wall: WallMs(0),
            version: Default::default(),
        };
        self.log.begin_snapshot(head, origin).unwrap();
        while !self.log.poll_snapshot_ready() {
            self.poll();
        }
        self.log.push_snapshot_chunk(crate::snapshot::Chunk::State(vec![7; 1000]), true);
        self.step_job("snapshot");
        self.poll();
        self.step_job("snapshot");
        self.poll();
    }

    fn snapshot(&mut self, zxid: u64, origin: Origin) {
        self.hand_over(zxid, origin);
        self.settle();
        assert!(self.events.contains(&LogEvent::SnapshotDone { zxid: Zxid(zxid) }), "{:?}", self.events);
    }

    /// The answer to a read that is carried out at once.
    fn read(&mut self, reader: &LogReader, after: u64, max_bytes: usize) -> ReadOutcome {
        let ticket = self.log.read_after(reader, Zxid(after), max_bytes);
        self.settle();
        self.answer(ticket)
    }

    fn answer(&mut self, wanted: ReadTicket) -> ReadOutcome {
        let answer = self.events.iter().find_map(|e| match e {
            LogEvent::Read { ticket, outcome } if *ticket == wanted => Some(outcome.clone()),
            _ => None,
        });
        answer.expect("the read is answered")
    }

    fn file_of(&self, sequence: u64) -> Vec<u8> {
        self.disk.content(&segment_name(sequence)).expect("the segment exists")
    }
}

fn range(outcome: &ReadOutcome) -> (u64, u64) {
    let ReadOutcome::Frames(frames) = outcome else { panic!("{outcome:?}") };
    assert!(frames.frames().all(|f| Frame::parse(f.as_bytes()).is_ok()));
    (frames.first().0, frames.last().0)
}

#[test]
fn no_io_completes_before_the_device_is_stepped() {
    let mut bench = Bench::new(&config(64 << 10), 1);
    let epochs =
        Epochs { accepted: Epoch(3), current: Epoch(2), ensemble: 5, standing: Standing::Member, ..Epochs::default() };
    bench.log.save_epochs(epochs);
    bench.log.append(Arc::new(batch(0, &[10])));
    bench.poll();
    bench.poll();
    assert_eq!(bench.events, []);
    bench.step_job("epochs");
    bench.poll();
    assert_eq!(bench.events, [LogEvent::EpochsSaved(epochs)]);
    bench.settle();
    assert_eq!(bench.log.durable(), Zxid(1));
    let (bench, count) = bench.restart(&config(64 << 10), 1);
    assert_eq!((bench.log.epochs, count.frames), (epochs, 1));
}

#[test]
fn queued_epoch_records_are_coalesced_and_the_newest_is_saved_last() {
    let mut bench = Bench::new(&config(64 << 10), 1);
    let records: [Epochs; 3] = [1, 2, 3].map(|accepted| Epochs { accepted: Epoch(accepted), ..Epochs::default() });
    records.into_iter().for_each(|epochs| bench.log.save_epochs(epochs));
    bench.settle();
    assert_eq!(bench.events, [LogEvent::EpochsSaved(records[0]), LogEvent::EpochsSaved(records[2])]);
    let (bench, _) = bench.restart(&config(64 << 10), 1);
    assert_eq!(bench.log.epochs, records[2]);
}

#[test]
#[should_panic(expected = "one ensemble")]
fn changing_the_ensemble_id_of_a_member_panics() {
    let mut bench = Bench::new(&config(64 << 10), 1);
    let (accepted, current) = (Epoch(3), Epoch(2));
    let epochs =
        Epochs { accepted, current, ensemble: 5, standing: Standing::Member, shared: true, ..Epochs::default() };
    bench.log.save_epochs(epochs);
    bench.log.save_epochs(Epochs { ensemble: 6, ..epochs });
}

#[test]
fn snapshot_is_written_incrementally_and_renamed_last() {
    let mut bench = Bench::with(10);
    let head =
        SnapshotHead { zxid: Zxid(5), digest: 0, nodes: 0, sessions: 0, wall: WallMs(0), version: Default::default() };
    bench.log.begin_snapshot(head, Origin::Local).unwrap();
    bench.settle();
    assert_eq!(bench.device.waiting(), [], "the job waits for bytes");
    bench.log.abort_snapshot();
    bench.settle();
    assert!(matches!(bench.events.last(), Some(LogEvent::SnapshotFailed { zxid: Zxid(5), .. })), "woken to hear of it");
    bench.hand_over(10, Origin::Local);
    bench.step_job("snapshot");
    assert!(!bench.disk.names().contains(&snapshot_name(Zxid(10))), "complete, but not named");
    assert_eq!(bench.log.snapshots(), []);
    bench.step_job("snapshot");
    assert!(bench.disk.names().contains(&snapshot_name(Zxid(10))));
    bench.settle();
    assert_eq!(bench.log.snapshots(), [Zxid(10)]);
    assert!(bench.events.contains(&LogEvent::SnapshotDone { zxid: Zxid(10) }));
    bench.log.finish();
    bench.settle();
    assert!(bench.log.is_finished());
    let (_, count) = bench.restart(&config(64 << 10), 1);
    assert_eq!((count.snapshot, count.frames), (Some(Zxid(10)), 0));
}

#[test]
fn snapshot_is_discarded_if_the_log_is_truncated_during_its_rename() {
    let mut bench = Bench::with(5);
    bench.snapshot(5, Origin::Local);
    bench.append(6, 10, 100);
    bench.hand_over(10, Origin::Local);
    bench.step_job("snapshot");
    bench.log.truncate(Zxid(7)).unwrap();
    bench.settle();
    assert_eq!(bench.log.snapshots(), [Zxid(5)], "the one that counts stays, although only one is kept");
    assert!(bench.events.iter().any(|e| matches!(e, LogEvent::SnapshotFailed { zxid: Zxid(10), .. })));
    let (_, count) = bench.restart(&config(64 << 10), 1);
    assert_eq!((count.snapshot, count.frames), (Some(Zxid(5)), 2));
}

#[test]
fn truncation_during_a_snapshot_purge_releases_no_segments() {
    let config = config(16 << 10);
    let mut bench = Bench::new(&config, 2);
    bench.append(1, 40, 1000);
    bench.hand_over(20, Origin::Local);
    bench.settle();
    bench.hand_over(40, Origin::Local);
    bench.step_job("snapshot");
    bench.step_job("snapshot");
    bench.poll();
    assert!(bench.device.waiting().contains(&Waiting::Job("purge")));
    assert_eq!(bench.log.snapshots(), [Zxid(20), Zxid(40)]);
    bench.log.truncate(Zxid(10)).unwrap();
    bench.append(11, 30, 1000);
    let (_, count) = bench.restart(&config, 2);
    assert_eq!((count.snapshot, count.frames), (None, 30), "only the log itself holds the beginning");
}

#[test]
fn installed_snapshot_cannot_be_undone_once_it_may_be_renamed() {
    let mut bench = Bench::with(10);
    bench.hand_over(50, Origin::Installed);
    bench.step_job("snapshot");
    assert!(matches!(bench.log.truncate(Zxid(5)), Err(OpenError::NotAllowed(_))));
    bench.disk.inject(Fault::SyncDir, 0);
    bench.step_job("snapshot");
    bench.poll();
    assert!(matches!(bench.events.last(), Some(LogEvent::Failed(_))), "{:?}", bench.events);
}

#[test]
fn the_log_is_kept_for_a_learner_until_it_has_read_it() {
    let mut bench = Bench::new(&config(16 << 10), 1);
    bench.append(1, 40, 700);
    bench.log.keep_after(Some(Zxid(5)));
    bench.snapshot(40, Origin::Local);
    bench.append(41, 60, 700);
    assert_eq!(range(&bench.read(&LogReader::default(), 5, 100)), (6, 6));
    bench.log.keep_after(None);
    bench.append(61, 80, 700);
    assert_eq!(bench.read(&LogReader::default(), 5, 100), ReadOutcome::Gone);
}

#[test]
fn consecutive_reads_bring_the_whole_log_across_segments() {
    let mut bench = Bench::new(&config(16 << 10), 1);
    bench.append(1, 60, 700);
    let reader = LogReader::default();
    let (mut last, mut reads) = (0, 0);
    while last < 60 {
        let outcome = bench.read(&reader, last, 2_000);
        let (first, through) = range(&outcome);
        assert_eq!(first, last + 1);
        assert!(through - last <= 2);
        (last, reads) = (through, reads + 1);
    }
    assert!(reads >= 30);
    assert_eq!(bench.read(&reader, 60, 2_000), ReadOutcome::End);
    assert_eq!(range(&bench.read(&reader, 17, 0)), (18, 18), "anywhere else, and at least one");
    assert_eq!(range(&bench.read(&reader, 0, 1 << 20)), (1, 60), "everything at once");
}

#[test]
fn read_returns_only_transactions_that_were_durable_when_it_was_requested() {
    let mut bench = Bench::with(5);
    let ticket = bench.log.read_after(&LogReader::default(), Zxid(2), 1 << 20);
    bench.log.append(Arc::new(batch(5, &[100])));
    bench.poll();
    while let Some(index) = bench.device.waiting().iter().position(|w| matches!(w, Waiting::Write { .. })) {
        bench.device.step(index);
    }
    bench.settle();
    assert_eq!(range(&bench.answer(ticket)), (3, 5));
}

#[test]
fn next_read_resumes_at_the_cached_position() {
    let mut bench = Bench::new(&config(8 << 20), 1);
    bench.append(1, 700, 7_000);
    let reader = LogReader::default();
    range(&bench.read(&reader, 690, 10_000));
    let before = bench.disk.operations();
    assert_eq!(range(&bench.read(&reader, 691, 10_000)), (692, 692));
    let with_place = bench.disk.operations() - before;
    range(&bench.read(&LogReader::default(), 691, 10_000));
    let without = bench.disk.operations() - before - with_place;
    assert!(with_place <= 6 && without > with_place, "{with_place} and {without} operations");
}

#[test]
fn consecutive_reads_get_each_byte_from_the_disk_once_and_see_later_writes() {
    let mut bench = Bench::new(&config(8 << 20), 1);
    bench.append(1, 50, 7_000);
    let reader = LogReader::default();
    assert_eq!(range(&bench.read(&reader, 0, 10_000)), (1, 1));
    bench.disk.make_unreadable(&segment_name(1), 10 * BLOCK as u64);
    bench.append(51, 60, 7_000);
    for after in 1..60 {
        assert_eq!(range(&bench.read(&reader, after, 10_000)), (after + 1, after + 1));
    }
}

#[test]
fn read_after_an_unknown_zxid_reports_the_divergence_point() {
    let config = config(16 << 10);
    let mut bench = Bench::new(&config, 1);
    bench.append(1, 30, 1000);
    let reader = LogReader::default();
    assert_eq!(bench.read(&reader, 31, 100), ReadOutcome::Gone);
    bench.append_after(30, 100);
    assert_eq!(bench.read(&reader, 50, 100), ReadOutcome::Diverged(Zxid(30)), "between 30 and 100 there is nothing");
    assert_eq!(range(&bench.read(&reader, 30, 100)), (100, 100));
    bench.snapshot(30, Origin::Local);
    assert_eq!(bench.read(&reader, 0, 100), ReadOutcome::Gone, "a snapshot stands for the beginning");
}

#[test]
fn bytes_behind_estimates_a_readers_backlog() {
    let mut bench = Bench::new(&config(16 << 10), 1);
    bench.append(1, 30, 1000);
    let behind = |bench: &Bench, after| bench.log.bytes_after(Zxid(after));
    assert_eq!(behind(&bench, 30), 0);
    assert!(behind(&bench, 0) > 30 * 1000 && behind(&bench, 15) < behind(&bench, 0), "{}", behind(&bench, 0));
}

#[test]
fn next_segment_becomes_more_urgent_as_the_current_one_fills() {
    let mut bench = Bench::new(&config(64 << 10), 1);
    // A header block, and a block for each batch; the next one goes into another segment.
    bench.append(1, 14, 100);
    let mut hurried = Vec::new();
    for zxid in 15..=28 {
        bench.log.append(Arc::new(batch(zxid - 1, &[100])));
        bench.poll();
        let is_write = |waiting: &Waiting| !matches!(waiting, Waiting::Prepare { .. });
        while let Some(write) = bench.device.waiting().iter().position(is_write) {
            bench.device.step(write);
            bench.poll();
        }
        assert_eq!(bench.log.durable(), Zxid(zxid));
        hurried.push(bench.log.writer().segment_urgency());
    }
    assert_eq!(hurried, [&[Urgency::Later; 6][..], &[Urgency::Soon; 4], &[Urgency::Now; 4]].concat());
    bench.settle();
    assert_eq!(bench.log.writer().segment_urgency(), Urgency::Later, "it is there");
}

/// Segments are used again while a read has one open, and before it opens one.
#[test]
fn read_of_a_recycled_segment_returns_gone() {
    for steps in 0..2 {
        let mut bench = Bench::new(&LogConfig { recycle: 100, ..config(16 << 10) }, 1);
        bench.append(1, 30, 1000);
        let ticket = bench.log.read_after(&LogReader::default(), Zxid(0), 1 << 20);
        for _ in 0..steps {
            bench.step_job("read");
        }
        let head = SnapshotHead {
            zxid: Zxid(30),
            digest: 0,
            nodes: 0,
            sessions: 0,
            wall: WallMs(0),
            version: Default::default(),
        };
        bench.log.begin_snapshot(head, Origin::Local).unwrap();
        bench.log.push_snapshot_chunk(crate::snapshot::Chunk::State(vec![7; 1000]), true);
        bench.poll();
        let mut next = 31;
        // The read waits while everything else goes on.
        while next < 60 {
            bench.poll();
            match bench.device.waiting().iter().position(|w| *w != Waiting::Job("read")) {
                Some(index) => drop(bench.device.step(index)),
                None => {
                    bench.log.append(Arc::new(batch(next - 1, &[1000])));
                    next += 1;
                }
            }
        }
        assert!(!bench.disk.names().contains(&segment_name(1)), "{:?}", bench.disk.names());
        bench.settle();
        assert_eq!(bench.answer(ticket), ReadOutcome::Gone, "after {steps} steps");
    }
}

#[test]
fn corruption_is_reported_with_file_and_offset() {
    let mut bench = Bench::new(&config(64 << 10), 1);
    bench.append(1, 8, 1000);
    // The first batch says that the log has begun; each of the others is one block.
    let offset = (BLOCK * (2 + 3)) as u64;
    bench.disk.flip(&segment_name(1), offset + 500, 3);
    let reader = LogReader::default();
    assert_eq!(range(&bench.read(&reader, 0, 3000)), (1, 2));
    assert_eq!(range(&bench.read(&reader, 2, 3000)), (3, 3), "what is before it comes first");
    let ReadOutcome::Corrupt(corruption) = bench.read(&reader, 3, 3000) else { panic!("nothing is noticed") };
    assert_eq!((corruption.file, corruption.offset), (segment_name(1), offset));
    assert_eq!((corruption.after, corruption.until), (Some(Zxid(3)), Some(Zxid(8))));
    assert_eq!(bench.file_of(1).len(), 64 << 10);
}

/// The job keeps the directories locked, so they could not be opened again right after the log is closed.
#[test]
fn a_log_is_not_finished_while_its_directories_are_checked() {
    let every = config(64 << 10).file_check_interval.unwrap();
    let mut bench = Bench::with(5);
    let now = Instant(1).plus(every);
    bench.poll_at(now);
    bench.log.finish();
    bench.poll_at(now);
    while let Some(index) = bench.device.waiting().iter().position(|waiting| *waiting != Waiting::Job("files")) {
        bench.device.step(index);
        bench.poll_at(now);
    }
    assert!(bench.log.writer().is_finished() && !bench.log.is_finished());
    bench.step_job("files");
    bench.poll_at(now.plus(every));
    assert!(bench.log.is_finished(), "no further check is started");
}

/// Jobs that remove old files take the one that is written to, too.
#[test]
fn snapshot_compensates_for_a_deleted_active_segment() {
    let config = config(64 << 10);
    let mut bench = Bench::with(5);
    let epochs =
        Epochs { accepted: Epoch(3), current: Epoch(2), ensemble: 5, standing: Standing::Member, ..Epochs::default() };
    bench.log.save_epochs(epochs);
    bench.settle();
    let in_use = bench.log.writer().segments.newest().unwrap().segment;
    bench.disk.lose_file(&segment_name(in_use));
    bench.disk.lose_file(EPOCHS);
    bench.settle_at(Instant(1).plus(config.file_check_interval.unwrap()));
    assert!(bench.disk.names().iter().any(|name| name == EPOCHS), "what the server has promised is written again");
    assert!(bench.events.contains(&LogEvent::SnapshotNeeded), "{:?}", bench.events);
    bench.append(6, 6, 100);
    assert!(bench.log.writer().segments.newest().unwrap().segment > in_use, "nothing more goes into it");
    bench.snapshot(6, Origin::Local);
    bench.append(7, 7, 100);
    let (_, count) = bench.restart(&config, 1);
    assert_eq!((count.snapshot, count.summary.last, count.summary.loss), (Some(Zxid(6)), Zxid(7), None));
}

#[test]
fn read_across_a_truncation_or_snapshot_install_returns_gone() {
    let mut bench = Bench::with(10);
    let reader = LogReader::default();
    let ticket = bench.log.read_after(&reader, Zxid(2), 1 << 20);
    bench.step_job("read");
    bench.step_job("read");
    bench.log.truncate(Zxid(6)).unwrap();
    assert_eq!(bench.read(&reader, 2, 100), ReadOutcome::Gone, "while the mark is on its way");
    bench.settle();
    assert_eq!(bench.answer(ticket), ReadOutcome::Gone, "read before, answered after");
    bench.append(7, 8, 50);
    assert_eq!(range(&bench.read(&reader, 2, 1 << 20)), (3, 8), "across the cut, nothing of what was cut off");
    bench.append_after(8, 20);
    assert_eq!(bench.read(&reader, 10, 100), ReadOutcome::Diverged(Zxid(8)), "10 was cut off");
    bench.snapshot(50, Origin::Installed);
    assert_eq!(bench.read(&reader, 2, 100), ReadOutcome::Gone);
    bench.append(51, 52, 50);
    assert_eq!(range(&bench.read(&reader, 50, 100)), (51, 51));
}

// The log of a server, looked at while the server runs.

/// Zxids and whether they are committed; `None` if the log does not reach back.
fn frames(bench: &Bench, after: Option<u64>) -> Result<Option<Vec<(u64, bool)>>, OpenError> {
    let dirs = Dirs::one(Arc::new(bench.disk.clone()));
    let recovery = Recovery::open(dirs, config(16 << 10), SnapshotConfig::default()).unwrap();
    let mut seen = Vec::new();
    let summary = recovery.frames(after.map(Zxid), |frame, committed| {
        seen.push((frame.zxid().0, committed));
        Ok(())
    })?;
    Ok(summary.map(|_| seen))
}

fn numbers(bench: &Bench, after: Option<u64>) -> Vec<u64> {
    let seen = frames(bench, after).unwrap().expect("the log reaches back");
    seen.into_iter().map(|(zxid, _)| zxid).collect()
}

fn started() -> Bench {
    let mut bench = Bench::new(&config(16 << 10), 1);
    bench.log.save_epochs(Epochs { accepted: Epoch(1), ..Epochs::default() });
    bench.settle();
    bench
}

#[test]
fn all_transactions_are_listed_with_their_commit_status() {
    let mut bench = started();
    assert!(numbers(&bench, None).is_empty(), "there is none yet");
    bench.append(1, 9, 3000);
    bench.log.set_committed(Zxid(7));
    bench.append(10, 10, 10);
    let seen: Vec<_> = (1..=10).map(|zxid| (zxid, zxid <= 7)).collect();
    assert_eq!(frames(&bench, None).unwrap().unwrap(), seen);
    assert_eq!(numbers(&bench, Some(4)), [5, 6, 7, 8, 9, 10]);
    assert!(numbers(&bench, Some(10)).is_empty());
    assert!(matches!(frames(&bench, Some(11)), Err(OpenError::LogBehind(_))), "it is not there");
}

#[test]
fn transactions_superseded_by_a_snapshot_are_unavailable() {
    let mut bench = started();
    bench.append(1, 12, 3000);
    bench.log.set_committed(Zxid(12));
    bench.snapshot(12, Origin::Local);
    bench.append(13, 14, 10);
    bench.settle();
    assert_eq!(frames(&bench, Some(2)).unwrap(), None);
    assert_eq!(numbers(&bench, Some(12)), [13, 14]);
    let first = numbers(&bench, None)[0];
    assert!((2..=13).contains(&first), "{first}");
    bench.snapshot(99, Origin::Installed);
    bench.append_after(99, 100);
    assert_eq!(frames(&bench, Some(12)).unwrap(), None, "of another history");
    assert_eq!(numbers(&bench, Some(99)), [100]);
    bench.append_after(100, 105);
    assert!(matches!(frames(&bench, Some(103)), Err(OpenError::LogDiverged(_))), "none of its transactions");
}

// Corruption at places that a start does not need.

/// Last transaction that a start on this disk finds, its snapshot's, and whether the log can be written again.
fn taken_up(disk: &SimDisk) -> Result<(Option<Zxid>, Zxid), OpenError> {
    let dirs = Dirs::one(Arc::new(disk.clone()));
    let mut recovery = Recovery::open(dirs, config(64 << 10), SnapshotConfig { keep: 2, ..SnapshotConfig::default() })?;
    let summary = recovery.replay(&mut Count::default())?;
    recovery.repair(5)?;
    Ok((summary.snapshot, summary.last))
}

#[test]
fn unreadable_snapshot_without_a_fallback_is_a_read_error() {
    let mut bench = started();
    bench.snapshot(99, Origin::Installed);
    bench.append_after(99, 100);
    let name = snapshot_name(Zxid(99));
    for offset in [0, BLOCK as u64] {
        let unreadable = bench.disk.copy();
        unreadable.make_unreadable(&name, offset);
        let error = taken_up(&unreadable).unwrap_err();
        assert!(error.is_read_error(), "{error}");

        let corrupt = bench.disk.copy();
        corrupt.flip(&name, offset, 0);
        let error = taken_up(&corrupt).unwrap_err();
        assert!(matches!(error, OpenError::Incomplete(_)), "{error}");
    }
}

#[test]
fn only_corruption_of_data_needed_at_startup_fails_recovery() {
    let mut bench = Bench::new(&config(64 << 10), 2);
    let snapshot = Zxid(30);
    bench.append(1, 12, 3000);
    bench.log.set_committed(Zxid(12));
    bench.snapshot(12, Origin::Local);
    bench.append(13, 30, 3000);
    bench.log.set_committed(snapshot);
    bench.snapshot(snapshot.0, Origin::Local);
    bench.append(31, 40, 3000);
    bench.settle();
    let whole = (Some(snapshot), Zxid(40));
    assert_eq!(taken_up(&bench.disk.copy()).unwrap(), whole);
    let segments: Vec<String> = bench.disk.names().into_iter().filter(|name| name.starts_with("segment.")).collect();
    assert!(segments.len() > 2, "one is in use, one is older, and one is ready: {segments:?}");
    let mut spared = 0;
    for name in &segments {
        let content = bench.disk.content(name).unwrap();
        let mut needed = false;
        for (block, bytes) in content.chunks(BLOCK).enumerate() {
            if let Ok(batch) = BatchHeader::parse_any(bytes) {
                needed = batch.last > snapshot;
            }
            let disk = bench.disk.copy();
            disk.flip(name, (block * BLOCK + 40) as u64, 3);
            match taken_up(&disk) {
                Ok(found) if found == whole => {
                    spared += 1;
                    assert_eq!(taken_up(&disk).unwrap(), whole, "{name}, block {block}: started once more");
                }
                // The last batch may pass for one that was torn.
                Ok(found) => assert!(needed && found.1 >= Zxid(38), "{name}, block {block}: {found:?}"),
                Err(error) => assert!(needed && error.is_data_unusable(), "{name}, block {block}: {error}"),
            }
        }
    }
    assert!(spared > 30, "{spared} blocks that a start does not need");
}

/// A crash before the first batch of a new segment leaves a record that names it. The next start may make it again under
/// another name, and crash there.
#[test]
fn segment_that_was_never_written_is_not_reported_as_lost() {
    let config = config(16 << 10);
    let open = |disk: &SimDisk| {
        let dirs = Dirs::one(Arc::new(disk.clone()));
        let mut recovery = Recovery::open(dirs, config.clone(), SnapshotConfig::default())?;
        let summary = recovery.replay(&mut Count::default())?;
        assert_eq!(summary.loss, None);
        Ok::<_, OpenError>((recovery, summary.last))
    };
    for (style, operations) in CrashStyle::ALL.into_iter().flat_map(|style| (0..60).map(move |n| (style, n))) {
        let mut bench = Bench::new(&config, 1);
        let mut written = 0;
        while written < 3 || !bench.device.waiting().contains(&Waiting::Job("segments")) {
            bench.settle();
            written += 1;
            bench.log.append(Arc::new(batch(written - 1, &[100])));
            bench.poll();
        }
        bench.step_job("segments");
        let Bench { disk, .. } = bench;
        disk.power_loss(CrashStyle::All);
        if operations == 0 {
            // Former releases left this when they crashed there.
            let newest = disk.names().into_iter().rfind(|name| name.starts_with("segment.")).unwrap();
            disk.rename(&newest, &format!("{newest}.tmp")).unwrap();
        }
        disk.crash_after(operations);
        if let Ok((recovery, _)) = open(&disk)
            && let Ok((mut log, device)) = Log::simulated(recovery, operations, Instant(1))
        {
            for _ in 0..60 {
                log.poll(Instant(1), &mut Vec::new());
                if !device.waiting().is_empty() {
                    device.step(0);
                }
            }
        }
        disk.power_loss(style);
        let (_, last) = open(&disk).unwrap();
        assert_eq!(last, Zxid(written - 1), "{style:?} after {operations} operations");
    }
}

#[test]
fn a_stall_of_the_executor_is_not_blamed_on_the_disk() {
    let at = |seconds| Instant(1).plus(Duration::from_secs(seconds));
    // The write completes within 5 s; the threshold is 1 s.
    for (stall, slow) in [(0, 1), (3, 1), (5, 0)] {
        let mut bench = Bench::with(1);
        bench.log.reset_metrics();
        bench.log.append(Arc::new(batch(1, &[100])));
        bench.poll_at(at(0));
        bench.log.discount_stall(Duration::from_secs(stall));
        bench.settle_at(at(5));
        let metrics = bench.log.metrics();
        assert_eq!((metrics.slow, metrics.synced.sum()), (slow, u128::from(5 - stall) * 1_000_000_000));
    }
}

#[test]
fn small_writes_leave_a_segment_that_large_ones_have_left_without_zeros() {
    let config = LogConfig { large_write_bytes: 7 << 10, ..config(1 << 20) };
    let mut bench = Bench::new(&config, 3);
    let current = |bench: &Bench| bench.log.writer().segments.current().unwrap().header.sequence;
    bench.append(1, 300, 5_000);
    assert_eq!(current(&bench), 3, "the second segment was made before the large writes, and this one during them");
    bench.append(301, 340, 100);
    assert_eq!(current(&bench), 5, "the fourth had no zeros either");
    bench.append(341, 400, 100);
    assert_eq!(current(&bench), 5);
    assert_eq!(bench.restart(&config, 3).1.frames, 400);
}
