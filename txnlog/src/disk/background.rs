//! The rule for all I/O that shares a volume with the log's commits: a job has one request of at most
//! [`REQUEST_BYTES`] in flight, and syncs before it has more than [`UNSYNCED_BYTES`] to flush.
//!
//! A volume serves requests in order, and a commit's flush also writes whatever else is in the volume's cache. So a
//! commit waits for all bytes ahead of it, however low their average rate is: 8 ms for each MiB at 125 MiB/s.

use super::{Disk, DiskFile, Entry};
use rustix::fs::{Advice, fadvise};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The largest request that cloud volumes count as one I/O operation.
pub const REQUEST_BYTES: usize = 256 << 10;
/// Each sync of a growing file also commits the file system's journal, so a lower limit would slow the job down.
const UNSYNCED_BYTES: usize = 512 << 10;

/// A directory whose files follow the rule. The atomics here guard no other data, so `Relaxed` is enough.
pub struct BackgroundDisk {
    disk: Arc<dyn Disk>,
    /// Suspends the rule, because commits are about to wait for the job itself.
    is_urgent: Arc<AtomicBool>,
}

impl BackgroundDisk {
    pub fn wrap(disk: Arc<dyn Disk>, is_urgent: Arc<AtomicBool>) -> Arc<dyn Disk> {
        Arc::new(BackgroundDisk { disk, is_urgent })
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
        Ok(BackgroundFile::wrap(self.disk.create(name)?, Arc::clone(&self.is_urgent)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(BackgroundFile::wrap(self.disk.open(name)?, Arc::clone(&self.is_urgent)))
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
    unsynced_bytes: AtomicUsize,
}

impl BackgroundFile {
    pub(super) fn wrap(file: Arc<dyn DiskFile>, is_urgent: Arc<AtomicBool>) -> Arc<dyn DiskFile> {
        Arc::new(BackgroundFile { file, is_urgent, unsynced_bytes: AtomicUsize::new(0) })
    }
}

impl DiskFile for BackgroundFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        if self.is_urgent.load(Ordering::Relaxed) {
            return self.file.read_at(offset, buf);
        }
        let mut filled = 0;
        for part in buf.chunks_mut(REQUEST_BYTES) {
            let read_len = self.file.read_at(offset + filled as u64, part)?;
            filled += read_len;
            if read_len < part.len() {
                break;
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        if self.is_urgent.load(Ordering::Relaxed) {
            return self.file.write_at(offset, buf);
        }
        for (at, part) in (offset..).step_by(REQUEST_BYTES).zip(buf.chunks(REQUEST_BYTES)) {
            if self.unsynced_bytes.load(Ordering::Relaxed) + part.len() > UNSYNCED_BYTES {
                self.sync_data()?;
            }
            self.file.write_at(at, part)?;
            self.unsynced_bytes.fetch_add(part.len(), Ordering::Relaxed);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        self.file.sync_data()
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
    unsynced_bytes: usize,
}

impl BackgroundWriter {
    pub fn new(file: File) -> BackgroundWriter {
        BackgroundWriter { file, unsynced_bytes: 0 }
    }
}

impl Write for BackgroundWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes == UNSYNCED_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        let written = self.file.write(&bytes[..bytes.len().min(UNSYNCED_BYTES - self.unsynced_bytes)])?;
        self.unsynced_bytes += written;
        Ok(written)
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
        assert!(unsynced_bytes(false) <= UNSYNCED_BYTES);
        assert_eq!(unsynced_bytes(true), 8 << 20);
    }
}
