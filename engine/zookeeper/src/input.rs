//! Reads the format of ZooKeeper's archives: big-endian integers, and strings and buffers that begin with their length.
//!
//! Source: `BinaryInputArchive`.

use crate::error::FileError;
use ringkeeper_core::acl::Acl;
use simd_adler32::Adler32;
use std::io::{self, BufRead, Cursor, Read};

/// Largest capacity reserved for a vector before its elements are read: the stated length may be wrong.
const MAX_PREALLOCATED_ELEMENTS: usize = 64;

/// A stream with its offset and a checksum of all bytes read.
pub(crate) struct Input<R> {
    /// Bytes that were put back. They come before those of `reader`.
    put_back: Cursor<Vec<u8>>,
    reader: R,
    /// Name of the stream in error messages.
    file: String,
    /// Offset of the next byte.
    offset: u64,
    adler: Adler32,
}

impl<'a> Input<&'a [u8]> {
    /// Returns the bytes that were never read.
    pub fn rest(&self) -> &'a [u8] {
        self.reader
    }
}

impl<R: BufRead> Input<R> {
    /// `offset` is the stream's offset in `file`.
    pub fn new(reader: R, file: &str, offset: u64) -> Input<R> {
        Input { put_back: Cursor::default(), reader, file: file.to_owned(), offset, adler: Adler32::new() }
    }

    /// Puts back the last bytes that were read. Any that were put back earlier must have been read again. The checksum
    /// is not rewound.
    pub fn put_back(&mut self, bytes: Vec<u8>) {
        self.offset -= bytes.len() as u64;
        self.put_back = Cursor::new(bytes);
    }

    pub fn offset(&self) -> u64 {
        self.offset
    }

    pub fn file(&self) -> &str {
        &self.file
    }

    /// Adler-32 of everything so far.
    pub fn checksum(&self) -> Adler32 {
        self.adler.clone()
    }

    pub fn corrupt(&self, reason: impl Into<String>) -> FileError {
        self.corrupt_at(self.offset, reason)
    }

    pub fn corrupt_at(&self, offset: u64, reason: impl Into<String>) -> FileError {
        FileError::Damaged { file: self.file.clone(), offset, reason: reason.into() }
    }

    fn read_error(&self, source: io::Error) -> FileError {
        match source.kind() {
            io::ErrorKind::UnexpectedEof => self.corrupt("unexpected end of file"),
            // Decompressors report corrupt bytes this way.
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
                self.corrupt(format!("decompression failed: {source}"))
            }
            _ => FileError::Io { file: self.file.clone(), source },
        }
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        let mut bytes = [0; N];
        self.put_back
            .by_ref()
            .chain(&mut self.reader)
            .read_exact(&mut bytes)
            .map_err(|source| self.read_error(source))?;
        self.advance(&bytes);
        Ok(bytes)
    }

    fn advance(&mut self, bytes: &[u8]) {
        self.offset += bytes.len() as u64;
        self.adler.write(bytes);
    }

    /// Reads at most `len` bytes: fewer if the stream ends before. Allocates memory only for bytes that exist.
    pub fn read_up_to(&mut self, len: u64) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        let read = self.put_back.by_ref().chain(&mut self.reader).take(len).read_to_end(&mut bytes);
        read.map_err(|source| self.read_error(source))?;
        self.advance(&bytes);
        Ok(bytes)
    }

    fn bytes(&mut self, len: usize) -> Result<Vec<u8>, FileError> {
        let start = self.offset;
        let bytes = self.read_up_to(len as u64)?;
        if bytes.len() < len {
            return Err(self.corrupt_at(start, format!("expected {len} bytes, found {}", bytes.len())));
        }
        Ok(bytes)
    }

    pub fn bool(&mut self) -> Result<bool, FileError> {
        self.array().map(|[byte]| byte != 0)
    }

    pub fn int(&mut self) -> Result<i32, FileError> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn long(&mut self) -> Result<i64, FileError> {
        self.array().map(i64::from_be_bytes)
    }

    /// A length or a count; -1 stands for null.
    fn read_len(&mut self) -> Result<Option<usize>, FileError> {
        let start = self.offset;
        match self.int()? {
            -1 => Ok(None),
            len => usize::try_from(len).map(Some).map_err(|_| self.corrupt_at(start, format!("invalid length {len}"))),
        }
    }

    pub fn buffer(&mut self) -> Result<Option<Vec<u8>>, FileError> {
        self.read_len()?.map(|len| self.bytes(len)).transpose()
    }

    /// Null reads as empty: ZooKeeper never writes a null string.
    pub fn string(&mut self) -> Result<String, FileError> {
        let start = self.offset;
        let bytes = self.buffer()?.unwrap_or_default();
        match String::from_utf8(bytes) {
            Ok(text) => Ok(text),
            Err(error) => {
                decode_cesu8(error.as_bytes()).ok_or_else(|| self.corrupt_at(start, "string is not valid UTF-8"))
            }
        }
    }

    pub fn vector<T>(
        &mut self,
        mut element: impl FnMut(&mut Input<R>) -> Result<T, FileError>,
    ) -> Result<Option<Vec<T>>, FileError> {
        let Some(count) = self.read_len()? else { return Ok(None) };
        let mut elements = Vec::with_capacity(count.min(MAX_PREALLOCATED_ELEMENTS));
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(Some(elements))
    }

    /// An access control list; `None` for null.
    pub fn acl(&mut self) -> Result<Option<Vec<Acl>>, FileError> {
        self.vector(|input| {
            let perms = input.int()?;
            let (scheme, id) = (input.string()?, input.string()?);
            Ok(Acl::new(perms, &scheme, &id))
        })
    }
}

