//! The requests of one connection that have no reply yet, in the order of their arrival: first the long reads, whose
//! replies have their place in the output, then the started requests, then the backlog.

use super::backlog::Backlog;
use crate::frontend::protocol::Operation;
use crate::frontend::reads::{LongRead, Read, SMALL_REPLY};
use crate::ids::Instant;
use crate::invariant::{Violation, require};
use crate::jute::{OpCode, RequestHeader};
use crate::shared_bytes::Shareable;
use crate::work::Work;
use std::collections::VecDeque;

/// A request that was started.
#[derive(Debug)]
pub enum Pending {
    /// It waits for the replica's answer.
    Submitted(Submission),
    /// A read that waits for the writes before it. Later writes may overtake it.
    Deferred(DeferredRead),
    /// It has its reply, which waits for those before it.
    Ready(ReadyReply),
}

#[derive(Debug)]
pub struct Submission {
    pub xid: i32,
    pub operation: Operation,
    pub arrived_at: Instant,
    pub submitted_at: Instant,
    pub bytes: usize,
    /// Its share of the write window.
    pub weight: Work,
    /// Started requests of its connection when it was submitted.
    pub requests_before: usize,
    /// The namespace that each step writes to; empty if the tree has no quotas.
    pub namespaces: Box<[Box<str>]>,
}

#[derive(Debug)]
pub struct DeferredRead {
    pub frame: Box<[u8]>,
    pub arrived_at: Instant,
    /// Its estimated work when it was deferred; never 0.
    pub cost: Work,
    /// The part of that which cannot be left for a long read.
    pub request_cost: Work,
}

#[derive(Debug)]
pub struct ReadyReply {
    pub reply: Vec<u8>,
    /// It is the last reply, and the connection closes after it.
    pub closes: bool,
}

impl Pending {
    pub fn bytes(&self) -> usize {
        match self {
            Pending::Submitted(submission) => submission.bytes,
            Pending::Deferred(read) => read.frame.len(),
            Pending::Ready(ready) => ready.reply.len(),
        }
    }
}

impl DeferredRead {
    pub fn decode(&self) -> Read<'_> {
        let (header, body) = RequestHeader::decode(&self.frame).expect("it was decoded before it was deferred");
        let op = OpCode::from_wire(header.op).expect("only reads are deferred");
        Read { xid: header.xid, op, body, since: self.arrived_at }
    }
}

/// The requests without a reply on all connections of a frontend.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PendingTotals {
    count: usize,
    bytes: usize,
}

impl PendingTotals {
    pub fn of<'a>(queues: impl Iterator<Item = &'a RequestQueue>) -> PendingTotals {
        let add = |sum: PendingTotals, queue: &RequestQueue| PendingTotals {
            count: sum.count + queue.outstanding(),
            bytes: sum.bytes + queue.bytes(),
        };
        queues.fold(PendingTotals::default(), add)
    }

    pub fn count(&self) -> usize {
        self.count
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn add(&mut self, bytes: usize) {
        (self.count, self.bytes) = (self.count + 1, self.bytes + bytes);
    }

    pub fn remove(&mut self, bytes: usize) {
        (self.count, self.bytes) = (self.count - 1, self.bytes - bytes);
    }

    pub fn remove_all(&mut self, queue: &RequestQueue) {
        (self.count, self.bytes) = (self.count - queue.outstanding(), self.bytes - queue.bytes());
    }
}

#[derive(Debug, Default)]
pub struct RequestQueue {
    started: VecDeque<Pending>,
    /// Number of submitted requests among them, and their bytes.
    submitted: usize,
    submitted_bytes: usize,
    /// Cost of the deferred reads among them, and of those that no write has overtaken.
    read_cost: Work,
    trailing_read_cost: Work,
    /// Sum of [`DeferredRead::request_cost`] of the reads that were deferred since the last write.
    request_cost_since_write: Work,
    /// Work by which overtaken reads have exceeded what their costs allowed.
    pub read_debt: Work,
    long_reads: VecDeque<Box<LongRead>>,
    /// True if a long request was answered or dropped while others were outstanding, and some still are.
    has_dropped_input: bool,
    /// The last long read had a large reply.
    had_large_reply: bool,
    backlog: Backlog,
}

impl RequestQueue {
    /// Returns the number of requests that were started and are not answered, without long reads.
    pub fn started(&self) -> usize {
        self.started.len()
    }

    /// Returns the number of those that are with the replica.
    pub fn submitted(&self) -> usize {
        self.submitted
    }

