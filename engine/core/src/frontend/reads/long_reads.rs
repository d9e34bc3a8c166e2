//! Reads that take more than one turn of their connection.
//!
//! Such a read shows the state in which it began, however many writes are applied meanwhile. Its connection starts no further
//! request, and newer events queue behind its reply. If that state is lost (the tree was replaced, or its history has outgrown
//! the memory limit) the read starts again behind those events.

use super::Frontend;
use super::connection::Outgoing;
use super::reads::{Progress, Read, Step};
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, Instant, Zxid};
use crate::jute::OpCode;
use crate::tree::{Applied, History, Pin, Tree, View};
use crate::work::{self, Work};
use core::cmp::Reverse;
use std::collections::BTreeSet;

/// Lost states after which a read is answered with an error: writes outpace it for as much memory as there is.
const MAX_RESTARTS: u8 = 8;
/// Length up to which the reply of a connection that has had no larger one lately does not wait for those of heavy clients.
const SMALL_REPLY: usize = 2 << 20;
/// Reads that leave the wait for memory in one iteration.
const ADMITTED_AT_ONCE: usize = 8;
/// Slots of the history that are freed in one iteration.
const SWEPT_AT_ONCE: usize = 1_000;

#[derive(Debug)]
pub(super) struct LongRead {
    xid: i32,
    op: OpCode,
    body: Box<[u8]>,
    pub(super) since: Instant,
    /// The state that is read; `None` until the read has begun.
    state: Option<Zxid>,
    progress: Progress,
    reply: Vec<u8>,
    restarts: u8,
    /// Number among all long reads, in the order in which they began.
    number: u64,
}

impl LongRead {
    /// Returns the bytes of the request.
    pub(super) fn bytes(&self) -> usize {
        self.body.len()
    }

    fn place(&self, slot: u32) -> QueueKey {
        (self.reply.len(), Reverse(self.number), slot)
    }
}

/// Place of a read that waits: the length of its reply so far, its number, and the slot of its connection. The greatest is next.
type QueueKey = (usize, Reverse<u64>, u32);

/// What the long reads of a frontend share.
#[derive(Debug, Default)]
pub(super) struct LongReads {
    history: History,
    /// Held from the first long read until a tick without any.
    pin: Option<Pin>,
    running: usize,
    was_used: bool,
    /// Bytes of all unfinished replies.
    bytes: usize,
    /// Running reads that show the data of znodes.
    showing_data: usize,
    begun: u64,
    /// Reads that wait for memory, and those that wait to be the favoured one.
    waiting: BTreeSet<QueueKey>,
    waiting_alone: BTreeSet<QueueKey>,
    /// The read that continues when there is no memory for all: its reply can then be sent, and freed.
    favoured: Option<u32>,
}

impl LongReads {
    /// Keeps what the running reads need of the state before a transaction. Returns the work.
    pub(super) fn record(&mut self, applied: &Applied, buffer_limit: usize) -> Work {
        self.history.record(applied, buffer_limit / 4, self.showing_data > 0) as Work * 3 * work::EVENT
    }

    pub(super) fn are_running(&self) -> bool {
        self.running > 0
    }

    pub(super) fn tick(&mut self) {
        if !core::mem::take(&mut self.was_used) && self.running == 0 {
            self.pin = None;
        }
    }

    pub(super) fn collect_garbage(&mut self) {
        if self.history.has_garbage() || self.running > 0 {
            self.history.sweep(if self.running > 0 { SWEPT_AT_ONCE / 100 } else { SWEPT_AT_ONCE });
        }
    }

    fn is_full(&self, buffer_limit: usize) -> bool {
        self.bytes > buffer_limit / 4
    }

    pub(super) fn is_favoured(&self, slot: u32) -> bool {
        self.favoured == Some(slot)
    }

    pub(super) fn give_up_favour(&mut self, slot: u32) {
        self.favoured.take_if(|favoured| *favoured == slot);
    }

    fn stop_waiting(&mut self, place: QueueKey) {
        self.waiting.remove(&place);
        self.waiting_alone.remove(&place);
    }

    /// Drops what a read has produced so far.
    fn reset(&mut self, slot: u32, read: &mut LongRead) -> Vec<u8> {
        self.stop_waiting(read.place(slot));
        self.bytes -= read.reply.len();
        if let Some(state) = read.state.take() {
            self.history.close(state);
        }
        read.progress = Progress::default();
        core::mem::take(&mut read.reply)
    }
}

