//! Transactions that are logged and not applied yet. Committed ones are applied within a budget per iteration, so that
//! the tree may be behind what is known to be committed.

use crate::frame::{Frame, FrameBatch};
use crate::ids::{Instant, Zxid};
use crate::invariant::{Violation, require};
use crate::memory::MAX_WINDOW;
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

/// See [`Backlog::is_overfull`]. It holds a batch of the usual size, however little memory is left.
const MIN_CAPACITY: usize = 2 << 20;
/// Time for which a leader may be behind before it stops preparing until it has caught up.
const LEADER_LAG_MAX: Duration = Duration::from_millis(100);
/// Time for which a follower may be behind before its clients are better off elsewhere.
const FOLLOWER_LAG_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Backlog {
    batches: VecDeque<Arc<FrameBatch>>,
    /// Position of the next frame in the first batch.
    at: usize,
    bytes: usize,
    /// See [`MemoryLimits::learner_window`](crate::memory::MemoryLimits::learner_window).
    pub window: usize,
    committed: Zxid,
    /// A time at which a step left committed transactions unapplied, and the newest of them.
    behind: Option<(Instant, Zxid)>,
    /// Rises whenever the log is truncated or restarted.
    generation: u32,
}

impl Backlog {
    pub fn new(tail: Vec<Arc<FrameBatch>>) -> Backlog {
        let bytes = tail.iter().map(|batch| batch.as_bytes().len()).sum();
        Backlog {
            batches: tail.into(),
            at: 0,
            bytes,
            window: MAX_WINDOW,
            committed: Zxid::ZERO,
            behind: None,
            generation: 0,
        }
    }

    /// Drops everything, because the log begins again behind an installed snapshot.
    pub fn restart(&mut self) {
        *self = Backlog { generation: self.generation + 1, window: self.window, ..Backlog::new(Vec::new()) };
    }

    pub fn generation(&self) -> u32 {
        self.generation
    }

    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true if committed transactions must be applied whatever the budget. Nothing else slows the leader down
    /// for a follower that applies more slowly than it logs, so this bounds the follower's memory.
    pub fn is_overfull(&self) -> bool {
        self.bytes > MIN_CAPACITY.max(2 * self.window)
    }

    pub fn append(&mut self, batch: Arc<FrameBatch>) {
        self.bytes += batch.as_bytes().len();
        self.batches.push_back(batch);
    }

    /// Drops everything after `to`.
    pub fn truncate(&mut self, to: Zxid) {
        self.generation += 1;
        while self.batches.back().is_some_and(|batch| batch.prev() >= to) {
            self.batches.pop_back();
        }
        if let Some(last) = self.batches.back_mut()
            && last.last() > to
        {
            *last = last.through(to).expect("the batch begins before the cut");
        }
        self.bytes = self.batches.iter().map(|batch| batch.as_bytes().len()).sum();
        self.advance(0);
    }

    pub fn commit(&mut self, through: Zxid) {
        self.committed = through;
    }

    pub fn committed(&self) -> Zxid {
        self.committed
    }

    /// Returns the first batch, and the position of its next frame.
    pub fn front(&self) -> Option<(&Arc<FrameBatch>, usize)> {
        self.batches.front().map(|batch| (batch, self.at))
    }

    /// Returns all frames. Those of the first batch may be applied already.
    pub fn frames(&self) -> impl Iterator<Item = Frame<'_>> {
        self.batches.iter().flat_map(|batch| batch.frames())
    }

    /// Moves past a frame of `bytes` bytes.
    pub fn advance(&mut self, bytes: usize) {
        self.at += bytes;
        if let Some(batch) = self.batches.pop_front_if(|batch| self.at == batch.as_bytes().len()) {
            (self.at, self.bytes) = (0, self.bytes - batch.as_bytes().len());
        }
    }

    /// Returns true if the next frame is committed.
    pub fn has_committed(&self) -> bool {
        let is_committed =
            |(batch, at): (&Arc<FrameBatch>, usize)| Frame::trusted(&batch.as_bytes()[at..]).zxid() <= self.committed;
        self.front().is_some_and(is_committed)
    }

    /// Notes how far a step has got. A leader counts as behind until it has applied everything committed; a follower,
    /// whose leader does not wait, only until it has applied what was committed when it fell behind.
    pub fn note_lag(&mut self, now: Instant, applied: Zxid, leads: bool) {
        let earlier = self.behind.filter(|(_, through)| leads || applied < *through);
        self.behind = self.has_committed().then(|| earlier.unwrap_or((now, self.committed)));
    }

    pub fn holds_back_proposals(&self, now: Instant) -> bool {
        self.behind.is_some_and(|(since, _)| now.since(since) > LEADER_LAG_MAX)
    }

    pub fn is_stale(&self, now: Instant) -> bool {
        self.behind.is_some_and(|(since, _)| now.since(since) > FOLLOWER_LAG_MAX)
    }

    pub fn invariants(&self) -> Result<(), Violation> {
        let lengths = || self.batches.iter().map(|batch| batch.as_bytes().len());
        require(self.bytes == lengths().sum(), "the bytes of the backlog are counted")?;
        require(self.at < lengths().next().unwrap_or(1), "a batch leaves the backlog with its last frame")
    }
}
