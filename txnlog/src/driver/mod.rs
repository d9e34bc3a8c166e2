//! Drivers, which carry out the writer's requests on a real disk. Each of them is a [`LogDevice`]; answers come back
//! from any thread through one queue, which wakes the executor.

mod open_segments;
pub(crate) mod sim;
mod uring;
mod write_buffer;

pub use uring::UringDevice;

use crate::bug::{InjectedBug, inject_bug};
use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile, FsDisk};
use crate::epochs::{Epochs, SaveError};
use crate::format::segment_name;
use crate::inventory::Found;
use crate::log::{Measurement, ReleaseError};
use crate::reader::{ReadOutcome, ReadTicket};
use crate::segment::{self, Pacer, sync_file};
use crate::snapshot::task::SnapshotEnd;
use crate::writer::{Done, LogOp, WriteError, WriteOp};
use crossbeam::queue::SegQueue;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use write_buffer::WriteBuffer;

/// Returns true if the calling executor can write a log in this directory through io_uring.
pub(crate) fn can_use_uring(disk: &FsDisk) -> bool {
    let obstacle = uring::obstacle(disk);
    if let Some(obstacle) = &obstacle {
        tracing::info!("{obstacle}: falling back to a thread for transaction log writes");
    }
    obstacle.is_none()
}

/// A driver. It answers every request exactly once through the [`Completions`] it was made with.
pub trait LogDevice {
    /// Takes a request. Never blocks.
    fn submit(&mut self, op: LogOp);

    /// Continues the requests that have waited for one of the driver's threads.
    fn poll(&mut self) {}

    /// Prepares segments without a rate limit until the next request: the log waits for one, or soon will.
    fn hurry(&mut self) {}
}

// Execution of requests one after the other, on any disk, for the drivers' threads and the simulator.

/// The segments that are open for writing.
struct Files {
    disk: Arc<dyn Disk>,
    open: BTreeMap<u64, Arc<dyn DiskFile>>,
    buf: WriteBuffer,
    bug: InjectedBug,
}

impl Files {
    fn new(disk: Arc<dyn Disk>, bug: InjectedBug) -> Files {
        Files { disk, open: BTreeMap::new(), buf: WriteBuffer::default(), bug }
    }

    /// `pace` is told the bytes that a segment's making has just written, and may take its time.
    fn carry_out(&mut self, op: LogOp, pace: &mut dyn FnMut(u64)) -> Done {
        match op {
            LogOp::Write(op) => {
                let result = self.write(&op).and_then(|()| if op.sync { self.sync(op.segment) } else { Ok(()) });
                self.written(&op, result)
            }
            LogOp::Sync { id, segment } => Done::Sync { id, result: self.sync(segment).map_err(|e| e.to_string()) },
            LogOp::Prepare(op) => {
                let result = segment::prepare(&*self.disk, &op, self.bug, pace).map(drop);
                Done::Prepared { segment: op.segment, result }
            }
            LogOp::Delete { segment } => {
                let result = segment::delete(&*self.disk, segment, self.bug).map_err(|e| e.to_string());
                Done::Deleted { segment, result }
            }
        }
    }

    fn file(&mut self, segment: u64) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.open.get(&segment) {
            return Ok(Arc::clone(file));
        }
        let file = self.disk.open(&segment_name(segment))?;
        self.open.insert(segment, Arc::clone(&file));
        Ok(file)
    }

    /// Writes a batch, without the sync that belongs to it.
    fn write(&mut self, op: &WriteOp) -> io::Result<()> {
        let file = match self.file(op.segment) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && op.is_first() => {
                let file = segment::make_again(&*self.disk, op, self.bug)?;
                self.open.insert(op.segment, Arc::clone(&file));
                file
            }
            opened => opened?,
        };
        // A segment is entered only when the ones before it are finished.
        self.open.retain(|&segment, _| segment >= op.segment);
        let bytes = self.buf.bytes(op.batch.padded_len());
        op.batch.fill(bytes);
        file.write_at(op.offset, bytes)
    }

    fn sync(&mut self, segment: u64) -> io::Result<()> {
        let result = self.file(segment).and_then(|file| sync_file(&*file, self.bug));
        inject_bug!(self.bug, SyncErrorIgnored => return Ok(()));
        result
    }

    /// Returns the answer to a write. A write that had no room is repeated as a whole, through a newly opened file,
    /// which has not failed: everything synced before it is on the disk.
    fn written(&mut self, op: &WriteOp, result: io::Result<()>) -> Done {
        let result = result.map_err(WriteError::from);
        if result == Err(WriteError::NoSpace) {
            self.open.remove(&op.segment);
        }
        Done::Write { id: op.id, result }
    }
}

/// Thread that does its jobs in order. Dropping this ends the thread, after all of its jobs.
struct Worker<J> {
    jobs: Arc<Jobs<J>>,
    thread: Option<JoinHandle<()>>,
}

struct Jobs<J> {
    queue: SegQueue<J>,
    closed: AtomicBool,
}

impl<J: Send + 'static> Worker<J> {
    fn start(name: &str, mut work: impl FnMut(J) + Send + 'static) -> io::Result<Worker<J>> {
        let jobs = Arc::new(Jobs { queue: SegQueue::new(), closed: AtomicBool::new(false) });
        let given = Arc::clone(&jobs);
        let run = move || loop {
            match given.queue.pop() {
                Some(job) => work(job),
                None if given.closed.load(Ordering::Acquire) && given.queue.is_empty() => return,
                None => std::thread::park(),
            }
        };
        let thread = ringkeeper_runtime::spawn_thread(name, run)?;
        Ok(Worker { jobs, thread: Some(thread) })
    }

    fn give(&self, job: J) {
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
            // It ends early only by a panic, which the missing answers show.
            let _ = thread.join();
        }
    }
}

