//! Runs background jobs for the log's owner, such as reads of snapshot files. They use the log's scheduler, so a
//! simulation controls them, too.

use super::Log;
use crate::background::{Job, Step, UNLIMITED_RATE};
use crate::disk::{BackgroundDisk, Disk};
use crate::driver::Completion;
use crate::error::OpenError;
use crate::snapshot::{SnapshotReader, snapshot_name};
use ringkeeper_protocol::ids::Zxid;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// The result of a job that may still run. Dropping it discards the result.
pub struct Pending<T>(Receiver<io::Result<T>>);

impl<T> Pending<T> {
    /// Returns the result, once. [`Log::ready`] completes when it is there. An error means that the job could not run
    /// or has panicked, or that the result was already taken.
    pub fn take(&self) -> Option<Result<T, String>> {
        match self.0.try_recv() {
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err("the background job ended without a result".to_owned())),
            Ok(result) => Some(result.map_err(|error| format!("cannot start a thread: {error}"))),
        }
    }
}

/// A snapshot, for a job to open.
pub struct SnapshotFile {
    disk: Arc<dyn Disk>,
    zxid: Zxid,
}

impl SnapshotFile {
    pub fn open(&self) -> Result<SnapshotReader, OpenError> {
        SnapshotReader::open(&*self.disk, &snapshot_name(self.zxid))
    }
}

impl Log {
    pub fn snapshot_file(&self, zxid: Zxid) -> SnapshotFile {
        SnapshotFile { disk: Arc::clone(&self.dirs.data), zxid }
    }

    /// As [`snapshot_file`](Self::snapshot_file), for reads that must not delay commits.
    pub fn snapshot_file_to_send(&self, zxid: Zxid) -> SnapshotFile {
        let is_unlimited = Arc::new(AtomicBool::new(self.snapshot_config.rate == UNLIMITED_RATE));
        SnapshotFile { disk: BackgroundDisk::wrap(Arc::clone(&self.dirs.data), is_unlimited), zxid }
    }

    /// Runs `work`, which must not change the log's files: closing the log does not wait for it.
    pub fn run_job<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Pending<T> {
        self.run_paced_job(name, work, |_| 0)
    }

    /// Like [`Log::run_job`], but delays the result to keep the [rate limit](crate::config::SnapshotConfig::rate) of
    /// snapshots. `io_bytes` returns the amount of I/O that a result stands for.
    pub fn run_paced_job<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
        io_bytes: fn(&T) -> u64,
    ) -> Pending<T> {
        let (sender, receiver) = channel();
        let error_sender = sender.clone();
        let mut work = Some(work);
        let mut result = None;
        // The first step does the work and the second delivers the result, so the pause falls between them.
        let step = move || {
            if let Some(work) = work.take() {
                return Step::More { written: io_bytes(result.insert(work())) };
            }
            // The owner may have dropped its `Pending`.
            if let Some(result) = result.take() {
                let _ = sender.send(Ok(result));
            }
            Step::Done(Completion::Ready)
        };
        let job = Job::new(name, self.snapshot_config.rate, Box::new(step), Arc::clone(&self.completions));
        if let Err(error) = self.background.start(job) {
            error_sender.send(Err(error)).expect("the receiver is still in scope");
            self.completions.push(Completion::Ready);
        }
        Pending(receiver)
    }
}
