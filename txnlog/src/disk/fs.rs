//! The [`Disk`] implementation for a real directory: locking, direct I/O, and retries of failed reads.

use super::{Disk, DiskFile, Entry, Space};
use crate::error::{IoContext, OpenError};
use crate::format::{BLOCK, zeros};
use rustix::fs::{Advice, fadvise, fstatfs, statvfs};
use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// A file of one block, written and synced when the directory is first opened. It shows whether the file system
/// accepts direct I/O.
pub const PROBE: &str = "probe";
/// A file that the process using the directory holds locked.
pub const LOCK: &str = "lock";

/// A directory of a mounted file system. Files are opened with `O_DIRECT` where the file system has it: recovery then
/// reads what the device holds, not what the page cache remembers of a write that failed, and background writing
/// pushes nothing out of the cache.
pub struct FsDisk {
    dir: PathBuf,
    /// Files are opened with `O_DIRECT`.
    direct: bool,
    /// A direct write with `RWF_DSYNC` is on stable storage when it returns.
    synchronous_writes: bool,
    /// Held for the life of the value: the locks end with the descriptors.
    locks: Mutex<[File; 2]>,
}

impl FsDisk {
    /// Opens and locks a directory, and creates it if it is missing.
    ///
    /// # Errors
    /// [`OpenError::InUse`] if another process has it; [`OpenError::Io`] otherwise.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Arc<FsDisk>, OpenError> {
        let dir = dir.into();
        make_dir(&dir).context(|| format!("creating directory {}", dir.display()))?;
        let locks = [lock(&dir)?, lock_directory(&dir)?];
        let direct =
            probe_direct_io(&dir.join(PROBE)).context(|| format!("writing a test file in {}", dir.display()))?;
        File::open(&dir).and_then(|d| d.sync_all()).context(|| format!("syncing directory {}", dir.display()))?;
        if !direct {
            tracing::warn!(
                dir = %dir.display(),
                "the file system does not support direct I/O: the transaction log uses the page cache"
            );
        }
        let synchronous_writes = has_synchronous_writes(&locks[1]);
        Ok(Arc::new(FsDisk { dir, direct, synchronous_writes, locks: Mutex::new(locks) }))
    }

    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// Returns true if the file system accepts direct I/O.
    pub fn direct(&self) -> bool {
        self.direct
    }

    /// Returns true if a direct write with `RWF_DSYNC` needs no sync after it.
    pub(crate) fn synchronous_writes(&self) -> bool {
        self.synchronous_writes
    }

    /// Opens a file for a driver that does its own I/O.
    pub(crate) fn open_file(&self, name: &str) -> io::Result<File> {
        self.options().open(self.dir.join(name))
    }

    fn options(&self) -> OpenOptions {
        let mut options = OpenOptions::new();
        options.read(true).write(true).mode(0o600);
        if self.direct {
            options.custom_flags(libc::O_DIRECT);
        }
        options
    }
}

/// File systems that, according to the Linux source, complete a direct write with `RWF_DSYNC` only when it is durable.
/// Others may ignore the flag, as FUSE and virtiofs do, and overlayfs can be on top of any file system.
const DSYNC_FILE_SYSTEMS: [i64; 4] =
    [libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC, libc::BTRFS_SUPER_MAGIC, libc::F2FS_SUPER_MAGIC];

/// An unknown file system yields false, which is safe: each write is then followed by an fsync.
fn has_synchronous_writes(dir: &File) -> bool {
    fstatfs(dir).is_ok_and(|found| DSYNC_FILE_SYSTEMS.contains(&found.f_type))
}

/// Makes the directory and, on the way, every missing parent; each new name is synced.
fn make_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let parent = match dir.parent() {
        Some(p) if !p.as_os_str().is_empty() => p,
        _ => Path::new("."),
    };
    make_dir(parent)?;
    match std::fs::create_dir(dir) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
        _ => {}
    }
    File::open(parent)?.sync_all()
}

fn lock(dir: &Path) -> Result<File, OpenError> {
    let path = dir.join(LOCK);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(&path)
        .context(|| format!("opening {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(dir.display().to_string())),
        Err(TryLockError::Error(source)) => Err(OpenError::Io { what: format!("locking {}", path.display()), source }),
    }
}

/// Locks the directory itself, too: the empty file looks like a remnant, and an operator may remove it. Some network
/// file systems lock no directories; there only the file is locked.
fn lock_directory(dir: &Path) -> Result<File, OpenError> {
    let opened = File::open(dir).context(|| format!("opening directory {}", dir.display()))?;
    match opened.try_lock() {
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(dir.display().to_string())),
        Ok(()) | Err(TryLockError::Error(_)) => Ok(opened),
    }
}

