//! Reads and writes directories of ZooKeeper.

use crate::directories::{create, names, sync};
use anyhow::Context as _;
use ringkeeper_core::ids::Epoch;
use ringkeeper_core::session::password;
use ringkeeper_core::tree::Tree;
use ringkeeper_zookeeper_files::{Files, log_zxid, snapshot_zxid, write_snapshot};
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

/// Folder in both directories that holds all files; the number is the version of their format.
pub const VERSION: &str = "version-2";

/// Directories in which a ZooKeeper server keeps its state.
pub struct ZooKeeperDirs {
    snapshots: PathBuf,
    logs: PathBuf,
    /// Hints for the operator.
    pub notes: Vec<String>,
}

impl ZooKeeperDirs {
    /// Finds the files from `dataDir` and `dataLogDir`, from the folders `version-2` in them, or from copies of those folders
    /// under any name.
    /// Errors: there is no such folder, or one holds files that belong in the other.
    pub fn find(data: &Path, log: Option<&Path>) -> anyhow::Result<ZooKeeperDirs> {
        let snapshots = versioned(data)?;
        let logs = log.map(versioned).transpose()?.unwrap_or_else(|| snapshots.clone());
        let read_names = |dir: &Path| names(dir).with_context(|| format!("reading {}", dir.display()));
        let (in_snapshots, in_logs) = (read_names(&snapshots)?, read_names(&logs)?);
        let any = |names: &[String], zxid: fn(&str) -> Option<i64>| names.iter().any(|name| zxid(name).is_some());
        // ZooKeeper also refuses to start on these.
        if logs.canonicalize()? != snapshots.canonicalize()? {
            let (snapshots, logs) = (snapshots.display(), logs.display());
            let (logs_too, snapshots_too) = (any(&in_snapshots, log_zxid), any(&in_logs, snapshot_zxid));
            let is_swapped = logs_too && snapshots_too && !any(&in_snapshots, snapshot_zxid);
            anyhow::ensure!(
                !is_swapped,
                "{snapshots} has the transaction logs and {logs} the snapshots: swap the two directories"
            );
            let remedy = "move away those that are not needed";
            // A dataLogDir was added later, or was once forgotten.
            anyhow::ensure!(
                !logs_too,
                "there are transaction logs (log.*) in {snapshots}, which belong in {logs}: {remedy}"
            );
            anyhow::ensure!(
                !snapshots_too,
                "there are snapshots (snapshot.*) in {logs}, which belong in {snapshots}: {remedy}"
            );
        }
        let mut notes = Vec::new();
        if any(&in_snapshots, snapshot_zxid) && !any(&in_logs, log_zxid) {
            notes.push(
                "no transaction logs were found: if ZooKeeper had a dataLogDir, pass it with --zookeeper-log-dir"
                    .to_owned(),
            );
        }
        Ok(ZooKeeperDirs { snapshots, logs, notes })
    }

    /// Returns the newest epoch that the server has promised; 0 if it has recorded none. An unreadable record, as a full disk
    /// leaves it, only adds to `notes`: an import founds a new ensemble, which is not bound by promises to the old one.
    pub fn accepted_epoch(&mut self) -> Epoch {
        let mut newest = 0;
        for name in ["acceptedEpoch", "currentEpoch"] {
            let path = self.snapshots.join(name);
            let epoch = match std::fs::read_to_string(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => Err(error.to_string()),
                Ok(text) => text.trim().parse::<u32>().map_err(|_| format!("{:?} is not a valid epoch", text.trim())),
            };
            match epoch {
                Ok(epoch) => newest = newest.max(epoch),
                Err(wrong) => self.notes.push(format!("{} was ignored: {wrong}", path.display())),
            }
        }
        Epoch(newest)
    }

    /// Returns the paths for messages.
    pub fn describe(&self) -> String {
        match self.logs == self.snapshots {
            true => self.snapshots.display().to_string(),
            false => format!("{} and {}", self.snapshots.display(), self.logs.display()),
        }
    }
}

