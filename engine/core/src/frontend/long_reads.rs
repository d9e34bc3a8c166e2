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
use crate::jute::{OpCode, ReplyFrame};
use crate::tree::{Applied, History, Pin, Tree, View};
use crate::work::{self, Work};
use std::collections::BTreeSet;

/// Lost states after which a read is answered with an error: writes outpace it for as much memory as there is.
const MAX_RESTARTS: u8 = 8;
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
}

impl LongRead {
    /// Returns the bytes of the request.
    pub(super) fn bytes(&self) -> usize {
        self.body.len()
    }
}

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
    /// Reads that wait for memory, by the length of their reply so far and the slot of their connection.
    waiting: BTreeSet<(usize, u32)>,
    /// The read that continues when there is no memory for all: it will free some.
    favoured: Option<u32>,
}

impl LongReads {
    /// Keeps what the running reads need of the state before a transaction. Returns the work.
    pub(super) fn record(&mut self, applied: &Applied, buffer_limit: usize) -> Work {
        self.history.record(applied, buffer_limit / 4) as Work * 3 * work::EVENT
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

    fn can_admit(&self, buffer_limit: usize) -> bool {
        !self.waiting.is_empty() && (self.favoured.is_none() || !self.is_full(buffer_limit))
    }

    pub(super) fn is_due(&self, buffer_limit: usize) -> bool {
        self.can_admit(buffer_limit) || self.history.has_garbage()
    }

    /// Drops what a read has produced so far.
    fn reset(&mut self, slot: u32, read: &mut LongRead) -> Vec<u8> {
        self.waiting.remove(&(read.reply.len(), slot));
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
        let is_full = self.long_reads.is_full(self.buffer_limit());
        let reads = &mut self.long_reads;
        reads.pin = Some(tree.pin());
        (reads.running, reads.was_used, reads.bytes) = (reads.running + 1, true, reads.bytes + reply.len());
        let state = Some(reads.history.open(tree));
        let mut read = LongRead { xid, op, body: body.into(), since, state, progress, reply, restarts: 0 };
        if is_full && !restores_watches(op) {
            reads.reset(id.slot, &mut read);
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
        let is_full = self.long_reads.is_full(self.buffer_limit());
        let mut read = self.conn(id).and_then(|conn| conn.long_read.take()).expect("a queued read exists");
        let reads = &mut self.long_reads;
        reads.waiting.remove(&(read.reply.len(), id.slot));
        let must_wait = is_full && reads.favoured != Some(id.slot);
        // A setWatches compares each path with the present state.
        let is_lost = !restores_watches(read.op) && read.state.is_some_and(|state| !reads.history.has(tree, state));
        let is_early = read.state.is_none() && self.peek(id).is_some_and(|conn| conn.queued.len() > 1);
        if must_wait || is_early || is_lost && read.restarts < MAX_RESTARTS {
            if must_wait {
                self.long_reads.waiting.insert((read.reply.len(), id.slot));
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

    fn fail_long_read(&mut self, id: ConnId, read: &mut LongRead) -> Step {
        self.limit_counts.replies_refused += 1;
        self.long_reads.reset(id.slot, read);
        ReplyFrame::bare(&mut read.reply, read.xid, 0, ErrorCode::SystemError);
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
        conn.queued_bytes += reply.len();
        conn.queued[0] = Outgoing::Bytes(reply);
    }

    /// Releases what a read holds that has left its connection, and returns its reply.
    pub(super) fn end_long_read(&mut self, slot: u32, read: &mut LongRead) -> Vec<u8> {
        self.popped_pending(read.bytes());
        self.long_reads.running -= 1;
        self.long_reads.favoured.take_if(|favoured| *favoured == slot);
        self.long_reads.reset(slot, read)
    }

    /// Lets the connection's long read begin again, behind the events that have queued up.
    pub(super) fn restart_long_read(&mut self, id: ConnId) {
        let slot = &mut self.conns[id.slot as usize];
        let Some(conn) = &mut slot.conn else { return };
        // The events that a setWatches has produced so far must not be lost, and it ends soon.
        let Some(read) = conn.long_read.as_mut().filter(|read| !restores_watches(read.op)) else { return };
        read.restarts = read.restarts.saturating_add(u8::from(read.state.is_some()));
        self.long_reads.reset(id.slot, read);
        conn.queued.retain(|output| !matches!(output, Outgoing::LongRead));
        conn.queued.push_back(Outgoing::LongRead);
        self.schedule(id);
    }

    /// Schedules reads that wait for memory: a few if there is some, otherwise the one that has got furthest.
    pub(super) fn admit_long_reads(&mut self) {
        for _ in 0..ADMITTED_AT_ONCE {
            if !self.long_reads.can_admit(self.buffer_limit()) {
                return;
            }
            let (_, slot) = self.long_reads.waiting.pop_last().expect("a read waits");
            self.long_reads.favoured.get_or_insert(slot);
            self.schedule(self.id_of(slot));
        }
    }
}

fn restores_watches(op: OpCode) -> bool {
    matches!(op, OpCode::SetWatches | OpCode::SetWatches2)
}