/// Creates the probe file if necessary, and returns true if it supports direct I/O.
fn probe_direct_io(path: &Path) -> io::Result<bool> {
    let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
    if file.metadata()?.len() < BLOCK as u64 {
        file.write_all_at(&[0; BLOCK], 0)?;
    }
    file.sync_all()?;
    let direct = match OpenOptions::new().read(true).write(true).custom_flags(libc::O_DIRECT).open(path) {
        Ok(direct) => direct,
        Err(e) if e.raw_os_error() == Some(libc::EINVAL) => return Ok(false),
        Err(e) => return Err(e),
    };
    let mut block = zeros(BLOCK);
    let result = direct.read_exact_at(&mut block, 0).and_then(|()| direct.write_all_at(&block, 0));
    match result {
        Ok(()) => Ok(true),
        Err(e) if matches!(e.raw_os_error(), Some(libc::EINVAL | libc::EOPNOTSUPP)) => Ok(false),
        Err(e) => Err(e),
    }
}

/// Returns the space of the file system that holds `path`. Some, such as ramfs, report none.
pub fn space_of(path: &Path) -> Option<Space> {
    let found = statvfs(path).ok().filter(|found| found.f_blocks > 0)?;
    let [free, total] = [found.f_bavail, found.f_blocks].map(|blocks| blocks.saturating_mul(found.f_frsize));
    Some(Space { free, total, device: path.metadata().ok()?.dev() })
}

impl Disk for FsDisk {
    fn space(&self) -> Option<Space> {
        space_of(&self.dir)
    }

