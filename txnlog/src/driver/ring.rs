//! The log's io_uring instance, which owns each operation's file and buffer until the kernel has completed it.

use super::write_buffer::{DEFAULT_BUFFER_BYTES, WriteBuffer};
use super::{Completion, Completions};
use crate::writer::{Done, WriteError, WriteOp};
use io_uring::{IoUring, opcode, squeue, types};
use ringkeeper_runtime::{AsyncFd, Task, spawn_local};
use rustix::event::{EventfdFlags, eventfd};
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::mem::ManuallyDrop;
use std::os::fd::AsRawFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

/// Size of the submission queue. The completion queue is twice as large, and must hold all operations in flight.
const SUBMISSION_ENTRIES: u32 = 16;

/// Interval at which the ring is polled while the process lacks the resources to wait for it.
const FALLBACK_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Operation in flight. It owns the file and the buffer until the kernel has completed the operation.
struct Operation {
    id: u64,
    step: Step,
    delay: Delay,
    file: Arc<File>,
    buf: WriteBuffer,
    /// Bytes of `buf` that are written.
    len: usize,
    /// Entry of a write that is in flight, for its repetition after a transient error.
    write: Option<squeue::Entry>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Write,
    WriteThenSync,
    /// The fdatasync that follows `WriteThenSync`.
    SyncOfWrite,
    Sync,
}

/// Progress of an operation through [`LogConfig::sync_delay`](crate::config::LogConfig::sync_delay).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Delay {
    /// The operation does not sync.
    No,
    /// The delay starts when the disk has finished.
    Due,
    /// The disk has finished with this result, and a timeout is in the ring.
    Running(i32),
}

pub(super) struct Ring {
    /// `None` unless a slower disk is emulated. It is leaked, so that timeout entries can point to it whatever becomes
    /// of the ring.
    sync_delay: Option<&'static types::Timespec>,
    uring: IoUring,
    /// Operations in flight, indexed by their entry's `user_data`.
    in_flight: ManuallyDrop<Vec<Option<Operation>>>,
    /// Buffers of the usual size for the next writes. A single large transaction may need a longer one.
    spare_buffers: Vec<WriteBuffer>,
    completions: Arc<Completions>,
}

impl Ring {
    /// Creates the ring, and spawns the task that reaps its completions.
    pub(super) fn start(
        sync_delay: Duration,
        completions: Arc<Completions>,
    ) -> io::Result<(Rc<RefCell<Ring>>, Task<()>)> {
        let (uring, completion_signal) = new_ring()?;
        let ring = Rc::new(RefCell::new(Ring {
            sync_delay: (!sync_delay.is_zero()).then(|| Box::leak(Box::new(sync_delay.into())) as &_),
            uring,
            in_flight: ManuallyDrop::default(),
            spare_buffers: vec![WriteBuffer::on_huge_page()],
            completions,
        }));
        let reaper = spawn_local(run_reaper(Rc::downgrade(&ring), completion_signal));
        Ok((ring, reaper))
    }

    /// Submits a write. One that must be durable gets `RWF_DSYNC` if `uses_dsync`, and is otherwise followed by an
    /// fdatasync.
    pub(super) fn write(&mut self, op: &WriteOp, file: Arc<File>, uses_dsync: bool, submission: squeue::Flags) {
        let step = if op.sync && !uses_dsync { Step::WriteThenSync } else { Step::Write };
        let delay = if op.sync { Delay::Due } else { Delay::No };
        let flags = if op.sync && uses_dsync { libc::RWF_DSYNC } else { 0 };
        let len = op.batch.padded_len();
        let mut buf = self.spare_buffers.pop_if(|_| len <= DEFAULT_BUFFER_BYTES).unwrap_or_default();
        let bytes = buf.bytes(len);
        op.batch.fill(bytes);
        let (fd, size) = (types::Fd(file.as_raw_fd()), u32::try_from(len).expect("batches are far smaller"));
        let entry = opcode::Write::new(fd, bytes.as_ptr(), size).offset(op.offset).rw_flags(flags).build();
        let write = Some(entry.clone());
        self.begin(entry.flags(submission), Operation { id: op.id, step, delay, file, buf, len, write });
    }

    /// Submits an fdatasync.
    pub(super) fn sync(&mut self, id: u64, file: Arc<File>) {
        let buf = WriteBuffer::default();
        self.begin_sync(Operation { id, step: Step::Sync, delay: Delay::Due, file, buf, len: 0, write: None });
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.iter().all(Option::is_none)
    }

    fn begin_sync(&mut self, operation: Operation) {
        let fd = types::Fd(operation.file.as_raw_fd());
        self.begin(opcode::Fsync::new(fd).flags(types::FsyncFlags::DATASYNC).build(), operation);
    }

