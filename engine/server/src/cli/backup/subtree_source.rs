//! Reads the subtree that `ringkeeper restore --path` restores, from any kind of source. It never writes to the source.

use super::restore::print_restore_warnings;
use crate::cli::offline::locate;
use crate::cli::offline::output::print_findings;
use crate::cli::progress::with_progress;
use anyhow::Context as _;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_core::subtree::{History, Subtree};
use ringkeeper_core::tree::Tree;
use ringkeeper_offline::backup::{self, BackupDir, LogSource, ServerHistory, Target};
use ringkeeper_offline::memory::ensure_available;
use ringkeeper_offline::source::{Source, TreeReader};
use ringkeeper_offline::subtree_file;
use ringkeeper_offline::zookeeper::{ZooKeeperDirs, is_zookeeper_dir};
use std::path::Path;

pub(super) struct SourceState {
    pub(super) subtree: Subtree,
    /// ID of the source's ensemble, if it records one.
    pub(super) ensemble: Option<u64>,
    pub(super) zxid: Zxid,
    /// Time of that transaction, if known.
    pub(super) written_at: Option<WallMs>,
    /// True for a server's own files, which it purges as it writes more.
    pub(super) is_server_data: bool,
    pub(super) history: History,
    /// The reason why the log after that transaction could not be read to its end.
    pub(super) history_error: Option<String>,
    /// True for the newest state of ZooKeeper or of a running server, which no write can have followed.
    pub(super) is_newest: bool,
}

pub(super) fn read(from: &Path, from_log: Option<&Path>, target: Target, path: &str) -> anyhow::Result<SourceState> {
    let name = from.display();
    let is_single_state =
        from.metadata().with_context(|| name.to_string())?.is_file() && !locate::is_configuration(from);
    anyhow::ensure!(
        !is_single_state || target == Target::Newest,
        "{name} has only one state: --to-zxid and --to-time require a backup directory or a server's files"
    );
    let is_future = matches!(target, Target::Time(time) if time > ringkeeper_host::clock::wall());
    anyhow::ensure!(!is_future, "--to-time is in the future; check its date and its time zone");
    let log = (!is_single_state).then(|| open_log(from, from_log)).transpose()?;
    let (subtree, zxid, written_at) = if subtree_file::is_subtree_file(from) {
        // A fixed limit could reject a safety copy: the file is as large as the data.
        ensure_available(from.metadata()?.len()).with_context(|| name.to_string())?;
        let (zxid, subtree) = subtree_file::decode(&std::fs::read(from)?, path).with_context(|| name.to_string())?;
        (subtree, zxid, None)
    } else {
        let (tree, written_at) = match &log {
            Some(log) => rebuild(log, target, path)?,
            None => (read_file(from, path)?, None),
        };
        ensure_available(Subtree::bytes_to_copy(&tree, path))?;
        (Subtree::copy(&tree, path), tree.last_zxid(), written_at)
    };
    let hint = if is_single_state { "" } else { ", or choose an earlier state with --to-time or --to-zxid" };
    anyhow::ensure!(
        subtree.get(path).is_some(),
        "{path} does not exist in {name} after transaction {zxid}: check the path{hint}"
    );
    let (is_server_data, is_live) = match &log {
        Some(LogSource::Server(history)) => (true, history.dirs.in_use()),
        Some(LogSource::ZooKeeper(_)) => (true, true),
        Some(LogSource::Backup(_)) | None => (false, false),
    };
    let ensemble = match &log {
        Some(LogSource::Backup(backup)) => Some(backup.ensemble),
        // A server whose files are damaged may still have the wanted state.
        Some(LogSource::Server(history)) => backup::stored_snapshots(&history.dirs).ok().map(|(ensemble, _)| ensemble),
        Some(LogSource::ZooKeeper(_)) | None => None,
    };
    let mut history = History::new(&subtree, zxid);
    let history_error = log.filter(|_| target != Target::Newest).and_then(|log| {
        let read = with_progress("reading:", |step| log.read_history(&subtree, (zxid, written_at), &mut history, step));
        read.err().map(|error| format!("{error:#}"))
    });
    let is_newest = is_live && target == Target::Newest;
    Ok(SourceState { subtree, ensemble, zxid, written_at, is_server_data, history, history_error, is_newest })
}

fn read_file(from: &Path, path: &str) -> anyhow::Result<Tree> {
    let (tree, findings) = with_progress("reading:", |step| match Source::find(from, None)? {
        Source::Snapshot(file) => TreeReader::run(Some(path), |reader| Ok((reader.load(&file, step)?, Vec::new()))),
        other => other.read(step),
    })?;
    print_findings(&findings);
    Ok(tree)
}

/// Opens a source that has a log, and warns of gaps in that of a server.
pub(super) fn open_log(from: &Path, log: Option<&Path>) -> anyhow::Result<LogSource> {
    Ok(if from.is_dir() && BackupDir::is_backup(from) {
        LogSource::Backup(BackupDir::open(from)?)
    } else if let Some(dirs) = locate::zookeeper_dirs(from, log).ok().filter(|dirs| is_zookeeper_dir(&dirs.data)) {
        LogSource::ZooKeeper(ZooKeeperDirs::find(&dirs.data, dirs.separate_log())?)
    } else {
        LogSource::Server(open_server_history(from, log)?)
    })
}

pub(super) fn open_server_history(from: &Path, log: Option<&Path>) -> anyhow::Result<ServerHistory> {
    let history = ServerHistory::open(locate::ringkeeper_dirs(from, log)?)?;
    history.warnings().for_each(|warning| eprintln!("warning: {warning}"));
    Ok(history)
}

fn rebuild(log: &LogSource, target: Target, path: &str) -> anyhow::Result<(Tree, Option<WallMs>)> {
    let restored = match log {
        LogSource::Backup(from) => {
            with_progress("reading:", |step| backup::rebuild_subtree(from, target, Some(path), step))?
        }
        LogSource::ZooKeeper(dirs) => {
            let converted =
                with_progress("reading:", |step| dirs.convert(backup::zookeeper_zxid(dirs, target)?, step))?;
            print_findings(&converted.findings);
            let (found, accepting) = (converted.tree.last_zxid(), converted.zxid_to_accept_loss());
            if let (Some(accepting), Target::Newest) = (accepting, target) {
                anyhow::bail!(
                    "data is missing: use another server's files, or accept the loss with --to-zxid {accepting}"
                );
            }
            if let Target::Zxid(wanted) = target {
                anyhow::ensure!(
                    wanted == found || Some(wanted) == accepting,
                    "ZooKeeper's files have no transaction {wanted}; the one before it is {found}"
                );
            }
            return Ok((converted.tree, None));
        }
        LogSource::Server(history) => {
            let (restored, omitted) = with_progress("reading:", |step| history.rebuild(target, path, step))?;
            omitted.inspect(|omitted| eprintln!("warning: {}", omitted.describe_omitted()));
            restored
        }
    };
    print_restore_warnings(&restored);
    Ok((restored.tree, restored.wall))
}
