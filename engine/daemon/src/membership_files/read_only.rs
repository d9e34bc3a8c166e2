//! Recognizes configuration files that the server must leave unchanged.

use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags, access, statx};
use std::fs;
use std::path::Path;

/// Returns the reason why a configuration file must not be replaced, as far as it can be known in advance.
pub(super) fn read_only_reason(path: &Path) -> Option<&'static str> {
    let directory = path.parent().unwrap_or(path);
    let metadata = fs::symlink_metadata(path).ok()?;
    let is_mount_point = || {
        let stat = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
        stat.is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
    };
    // Root may write any file, but a read-only mode shows that the operator wants it unchanged.
    let is_writable = |path: &Path, needed: Access| {
        access(path, needed).is_ok() && fs::metadata(path).is_ok_and(|metadata| !metadata.permissions().readonly())
    };
    if metadata.is_symlink() {
        Some("is a symbolic link")
    } else if is_mount_point() {
        Some("is a mount point")
    } else if !is_writable(path, Access::WRITE_OK) {
        Some("is not writable")
    } else if !is_writable(directory, Access::WRITE_OK | Access::EXEC_OK) {
        Some("is in a directory that is not writable")
    } else {
        None
    }
}