    fn describe(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        list(&self.dir)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.options().create(true).truncate(true).open(self.dir.join(name))?;
        Ok(Arc::new(FsFile::new(file, self.direct)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.options().open(self.dir.join(name))?;
        if !self.direct {
            // The pages of a failed write are marked clean although they are not on the disk, so they must not be read.
            drop_cache(&file);
        }
        Ok(Arc::new(FsFile::new(file, self.direct)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.dir.join(from), self.dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.dir.join(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.dir)?.sync_all()
    }

    fn recreate(&self) -> io::Result<()> {
        if self.dir.is_dir() {
            return Ok(());
        }
        make_dir(&self.dir)?;
        let locks = || Ok([lock(&self.dir)?, lock_directory(&self.dir)?]);
        let locks = locks().map_err(|error: OpenError| io::Error::other(error.to_string()))?;
        *self.locks.lock().unwrap_or_else(PoisonError::into_inner) = locks;
        Ok(())
    }
}

/// Lists the regular files of a directory, sorted by name. Files that are deleted meanwhile are skipped.
pub(super) fn list(dir: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let meta = match entry.metadata() {
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            meta => meta?,
        };
        // A name that is not UTF-8 is not one of the server's.
        if meta.is_file()
            && let Ok(name) = entry.file_name().into_string()
        {
            entries.push(Entry { name, len: meta.len() });
        }
    }
    entries.sort();
    Ok(entries)
}

/// Asks the kernel to forget the clean pages of a file. This is only advice, so a failure is ignored.
pub(super) fn drop_cache(file: &File) {
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

/// An open file. Its atomics guard no other data, so `Relaxed` is enough.
pub(super) struct FsFile {
    file: File,
    direct: bool,
    /// Turned on by the first failed write or sync: from then on everything fails, so that no later success can hide
    /// it.
    broken: AtomicBool,
    /// Number of times that failed reads of this file may still be retried.
    retries_left: AtomicUsize,
}

impl FsFile {
    pub(super) fn new(file: File, direct: bool) -> FsFile {
        FsFile { file, direct, broken: AtomicBool::new(false), retries_left: AtomicUsize::new(READ_RETRY_DELAYS.len()) }
    }

    fn read_fully(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        read_fully(offset, buf, |offset, buf| self.file.read_at(buf, offset), || self.wait_for_retry())
    }

    /// Sleeps before the next attempt at a failed read. Returns false if no retries are left.
    fn wait_for_retry(&self) -> bool {
        let decremented =
            self.retries_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        let Ok(left) = decremented else { return false };
        thread::sleep(READ_RETRY_DELAYS[READ_RETRY_DELAYS.len() - left]);
        true
    }

    /// Returns true if direct I/O needs an aligned copy of this buffer.
    fn must_copy(&self, buf: &[u8]) -> bool {
        self.direct && !((buf.as_ptr() as usize).is_multiple_of(BLOCK) && buf.len().is_multiple_of(BLOCK))
    }

    fn latch_failure(&self, result: io::Result<()>) -> io::Result<()> {
        if self.broken.load(Ordering::Relaxed) {
            return Err(io::Error::other("an earlier write or fsync of this file failed"));
        }
        if result.is_err() {
            self.broken.store(true, Ordering::Relaxed);
        }
        result
    }
}

impl DiskFile for FsFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        if self.must_copy(buf) {
            let mut aligned = zeros(buf.len().next_multiple_of(BLOCK));
            let got = self.read_fully(offset, &mut aligned)?.min(buf.len());
            buf[..got].copy_from_slice(&aligned[..got]);
            return Ok(got);
        }
        self.read_fully(offset, buf)
    }

    fn write_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        assert!(offset.is_multiple_of(BLOCK as u64) && buf.len().is_multiple_of(BLOCK), "writes are whole blocks");
        if self.must_copy(buf) {
            let mut aligned = zeros(buf.len());
            aligned.copy_from_slice(buf);
            return self.latch_failure(self.file.write_all_at(&aligned, offset));
        }
        self.latch_failure(self.file.write_all_at(buf, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.latch_failure(self.file.sync_data())
    }

    fn reserve(&self, len: u64) -> io::Result<bool> {
        // Through libc, where `tests/interposers/crash_point.c` can intercept the call.
        let len = libc::off_t::try_from(len).map_err(io::Error::other)?;
        // SAFETY: the descriptor is open for the duration of the call, which takes no pointers.
        if unsafe { libc::fallocate(self.file.as_raw_fd(), 0, 0, len) } == 0 {
            return Ok(true);
        }
        match io::Error::last_os_error() {
            e if matches!(e.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS)) => Ok(false),
            e => Err(e),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

/// A read that fails is tried again after these pauses, for each file: the path to the storage may come back, and an
/// error is no proof of corruption. A longer outage fails the read, and takes a restart of the server.
const READ_RETRY_DELAYS: [Duration; 4] =
    [Duration::from_millis(30), Duration::from_millis(100), Duration::from_millis(400), Duration::from_secs(1)];

/// Reads until `buf` is full or the file ends. `pause` returns false when there have been enough errors.
fn read_fully(
    offset: u64,
    buf: &mut [u8],
    mut read: impl FnMut(u64, &mut [u8]) -> io::Result<usize>,
    mut pause: impl FnMut() -> bool,
) -> io::Result<usize> {
    let mut got = 0;
    while got < buf.len() {
        match read(offset + got as u64, &mut buf[got..]) {
            Ok(0) => break,
            Ok(n) => got += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) if e.raw_os_error() == Some(libc::EIO) && pause() => {
                tracing::warn!(offset = offset + got as u64, error = %e, "read failed, retrying");
            }
            Err(e) => return Err(e),
        }
        // A direct read that stops inside a block has met the end of the file; going on would be misaligned.
        if !got.is_multiple_of(BLOCK) {
            break;
        }
    }
    Ok(got)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_can_be_opened_only_once_at_a_time() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().join("a/b");
        let first = FsDisk::open(&dir).unwrap();
        assert!(matches!(FsDisk::open(&dir), Err(OpenError::InUse(_))));
        std::fs::remove_file(dir.join(LOCK)).unwrap();
        assert!(matches!(FsDisk::open(&dir), Err(OpenError::InUse(_))), "without the file, too");
        drop(first);
        FsDisk::open(&dir).unwrap();
    }

    #[test]
    fn removed_directory_is_recreated_and_locked_again() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().join("a/b");
        let disk = FsDisk::open(&dir).unwrap();
        std::fs::remove_dir_all(tmp.path().join("a")).unwrap();
        assert_eq!(disk.list().unwrap_err().kind(), io::ErrorKind::NotFound);
        disk.recreate().unwrap();
        assert!(matches!(FsDisk::open(&dir), Err(OpenError::InUse(_))));
        disk.create("f").unwrap();
    }

    #[test]
    fn blocks_read_back_also_from_unaligned_memory() {
        let tmp = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(tmp.path()).unwrap();
        let file = disk.create("f").unwrap();
        let bytes: Vec<u8> = (0..2 * BLOCK + 1).map(|i| i as u8).collect();
        file.write_at(BLOCK as u64, &bytes[1..]).unwrap();
        file.sync_data().unwrap();
        let file = disk.open("f").unwrap();
        let mut back = vec![0; 3 * BLOCK + 1];
        assert_eq!(file.read_at(0, &mut back[1..]).unwrap(), 3 * BLOCK);
        assert_eq!(&back[1 + BLOCK..], &bytes[1..]);
        assert_eq!(file.read_at(2 * BLOCK as u64, &mut back).unwrap(), BLOCK);
        assert_eq!(file.len().unwrap(), 3 * BLOCK as u64);
    }

    #[test]
    fn a_read_that_fails_is_tried_again() {
        let read = |errors: usize, retries_left: usize| {
            let (mut errors, mut retries_left) = (errors, retries_left);
            let mut buf = [0; 2 * BLOCK];
            let got = read_fully(
                0,
                &mut buf,
                |_, buf| match errors.checked_sub(1) {
                    None => Ok(buf.len().min(BLOCK)),
                    Some(left) => {
                        errors = left;
                        Err(io::Error::from_raw_os_error(libc::EIO))
                    }
                },
                || {
                    let left = retries_left > 0;
                    retries_left = retries_left.saturating_sub(1);
                    left
                },
            );
            got.map_err(|e| e.raw_os_error())
        };
        assert_eq!(read(2, 2), Ok(2 * BLOCK));
        assert_eq!(read(3, 2), Err(Some(libc::EIO)));
    }

    #[test]
    fn names_are_listed_sorted() {
        let tmp = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(tmp.path()).unwrap();
        for name in ["c", "a", "b"] {
            disk.create(name).unwrap();
        }
        disk.rename("c", "d").unwrap();
        disk.remove("a").unwrap();
        disk.sync_dir().unwrap();
        let names: Vec<String> = disk.list().unwrap().into_iter().map(|e| e.name).collect();
        assert_eq!(names, ["b", "d", "lock", "probe"]);
    }
}
