//! Purges the snapshots and segments that a new snapshot has made obsolete.

use super::{Log, LogEvent};
use crate::background::Job;
use crate::driver::Completion;
use crate::snapshot::purge;
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::sync::Arc;

impl Log {
    /// Starts the job that deletes the snapshots that are obsolete now that there is one of `zxid`.
    pub(super) fn start_purge(&mut self, now: Instant, zxid: Zxid) {
        self.retention.on_snapshot_taken(now, &self.snapshots, &self.snapshot_config);
        let plan = self.retention.plan(&self.snapshots, &self.snapshot_config);
        self.snapshots.retain(|snapshot| !plan.snapshots.contains(snapshot));
        self.purging = Some(zxid);
        let (disk, bug) = (Arc::clone(&self.dirs.data), self.log_config.bug);
        let kept = self.snapshots.clone();
        let job = Job::once("purge", Arc::clone(&self.completions), move || {
            Completion::Purged(purge::remove_all_except(&*disk, &kept, bug).map_err(|e| e.to_string()))
        });
        if let Err(e) = self.background.start(job) {
            self.completions.push(Completion::Purged(Err(format!("starting a thread: {e}"))));
        }
    }

    pub(super) fn on_purged(&mut self, result: Result<(), String>, events: &mut Vec<LogEvent>) {
        let Some(zxid) = self.purging.take() else { return };
        match result {
            Ok(()) => self.release_unneeded(),
            // No segments are released either. The purge is retried after the next snapshot.
            Err(error) => {
                tracing::warn!(%zxid, error, "cannot remove the files that the snapshot made obsolete")
            }
        }
        self.request_snapshot_if_uncovered(zxid, events);
        events.push(LogEvent::SnapshotDone { zxid });
    }

    /// Releases the part of the log that no kept snapshot needs.
    pub(super) fn release_unneeded(&mut self) {
        let plan = self.retention.plan(&self.snapshots, &self.snapshot_config);
        self.retention.unneeded_through = plan.log_through;
        self.writer.release_through(self.retention.releasable());
    }

    /// Keeps the transactions after `zxid` for a learner, as far as the log still has them, until the next call. They
    /// may still be deleted if disk space is low. `None` means that no learner needs any.
    pub fn keep_after(&mut self, zxid: Option<Zxid>) {
        if std::mem::replace(&mut self.retention.kept_after, zxid) != zxid {
            self.has_work = true;
            self.writer.release_through(self.retention.releasable());
        }
    }
}
