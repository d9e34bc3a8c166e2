//! Exports a tree as a directory that ZooKeeper can start from.

use super::VERSION;
use crate::directories::{Directories, IGNORED_NAMES};
use crate::files::{names, sync, write_atomically};
use anyhow::Context as _;
use ringkeeper_core::session::password;
use ringkeeper_core::tree::Tree;
use ringkeeper_zookeeper::write_snapshot;
use std::io::{self, Write};
use std::path::Path;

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