    pub fn submitted_bytes(&self) -> usize {
        self.submitted_bytes
    }

    /// Returns the cost of all deferred reads.
    pub fn read_cost(&self) -> Work {
        self.read_cost
    }

    /// Returns the cost of the deferred reads that the next write would be the first to overtake.
    pub fn trailing_read_cost(&self) -> Work {
        self.trailing_read_cost
    }

    /// Returns true if the oldest started request was submitted to the replica, so that no reply can be sent yet.
    #[inline]
    pub fn awaits_replica_first(&self) -> bool {
        matches!(self.started.front(), Some(Pending::Submitted(_)))
    }

    pub fn request_cost_since_write(&self) -> Work {
        self.request_cost_since_write
    }

    pub fn has_overtaken_reads(&self) -> bool {
        self.read_cost > self.trailing_read_cost
    }

    /// Returns true if started requests remain after the last write was answered. They wait as the backlog does.
    pub fn has_trailing(&self) -> bool {
        self.submitted == 0 && !self.started.is_empty()
    }

    /// Returns true if there are trailing requests or a backlog.
    pub fn has_waiting(&self) -> bool {
        self.has_trailing() || !self.backlog.is_empty()
    }

    /// Returns the number of all requests that were received and are not answered.
    pub fn outstanding(&self) -> usize {
        self.started.len() + self.backlog.len() + self.long_reads.len()
    }

    /// Notes that the bytes of a request do not count as pending, although its neighbours may keep them allocated.
    pub fn note_dropped_input(&mut self) {
        self.has_dropped_input = true;
    }

    /// Returns true if the next request may keep its receive buffer, because what else that holds is counted.
    pub fn may_keep_buffers(&mut self) -> bool {
        self.has_dropped_input &= self.outstanding() > 0;
        !self.has_dropped_input
    }

    fn bytes(&self) -> usize {
        self.started.iter().map(Pending::bytes).chain(self.long_read_lengths()).sum::<usize>() + self.backlog.bytes()
    }

    fn long_read_lengths(&self) -> impl Iterator<Item = usize> {
        self.long_reads().map(|read| read.request().body.len())
    }

    /// Returns the length of each request that has no reply yet.
    pub fn lengths(&self) -> impl Iterator<Item = usize> {
        let started = self.started.iter().filter(|pending| !matches!(pending, Pending::Ready(_)));
        started.map(Pending::bytes).chain(self.long_read_lengths()).chain(self.backlog.lengths())
    }

    /// Returns the requests that are with the replica.
    pub fn submissions(&self) -> impl Iterator<Item = &Submission> {
        self.started.iter().filter_map(|pending| if let Pending::Submitted(one) = pending { Some(one) } else { None })
    }

    pub fn push(&mut self, pending: Pending, totals: &mut PendingTotals) {
        totals.add(pending.bytes());
        match &pending {
            Pending::Submitted(submission) => {
                self.submitted += 1;
                self.submitted_bytes += submission.bytes;
                (self.trailing_read_cost, self.request_cost_since_write) = (0, 0);
            }
            Pending::Deferred(read) => {
                self.read_cost += read.cost;
                self.trailing_read_cost += read.cost;
                self.request_cost_since_write += read.request_cost;
            }
            Pending::Ready(_) => {}
        }
        self.started.push_back(pending);
    }

    /// Returns the first started request, if it is a read.
    pub fn next_read(&self) -> Option<&DeferredRead> {
        if let Some(Pending::Deferred(read)) = self.started.front() { Some(read) } else { None }
    }

    pub fn pop_read(&mut self, totals: &mut PendingTotals) -> Option<DeferredRead> {
        let first = self.pop_if(totals, |first| matches!(first, Pending::Deferred(_)));
        if let Some(Pending::Deferred(read)) = first { Some(read) } else { None }
    }

    /// Puts back an overtaken read that was not answered.
    pub fn unpop_read(&mut self, read: DeferredRead, totals: &mut PendingTotals) {
        totals.add(read.frame.len());
        self.read_cost += read.cost;
        self.started.push_front(Pending::Deferred(read));
    }

