//! State machine that writes the log: it places batches in segments, and decides when transactions are durable. It uses
//! no files, threads or clocks. A device carries out its requests and returns completions.
//!
//! Group commit needs no timer: transactions that are appended while a write is in flight form the next write. On a
//! slow disk that works in parallel, that write starts before the first has completed: see `pacing`.
//!
//! Two kinds of batches hold no transactions. A *seal* proves to recovery that the batches before it were durable. A
//! *mark* records that the log was truncated ([`BatchKind::Cut`]), or restarted at an installed snapshot.

mod batches;
mod commits;
mod completions;
mod metrics;
mod ops;
mod pacing;
mod queue;
mod segments;
mod syncs;
#[cfg(test)]
mod tests;
mod truncation;

pub use metrics::LogMetrics;
pub use ops::{BatchWrite, Done, LogOp, PrepareOp, Urgency, WriteError, WriteOp};
pub use segments::{Chain, CurrentSegment, FirstBatch, SegmentStart, ValidSegment};
pub(crate) use syncs::MAX_UNSYNCED_BYTES;

use crate::config::LogConfig;
use crate::error::LogFailed;
use crate::format::{BLOCK, BatchKind};
use pacing::Pacing;
use queue::Queue;
use ringkeeper_protocol::frame::FrameBatch;
use ringkeeper_protocol::ids::{Instant, Zxid};
use segments::Segments;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Frames that do not combine well can take this multiple of their length on the disk, padding included.
const MAX_PADDING_FACTOR: u64 = 3;
/// Added to that estimate, because even the smallest batch takes a whole block.
const SLACK_BYTES: u64 = 2 * BLOCK as u64;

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
    /// The write started while another was in flight.
    overlaps: bool,
    /// Its latency shows the speed of the disk: it is small, and the executor has not stalled meanwhile.
    is_sample: bool,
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
    /// Size of those that were not durable before.
    bytes: usize,
    /// The sync makes every transaction through this one durable.
    through: Zxid,
    started_at: Instant,
    /// Stalls of the executor since then.
    stalled: Duration,
}

/// Truncation or restart that must be written before anything else.
#[derive(Clone, Copy)]
struct Mark {
    kind: BatchKind,
    at: Zxid,
}