impl Frontend {
    /// Makes a long read of one whose first slice has produced `reply` and `progress`.
    pub(super) fn pause_read(&mut self, id: ConnId, read: &Read<'_>, progress: Progress, reply: Vec<u8>, tree: &Tree) {
        let Read { xid, op, body, since } = *read;
        let is_full = self.lacks_memory(id, op, reply.len());
        let reads = &mut self.long_reads;
        reads.pin = Some(tree.pin());
        (reads.running, reads.was_used, reads.bytes) = (reads.running + 1, true, reads.bytes + reply.len());
        let state = Some(reads.history.open(tree));
        (reads.showing_data, reads.begun) = (reads.showing_data + usize::from(shows_data(op)), reads.begun + 1);
        let number = reads.begun;
        let mut read = LongRead { xid, op, body: body.into(), since, state, progress, reply, restarts: 0, number };
        if is_full {
            self.abandon_attempt(id, &mut read);
        }
        self.pending += 1;
        self.pending_bytes += read.bytes();
        let conn = self.conn(id).expect("the connection has just been read for");
        conn.long_read = Some(Box::new(read));
        conn.enqueue(Outgoing::LongRead);
        self.schedule(id);
    }

    /// Runs one slice of the long read at the front of the connection's queue. Returns false if it must wait for memory.
    pub(super) fn continue_long_read(&mut self, id: ConnId, tree: &Tree) -> bool {
        let mut read = self.conn(id).and_then(|conn| conn.long_read.take()).expect("a queued read exists");
        let is_full = self.lacks_memory(id, read.op, read.reply.len());
        let reads = &mut self.long_reads;
        reads.stop_waiting(read.place(id.slot));
        // Reads that keep losing their state run one at a time, each so much faster.
        let runs_alone = read.restarts > 1 && read.state.is_none();
        let must_wait = (is_full || runs_alone) && reads.favoured != Some(id.slot);
        // A setWatches compares each path with the present state.
        let is_lost = !restores_watches(read.op) && read.state.is_some_and(|state| !reads.history.has(tree, state));
        let is_early = read.state.is_none() && self.peek(id).is_some_and(|conn| conn.queued.len() > 1);
        // Events need not wait with a read that has not begun.
        let must_wait = must_wait && !is_early;
        if must_wait || is_early || is_lost && read.restarts < MAX_RESTARTS {
            if must_wait {
                let reads = &mut self.long_reads;
                (if runs_alone { &mut reads.waiting_alone } else { &mut reads.waiting }).insert(read.place(id.slot));
            }
            self.conn(id).expect("it has the read").long_read = Some(read);
            if !must_wait {
                self.restart_long_read(id);
            }
            return !must_wait;
        }
        let step = if is_lost { self.fail_long_read(id, &mut read) } else { self.run_slice(id, &mut read, tree) };
        self.heard(id);
        match step {
            Step::Paused => self.conn(id).expect("it has the read").long_read = Some(read),
            Step::Done => self.finish_long_read(id, &mut read),
        }
        true
    }

    /// Returns true if a read whose reply has this length so far must wait for memory, unless it is the favoured one.
    fn lacks_memory(&self, id: ConnId, op: OpCode, length: usize) -> bool {
        let is_light = length < SMALL_REPLY && self.peek(id).is_some_and(|conn| !conn.had_large_reply);
        let limit = self.buffer_limit().saturating_mul(if is_light { 2 } else { 1 });
        let is_full = self.long_reads.is_full(limit) || self.is_congested();
        is_full && op != OpCode::GetAllChildrenNumber && !restores_watches(op)
    }

    fn run_slice(&mut self, id: ConnId, long: &mut LongRead, tree: &Tree) -> Step {
        self.long_reads.pin = Some(tree.pin());
        let mut history = core::mem::take(&mut self.long_reads.history);
        let state = *long.state.get_or_insert_with(|| history.open(tree));
        let view = if restores_watches(long.op) { None } else { View::at(tree, &history, state) };
        let view = view.unwrap_or(View::current(tree));
        let read = Read { xid: long.xid, op: long.op, body: &long.body, since: long.since };
        self.long_reads.bytes -= long.reply.len();
        let step = self.read_slice(id, &read, (view, state), &mut long.progress, &mut long.reply);
        self.long_reads.bytes += long.reply.len();
        self.long_reads.history = history;
        step
    }

