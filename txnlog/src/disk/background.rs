//! The rule for all I/O that shares a volume with the log's commits: a job has one small request in flight, and syncs
//! before it has much to flush.
//!
//! A volume serves requests in order, and a commit's flush also writes whatever else is in the volume's cache. So a
//! commit waits for all bytes ahead of it, however low their average rate is: 8 ms for each MiB at 125 MiB/s. But where
//! a flush is slow in itself, more bytes add little to that, and frequent syncs would delay both the job and the
//! commits. The amounts therefore follow the measured times of syncs and reads.

use super::{Disk, DiskFile, Entry};
use crate::format::BLOCK;
use rustix::fs::{Advice, fadvise};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The largest request that cloud volumes count as one I/O operation.
pub const REQUEST_BYTES: usize = 256 << 10;
/// Most bytes that a job reads at once.
pub const READ_BYTES: usize = 1 << 20;
/// A volume that responds faster than this is limited by its bandwidth. Reads of [`REQUEST_BYTES`] then cost the job
/// little, and a commit waits a quarter as long.
const MAX_SPLIT_LATENCY: Duration = Duration::from_millis(4);
/// Each sync of a growing file also commits the file system's journal, so a lower limit would slow the job down.
const MIN_UNSYNCED_BYTES: usize = 512 << 10;
const MAX_UNSYNCED_BYTES: usize = 2 << 20;
/// Bytes that a job may write at once, for each millisecond that a sync takes. Rounded up to a power of two, they take
/// less time than that sync at 125 MiB/s.
const BYTES_PER_SYNC_MS: u128 = 40 << 10;
/// See [`WritePacing::is_probing`].
const PROBES_AFTER_SYNCS: [u64; 3] = [1, 8, 64];

/// Decides how much of a file is written at once, and when it is synced.
#[derive(Default)]
struct WritePacing {
    unsynced_bytes: usize,
    last_write_bytes: usize,
    syncs: u64,
    shortest_sync: Option<Duration>,
}

impl WritePacing {
    /// Returns the length of the next write, which is at most `wanted`. It first calls `sync`, if that is due.
    fn next_write(&mut self, wanted: usize, sync: impl FnOnce() -> io::Result<Duration>) -> io::Result<usize> {
        let limit = if self.is_probing() { BLOCK } else { self.request_bytes().max(MIN_UNSYNCED_BYTES) };
        if self.unsynced_bytes + wanted.min(self.request_bytes()) > limit {
            let time = sync()?;
            self.shortest_sync = Some(self.shortest_sync.map_or(time, |shortest| shortest.min(time)));
            self.syncs += 1;
            self.unsynced_bytes = 0;
        }
        self.last_write_bytes = wanted.min(self.request_bytes());
        self.unsynced_bytes += self.last_write_bytes;
        Ok(self.last_write_bytes)
    }

    /// The commit's flush may have missed the last write.
    fn on_commit(&mut self) {
        self.unsynced_bytes = self.unsynced_bytes.min(self.last_write_bytes);
    }

    fn request_bytes(&self) -> usize {
        if self.is_probing() { BLOCK } else { self.measured_bytes() }
    }

    /// Returns true if the next sync is to have a single block. That distinguishes a slow flush from a low bandwidth. It
    /// is repeated at growing intervals, because another job may have delayed it.
    fn is_probing(&self) -> bool {
        self.measured_bytes() > REQUEST_BYTES && PROBES_AFTER_SYNCS.contains(&self.syncs)
    }

    fn measured_bytes(&self) -> usize {
        let bytes = self.shortest_sync.unwrap_or_default().as_micros() * BYTES_PER_SYNC_MS / 1000;
        (bytes.clamp(REQUEST_BYTES as u128, MAX_UNSYNCED_BYTES as u128) as usize).next_power_of_two()
    }
}

/// A directory whose files follow the rule. The atomics here guard no other data, so `Relaxed` is enough.
pub struct BackgroundDisk {
    disk: Arc<dyn Disk>,
    /// Suspends the rule, because commits are about to wait for the job itself.
    is_urgent: Arc<AtomicBool>,
    /// Set by each commit on this volume. Its flush includes the job's writes, and so saves the job a sync.
    has_commit: Arc<AtomicBool>,
}

impl BackgroundDisk {
    pub fn wrap(disk: Arc<dyn Disk>, is_urgent: Arc<AtomicBool>) -> Arc<dyn Disk> {
        BackgroundDisk::for_log(disk, is_urgent, Arc::default())
    }

