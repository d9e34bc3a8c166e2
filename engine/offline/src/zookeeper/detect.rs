//! Recognizes ZooKeeper's directories by the names in them.

use super::VERSION;
use crate::files::names;
use anyhow::Context as _;
use ringkeeper_txnlog::epochs::EPOCHS;
use ringkeeper_zookeeper::{log_zxid, snapshot_zxid};
use std::path::{Path, PathBuf};

/// Returns the directory with ZooKeeper's files. `dir` may be `version-2`, its parent, or a copy under another name.
pub(super) fn find_version_dir(dir: &Path) -> anyhow::Result<PathBuf> {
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
