//! Wakes a task from another task of the same executor.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// Wakes its waiter once, even if it was raised several times. The waiter is queued behind every task that was ready
/// when the signal was raised, so that one iteration sees all events that the kernel has reported by then.
#[derive(Debug, Default)]
pub struct Signal {
    raised: Cell<bool>,
    waiter: RefCell<Option<Waker>>,
    /// False while the waiter runs or waits for something else. Waking it then would cut short its yield to the
    /// runtime.
    is_awaited: Cell<bool>,
}

impl Signal {
    /// Wakes the waiter, or lets its next wait return at once.
    pub fn raise(&self) {
        self.raised.set(true);
        if self.is_awaited.take()
            && let Some(waiter) = self.waiter.borrow().as_ref()
        {
            waiter.wake_by_ref();
        }
    }

    /// Returns true if the signal was raised and the waiter has not run since.
    pub fn is_raised(&self) -> bool {
        self.raised.get()
    }

    /// Waits until the signal has been raised, and lowers it. Only one task may wait.
    pub async fn wait(&self) {
        poll_fn(|cx| {
            if self.raised.replace(false) {
                return Poll::Ready(());
            }
            self.is_awaited.set(true);
            let mut waiter = self.waiter.borrow_mut();
            match waiter.as_mut() {
                Some(waiter) => waiter.clone_from(cx.waker()),
                None => *waiter = Some(cx.waker().clone()),
            }
            Poll::Pending
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_runtime::{AsyncFd, Executor, spawn_local, yield_now, yield_to_io};
    use std::io::Write;
    use std::os::unix::net::UnixStream;
    use std::rc::Rc;

    /// Runs the loop of an executor that always has work left, and returns its iterations until another task sees
    /// input.
    async fn iterations_until_input() -> usize {
        let (mut writer, reader) = UnixStream::pair().expect("sockets");
        let (signal, saw_input) = (Rc::new(Signal::default()), Rc::new(Cell::new(false)));
        let input = AsyncFd::new(reader.into()).expect("a socket");
        let (reader_signal, reader_saw_input) = (Rc::clone(&signal), Rc::clone(&saw_input));
        let reading = spawn_local(async move {
            yield_now().await;
            reader_signal.raise();
            input.wait().await.expect("input");
            reader_saw_input.set(true);
        });
        let working = spawn_local(async move {
            signal.wait().await;
            writer.write_all(b"x").expect("the socket buffer has space");
            for iteration in 0.. {
                if saw_input.get() {
                    return iteration;
                }
                signal.raise();
                yield_to_io().await;
                signal.wait().await;
            }
            unreachable!("the range has no end")
        });
        reading.await;
        working.await
    }

    #[test]
    fn a_loop_that_raises_its_own_signal_still_lets_the_runtime_poll() {
        for runtime in crate::available::runtimes("a busy loop") {
            let executor = Executor::start(runtime, "test", iterations_until_input).expect("an executor");
            let iterations = executor.join().expect("no panic");
            assert!(iterations <= 3, "{runtime:?}: {iterations}");
        }
    }
}
