//! The output of one connection. Replies and watch events leave in the order in which they were added here:
//!
//! - Replies are added in the order of their requests (`requests.rs`).
//! - The events of a transaction are added when the replica reports it: before the reply to its write, and before any
//!   read can show its change. So a client learns of a change before it sees the new data.
//! - A long read takes its place when it begins. Events of later transactions follow its reply, which does not show
//!   them. If it begins again, it moves behind them.
//! - Events for changes that a client has missed while it was disconnected precede the reply to its setWatches.
//!
//! Events are encoded only when they reach the front, and a long read continues only there; what is added meanwhile
//! waits. The one exception is [`OutputQueue::overtake`]: a ping may pass queued output and unanswered requests.

use crate::frontend::events::{EventStore, Position, QueuedEvents};
use crate::frontend::monitoring::FrontendMeasures;
use crate::invariant::{Violation, require};
use crate::watch::{Cursor, Delivery, FiredWatches, Notifications};
use crate::work::Work;
use std::collections::VecDeque;
use std::sync::Arc;

/// Replies up to this length are copied behind the ready bytes; longer ones wait until the driver has taken those.
const COPIED_BYTES: usize = 64 << 10;

#[derive(Debug)]
enum Queued {
    /// Whole frames.
    Replies(Vec<u8>),
    Events(QueuedEvents),
    /// The place of the reply to one of the connection's long reads.
    LongRead,
}

/// What [`OutputQueue::advance`] has found at the front of the queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    Nothing,
    /// Replies, which are ready for the driver now.
    Replies,
    /// Long replies, which wait until the driver has taken the ready bytes.
    BlockedReplies,
    /// Events to encode, from [`OutputQueue::pop_events`].
    Events,
    /// Events that wait until the client has read more.
    BlockedEvents,
    LongRead,
}

/// The order of the output is that of the first four fields.
#[derive(Debug, Default)]
pub struct OutputQueue {
    /// Number of bytes that the driver has taken, and the socket has not.
    unsent: usize,
    /// Frames for the driver.
    ready: Vec<u8>,
    queued: VecDeque<Queued>,
    /// Replies behind all that is queued.
    tail: Vec<u8>,
    /// Bytes of the replies in `queued`.
    queued_bytes: usize,
    /// Sum of [`QueuedEvents::backlog_bytes`] in `queued`.
    backlog_bytes: usize,
    /// Upper bound of the bytes of events in `unsent` and `ready`.
    encoded_event_bytes: usize,
    /// Work of the connection waits for output to be taken, by the driver or by the client.
    is_stalled: bool,
    /// The connection is among the [`Outputs`](super::Outputs).
    pub(super) is_listed: bool,
}

impl OutputQueue {
    /// Returns the buffer that the next reply is appended to.
    pub fn reply_buffer(&mut self) -> &mut Vec<u8> {
        if self.has_queued() { &mut self.tail } else { &mut self.ready }
    }

    /// Returns the buffer for a frame that goes before all that is queued.
    pub fn overtake(&mut self) -> &mut Vec<u8> {
        &mut self.ready
    }

    /// Returns true if output waits behind events or a long read.
    pub fn has_queued(&self) -> bool {
        !self.queued.is_empty() || !self.tail.is_empty()
    }

    /// Returns true if the driver will get this connection in this iteration or the next.
    pub fn is_listed(&self) -> bool {
        self.is_listed
    }

    /// Returns the bytes that the client has not taken yet, without events that are not encoded.
    pub fn bytes(&self) -> usize {
        self.unsent + self.untaken()
    }

    /// Returns the part of those that the driver has not taken.
    pub fn untaken(&self) -> usize {
        self.ready.len() + self.queued_bytes + self.tail.len()
    }

    /// Returns the part of those that only waits for the client to read it.
    pub fn unread(&self) -> usize {
        self.unsent + self.ready.len()
    }

    /// Returns true if the socket has not taken all that it was offered.
    pub fn is_socket_full(&self) -> bool {
        self.unsent > 0
    }

    /// Returns true if there are fewer such bytes than before.
    pub fn set_unsent(&mut self, bytes: usize) -> bool {
        core::mem::replace(&mut self.unsent, bytes) > bytes
    }

    /// Returns the bytes of events by which the client is behind.
    pub fn undelivered_event_bytes(&self) -> usize {
        self.backlog_bytes + self.encoded_event_bytes.min(self.unread())
    }

    pub fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Sets whether work waits for output to be taken. Returns the former value.
    pub fn set_stalled(&mut self, is_stalled: bool) -> bool {
        core::mem::replace(&mut self.is_stalled, is_stalled)
    }

    fn push(&mut self, output: Queued) {
        self.queue_tail();
        self.queued.push_back(output);
    }

