//! The io_uring driver, which uses direct I/O. It has its own ring, and an eventfd signals completions to the executor.
//!
//! With synchronous writes a commit is one operation; without, a write and then a fdatasync, which the kernel hands to
//! a worker thread.

use super::open_segments::{OpenSegments, SegmentSwitch};
use super::threads::Preparer;
use super::write_buffer::{DEFAULT_BUFFER_BYTES, WriteBuffer};
use super::{Completion, Completions, LogDevice};
use crate::config::{DriverKind, Durability, LogConfig};
use crate::disk::FsDisk;
use crate::error::{IoContext, OpenError};
use crate::format::segment_name;
use crate::writer::{Done, LogOp, WriteError, WriteOp};
use io_uring::{IoUring, opcode, squeue, types};
use ringkeeper_runtime::{Arrivals, Runtime, Task, spawn_local};
use rustix::event::{EventfdFlags, eventfd};
use rustix::time::{ClockId, Timespec, clock_gettime};
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::mem::ManuallyDrop;
use std::os::fd::AsRawFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

/// Size of the submission queue. It can be small, because each request is submitted at once.
const SUBMISSION_ENTRIES: u32 = 16;
/// Buffers of the usual size that are kept for the next writes. A single large transaction may need a longer one.
const SPARE_BUFFERS: usize = 4;
/// Interval at which the ring is polled while the process lacks the resources to wait for it.
const FALLBACK_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Returns the reason for which the calling executor cannot write a log in this directory through io_uring, if there is
/// one.
pub(crate) fn unsupported_reason(disk: &FsDisk) -> Option<String> {
    if Runtime::current().is_none() {
        return Some("the calling thread is not an executor".into());
    }
    if !disk.direct() {
        return Some(format!("the file system of {} does not support direct I/O", disk.path().display()));
    }
    ringkeeper_runtime::probe_ring().err().map(|cause| cause.to_string())
}

/// The drivers `uring-dsync` and `uring-fdatasync`.
pub struct UringDevice {
    /// Writes are synchronous: one that has ended is durable.
    dsync: bool,
    segments: Arc<OpenSegments>,
    switch: SegmentSwitch,
    /// `Some` while the first write of a segment waits for `switch`: the requests after it.
    held: Option<Vec<LogOp>>,
    last_write: LastWrite,
    completions: Arc<Completions>,
    ring: Rc<RefCell<Ring>>,
    preparer: Preparer,
    /// Takes completed operations out of the ring.
    _reaper: Task<()>,
}

impl UringDevice {
    /// Opens the segment that is to be written next.
    pub fn open(
        disk: Arc<FsDisk>,
        kind: DriverKind,
        config: &LogConfig,
        current: u64,
        completions: Arc<Completions>,
    ) -> Result<UringDevice, OpenError> {
        if let Some(reason) = unsupported_reason(&disk) {
            return Err(OpenError::Config(format!(
                "{reason}, so this log driver cannot be used: use the driver `auto` or `thread`"
            )));
        }
        let (uring, completion_signal) = new_ring().context(|| "creating an io_uring".into())?;
        let ring = Rc::new(RefCell::new(Ring {
            sync_delay: (!config.sync_delay.is_zero()).then(|| Box::leak(Box::new(config.sync_delay.into())) as &_),
            uring,
            in_flight: ManuallyDrop::default(),
            spare: vec![WriteBuffer::on_huge_page()],
            completions: Arc::clone(&completions),
        }));
        let reaper = spawn_local(reap(Rc::downgrade(&ring), completion_signal));
        let segments = OpenSegments::new(Arc::clone(&disk));
        segments.open(current).context(|| format!("opening {}", disk.path().join(segment_name(current)).display()))?;
        let switch = SegmentSwitch::start(Arc::clone(&segments), config.bug, Arc::clone(&completions));
        let opener = Arc::clone(&segments);
        let open = move |done| opener.open_prepared(done);
        let preparer = Preparer::start(Arc::clone(&disk) as Arc<_>, config, Arc::clone(&completions), open);
        let wants_dsync = kind != DriverKind::UringFdatasync && config.durability == Durability::Always;
        if wants_dsync && !disk.synchronous_writes() {
            tracing::info!(
                log = %disk.path().display(),
                "this file system may not support synchronous writes: each transaction log write is followed by an \
                 fsync"
            );
        }
        Ok(UringDevice {
            dsync: wants_dsync && disk.synchronous_writes(),
            segments,
            switch: switch.context(|| "starting a thread".into())?,
            held: None,
            last_write: LastWrite::default(),
            completions,
            ring,
            preparer: preparer.context(|| "starting a thread".into())?,
            _reaper: reaper,
        })
    }

