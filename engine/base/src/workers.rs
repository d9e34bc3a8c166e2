//! Parallel work for code that starts no threads itself: the caller chooses how the tasks are run.

use std::ops::Range;

pub type Task<'a> = Box<dyn FnOnce() + Send + 'a>;

/// Runs independent tasks. Results must not depend on the number of workers.
pub trait Workers: Sync {
    /// Returns the number of tasks that can run at once; at least 1.
    fn count(&self) -> usize;
    /// Returns when all tasks have run.
    fn run(&self, tasks: Vec<Task<'_>>);
    /// Runs `local` in the calling thread, and `other` meanwhile or afterwards.
    fn run_both(&self, local: &mut dyn FnMut(), other: &mut (dyn FnMut() + Send)) {
        local();
        other();
    }
    /// Hints that all memory at these addresses is about to be written.
    fn prefault(&self, _addresses: Range<usize>) {}
    /// Returns free memory to the system. The allocator would keep it for the threads that had allocated it.
    fn release_free_memory(&self) {}
}

impl dyn Workers + '_ {
    /// Calls `work` for each item, and returns the results in the order of the items.
    pub fn map<T: Send, R: Send>(&self, items: impl IntoIterator<Item = T>, work: impl Fn(T) -> R + Sync) -> Vec<R> {
        let items: Vec<T> = items.into_iter().collect();
        let work = &work;
        let mut results: Vec<Option<R>> = items.iter().map(|_| None).collect();
        let pairs = items.into_iter().zip(&mut results);
        self.run(pairs.map(|(item, result)| Box::new(move || *result = Some(work(item))) as Task<'_>).collect());
        results.into_iter().map(|result| result.expect("every task has run")).collect()
    }
}

/// Returns the addresses of the next `count` items of a vector, as far as it has the capacity.
pub fn spare_addresses<T>(items: &Vec<T>, count: usize) -> Range<usize> {
    let start = items.as_ptr_range().end.addr();
    start..start + count.min(items.capacity() - items.len()) * size_of::<T>()
}

/// Runs the tasks in the calling thread, one after the other.
#[derive(Clone, Copy, Debug)]
pub struct Serial;

impl Workers for Serial {
    fn count(&self) -> usize {
        1
    }

    fn run(&self, tasks: Vec<Task<'_>>) {
        tasks.into_iter().for_each(|task| task());
    }
}
