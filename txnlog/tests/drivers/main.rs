//! The real drivers on a real directory: write, restart, read back; rotation, snapshots, reuse of segments.

#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "../../../engine/runtime/tests/available/mod.rs"]
mod available;
mod deferred_fsync;
mod forgetful;
#[path = "../../../tests/harness/src/skip.rs"]
mod skip;

use ringkeeper_protocol::frame::{Frame, FrameBatch, FrameBuf, FrameHeader, encode};
use ringkeeper_protocol::ids::Standing;
use ringkeeper_protocol::ids::{Epoch, Instant, SessionId, Tag, WallMs, Zxid};
use ringkeeper_runtime::{Executor, Runtime};
use ringkeeper_txnlog::config::{DriverKind, Durability, LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::FsDisk;
use ringkeeper_txnlog::epochs::Epochs;
use ringkeeper_txnlog::recovery::{Dirs, Rebuild, Recovery, Summary};
use ringkeeper_txnlog::snapshot::{Origin, SnapshotHead};
use ringkeeper_txnlog::{Log, LogEvent};
use std::future::poll_fn;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

const EPOCH: Epoch = Epoch(1);
/// Limit of waiting for an event that never comes.
const PATIENCE: Duration = Duration::from_secs(120);

/// A state that remembers what it was given.
#[derive(Default, Clone, PartialEq, Eq, Debug)]
struct Record {
    snapshot: Option<Zxid>,
    bytes: Vec<u8>,
    frames: Vec<Zxid>,
}

impl Rebuild for Record {
    fn begin(&mut self, head: &SnapshotHead) {
        *self = Record { snapshot: Some(head.zxid), ..Record::default() };
    }
    fn chunk(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }
    fn empty(&mut self) {
        *self = Record::default();
    }
    fn frame(&mut self, frame: &Frame<'_>) -> Result<(), String> {
        assert_eq!(frame.body(), body(frame.zxid()));
        self.frames.push(frame.zxid());
        Ok(())
    }
}

fn body(zxid: Zxid) -> Vec<u8> {
    vec![zxid.counter() as u8; 10 + zxid.counter() as usize % 300]
}

fn zxid(counter: u32) -> Zxid {
    Zxid::new(EPOCH, counter)
}

/// Frames `from..=to`, following the earlier ones.
fn frames(from: u32, to: u32) -> Arc<FrameBatch> {
    let mut buf = FrameBuf::new();
    for counter in from..=to {
        let zxid = zxid(counter);
        let prev_zxid = if counter == 1 { Zxid::ZERO } else { Zxid(zxid.0 - 1) };
        let header = FrameHeader {
            zxid,
            prev_zxid,
            session: SessionId(7),
            wall: WallMs(0),
            cxid: 0,
            txn_type: 1,
            tag: Tag::NONE,
        };
        encode(&mut buf, &header, |out| out.extend_from_slice(&body(zxid)));
    }
    Arc::new(FrameBatch::new(buf))
}

fn now() -> Instant {
    static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    Instant(START.get_or_init(std::time::Instant::now).elapsed().as_nanos() as u64)
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 256 << 10, reserve_bytes: 64 << 10, ..LogConfig::default() }
}

fn recover(dir: &Path, log: LogConfig) -> (Recovery, Arc<FsDisk>, Record, Summary) {
    let disk = FsDisk::open(dir).unwrap();
    let mut recovery = Recovery::open(Dirs::one(disk.clone()), log, SnapshotConfig::default()).unwrap();
    let mut record = Record::default();
    let summary = recovery.replay(&mut record).unwrap();
    for batch in recovery.take_tail() {
        batch.frames().for_each(|frame| record.frame(&frame).unwrap());
    }
    (recovery, disk, record, summary)
}

/// Polls the log until `wanted` says of an event that it is the one.
async fn wait(log: &mut Log, mut wanted: impl FnMut(&LogEvent) -> bool) {
    let (mut events, began) = (Vec::new(), now());
    loop {
        assert!(now().since(began) < PATIENCE, "the event did not come");
        log.poll(now(), &mut events);
        for event in events.drain(..) {
            assert!(!matches!(event, LogEvent::Failed(_) | LogEvent::SnapshotFailed { .. }), "{event:?}");
            if wanted(&event) {
                return;
            }
        }
        let pause = log.next_deadline().map_or(PATIENCE, |(at, _)| at.since(now()));
        let (mut ready, mut over) = (pin!(log.ready()), pin!(ringkeeper_runtime::sleep(pause)));
        poll_fn(|cx| match ready.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(()),
            Poll::Pending => over.as_mut().poll(cx),
        })
        .await;
    }
}

