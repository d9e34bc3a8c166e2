//! A subdirectory of the data directory for files that are needed only while a request is handled.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// A directory that is removed on drop. Only its owner can enter it, because its files hold znode data.
pub(super) struct TempDirectory(PathBuf);

impl TempDirectory {
    /// Creates an empty directory. An existing one, such as a killed server leaves, is deleted with its content.
    pub(super) fn create(data_dir: &Path, name: &str) -> io::Result<TempDirectory> {
        let path = data_dir.join(name);
        let removed = fs::remove_dir_all(&path);
        DirBuilder::new().mode(0o700).create(&path).map_err(|error| match removed {
            Err(cause) if error.kind() == io::ErrorKind::AlreadyExists => {
                io::Error::new(error.kind(), format!("it exists, and cannot be removed: {cause}"))
            }
            _ => error,
        })?;
        Ok(TempDirectory(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDirectory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(folder = %self.0.display(), %error, "cannot remove a temporary directory");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn other_users_cannot_enter_the_directory() {
        let data_dir = tempfile::tempdir().unwrap();
        let directory = TempDirectory::create(data_dir.path(), "upload").unwrap();
        assert_eq!(fs::metadata(directory.path()).unwrap().permissions().mode() & 0o777, 0o700);
    }
}
