//! The [`DiskFile`] implementation for a real file.

use super::{DiskFile, is_full, live_segment};
use crate::format::{BLOCK, zeros};
use rustix::fs::{Advice, SeekFrom, fadvise, seek};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

/// Delays before the retries of failed reads; all reads of an open file share these attempts. An I/O error does not
/// prove corruption, because the storage may be unreachable for a moment.
const READ_RETRY_DELAYS: [Duration; 4] =
    [Duration::from_millis(30), Duration::from_millis(100), Duration::from_millis(400), Duration::from_secs(1)];

/// An open file. Its atomics guard no other data, so `Relaxed` is enough.
pub(super) struct FsFile {
    file: File,
    /// The file was opened with `O_DIRECT`.
    direct: bool,
    /// See [`live_segment`].
    is_live: bool,
    /// Turned on by the first failed write or sync: every later write or sync through this handle reports an error, so
    /// that no later success can hide it.
    has_failed: AtomicBool,
    /// Number of times that failed reads of this file may still be retried.
    retries_left: AtomicUsize,
    /// In microseconds; `u64::MAX` before the first read.
    shortest_read: AtomicU64,
}

impl FsFile {
    pub(super) fn new(file: File, direct: bool) -> FsFile {
        FsFile {
            file,
            direct,
            is_live: false,
            has_failed: AtomicBool::new(false),
            retries_left: AtomicUsize::new(READ_RETRY_DELAYS.len()),
            shortest_read: AtomicU64::new(u64::MAX),
        }
    }

    /// Like [`FsFile::new`], for a file whose contents are to be read.
    pub(super) fn existing(file: File, direct: bool) -> FsFile {
        if live_segment::use_cache_if_marked(&file) {
            return FsFile { is_live: true, ..FsFile::new(file, false) };
        }
        if !direct {
            // The pages of a failed write are marked clean although they are not on the disk, so they must not be read.
            drop_cache(&file);
        }
        FsFile::new(file, direct)
    }

    fn read_with_retries(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let read = if self.is_live { live_segment::read_at } else { File::read_at };
        let started_at = Instant::now();
        let result = read_fully(offset, buf, |offset, buf| read(&self.file, buf, offset), || self.wait_for_retry());
        self.shortest_read.fetch_min(started_at.elapsed().as_micros() as u64, Ordering::Relaxed);
        result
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

    /// Remembers a failure, and turns every later result into an error.
    fn latch_failure(&self, result: io::Result<()>) -> io::Result<()> {
        if self.has_failed.load(Ordering::Relaxed) {
            return Err(io::Error::other("an earlier write or fsync of this file failed"));
        }
        if result.is_err() {
            self.has_failed.store(true, Ordering::Relaxed);
        }
        result
    }
}

impl DiskFile for FsFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        if self.must_copy(buf) {
            let mut aligned = zeros(buf.len().next_multiple_of(BLOCK));
            let filled = self.read_with_retries(offset, &mut aligned)?.min(buf.len());
            buf[..filled].copy_from_slice(&aligned[..filled]);
            return Ok(filled);
        }
        self.read_with_retries(offset, buf)
    }

    fn write_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        assert!(offset.is_multiple_of(BLOCK as u64) && buf.len().is_multiple_of(BLOCK), "writes are whole blocks");
        let result = if self.must_copy(buf) {
            let mut aligned = zeros(buf.len());
            aligned.copy_from_slice(buf);
            self.file.write_all_at(&aligned, offset)
        } else {
            self.file.write_all_at(buf, offset)
        };
        // A full disk leaves earlier writes intact, and must not fail a sync of them that runs on another thread.
        if result.as_ref().is_err_and(is_full) { result } else { self.latch_failure(result) }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.latch_failure(self.file.sync_data())
    }

    fn timed_sync(&self) -> io::Result<Duration> {
        let started_at = Instant::now();
        self.sync_data().map(|()| started_at.elapsed())
    }

    fn shortest_read(&self) -> Option<Duration> {
        Some(self.shortest_read.load(Ordering::Relaxed)).filter(|us| *us != u64::MAX).map(Duration::from_micros)
    }

    fn first_hole(&self, from: u64) -> Option<u64> {
        // A reserved block counts as a hole only while it is not cached.
        drop_cache(&self.file);
        let hole = seek(&self.file, SeekFrom::Hole(from)).ok()?;
        (hole < self.len().ok()?).then_some(hole / BLOCK as u64 * BLOCK as u64)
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

    fn drop_cache(&self) {
        drop_cache(&self.file);
    }
}

/// Reads until `buf` is full or the file ends. After `EIO`, it tries again if `wait_for_retry` returns true.
fn read_fully(
    offset: u64,
    buf: &mut [u8],
    mut read: impl FnMut(u64, &mut [u8]) -> io::Result<usize>,
    mut wait_for_retry: impl FnMut() -> bool,
) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buf.len() {
        match read(offset + filled as u64, &mut buf[filled..]) {
            Ok(0) => break,
            Ok(n) => filled += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) if e.raw_os_error() == Some(libc::EIO) && wait_for_retry() => {
                tracing::warn!(offset = offset + filled as u64, error = %e, "read failed, retrying");
            }
            Err(e) => return Err(e),
        }
        // A direct read that stops inside a block has met the end of the file; going on would be misaligned.
        if !filled.is_multiple_of(BLOCK) {
            break;
        }
    }
    Ok(filled)
}

/// Asks the kernel to forget the clean pages of a file. This is only advice, so a failure is ignored.
pub(crate) fn drop_cache(file: &File) {
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_that_fails_is_tried_again() {
        let read = |errors: usize, retries_left: usize| {
            let (mut errors, mut retries_left) = (errors, retries_left);
            let mut buf = [0; 2 * BLOCK];
            let filled = read_fully(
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
            filled.map_err(|e| e.raw_os_error())
        };
        assert_eq!(read(2, 2), Ok(2 * BLOCK));
        assert_eq!(read(3, 2), Err(Some(libc::EIO)));
    }
}