    fn write(&mut self, op: &WriteOp) {
        let (file, now) = (self.segments.get(op.segment), clock_gettime(ClockId::RealtimeCoarse));
        let submission = self.last_write.next(op.segment, now, self.ring.borrow().is_idle());
        let step = if op.sync && !self.dsync { Step::WriteThenSync } else { Step::Write };
        let delay = if op.sync { Delay::Due } else { Delay::No };
        let flags = if op.sync && self.dsync { libc::RWF_DSYNC } else { 0 };
        let mut ring = self.ring.borrow_mut();
        let len = op.batch.padded_len();
        let mut buf = ring.spare.pop_if(|_| len <= DEFAULT_BUFFER_BYTES).unwrap_or_default();
        let bytes = buf.bytes(len);
        op.batch.fill(bytes);
        let (fd, size) = (types::Fd(file.as_raw_fd()), u32::try_from(len).expect("batches are far smaller"));
        let entry = opcode::Write::new(fd, bytes.as_ptr(), size).offset(op.offset).rw_flags(flags).build();
        ring.begin(entry.flags(submission), Operation { id: op.id, step, delay, file, buf, len });
    }
}

impl LogDevice for UringDevice {
    fn submit(&mut self, op: LogOp) {
        match op {
            op @ (LogOp::Prepare(_) | LogOp::Delete { .. }) => self.preparer.submit(op),
            op if let Some(held) = &mut self.held => held.push(op),
            LogOp::Write(op) if op.is_first() => {
                self.held = Some(Vec::new());
                self.switch.begin(op);
            }
            LogOp::Write(op) => self.write(&op),
            LogOp::Sync { id, segment } => {
                let (file, buf) = (self.segments.get(segment), WriteBuffer::default());
                let operation = Operation { id, step: Step::Sync, delay: Delay::Due, file, buf, len: 0 };
                self.ring.borrow_mut().begin_sync(operation);
            }
        }
    }

    fn poll(&mut self) {
        if self.held.is_none() {
            return;
        }
        let Some((first, result)) = self.switch.take_ready() else { return };
        match result {
            Ok(()) => self.write(&first),
            Err(error) => {
                self.completions.push(Completion::Log(Done::Write { id: first.id, result: Err(error.into()) }))
            }
        }
        self.held.take().into_iter().flatten().for_each(|op| self.submit(op));
    }

    fn hurry(&mut self) {
        self.preparer.hurry();
    }
}

/// Segment and coarse time of the last write, which decide whether the next one could block its submission.
///
/// The kernel starts a write on the submitting thread, and updates the file's modification time there. On ext4 that
/// waits for the journal, even for a non-blocking request. So a kernel worker takes every write that may change that
/// time, which is the first one in each tick of the kernel's clock. Workers for all writes would cost a tenth more CPU
/// time.
#[derive(Default)]
struct LastWrite(Option<(u64, Timespec)>);

impl LastWrite {
    /// Notes the next write, and returns its flags. `has_completed` refers to the last one.
    fn next(&mut self, segment: u64, now: Timespec, has_completed: bool) -> squeue::Flags {
        let is_time_current = self.0.replace((segment, now)) == Some((segment, now)) && has_completed;
        if is_time_current { squeue::Flags::empty() } else { squeue::Flags::ASYNC }
    }
}

/// Operation in flight. It owns the file and the buffer until the kernel has completed the operation.
struct Operation {
    id: u64,
    step: Step,
    delay: Delay,
    file: Arc<File>,
    buf: WriteBuffer,
    /// Bytes of `buf` that are written.
    len: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Write,
    WriteThenSync,
    /// The second half of a write.
    SyncOfWrite,
    Sync,
}

/// Progress of an operation through [`LogConfig::sync_delay`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Delay {
    /// The operation does not sync.
    No,
    /// The delay starts when the disk has finished.
    Due,
    /// The disk has finished with this result, and a timeout is in the ring.
    Running(i32),
}

struct Ring {
    /// `None` unless a slower disk is emulated. The kernel reads it when a timeout is submitted, perhaps after the
    /// log's end.
    sync_delay: Option<&'static types::Timespec>,
    uring: IoUring,
    /// Operations in flight, by the number under which the kernel knows them.
    in_flight: ManuallyDrop<Vec<Option<Operation>>>,
    spare: Vec<WriteBuffer>,
    completions: Arc<Completions>,
}

/// Makes a ring, and the eventfd that becomes readable when an operation has ended.
fn new_ring() -> io::Result<(IoUring, Arrivals)> {
    // Not with IORING_SETUP_DEFER_TASKRUN: Linux 7.3 at times leaves a deferred completion pending without signalling
    // the eventfd, even with one operation in flight, and the log would wait for ever.
    let uring = IoUring::new(SUBMISSION_ENTRIES)?;
    let eventfd = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
    uring.submitter().register_eventfd(eventfd.as_raw_fd())?;
    let completion_signal = Arrivals::new(eventfd)?;
    Ok((uring, completion_signal))
}

