//! Watch events that are not encoded yet. Those of one transaction are stored once, for all connections that get them.

use crate::frontend::monitoring::FrontendMeasures;
use crate::ids::Zxid;
use crate::watch::{Cursor, Delivery, Notifications};
use crate::work::{self, Work};
use core::ops::Range;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Approximate memory of a queued [`Delivery`], without its cursors.
const DELIVERY_BYTES: usize = 128;

/// A segment is freed as a whole, and a connection steps over the transactions in it that are for others. These limits
/// bound both the waste and that work.
const SEGMENT_TRANSACTIONS: usize = 256;
const SEGMENT_BYTES: usize = 256 << 10;
/// Transactions before a new one whose recipients it may share.
const COMPARED: usize = 8;
/// Approximate memory of an [`EventRange`] in a connection's queue.
const RANGE_BYTES: usize = 128;

/// Events in a connection's output queue. They must be returned by [`EventStore::release`].
#[derive(Debug)]
pub enum QueuedEvents {
    /// The events of one transaction.
    Own(Delivery),
    /// Those of transactions that were applied while the connection was behind.
    Backlog(EventRange),
}

impl QueuedEvents {
    /// Returns the length that the events in the backlog have once they are encoded.
    pub fn backlog_bytes(&self) -> usize {
        if let QueuedEvents::Backlog(range) = self { range.bytes() } else { 0 }
    }
}

/// Owns the queued events of all connections, and counts their memory.
#[derive(Debug, Default)]
pub struct EventStore {
    backlog: EventBacklog,
    /// Approximate memory of the notifications and deliveries.
    bytes: usize,
}

impl EventStore {
    pub fn memory(&self) -> usize {
        self.bytes + self.backlog.memory()
    }

    /// Returns the sum of [`QueuedEvents::backlog_bytes`] over all connections.
    pub fn backlog_bytes(&self) -> usize {
        self.backlog.bytes()
    }

    /// Takes the events of a transaction. The result must be returned by [`EventStore::release_notifications`].
    pub fn add(&mut self, all: Notifications) -> Arc<Notifications> {
        self.bytes += all.bytes();
        Arc::new(all)
    }

    /// Begins a connection's delivery of a transaction, with its first watch.
    pub fn begin_delivery(&mut self, all: &Arc<Notifications>, cursor: Cursor) -> QueuedEvents {
        self.bytes += DELIVERY_BYTES + size_of::<Cursor>();
        QueuedEvents::Own(Delivery::new(Arc::clone(all), cursor))
    }

    /// Adds another watch of the connection that the same transaction fires.
    pub fn extend_delivery(&mut self, delivery: &mut Delivery, cursor: Cursor) {
        self.bytes += size_of::<Cursor>();
        delivery.add(cursor);
    }

    /// Appends a transaction to the backlog. [`EventStore::extend_backlog`] must follow for each connection among its
    /// sorted `recipients`.
    pub fn append_to_backlog(&mut self, all: &Arc<Notifications>, recipients: &[(u32, Cursor)]) -> Position {
        self.backlog.append(all, recipients)
    }

    /// Gives a connection the transaction at `position`, which has `bytes` of events for it. Extends `last`, the end of
    /// its queue, if that is possible; otherwise returns the events to queue.
    pub fn extend_backlog(
        &mut self,
        last: Option<&mut QueuedEvents>,
        position: Position,
        bytes: usize,
    ) -> Option<QueuedEvents> {
        let last = if let Some(QueuedEvents::Backlog(range)) = last { Some(range) } else { None };
        self.backlog.extend(last, position, bytes).map(QueuedEvents::Backlog)
    }

    /// Splits the events of the connection in `slot` into those of the first transaction and the rest. Returns the work
    /// of that, too.
    pub fn split_first(
        &mut self,
        events: QueuedEvents,
        slot: u32,
        measures: &mut FrontendMeasures,
    ) -> (Delivery, Option<QueuedEvents>, Work) {
        let mut range = match events {
            QueuedEvents::Own(delivery) => return (delivery, None, 0),
            QueuedEvents::Backlog(range) => range,
        };
        let (delivery, visited) = self.backlog.pop(&mut range, slot);
        self.bytes += delivery_bytes(&delivery);
        let work = visited as Work * work::NODE;
        if range.is_empty() {
            self.release(QueuedEvents::Backlog(range), measures);
            return (delivery, None, work);
        }
        (delivery, Some(QueuedEvents::Backlog(range)), work)
    }

    pub fn oldest_zxid(&self, events: &QueuedEvents) -> Zxid {
        match events {
            QueuedEvents::Own(delivery) => delivery.source().zxid,
            QueuedEvents::Backlog(range) => self.backlog.first(range).zxid,
        }
    }

    /// Releases events that have left their queue.
    pub fn release(&mut self, events: QueuedEvents, measures: &mut FrontendMeasures) {
        match events {
            QueuedEvents::Own(delivery) => {
                self.bytes -= delivery_bytes(&delivery);
                self.release_notifications(delivery.into_source(), measures);
            }
            QueuedEvents::Backlog(range) => {
                self.backlog.release(range).for_each(|all| self.release_notifications(all, measures));
            }
        }
    }

    /// Counts the notified connections when the last delivery of a transaction has ended.
    pub fn release_notifications(&mut self, all: Arc<Notifications>, measures: &mut FrontendMeasures) {
        let Some(all) = Arc::into_inner(all) else { return };
        self.bytes -= all.bytes();
        all.events().iter().for_each(|event| measures.count_notified(event.kind, event.notified() as usize));
    }
}