    /// Takes the first started request, if `is_answered` holds for it.
    #[inline]
    pub fn pop_if(
        &mut self,
        totals: &mut PendingTotals,
        is_answered: impl FnOnce(&Pending) -> bool,
    ) -> Option<Pending> {
        let pending = self.started.pop_front_if(|front| is_answered(front))?;
        totals.remove(pending.bytes());
        match &pending {
            Pending::Submitted(submission) => {
                self.submitted -= 1;
                self.submitted_bytes -= submission.bytes;
            }
            Pending::Deferred(read) => {
                self.read_cost -= read.cost;
                self.trailing_read_cost = self.trailing_read_cost.min(self.read_cost);
            }
            Pending::Ready(_) => {}
        }
        Some(pending)
    }

    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    pub fn push_to_backlog(&mut self, frame: Shareable<'_>, now: Instant, totals: &mut PendingTotals) {
        totals.add(frame.len());
        self.backlog.push(frame, now);
    }

    pub fn allow_read_ahead(&mut self, is_allowed: bool) {
        self.backlog.stops_read_ahead = !is_allowed;
    }

    pub fn note_awaited_client(&mut self, now: Instant) {
        self.backlog.awaited_client_at = now;
    }

    /// Lends the backlog out while its requests are started, and takes it back.
    pub fn replace_backlog(&mut self, backlog: Backlog) -> Backlog {
        core::mem::replace(&mut self.backlog, backlog)
    }

    /// Returns the oldest long read.
    pub fn long_read(&self) -> Option<&LongRead> {
        self.long_reads.front().map(AsRef::as_ref)
    }

    pub fn long_reads(&self) -> impl ExactSizeIterator<Item = &LongRead> {
        self.long_reads.iter().map(AsRef::as_ref)
    }

    pub fn push_long_read(&mut self, read: Box<LongRead>) {
        self.long_reads.push_back(read);
    }

    /// Takes the oldest long read, for a slice or for good.
    pub fn pop_long_read(&mut self) -> Option<Box<LongRead>> {
        self.long_reads.pop_front()
    }

    pub fn unpop_long_read(&mut self, read: Box<LongRead>) {
        self.long_reads.push_front(read);
    }

    pub fn had_large_reply(&self) -> bool {
        self.had_large_reply
    }

    pub fn note_long_reply(&mut self, bytes: usize) {
        self.had_large_reply = bytes >= SMALL_REPLY;
    }

    /// Returns the time of arrival of the oldest request that does not wait for the replica.
    pub fn waiting_since(&self) -> Option<Instant> {
        let trailing = self.next_read().filter(|_| self.has_trailing()).map(|read| read.arrived_at);
        self.long_read().map(|read| read.request().since).or(trailing).or(self.backlog.front().map(|(_, since)| since))
    }

    pub(super) fn invariants(&self) -> Result<(), Violation> {
        let cost = |one: &Pending| if let Pending::Deferred(read) = one { read.cost } else { 0 };
        let trailing = self.started.iter().rev().take_while(|one| !matches!(one, Pending::Submitted(_)));
        let costs = (self.started.iter().map(cost).sum(), trailing.map(cost).sum());
        require((self.read_cost, self.trailing_read_cost) == costs, "the cost of deferred reads is counted")?;
        let submitted = (self.submissions().count(), self.submissions().map(|one| one.bytes).sum());
        require((self.submitted, self.submitted_bytes) == submitted, "submitted requests are counted")?;
        let is_alone = self.long_reads.len() == 1 && self.submitted == 0;
        require(is_alone || self.long_reads().all(LongRead::is_overtaken), "nothing overtakes a read that may restart")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write() -> Pending {
        let (operation, now, namespaces) = (Operation::CloseSession, Instant(0), Box::default());
        let (xid, bytes, weight) = (1, 9, 0);
        Pending::Submitted(Submission {
            xid,
            operation,
            arrived_at: now,
            submitted_at: now,
            bytes,
            weight,
            requests_before: 0,
            namespaces,
        })
    }

    fn read(cost: Work) -> Pending {
        Pending::Deferred(DeferredRead { frame: [0; 8].into(), arrived_at: Instant(0), cost, request_cost: 0 })
    }

    #[test]
    fn reads_are_overtaken_or_trailing_by_their_position() {
        let (mut queue, mut totals, mut states) = (RequestQueue::default(), PendingTotals::default(), Vec::new());
        [write(), read(1), write(), read(20), read(300)].into_iter().for_each(|one| queue.push(one, &mut totals));
        while queue.pop_if(&mut totals, |_| true).is_some() {
            assert_eq!((queue.invariants(), totals), (Ok(()), PendingTotals::of([&queue].into_iter())));
            states.push((queue.read_cost(), queue.has_overtaken_reads(), queue.has_trailing()));
        }
        let expected =
            [(321, true, false), (320, false, false), (320, false, true), (300, false, true), (0, false, false)];
        assert_eq!(states, expected);
    }
}
