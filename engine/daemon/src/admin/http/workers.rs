//! Threads for handlers. Each kind of request has its own share, so that a flood of one kind cannot starve another.

use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::sync::Semaphore;

/// Requests of one kind that are handled at the same time; the others wait in the order of their arrival.
const THREADS_PER_POOL: usize = 8;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// Health checks, and the commands that orchestrators use as such.
    Probes,
    Metrics,
    /// Commands that list connections, watches or sessions. They wait for each other.
    Listings,
    /// Commands that need access to all data: backups, restores and takeovers.
    Privileged,
    Commands,
    Console,
}

#[derive(Debug, Error)]
pub(super) enum WorkerError {
    #[error("the admin server is overloaded: the request waited {} s; try again", QUEUE_TIMEOUT.as_secs())]
    Overloaded,
    #[error("internal error: see the server log")]
    Panicked,
}

/// One semaphore per [`Pool`], indexed by its discriminant. `Console` must remain the last variant.
pub(super) struct Workers([Arc<Semaphore>; Pool::Console as usize + 1]);

impl Workers {
    pub(super) fn new() -> Workers {
        Workers(std::array::from_fn(|_| Arc::new(Semaphore::new(THREADS_PER_POOL))))
    }

    /// Runs a handler. If the connection is closed meanwhile, a handler that has started runs to its end.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        pool: Pool,
        handler: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WorkerError> {
        let acquire = Arc::clone(&self.0[pool as usize]).acquire_owned();
        let permit = tokio::time::timeout(QUEUE_TIMEOUT, acquire).await.map_err(|_| WorkerError::Overloaded)?;
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            handler()
        });
        // The panic hook has already printed the cause.
        task.await.map_err(|_| WorkerError::Panicked)
    }
}
