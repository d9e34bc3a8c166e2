//! Decompresses snapshots (`snapshot.compression.method`). The file's extension identifies the method.

use flate2::bufread::MultiGzDecoder;
use std::io::{self, BufRead, BufReader, Cursor, Read};

/// Bytes read at once.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

/// Returns the content of a snapshot file, decompressed if its name ends in `.gz` or `.snappy`.
///
/// Source: `SnapStream.getInputStream`.
pub fn decompressed<'a>(name: &str, file: impl Read + 'a) -> Box<dyn BufRead + 'a> {
    let file = BufReader::with_capacity(BUFFER_BYTES, file);
    match name.rsplit_once('.') {
        Some((_, "gz")) => Box::new(BufReader::with_capacity(BUFFER_BYTES, MultiGzDecoder::new(file))),
        Some((_, "snappy")) => Box::new(BufReader::with_capacity(BUFFER_BYTES, Snappy::new(file))),
        _ => Box::new(file),
    }
}

/// The only version of the stream format.
const SNAPPY_VERSION: u32 = 1;
const SNAPPY_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
/// Largest accepted chunk after decompression. Java's library writes chunks of 32 KiB, unless its buffer is configured.
const MAX_CHUNK_BYTES: usize = 64 << 20;

/// The stream format of Java's Snappy library: a header of 16 bytes (magic, version, oldest version that reads it),
/// then chunks, each a big-endian length and that many bytes of raw Snappy. Not the framing format of Snappy itself.
///
/// Source: `SnappyInputStream` (xerial snappy-java).
struct Snappy<R> {
    reader: R,
    has_read_header: bool,
    chunk: Cursor<Vec<u8>>,
}

impl<R: BufRead> Snappy<R> {
    fn new(reader: R) -> Snappy<R> {
        Snappy { reader, has_read_header: false, chunk: Cursor::default() }
    }

    /// Reads the next chunk, which may be empty. Returns false at the end of the stream.
    fn read_chunk(&mut self) -> io::Result<bool> {
        if !self.has_read_header {
            let mut header = [0; 16];
            self.reader.read_exact(&mut header)?;
            if header[..8] != *SNAPPY_MAGIC || header[12..16] != SNAPPY_VERSION.to_be_bytes() {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "not a snappy stream of a supported version"));
            }
            self.has_read_header = true;
        }
        self.chunk = Cursor::default();
        if self.reader.fill_buf()?.is_empty() {
            return Ok(false);
        }
        let mut len = [0; 4];
        self.reader.read_exact(&mut len)?;
        let len = u32::from_be_bytes(len) as usize;
        let mut compressed = Vec::new();
        self.reader.by_ref().take(len as u64).read_to_end(&mut compressed)?;
        if compressed.len() < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let invalid_data = |e: snap::Error| io::Error::new(io::ErrorKind::InvalidData, e.to_string());
        if snap::raw::decompress_len(&compressed).map_err(invalid_data)? > MAX_CHUNK_BYTES {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid chunk length"));
        }
        self.chunk = Cursor::new(snap::raw::Decoder::new().decompress_vec(&compressed).map_err(invalid_data)?);
        Ok(true)
    }
}

impl<R: BufRead> Read for Snappy<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.chunk.fill_buf()?.is_empty() {
            if !self.read_chunk()? {
                return Ok(0);
            }
        }
        self.chunk.read(buf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_snappy_chunk_does_not_end_the_stream() {
        let version = SNAPPY_VERSION.to_be_bytes();
        let mut file = [&SNAPPY_MAGIC[..], &version, &version].concat();
        for chunk in ["ab", "", "c"] {
            let compressed = snap::raw::Encoder::new().compress_vec(chunk.as_bytes()).unwrap();
            file.extend((compressed.len() as u32).to_be_bytes());
            file.extend(compressed);
        }
        assert_eq!(io::read_to_string(decompressed("snapshot.1.snappy", &file[..])).unwrap(), "abc");
    }
}
