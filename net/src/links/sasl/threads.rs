//! Computes SASL tokens on threads, because Kerberos reads files and may contact its KDC.

use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use ringkeeper_protocol::sasl::{Answer, Exchange, Initiator};
use std::sync::Arc;

/// Result of one step, together with the mechanism's state, which the thread returns.
pub(crate) enum StepResult {
    /// `result` has the next token to send.
    Initiator { initiator: Box<dyn Initiator>, result: Result<Vec<u8>, String> },
    /// `result` has the next token to send and, after the last step, the peer's principal.
    Acceptor { exchange: Box<dyn Exchange>, result: Result<Answer, String> },
}

/// A step that a thread has finished.
pub(crate) struct CompletedStep {
    /// Key of the connection in `Connections`. The connection may have been closed meanwhile.
    pub(crate) connection_id: u64,
    pub(crate) result: StepResult,
}

/// Runs each step on a new thread, and queues the results for the executor.
pub(crate) struct SaslThreads {
    completed: SegQueue<CompletedStep>,
    waker: Arc<ThreadWaker>,
}

impl SaslThreads {
    pub(crate) fn new(waker: Arc<ThreadWaker>) -> Arc<SaslThreads> {
        Arc::new(SaslThreads { completed: SegQueue::new(), waker })
    }

    pub(crate) fn pop_completed(&self) -> Option<CompletedStep> {
        self.completed.pop()
    }

    pub(super) fn spawn(
        self: &Arc<Self>,
        connection_id: u64,
        step: impl FnOnce() -> StepResult + Send + 'static,
    ) -> std::io::Result<()> {
        let threads = Arc::clone(self);
        // The thread is detached: its result arrives through the queue.
        ringkeeper_runtime::spawn_thread("login", move || {
            threads.completed.push(CompletedStep { connection_id, result: step() });
            threads.waker.wake();
        })?;
        Ok(())
    }
}
