//! The header of a batch, the unit in which the log writes to a segment.

use super::{BLOCK, padded, u32_at, u64_at};
use ringkeeper_protocol::checksum::{append, crc32c};
use ringkeeper_protocol::frame::{ALIGN as FRAME_ALIGN, HEADER_LEN as FRAME_HEADER};
use ringkeeper_protocol::ids::Zxid;

/// Bytes of a batch header, at the start of the batch's first block.
pub const BATCH_HEADER: usize = 64;
const BATCH_MAGIC: &[u8; 3] = b"RKB";

/// Byte positions of the header fields.
mod field {
    use core::ops::Range;

    pub(super) const MAGIC: Range<usize> = 0..3;
    pub(super) const KIND: usize = 3;
    pub(super) const CRC: Range<usize> = 4..8;
    pub(super) const PAYLOAD_CRC: Range<usize> = 8..12;
    pub(super) const PAYLOAD: Range<usize> = 12..16;
    pub(super) const FRAMES: Range<usize> = 16..20;
    pub(super) const UNSYNCED: Range<usize> = 20..24;
    pub(super) const GENERATION: Range<usize> = 24..32;
    pub(super) const SEQUENCE: Range<usize> = 32..40;
    pub(super) const PREV: Range<usize> = 40..48;
    pub(super) const COMMITTED: Range<usize> = 48..56;
    pub(super) const LAST: Range<usize> = 56..64;
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[repr(u8)]
pub enum BatchKind {
    /// Transactions.
    Frames = 1,
    /// An empty batch, which proves that everything before it was durable.
    #[default]
    Seal = 2,
    /// A truncation marker, first in its segment: in the earlier segments, only transactions through `prev` are valid.
    Cut = 3,
    /// First in its segment: everything before it is discarded, and the state continues from a snapshot of `prev`.
    Restart = 4,
}

/// The first 64 bytes of a batch. It exists only in the local log; the frames after it are the same on all servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchHeader {
    pub kind: BatchKind,
    /// Generation of the segment. It distinguishes this batch from leftovers of an earlier use of the file.
    pub generation: u64,
    /// Number of the batch in the whole log, without gaps.
    pub sequence: u64,
    /// Number of batches directly before this one that were not known to be durable when it was written.
    pub unsynced: u32,
    /// Last transaction before the batch.
    pub prev: Zxid,
    /// Last transaction; `prev` if there is none.
    pub last: Zxid,
    /// Newest transaction that was known to be committed when the batch was made, not above `last`. A leader may still
    /// truncate later ones.
    pub committed: Zxid,
    /// Number of frames.
    pub frames: u32,
    /// Bytes of the frames.
    pub payload: u32,
    /// CRC-32C of the payload, seeded with the generation.
    pub payload_crc: u32,
}

/// Reason why a block does not start a batch of the segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoBatch {
    /// Only zeros.
    Blank,
    /// Something else: an earlier use of the file, the inside of a batch, or a torn or corrupt header.
    Foreign,
}

/// Seed of all checksums in a generation.
pub fn seed(generation: u64) -> u32 {
    crc32c(&generation.to_le_bytes())
}

impl BatchHeader {
    /// Bytes that the batch takes in its segment.
    pub fn padded_len(&self) -> u64 {
        padded(BATCH_HEADER + self.payload as usize) as u64
    }

    /// Every batch before this number was durable when this one was written.
    pub fn durable_before(&self) -> u64 {
        self.sequence.saturating_sub(u64::from(self.unsynced))
    }

    /// Writes the header over the first 64 bytes of `out`.
    pub fn encode(&self, out: &mut [u8]) {
        out[field::MAGIC].copy_from_slice(BATCH_MAGIC);
        out[field::KIND] = self.kind as u8;
        out[field::PAYLOAD_CRC].copy_from_slice(&self.payload_crc.to_le_bytes());
        out[field::PAYLOAD].copy_from_slice(&self.payload.to_le_bytes());
        out[field::FRAMES].copy_from_slice(&self.frames.to_le_bytes());
        out[field::UNSYNCED].copy_from_slice(&self.unsynced.to_le_bytes());
        out[field::GENERATION].copy_from_slice(&self.generation.to_le_bytes());
        out[field::SEQUENCE].copy_from_slice(&self.sequence.to_le_bytes());
        out[field::PREV].copy_from_slice(&self.prev.0.to_le_bytes());
        out[field::COMMITTED].copy_from_slice(&self.committed.0.to_le_bytes());
        out[field::LAST].copy_from_slice(&self.last.0.to_le_bytes());
        let crc = batch_header_crc(out, self.generation);
        out[field::CRC].copy_from_slice(&crc.to_le_bytes());
    }

