//! Read-only view of a real directory, also of one that a running server uses.

use super::background::BackgroundFile;
use super::fs_file::FsFile;
use super::{Disk, DiskFile, Entry, fs};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;

/// Length of the hexadecimal number that ends the name of a segment or snapshot.
const FILE_NUMBER_DIGITS: usize = 16;

/// Reads the files of a server and changes nothing, not even the lock. A file that a running server is just writing may
/// be seen in part, or under another name a moment later.
pub struct ViewDisk {
    dir: PathBuf,
    /// If true, `*.damaged` files appear under their original names, and hide the current files of those names.
    includes_damaged: bool,
}

impl ViewDisk {
    pub fn new(dir: impl Into<PathBuf>) -> Arc<ViewDisk> {
        Arc::new(ViewDisk { dir: dir.into(), includes_damaged: false })
    }

    /// Like [`new`](Self::new), but shows the directory as it was before its server moved corrupt files aside.
    pub fn before_repair(dir: impl Into<PathBuf>) -> Arc<ViewDisk> {
        Arc::new(ViewDisk { dir: dir.into(), includes_damaged: true })
    }

    /// Files by the names under which they are seen.
    fn files(&self) -> io::Result<BTreeMap<String, Entry>> {
        let entries = fs::list(&self.dir)?;
        let mut files: BTreeMap<String, Entry> =
            entries.iter().map(|entry| (entry.name.clone(), entry.clone())).collect();
        if self.includes_damaged {
            let mut moved_files: Vec<MovedFile> = entries.into_iter().filter_map(MovedFile::parse).collect();
            // The file that was moved aside first is the one wanted, so it is inserted last.
            moved_files.sort_by_key(|file| Reverse(file.ordinal));
            files.extend(moved_files.into_iter().map(|file| (file.original_name, file.entry)));
        }
        Ok(files)
    }
}

/// A file that the server has moved aside.
struct MovedFile {
    original_name: String,
    /// 1 for `f.damaged`, 2 for `f.2.damaged`, and so on.
    ordinal: u64,
    entry: Entry,
}

impl MovedFile {
    /// Returns `None` for other files, and for `*.unusable.*` segments, which never held transactions.
    fn parse(entry: Entry) -> Option<MovedFile> {
        let stem = entry.name.strip_suffix(".damaged").filter(|stem| !stem.contains(".unusable"))?;
        // The number of a segment or snapshot must not be mistaken for an ordinal.
        if let Some((name, suffix)) = stem.rsplit_once('.')
            && suffix.len() < FILE_NUMBER_DIGITS
            && let Ok(ordinal) = suffix.parse()
        {
            return Some(MovedFile { original_name: name.to_owned(), ordinal, entry });
        }
        Some(MovedFile { original_name: stem.to_owned(), ordinal: 1, entry })
    }
}

fn read_only_error<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "the directory is opened read-only"))
}

impl Disk for ViewDisk {
    fn describe(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        Ok(self.files()?.into_iter().map(|(name, entry)| Entry { name, len: entry.len }).collect())
    }

    fn create(&self, _: &str) -> io::Result<Arc<dyn DiskFile>> {
        read_only_error()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let stored_name = if self.includes_damaged { self.files()?.remove(name).map(|entry| entry.name) } else { None };
        let path = self.dir.join(stored_name.as_deref().unwrap_or(name));
        // Like the server's own reads, these bypass the page cache if the file system supports that.
        let direct = OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(&path);
        let is_direct = direct.is_ok();
        // An error that has nothing to do with direct I/O recurs here, and is returned.
        let file = direct.or_else(|_| File::open(&path))?;
        Ok(BackgroundFile::wrap(Arc::new(FsFile::existing(file, is_direct)), Arc::default(), Arc::default()))
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        read_only_error()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        read_only_error()
    }

    fn sync_dir(&self) -> io::Result<()> {
        read_only_error()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FsDisk;
    use crate::format::BLOCK;

    #[test]
    fn view_reads_a_locked_directory_and_rejects_writes() {
        let tmp = tempfile::tempdir().unwrap();
        let disk = FsDisk::open(tmp.path()).unwrap();
        disk.create("f").unwrap().write_at(0, &[7; BLOCK]).unwrap();
        let view = ViewDisk::new(tmp.path());
        assert_eq!(view.list().unwrap(), disk.list().unwrap());
        let mut block = vec![0; BLOCK];
        assert_eq!(view.open("f").unwrap().read_at(0, &mut block).unwrap(), BLOCK);
        assert_eq!(block, [7; BLOCK]);
        assert!(view.create("g").is_err() && view.remove("f").is_err() && view.rename("f", "g").is_err());
        assert!(view.open("f").unwrap().write_at(0, &block).is_err());
        assert!(ViewDisk::new(tmp.path().join("missing")).list().is_err());
    }

    #[test]
    fn files_that_were_put_aside_are_seen_as_before() {
        let tmp = tempfile::tempdir().unwrap();
        let files =
            ["segment.0000000000000001", "segment.0000000000000001.damaged", "epochs.2.damaged", "epochs.damaged"];
        files.iter().enumerate().for_each(|(len, name)| std::fs::write(tmp.path().join(name), vec![0; len]).unwrap());
        std::fs::write(tmp.path().join("segment.0000000000000002.unusable.1.damaged"), "").unwrap();
        let view = ViewDisk::before_repair(tmp.path());
        let seen = view.list().unwrap();
        let len = |name: &str| seen.iter().find(|entry| entry.name == name).map(|entry| entry.len);
        assert_eq!(
            (len("segment.0000000000000001"), len("epochs"), len("segment.0000000000000002")),
            (Some(1), Some(3), None)
        );
        assert_eq!(view.open("epochs").unwrap().len().unwrap(), 3);
    }
}
