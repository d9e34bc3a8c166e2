//! Determines from the first batch of each segment which parts of the log are valid and contiguous.

use super::Recovery;
use super::segment_file::Segment;
use crate::format::{BatchKind, segment_name};
use ringkeeper_protocol::ids::Zxid;

impl Recovery {
    /// Returns true if any segment begins with a batch.
    pub(super) fn has_batches(&self) -> bool {
        self.segments.iter().any(|segment| segment.first_batch.is_some())
    }

    /// Returns the highest zxid that is still valid in the segments through `index`, given the truncations and restarts
    /// after them. Without any, this is the highest possible zxid.
    pub(super) fn valid_through(&self, index: usize) -> Zxid {
        let first_batches = self.segments[index + 1..].iter().filter_map(|segment| segment.first_batch.as_ref());
        let limits = first_batches
            .filter(|batch| matches!(batch.kind, BatchKind::Cut | BatchKind::Restart))
            .map(|batch| batch.prev);
        limits.min().unwrap_or(Zxid(u64::MAX))
    }

    /// Index of the first segment after the last gap between their numbers, if there is one.
    pub(super) fn index_after_gap(&self) -> Option<usize> {
        let gap = self.segments.windows(2).rposition(|pair| pair[0].sequence() + 1 != pair[1].sequence());
        gap.map(|before| before + 1)
    }

    /// Describes the gap before the segment of this index.
    pub(super) fn describe_gap(&self, after_gap: usize) -> String {
        let (before, after) = (&self.segments[after_gap - 1], &self.segments[after_gap]);
        let (first, last) = (segment_name(before.sequence() + 1), segment_name(after.sequence() - 1));
        format!("transaction log files are missing, {first} to {last}")
    }

    /// Index of the segment to start reading in for a state at `base`: the last one that begins at or before it, if
    /// none is missing after it.
    pub(super) fn replay_start_index(&self, base: Zxid) -> Option<usize> {
        let first_usable = self.restart_index().max(self.index_after_gap().unwrap_or(0));
        let usable = |(i, segment): &(usize, &Segment)| {
            *i >= first_usable && segment.first_batch.as_ref().is_some_and(|batch| batch.prev <= base)
        };
        self.segments.iter().enumerate().filter(usable).map(|(i, _)| i).next_back()
    }

    /// Index of the segment that the valid log starts with.
    pub(super) fn restart_index(&self) -> usize {
        let restarts =
            |segment: &Segment| segment.first_batch.as_ref().is_some_and(|batch| batch.kind == BatchKind::Restart);
        self.segments.iter().rposition(restarts).unwrap_or(0)
    }

    /// Returns true if the log has a restart marker with this batch number or a later one.
    pub(super) fn restarted_since(&self, sequence: u64) -> bool {
        let mut first_batches = self.segments.iter().filter_map(|segment| segment.first_batch.as_ref());
        first_batches.any(|batch| batch.kind == BatchKind::Restart && batch.sequence >= sequence)
    }
}
