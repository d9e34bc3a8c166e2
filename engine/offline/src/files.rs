//! File system helpers of the offline tools.

use anyhow::Context as _;
use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

const WRITE_BUFFER_BYTES: usize = 1 << 20;

/// Creates a file that only its owner can read, because it may hold znode data that ACLs protect on a server. An
/// existing file is truncated, and keeps its permissions.
pub fn create(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Writes a file that gets its name only when all of it is on the disk. The caller must sync the directory. It replaces
/// an existing file. After an error, `<path>.tmp` may remain.
pub fn write_atomically<T>(path: &Path, fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<T>) -> anyhow::Result<T> {
    let tmp = path.with_added_extension("tmp");
    let written = create(&tmp).and_then(|file| {
        let mut file = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file);
        let filled = fill(&mut file)?;
        file.into_inner()?.sync_all()?;
        fs::rename(&tmp, path)?;
        Ok(filled)
    });
    written.with_context(|| format!("writing {}", path.display()))
}

/// Returns all names in a directory. Invalid UTF-8 is replaced.
pub fn names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Makes a file, or the names in a directory, durable.
pub(crate) fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns the directory of a file.
pub fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates a directory and its parents, durably.
pub(crate) fn create_dir_durably(dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
    fs::create_dir_all(dir)?;
    let parents = missing.into_iter().filter_map(Path::parent);
    parents.map(|dir| if dir.as_os_str().is_empty() { Path::new(".") } else { dir }).try_for_each(sync)
}
