//! The reactor on io_uring: one ring for an executor's sockets, its log writes and its wait. What an iteration has queued is
//! submitted by the same system call that waits for the next one.
//!
//! It needs Linux 6.1, for `DEFER_TASKRUN`: completions are posted only when the executor asks, and do not interrupt it.

mod buffers;
mod socket;

pub use socket::{DeferredOutput, RingEvent, RingSocket, RingSockets};

use crate::signal::Signal;
use buffers::Buffers;
use io_uring::{EnterFlags, IoUring, cqueue, opcode, squeue, types};
use socket::Socket;
use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::rc::Rc;
use std::time::Duration;

const SUBMISSIONS: u32 = 256;
/// More completions than this are kept by the kernel, at some cost.
const COMPLETIONS: u32 = 2048;
/// Maximum number of system calls in a row for completions, of which recent kernels post only 20 in each.
const COLLECTING_ROUNDS: usize = 16;
/// Completions that such a call posts at least, if two linked requests share each.
const FULL_ROUND: usize = 10;
/// `user_data` of requests whose result does not matter.
const IGNORED: u64 = u64::MAX;

/// A request in flight.
enum Operation {
    /// A multishot poll. The signal is `None` once the descriptor is forgotten.
    Watch(RawFd, Option<Rc<Signal>>),
    Receive(Rc<Socket>),
    Send(Rc<Socket>),
    Other(Box<dyn FnOnce(i32)>),
}

enum Queued {
    Entry(squeue::Entry),
    /// Two requests that must be in one submission.
    Linked([squeue::Entry; 2]),
    /// The socket's deferred output, which may grow until it is submitted.
    Output(Rc<Socket>),
}

/// A callback, and the result of its request.
type Finished = (Box<dyn FnOnce(i32)>, i32);

pub(crate) struct Ring {
    uring: RefCell<IoUring>,
    buffers: Buffers,
    queued: RefCell<Vec<Queued>>,
    operations: RefCell<Vec<Option<Operation>>>,
    free: RefCell<Vec<usize>>,
    /// Callbacks run only between tasks, although completions are also taken within them.
    finished: RefCell<Vec<Finished>>,
    /// Requests that were pushed since the last submission, and complete within it.
    immediate: Cell<usize>,
}

/// Creates a ring of the kind that executors use.
pub(crate) fn new_uring() -> io::Result<IoUring> {
    let mut builder = IoUring::builder();
    builder.setup_single_issuer().setup_defer_taskrun().setup_taskrun_flag().setup_submit_all();
    builder.setup_cqsize(COMPLETIONS).build(SUBMISSIONS)
}

impl Ring {
    pub(crate) fn new() -> io::Result<Rc<Ring>> {
        let uring = new_uring()?;
        Ok(Rc::new(Ring {
            buffers: Buffers::register(&uring)?,
            uring: RefCell::new(uring),
            queued: RefCell::default(),
            operations: RefCell::default(),
            free: RefCell::default(),
            finished: RefCell::default(),
            immediate: Cell::new(0),
        }))
    }

    fn add(&self, operation: Operation) -> usize {
        let mut operations = self.operations.borrow_mut();
        let number = self.free.borrow_mut().pop().unwrap_or_else(|| {
            operations.push(None);
            operations.len() - 1
        });
        operations[number] = Some(operation);
        number
    }

    fn remove(&self, number: usize) -> Option<Operation> {
        self.free.borrow_mut().push(number);
        self.operations.borrow_mut()[number].take()
    }

    fn queue(&self, entry: squeue::Entry, number: usize) {
        self.queued.borrow_mut().push(Queued::Entry(entry.user_data(number as u64)));
    }

    fn queue_linked(&self, entries: [squeue::Entry; 2], number: usize) {
        self.queued.borrow_mut().push(Queued::Linked(entries.map(|entry| entry.user_data(number as u64))));
    }

    /// Cancels a request. If it ends before that and its number is used again, the new request is queued behind this
    /// one, or is a send, which is repeated if it is cancelled.
    fn cancel(&self, number: usize) {
        self.queued
            .borrow_mut()
            .push(Queued::Entry(opcode::AsyncCancel::new(number as u64).build().user_data(IGNORED)));
    }

    /// Queues a request of another component.
    ///
    /// # Safety
    /// Everything that it refers to must stay valid until `done` is called, or for ever.
    pub(crate) unsafe fn submit(&self, entry: squeue::Entry, done: Box<dyn FnOnce(i32)>) {
        self.queue(entry, self.add(Operation::Other(done)));
    }

    pub(crate) fn watch(&self, fd: BorrowedFd<'_>, signal: &Rc<Signal>) -> usize {
        let number = self.add(Operation::Watch(fd.as_raw_fd(), Some(Rc::clone(signal))));
        self.poll(fd.as_raw_fd(), number);
        number
    }

    fn poll(&self, fd: RawFd, number: usize) {
        let events = (libc::POLLIN | libc::POLLRDHUP).cast_unsigned().into();
        self.queue(opcode::PollAdd::new(types::Fd(fd), events).multi(true).build(), number);
    }

    pub(crate) fn forget(&self, number: usize) {
        if let Some(Operation::Watch(_, signal)) = &mut self.operations.borrow_mut()[number] {
            *signal = None;
        }
        self.cancel(number);
        // A request that is still queued names the descriptor by its number, which is about to be free.
        self.flush();
    }

    /// Submits what is queued, without waiting. Sends that the kernel has room for are complete afterwards.
    pub(crate) fn flush(&self) {
        if !self.queued.borrow().is_empty() {
            self.push_queued();
            self.enter(None);
            self.complete();
        }
    }