    /// Drops what a read has done so far: its reply and its watches.
    fn abandon_attempt(&mut self, id: ConnId, read: &mut LongRead) {
        self.withdraw_watches(id, (read.op, &read.body), &mut read.progress);
        self.long_reads.reset(id.slot, read);
    }

    fn fail_long_read(&mut self, id: ConnId, read: &mut LongRead) -> Step {
        self.limit_counts.replies_refused += 1;
        self.abandon_attempt(id, read);
        self.dialect(id).reject(&mut read.reply, read.xid, 0, ErrorCode::SystemError);
        self.long_reads.bytes += read.reply.len();
        Step::Done
    }

    fn finish_long_read(&mut self, id: ConnId, long: &mut LongRead) {
        let (zxid, events) = (long.state.unwrap_or_default().wire(), core::mem::take(&mut long.progress.late_events));
        let mut reply = self.end_long_read(id.slot, long);
        let read = Read { xid: long.xid, op: long.op, body: &long.body, since: long.since };
        self.note_read(id, &read, zxid, reply.len());
        reply.extend_from_slice(&events);
        let conn = self.conn(id).expect("it had the read");
        conn.had_large_reply = reply.len() >= SMALL_REPLY;
        conn.queued_bytes += reply.len();
        conn.queued[0] = Outgoing::Bytes(reply);
    }

    /// Releases what a read holds that has left its connection, and returns its reply.
    pub(super) fn end_long_read(&mut self, slot: u32, read: &mut LongRead) -> Vec<u8> {
        self.popped_pending(read.bytes());
        self.long_reads.running -= 1;
        self.long_reads.showing_data -= usize::from(shows_data(read.op));
        self.long_reads.give_up_favour(slot);
        self.long_reads.reset(slot, read)
    }

    /// Lets the connection's long read begin again, behind the events that have queued up.
    pub(super) fn restart_long_read(&mut self, id: ConnId) {
        let Some(conn) = self.conn(id) else { return };
        // The events that a setWatches has produced so far must not be lost, and it ends soon.
        let may_restart =
            |read: &LongRead| !restores_watches(read.op) && (read.restarts < MAX_RESTARTS || read.state.is_none());
        let Some(mut read) = conn.long_read.take_if(|read| may_restart(read)) else { return };
        read.restarts = read.restarts.saturating_add(u8::from(read.state.is_some()));
        self.abandon_attempt(id, &mut read);
        let conn = self.conn(id).expect("it had the read");
        conn.long_read = Some(read);
        conn.queued.retain(|output| !matches!(output, Outgoing::LongRead));
        conn.queued.push_back(Outgoing::LongRead);
        self.schedule(id);
    }

    /// Returns true if a read that waits may continue: as the favoured one, or because there is memory for all.
    fn can_admit_long_read(&self) -> bool {
        let reads = &self.long_reads;
        if reads.favoured.is_some() {
            return !reads.waiting.is_empty() && !reads.is_full(self.buffer_limit()) && !self.is_congested();
        }
        !(reads.waiting.is_empty() && reads.waiting_alone.is_empty()) && self.has_memory_for_next_response()
    }

    pub(super) fn has_due_long_reads(&self) -> bool {
        self.can_admit_long_read() || self.long_reads.history.has_garbage()
    }

    /// Schedules reads that wait for memory: a few if there is some, otherwise the one that has got furthest.
    pub(super) fn admit_long_reads(&mut self) {
        for _ in 0..ADMITTED_AT_ONCE {
            if !self.can_admit_long_read() {
                return;
            }
            let reads = &mut self.long_reads;
            let next = if reads.favoured.is_none() { reads.waiting_alone.pop_last() } else { None };
            let (.., slot) = next.or_else(|| reads.waiting.pop_last()).expect("a read waits");
            let id = self.id_of(slot);
            if *self.long_reads.favoured.get_or_insert(slot) == slot {
                self.congestion.started(id, self.now);
            }
            self.schedule(id);
        }
    }
}

fn shows_data(op: OpCode) -> bool {
    matches!(op, OpCode::MultiRead | OpCode::ListWithStatsAndData)
}

fn restores_watches(op: OpCode) -> bool {
    matches!(op, OpCode::SetWatches | OpCode::SetWatches2)
}
