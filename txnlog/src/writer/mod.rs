//! State machine that writes the log: it places batches in segments, and decides when transactions are durable. It uses
//! no files, threads or clocks. A device carries out its requests and returns completions.
//!
//! Group commit needs no timer: transactions that are appended while a write is in flight form the next write.

mod commits;
mod metrics;
mod ops;
mod queue;
mod segments;

pub use metrics::LogMetrics;
pub use ops::{BatchWrite, Done, LogOp, PrepareOp, WriteError, WriteOp};
pub use segments::{Chain, CurrentSegment, FirstBatch, SegmentStart, ValidSegment};

use crate::bug::inject_bug;
use crate::config::{Durability, LogConfig};
use crate::error::LogFailed;
use crate::format::{BATCH_HEADER, BLOCK, BatchHeader, BatchKind, SegmentHeader, padded};
use queue::Queue;
use ringkeeper_protocol::frame::FrameBatch;
use ringkeeper_protocol::ids::{Instant, Zxid};
use segments::Segments;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// End of a log, from which the writer continues.
#[derive(Clone, Debug, Default)]
pub struct Tail {
    pub chain: Chain,
    pub last: Zxid,
    pub next_batch: u64,
    /// Kind of the last batch; a seal if there is none.
    pub kind: BatchKind,
    /// Newest transaction known to be committed.
    pub committed: Zxid,
}

/// A write that was submitted, and is not acknowledged yet.
struct InFlight {
    id: u64,
    sequence: u64,
    last: Zxid,
    /// The write is on stable storage when it is done.
    synced: bool,
    /// The write has completed, but waits for earlier ones.
    done: bool,
    /// Start of the measured time: that of the write, plus the stalls of the executor since then.
    started_at: Instant,
    /// Request, kept to submit it again if the disk was full.
    op: WriteOp,
    /// The disk had no space for the write.
    hit_full_disk: bool,
}

/// The fsync in flight.
struct Syncing {
    id: u64,
    /// The sync makes every batch before this number durable.
    covers: u64,
    /// The sync makes every transaction through this one durable.
    through: Zxid,
    started_at: Instant,
    /// Stalls of the executor since then.
    stalled: Duration,
}

/// Cut or restart that must be written before anything else.
#[derive(Clone, Copy)]
struct Mark {
    kind: BatchKind,
    at: Zxid,
}

/// The state machine. Feed it with [`append`](Self::append), [`done`](Self::done) and [`tick`](Self::tick); after that,
/// take requests with [`poll_op`](Self::poll_op) until there is none, and read [`durable`](Self::durable).
#[derive(Default)]
pub struct LogWriter {
    config: LogConfig,
    now: Instant,
    /// Appended frames that were not given to the device yet.
    pub(crate) queue: Queue,
    /// Start of the batch delay.
    queued_since: Instant,
    mark: Option<Mark>,
    /// Number of the batch that held the last mark; 0 for none since the start.
    last_mark: u64,
    pub(crate) segments: Segments,
    in_flight: VecDeque<InFlight>,
    /// Time of the next attempt at writes for which the disk had no space.
    ///
    /// Invariant: it is set while one of them waits for that attempt.
    retry_writes_at: Option<Instant>,
    syncing: Option<Syncing>,
    /// ID of the next write or sync.
    next_id: u64,
    next_batch: u64,
    /// Every batch before this number is on stable storage. Invariant: no write in flight has a lower number.
    synced_before: u64,
    /// No batch that still needs a sync was acknowledged before this time.
    unsynced_since: Instant,
    /// Last transaction appended.
    ///
    /// Invariant: `stable <= durable <= written <= appended`. They fall only when the log is cut back or restarted.
    appended: Zxid,
    /// Last transaction given to the device. Invariant: `written <= appended`, and `queue` holds what is between them.
    written: Zxid,
    /// Last transaction that is durable under the configured policy, as are all before it. Invariant: `durable <=
    /// written`.
    durable: Zxid,
    /// Last transaction on stable storage, whatever the policy, as are all before it. Invariant: `stable <= durable`.
    stable: Zxid,
    /// Newest transaction known to be committed. It can be ahead of all four above: a quorum of other servers can
    /// commit transactions that this log does not have yet. It falls only where another history takes the place of the
    /// log's, and the log is never cut back to before it.
    committed: Zxid,
    /// Newest committed transaction that the last batch states. Invariant: `logged_commit <= committed` and
    /// `logged_commit <= written`.
    logged_commit: Zxid,
    /// The log is not needed through this transaction: the snapshots that are kept hold it. Invariant:
    /// `released <= written`.
    released: Zxid,
    /// Kind of the last batch.
    kind: BatchKind,
    /// A sync was requested, whatever the durability policy.
    sync_wanted: bool,
    /// See [`LogWriter::freeze`].
    frozen: bool,
    /// See [`LogWriter::finish`].
    finishing: bool,
    /// Completion time of the last write or sync, from which the delay of a seal counts.
    idle_since: Instant,
    failed: Option<LogFailed>,
    metrics: LogMetrics,
    /// Bytes of the batches since [`LogWriter::take_growth`], padding included.
    growth: u64,
}