    /// Submits what is queued, and waits for a completion other than that of a send.
    pub(crate) fn wait(&self, timeout: Duration) {
        self.push_queued();
        let has_news = !self.finished.borrow().is_empty() || !self.uring.borrow_mut().completion().is_empty();
        self.enter(Some(timeout).filter(|timeout| !timeout.is_zero() && !has_news));
        let mut rounds = 0;
        while self.complete() && rounds < COLLECTING_ROUNDS && self.has_deferred_work() {
            self.enter(None);
            rounds += 1;
        }
        let mut finished = self.finished.take();
        finished.drain(..).for_each(|(done, result)| done(result));
        finished.append(&mut self.finished.borrow_mut());
        self.finished.replace(finished);
    }

    /// Takes the completions that the kernel has not posted yet, without waiting.
    pub(crate) fn collect(&self) {
        for _ in (0..COLLECTING_ROUNDS).take_while(|_| self.has_deferred_work()) {
            self.enter(None);
            self.complete();
        }
    }

    /// Returns the kernel's hint that it has completions to post. The hint stays set after the second of two linked requests.
    fn has_deferred_work(&self) -> bool {
        self.uring.borrow_mut().submission().taskrun()
    }

    fn push_queued(&self) {
        let mut queued = self.queued.take();
        for next in queued.drain(..) {
            if self.uring.borrow_mut().submission().len() + 2 > SUBMISSIONS as usize {
                self.enter(None);
            }
            let entry = match next {
                Queued::Entry(entry) => entry,
                Queued::Linked([first, second]) => {
                    // SAFETY: it refers to no memory.
                    unsafe { self.uring.borrow_mut().submission().push(&first) }.expect("room was made");
                    second
                }
                Queued::Output(socket) => {
                    let Some((entry, is_immediate)) = socket.begin_send() else { continue };
                    self.immediate.set(self.immediate.get() + usize::from(is_immediate));
                    entry.user_data(self.add(Operation::Send(socket)) as u64)
                }
            };
            // SAFETY: `operations` keeps a socket and its output until the completion; for others, see `Ring::submit`.
            unsafe { self.uring.borrow_mut().submission().push(&entry) }.expect("room was made");
        }
        self.queued.replace(queued);
    }

    /// Submits the pushed requests, and has completions posted.
    fn enter(&self, timeout: Option<Duration>) {
        let (mut uring, immediate) = (self.uring.borrow_mut(), self.immediate.take());
        loop {
            let is_due = {
                let submission = uring.submission();
                !submission.is_empty() || submission.taskrun() || submission.cq_overflow()
            };
            let result = match timeout {
                Some(timeout) => {
                    let timeout = types::Timespec::from(timeout);
                    let arguments = types::SubmitArgs::new().timespec(&timeout);
                    // An idle executor would look like one that waits for the disk.
                    let mut flags = EnterFlags::empty();
                    flags.set(EnterFlags::NO_IOWAIT, uring.params().is_feature_no_iowait());
                    uring.submitter().submit_with_args_and_flags(immediate + 1, &arguments, flags)
                }
                None if is_due => uring.submit(),
                None => return,
            };
            match result.map_err(|error| (error.raw_os_error(), error)) {
                Ok(_) | Err((Some(libc::ETIME | libc::EINTR), _)) if uring.submission().is_empty() => return,
                // The kernel is short of memory.
                Ok(_) | Err((Some(libc::ETIME | libc::EINTR | libc::EAGAIN | libc::EBUSY), _)) => {
                    std::thread::yield_now()
                }
                Err((_, error)) => panic!("io_uring_enter failed: {error}"),
            }
        }
    }

    /// Handles the posted completions. Returns false if they suggest that there are no others, whatever the kernel's hint says.
    fn complete(&self) -> bool {
        let (mut count, mut has_linked) = (0, false);
        loop {
            let Some(entry) = self.uring.borrow_mut().completion().next() else {
                return count >= FULL_ROUND || count > 0 && !has_linked;
            };
            count += 1;
            if entry.user_data() != IGNORED {
                let number = entry.user_data() as usize;
                has_linked |= matches!(&self.operations.borrow()[number], Some(Operation::Receive(socket)) if socket.is_indirect());
                self.completed(number, entry.result(), entry.flags());
            }
        }
    }

    fn completed(&self, number: usize, result: i32, flags: u32) {
        let is_last = !cqueue::more(flags);
        match &self.operations.borrow()[number] {
            Some(Operation::Watch(fd, Some(signal))) => {
                signal.raise();
                // The kernel may end a multishot request at any time, for example when the completion queue is full.
                if is_last {
                    self.poll(*fd, number);
                }
                return;
            }
            Some(Operation::Receive(socket)) => {
                if let Some(id) = cqueue::buffer_select(flags) {
                    self.buffers
                        .consume(id, usize::try_from(result).unwrap_or(0), |bytes| socket.received(self, bytes));
                }
            }
            _ => {}
        }
        match is_last.then(|| self.remove(number)).flatten() {
            Some(Operation::Receive(socket)) => socket.receive_ended(self, result),
            Some(Operation::Send(socket)) => socket.sent(self, result),
            Some(Operation::Other(done)) => self.finished.borrow_mut().push((done, result)),
            Some(Operation::Watch(..)) | None => {}
        }
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        self.flush();
        // The kernel may still read the output of a send.
        std::mem::forget(self.operations.take());
    }
}