async fn durable(log: &mut Log, counter: u32) {
    if log.durable() < zxid(counter) {
        wait(log, |e| matches!(e, LogEvent::Durable { through, .. } if *through >= zxid(counter))).await;
    }
}

async fn snapshot(log: &mut Log, counter: u32, bytes: &[u8]) {
    let head = SnapshotHead {
        zxid: zxid(counter),
        digest: 1,
        nodes: 2,
        sessions: 3,
        wall: WallMs(4),
        version: Default::default(),
    };
    log.begin_snapshot(head, Origin::Local).unwrap();
    let mut chunks = bytes.chunks(1000).peekable();
    let mut events = Vec::new();
    while chunks.peek().is_some() {
        if log.poll_snapshot_ready() {
            let chunk = chunks.next().unwrap();
            let mut buffer = log.take_snapshot_buffer();
            buffer.extend_from_slice(chunk);
            log.push_snapshot_chunk(ringkeeper_txnlog::snapshot::Chunk::State(buffer), chunks.peek().is_none());
        } else {
            log.ready().await;
        }
        log.poll(now(), &mut events);
        assert!(!events.iter().any(|event| matches!(event, LogEvent::SnapshotFailed { .. })), "{events:?}");
    }
    let done = LogEvent::SnapshotDone { zxid: zxid(counter) };
    if !events.contains(&done) {
        wait(log, |e| *e == done).await;
    }
}

fn on_executor<F: Future<Output = ()> + 'static>(runtime: Runtime, test: impl FnOnce() -> F + Send + 'static) {
    Executor::start(runtime, "test", test).unwrap().join().unwrap();
}

/// Returns true if this machine has the runtime and the driver; otherwise reports `test` as skipped.
fn can_run(test: &str, runtime: Runtime, kind: DriverKind) -> bool {
    match (runtime, kind) {
        (Runtime::Glommio, _) => available::has_glommio(test),
        (_, DriverKind::UringDsync | DriverKind::UringFdatasync) => available::has_io_uring(test),
        (_, DriverKind::Auto | DriverKind::Thread) => true,
    }
}

fn write_restart_read(runtime: Runtime, kind: DriverKind, log_config: LogConfig) {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().to_path_buf();
    on_executor(runtime, move || async move {
        let (recovery, disk, record, _) = recover(&dir, log_config.clone());
        assert_eq!(record, Record::default());
        let mut log = Log::repair_and_start(recovery, &disk, kind, now()).await.unwrap();
        drop(disk);
        let epochs =
            Epochs { accepted: EPOCH, current: EPOCH, ensemble: 99, standing: Standing::Member, ..Epochs::default() };
        log.save_epochs(epochs);
        wait(&mut log, |e| *e == LogEvent::EpochsSaved(epochs)).await;
        let mut last = 0;
        for round in 0..200 {
            let next = last + 1 + round * 7 % 90;
            log.append(frames(last + 1, next));
            last = next;
            if round % 3 == 0 {
                durable(&mut log, last).await;
                log.set_committed(zxid(last));
            }
            if round % 40 == 39 {
                durable(&mut log, last).await;
                snapshot(&mut log, last, &vec![round as u8; 100_000]).await;
            }
        }
        durable(&mut log, last).await;
        log.set_committed(zxid(last - 1));
        log.close(now).await.unwrap();

        let (recovery, _disk, record, summary) = recover(&dir, log_config);
        assert_eq!(recovery.epochs(), epochs);
        assert_eq!((summary.last, summary.committed), (zxid(last), zxid(last)), "the last snapshot is of the last one");
        assert_eq!(summary.torn, None);
        let base = record.snapshot.expect("snapshots were made").counter();
        assert!(record.bytes.len() == 100_000 && record.bytes.iter().all(|&b| b == 199));
        assert_eq!(record.frames, (base + 1..=last).map(zxid).collect::<Vec<_>>());
        let names: Vec<String> =
            std::fs::read_dir(&dir).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        assert_eq!(names.iter().filter(|n| n.starts_with("snap.")).count(), 3, "{names:?}");
        assert!(!names.contains(&"segment.0000000000000001".to_string()), "old segments are used again: {names:?}");
        assert!(names.iter().all(|n| !n.ends_with(".tmp")), "{names:?}");
    });
}

