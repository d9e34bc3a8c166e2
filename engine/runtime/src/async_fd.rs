//! Waits for a file descriptor to become readable, on either runtime.

use crate::runtime::Runtime;
use crate::scheduler::Scheduler;
use crate::signal::Signal;
use glommio::io::PollableFd;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;

/// A file descriptor that can be waited for. It belongs to the executor on which it was made.
pub struct AsyncFd(AsyncFdImpl);

enum AsyncFdImpl {
    Glommio(PollableFd<OwnedFd>),
    Epoll {
        fd: OwnedFd,
        readable: Rc<Signal>,
        /// Identifies the descriptor in the scheduler's epoll set.
        token: usize,
    },
}

impl AsyncFd {
    /// Takes a descriptor that epoll can watch.
    pub fn new(fd: OwnedFd) -> io::Result<AsyncFd> {
        Ok(AsyncFd(match Runtime::expect_current() {
            Runtime::Glommio => AsyncFdImpl::Glommio(PollableFd::new(fd)?),
            Runtime::Epoll => {
                let readable = Rc::default();
                let token = Scheduler::expect_current().epoll.watch(fd.as_fd(), &readable)?;
                AsyncFdImpl::Epoll { fd, readable, token }
            }
        }))
    }

    /// Waits until new data has arrived since the last call. Earlier data that was not read may be reported again or
    /// not, and the wait may end without any data.
    pub async fn wait(&self) -> io::Result<()> {
        match &self.0 {
            AsyncFdImpl::Glommio(fd) => Ok(fd.readable().await?),
            AsyncFdImpl::Epoll { readable, .. } => std::future::poll_fn(|cx| readable.poll(cx).map(Ok)).await,
        }
    }

    /// Resets an eventfd, so that its past events are not reported again. Only glommio would report them.
    pub fn reset_eventfd(&self) {
        if let AsyncFdImpl::Glommio(fd) = &self.0 {
            // The read fails only if the counter is zero already.
            let _ = rustix::io::read(fd.get_ref(), &mut [0; 8]);
        }
    }
}

impl Drop for AsyncFd {
    fn drop(&mut self) {
        if let (AsyncFdImpl::Epoll { fd, token, .. }, Some(scheduler)) = (&self.0, Scheduler::current()) {
            scheduler.epoll.unwatch(fd.as_fd(), *token);
        }
    }
}

impl AsFd for AsyncFd {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.0 {
            AsyncFdImpl::Glommio(fd) => fd.get_ref().as_fd(),
            AsyncFdImpl::Epoll { fd, .. } => fd.as_fd(),
        }
    }
}
