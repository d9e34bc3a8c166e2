//! Executors of glommio, which waits in io_uring. They exist for comparisons with the default scheduler.
//!
//! Check these rules against glommio's source whenever its version changes:
//! - **No preemption.** If the preempt timer expires before the first ready task has run, as when the thread is not
//!   scheduled for that long, the executor sleeps although tasks are ready. So that timer never expires, no task queue
//!   has `Latency::Matters`, and [`yield_now`] bounds the time between two polls for I/O instead. One risk remains: if
//!   `io_uring_enter` fails for lack of kernel memory, a late cancellation of that timer has the same effect, until the
//!   next event.
//! - **None of glommio's timers.** With more than 256 of them, an executor switches to a timing wheel, which first
//!   steps through every millisecond of its uptime. Each poll of a timer adds one, and after 2^32 timers cancelling
//!   no longer removes any. So our own [`Timers`] share one timerfd.
//! - **No spinning.** Servers share small machines, and a spinning executor starves the kernel threads that complete
//!   its own writes.

use crate::ExecutorError;
use crate::scheduler::MAX_POLLS;
use crate::signal::Signal;
use crate::timers::Timers;
use glommio::io::PollableFd;
use glommio::{BuilderErrorKind, ExecutorJoinHandle, GlommioError, LocalExecutorBuilder, Placement};
use rustix::event::{EventfdFlags, eventfd};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

/// Submission entries of a ring. Few operations are in flight at once, because all sockets share one epoll set.
pub(crate) const RING_DEPTH: u32 = 256;
/// Rings that glommio makes for an executor.
pub(crate) const EXECUTOR_RINGS: usize = 3;
/// Registered buffer memory of an executor; glommio's default of 10 MiB does not fit usual memlock limits.
const IO_MEMORY_BYTES: usize = 512 << 10;
/// The preempt timer cannot be switched off, so it is set to ten years. Each poll for I/O restarts it.
const PREEMPT_NEVER: Duration = Duration::from_secs(10 * 365 * 86_400);

pub(crate) type Executor<T> = ExecutorJoinHandle<io::Result<T>>;

/// The tasks of one executor that wait for a timer, or for the next poll for I/O.
struct Waiters {
    timers: Timers,
    timerfd: PollableFd<OwnedFd>,
    /// Deadline that `timerfd` is set to. It is no later than the first timer, and earlier if one was cancelled.
    armed_deadline: Cell<Option<Instant>>,
    /// An eventfd that is never written to. Waiting until it is writable takes exactly one poll for I/O.
    always_writable: PollableFd<OwnedFd>,
    after_io: RefCell<Vec<Waker>>,
    /// Raised when a task is added to `after_io`.
    has_yielded: Signal,
    /// Number of calls of [`yield_now`], modulo [`MAX_POLLS`].
    yields: Cell<usize>,
}

thread_local! {
    static WAITERS: OnceCell<Rc<Waiters>> = const { OnceCell::new() };
}

pub(crate) fn start<T: Send + 'static, F: Future<Output = T> + 'static>(
    name: &str,
    main: impl FnOnce() -> F + Send + 'static,
) -> io::Result<Executor<T>> {
    let builder = LocalExecutorBuilder::new(Placement::Unbound)
        .name(name)
        .ring_depth(RING_DEPTH as usize)
        .io_memory(IO_MEMORY_BYTES)
        .preempt_timer(PREEMPT_NEVER);
    Ok(builder.spawn(move || async move {
        let waiters = Rc::new(Waiters::new()?);
        WAITERS.with(|current| _ = current.set(Rc::clone(&waiters)));
        let timer_task = glommio::spawn_local(Rc::clone(&waiters).run_timers());
        let yield_task = glommio::spawn_local(waiters.run_yields());
        let result = main().await;
        // glommio does not drop unfinished tasks, so their descriptors would stay open.
        timer_task.cancel().await;
        yield_task.cancel().await;
        Ok(result)
    })?)
}

pub(crate) fn join<T: Send + 'static>(executor: Executor<T>) -> Result<T, ExecutorError> {
    let result = executor.join().map_err(|error| match error {
        GlommioError::BuilderError(BuilderErrorKind::ThreadPanic(_)) => ExecutorError::Panic,
        other => ExecutorError::Start(io::Error::from(other)),
    })?;
    result.map_err(ExecutorError::Start)
}

pub(crate) async fn sleep(time: Duration) {
    let waiters = Waiters::current();
    let deadline = Instant::now() + time;
    if waiters.armed_deadline.get().is_none_or(|armed_deadline| deadline < armed_deadline) {
        waiters.arm(Some(deadline));
    }
    waiters.timers.wait_until(deadline).await;
}

/// glommio polls for I/O only when no task is ready, and a task that yields stays ready. So some calls wait for a poll,
/// as often as the default scheduler makes one.
pub(crate) async fn yield_now() {
    let waiters = Waiters::current();
    waiters.yields.set((waiters.yields.get() + 1) % MAX_POLLS);
    if waiters.yields.get() == 0 { yield_to_io().await } else { crate::scheduler::yield_now().await }
}

pub(crate) async fn yield_to_io() {
    let mut has_waited = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        let waiters = Waiters::current();
        waiters.after_io.borrow_mut().push(cx.waker().clone());
        waiters.has_yielded.raise();
        Poll::Pending
    })
    .await;
}

impl Waiters {
    fn new() -> io::Result<Waiters> {
        let timerfd = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK)?;
        Ok(Waiters {
            timers: Timers::default(),
            timerfd: PollableFd::new(timerfd)?,
            armed_deadline: Cell::new(None),
            always_writable: PollableFd::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?)?,
            after_io: RefCell::default(),
            has_yielded: Signal::default(),
            yields: Cell::new(0),
        })
    }

    fn current() -> Rc<Waiters> {
        WAITERS.with(|current| current.get().cloned()).expect("the caller is a task of a glommio executor")
    }

    /// Sets or stops the timerfd. Either way, it is no longer readable for an earlier deadline.
    fn arm(&self, deadline: Option<Instant>) {
        // Zero stops the timer.
        let wait = deadline.map(|at| at.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1)));
        let it_value = Timespec::try_from(wait.unwrap_or_default()).expect("the difference of two instants fits");
        let setting = Itimerspec { it_interval: Timespec::default(), it_value };
        timerfd_settime(self.timerfd.get_ref(), TimerfdTimerFlags::empty(), &setting).expect("the time is valid");
        self.armed_deadline.set(deadline);
    }

    async fn run_timers(self: Rc<Self>) {
        loop {
            // The clock decides what has expired, so a failed wait is only an early one.
            let _ = self.timerfd.readable().await;
            self.timers.wake_expired(Instant::now());
            self.arm(self.timers.next_deadline());
        }
    }

    async fn run_yields(self: Rc<Self>) {
        let mut waiting = Vec::new();
        loop {
            poll_fn(|cx| self.has_yielded.poll(cx)).await;
            // A task that yields during this wait may have run after the poll, so it waits for the next one.
            waiting.append(&mut self.after_io.borrow_mut());
            // The error is irrelevant: even a failed wait has polled for I/O.
            let _ = self.always_writable.writable().await;
            waiting.drain(..).for_each(Waker::wake);
        }
    }
}
