//! Determines from the first batch of each segment which parts of the log are valid and contiguous.

use super::Recovery;
use super::segment_file::Segment;
use crate::format::{BatchKind, segment_name};
use ringkeeper_protocol::ids::Zxid;

impl Recovery {
    /// Returns the highest zxid that is still valid in the segments through `index`, given the truncations and restarts
    /// after them. Without any, this is the highest possible zxid.
    pub(super) fn valid_through(&self, index: usize) -> Zxid {
        let marks = self.segments[index + 1..].iter().filter_map(|s| s.first.as_ref());
        let cuts = marks.filter(|b| matches!(b.kind, BatchKind::Cut | BatchKind::Restart)).map(|b| b.prev);
        cuts.min().unwrap_or(Zxid(u64::MAX))
    }

    /// Index of the first segment after the last gap between their numbers, if there is one.
    pub(super) fn index_after_gap(&self) -> Option<usize> {
        let gap = self.segments.windows(2).rposition(|pair| pair[0].sequence() + 1 != pair[1].sequence());
        gap.map(|before| before + 1)
    }

    /// Names the gap before the segment of this index.
    pub(super) fn describe_gap(&self, after_gap: usize) -> String {
        let (before, after_gap) = (&self.segments[after_gap - 1], &self.segments[after_gap]);
        let (first, last) = (segment_name(before.sequence() + 1), segment_name(after_gap.sequence() - 1));
        format!("transaction log files are missing, {first} to {last}")
    }

    /// Index of the segment to start reading in for a state at `base`: the last one that begins at or before it, if
    /// none is missing after it.
    pub(super) fn start_for(&self, base: Zxid) -> Option<usize> {
        let first_usable = self.restart_index().max(self.index_after_gap().unwrap_or(0));
        let usable =
            |(i, s): &(usize, &Segment)| *i >= first_usable && s.first.as_ref().is_some_and(|b| b.prev <= base);
        self.segments.iter().enumerate().filter(usable).map(|(i, _)| i).next_back()
    }

    /// Index of the segment that the valid log starts with.
    pub(super) fn restart_index(&self) -> usize {
        let restarts = |s: &Segment| s.first.as_ref().is_some_and(|b| b.kind == BatchKind::Restart);
        self.segments.iter().rposition(restarts).unwrap_or(0)
    }

    /// Returns true if the log was discarded for a snapshot with that batch or a later one.
    pub(super) fn restarted_after(&self, batch: u64) -> bool {
        let mut first = self.segments.iter().filter_map(|s| s.first.as_ref());
        first.any(|b| b.kind == BatchKind::Restart && b.sequence >= batch)
    }
}
