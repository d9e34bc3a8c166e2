//! Snapshot files: the state at one exact transaction, as opaque bytes, compressed and checksummed in blocks.
//! `docs/internals/formats.md` has the byte tables.

pub(crate) mod block;
pub mod purge;
mod reader;
pub mod task;
mod writer;

pub(crate) use reader::verify_copy;
pub use reader::{Blocks, SnapshotReader, verify};
pub use task::{Chunk, StateCheck};
pub use writer::SnapshotWriter;
pub(crate) use writer::mark_as_installed;

use crate::error::{Corruption, OpenError};
use crate::format::{BLOCK, BlockBuf, check_head, head_block, parse_numbered_name, u64_at};
use ringkeeper_protocol::ids::{WallMs, Zxid};

/// Maximum bytes of state in one block. A file that claims more is corrupt.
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

/// Where a snapshot came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Made from this server's own state: its log holds the snapshot's transaction.
    Local,
    /// Received as a whole from the leader: the log before it is void.
    Installed,
}

/// The first block of a snapshot file.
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
    parse_numbered_name(name, "snap.").map(Zxid)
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

/// Returns the zxid in the first block of a snapshot file; `None` for another file. Checks only the magic number.
pub fn zxid_of_file(first_block: &[u8]) -> Option<Zxid> {
    (first_block.len() >= BLOCK && first_block[0..8] == *MAGIC).then(|| Zxid(u64_at(first_block, 16)))
}
