//! Writes a snapshot file: compresses its blocks, verifies it, and renames it into place.

use super::block::{BlockHeader, Codec, Totals};
use super::{FileHead, Origin, SnapshotHead, StateCheck, reader, snapshot_name, snapshot_tmp_name};
use crate::bug::{InjectedBug, inject_bug};
use crate::config::SnapshotConfig;
use crate::disk::{Disk, DiskFile};
use crate::error::{IoContext, OpenError};
use crate::format::{BLOCK, BlockBuf, padded, zeros};
use crate::fsync::{sync_before_rename, sync_dir, sync_file};
use ringkeeper_protocol::ids::Zxid;
use std::io;
use std::sync::Arc;

/// Bytes that are collected before they are written: the largest request of a background job.
const WRITE_BYTES: usize = 2 << 20;

/// Writes one snapshot: [`write`](Self::write) all of its bytes, [`complete`](Self::complete), then
/// [`publish`](Self::publish). A writer that is dropped before leaves at most a `.tmp` file, which recovery never
/// reads.
pub struct SnapshotWriter {
    disk: Arc<dyn Disk>,
    file: Arc<dyn DiskFile>,
    config: SnapshotConfig,
    zxid: Zxid,
    compressor: zstd::bulk::Compressor<'static>,
    /// Bytes of state that do not fill a block yet.
    raw: Vec<u8>,
    /// Bytes of the file that are not written yet, from `offset` on.
    out: BlockBuf,
    /// Number of bytes written.
    offset: u64,
    totals: Totals,
    /// True if all blocks, including the end block, come from another file.
    is_copy: bool,
    state_check: Option<StateCheck>,
}

impl SnapshotWriter {
    /// Starts the file. `log_batch` comes from [`LogWriter::durable_before`](crate::writer::LogWriter::durable_before).
    pub fn create(
        disk: Arc<dyn Disk>,
        head: SnapshotHead,
        origin: Origin,
        log_batch: u64,
        config: &SnapshotConfig,
    ) -> Result<SnapshotWriter, OpenError> {
        let name = snapshot_tmp_name(head.zxid);
        let file = disk.create(&name).context(|| format!("creating {}", disk.describe(&name)))?;
        let compressor = zstd::bulk::Compressor::new(config.level).context(|| "starting zstd".into())?;
        let out = FileHead { head, origin, log_batch }.encode();
        Ok(SnapshotWriter {
            disk,
            file,
            config: config.clone(),
            zxid: head.zxid,
            compressor,
            raw: Vec::with_capacity(config.block_bytes),
            out,
            offset: 0,
            totals: Totals::default(),
            is_copy: false,
            state_check: None,
        })
    }

    pub(super) fn with_state_check(self, state_check: Option<StateCheck>) -> SnapshotWriter {
        SnapshotWriter { state_check, ..self }
    }

