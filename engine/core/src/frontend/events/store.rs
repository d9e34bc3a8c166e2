//! Owns the queued events of all connections, and counts their memory.

use super::backlog::{EventBacklog, EventRange, Position};
use crate::frontend::monitoring::FrontendMeasures;
use crate::ids::Zxid;
use crate::watch::{Cursor, Delivery, Notifications};
use crate::work::{self, Work};
use std::sync::Arc;

/// Approximate memory of a queued [`Delivery`], without its cursors.
const DELIVERY_BYTES: usize = 128;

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
