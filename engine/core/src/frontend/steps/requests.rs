//! Decides whose work is done next.
//!
//! While an iteration has budget left and no connection waits, a request is executed as it arrives. Otherwise it joins its
//! connection's backlog, and the connections take turns: addresses get equal shares of the work, and the connections of an
//! address equal shares of that. Handshakes and pings do not wait.
//!
//! A connection with work that is not in the queue waits for something that calls [`Frontend::resume`] or
//! [`Frontend::schedule`]: an answer of the replica, its client reading, or memory for a long read. Or it waits
//! for the write window, for memory for its response, or for [`Frontend::release_reads`].

use super::Frontend;
use super::connection::{Conn, Phase};
use super::reply_size::SMALL_OUTPUT;
use super::requests::{is_ping, is_read, may_be_long};
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, Instant};
use crate::jute::{OpCode, ReplyFrame, ReplyHeader};
use crate::tree::Tree;
use crate::work::{self, Work};
use core::time::Duration;

/// Wait for its share after which a connection's pings overtake its requests. Clients drop a connection on which nothing
/// arrives for two thirds of the session timeout.
const PING_OVERTAKES_AFTER: Duration = Duration::from_millis(250);

impl Frontend {
    /// Returns true if work may be done at once, without delaying another connection.
    pub(super) fn is_uncontended(&self) -> bool {
        self.queue.is_empty() && !self.budget.is_exhausted()
    }

    /// Returns the work that a connection may do before the next one has its turn.
    pub(super) fn quantum(&self) -> Work {
        self.config.iteration_work / 8
    }

    /// Executes a frame of a connection that has asked for its session, or adds it to the backlog.
    pub(super) fn admit(&mut self, id: ConnId, frame: &[u8], tree: &Tree) {
        self.heard(id);
        let (now, is_uncontended, is_congested) = (self.now, self.is_uncontended(), self.is_congested());
        let Some(conn) = self.peek(id) else { return };
        let is_next = conn.phase == Phase::Open && conn.backlog.is_empty() && conn.long_read.is_none();
        let awaited = self.held_reads.awaited_by(conn, frame).filter(|_| is_next);
        // One ping in an iteration goes first; a pipeline of them is work like any other.
        let has_room = !is_congested || conn.output() <= SMALL_OUTPUT;
        let runs_now = is_next && awaited.is_none() && (is_uncontended && has_room || !conn.dirty && is_ping(frame));
        if runs_now && self.request(id, frame, now, tree) {
            return;
        }
        if !is_next && is_ping(frame) && self.overtake_with_ping(id) {
            return;
        }
        let Some(conn) = self.conn(id) else { return };
        conn.backlog.push(frame, now);
        self.pending += 1;
        self.pending_bytes += frame.len();
        if let Some(arrival) = awaited {
            self.held_reads.push(arrival, id);
        } else if is_next && !runs_now {
            // A herd of new connections has no history yet that would put it behind light clients.
            if may_be_long(frame) { self.schedule_bulk(id) } else { self.schedule(id) }
        }
    }

    /// Answers a ping ahead of requests that have waited long for their share. Returns false if none has.
    fn overtake_with_ping(&mut self, id: ConnId) -> bool {
        let now = self.now;
        let waits =
            |conn: &&mut Conn| conn.scheduled || conn.awaits_window || conn.awaits_memory || conn.long_read.is_some();
        let Some(conn) = self.conn(id).filter(waits) else { return false };
        let oldest = conn.long_read.as_ref().map(|read| read.since).or(conn.backlog.front().map(|(_, since)| since));
        if conn.dirty || oldest.is_none_or(|since: Instant| now.since(since) < PING_OVERTAKES_AFTER) {
            return false;
        }
        // A client must not learn of a zxid whose events it has not received: it would miss them after a reconnect.
        let zxid = if conn.has_queued() { 0 } else { conn.traffic.last_zxid };
        ReplyFrame::bare(&mut conn.out, ReplyHeader::PING, zxid, ErrorCode::Ok);
        conn.traffic.sent += 1;
        self.stats.packets_sent += 1;
        self.measures.requests.count(OpCode::Ping);
        self.mark_dirty(id);
        true
    }

    /// Puts the connection into the queue, unless it is there already.
    pub(super) fn schedule(&mut self, id: ConnId) {
        if let Some(conn) = self.conn(id).filter(|conn| !conn.scheduled) {
            conn.scheduled = true;
            let address = conn.address;
            self.queue.push(address, id.slot);
        }
    }

