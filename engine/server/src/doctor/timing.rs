//! Measures the time until a write is on the disk, for each driver of the log. It times the real log, in a directory of its own
//! beside the server's files, with one small transaction at a time, as a single client sees it.

use anyhow::{Context, Result, bail};
use ringkeeper_config::driver_name;
use ringkeeper_core::frame::{FrameBatch, FrameBuf, FrameHeader, encode};
use ringkeeper_core::ids::{Epoch, Instant, SessionId, Tag, WallMs, Zxid};
use ringkeeper_daemon::executor;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_txnlog::config::{DriverKind, LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::FsDisk;
use ringkeeper_txnlog::epochs::Epochs;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Recovery};
use ringkeeper_txnlog::{Log, LogEvent};
use serde::Serialize;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// The drivers; `auto` is the first or the last of them.
const DRIVERS: [DriverKind; 3] = [DriverKind::UringDsync, DriverKind::UringFdatasync, DriverKind::Thread];
/// Number of turns that each driver gets. The drivers alternate, so that a machine whose speed drifts affects all alike.
const TURNS: u32 = 6;
/// Limit on the time for all drivers together, for slow disks.
const LIMIT: Duration = Duration::from_secs(15);
/// A disk that has not answered after this time hangs.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Small, since a segment is filled with zeros first.
const SEGMENT_BYTES: u64 = 8 << 20;
/// Bytes of a transaction. With its header it fills one block of the log.
const BODY_BYTES: usize = 200;
const EPOCH: Epoch = Epoch(1);

/// Latency of writes with one driver.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Timing {
    pub driver: &'static str,
    pub writes: usize,
    /// Latency in microseconds.
    pub latency_us: Option<Percentiles>,
    /// Error for which the driver could not be timed.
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
    fn of(mut times: Vec<f64>) -> Option<Percentiles> {
        times.sort_by(f64::total_cmp);
        let max = *times.last()?;
        // Returns the smallest time that at least this share of the writes did not exceed.
        let at = |share: f64| times[((times.len() as f64 * share).ceil() as usize).clamp(1, times.len()) - 1];
        Some(Percentiles { p50: at(0.5), p90: at(0.9), p99: at(0.99), max })
    }
}

/// Times `writes` writes with each driver in `dir`. `progress` gets the number of finished writes, and that of all.
pub(super) fn measure(
    dir: &Path,
    writes: u32,
    stop: &Arc<AtomicBool>,
    mut progress: impl FnMut(u32, u32),
) -> Result<Vec<Timing>> {
    let scratch =
        private_dir(dir, ".ringkeeper-doctor").with_context(|| format!("cannot write to {}", dir.display()))?;
    let (path, stop) = (scratch.path().to_path_buf(), Arc::clone(stop));
    let (tell, told) = channel();
    let thread = std::thread::spawn(move || {
        executor::run_alone("doctor", move || async move { time_all(&path, writes, &stop, &tell).await })
    });
    let all = writes * DRIVERS.len() as u32;
    loop {
        match told.recv_timeout(TIMEOUT) {
            Ok(done) => progress(done, all),
            // The thread has ended, well or not.
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                let (dir, seconds) = (dir.display(), TIMEOUT.as_secs());
                bail!("a write to {dir} did not complete within {seconds} s: the disk is not responding")
            }
        }
    }
    match thread.join() {
        Ok(result) => Ok(result?),
        Err(_) => bail!("the write latency test in {} panicked", dir.display()),
    }
}

async fn time_all(dir: &Path, writes: u32, stop: &AtomicBool, tell: &Sender<u32>) -> Vec<Timing> {
    let began = std::time::Instant::now();
    let mut timed = Vec::new();
    for kind in DRIVERS {
        let name = driver_name(kind);
        timed.push((name, TimedLog::open(&dir.join(name), kind).await));
    }
    let mut done = 0;
    for turn in 0..TURNS {
        // The turns add up to `writes`, even if it is not a multiple of `TURNS`.
        let share = |turn: u32| writes * turn / TURNS;
        for (_, driver) in &mut timed {
            for _ in share(turn)..share(turn + 1) {
                if stop.load(Ordering::Relaxed) || began.elapsed() > LIMIT {
                    break;
                }
                if let Ok(open) = driver
                    && let Err(error) = open.write().await
                {
                    *driver = Err(error);
                }
                done += 1;
            }
            // The receiver is gone if it has given up waiting.
            let _ = tell.send(done);
        }
    }
    let mut timings = Vec::new();
    for (driver, timed) in timed {
        timings.push(match timed {
            Ok(timed) => {
                let (writes, latency_us) = (timed.times.len(), Percentiles::of(timed.times));
                // The log is deleted anyway, so an error while closing does no harm.
                let _ = timed.log.close(now).await;
                Timing { driver, writes, latency_us, unavailable: None }
            }
            Err(error) => Timing { driver, writes: 0, latency_us: None, unavailable: Some(format!("{error:#}")) },
        });
    }
    timings
}

