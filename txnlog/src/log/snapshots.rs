//! The life cycle of a running server's snapshots, whether taken locally or received from the leader.

use super::reserve::Allocation;
use super::{Log, LogEvent};
use crate::driver::Completion;
use crate::error::{LogFailed, OpenError, SnapshotError};
use crate::snapshot::task::{Failure, SnapshotEnd, SnapshotJob, SnapshotTask};
use crate::snapshot::{Chunk, Origin, SnapshotHead, StateCheck};
use ringkeeper_protocol::ids::{Instant, Zxid};
use std::sync::Arc;

/// The snapshot that is being written.
pub(super) struct Snapshot {
    head: SnapshotHead,
    origin: Origin,
    /// `None` until it can begin: an installed snapshot waits until the log is quiescent.
    task: Option<SnapshotTask>,
    /// All bytes were handed over.
    has_all_bytes: bool,
    /// The task was asked to finish or to abort.
    is_ending: bool,
    /// The log was truncated to before this snapshot, which must be ignored even if it is still published.
    is_invalidated: bool,
}

impl Snapshot {
    /// Returns true if the snapshot may get its final name at any moment, and can no longer be aborted.
    fn is_being_published(&self) -> bool {
        self.is_ending && self.has_all_bytes && self.task.is_some()
    }
}

impl Log {
    pub fn newest_snapshot(&self) -> Option<Zxid> {
        self.snapshots.last().copied()
    }

    /// Starts a snapshot. Hand its bytes over while [`poll_snapshot_ready`](Self::poll_snapshot_ready);
    /// [`LogEvent::SnapshotDone`] or `SnapshotFailed` follows. An [`Origin::Installed`] one takes the place of the
    /// whole history: the log is frozen meanwhile and then restarts at it; nothing may be appended in between.
    ///
    /// # Errors
    /// If one is being made already, the log is just being reset, or the job cannot start.
    pub fn begin_snapshot(&mut self, head: SnapshotHead, origin: Origin) -> Result<(), OpenError> {
        if self.is_snapshot_in_progress() {
            return Err(OpenError::NotAllowed("a snapshot is already in progress".into()));
        }
        if self.writer.is_resetting() {
            return Err(OpenError::NotAllowed("the transaction log is still being truncated or restarted".into()));
        }
        match origin {
            Origin::Local => assert!(head.zxid <= self.writer.appended(), "the snapshot is ahead of the log"),
            Origin::Installed => self.writer.freeze(),
        }
        self.snapshot =
            Some(Snapshot { head, origin, task: None, has_all_bytes: false, is_ending: false, is_invalidated: false });
        self.start_task()
    }

    /// Starts the snapshot's job; for an installed one only when every batch of the log is on stable storage, so
    /// that recovery can infer from the next batch number whether the log was restarted.
    fn start_task(&mut self) -> Result<(), OpenError> {
        if self.is_making_space() {
            return Ok(());
        }
        let Some(snapshot) = &mut self.snapshot else { return Ok(()) };
        let is_local = snapshot.origin == Origin::Local;
        if snapshot.task.is_some() || snapshot.is_ending || !(is_local || self.writer.is_quiescent()) {
            return Ok(());
        }
        let job = SnapshotJob {
            disk: Arc::clone(&self.dirs.data),
            head: snapshot.head,
            origin: snapshot.origin,
            log_batch: self.writer.durable_before(),
            config: self.snapshot_config.clone(),
            state_check: self.state_check,
        };
        match SnapshotTask::start(job, &*self.background, &self.completions) {
            Ok(task) => snapshot.task = Some(task),
            Err(source) => {
                self.snapshot = None;
                self.writer.thaw();
                return Err(OpenError::Io { operation: "starting a thread".into(), source });
            }
        }
        Ok(())
    }

    /// Sets the check that later snapshots must pass before they are published. If a local snapshot fails it, the log
    /// fails.
    pub fn check_snapshots_with(&mut self, check: Option<StateCheck>) {
        self.state_check = check;
    }

