//! Reads of a segment that a server is writing through the page cache.
//!
//! A direct read holds the inode's lock while it waits for the disk, and each buffered write needs that lock. So the
//! writer marks its file, and readers in any process then use the page cache, which has the recent batches anyway.

use rustix::fs::{Advice, OFlags, fadvise, fcntl_setfl};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// Pages that are not cached are polled for this long. A blocking read follows, which also reports their errors.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const MAX_POLLS: usize = 500;

/// Marks the file until it is closed. After a failure, reads stay direct, which is only slower.
pub(super) fn mark(file: &File) {
    lock_command(file, libc::F_OFD_SETLK, libc::F_RDLCK);
}

/// Makes the reads of a marked file use the page cache. Returns false for any other file.
pub(super) fn use_cache_if_marked(file: &File) -> bool {
    if lock_command(file, libc::F_OFD_GETLK, libc::F_WRLCK) != Some(libc::F_RDLCK) {
        return false;
    }
    // A write would wait for a page that is being read ahead. This is only advice.
    let _ = fadvise(file, 0, None, Advice::Random);
    fcntl_setfl(file, OFlags::empty()).is_ok()
}

/// Sets or tests the mark, and returns the resulting type of lock. The mark is a lock on a byte beyond the end of the
/// file, because locks are mandatory on SMB.
fn lock_command(file: &File, command: libc::c_int, kind: libc::c_int) -> Option<libc::c_int> {
    let (l_type, l_whence) = (kind as libc::c_short, libc::SEEK_SET as libc::c_short);
    let mut lock = libc::flock { l_type, l_whence, l_start: libc::off_t::MAX - 1, l_len: 1, l_pid: 0 };
    // SAFETY: the descriptor is open, and both commands take a pointer to a `flock`, which outlives the call.
    (unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } == 0).then_some(lock.l_type.into())
}

/// Reads without waiting for the disk inside the call: on XFS, a buffered read holds the inode's lock, too.
pub(super) fn read_at(file: &File, buf: &mut [u8], offset: u64) -> io::Result<usize> {
    for _ in 0..MAX_POLLS {
        // This starts the read of missing pages.
        match preadv2(file, &mut [IoSliceMut::new(buf)], offset, ReadWriteFlags::NOWAIT) {
            Err(Errno::AGAIN) => std::thread::sleep(POLL_INTERVAL),
            // Linux 5.9 and 5.10 can return 0 before the end of the file.
            Ok(0) | Err(_) => break,
            Ok(len) => return Ok(len),
        }
    }
    file.read_at(buf, offset)
}