/// A test of each driver under each durability, with the given number of writes in flight.
macro_rules! write_restart_read {
    ($($test:ident: $runtime:ident, $kind:expr, $durability:expr, $writes_in_flight:expr;)*) => {$(
        #[test]
        fn $test() {
            if !can_run(stringify!($test), Runtime::$runtime, $kind) {
                return;
            }
            let (durability, writes_in_flight) = ($durability, $writes_in_flight);
            let config = LogConfig { durability, writes_in_flight, paces_writes: false, ..config() };
            write_restart_read(Runtime::$runtime, $kind, config);
        }
    )*};
}

const INTERVAL: Durability = Durability::Interval(Duration::from_millis(5));

write_restart_read! {
    thread_always: Epoll, DriverKind::Thread, Durability::Always, 1;
    thread_interval: Epoll, DriverKind::Thread, INTERVAL, 1;
    thread_os: Epoll, DriverKind::Thread, Durability::Os, 1;
    uring_dsync_always: Epoll, DriverKind::UringDsync, Durability::Always, 1;
    uring_dsync_on_glommio: Glommio, DriverKind::UringDsync, Durability::Always, 2;
    uring_dsync_interval: Epoll, DriverKind::UringDsync, INTERVAL, 1;
    uring_dsync_os: Epoll, DriverKind::UringDsync, Durability::Os, 1;
    uring_fdatasync_always: Epoll, DriverKind::UringFdatasync, Durability::Always, 1;
    auto_always: Epoll, DriverKind::Auto, Durability::Always, 1;
}

/// Only a lower bound is checked, which a busy machine cannot break.
#[test]
fn every_driver_adds_the_sync_delay() {
    let sync_delay = Duration::from_millis(40);
    for kind in [DriverKind::Thread, DriverKind::UringDsync, DriverKind::UringFdatasync] {
        if !can_run("the sync delay", Runtime::Epoll, kind) {
            continue;
        }
        for durability in [Durability::Always, INTERVAL] {
            let tmp = tempfile::tempdir().unwrap();
            let dir = tmp.path().to_path_buf();
            on_executor(Runtime::Epoll, move || async move {
                let (recovery, disk, _, _) = recover(&dir, LogConfig { durability, sync_delay, ..config() });
                let mut log = Log::repair_and_start(recovery, &disk, kind, now()).await.unwrap();
                let epochs = Epochs { accepted: EPOCH, current: EPOCH, ..Epochs::default() };
                log.save_epochs(epochs);
                wait(&mut log, |e| *e == LogEvent::EpochsSaved(epochs)).await;
                log.append(frames(1, 3));
                durable(&mut log, 3).await;
                while log.metrics().synced.count() == 0 {
                    ringkeeper_runtime::sleep(Duration::from_millis(2)).await;
                    log.poll(now(), &mut Vec::new());
                }
                let shortest = Duration::from_nanos(log.metrics().synced.min());
                assert!(shortest >= sync_delay, "{kind:?} {durability:?}: {shortest:?}");
                log.close(now).await.unwrap();
            });
        }
    }
}

/// The kernel loses a wake-up only if two operations complete at almost the same time, so this takes many rounds. No later
/// operation is submitted that would hide the loss.
#[test]
fn no_completion_is_missed_with_several_operations_in_flight() {
    const ROUNDS: u32 = 2500;
    const FRAMES: u32 = 60;
    if !available::has_io_uring("several operations in flight") {
        return;
    }
    let run = || {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().to_path_buf();
        on_executor(Runtime::Epoll, move || async move {
            let (segment_bytes, batch_bytes, sync_delay) = (4 << 20, 4096, Duration::from_micros(20));
            let log_config = LogConfig {
                writes_in_flight: 4,
                paces_writes: false,
                segment_bytes,
                batch_bytes,
                sync_delay,
                ..config()
            };
            let (recovery, disk, _, _) = recover(&dir, log_config);
            let mut log = Log::repair_and_start(recovery, &disk, DriverKind::UringFdatasync, now()).await.unwrap();
            let epochs = Epochs { accepted: EPOCH, current: EPOCH, ..Epochs::default() };
            log.save_epochs(epochs);
            wait(&mut log, |e| *e == LogEvent::EpochsSaved(epochs)).await;
            for last in (1..=ROUNDS).map(|round| round * FRAMES) {
                log.append(frames(last - FRAMES + 1, last));
                durable(&mut log, last).await;
            }
            log.close(now).await.unwrap();
        });
    };
    std::thread::scope(|scope| (0..3).for_each(|_| drop(scope.spawn(run))));
}

