//! Recognizes and reads stored state: a server's directories or a single snapshot, of Ringkeeper or of ZooKeeper.
//! [`bootstrap()`] does the reverse: it writes a state into new directories.

mod access;
mod bootstrap;
mod log_parts;
mod snapshot_file;
mod stored;
mod tree_reader;
mod zookeeper_snapshot;

pub use bootstrap::{bootstrap, epoch_after_restore, write_snapshot};
pub use log_parts::LogPart;
pub(crate) use snapshot_file::verify_snapshot;
pub use snapshot_file::{check_snapshot, check_snapshot_loads, load_snapshot, read_snapshot};
pub use stored::{Stored, Uncommitted, read, read_damaged, read_whole_log, verify_history};
pub use tree_reader::TreeReader;

use crate::directories::Directories;
use crate::zookeeper::{self, ZooKeeperDirs};
use anyhow::Context as _;
use ringkeeper_core::tree::Tree;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use ringkeeper_zookeeper::Finding;
use snapshot_file::zxid_in_header;
use std::path::{Path, PathBuf};
use zookeeper_snapshot::read_zookeeper_snapshot;

/// Location of a stored state.
pub enum Source {
    /// Directories of a server: its newest snapshot and the log after it.
    Directories(Directories),
    /// A single snapshot.
    Snapshot(PathBuf),
    /// Directories of a ZooKeeper server.
    ZooKeeper(ZooKeeperDirs),
    /// A single snapshot of ZooKeeper's. It spans several transactions, so no single zxid describes it.
    ZooKeeperSnapshot(PathBuf),
}

impl Source {
    /// Recognises the kind of state at a path. `log` is the directory of the log, if that is a separate one.
    ///
    /// # Errors
    /// A file is not recognised as a snapshot, or ZooKeeper's directories are inconsistent or unreadable. Any other
    /// directory is taken for Ringkeeper's without a check.
    pub fn find(path: &Path, log: Option<&Path>) -> anyhow::Result<Source> {
        if path.is_dir() {
            return Ok(match zookeeper::is_zookeeper_dir(path) {
                true => Source::ZooKeeper(ZooKeeperDirs::find(path, log)?),
                false => Source::Directories(Directories::new(path, log)),
            });
        }
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        if ringkeeper_zookeeper::snapshot_zxid(&name).is_some() {
            return Ok(Source::ZooKeeperSnapshot(path.to_owned()));
        }
        if snapshot_zxid(&name).is_some() || zxid_in_header(path)?.is_some() {
            return Ok(Source::Snapshot(path.to_owned()));
        }
        anyhow::bail!(
            "{} is neither a directory nor named like a snapshot (snap.<16 hex digits>, or ZooKeeper's snapshot.<hex>)",
            path.display()
        )
    }

    /// Reads and checks the state. A Ringkeeper member's uncommitted transactions are omitted, while ZooKeeper's log is
    /// read to its end. The findings may report lost data even though the read succeeds. Calls `progress` at irregular
    /// intervals.
    pub fn read(&self, progress: &mut dyn FnMut()) -> anyhow::Result<(Tree, Vec<Finding>)> {
        match self {
            Source::Directories(directories) => {
                let stored = directories.read_committed()?;
                let mut findings = directories.describe_losses(stored.loss.as_ref(), stored.epochs);
                if let Some(uncommitted) = stored.uncommitted {
                    findings.push(Finding::warning(format!(
                        "{}: {}",
                        directories.data.display(),
                        uncommitted.describe_omitted()
                    )));
                }
                Ok((stored.tree, findings))
            }
            Source::Snapshot(path) => Ok((read_snapshot(path, progress)?, Vec::new())),
            Source::ZooKeeper(dirs) => {
                dirs.convert(None, progress).map(|converted| (converted.tree, converted.findings))
            }
            Source::ZooKeeperSnapshot(path) => {
                read_zookeeper_snapshot(path, progress).with_context(|| path.display().to_string())
            }
        }
    }
}

/// Returns true if the file is a snapshot of Ringkeeper's or ZooKeeper's, as far as its name or first bytes show.
pub fn is_snapshot_file(path: &Path) -> bool {
    path.is_file() && Source::find(path, None).is_ok()
}
