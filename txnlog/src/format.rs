//! The on-disk format of segments: names, the segment header, the batch header. `docs/internals/formats.md` is the
//! reference.

use crate::error::{Corruption, OpenError};
use ringkeeper_protocol::checksum::{append, crc32c};
use ringkeeper_protocol::frame::{ALIGN as FRAME_ALIGN, HEADER_LEN as FRAME_HEADER};
pub(crate) use ringkeeper_protocol::frame::{u32_at, u64_at};
use ringkeeper_protocol::ids::Zxid;

/// Unit of all offsets and lengths in segments. A block that holds an acknowledged record is never rewritten.
pub const BLOCK: usize = 4096;
/// Bytes of a batch header, at the start of the batch's first block.
pub const BATCH_HEADER: usize = 64;
pub const SEGMENT_VERSION: u32 = 1;

const SEGMENT_MAGIC: &[u8; 8] = b"RK-SEGMT";
/// Bytes of the segment header that its checksum covers: one sector.
const SEGMENT_CHECKED: usize = 512;
const BATCH_MAGIC: &[u8; 3] = b"RKB";

/// A buffer that direct I/O accepts.
pub type BlockBuf = rkyv::util::AlignedVec<BLOCK>;

/// Rounds a length up to whole blocks.
pub const fn padded(len: usize) -> usize {
    len.next_multiple_of(BLOCK)
}

/// Returns true if all bytes are zero. Recovery checks every block after the end of the log, and a slice comparison is
/// much faster than a loop over the bytes.
fn is_blank(bytes: &[u8]) -> bool {
    static ZEROS: [u8; BLOCK] = [0; BLOCK];
    bytes.chunks(BLOCK).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

pub(crate) fn zeros(len: usize) -> BlockBuf {
    let mut block = BlockBuf::with_capacity(len);
    block.resize(len, 0);
    block
}

/// Builds the first block of a file: a magic number, the format's version, a checksum, and the fields that `write` puts
/// behind that. The checksum is over the first `checked` bytes.
pub(crate) fn head_block(magic: &[u8; 8], version: u32, checked: usize, write: impl FnOnce(&mut [u8])) -> BlockBuf {
    let mut block = zeros(BLOCK);
    block[0..8].copy_from_slice(magic);
    block[8..12].copy_from_slice(&version.to_le_bytes());
    write(&mut block);
    let crc = head_crc(&block, checked);
    block[12..16].copy_from_slice(&crc.to_le_bytes());
    block
}

pub(crate) fn head_crc(block: &[u8], checked: usize) -> u32 {
    append(crc32c(&block[0..12]), &block[16..checked])
}

/// Checks that `block` is the intact first block of the file `name`, with a checksum over the whole block. `message`
/// describes the corruption otherwise.
pub(crate) fn check_head(
    block: &[u8],
    magic: &[u8; 8],
    known: u32,
    name: &str,
    message: &str,
) -> Result<(), OpenError> {
    if block.len() < BLOCK || block[0..8] != *magic || u32_at(block, 12) != head_crc(block, BLOCK) {
        return Err(Corruption::new(name, 0, message).into());
    }
    let version = u32_at(block, 8);
    if version == known { Ok(()) } else { Err(OpenError::Version { file: name.into(), version, known }) }
}

/// File name of a segment: `segment.` and its sequence number in 16 hexadecimal digits.
pub fn segment_name(sequence: u64) -> String {
    format!("segment.{sequence:016x}")
}

/// Name of a segment that is being prepared: never read by recovery.
pub fn segment_tmp_name(sequence: u64) -> String {
    format!("segment.{sequence:016x}.tmp")
}

/// The number in a name like `segment.000000000000002a`, or `None` if it is another kind of name.
pub(crate) fn parse_numbered_name(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    let canonical = digits.len() == 16 && digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    if canonical { u64::from_str_radix(digits, 16).ok() } else { None }
}

pub fn segment_sequence(name: &str) -> Option<u64> {
    parse_numbered_name(name, "segment.")
}

/// First block of a segment file. On the disk before the file gets its final name, and not written again under it.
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
        head_block(SEGMENT_MAGIC, SEGMENT_VERSION, SEGMENT_CHECKED, |block| {
            block[16..24].copy_from_slice(&self.generation.to_le_bytes());
            block[24..32].copy_from_slice(&self.sequence.to_le_bytes());
            block[32..40].copy_from_slice(&self.len.to_le_bytes());
        })
    }

    /// Reads the first block of the file called `name`, whose length is `file_len`.
    ///
    /// # Errors
    /// A segment gets its name only after its header is on the disk, so any fault here is corruption.
    pub fn parse(block: &[u8], name: &str, file_len: u64) -> Result<SegmentHeader, OpenError> {
        let bad = |what: String| OpenError::Corrupt(Corruption::new(name, 0, what));
        if block.len() < BLOCK {
            return Err(bad(format!("segment file of {} bytes is shorter than its header", block.len())));
        }
        if block[0..8] != *SEGMENT_MAGIC {
            return Err(bad("not a segment header".into()));
        }
        let (stored, computed) = (u32_at(block, 12), head_crc(block, SEGMENT_CHECKED));
        if stored != computed {
            return Err(bad(format!("segment header checksum mismatch: stored {stored:08x}, computed {computed:08x}")));
        }
        let version = u32_at(block, 8);
        if version != SEGMENT_VERSION {
            return Err(OpenError::Version { file: name.into(), version, known: SEGMENT_VERSION });
        }
        let header =
            SegmentHeader { generation: u64_at(block, 16), sequence: u64_at(block, 24), len: u64_at(block, 32) };
        if Some(header.sequence) != segment_sequence(name) {
            return Err(bad(format!("the segment header has a different sequence number, {:016x}", header.sequence)));
        }
        if header.len != file_len {
            return Err(bad(format!("segment should have {} bytes, the file has {file_len}", header.len)));
        }
        Ok(header)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[repr(u8)]
pub enum BatchKind {
    /// Transactions.
    Frames = 1,
    /// An empty batch, which proves that everything before it was durable.
    #[default]
    Seal = 2,
    /// First in its segment: of the segments before it only transactions through `prev` are valid.
    Cut = 3,
    /// First in its segment: everything before it is void, the state continues from a snapshot of `prev`.
    Restart = 4,
}

/// The first 64 bytes of a batch. It exists only in the local log; the frames after it are the same on all servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchHeader {
    pub kind: BatchKind,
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
    /// cut off later ones.
    pub committed: Zxid,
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
    /// Something else: an earlier use of the file, the inside of a batch, or a torn header.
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
        out[0..3].copy_from_slice(BATCH_MAGIC);
        out[3] = self.kind as u8;
        out[8..12].copy_from_slice(&self.payload_crc.to_le_bytes());
        out[12..16].copy_from_slice(&self.payload.to_le_bytes());
        out[16..20].copy_from_slice(&self.frames.to_le_bytes());
        out[20..24].copy_from_slice(&self.unsynced.to_le_bytes());
        out[24..32].copy_from_slice(&self.generation.to_le_bytes());
        out[32..40].copy_from_slice(&self.sequence.to_le_bytes());
        out[40..48].copy_from_slice(&self.prev.0.to_le_bytes());
        out[48..56].copy_from_slice(&self.committed.0.to_le_bytes());
        out[56..64].copy_from_slice(&self.last.0.to_le_bytes());
        let crc = batch_header_crc(out, self.generation);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
    }

    /// Reads the header at the start of `block` if it belongs to `generation`. The payload is not looked at.
    pub fn parse(block: &[u8], generation: u64) -> Result<BatchHeader, NoBatch> {
        let header = BatchHeader::parse_any(block)?;
        if header.generation == generation { Ok(header) } else { Err(NoBatch::Foreign) }
    }

    /// Like [`BatchHeader::parse`], for any generation.
    pub(crate) fn parse_any(block: &[u8]) -> Result<BatchHeader, NoBatch> {
        if block[0..3] != *BATCH_MAGIC {
            return Err(if is_blank(block) { NoBatch::Blank } else { NoBatch::Foreign });
        }
        let generation = u64_at(block, 24);
        if u32_at(block, 4) != batch_header_crc(block, generation) {
            return Err(NoBatch::Foreign);
        }
        let kind = match block[3] {
            1 => BatchKind::Frames,
            2 => BatchKind::Seal,
            3 => BatchKind::Cut,
            4 => BatchKind::Restart,
            _ => return Err(NoBatch::Foreign),
        };
        Ok(BatchHeader {
            kind,
            generation,
            sequence: u64_at(block, 32),
            unsynced: u32_at(block, 20),
            prev: Zxid(u64_at(block, 40)),
            committed: Zxid(u64_at(block, 48)),
            last: Zxid(u64_at(block, 56)),
            frames: u32_at(block, 16),
            payload: u32_at(block, 12),
            payload_crc: u32_at(block, 8),
        })
    }

    /// Returns true if the fields are consistent. A header with inconsistent fields has a valid checksum over nonsense.
    pub fn is_plausible(&self) -> bool {
        let payload = self.payload as usize;
        let fits = match self.kind {
            BatchKind::Frames => {
                self.frames > 0
                    && self.prev < self.last
                    && payload.is_multiple_of(FRAME_ALIGN)
                    && payload >= self.frames as usize * FRAME_HEADER
            }
            _ => self.frames == 0 && payload == 0 && self.last == self.prev,
        };
        fits && self.committed <= self.last
    }
}

