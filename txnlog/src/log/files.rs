//! Files of a running log: records which segments exist, and notices files that were removed from outside.

use super::{Log, LogEvent};
use crate::background::Job;
use crate::driver::Completion;
use crate::inventory::{self, EnteredSegment, Listing};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Files {
    /// The log's newest segments, as the data directory names them.
    entered: Vec<EnteredSegment>,
    /// Number of the last segment in that record, or in the one that is being written.
    last_recorded: u64,
    /// A job is writing the record.
    recording: bool,
    /// Time of the next listing of the directories.
    pub(super) check_at: Instant,
    /// Files that should exist, while the directories are being listed.
    expected: Option<Listing>,
    /// Numbers of segments that were removed, each reported once.
    removed: BTreeSet<u64>,
    /// Newest transaction that the removed segments may have held. A snapshot has to reach it.
    uncovered: Option<Zxid>,
}

impl Files {
    pub(super) fn new(entered: Vec<EnteredSegment>, now: Instant) -> Files {
        Files { entered, check_at: now, ..Files::default() }
    }

    /// Returns true if no job is running. A job keeps the directories locked.
    pub(super) fn is_idle(&self) -> bool {
        !self.recording && self.expected.is_none()
    }
}

impl Log {
    /// Records the segment that the log entered last, and lists the directories when that is due.
    pub(super) fn watch_files(&mut self, now: Instant) {
        if let Some(segment) = self.writer.segments.newest().filter(|newest| newest.segment != self.files.last_recorded)
            && !self.files.recording
        {
            inventory::add_segment(&mut self.files.entered, segment);
            self.files.last_recorded = segment.segment;
            let (disk, entered) = (Arc::clone(&self.dirs.data), self.files.entered.clone());
            let job = Job::once("segments", Arc::clone(&self.completions), move || {
                // The record only helps to detect deleted files, so this failure loses no data.
                if let Err(error) = inventory::save(&*disk, &entered) {
                    tracing::debug!(%error, "cannot write the list of transaction log segments");
                }
                Completion::Recorded
            });
            // If the job cannot start, this segment is recorded together with the next one.
            self.files.recording = self.background.start(job).is_ok();
        }
        let Some(interval) = self.log_config.file_check_interval else { return };
        if now < self.files.check_at {
            return;
        }
        self.files.check_at = now.plus(interval);
        if self.files.expected.is_some() {
            return;
        }
        let segments = self.writer.segments.files().filter(|file| !self.files.removed.contains(file)).collect();
        let snapshots = self.snapshots.iter().copied().collect();
        let (log, data) = (Arc::clone(&self.dirs.log), Arc::clone(&self.dirs.data));
        let job = Job::once("files", Arc::clone(&self.completions), move || {
            Completion::Listing(Listing::scan_or_recreate(&*log, &*data).map_err(|error| error.to_string()))
        });
        // If the job cannot start, the check is repeated after the interval.
        self.files.expected =
            self.background.start(job).is_ok().then_some(Listing { segments, snapshots, epochs: true });
    }

    pub(super) fn on_segments_recorded(&mut self) {
        self.files.recording = false;
    }

    /// Requests a new snapshot if files were removed that the next start would need.
    pub(super) fn on_listing(&mut self, found: Result<Listing, String>, events: &mut Vec<LogEvent>) {
        let expected = self.files.expected.take().expect("the directories were looked at");
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                let (log, data) = (self.dirs.log.describe(""), self.dirs.data.describe(""));
                tracing::error!(error, log, data, "cannot read the data directories of this running server");
                return;
            }
        };
        if !found.epochs && self.saving.is_idle() {
            self.start_saving(self.epochs);
        }
        // Some may have become obsolete meanwhile.
        let still_needed: BTreeSet<u64> = self.writer.segments.files().collect();
        let segments: Vec<u64> = expected
            .segments
            .difference(&found.segments)
            .copied()
            .filter(|segment| still_needed.contains(segment))
            .collect();
        let snapshots: Vec<Zxid> = expected.snapshots.difference(&found.snapshots).copied().collect();
        let snapshots: Vec<Zxid> = snapshots.into_iter().filter(|zxid| self.snapshots.contains(zxid)).collect();
        if segments.is_empty() && snapshots.is_empty() {
            return;
        }
        tracing::error!(
            ?segments,
            ?snapshots,
            log = self.dirs.log.describe(""),
            data = self.dirs.data.describe(""),
            "data files were deleted while this server was running; taking a new snapshot to replace them"
        );
        self.snapshots.retain(|zxid| !snapshots.contains(zxid));
        for segment in segments {
            self.writer.segments.mark_lost(segment);
            self.files.removed.insert(segment);
        }
        self.files.uncovered = Some(self.writer.written());
        events.push(LogEvent::SnapshotNeeded);
    }

    /// Requests another snapshot if this one was begun too early to hold all that the removed files held.
    pub(super) fn cover_removed(&mut self, snapshot: Zxid, events: &mut Vec<LogEvent>) {
        if let Some(through) = self.files.uncovered {
            if snapshot < through {
                events.push(LogEvent::SnapshotNeeded);
            } else {
                self.files.uncovered = None;
            }
        }
    }
}
