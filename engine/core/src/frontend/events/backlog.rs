//! Watch events of connections that are behind, stored once for all of them.
//!
//! In a burst of writes, many watchers wait for the same transactions. A queue entry for each pair would fill the
//! memory, so the transactions are listed here, in segments, and a connection only holds a range of each segment.

use crate::watch::{Cursor, Delivery, Notifications};
use core::ops::Range;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A segment is freed as a whole, and a connection steps over the transactions in it that are for others. These limits
/// bound both the waste and that work.
const SEGMENT_TRANSACTIONS: usize = 256;
const SEGMENT_BYTES: usize = 256 << 10;
/// Transactions before a new one whose recipients it may share.
const COMPARED: usize = 8;
/// Approximate memory of an [`EventRange`] in a connection's queue.
const RANGE_BYTES: usize = 128;

/// The slot of each connection, with a cursor for each of its watches; sorted.
type Recipients = Arc<[(u32, Cursor)]>;

#[derive(Debug, Default)]
pub struct EventBacklog {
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
    pub fn memory(&self) -> usize {
        self.memory
    }

    /// Returns the length of all connections' events once they are encoded.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends a transaction. [`EventBacklog::extend`] must follow for each connection among its sorted `recipients`.
    pub fn append(&mut self, all: &Arc<Notifications>, recipients: &[(u32, Cursor)]) -> Position {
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
    pub fn extend(&mut self, last: Option<&mut EventRange>, position: Position, bytes: usize) -> Option<EventRange> {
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
    pub fn first(&self, range: &EventRange) -> &Notifications {
        &self.segments[&range.segment].transactions[range.transactions.start].0
    }

    /// Takes the first transaction from a range of the connection in this slot. Returns its events, and the number of
    /// transactions that were looked at.
    pub fn pop(&mut self, range: &mut EventRange, slot: u32) -> (Delivery, usize) {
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
    pub fn release(&mut self, range: EventRange) -> impl Iterator<Item = Arc<Notifications>> + use<> {
        (self.bytes, self.memory) = (self.bytes - range.bytes, self.memory - RANGE_BYTES);
        let segment = self.segments.get_mut(&range.segment).expect("a range keeps its segment");
        segment.ranges -= 1;
        let freed = if segment.ranges == 0 { self.segments.remove(&range.segment) } else { None }.unwrap_or_default();
        self.memory -= freed.own_memory;
        freed.transactions.into_iter().map(|(all, _)| all)
    }
}
