//! Watch events, and the output that is ordered behind them.
//!
//! An event is sent before any reply that shows its change, once to each connection, and only to clients that may read the
//! znode. Events that do not fit into the iteration wait in their connection's queue, and its later replies behind them.
//!
//! Events cannot be held back at their source as requests can: a slow watcher must not throttle the writes of others. So
//! its backlog is bounded, and beyond that it is disconnected.

use super::Frontend;
use super::connection::{Outgoing, Phase};
use super::event_backlog::EventRange;
use super::reads::acl_work;
use crate::acl::{allows, perms};
use crate::exchange::Committed;
use crate::ids::ConnId;
use crate::jute::append_notification;
use crate::tree::Tree;
use crate::watch::{Cursor, Delivery, Notifications};
use crate::work::{self, Work};
use std::sync::Arc;

/// Watchers of one transaction from which on they queue behind light clients.
const HERD: usize = 64;
/// Approximate memory of a queued [`Delivery`].
const DELIVERY_BYTES: usize = 128;
/// Memory for undelivered events, however little the server has left.
const MIN_EVENT_BYTES: usize = 8 << 20;
/// Output up to this length is copied behind the bytes before it; longer output is handed over by itself.
const COPIED_BYTES: usize = 64 << 10;

impl Frontend {
    /// Queues the events of a transaction, and delivers those that fit into this iteration. Returns the work of matching.
    pub(super) fn fire(&mut self, committed: &Committed<'_>) -> Work {
        if self.watches.summary().watches == 0 {
            return 0;
        }
        let mut work = committed.applied.changes.len() as Work * work::EVENT;
        let Some(all) = self.watches.matching(committed.applied) else { return work };
        let all = Arc::new(all);
        self.event_bytes += all.bytes();
        let mut cursors = Vec::new();
        self.watches.trigger(&all, &mut cursors);
        work += cursors.len() as Work * work::EVENT;
        let (mut watchers, mut behind) = (Vec::new(), Vec::new());
        for (slot, cursor) in cursors {
            let id = self.id_of(slot);
            let Some(conn) = self.conn(id).filter(|conn| conn.phase != Phase::Closing && !conn.is_gone) else {
                continue;
            };
            match conn.queued.back_mut() {
                Some(Outgoing::Events(delivery)) if Arc::ptr_eq(delivery.source(), &all) => {
                    delivery.add(cursor);
                    self.event_bytes += size_of::<Cursor>();
                }
                Some(_) => behind.push((slot, cursor)),
                None => {
                    conn.enqueue(Outgoing::Events(Delivery::new(Arc::clone(&all), cursor)));
                    self.event_bytes += DELIVERY_BYTES + size_of::<Cursor>();
                    watchers.push(id);
                }
            }
        }
        if !behind.is_empty() {
            self.add_to_backlog(&all, &mut behind, &mut watchers);
        }
        self.release_notifications(all);
        let is_herd = watchers.len() >= HERD;
        for id in watchers {
            let Some(conn) = self.peek(id) else { continue };
            // With room in its socket, it is behind because of this server.
            if conn.unsent > 0 && conn.undelivered_events() > self.config.max_event_backlog {
                self.close_slow_reader(id);
                continue;
            }
            // Events behind a long read cannot be sent before it ends.
            if conn.long_read.is_some() && self.event_memory() > self.event_limit() / 2 {
                self.restart_long_read(id);
            }
            if self.is_uncontended() && !self.serve_output(id, self.budget.spent() + self.quantum(), None) {
                continue;
            }
            if is_herd { self.schedule_bulk(id) } else { self.schedule(id) }
        }
        if self.event_memory() > self.event_limit() {
            self.close_slowest_watchers();
        }
        work
    }

