//! Tasks and timers of one executor. It runs the tasks that are ready in order, and then waits in epoll.
//!
//! Waking a task of the same thread takes no lock. Waking one of another thread takes a system call only if that thread
//! sleeps.

use crate::epoll::Epoll;
use crate::signal::Signal;
use crate::timers::Timers;
use rustix::event::{EventfdFlags, eventfd};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

/// Polls of tasks after which I/O and timers are checked although more tasks are ready. The value is tokio's default.
pub(crate) const MAX_POLLS: usize = 61;

/// The part of a scheduler that other threads use.
struct Remote {
    state: Mutex<RemoteState>,
    eventfd: OwnedFd,
}

#[derive(Default)]
struct RemoteState {
    woken: Vec<Arc<TaskWaker>>,
    /// True if the scheduler blocks in epoll, so that a wake-up must write to the eventfd.
    is_asleep: bool,
}

impl Remote {
    fn state(&self) -> MutexGuard<'_, RemoteState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The waker of a task.
struct TaskWaker {
    /// Position of the task in `Scheduler::tasks`.
    index: usize,
    is_queued: AtomicBool,
    remote: Arc<Remote>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        if let Some(scheduler) = Scheduler::current().filter(|current| Arc::ptr_eq(&current.remote, &self.remote)) {
            return scheduler.ready.borrow_mut().push_back(Arc::clone(self));
        }
        let mut state = self.remote.state();
        state.woken.push(Arc::clone(self));
        let is_asleep = std::mem::take(&mut state.is_asleep);
        drop(state);
        if is_asleep {
            // The counter is never read: it is watched edge-triggered, and cannot overflow in practice.
            let _ = rustix::io::write(&self.remote.eventfd, &1u64.to_ne_bytes());
        }
    }
}

struct Slot {
    waker: Arc<TaskWaker>,
    /// `None` while it is polled.
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

pub(crate) struct Scheduler {
    tasks: RefCell<Vec<Option<Slot>>>,
    free_slots: RefCell<Vec<usize>>,
    ready: RefCell<VecDeque<Arc<TaskWaker>>>,
    /// Tasks that continue after the next check for I/O.
    after_io: RefCell<Vec<Waker>>,
    timers: Timers,
    /// Time for which it polls instead of sleeping, after a task has run.
    pub(crate) busy_poll: Cell<Duration>,
    remote: Arc<Remote>,
    pub(crate) epoll: Epoll,
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<Scheduler>>> = const { RefCell::new(None) };
}

/// Drops the remaining tasks while their scheduler still exists, also after a panic.
struct Running(Rc<Scheduler>);

impl Drop for Running {
    fn drop(&mut self) {
        // Dropping a task may spawn another.
        while let tasks @ [_, ..] = &mut self.0.tasks.take()[..] {
            self.0.free_slots.take();
            tasks.iter_mut().for_each(|task| *task = None);
        }
        CURRENT.take();
    }
}

impl Scheduler {
    pub(crate) fn current() -> Option<Rc<Scheduler>> {
        // A waker may run while its thread exits, when the thread-local is gone.
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    pub(crate) fn expect_current() -> Rc<Scheduler> {
        Scheduler::current().expect("the caller runs on an executor")
    }

    /// Runs `main`, and the tasks that it starts, until it ends.
    pub(crate) fn run<T: 'static>(main: impl Future<Output = T> + 'static) -> io::Result<T> {
        let eventfd = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let epoll = Epoll::new()?;
        // The eventfd only interrupts the wait, so no task listens to its signal.
        epoll.watch(eventfd.as_fd(), &Rc::default())?;
        let running = Running(Rc::new(Scheduler {
            tasks: RefCell::default(),
            free_slots: RefCell::default(),
            ready: RefCell::default(),
            after_io: RefCell::default(),
            timers: Timers::default(),
            busy_poll: Cell::default(),
            remote: Arc::new(Remote { state: Mutex::default(), eventfd }),
            epoll,
        }));
        CURRENT.set(Some(Rc::clone(&running.0)));
        let main = running.0.spawn(main);
        let mut last_run_at = Instant::now();
        loop {
            let polls = running.0.run_ready();
            if let Some(result) = main.state.result.take() {
                return Ok(result);
            }
            let busy_poll = running.0.busy_poll.get();
            if polls > 0 && !busy_poll.is_zero() {
                last_run_at = Instant::now();
            }
            running.0.wait(!busy_poll.is_zero() && last_run_at.elapsed() < busy_poll);
        }
    }

