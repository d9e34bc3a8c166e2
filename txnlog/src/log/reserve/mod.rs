//! Maintains the [reserve of disk space](crate::space) of a running log. The disks are measured before each segment,
//! after each snapshot, and after a write that found no space. If space is short, the next segment waits while
//! `release` frees some.

mod history;
mod measurement;
mod release;

pub use measurement::Measurement;
pub use release::ReleaseError;

use super::{Log, LogEvent};
use crate::background::Job;
use crate::disk::Space;
use crate::driver::Completion;
use crate::format::BLOCK;
use crate::snapshot::purge;
use crate::space::{DiskUse, Quota, RESERVE_SEGMENTS, Shortage};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::sync::Arc;
use std::time::Duration;

/// Interval of the measurements of an idle log, and pause after a failed snapshot, in units of
/// `LogConfig::retry_after`.
const LONG_PAUSE_FACTOR: u32 = 10;
// Indexes into `Reserve::disks`.
const LOG_DISK: usize = 0;
const DATA_DISK: usize = 1;
/// Allowance for the header of a snapshot file, and for its padded end.
const SNAPSHOT_OVERHEAD_BYTES: u64 = 2 * BLOCK as u64;

/// What needs disk space. Each is retried when it finds none.
#[derive(Clone, Copy, Debug)]
pub(super) enum Allocation {
    Batch,
    Segment,
    Snapshot,
    EpochRecord,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// From `overdue_at` on, segments are made without the result: a stalled data disk must not stop the log.
    Measuring { overdue_at: Instant },
    /// Old snapshots are being removed. The segments through this number, if any, are deleted next. If
    /// `allows_segment` is set, the log may then create its next segment.
    Releasing { through: Option<u64>, allows_segment: bool },
}

#[derive(Debug, Default)]
pub(super) struct Reserve {
    phase: Phase,
    /// The snapshots that are being removed.
    dropped_snapshots: Vec<Zxid>,
    /// Snapshots that the history no longer includes, which may be none if it began with the empty state. The next
    /// measurement removes them, so that a stalled data disk does not stop the log.
    trimmed: Option<Vec<Zxid>>,
    /// True if the history has fitted its limits since the last snapshot.
    has_history_fitted: bool,
    /// Size of the history when its shortening was last logged.
    logged_history_bytes: Option<u64>,
    /// Time at which the next segment was requested.
    held_since: Instant,
    /// True if the last measurement is outdated.
    is_measurement_due: bool,
    /// Time of the next periodic measurement.
    measure_at: Option<Instant>,
    /// The disks of the log and of the snapshots, as last measured.
    disks: [Option<DiskUse>; 2],
    /// For each disk, true if the retry of a write has found no space since then.
    has_failed_write: [bool; 2],
    quotas: [Option<Quota>; 2],
    /// For each [`Allocation`], the number of consecutive attempts that have found no space.
    failures: [u8; 4],
    /// True if a local snapshot has found no space, and none was stored since.
    pub(super) snapshot_lacked_space: bool,
    /// Value of the last [`LogEvent::SpaceLow`].
    is_low: bool,
    /// Upper bound of the state's uncompressed size.
    state_bytes: u64,
    /// Size of the leader's snapshot, until this server has caught up.
    incoming_bytes: Option<u64>,
    /// True if the last attempt to store that snapshot found the disk full.
    pub(super) install_hit_full_disk: bool,
    /// The snapshot that this process has loaded or checked last. Files are released only after it.
    pub(super) verified: Option<Zxid>,
    /// A snapshot of this transaction or a later one would free space that is needed.
    wanted_snapshot: Option<Zxid>,
    has_requested_snapshot: bool,
    snapshots_paused_until: Instant,
    next_warning_at: Instant,
}

impl Reserve {
    pub(super) fn new(verified: Option<Zxid>) -> Reserve {
        Reserve { verified, ..Reserve::default() }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.phase == Phase::Idle
    }

    pub(super) fn has_work(&self) -> bool {
        self.is_measurement_due || self.wanted_snapshot.is_some()
    }

    /// Returns true while a job removes snapshots. It would remove a new one, too.
    pub(super) fn is_releasing(&self) -> bool {
        matches!(self.phase, Phase::Releasing { .. })
    }

