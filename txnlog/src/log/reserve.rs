//! Keeps the [reserve of disk space](crate::space) of a running log: measures the disks before each new segment and
//! after each snapshot, deletes old files, and requests the snapshot that makes more of them obsolete.

use super::{Log, LogEvent};
use crate::background::Job;
use crate::disk::Space;
use crate::driver::Completion;
use crate::format::BLOCK;
use crate::recovery::Dirs;
use crate::snapshot::{purge, snapshot_name, snapshot_zxid, verify_copy};
use crate::space::{self, DiskUse, OldSnapshot, RESERVE_SEGMENTS, Release, Shortage};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Interval of the measurements of an idle log, and pause after a failed snapshot, in units of
/// `LogConfig::retry_after`.
const LONG_PAUSE_FACTOR: u32 = 10;
// Indexes into `Reserve::disks`.
const LOG_DISK: usize = 0;
const DATA_DISK: usize = 1;
/// Shortest time between two warnings about low disk space.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The free space and the sizes of the snapshots, as measured by a background job.
#[derive(Debug, Default)]
pub struct Measurement {
    log: Option<Space>,
    data: Option<Space>,
    snapshot_lens: BTreeMap<Zxid, u64>,
    /// Bytes of the snapshot that is being written.
    unfinished: u64,
}

impl Measurement {
    fn take(dirs: &Dirs) -> Measurement {
        let mut measurement = Measurement::default();
        // The periodic check of the directories reports one that cannot be listed.
        for entry in dirs.data.list().unwrap_or_default() {
            if let Some(zxid) = snapshot_zxid(&entry.name) {
                measurement.snapshot_lens.insert(zxid, entry.len);
            } else if entry.name.strip_suffix(".tmp").and_then(snapshot_zxid).is_some() {
                measurement.unfinished += entry.len;
            }
        }
        Measurement { log: dirs.log.space(), data: dirs.data.space(), ..measurement }
    }

    fn is_one_disk(&self) -> bool {
        self.log.zip(self.data).is_some_and(|(log, data)| log.device == data.device)
    }

    fn len_of(&self, snapshot: &Zxid) -> u64 {
        self.snapshot_lens.get(snapshot).copied().unwrap_or(0)
    }
}

/// Reason why old snapshots were not removed to free space.
#[derive(Debug)]
pub enum ReleaseError {
    /// The snapshot that would remain cannot be read. Nothing was removed.
    UnusableBase(String),
    NotRemoved(String),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// From `overdue_at` on, segments are made without the result: a stalled data disk must not stop the log.
    Measuring { overdue_at: Instant },
    /// Old snapshots are being removed. The segments through this number go next.
    Releasing { through: u64, allows_segment: bool },
}

#[derive(Debug, Default)]
pub(super) struct Reserve {
    phase: Phase,
    /// The snapshots that are being removed.
    dropped: Vec<Zxid>,
    /// Time at which the next segment was requested.
    held_since: Instant,
    /// True if the last measurement is outdated.
    is_due: bool,
    /// Time of the next periodic measurement.
    measure_at: Option<Instant>,
    /// The disks of the log and of the snapshots, as last measured.
    disks: [Option<DiskUse>; 2],
    /// Value of the last [`LogEvent::SpaceLow`].
    is_low: bool,
    /// Upper bound of the state's uncompressed size.
    state_bytes: u64,
    /// Size of the leader's snapshot, until this server has caught up.
    incoming: Option<u64>,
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

    /// Returns true while a job removes snapshots. It would remove a new one, too.
    pub(super) fn is_releasing(&self) -> bool {
        matches!(self.phase, Phase::Releasing { .. })
    }

    pub(super) fn is_half_free(&self) -> bool {
        self.disks.iter().all(|disk| disk.is_some_and(|disk| disk.space.is_half_free()))
    }

    pub(super) fn on_caught_up(&mut self) {
        self.incoming = None;
        self.install_hit_full_disk = false;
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
        self.reserve.incoming = bytes.or(self.reserve.install_hit_full_disk.then_some(u64::MAX));
        self.reserve.is_due = true;
    }

