//! Snapshot files: the state at one exact transaction, as opaque bytes, compressed and checksummed in blocks.
//! `docs/internals/formats.md` has the byte tables.

mod reader;
pub mod task;

pub(crate) use reader::verify_copy;
pub use reader::{Blocks, SnapshotReader, verify};
pub use task::{Chunk, SnapshotWriter, StateCheck};

use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BlockBuf, check_head, head_block, numbered, seed, u32_at, u64_at};
use ringkeeper_protocol::ids::{WallMs, Zxid};

/// Beginning of the reason for which a received snapshot fails its [`StateCheck`].
pub const UNLOADABLE: &str = "the snapshot cannot be loaded";

/// Most bytes of state in one block. A file that claims more is corrupt.
pub const MAX_BLOCK: usize = 16 << 20;

const MAGIC: &[u8; 8] = b"RK-SNAPS";
const VERSION: u32 = 1;

/// Description of a snapshot's state, made by the state itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotHead {
    /// Last transaction that the state contains.
    pub zxid: Zxid,
    pub digest: u64,
    pub nodes: u64,
    pub sessions: u64,
    pub wall: WallMs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Made from this server's own state: its log holds the snapshot's transaction.
    Local,
    /// Received as a whole from the leader: the log before it is void.
    Installed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FileHead {
    pub(crate) head: SnapshotHead,
    pub(crate) origin: Origin,
    /// Every batch of the log before this number was durable when the snapshot was begun. This tells whether the
    /// snapshot is older than a cut or restart of the log.
    pub(crate) log_batch: u64,
}

pub fn snapshot_name(zxid: Zxid) -> String {
    format!("snap.{:016x}", zxid.0)
}

/// Name of a snapshot that is being written: never read by recovery.
pub fn snapshot_tmp_name(zxid: Zxid) -> String {
    format!("snap.{:016x}.tmp", zxid.0)
}

pub fn snapshot_zxid(name: &str) -> Option<Zxid> {
    numbered(name, "snap.").map(Zxid)
}

impl FileHead {
    pub(crate) fn encode(&self) -> BlockBuf {
        head_block(MAGIC, VERSION, BLOCK, |block| {
            let SnapshotHead { zxid, digest, nodes, sessions, wall } = self.head;
            for (at, field) in [zxid.0, digest, nodes, sessions, wall.0 as u64, self.log_batch].into_iter().enumerate()
            {
                block[16 + 8 * at..24 + 8 * at].copy_from_slice(&field.to_le_bytes());
            }
            block[64] = matches!(self.origin, Origin::Installed).into();
        })
    }

    pub(crate) fn parse(block: &[u8], name: &str) -> Result<FileHead, OpenError> {
        check_head(block, MAGIC, VERSION, name, "the snapshot's header fails its checksum")?;
        let head = SnapshotHead {
            zxid: Zxid(u64_at(block, 16)),
            digest: u64_at(block, 24),
            nodes: u64_at(block, 32),
            sessions: u64_at(block, 40),
            wall: WallMs(u64_at(block, 48) as i64),
        };
        if snapshot_zxid(name.trim_end_matches(".tmp")) != Some(head.zxid) {
            let what = "the snapshot's zxid does not match its file name";
            return Err(Corruption::new(name, 0, what).into());
        }
        let origin = if block[64] == 0 { Origin::Local } else { Origin::Installed };
        Ok(FileHead { head, origin, log_batch: u64_at(block, 56) })
    }
}

/// Returns the transaction of a snapshot, from the first bytes of its file, of which only the first eight are checked.
/// `None`: it is no snapshot.
pub fn zxid_of_file(begin: &[u8]) -> Option<Zxid> {
    (begin.len() >= BLOCK && begin[0..8] == *MAGIC).then(|| Zxid(u64_at(begin, 16)))
}

// One block of a snapshot file: a header, then the (usually compressed) bytes.

pub(crate) const BLOCK_HEADER: usize = 32;
const BLOCK_MAGIC: &[u8; 4] = b"RKSB";

/// Encoding of a block's bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum Codec {
    /// As they are: compression would not have made them smaller.
    Raw = 0,
    Zstd = 1,
    /// The end of the snapshot; the bytes are [`Totals`].
    End = 255,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BlockHeader {
    pub(crate) index: u64,
    pub(crate) raw: u32,
    pub(crate) stored: u32,
    pub(crate) codec: Codec,
    pub(crate) raw_crc: u32,
}

/// Totals that all blocks must add up to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) blocks: u64,
    pub(crate) raw: u64,
    pub(crate) raw_crc: u32,
}

pub(crate) const TOTALS: usize = 24;

impl Totals {
    pub(crate) fn add(&mut self, block: &BlockHeader) {
        self.blocks += 1;
        self.raw += u64::from(block.raw);
        self.raw_crc = ringkeeper_protocol::checksum::combine(self.raw_crc, block.raw_crc, block.raw);
    }

    pub(crate) fn encode(&self) -> [u8; TOTALS] {
        let mut out = [0; TOTALS];
        out[0..8].copy_from_slice(&self.blocks.to_le_bytes());
        out[8..16].copy_from_slice(&self.raw.to_le_bytes());
        out[16..20].copy_from_slice(&self.raw_crc.to_le_bytes());
        out
    }

    pub(crate) fn decode(b: &[u8]) -> Totals {
        Totals { blocks: u64_at(b, 0), raw: u64_at(b, 8), raw_crc: u32_at(b, 16) }
    }
}

impl BlockHeader {
    /// The header in front of `stored` in the snapshot of `zxid`.
    pub(crate) fn encode(&self, zxid: Zxid, stored: &[u8]) -> [u8; BLOCK_HEADER] {
        let mut out = [0; BLOCK_HEADER];
        out[0..4].copy_from_slice(BLOCK_MAGIC);
        out[8..16].copy_from_slice(&self.index.to_le_bytes());
        out[16..20].copy_from_slice(&self.raw.to_le_bytes());
        out[20..24].copy_from_slice(&self.stored.to_le_bytes());
        out[24] = self.codec as u8;
        out[28..32].copy_from_slice(&self.raw_crc.to_le_bytes());
        let crc = block_crc(&out, zxid, stored);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads a header whose checksum is still to be compared by [`BlockHeader::check`].
    pub(crate) fn parse(b: &[u8]) -> Option<BlockHeader> {
        let codec = match b[24] {
            0 => Codec::Raw,
            1 => Codec::Zstd,
            255 => Codec::End,
            _ => return None,
        };
        (b[0..4] == *BLOCK_MAGIC).then(|| BlockHeader {
            index: u64_at(b, 8),
            raw: u32_at(b, 16),
            stored: u32_at(b, 20),
            codec,
            raw_crc: u32_at(b, 28),
        })
    }

    /// Returns true if header and bytes belong together and to the snapshot of `zxid`.
    pub(crate) fn check(header: &[u8], zxid: Zxid, stored: &[u8]) -> bool {
        u32_at(header, 4) == block_crc(header, zxid, stored)
    }
}

fn block_crc(header: &[u8], zxid: Zxid, stored: &[u8]) -> u32 {
    let crc = crc32c::crc32c_append(seed(zxid.0), &header[0..4]);
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &header[8..BLOCK_HEADER]), stored)
}
