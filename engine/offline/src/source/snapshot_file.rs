//! Reads a single Ringkeeper snapshot file.

use crate::files::directory_of;
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::{Loader, Tree};
use ringkeeper_host::scratch::private_dir;
use ringkeeper_txnlog::config::SnapshotConfig;
use ringkeeper_txnlog::disk::{Disk, ViewDisk};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_name, snapshot_zxid, zxid_of_file};
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::symlink;
use std::path::Path;

/// Returns the zxid in the header of a Ringkeeper snapshot; `None` for any other file.
pub(super) fn zxid_in_header(path: &Path) -> anyhow::Result<Option<Zxid>> {
    let mut header = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BLOCK as u64).read_to_end(&mut header));
    read.with_context(|| path.display().to_string())?;
    Ok(zxid_of_file(&header))
}

/// Reads a snapshot file of Ringkeeper's, under any name.
///
/// # Errors
/// The file is corrupt or unreadable, or is not a snapshot.
pub fn read_snapshot(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<Tree> {
    let loaded = with_snapshot_name(path, |disk, name| Ok(load(disk, name, progress)?));
    loaded.with_context(|| path.display().to_string())
}

/// Compares every checksum of a snapshot file and its digest, under any name, without loading it.
///
/// # Errors
/// The file is corrupt or unreadable, or is not a snapshot.
pub fn check_snapshot(path: &Path) -> anyhow::Result<()> {
    with_snapshot_name(path, verify_snapshot).with_context(|| path.display().to_string())
}

/// As [`check_snapshot`], for a file that has a snapshot's name. The digest is checked too, because a server with
/// corrupt memory can write a wrong state with valid checksums.
pub(crate) fn verify_snapshot(disk: &dyn Disk, name: &str) -> anyhow::Result<()> {
    match ringkeeper_node::verify_state(&SnapshotReader::open(disk, name)?) {
        Err(OpenError::Rejected(reason)) => anyhow::bail!("{name} cannot be loaded: {reason}"),
        verified => Ok(verified?),
    }
}

/// Calls `read` with the file under a snapshot's name, which the reader needs. Uses a temporary symbolic link if
/// necessary.
fn with_snapshot_name<T>(path: &Path, read: impl FnOnce(&dyn Disk, &str) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if snapshot_zxid(&name).is_some() {
        return read(&*ViewDisk::new(directory_of(path)), &name);
    }
    let name = snapshot_name(zxid_in_header(path)?.context("not a Ringkeeper snapshot")?);
    let scratch = private_dir(&std::env::temp_dir(), "ringkeeper-snapshot")?;
    symlink(path.canonicalize()?, scratch.path().join(&name))
        .with_context(|| format!("creating a link in {}", scratch.path().display()))?;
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
    let tree = loader.finish_with_crc(crc).map_err(|error| OpenError::Rejected(error.to_string()))?;
    if (tree.last_zxid(), tree.digest()) != (reader.head().zxid, reader.head().digest) {
        let reason = "the zxid or digest in the snapshot header does not match its contents";
        return Err(OpenError::Rejected(reason.to_owned()));
    }
    Ok(tree)
}
