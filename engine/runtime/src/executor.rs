//! The life cycle of an executor thread, on either runtime.

use crate::glommio_executor;
use crate::runtime::Runtime;
use crate::scheduler::Scheduler;
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;
use thiserror::Error;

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
    /// Starts an executor, which ends when `main` does. Blocks until the executor is running.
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

/// Runs on the new thread: records its runtime, unblocks `Executor::start`, and creates the main future.
fn enter<F: Future>(runtime: Runtime, started_sender: &Sender<()>, main: impl FnOnce() -> F) -> F {
    runtime.set_current();
    // Sending fails if the starting thread has ended meanwhile.
    let _ = started_sender.send(());
    main()
}

/// Makes the calling executor poll for this long after its last work, instead of sleeping. glommio's executors ignore
/// it.
pub fn set_busy_poll(time: Duration) {
    if let Some(scheduler) = Scheduler::current() {
        scheduler.busy_poll.set(time);
    }
}
