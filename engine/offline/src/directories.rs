//! A server's data and log directories: their paths, and the ID that new ones get.

use std::hash::BuildHasher;
use std::hash::RandomState;
use std::path::{Path, PathBuf};

/// Names that an empty directory may hold: `myid` says nothing about the state, and file systems have `lost+found` at
/// their top.
pub const IGNORED_NAMES: [&str; 2] = ["myid", "lost+found"];

/// Directories in which a server keeps its state. Both may be the same.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Directories {
    /// Snapshots and the epoch record.
    pub data: PathBuf,
    /// Segments of the transaction log.
    pub log: PathBuf,
}

impl Directories {
    /// `log` defaults to `data`.
    pub fn new(data: &Path, log: Option<&Path>) -> Directories {
        Directories { data: data.to_owned(), log: log.unwrap_or(data).to_owned() }
    }

    /// Returns both paths, or one if they are the same.
    pub fn each(&self) -> impl Iterator<Item = &Path> {
        [self.data.as_path()].into_iter().chain(self.separate_log())
    }

    /// Returns true if the data directory or the log directory is at or below `path`.
    pub fn has_dir_within(&self, path: &Path) -> bool {
        self.each().any(|dir| dir.starts_with(path))
    }

    /// Returns the directory of the log, unless it is the data directory.
    pub fn separate_log(&self) -> Option<&Path> {
        Some(self.log.as_path()).filter(|log| *log != self.data)
    }
}

/// Returns a random ID for new directories, or for their ensemble. It is never 0, which stands for no ID.
pub fn new_identity() -> u64 {
    RandomState::new().hash_one(std::process::id()) | 1
}