    /// Queues a transaction for connections that still have earlier output, and adds those to `watchers`.
    fn add_to_backlog(
        &mut self,
        all: &Arc<Notifications>,
        recipients: &mut [(u32, Cursor)],
        watchers: &mut Vec<ConnId>,
    ) {
        recipients.sort_unstable();
        let position = self.event_backlog.append(all, recipients);
        for cursors in recipients.chunk_by(|one, other| one.0 == other.0) {
            let (slot, bytes) = (cursors[0].0, all.encoded_bytes(cursors.iter().map(|(_, cursor)| *cursor)));
            let conn = self.conns[slot as usize].conn.as_deref_mut().expect("it was found to be behind");
            conn.queue_tail();
            conn.backlog_events += bytes;
            let last = if let Some(Outgoing::Backlog(range)) = conn.queued.back_mut() { Some(range) } else { None };
            if let Some(range) = self.event_backlog.extend(last, position, bytes) {
                conn.queued.push_back(Outgoing::Backlog(range));
            }
            watchers.push(self.id_of(slot));
        }
    }

    /// Takes the first transaction from a range that has left the connection's queue. Returns the rest of the range, too.
    pub(super) fn take_from_backlog(&mut self, id: ConnId, mut range: EventRange) -> (Delivery, Option<EventRange>) {
        let before = range.bytes();
        let (delivery, visited) = self.event_backlog.pop(&mut range, id.slot);
        self.conn(id).expect("it had the range").backlog_events -= before - range.bytes();
        self.event_bytes += delivery_bytes(&delivery);
        self.budget.charge(visited as Work * work::NODE);
        if !range.is_empty() {
            return (delivery, Some(range));
        }
        self.discard(Outgoing::Backlog(range));
        (delivery, None)
    }

    fn event_memory(&self) -> usize {
        self.event_bytes + self.event_backlog.memory()
    }

    /// Returns the most memory for undelivered events.
    fn event_limit(&self) -> usize {
        self.buffer_limit().max(MIN_EVENT_BYTES)
    }

    /// Returns true if events are queued faster than this executor can encode them. Events that wait for a slow client do
    /// not count: it must not hold up everybody's writes.
    pub(super) fn has_excess_events(&self) -> bool {
        let is_busy = self.event_work >= self.config.iteration_work / 4;
        is_busy
            && (self.event_backlog.bytes() > self.config.max_event_backlog / 2
                || self.event_memory() > self.event_limit() / 8)
    }

    /// Closes the connections whose events are furthest behind, until a quarter of the memory for events is free.
    fn close_slowest_watchers(&mut self) {
        let oldest = |id: ConnId| {
            self.peek(id)?.queued.iter().find_map(|output| match output {
                Outgoing::Events(delivery) => Some((delivery.source().zxid, id)),
                Outgoing::Backlog(range) => Some((self.event_backlog.first(range).zxid, id)),
                _ => None,
            })
        };
        let mut behind: Vec<_> = self.ids().filter_map(oldest).collect();
        behind.sort_unstable();
        for (_, id) in behind {
            if self.event_memory() <= self.event_limit() / 4 * 3 {
                return;
            }
            self.close_slow_reader(id);
        }
    }

    /// Closes a connection without sending what is queued behind its buffer.
    pub(super) fn close_slow_reader(&mut self, id: ConnId) {
        self.limit_counts.slow_readers_closed += 1;
        self.close(id);
        self.discard_queued(id);
        self.mark_dirty(id);
    }

    /// Drops the output that is queued behind the buffer of a connection that has no long read.
    pub(super) fn discard_queued(&mut self, id: ConnId) {
        let Some(conn) = self.conn(id) else { return };
        (conn.queued_bytes, conn.backlog_events, conn.tail) = (0, 0, Vec::new());
        for output in core::mem::take(&mut conn.queued) {
            self.discard(output);
        }
    }

