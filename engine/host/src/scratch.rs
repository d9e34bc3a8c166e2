//! Temporary directories that only their owner can read.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
pub use tempfile::TempDir;

/// Creates a directory in `parent`, with a name that begins with `purpose`. Dropping the result removes it.
pub fn private_dir(parent: &Path, purpose: &str) -> io::Result<TempDir> {
    tempfile::Builder::new()
        .prefix(&format!("{purpose}-"))
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent)
}
