//! Segments of the log: those that hold it, the one being written, and the next one.

use super::LogWriter;
use super::ops::{LogOp, PrepareOp, WriteError};
use crate::bug::{InjectedBug, inject_bug};
use crate::config::LogConfig;
use crate::format::{BLOCK, SegmentHeader};
use crate::inventory::RecordedSegment;
use ringkeeper_base::rng::SplitMix64;
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Each batch counts for 1/N of the average batch size.
const AVERAGE_WEIGHT: u64 = 16;

/// A segment that holds, or held, a part of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentStart {
    pub sequence: u64,
    pub len: u64,
    /// `None` if the segment precedes a gap, or has no batch: one that was torn has been wiped.
    pub first: Option<FirstBatch>,
}

/// The batch with which a segment begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FirstBatch {
    /// Number of the batch; 0 if it was durable before this start.
    pub batch: u64,
    /// Last transaction before it.
    pub prev: Zxid,
    /// The batch invalidates everything before it.
    pub restart: bool,
}

/// A segment that holds a valid part of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ValidSegment {
    pub sequence: u64,
    pub len: u64,
    /// Last transaction before its first batch. Of the segments before it, only transactions through this one count.
    pub prev: Zxid,
    /// The bytes before this offset no longer change.
    pub final_len: u64,
}

/// The segment that is being written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CurrentSegment {
    pub header: SegmentHeader,
    /// Offset of the next batch, in bytes.
    pub offset: u64,
}

/// The segment after the current one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Next {
    /// To be requested as soon as that is [allowed](Permit).
    #[default]
    Wanted,
    /// Being prepared. `was_disk_full`: the disk had no space for it before.
    Preparing { header: SegmentHeader, was_disk_full: bool },
    /// On the disk under its final name.
    Ready(SegmentHeader),
    /// The disk is full; to be requested again at the given time.
    NoSpace { retry_at: Instant },
    /// It could not be written, for example because of a bad block. It is requested again as another file, after a
    /// pause that doubles with each failure, or at `urgent_retry_at` if transactions wait for it.
    Failed { retry_at: Instant, urgent_retry_at: Instant },
}

/// Permission to make the next segment, which the log gives when it has checked the disk space.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Permit {
    #[default]
    None,
    Requested,
    /// The log has seen the request.
    Pending,
    Given,
}

/// Attempts to make the next segment that may fail while transactions wait for it.
const MAX_PREPARE_ATTEMPTS: u32 = 3;
/// Number of times that the pause before the next attempt doubles while no transaction waits.
const MAX_BACKOFF_DOUBLINGS: u32 = 8;

/// Segments that recovery found, for the writer to continue.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    /// Segments with batches, oldest first, the current one last.
    pub segments: VecDeque<SegmentStart>,
    pub current: Option<CurrentSegment>,
    /// Number of the segment that comes next.
    pub next_sequence: u64,
    /// Length of a segment found at start right after the current one, never written.
    pub blank_len: Option<u64>,
    /// The rest of the current segment was only reserved.
    pub is_current_unfilled: bool,
}

/// Everything that the result of [`Segments::retire`] depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
struct RetireInputs {
    released: Zxid,
    next_sequence: u64,
    /// The first batch of the current segment is on stable storage.
    is_start_synced: bool,
}

/// Tracks each segment from its preparation until it is reused or deleted.
#[derive(Default)]
pub(crate) struct Segments {
    chain: Chain,
    /// Number and length of the segments that no recovery needs any more, oldest first. Invariant: all of them are
    /// older than the chain.
    retired: VecDeque<(u64, u64)>,
    /// Retired segments through this number are not kept for reuse: their space is needed.
    unwanted_through: u64,
    /// Number of segments that the log filled between the last two snapshots.
    segments_per_snapshot: usize,
    /// Moving average of the size of the batches.
    average_batch_bytes: u64,
    /// Segments with blocks that were never written. Each first write to such a block waits for the journal.
    unfilled: BTreeSet<u64>,
    /// The last segment whose fill has ended early.
    cut_short: Option<u64>,
    /// Removals in flight.
    deleting: usize,
    /// What the last [`Segments::retire`] depended on.
    retired_for: Option<RetireInputs>,
    next: Next,
    permit: Permit,
    /// Length that the next segment must have at least.
    min_len: u64,
    /// Random seed of the generations.
    salt: u64,
    /// Number of prepare requests so far, which makes each generation unique.
    prepare_count: u64,
    /// Number of attempts to make the next segment that have failed in a row.
    failures: u32,
    last_error: Option<String>,
    /// True if the last attempt failed for lack of space.
    lacked_space: bool,
}