/// A thread that makes and removes segments in the background.
struct Preparer {
    thread: Worker<LogOp>,
    hurry: Arc<AtomicBool>,
}

impl Preparer {
    /// `finish` sees each result on that thread, and may turn it into another one.
    fn start(
        disk: Arc<dyn Disk>,
        config: &LogConfig,
        completions: Arc<Completions>,
        finish: impl Fn(Done) -> Done + Send + 'static,
    ) -> io::Result<Preparer> {
        let (rate, mut files) = (config.prepare_rate, Files::new(disk, config.bug));
        let hurry = Arc::new(AtomicBool::new(false));
        let is_urgent = Arc::clone(&hurry);
        let thread = Worker::start("log-prepare", move |op| {
            let (started, mut pacer) = (Instant::now(), Pacer::new(rate));
            let mut pace = |bytes| {
                let pause = pacer.pause(bytes, started.elapsed());
                if !is_urgent.load(Ordering::Relaxed) {
                    // One chunk's share of the rate; short enough that a hurry is noticed soon.
                    std::thread::sleep(pause.min(Duration::from_millis(100)));
                }
            };
            completions.push(Completion::Log(finish(files.carry_out(op, &mut pace))));
        })?;
        Ok(Preparer { thread, hurry })
    }

    /// Takes a [`LogOp::Prepare`] or [`LogOp::Delete`].
    fn submit(&self, op: LogOp) {
        self.hurry.store(matches!(&op, LogOp::Prepare(p) if p.urgent), Ordering::Relaxed);
        self.thread.give(op);
    }

    /// Lifts the limit on the rate until the next request.
    fn hurry(&self) {
        self.hurry.store(true, Ordering::Relaxed);
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        self.hurry();
    }
}

/// The log on a thread of its own: pwrite, then fdatasync.
pub struct ThreadDevice {
    log: Worker<LogOp>,
    preparer: Preparer,
}

impl ThreadDevice {
    /// Starts the log thread and the one that prepares segments.
    pub fn start(disk: Arc<dyn Disk>, config: &LogConfig, completions: Arc<Completions>) -> io::Result<ThreadDevice> {
        let mut files = Files { buf: WriteBuffer::on_huge_page(), ..Files::new(Arc::clone(&disk), config.bug) };
        let answers = Arc::clone(&completions);
        let sync_delay = config.sync_delay;
        let log = Worker::start("log", move |op| {
            let syncs = matches!(op, LogOp::Sync { .. } | LogOp::Write(WriteOp { sync: true, .. }));
            let done = files.carry_out(op, &mut |_| {});
            if syncs && !sync_delay.is_zero() {
                std::thread::sleep(sync_delay);
            }
            answers.push(Completion::Log(done));
        })?;
        Ok(ThreadDevice { log, preparer: Preparer::start(disk, config, completions, |done| done)? })
    }
}

impl LogDevice for ThreadDevice {
    fn submit(&mut self, op: LogOp) {
        match op {
            LogOp::Write(_) | LogOp::Sync { .. } => self.log.give(op),
            LogOp::Prepare(_) | LogOp::Delete { .. } => self.preparer.submit(op),
        }
    }

    fn hurry(&mut self) {
        self.preparer.hurry();
    }
}

// The way back from a driver to the executor: a queue, and a waker that may be used from any thread.

/// Result of a request or background job that has ended.
#[derive(Debug)]
pub enum Completion {
    /// A request of the log's writer.
    Log(Done),
    /// The epoch record was replaced, or not.
    Epochs(Epochs, Result<(), SaveError>),
    /// A snapshot has its name, or failed.
    Snapshot(SnapshotEnd),
    /// The result of a job for the log's owner is [ready](crate::log::Pending::take).
    Ready,
    /// The record of the log's segments was replaced.
    Recorded,
    /// The files that the directories have.
    Found(Result<Found, String>),
    /// The files that a snapshot made superfluous were removed, or not.
    Purged(Result<(), String>),
    /// The disks were measured.
    Space(Measurement),
    /// Snapshots were removed for lack of space, or not.
    Released(Result<(), ReleaseError>),
    /// The log was read, as it was when it had been cut back or restarted `generation` times.
    Read { ticket: ReadTicket, generation: u32, outcome: ReadOutcome },
}

#[derive(Default)]
pub struct Completions {
    queue: SegQueue<Completion>,
    rung: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

impl Completions {
    /// Adds one and wakes the executor.
    pub fn push(&self, completion: Completion) {
        self.queue.push(completion);
        self.ring();
    }

    /// Wakes the executor: there is something to look at.
    pub fn ring(&self) {
        self.rung.store(true, Ordering::Release);
        let waker = self.waker.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub fn pop(&self) -> Option<Completion> {
        self.queue.pop()
    }

    /// Ready when the bell has rung since the last time this was ready.
    pub fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.rung.swap(false, Ordering::AcqRel) {
            return Poll::Ready(());
        }
        *self.waker.lock().unwrap_or_else(PoisonError::into_inner) = Some(cx.waker().clone());
        // The bell may have rung between the look and the waker's arrival.
        if self.rung.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
    }
}
