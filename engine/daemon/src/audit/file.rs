//! The file of the audit log and its rotation: `audit.log`, then the full ones, `audit.log.1`, `audit.log.2`, newest
//! first.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub(super) struct AuditFile {
    path: PathBuf,
    /// Size in bytes at which the file is rotated.
    max_bytes: u64,
    /// Number of rotated files that are kept.
    max_rotated: u32,
    file: File,
    /// Current size of `file`.
    bytes: u64,
}

impl AuditFile {
    pub(super) fn open(path: &Path, max_bytes: u64, max_rotated: u32) -> io::Result<AuditFile> {
        let file = open_for_append(path)?;
        let bytes = file.metadata()?.len();
        Ok(AuditFile { path: path.to_owned(), max_bytes, max_rotated, file, bytes })
    }

    /// Writes whole lines, and rotates the file between them when it is full.
    pub(super) fn write(&mut self, lines: &str) -> io::Result<()> {
        self.follow_external_rotation()?;
        let mut rest = lines;
        while !rest.is_empty() {
            let free_bytes = usize::try_from(self.max_bytes.saturating_sub(self.bytes)).unwrap_or(usize::MAX);
            let fitting_bytes = match rest.len() <= free_bytes {
                true => rest.len(),
                false => rest.as_bytes()[..free_bytes].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1),
            };
            if fitting_bytes == 0 && self.bytes > 0 {
                self.rotate()?;
                continue;
            }
            // A line that is longer than the limit gets a file of its own.
            let end = if fitting_bytes > 0 { fitting_bytes } else { rest.find('\n').map_or(rest.len(), |end| end + 1) };
            self.file
                .write_all(&rest.as_bytes()[..end])
                .map_err(|error| with_context(&error, "writing", &self.path))?;
            self.bytes += end as u64;
            rest = &rest[end..];
        }
        Ok(())
    }

    /// Reopens the file if another program, such as logrotate, has renamed or removed it. Otherwise reads its size
    /// again, because it may have been truncated.
    fn follow_external_rotation(&mut self) -> io::Result<()> {
        let failed = |error| with_context(&error, "reading the metadata of", &self.path);
        let opened = self.file.metadata().map_err(failed)?;
        match fs::metadata(&self.path) {
            Ok(at_path) if (at_path.dev(), at_path.ino()) == (opened.dev(), opened.ino()) => self.bytes = opened.len(),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => *self = AuditFile::open(&self.path, self.max_bytes, self.max_rotated)?,
        }
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let numbered = |number: u32| {
            let mut name = self.path.clone().into_os_string();
            name.push(format!(".{number}"));
            PathBuf::from(name)
        };
        for number in (1..self.max_rotated).rev() {
            match fs::rename(numbered(number), numbered(number + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(with_context(&error, "renaming", &numbered(number)));
                }
                _ => {}
            }
        }
        match self.max_rotated {
            0 => fs::remove_file(&self.path).map_err(|error| with_context(&error, "removing", &self.path))?,
            _ => fs::rename(&self.path, numbered(1)).map_err(|error| with_context(&error, "renaming", &self.path))?,
        }
        self.file = open_for_append(&self.path)?;
        self.bytes = 0;
        Ok(())
    }
}

/// A new file is readable only by the server's user and group. An existing one keeps its mode.
fn open_for_append(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o640)
        .open(path)
        .map_err(|error| with_context(&error, "opening", path))
}

fn with_context(error: &io::Error, operation: &str, path: &Path) -> io::Error {
    io::Error::new(error.kind(), format!("{error} while {operation} {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn full_files_are_rotated_and_the_oldest_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let mut file = AuditFile::open(&path, 10, 2).unwrap();
        // Batches are split between lines. A line that is longer than a file stays whole.
        for lines in ["one\ntwo\n", "three\nfour\n", "a long line\n", "five\n"] {
            file.write(lines).unwrap();
        }
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(names(dir.path()), ["audit.log", "audit.log.1", "audit.log.2"]);
        assert_eq!(
            [read("audit.log"), read("audit.log.1"), read("audit.log.2")],
            ["five\n", "a long line\n", "four\n"]
        );
        // A reopened file is continued.
        let mut file = AuditFile::open(&path, 10, 2).unwrap();
        file.write("six\n").unwrap();
        assert_eq!(read("audit.log"), "five\nsix\n");
        file.write("seven\n").unwrap();
        assert_eq!((read("audit.log"), read("audit.log.1")), ("seven\n".to_owned(), "five\nsix\n".to_owned()));
    }

    #[test]
    fn file_is_reopened_after_external_rotation() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let mut file = AuditFile::open(&path, 1000, 2).unwrap();
        file.write("one\n").unwrap();
        fs::rename(&path, dir.path().join("old")).unwrap();
        file.write("two\n").unwrap();
        fs::remove_file(&path).unwrap();
        file.write("three\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "three\n");
        assert_eq!(fs::read_to_string(dir.path().join("old")).unwrap(), "one\n");
    }

    #[test]
    fn a_truncated_file_is_not_rotated_early() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let mut file = AuditFile::open(&path, 10, 2).unwrap();
        file.write("one\ntwo\n").unwrap();
        fs::write(&path, "").unwrap();
        file.write("three\n").unwrap();
        assert_eq!(names(dir.path()), ["audit.log"]);
    }
}