impl Ring {
    fn is_idle(&self) -> bool {
        self.in_flight.iter().all(Option::is_none)
    }

    fn begin_sync(&mut self, operation: Operation) {
        let fd = types::Fd(operation.file.as_raw_fd());
        self.begin(opcode::Fsync::new(fd).flags(types::FsyncFlags::DATASYNC).build(), operation);
    }

    fn begin(&mut self, entry: squeue::Entry, operation: Operation) {
        let free = self.in_flight.iter().position(Option::is_none);
        let number = free.unwrap_or_else(|| {
            self.in_flight.push(None);
            self.in_flight.len() - 1
        });
        self.in_flight[number] = Some(operation);
        // SAFETY: the file and the buffer are in `in_flight` until the kernel has completed the operation, or for ever.
        unsafe { self.uring.submission().push(&entry.user_data(number as u64)) }
            .expect("what was asked before is submitted");
        enter(&self.uring);
    }

    /// Takes completed operations out of the ring and reports their results.
    fn reap(&mut self) {
        loop {
            let Some(entry) = self.uring.completion().next() else { return };
            self.on_completion(entry.user_data() as usize, entry.result());
        }
    }

    fn on_completion(&mut self, number: usize, result: i32) {
        let operation = self.in_flight[number].take().expect("the kernel answers once");
        match (operation.delay, self.sync_delay) {
            (Delay::Running(result), _) => self.finish(operation, result),
            (Delay::Due, Some(delay)) if operation.step != Step::WriteThenSync => {
                self.begin(
                    opcode::Timeout::new(delay).build(),
                    Operation { delay: Delay::Running(result), ..operation },
                );
            }
            _ => self.finish(operation, result),
        }
    }

    fn finish(&mut self, operation: Operation, result: i32) {
        let written = operation.len;
        let result = match usize::try_from(result) {
            // A negative result is an errno.
            Err(_) => Err(io::Error::from_raw_os_error(-result)),
            // A short write means that the disk is full; only the next write would return `ENOSPC`.
            Ok(part) if matches!(operation.step, Step::Write | Step::WriteThenSync) && part != written => {
                Err(io::Error::new(ErrorKind::StorageFull, format!("{part} of {written} bytes were written")))
            }
            Ok(_) => Ok(()),
        };
        let Operation { id, step, .. } = operation;
        let done = match step {
            Step::WriteThenSync if result.is_ok() => {
                return self.begin_sync(Operation { step: Step::SyncOfWrite, ..operation });
            }
            // Other writes may be in progress that this sync was to cover: it is not known what became of them.
            Step::SyncOfWrite => Done::Write { id, result: result.map_err(|e| WriteError::Failed(e.to_string())) },
            Step::Write | Step::WriteThenSync => Done::Write { id, result: result.map_err(WriteError::from) },
            Step::Sync => Done::Sync { id, result: result.map_err(|e| e.to_string()) },
        };
        if step != Step::Sync && self.spare.len() < SPARE_BUFFERS && written <= DEFAULT_BUFFER_BYTES {
            self.spare.push(operation.buf);
        }
        self.completions.push(Completion::Log(done));
    }
}

/// Submits new operations.
fn enter(uring: &IoUring) {
    loop {
        match uring.submit() {
            Err(error) if is_transient(&error) => std::thread::yield_now(),
            Err(error) => panic!("io_uring_enter failed: {error}"),
            Ok(_) => return,
        }
    }
}

/// Returns true if the kernel may accept the request at the next attempt.
fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock | ErrorKind::ResourceBusy)
}

impl Drop for Ring {
    fn drop(&mut self) {
        // A hung disk may still execute the operations in flight, so their buffers are leaked.
        if self.is_idle() {
            // SAFETY: the field is not used after this, and the kernel holds none of its buffers.
            unsafe { ManuallyDrop::drop(&mut self.in_flight) };
        }
    }
}

async fn reap(ring: Weak<RefCell<Ring>>, completion_signal: Arrivals) {
    loop {
        if completion_signal.wait().await.is_err() {
            ringkeeper_runtime::sleep(FALLBACK_POLL_INTERVAL).await;
        }
        completion_signal.reset_eventfd();
        let Some(ring) = ring.upgrade() else { return };
        ring.borrow_mut().reap();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_takes_each_write_that_may_update_the_modification_time() {
        let mut last = LastWrite::default();
        let writes = [(1, 4, true), (1, 4, true), (1, 8, true), (1, 8, false), (2, 8, true)];
        let flags = writes.map(|(segment, tv_nsec, has_completed)| {
            last.next(segment, Timespec { tv_sec: 0, tv_nsec }, has_completed)
        });
        assert_eq!(flags.map(|flags| flags.contains(squeue::Flags::ASYNC)), [true, false, true, true, true]);
    }
}