/// Log that is timed.
struct TimedLog {
    log: Log,
    last: u32,
    times: Vec<f64>,
}

impl TimedLog {
    async fn open(dir: &Path, kind: DriverKind) -> Result<TimedLog> {
        let disk = FsDisk::open(dir)?;
        let dirs = Dirs { log: Arc::clone(&disk) as _, data: Arc::clone(&disk) as _ };
        let config = LogConfig { segment_bytes: SEGMENT_BYTES, seal_after: None, ..LogConfig::default() };
        let mut recovery = Recovery::open(dirs, config, SnapshotConfig::default())?;
        recovery.replay(&mut Ignore)?;
        let mut log = Log::go_live(recovery, &disk, kind, now()).await?;
        log.save_epochs(Epochs { accepted: EPOCH, current: EPOCH, ..Epochs::default() });
        until(&mut log, |_, event| matches!(event, Some(LogEvent::EpochsSaved(_)))).await?;
        let mut timed = TimedLog { log, last: 0, times: Vec::new() };
        // The first write also pays for the set-up, so it is not counted.
        timed.write().await?;
        timed.times.clear();
        Ok(timed)
    }

    async fn write(&mut self) -> Result<()> {
        let frame = frame(self.last, self.last + 1);
        self.last += 1;
        let last = Zxid::new(EPOCH, self.last);
        let began = std::time::Instant::now();
        self.log.append(frame);
        until(&mut self.log, |log, _| log.durable() >= last).await?;
        self.times.push(began.elapsed().as_nanos() as f64 / 1e3);
        self.log.committed(last);
        Ok(())
    }
}

/// Polls the log until `is_so` returns true. It is called after each poll, and for each event.
async fn until(log: &mut Log, mut is_so: impl FnMut(&Log, Option<&LogEvent>) -> bool) -> Result<()> {
    let mut events = Vec::new();
    loop {
        log.poll(now(), &mut events);
        for event in events.drain(..) {
            match &event {
                LogEvent::Failed(failure) => bail!("{failure}"),
                LogEvent::Room(false) => bail!("the disk is full"),
                event if is_so(log, Some(event)) => return Ok(()),
                _ => {}
            }
        }
        if is_so(log, None) {
            return Ok(());
        }
        log.ready().await;
    }
}

fn frame(before: u32, counter: u32) -> Arc<FrameBatch> {
    let mut buf = FrameBuf::new();
    let header = FrameHeader {
        zxid: Zxid::new(EPOCH, counter),
        prev_zxid: if before == 0 { Zxid::ZERO } else { Zxid::new(EPOCH, before) },
        session: SessionId(1),
        wall: WallMs(0),
        cxid: 0,
        txn_type: 1,
        tag: Tag::NONE,
    };
    encode(&mut buf, &header, |out| out.extend_from_slice(&[0x5a; BODY_BYTES]));
    Arc::new(FrameBatch::new(buf))
}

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
        let times = (1..=200).rev().map(f64::from).collect();
        let expected = Percentiles { p50: 100.0, p90: 180.0, p99: 198.0, max: 200.0 };
        assert_eq!(Percentiles::of(times), Some(expected));
        assert_eq!(Percentiles::of(vec![7.0]).unwrap().p50, 7.0);
        assert_eq!(Percentiles::of(Vec::new()), None);
    }

    #[test]
    fn every_driver_is_timed_and_no_file_is_left() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let mut last = (0, 0);
        let timings = measure(dir.path(), 13, &Arc::default(), |done, all| last = (done, all)).unwrap();
        assert_eq!(timings.iter().map(|timing| timing.driver).collect::<Vec<_>>(), DRIVERS.map(driver_name));
        let has_io_uring = crate::available::has_io_uring("the timing of the log drivers");
        for timing in &timings {
            let is_timed = has_io_uring || timing.driver == driver_name(DriverKind::Thread);
            let expected = if is_timed { (13, false) } else { (0, true) };
            assert_eq!((timing.writes, timing.unavailable.is_some()), expected, "{timing:?}");
        }
        assert_eq!(last, (39, 39));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn error_names_the_missing_directory() {
        let error = measure(Path::new("/nowhere/at all"), 1, &Arc::default(), |_, _| {}).unwrap_err();
        assert!(format!("{error:#}").contains("/nowhere/at all"), "{error:#}");
    }
}
