//! Measures durable write latency with the configured driver of the transaction log. It runs the real log in a
//! temporary directory on the server's disk, with one small transaction in flight.

use anyhow::{Context, Result, bail};
use ringkeeper_config::driver_name;
use ringkeeper_core::frame::{FrameBatch, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{Epoch, Instant, SessionId, Tag, WallMs, Zxid};
use ringkeeper_daemon::executor;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_txnlog::config::{DriverKind, LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::FsDisk;
use ringkeeper_txnlog::driver::probe_uring;
use ringkeeper_txnlog::epochs::Epochs;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Recovery};
use ringkeeper_txnlog::{Log, LogEvent};
use serde::Serialize;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// Progress is reported after this many writes, and after the last one.
const PROGRESS_STEP: u32 = 50;
/// No timed write starts after this time. A write in progress is not interrupted.
const MAX_DURATION: Duration = Duration::from_secs(15);
/// The disk is considered hung if no progress is reported for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Segments are small here, because each is filled with zeros first.
const SEGMENT_BYTES: u64 = 8 << 20;
/// Bytes of a transaction's body. With its header it fits into one block of the log.
const BODY_BYTES: usize = 200;
const EPOCH: Epoch = Epoch(1);

/// Latency of writes with one driver.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Timing {
    pub driver: &'static str,
    pub writes: usize,
    /// Latency in microseconds.
    pub latency_us: Option<Percentiles>,
    /// Error from opening the log or from any write. The driver's earlier samples are then discarded.
    pub unavailable: Option<String>,
}

/// Percentiles of write times, microseconds.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub(super) struct Percentiles {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub max: f64,
}

impl Percentiles {
    fn from_samples(mut latencies_us: Vec<f64>) -> Option<Percentiles> {
        latencies_us.sort_by(f64::total_cmp);
        let max = *latencies_us.last()?;
        // Returns the smallest time that at least this share of the writes did not exceed.
        let quantile = |share: f64| {
            latencies_us[((latencies_us.len() as f64 * share).ceil() as usize).clamp(1, latencies_us.len()) - 1]
        };
        Some(Percentiles { p50: quantile(0.5), p90: quantile(0.9), p99: quantile(0.99), max })
    }
}

/// Times up to `writes` writes in `dir`; fewer after `stop` or `MAX_DURATION`. `progress` gets the number of finished
/// writes, and the total. The driver's error is reported in the `Timing`. After a stall, this function fails and leaves
/// the measuring thread running.
pub(super) fn measure(
    dir: &Path,
    driver: DriverKind,
    writes: u32,
    stop: &Arc<AtomicBool>,
    mut progress: impl FnMut(u32, u32),
) -> Result<Timing> {
    let scratch =
        private_dir(dir, ".ringkeeper-doctor").with_context(|| format!("cannot write to {}", dir.display()))?;
    let (path, stop) = (scratch.path().to_path_buf(), Arc::clone(stop));
    let (sender, receiver) = channel();
    let thread = std::thread::spawn(move || {
        executor::run_to_completion("doctor", move || async move {
            measure_driver(&path, driver, writes, &stop, &sender).await
        })
    });
    loop {
        match receiver.recv_timeout(STALL_TIMEOUT) {
            Ok(done) => progress(done, writes),
            // The thread has finished or panicked.
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                let (dir, seconds) = (dir.display(), STALL_TIMEOUT.as_secs());
                bail!("the write latency test in {dir} reported no progress for {seconds} s: the disk is slow or hung")
            }
        }
    }
    match thread.join() {
        Ok(result) => result.context("running the write latency test"),
        // The panic hook has already printed the cause.
        Err(_) => bail!("the write latency test in {} panicked", dir.display()),
    }
}

async fn measure_driver(dir: &Path, kind: DriverKind, writes: u32, stop: &AtomicBool, sender: &Sender<u32>) -> Timing {
    let kind = match kind {
        DriverKind::Auto if FsDisk::open(dir).is_ok_and(|disk| probe_uring(&disk)) => DriverKind::UringDsync,
        DriverKind::Auto => DriverKind::Thread,
        kind => kind,
    };
    let (latencies_us, unavailable) = match time_writes(dir, kind, writes, stop, sender).await {
        Ok(latencies_us) => (latencies_us, None),
        Err(error) => (Vec::new(), Some(format!("{error:#}"))),
    };
    let writes = latencies_us.len();
    Timing { driver: driver_name(kind), writes, latency_us: Percentiles::from_samples(latencies_us), unavailable }
}

/// Returns the latency of each write, in microseconds.
async fn time_writes(
    dir: &Path,
    kind: DriverKind,
    writes: u32,
    stop: &AtomicBool,
    sender: &Sender<u32>,
) -> Result<Vec<f64>> {
    let started_at = std::time::Instant::now();
    let mut timed = TimedLog::open(&dir.join(driver_name(kind)), kind).await?;
    for done in 1..=writes {
        // The flag guards no other data, so relaxed ordering is enough.
        if stop.load(Ordering::Relaxed) || started_at.elapsed() > MAX_DURATION {
            break;
        }
        timed.write().await?;
        if done.is_multiple_of(PROGRESS_STEP) || done == writes {
            // The receiver is gone if it has timed out.
            let _ = sender.send(done);
        }
    }
    // The log is deleted anyway, so an error while closing does no harm.
    let _ = timed.log.close(now).await;
    Ok(timed.latencies_us)
}

