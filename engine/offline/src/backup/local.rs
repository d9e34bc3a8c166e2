//! Reads a server's directories, for a local backup or to export its log for a remote one. The server may be running:
//! snapshots and committed transactions never change, and a failed read of the log is retried.

use super::frames_file::{FramesHeader, FramesWriter};
use super::heartbeat::{Heartbeat, Shutdown};
use super::snapshot_request::request_snapshot;
use super::{BackupDir, Fetched, NoNewerSnapshot, Reach, ServerState, Source};
use crate::Directories;
use crate::reserve::{Reserve, is_disk_full};
use crate::source::{LogPart, Uncommitted};
use anyhow::Context as _;
use ringkeeper_core::frame::Frame;
use ringkeeper_core::ids::Zxid;
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::{Disk as _, READ_BYTES, ViewDisk};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Recovery};
use ringkeeper_txnlog::snapshot::snapshot_name;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// Time that a running server gets to start serving, so that an election does not fail a backup. A wait for its next
/// heartbeat can extend that.
const SERVING_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for a requested snapshot. A later run finds one that takes longer.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// A member that was stopped within this time may have been stopped for the backup.
const COLD_BACKUP_WINDOW: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A [`Source`] that reads the server's files directly.
pub struct LocalSource<'a> {
    pub from: &'a Directories,
    /// Called for each transaction.
    pub progress: &'a mut dyn FnMut(),
    /// The uncommitted tail of the log, which was not copied. Not set for a serving server, which is about to commit
    /// it.
    pub omitted: Option<Uncommitted>,
}

