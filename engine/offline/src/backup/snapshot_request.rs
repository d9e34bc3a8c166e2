//! Lets a backup request a snapshot from a running server. A backup cannot write to the server's directory, so it
//! holds a record lock on the lock file instead.

use ringkeeper_txnlog::disk::LOCK;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::process::{FlockType, fcntl_getlk};
use std::fs::File;
use std::io;
use std::path::Path;

/// Requests a snapshot from the server. The request lasts until this process closes the returned file, or any other
/// descriptor of the lock file: either releases a POSIX record lock.
pub(crate) fn request_snapshot(data_dir: &Path) -> io::Result<File> {
    let file = File::open(data_dir.join(LOCK))?;
    fcntl_lock(&file, FlockOperation::NonBlockingLockShared)?;
    Ok(file)
}

/// Returns true while a backup asks for a snapshot. `file` is the server's lock file.
pub fn is_snapshot_requested(file: &File) -> bool {
    // On a file system without record locks, no backup can have made a request.
    fcntl_getlk(file, &FlockType::WriteLock.into())
        .is_ok_and(|held| held.is_some_and(|lock| lock.typ == FlockType::ReadLock))
}
