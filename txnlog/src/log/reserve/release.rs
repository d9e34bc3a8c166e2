//! Frees disk space by deleting old snapshots and segments earlier than the retention settings would.

use super::{DATA_DISK, LOG_DISK, Measurement, Phase};
use crate::background::Job;
use crate::driver::Completion;
use crate::log::{Log, LogEvent};
use crate::snapshot::{purge, snapshot_name, verify_copy};
use crate::space::{self, OldSnapshot, RESERVE_SEGMENTS, Release, Shortage};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::sync::Arc;
use std::time::Duration;

/// Shortest time between two warnings about low disk space.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// A new segment leaves 1/N of its size free beyond the snapshot's space, for a write to the audit log or a backup that
/// has passed its own check, but was not measured yet.
const SLACK_DIVISOR: u64 = 8;

/// Reason why old snapshots were not removed to free space.
#[derive(Debug)]
pub enum ReleaseError {
    /// The snapshot that would remain cannot be read. Nothing was removed.
    UnusableBase(String),
    /// The removal has failed, perhaps after some of the files.
    NotRemoved(String),
}

impl Log {
    /// Deletes files that recovery does not need, and requests a snapshot before there are no such files left.
    pub(super) fn free_space(&mut self, now: Instant, shortage: Shortage, measurement: &Measurement) {
        let (numbers, lens): (Vec<u64>, Vec<u64>) = self.writer.segments.lengths().unzip();
        let spare_count = self.writer.segments.spare_count();
        let base = self.verified_snapshot();
        let obsolete_count = base.map_or(spare_count, |base| self.writer.segments_before(base));
        // The purge job would also delete a snapshot that is published while it runs.
        let is_blocked = self.is_publishing_snapshot() || self.purging.is_some();
        let older_snapshots =
            if base.is_some() && !is_blocked { &self.snapshots[..self.snapshots.len() - 1] } else { &[] };
        let plan = |segments: usize| {
            let old = |zxid| OldSnapshot {
                len: measurement.snapshot_len(zxid),
                first_segment: self.writer.segments_before(*zxid),
            };
            space::plan(
                shortage,
                &lens[..if is_blocked { spare_count } else { segments }],
                older_snapshots.iter().map(old),
            )
        };
        // A new segment may take the part of the reserve that is meant for segments, but not the snapshot's.
        let segment = self.log_config.segment_bytes;
        let leaves_snapshot_space =
            |release: &Release| release.shortage.log <= RESERVE_SEGMENTS * segment - segment / SLACK_DIVISOR;
        // The log that is retained for a learner is spared, unless that leaves no space for the next snapshot.
        let for_learner =
            self.retention.kept_after.map(|kept| plan(self.writer.segments_before(kept).min(obsolete_count)));
        let release = for_learner.filter(leaves_snapshot_space).unwrap_or_else(|| plan(obsolete_count));

        // A snapshot is requested once it would free more segments than can still be deleted without it.
        let cuts_retention = release.segments > spare_count || release.snapshots > 0 || release.shortage.total() > 0;
        let needs_log_space = release.segments > spare_count || release.shortage.log > 0;
        let still_deletable = obsolete_count - release.segments;
        let freed_by_snapshot = lens.len().saturating_sub(obsolete_count + 1);
        let wants_snapshot =
            needs_log_space && still_deletable < freed_by_snapshot && now >= self.reserve.snapshots_paused_until;
        let after_newest = self.snapshots.last().map_or(Zxid::ZERO, |newest| Zxid(newest.0 + 1));
        let wanted = if wants_snapshot {
            self.writer.segments.end_of(obsolete_count).map(|end| end.max(after_newest))
        } else {
            None
        };
        let allows_segment = leaves_snapshot_space(&release) || wanted.is_none() && !is_blocked;
        self.reserve.wanted_snapshot = wanted;
        self.reserve.has_requested_snapshot = false;
        if cuts_retention {
            self.warn_of_shortage(now, shortage);
        }

        let through = numbers[..release.segments].last().copied();
        if release.segments > spare_count || release.snapshots > 0 {
            self.reserve.dropped_snapshots = self.snapshots.drain(..release.snapshots).collect();
            self.reserve.phase = Phase::Releasing { through, allows_segment };
            self.start_release();
        } else {
            self.delete_segments(through, allows_segment);
        }
    }