    /// Adds bytes of the state. Returns how many bytes went to the disk meanwhile, for pacing.
    ///
    /// # Errors
    /// Any I/O error. The snapshot is then lost.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<u64, OpenError> {
        let start_offset = self.offset;
        while !bytes.is_empty() {
            let part_len = bytes.len().min(self.config.block_bytes - self.raw.len());
            self.raw.extend_from_slice(&bytes[..part_len]);
            bytes = &bytes[part_len..];
            if self.raw.len() == self.config.block_bytes {
                self.flush_block()?;
            }
        }
        Ok(self.offset - start_offset)
    }

    /// As [`write`](Self::write), for the bytes of another file of the same transaction, after its header.
    pub(super) fn write_stored(&mut self, bytes: &[u8]) -> Result<u64, OpenError> {
        self.is_copy = true;
        self.out.extend_from_slice(bytes);
        let len = self.out.len() / BLOCK * BLOCK;
        self.write_out(len).map(|()| len as u64)
    }

    fn flush_block(&mut self) -> Result<(), OpenError> {
        let raw = std::mem::take(&mut self.raw);
        let compressed = self.compressor.compress(&raw).context(|| "compressing a block".into())?;
        let smaller = compressed.len() < raw.len();
        let (codec, stored) = if smaller { (Codec::Zstd, &compressed) } else { (Codec::Raw, &raw) };
        let header = BlockHeader {
            index: self.totals.blocks,
            raw: raw.len() as u32,
            stored: stored.len() as u32,
            codec,
            raw_crc: crc32c::crc32c(&raw),
        };
        self.out.extend_from_slice(&header.encode(self.zxid, stored));
        self.out.extend_from_slice(stored);
        self.totals.add(&header);
        self.raw = raw;
        self.raw.clear();
        let len = WRITE_BYTES.min(self.config.max_chunk_bytes.max(BLOCK) / BLOCK * BLOCK);
        if self.out.len() >= len { self.write_out(self.out.len() / len * len) } else { Ok(()) }
    }

    /// Writes the first `len` bytes that are collected.
    fn write_out(&mut self, len: usize) -> Result<(), OpenError> {
        let name = snapshot_tmp_name(self.zxid);
        self.file
            .write_at(self.offset, &self.out[..len])
            .context(|| format!("writing {}", self.disk.describe(&name)))?;
        let rest = self.out.len() - len;
        self.out.copy_within(len.., 0);
        self.out.resize(rest, 0);
        self.offset += len as u64;
        Ok(())
    }

    /// Writes the end, makes everything durable, and reads it back. [`publish`](Self::publish) comes next.
    ///
    /// # Errors
    /// Any I/O error, corruption if the file reads back differently, or `Rejected` if it fails the state check. The
    /// snapshot is then lost.
    pub fn complete(&mut self) -> Result<(), OpenError> {
        if !self.is_copy {
            self.write_end()?;
        }
        let tmp = snapshot_tmp_name(self.zxid);
        sync_before_rename(&*self.file, self.config.bug).context(|| format!("syncing {}", self.disk.describe(&tmp)))?;
        // The verification has buffers of its own.
        (self.raw, self.out) = Default::default();
        self.verify(&tmp)
    }

    fn write_end(&mut self) -> Result<(), OpenError> {
        if !self.raw.is_empty() {
            self.flush_block()?;
        }
        let totals = self.totals.encode();
        let end = BlockHeader {
            index: self.totals.blocks,
            raw: 0,
            stored: totals.len() as u32,
            codec: Codec::End,
            raw_crc: self.totals.raw_crc,
        };
        self.out.extend_from_slice(&end.encode(self.zxid, &totals));
        self.out.extend_from_slice(&totals);
        self.out.resize(padded(self.out.len()), 0);
        self.write_out(self.out.len())
    }

    fn verify(&self, name: &str) -> Result<(), OpenError> {
        inject_bug!(self.config.bug, PurgeBeforeVerify => return Ok(()));
        match self.state_check {
            Some(check) => check(&reader::SnapshotReader::open(&*self.disk, name)?),
            None if self.is_copy => reader::verify_copy(&*self.disk, name),
            None => reader::verify(&*self.disk, name),
        }
    }

    /// Gives the completed file its name. Only when this has succeeded may anything older be removed.
    ///
    /// # Errors
    /// Any I/O error. It is then not known under which name the file will be found.
    pub fn publish(&self) -> Result<(), OpenError> {
        let (tmp, name) = (snapshot_tmp_name(self.zxid), snapshot_name(self.zxid));
        let renamed = self.disk.rename(&tmp, &name).and_then(|()| sync_dir(&*self.disk, self.config.bug));
        renamed.context(|| format!("renaming the temporary file to {}", self.disk.describe(&name)))
    }

    /// Deletes the temporary file.
    pub fn abandon(self) {
        // If this fails the file stays until the next start removes it.
        let _ = self.disk.remove(&snapshot_tmp_name(self.zxid));
    }
}

/// Atomically rewrites a snapshot with [`Origin::Installed`], so that recovery restarts the log at it. `log_batch` is
/// the number of the log's next batch.
pub(crate) fn mark_as_installed(
    disk: &dyn Disk,
    name: &str,
    log_batch: u64,
    bug: InjectedBug,
) -> Result<(), OpenError> {
    let mut head = *reader::SnapshotReader::open(disk, name)?.file_head();
    head.origin = Origin::Installed;
    head.log_batch = log_batch;
    let tmp = format!("{name}.tmp");
    let copy = || -> io::Result<()> {
        let (from, to) = (disk.open(name)?, disk.create(&tmp)?);
        to.write_at(0, &head.encode())?;
        let (mut at, mut buf) = (BLOCK as u64, zeros(WRITE_BYTES));
        loop {
            let read_len = from.read_at(at, &mut buf)?;
            to.write_at(at, &buf[..read_len])?;
            at += read_len as u64;
            if read_len < buf.len() {
                return sync_file(&*to, bug);
            }
        }
    };
    copy().context(|| format!("copying {} to {tmp}", disk.describe(name)))?;
    reader::verify(disk, &tmp)?;
    let renamed = disk.rename(&tmp, name).and_then(|()| sync_dir(disk, bug));
    renamed.context(|| format!("renaming the temporary file to {}", disk.describe(name)))
}
