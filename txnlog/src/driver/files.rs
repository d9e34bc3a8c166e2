//! Executes the writer's requests with blocking calls on any [`Disk`], for the drivers' threads and the simulator.

use super::write_buffer::WriteBuffer;
use crate::bug::{InjectedBug, inject_bug};
use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile};
use crate::format::segment_name;
use crate::fsync::sync_file;
use crate::segment::{self, Pace};
use crate::writer::{Done, LogOp, WriteError, WriteOp};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Executes requests, and keeps the segment files open between them.
pub(super) struct Files {
    disk: Arc<dyn Disk>,
    /// Open files by segment number.
    open_files: BTreeMap<u64, Arc<dyn DiskFile>>,
    /// Writes go to the page cache.
    is_buffered: bool,
    buf: WriteBuffer,
    bug: InjectedBug,
}

impl Files {
    pub(super) fn new(disk: Arc<dyn Disk>, bug: InjectedBug) -> Files {
        Files { disk, open_files: BTreeMap::new(), is_buffered: false, buf: WriteBuffer::default(), bug }
    }

    /// Returns an instance for the thread that writes the batches.
    pub(super) fn for_appends(disk: Arc<dyn Disk>, config: &LogConfig) -> Files {
        let is_buffered = config.durability.defers_fsync();
        Files { is_buffered, buf: WriteBuffer::on_huge_page(), ..Files::new(disk, config.bug) }
    }

    /// Executes a request.
    pub(super) fn execute(&mut self, op: LogOp, pace: Pace<'_>) -> Done {
        match op {
            LogOp::Write(op) => {
                let result = self.write(&op).and_then(|()| if op.sync { self.sync(op.segment) } else { Ok(()) });
                self.finish_write(&op, result)
            }
            LogOp::Sync { id, segment } => Done::Sync { id, result: self.sync(segment).map_err(|e| e.to_string()) },
            LogOp::Prepare(op) => {
                let mut is_cut_short = false;
                let result = segment::prepare(&*self.disk, &op, self.bug, &mut |bytes| {
                    let flow = pace(bytes);
                    is_cut_short |= flow.is_break();
                    flow
                });
                Done::Prepared { segment: op.segment, is_cut_short, result: result.map(drop) }
            }
            LogOp::Delete { segment } => {
                let result = segment::delete(&*self.disk, segment, self.bug).map_err(|e| e.to_string());
                Done::Deleted { segment, result }
            }
        }
    }

    pub(super) fn get_or_open(&mut self, segment: u64) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.open_files.get(&segment) {
            return Ok(Arc::clone(file));
        }
        let name = segment_name(segment);
        let file = if self.is_buffered { self.disk.open_buffered(&name) } else { self.disk.open(&name) }?;
        self.open_files.insert(segment, Arc::clone(&file));
        Ok(file)
    }

    /// Writes a batch, without the sync that belongs to it.
    pub(super) fn write(&mut self, op: &WriteOp) -> io::Result<()> {
        let file = match self.get_or_open(op.segment) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && op.is_first() => {
                segment::recreate(&*self.disk, op, self.bug)?;
                self.get_or_open(op.segment)?
            }
            opened => opened?,
        };
        self.take_finished(op.segment);
        let bytes = self.buf.bytes(op.batch.padded_len());
        op.batch.fill(bytes);
        file.write_at(op.offset, bytes)
    }

    /// Removes an open file that precedes the current segment. The writer never returns to it, so there is at most one.
    pub(super) fn take_finished(&mut self, current: u64) -> Option<Arc<dyn DiskFile>> {
        self.open_files.first_entry().filter(|entry| *entry.key() < current).map(|entry| entry.remove())
    }

    pub(super) fn sync(&mut self, segment: u64) -> io::Result<()> {
        let result = self.get_or_open(segment).and_then(|file| sync_file(&*file, self.bug));
        inject_bug!(self.bug, SyncErrorIgnored => return Ok(()));
        result
    }

    /// Returns the completion of a write. If the disk was full, the file is closed: a handle stays failed after a
    /// failed sync, so the retry needs a new one. Data that was synced earlier is unaffected.
    pub(super) fn finish_write(&mut self, op: &WriteOp, result: io::Result<()>) -> Done {
        let result = result.map_err(WriteError::from);
        if result == Err(WriteError::NoSpace) {
            self.open_files.remove(&op.segment);
        }
        Done::Write { id: op.id, result }
    }
}
