//! Runs tasks on all cores that the process may use.

use ringkeeper_base::workers::{Serial, Task, Workers};
use std::ops::Range;
use std::ptr;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::thread::{self, Builder};

static CORES: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));

/// Starts threads for each call, and blocks until they have ended. They inherit the caller's CPUs, so on a pinned
/// executor they all share one CPU.
#[derive(Clone, Copy, Debug)]
pub struct AllCores;

fn worker_thread() -> Builder {
    Builder::new().name("worker".to_owned())
}

fn run_on_threads(threads: usize, tasks: Vec<Task<'_>>) {
    if threads < 2 {
        return Serial.run(tasks);
    }
    let queue = Mutex::new(tasks.into_iter());
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || std::iter::from_fn(next).for_each(|task| task());
    thread::scope(|scope| {
        for _ in 0..threads {
            // A limit on threads must not keep a server from starting.
            if worker_thread().spawn_scoped(scope, work).is_err() {
                return work();
            }
        }
    });
}

/// Like [`AllCores`], for tasks that each wait for one read. A network volume serves many of those at once.
#[derive(Clone, Copy, Debug)]
pub struct IoThreads;

impl Workers for IoThreads {
    fn count(&self) -> usize {
        16
    }

    fn run(&self, tasks: Vec<Task<'_>>) {
        const MIN_TASKS_PER_THREAD: usize = 4;
        run_on_threads(self.count().min(tasks.len() / MIN_TASKS_PER_THREAD), tasks);
    }
}

impl Workers for AllCores {
    fn count(&self) -> usize {
        *CORES
    }

    fn run(&self, tasks: Vec<Task<'_>>) {
        run_on_threads(self.count().min(tasks.len()), tasks);
    }

    fn run_both(&self, local: &mut dyn FnMut(), other: &mut (dyn FnMut() + Send)) {
        // If no thread can be started, both tasks run on this one.
        let has_run = self.count() > 1
            && thread::scope(|scope| {
                let is_spawned = worker_thread().spawn_scoped(scope, &mut *other).is_ok();
                if is_spawned {
                    local();
                }
                is_spawned
            });
        if !has_run {
            Serial.run_both(local, other);
        }
    }

    /// One system call maps the pages in about half the time that their page faults take.
    fn prefault(&self, addresses: Range<usize>) {
        let start = addresses.start - addresses.start % rustix::param::page_size();
        // SAFETY: the call changes no contents. It fails harmlessly on unmapped memory, and before Linux 5.14.
        unsafe { libc::madvise(ptr::without_provenance_mut(start), addresses.end - start, libc::MADV_POPULATE_WRITE) };
    }

    fn release_free_memory(&self) {
        #[cfg(target_env = "gnu")]
        // SAFETY: takes the allocator's own locks; no memory that is in use is touched.
        unsafe {
            libc::malloc_trim(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_come_in_the_order_of_the_items() {
        let workers: &dyn Workers = &AllCores;
        assert_eq!(workers.map(0..1000, |n| n * 2), (0..2000).step_by(2).collect::<Vec<_>>());
    }
}
