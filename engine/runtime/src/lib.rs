//! Executors: threads with an event loop each, whose tasks stay on them. They run on epoll or on glommio; code above
//! this crate need not know on which.
//!
//! They provide tasks, sleep, and waiting for one file descriptor. Wakers may be used from any thread. File I/O is not
//! included: the log has drivers of its own.

mod all_cores;
mod epoll;
mod glommio_executor;
mod placement;
mod probe;
mod scheduler;
mod signal;
mod timers;

pub use all_cores::AllCores;
use glommio::io::PollableFd;
pub use placement::{allowed_cpus, pin, spawn_thread};
pub use probe::{MEMLOCK_BYTES, Unavailable, probe, probe_ring};
use scheduler::Scheduler;
use signal::Signal;
use std::cell::Cell;
use std::fmt;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use std::time::Duration;
use thiserror::Error;

/// What executors run on. Sockets are in epoll sets on both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Runtime {
    /// glommio, which waits in io_uring.
    Glommio,
    /// This crate's scheduler, which waits in epoll.
    Epoll,
}

impl Runtime {
    /// Returns the name that monitoring reports.
    pub fn name(self) -> &'static str {
        match self {
            Runtime::Glommio => "io_uring",
            Runtime::Epoll => "epoll",
        }
    }

    /// Returns the runtime of the calling executor; `None` on any other thread.
    pub fn current() -> Option<Runtime> {
        CURRENT.get()
    }
}

impl fmt::Display for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

thread_local! {
    static CURRENT: Cell<Option<Runtime>> = const { Cell::new(None) };
}

fn current() -> Runtime {
    Runtime::current().expect("the caller runs on an executor")
}

/// Reason that an executor gave no result.
#[derive(Debug, Error)]
pub enum ExecutorError {
    /// The executor could not be started.
    #[error("it could not be started: {0}")]
    Start(#[source] io::Error),
    /// The executor was ended by a panic.
    #[error("it panicked")]
    Panic,
}

/// An executor on a thread of its own.
#[must_use = "whoever starts an executor waits for its end"]
pub struct Executor<T: Send + 'static>(ExecutorImpl<T>);

enum ExecutorImpl<T: Send + 'static> {
    Glommio(glommio_executor::Executor<T>),
    Epoll(JoinHandle<io::Result<T>>),
}

impl<T: Send + 'static> Executor<T> {
    /// Starts an executor, which ends when `main` does. Returns when it runs.
    ///
    /// # Errors
    /// If the system does not provide the resources that it needs.
    pub fn start<F: Future<Output = T> + 'static>(
        runtime: Runtime,
        name: &str,
        main: impl FnOnce() -> F + Send + 'static,
    ) -> Result<Executor<T>, ExecutorError> {
        let (started_sender, started) = channel();
        let main = move || enter(runtime, &started_sender, main);
        let executor = match runtime {
            Runtime::Glommio => glommio_executor::start(name, main).map(ExecutorImpl::Glommio),
            Runtime::Epoll => {
                let run = move || Scheduler::run(async { main().await });
                std::thread::Builder::new().name(name.to_owned()).spawn(run).map(ExecutorImpl::Epoll)
            }
        };
        let executor = Executor(executor.map_err(ExecutorError::Start)?);
        match started.recv() {
            Ok(()) => Ok(executor),
            // The executor has ended before it ran: joining it returns the reason.
            Err(_) => Err(executor.join().err().unwrap_or(ExecutorError::Panic)),
        }
    }

    /// Waits for the end of the executor.
    ///
    /// # Errors
    /// If it has ended by a panic.
    pub fn join(self) -> Result<T, ExecutorError> {
        match self.0 {
            ExecutorImpl::Glommio(executor) => glommio_executor::join(executor),
            ExecutorImpl::Epoll(thread) => {
                thread.join().map_err(|_| ExecutorError::Panic)?.map_err(ExecutorError::Start)
            }
        }
    }
}

fn enter<F: Future>(runtime: Runtime, started_sender: &Sender<()>, main: impl FnOnce() -> F) -> F {
    CURRENT.set(Some(runtime));
    // Sending fails if the starting thread has ended meanwhile.
    let _ = started_sender.send(());
    main()
}

/// A task of the executor that has started it. Dropping it ends the task; awaiting it returns the result.
#[must_use = "a task that is dropped ends: await it, or detach it"]
pub struct Task<T>(TaskImpl<T>);

