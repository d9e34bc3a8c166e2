//! Wrappers for fsync, into which tests can inject a missing or ignored sync.

use crate::bug::{InjectedBug, inject_bug};
use crate::disk::{Disk, DiskFile};
use std::io;

pub(crate) fn sync_file(file: &dyn DiskFile, bug: InjectedBug) -> io::Result<()> {
    let result = file.sync_data();
    inject_bug!(bug, SyncErrorIgnored => return Ok(()));
    result
}

/// Syncs a new file. Otherwise a crash could leave its final name with incomplete content.
pub(crate) fn sync_before_rename(file: &dyn DiskFile, bug: InjectedBug) -> io::Result<()> {
    inject_bug!(bug, RenameBeforeSync => return Ok(()));
    sync_file(file, bug)
}

pub(crate) fn sync_dir(disk: &dyn Disk, bug: InjectedBug) -> io::Result<()> {
    inject_bug!(bug, DirectoryNotSynced => return Ok(()));
    disk.sync_dir()
}