    pub(super) fn on_caught_up(&mut self) {
        self.incoming_bytes = None;
        self.install_hit_full_disk = false;
    }

    /// Only a failed retry can indicate a quota: another program may have filled the disk for a moment.
    pub(super) fn on_no_space(&mut self, allocation: Allocation) {
        let disk = if matches!(allocation, Allocation::Batch | Allocation::Segment) { LOG_DISK } else { DATA_DISK };
        let failures = &mut self.failures[allocation as usize];
        self.has_failed_write[disk] |= *failures > 0;
        *failures = failures.saturating_add(1);
        self.is_measurement_due = true;
    }

    pub(super) fn on_allocated(&mut self, allocation: Allocation) {
        self.failures[allocation as usize] = 0;
    }

    pub(super) fn on_snapshot_stored(&mut self, now: Instant, zxid: Zxid) {
        self.verified = Some(zxid);
        self.has_history_fitted = false;
        self.snapshot_lacked_space = false;
        self.on_allocated(Allocation::Snapshot);
        // A quota may have been raised. It is safe to run into it again now, because older files can be deleted.
        self.quotas.iter_mut().flatten().for_each(|quota| quota.expire_if_outdated(now));
    }

    pub(super) fn pause_snapshots(&mut self, now: Instant, retry_after: Duration) {
        self.snapshots_paused_until = now.plus(retry_after * LONG_PAUSE_FACTOR);
    }
}

impl Log {
    /// Sets an upper bound of the state's uncompressed size, for the estimate of the next snapshot.
    pub fn set_state_bytes(&mut self, bytes: u64) {
        self.reserve.state_bytes = bytes;
    }

    /// Returns the disks of the log and of the snapshots, as last measured.
    pub fn disks(&self) -> [Option<DiskUse>; 2] {
        self.reserve.disks
    }

    /// Begins to make space for the leader's snapshot, before [`begin_snapshot`](Self::begin_snapshot). Leaders of
    /// earlier releases do not announce its size: if it did not fit before, it gets all the space that can be freed.
    pub fn expect_snapshot(&mut self, bytes: Option<u64>) {
        self.reserve.incoming_bytes = bytes.or(self.reserve.install_hit_full_disk.then_some(u64::MAX));
        self.reserve.is_measurement_due = true;
    }

    /// Returns true if a snapshot should not be written yet, because files may have to be deleted for it.
    pub(super) fn is_making_space(&self) -> bool {
        let is_busy = self.reserve.is_measurement_due || !self.reserve.is_idle() || self.writer.segments.is_deleting();
        is_busy && self.reserve.disks[DATA_DISK].is_some()
    }

    /// Returns true if this server cannot catch up, because the leader's snapshot did not fit on its disk.
    pub fn lacks_space_to_install(&self) -> bool {
        self.reserve.install_hit_full_disk
    }

    pub(super) fn reserve_deadline(&self) -> Option<Instant> {
        match self.reserve.phase {
            Phase::Idle => self.reserve.measure_at,
            Phase::Measuring { overdue_at } => self.writer.segments.is_held().then_some(overdue_at),
            Phase::Releasing { .. } => None,
        }
    }

    /// Starts a measurement or requests a snapshot, if one is due. Returns true if the writer may now make a segment
    /// that it had to wait for.
    pub(super) fn poll_reserve(&mut self, now: Instant, events: &mut Vec<LogEvent>) -> bool {
        let is_timer_due = self.reserve.measure_at.take_if(|at| *at <= now).is_some();
        self.reserve.is_measurement_due |= is_timer_due;
        if self.writer.segments.take_request() {
            self.reserve.is_measurement_due = true;
            self.reserve.held_since = now;
        }
        let is_closing = self.writer.is_finishing();
        // Files that are about to go would count as used.
        let is_settled = self.purging.is_none() && !self.writer.segments.is_deleting();
        if self.reserve.is_measurement_due && self.reserve.is_idle() && is_settled && !is_closing {
            self.start_measurement(now);
        }
        if !self.reserve.has_requested_snapshot && self.can_begin_wanted_snapshot() {
            self.reserve.has_requested_snapshot = true;
            events.push(LogEvent::SnapshotNeeded);
        }
        let stops_waiting = self.writer.segments.is_held() && (is_closing || !self.is_worth_waiting(now));
        if stops_waiting {
            self.writer.segments.allow_next();
        } else if self.writer.segments.is_held() && self.reserve.wanted_snapshot.is_some() {
            self.hurry_snapshot();
        }
        stops_waiting
    }

