//! The driver `thread`, which needs neither io_uring nor direct I/O.

use super::files::Files;
use super::preparer::Preparer;
use super::worker::Worker;
use super::{Completion, Completions, LogDevice};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::writer::{LogOp, WriteOp};
use std::io;
use std::sync::Arc;

/// Calls `pwrite` and `fdatasync` on a dedicated thread.
pub struct ThreadDevice {
    log_thread: Worker<LogOp>,
    preparer: Preparer,
}

impl ThreadDevice {
    /// Starts the log thread and the one that prepares segments.
    pub fn start(disk: Arc<dyn Disk>, config: &LogConfig, completions: Arc<Completions>) -> io::Result<ThreadDevice> {
        let mut files = Files::new(Arc::clone(&disk), config.bug).with_huge_page();
        let thread_completions = Arc::clone(&completions);
        let sync_delay = config.sync_delay;
        let log_thread = Worker::start("log", move |op| {
            let includes_fsync = matches!(op, LogOp::Sync { .. } | LogOp::Write(WriteOp { sync: true, .. }));
            let done = files.execute(op, &mut |_| {});
            if includes_fsync && !sync_delay.is_zero() {
                std::thread::sleep(sync_delay);
            }
            thread_completions.push(Completion::Log(done));
        })?;
        Ok(ThreadDevice { log_thread, preparer: Preparer::start(disk, config, completions, |done| done)? })
    }
}

impl LogDevice for ThreadDevice {
    fn submit(&mut self, op: LogOp) {
        match op {
            LogOp::Write(_) | LogOp::Sync { .. } => self.log_thread.submit(op),
            LogOp::Prepare(_) | LogOp::Delete { .. } => self.preparer.submit(op),
        }
    }

    fn hurry(&mut self) {
        self.preparer.hurry();
    }
}
