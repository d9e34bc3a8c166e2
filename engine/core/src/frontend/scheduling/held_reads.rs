//! Reads that wait for commits which have reached the server, but which the replica on another executor has not
//! applied yet.
//!
//! On one thread, such a commit is applied before a request that arrived after it is read. So a client that has heard
//! of a write at another server usually finds it here. No guarantee rests on that, but programs rely on it.

use crate::ids::ConnId;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub struct HeldReads {
    /// Number of the arrival for which new reads wait.
    awaited: Option<u64>,
    /// Connections whose backlog begins with a held read, each with the number that it waits for.
    conns: VecDeque<(u64, ConnId)>,
}

impl HeldReads {
    pub fn set_awaited(&mut self, arrival: Option<u64>) {
        self.awaited = arrival;
    }

    /// Returns true if new reads must wait.
    pub fn is_holding(&self) -> bool {
        self.awaited.is_some()
    }

    pub fn hold(&mut self, id: ConnId) {
        self.conns.extend(self.awaited.map(|arrival| (arrival, id)));
    }

    pub fn is_empty(&self) -> bool {
        self.conns.is_empty()
    }

    /// Takes the next connection that waits for an arrival up to `processed`.
    pub fn release(&mut self, processed: u64) -> Option<ConnId> {
        self.conns.pop_front_if(|(arrival, _)| *arrival <= processed).map(|(_, id)| id)
    }
}
