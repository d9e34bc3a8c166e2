//! Reads a single Ringkeeper snapshot file.

use crate::files::directory_of;
use crate::memory::{MemoryGuard, ensure_snapshot_fits};
use anyhow::Context as _;
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::tree::{Feed, LoadError, Loader, StateHead, Tree, check_structure, load_partial};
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
/// The file is corrupt or unreadable, or is not a snapshot, or there is [not enough memory](crate::memory).
pub fn read_snapshot(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<Tree> {
    with_reader(path, |reader| load(reader, progress))
}

/// As [`read_snapshot`], for the partial tree of `root`.
pub(super) fn read_partial_snapshot(path: &Path, root: &str, progress: &mut dyn FnMut()) -> anyhow::Result<Tree> {
    with_reader(path, |reader| {
        let (tree, head) = load_partial(root, |feed| stream(reader, feed, progress))?.map_err(rejected)?;
        Ok(check_header(reader, head.zxid, head.digest).map(|()| tree)?)
    })
}

/// Finds all that [`read_snapshot`] does, but loads the tree only if its structure seems to be wrong.
pub fn check_snapshot_loads(path: &Path, progress: &mut dyn FnMut()) -> anyhow::Result<StateHead> {
    with_reader(path, |reader| match check_structure(|feed| stream(reader, feed, progress))?.map_err(rejected)? {
        Some(head) => Ok(check_header(reader, head.zxid, head.digest).map(|()| head)?),
        None => Ok(load(reader, progress)?.head()),
    })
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
    match ringkeeper_event_loop::verify_state(&SnapshotReader::open(disk, name)?) {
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

fn with_reader<T>(path: &Path, read: impl FnOnce(&SnapshotReader) -> anyhow::Result<T>) -> anyhow::Result<T> {
    with_snapshot_name(path, |disk, name| read(&SnapshotReader::open(disk, name)?))
        .with_context(|| path.display().to_string())
}

fn load(reader: &SnapshotReader, progress: &mut dyn FnMut()) -> anyhow::Result<Tree> {
    ensure_snapshot_fits(reader)?;
    MemoryGuard::for_whole_tree().run(|admit| {
        load_within(reader, &SnapshotConfig::default(), &mut |bytes| {
            progress();
            admit(bytes)
        })
    })
}

/// Loads an open snapshot with small buffers, and calls `proceed` before each step.
///
/// # Errors
/// The file is corrupt or unreadable, or an error of `proceed` as [`OpenError::Rejected`].
pub fn load_snapshot(
    reader: &SnapshotReader,
    proceed: &mut dyn FnMut() -> Result<(), String>,
) -> Result<Tree, OpenError> {
    // The default buffers grow with the number of cores, to more than a small server keeps in reserve.
    let config = SnapshotConfig { max_chunk_bytes: 1 << 20, ..SnapshotConfig::default() };
    load_within(reader, &config, &mut |_| proceed())
}

/// As [`load_snapshot`]. `admit` gets the approximate memory that the step takes.
fn load_within(
    reader: &SnapshotReader,
    config: &SnapshotConfig,
    admit: &mut dyn FnMut(u64) -> Result<(), String>,
) -> Result<Tree, OpenError> {
    let mut loader = Loader::with_workers(config.workers());
    let crc = reader.read_in_parallel(config, |chunk, _| {
        admit(chunk.len() as u64)?;
        loader.scan(chunk).and_then(|()| loader.fill(chunk)).map_err(|error| error.to_string())
    })?;
    admit(loader.bytes_to_finish()).map_err(OpenError::Rejected)?;
    let tree = loader.finish_with_crc(crc).map_err(rejected)?;
    check_header(reader, tree.last_zxid(), tree.digest()).map(|()| tree)
}

/// Reads one block at a time, because the buffers of a parallel read may be larger than all else that is kept.
fn stream(reader: &SnapshotReader, feed: Feed<'_>, progress: &mut dyn FnMut()) -> anyhow::Result<()> {
    MemoryGuard::default().run(|admit| {
        reader.read(|chunk| {
            progress();
            admit(chunk.len() as u64)?;
            feed(chunk).map_err(|error| error.to_string())
        })
    })
}

fn check_header(reader: &SnapshotReader, zxid: Zxid, digest: u64) -> Result<(), OpenError> {
    let reason = "the zxid or digest in the snapshot header does not match its contents";
    let matches = (zxid, digest) == (reader.head().zxid, reader.head().digest);
    if matches { Ok(()) } else { Err(OpenError::Rejected(reason.to_owned())) }
}

fn rejected(error: LoadError) -> OpenError {
    OpenError::Rejected(error.to_string())
}
