//! Temporary directories that only their owner can read.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

const OWNER_ONLY: u32 = 0o700;

/// A directory that is removed when this value is dropped. It may hold a copy of the tree, so unlike `tempfile`'s it
/// reports if that fails.
#[derive(Debug)]
pub struct TempDir(PathBuf);

/// Creates a directory in `parent`, with a name that begins with `purpose`.
///
/// # Errors
/// The error omits the random path, so that a repeated failure has the same text. The caller adds the context.
pub fn private_dir(parent: &Path, purpose: &str) -> io::Result<TempDir> {
    let create = |path: &Path| DirBuilder::new().mode(OWNER_ONLY).create(path);
    let made = tempfile::Builder::new().prefix(&format!("{purpose}-")).make_in(parent, create)?;
    Ok(TempDir(made.into_temp_path().keep()?))
}

impl TempDir {
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the path, and leaves the directory in place.
    pub fn keep(self) -> PathBuf {
        std::mem::take(&mut std::mem::ManuallyDrop::new(self).0)
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("warning: {} could not be removed: {error}", self.0.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn directory_is_private_and_removed_and_its_errors_are_repeatable() -> io::Result<()> {
        let dir = private_dir(&std::env::temp_dir(), "ringkeeper-test")?;
        let path = dir.path().to_owned();
        assert_eq!(fs::metadata(&path)?.permissions().mode() & 0o777, 0o700);
        fs::write(path.join("copy"), "data")?;
        drop(dir);
        let error = private_dir(&path, "below").expect_err("the parent is gone");
        assert_eq!(error.to_string(), "No such file or directory (os error 2)");
        Ok(())
    }
}
