//! The directories of a ZooKeeper server.

use crate::describe::utc_time;
use crate::directories::{Directories, IGNORED_NAMES};
use crate::files::{names, sync, write_atomically};
use crate::memory::ensure_available;
use anyhow::Context as _;
use ringkeeper_core::ids::{Epoch, WallMs, Zxid};
use ringkeeper_core::session::password;
use ringkeeper_core::tree::Tree;
use ringkeeper_txnlog::epochs::EPOCHS;
use ringkeeper_zookeeper::{
    FileError, Files, Finding, Loaded, REPAIRED_SUFFIX, Repairs, Report, into_tree, load, log_zxid, snapshot_zxid,
    write_snapshot,
};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Subdirectory of both directories that holds all files; the number is the version of their format.
pub const VERSION: &str = "version-2";
/// ZooKeeper writes a snapshot under its final name. An incomplete one that grows within this time is not corrupt.
const SNAPSHOT_GROWTH_WAIT: Duration = Duration::from_millis(200);

/// Directories in which a ZooKeeper server keeps its state.
pub struct ZooKeeperDirs {
    snapshots: PathBuf,
    logs: PathBuf,
    /// Warnings about files that are not read.
    ignored: Vec<String>,
}

/// The state in ZooKeeper's directories, as `import` writes it.
pub struct Converted {
    pub tree: Tree,
    pub report: Report,
    pub repairs: Repairs,
    pub findings: Vec<Finding>,
}

impl Converted {
    /// If the files prove that transactions or parents are missing, returns the last zxid that selects this same state.
    pub fn zxid_to_accept_loss(&self) -> Option<Zxid> {
        let is_incomplete = self.report.lacks_transactions() || !self.repairs.unreachable.is_empty();
        // A lower zxid would rule out the snapshot.
        let in_snapshot = self.report.fuzzy_through.map_or(Zxid::ZERO, |zxid| Zxid(zxid.cast_unsigned()));
        is_incomplete.then(|| self.tree.last_zxid().max(in_snapshot))
    }
}

impl ZooKeeperDirs {
    /// Finds the files from `dataDir` and `dataLogDir`, from their `version-2` subdirectories, or from copies of those
    /// under any name.
    ///
    /// # Errors
    /// There is no such directory, or one holds files that belong in the other.
    pub fn find(data: &Path, log: Option<&Path>) -> anyhow::Result<ZooKeeperDirs> {
        let snapshots = find_version_dir(data)?;
        let logs = log.map(find_version_dir).transpose()?.unwrap_or_else(|| snapshots.clone());
        let read_names = |dir: &Path| names(dir).with_context(|| format!("reading {}", dir.display()));
        let (mut in_snapshots, in_logs) = (read_names(&snapshots)?, read_names(&logs)?);
        in_snapshots.retain(|name| !name.ends_with(REPAIRED_SUFFIX));
        let has_any = |names: &[String], zxid: fn(&str) -> Option<i64>| names.iter().any(|name| zxid(name).is_some());
        let resolve = |dir: &Path| dir.canonicalize().with_context(|| format!("resolving {}", dir.display()));
        // ZooKeeper does not start either if a file is in the wrong directory.
        if resolve(&logs)? != resolve(&snapshots)? {
            let (snapshots, logs) = (snapshots.display(), logs.display());
            let has_misplaced_logs = has_any(&in_snapshots, log_zxid);
            let has_misplaced_snapshots = has_any(&in_logs, snapshot_zxid);
            let is_swapped = has_misplaced_logs && has_misplaced_snapshots && !has_any(&in_snapshots, snapshot_zxid);
            anyhow::ensure!(
                !is_swapped,
                "{snapshots} has the transaction logs and {logs} the snapshots: swap the two directories"
            );
            let hint = "move away those that are not needed";
            // This happens if ZooKeeper has at some time run without its dataLogDir.
            anyhow::ensure!(
                !has_misplaced_logs,
                "there are transaction logs (log.*) in {snapshots}, which belong in {logs}: {hint}"
            );
            anyhow::ensure!(
                !has_misplaced_snapshots,
                "there are snapshots (snapshot.*) in {logs}, which belong in {snapshots}: {hint}"
            );
        }
        let ignored = in_logs.iter().filter_map(|name| describe_ignored_log(name, &in_logs)).collect();
        Ok(ZooKeeperDirs { snapshots, logs, ignored })
    }