fn batch_header_crc(bytes: &[u8], generation: u64) -> u32 {
    append(append(seed(generation), &bytes[0..4]), &bytes[8..BATCH_HEADER])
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
    fn only_exact_segment_names_are_parsed() {
        assert_eq!(segment_name(0x2a), "segment.000000000000002a");
        assert_eq!(segment_sequence("segment.000000000000002a"), Some(0x2a));
        for other in ["segment.2a", "segment.000000000000002A", "segment.000000000000002a.tmp", "log.1", "segment."] {
            assert_eq!(segment_sequence(other), None, "{other}");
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

    #[test]
    fn every_flipped_bit_of_a_segment_header_is_detected() {
        let header = SegmentHeader { generation: 9, sequence: 0x2a, len: 65536 };
        let mut block = header.encode();
        let name = segment_name(0x2a);
        assert_eq!(SegmentHeader::parse(&block, &name, 65536).unwrap(), header);
        for bit in 0..SEGMENT_CHECKED * 8 {
            block[bit / 8] ^= 1 << (bit % 8);
            assert!(SegmentHeader::parse(&block, &name, 65536).is_err(), "bit {bit}");
            block[bit / 8] ^= 1 << (bit % 8);
        }
        assert!(SegmentHeader::parse(&block, &segment_name(0x2b), 65536).is_err());
        assert!(SegmentHeader::parse(&block, &name, 65535).is_err());
    }
}
