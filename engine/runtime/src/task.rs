//! Tasks of the calling executor. Each function dispatches to that executor's runtime.

use crate::glommio_executor;
use crate::runtime::Runtime;
use crate::scheduler::{self, Scheduler};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// A task of the executor that has started it. Dropping it ends the task; awaiting it returns the result.
#[must_use = "a task that is dropped ends: await it, or detach it"]
pub struct Task<T>(TaskImpl<T>);

enum TaskImpl<T> {
    Glommio(glommio::Task<T>),
    Epoll(scheduler::Task<T>),
}

/// Starts a task on the calling executor. It runs after every task that is ready now.
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    Task(match Runtime::expect_current() {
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
    match Runtime::expect_current() {
        Runtime::Glommio => glommio_executor::sleep(time).await,
        Runtime::Epoll => scheduler::sleep(time).await,
    }
}

/// Lets every task that is ready run first.
pub async fn yield_now() {
    match Runtime::expect_current() {
        Runtime::Glommio => glommio_executor::yield_now().await,
        Runtime::Epoll => scheduler::yield_now().await,
    }
}

/// As [`yield_now`], but the runtime first polls for I/O and timers. A task that always has work should call this: with
/// `yield_now` alone, that happens only once in up to `MAX_POLLS` calls.
pub async fn yield_to_io() {
    match Runtime::expect_current() {
        Runtime::Glommio => glommio_executor::yield_to_io().await,
        Runtime::Epoll => scheduler::yield_to_io().await,
    }
}
