//! The header of a file of transactions outside the log, as backups have them. See `docs/internals/formats.md`.

use crate::format::{header_crc, header_field, u32_at, u64_at};
use ringkeeper_protocol::ids::{WallMs, Zxid};

const MAGIC: &[u8; 8] = b"RK-FRAMS";
const VERSION: u32 = 1;
/// Length of the header in bytes.
pub const HEADER_LEN: usize = 64;

/// Byte positions of the fields that follow the common file header.
mod field {
    use core::ops::Range;

    pub(super) const PREV: Range<usize> = 16..24;
    pub(super) const LAST: Range<usize> = 24..32;
    pub(super) const FRAMES: Range<usize> = 32..40;
    pub(super) const BYTES: Range<usize> = 40..48;
    pub(super) const ENSEMBLE: Range<usize> = 48..56;
    pub(super) const WALL: Range<usize> = 56..64;
}

/// Describes the transactions in the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FramesHeader {
    /// The transaction before the first one in the file.
    pub prev: Zxid,
    /// The last transaction in the file.
    pub last: Zxid,
    /// Number of transactions.
    pub frames: u64,
    /// Their total length.
    pub bytes: u64,
    /// ID of the ensemble that committed them.
    pub ensemble: u64,
    /// Time of the last transaction.
    pub wall: WallMs,
}

impl FramesHeader {
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        let mut header = [0; HEADER_LEN];
        header[header_field::MAGIC].copy_from_slice(MAGIC);
        header[header_field::VERSION].copy_from_slice(&VERSION.to_le_bytes());
        header[field::PREV].copy_from_slice(&self.prev.0.to_le_bytes());
        header[field::LAST].copy_from_slice(&self.last.0.to_le_bytes());
        header[field::FRAMES].copy_from_slice(&self.frames.to_le_bytes());
        header[field::BYTES].copy_from_slice(&self.bytes.to_le_bytes());
        header[field::ENSEMBLE].copy_from_slice(&self.ensemble.to_le_bytes());
        header[field::WALL].copy_from_slice(&self.wall.0.to_le_bytes());
        let crc = header_crc(&header, HEADER_LEN);
        header[header_field::CRC].copy_from_slice(&crc.to_le_bytes());
        header
    }

    /// The text of an error is meant to follow the file's name.
    pub fn decode(header: &[u8; HEADER_LEN]) -> Result<FramesHeader, String> {
        if header[header_field::MAGIC] != *MAGIC {
            return Err("at offset 0: not a backup transaction file".to_owned());
        }
        if u32_at(header, header_field::CRC.start) != header_crc(header, HEADER_LEN) {
            return Err("at offset 0: header checksum mismatch".to_owned());
        }
        let version = u32_at(header, header_field::VERSION.start);
        if version != VERSION {
            return Err(format!("has format version {version}, but this release reads version {VERSION}"));
        }
        Ok(FramesHeader {
            prev: Zxid(u64_at(header, field::PREV.start)),
            last: Zxid(u64_at(header, field::LAST.start)),
            frames: u64_at(header, field::FRAMES.start),
            bytes: u64_at(header, field::BYTES.start),
            ensemble: u64_at(header, field::ENSEMBLE.start),
            wall: WallMs(u64_at(header, field::WALL.start) as i64),
        })
    }

    pub fn file_length(&self) -> u64 {
        HEADER_LEN as u64 + self.bytes
    }
}
