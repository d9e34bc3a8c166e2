//! The requests of one connection that have no reply yet, in the order of their arrival: first the started ones or a
//! long read, then the backlog. Only the first of them can be answered.

use super::backlog::Backlog;
use crate::frontend::protocol::Operation;
use crate::frontend::reads::{LongRead, Read, SMALL_REPLY};
use crate::ids::Instant;
use crate::invariant::{Violation, require};
use crate::jute::{OpCode, RequestHeader};
use crate::shared_bytes::Shareable;
use std::collections::VecDeque;

/// A request that was started.
#[derive(Debug)]
pub enum Pending {
    /// It waits for the replica's answer.
    Submitted(Submission),
    /// A short read that waits for the writes before it. Later writes are submitted without waiting for it.
    Deferred(DeferredRead),
    /// A deferred read that a later write has overtaken while the replica is on another executor. It waits for a copy
    /// of its znode as that was between the writes.
    Overtaken(DeferredRead),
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
    /// The namespace that each step writes to; empty if the tree has no quotas.
    pub namespaces: Box<[Box<str>]>,
}

#[derive(Debug, Default)]
pub struct DeferredRead {
    pub frame: Box<[u8]>,
    pub arrived_at: Instant,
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
            Pending::Deferred(read) | Pending::Overtaken(read) => read.frame.len(),
            Pending::Ready(ready) => ready.reply.len(),
        }
    }

    fn is_read(&self) -> bool {
        matches!(self, Pending::Deferred(_) | Pending::Overtaken(_))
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
    /// Number of deferred and overtaken reads among them.
    reads: usize,
    /// Number of requests that were ever submitted to the replica.
    submitted: u64,
    long_read: Option<Box<LongRead>>,
    /// True if a long request was answered or dropped while others were outstanding, and some still are.
    has_dropped_input: bool,
    /// The last long read had a large reply.
    had_large_reply: bool,
    backlog: Backlog,
}

impl RequestQueue {
    /// Returns the number of requests that were started and are not answered, without a long read.
    pub fn started(&self) -> usize {
        self.started.len()
    }

    /// Returns the number of reads among them.
    pub fn started_reads(&self) -> usize {
        self.reads
    }

    /// Returns the number of all requests that were received and are not answered.
    pub fn outstanding(&self) -> usize {
        self.started.len() + self.backlog.len() + usize::from(self.long_read.is_some())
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
        self.started.iter().map(Pending::bytes).chain(self.long_read_length()).sum::<usize>() + self.backlog.bytes()
    }

    fn long_read_length(&self) -> Option<usize> {
        self.long_read().map(|read| read.request().body.len())
    }

    /// Returns the length of each request that has no reply yet.
    pub fn lengths(&self) -> impl Iterator<Item = usize> {
        let started = self.started.iter().filter(|pending| !matches!(pending, Pending::Ready(_)));
        started.map(Pending::bytes).chain(self.long_read_length()).chain(self.backlog.lengths())
    }

    /// Returns the requests that are with the replica.
    pub fn submissions(&self) -> impl Iterator<Item = &Submission> {
        self.started.iter().filter_map(|pending| if let Pending::Submitted(one) = pending { Some(one) } else { None })
    }

    pub fn push(&mut self, pending: Pending, totals: &mut PendingTotals) {
        totals.add(pending.bytes());
        self.reads += usize::from(pending.is_read());
        self.submitted += u64::from(matches!(pending, Pending::Submitted(_)));
        self.started.push_back(pending);
    }

    pub fn front(&self) -> Option<&Pending> {
        self.started.front()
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
        self.reads -= usize::from(pending.is_read());
        Some(pending)
    }

