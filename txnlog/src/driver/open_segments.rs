//! The segment files of the io_uring driver. Threads open, check and close them, because each of these calls can wait
//! for a stalled file system. Only the driver's start and drop do so on the executor.

use crate::bug::InjectedBug;
use crate::disk::{FsDisk, drop_cache};
use crate::format::segment_name;
use crate::segment;
use crate::writer::{Done, WriteError, WriteOp};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The open segment files by sequence number.
pub(super) struct OpenSegments {
    disk: Arc<FsDisk>,
    /// Writes go to the page cache.
    is_buffered: bool,
    /// Never locked during a system call.
    files: Mutex<BTreeMap<u64, Arc<File>>>,
}

impl OpenSegments {
    pub(super) fn new(disk: Arc<FsDisk>, is_buffered: bool) -> Arc<OpenSegments> {
        Arc::new(OpenSegments { disk, is_buffered, files: Mutex::default() })
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<File>>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, segment: u64) -> Arc<File> {
        Arc::clone(self.files().get(&segment).expect("a segment is open before it is written to"))
    }

    pub(super) fn open(&self, segment: u64) -> io::Result<()> {
        let file = Arc::new(self.disk.open_file(&segment_name(segment), self.is_buffered)?);
        // The binding closes a replaced file only after the lock is released.
        let _replaced = self.files().insert(segment, file);
        Ok(())
    }

    /// Opens a segment as soon as it is prepared, so that a failure is reported as a failed preparation, which the log
    /// can retry. Other results pass through unchanged.
    pub(super) fn open_prepared(&self, done: Done) -> Done {
        let Done::Prepared { segment, is_cut_short, result: Ok(()) } = done else { return done };
        let result = self.open(segment).map_err(|error| WriteError::Failed(format!("opening it: {error}")));
        Done::Prepared { segment, is_cut_short, result }
    }

    /// Recreates the segment if it was deleted after it was opened: its first batch must not go into an unlinked file.
    pub(super) fn recreate_if_deleted(&self, first_write: &WriteOp, bug: InjectedBug) -> io::Result<()> {
        if self.get(first_write.segment).metadata()?.nlink() > 0 {
            return Ok(());
        }
        segment::recreate(&*self.disk, first_write, bug)?;
        self.open(first_write.segment)
    }

    pub(super) fn close_before(&self, segment: u64) {
        // The files are used and closed only after the lock is released.
        let finished: Vec<_> = self.files().extract_if(..segment, |_, _| true).collect();
        if self.is_buffered {
            finished.iter().for_each(|(_, file)| drop_cache(file));
        }
    }
}
