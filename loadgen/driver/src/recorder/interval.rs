//! What one event loop has counted in up to one second.

use super::counts::Counts;
use super::window::Phase;
use crate::engine::Nanos;
use crate::times::Times;
use serde::{Deserialize, Serialize};

/// Counts of one thread in one interval.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Interval {
    pub phase: Phase,
    /// Index of the interval within its phase.
    pub index: u32,
    pub from: Nanos,
    pub to: Nanos,
    /// Replies that arrived in the interval, including errors. Pings count only where they are recorded.
    pub completed: u64,
    /// Those of them that have an error code.
    pub failed: u64,
    /// Watch events that arrived in the interval.
    pub events: u64,
    /// Counts by kind, in the order in which the kinds were given to the recorder.
    pub kinds: Vec<Counts>,
}

impl Interval {
    pub fn new(kinds: usize, open_loop: bool) -> Interval {
        let counts = Counts { service: open_loop.then(Times::default), ..Counts::default() };
        let kinds = vec![counts; kinds];
        Interval { phase: Phase::Warmup, index: 0, from: 0, to: 0, completed: 0, failed: 0, events: 0, kinds }
    }

    /// Converts the times to another clock, on which the instant `old_origin` is `new_origin`.
    pub fn move_origin(&mut self, old_origin: Nanos, new_origin: Nanos) {
        self.from = self.from.saturating_sub(old_origin) + new_origin;
        self.to = self.to.saturating_sub(old_origin) + new_origin;
    }

    /// Resets the counts, and keeps the histograms for reuse.
    pub fn clear(&mut self) {
        self.completed = 0;
        self.failed = 0;
        self.events = 0;
        self.kinds.iter_mut().for_each(Counts::clear);
    }
}