    /// Lifts the rate limit of the snapshot that is being made. The limit exists to protect the log's writes, but these
    /// are about to wait for the snapshot.
    pub(super) fn hurry_snapshot(&self) {
        self.snapshot.iter().flat_map(|snapshot| &snapshot.task).for_each(SnapshotTask::hurry);
    }

    pub(super) fn is_publishing_snapshot(&self) -> bool {
        self.snapshot.as_ref().is_some_and(Snapshot::is_being_published)
    }

    /// Returns true if a snapshot of this server's state is in progress, and needs no further write to the log.
    pub(super) fn can_finish_snapshot(&self) -> bool {
        self.snapshot
            .as_ref()
            .is_some_and(|snapshot| snapshot.origin == Origin::Local && snapshot.head.zxid <= self.writer.written())
    }

    /// Returns true from the start of a snapshot until the purge after it is complete.
    pub fn is_snapshot_in_progress(&self) -> bool {
        self.snapshot.is_some() || self.purging.is_some()
    }

    /// Returns the usable snapshots, oldest first.
    pub fn snapshots(&self) -> &[Zxid] {
        &self.snapshots
    }

    /// Retries any unsent chunk, and returns true if the snapshot in progress can take another one.
    pub fn poll_snapshot_ready(&mut self) -> bool {
        let Some(snapshot) = &mut self.snapshot else { return false };
        !snapshot.has_all_bytes && !snapshot.is_ending && snapshot.task.as_mut().is_some_and(SnapshotTask::poll_ready)
    }

    /// Returns an empty buffer for the next bytes.
    pub fn take_snapshot_buffer(&mut self) -> Vec<u8> {
        let task = self.snapshot.as_mut().and_then(|snapshot| snapshot.task.as_mut());
        task.map_or_else(Vec::new, SnapshotTask::buffer)
    }

    /// Hands over the next bytes of the snapshot; `is_last` is true for the final chunk.
    pub fn push_snapshot_chunk(&mut self, chunk: Chunk, is_last: bool) {
        let snapshot = self.snapshot.as_mut().expect("a snapshot is being made");
        snapshot.task.as_mut().expect("the snapshot job has started").push_chunk(chunk);
        snapshot.has_all_bytes = is_last;
    }

    /// Aborts the snapshot that is being made. [`LogEvent::SnapshotFailed`] follows, unless the job was already asked
    /// to publish it.
    pub fn abort_snapshot(&mut self) {
        let Some(snapshot) = &mut self.snapshot else { return };
        match &mut snapshot.task {
            Some(task) => task.abandon(),
            // It was already aborted, and its completion is queued.
            None if snapshot.is_ending => {}
            None => {
                let result = Err(Failure::Aborted);
                let end = SnapshotEnd { zxid: snapshot.head.zxid, result, may_be_published: false };
                self.completions.push(Completion::Snapshot(end));
            }
        }
        snapshot.is_ending = true;
    }

