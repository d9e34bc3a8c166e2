//! Executors of glommio, which waits in io_uring. They stay for comparisons on your kernel, and go when a new Rust no longer builds the pinned
//! version, or a new kernel no longer runs it. Rules for its version 0.9, each learnt from a measurement or its source:
//! - no task queue with `Latency::Matters`, and the default preempt timer: a shorter one can put an executor to sleep
//!   with tasks that are ready to run;
//! - a short tick per executor bounds any such stall;
//! - no spinning: servers share small machines, and a spinning executor starves the kernel
//!   threads that complete its own writes.

use crate::ExecutorError;
use futures_io::AsyncRead;
use glommio::net::TcpStream;
use glommio::{BuilderErrorKind, ExecutorJoinHandle, GlommioError, LocalExecutorBuilder, Placement};
use std::future::poll_fn;
use std::io;
use std::os::fd::{BorrowedFd, FromRawFd, IntoRawFd};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

/// Submission entries of a ring. Little is armed at a time: sockets are waited for through one epoll set.
pub(crate) const RING_DEPTH: u32 = 256;
/// Rings that glommio makes for an executor.
pub(crate) const EXECUTOR_RINGS: usize = 3;
/// Registered buffer memory of an executor; glommio's default of 10 MiB does not fit usual memlock limits.
const IO_MEMORY: usize = 512 << 10;

pub(crate) type Executor<T> = ExecutorJoinHandle<T>;

pub(crate) fn start<T: Send + 'static, F: Future<Output = T> + 'static>(
    name: &str,
    main: impl FnOnce() -> F + Send + 'static,
) -> io::Result<Executor<T>> {
    let builder =
        LocalExecutorBuilder::new(Placement::Unbound).name(name).ring_depth(RING_DEPTH as usize).io_memory(IO_MEMORY);
    builder.spawn(main).map_err(io::Error::from)
}

pub(crate) fn join<T: Send + 'static>(executor: Executor<T>) -> Result<T, ExecutorError> {
    executor.join().map_err(|error| match error {
        GlommioError::BuilderError(BuilderErrorKind::ThreadPanic(_)) => ExecutorError::Panic,
        other => ExecutorError::Start(io::Error::from(other)),
    })
}

/// Waits for a timer that is due at once. glommio polls for I/O only when no task is ready, or after 100 ms; its own yield
/// leaves the task ready.
pub(crate) async fn yield_to_io() {
    let (mut delay, mut has_waited) = (Duration::from_micros(1), false);
    while !has_waited {
        let mut timer = glommio::timer::Timer::new(delay);
        poll_fn(|cx| {
            let state = Pin::new(&mut timer).poll(cx);
            has_waited |= state.is_pending();
            state
        })
        .await;
        // A timer that has expired before its first poll does not wait.
        delay *= 2;
    }
}

/// Waits until any kind of descriptor is readable.
///
/// glommio has no call for that, but a `TcpStream` polls its descriptor once, when it is made, whatever it is; being
/// woken means that it has become readable. (Asked again, the stream would try to receive, and fail.) It owns its
/// descriptor, hence the duplicate.
pub(crate) async fn readable(fd: BorrowedFd<'_>) -> io::Result<()> {
    let duplicate = fd.try_clone_to_owned()?;
    // SAFETY: the duplicate is open, and its ownership passes to the stream.
    let mut stream = unsafe { TcpStream::from_raw_fd(duplicate.into_raw_fd()) };
    let mut waiting = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut waiting, true) {
            return Poll::Ready(());
        }
        Pin::new(&mut stream).poll_read(cx, &mut [0]).map(|_| ())
    })
    .await;
    Ok(())
}
