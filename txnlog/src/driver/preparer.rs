//! The background thread on which a driver creates and deletes segment files.

use super::files::Files;
use super::worker::Worker;
use super::{Completion, Completions};
use crate::config::LogConfig;
use crate::disk::{BackgroundDisk, Disk};
use crate::pacer::Pacer;
use crate::writer::{Done, LogOp, Urgency, WriteOp};
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Longest sleep between two writes, so that [`Preparer::hurry`] takes effect soon.
const MAX_PACING_SLEEP: Duration = Duration::from_millis(100);
/// Lost time that the job makes up for. A longer burst after a slow sync would need the next sync at once.
const MAX_CATCH_UP: Duration = Duration::from_millis(40);

/// Zero-fills segments at a limited rate, so that this does not slow down commits.
pub(super) struct Preparer {
    thread: Worker<LogOp>,
    /// See [`Urgency::Soon`]. The flags guard no other data, so `Relaxed` is enough.
    skips_pacing: Arc<AtomicBool>,
    /// See [`Urgency::Now`]. It also lifts the rule for background I/O, for a fill that cannot end early.
    is_urgent: Arc<AtomicBool>,
    /// See [`Preparer::on_write`].
    has_commit: Arc<AtomicBool>,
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
        let has_commit = Arc::new(AtomicBool::new(false));
        let disk = BackgroundDisk::for_log(disk, Arc::clone(&is_urgent), Arc::clone(&has_commit));
        let mut files = Files::new(disk, config.bug);
        let skips_pacing = Arc::new(AtomicBool::new(false));
        let (is_unpaced, is_ended) = (Arc::clone(&skips_pacing), Arc::clone(&is_urgent));
        let thread = Worker::start("log-prepare", move |op| {
            let mut due_at = Instant::now();
            let mut pace = |bytes| {
                let now = Instant::now();
                if !is_unpaced.load(Ordering::Relaxed) {
                    std::thread::sleep(due_at.saturating_duration_since(now).min(MAX_PACING_SLEEP));
                }
                due_at = due_at.max(now - MAX_CATCH_UP) + Pacer::new(rate).pause(bytes, Duration::ZERO);
                if is_ended.load(Ordering::Relaxed) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            completions.push(Completion::Log(map_result(files.execute(op, &mut pace))));
        })?;
        Ok(Preparer { thread, skips_pacing, is_urgent, has_commit })
    }

    /// Takes a [`LogOp::Prepare`] or [`LogOp::Delete`].
    pub(super) fn submit(&self, op: LogOp) {
        self.hurry(if matches!(&op, LogOp::Prepare(p) if p.urgent) { Urgency::Now } else { Urgency::Later });
        self.thread.submit(op);
    }

    /// Notes a write of the log. A durable one also flushes the zeros that are in the volume's write cache.
    pub(super) fn on_write(&self, op: &WriteOp) {
        if op.sync {
            self.has_commit.store(true, Ordering::Relaxed);
        }
    }

    /// Sets the urgency until the next request.
    pub(super) fn hurry(&self, urgency: Urgency) {
        self.skips_pacing.store(urgency != Urgency::Later, Ordering::Relaxed);
        self.is_urgent.store(urgency == Urgency::Now, Ordering::Relaxed);
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        // Dropping the worker waits for the segment that is being prepared.
        self.hurry(Urgency::Now);
    }
}
