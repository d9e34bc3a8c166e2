//! The background thread on which a driver creates and deletes segment files.

use super::files::Files;
use super::worker::Worker;
use super::{Completion, Completions};
use crate::config::LogConfig;
use crate::disk::{BackgroundDisk, Disk};
use crate::pacer::Pacer;
use crate::writer::{Done, LogOp};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Longest sleep between two writes, so that [`Preparer::hurry`] takes effect soon.
const MAX_PACING_SLEEP: Duration = Duration::from_millis(100);

/// Zero-fills segments at a limited rate, so that this does not slow down commits.
pub(super) struct Preparer {
    thread: Worker<LogOp>,
    /// Lifts the rate limit, and the rule for background I/O. It guards no other data, so `Relaxed` is enough.
    is_urgent: Arc<AtomicBool>,
}

impl Preparer {
    /// Starts the thread. It passes each result through `map_result`, which may block, before reporting it.
    pub(super) fn start(
        disk: Arc<dyn Disk>,
        config: &LogConfig,
        completions: Arc<Completions>,
        map_result: impl Fn(Done) -> Done + Send + 'static,
    ) -> io::Result<Preparer> {
        let rate = config.prepare_rate;
        let is_urgent = Arc::new(AtomicBool::new(false));
        let mut files = Files::new(BackgroundDisk::wrap(disk, Arc::clone(&is_urgent)), config.bug);
        let skips_pacing = Arc::clone(&is_urgent);
        let thread = Worker::start("log-prepare", move |op| {
            let started_at = Instant::now();
            let mut pacer = Pacer::new(rate);
            let mut pace = |bytes| {
                let pause = pacer.pause(bytes, started_at.elapsed());
                if !skips_pacing.load(Ordering::Relaxed) {
                    std::thread::sleep(pause.min(MAX_PACING_SLEEP));
                }
            };
            completions.push(Completion::Log(map_result(files.execute(op, &mut pace))));
        })?;
        Ok(Preparer { thread, is_urgent })
    }

    /// Takes a [`LogOp::Prepare`] or [`LogOp::Delete`].
    pub(super) fn submit(&self, op: LogOp) {
        self.is_urgent.store(matches!(&op, LogOp::Prepare(p) if p.urgent), Ordering::Relaxed);
        self.thread.submit(op);
    }

    /// Lifts the limit on the rate until the next request.
    pub(super) fn hurry(&self) {
        self.is_urgent.store(true, Ordering::Relaxed);
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        // Dropping the worker waits for the segment that is being prepared.
        self.hurry();
    }
}