    /// Aborts the snapshot in progress. If it is newer than `to`, it is ignored even if the abort comes too late.
    pub(super) fn abort_snapshot_for_truncation(&mut self, to: Zxid) {
        self.abort_snapshot();
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.is_invalidated |= snapshot.head.zxid > to;
        }
    }

    pub(super) fn is_publishing_installed_snapshot(&self) -> bool {
        self.snapshot
            .as_ref()
            .is_some_and(|snapshot| snapshot.origin == Origin::Installed && snapshot.is_being_published())
    }

    /// Starts or finishes the snapshot's job as soon as that is possible. A local snapshot is published only when the
    /// log is on stable storage through its transaction: otherwise a crash could leave a log that ends before it.
    pub(super) fn advance_snapshot(&mut self, events: &mut Vec<LogEvent>) {
        let Some(zxid) = self.snapshot.as_ref().map(|snapshot| snapshot.head.zxid) else { return };
        if let Err(e) = self.start_task() {
            events.push(LogEvent::SnapshotFailed { zxid, reason: SnapshotError::Other(e.to_string()) });
        }
        let Some(snapshot) = &mut self.snapshot else { return };
        let is_log_synced = match snapshot.origin {
            Origin::Local => self.writer.stable() >= zxid,
            Origin::Installed => snapshot.task.is_some(),
        };
        // An installed snapshot has frozen the log, which requests its sync.
        if !is_log_synced && self.writer.durable() >= zxid {
            self.writer.request_sync();
        }
        let Some(task) = &mut snapshot.task else { return };
        // This also retries a message that did not fit into the channel.
        let can_send = task.poll_ready();
        if snapshot.has_all_bytes && !snapshot.is_ending && can_send && is_log_synced && !self.reserve.is_releasing() {
            task.finish();
            snapshot.is_ending = true;
        }
    }

    pub(super) fn on_snapshot_done(&mut self, now: Instant, end: SnapshotEnd, events: &mut Vec<LogEvent>) {
        let Some(snapshot) = self.snapshot.take() else { return };
        let SnapshotEnd { zxid, result, may_be_published } = end;
        let installed = snapshot.origin == Origin::Installed;
        self.schedule_measurement();
        match result {
            // The next snapshot removes the file. Until then, the truncation marker makes recovery ignore it.
            Ok(()) if snapshot.is_invalidated => {
                let reason = "the transaction log was truncated to before the snapshot";
                self.snapshot_failed(zxid, SnapshotError::Other(reason.into()), events);
            }
            Ok(()) => self.adopt_snapshot(now, zxid, installed),
            Err(error) if installed && may_be_published => {
                // The next start may or may not find it; to continue in the old history would contradict it.
                let operation = format!("installing the snapshot of {zxid}");
                self.fail(LogFailed { operation, error: error.to_string(), durable: self.writer.stable() }, events);
            }
            Err(Failure::WrongState(reason)) if installed => {
                self.snapshot_failed(zxid, SnapshotError::Unloadable(reason), events);
            }
            // Every later snapshot would be as wrong. A restart rebuilds the state from the files, which are all still
            // there.
            Err(error @ Failure::WrongState(_)) => {
                let operation = format!("verifying the snapshot of {zxid}");
                self.fail(LogFailed { operation, error: error.to_string(), durable: self.writer.stable() }, events);
            }
            Err(error) => {
                if error.is_disk_full() {
                    self.reserve.on_no_space(Allocation::Snapshot);
                }
                match error {
                    Failure::Aborted => {}
                    _ if installed => self.reserve.install_hit_full_disk = error.is_disk_full(),
                    // During a pause, the log would take the space that is about to be freed for the snapshot.
                    _ if error.is_disk_full() && !self.reserve.snapshot_lacked_space => {
                        self.reserve.snapshot_lacked_space = true;
                        events.push(LogEvent::SnapshotNeeded);
                    }
                    _ => self.reserve.pause_snapshots(now, self.log_config.retry_after),
                }
                self.snapshot_failed(zxid, SnapshotError::Other(error.to_string()), events);
            }
        }
    }

    fn snapshot_failed(&mut self, zxid: Zxid, reason: SnapshotError, events: &mut Vec<LogEvent>) {
        self.writer.thaw();
        events.push(LogEvent::SnapshotFailed { zxid, reason });
    }

    /// Adopts a new snapshot. Snapshots that it makes obsolete are removed in the background; only then may the log
    /// release its segments.
    fn adopt_snapshot(&mut self, now: Instant, zxid: Zxid, installed: bool) {
        if installed {
            self.snapshots.clear();
            self.retention.on_snapshot_installed();
            self.generation += 1;
            self.writer.restart_at(zxid);
            self.reserve.on_caught_up();
        } else if let Some(previous) = self.snapshots.last() {
            // The next interval will need as many segments, and a new one would have to be filled with zeros.
            let interval = self.writer.segments_before(zxid).saturating_sub(self.writer.segments_before(*previous));
            self.writer.segments.set_segments_per_snapshot(interval);
        }
        self.reserve.on_snapshot_stored(now, zxid);
        self.snapshots.retain(|&snapshot| snapshot != zxid);
        self.snapshots.push(zxid);
        self.start_purge(now, zxid);
    }

    /// Forgets a snapshot whose file cannot be read. The next one removes or replaces the file.
    pub fn forget_snapshot(&mut self, zxid: Zxid) {
        self.snapshots.retain(|kept| *kept != zxid);
    }
}