fn delivery_bytes(delivery: &Delivery) -> usize {
    DELIVERY_BYTES + delivery.watches() * size_of::<Cursor>()
}

/// The slot of each connection, with a cursor for each of its watches; sorted.
type Recipients = Arc<[(u32, Cursor)]>;

/// Watch events of connections that are behind, stored once for all of them.
///
/// In a burst of writes, many watchers wait for the same transactions. A queue entry for each pair would fill the
/// memory, so the transactions are listed here, in segments, and a connection only holds a range of each segment.
#[derive(Debug, Default)]
struct EventBacklog {
    /// By number; the last one may be appended to.
    segments: BTreeMap<u64, Segment>,
    begun: u64,
    /// Memory without that of the [`Notifications`].
    memory: usize,
    /// Sum of [`EventRange::bytes`].
    bytes: usize,
}

#[derive(Debug, Default)]
struct Segment {
    transactions: Vec<(Arc<Notifications>, Recipients)>,
    notification_memory: usize,
    own_memory: usize,
    ranges: usize,
}

/// Transactions of one segment. The first and the last have events for the connection that holds this.
#[derive(Debug)]
pub struct EventRange {
    segment: u64,
    transactions: Range<usize>,
    /// Length of the connection's events once they are encoded.
    bytes: usize,
}

impl EventRange {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.transactions.is_empty()
    }
}

/// The transaction that was appended last.
#[derive(Clone, Copy)]
pub struct Position {
    segment: u64,
    index: usize,
}

impl EventBacklog {
    fn memory(&self) -> usize {
        self.memory
    }

    /// Returns the length of all connections' events once they are encoded.
    fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends a transaction. [`EventBacklog::extend`] must follow for each connection among its sorted `recipients`.
    fn append(&mut self, all: &Arc<Notifications>, recipients: &[(u32, Cursor)]) -> Position {
        let has_capacity =
            |last: &Segment| last.transactions.len() < SEGMENT_TRANSACTIONS && last.notification_memory < SEGMENT_BYTES;
        self.begun += u64::from(!self.segments.get(&self.begun).is_some_and(has_capacity));
        let segment = self.segments.entry(self.begun).or_default();
        let mut recent = segment.transactions.iter().rev().take(COMPARED).map(|(_, recipients)| recipients);
        let shared = recent.find(|earlier| ***earlier == *recipients).cloned();
        let memory =
            size_of::<(Arc<Notifications>, Recipients)>() + shared.as_ref().map_or(size_of_val(recipients), |_| 0);
        segment.transactions.push((Arc::clone(all), shared.unwrap_or_else(|| recipients.into())));
        segment.notification_memory += all.bytes();
        segment.own_memory += memory;
        self.memory += memory;
        Position { segment: self.begun, index: segment.transactions.len() - 1 }
    }

    /// Gives a connection the transaction at `position`, which has `bytes` of events for it. Extends `last`, the end of
    /// its queue, if that is possible; otherwise returns a new range.
    fn extend(&mut self, last: Option<&mut EventRange>, position: Position, bytes: usize) -> Option<EventRange> {
        let Position { segment, index } = position;
        self.bytes += bytes;
        if let Some(last) = last.filter(|last| last.segment == segment) {
            (last.transactions.end, last.bytes) = (index + 1, last.bytes + bytes);
            return None;
        }
        self.segments.get_mut(&segment).expect("it was just appended to").ranges += 1;
        self.memory += RANGE_BYTES;
        Some(EventRange { segment, transactions: index..index + 1, bytes })
    }

    /// Returns the first transaction of a range that is not empty.
    fn first(&self, range: &EventRange) -> &Notifications {
        &self.segments[&range.segment].transactions[range.transactions.start].0
    }

    /// Takes the first transaction from a range of the connection in this slot. Returns its events, and the number of
    /// transactions that were looked at.
    fn pop(&mut self, range: &mut EventRange, slot: u32) -> (Delivery, usize) {
        let (transactions, start) = (&self.segments[&range.segment].transactions, range.transactions.start);
        let cursors_in = |index: usize| {
            let recipients = &transactions[index].1;
            let first = recipients.partition_point(|(other, _)| *other < slot);
            recipients[first..].iter().take_while(move |(other, _)| *other == slot).map(|(_, cursor)| *cursor)
        };
        let (all, mut cursors) = (&transactions[start].0, cursors_in(start));
        let first = cursors.next().expect("a range begins with events for its connection");
        let (mut delivery, bytes) = (Delivery::new(Arc::clone(all), first), all.encoded_bytes(cursors_in(start)));
        cursors.for_each(|cursor| delivery.add(cursor));
        let has_events = |index: &usize| {
            Arc::ptr_eq(&transactions[*index].1, &transactions[start].1) || cursors_in(*index).next().is_some()
        };
        range.transactions.start =
            (start + 1..range.transactions.end).find(has_events).unwrap_or(range.transactions.end);
        (range.bytes, self.bytes) = (range.bytes - bytes, self.bytes - bytes);
        (delivery, range.transactions.start - start)
    }

    /// Releases a range. Returns the transactions of its segment if that is no longer needed.
    fn release(&mut self, range: EventRange) -> impl Iterator<Item = Arc<Notifications>> + use<> {
        (self.bytes, self.memory) = (self.bytes - range.bytes, self.memory - RANGE_BYTES);
        let segment = self.segments.get_mut(&range.segment).expect("a range keeps its segment");
        segment.ranges -= 1;
        let freed = if segment.ranges == 0 { self.segments.remove(&range.segment) } else { None }.unwrap_or_default();
        self.memory -= freed.own_memory;
        freed.transactions.into_iter().map(|(all, _)| all)
    }
}
