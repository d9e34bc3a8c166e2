//! Saves an uploaded snapshot to a temporary file, and fully validates it before any state changes.

use super::capacity::{MemoryCheck, RestoreSize};
use crate::admin::context::AdminContext;
use crate::admin::http::{SaveError, Status, Upload};
use crate::admin::rejection::Rejection;
use crate::admin::temp_directory::TempDirectory;
use ringkeeper_core::tree::Tree;
use ringkeeper_monitoring::Needs;
use ringkeeper_offline::files;
use ringkeeper_offline::source::load_snapshot;
use ringkeeper_txnlog::disk::{BackgroundWriter, ViewDisk};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_name, zxid_of_file};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// Subdirectory of the data directory that holds an upload while it is received and read. A crash leaves it behind.
pub(super) const TEMP_DIR: &str = "restore.tmp";
/// Length of a snapshot's header in bytes.
const HEADER_BYTES: usize = 4096;
/// First bytes of ZooKeeper's snapshots.
const ZOOKEEPER_MAGIC: &[u8] = b"ZKSN";

/// Receives a snapshot and reads it.
pub(super) fn receive_snapshot(upload: &mut Upload<'_>, context: &AdminContext) -> Result<Tree, Rejection> {
    let data_dir = &context.server.data.dir;
    let temp_path = data_dir.join(TEMP_DIR);
    let temp_dir = TempDirectory::create(data_dir, TEMP_DIR).map_err(file_error("create", &temp_path))?;
    let path = temp_dir.path().join("received");
    let mut file = BackgroundWriter::new(files::create(&path).map_err(file_error("create", &path))?);
    upload.save(&mut file).map_err(|error| match error {
        SaveError::Store(cause) => file_error("write", &path)(cause),
        SaveError::UnknownLength | SaveError::Receive(_) => {
            bad_request(format!("cannot receive the snapshot: {error}"))
        }
    })?;
    drop(file);
    let mut header = Vec::new();
    File::open(&path)
        .and_then(|file| file.take(HEADER_BYTES as u64).read_to_end(&mut header))
        .map_err(file_error("read", &path))?;
    let zxid = zxid_of_file(&header).ok_or_else(|| {
        let from_zookeeper = "this is a ZooKeeper snapshot, which is fuzzy and needs its transaction logs: create a \
            data directory from both with `ringkeeper import`, and send the snapshot from that directory";
        let unknown_format =
            "not a Ringkeeper snapshot: send a file that was downloaded with the admin command `snapshot`";
        bad_request(if header.starts_with(ZOOKEEPER_MAGIC) { from_zookeeper } else { unknown_format }.to_owned())
    })?;
    // A snapshot file is read under the name that its zxid gives it.
    let name = snapshot_name(zxid);
    fs::rename(&path, temp_dir.path().join(&name)).map_err(file_error("rename", &path))?;
    let tree = load_if_it_fits(temp_dir.path(), &name, context)?;
    tree.check_zxids().map_err(|error| bad_request(format!("the snapshot is corrupt: {error}")))?;
    Ok(tree)
}

/// Loads a snapshot, and stops as soon as it is clear that the restore would cause memory pressure. The header shows
/// that in most cases, but not how much memory ACLs take.
fn load_if_it_fits(dir: &Path, name: &str, context: &AdminContext) -> Result<Tree, Rejection> {
    let unreadable = |error: OpenError| read_error(&error.into());
    let reader = SnapshotReader::open(&*ViewDisk::new(dir), name).map_err(unreadable)?;
    // A truncated file has no length; the load reports that.
    let state_bytes = reader.state_len().map_err(unreadable)?.unwrap_or(0);
    let current_nodes = context.query(Needs::default(), None)?.tree.node_count;
    let memory = MemoryCheck::new(RestoreSize { nodes: reader.head().nodes, state_bytes, current_nodes }, context);
    let check = || memory.check(context.server.live.memory().used);
    check()?;
    let mut fits = Ok(());
    let loaded = load_snapshot(&reader, &mut || {
        fits = check();
        fits.as_ref().map_err(|rejection| rejection.reason.clone()).copied()
    });
    fits?;
    let tree = loaded.map_err(unreadable)?;
    memory.check(context.server.live.trim_memory().used).map(|()| tree)
}

fn file_error(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> Rejection {
    move |error| {
        Rejection::new(Status::INTERNAL_SERVER_ERROR, format!("cannot {operation} {}: {error}", path.display()))
    }
}

fn bad_request(reason: String) -> Rejection {
    Rejection::new(Status::BAD_REQUEST, reason)
}

fn read_error(error: &anyhow::Error) -> Rejection {
    match error.downcast_ref() {
        Some(OpenError::Version { version, known, .. }) => bad_request(format!(
            "the snapshot has format version {version}, but this server supports {known}: it may come from a newer \
             release"
        )),
        // An I/O error that does not come from the operating system is caused by the content.
        Some(OpenError::Io { source, .. }) if source.raw_os_error().is_some() => {
            let reason = format!("the server cannot read its copy of the snapshot: {error:#}");
            Rejection::new(Status::INTERNAL_SERVER_ERROR, reason)
        }
        _ => bad_request(format!("the snapshot is corrupt: {error:#}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_failure_is_a_server_error() {
        let status = |source| read_error(&OpenError::Io { operation: "reading".to_owned(), source }.into()).status;
        assert_eq!(status(io::Error::from_raw_os_error(libc::EIO)), Status::INTERNAL_SERVER_ERROR);
        assert_eq!(status(io::ErrorKind::UnexpectedEof.into()), Status::BAD_REQUEST);
    }
}