    pub(crate) fn spawn<T: 'static>(&self, future: impl Future<Output = T> + 'static) -> Task<T> {
        let state =
            Rc::new(TaskState { result: Cell::new(None), is_cancelled: Cell::new(false), ended: Signal::default() });
        let shared = Rc::clone(&state);
        let future = async move {
            // This block drops the future before `ended` is raised.
            {
                let mut future = std::pin::pin!(future);
                let run = |cx: &mut Context<'_>| match shared.is_cancelled.get() {
                    true => Poll::Ready(None),
                    false => future.as_mut().poll(cx).map(Some),
                };
                shared.result.set(std::future::poll_fn(run).await);
            }
            shared.ended.raise();
        };
        let mut tasks = self.tasks.borrow_mut();
        let index = self.free_slots.borrow_mut().pop().unwrap_or_else(|| {
            tasks.push(None);
            tasks.len() - 1
        });
        let waker = Arc::new(TaskWaker { index, is_queued: AtomicBool::new(true), remote: Arc::clone(&self.remote) });
        tasks[index] = Some(Slot { waker: Arc::clone(&waker), future: Some(Box::pin(future)) });
        self.ready.borrow_mut().push_back(Arc::clone(&waker));
        Task { state, waker: Some(waker.into()) }
    }

    /// Polls up to [`MAX_POLLS`] ready tasks. Returns the number of wake-ups that it has handled.
    fn run_ready(&self) -> usize {
        for polls in 0..MAX_POLLS {
            let Some(waker) = self.ready.borrow_mut().pop_front() else { return polls };
            let index = waker.index;
            // A waker can outlive its task.
            let is_same_task = |slot: &&mut Slot| Arc::ptr_eq(&slot.waker, &waker);
            let future =
                self.tasks.borrow_mut()[index].as_mut().filter(is_same_task).and_then(|slot| slot.future.take());
            let Some(mut future) = future else { continue };
            // A swap, unlike a store, acquires the writes of threads that woke the task while it was already queued.
            waker.is_queued.swap(false, Ordering::AcqRel);
            if future.as_mut().poll(&mut Context::from_waker(&waker.into())).is_ready() {
                self.tasks.borrow_mut()[index] = None;
                self.free_slots.borrow_mut().push(index);
            } else if let Some(slot) = &mut self.tasks.borrow_mut()[index] {
                slot.future = Some(future);
            }
        }
        MAX_POLLS
    }

    /// Checks for I/O, timers and wake-ups by other threads. Sleeps until there is one, unless tasks are ready or
    /// `is_busy_polling` is set.
    fn wait(&self, is_busy_polling: bool) {
        let must_stay_awake = is_busy_polling || !self.ready.borrow().is_empty() || !self.after_io.borrow().is_empty();
        let sleeps = !must_stay_awake && {
            let mut remote = self.remote.state();
            remote.is_asleep = remote.woken.is_empty();
            remote.is_asleep
        };
        let has_timer_expired = self.epoll.wait(sleeps, self.timers.next_deadline());
        let mut remote = self.remote.state();
        remote.is_asleep = false;
        if !remote.woken.is_empty() {
            self.ready.borrow_mut().extend(remote.woken.drain(..));
        }
        drop(remote);
        if has_timer_expired {
            self.timers.wake_expired(Instant::now());
        }
        self.after_io.borrow_mut().drain(..).for_each(Waker::wake);
    }
}

struct TaskState<T> {
    result: Cell<Option<T>>,
    is_cancelled: Cell<bool>,
    /// Raised when the future has been dropped.
    ended: Signal,
}

/// A task that ends when this is dropped.
pub(crate) struct Task<T> {
    state: Rc<TaskState<T>>,
    /// `None` once it is detached or cancelled.
    waker: Option<Waker>,
}

impl<T> Task<T> {
    pub(crate) fn detach(mut self) {
        self.waker = None;
    }

    pub(crate) async fn cancel(mut self) {
        self.abort();
        std::future::poll_fn(|cx| self.state.ended.poll(cx)).await;
    }

    fn abort(&mut self) {
        if let Some(waker) = self.waker.take() {
            self.state.is_cancelled.set(true);
            waker.wake();
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.abort();
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.state.ended.poll(cx).map(|()| self.state.result.take().expect("a result is taken once"))
    }
}

pub(crate) async fn sleep(time: Duration) {
    Scheduler::expect_current().timers.wait_until(Instant::now() + time).await;
}

/// Puts the calling task at the end of the ready ones. It works on any runtime.
pub(crate) async fn yield_now() {
    let mut has_waited = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pub(crate) async fn yield_to_io() {
    let mut has_waited = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        Scheduler::expect_current().after_io.borrow_mut().push(cx.waker().clone());
        Poll::Pending
    })
    .await;
}
