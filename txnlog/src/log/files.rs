//! Detects that another process has deleted files of the running log, and has them replaced.

use super::{Log, LogEvent};
use crate::background::Job;
use crate::driver::Completion;
use crate::inventory::Listing;
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct FileCheck {
    /// Time of the next listing of the directories.
    pub(super) check_at: Instant,
    /// Files that should exist, while the directories are being listed.
    expected: Option<Listing>,
    /// Numbers of segments that were removed, each reported once.
    removed_segments: BTreeSet<u64>,
    /// Newest transaction that the removed segments may have held. A snapshot has to reach it.
    lost_through: Option<Zxid>,
}

impl FileCheck {
    pub(super) fn new(now: Instant) -> FileCheck {
        FileCheck { check_at: now, ..FileCheck::default() }
    }

    /// Returns true if no job is running. A job keeps the directories locked.
    pub(super) fn is_idle(&self) -> bool {
        self.expected.is_none()
    }
}

impl Log {
    /// Starts a listing of the directories, if one is due.
    pub(super) fn check_files(&mut self, now: Instant) {
        let Some(interval) = self.log_config.file_check_interval else { return };
        if now < self.file_check.check_at {
            return;
        }
        self.file_check.check_at = now.plus(interval);
        if self.file_check.expected.is_some() {
            return;
        }
        let segments =
            self.writer.segments.files().filter(|file| !self.file_check.removed_segments.contains(file)).collect();
        let snapshots = self.snapshots.iter().copied().collect();
        let (log, data) = (Arc::clone(&self.dirs.log), Arc::clone(&self.dirs.data));
        let job = Job::once("files", Arc::clone(&self.completions), move || {
            Completion::Listing(Listing::scan_or_recreate(&*log, &*data).map_err(|error| error.to_string()))
        });
        // If the job cannot start, the check is repeated after the interval.
        self.file_check.expected =
            self.background.start(job).is_ok().then_some(Listing { segments, snapshots, has_epoch_record: true });
    }

    /// Rewrites a missing epoch record, and requests a snapshot if segments or snapshots are missing.
    pub(super) fn on_listing(&mut self, found: Result<Listing, String>, events: &mut Vec<LogEvent>) {
        let expected = self.file_check.expected.take().expect("a listing was started");
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                let (log, data) = (self.dirs.log.describe(""), self.dirs.data.describe(""));
                tracing::error!(error, log, data, "cannot read the data directories of this running server");
                return;
            }
        };
        if !found.has_epoch_record && self.saving.is_idle() {
            self.save_epochs(self.epochs);
        }
        // The log itself may have deleted obsolete files since the listing was started.
        let still_needed: BTreeSet<u64> = self.writer.segments.files().collect();
        let segments: Vec<u64> = expected
            .segments
            .difference(&found.segments)
            .copied()
            .filter(|segment| still_needed.contains(segment))
            .collect();
        let snapshots: Vec<Zxid> = expected
            .snapshots
            .difference(&found.snapshots)
            .copied()
            .filter(|zxid| self.snapshots.contains(zxid))
            .collect();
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
            self.file_check.removed_segments.insert(segment);
        }
        self.file_check.lost_through = Some(self.writer.written());
        events.push(LogEvent::SnapshotNeeded);
    }

    /// Requests another snapshot if this one was started too early to hold all that the removed files held.
    pub(super) fn request_snapshot_if_uncovered(&mut self, snapshot: Zxid, events: &mut Vec<LogEvent>) {
        if let Some(through) = self.file_check.lost_through {
            if snapshot < through {
                events.push(LogEvent::SnapshotNeeded);
            } else {
                self.file_check.lost_through = None;
            }
        }
    }
}