    fn queue_tail(&mut self) {
        if !self.tail.is_empty() {
            self.queued_bytes += self.tail.len();
            self.queued.push_back(Queued::Replies(core::mem::take(&mut self.tail)));
        }
    }

    /// Returns true if events would be queued behind others, or behind a long read.
    pub fn is_behind(&self, all: &Arc<Notifications>) -> bool {
        let is_same =
            |last: &Queued| matches!(last, Queued::Events(QueuedEvents::Own(own)) if Arc::ptr_eq(own.source(), all));
        self.queued.back().is_some_and(|last| !is_same(last))
    }

    /// Queues the events of one watch, for a connection that is not behind. Returns true if it is the first watch that
    /// the transaction fires there.
    pub fn push_events(&mut self, all: &Arc<Notifications>, cursor: Cursor, store: &mut EventStore) -> bool {
        if let Some(Queued::Events(QueuedEvents::Own(delivery))) = self.queued.back_mut() {
            store.extend_delivery(delivery, cursor);
            return false;
        }
        self.push(Queued::Events(store.begin_delivery(all, cursor)));
        true
    }

    /// Queues a transaction of the shared backlog, which has `bytes` of events for this connection.
    pub fn push_backlog(&mut self, position: Position, bytes: usize, store: &mut EventStore) {
        self.queue_tail();
        self.backlog_bytes += bytes;
        let last = if let Some(Queued::Events(events)) = self.queued.back_mut() { Some(events) } else { None };
        let new = store.extend_backlog(last, position, bytes);
        self.queued.extend(new.map(Queued::Events));
    }

    pub fn events(&self) -> impl Iterator<Item = &QueuedEvents> {
        self.queued.iter().filter_map(|output| if let Queued::Events(events) = output { Some(events) } else { None })
    }

    /// Reserves the place of a long read's reply behind all other output.
    pub fn push_long_read(&mut self) {
        self.push(Queued::LongRead);
    }

    /// Moves the place of the only long read behind all other output.
    pub fn move_long_read(&mut self) {
        self.queued.retain(|output| !matches!(output, Queued::LongRead));
        self.push(Queued::LongRead);
    }

    /// Returns true if anything is queued behind the long read at the front.
    pub fn has_events_behind_long_read(&self) -> bool {
        self.queued.len() > 1
    }

    /// Puts the reply of the long read at the front into its place.
    pub fn complete_long_read(&mut self, reply: Vec<u8>) {
        self.queued_bytes += reply.len();
        self.queued[0] = Queued::Replies(reply);
    }

    fn long_read_position(&self) -> Option<usize> {
        self.queued.iter().position(|output| matches!(output, Queued::LongRead))
    }

    /// Looks at the front of the queue, and makes replies there ready. Events are blocked while more than `event_limit`
    /// bytes are unread: queued events are shared by all their watchers, and encoded ones take memory for each.
    pub fn advance(&mut self, event_limit: usize) -> Next {
        if self.queued.is_empty() {
            self.queue_tail();
        }
        let unread = self.unread();
        let next = match self.queued.front_mut() {
            None => Next::Nothing,
            Some(Queued::Replies(replies)) if self.ready.is_empty() || replies.len() <= COPIED_BYTES => {
                self.queued_bytes -= replies.len();
                if self.ready.is_empty() {
                    self.ready = core::mem::take(replies);
                } else {
                    self.ready.extend_from_slice(replies);
                }
                self.queued.pop_front();
                Next::Replies
            }
            Some(Queued::Replies(_)) => Next::BlockedReplies,
            Some(Queued::Events(_)) if unread > event_limit => Next::BlockedEvents,
            Some(Queued::Events(_)) => Next::Events,
            Some(Queued::LongRead) => Next::LongRead,
        };
        self.is_stalled |= matches!(next, Next::BlockedReplies | Next::BlockedEvents);
        next
    }

    /// Takes the events of the transaction at the front, for [`OutputQueue::encode`]. Returns the work of that, too.
    pub fn pop_events(
        &mut self,
        slot: u32,
        store: &mut EventStore,
        measures: &mut FrontendMeasures,
    ) -> (Delivery, Work) {
        let Some(Queued::Events(events)) = self.queued.pop_front() else { unreachable!("events are at the front") };
        self.backlog_bytes -= events.backlog_bytes();
        let (delivery, rest, work) = store.split_first(events, slot, measures);
        if let Some(rest) = rest {
            self.unpop_events(rest);
        }
        (delivery, work)
    }

    /// Puts events back at the front that were not encoded.
    pub fn unpop_events(&mut self, events: QueuedEvents) {
        self.backlog_bytes += events.backlog_bytes();
        self.queued.push_front(Queued::Events(events));
    }