    /// Returns true if the next segment should still wait for space to be freed.
    fn is_worth_waiting(&self, now: Instant) -> bool {
        match self.reserve.phase {
            Phase::Measuring { overdue_at } => now < overdue_at,
            Phase::Releasing { .. } => true,
            // A snapshot may itself wait for the segment, if it has transactions that are not written yet.
            Phase::Idle => {
                let is_recent = now.since(self.reserve.held_since) < self.log_config.retry_after;
                let awaits_commit = self.reserve.wanted_snapshot > Some(self.writer.known_committed())
                    && !self.writer.is_resetting()
                    && is_recent;
                // The measurement may wait for a purge on a stalled data disk.
                self.reserve.is_measurement_due && (is_recent || self.reserve.is_low)
                    || awaits_commit
                    || !self.writer.waits_for_segment()
                    || self.can_begin_wanted_snapshot()
                    || self.can_finish_snapshot()
            }
        }
    }

    fn can_begin_wanted_snapshot(&self) -> bool {
        let writer = &self.writer;
        let committed = writer.known_committed();
        self.reserve.wanted_snapshot.is_some_and(|wanted| wanted <= committed)
            && (committed <= writer.written() || !writer.segments.is_disk_full())
            && !self.is_snapshot_in_progress()
            && !writer.is_resetting()
    }

    /// Requests a new measurement, which decides again whether a snapshot is needed.
    pub(super) fn schedule_measurement(&mut self) {
        self.reserve.is_measurement_due = true;
        self.reserve.wanted_snapshot = None;
    }

    fn start_measurement(&mut self, now: Instant) {
        self.reserve.is_measurement_due = false;
        self.reserve.phase = Phase::Measuring { overdue_at: now.plus(self.log_config.retry_after) };
        let (dirs, trimmed, bug) = (self.dirs.clone(), self.reserve.trimmed.take(), self.log_config.bug);
        let (process_bytes, has_download) = (self.snapshot_config.process_bytes, self.snapshot_config.has_download);
        let job = Job::once("space", Arc::clone(&self.completions), move || {
            // After an error, the files stay until the purge that follows the next snapshot.
            let has_trimmed = trimmed.is_some_and(|trimmed| purge::remove(&*dirs.data, trimmed, bug).is_ok());
            Completion::Space(Measurement::take(&dirs, has_trimmed, process_bytes, has_download()))
        });
        // An empty measurement yields no shortage, so the log does not wait for a job that cannot start.
        if self.background.start(job).is_err() {
            self.completions.push(Completion::Space(Measurement::default()));
        }
    }

    pub(super) fn on_measured(&mut self, now: Instant, measurement: &Measurement, events: &mut Vec<LogEvent>) {
        self.reserve.phase = Phase::Idle;
        // The segments that are released now have counted as used. A running purge releases them when it is done.
        if measurement.has_trimmed && self.purging.is_none() {
            self.release_unneeded();
            self.reserve.is_measurement_due = true;
        }
        // A measurement from before a failed write cannot explain it.
        if self.reserve.is_measurement_due && self.reserve.has_failed_write.contains(&true) {
            return;
        }
        let shortage = self.update_disks(now, measurement);
        let is_low = self.reserve.disks[LOG_DISK]
            .is_some_and(|disk| disk.space.free.saturating_sub(disk.reserve) < self.log_config.segment_bytes);
        if std::mem::replace(&mut self.reserve.is_low, is_low) != is_low {
            events.push(LogEvent::SpaceLow(is_low));
        }
        if !self.reserve.is_measurement_due && self.purging.is_none() && !self.writer.is_finishing() {
            self.trim_history(measurement);
        }
        if shortage.total() == 0 {
            // The next attempt only shows whether there is a quota. If so, one more follows without a pause.
            self.reserve.snapshot_lacked_space &= self.reserve.failures[Allocation::Snapshot as usize] > 1;
            if self.reserve.failures[Allocation::Segment as usize] == 1 {
                self.writer.segments.forget_lack_of_space();
            }
            self.reserve.wanted_snapshot = None;
            self.writer.segments.allow_next();
        } else if !self.reserve.is_measurement_due && !self.writer.is_finishing() {
            self.free_space(now, shortage, measurement);
        }
        let pause = match self.writer.segments.is_held() {
            true => Some(self.log_config.retry_after),
            false => self.log_config.file_check_interval.map(|_| self.log_config.retry_after * LONG_PAUSE_FACTOR),
        };
        self.reserve.measure_at = pause.map(|pause| now.plus(pause));
    }