    /// Reads the state after the last transaction, or after `through`. Calls `progress` at irregular intervals.
    pub fn convert(&self, through: Option<i64>, progress: &mut dyn FnMut()) -> anyhow::Result<Converted> {
        let newest_before_load = self.newest_snapshot();
        // ZooKeeper's snapshots state no size, but a tree is larger than its file.
        if let (Some((_, length)), None) = (&newest_before_load, through) {
            ensure_available(*length)?;
        }
        let Loaded { tree, mut report } =
            load(self, through, progress).with_context(|| self.describe_with_ignored())?;
        let (tree, repairs) = into_tree(tree).map_err(Unsupported).with_context(|| self.describe())?;
        let mut findings: Vec<Finding> = self.ignored.iter().cloned().map(Finding::warning).collect();
        if !report.skipped_snapshots.is_empty() {
            // Only waiting shows whether the skipped snapshot is still growing.
            std::thread::sleep(SNAPSHOT_GROWTH_WAIT);
            if self.newest_snapshot() != newest_before_load {
                let skipped = report.skipped_snapshots.remove(0);
                findings
                    .push(Finding::warning(format!("ZooKeeper is running, and still writing a snapshot: {skipped}")));
            }
        }
        findings.extend(report.findings());
        findings.extend(repairs.findings());
        if report.snapshot_only {
            findings.push(Finding::warning(self.describe_missing_logs(&report)));
        }
        Ok(Converted { tree, report, repairs, findings })
    }

    /// Returns the name and length of the newest snapshot, to detect one that is growing. `load` reports read errors.
    fn newest_snapshot(&self) -> Option<(String, u64)> {
        let name = self.names().ok()?.into_iter().max_by_key(|name| snapshot_zxid(name))?;
        let length = self.snapshots.join(&name).metadata().ok()?.len();
        Some((name, length))
    }

    fn describe_missing_logs(&self, report: &Report) -> String {
        let age = match report.last_change {
            Some(at) => format!("whose last change is from {}", utc_time(WallMs(at))),
            None => "which is empty".to_owned(),
        };
        let advice = if self.logs == self.snapshots {
            "if ZooKeeper had a dataLogDir, pass its zoo.cfg (or, to `import`, --zookeeper-log-dir)".to_owned()
        } else {
            format!("check that {} is the right directory, and mounted", self.logs.display())
        };
        format!(
            "no transaction logs were found for {}, {age}, so any later writes are missing. There are none right after \
             an export or a snapshot from the leader. Otherwise, {advice}",
            report.snapshot.as_deref().unwrap_or("the initial state")
        )
    }

    /// Returns the paths for an error message. An ignored file may be the cause, or the fix.
    pub fn describe_with_ignored(&self) -> String {
        self.ignored.iter().fold(self.describe(), |text, ignored| format!("{text} ({ignored})"))
    }

    /// Reads the file `acceptedEpoch` or `currentEpoch`. Returns 0 if there is none, as on a standalone server.
    pub fn read_epoch(&self, name: &str) -> anyhow::Result<Epoch> {
        let path = self.snapshots.join(name);
        let epoch = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error.into()),
            Ok(text) => text.trim().parse().ok().with_context(|| format!("{:?} is not a valid epoch", text.trim())),
        };
        epoch.map(Epoch).with_context(|| format!("{} was ignored", path.display()))
    }

    /// Returns the paths for messages.
    pub fn describe(&self) -> String {
        match self.logs == self.snapshots {
            true => self.snapshots.display().to_string(),
            false => format!("{} and {}", self.snapshots.display(), self.logs.display()),
        }
    }
}

/// The files are intact, but Ringkeeper cannot hold their state.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unsupported(FileError);

/// If `name` is the repaired copy of a log, returns the name of the original, provided that it is in `names`.
fn original_of<'a>(name: &'a str, names: &[String]) -> Option<&'a str> {
    name.strip_suffix(REPAIRED_SUFFIX).filter(|original| names.iter().any(|name| name == original))
}

/// Returns a warning if a file is not read, but may have transactions that no other file has.
fn describe_ignored_log(name: &str, names: &[String]) -> Option<String> {
    let (stem, _) = name.rsplit_once('.')?;
    let zxid = log_zxid(stem)?;
    if let Some(original) = original_of(name, names) {
        return Some(format!("{name} was ignored: to use this repaired copy, move {original} out of the directory"));
    }
    let has_readable_copy = names.iter().any(|name| log_zxid(name) == Some(zxid));
    (!has_readable_copy)
        .then(|| format!("{name} was ignored: a transaction log must be uncompressed, and named {stem}"))
}