    /// Returns true if a snapshot should not be written yet, because files may have to be deleted for it.
    pub(super) fn is_making_space(&self) -> bool {
        let is_busy = self.reserve.is_due || !self.reserve.is_idle() || self.writer.segments.is_deleting();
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
    pub(super) fn keep_reserve(&mut self, now: Instant, events: &mut Vec<LogEvent>) -> bool {
        let is_time = self.reserve.measure_at.take_if(|at| *at <= now).is_some();
        self.reserve.is_due |= is_time;
        if self.writer.segments.take_request() {
            self.reserve.is_due = true;
            self.reserve.held_since = now;
        }
        let is_closing = self.writer.is_finishing();
        // Files that are about to go would count as used.
        let is_settled = self.purging.is_none() && !self.writer.segments.is_deleting();
        if self.reserve.is_due && self.reserve.is_idle() && is_settled && !is_closing {
            self.measure(now);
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
                self.reserve.is_due && (is_recent || self.reserve.is_low)
                    || awaits_commit
                    || !self.writer.waits_for_segment()
                    || self.can_begin_wanted_snapshot()
                    || self.can_finish_snapshot()
            }
        }
    }

    fn can_begin_wanted_snapshot(&self) -> bool {
        let (writer, state) = (&self.writer, self.writer.known_committed());
        self.reserve.wanted_snapshot.is_some_and(|wanted| wanted <= state)
            && (state <= writer.written() || !writer.segments.is_full())
            && !self.snapshot_under_way()
            && !writer.is_resetting()
    }

    /// Notes that a snapshot has ended, with or without success.
    pub(super) fn schedule_measurement(&mut self) {
        self.reserve.is_due = true;
        self.reserve.wanted_snapshot = None;
    }

    fn measure(&mut self, now: Instant) {
        self.reserve.is_due = false;
        self.reserve.phase = Phase::Measuring { overdue_at: now.plus(self.log_config.retry_after) };
        let dirs = self.dirs.clone();
        let job =
            Job::once("space", Arc::clone(&self.completions), move || Completion::Space(Measurement::take(&dirs)));
        // An empty measurement shows no shortage, so the log does not wait for a job that cannot start.
        if self.background.start(job).is_err() {
            self.completions.push(Completion::Space(Measurement::default()));
        }
    }

    pub(super) fn on_measured(&mut self, now: Instant, measurement: &Measurement, events: &mut Vec<LogEvent>) {
        self.reserve.phase = Phase::Idle;
        let shortage = self.update_disks(measurement);
        let is_low = self.reserve.disks[LOG_DISK]
            .is_some_and(|disk| disk.space.free.saturating_sub(disk.reserve) < self.log_config.segment_bytes);
        if std::mem::replace(&mut self.reserve.is_low, is_low) != is_low {
            events.push(LogEvent::SpaceLow(is_low));
        }
        if shortage.total() == 0 {
            self.reserve.wanted_snapshot = None;
            self.writer.segments.allow_next();
        } else if !self.reserve.is_due && !self.writer.is_finishing() {
            self.free_space(now, shortage, measurement);
        }
        let pause = match self.writer.segments.is_held() {
            true => Some(self.log_config.retry_after),
            false => self.log_config.file_check_interval.map(|_| self.log_config.retry_after * LONG_PAUSE_FACTOR),
        };
        self.reserve.measure_at = pause.map(|pause| now.plus(pause));
    }

    /// Returns an upper bound of the next snapshot's size: the last one has grown by no more than the log.
    fn next_snapshot_bytes(&self, measurement: &Measurement) -> u64 {
        let newest = self.snapshots.last();
        let last = newest.map_or(0, |newest| measurement.len_of(newest));
        let obsolete = newest.map_or(0, |newest| self.writer.segments_before(*newest));
        let logged: u64 = self.writer.segments.lengths().skip(obsolete).map(|(_, len)| len).sum();
        let local = self.reserve.state_bytes.clamp(last, last + logged);
        local.max(self.reserve.incoming.unwrap_or(0)).saturating_add(2 * BLOCK as u64)
    }