    /// Moves queued output to the connection's buffer until the iteration's work reaches `until`. A long read continues only
    /// with a tree. Returns true if there is more to do.
    pub(super) fn serve_output(&mut self, id: ConnId, until: Work, tree: Option<&Tree>) -> bool {
        loop {
            let (is_over, limit) = (self.budget.spent() >= until, self.event_output_limit());
            let Some(conn) = self.conn(id) else { return false };
            if conn.queued.is_empty() {
                conn.queue_tail();
            }
            match conn.queued.pop_front() {
                None => return false,
                Some(Outgoing::Bytes(bytes)) if conn.out.is_empty() || bytes.len() <= COPIED_BYTES => {
                    conn.queued_bytes -= bytes.len();
                    if conn.out.is_empty() {
                        conn.out = bytes;
                    } else {
                        conn.out.extend_from_slice(&bytes);
                    }
                    self.mark_dirty(id);
                }
                Some(long @ Outgoing::Bytes(_)) => {
                    conn.queued.push_front(long);
                    conn.stalled = true;
                    return false;
                }
                // Queued events are shared by all their watchers; encoded ones take memory for each.
                Some(events @ (Outgoing::Events(_) | Outgoing::Backlog(_))) if conn.unread() > limit => {
                    conn.queued.push_front(events);
                    conn.stalled = true;
                    if conn.unsent > 0 {
                        // Other long reads must not wait for this client.
                        self.long_reads.give_up_favour(id.slot);
                    }
                    return false;
                }
                Some(next) if is_over => {
                    conn.queued.push_front(next);
                    return true;
                }
                Some(Outgoing::Events(delivery)) => self.deliver(id, delivery, until),
                Some(Outgoing::Backlog(range)) => {
                    let (delivery, rest) = self.take_from_backlog(id, range);
                    if let Some(rest) = rest {
                        self.conn(id).expect("it had the range").queued.push_front(Outgoing::Backlog(rest));
                    }
                    self.deliver(id, delivery, until);
                }
                Some(Outgoing::LongRead) => {
                    conn.queued.push_front(Outgoing::LongRead);
                    let Some(tree) = tree else { return true };
                    if !self.continue_long_read(id, tree) {
                        return false;
                    }
                }
            }
        }
    }

    /// Encodes events until the iteration's work reaches `until`, and puts the rest back at the front of the queue.
    fn deliver(&mut self, id: ConnId, mut delivery: Delivery, until: Work) {
        let (allowed, skip_acl) = (until.saturating_sub(self.budget.spent()), self.config.skip_acl);
        let limit = self.event_output_limit();
        self.mark_dirty(id);
        let Some(conn) = self.conn(id) else { return };
        conn.encoded_events = conn.encoded_events.min(conn.unread());
        let (start, mut work, mut sent) = (conn.out.len(), 0, 0);
        while !delivery.is_done() && conn.unread() <= limit && work + work::bytes(conn.out.len() - start) <= allowed {
            work += work::EVENT;
            let Some(index) = delivery.step() else { continue };
            let all = delivery.source();
            let event = &all.events()[index];
            work += acl_work(&event.acl, &conn.auth);
            // One-shot watches are used up even if the client may not learn of the event (ZOOKEEPER-4799).
            if skip_acl || event.acl.is_none() || allows(&event.acl, perms::READ, &conn.auth) {
                append_notification(&mut conn.out, all.zxid.wire(), event.kind as i32, all.path(event));
                event.count_notified();
                sent += 1;
            }
        }
        let bytes = conn.out.len() - start;
        conn.traffic.sent += sent;
        conn.encoded_events += bytes;
        if delivery.is_done() {
            self.discard(Outgoing::Events(delivery));
        } else {
            conn.queued.push_front(Outgoing::Events(delivery));
        }
        self.stats.packets_sent += sent;
        self.measures.watch_bytes += bytes as u64;
        self.event_work += work;
        self.congestion.produced(bytes);
        self.charge(id, "watch events", work + work::bytes(bytes));
    }

    /// Releases output that has left its queue.
    pub(super) fn discard(&mut self, output: Outgoing) {
        match output {
            Outgoing::Events(delivery) => {
                self.event_bytes -= delivery_bytes(&delivery);
                self.release_notifications(delivery.into_source());
            }
            Outgoing::Backlog(range) => {
                self.event_backlog.release(range).for_each(|all| self.release_notifications(all))
            }
            Outgoing::Bytes(_) | Outgoing::LongRead => {}
        }
    }

    /// Counts the notified connections when the last delivery of a transaction has ended.
    fn release_notifications(&mut self, all: Arc<Notifications>) {
        let Some(all) = Arc::into_inner(all) else { return };
        self.event_bytes -= all.bytes();
        for event in all.events() {
            self.measures.note_told(event.kind, event.notified() as usize);
        }
    }
}

fn delivery_bytes(delivery: &Delivery) -> usize {
    DELIVERY_BYTES + delivery.watches() * size_of::<Cursor>()
}