    /// Reads the header at the start of `block` if it belongs to `generation`. The payload is not looked at.
    pub fn parse(block: &[u8], generation: u64) -> Result<BatchHeader, NoBatch> {
        let header = BatchHeader::parse_any(block)?;
        if header.generation == generation { Ok(header) } else { Err(NoBatch::Foreign) }
    }

    /// Like [`BatchHeader::parse`], for any generation.
    pub(crate) fn parse_any(block: &[u8]) -> Result<BatchHeader, NoBatch> {
        if block[field::MAGIC] != *BATCH_MAGIC {
            return Err(if is_blank(block) { NoBatch::Blank } else { NoBatch::Foreign });
        }
        let generation = u64_at(block, field::GENERATION.start);
        if u32_at(block, field::CRC.start) != batch_header_crc(block, generation) {
            return Err(NoBatch::Foreign);
        }
        let kind = match block[field::KIND] {
            1 => BatchKind::Frames,
            2 => BatchKind::Seal,
            3 => BatchKind::Cut,
            4 => BatchKind::Restart,
            _ => return Err(NoBatch::Foreign),
        };
        Ok(BatchHeader {
            kind,
            generation,
            sequence: u64_at(block, field::SEQUENCE.start),
            unsynced: u32_at(block, field::UNSYNCED.start),
            prev: Zxid(u64_at(block, field::PREV.start)),
            committed: Zxid(u64_at(block, field::COMMITTED.start)),
            last: Zxid(u64_at(block, field::LAST.start)),
            frames: u32_at(block, field::FRAMES.start),
            payload: u32_at(block, field::PAYLOAD.start),
            payload_crc: u32_at(block, field::PAYLOAD_CRC.start),
        })
    }

    /// Returns true if the fields are consistent, which a valid checksum alone does not prove.
    pub fn is_plausible(&self) -> bool {
        let payload = self.payload as usize;
        let matches_kind = match self.kind {
            BatchKind::Frames => {
                self.frames > 0
                    && self.prev < self.last
                    && payload.is_multiple_of(FRAME_ALIGN)
                    && payload >= self.frames as usize * FRAME_HEADER
            }
            _ => self.frames == 0 && payload == 0 && self.last == self.prev,
        };
        matches_kind && self.committed <= self.last
    }
}

fn batch_header_crc(bytes: &[u8], generation: u64) -> u32 {
    append(append(seed(generation), &bytes[..field::CRC.start]), &bytes[field::CRC.end..BATCH_HEADER])
}

/// Returns true if all bytes are zero. Recovery checks every block after the end of the log, and a slice comparison is
/// much faster than a loop over the bytes.
fn is_blank(bytes: &[u8]) -> bool {
    static ZEROS: [u8; BLOCK] = [0; BLOCK];
    bytes.chunks(BLOCK).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch() -> BatchHeader {
        BatchHeader {
            kind: BatchKind::Frames,
            generation: 0x1234_5678_9abc_def0,
            sequence: 77,
            unsynced: 2,
            prev: Zxid(6),
            last: Zxid(9),
            committed: Zxid(5),
            frames: 3,
            payload: 3 * 80,
            payload_crc: 0xfeed,
        }
    }

    #[test]
    fn every_flipped_bit_of_a_batch_header_is_detected() {
        let mut block = vec![0; BLOCK];
        batch().encode(&mut block);
        assert_eq!(BatchHeader::parse(&block, batch().generation), Ok(batch()));
        for bit in 0..BATCH_HEADER * 8 {
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(BatchHeader::parse(&block, batch().generation), Err(NoBatch::Foreign), "bit {bit}");
            block[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn committed_zxid_beyond_the_batch_is_implausible() {
        assert!(BatchHeader { committed: Zxid(9), ..batch() }.is_plausible());
        assert!(!BatchHeader { committed: Zxid(10), ..batch() }.is_plausible());
        let mark = BatchHeader { kind: BatchKind::Cut, last: Zxid(6), frames: 0, payload: 0, ..batch() };
        assert!(mark.is_plausible() && !BatchHeader { committed: Zxid(7), ..mark }.is_plausible());
    }

    #[test]
    fn a_batch_of_another_generation_is_foreign() {
        let mut block = vec![0; BLOCK];
        assert_eq!(BatchHeader::parse(&block, 5), Err(NoBatch::Blank));
        batch().encode(&mut block);
        assert_eq!(BatchHeader::parse(&block, 5), Err(NoBatch::Foreign));
    }
}
