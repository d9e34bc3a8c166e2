//! The lock that keeps a second process from using a directory.

use crate::error::{IoContext, OpenError};
use std::fs::{File, OpenOptions, TryLockError};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// A file that the process using the directory holds locked.
pub const LOCK: &str = "lock";

/// An exclusive lock on a directory, which is released when this is dropped.
pub(super) struct DirectoryLock {
    _file: LockedFile,
    directory: LockedFile,
}

/// Unlocks the file before closing it. Closing alone leaves the lock with a child process that another thread has
/// just started, which holds a copy of every descriptor until it calls `exec` or exits.
struct LockedFile(File);

impl Drop for LockedFile {
    fn drop(&mut self) {
        // If this fails, closing the file still releases the lock.
        let _ = self.0.unlock();
    }
}

impl DirectoryLock {
    /// Fails with [`OpenError::InUse`] instead of waiting if the directory is locked already.
    pub(super) fn acquire(dir: &Path) -> Result<DirectoryLock, OpenError> {
        Ok(DirectoryLock { _file: lock_file(dir)?, directory: lock_directory(dir)? })
    }

    pub(super) fn directory(&self) -> &File {
        &self.directory.0
    }
}

fn lock_file(dir: &Path) -> Result<LockedFile, OpenError> {
    let path = dir.join(LOCK);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(&path)
        .context(|| format!("opening {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(LockedFile(file)),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(dir.display().to_string())),
        Err(TryLockError::Error(source)) => {
            Err(OpenError::Io { operation: format!("locking {}", path.display()), source })
        }
    }
}

/// Locks the directory itself, too: the empty file looks like a remnant, and an operator may remove it. Some network
/// file systems lock no directories; there only the file is locked.
fn lock_directory(dir: &Path) -> Result<LockedFile, OpenError> {
    let opened = File::open(dir).context(|| format!("opening directory {}", dir.display()))?;
    match opened.try_lock() {
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(dir.display().to_string())),
        Ok(()) | Err(TryLockError::Error(_)) => Ok(LockedFile(opened)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_descriptors_do_not_keep_a_released_directory_locked() {
        let tmp = tempfile::tempdir().unwrap();
        let DirectoryLock { _file: file, directory } = DirectoryLock::acquire(tmp.path()).unwrap();
        let _inherited = [file, directory].map(|locked| locked.0.try_clone().unwrap());
        DirectoryLock::acquire(tmp.path()).unwrap();
    }
}