impl Segments {
    pub(crate) fn new(chain: Chain, salt: u64) -> Segments {
        let unfilled = chain.current.filter(|_| chain.is_current_unfilled).map(|current| current.header.sequence);
        let segments = Segments { chain, salt, unfilled: unfilled.into_iter().collect(), ..Segments::default() };
        segments.invariants();
        segments
    }

    /// Checks the order of the segments. Its time grows with their number, so only methods that change the order call
    /// it, and after the start only if debug assertions are on.
    fn invariants(&self) {
        let Chain { segments, current, next_sequence, .. } = &self.chain;
        let retired = self.retired.iter().map(|&(sequence, _)| sequence);
        let all = retired.chain(segments.iter().map(|segment| segment.sequence));
        assert!(all.is_sorted_by(|one, next| one < next), "{:?}, then {segments:?}: oldest first", self.retired);
        let last: Option<u64> = segments.back().map(|segment| segment.sequence);
        assert_eq!(
            current.map(|current| current.header.sequence),
            last,
            "the current segment is the last with batches"
        );
        assert!(last.is_none_or(|last| *next_sequence == last + 1), "segment {next_sequence} follows {last:?}");
    }

    pub(crate) fn current(&self) -> Option<&CurrentSegment> {
        self.chain.current.as_ref()
    }

