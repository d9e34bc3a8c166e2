//! A server's two directories, and the file operations that all tools share.

use std::fs::File;
use std::hash::BuildHasher;
use std::hash::RandomState;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Names that an empty directory may hold: `myid` says nothing about the state, and file systems have `lost+found` at their
/// top.
pub const IGNORED_NAMES: [&str; 2] = ["myid", "lost+found"];

/// Directories in which a server keeps its state. Both may be the same.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Directories {
    /// Snapshots and the epoch record.
    pub data: PathBuf,
    pub log: PathBuf,
}

/// Creates a file that only its owner can read: ACLs no longer protect its content.
pub fn create(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Returns all names in a directory. Parts that are no valid text are replaced.
pub fn names(dir: &Path) -> io::Result<Vec<String>> {
    std::fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Errors: `unexpected` has a name, which is that of a file in `dir`.
pub(crate) fn must_have_none<'a>(dir: &Path, mut unexpected: impl Iterator<Item = &'a String>) -> anyhow::Result<()> {
    let Some(name) = unexpected.next() else { return Ok(()) };
    anyhow::bail!(
        "{} is not empty (it contains {name}): existing files are never overwritten, choose another directory",
        dir.display()
    )
}

/// Makes a file, or the names in a directory, durable.
pub(crate) fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns a random number other than 0.
pub fn new_identity() -> u64 {
    RandomState::new().hash_one(std::process::id()) | 1
}
