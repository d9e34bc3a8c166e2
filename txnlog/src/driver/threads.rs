//! The driver `thread`, which needs neither io_uring nor direct I/O.

use super::files::Files;
use super::preparer::Preparer;
use super::worker::Worker;
use super::{Completion, Completions, LogDevice};
use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile};
use crate::fsync::sync_file;
use crate::writer::{Done, LogOp, Urgency, WriteOp};
use std::io;
use std::sync::Arc;

/// Calls `pwrite` and `fdatasync` on a dedicated thread. Syncs that no write waits for get a second one.
pub struct ThreadDevice {
    log_thread: Worker<LogOp>,
    preparer: Preparer,
}

/// Work that the log thread passes on, so that writes do not queue behind it.
enum SyncJob {
    /// It uses the handle of the writes, which is certain to report their failed writeback.
    Sync { id: u64, file: io::Result<Arc<dyn DiskFile>> },
    /// Removes a finished segment from the page cache, and closes it.
    Close(Arc<dyn DiskFile>),
}

impl ThreadDevice {
    /// Starts the threads, including the one that prepares segments.
    pub fn start(disk: Arc<dyn Disk>, config: &LogConfig, completions: Arc<Completions>) -> io::Result<ThreadDevice> {
        let mut files = Files::for_appends(Arc::clone(&disk), config);
        let sync_thread = config.durability.defers_fsync().then(|| start_sync_thread(config, Arc::clone(&completions)));
        let sync_thread = sync_thread.transpose()?;
        let thread_completions = Arc::clone(&completions);
        let sync_delay = config.sync_delay;
        let log_thread = Worker::start("log", move |op| {
            match (&op, &sync_thread) {
                (&LogOp::Sync { id, segment }, Some(thread)) => {
                    return thread.submit(SyncJob::Sync { id, file: files.get_or_open(segment) });
                }
                (LogOp::Write(write), Some(thread)) if let Some(file) = files.take_finished(write.segment) => {
                    thread.submit(SyncJob::Close(file));
                }
                _ => {}
            }
            let includes_fsync = matches!(op, LogOp::Write(WriteOp { sync: true, .. }));
            let done = files.execute(op, &mut crate::segment::unpaced);
            if includes_fsync && !sync_delay.is_zero() {
                std::thread::sleep(sync_delay);
            }
            thread_completions.push(Completion::Log(done));
        })?;
        Ok(ThreadDevice { log_thread, preparer: Preparer::start(disk, config, completions, |done| done)? })
    }
}

fn start_sync_thread(config: &LogConfig, completions: Arc<Completions>) -> io::Result<Worker<SyncJob>> {
    let LogConfig { sync_delay, bug, .. } = *config;
    Worker::start("log-sync", move |job| match job {
        SyncJob::Sync { id, file } => {
            let result = file.and_then(|file| sync_file(&*file, bug)).map_err(|error| error.to_string());
            std::thread::sleep(sync_delay);
            completions.push(Completion::Log(Done::Sync { id, result }));
        }
        SyncJob::Close(file) => file.drop_cache(),
    })
}

impl LogDevice for ThreadDevice {
    fn submit(&mut self, op: LogOp) {
        if let LogOp::Write(write) = &op {
            self.preparer.on_write(write);
        }
        match op {
            LogOp::Write(_) | LogOp::Sync { .. } => self.log_thread.submit(op),
            LogOp::Prepare(_) | LogOp::Delete { .. } => self.preparer.submit(op),
        }
    }

    fn hurry(&mut self, urgency: Urgency) {
        self.preparer.hurry(urgency);
    }
}