    /// Submits `entry`, which must refer only to the file and buffer of `operation`, or to static data.
    fn begin(&mut self, entry: squeue::Entry, operation: Operation) {
        let free_slot = self.in_flight.iter().position(Option::is_none);
        let slot = free_slot.unwrap_or_else(|| {
            self.in_flight.push(None);
            self.in_flight.len() - 1
        });
        self.in_flight[slot] = Some(operation);
        // SAFETY: each caller passes an entry that refers only to the static `sync_delay`, or to the file and buffer of
        // `operation`. The buffer is a mapping, so its address survives moves. `in_flight` owns both until the
        // completion arrives, and is leaked if the ring is dropped before that.
        unsafe { self.uring.submission().push(&entry.user_data(slot as u64)) }
            .expect("the queue has space, because each entry is submitted at once");
        enter(&self.uring);
    }

    /// Takes completed operations out of the ring and reports their results.
    fn reap(&mut self) {
        loop {
            let Some(entry) = self.uring.completion().next() else { return };
            self.on_completion(entry.user_data() as usize, entry.result());
        }
    }

    fn on_completion(&mut self, slot: usize, result: i32) {
        let mut operation = self.in_flight[slot].take().expect("an operation completes once");
        if let Some(write) = operation.write.take()
            && matches!(-result, libc::EINTR | libc::EAGAIN)
        {
            // A kernel worker may block, so that the repetition does not fail at once for the same reason.
            return self
                .begin(write.clone().flags(squeue::Flags::ASYNC), Operation { write: Some(write), ..operation });
        }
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

    /// Reports the result of an operation, or starts the fdatasync that its write still needs.
    fn finish(&mut self, operation: Operation, result: i32) {
        let requested = operation.len;
        let result = match usize::try_from(result) {
            // A negative result is an errno.
            Err(_) => Err(io::Error::from_raw_os_error(-result)),
            // A short write means that the disk is full; only the next write would return `ENOSPC`.
            Ok(written) if matches!(operation.step, Step::Write | Step::WriteThenSync) && written != requested => {
                Err(io::Error::new(ErrorKind::StorageFull, format!("{written} of {requested} bytes were written")))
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
        if step != Step::Sync && requested <= DEFAULT_BUFFER_BYTES {
            // The last buffer is taken first, and should be the one on the huge page. Only small writes overlap.
            let index = if operation.buf.has_requested_huge_page() { self.spare_buffers.len() } else { 0 };
            self.spare_buffers.insert(index, operation.buf);
        }
        self.completions.push(Completion::Log(done));
    }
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

/// Makes a ring, and the eventfd that becomes readable when an operation has ended.
fn new_ring() -> io::Result<(IoUring, AsyncFd)> {
    // Not with IORING_SETUP_DEFER_TASKRUN: Linux 7.3 at times leaves a deferred completion pending without signalling
    // the eventfd, even with one operation in flight, and the log would wait for ever.
    let uring = IoUring::new(SUBMISSION_ENTRIES)?;
    // The first ring of a thread limits its kernel workers to one per entry, and that may have been the probe's.
    // Writes would queue behind a sync. Before Linux 5.12 each ring has its own workers; before 5.15 this call fails.
    let _ = uring.submitter().register_iowq_max_workers(&mut [SUBMISSION_ENTRIES, 0]);
    ringkeeper_runtime::place_kernel_workers(&uring);
    let eventfd = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
    uring.submitter().register_eventfd(eventfd.as_raw_fd())?;
    let completion_signal = AsyncFd::new(eventfd)?;
    Ok((uring, completion_signal))
}

/// Submits new operations. Retries transient errors without limit, and panics on any other.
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

/// Reaps completions whenever the eventfd signals them, until the ring is dropped.
async fn run_reaper(ring: Weak<RefCell<Ring>>, completion_signal: AsyncFd) {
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
    use ringkeeper_runtime::{Executor, Runtime};

    /// Returns the outcome of a write whose first attempt is reported with this errno.
    async fn write_after_error(errno: i32) -> Done {
        let completions = Arc::new(Completions::default());
        let (ring, _reaper) = Ring::start(Duration::ZERO, Arc::clone(&completions)).unwrap();
        let (file, mut buf) = (Arc::new(tempfile::tempfile().unwrap()), WriteBuffer::default());
        let write = Some(opcode::Write::new(types::Fd(file.as_raw_fd()), buf.bytes(4096).as_ptr(), 4096).build());
        let operation = Operation { id: 7, step: Step::Write, delay: Delay::No, file, buf, len: 4096, write };
        ring.borrow_mut().in_flight.push(Some(operation));
        ring.borrow_mut().on_completion(0, -errno);
        loop {
            match completions.pop() {
                Some(Completion::Log(done)) => return done,
                _ => ringkeeper_runtime::sleep(FALLBACK_POLL_INTERVAL).await,
            }
        }
    }

    #[test]
    fn write_is_repeated_only_after_a_transient_error() {
        if let Err(reason) = ringkeeper_runtime::probe_ring() {
            return crate::skip::skipped("retries of io_uring writes", &reason.to_string());
        }
        for (errno, is_repeated) in [(libc::EINTR, true), (libc::EAGAIN, true), (libc::EIO, false)] {
            let done = Executor::start(Runtime::Epoll, "ring", move || write_after_error(errno)).unwrap().join();
            assert_eq!(matches!(done, Ok(Done::Write { id: 7, result: Ok(()) })), is_repeated, "errno {errno}");
        }
    }
}