impl LocalSource<'_> {
    /// Tries to get a snapshot after which the log is intact, and requests one from a running server if necessary.
    /// Returns true if there is one.
    fn try_snapshot_past_corruption(&self) -> bool {
        // Errors are dropped: without a usable snapshot, the caller reports the corruption that it has found.
        let list_with_retries = || with_log(self.from, |recovery| Ok(newest_snapshot(recovery))).ok().flatten();
        let is_intact_after = |zxid| read_log(self.from, zxid, &mut |_| true).reach.is_ok();
        let before = list_with_retries();
        if before.is_some_and(is_intact_after) {
            return true;
        }
        if self.from.in_use() {
            self.request_and_await_snapshot(before);
        }
        list_with_retries().filter(|zxid| Some(*zxid) != before).is_some_and(is_intact_after)
    }

    /// Requests a snapshot, and waits until the newest one is no longer `before`, or `SNAPSHOT_TIMEOUT` has passed.
    fn request_and_await_snapshot(&self, before: Option<Zxid>) {
        // If the request cannot be made, there is nothing to wait for.
        let Ok(_request) = request_snapshot(&self.from.data) else { return };
        // `with_log` must not be used here: its retries open and close the lock file, which cancels the request.
        let has_changed =
            || -> anyhow::Result<bool> { Ok(newest_snapshot(&open_log(self.from.open_read_only()?)?) != before) };
        let started_at = Instant::now();
        // A listing can fail while the server renames files. The next poll repeats it.
        while !has_changed().unwrap_or(false) && started_at.elapsed() < SNAPSHOT_TIMEOUT {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn stopped_member_state(&self) -> ServerState {
        let not_running = |reason: &str| ServerState::Stale(format!("is not running ({reason})"));
        match Shutdown::read(&self.from.data) {
            Shutdown::Crashed => not_running("it did not shut down gracefully"),
            Shutdown::Graceful(ago) if ago > COLD_BACKUP_WINDOW => not_running("for more than ten minutes"),
            Shutdown::Graceful(_) | Shutdown::Unknown => match self.stopped_state() {
                ServerState::Complete => ServerState::JustStopped,
                state => state,
            },
        }
    }

    /// Checks that a stopped server still has the end of its log. Other corruption is detected when the log is read.
    fn stopped_state(&self) -> ServerState {
        // Errors are ignored here, because the backup reads the files next, and reports those that affect it.
        let replay = || open_log(self.from.open_read_only().ok()?).ok()?.replay(&mut Ignore).ok();
        let lost = replay().and_then(|summary| summary.loss?.log);
        lost.map_or(ServerState::Complete, |lost| ServerState::Stale(format!("has lost data ({lost})")))
    }
}

impl Source for LocalSource<'_> {
    /// Blocks while a running server is not serving, until `SERVING_TIMEOUT` has passed.
    fn state(&mut self) -> anyhow::Result<ServerState> {
        let is_member = with_log(self.from, |recovery| Ok(recovery.epochs().shared))?;
        let started_at = Instant::now();
        loop {
            if !self.from.in_use() {
                return Ok(if is_member { self.stopped_member_state() } else { self.stopped_state() });
            }
            let reason = match Heartbeat::wait_for_next(&self.from.data) {
                Ok(heartbeat) if heartbeat.serving => {
                    return Ok(ServerState::Serving(Some(heartbeat.applied)));
                }
                Ok(_) => "is not serving (see `ringkeeper status`)".to_owned(),
                Err(error) => describe_heartbeat_error(&error),
            };
            if started_at.elapsed() > SERVING_TIMEOUT && self.from.in_use() {
                return Ok(ServerState::Stale(reason));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn directories(&self) -> Option<Directories> {
        Some(self.from.clone())
    }

    fn defers_fsync(&self) -> bool {
        // False is the safe default: a different history is then an error, and not taken for a power failure.
        Heartbeat::read(&self.from.data).ok().flatten().is_some_and(|heartbeat| heartbeat.defers_fsync)
    }

    fn first_transactions(&mut self, each: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched> {
        match stored_snapshots(self.from)? {
            (_, snapshots) if snapshots.is_empty() => self.transactions(Zxid::ZERO, each),
            (ensemble, _) => Ok(Fetched { ensemble: Some(ensemble), reach: Reach::Gone }),
        }
    }

    fn transactions(&mut self, after: Zxid, each: &mut dyn FnMut(&Frame<'_>) -> bool) -> anyhow::Result<Fetched> {
        let mut counted = |frame: &Frame<'_>| {
            (self.progress)();
            each(frame)
        };
        let LogRead { ensemble, reach, omitted } = read_log(self.from, after, &mut counted);
        self.omitted = omitted;
        if reach.as_ref().is_err_and(is_corrupt_or_unreadable) && self.try_snapshot_past_corruption() {
            return Ok(Fetched { ensemble, reach: Reach::Gone });
        }
        let reach = reach.or_else(|error| match error.downcast_ref() {
            Some(OpenError::LogBehind(_)) => Ok(Reach::Behind),
            Some(OpenError::LogDiverged(_)) => Ok(Reach::Diverged),
            _ => Err(error),
        })?;
        Ok(Fetched { ensemble, reach })
    }

    fn snapshot(&mut self, after: Zxid, to: &BackupDir) -> anyhow::Result<Zxid> {
        let (_, snapshots) = stored_snapshots(self.from)?;
        let mut error = NoNewerSnapshot(format!("{} has no snapshot after {after}", self.from.data.display())).into();
        // If the newest one is corrupt, the log also continues from an older one.
        for zxid in snapshots.into_iter().rev().take_while(|zxid| *zxid > after) {
            let name = snapshot_name(zxid);
            let path = self.from.data.join(&name);
            let copy = |target: &mut dyn io::Write| {
                let (file, mut buf) = (ViewDisk::new(&self.from.data).open(&name)?, vec![0; READ_BYTES]);
                for offset in (0..file.len()?).step_by(READ_BYTES) {
                    let len = file.read_at(offset, &mut buf)?;
                    target.write_all(&buf[..len])?;
                }
                Ok(())
            };
            match to.add_snapshot(zxid, copy).with_context(|| format!("copying {}", path.display())) {
                Ok(()) => return Ok(zxid),
                Err(failed) if is_disk_full(&failed) => return Err(failed),
                Err(failed) => error = failed,
            }
        }
        Err(error)
    }
}

/// Returns the server's ensemble ID, and its snapshots, oldest first.
pub fn stored_snapshots(from: &Directories) -> anyhow::Result<(u64, Vec<Zxid>)> {
    with_log(from, |recovery| Ok((recovery.epochs().ensemble, recovery.snapshots().map(|(_, zxid)| zxid).collect())))
}

/// Explains why a running server has no current heartbeat. The text follows the words "the server".
fn describe_heartbeat_error(error: &io::Error) -> String {
    match error.kind() {
        // The heartbeat is outdated, partly written or absent.
        io::ErrorKind::TimedOut | io::ErrorKind::InvalidData | io::ErrorKind::NotFound => {
            "is starting or does not respond".to_owned()
        }
        _ => format!("has an unknown status (cannot read its file `lock`: {error})"),
    }
}

/// Result of [`export_log_after`].
pub struct LogExport {
    /// The server's ensemble ID, which may be known even if the export has failed.
    pub ensemble: Option<u64>,
    /// The file's header; `None` if the log is purged, corrupt or unreadable after the requested zxid. It is an error
    /// if the server has no such transaction, or if another file operation fails.
    pub header: anyhow::Result<Option<FramesHeader>>,
}

/// Writes a file with the committed transactions after `after` into a directory; no file if there are none. It stops
/// without an error at half of the free space beyond the reserve, but not before the second transaction.
pub fn export_log_after(from: &Directories, to: &Path, after: Zxid) -> LogExport {
    let reserve = Reserve::minimum(from, to);
    let max_bytes = reserve.available() / 2;
    let (mut bytes, mut count) = (0, 0);
    let mut writer = FramesWriter::new(to, after, reserve);
    let LogRead { ensemble, reach, .. } = read_log(from, after, &mut |frame| {
        bytes += frame.as_bytes().len() as u64;
        count += 1;
        // A backup requests its last transaction again, so it needs at least two to make progress.
        (bytes <= max_bytes || count <= 2) && writer.add(frame)
    });
    let header = match reach {
        Ok(Reach::Continues) => writer.finish(ensemble.expect("a log that was read has an epoch record")).map(Some),
        Ok(_) => Ok(None),
        Err(error) if is_corrupt_or_unreadable(&error) => Ok(None),
        Err(error) => Err(error),
    };
    LogExport { ensemble, header }
}

fn is_corrupt_or_unreadable(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(OpenError::Corrupt(_)))
}

fn open_log(dirs: Dirs) -> Result<Recovery, OpenError> {
    Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())
}

fn newest_snapshot(recovery: &Recovery) -> Option<Zxid> {
    recovery.snapshots().last().map(|(_, zxid)| zxid)
}

fn with_log<T>(from: &Directories, read: impl FnMut(&mut Recovery) -> anyhow::Result<T>) -> anyhow::Result<T> {
    with_part(from, None, read)
}

/// Without a part, this opens the log as its server would.
pub(super) fn with_part<T>(
    from: &Directories,
    part: Option<&LogPart>,
    mut read: impl FnMut(&mut Recovery) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let open = |dirs| match part {
        Some(part) => part.open(dirs),
        None => open_log(dirs),
    };
    from.read_with_retries(|dirs| read(&mut open(dirs)?)).with_context(|| from.data.display().to_string())
}

/// Result of [`read_log`].
pub(super) struct LogRead {
    /// The ensemble ID, which may be known even if reading has failed.
    ensemble: Option<u64>,
    pub(super) reach: anyhow::Result<Reach>,
    /// The uncommitted transactions, unless the server is serving.
    pub(super) omitted: Option<Uncommitted>,
}

/// Passes the committed transactions after `after` to `each`, until it returns false.
fn read_log(from: &Directories, after: Zxid, each: &mut dyn FnMut(&Frame<'_>) -> bool) -> LogRead {
    read_part(from, None, Some(after), each)
}

/// As [`read_log`]; without `after`, from the first transaction on. A part before a gap is passed on whole, because the
/// record of its last commits is in the gap.
pub(super) fn read_part(
    from: &Directories,
    part: Option<&LogPart>,
    mut after: Option<Zxid>,
    each: &mut dyn FnMut(&Frame<'_>) -> bool,
) -> LogRead {
    let precedes_gap = part.is_some_and(|part| part.gap.is_some());
    let mut ensemble = None;
    let mut omitted = None;
    // What a serving server has applied is committed. An idle log records that only after an fsync, which may never
    // come. Without a readable heartbeat, only the commits that the files record count.
    let heartbeat = if from.in_use() { Heartbeat::wait_for_current(&from.data).ok().flatten() } else { None };
    let applied = heartbeat.filter(|beat| beat.serving).map(|beat| beat.applied.zxid);
    // A repeated attempt continues after the transactions that `each` already has.
    let result = with_part(from, part, |recovery| {
        recovery.set_applied(applied);
        ensemble = Some(recovery.epochs().ensemble);
        let is_all_committed = from.is_committed(recovery.epochs());
        if is_all_committed {
            // A killed server may have left transactions unsynced. They must not get lost once the backup has them.
            from.sync_log()?;
        }
        // A snapshot may include transactions whose commit the log has not recorded yet.
        let committed_through = newest_snapshot(recovery).max(applied);
        omitted = None;
        let scanned = recovery.frames(after, |frame, committed| {
            // Transactions that a leader may still truncate are left for the next backup.
            if committed || is_all_committed || precedes_gap || Some(frame.zxid()) <= committed_through {
                after = Some(frame.zxid());
                if !each(frame) {
                    return Err("the receiver accepts no more transactions".to_owned());
                }
            } else if applied.is_none() {
                omitted = Some(Uncommitted { after: after.unwrap_or(frame.prev_zxid()), through: frame.zxid() });
            }
            Ok(())
        });
        let reach = match scanned {
            // `Rejected` is the closure's own error: `each` has declined the rest.
            Ok(Some(_)) | Err(OpenError::Rejected(_)) => Reach::Continues,
            Ok(None) => Reach::Gone,
            Err(error) => return Err(error.into()),
        };
        Ok((reach, is_all_committed))
    });
    let checked = result.and_then(|(reach, is_all_committed)| {
        anyhow::ensure!(!is_all_committed || !from.in_use(), "a server was started on the directory during the backup");
        Ok(reach)
    });
    LogRead { ensemble, reach: checked, omitted }
}
