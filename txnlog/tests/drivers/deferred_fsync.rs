//! The drivers under a durability that acknowledges a write before its fsync.

use super::*;
use ringkeeper_txnlog::disk::{Disk as _, ViewDisk};
use ringkeeper_txnlog::reader::{LogReader, ReadOutcome};
use rustix::fs::OFlags;

const FIRST_SEGMENT: &str = "segment.0000000000000001";

async fn start(dir: &Path, kind: DriverKind, config: LogConfig) -> Log {
    let (recovery, disk, ..) = recover(dir, config);
    let mut log = Log::repair_and_start(recovery, &disk, kind, now()).await.unwrap();
    let epochs = Epochs { accepted: EPOCH, current: EPOCH, ..Epochs::default() };
    log.save_epochs(epochs);
    wait(&mut log, |event| *event == LogEvent::EpochsSaved(epochs)).await;
    log
}

/// Returns, for each descriptor that this process has of the file, whether it uses direct I/O.
fn direct_flags(file: &Path) -> Vec<bool> {
    let file = file.canonicalize().unwrap();
    let is_direct = |descriptor: std::fs::DirEntry| {
        std::fs::read_link(descriptor.path()).ok().filter(|target| *target == file)?;
        let info = std::fs::read_to_string(Path::new("/proc/self/fdinfo").join(descriptor.file_name())).ok()?;
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"))?;
        Some(OFlags::from_bits_retain(u32::from_str_radix(flags.trim(), 8).ok()?).contains(OFlags::DIRECT))
    };
    std::fs::read_dir("/proc/self/fd").unwrap().flatten().filter_map(is_direct).collect()
}

#[test]
fn writes_go_to_the_page_cache_where_readers_and_recovery_find_them() {
    for kind in [DriverKind::Thread, DriverKind::UringDsync] {
        if !can_run("buffered writes", Runtime::Epoll, kind) {
            continue;
        }
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().to_path_buf();
        on_executor(Runtime::Epoll, move || async move {
            let durability = Durability::Interval(PATIENCE);
            let mut log = start(&dir, kind, LogConfig { durability, ..config() }).await;
            for last in (10..=50).step_by(10) {
                log.append(frames(last - 9, last));
                durable(&mut log, last).await;
            }
            assert_eq!(direct_flags(&dir.join(FIRST_SEGMENT)), [false], "{kind:?}");

            log.read_after(&LogReader::default(), zxid(5), usize::MAX);
            wait(&mut log, |event| {
                let LogEvent::Read { outcome, .. } = event else { return false };
                assert!(matches!(outcome, ReadOutcome::Frames(read) if read.count() == 45), "{kind:?}: {outcome:?}");
                true
            })
            .await;

            log.append(frames(51, 60));
            durable(&mut log, 60).await;
            assert_eq!(log.metrics().synced.count(), 0);
            let view = ViewDisk::new(&dir);
            let reader = view.open(FIRST_SEGMENT).unwrap();
            assert_eq!(direct_flags(&dir.join(FIRST_SEGMENT)), [false; 2], "a direct read would hold up the writes");
            drop(reader);
            let mut recovery = Recovery::open(Dirs::one(view.clone()), config(), SnapshotConfig::default()).unwrap();
            assert_eq!(recovery.replay(&mut Record::default()).unwrap().last, zxid(60), "{kind:?}");
            log.close(now).await.unwrap();
            let _reader = view.open(FIRST_SEGMENT).unwrap();
            assert!(direct_flags(&dir.join(FIRST_SEGMENT)).contains(&true), "the segment is no longer written");
        });
    }
}

#[test]
fn segments_are_only_reserved_until_the_durability_is_always() {
    const SECOND_SEGMENT: &str = "segment.0000000000000002";
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().to_path_buf();
    let probe = FsDisk::open(&dir).unwrap().create("reserved").unwrap();
    if !probe.reserve(1 << 20).unwrap() || probe.first_hole(0).is_none() {
        return skip::skipped("reserved segments", "this file system does not report reserved blocks");
    }
    on_executor(Runtime::Epoll, move || async move {
        let has_hole = |name| ViewDisk::new(&dir).open(name).unwrap().first_hole(0).is_some();
        let mut last = 0;
        for durability in [Durability::Os, Durability::Always] {
            let (recovery, disk, record, _) = recover(&dir, LogConfig { durability, ..config() });
            assert_eq!(record.frames.len(), last as usize);
            let mut log = Log::repair_and_start(recovery, &disk, DriverKind::Thread, now()).await.unwrap();
            let epochs = Epochs { accepted: Epoch(2 + last), current: EPOCH, ..Epochs::default() };
            log.save_epochs(epochs);
            wait(&mut log, |event| *event == LogEvent::EpochsSaved(epochs)).await;
            // A segment appears when the log is in the one before it. The first one has space for 62 writes.
            let awaited = if durability == Durability::Os { SECOND_SEGMENT } else { "segment.0000000000000003" };
            while last == 0 || !dir.join(awaited).exists() {
                std::thread::sleep(Duration::from_millis(10 << (last / 4).min(7)));
                last += 1;
                log.append(frames(last, last));
                durable(&mut log, last).await;
            }
            log.close(now).await.unwrap();
            assert_eq!([FIRST_SEGMENT, SECOND_SEGMENT].map(has_hole), [true, durability == Durability::Os]);
        }
    });
}

#[test]
fn the_thread_driver_writes_during_an_fsync() {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().to_path_buf();
    on_executor(Runtime::Epoll, move || async move {
        let config = LogConfig { durability: Durability::Os, sync_delay: 2 * PATIENCE, ..config() };
        let mut log = start(&dir, DriverKind::Thread, config).await;
        log.append(frames(1, 1));
        durable(&mut log, 1).await;
        log.save_epochs(Epochs { accepted: Epoch(2), current: EPOCH, ..Epochs::default() });
        log.poll(now(), &mut Vec::new());
        log.append(frames(2, 2));
        durable(&mut log, 2).await;
        assert_eq!(log.metrics().synced.count(), 0);
        // Dropping it would wait for the fsync.
        std::mem::forget(log);
    });
}

/// Writes that overlap, and a write during an fsync, each need a kernel worker.
#[test]
fn the_io_uring_driver_has_a_kernel_worker_for_each_operation_in_flight() {
    const TEST: &str = "the number of io_uring workers";
    for runtime in [Runtime::Epoll, Runtime::Glommio] {
        if !available::has_io_uring(TEST) || !can_run(TEST, runtime, DriverKind::UringDsync) {
            continue;
        }
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().to_path_buf();
        on_executor(runtime, move || async move {
            let log = start(&dir, DriverKind::UringDsync, config()).await;
            // The limits belong to the thread, and zeros only read them.
            let mut limits = [0, 0];
            match io_uring::IoUring::new(1).unwrap().submitter().register_iowq_max_workers(&mut limits) {
                Ok(()) => assert!(limits[0] as usize >= config().writes_in_flight, "{runtime:?}: {limits:?}"),
                Err(error) => skip::skipped(TEST, &format!("this kernel cannot report it: {error}")),
            }
            log.close(now).await.unwrap();
        });
    }
}
