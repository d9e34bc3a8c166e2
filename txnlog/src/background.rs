//! Background jobs, which may block on the disk. A server runs them on threads; a simulation steps them itself.

use crate::driver::{Completion, Completions};
use crate::pacer::Pacer;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::thread::Thread;
use std::time::Instant;

pub(crate) const UNLIMITED_RATE: u64 = 0;

/// Runs the log's jobs alongside its writes, such as saving the epoch record, making snapshots and reading back.
pub trait Background {
    /// Starts a job, whose [`Job::step`] must be called until it is done. The waker resumes a job after [`Step::Wait`].
    ///
    /// # Errors
    /// If it cannot be run. Then nothing of it was done.
    fn start(&self, job: Job) -> io::Result<Waker>;
}

/// Progress of a job. The last step carries `E`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step<E = ()> {
    /// The job can continue at once. `written` is the number of bytes that this step has written, which the job's rate
    /// bounds.
    More { written: u64 },
    /// There is nothing to do until it is woken.
    Wait,
    /// The job has closed its files. When [`Job::step`] returns this, the completion is queued.
    Done(E),
}

/// A task that runs in steps, and queues a [`Completion`] when it is done.
pub struct Job {
    /// Name of the job's thread.
    pub(crate) name: &'static str,
    /// Bound on the rate of its writes, or `UNLIMITED_RATE`.
    max_bytes_per_second: u64,
    /// Lifts that bound, once the job is woken. It guards no other data, so `Relaxed` is enough.
    pub(crate) is_urgent: Arc<AtomicBool>,
    /// Runs the next step. `None` after the last one.
    task: Option<Box<dyn FnMut() -> Step<Completion> + Send>>,
    completions: Arc<Completions>,
}

impl Job {
    pub(crate) fn new(
        name: &'static str,
        max_bytes_per_second: u64,
        task: Box<dyn FnMut() -> Step<Completion> + Send>,
        completions: Arc<Completions>,
    ) -> Job {
        Job { name, max_bytes_per_second, is_urgent: Arc::default(), task: Some(task), completions }
    }

    /// Creates a job with a single step.
    pub(crate) fn once(
        name: &'static str,
        completions: Arc<Completions>,
        work: impl FnOnce() -> Completion + Send + 'static,
    ) -> Job {
        let mut work = Some(work);
        let step = move || Step::Done(work.take().expect("a single-step job is stepped only once")());
        Job::new(name, UNLIMITED_RATE, Box::new(step), completions)
    }

    /// Runs the next step, which may block on the disk.
    pub fn step(&mut self) -> Step {
        let Some(task) = &mut self.task else { return Step::Done(()) };
        match task() {
            Step::More { written } => Step::More { written },
            Step::Wait => Step::Wait,
            Step::Done(completion) => {
                // The receiver of the completion may close the directory, so the job must have no open files by then.
                self.task = None;
                self.completions.push(completion);
                Step::Done(())
            }
        }
    }
}

/// Runs each job on a thread of its own. Few run at a time, and none of them may block the executor or another job.
#[derive(Clone, Copy, Default, Debug)]
pub struct Threads;

impl Background for Threads {
    fn start(&self, job: Job) -> io::Result<Waker> {
        let thread = ringkeeper_runtime::spawn_thread(job.name, move || run(job))?;
        Ok(Waker::from(Arc::new(Unpark(thread.thread().clone()))))
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn run(mut job: Job) {
    let started = Instant::now();
    let mut pacer = Pacer::new(job.max_bytes_per_second);
    loop {
        match job.step() {
            Step::More { written } => {
                let mut pause = pacer.pause(written, started.elapsed());
                while !pause.is_zero() && !job.is_urgent.load(Ordering::Relaxed) {
                    std::thread::park_timeout(pause);
                    pause = pacer.pause(0, started.elapsed());
                }
            }
            Step::Wait => std::thread::park(),
            Step::Done(()) => return,
        }
    }
}
