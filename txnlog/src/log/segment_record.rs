//! Keeps the data directory's record of the newest segments up to date, so that recovery notices if they are missing.

use super::Log;
use crate::background::Job;
use crate::driver::Completion;
use crate::inventory::{self, RecordedSegment, RecordedStop};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct SegmentRecord {
    /// The newest segments that the log has written to, oldest first.
    segments: Vec<RecordedSegment>,
    /// The newest segment, and the stop, that this process has recorded last.
    last_recorded: Option<(u64, Option<RecordedStop>)>,
    /// True while a job writes the record.
    is_saving: bool,
}

impl SegmentRecord {
    pub(super) fn new(segments: Vec<RecordedSegment>) -> SegmentRecord {
        SegmentRecord { segments, last_recorded: None, is_saving: false }
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.is_saving
    }
}

impl Log {
    /// Saves the record in the background if the log has moved to a new segment, or has finished.
    pub(super) fn record_newest_segment(&mut self) {
        let Some(segment) = self.writer.segments.newest() else { return };
        let stop = (self.writer.is_finishing() && self.writer.is_finished())
            .then(|| RecordedStop { next_batch: self.writer.durable_before(), last: self.writer.stable() });
        if self.segment_record.last_recorded == Some((segment.segment, stop)) || self.segment_record.is_saving {
            return;
        }
        inventory::add_segment(&mut self.segment_record.segments, segment);
        self.segment_record.last_recorded = Some((segment.segment, stop));
        let (disk, segments) = (Arc::clone(&self.dirs.data), self.segment_record.segments.clone());
        let job = Job::once("segments", Arc::clone(&self.completions), move || {
            // The record only helps to detect deleted files, so this failure loses no data.
            if let Err(error) = inventory::save(&*disk, &segments, stop) {
                tracing::debug!(%error, "cannot write the list of transaction log segments");
            }
            Completion::Recorded
        });
        // If the job cannot start, this segment is recorded together with the next one.
        self.segment_record.is_saving = self.background.start(job).is_ok();
    }

    pub(super) fn on_segments_recorded(&mut self) {
        self.segment_record.is_saving = false;
    }
}
