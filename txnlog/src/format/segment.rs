//! What identifies a segment file: its name, and the header that must match it.

use super::{BLOCK, BlockBuf, header_block, header_crc, header_field, parse_numbered_name, u32_at, u64_at};
use crate::error::{Corruption, OpenError};

pub const SEGMENT_VERSION: u32 = 1;

const SEGMENT_MAGIC: &[u8; 8] = b"RK-SEGMT";
/// Bytes of the segment header that its checksum covers: one sector.
const CHECKSUMMED_BYTES: usize = 512;

/// Byte positions of the fields that follow the common file header.
mod field {
    use core::ops::Range;

    pub(super) const GENERATION: Range<usize> = 16..24;
    pub(super) const SEQUENCE: Range<usize> = 24..32;
    pub(super) const LEN: Range<usize> = 32..40;
}

/// File name of a segment: `segment.` and its sequence number in 16 hexadecimal digits.
pub fn segment_name(sequence: u64) -> String {
    format!("segment.{sequence:016x}")
}

/// Name of a segment that is being prepared: never read by recovery.
pub fn segment_tmp_name(sequence: u64) -> String {
    format!("segment.{sequence:016x}.tmp")
}

pub fn segment_sequence(name: &str) -> Option<u64> {
    parse_numbered_name(name, "segment.")
}

/// First block of a segment file. On the disk before the file gets its final name, and rewritten under it only if
/// recovery finds it corrupt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentHeader {
    /// Number of this use of the file: random enough that no client can guess it. Seeds all checksums of batches.
    pub generation: u64,
    /// Position of the segment in the log; equals the number in the name.
    pub sequence: u64,
    /// Length of the file, with this header.
    pub len: u64,
}

impl SegmentHeader {
    pub fn encode(&self) -> BlockBuf {
        header_block(SEGMENT_MAGIC, SEGMENT_VERSION, CHECKSUMMED_BYTES, |block| {
            block[field::GENERATION].copy_from_slice(&self.generation.to_le_bytes());
            block[field::SEQUENCE].copy_from_slice(&self.sequence.to_le_bytes());
            block[field::LEN].copy_from_slice(&self.len.to_le_bytes());
        })
    }

    /// Returns the length of the whole blocks. Only a file that was damaged ends with a part of one.
    pub(crate) fn usable_len(&self) -> u64 {
        self.len - self.len % BLOCK as u64
    }

    /// Reads the first block of the file called `name`, whose length is `file_len`.
    ///
    /// # Errors
    /// A segment gets its name only after its header is on the disk, so any fault here is corruption, except an unknown
    /// format version.
    pub fn parse(block: &[u8], name: &str, file_len: u64) -> Result<SegmentHeader, OpenError> {
        let header = SegmentHeader::parse_any_len(block, name)?;
        if header.len != file_len {
            let description = format!("segment should have {} bytes, the file has {file_len}", header.len);
            return Err(Corruption::new(name, 0, description).into());
        }
        Ok(header)
    }

    /// Like [`SegmentHeader::parse`], for a file of any length.
    pub(crate) fn parse_any_len(block: &[u8], name: &str) -> Result<SegmentHeader, OpenError> {
        let corrupt = |description: String| OpenError::Corrupt(Corruption::new(name, 0, description));
        if block.len() < BLOCK {
            return Err(corrupt(format!("segment file of {} bytes is shorter than its header", block.len())));
        }
        if block[header_field::MAGIC] != *SEGMENT_MAGIC {
            return Err(corrupt("not a segment header".into()));
        }
        let (stored, computed) = (u32_at(block, header_field::CRC.start), header_crc(block, CHECKSUMMED_BYTES));
        if stored != computed {
            return Err(corrupt(format!(
                "segment header checksum mismatch: stored {stored:08x}, computed {computed:08x}"
            )));
        }
        let version = u32_at(block, header_field::VERSION.start);
        if version != SEGMENT_VERSION {
            return Err(OpenError::Version { file: name.into(), version, known: SEGMENT_VERSION });
        }
        let header = SegmentHeader {
            generation: u64_at(block, field::GENERATION.start),
            sequence: u64_at(block, field::SEQUENCE.start),
            len: u64_at(block, field::LEN.start),
        };
        if Some(header.sequence) != segment_sequence(name) {
            return Err(corrupt(format!(
                "the segment header has a different sequence number, {:016x}",
                header.sequence
            )));
        }
        Ok(header)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_segment_names_are_parsed() {
        assert_eq!(segment_name(0x2a), "segment.000000000000002a");
        assert_eq!(segment_sequence("segment.000000000000002a"), Some(0x2a));
        for other in ["segment.2a", "segment.000000000000002A", "segment.000000000000002a.tmp", "log.1", "segment."] {
            assert_eq!(segment_sequence(other), None, "{other}");
        }
    }

    #[test]
    fn every_flipped_bit_of_a_segment_header_is_detected() {
        let header = SegmentHeader { generation: 9, sequence: 0x2a, len: 65536 };
        let mut block = header.encode();
        let name = segment_name(0x2a);
        assert_eq!(SegmentHeader::parse(&block, &name, 65536).unwrap(), header);
        for bit in 0..CHECKSUMMED_BYTES * 8 {
            block[bit / 8] ^= 1 << (bit % 8);
            assert!(SegmentHeader::parse(&block, &name, 65536).is_err(), "bit {bit}");
            block[bit / 8] ^= 1 << (bit % 8);
        }
        assert!(SegmentHeader::parse(&block, &segment_name(0x2b), 65536).is_err());
        assert!(SegmentHeader::parse(&block, &name, 65535).is_err());
    }
}