    /// Records the disks, and returns what they lack for the reserve and for a segment that is to be made.
    fn update_disks(&mut self, measurement: &Measurement) -> Shortage {
        let (snapshot, segment) = (self.next_snapshot_bytes(measurement), self.log_config.segment_bytes);
        let both = snapshot.saturating_add(RESERVE_SEGMENTS * segment);
        let (log, data) = if measurement.is_one_disk() { (both, both) } else { (RESERVE_SEGMENTS * segment, snapshot) };
        let disk = |space: Option<Space>, reserve| space.map(|space| DiskUse { space, reserve });
        self.reserve.disks = [disk(measurement.log, log), disk(measurement.data, data)];
        let missing = |space: Option<Space>, needed: u64| space.map_or(0, |space| needed.saturating_sub(space.free));
        let log = missing(measurement.log, log.saturating_add(self.writer.segments.bytes_wanted(&self.log_config)));
        let written = measurement.unfinished.min(snapshot);
        match measurement.is_one_disk() {
            true => Shortage { log: log.saturating_sub(written), data: None },
            false => Shortage { log, data: Some(missing(measurement.data, data - written)) },
        }
    }

    /// Deletes files that recovery does not need, and requests a snapshot before there are no such files left.
    fn free_space(&mut self, now: Instant, shortage: Shortage, measurement: &Measurement) {
        let (numbers, lens): (Vec<u64>, Vec<u64>) = self.writer.segments.lengths().unzip();
        let spare = self.writer.segments.spare();
        let base = self.verified_snapshot();
        let obsolete = base.map_or(spare, |base| self.writer.segments_before(base));
        // The purge job would also delete a snapshot that is published while it runs.
        let is_blocked = self.is_publishing_snapshot() || self.purging.is_some();
        let older = if base.is_some() && !is_blocked { &self.snapshots[..self.snapshots.len() - 1] } else { &[] };
        let plan = |segments: usize| {
            let old =
                |zxid| OldSnapshot { len: measurement.len_of(zxid), first_segment: self.writer.segments_before(*zxid) };
            space::plan(shortage, &lens[..if is_blocked { spare } else { segments }], older.iter().map(old))
        };
        // A new segment may take the part of the reserve that is meant for segments, but not the snapshot's.
        let leaves_snapshot_space =
            |release: &Release| release.shortage.log <= RESERVE_SEGMENTS * self.log_config.segment_bytes;
        let for_learner = self.retention.kept_after.map(|kept| plan(self.writer.segments_before(kept).min(obsolete)));
        let release = for_learner.filter(leaves_snapshot_space).unwrap_or_else(|| plan(obsolete));

        // A snapshot is requested once it would free more segments than can still be deleted without it.
        let cuts_retention = release.segments > spare || release.snapshots > 0 || release.shortage.total() > 0;
        let needs_log = release.segments > spare || release.shortage.log > 0;
        let still_deletable = obsolete - release.segments;
        let freed_by_snapshot = lens.len().saturating_sub(obsolete + 1);
        let wants_snapshot =
            needs_log && still_deletable < freed_by_snapshot && now >= self.reserve.snapshots_paused_until;
        let newer = self.snapshots.last().map_or(Zxid::ZERO, |newest| Zxid(newest.0 + 1));
        let wanted =
            if wants_snapshot { self.writer.segments.end_of(obsolete).map(|end| end.max(newer)) } else { None };
        let allows_segment = leaves_snapshot_space(&release) || wanted.is_none() && !is_blocked;
        self.reserve.wanted_snapshot = wanted;
        self.reserve.has_requested_snapshot = false;
        if cuts_retention {
            self.warn_of_shortage(now, shortage);
        }

        // Segments are numbered from 1, so 0 deletes none.
        let through = numbers[..release.segments].last().copied().unwrap_or(0);
        if release.segments > spare || release.snapshots > 0 {
            self.reserve.dropped = self.snapshots.drain(..release.snapshots).collect();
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
        let has_fallback = !self.reserve.dropped.is_empty() || self.reaches_back_to() == Some(Zxid::ZERO);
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

    pub(super) fn on_released(&mut self, result: Result<(), ReleaseError>, events: &mut Vec<LogEvent>) {
        let Phase::Releasing { through, allows_segment } = std::mem::take(&mut self.reserve.phase) else { return };
        let dropped = std::mem::take(&mut self.reserve.dropped);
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
                self.snapshots.splice(..0, dropped);
                if let Some(base) = self.reserve.verified.take() {
                    self.forget_snapshot(base);
                }
                self.schedule_measurement();
                events.push(LogEvent::SnapshotNeeded);
            }
        }
    }

    fn delete_segments(&mut self, through: u64, allows_segment: bool) {
        self.writer.segments.delete_through(through);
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
