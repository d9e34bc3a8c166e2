//! Reads the format of ZooKeeper's archives: big-endian integers, and strings and buffers that begin with their length.
//!
//! Source: `BinaryInputArchive`.

use crate::snapshot::FileError;
use flate2::bufread::MultiGzDecoder;
use ringkeeper_core::acl::Acl;
use simd_adler32::Adler32;
use std::io::{self, BufRead, BufReader, Cursor, Read};

/// Largest capacity reserved for a vector before its elements are read: the stated length may be wrong.
const TRUSTED_ELEMENTS: usize = 64;

/// A stream with its offset and a checksum of all bytes read.
pub(crate) struct Input<R> {
    /// Bytes that were put back. They come before those of `from`.
    put_back: Cursor<Vec<u8>>,
    from: R,
    file: String,
    at: u64,
    adler: Adler32,
}

impl<'a> Input<&'a [u8]> {
    /// Returns the bytes that were never read.
    pub fn rest(&self) -> &'a [u8] {
        self.from
    }
}

impl<R: BufRead> Input<R> {
    /// `at` is the stream's offset in `file`.
    pub fn new(from: R, file: &str, at: u64) -> Input<R> {
        Input { put_back: Cursor::default(), from, file: file.to_owned(), at, adler: Adler32::new() }
    }

    /// Puts back the last bytes that were read.
    pub fn unread(&mut self, bytes: Vec<u8>) {
        self.at -= bytes.len() as u64;
        self.put_back = Cursor::new(bytes);
    }

    pub fn at(&self) -> u64 {
        self.at
    }

    pub fn file(&self) -> &str {
        &self.file
    }

    /// Adler-32 of everything so far.
    pub fn sum(&self) -> Adler32 {
        self.adler.clone()
    }

    pub fn damaged(&self, what: impl Into<String>) -> FileError {
        self.damaged_at(self.at, what)
    }

    pub fn damaged_at(&self, offset: u64, what: impl Into<String>) -> FileError {
        FileError::Damaged { file: self.file.clone(), offset, what: what.into() }
    }