/// The state machine. Feed it with [`append`](Self::append), [`on_completion`](Self::on_completion) and
/// [`tick`](Self::tick); after that, take requests with [`poll_op`](Self::poll_op) until there is none, and read
/// [`durable`](Self::durable).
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
    last_mark_batch: u64,
    pub(crate) segments: Segments,
    in_flight: VecDeque<InFlight>,
    pacing: Pacing,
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
    /// Bytes of the batches that were acknowledged without a sync since the last sync began.
    unsynced_bytes: usize,
    /// Last transaction appended.
    ///
    /// Invariant: `stable <= durable <= written <= appended`. They fall only when the log is truncated or restarted.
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
    /// log's, and the log is never truncated to before it.
    committed: Zxid,
    /// Newest committed transaction that the last batch states. Invariant: `logged_commit <= committed` and
    /// `logged_commit <= written`.
    logged_commit: Zxid,
    /// The kept snapshots contain all transactions up to this one, so their segments may be retired. Invariant:
    /// `released <= written`.
    released: Zxid,
    /// Kind of the last batch.
    kind: BatchKind,
    /// A sync of all batches before this number was requested, whatever the durability policy.
    sync_wanted_before: u64,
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
        let oldest: u64 = self.acknowledged_before();
        assert!(self.synced_before <= oldest, "batch {oldest} is in flight, and not on stable storage");
        let hit_full_disk: bool = self.in_flight.iter().any(|write| write.hit_full_disk);
        assert!(
            !hit_full_disk || self.retry_writes_at.is_some(),
            "a write that found the disk full must have a retry scheduled"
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

    pub fn failure(&self) -> Option<&LogFailed> {
        self.failed.as_ref()
    }

    /// Leaves this much time out of the measured duration of the writes and the sync in flight.
    pub fn discount_stall(&mut self, stall: Duration) {
        for write in &mut self.in_flight {
            write.started_at = write.started_at.plus(stall);
            write.is_sample = false;
        }
        self.syncing.iter_mut().for_each(|syncing| syncing.stalled += stall);
    }

    pub fn metrics(&self) -> &LogMetrics {
        &self.metrics
    }

    pub(crate) fn take_growth(&mut self) -> u64 {
        std::mem::take(&mut self.growth)
    }

    pub fn reset_metrics(&mut self) {
        self.metrics = LogMetrics::default();
    }

    /// Advances the clock. Call it before appending, and when [`next_deadline`](Self::next_deadline) has come.
    pub fn tick(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    /// Everything through this zxid is durable, as [`Durability`](crate::config::Durability) defines it.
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

    /// Returns true if nothing waits to be written, and no write or sync is in flight.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.mark.is_none() && self.in_flight.is_empty() && self.syncing.is_none()
    }

    /// Returns true if everything appended is on stable storage, whichever durability policy is set.
    pub fn is_synced(&self) -> bool {
        self.is_idle() && self.synced_before == self.next_batch
    }

    /// Returns false if the disk is so full that new transactions should be rejected. It turns false while everything
    /// accepted still has space, and true again when a next segment could be made. It is also false while a write that
    /// found the disk full awaits its retry.
    pub fn has_space(&self) -> bool {
        if self.retry_writes_at.is_some() {
            return false;
        }
        if !self.segments.is_disk_full() {
            return true;
        }
        let queued_disk_bytes = MAX_PADDING_FACTOR * self.queue.bytes() as u64 + SLACK_BYTES;
        self.mark.is_none() && self.segments.free_bytes() >= queued_disk_bytes.saturating_add(self.config.reserve_bytes)
    }

    /// The log through `zxid` is no longer needed: a snapshot holds it.
    pub fn release_through(&mut self, zxid: Zxid) {
        self.released = self.released.max(zxid);
        self.invariants();
    }

    /// Returns true if no write or sync is in flight and every batch is on stable storage. Appended transactions may
    /// still wait.
    pub fn is_quiescent(&self) -> bool {
        self.in_flight.is_empty() && self.syncing.is_none() && self.synced_before == self.next_batch
    }

    /// Returns true if appended transactions wait because the next segment is not ready yet.
    pub fn waits_for_segment(&self) -> bool {
        self.must_rotate() && !self.segments.next_is_ready()
    }

    /// Returns how soon the next segment is needed. Its fill ends with a quarter of the current one left, because its
    /// fsync and its rename still queue behind the commits.
    pub fn segment_urgency(&self) -> Urgency {
        let quarters_used = self.segments.current().map_or(0, |current| 4 * current.offset / current.header.len);
        match quarters_used {
            _ if self.segments.next_is_ready() => Urgency::Later,
            _ if self.must_rotate() => Urgency::Now,
            0 | 1 => Urgency::Later,
            2 => Urgency::Soon,
            _ => Urgency::Now,
        }
    }

    /// Returns true if appended transactions wait for space on a full disk, and no other write or sync is in flight.
    pub fn waits_for_space(&self) -> bool {
        let no_segment = self.segments.is_disk_full() && self.waits_for_segment();
        let hit_full_disk =
            !self.in_flight.is_empty() && self.in_flight.iter().all(|write| write.hit_full_disk || write.done);
        self.syncing.is_none() && (hit_full_disk || no_segment && self.in_flight.is_empty())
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
            let operation = "creation of the next log segment, which appended transactions are waiting for".to_owned();
            self.failed.get_or_insert(LogFailed { operation, error: error.to_owned(), durable: self.stable });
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
            (self.overlap_due_at(), "overlapping log write"),
        ];
        let coming = due.into_iter().filter_map(|(at, reason)| Some((at.filter(|at| *at > self.now)?, reason)));
        coming.min_by_key(|(at, _)| *at)
    }

    fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }
}
