//! A query for the server's status, to which every executor contributes a part.

use super::block_on::block_on;
use crate::executor::frontend_status::FrontendStatus;
use crossbeam::queue::SegQueue;
use ringkeeper_monitoring::{Needs, Reset, ServerStatus};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// One executor's part of the server's status.
pub(crate) enum StatusPart {
    Replica(Box<ServerStatus>),
    Clients(Box<FrontendStatus>),
}

/// Command that the executors run before they report their status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AdminCommand {
    /// Reset counters.
    Reset(Reset),
    TakeSnapshot,
}

/// Query for the counters of all executors, with the parts that have arrived.
pub(crate) struct StatusQuery {
    pub(crate) needs: Needs,
    pub(crate) command: Option<AdminCommand>,
    pub(super) parts: SegQueue<StatusPart>,
    /// Number of executors that have not responded. Its `AcqRel` updates order all parts before the notification.
    pending_executors: AtomicUsize,
    complete: Notify,
}

impl StatusQuery {
    pub(super) fn new(needs: Needs, command: Option<AdminCommand>, executor_count: usize) -> StatusQuery {
        let pending_executors = AtomicUsize::new(executor_count);
        StatusQuery { needs, command, parts: SegQueue::new(), pending_executors, complete: Notify::new() }
    }

    /// Adds the response of one executor.
    pub(crate) fn respond(&self, parts: impl IntoIterator<Item = StatusPart>) {
        parts.into_iter().for_each(|part| self.parts.push(part));
        if self.pending_executors.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.complete.notify_one();
        }
    }

    /// Waits for all responses, and merges them. Returns `None` if the replica's part is not among them. Call it only
    /// once: a second call never completes.
    pub(crate) async fn response(&self) -> Option<ServerStatus> {
        self.complete.notified().await;
        let mut replica = None;
        let mut clients = FrontendStatus::default();
        while let Some(part) = self.parts.pop() {
            match part {
                StatusPart::Replica(status) => replica = Some(*status),
                StatusPart::Clients(status) => clients = clients.merged(*status),
            }
        }
        replica.map(|status| clients.add_to(status))
    }

    /// As [`StatusQuery::response`], for a thread without an executor. Returns `None` if an executor has not responded
    /// in time.
    pub(crate) fn wait(&self, timeout: Duration) -> Option<ServerStatus> {
        block_on(self.response(), timeout).flatten()
    }
}