    /// Like [`BackgroundDisk::wrap`], for the log's own directory.
    pub(crate) fn for_log(
        disk: Arc<dyn Disk>,
        is_urgent: Arc<AtomicBool>,
        has_commit: Arc<AtomicBool>,
    ) -> Arc<dyn Disk> {
        Arc::new(BackgroundDisk { disk, is_urgent, has_commit })
    }

    fn wrap_file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        BackgroundFile::wrap(file, Arc::clone(&self.is_urgent), Arc::clone(&self.has_commit))
    }
}

impl Disk for BackgroundDisk {
    fn describe(&self, name: &str) -> String {
        self.disk.describe(name)
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap_file(self.disk.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.wrap_file(self.disk.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }

    fn space(&self) -> Option<super::Space> {
        self.disk.space()
    }

    fn recreate(&self) -> io::Result<()> {
        self.disk.recreate()
    }
}

pub(super) struct BackgroundFile {
    file: Arc<dyn DiskFile>,
    is_urgent: Arc<AtomicBool>,
    has_commit: Arc<AtomicBool>,
    pacing: Mutex<WritePacing>,
}

impl BackgroundFile {
    pub(super) fn wrap(
        file: Arc<dyn DiskFile>,
        is_urgent: Arc<AtomicBool>,
        has_commit: Arc<AtomicBool>,
    ) -> Arc<dyn DiskFile> {
        Arc::new(BackgroundFile { file, is_urgent, has_commit, pacing: Mutex::default() })
    }
}

impl DiskFile for BackgroundFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        if self.is_urgent.load(Ordering::Relaxed) {
            return self.file.read_at(offset, buf);
        }
        let mut filled = 0;
        while filled < buf.len() {
            let request_bytes = match self.file.shortest_read() {
                // A single block shows the volume's latency.
                None if buf.len() > REQUEST_BYTES => BLOCK,
                Some(latency) if latency > MAX_SPLIT_LATENCY => READ_BYTES,
                _ => REQUEST_BYTES,
            };
            let len = request_bytes.min(buf.len() - filled);
            let read_len = self.file.read_at(offset + filled as u64, &mut buf[filled..filled + len])?;
            filled += read_len;
            if read_len < len {
                break;
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        if self.is_urgent.load(Ordering::Relaxed) {
            return self.file.write_at(offset, buf);
        }
        let mut pacing = self.pacing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut written = 0;
        while written < buf.len() {
            if self.has_commit.swap(false, Ordering::Relaxed) {
                pacing.on_commit();
            }
            let len = pacing.next_write(buf.len() - written, || self.file.timed_sync())?;
            self.file.write_at(offset + written as u64, &buf[written..written + len])?;
            written += len;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn first_hole(&self, from: u64) -> Option<u64> {
        self.file.first_hole(from)
    }

    fn reserve(&self, len: u64) -> io::Result<bool> {
        self.file.reserve(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn drop_cache(&self) {
        self.file.drop_cache();
    }
}

/// Follows the rule while it writes an ordinary file through the page cache.
pub struct BackgroundWriter {
    pub file: File,
    pacing: WritePacing,
}

impl BackgroundWriter {
    pub fn new(file: File) -> BackgroundWriter {
        BackgroundWriter { file, pacing: WritePacing::default() }
    }
}

impl Write for BackgroundWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.pacing.next_write(bytes.len(), || {
            let started_at = Instant::now();
            self.file.sync_data().map(|()| started_at.elapsed())
        })?;
        self.file.write(&bytes[..len])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Opens an ordinary file for reads of [`REQUEST_BYTES`]. The kernel's read-ahead could queue several MiB.
pub fn open_without_read_ahead(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    // This is only advice.
    let _ = fadvise(&file, 0, None, Advice::Random);
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::{CrashStyle, SimDisk};

    /// Writes 8 MiB without a sync of its own, and returns the bytes that a power failure then takes.
    fn unsynced_bytes(is_urgent: bool) -> usize {
        let sim = Arc::new(SimDisk::new(0));
        let disk = BackgroundDisk::wrap(Arc::clone(&sim) as Arc<dyn Disk>, Arc::new(is_urgent.into()));
        let file = disk.create("f").unwrap();
        disk.sync_dir().unwrap();
        let bytes: Vec<u8> = (0..8 << 20).map(|at: usize| (at / 4096 % 251) as u8 + 1).collect();
        for (at, part) in (0..).step_by(3 << 20).zip(bytes.chunks(3 << 20)) {
            file.write_at(at, part).unwrap();
        }
        let mut read = vec![0; 9 << 20];
        assert_eq!(file.read_at(4096, &mut read).unwrap(), bytes.len() - 4096);
        assert!(read.starts_with(&bytes[4096..]));
        sim.power_loss(CrashStyle::None);
        bytes.len() - sim.content("f").unwrap().iter().filter(|byte| **byte != 0).count()
    }

    #[test]
    fn a_background_file_is_synced_as_it_grows_unless_it_is_urgent() {
        assert!(unsynced_bytes(false) <= MIN_UNSYNCED_BYTES);
        assert_eq!(unsynced_bytes(true), 8 << 20);
    }

    /// Writes 64 MiB to a volume with a write cache. Returns the most bytes that a sync has flushed after the first
    /// 20 MiB, and the number of syncs. `flush_ms` gets the number of the sync.
    fn paced(mib_per_second: f64, flush_ms: impl Fn(u64) -> f64, has_commits: bool) -> (usize, u64) {
        let (mut pacing, mut cached, mut largest, mut syncs) = (WritePacing::default(), 0, 0, 0);
        for mib in (0..64).step_by(2) {
            let mut wanted = 2 << 20;
            while wanted > 0 {
                let len = pacing.next_write(wanted, || {
                    let bytes = std::mem::take(&mut cached);
                    largest = if mib < 20 { 0 } else { largest.max(bytes) };
                    syncs += 1;
                    Ok(Duration::from_secs_f64(flush_ms(syncs) / 1e3 + bytes as f64 / mib_per_second / 1_048_576.0))
                });
                let len = len.unwrap();
                (wanted, cached) = (wanted - len, cached + len);
                if has_commits {
                    pacing.on_commit();
                }
            }
        }
        (largest, syncs)
    }

    #[test]
    fn more_is_written_between_syncs_where_the_flush_is_slow_but_not_where_the_bandwidth_is_low() {
        assert_eq!(paced(125.0, |_| 2.0, false), (MIN_UNSYNCED_BYTES, 127));
        assert_eq!(paced(125.0, |_| 16.0, false).0, 1 << 20);
        assert_eq!(paced(125.0, |_| 60.0, false).0, MAX_UNSYNCED_BYTES);
        assert_eq!(paced(10.0, |_| 4.0, false).0, MIN_UNSYNCED_BYTES);
        assert_eq!(paced(10.0, |sync| if sync < 3 { 90.0 } else { 4.0 }, false).0, MIN_UNSYNCED_BYTES);
    }

    #[test]
    fn the_flushes_of_commits_replace_those_of_the_job() {
        assert_eq!(paced(125.0, |_| 60.0, true), (0, 0));
    }

    /// Records the lengths of its reads.
    struct Volume {
        latency: Duration,
        reads: Mutex<Vec<usize>>,
    }

    impl DiskFile for Volume {
        fn read_at(&self, _: u64, buf: &mut [u8]) -> io::Result<usize> {
            self.reads.lock().unwrap().push(buf.len());
            Ok(buf.len())
        }
        fn shortest_read(&self) -> Option<Duration> {
            self.reads.lock().unwrap().first().map(|_| self.latency)
        }
        fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
            unreachable!()
        }
        fn sync_data(&self) -> io::Result<()> {
            unreachable!()
        }
        fn reserve(&self, _: u64) -> io::Result<bool> {
            unreachable!()
        }
        fn len(&self) -> io::Result<u64> {
            unreachable!()
        }
    }

    #[test]
    fn reads_are_split_only_on_a_volume_with_a_low_latency() {
        for (ms, request_bytes) in [(2, REQUEST_BYTES), (5, READ_BYTES)] {
            let volume = Arc::new(Volume { latency: Duration::from_millis(ms), reads: Mutex::default() });
            let file = BackgroundFile::wrap(Arc::clone(&volume) as _, Arc::default(), Arc::default());
            file.read_at(0, &mut vec![0; BLOCK + 2 * READ_BYTES]).unwrap();
            let expected = [vec![BLOCK], vec![request_bytes; 2 * READ_BYTES / request_bytes]].concat();
            assert_eq!(*volume.reads.lock().unwrap(), expected);
        }
    }
}