/// Decodes text in which Java wrote a character beyond U+FFFF as two surrogates of three bytes each. A lone surrogate
/// becomes U+FFFD. Returns `None` for any other invalid UTF-8.
///
/// Source: `BinaryOutputArchive.stringToByteBuffer`.
fn decode_cesu8(bytes: &[u8]) -> Option<String> {
    let (mut text, mut rest) = (String::new(), bytes);
    loop {
        let valid_len = std::str::from_utf8(rest).map_or_else(|error| error.valid_up_to(), str::len);
        let (utf8, undecoded) = rest.split_at(valid_len);
        text.push_str(std::str::from_utf8(utf8).ok()?);
        if undecoded.is_empty() {
            return Some(text);
        }
        let (first, after) = surrogate(undecoded)?;
        let pair = surrogate(after)
            .and_then(|(second, after)| Some((char::decode_utf16([first, second]).next()?.ok()?, after)));
        let (character, after) = pair.unwrap_or((char::REPLACEMENT_CHARACTER, after));
        text.push(character);
        rest = after;
    }
}

/// Returns the surrogate at the beginning of the bytes, and the bytes after it.
fn surrogate(bytes: &[u8]) -> Option<(u16, &[u8])> {
    match bytes {
        [0xED, high @ 0xA0..=0xBF, low @ 0x80..=0xBF, after @ ..] => {
            Some((0xD000 | u16::from(high & 0x3F) << 6 | u16::from(low & 0x3F), after))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_surrogate_pairs_are_decoded() {
        let read = |bytes: &[u8]| {
            let bytes = [&(bytes.len() as i32).to_be_bytes()[..], bytes].concat();
            Input::new(&bytes[..], "file", 0).string().ok()
        };
        // U+1F511 as Java writes it, between other letters, and in regular UTF-8.
        let key = b"\xED\xA0\xBD\xED\xB4\x91";
        assert_eq!(read(&["ü".as_bytes(), key, b"x", key].concat()).as_deref(), Some("ü\u{1F511}x\u{1F511}"));
        assert_eq!(read("\u{1F511}".as_bytes()).as_deref(), Some("\u{1F511}"));
        assert_eq!(read(&key[..3]).as_deref(), Some("\u{FFFD}"));
        assert_eq!(read(&[&key[3..], key].concat()).as_deref(), Some("\u{FFFD}\u{1F511}"));
        for invalid_data in [&b"\xFF"[..], b"a\xED\xA0", b"\xC0\x80"] {
            assert_eq!(read(invalid_data), None, "{invalid_data:?}");
        }
    }
}
