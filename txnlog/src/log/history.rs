//! Snapshots of the running server, and changes to the history as a whole: cutting it back, and replacing it by
//! another.

use super::{Log, LogEvent};
use crate::background::Job;
use crate::driver::Completion;
use crate::error::{IoContext, LogFailed, OpenError, SnapshotError};
use crate::segment::sync_dir;
use crate::snapshot::task::{Failure, SnapshotEnd, SnapshotJob, SnapshotTask};
use crate::snapshot::{Chunk, Origin, SnapshotHead, StateCheck, purge, snapshot_name};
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
    void: bool,
}

impl Snapshot {
    /// Returns true if the snapshot may get its final name at any moment, and can no longer be aborted.
    fn is_being_published(&self) -> bool {
        self.is_ending && self.has_all_bytes && self.task.is_some()
    }
}

impl Log {
    /// Notes that everything through `zxid` is committed, see
    /// [`LogWriter::committed`](crate::writer::LogWriter::committed). The next start applies it without asking a
    /// leader. Call this before each [`poll`](Self::poll).
    pub fn committed(&mut self, zxid: Zxid) {
        self.writer.committed(zxid);
    }

    /// Returns the transaction after which the log begins; `None` if it has no segment.
    pub fn reaches_back_to(&self) -> Option<Zxid> {
        self.writer.segments.reaches_back_to()
    }

    pub fn newest_snapshot(&self) -> Option<Zxid> {
        self.snapshots.last().copied()
    }

