//! The format of one block of a snapshot file: a header, followed by the bytes, which are usually compressed.

use crate::format::{seed, u32_at, u64_at};
use ringkeeper_protocol::ids::Zxid;
use std::ops::Range;

pub(crate) const BLOCK_HEADER: usize = 32;
const BLOCK_MAGIC: &[u8; 4] = b"RKSB";

// Layout of a block header.
const MAGIC_FIELD: Range<usize> = 0..4;
const CRC_FIELD: Range<usize> = 4..8;
const INDEX_FIELD: Range<usize> = 8..16;
const RAW_LEN_FIELD: Range<usize> = 16..20;
const STORED_LEN_FIELD: Range<usize> = 20..24;
const RAW_CRC_FIELD: Range<usize> = 28..32;
const CODEC_OFFSET: usize = 24;

// Layout of the totals.
const TOTAL_BLOCKS_FIELD: Range<usize> = 0..8;
const TOTAL_LEN_FIELD: Range<usize> = 8..16;
const TOTAL_CRC_FIELD: Range<usize> = 16..20;

/// Encoding of a block's bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum Codec {
    /// Uncompressed, because compression would not have made the block smaller.
    Raw = 0,
    Zstd = 1,
    /// The end of the snapshot; the bytes are [`Totals`].
    End = 255,
}

/// The header of a block. `docs/internals/formats.md` lists the offsets of its fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BlockHeader {
    /// Position of the block in the file, from 0.
    pub(crate) index: u64,
    /// Uncompressed length in bytes.
    pub(crate) raw: u32,
    /// Length in the file, without this header.
    pub(crate) stored: u32,
    pub(crate) codec: Codec,
    /// CRC-32C of the uncompressed bytes.
    pub(crate) raw_crc: u32,
}

/// Totals that all blocks must add up to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) blocks: u64,
    /// Length and CRC-32C of all uncompressed bytes.
    pub(crate) raw: u64,
    pub(crate) raw_crc: u32,
}

pub(crate) const TOTALS_BYTES: usize = 24;

impl Totals {
    pub(crate) fn add(&mut self, block: &BlockHeader) {
        self.blocks += 1;
        self.raw += u64::from(block.raw);
        self.raw_crc = ringkeeper_protocol::checksum::combine(self.raw_crc, block.raw_crc, block.raw);
    }

    pub(crate) fn encode(&self) -> [u8; TOTALS_BYTES] {
        let mut out = [0; TOTALS_BYTES];
        out[TOTAL_BLOCKS_FIELD].copy_from_slice(&self.blocks.to_le_bytes());
        out[TOTAL_LEN_FIELD].copy_from_slice(&self.raw.to_le_bytes());
        out[TOTAL_CRC_FIELD].copy_from_slice(&self.raw_crc.to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Totals {
        Totals {
            blocks: u64_at(bytes, TOTAL_BLOCKS_FIELD.start),
            raw: u64_at(bytes, TOTAL_LEN_FIELD.start),
            raw_crc: u32_at(bytes, TOTAL_CRC_FIELD.start),
        }
    }
}

impl BlockHeader {
    /// Encodes the header that precedes `stored` in the snapshot of `zxid`.
    pub(crate) fn encode(&self, zxid: Zxid, stored: &[u8]) -> [u8; BLOCK_HEADER] {
        let mut out = [0; BLOCK_HEADER];
        out[MAGIC_FIELD].copy_from_slice(BLOCK_MAGIC);
        out[INDEX_FIELD].copy_from_slice(&self.index.to_le_bytes());
        out[RAW_LEN_FIELD].copy_from_slice(&self.raw.to_le_bytes());
        out[STORED_LEN_FIELD].copy_from_slice(&self.stored.to_le_bytes());
        out[CODEC_OFFSET] = self.codec as u8;
        out[RAW_CRC_FIELD].copy_from_slice(&self.raw_crc.to_le_bytes());
        let crc = block_crc(&out, zxid, stored);
        out[CRC_FIELD].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads a header whose checksum is still to be compared by [`BlockHeader::checksum_matches`].
    pub(crate) fn parse(bytes: &[u8]) -> Option<BlockHeader> {
        let codec = match bytes[CODEC_OFFSET] {
            0 => Codec::Raw,
            1 => Codec::Zstd,
            255 => Codec::End,
            _ => return None,
        };
        (bytes[MAGIC_FIELD] == *BLOCK_MAGIC).then(|| BlockHeader {
            index: u64_at(bytes, INDEX_FIELD.start),
            raw: u32_at(bytes, RAW_LEN_FIELD.start),
            stored: u32_at(bytes, STORED_LEN_FIELD.start),
            codec,
            raw_crc: u32_at(bytes, RAW_CRC_FIELD.start),
        })
    }

    /// Returns true if header and bytes belong together and to the snapshot of `zxid`.
    pub(crate) fn checksum_matches(header: &[u8], zxid: Zxid, stored: &[u8]) -> bool {
        u32_at(header, CRC_FIELD.start) == block_crc(header, zxid, stored)
    }
}

fn block_crc(header: &[u8], zxid: Zxid, stored: &[u8]) -> u32 {
    let crc = crc32c::crc32c_append(seed(zxid.0), &header[MAGIC_FIELD]);
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &header[CRC_FIELD.end..BLOCK_HEADER]), stored)
}