    /// Bytes left in the current segment.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.chain.current.map_or(0, |current| current.header.len - current.offset)
    }

    pub(crate) fn next_is_ready(&self) -> bool {
        matches!(self.next, Next::Ready(_))
    }

    /// Returns true if the disk had no space for the next segment.
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self.next, Next::NoSpace { .. } | Next::Preparing { was_disk_full: true, .. })
    }

    /// Makes the next attempt count as the first one.
    pub(crate) fn forget_lack_of_space(&mut self) {
        self.lacked_space = false;
    }

    pub(crate) fn retry_at(&self, urgent: bool) -> Option<Instant> {
        match self.next {
            Next::NoSpace { retry_at } => Some(retry_at),
            Next::Failed { urgent_retry_at, .. } if urgent => Some(urgent_retry_at),
            Next::Failed { retry_at, .. } => Some(retry_at),
            _ => None,
        }
    }

    /// Returns the last error in making the next segment, once `MAX_PREPARE_ATTEMPTS` have failed in a row.
    pub(crate) fn failure(&self) -> Option<&str> {
        if self.failures >= MAX_PREPARE_ATTEMPTS { self.last_error.as_deref() } else { None }
    }

    /// Makes sure that the next segment has space for a batch of this size, also if that is more than usual.
    pub(crate) fn require_space_for(&mut self, batch_bytes: u64) {
        self.min_len = self.min_len.max(batch_bytes + BLOCK as u64);
    }

    /// Moves the position of the next batch.
    pub(crate) fn advance(&mut self, bytes: u64) {
        let current = self.chain.current.as_mut().expect("a batch was just placed in the current segment");
        current.offset += bytes;
        assert!(current.offset <= current.header.len, "batches stay inside their segment");
        self.average_batch_bytes = (self.average_batch_bytes * (AVERAGE_WEIGHT - 1) + bytes) / AVERAGE_WEIGHT;
    }

    /// Returns true if the current segment is not filled, although commits now wait for small writes.
    pub(crate) fn should_skip_rest(&self, config: &LogConfig) -> bool {
        // Batches that have outrun the fill of the next segment are better off in this one, which can then be reused.
        let eighths = if self.cut_short == Some(self.chain.next_sequence) { 1 } else { 6 };
        !config.durability.defers_fsync()
            && self.chain.current.is_some_and(|current| self.unfilled.contains(&current.header.sequence))
            && self.average_batch_bytes < config.large_write_bytes / 8 * eighths
    }

    /// Notes that the fill of a segment has ended early.
    pub(crate) fn mark_cut_short(&mut self, sequence: u64) {
        self.cut_short = Some(sequence);
        self.unfilled.insert(sequence);
    }

    /// Returns true if the next segment is ready, and less than `1 / fraction` of the current one is left.
    pub(crate) fn is_near_end(&self, fraction: u64) -> bool {
        self.next_is_ready()
            && self.chain.current.is_some_and(|current| self.free_bytes() < current.header.len / fraction)
    }

    /// Leaves the rest of the current segment unused, and returns its size.
    pub(crate) fn skip_rest(&mut self) -> u64 {
        let rest = self.free_bytes();
        self.chain.current.iter_mut().for_each(|current| current.offset += rest);
        rest
    }

    /// Notes that the log has written the current segment to its end, or as far as its batches fit.
    pub(crate) fn on_exhausted(&mut self) {
        self.chain.current.inspect(|current| _ = self.unfilled.remove(&current.header.sequence));
    }

    /// Returns the request for the next segment, if one is due.
    pub(crate) fn poll_prepare(&mut self, config: &LogConfig, now: Instant, urgent: bool) -> Option<LogOp> {
        let due = self.retry_at(urgent).is_some_and(|at| now >= at);
        if self.next != Next::Wanted && !due {
            return None;
        }
        if self.permit != Permit::Given {
            if self.permit == Permit::None {
                self.permit = Permit::Requested;
            }
            return None;
        }
        self.permit = Permit::None;
        let len = config.segment_bytes.max(self.min_len);
        let sequence = self.chain.next_sequence;
        // A blank segment found at start has the number already. If its length does not fit, the new one replaces it.
        let blank_segment = self.chain.blank_len.take().filter(|&blank_len| blank_len == len).map(|_| sequence);
        let reuse = blank_segment.or_else(|| self.take_reusable(len));
        self.prepare_count += 1;
        let generation = generation(self.salt, self.prepare_count);
        self.next =
            Next::Preparing { header: SegmentHeader { generation, sequence, len }, was_disk_full: self.is_disk_full() };
        let filled = !config.durability.defers_fsync() && self.average_batch_bytes < config.large_write_bytes;
        if filled || reuse.is_some() {
            self.unfilled.remove(&sequence);
        } else {
            self.unfilled.insert(sequence);
        }
        Some(LogOp::Prepare(PrepareOp { segment: sequence, generation, len, reuse, filled, urgent }))
    }

    /// Returns true once for each segment that begins to wait for [`Segments::allow_next`].
    pub(crate) fn take_request(&mut self) -> bool {
        let is_new = self.permit == Permit::Requested;
        if is_new {
            self.permit = Permit::Pending;
        }
        is_new
    }

    /// Returns true while the next segment waits for [`Segments::allow_next`].
    pub(crate) fn is_held(&self) -> bool {
        self.permit == Permit::Pending
    }

    /// Like [`Segments::is_held`], but also before the request is taken.
    pub(crate) fn awaits_permit(&self) -> bool {
        matches!(self.permit, Permit::Requested | Permit::Pending)
    }

    pub(crate) fn allow_next(&mut self) {
        if self.is_held() {
            self.permit = Permit::Given;
        }
    }

    /// Returns the length of the held segment; 0 if none is held, or if it will reuse the blank one found at start.
    pub(crate) fn bytes_wanted(&self, config: &LogConfig) -> u64 {
        let len = config.segment_bytes.max(self.min_len);
        if self.is_held() && self.chain.blank_len != Some(len) { len } else { 0 }
    }

    /// Takes the oldest retired segment, if it has this length.
    fn take_reusable(&mut self, len: u64) -> Option<u64> {
        let &(_, oldest_len) = self.retired.front()?;
        if oldest_len == len { self.retired.pop_front().map(|(segment, _)| segment) } else { None }
    }

    pub(crate) fn on_prepared(
        &mut self,
        segment: u64,
        result: Result<(), WriteError>,
        now: Instant,
        retry_after: Duration,
    ) {
        let Next::Preparing { header, .. } = self.next else {
            unreachable!("segment {segment:016x} was prepared without a request");
        };
        assert_eq!(header.sequence, segment, "one segment is prepared at a time");
        let lacked_space = std::mem::replace(&mut self.lacked_space, result == Err(WriteError::NoSpace));
        self.next = match result {
            Ok(()) => Next::Ready(header),
            // The log frees what it can before it permits another attempt, so no write has to be rejected yet.
            Err(WriteError::NoSpace) if !lacked_space => Next::Wanted,
            Err(WriteError::NoSpace) => Next::NoSpace { retry_at: now.plus(retry_after) },
            Err(WriteError::Failed(error)) => {
                self.failures += 1;
                self.last_error = Some(error);
                let backoff = retry_after * (1 << self.failures.min(MAX_BACKOFF_DOUBLINGS));
                Next::Failed { retry_at: now.plus(backoff), urgent_retry_at: now.plus(retry_after) }
            }
        };
        if !matches!(self.next, Next::Failed { .. }) {
            self.failures = 0;
        }
    }

    /// Returns the segment that the log rotated to last.
    pub(crate) fn newest(&self) -> Option<RecordedSegment> {
        let newest = self.chain.segments.back()?;
        Some(RecordedSegment { segment: newest.sequence, after: newest.first?.prev })
    }

    /// Returns the numbers of the log's files, with the next segment if that is ready.
    pub(crate) fn files(&self) -> impl Iterator<Item = u64> {
        let next = if let Next::Ready(header) = self.next { Some(header.sequence) } else { None };
        self.chain.segments.iter().map(|segment| segment.sequence).chain(next)
    }

    /// Notes that the file of this segment was removed from outside. Nothing more is written to it.
    pub(crate) fn mark_lost(&mut self, sequence: u64) {
        if self.next_is_ready() && sequence == self.chain.next_sequence {
            self.next = Next::Wanted;
        }
        if let Some(current) = &mut self.chain.current
            && current.header.sequence == sequence
        {
            current.offset = current.header.len;
        }
    }

    /// Switches to the next segment, which will begin with the batch `first`.
    pub(crate) fn rotate(&mut self, first: FirstBatch) {
        let Next::Ready(header) = self.next else { unreachable!("only a segment that is ready is written to") };
        let SegmentHeader { sequence, len, .. } = header;
        assert_eq!(sequence, self.chain.next_sequence, "segments are numbered without gaps");
        self.chain.current = Some(CurrentSegment { header, offset: BLOCK as u64 });
        self.chain.segments.push_back(SegmentStart { sequence, len, first: Some(first) });
        self.chain.next_sequence += 1;
        self.next = Next::Wanted;
        if len >= self.min_len {
            self.min_len = 0;
        }
        if cfg!(debug_assertions) {
            self.invariants();
        }
    }

    /// Retires the segments that recovery from a snapshot of `zxid` or later would not read.
    pub(crate) fn retire(&mut self, zxid: Zxid, synced_before: u64, bug: InjectedBug) {
        // This runs for every write, and a long retention keeps thousands of segments.
        let is_start_synced = self
            .chain
            .segments
            .back()
            .and_then(|segment| segment.first)
            .is_some_and(|first| first.batch < synced_before);
        let inputs = RetireInputs { released: zxid, next_sequence: self.chain.next_sequence, is_start_synced };
        if self.retired_for.replace(inputs) != Some(inputs) {
            self.retire_oldest(self.first_needed(zxid, synced_before, bug));
        }
    }

    /// Returns the index of the segment that recovery from a snapshot of `zxid` starts with. Its first batch must be on
    /// stable storage: the log must never lack its beginning.
    fn first_needed(&self, zxid: Zxid, synced_before: u64, bug: InjectedBug) -> usize {
        let may_begin = |first: FirstBatch| (first.restart || first.prev <= zxid) && first.batch < synced_before;
        let begins = |segment: &SegmentStart| segment.first.is_some_and(may_begin);
        let mut begin = self.chain.segments.iter().rposition(begins).unwrap_or(0);
        inject_bug!(bug, ReleaseTooMuch => if zxid > Zxid::ZERO {
            begin = self.chain.segments.len().saturating_sub(1);
        });
        // The mark of a restart is kept as long as the snapshot that the log restarted at.
        let is_needed_mark =
            |segment: &SegmentStart| segment.first.is_some_and(|first| first.restart && first.prev >= zxid);
        if let Some(mark) = self.chain.segments.iter().rposition(is_needed_mark) {
            begin = begin.min(mark);
        }
        begin
    }

    fn retire_oldest(&mut self, count: usize) {
        for SegmentStart { sequence, len, .. } in self.chain.segments.drain(..count) {
            self.retired.push_back((sequence, len));
        }
        if cfg!(debug_assertions) && count > 0 {
            self.invariants();
        }
    }

    /// Notes the first batch of the current segment, if that was wiped at start.
    pub(crate) fn record_first_batch(&mut self, batch: u64, prev: Zxid) {
        let current = self.chain.segments.back_mut().expect("the current segment is in the chain");
        current.first.get_or_insert(FirstBatch { batch, prev, restart: false });
    }

    /// Returns the request to remove a segment that is not kept for reuse.
    pub(crate) fn poll_delete(&mut self, config: &LogConfig) -> Option<LogOp> {
        let &(segment, len) = self.retired.front()?;
        // The last one that has to go becomes the next segment, if one is to be made.
        let is_reused =
            segment == self.unwanted_through && self.permit == Permit::Given && self.chain.blank_len.is_none();
        let is_unwanted = segment <= self.unwanted_through && !(is_reused && len >= self.min_len);
        let is_surplus = self.retired.len() > config.recycle.max(self.segments_per_snapshot);
        (self.unfilled.remove(&segment) || is_unwanted || is_surplus || len != config.segment_bytes).then(|| {
            self.retired.pop_front();
            self.deleting += 1;
            LogOp::Delete { segment }
        })
    }

    pub(crate) fn on_deleted(&mut self) {
        self.deleting -= 1;
    }

    pub(crate) fn is_deleting(&self) -> bool {
        self.deleting > 0 || self.retired.front().is_some_and(|&(segment, _)| segment <= self.unwanted_through)
    }

    pub(crate) fn set_segments_per_snapshot(&mut self, segments: usize) {
        self.segments_per_snapshot = segments;
    }

    /// Frees the space of the segments through this number, which no recovery may need.
    pub(crate) fn delete_through(&mut self, sequence: u64) {
        if sequence > self.unwanted_through
            && let Next::NoSpace { retry_at } = &mut self.next
        {
            *retry_at = Instant::default();
        }
        self.unwanted_through = self.unwanted_through.max(sequence);
        self.retire_oldest(self.chain.segments.partition_point(|segment| segment.sequence <= sequence));
    }

    /// Returns the number and length of each segment, oldest first: the spare ones, then the log.
    pub(crate) fn lengths(&self) -> impl Iterator<Item = (u64, u64)> {
        self.retired.iter().copied().chain(self.chain.segments.iter().map(|segment| (segment.sequence, segment.len)))
    }

    /// Returns the size of all segments, with the next one.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let next = match self.next {
            Next::Preparing { header, .. } | Next::Ready(header) => header.len,
            _ => self.chain.blank_len.unwrap_or(0),
        };
        next + self.lengths().map(|(_, len)| len).sum::<u64>()
    }

    /// Returns the number of segments that are kept for reuse.
    pub(crate) fn spare_count(&self) -> usize {
        self.retired.len()
    }

    /// Returns the last valid transaction of a finished segment, by its index in
    /// [`Segments::lengths`].
    pub(crate) fn end_of(&self, index: usize) -> Option<Zxid> {
        let later = self.chain.segments.iter().skip(index.checked_sub(self.spare_count())? + 1);
        later.filter_map(|segment| Some(segment.first?.prev)).min()
    }

    /// See [`LogWriter::valid_segments`]. `oldest_write` is the offset of the oldest write in flight.
    fn valid_segments(&self, oldest_write: Option<u64>) -> Vec<ValidSegment> {
        let restarts = |segment: &SegmentStart| segment.first.is_some_and(|first| first.restart);
        let from = self.chain.segments.iter().rposition(restarts).unwrap_or(0);
        let valid = |segment: &SegmentStart| {
            let SegmentStart { sequence, len, first } = *segment;
            let current = self.chain.current.filter(|current| current.header.sequence == sequence);
            let final_len = current.map_or(len, |current| oldest_write.unwrap_or(current.offset));
            Some(ValidSegment { sequence, len, prev: first?.prev, final_len })
        };
        self.chain.segments.iter().skip(from).filter_map(valid).collect()
    }

    /// Returns the bytes of segments that hold only transactions after this one. To read from there to the end takes at
    /// least these.
    pub(crate) fn bytes_after(&self, after: Zxid) -> u64 {
        let holds = |segment: &SegmentStart| segment.first.is_some_and(|first| first.prev <= after);
        let first_after = self.chain.segments.iter().rposition(holds).map_or(0, |at| at + 1);
        let used = |segment: &SegmentStart| match &self.chain.current {
            Some(current) if current.header.sequence == segment.sequence => current.offset,
            _ => segment.len,
        };
        self.chain.segments.iter().skip(first_after).map(used).sum()
    }

    /// Returns the transaction after which the segments hold everything; `None` while there is no segment.
    pub(crate) fn reaches_back_to(&self) -> Option<Zxid> {
        let mut firsts = self.chain.segments.iter().filter_map(|segment| segment.first);
        let oldest = firsts.next()?;
        firsts.rfind(|first| first.restart).or(Some(oldest)).map(|first| first.prev)
    }
}

/// A number that no client can guess and that no segment has had before: SplitMix64's finaliser over a random salt.
fn generation(salt: u64, count: u64) -> u64 {
    SplitMix64::new(salt.wrapping_add(count.wrapping_mul(SplitMix64::GAMMA))).next_u64()
}

impl LogWriter {
    /// Returns the segments of the valid log, oldest first. While a reset [is in progress](LogWriter::is_resetting)
    /// they are still the former ones.
    pub(crate) fn valid_segments(&self) -> Vec<ValidSegment> {
        self.segments.valid_segments(self.in_flight.front().map(|write| write.op.offset))
    }

    /// Returns how many of [`Segments::lengths`] a recovery from a snapshot of `zxid` would not read.
    pub(crate) fn segments_before(&self, zxid: Zxid) -> usize {
        self.segments.spare_count() + self.segments.first_needed(zxid, self.synced_before, self.config.bug)
    }
}