    /// Cuts the log back to `to`, see [`LogWriter::cut_back`](crate::writer::LogWriter::cut_back). Later
    /// [`LogEvent::Durable`] carry a new generation. A snapshot that is being made is aborted. Snapshots of later
    /// transactions are removed first, and durably: this call waits for the disk, which is rare and short.
    ///
    /// # Errors
    /// If neither a snapshot nor the log reaches back that far (then the state must come from the leader as a whole),
    /// if an installed snapshot is just taking the place of the log (wait for its end), or if the disk fails.
    ///
    /// # Panics
    /// If that would cut off a [committed](Self::committed) transaction.
    pub fn cut_back(&mut self, to: Zxid) -> Result<(), OpenError> {
        let committed = self.writer.known_committed();
        assert!(to >= committed, "cannot truncate to {to}: {committed} is committed");
        let has_base =
            self.snapshots.iter().any(|&z| z <= to) || self.writer.segments.reaches_back_to() == Some(Zxid::ZERO);
        if !has_base {
            return Err(OpenError::Refused(format!("no snapshot or log segment reaches back to {to}")));
        }
        if self.snapshot.as_ref().is_some_and(|s| s.origin == Origin::Installed && s.is_being_published()) {
            return Err(OpenError::Refused("the transaction log is being restarted from an installed snapshot".into()));
        }
        self.abort_snapshot();
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.void |= snapshot.head.zxid > to;
        }
        let data = &*self.dirs.data;
        let void: Vec<Zxid> = self.snapshots.iter().copied().filter(|&z| z > to).collect();
        for zxid in &void {
            let name = snapshot_name(*zxid);
            data.remove(&name).context(|| format!("removing {}", data.describe(&name)))?;
        }
        if !void.is_empty() {
            sync_dir(data, self.log_config.bug).context(|| format!("syncing {}", data.describe("")))?;
        }
        self.snapshots.retain(|&z| z <= to);
        self.generation += 1;
        self.writer.cut_back(to);
        self.release_unneeded();
        self.invariants();
        Ok(())
    }

    /// Starts a snapshot. Hand its bytes over while [`snapshot_wants_more`](Self::snapshot_wants_more);
    /// [`LogEvent::SnapshotDone`] or `SnapshotFailed` follows. An [`Origin::Installed`] one takes the place of the
    /// whole history: the log is frozen meanwhile and then restarts at it; nothing may be appended in between.
    ///
    /// # Errors
    /// If one is being made already, or the log is just being reset.
    pub fn begin_snapshot(&mut self, head: SnapshotHead, origin: Origin) -> Result<(), OpenError> {
        if self.snapshot_under_way() {
            return Err(OpenError::Refused("a snapshot is already in progress".into()));
        }
        if self.writer.is_resetting() {
            return Err(OpenError::Refused("the transaction log is still being truncated or restarted".into()));
        }
        match origin {
            Origin::Local => assert!(head.zxid <= self.writer.appended(), "a snapshot is of what the log has"),
            Origin::Installed => self.writer.freeze(),
        }
        self.snapshot =
            Some(Snapshot { head, origin, task: None, has_all_bytes: false, is_ending: false, void: false });
        self.start_task()
    }

    /// Starts the snapshot's job; for an installed one only when every batch of the log is on stable storage, so
    /// that the number of the next one tells whether the log was restarted.
    fn start_task(&mut self) -> Result<(), OpenError> {
        if self.is_making_space() {
            return Ok(());
        }
        let Some(snapshot) = &mut self.snapshot else { return Ok(()) };
        let local = snapshot.origin == Origin::Local;
        if snapshot.task.is_some() || snapshot.is_ending || !(local || self.writer.is_quiescent()) {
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
                return Err(OpenError::Io { what: "starting a thread".into(), source });
            }
        }
        Ok(())
    }

    /// Makes the next snapshots pass `check` before they count. The log fails if one of this server's own does not.
    pub fn check_snapshots_with(&mut self, check: Option<StateCheck>) {
        self.state_check = check;
    }

    /// Lifts the rate limit of the snapshot that is being made. It protects the log, which is about to wait for the
    /// snapshot.
    pub(super) fn hurry_snapshot(&self) {
        self.snapshot.iter().flat_map(|snapshot| &snapshot.task).for_each(SnapshotTask::hurry);
    }

    pub(super) fn is_publishing_snapshot(&self) -> bool {
        self.snapshot.as_ref().is_some_and(Snapshot::is_being_published)
    }

    /// Returns true if a snapshot of this server's state is in progress, and needs no further write to the log.
    pub(super) fn can_finish_snapshot(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|s| s.origin == Origin::Local && s.head.zxid <= self.writer.written())
    }

    pub fn snapshot_under_way(&self) -> bool {
        self.snapshot.is_some() || self.purging.is_some()
    }

    /// Snapshots that exist and are of this history, oldest first.
    pub fn snapshots(&self) -> &[Zxid] {
        &self.snapshots
    }

    /// Returns true if the snapshot that is being made takes more bytes now.
    pub fn snapshot_wants_more(&mut self) -> bool {
        let Some(snapshot) = &mut self.snapshot else { return false };
        !snapshot.has_all_bytes && !snapshot.is_ending && snapshot.task.as_mut().is_some_and(SnapshotTask::wants_more)
    }

    /// Returns an empty buffer for the next bytes.
    pub fn snapshot_buffer(&mut self) -> Vec<u8> {
        let task = self.snapshot.as_mut().and_then(|s| s.task.as_mut());
        task.map_or_else(Vec::new, SnapshotTask::buffer)
    }

    /// Hands over the next bytes of the snapshot; `last` with the final ones.
    pub fn snapshot_chunk(&mut self, chunk: Chunk, last: bool) {
        let snapshot = self.snapshot.as_mut().expect("a snapshot is being made");
        snapshot.task.as_mut().expect("and wants bytes").chunk(chunk);
        snapshot.has_all_bytes = last;
    }

    /// Aborts the snapshot that is being made. [`LogEvent::SnapshotFailed`] follows, unless it had just ended.
    pub fn abort_snapshot(&mut self) {
        let Some(snapshot) = &mut self.snapshot else { return };
        match &mut snapshot.task {
            Some(task) => task.abandon(),
            // It was already aborted, and its completion is queued.
            None if snapshot.is_ending => {}
            None => {
                let result = Err(Failure::Aborted);
                let end = SnapshotEnd { zxid: snapshot.head.zxid, result, named: false };
                self.completions.push(Completion::Snapshot(end));
            }
        }
        snapshot.is_ending = true;
    }

    /// A local snapshot gets its name only when the log is on stable storage through its transaction: otherwise a
    /// crash could leave a log that ends before it.
    pub(super) fn advance_snapshot(&mut self, events: &mut Vec<LogEvent>) {
        let Some(zxid) = self.snapshot.as_ref().map(|s| s.head.zxid) else { return };
        if let Err(e) = self.start_task() {
            events.push(LogEvent::SnapshotFailed { zxid, reason: SnapshotError::Other(e.to_string()) });
        }
        let Some(snapshot) = &mut self.snapshot else { return };
        let covered = match snapshot.origin {
            Origin::Local => self.writer.stable() >= zxid,
            Origin::Installed => snapshot.task.is_some(),
        };
        if !covered {
            self.writer.request_sync();
        }
        let Some(task) = &mut snapshot.task else { return };
        // This also retries a message that did not fit into the channel.
        let can_send = task.wants_more();
        if snapshot.has_all_bytes && !snapshot.is_ending && can_send && covered && !self.reserve.is_releasing() {
            task.finish();
            snapshot.is_ending = true;
        }
    }

    pub(super) fn on_snapshot_done(&mut self, now: Instant, end: SnapshotEnd, events: &mut Vec<LogEvent>) {
        let Some(snapshot) = self.snapshot.take() else { return };
        let SnapshotEnd { zxid, result, named } = end;
        let installed = snapshot.origin == Origin::Installed;
        self.schedule_measurement();
        match result {
            // The next snapshot removes the file. Until then, the truncation marker makes recovery ignore it.
            Ok(()) if snapshot.void => {
                let reason = "the transaction log was truncated to before the snapshot";
                self.snapshot_failed(zxid, SnapshotError::Other(reason.into()), events);
            }
            Ok(()) => self.adopt_snapshot(now, zxid, installed),
            Err(error) if installed && named => {
                // The next start may or may not find it; to continue in the old history would contradict it.
                let what = format!("installing the snapshot of {zxid}");
                self.fail(LogFailed { what, error: error.to_string(), durable: self.writer.durable() }, events);
            }
            Err(Failure::WrongState(reason)) if installed => {
                self.snapshot_failed(zxid, SnapshotError::Unloadable(reason), events);
            }
            // Every later snapshot would be as wrong. A restart rebuilds the state from the files, which are all still
            // there.
            Err(error @ Failure::WrongState(_)) => {
                let what = format!("verifying the snapshot of {zxid}");
                self.fail(LogFailed { what, error: error.to_string(), durable: self.writer.durable() }, events);
            }
            Err(error) => {
                match error {
                    Failure::Aborted => {}
                    _ if installed => self.reserve.install_hit_full_disk = error.is_disk_full(),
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
            self.retention.unneeded_through = Zxid::ZERO;
            self.generation += 1;
            self.writer.restart_at(zxid);
            self.reserve.on_caught_up();
        } else if let Some(previous) = self.snapshots.last() {
            // The next interval will need as many segments, and a new one would have to be filled with zeros.
            let interval = self.writer.segments_before(zxid).saturating_sub(self.writer.segments_before(*previous));
            self.writer.segments.set_segments_per_snapshot(interval);
        }
        self.reserve.verified = Some(zxid);
        self.snapshots.retain(|&z| z != zxid);
        self.snapshots.push(zxid);
        self.retention.on_snapshot_taken(now, &self.snapshot_config, self.reserve.is_half_free());
        let plan = purge::plan(&self.snapshots, self.retention.keep(&self.snapshot_config));
        self.snapshots.retain(|z| !plan.snapshots.contains(z));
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

    /// Releases the part of the log that no kept snapshot needs.
    fn release_unneeded(&mut self) {
        let plan = purge::plan(&self.snapshots, self.retention.keep(&self.snapshot_config));
        self.retention.unneeded_through = plan.log_through;
        self.writer.release_through(self.retention.releasable());
    }

    /// Keeps the transactions after `zxid` for a learner, as far as the log still has them, until the next call.
    pub fn keep_after(&mut self, zxid: Option<Zxid>) {
        if std::mem::replace(&mut self.retention.kept_after, zxid) != zxid {
            self.writer.release_through(self.retention.releasable());
        }
    }

    /// Stops counting on a snapshot whose file cannot be read. The next one removes or replaces the file.
    pub fn forget_snapshot(&mut self, zxid: Zxid) {
        self.snapshots.retain(|kept| *kept != zxid);
    }

    pub(super) fn on_purged(&mut self, result: Result<(), String>, events: &mut Vec<LogEvent>) {
        let Some(zxid) = self.purging.take() else { return };
        match result {
            Ok(()) => self.release_unneeded(),
            // The log keeps its segments, too, and the next snapshot comes with another attempt.
            Err(error) => tracing::warn!(%zxid, error, "cannot remove the files that the snapshot made obsolete"),
        }
        self.cover_removed(zxid, events);
        events.push(LogEvent::SnapshotDone { zxid });
    }
}
