//! Measures the process's file descriptors and the sizes of its data directories.

use std::fs;
use std::path::{Path, PathBuf};

/// The number of open file descriptors, and its soft limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Descriptors {
    pub open: u64,
    pub max: u64,
}

impl Descriptors {
    /// Counts the descriptors of this process. A number that cannot be read is 0.
    pub fn gather() -> Descriptors {
        // One of the entries is the directory that is being read.
        let open = fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count().saturating_sub(1));
        let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
        let soft = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
        Descriptors { open: open as u64, max: soft.and_then(|text| text.parse().ok()).unwrap_or(0) }
    }
}

/// The data directories and their sizes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Directories {
    /// Directory of the snapshots.
    pub data: PathBuf,
    pub data_bytes: u64,
    /// Directory of the transaction log.
    pub log: PathBuf,
    pub log_bytes: u64,
}

impl Directories {
    /// Measures the size of two directories with all below them. Unreadable parts count as 0.
    pub fn measure(data: PathBuf, log: PathBuf) -> Directories {
        let data_bytes = bytes_below(&data);
        let log_bytes = bytes_below(&log);
        Directories { data, data_bytes, log, log_bytes }
    }
}

/// Returns the total length of all files below a directory. Symbolic links are not followed, so that the search ends.
fn bytes_below(top: &Path) -> u64 {
    let mut pending = vec![top.to_owned()];
    let mut total = 0;
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => pending.push(entry.path()),
                Ok(metadata) if metadata.is_file() => total += metadata.len(),
                _ => {}
            }
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_sizes_include_subdirectories() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir(top.path().join("below")).unwrap();
        fs::write(top.path().join("a"), [0; 10]).unwrap();
        fs::write(top.path().join("below/b"), [0; 100]).unwrap();
        std::os::unix::fs::symlink(top.path(), top.path().join("below/loop")).unwrap();
        let measured = Directories::measure(top.path().to_owned(), top.path().join("below"));
        assert_eq!((measured.data_bytes, measured.log_bytes), (110, 100));
        assert_eq!(Directories::measure("/nowhere".into(), "/nowhere".into()).data_bytes, 0);
    }

    #[test]
    fn open_and_maximum_file_descriptors_are_counted() {
        let descriptors = Descriptors::gather();
        assert!(descriptors.open >= 3 && descriptors.max > descriptors.open, "{descriptors:?}");
    }
}