fn versioned(dir: &Path) -> anyhow::Result<PathBuf> {
    let inside = dir.join(VERSION);
    if inside.is_dir() {
        return Ok(inside);
    }
    anyhow::ensure!(dir.exists(), "{} does not exist", dir.display());
    anyhow::ensure!(dir.is_dir(), "{} is a file: pass the dataDir of ZooKeeper's configuration", dir.display());
    if dir.ends_with(VERSION) || has_files(dir) {
        return Ok(dir.to_owned());
    }
    let below = std::fs::read_dir(dir)?.flatten().map(|entry| entry.path()).find(|path| path.join(VERSION).is_dir());
    let instead =
        below.map_or_else(|| "the dataDir of ZooKeeper's configuration".to_owned(), |p| p.display().to_string());
    anyhow::bail!("{} has no {VERSION} subdirectory: pass {instead}", dir.display())
}

/// Returns true if a directory has snapshots or logs of ZooKeeper: it may be a copy under another name.
pub(crate) fn has_files(dir: &Path) -> bool {
    let of_ours = |name: &String| name.starts_with("segment.") || name.starts_with("snap.");
    names(dir).is_ok_and(|names| {
        names.iter().any(|name| snapshot_zxid(name).or_else(|| log_zxid(name)).is_some()) && !names.iter().any(of_ours)
    })
}

/// Returns true if this is a directory of ZooKeeper, in any of the accepted forms.
pub fn is_one(dir: &Path) -> bool {
    dir.join(VERSION).is_dir() || dir.ends_with(VERSION) || has_files(dir)
}

impl Files for ZooKeeperDirs {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut all = names(&self.snapshots)?;
        if self.logs != self.snapshots {
            all.extend(names(&self.logs)?);
        }
        Ok(all)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + '_>> {
        let dir = if log_zxid(name).is_some() { &self.logs } else { &self.snapshots };
        Ok(Box::new(File::open(dir.join(name))?))
    }
}

/// Writes a directory that ZooKeeper can start from: a snapshot and epochs. Returns the size of the snapshot in bytes.
pub fn write(dir: &Path, tree: &Tree, digest: bool) -> anyhow::Result<u64> {
    let inside = dir.join(VERSION);
    std::fs::create_dir_all(&inside).with_context(|| format!("creating {}", inside.display()))?;
    let zxid = tree.last_zxid();
    let epoch = zxid.epoch().0.to_string();
    for name in ["acceptedEpoch", "currentEpoch"] {
        whole_file(&inside.join(name), |file| file.write_all(epoch.as_bytes()))?;
    }
    let name = format!("snapshot.{:x}", zxid.0);
    let bytes = whole_file(&inside.join(name), |file| write_snapshot(tree, digest, file))?;
    for dir in [&inside, dir] {
        sync(dir).with_context(|| format!("syncing {}", dir.display()))?;
    }
    Ok(bytes)
}

/// Returns the number of sessions that no client can resume at ZooKeeper, which expects passwords that it derives from the IDs.
/// They are written all the same: their ephemeral znodes must stay until their clients have had time to notice.
pub fn unresumable_sessions(tree: &Tree) -> usize {
    tree.sessions().filter(|(id, entry)| entry.passwd != password(*id)).count()
}

/// Writes a file that gets its name only when all of it is on the disk.
pub fn whole_file<T>(path: &Path, fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<T>) -> anyhow::Result<T> {
    let tmp = path.with_added_extension("tmp");
    let written = create(&tmp).and_then(|file| {
        let mut file = BufWriter::with_capacity(1 << 20, file);
        let filled = fill(&mut file)?;
        file.into_inner()?.sync_all()?;
        std::fs::rename(&tmp, path)?;
        Ok(filled)
    });
    written.with_context(|| format!("writing {}", path.display()))
}

/// A single file as if it were alone in its directory.
pub(crate) struct OneFile<'a>(pub(crate) &'a Path);

impl Files for OneFile<'_> {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.file_name().map(|name| name.to_string_lossy().into_owned()).into_iter().collect())
    }

    fn open(&self, _: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(File::open(self.0)?))
    }
}
