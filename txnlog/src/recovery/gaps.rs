//! Divides a log at its gaps, so that tools can read each contiguous part. A server only uses the last one. Gaps come
//! from corruption, and from copying a server's files into the same directory again after it has purged some.

use super::scan::{Found, Scanner};
use super::seek::seek;
use super::{Candidate, Recovery};
use crate::format::{BatchHeader, BatchKind};
use crate::snapshot::{FileHead, Origin};
use ringkeeper_protocol::ids::Zxid;
use std::ops::Range;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gap {
    /// Number of the segment in which the log continues.
    pub next_segment: u64,
    pub description: String,
    /// False if only whole files are missing.
    pub is_corruption: bool,
}

impl Recovery {
    /// Returns the gaps, oldest first. `checks_ends` also finds segments that were copied before they were full, with
    /// some dozen reads of each.
    pub fn gaps(&self, checks_ends: bool) -> Vec<Gap> {
        let (mut gaps, mut previous) = (Vec::new(), None);
        for (index, segment) in self.segments.iter().enumerate() {
            let Some(first) = &segment.first_batch else { continue };
            let from = previous.unwrap_or(0);
            let erased = self.segments[from..index].iter().find(|segment| segment.is_erased());
            let lost = erased.and_then(|segment| Some((segment.header_fault.as_ref()?.to_string(), true)));
            let found = lost.or_else(|| self.gap_between(previous?, index, first, checks_ends));
            let next_segment = segment.sequence();
            gaps.extend(found.map(|(description, is_corruption)| Gap { next_segment, description, is_corruption }));
            previous = Some(index);
        }
        gaps
    }

    /// Describes a gap between two segments with batches. `next` is the first batch of the later one.
    fn gap_between(&self, before: usize, after: usize, next: &BatchHeader, checks_end: bool) -> Option<(String, bool)> {
        let follows = |index: &usize| self.segments[index - 1].sequence() + 1 == self.segments[*index].sequence();
        if let Some(index) = (before + 1..=after).find(|index| !follows(index)) {
            return Some((self.describe_gap(index), false));
        }
        // A server deletes its earlier snapshots when it installs one, so only a copy has both.
        let precedes = |candidate: &Candidate| candidate.zxid < next.prev && candidate.head.is_ok();
        if next.kind == BatchKind::Restart {
            let description = format!("the server has replaced its log by a snapshot at {}", next.prev);
            return self.snapshots.iter().any(precedes).then_some((description, false));
        }
        let segment = &self.segments[before];
        let mut expected = seek(segment, segment.first_batch.as_ref().filter(|_| checks_end)?, Zxid(u64::MAX));
        let mut scanner = Scanner::new(segment, self.log_config.bug);
        while let Found::Batch(header, _) = scanner.read(expected) {
            expected.offset += header.padded_len();
            (expected.sequence, expected.last) = (header.sequence + 1, header.last);
        }
        let description = format!("{} ends early, with transaction {}", segment.name, expected.last);
        (expected.sequence < next.sequence).then_some((description, true))
    }

    /// Leaves out the segments with other numbers, and the snapshots that were taken after these ones.
    pub fn keep_only(&mut self, numbers: Range<u64>) {
        let index_of = |number| self.segments.partition_point(|segment| segment.sequence() < number);
        let (start, end) = (index_of(numbers.start), index_of(numbers.end));
        if let Some(next) = self.segments[end..].iter().find_map(|segment| segment.first_batch) {
            self.valid_limit = self.valid_through(end.saturating_sub(1));
            self.segments.truncate(end);
            // The files of the gap itself.
            while self.segments.pop_if(|segment| segment.first_batch.is_none()).is_some() {}
            let mut snapshots = std::mem::take(&mut self.snapshots);
            let belongs = |head: &FileHead| {
                head.log_batch < next.sequence && (head.origin == Origin::Local || self.restarted_since(head.log_batch))
            };
            snapshots.retain(|snapshot| snapshot.head.as_ref().is_ok_and(belongs));
            snapshots.iter_mut().for_each(|snapshot| snapshot.is_invalidated = snapshot.zxid > self.valid_limit);
            self.snapshots = snapshots;
            self.recorded_segments.clear();
            self.recorded_stop = None;
            self.mark_invalidated_snapshots();
        }
        // The earlier segments count as lost: the snapshots that their markers refer to are still listed.
        for segment in self.segments.iter_mut().take(start) {
            (segment.first_batch, segment.is_lost) = (None, true);
        }
    }
}
