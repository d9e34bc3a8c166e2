//! Reads that wait for commits which have reached the server, but which the replica on another executor has not applied yet.
//!
//! On one thread, such a commit is applied before a request that arrived after it is read. So a client that has heard of a
//! write at another server usually finds it here. No guarantee rests on that, but programs rely on it.

use super::Frontend;
use super::connection::Conn;
use super::requests::{is_ping, is_read, may_be_long};
use crate::ids::ConnId;
use crate::tree::Tree;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(super) struct HeldReads {
    /// Number of the arrival for which new reads wait.
    awaited: Option<u64>,
    /// Connections whose backlog begins with a held read, each with the number that it waits for.
    conns: VecDeque<(u64, ConnId)>,
}

impl HeldReads {
    /// Returns the arrival that a connection's next request must wait for. A read behind a write waits for that anyway.
    pub(super) fn awaited_by(&self, conn: &Conn, frame: &[u8]) -> Option<u64> {
        self.awaited.filter(|_| conn.pending.is_empty() && Frontend::may_hold(frame))
    }

    pub(super) fn push(&mut self, arrival: u64, id: ConnId) {
        self.conns.push_back((arrival, id));
    }
}

impl Frontend {
    /// Returns true if a whole frame is a read that [`Frontend::hold_reads`] applies to.
    pub fn may_hold(frame: &[u8]) -> bool {
        is_read(frame) && !is_ping(frame)
    }

    /// Makes reads that are received from now on wait until [`Frontend::release_reads`] is called with this number, or a higher
    /// one. Numbers must not fall.
    pub fn hold_reads(&mut self, arrival: Option<u64>) {
        self.held_reads.awaited = arrival;
    }

    pub fn has_held_reads(&self) -> bool {
        !self.held_reads.conns.is_empty()
    }

    /// Continues the reads that wait for an arrival up to `processed`.
    pub fn release_reads(&mut self, processed: u64, tree: &Tree) {
        while let Some((_, id)) = self.held_reads.conns.pop_front_if(|(arrival, _)| *arrival <= processed) {
            let is_long =
                self.peek(id).and_then(|conn| conn.backlog.front()).is_some_and(|(read, _)| may_be_long(read));
            if is_long && !self.is_uncontended() { self.schedule_bulk(id) } else { self.resume(id, tree) }
        }
    }
}
