//! The rollback to ZooKeeper: replaces the data of a fenced server, and keeps its former files in other directories.

use super::old_server::{OldServer, VERSION_DIR};
use super::sync_dir;
use anyhow::Context as _;
use ringkeeper_core::tree::Tree;
use ringkeeper_host::scratch::private_dir;
use ringkeeper_offline::zookeeper;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// ZooKeeper reads a snapshot without a digest under all settings. With `digest.enabled=false`, which may be a flag of
/// its JVM that no file shows, it does not start on one with a digest.
const WITH_DIGEST: bool = false;

impl OldServer {
    /// Checks that [`OldServer::replace_data`] can work: writes this tree to a temporary directory, and exchanges it.
    pub fn rehearse_rollback(&self, tree: &Tree) -> anyhow::Result<()> {
        for dir in [&self.config.data].into_iter().chain(&self.config.log) {
            let scratch = private_dir(dir, "takeover-rehearsal");
            let scratch = scratch.with_context(|| format!("cannot write to {}", dir.display()))?;
            check_exchangeable(dir)?;
            if *dir == self.config.data {
                let (staging, other) = (scratch.path().join("new"), scratch.path().join("other"));
                zookeeper::write(&staging, tree, WITH_DIGEST)?;
                fs::create_dir(&other).with_context(|| other.display().to_string())?;
                exchange(&staging, &other)?;
            }
        }
        self.check_writable()
    }

    /// Replaces the data by this tree, and removes the fence with it: the server can start again. Returns the
    /// directories with the former data.
    pub fn replace_data(&self, tree: &Tree) -> anyhow::Result<Vec<PathBuf>> {
        let staging = unused_path(&self.config.data, "takeover-back");
        zookeeper::write(&staging, tree, WITH_DIGEST)?;
        let template = self.epoch_file_metadata()?;
        let version_dir = staging.join(VERSION_DIR);
        let entries: io::Result<Vec<_>> = fs::read_dir(&version_dir).and_then(Iterator::collect);
        let entries = entries.with_context(|| version_dir.display().to_string())?;
        for path in entries.iter().map(fs::DirEntry::path).chain([version_dir.clone()]) {
            // Only root may change the owner. Any other user is ZooKeeper's own, so a failure is harmless.
            let _ = chown(&path, Some(template.uid()), Some(template.gid()));
        }
        // After the exchange below, the staging directory holds the former data.
        let mut kept = vec![staging];
        if let Some(log) = &self.config.log
            && log.join(VERSION_DIR).try_exists().with_context(|| log.display().to_string())?
        {
            // These logs end before the new state, and would only be in the way.
            let (logs, moved) = (log.join(VERSION_DIR), unused_path(log, "version-2.before-back"));
            fs::rename(&logs, &moved).with_context(|| format!("moving {} to {}", logs.display(), moved.display()))?;
            sync_dir(log)?;
            kept.push(moved);
        }
        // The swap is atomic, because a server that finds neither directory would start without data.
        exchange(&version_dir, &self.version_dir)?;
        sync_dir(&self.config.data)?;
        Ok(kept)
    }
}

/// Fails if ZooKeeper's subdirectory of `dir` is a link or a mount point.
fn check_exchangeable(dir: &Path) -> anyhow::Result<()> {
    let version_dir = dir.join(VERSION_DIR);
    let found = match fs::symlink_metadata(&version_dir) {
        // An earlier attempt has already moved the transaction logs away.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found.with_context(|| version_dir.display().to_string())?,
    };
    let parent = fs::metadata(dir).with_context(|| dir.display().to_string())?;
    anyhow::ensure!(
        found.is_dir() && found.dev() == parent.dev(),
        "{} is a link or a mount point, so it cannot be exchanged: make it a directory",
        version_dir.display()
    );
    Ok(())
}

fn exchange(one: &Path, other: &Path) -> anyhow::Result<()> {
    let exchanged = renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE);
    exchanged.with_context(|| format!("the file system cannot exchange {} and {}", one.display(), other.display()))
}

/// Returns a path in `dir` that does not exist: the name, or the name with a number.
fn unused_path(dir: &Path, name: &str) -> PathBuf {
    let mut names = std::iter::once(name.to_owned()).chain((2..).map(|number| format!("{name}.{number}")));
    names.find_map(|name| Some(dir.join(name)).filter(|path| !path.exists())).expect("there are enough numbers")
}