/// Log that is timed.
struct TimedLog {
    log: Log,
    /// Counter of the last zxid; 0 before the first write.
    last_counter: u32,
    latencies_us: Vec<f64>,
}

impl TimedLog {
    async fn open(dir: &Path, kind: DriverKind) -> Result<TimedLog> {
        let disk = FsDisk::open(dir)?;
        let dirs = Dirs { log: Arc::clone(&disk) as _, data: Arc::clone(&disk) as _ };
        let config = LogConfig { segment_bytes: SEGMENT_BYTES, seal_after: None, ..LogConfig::default() };
        let mut recovery = Recovery::open(dirs, config, SnapshotConfig::default())?;
        recovery.replay(&mut Ignore)?;
        let mut log = Log::repair_and_start(recovery, &disk, kind, now()).await?;
        log.save_epochs(Epochs { accepted: EPOCH, current: EPOCH, ..Epochs::default() });
        poll_until(&mut log, |_, event| matches!(event, Some(LogEvent::EpochsSaved(_)))).await?;
        let mut timed = TimedLog { log, last_counter: 0, latencies_us: Vec::new() };
        // The first write also pays for the set-up, so it is not counted.
        timed.write().await?;
        timed.latencies_us.clear();
        Ok(timed)
    }

    async fn write(&mut self) -> Result<()> {
        let frame = build_frame(self.last_counter, self.last_counter + 1);
        self.last_counter += 1;
        let zxid = Zxid::new(EPOCH, self.last_counter);
        let started_at = std::time::Instant::now();
        self.log.append(frame);
        poll_until(&mut self.log, |log, _| log.durable() >= zxid).await?;
        self.latencies_us.push(started_at.elapsed().as_nanos() as f64 / 1e3);
        self.log.set_committed(zxid);
        Ok(())
    }
}

/// Polls the log until `is_done` returns true. It is called after each poll, and for each event.
async fn poll_until(log: &mut Log, mut is_done: impl FnMut(&Log, Option<&LogEvent>) -> bool) -> Result<()> {
    let mut events = Vec::new();
    loop {
        log.poll(now(), &mut events);
        for event in events.drain(..) {
            match &event {
                LogEvent::Failed(failure) => bail!("{failure}"),
                LogEvent::SpaceAvailable(false) => bail!("the disk is full"),
                event if is_done(log, Some(event)) => return Ok(()),
                _ => {}
            }
        }
        if is_done(log, None) {
            return Ok(());
        }
        log.ready().await;
    }
}

/// Builds a transaction that follows the one with the counter `previous`, or none if that is 0. It is never applied, so
/// its session, type and body are arbitrary.
fn build_frame(previous: u32, counter: u32) -> Arc<FrameBatch> {
    let mut buf = FrameBuf::new();
    let header = FrameHeader {
        zxid: Zxid::new(EPOCH, counter),
        prev_zxid: if previous == 0 { Zxid::ZERO } else { Zxid::new(EPOCH, previous) },
        session: SessionId(1),
        wall: WallMs(0),
        cxid: 0,
        txn_type: 1,
        tag: Tag::NONE,
    };
    encode(&mut buf, &header, |out| out.extend_from_slice(&[0x5a; BODY_BYTES]));
    Arc::new(FrameBatch::new(buf))
}

/// Returns the monotonic time since the first call, in the log's time type.
fn now() -> Instant {
    static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    let elapsed = START.get_or_init(std::time::Instant::now).elapsed();
    Instant(u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_actual_samples() {
        let latencies_us = (1..=200).rev().map(f64::from).collect();
        let expected = Percentiles { p50: 100.0, p90: 180.0, p99: 198.0, max: 200.0 };
        assert_eq!(Percentiles::from_samples(latencies_us), Some(expected));
        assert_eq!(Percentiles::from_samples(vec![7.0]).unwrap().p50, 7.0);
        assert_eq!(Percentiles::from_samples(Vec::new()), None);
    }

    #[test]
    fn the_configured_driver_is_timed_and_no_file_is_left() {
        use DriverKind::{Auto, Thread, UringDsync, UringFdatasync};
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let has_io_uring = crate::available::has_io_uring("the timing of the log drivers");
        let selected = if has_io_uring { UringDsync } else { Thread };
        for (configured, used) in
            [(Auto, selected), (UringDsync, UringDsync), (UringFdatasync, UringFdatasync), (Thread, Thread)]
        {
            let mut last = (0, 0);
            let timing =
                measure(dir.path(), configured, 13, &Arc::default(), |done, total| last = (done, total)).unwrap();
            assert_eq!(timing.driver, driver_name(used));
            let expected = if has_io_uring || used == Thread { (13, false, (13, 13)) } else { (0, true, (0, 0)) };
            assert_eq!((timing.writes, timing.unavailable.is_some(), last), expected, "{timing:?}");
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        }
    }

    #[test]
    fn error_names_the_missing_directory() {
        let error = measure(Path::new("/nowhere/at all"), DriverKind::Auto, 1, &Arc::default(), |_, _| {}).unwrap_err();
        assert!(format!("{error:#}").contains("/nowhere/at all"), "{error:#}");
    }
}