    /// Marks the reads behind the last write as overtaken. `capture` gets each, and the number of requests that were
    /// submitted before it.
    pub fn overtake_reads(&mut self, mut capture: impl FnMut(Read<'_>, u64)) {
        let last_write = self.started.iter().rposition(|pending| matches!(pending, Pending::Submitted(_)));
        for pending in self.started.range_mut(last_write.map_or(0, |at| at + 1)..) {
            if let Pending::Deferred(read) = pending {
                capture(read.decode(), self.submitted);
                *pending = Pending::Overtaken(core::mem::take(read));
            }
        }
    }

    /// Moves the deferred reads back to the backlog, where they can wait for the client, unless anything else is
    /// started: a later write would change what they show.
    pub fn return_reads_to_backlog(&mut self) {
        if self.reads == 0 || self.reads < self.started.len() {
            return;
        }
        for pending in self.started.drain(..).rev() {
            let Pending::Deferred(read) = pending else { unreachable!("an overtaken read has a write behind it") };
            self.backlog.push_front(&read.frame, read.arrived_at);
        }
        self.reads = 0;
    }

    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    pub fn push_to_backlog(&mut self, frame: Shareable<'_>, now: Instant, totals: &mut PendingTotals) {
        totals.add(frame.len());
        self.backlog.push(frame, now);
    }

    /// Lends the backlog out while its requests are started, and takes it back.
    pub fn replace_backlog(&mut self, backlog: Backlog) -> Backlog {
        core::mem::replace(&mut self.backlog, backlog)
    }

    pub fn long_read(&self) -> Option<&LongRead> {
        self.long_read.as_deref()
    }

    /// Sets the long read, takes it for a slice or for good, or puts it back.
    pub fn replace_long_read(&mut self, read: Option<Box<LongRead>>) -> Option<Box<LongRead>> {
        core::mem::replace(&mut self.long_read, read)
    }

    pub fn had_large_reply(&self) -> bool {
        self.had_large_reply
    }

    pub fn note_long_reply(&mut self, bytes: usize) {
        self.had_large_reply = bytes >= SMALL_REPLY;
    }

    /// Returns the time of arrival of the long read, or else of the first request in the backlog.
    pub fn waiting_since(&self) -> Option<Instant> {
        self.long_read().map(|read| read.request().since).or(self.backlog.front().map(|(_, since)| since))
    }

    pub(super) fn invariants(&self) -> Result<(), Violation> {
        require(self.reads == self.started.iter().filter(|one| one.is_read()).count(), "started reads are counted")?;
        require(self.long_read.is_none() || self.started.is_empty(), "no other request runs during a long read")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(xid: i32) -> Pending {
        let (operation, now, namespaces) = (Operation::CloseSession, Instant(0), Box::default());
        Pending::Submitted(Submission { xid, operation, arrived_at: now, submitted_at: now, bytes: 9, namespaces })
    }

    fn ping(xid: i32) -> Vec<u8> {
        [xid, OpCode::Ping.wire()].map(i32::to_be_bytes).concat()
    }

    fn read(xid: i32) -> Pending {
        Pending::Deferred(DeferredRead { frame: ping(xid).into(), arrived_at: Instant(0) })
    }

    #[test]
    fn each_read_is_captured_once_after_the_writes_before_it() {
        let (mut queue, mut totals, mut captured) = (RequestQueue::default(), PendingTotals::default(), Vec::new());
        for pending in [write(1), read(2), read(3), write(4), read(5), write(6)] {
            if !pending.is_read() {
                queue.overtake_reads(|read, after| captured.push((read.xid, after)));
            }
            queue.push(pending, &mut totals);
        }
        assert_eq!(captured, [(2, 1), (3, 1), (5, 2)]);
        assert_eq!((queue.invariants(), totals), (Ok(()), PendingTotals::of([&queue].into_iter())));
    }

    #[test]
    fn reads_return_to_the_front_of_the_backlog_only_when_no_write_is_started() {
        let (mut queue, mut totals) = (RequestQueue::default(), PendingTotals::default());
        [write(1), read(2)].into_iter().for_each(|pending| queue.push(pending, &mut totals));
        queue.push_to_backlog(ping(3)[..].into(), Instant(0), &mut totals);
        queue.return_reads_to_backlog();
        assert_eq!(queue.started(), 2);
        queue.pop_if(&mut totals, |_| true).unwrap();
        queue.return_reads_to_backlog();
        assert_eq!((queue.started(), &*queue.backlog().front().unwrap().0), (0, &ping(2)[..]));
        assert_eq!((queue.invariants(), totals), (Ok(()), PendingTotals { count: 2, bytes: 16 }));
    }
}
