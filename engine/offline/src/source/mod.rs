//! Recognizes and reads stored state: a server's directories or a single snapshot, of Ringkeeper or of ZooKeeper.

mod access;
mod bootstrap;
mod stored;

pub use bootstrap::{bootstrap, epoch_after_restore, write_snapshot};
pub use stored::{Stored, Uncommitted, read, read_damaged, read_whole_log, verify_history};

use crate::directories::Directories;
use crate::zookeeper::{self, ZooKeeperDirs};
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::{Loader, Tree};
use ringkeeper_host::scratch::private_dir;
use ringkeeper_txnlog::config::SnapshotConfig;
use ringkeeper_txnlog::disk::{Disk, ViewDisk};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_name, snapshot_zxid, zxid_of_file};
use ringkeeper_zookeeper_files as files;
use ringkeeper_zookeeper_files::Finding;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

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
    /// There is no stored state.
    pub fn find(path: &Path, log: Option<&Path>) -> anyhow::Result<Source> {
        if path.is_dir() {
            return Ok(match zookeeper::is_zookeeper_dir(path) {
                true => Source::ZooKeeper(ZooKeeperDirs::find(path, log)?),
                false => Source::Directories(Directories::new(path, log)),
            });
        }
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        if files::snapshot_zxid(&name).is_some() {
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

    /// Reads the committed state, with every check. Calls `progress` at irregular intervals.
    pub fn read(&self, progress: &mut dyn FnMut()) -> anyhow::Result<(Tree, Vec<Finding>)> {
        match self {
            Source::Directories(directories) => {
                let stored = directories.read_committed()?;
                let mut findings = directories.describe_losses(stored.loss.as_ref(), stored.epochs);
                if let Some(end) = stored.uncommitted {
                    findings.push(Finding::warning(format!(
                        "{}: {}",
                        directories.data.display(),
                        end.describe_omitted()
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

fn read_zookeeper_snapshot(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<(Tree, Vec<Finding>)> {
    let files::Loaded { tree, mut report } = files::load(&zookeeper::SingleFile(path), None, progress)?;
    let (tree, repairs) = files::into_tree(tree)?;
    // A snapshot that needs its log is normal, and its digest cannot be compared without that log.
    let is_fuzzy = report.fuzzy_through.take().is_some();
    let mut findings = if is_fuzzy { Vec::new() } else { report.findings() };
    findings.extend(repairs.findings());
    if is_fuzzy || repairs != files::Repairs::default() {
        findings.push(Finding::warning(
            "ZooKeeper writes a snapshot while it applies transactions, so the log may have what this file lacks: pass \
             its zoo.cfg to read both"
                .to_owned(),
        ));
    }
    Ok((tree, findings))
}

/// Returns true if the file is a snapshot of Ringkeeper's or ZooKeeper's, as far as its name or first bytes show.
pub fn is_snapshot_file(path: &Path) -> bool {
    path.is_file() && Source::find(path, None).is_ok()
}

/// Returns the zxid in the header of a Ringkeeper snapshot; `None` for any other file.
fn zxid_in_header(path: &Path) -> anyhow::Result<Option<Zxid>> {
    let mut header = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BLOCK as u64).read_to_end(&mut header));
    read.with_context(|| path.display().to_string())?;
    Ok(zxid_of_file(&header))
}

/// Reads a snapshot file of Ringkeeper's, under any name.
///
/// # Errors
/// The file is corrupt, or is not a snapshot.
pub fn read_snapshot(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<Tree> {
    let read = with_snapshot_name(path, |disk, name| Ok(load(disk, name, progress)?));
    read.with_context(|| path.display().to_string())
}

/// Compares every checksum of a snapshot file and its digest, under any name, without loading it.
///
/// # Errors
/// The file is corrupt, or is not a snapshot.
pub fn check_snapshot(path: &Path) -> anyhow::Result<()> {
    with_snapshot_name(path, verify_snapshot).with_context(|| path.display().to_string())
}

/// As [`check_snapshot`]. A server with corrupt memory can write a file whose checksums are right.
pub(crate) fn verify_snapshot(disk: &dyn Disk, name: &str) -> anyhow::Result<()> {
    match ringkeeper_node::verify_state(&SnapshotReader::open(disk, name)?) {
        Err(OpenError::Refused(reason)) => anyhow::bail!("{name} cannot be loaded: {reason}"),
        verified => Ok(verified?),
    }
}

/// Calls `read` with the file under a snapshot's name, which the reader needs. Uses a temporary symbolic link if
/// necessary.
fn with_snapshot_name<T>(path: &Path, read: impl FnOnce(&dyn Disk, &str) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if snapshot_zxid(&name).is_some() {
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        return read(&*ViewDisk::new(dir), &name);
    }
    let name = snapshot_name(zxid_in_header(path)?.context("not a Ringkeeper snapshot")?);
    let scratch = private_dir(&std::env::temp_dir(), "ringkeeper-snapshot")?;
    symlink(path.canonicalize()?, scratch.path().join(&name))?;
    read(&*ViewDisk::new(scratch.path()), &name)
}

fn load(disk: &dyn Disk, name: &str, progress: &mut dyn FnMut()) -> Result<Tree, OpenError> {
    let config = SnapshotConfig::default();
    let mut loader = Loader::with_workers(config.workers());
    let reader = SnapshotReader::open(disk, name)?;
    let crc = reader.read_in_parallel(&config, |chunk, _| {
        progress();
        loader.scan(chunk).and_then(|()| loader.fill(chunk)).map_err(|error| error.to_string())
    })?;
    let tree = loader.finish_with_crc(crc).map_err(|error| OpenError::Refused(error.to_string()))?;
    if (tree.last_zxid(), tree.digest()) != (reader.head().zxid, reader.head().digest) {
        let reason = "the zxid or digest in the snapshot header does not match its contents";
        return Err(OpenError::Refused(reason.to_owned()));
    }
    Ok(tree)
}
