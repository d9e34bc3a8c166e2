//! Reads all transactions of a Ringkeeper log, a ZooKeeper log or a backup, for `ringkeeper log`.

use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_offline::Directories;
use ringkeeper_offline::backup::{BackupDir, read_frames, read_head, read_transactions};
use ringkeeper_offline::describe::{self, Object};
use ringkeeper_offline::source::LogPart;
use ringkeeper_offline::zookeeper::{self, ZooKeeperDirs};
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::recovery::{Dirs, Recovery, ShortLog};
use ringkeeper_zookeeper::{Files as _, LogEnd, LogReader, follows, log_zxid};
use std::fs::File;
use std::io;
use std::path::PathBuf;

const READ_BUFFER_BYTES: usize = 1 << 20;

/// A log file or directory, and the server's dataDir if the command line names it.
pub(super) struct Location {
    pub(super) log: PathBuf,
    pub(super) data: Option<PathBuf>,
}

impl Location {
    pub(super) fn directories(&self) -> Directories {
        Directories::new(self.data.as_ref().unwrap_or(&self.log), Some(&self.log))
    }
}

/// Summary of the transactions that were read.
#[derive(Default)]
pub(super) struct LogScan {
    pub(super) transactions: u64,
    /// First zxid.
    pub(super) first: Option<u64>,
    /// Highest zxid.
    pub(super) last: Option<u64>,
    /// Number of transactions whose zxid is not above all earlier ones, as when ZooKeeper has logged them twice.
    pub(super) repeated: u64,
    /// Last transaction that is known to be committed; only for logs of Ringkeeper.
    pub(super) committed: Option<Zxid>,
    /// Positions of unfinished transactions at the end of a log.
    pub(super) torn: Vec<String>,
    /// The end that the log of a stopped Ringkeeper server has lost.
    pub(super) lost_end: Option<ShortLog>,
    /// Positions at which ZooKeeper's zxids are not consecutive.
    pub(super) gaps: Vec<String>,
    /// The parts of a Ringkeeper log that a gap follows.
    pub(super) earlier_parts: Vec<LogPart>,
}

impl LogScan {
    fn record(&mut self, zxid: u64) {
        self.first.get_or_insert(zxid);
        self.transactions += 1;
        self.repeated += u64::from(self.last.is_some_and(|last| zxid <= last));
        self.last = self.last.max(Some(zxid));
    }
}

/// Receives the zxid of a transaction, and a function that describes it.
type Visitor<'a> = &'a mut dyn FnMut(u64, &dyn Fn() -> Object) -> io::Result<()>;

/// How much of a Ringkeeper log with gaps is read.
#[derive(Clone, Copy)]
pub(super) enum Extent {
    AllParts,
    /// What its server would use.
    NewestPart,
}

/// Calls `visit` for every transaction.
pub(super) fn read_log(location: &Location, extent: Extent, visit: Visitor<'_>) -> anyhow::Result<LogScan> {
    let path = location.log.as_path();
    let is_zookeeper_log = path.file_name().is_some_and(|name| log_zxid(&name.to_string_lossy()).is_some());
    let open = || File::open(path).with_context(|| path.display().to_string());
    let mut scan = LogScan::default();
    if path.is_file() && is_zookeeper_log {
        read_zookeeper_log(&path.display().to_string(), open()?, &mut scan, visit)?;
    } else if path.is_file() && read_head(&mut open()?).is_ok() {
        // A file of frames: part of a backup, or a `lost.*` file.
        let read = read_frames(open()?, &mut |frame| {
            scan.record(frame.zxid().0);
            let committed = true;
            visit(frame.zxid().0, &|| describe::frame(frame, committed))?;
            // Continue with the next frame.
            Ok(true)
        });
        read.with_context(|| path.display().to_string())?;
    } else if path.is_file() {
        let hint = match ringkeeper_offline::source::is_snapshot_file(path) {
            true => "is a snapshot: read it with `ringkeeper snapshot dump`",
            false => "cannot be read alone: for a log segment, pass its directory or the server's zoo.cfg",
        };
        anyhow::bail!("{} {hint}", path.display());
    } else if BackupDir::is_backup(path) {
        read_transactions(&BackupDir::open(path)?, |frame| {
            scan.record(frame.zxid().0);
            visit(frame.zxid().0, &|| describe::frame(frame, true))
        })?;
    } else if zookeeper::is_zookeeper_dir(path) {
        let dirs = ZooKeeperDirs::find(path, None)?;
        let mut names = dirs.names()?;
        names.retain(|name| log_zxid(name).is_some());
        names.sort_by_key(|name| log_zxid(name));
        for name in names {
            let file = dirs.open(&name).with_context(|| format!("opening the log {name} of {}", path.display()))?;
            read_zookeeper_log(&name, file, &mut scan, visit).with_context(|| dirs.describe_with_ignored())?;
        }
    } else {
        let directories = location.directories();
        match extent {
            Extent::NewestPart => read_ringkeeper_log(&directories, None, &mut scan, visit)?,
            Extent::AllParts => {
                let (mut result, mut unread) = (Ok(()), Vec::from_iter(directories.log_parts()?.into_iter().rev()));
                while let Some(part) = unread.pop() {
                    scan = LogScan { earlier_parts: scan.earlier_parts, ..LogScan::default() };
                    match read_ringkeeper_log(&directories, Some(&part), &mut scan, visit) {
                        Ok(()) => scan.earlier_parts.extend(part.gap.is_some().then_some(part)),
                        Err(error) => {
                            let Some(rest) = part.after_corruption(&error) else { return result.and(Err(error)) };
                            unread.push(rest);
                            result = result.and(Err(error));
                        }
                    }
                }
                result?;
            }
        }
    }
    Ok(scan)
}

