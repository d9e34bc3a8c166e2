//! The threads of the drivers: a generic worker, the one that prepares segments, and the driver `thread`.

use super::files::Files;
use super::{Completion, Completions, LogDevice};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::segment::Pacer;
use crate::writer::{Done, LogOp, WriteOp};
use crossbeam::queue::SegQueue;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Thread that does its jobs in order. Dropping this ends the thread, after all of its jobs.
pub(super) struct Worker<J> {
    jobs: Arc<Jobs<J>>,
    thread: Option<JoinHandle<()>>,
}

struct Jobs<J> {
    queue: SegQueue<J>,
    /// Set with `Release` after the last push, so a thread that acquires it also sees all jobs.
    closed: AtomicBool,
}

impl<J: Send + 'static> Worker<J> {
    pub(super) fn start(name: &str, mut work: impl FnMut(J) + Send + 'static) -> io::Result<Worker<J>> {
        let jobs = Arc::new(Jobs { queue: SegQueue::new(), closed: AtomicBool::new(false) });
        let shared = Arc::clone(&jobs);
        let run = move || loop {
            match shared.queue.pop() {
                Some(job) => work(job),
                None if shared.closed.load(Ordering::Acquire) && shared.queue.is_empty() => return,
                None => std::thread::park(),
            }
        };
        let thread = ringkeeper_runtime::spawn_thread(name, run)?;
        Ok(Worker { jobs, thread: Some(thread) })
    }

    pub(super) fn submit(&self, job: J) {
        self.jobs.queue.push(job);
        if let Some(thread) = &self.thread {
            thread.thread().unpark();
        }
    }
}

impl<J> Drop for Worker<J> {
    fn drop(&mut self) {
        self.jobs.closed.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // An error means that the thread has panicked, which the panic hook has already reported.
            let _ = thread.join();
        }
    }
}

/// A thread that makes and removes segments in the background.
pub(super) struct Preparer {
    thread: Worker<LogOp>,
    /// Lifts the rate limit. It guards no other data, so `Relaxed` is enough.
    hurry: Arc<AtomicBool>,
}

impl Preparer {
    /// `finish` sees each result on that thread, and may turn it into another one.
    pub(super) fn start(
        disk: Arc<dyn Disk>,
        config: &LogConfig,
        completions: Arc<Completions>,
        finish: impl Fn(Done) -> Done + Send + 'static,
    ) -> io::Result<Preparer> {
        let rate = config.prepare_rate;
        let mut files = Files::new(disk, config.bug);
        let hurry = Arc::new(AtomicBool::new(false));
        let is_urgent = Arc::clone(&hurry);
        let thread = Worker::start("log-prepare", move |op| {
            let started_at = Instant::now();
            let mut pacer = Pacer::new(rate);
            let mut pace = |bytes| {
                let pause = pacer.pause(bytes, started_at.elapsed());
                if !is_urgent.load(Ordering::Relaxed) {
                    // The sleep is capped so that a call of `hurry` takes effect soon.
                    std::thread::sleep(pause.min(Duration::from_millis(100)));
                }
            };
            completions.push(Completion::Log(finish(files.execute(op, &mut pace))));
        })?;
        Ok(Preparer { thread, hurry })
    }

    /// Takes a [`LogOp::Prepare`] or [`LogOp::Delete`].
    pub(super) fn submit(&self, op: LogOp) {
        self.hurry.store(matches!(&op, LogOp::Prepare(p) if p.urgent), Ordering::Relaxed);
        self.thread.submit(op);
    }

    /// Lifts the limit on the rate until the next request.
    pub(super) fn hurry(&self) {
        self.hurry.store(true, Ordering::Relaxed);
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        self.hurry();
    }
}

/// The driver `thread`, which calls pwrite and fdatasync on a dedicated thread.
pub struct ThreadDevice {
    log: Worker<LogOp>,
    preparer: Preparer,
}

impl ThreadDevice {
    /// Starts the log thread and the one that prepares segments.
    pub fn start(disk: Arc<dyn Disk>, config: &LogConfig, completions: Arc<Completions>) -> io::Result<ThreadDevice> {
        let mut files = Files::new(Arc::clone(&disk), config.bug).with_huge_page();
        let results = Arc::clone(&completions);
        let sync_delay = config.sync_delay;
        let log = Worker::start("log", move |op| {
            let syncs = matches!(op, LogOp::Sync { .. } | LogOp::Write(WriteOp { sync: true, .. }));
            let done = files.execute(op, &mut |_| {});
            if syncs && !sync_delay.is_zero() {
                std::thread::sleep(sync_delay);
            }
            results.push(Completion::Log(done));
        })?;
        Ok(ThreadDevice { log, preparer: Preparer::start(disk, config, completions, |done| done)? })
    }
}

impl LogDevice for ThreadDevice {
    fn submit(&mut self, op: LogOp) {
        match op {
            LogOp::Write(_) | LogOp::Sync { .. } => self.log.submit(op),
            LogOp::Prepare(_) | LogOp::Delete { .. } => self.preparer.submit(op),
        }
    }

    fn hurry(&mut self) {
        self.preparer.hurry();
    }
}