    /// Lets `append` add events from the front of the queue to the ready bytes. Returns their length.
    pub fn encode(&mut self, append: impl FnOnce(&mut Vec<u8>)) -> usize {
        let (before, earlier_events) = (self.ready.len(), self.encoded_event_bytes.min(self.unread()));
        append(&mut self.ready);
        self.encoded_event_bytes = earlier_events + self.ready.len() - before;
        self.ready.len() - before
    }

    /// Cancels the events of watches that the long read had set. Returns the work.
    pub fn cancel_events(
        &mut self,
        mut fired: FiredWatches,
        slot: u32,
        store: &mut EventStore,
        measures: &mut FrontendMeasures,
    ) -> Work {
        let (first, mut work) = (self.long_read_position().map_or(0, |at| at + 1), 0);
        // Events that other connections share cannot be cancelled there, so this one gets its own.
        for output in self.queued.split_off(first) {
            let Queued::Events(events) = output else {
                self.queued.push_back(output);
                continue;
            };
            self.backlog_bytes -= events.backlog_bytes();
            let mut rest = Some(events);
            while let Some(events) = rest {
                let (delivery, later, visited) = store.split_first(events, slot, measures);
                self.queued.push_back(Queued::Events(QueuedEvents::Own(delivery)));
                (rest, work) = (later, work + visited);
            }
        }
        // Newest first: an older event for the same path belongs to a watch of an earlier request.
        for output in self.queued.range_mut(first..).rev() {
            if let Queued::Events(QueuedEvents::Own(delivery)) = output {
                delivery.cancel(&mut fired);
            }
        }
        work
    }

    /// Drops the place of the first long read, and all output behind it.
    pub fn discard_long_reads(&mut self, store: &mut EventStore, measures: &mut FrontendMeasures) {
        self.tail = Vec::new();
        self.discard_from(self.long_read_position().expect("a long read is queued"), store, measures);
    }

    /// Drops all that is not ready for the driver.
    pub fn discard_queued(&mut self, store: &mut EventStore, measures: &mut FrontendMeasures) {
        self.tail = Vec::new();
        self.discard_from(0, store, measures);
    }

    fn discard_from(&mut self, first: usize, store: &mut EventStore, measures: &mut FrontendMeasures) {
        for output in self.queued.drain(first..) {
            match output {
                Queued::Replies(replies) => self.queued_bytes -= replies.len(),
                Queued::Events(events) => {
                    self.backlog_bytes -= events.backlog_bytes();
                    store.release(events, measures);
                }
                Queued::LongRead => {}
            }
        }
    }

    /// Takes the ready bytes for the driver.
    pub(super) fn take_ready(&mut self) -> Vec<u8> {
        core::mem::take(&mut self.ready)
    }

    /// Takes a buffer from `spare`, unless the connection has one.
    pub(super) fn borrow_buffer(&mut self, spare: &mut Vec<Vec<u8>>) {
        if self.ready.capacity() == 0 {
            self.ready = spare.pop().unwrap_or_default();
        }
    }

    pub(super) fn invariants(&self, long_reads: usize) -> Result<(), Violation> {
        let replies = |output: &Queued| if let Queued::Replies(replies) = output { replies.len() } else { 0 };
        require(self.queued_bytes == self.queued.iter().map(replies).sum(), "queued replies are counted")?;
        let backlog_bytes = self.events().map(QueuedEvents::backlog_bytes).sum();
        require(self.backlog_bytes == backlog_bytes, "events in the backlog are counted")?;
        let places = self.queued.iter().filter(|output| matches!(output, Queued::LongRead)).count();
        require(places == long_reads, "a long read has one place in the output")?;
        require(self.ready.is_empty() || self.is_listed, "the driver gets every connection with ready output")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_wait_behind_a_long_read_and_only_a_ping_overtakes_it() {
        let mut output = OutputQueue::default();
        output.reply_buffer().extend(b"first ");
        output.push_long_read();
        output.reply_buffer().extend(b"last");
        output.overtake().extend(b"ping ");
        assert_eq!((output.advance(0), output.unread()), (Next::LongRead, 11));
        output.complete_long_read(b"long ".into());
        assert_eq!([(); 3].map(|()| output.advance(0)), [Next::Replies, Next::Replies, Next::Nothing]);
        assert_eq!(output.take_ready(), b"first ping long last");
        assert_eq!((output.invariants(0), output.bytes()), (Ok(()), 0));
    }

    #[test]
    fn a_long_reply_waits_for_the_driver_instead_of_being_copied() {
        let mut output = OutputQueue::default();
        output.reply_buffer().push(1);
        output.push_long_read();
        output.complete_long_read(vec![2; COPIED_BYTES + 1]);
        assert_eq!((output.advance(0), output.is_stalled()), (Next::BlockedReplies, true));
        assert_eq!(output.take_ready(), [1]);
        assert_eq!((output.advance(0), output.unread()), (Next::Replies, COPIED_BYTES + 1));
    }
}
