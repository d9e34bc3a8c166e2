//! Reads files that a user names, up to a size limit, so that a wrong path such as `/dev/zero` cannot exhaust memory.
//!
//! Beyond a limit, the error has the kind [`io::ErrorKind::FileTooLarge`] and states the limit. The caller adds the
//! path, because it knows whether that may be shown.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

/// Size limit of the files that people write: configurations, JAAS files, passwords, workloads.
const MAX_TEXT_BYTES: u64 = 4 << 20;
/// Size limit of a streamed line, with its line ending. It leaves space for a command with the largest possible write.
const MAX_LINE_BYTES: u64 = 64 << 20;

/// As [`std::fs::read`], for a file that people write.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_at_most(path.as_ref(), MAX_TEXT_BYTES)
}

/// As [`std::fs::read_to_string`], for a file that people write.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(open(path.as_ref(), MAX_TEXT_BYTES)?)
}

/// Reads a file, pipe or device. It is an error if it has more than `max_bytes`.
pub fn read_at_most(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path, max_bytes)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Opens a file, pipe or device. A regular file with more than `max_bytes` is rejected without reading it.
pub fn open(path: &Path, max_bytes: u64) -> io::Result<LimitedFile> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.len() > max_bytes {
        return Err(too_large("the file", max_bytes));
    }
    Ok(LimitedFile { file: file.take(max_bytes.saturating_add(1)), max_bytes })
}

/// A file whose reads fail beyond its size limit. A pipe or a device has no length that could be checked in advance.
pub struct LimitedFile {
    /// Ends one byte beyond the limit.
    file: io::Take<File>,
    max_bytes: u64,
}

impl Read for LimitedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        if self.file.limit() == 0 { Err(too_large("the file", self.max_bytes)) } else { Ok(count) }
    }
}

/// As [`BufRead::lines`], with a size limit for each line. The caller must stop at the first error.
pub fn lines(reader: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    lines_of_at_most(reader, MAX_LINE_BYTES)
}

fn lines_of_at_most(mut reader: impl BufRead, max_bytes: u64) -> impl Iterator<Item = io::Result<String>> {
    std::iter::from_fn(move || {
        let mut limited = Read::take(&mut reader, max_bytes + 1);
        let line = BufRead::lines(&mut limited).next()?;
        Some(if limited.limit() == 0 { Err(too_large("a line", max_bytes)) } else { line })
    })
}

fn too_large(subject: &str, max_bytes: u64) -> io::Error {
    let limit = match max_bytes.trailing_zeros() {
        30.. => format!("{} GiB", max_bytes >> 30),
        20.. => format!("{} MiB", max_bytes >> 20),
        _ => format!("{max_bytes} bytes"),
    };
    io::Error::new(io::ErrorKind::FileTooLarge, format!("{subject} is too large (limit: {limit})"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::fd::AsRawFd;

    #[test]
    fn a_regular_file_may_reach_the_limit_but_not_exceed_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(MAX_TEXT_BYTES).unwrap();
        assert_eq!(read(file.path()).unwrap().len() as u64, MAX_TEXT_BYTES);
        file.as_file().set_len(MAX_TEXT_BYTES + 1).unwrap();
        let error = open(file.path(), MAX_TEXT_BYTES).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(error.to_string(), "the file is too large (limit: 4 MiB)");
    }

    #[test]
    fn size_limit_applies_to_a_pipe() {
        let read_pipe = |max_bytes| {
            let (reader, mut writer) = io::pipe().unwrap();
            writer.write_all(b"1234").unwrap();
            drop(writer);
            read_at_most(Path::new(&format!("/proc/self/fd/{}", reader.as_raw_fd())), max_bytes)
        };
        assert_eq!(read_pipe(4).unwrap(), b"1234");
        assert_eq!(read_pipe(3).unwrap_err().to_string(), "the file is too large (limit: 3 bytes)");
    }

    #[test]
    fn an_endless_device_is_rejected() {
        assert_eq!(read("/dev/zero").unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(read_to_string("/dev/zero").unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn size_limit_applies_to_each_line() {
        let read_lines = |text: &str| {
            let lines: io::Result<Vec<String>> = lines_of_at_most(text.as_bytes(), 4).collect();
            lines.map_err(|error| error.to_string())
        };
        assert_eq!(read_lines("abc\nde\r\n\nfghi").unwrap(), ["abc", "de", "", "fghi"]);
        assert_eq!(read_lines("abc\ndefgh").unwrap_err(), "a line is too large (limit: 4 bytes)");
    }
}