    fn verified_snapshot(&self) -> Option<Zxid> {
        self.reserve.verified.filter(|verified| self.snapshots.last() == Some(verified))
    }

    /// Starts the job that precedes the deletion of segments: it removes the snapshots that are no longer listed.
    fn start_release(&self) {
        // The newest snapshot may be weeks old. It is verified again before files that recovery could fall back on are
        // deleted.
        let has_fallback = !self.reserve.dropped_snapshots.is_empty() || self.reaches_back_to() == Some(Zxid::ZERO);
        let base = if has_fallback { self.verified_snapshot().map(snapshot_name) } else { None };
        let (disk, kept, bug) = (Arc::clone(&self.dirs.data), self.snapshots.clone(), self.log_config.bug);
        let job = Job::once("purge", Arc::clone(&self.completions), move || {
            let checked = base.map_or(Ok(()), |base| verify_copy(&*disk, &base));
            Completion::Released(match checked {
                Ok(()) => {
                    purge::remove_all_except(&*disk, &kept, bug).map_err(|e| ReleaseError::NotRemoved(e.to_string()))
                }
                Err(error) => Err(ReleaseError::UnusableBase(error.to_string())),
            })
        });
        if let Err(e) = self.background.start(job) {
            self.completions
                .push(Completion::Released(Err(ReleaseError::NotRemoved(format!("starting a thread: {e}")))));
        }
    }

    pub(in crate::log) fn on_released(&mut self, result: Result<(), ReleaseError>, events: &mut Vec<LogEvent>) {
        let Phase::Releasing { through, allows_segment } = std::mem::take(&mut self.reserve.phase) else { return };
        let dropped_snapshots = std::mem::take(&mut self.reserve.dropped_snapshots);
        match result {
            Ok(()) if self.verified_snapshot().is_some() => self.delete_segments(through, allows_segment),
            Ok(()) => self.schedule_measurement(),
            Err(ReleaseError::NotRemoved(error)) => {
                tracing::warn!(error, "cannot remove the files that the snapshot made obsolete");
                self.writer.segments.allow_next();
            }
            Err(ReleaseError::UnusableBase(error)) => {
                tracing::error!(
                    error,
                    "the newest snapshot is missing or corrupt: taking a new one before older files are deleted"
                );
                self.snapshots.splice(..0, dropped_snapshots);
                if let Some(base) = self.reserve.verified.take() {
                    self.forget_snapshot(base);
                }
                self.schedule_measurement();
                events.push(LogEvent::SnapshotNeeded);
            }
        }
    }

    fn delete_segments(&mut self, through: Option<u64>, allows_segment: bool) {
        if let Some(through) = through {
            self.writer.segments.delete_through(through);
        }
        if allows_segment {
            self.writer.segments.allow_next();
        }
    }

    fn warn_of_shortage(&mut self, now: Instant, shortage: Shortage) {
        let (dir, disk) = if shortage.log > 0 { (&self.dirs.log, LOG_DISK) } else { (&self.dirs.data, DATA_DISK) };
        let Some(disk) = self.reserve.disks[disk] else { return };
        if now < self.reserve.next_warning_at {
            return;
        }
        self.reserve.next_warning_at = now.plus(WARNING_INTERVAL);
        tracing::warn!(
            dir = dir.describe(""),
            free_bytes = disk.space.free,
            reserve_bytes = disk.reserve,
            "disk space is low: old snapshots and transaction logs are deleted earlier than the autopurge settings ask \
             for. Enlarge the disk, or move other files away; backups, audit logs and *.damaged files are not deleted"
        );
    }
}
