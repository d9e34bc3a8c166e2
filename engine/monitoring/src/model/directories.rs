//! Measures the sizes of the data directories.

use std::fs;
use std::path::{Path, PathBuf};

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
    /// Measures both directories recursively. Entries that cannot be read are skipped, because the server may purge
    /// files meanwhile.
    pub fn measure(data: PathBuf, log: PathBuf) -> Directories {
        let data_bytes = directory_size(&data);
        let log_bytes = directory_size(&log);
        Directories { data, data_bytes, log, log_bytes }
    }
}

/// Returns the total length of all files below a directory. Symbolic links are not followed, to avoid cycles.
fn directory_size(root: &Path) -> u64 {
    let mut pending = vec![root.to_owned()];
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
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("below")).unwrap();
        fs::write(root.path().join("a"), [0; 10]).unwrap();
        fs::write(root.path().join("below/b"), [0; 100]).unwrap();
        std::os::unix::fs::symlink(root.path(), root.path().join("below/loop")).unwrap();
        let measured = Directories::measure(root.path().to_owned(), root.path().join("below"));
        assert_eq!((measured.data_bytes, measured.log_bytes), (110, 100));
        assert_eq!(Directories::measure("/nowhere".into(), "/nowhere".into()).data_bytes, 0);
    }
}