    /// Estimates the next snapshot's size, assuming that it exceeds the last one by no more than the log has grown. A
    /// larger snapshot that is expected from the leader counts instead.
    fn next_snapshot_bytes(&self, measurement: &Measurement) -> u64 {
        let newest = self.snapshots.last();
        let newest_len = newest.map_or(0, |newest| measurement.snapshot_len(newest));
        let obsolete = newest.map_or(0, |newest| self.writer.segments_before(*newest));
        let logged: u64 = self.writer.segments.lengths().skip(obsolete).map(|(_, len)| len).sum();
        let local = self.reserve.state_bytes.clamp(newest_len, newest_len + logged);
        local.max(self.reserve.incoming_bytes.unwrap_or(0)).saturating_add(SNAPSHOT_OVERHEAD_BYTES)
    }

    /// Updates the quotas, and returns the space of each disk as far as its quota and its inodes let the server use it.
    fn usable_space(&mut self, now: Instant, measurement: &Measurement, reserves: [u64; 2]) -> [Option<Space>; 2] {
        let segment = self.log_config.segment_bytes;
        let mut has_failed = std::mem::take(&mut self.reserve.has_failed_write);
        let stored = measurement.per_disk([self.writer.segments.disk_bytes(), measurement.snapshot_bytes()]);
        let unfinished = measurement.per_disk([0, measurement.unfinished_bytes]);
        if measurement.is_one_disk() {
            has_failed = [has_failed.contains(&true); 2];
        }
        [(LOG_DISK, measurement.log), (DATA_DISK, measurement.data)].map(|(disk, space)| {
            let (space, quota) = (space?, &mut self.reserve.quotas[disk]);
            // Each inode is good for one segment, so the reserve of bytes is one of inodes, too.
            let free = space.free_inodes.map_or(space.free, |inodes| space.free.min(inodes.saturating_mul(segment)));
            let used = stored[disk] + unfinished[disk];
            if has_failed[disk] && free >= reserves[disk] {
                *quota = Some(Quota { bytes: used, hit_at: now, is_expired: false });
            }
            // Files that have outgrown a quota show that it was raised.
            quota.take_if(|quota| stored[disk] > quota.bytes + segment);
            let limit = quota.filter(|quota| !quota.is_expired).map_or(u64::MAX, |quota| quota.bytes);
            Some(Space { free, ..space }.within(limit, used))
        })
    }

    /// Stores the measured space. Returns the bytes that are missing for the reserve and the next segment.
    fn update_disks(&mut self, now: Instant, measurement: &Measurement) -> Shortage {
        let (snapshot, segment) = (self.next_snapshot_bytes(measurement), self.log_config.segment_bytes);
        let combined_reserve = snapshot.saturating_add(RESERVE_SEGMENTS * segment);
        let (log_reserve, data_reserve) = if measurement.is_one_disk() {
            (combined_reserve, combined_reserve)
        } else {
            (RESERVE_SEGMENTS * segment, snapshot)
        };
        let [log, data] = self.usable_space(now, measurement, [log_reserve, data_reserve]);
        let disk = |space: Option<Space>, reserve| space.map(|space| DiskUse { space, reserve });
        self.reserve.disks = [disk(log, log_reserve), disk(data, data_reserve)];
        let missing = |space: Option<Space>, needed: u64| space.map_or(0, |space| needed.saturating_sub(space.free));
        let log_shortage =
            missing(log, log_reserve.saturating_add(self.writer.segments.bytes_wanted(&self.log_config)));
        let written = measurement.unfinished_bytes.min(snapshot);
        match measurement.is_one_disk() {
            true => Shortage { log: log_shortage.saturating_sub(written), data: None },
            false => Shortage { log: log_shortage, data: Some(missing(data, data_reserve - written)) },
        }
    }
}
