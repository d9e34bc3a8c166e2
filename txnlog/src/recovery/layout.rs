//! Determines from the first batch of each segment which parts of the log are valid and contiguous.

use super::Recovery;
use super::segment_file::Segment;
use crate::error::Corruption;
use crate::format::{BatchHeader, BatchKind, segment_name};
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
        limits.fold(self.valid_limit, Zxid::min)
    }

    /// Index of the first segment after the last missing or lost one, if there is one.
    pub(super) fn index_after_gap(&self) -> Option<usize> {
        let is_gap = |pair: &[Segment]| pair[0].is_lost || pair[0].sequence() + 1 != pair[1].sequence();
        self.segments.windows(2).rposition(is_gap).map(|before| before + 1)
    }

    /// Returns the corruption of the newest segment whose header and first batch are lost.
    pub fn lost_segment(&self) -> Option<&Corruption> {
        self.segments.iter().rev().find_map(Segment::loss)
    }

    /// Returns the first batch after the newest lost segment.
    pub(super) fn batch_after_lost_segment(&self) -> Option<&BatchHeader> {
        let lost = self.segments.iter().rposition(|segment| segment.is_lost)?;
        self.segments[lost..].iter().find_map(|segment| segment.first_batch.as_ref())
    }

    /// Describes the gap before the segment of this index.
    pub(super) fn describe_gap(&self, after_gap: usize) -> String {
        let (before, after) = (&self.segments[after_gap - 1], &self.segments[after_gap]);
        if let Some(corruption) = before.loss() {
            return corruption.to_string();
        }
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

    /// Returns true if the log has a restart marker with this batch number or a later one, or had one in a lost segment:
    /// no batch is written between an installed snapshot and its marker.
    pub(super) fn restarted_since(&self, sequence: u64) -> bool {
        let mut first_batches = self.segments.iter().filter_map(|segment| segment.first_batch.as_ref());
        first_batches.any(|batch| batch.kind == BatchKind::Restart && batch.sequence >= sequence)
            || self.batch_after_lost_segment().is_some_and(|batch| batch.sequence > sequence)
    }
}
