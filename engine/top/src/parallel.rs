//! Queries several servers at the same time.

use std::thread;

/// Runs `query` on each item in its own thread, so that timeouts do not add up. Waits for all of them, and returns the
/// results in the order of the items.
pub fn in_parallel<T: Send, R: Send>(items: impl IntoIterator<Item = T>, query: impl Fn(T) -> R + Sync) -> Vec<R> {
    let query = &query;
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(move || query(item))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a query does not panic")).collect()
    })
}