impl LogWriter {
    /// Continues the log that ends at `tail`. `salt` must be random, and different with every start: clients must
    /// not be able to guess generations.
    pub fn new(config: LogConfig, tail: Tail, salt: u64, now: Instant) -> LogWriter {
        assert_eq!(config.check(), Ok(()), "the configuration was checked when it was read");
        let writer = LogWriter {
            config,
            now,
            queued_since: now,
            segments: Segments::new(tail.chain, salt),
            next_id: 1,
            next_batch: tail.next_batch,
            synced_before: tail.next_batch,
            unsynced_since: now,
            appended: tail.last,
            written: tail.last,
            durable: tail.last,
            stable: tail.last,
            committed: tail.committed,
            // If the log is about to restart at an installed snapshot, only the snapshot reaches `committed`.
            logged_commit: tail.committed.min(tail.last),
            kind: tail.kind,
            idle_since: now,
            ..LogWriter::default()
        };
        writer.invariants();
        writer
    }

    /// Checks the invariants of the fields, if debug assertions are on. Each public method that changes one of these
    /// fields calls it at its end.
    fn invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let LogWriter { appended, written, durable, stable, committed, logged_commit, released, .. } = *self;
        assert!(written <= appended, "written through {written}, but appended only through {appended}");
        assert!(durable <= written, "durable through {durable}, but written only through {written}");
        assert!(stable <= durable, "stable through {stable}, but durable only through {durable}");
        assert!(logged_commit <= committed, "{logged_commit} is stated as committed, but only {committed} is");
        assert!(logged_commit <= written, "{logged_commit} is stated as committed, but the log ends at {written}");
        assert!(released <= written, "released through {released}, but written only through {written}");
        let all_written: bool = written == appended;
        assert_eq!(self.queue.is_empty(), all_written, "appended through {appended}, written through {written}");
        let oldest: u64 = self.in_flight.front().map_or(self.next_batch, |write| write.sequence);
        assert!(self.synced_before <= oldest, "batch {oldest} is in flight, and not on stable storage");
        let hit_full_disk: bool = self.in_flight.iter().any(|write| write.hit_full_disk);
        assert!(
            !hit_full_disk || self.retry_writes_at.is_some(),
            "a write for which the disk had no room is tried again"
        );
    }

    /// Takes frames to be written. They must follow the last ones.
    pub fn append(&mut self, batch: Arc<FrameBatch>) {
        assert_eq!(batch.prev(), self.appended, "appended frames continue the log");
        if self.queue.is_empty() {
            self.queued_since = self.now;
        }
        self.appended = batch.last();
        self.queue.push(batch);
        self.invariants();
    }

    /// Processes a completion. A failed write or sync is fatal: see [`failure`](Self::failure).
    pub fn done(&mut self, done: Done) {
        self.on_completion(done);
        self.invariants();
    }

    fn on_completion(&mut self, done: Done) {
        let (what, error) = match done {
            Done::Write { id, result: Ok(()) } => return self.on_write_done(id),
            Done::Write { id, result: Err(WriteError::NoSpace) } => return self.on_disk_full(id),
            Done::Write { result: Err(WriteError::Failed(e)), .. } => ("writing a batch".into(), e),
            Done::Sync { id, result: Ok(()) } => return self.on_sync_done(id),
            Done::Sync { result: Err(e), .. } => ("syncing a segment".into(), e),
            Done::Prepared { segment, result } => {
                return self.segments.on_prepared(segment, result, self.now, self.config.retry_after);
            }
            Done::Deleted { result: Ok(()), .. } => return self.segments.on_deleted(),
            Done::Deleted { segment, result: Err(e) } => (format!("removing segment {segment:016x}"), e),
        };
        self.failed.get_or_insert(LogFailed { what, error, durable: self.durable });
    }

    pub fn failure(&self) -> Option<&LogFailed> {
        self.failed.as_ref()
    }

    /// Returns the write that a completion belongs to.
    fn in_flight_mut(&mut self, id: u64) -> &mut InFlight {
        self.in_flight.iter_mut().find(|w| w.id == id).expect("an answer to a write that was asked for")
    }

    fn on_write_done(&mut self, id: u64) {
        let write = self.in_flight_mut(id);
        assert!(!write.done, "a write is answered once");
        write.done = true;
        let InFlight { started_at, synced, last, .. } = *write;
        self.metrics.record_latency(self.now, started_at, synced, self.config.slow_write);
        inject_bug!(self.config.bug, AckOutOfOrder => self.durable = self.durable.max(last));
        while self.in_flight.front().is_some_and(|w| w.done) {
            let write = self.in_flight.pop_front().expect("the front was just seen");
            assert!(self.synced_before <= write.sequence, "a batch is not durable before it is written");
            self.durable = self.durable.max(write.last);
            if write.synced {
                self.synced_before = write.sequence + 1;
                self.stable = self.durable;
            }
        }
        if !self.in_flight.iter().any(|w| w.hit_full_disk) {
            self.retry_writes_at = None;
        }
        if self.in_flight.is_empty() {
            self.idle_since = self.now;
        }
    }

    /// Schedules another attempt at a write for which the disk had no space. Until then nothing else is written.
    fn on_disk_full(&mut self, id: u64) {
        self.in_flight_mut(id).hit_full_disk = true;
        self.retry_writes_at = Some(self.now.plus(self.config.retry_after));
    }

    /// Returns the next write to try again after the disk was full, in order, once it is time.
    fn poll_retry(&mut self) -> Option<LogOp> {
        if self.retry_writes_at.is_some_and(|until| self.now < until) {
            return None;
        }
        let write = self.in_flight.iter_mut().find(|w| w.hit_full_disk)?;
        write.hit_full_disk = false;
        write.started_at = self.now;
        Some(LogOp::Write(write.op.clone()))
    }

    fn on_sync_done(&mut self, id: u64) {
        let syncing = self.syncing.take().expect("an answer to a sync that was asked for");
        assert_eq!(id, syncing.id, "one sync at a time");
        self.metrics.record_latency(self.now, syncing.started_at.plus(syncing.stalled), true, self.config.slow_write);
        self.synced_before = self.synced_before.max(syncing.covers);
        self.stable = self.stable.max(syncing.through.min(self.durable));
        // Batches that still need a sync are acknowledged after this one began.
        self.unsynced_since = syncing.started_at;
        self.idle_since = self.now;
    }

    /// Leaves this much time out of the measured duration of the writes and the sync in flight.
    pub fn discount_stall(&mut self, stall: Duration) {
        self.in_flight.iter_mut().for_each(|write| write.started_at = write.started_at.plus(stall));
        self.syncing.iter_mut().for_each(|syncing| syncing.stalled += stall);
    }

    pub fn measures(&self) -> &LogMetrics {
        &self.metrics
    }

    pub(crate) fn take_growth(&mut self) -> u64 {
        std::mem::take(&mut self.growth)
    }

    pub fn reset_measures(&mut self) {
        self.metrics = LogMetrics::default();
    }

    /// Advances the clock. Call it before appending, and when [`next_deadline`](Self::next_deadline) has come.
    pub fn tick(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    /// Everything through this zxid is durable, as [`Durability`] defines it.
    pub fn durable(&self) -> Zxid {
        self.durable
    }

    /// Everything through this zxid is on stable storage, whatever the durability policy.
    pub fn stable(&self) -> Zxid {
        self.stable
    }

    pub fn appended(&self) -> Zxid {
        self.appended
    }

    /// Last transaction given to the device.
    pub fn written(&self) -> Zxid {
        self.written
    }

    /// Every batch before this number is on stable storage.
    pub fn durable_before(&self) -> u64 {
        self.synced_before
    }

    /// Returns true if a cut or a restart is not on stable storage yet.
    pub fn is_resetting(&self) -> bool {
        self.mark.is_some() || self.last_mark >= self.synced_before
    }

    /// Returns true if nothing waits to be written, and no write or sync is in flight.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.mark.is_none() && self.in_flight.is_empty() && self.syncing.is_none()
    }

    /// Returns true if everything appended is on stable storage, whichever durability policy is set.
    pub fn is_synced(&self) -> bool {
        self.is_idle() && self.synced_before == self.next_batch
    }

    /// Returns false if the disk is so full that new transactions should be rejected. It turns false while everything
    /// accepted still has space, and true again when a next segment could be made.
    pub fn has_room(&self) -> bool {
        if self.retry_writes_at.is_some() {
            return false;
        }
        if !self.segments.is_full() {
            return true;
        }
        // Frames that do not combine well can take three times their length, padding included.
        let waiting = 3 * self.queue.bytes() as u64 + 2 * BLOCK as u64;
        self.mark.is_none() && self.segments.free_bytes() >= waiting.saturating_add(self.config.reserve_bytes)
    }

    /// The log through `zxid` is no longer needed: a snapshot holds it.
    pub fn release_through(&mut self, zxid: Zxid) {
        self.released = self.released.max(zxid);
        self.invariants();
    }

    /// Cuts the log back to `to`: transactions appended after it are void, whether written or not. Appends continue
    /// from `to` at once; nothing after `to` counts as durable until it is written again. Nothing counts as released
    /// any more: snapshots of later transactions are void, see [`release_through`](Self::release_through).
    pub fn cut_back(&mut self, to: Zxid) {
        assert!(to <= self.appended, "a log is cut back, not forward");
        assert!(to >= self.committed, "{} is committed, and never cut off", self.committed);
        if to >= self.written {
            self.queue.drop_after(to);
            self.appended = to;
        } else {
            let restarting = self.mark.is_some_and(|m| m.kind == BatchKind::Restart);
            assert!(!restarting, "there is nothing before the snapshot that a log restarts at");
            self.set_mark(Mark { kind: BatchKind::Cut, at: to });
        }
        self.invariants();
    }

    /// Discards the whole log: the state is now a snapshot of `at`, which must be installed and durable.
    pub fn restart_at(&mut self, at: Zxid) {
        self.set_mark(Mark { kind: BatchKind::Restart, at });
        self.invariants();
    }

    /// Starts no more writes, until [`restart_at`](Self::restart_at) or [`thaw`](Self::thaw).
    pub fn freeze(&mut self) {
        self.frozen = true;
        self.sync_wanted = true;
    }

    /// Ends [`freeze`](Self::freeze).
    pub fn thaw(&mut self) {
        self.frozen = false;
    }

    /// Returns true if no request is in flight and every batch is on stable storage. Appended transactions may still
    /// wait.
    pub fn is_quiescent(&self) -> bool {
        self.in_flight.is_empty() && self.syncing.is_none() && self.synced_before == self.next_batch
    }

    fn set_mark(&mut self, mark: Mark) {
        self.frozen = false;
        if mark.kind == BatchKind::Restart {
            // Everything in the snapshot is committed. The former values belong to another history.
            self.committed = mark.at;
            self.logged_commit = Zxid::ZERO;
        }
        self.queue = Queue::default();
        self.mark = Some(mark);
        self.appended = mark.at;
        self.written = mark.at;
        // The release relied on snapshots of the old history.
        self.released = Zxid::ZERO;
        // Requests in flight date from before the mark: however they end, they acknowledge nothing.
        self.durable = self.durable.min(mark.at);
        self.stable = self.stable.min(mark.at);
        for write in &mut self.in_flight {
            write.last = write.last.min(mark.at).min(self.durable);
        }
    }

    /// Returns true if appended transactions wait because the next segment is not ready yet.
    pub fn waits_for_segment(&self) -> bool {
        self.must_rotate() && !self.segments.next_is_ready()
    }

    /// Returns true if appended transactions wait for the next segment, or soon may.
    pub fn needs_segment_soon(&self) -> bool {
        let half_used = self.segments.current().is_some_and(|current| 2 * current.offset > current.header.len);
        !self.segments.next_is_ready() && (half_used || self.must_rotate())
    }

    /// Returns true if appended transactions wait for space on a full disk, and no other request is in flight.
    pub fn waits_for_space(&self) -> bool {
        let no_segment = self.segments.is_full() && self.waits_for_segment();
        let hit_full_disk = !self.in_flight.is_empty() && self.in_flight.iter().all(|w| w.hit_full_disk);
        self.syncing.is_none() && (hit_full_disk || no_segment && self.in_flight.is_empty())
    }

    /// Asks for everything written so far to be made durable, also under a policy that does not sync by itself.
    pub fn request_sync(&mut self) {
        self.sync_wanted = true;
    }

    /// The log is about to be closed: everything is synced and sealed without delay.
    pub fn finish(&mut self) {
        self.finishing = true;
        self.config.batch_delay = Duration::ZERO;
        self.config.seal_after = self.config.seal_after.map(|_| Duration::ZERO);
    }

    pub(crate) fn is_finishing(&self) -> bool {
        self.finishing
    }

    /// Returns true if nothing is left to be done after [`finish`](Self::finish).
    pub fn is_finished(&self) -> bool {
        self.is_synced() && self.seal_due_at().is_none()
    }

    /// Returns the next request to the device, if one is due.
    pub fn poll_op(&mut self) -> Option<LogOp> {
        let op = self.next_op();
        self.invariants();
        op
    }

    fn next_op(&mut self) -> Option<LogOp> {
        if let Some(error) = self.segments.failure()
            && self.waits_for_segment()
        {
            let what = "creation of the next log segment, which appended transactions are waiting for".to_owned();
            self.failed.get_or_insert(LogFailed { what, error: error.to_owned(), durable: self.durable });
        }
        if self.failed.is_some() {
            return None;
        }
        if let Some(op) = self.poll_write().or_else(|| self.poll_sync()) {
            return Some(op);
        }
        self.segments.retire(self.released, self.synced_before, self.config.bug);
        if let Some(op) = self.segments.poll_delete(&self.config) {
            return Some(op);
        }
        let urgent = self.waits_for_segment();
        self.segments.poll_prepare(&self.config, self.now, urgent)
    }

    /// Returns the time at which [`tick`](Self::tick) is due next, and the reason. Call it after
    /// [`poll_op`](Self::poll_op): work that was due before has then been started, or waits for a completion.
    pub fn next_deadline(&self) -> Option<(Instant, &'static str)> {
        let due = [
            (self.segments.retry_at(self.waits_for_segment()), "next attempt to create a log segment"),
            (self.retry_writes_at, "next attempt to write a batch"),
            (self.sync_due_at(), "periodic log fsync"),
            (self.seal_due_at(), "seal of an idle log"),
            (self.batch_delay_ends_at(), "log batch delay"),
        ];
        let coming = due.into_iter().filter_map(|(at, reason)| Some((at.filter(|at| *at > self.now)?, reason)));
        coming.min_by_key(|(at, _)| *at)
    }

    fn batch_delay_ends_at(&self) -> Option<Instant> {
        let waits =
            !self.frozen && !self.queue.is_empty() && self.in_flight.is_empty() && !self.config.batch_delay.is_zero();
        waits.then(|| self.queued_since.plus(self.config.batch_delay))
    }

    fn sync_due_at(&self) -> Option<Instant> {
        match self.config.durability {
            Durability::Interval(interval) if self.synced_before < self.next_batch && self.syncing.is_none() => {
                Some(self.unsynced_since.plus(interval))
            }
            _ => None,
        }
    }

    /// A seal says "all before is durable", so it waits until that is true.
    fn seal_due_at(&self) -> Option<Instant> {
        let wanted = self.kind != BatchKind::Seal || self.has_unlogged_commit();
        let due = wanted && !self.frozen && self.is_synced();
        // A mark is sealed at once. If it were corrupted with no batch after it, it would look like a torn write, and
        // the discarded history would return.
        let marked = matches!(self.kind, BatchKind::Cut | BatchKind::Restart);
        let delay = if marked { Duration::ZERO } else { self.config.seal_after? };
        (due && self.has_space_for_seal()).then(|| self.idle_since.plus(delay))
    }

    fn poll_sync(&mut self) -> Option<LogOp> {
        if self.syncing.is_some() || self.synced_before == self.next_batch {
            self.sync_wanted &= self.synced_before != self.next_batch;
            return None;
        }
        // A sync covers the writes that have ended; the ones in progress belong to the next.
        let covers = self.in_flight.front().map_or(self.next_batch, |w| w.sequence);
        let due = self.sync_due_at().is_some_and(|at| self.now >= at);
        let wanted = (self.sync_wanted || self.finishing) && self.in_flight.is_empty();
        if !(due || wanted || self.must_sync_to_rotate()) || covers <= self.synced_before {
            return None;
        }
        self.sync_wanted &= !wanted;
        let id = self.take_id();
        self.syncing =
            Some(Syncing { id, covers, through: self.durable, started_at: self.now, stalled: Duration::ZERO });
        let segment = self.segments.current().map_or(0, |current| current.header.sequence);
        Some(LogOp::Sync { id, segment })
    }

    /// The log leaves a segment only when all of it is durable: any batch in a later segment proves that.
    fn must_sync_to_rotate(&self) -> bool {
        self.in_flight.is_empty() && self.segments.next_is_ready() && self.must_rotate()
    }

    fn must_rotate(&self) -> bool {
        self.mark.is_some() || (!self.queue.is_empty() && !self.next_frame_fits())
    }

    /// Returns true if the next frame fits into the current segment.
    fn next_frame_fits(&self) -> bool {
        padded(BATCH_HEADER + self.queue.first_len()) as u64 <= self.segments.free_bytes()
    }

    fn poll_write(&mut self) -> Option<LogOp> {
        if self.retry_writes_at.is_some() {
            return self.poll_retry();
        }
        let full = self.in_flight.len() >= self.config.writes_in_flight;
        if full || self.frozen || self.last_mark >= self.synced_before {
            return None;
        }
        if self.mark.is_some() {
            return self.write_mark();
        }
        if self.queue.is_empty() {
            let due = self.seal_due_at().is_some_and(|at| self.now >= at);
            let can_seal = due && (self.segments.free_bytes() >= BLOCK as u64 || self.try_rotate(self.written, false));
            return can_seal.then(|| self.start_batch(BatchKind::Seal, self.written, None));
        }
        if self.batch_delay_ends_at().is_some_and(|at| self.now < at) && self.queue.bytes() < self.config.batch_bytes {
            return None;
        }
        if !self.next_frame_fits() {
            self.segments.require(padded(BATCH_HEADER + self.queue.first_len()) as u64);
            if !self.try_rotate(self.written, false) {
                return None;
            }
            if !self.next_frame_fits() {
                // The segment at hand is too small for this frame: it is skipped, with a seal so that the chain of
                // batches leads through it.
                return Some(self.start_batch(BatchKind::Seal, self.written, None));
            }
        }
        let max_bytes = (self.config.batch_bytes as u64).min(self.segments.free_bytes()) as usize - BATCH_HEADER;
        let taken = self.queue.take(max_bytes);
        Some(self.start_batch(BatchKind::Frames, self.written, Some(taken)))
    }

    fn write_mark(&mut self) -> Option<LogOp> {
        let mark = self.mark?;
        if !self.try_rotate(mark.at, mark.kind == BatchKind::Restart) {
            return None;
        }
        self.mark = None;
        self.last_mark = self.next_batch;
        Some(self.start_batch(mark.kind, mark.at, None))
    }

    /// Goes to the next segment if it is there and nothing in the current one is unfinished.
    fn try_rotate(&mut self, prev: Zxid, restart: bool) -> bool {
        let mut synced = self.synced_before == self.next_batch;
        inject_bug!(self.config.bug, RotateWithoutSync => synced = true);
        let can_rotate = self.segments.next_is_ready() && self.in_flight.is_empty() && self.syncing.is_none() && synced;
        if can_rotate {
            self.segments.rotate(prev, self.next_batch, restart);
        }
        can_rotate
    }

    fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }

    /// Puts a batch at the end of the current segment.
    fn start_batch(&mut self, kind: BatchKind, prev: Zxid, taken: Option<queue::TakenFrames>) -> LogOp {
        let current = *self.segments.current().expect("a batch is placed in a segment");
        let taken = taken.unwrap_or(queue::TakenFrames { parts: Vec::new(), bytes: 0, frames: 0, last: prev });
        let sequence = self.next_batch;
        let mut committed = self.committed.min(taken.last);
        let (last, logged_commit) = (taken.last, self.logged_commit);
        assert!(
            committed >= logged_commit,
            "a {kind:?} at {last} does not take back that {logged_commit} is committed"
        );
        self.logged_commit = committed;
        inject_bug!(self.config.bug, WatermarkTooHigh => committed = last);
        let unsynced = u32::try_from(sequence - self.synced_before).unwrap_or(u32::MAX);
        let header = BatchHeader {
            kind,
            generation: current.header.generation,
            sequence,
            unsynced,
            prev,
            last,
            committed,
            frames: taken.frames,
            payload: u32::try_from(taken.bytes).expect("frames are at most 64 MiB"),
            payload_crc: 0,
        };
        assert!(header.is_plausible(), "{header:?}");
        let batch = BatchWrite { header, parts: taken.parts };
        let id = self.take_id();
        if self.synced_before == sequence {
            self.unsynced_since = self.now;
        }
        self.segments.note_first(sequence, prev);
        self.next_batch += 1;
        self.written = last;
        self.kind = kind;
        self.queued_since = self.now;
        self.segments.advance(batch.padded_len() as u64);
        self.growth += batch.padded_len() as u64;
        self.metrics.record_batch(batch.header.frames, batch.padded_len());
        // Cuts and restarts are made durable under every policy, before anything follows them.
        let synced =
            self.config.durability == Durability::Always || matches!(kind, BatchKind::Cut | BatchKind::Restart);
        let mut sync = synced;
        inject_bug!(self.config.bug, AckBeforeSync => sync = false);
        let SegmentHeader { sequence: segment, len: segment_len, .. } = current.header;
        let op = WriteOp { id, segment, segment_len, offset: current.offset, sync, batch };
        let write = InFlight {
            id,
            sequence,
            last,
            synced,
            done: false,
            started_at: self.now,
            op: op.clone(),
            hit_full_disk: false,
        };
        self.in_flight.push_back(write);
        LogOp::Write(op)
    }
}
