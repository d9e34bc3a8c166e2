//! A simulated log device, which also runs the background jobs. The simulation executes requests step by step, so that
//! a crash or another server's step can come between any two.

use super::files::Files;
use super::{Completion, Completions, LogDevice};
use crate::background::{Background, Job, Step};
use crate::bug::InjectedBug;
use crate::disk::Disk;
use crate::format::BatchHeader;
use crate::writer::{Done, LogOp, WriteOp};
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};

// Indexes into `Inner::queues`.
const SYNC_QUEUE: usize = 0;
const SEGMENT_QUEUE: usize = 1;

/// Request or job that can be carried out next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Waiting {
    /// A write at this offset in the segment; `written`: it lacks only the sync that belongs to it.
    Write { header: BatchHeader, segment: u64, offset: u64, written: bool },
    /// A sync of the segment's finished writes.
    Sync { segment: u64 },
    /// The creation of a segment, possibly from a recycled file.
    Prepare { segment: u64, reuse: Option<u64> },
    /// The removal of a segment.
    Delete { segment: u64 },
    /// A step of the background job with this name.
    Job(&'static str),
}

/// The device. Clones are handles of the same one: the log has two, as [`LogDevice`] and as [`Background`], the
/// simulation keeps a third. It has neither threads nor clocks: equal calls have equal effects.
#[derive(Clone)]
pub struct SimDevice {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    completions: Arc<Completions>,
    files: Files,
    /// Writes, and whether each lacks only its sync.
    writes: Vec<(WriteOp, bool)>,
    /// Two FIFO queues: one for syncs, and one for the creation and deletion of segments.
    queues: [VecDeque<LogOp>; 2],
    jobs: Vec<Running>,
}

struct Running {
    job: Job,
    asleep: Arc<Asleep>,
}

/// True while a job waits for its waker. A simulation has one thread, so `Relaxed` is enough.
struct Asleep(AtomicBool);

impl Wake for Asleep {
    fn wake(self: Arc<Self>) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl Running {
    fn is_awake(&self) -> bool {
        !self.asleep.0.load(Ordering::Relaxed)
    }
}

impl SimDevice {
    pub fn new(disk: Arc<dyn Disk>, bug: InjectedBug, completions: Arc<Completions>) -> SimDevice {
        let files = Files::new(disk, bug);
        let queues = [VecDeque::new(), VecDeque::new()];
        let inner = Inner { completions, files, writes: Vec::new(), queues, jobs: Vec::new() };
        SimDevice { inner: Arc::new(Mutex::new(inner)) }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the requests and jobs that can be carried out next, in an order that depends only on those submitted.
    /// Writes may overtake each other; syncs, and the making and removing of segments, may not; a job may overtake all
    /// others.
    pub fn waiting(&self) -> Vec<Waiting> {
        self.inner().waiting()
    }

    pub fn is_idle(&self) -> bool {
        let inner = self.inner();
        inner.writes.is_empty()
            && inner.queues.iter().all(VecDeque::is_empty)
            && !inner.jobs.iter().any(Running::is_awake)
    }

    /// Consumes the pending wake-up of the log's executor. Returns false if there was none.
    pub fn take_wakeup(&self) -> bool {
        self.inner().completions.poll_ready(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Executes one step of the entry of [`waiting`](Self::waiting) at this index. Returns false if it failed. The log
    /// gets the result in its next iteration.
    pub fn step(&self, index: usize) -> bool {
        let mut inner = self.inner();
        let writes = inner.writes.len();
        let fronts: Vec<usize> = (0..inner.queues.len()).filter(|&queue| !inner.queues[queue].is_empty()).collect();
        let done = if index < writes {
            inner.write(index)
        } else if let Some(&queue) = fronts.get(index - writes) {
            let op = inner.queues[queue].pop_front().expect("a request was just seen");
            Some(inner.files.execute(op, &mut crate::segment::unpaced))
        } else {
            inner.step_job(index - writes - fronts.len());
            None
        };
        let Some(done) = done else { return true };
        let succeeded = succeeded(&done);
        inner.completions.push(Completion::Log(done));
        succeeded
    }
}

fn succeeded(done: &Done) -> bool {
    match done {
        Done::Write { result, .. } | Done::Prepared { result, .. } => result.is_ok(),
        Done::Sync { result, .. } | Done::Deleted { result, .. } => result.is_ok(),
    }
}

impl Inner {
    fn waiting(&self) -> Vec<Waiting> {
        let write = |(op, written): &(WriteOp, bool)| Waiting::Write {
            header: op.batch.header,
            segment: op.segment,
            offset: op.offset,
            written: *written,
        };
        let front = |queue: &VecDeque<LogOp>| match queue.front()? {
            LogOp::Sync { segment, .. } => Some(Waiting::Sync { segment: *segment }),
            LogOp::Prepare(op) => Some(Waiting::Prepare { segment: op.segment, reuse: op.reuse }),
            LogOp::Delete { segment } => Some(Waiting::Delete { segment: *segment }),
            LogOp::Write(_) => None,
        };
        let jobs = self.jobs.iter().filter(|running| running.is_awake()).map(|running| Waiting::Job(running.job.name));
        self.writes.iter().map(write).chain(self.queues.iter().filter_map(front)).chain(jobs).collect()
    }

    /// Executes a write or its sync, which are separate steps. Returns the result after the last one.
    fn write(&mut self, index: usize) -> Option<Done> {
        let (op, written) = &mut self.writes[index];
        let result = if *written { self.files.sync(op.segment) } else { self.files.write(op) };
        if result.is_ok() && op.sync && !*written {
            *written = true;
            return None;
        }
        let (op, _) = self.writes.remove(index);
        Some(self.files.finish_write(&op, result))
    }

    fn step_job(&mut self, index: usize) {
        let awake = self.jobs.iter().enumerate().filter(|(_, running)| running.is_awake()).map(|(i, _)| i).nth(index);
        let index = awake.expect("there is such a job");
        let running = &mut self.jobs[index];
        match running.job.step() {
            Step::More { .. } => {}
            Step::Wait => running.asleep.0.store(true, Ordering::Relaxed),
            Step::Done(()) => {
                self.jobs.remove(index);
            }
        }
    }
}

impl LogDevice for SimDevice {
    fn can_overlap_writes(&self) -> bool {
        true
    }

    fn submit(&mut self, op: LogOp) {
        let mut inner = self.inner();
        match op {
            LogOp::Write(op) => inner.writes.push((op, false)),
            LogOp::Sync { .. } => inner.queues[SYNC_QUEUE].push_back(op),
            LogOp::Prepare(_) | LogOp::Delete { .. } => inner.queues[SEGMENT_QUEUE].push_back(op),
        }
    }
}

impl Background for SimDevice {
    fn start(&self, job: Job) -> io::Result<Waker> {
        let asleep = Arc::new(Asleep(AtomicBool::new(false)));
        self.inner().jobs.push(Running { job, asleep: Arc::clone(&asleep) });
        Ok(Waker::from(asleep))
    }
}