enum TaskImpl<T> {
    Glommio(glommio::Task<T>),
    Epoll(scheduler::Task<T>),
}

/// Starts a task on the calling executor. It runs after every task that is ready now.
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    Task(match current() {
        Runtime::Glommio => TaskImpl::Glommio(glommio::spawn_local(future)),
        Runtime::Epoll => TaskImpl::Epoll(Scheduler::expect_current().spawn(future)),
    })
}

impl<T> Task<T> {
    /// Lets the task run on its own.
    pub fn detach(self) {
        match self.0 {
            TaskImpl::Glommio(task) => _ = task.detach(),
            TaskImpl::Epoll(task) => task.detach(),
        }
    }

    /// Ends the task, and waits until everything that it owned is dropped.
    pub async fn cancel(self) {
        match self.0 {
            TaskImpl::Glommio(task) => _ = task.cancel().await,
            TaskImpl::Epoll(task) => task.cancel().await,
        }
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        match &mut self.get_mut().0 {
            TaskImpl::Glommio(task) => Pin::new(task).poll(cx),
            TaskImpl::Epoll(task) => Pin::new(task).poll(cx),
        }
    }
}

/// Waits for `time`, or a little longer.
pub async fn sleep(time: Duration) {
    match current() {
        Runtime::Glommio => glommio_executor::sleep(time).await,
        Runtime::Epoll => scheduler::sleep(time).await,
    }
}

/// Lets every task that is ready run first.
pub async fn yield_now() {
    match current() {
        Runtime::Glommio => glommio_executor::yield_now().await,
        Runtime::Epoll => scheduler::yield_now().await,
    }
}

/// As [`yield_now`], but the runtime first polls for I/O and timers. A task that always has work must call this, or the
/// tasks that wait for sockets would not become ready.
pub async fn yield_to_io() {
    match current() {
        Runtime::Glommio => glommio_executor::yield_to_io().await,
        Runtime::Epoll => scheduler::yield_to_io().await,
    }
}

/// Makes the calling executor poll for this long after its last work, instead of sleeping. glommio's executors ignore
/// it.
pub fn set_busy_poll(time: Duration) {
    if let Some(scheduler) = Scheduler::current() {
        scheduler.busy_poll.set(time);
    }
}

/// A file descriptor that can be waited for. It belongs to the executor on which it was made.
pub struct Arrivals(ArrivalsImpl);

enum ArrivalsImpl {
    Glommio(PollableFd<OwnedFd>),
    /// With its token in the scheduler's epoll set.
    Epoll(OwnedFd, Rc<Signal>, usize),
}

impl Arrivals {
    /// Takes a descriptor that epoll can watch.
    pub fn new(fd: OwnedFd) -> io::Result<Arrivals> {
        Ok(Arrivals(match current() {
            Runtime::Glommio => ArrivalsImpl::Glommio(PollableFd::new(fd)?),
            Runtime::Epoll => {
                let signal = Rc::default();
                let token = Scheduler::expect_current().epoll.watch(fd.as_fd(), &signal)?;
                ArrivalsImpl::Epoll(fd, signal, token)
            }
        }))
    }

    /// Waits until new data has arrived since the last call. Earlier data that was not read may be reported again or
    /// not, and the wait may end without any data.
    pub async fn wait(&self) -> io::Result<()> {
        match &self.0 {
            ArrivalsImpl::Glommio(fd) => Ok(fd.readable().await?),
            ArrivalsImpl::Epoll(_, signal, _) => std::future::poll_fn(|cx| signal.poll(cx).map(Ok)).await,
        }
    }

    /// Resets an eventfd, so that its past events are not reported again. Only glommio would report them.
    pub fn reset_eventfd(&self) {
        if let ArrivalsImpl::Glommio(fd) = &self.0 {
            // The read fails only if the counter is zero already.
            let _ = rustix::io::read(fd.get_ref(), &mut [0; 8]);
        }
    }
}

impl Drop for Arrivals {
    fn drop(&mut self) {
        if let (ArrivalsImpl::Epoll(fd, _, token), Some(scheduler)) = (&self.0, Scheduler::current()) {
            scheduler.epoll.unwatch(fd.as_fd(), *token);
        }
    }
}

impl AsFd for Arrivals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.0 {
            ArrivalsImpl::Glommio(fd) => fd.get_ref().as_fd(),
            ArrivalsImpl::Epoll(fd, ..) => fd.as_fd(),
        }
    }
}
