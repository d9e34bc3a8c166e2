//! The header of a file of transactions outside the log, as backups have them. See `docs/internals/formats.md`.

use ringkeeper_protocol::ids::{WallMs, Zxid};

const MAGIC: &[u8; 8] = b"RK-FRAMS";
const VERSION: u32 = 1;
/// Length of the header in bytes.
pub const HEADER: usize = 64;

/// The fields of the header, in their stored order. They follow the magic number, the version and the checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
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

/// Returns the checksum of all bytes except 12..16, where it is stored.
fn crc(header: &[u8; HEADER]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header[..12]), &header[16..])
}

impl Head {
    pub fn encode(&self) -> [u8; HEADER] {
        let mut header = [0; HEADER];
        header[..8].copy_from_slice(MAGIC);
        header[8..12].copy_from_slice(&VERSION.to_le_bytes());
        let fields = [self.prev.0, self.last.0, self.frames, self.bytes, self.ensemble, self.wall.0 as u64];
        for (field, bytes) in fields.iter().zip(header[16..].chunks_exact_mut(8)) {
            bytes.copy_from_slice(&field.to_le_bytes());
        }
        let crc = crc(&header);
        header[12..16].copy_from_slice(&crc.to_le_bytes());
        header
    }

    pub fn decode(header: &[u8; HEADER]) -> Result<Head, String> {
        if header[..8] != *MAGIC {
            return Err("at offset 0: not a backup transaction file".to_owned());
        }
        let u32_at = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        if u32_at(12) != crc(header) {
            return Err("at offset 0: header checksum mismatch".to_owned());
        }
        let version = u32_at(8);
        if version != VERSION {
            return Err(format!("has format version {version}, but this release reads version {VERSION}"));
        }
        let u64_at = |at: usize| u64::from(u32_at(at)) | u64::from(u32_at(at + 4)) << 32;
        Ok(Head {
            prev: Zxid(u64_at(16)),
            last: Zxid(u64_at(24)),
            frames: u64_at(32),
            bytes: u64_at(40),
            ensemble: u64_at(48),
            wall: WallMs(u64_at(56) as i64),
        })
    }

    pub fn file_length(&self) -> u64 {
        HEADER as u64 + self.bytes
    }
}