    /// As [`Frontend::schedule`], for one of many connections that have got work at the same moment.
    pub(super) fn schedule_bulk(&mut self, id: ConnId) {
        if let Some(conn) = self.conn(id).filter(|conn| !conn.scheduled) {
            conn.scheduled = true;
            let address = conn.address;
            self.queue.push_bulk(address, id.slot);
        }
    }

    /// Continues the backlog of a connection, if what its first request waited for has happened.
    pub(super) fn resume(&mut self, id: ConnId, tree: &Tree) {
        let Some(conn) = self.peek(id).filter(|conn| !conn.scheduled) else { return };
        if conn.awaits_window && !conn.pending.is_empty() {
            return;
        }
        if conn.backlog.front().is_none_or(|(frame, _)| self.must_wait(conn, frame, tree)) {
            return;
        }
        if !self.is_uncontended() || self.serve_backlog(id, self.budget.spent() + self.quantum(), tree) {
            self.schedule(id);
        }
    }

    /// Continues the connections for which the replica on another executor has answered. The driver calls it after it has
    /// reported every transaction that `tree` shows.
    pub fn catch_up(&mut self, tree: &Tree) {
        for id in core::mem::take(&mut self.unsettled) {
            self.advance(id, tree);
        }
    }

    /// Does waiting work until the budget of the iteration is used up. The driver calls it in every iteration, after it has
    /// reported every transaction that `tree` shows.
    pub fn settle(&mut self, tree: &Tree) {
        self.catch_up(tree);
        self.admit_long_reads();
        self.forget_watches();
        self.serve_writers(tree);
        self.serve_waiting_responses(tree);
        while !self.budget.is_exhausted() {
            let Some((address, slot)) = self.queue.pop() else { break };
            let id = self.id_of(slot);
            self.conn(id).expect("a closed connection has left the queue").scheduled = false;
            let before = self.budget.spent();
            let has_more = self.serve(id, tree);
            // Even a turn that finds nothing to do costs something.
            self.budget.charge(work::EVENT);
            self.queue.charge(address, slot, self.budget.spent() - before);
            if has_more {
                self.schedule(id);
            }
        }
    }

    /// Gives a connection one turn. Returns true if it has more work that it can do.
    fn serve(&mut self, id: ConnId, tree: &Tree) -> bool {
        let until = self.budget.spent() + self.quantum();
        let has_output = self.serve_output(id, until, Some(tree));
        // A stream of events must not starve the connection's requests: at least one of them is started.
        self.serve_backlog(id, until, tree) || has_output
    }

    /// Starts requests of the backlog until the iteration's work reaches `until`. Returns true if more can be started.
    pub(super) fn serve_backlog(&mut self, id: ConnId, until: Work, tree: &Tree) -> bool {
        let Some(conn) = self.conn(id).filter(|conn| !conn.backlog.is_empty()) else { return false };
        let mut backlog = core::mem::take(&mut conn.backlog);
        let mut has_more = false;
        while let Some((frame, since)) = backlog.front() {
            let limit = self.output_limit();
            let Some(conn) = self.conn(id).filter(|conn| conn.phase == Phase::Open && conn.long_read.is_none()) else {
                break;
            };
            let is_full = !conn.is_gone && conn.output() > limit;
            conn.stalled |= is_full;
            let is_skipped = conn.is_gone && is_read(frame);
            self.congestion.has_stopped_pipelines |= is_full && limit < self.config.max_unsent;
            if is_full || !(is_skipped || self.request(id, frame, since, tree)) {
                break;
            }
            self.popped_pending(frame.len());
            backlog.pop();
            if self.budget.spent() >= until {
                has_more = !backlog.is_empty();
                break;
            }
        }
        // Its client may be unable to send a ping while the socket is not read.
        self.heard(id);
        let Some(conn) = self.conn(id) else { return false };
        conn.backlog = backlog;
        if conn.is_gone && !has_more {
            self.close(id);
        }
        has_more
    }

    /// Ends an iteration, after its output was taken: the next one has a new budget.
    pub fn end_iteration(&mut self) {
        self.budget.renew();
        (self.commit_work, self.event_work, self.outputs) = (0, 0, 0);
        self.recount_output();
        self.resume_after_congestion();
        self.queue.reset_if_idle();
        self.long_reads.collect_garbage();
    }

    /// Returns true if work or output is left for another iteration.
    pub fn is_due(&self) -> bool {
        let has_work = !(self.queue.is_empty() && self.unsettled.is_empty() && self.leaving.is_empty());
        has_work
            || self.has_due_writers()
            || !self.dirty.is_empty()
            || self.has_due_long_reads()
            || self.has_due_responses()
    }
}
