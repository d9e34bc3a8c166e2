//! Reads files that a user names, up to a size limit, so that a wrong path such as `/dev/zero` cannot exhaust memory.
//!
//! Beyond a limit, the error has the kind [`io::ErrorKind::FileTooLarge`] and states the limit. The caller adds the
//! path, because it knows whether that may be shown.
//!
//! [`decode`] turns the bytes into text, and never fails, because a comment may be in any encoding. Each parser
//! rejects the keys and values that are not text.

use encoding_rs::{Encoding, UTF_8, UTF_16LE};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, Read};
use std::ops::Range;
use std::path::Path;

/// Size limit of the files that people write: configurations, JAAS files, passwords, workloads.
const MAX_TEXT_BYTES: u64 = 4 << 20;
/// Size limit of a streamed line, with its line ending. It leaves space for a command with the largest possible write.
const MAX_LINE_BYTES: u64 = 64 << 20;
const NON_TEXT: [char; 2] = [char::REPLACEMENT_CHARACTER, '\0'];

/// As [`std::fs::read`], for a file that people write.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_at_most(path.as_ref(), MAX_TEXT_BYTES)
}

/// Reads and decodes a file that may have comments. The caller must check its keys and values with [`is_text`].
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&read(path)?).into_owned())
}

/// Reads a file that is a single value, such as a password. [`NotText`] has the kind [`io::ErrorKind::InvalidData`].
pub fn read_value(path: impl AsRef<Path>) -> io::Result<String> {
    let text = read_to_string(path)?;
    check_text(&text, 0..text.len()).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Invalid bytes become U+FFFD.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Returns false for a key or value with invalid bytes, or with NUL, as in UTF-16 without a byte order mark.
pub fn is_text(decoded: &str) -> bool {
    !decoded.contains(NON_TEXT)
}

/// As [`is_text`], for a part of a file.
pub fn check_text(decoded: &str, part: Range<usize>) -> Result<(), NotText> {
    let found = decoded.get(part.clone()).and_then(|text| text.find(NON_TEXT));
    found.map_or(Ok(()), |at| Err(NotText::at(decoded, part.start + at)))
}

/// Rejects NUL anywhere in a file. A crash can leave zeros, which would hide the lost lines in a comment.
pub fn check_no_nul(decoded: &str) -> Result<(), NotText> {
    decoded.find('\0').map_or(Ok(()), |at| Err(NotText::at(decoded, at)))
}

/// A key or value that is not text. It is not quoted, because it may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8 text")]
pub struct NotText {
    /// Counted from 1.
    pub line: usize,
}

impl NotText {
    /// The reason, for messages that name the line themselves.
    pub const REASON: &str = "the line is not UTF-8 text";
    pub const HINT: &str = "save the file as UTF-8, without NUL or U+FFFD";

    /// Returns the error for the line that has this byte of the text.
    pub fn at(decoded: &str, offset: usize) -> NotText {
        NotText { line: decoded.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1 }
    }

    pub fn with_hint(self) -> String {
        format!("{self}; {}", NotText::HINT)
    }
}

/// Replaces lines of a file, and keeps all its other bytes, even invalid ones. The ranges are in the text that
/// [`decode`] returns. They must be in order, and begin and end where a line begins or the text ends.
pub fn replace_lines(bytes: &[u8], replacements: &[(Range<usize>, String)]) -> Vec<u8> {
    let (encoding, mark_len) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    // The library does not encode UTF-16.
    let encode = |text: &str| -> Vec<u8> {
        if encoding == UTF_8 {
            text.as_bytes().to_vec()
        } else if encoding == UTF_16LE {
            text.encode_utf16().flat_map(u16::to_le_bytes).collect()
        } else {
            text.encode_utf16().flat_map(u16::to_be_bytes).collect()
        }
    };
    // Decoding neither adds nor drops a line break, so the lines of the text pair up with those of the bytes.
    let (text, line_breaks) = (decode(bytes), [encode("\n"), encode("\r")]);
    let unit_len = line_breaks[0].len();
    let in_text = text.match_indices(['\n', '\r']).map(|(at, _)| at + 1);
    let units = bytes[mark_len..].chunks(unit_len).enumerate();
    let in_bytes = units
        .filter(|(_, unit)| line_breaks.iter().any(|line_break| line_break.as_slice() == *unit))
        .map(|(index, _)| mark_len + (index + 1) * unit_len);
    let offsets: BTreeMap<usize, usize> =
        in_text.zip(in_bytes).chain([(0, mark_len), (text.len(), bytes.len())]).collect();

    let (mut replaced, mut copied_up_to) = (Vec::new(), 0);
    for (range, new) in replacements {
        replaced.extend_from_slice(&bytes[copied_up_to..offsets[&range.start]]);
        replaced.extend(encode(new));
        copied_up_to = offsets[&range.end];
    }
    replaced.extend_from_slice(&bytes[copied_up_to..]);
    replaced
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

/// As [`BufRead::lines`], but decoded as by [`decode`], and with a size limit for each line. The caller must stop at
/// the first error.
pub fn lines(reader: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    lines_of_at_most(reader, MAX_LINE_BYTES)
}

fn lines_of_at_most(mut reader: impl BufRead, max_bytes: u64) -> impl Iterator<Item = io::Result<String>> {
    let mut decoder = UTF_8.new_decoder();
    let (mut pending, mut is_at_end) = (String::new(), false);
    std::iter::from_fn(move || {
        let mut line_break = pending.find('\n');
        while line_break.is_none() && !is_at_end && max_bytes >= pending.len() as u64 {
            let bytes = match reader.fill_buf() {
                Ok(bytes) => bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Some(Err(error)),
            };
            is_at_end = bytes.is_empty();
            let capacity = decoder.max_utf8_buffer_length(bytes.len()).expect("a buffer is far smaller than memory");
            let mut chunk = String::with_capacity(capacity);
            let (_, consumed, _) = decoder.decode_to_string(bytes, &mut chunk, is_at_end);
            reader.consume(consumed);
            line_break = chunk.find('\n').map(|at| pending.len() + at);
            pending.push_str(&chunk);
        }
        let length = line_break.map_or(pending.len(), |at| at + 1);
        if length as u64 > max_bytes {
            return Some(Err(too_large("a line", max_bytes)));
        }
        let line = pending[..length].lines().next()?.to_owned();
        pending.drain(..length);
        Some(Ok(line))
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
    fn a_value_that_is_not_text_is_rejected_with_its_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read_back = |bytes: &[u8]| {
            std::fs::write(file.path(), bytes).unwrap();
            read_value(file.path()).map_err(|error| error.to_string())
        };
        for bytes in ["grün".as_bytes(), "\u{feff}grün".as_bytes(), b"\xff\xfeg\0r\0\xfc\0n\0"] {
            assert_eq!(read_back(bytes).unwrap(), "grün");
        }
        assert_eq!(read_back(b"a\ngr\xfcn").unwrap_err(), "line 2 is not UTF-8 text");
        assert_eq!(read_back(b"a\0b\0").unwrap_err(), "line 1 is not UTF-8 text");
    }

    #[test]
    fn replacing_a_line_keeps_all_other_bytes() {
        let cases: [[&[u8]; 4]; 4] = [
            [b"#\xfc\xe2\x82\r\n", b"a\n", b"b\n", b"#\xf0"],
            [b"\xef\xbb\xbf", b"a\n", b"b\n", b""],
            // A lone surrogate, and a character that has the byte of a line feed.
            [b"\xff\xfe#\0\0\xd8\n\0", b"a\0\n\0", b"b\0\n\0", b"#\0\n\x01"],
            [b"\xfe\xff\0#\x01\n\xd8\0\0\r", b"\0a\0\n", b"\0b\0\n", b"\0"],
        ];
        for [head, old, new, tail] in cases {
            let bytes = [head, old, tail].concat();
            let start = decode(&bytes).find('a').unwrap();
            assert_eq!(replace_lines(&bytes, &[(start..start + 2, "b\n".to_owned())]), [head, new, tail].concat());
        }
    }

    #[test]
    fn streamed_lines_are_decoded_like_a_file() {
        let streams: [&[u8]; 2] = [b"\xef\xbb\xbf\xc3\xa4\r\n\xfc", b"\xff\xfe\xe4\0\r\0\n\0\0\xd8"];
        for bytes in streams {
            let read_lines: io::Result<Vec<String>> = lines(io::BufReader::with_capacity(1, bytes)).collect();
            assert_eq!(read_lines.unwrap(), ["ä", "\u{fffd}"]);
        }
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