fn read_zookeeper_log(name: &str, file: impl io::Read, scan: &mut LogScan, visit: Visitor<'_>) -> anyhow::Result<()> {
    let mut reader = LogReader::open(name, io::BufReader::with_capacity(READ_BUFFER_BYTES, file))?;
    while let Some(entry) = reader.next_entry()? {
        let zxid = entry.header.zxid as u64;
        if let Some(last) = scan.last
            && zxid > last
            && !follows(last.cast_signed(), entry.header.zxid)
        {
            scan.gaps.push(format!("in {name}, transaction 0x{zxid:x} follows 0x{last:x}"));
        }
        scan.record(zxid);
        visit(zxid, &|| describe::entry(&entry))?;
    }
    if let Some(LogEnd::Torn { offset, reason }) = reader.end() {
        scan.torn.push(format!("{name} at offset {offset}: {reason}"));
    }
    Ok(())
}

/// A running server may move on to a segment that was blank when the log was opened, which looks like corruption. So
/// the read is retried, and each attempt continues where the previous one has failed.
fn read_ringkeeper_log(
    directories: &Directories,
    part: Option<&LogPart>,
    scan: &mut LogScan,
    visit: Visitor<'_>,
) -> anyhow::Result<()> {
    let visited = directories.read_with_retries(|dirs| {
        continue_scan(directories, part, dirs, scan, visit).with_context(|| directories.log.display().to_string())
    })?;
    Ok(visited?)
}

/// Visits the transactions after those in `scan`. The inner error is that of `visit`, which must not be retried.
fn continue_scan(
    directories: &Directories,
    part: Option<&LogPart>,
    dirs: Dirs,
    scan: &mut LogScan,
    visit: Visitor<'_>,
) -> anyhow::Result<io::Result<()>> {
    let recovery = match part {
        Some(part) => part.open(dirs)?,
        None => Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default())?,
    };
    // `frames` accepts only text as an error. Keep the original, so that the caller can recognise a broken pipe.
    let mut visit_error = None;
    let is_all_committed = directories.is_committed(recovery.epochs());
    let after = scan.last.map(Zxid);
    let read = recovery.frames(after, |frame, committed| {
        let committed = committed || is_all_committed;
        scan.record(frame.zxid().0);
        visit(frame.zxid().0, &|| describe::frame(frame, committed))
            .map_err(|error| visit_error.insert(error).to_string())
    });
    if let Some(error) = visit_error {
        return Ok(Err(error));
    }
    if let Some(summary) = read? {
        scan.committed = Some(if is_all_committed { summary.last } else { summary.committed });
        scan.lost_end =
            summary.loss.and_then(|loss| loss.log).filter(|log| log.is_destroyed() && !directories.in_use());
        scan.torn.extend(summary.torn.map(|(file, offset)| format!("{file} at offset {offset}")));
    } else if let Some(after) = after {
        anyhow::bail!("the server has purged the transactions after {after} before they were read: try again");
    }
    Ok(Ok(()))
}
