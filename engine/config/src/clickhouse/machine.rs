//! The files and environment variables that a Keeper configuration can refer to.

use crate::user_file;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Access to files and variables, which tests replace.
pub(super) trait Machine {
    fn read(&self, file: &Path) -> io::Result<Vec<u8>>;
    /// Returns the files in a directory, in any order; none if there is no such directory.
    fn files_in(&self, directory: &Path) -> io::Result<Vec<PathBuf>>;
    /// Also returns false if the path is not accessible, as does `is_directory`.
    fn is_file(&self, path: &Path) -> bool;
    fn is_directory(&self, path: &Path) -> bool;
    /// Returns the absolute path with symbolic links resolved, or the path as it is if that fails.
    fn canonical(&self, path: &Path) -> PathBuf;
    /// Returns `None` if the environment variable is not set, or is not UTF-8.
    fn variable(&self, name: &str) -> Option<String>;
}

pub(super) struct ThisMachine;

impl Machine for ThisMachine {
    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        // Opening or reading a pipe might block forever.
        if !fs::metadata(file)?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        user_file::read(file)
    }

    fn files_in(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let is_absent =
            |error: &io::Error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
        let entries = match fs::read_dir(directory) {
            Err(error) if is_absent(&error) => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        // A broken link stays in the list, so that it is reported: its target may exist where Keeper runs.
        paths.retain(|path| !path.is_dir());
        Ok(paths)
    }

    fn is_file(&self, path: &Path) -> bool {
        path.is_file()
    }

    fn is_directory(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn canonical(&self, path: &Path) -> PathBuf {
        // The result only detects duplicates. An unusable path is reported when it is read.
        fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
    }

    fn variable(&self, name: &str) -> Option<String> {
        env::var(name).ok()
    }
}