    fn failed(&self, source: io::Error) -> FileError {
        match source.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("unexpected end of file"),
            // Decompressors report corrupt bytes this way.
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
                self.damaged(format!("decompression failed: {source}"))
            }
            _ => FileError::Io { file: self.file.clone(), source },
        }
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        let mut bytes = [0; N];
        self.put_back.by_ref().chain(&mut self.from).read_exact(&mut bytes).map_err(|source| self.failed(source))?;
        self.took(&bytes);
        Ok(bytes)
    }

    fn took(&mut self, bytes: &[u8]) {
        self.at += bytes.len() as u64;
        self.adler.write(bytes);
    }

    /// Reads at most `len` bytes: fewer if the stream ends before. Allocates memory only for bytes that exist.
    pub fn up_to(&mut self, len: u64) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        let read = self.put_back.by_ref().chain(&mut self.from).take(len).read_to_end(&mut bytes);
        read.map_err(|source| self.failed(source))?;
        self.took(&bytes);
        Ok(bytes)
    }

    fn bytes(&mut self, len: usize) -> Result<Vec<u8>, FileError> {
        let start = self.at;
        let bytes = self.up_to(len as u64)?;
        if bytes.len() < len {
            return Err(self.damaged_at(start, format!("expected {len} bytes, found {}", bytes.len())));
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
    fn len(&mut self) -> Result<Option<usize>, FileError> {
        let start = self.at;
        match self.int()? {
            -1 => Ok(None),
            len => usize::try_from(len).map(Some).map_err(|_| self.damaged_at(start, format!("invalid length {len}"))),
        }
    }

    pub fn buffer(&mut self) -> Result<Option<Vec<u8>>, FileError> {
        self.len()?.map(|len| self.bytes(len)).transpose()
    }

    /// Null reads as empty: ZooKeeper never writes a null string.
    pub fn string(&mut self) -> Result<String, FileError> {
        let start = self.at;
        let bytes = self.buffer()?.unwrap_or_default();
        match String::from_utf8(bytes) {
            Ok(text) => Ok(text),
            Err(error) => javas(error.as_bytes()).ok_or_else(|| self.damaged_at(start, "string is not valid UTF-8")),
        }
    }

    pub fn vector<T>(
        &mut self,
        mut element: impl FnMut(&mut Input<R>) -> Result<T, FileError>,
    ) -> Result<Option<Vec<T>>, FileError> {
        let Some(count) = self.len()? else { return Ok(None) };
        let mut elements = Vec::with_capacity(count.min(TRUSTED_ELEMENTS));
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
/// becomes U+FFFD.
///
/// Source: `BinaryOutputArchive.stringToByteBuffer`.
fn javas(bytes: &[u8]) -> Option<String> {
    let (mut text, mut rest) = (String::new(), bytes);
    loop {
        let valid = std::str::from_utf8(rest).map_or_else(|error| error.valid_up_to(), str::len);
        let (good, other) = rest.split_at(valid);
        text.push_str(std::str::from_utf8(good).ok()?);
        if other.is_empty() {
            return Some(text);
        }
        let (first, behind) = surrogate(other)?;
        let pair = surrogate(behind)
            .and_then(|(second, behind)| Some((char::decode_utf16([first, second]).next()?.ok()?, behind)));
        let (character, behind) = pair.unwrap_or((char::REPLACEMENT_CHARACTER, behind));
        text.push(character);
        rest = behind;
    }
}

/// Returns the surrogate at the beginning of the bytes, and the bytes after it.
fn surrogate(bytes: &[u8]) -> Option<(u16, &[u8])> {
    match bytes {
        [0xED, high @ 0xA0..=0xBF, low @ 0x80..=0xBF, behind @ ..] => {
            Some((0xD000 | u16::from(high & 0x3F) << 6 | u16::from(low & 0x3F), behind))
        }
        _ => None,
    }
}

// Decompression of whole snapshots (`snapshot.compression.method`). The file name shows the method.

/// Bytes read at once.
const BUFFER: usize = 256 << 10;

/// Returns the content of a snapshot file, decompressed if its name ends in `.gz` or `.snappy`.
///
/// Source: `SnapStream.getInputStream`.
pub fn decompressed<'a>(name: &str, file: impl Read + 'a) -> Box<dyn BufRead + 'a> {
    let file = BufReader::with_capacity(BUFFER, file);
    match name.rsplit_once('.') {
        Some((_, "gz")) => Box::new(BufReader::with_capacity(BUFFER, MultiGzDecoder::new(file))),
        Some((_, "snappy")) => Box::new(BufReader::with_capacity(BUFFER, Snappy::new(file))),
        _ => Box::new(file),
    }
}

const MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
/// Largest accepted chunk. Java's library writes chunks of 32 KiB, unless its buffer is configured.
const MAX_CHUNK: usize = 64 << 20;

/// The stream format of Java's Snappy library: a header of 16 bytes (magic, version, oldest version that reads it),
/// then chunks, each a big-endian length and that many bytes of raw Snappy. Not the framing format of Snappy itself.
///
/// Source: `SnappyInputStream` (xerial snappy-java).
struct Snappy<R> {
    from: R,
    begun: bool,
    chunk: Cursor<Vec<u8>>,
}

impl<R: BufRead> Snappy<R> {
    fn new(from: R) -> Snappy<R> {
        Snappy { from, begun: false, chunk: Cursor::default() }
    }

    /// Reads the next chunk; it is empty at the end of the stream.
    fn next(&mut self) -> io::Result<()> {
        if !self.begun {
            let mut header = [0; 16];
            self.from.read_exact(&mut header)?;
            if header[..8] != *MAGIC || header[12..16] != [0, 0, 0, 1] {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "not a snappy stream of a supported version"));
            }
            self.begun = true;
        }
        self.chunk = Cursor::default();
        if self.from.fill_buf()?.is_empty() {
            return Ok(());
        }
        let mut len = [0; 4];
        self.from.read_exact(&mut len)?;
        let len = u32::from_be_bytes(len) as usize;
        let mut compressed = Vec::new();
        self.from.by_ref().take(len as u64).read_to_end(&mut compressed)?;
        if compressed.len() < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let bad = |e: snap::Error| io::Error::new(io::ErrorKind::InvalidData, e.to_string());
        if snap::raw::decompress_len(&compressed).map_err(bad)? > MAX_CHUNK {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid chunk length"));
        }
        self.chunk = Cursor::new(snap::raw::Decoder::new().decompress_vec(&compressed).map_err(bad)?);
        Ok(())
    }
}

impl<R: BufRead> Read for Snappy<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.chunk.fill_buf()?.is_empty() {
            self.next()?;
        }
        self.chunk.read(buf)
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
        for bad in [&b"\xFF"[..], b"a\xED\xA0", b"\xC0\x80"] {
            assert_eq!(read(bad), None, "{bad:?}");
        }
    }
}