impl Files for ZooKeeperDirs {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut all = names(&self.snapshots)?;
        all.retain(|name| snapshot_zxid(name).is_some());
        let logs = names(&self.logs)?;
        all.extend(logs.iter().filter(|name| log_zxid(name).is_some() && original_of(name, &logs).is_none()).cloned());
        Ok(all)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        let dir = if log_zxid(name).is_some() { &self.logs } else { &self.snapshots };
        Ok(Box::new(File::open(dir.join(name))?))
    }
}

/// Returns the directory with ZooKeeper's files. `dir` may be `version-2`, its parent, or a copy under another name.
fn find_version_dir(dir: &Path) -> anyhow::Result<PathBuf> {
    let version_dir = dir.join(VERSION);
    if version_dir.is_dir() {
        return Ok(version_dir);
    }
    anyhow::ensure!(dir.exists(), "{} does not exist", dir.display());
    anyhow::ensure!(dir.is_dir(), "{} is a file: pass the dataDir of ZooKeeper's configuration", dir.display());
    if dir.ends_with(VERSION) || has_zookeeper_files(dir) {
        return Ok(dir.to_owned());
    }
    let entries = std::fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))?;
    let below = entries.flatten().map(|entry| entry.path()).find(|path| path.join(VERSION).is_dir());
    let suggestion =
        below.map_or_else(|| "the dataDir of ZooKeeper's configuration".to_owned(), |p| p.display().to_string());
    anyhow::bail!("{} has no {VERSION} subdirectory: pass {suggestion}", dir.display())
}

/// Returns true if a directory has snapshots or logs of ZooKeeper: it may be a copy under another name.
fn has_zookeeper_files(dir: &Path) -> bool {
    has_name(dir, |name| snapshot_zxid(name).or_else(|| log_zxid(name)).is_some()) && !has_ringkeeper_files(dir)
}

fn has_ringkeeper_files(dir: &Path) -> bool {
    has_name(dir, |name| name.starts_with("segment.") || name.starts_with("snap.") || name == EPOCHS)
}

/// Returns false also if `dir` cannot be listed, since callers probe paths that need not exist.
fn has_name(dir: &Path, is_wanted: fn(&str) -> bool) -> bool {
    names(dir).is_ok_and(|names| names.iter().any(|name| is_wanted(name)))
}

/// Returns true if this is a directory of ZooKeeper, in a form that `find_version_dir` accepts. One that Ringkeeper
/// uses is not, even if it still has the `version-2` that was imported, as in the container image.
pub fn is_zookeeper_dir(dir: &Path) -> bool {
    (dir.join(VERSION).is_dir() || dir.ends_with(VERSION) || has_zookeeper_files(dir)) && !has_ringkeeper_files(dir)
}

/// Fails unless the target directories are empty or missing: ZooKeeper would replay an old log onto the export.
pub fn must_be_empty(target: &Directories) -> anyhow::Result<()> {
    for dir in target.each() {
        let names = match names(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            names => names.with_context(|| format!("reading {}", dir.display()))?,
        };
        if let Some(name) =
            names.iter().find(|name| !IGNORED_NAMES.contains(&name.as_str()) && !target.has_dir_within(&dir.join(name)))
        {
            anyhow::bail!(
                "{} is not empty (it contains {name}): existing files are never overwritten, move everything but myid \
                 out of it",
                dir.display()
            );
        }
    }
    Ok(())
}

/// Writes a directory that ZooKeeper can start from: a snapshot and epochs. Returns the size of the snapshot in bytes.
/// Replaces files of the same names, so call `must_be_empty` first.
pub fn write(dir: &Path, tree: &Tree, with_digest: bool) -> anyhow::Result<u64> {
    let version_dir = dir.join(VERSION);
    std::fs::create_dir_all(&version_dir).with_context(|| format!("creating {}", version_dir.display()))?;
    let zxid = tree.last_zxid();
    let epoch = zxid.epoch().0.to_string();
    for name in ["acceptedEpoch", "currentEpoch"] {
        write_atomically(&version_dir.join(name), |file| file.write_all(epoch.as_bytes()))?;
    }
    let name = format!("snapshot.{:x}", zxid.0);
    let bytes = write_atomically(&version_dir.join(name), |file| write_snapshot(tree, with_digest, file))?;
    for dir in [&version_dir, dir] {
        sync(dir).with_context(|| format!("syncing {}", dir.display()))?;
    }
    Ok(bytes)
}

/// Returns the number of sessions that no client can resume at ZooKeeper, which expects passwords that it derives from
/// the IDs. They are written all the same: their ephemeral znodes must stay until their clients have had time to
/// notice.
pub fn unresumable_sessions(tree: &Tree) -> usize {
    tree.sessions().filter(|(id, entry)| entry.passwd != password(*id)).count()
}
