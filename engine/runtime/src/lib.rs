//! Executors: threads with an event loop each, whose tasks stay on them. They run on io_uring or on epoll; code above
//! this crate need not know on which.
//!
//! They provide tasks, sleep, and waiting for one file descriptor. Wakers may be used from any thread. File I/O is not
//! included: the log has drivers of its own.

mod epoll;
mod uring;

use std::cell::Cell;
use std::fmt;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::pin::Pin;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Poll};
use std::time::Duration;
use thiserror::Error;
pub use uring::{MEMLOCK_BYTES, Unavailable, probe, probe_ring};

/// Kernel interface that executors run on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Runtime {
    /// io_uring, by glommio.
    Uring,
    /// epoll, by tokio's runtime for one thread.
    Epoll,
}

impl Runtime {
    /// Returns the name that the setting `runtime` uses.
    pub fn name(self) -> &'static str {
        match self {
            Runtime::Uring => "io_uring",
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
    Runtime::current().expect("only an executor's own thread may ask this of it")
}

/// Reason that an executor gave no result.
#[derive(Debug, Error)]
pub enum Failed {
    /// The executor could not be started.
    #[error("it could not be started: {0}")]
    Start(#[source] io::Error),
    /// The executor was ended by a panic.
    #[error("it panicked")]
    Panic,
}

/// An executor on a thread of its own.
#[must_use = "whoever starts an executor waits for its end"]
pub struct Executor<T: Send + 'static>(ExecutorOn<T>);

enum ExecutorOn<T: Send + 'static> {
    Uring(uring::Executor<T>),
    Epoll(epoll::Executor<T>),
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
    ) -> Result<Executor<T>, Failed> {
        let (tell, started) = channel();
        let main = move || begin(runtime, &tell, main);
        let executor = match runtime {
            Runtime::Uring => uring::start(name, main).map(ExecutorOn::Uring),
            Runtime::Epoll => epoll::start(name, main).map(ExecutorOn::Epoll),
        };
        let executor = Executor(executor.map_err(Failed::Start)?);
        match started.recv() {
            Ok(()) => Ok(executor),
            // The executor has ended before it ran: joining it returns the reason.
            Err(_) => Err(executor.join().err().unwrap_or(Failed::Panic)),
        }
    }

    /// Waits for the end of the executor.
    ///
    /// # Errors
    /// If it has ended by a panic.
    pub fn join(self) -> Result<T, Failed> {
        match self.0 {
            ExecutorOn::Uring(executor) => uring::join(executor),
            ExecutorOn::Epoll(executor) => epoll::join(executor),
        }
    }
}

fn begin<F: Future>(runtime: Runtime, tell: &Sender<()>, main: impl FnOnce() -> F) -> F {
    CURRENT.set(Some(runtime));
    // Sending fails if the starting thread has ended meanwhile.
    let _ = tell.send(());
    main()
}

/// A task of the executor that has started it. Dropping it ends the task; awaiting it returns the result.
#[must_use = "a task that is dropped ends: await it, or detach it"]
pub struct Task<T>(TaskOn<T>);

enum TaskOn<T> {
    Uring(glommio::Task<T>),
    Epoll(epoll::Task<T>),
}

/// Starts a task on the calling executor. It runs after every task that is ready now.
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    Task(match current() {
        Runtime::Uring => TaskOn::Uring(glommio::spawn_local(future)),
        Runtime::Epoll => TaskOn::Epoll(epoll::spawn_local(future)),
    })
}

impl<T> Task<T> {
    /// Lets the task run on its own.
    pub fn detach(self) {
        match self.0 {
            TaskOn::Uring(task) => _ = task.detach(),
            TaskOn::Epoll(task) => task.detach(),
        }
    }

    /// Ends the task, and waits until everything that it owned is dropped.
    pub async fn cancel(self) {
        match self.0 {
            TaskOn::Uring(task) => _ = task.cancel().await,
            TaskOn::Epoll(task) => task.cancel().await,
        }
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        match &mut self.get_mut().0 {
            TaskOn::Uring(task) => Pin::new(task).poll(cx),
            TaskOn::Epoll(task) => Pin::new(task).poll(cx),
        }
    }
}

/// Waits for `time`, or a little longer.
pub async fn sleep(time: Duration) {
    match current() {
        Runtime::Uring => glommio::timer::sleep(time).await,
        Runtime::Epoll => epoll::sleep(time).await,
    }
}

/// Lets every task that is ready run first.
pub async fn yield_now() {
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

/// As [`yield_now`], but the runtime first polls for I/O and timers. A task that always has work must call this, or the
/// tasks that wait for sockets would not become ready.
pub async fn yield_to_io() {
    match current() {
        Runtime::Uring => uring::yield_to_io().await,
        Runtime::Epoll => tokio::task::yield_now().await,
    }
}

/// A file descriptor that can be waited for. It belongs to the executor on which it was made.
pub struct Arrivals(ArrivalsOn);

enum ArrivalsOn {
    Uring(OwnedFd),
    Epoll(epoll::Arrivals),
}

impl Arrivals {
    /// Takes a descriptor that epoll can watch.
    pub fn new(fd: OwnedFd) -> io::Result<Arrivals> {
        Ok(Arrivals(match current() {
            Runtime::Uring => ArrivalsOn::Uring(fd),
            Runtime::Epoll => ArrivalsOn::Epoll(epoll::Arrivals::new(fd)?),
        }))
    }

    /// Waits until new data has arrived since the last call. Earlier data that was not read may be reported again or
    /// not, and the wait may end without any data.
    pub async fn wait(&self) -> io::Result<()> {
        match &self.0 {
            ArrivalsOn::Uring(fd) => uring::readable(fd.as_fd()).await,
            ArrivalsOn::Epoll(arrivals) => arrivals.wait().await,
        }
    }

    /// Resets an eventfd, so that its past events are not reported again. On epoll they would not be anyway.
    pub fn silence(&self) {
        if let ArrivalsOn::Uring(fd) = &self.0 {
            let _ = rustix::io::read(fd, &mut [0; 8]);
        }
    }
}

impl AsFd for Arrivals {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.0 {
            ArrivalsOn::Uring(fd) => fd.as_fd(),
            ArrivalsOn::Epoll(arrivals) => arrivals.as_fd(),
        }
    }
}
