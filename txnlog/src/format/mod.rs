//! What the on-disk formats have in common. `docs/internals/formats.md` is the reference.

mod batch;
mod segment;

pub use batch::{BATCH_HEADER, BatchHeader, BatchKind, NoBatch, seed};
pub use segment::{SEGMENT_VERSION, SegmentHeader, segment_name, segment_sequence, segment_tmp_name};

use crate::error::{Corruption, OpenError};
use ringkeeper_protocol::checksum::{append, crc32c};
pub(crate) use ringkeeper_protocol::frame::{u32_at, u64_at};

/// Unit of all offsets and lengths in segments. A block that holds an acknowledged record is never rewritten.
pub const BLOCK: usize = 4096;

/// Byte positions of the fields with which every file header begins.
pub(crate) mod header_field {
    use core::ops::Range;

    pub(crate) const MAGIC: Range<usize> = 0..8;
    pub(crate) const VERSION: Range<usize> = 8..12;
    pub(crate) const CRC: Range<usize> = 12..16;
}

/// A buffer that direct I/O accepts.
pub type BlockBuf = rkyv::util::AlignedVec<BLOCK>;

/// Rounds a length up to whole blocks.
pub const fn padded(len: usize) -> usize {
    len.next_multiple_of(BLOCK)
}

pub(crate) fn zeros(len: usize) -> BlockBuf {
    let mut block = BlockBuf::with_capacity(len);
    block.resize(len, 0);
    block
}

/// Builds the first block of a file: a magic number, the format's version, a checksum, and the fields that `write` puts
/// after them. The checksum is over the first `checked_len` bytes.
pub(crate) fn header_block(
    magic: &[u8; 8],
    version: u32,
    checked_len: usize,
    write: impl FnOnce(&mut [u8]),
) -> BlockBuf {
    let mut block = zeros(BLOCK);
    block[header_field::MAGIC].copy_from_slice(magic);
    block[header_field::VERSION].copy_from_slice(&version.to_le_bytes());
    write(&mut block);
    let crc = header_crc(&block, checked_len);
    block[header_field::CRC].copy_from_slice(&crc.to_le_bytes());
    block
}

/// Returns the checksum of the first `checked_len` bytes, without the field that stores it.
pub(crate) fn header_crc(block: &[u8], checked_len: usize) -> u32 {
    append(crc32c(&block[..header_field::CRC.start]), &block[header_field::CRC.end..checked_len])
}

/// Checks that `block` is the intact first block of the file `name`, with a checksum over the whole block. `message`
/// describes the corruption otherwise. A format version other than `known` yields `OpenError::Version`.
pub(crate) fn check_header(
    block: &[u8],
    magic: &[u8; 8],
    known: u32,
    name: &str,
    message: &str,
) -> Result<(), OpenError> {
    if block.len() < BLOCK
        || block[header_field::MAGIC] != *magic
        || u32_at(block, header_field::CRC.start) != header_crc(block, BLOCK)
    {
        return Err(Corruption::new(name, 0, message).into());
    }
    let version = u32_at(block, header_field::VERSION.start);
    if version == known { Ok(()) } else { Err(OpenError::Version { file: name.into(), version, known }) }
}

/// The number in a name like `segment.000000000000002a`, or `None` if it is another kind of name.
pub(crate) fn parse_numbered_name(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    let canonical = digits.len() == 16 && digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    if canonical { u64::from_str_radix(digits, 16).ok() } else { None }
}
