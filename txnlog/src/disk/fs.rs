//! The [`Disk`] implementation for a real directory.

use super::fs_file::FsFile;
use super::lock::DirectoryLock;
use super::{Disk, DiskFile, Entry, Space, live_segment};
use crate::error::{IoContext, OpenError};
use crate::format::{BLOCK, zeros};
use rustix::fs::{fstatfs, statfs, statvfs};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// A file of one block, written and synced when the directory is first opened. It tests whether the file system
/// accepts direct I/O.
pub const PROBE: &str = "probe";

/// A directory of a mounted file system. Files are opened with `O_DIRECT` where that is supported: recovery then
/// reads what the device holds, not what the page cache remembers of a write that failed, and background writing
/// pushes nothing out of the cache. The exception is a segment whose writes are acknowledged before their sync.
pub struct FsDisk {
    dir: PathBuf,
    /// Files are opened with `O_DIRECT`.
    direct: bool,
    /// A direct write with `RWF_DSYNC` is on stable storage when it returns.
    synchronous_writes: bool,
    /// Replaced if the directory has to be recreated.
    lock: Mutex<DirectoryLock>,
}

impl FsDisk {
    /// Opens and locks a directory, and creates it if it is missing.
    ///
    /// # Errors
    /// [`OpenError::InUse`] if another process has it; [`OpenError::Io`] otherwise.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Arc<FsDisk>, OpenError> {
        let dir = dir.into();
        create_dir_durably(&dir).context(|| format!("creating directory {}", dir.display()))?;
        let lock = DirectoryLock::acquire(&dir)?;
        let direct =
            probe_direct_io(&dir.join(PROBE)).context(|| format!("writing a test file in {}", dir.display()))?;
        File::open(&dir).and_then(|d| d.sync_all()).context(|| format!("syncing directory {}", dir.display()))?;
        if !direct {
            tracing::warn!(
                dir = %dir.display(),
                "the file system does not support direct I/O: the transaction log uses the page cache"
            );
        }
        let synchronous_writes = has_synchronous_writes(lock.directory());
        Ok(Arc::new(FsDisk { dir, direct, synchronous_writes, lock: Mutex::new(lock) }))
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
    pub(crate) fn open_file(&self, name: &str, is_buffered: bool) -> io::Result<File> {
        let path = self.dir.join(name);
        if is_buffered {
            self.options().custom_flags(0).open(path).inspect(live_segment::mark)
        } else {
            self.options().open(path)
        }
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
    fstatfs(dir).is_ok_and(|stats| DSYNC_FILE_SYSTEMS.contains(&stats.f_type))
}

/// Makes the directory and, on the way, every missing parent; each new name is synced.
fn create_dir_durably(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let parent = match dir.parent() {
        Some(p) if !p.as_os_str().is_empty() => p,
        _ => Path::new("."),
    };
    // "." stands in as its own parent, and fails the check above if the working directory is inaccessible.
    if parent != dir {
        create_dir_durably(parent)?;
    }
    match std::fs::create_dir(dir) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
        _ => {}
    }
    File::open(parent)?.sync_all()
}

/// Creates the probe file if necessary, and returns true if it supports direct I/O.
fn probe_direct_io(path: &Path) -> io::Result<bool> {
    let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)?;
    if file.metadata()?.len() < BLOCK as u64 {
        file.write_all_at(&[0; BLOCK], 0)?;
    }
    file.sync_all()?;
    let direct_file = match OpenOptions::new().read(true).write(true).custom_flags(libc::O_DIRECT).open(path) {
        Ok(opened) => opened,
        Err(e) if e.raw_os_error() == Some(libc::EINVAL) => return Ok(false),
        Err(e) => return Err(e),
    };
    let mut block = zeros(BLOCK);
    let result = direct_file.read_exact_at(&mut block, 0).and_then(|()| direct_file.write_all_at(&block, 0));
    match result {
        Ok(()) => Ok(true),
        Err(e) if matches!(e.raw_os_error(), Some(libc::EINVAL | libc::EOPNOTSUPP)) => Ok(false),
        Err(e) => Err(e),
    }
}

/// Returns the space of the file system that holds `path`. `None` if the query fails, or if it reports no size, as
/// ramfs does.
pub fn space_of(path: &Path) -> Option<Space> {
    let stats = statvfs(path).ok().filter(|stats| stats.f_blocks > 0)?;
    let [free, total] = [stats.f_bavail, stats.f_blocks].map(|blocks| blocks.saturating_mul(stats.f_frsize));
    let kind = statfs(path).ok()?.f_type;
    let device = if kind == libc::BTRFS_SUPER_MAGIC {
        // Each subvolume has a device number of its own. `f_fsid` derives from the file system's UUID, and only its
        // upper half varies with the subvolume. No device number has those bits set.
        stats.f_fsid | u64::MAX << u32::BITS
    } else {
        path.metadata().ok()?.dev()
    };
    Some(Space {
        free,
        total,
        free_inodes: (stats.f_files > 0).then_some(stats.f_favail),
        device,
        is_in_memory: kind == libc::TMPFS_MAGIC,
    })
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
        Ok(Arc::new(FsFile::existing(file, self.direct)))
    }

    fn open_buffered(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(FsFile::new(self.open_file(name, true)?, false)))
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
        create_dir_durably(&self.dir)?;
        let lock = DirectoryLock::acquire(&self.dir).map_err(|error| io::Error::other(error.to_string()))?;
        *self.lock.lock().unwrap_or_else(PoisonError::into_inner) = lock;
        Ok(())
    }
}

/// Lists the regular files of a directory, sorted by name. Symbolic links, and files that are deleted meanwhile, are
/// skipped.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::LOCK;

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
