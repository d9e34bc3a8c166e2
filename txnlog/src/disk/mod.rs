//! The storage interface: the operations on one directory and its files.
//!
//! Everything that recovery, snapshots, the epoch record and segment preparation do to a disk passes through [`Disk`]
//! and [`DiskFile`]. [`FsDisk`] is a real directory, `sim::SimDisk` an in-memory one that simulates power loss.

mod background;
mod fs;
mod fs_file;
mod live_segment;
mod lock;
pub(crate) mod sim;
mod view;
mod window;

pub use background::{BackgroundDisk, BackgroundWriter, READ_BYTES, REQUEST_BYTES, open_without_read_ahead};
pub use fs::{FsDisk, PROBE, space_of};
pub(crate) use fs_file::drop_cache;
pub use lock::LOCK;
pub use view::ViewDisk;
pub(crate) use window::{ReadAhead, Window};

use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A regular file in a directory listing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Entry {
    pub name: String,
    pub len: u64,
}

/// The space of a file system, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// Without the blocks that only root may use.
    pub free: u64,
    pub total: u64,
    /// Number of files that can still be created; `None` if the file system has no such limit.
    pub free_inodes: Option<u64>,
    /// Equal for directories of one file system, also in different subvolumes.
    pub device: u64,
    /// True for a tmpfs, whose files count against the memory limit.
    pub is_in_memory: bool,
}

impl Space {
    /// Returns the space under a further limit, of which `used` bytes are taken.
    pub(crate) fn within(self, limit: u64, used: u64) -> Space {
        Space { free: self.free.min(limit.saturating_sub(used)), total: self.total.min(limit), ..self }
    }
}

/// One directory.
///
/// Creations, renames and removals are durable only after [`Disk::sync_dir`]. Writes are durable only after
/// [`DiskFile::sync_data`].
pub trait Disk: Send + Sync {
    /// Returns the path of a file for use in messages, or that of the directory if `name` is empty.
    fn describe(&self, name: &str) -> String;
    /// The regular files, sorted by name.
    fn list(&self) -> io::Result<Vec<Entry>>;
    /// Creates an empty file for writing, or empties the one of that name.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Like [`Disk::open`], but a write completes when it is in the page cache.
    fn open_buffered(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.open(name)
    }
    /// Renames a file, and replaces any file that has the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes all changes of names durable.
    fn sync_dir(&self) -> io::Result<()>;
    /// Returns the space of the file system, if it reports any. This may block.
    fn space(&self) -> Option<Space> {
        None
    }
    /// Recreates the directory if it was deleted while the server was running.
    fn recreate(&self) -> io::Result<()> {
        Ok(())
    }
}

/// An open file. Offsets and lengths of writes are multiples of 4 KiB; so are those of reads, except that a read may
/// end at the end of the file. Buffers should be 4 KiB-aligned (others are copied on the way).
pub trait DiskFile: Send + Sync {
    /// Fills `buf` from `offset` on and returns the number of bytes read, which is smaller only at the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;
    fn write_at(&self, offset: u64, buf: &[u8]) -> io::Result<()>;
    /// Makes everything written so far durable. After an error the contents are unknown, and a retry cannot help.
    fn sync_data(&self) -> io::Result<()>;
    /// Like [`DiskFile::sync_data`], and returns the time that it took. A simulated disk takes none.
    fn timed_sync(&self) -> io::Result<Duration> {
        self.sync_data().map(|()| Duration::ZERO)
    }
    /// Returns the time of the shortest read so far; `None` before the first. A simulated disk takes none.
    fn shortest_read(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }
    /// Returns the offset of the first block from `from` on that was never written, if the file system reports one.
    fn first_hole(&self, _from: u64) -> Option<u64> {
        None
    }
    /// Reserves space for `len` bytes, so that a full disk is detected before the writing starts. Returns true if the
    /// file now has this length, and reads as zeros where nothing was written; if false, nothing has changed.
    fn reserve(&self, len: u64) -> io::Result<bool>;
    fn len(&self) -> io::Result<u64>;
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Removes the synced contents from the page cache.
    fn drop_cache(&self) {}
}

/// Returns true if an error means that there is no space: the disk is full, or a quota or the limit on the size of
/// files (`RLIMIT_FSIZE`) is reached.
pub fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

pub(crate) fn read_exact_at(file: &dyn DiskFile, offset: u64, buf: &mut [u8]) -> io::Result<()> {
    let read_len = file.read_at(offset, buf)?;
    if read_len == buf.len() {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::UnexpectedEof, format!("{read_len} of {} bytes at offset {offset}", buf.len())))
}

/// Writes whole blocks under a temporary name, and then gives them the final one, durably.
pub fn replace_file(disk: &dyn Disk, (temporary, name): (&str, &str), blocks: &[u8]) -> io::Result<()> {
    let file = disk.create(temporary)?;
    file.write_at(0, blocks)?;
    file.sync_data()?;
    disk.rename(temporary, name)?;
    disk.sync_dir()
}
