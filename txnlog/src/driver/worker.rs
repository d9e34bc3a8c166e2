//! A thread that runs queued jobs in order.

use crossbeam::queue::SegQueue;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

/// The handle of the thread. Dropping it blocks until all submitted jobs are done.
pub(super) struct Worker<J> {
    jobs: Arc<Jobs<J>>,
    thread: Option<JoinHandle<()>>,
}

struct Jobs<J> {
    queue: SegQueue<J>,
    /// Set with `Release` after the last push, so a thread that acquires it also sees all jobs.
    closed: AtomicBool,
}

impl<J: Send + 'static> Worker<J> {
    pub(super) fn start(name: &str, mut work: impl FnMut(J) + Send + 'static) -> io::Result<Worker<J>> {
        let jobs = Arc::new(Jobs { queue: SegQueue::new(), closed: AtomicBool::new(false) });
        let shared = Arc::clone(&jobs);
        let run = move || loop {
            match shared.queue.pop() {
                Some(job) => work(job),
                None if shared.closed.load(Ordering::Acquire) && shared.queue.is_empty() => return,
                None => std::thread::park(),
            }
        };
        let thread = ringkeeper_runtime::spawn_thread(name, run)?;
        Ok(Worker { jobs, thread: Some(thread) })
    }

    pub(super) fn submit(&self, job: J) {
        self.jobs.queue.push(job);
        if let Some(thread) = &self.thread {
            thread.thread().unpark();
        }
    }
}

impl<J> Drop for Worker<J> {
    fn drop(&mut self) {
        self.jobs.closed.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // An error means that the thread has panicked, which the panic hook has already reported.
            let _ = thread.join();
        }
    }
}
