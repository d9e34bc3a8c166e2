//! A server's two directories, and the file operations that all tools share.

use anyhow::Context as _;
use std::fs::File;
use std::hash::BuildHasher;
use std::hash::RandomState;
use std::io::{self, BufWriter};
use std::os::unix::fs::OpenOptionsExt as _;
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

/// Creates a file that only its owner can read: ACLs no longer protect its content.
pub fn create(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Writes a file that gets its name only when all of it is on the disk.
pub fn write_atomically<T>(path: &Path, fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<T>) -> anyhow::Result<T> {
    let tmp = path.with_added_extension("tmp");
    let written = create(&tmp).and_then(|file| {
        let mut file = BufWriter::with_capacity(1 << 20, file);
        let filled = fill(&mut file)?;
        file.into_inner()?.sync_all()?;
        std::fs::rename(&tmp, path)?;
        Ok(filled)
    });
    written.with_context(|| format!("writing {}", path.display()))
}

/// Returns all names in a directory. Invalid UTF-8 is replaced.
pub fn names(dir: &Path) -> io::Result<Vec<String>> {
    std::fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Fails with a "not empty" error for `dir` if `unexpected` yields a name.
pub(crate) fn ensure_no_files<'a>(dir: &Path, mut unexpected: impl Iterator<Item = &'a String>) -> anyhow::Result<()> {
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

/// Returns a random ID. It is never 0, which stands for no ID.
pub fn new_identity() -> u64 {
    RandomState::new().hash_one(std::process::id()) | 1
}