#[test]
fn a_directory_that_is_removed_under_a_running_log_is_made_again() {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("data");
    on_executor(Runtime::Epoll, move || async move {
        let log_config = LogConfig { file_check_interval: Some(Duration::from_millis(100)), ..config() };
        let (recovery, disk, ..) = recover(&dir, log_config.clone());
        let mut log = Log::repair_and_start(recovery, &disk, DriverKind::Thread, now()).await.unwrap();
        drop(disk);
        let epochs =
            Epochs { accepted: EPOCH, current: EPOCH, ensemble: 99, standing: Standing::Member, ..Epochs::default() };
        log.save_epochs(epochs);
        wait(&mut log, |e| *e == LogEvent::EpochsSaved(epochs)).await;
        log.append(frames(1, 9));
        durable(&mut log, 9).await;
        log.set_committed(zxid(9));

        // The log's background jobs may still be creating files.
        while let Err(error) = std::fs::remove_dir_all(&dir) {
            assert_eq!(error.kind(), std::io::ErrorKind::DirectoryNotEmpty);
        }
        wait(&mut log, |e| *e == LogEvent::SnapshotNeeded).await;
        // If that check ran during the removal, only the next one finds the directory missing.
        let began = now();
        while !dir.exists() {
            assert!(now().since(began) < PATIENCE, "the directory was not created again");
            ringkeeper_runtime::sleep(Duration::from_millis(10)).await;
            log.poll(now(), &mut Vec::new());
        }
        snapshot(&mut log, 9, &[7; 5000]).await;
        log.append(frames(10, 12));
        durable(&mut log, 12).await;
        log.set_committed(zxid(12));
        log.close(now).await.unwrap();

        let (recovery, _disk, record, summary) = recover(&dir, log_config);
        assert_eq!((recovery.epochs(), summary.last, summary.loss), (epochs, zxid(12), None));
        assert_eq!((record.snapshot, record.bytes, record.frames.len()), (Some(zxid(9)), vec![7; 5000], 3));
    });
}

#[test]
fn the_known_size_of_a_recovery_counts_transactions_but_no_padding() {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("data");
    on_executor(Runtime::Epoll, move || async move {
        let log_config = LogConfig { segment_bytes: 4 << 20, ..config() };
        // Each batch takes at least a block of the log.
        for (first, batches, per_batch, expected) in [(1, 100, 1, 0..50_000), (101, 10, 500, 500_000..1_300_000)] {
            let (recovery, disk, ..) = recover(&dir, log_config.clone());
            let mut log = Log::repair_and_start(recovery, &disk, DriverKind::Thread, now()).await.unwrap();
            let epochs = Epochs { accepted: EPOCH, current: EPOCH, ..Epochs::default() };
            log.save_epochs(epochs);
            wait(&mut log, |e| *e == LogEvent::EpochsSaved(epochs)).await;
            for from in (0..batches).map(|n| first + n * per_batch) {
                let to = from + per_batch - 1;
                log.append(frames(from, to));
                durable(&mut log, to).await;
                log.set_committed(zxid(to));
            }
            log.close(now).await.unwrap();

            let snapshots = SnapshotConfig::default();
            let progress = Arc::clone(&snapshots.recovery_progress);
            let mut recovery = Recovery::open(Dirs::one(disk), log_config.clone(), snapshots).unwrap();
            recovery.replay(&mut Record::default()).unwrap();
            assert!(expected.contains(&progress.known_bytes()), "{}", progress.known_bytes());
        }
    });
}
