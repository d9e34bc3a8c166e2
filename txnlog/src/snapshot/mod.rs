//! Snapshot files: the state at one exact transaction, as opaque bytes, compressed and checksummed in blocks.
//! `docs/internals/formats.md` has the byte tables.

pub(crate) mod block;
mod block_reader;
pub mod purge;
mod reader;
pub mod task;
mod writer;

pub use block_reader::Blocks;
pub(crate) use reader::verify_copy;
pub use reader::{SnapshotReader, verify};
pub use task::{Chunk, StateCheck};
pub use writer::SnapshotWriter;
pub(crate) use writer::mark_as_installed;

use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BlockBuf, check_header, header_block, header_field, parse_numbered_name, u64_at};
use ringkeeper_protocol::ids::{SnapshotVersion, WallMs, Zxid};
use std::ops::Range;

/// Maximum bytes of state in one block. A file that claims more is corrupt.
pub const MAX_BLOCK: usize = 16 << 20;

const MAGIC: &[u8; 8] = b"RK-SNAPS";

// Layout of the file header, after the part that all file types share.
const ZXID_FIELD: Range<usize> = 16..24;
const DIGEST_FIELD: Range<usize> = 24..32;
const NODES_FIELD: Range<usize> = 32..40;
const SESSIONS_FIELD: Range<usize> = 40..48;
const WALL_FIELD: Range<usize> = 48..56;
const LOG_BATCH_FIELD: Range<usize> = 56..64;
const ORIGIN_OFFSET: usize = 64;

/// Metadata of the state in a snapshot, supplied by the caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotHead {
    /// Last transaction that the state contains.
    pub zxid: Zxid,
    pub digest: u64,
    pub nodes: u64,
    pub sessions: u64,
    /// Wall-clock timestamp of the snapshot.
    pub wall: WallMs,
    pub version: SnapshotVersion,
}

/// Where a snapshot came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Made from this server's own state: its log holds the snapshot's transaction.
    Local,
    /// Received as a whole from the leader: the log before it is discarded.
    Installed,
}

/// The first block of a snapshot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FileHead {
    pub(crate) head: SnapshotHead,
    pub(crate) origin: Origin,
    /// Every batch of the log before this number was durable when the snapshot was started. This determines whether the
    /// snapshot is older than a truncation or restart of the log.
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
    parse_numbered_name(name, "snap.").map(Zxid)
}

impl FileHead {
    pub(crate) fn encode(&self) -> BlockBuf {
        header_block(MAGIC, self.head.version as u32, BLOCK, |block| {
            let SnapshotHead { zxid, digest, nodes, sessions, wall, version: _ } = self.head;
            block[ZXID_FIELD].copy_from_slice(&zxid.0.to_le_bytes());
            block[DIGEST_FIELD].copy_from_slice(&digest.to_le_bytes());
            block[NODES_FIELD].copy_from_slice(&nodes.to_le_bytes());
            block[SESSIONS_FIELD].copy_from_slice(&sessions.to_le_bytes());
            block[WALL_FIELD].copy_from_slice(&wall.0.to_le_bytes());
            block[LOG_BATCH_FIELD].copy_from_slice(&self.log_batch.to_le_bytes());
            block[ORIGIN_OFFSET] = matches!(self.origin, Origin::Installed).into();
        })
    }

    pub(crate) fn parse(block: &[u8], name: &str) -> Result<FileHead, OpenError> {
        let is_first = block.get(header_field::VERSION) == Some(&1u32.to_le_bytes());
        let version = if is_first { SnapshotVersion::V1 } else { SnapshotVersion::V2 };
        check_header(block, MAGIC, version as u32, name, "the snapshot's header fails its checksum")?;
        let head = SnapshotHead {
            zxid: Zxid(u64_at(block, ZXID_FIELD.start)),
            digest: u64_at(block, DIGEST_FIELD.start),
            nodes: u64_at(block, NODES_FIELD.start),
            sessions: u64_at(block, SESSIONS_FIELD.start),
            wall: WallMs(u64_at(block, WALL_FIELD.start) as i64),
            version,
        };
        if snapshot_zxid(name.trim_end_matches(".tmp")) != Some(head.zxid) {
            let description = "the snapshot's zxid does not match its file name";
            return Err(Corruption::new(name, 0, description).into());
        }
        let origin = if block[ORIGIN_OFFSET] == 0 { Origin::Local } else { Origin::Installed };
        Ok(FileHead { head, origin, log_batch: u64_at(block, LOG_BATCH_FIELD.start) })
    }
}

/// Returns the zxid in the first block of a snapshot file; `None` for another file. Checks only the magic number.
pub fn zxid_of_file(first_block: &[u8]) -> Option<Zxid> {
    (first_block.len() >= BLOCK && first_block.starts_with(MAGIC)).then(|| Zxid(u64_at(first_block, ZXID_FIELD.start)))
}
