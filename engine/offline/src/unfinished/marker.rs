//! The marker of an unfinished data directory: an epoch record with a version that no server accepts.

use super::staging_id;
use crate::directories::{IGNORED_NAMES, new_identity};
use crate::files::{create, names, sync, write_atomically};
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::epochs::{self, EPOCHS};
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

const MAGIC: &[u8; 8] = b"RK-EPOCH";
/// Version of the record. A server that finds a higher version than its own reports data of a newer release, and never
/// corruption.
pub(super) const VERSION: u32 = u32::MAX;
/// Text in the marker, for an operator who opens the file.
const NOTE: &[u8] = b"An interrupted restore or import left this directory. Run the same command again.\n";

// Positions of the marker's fields, in bytes.
const VERSION_FIELD: Range<usize> = 8..12;
const CRC_FIELD: Range<usize> = 12..16;
const ID_FIELD: Range<usize> = 24..32;
const NOTE_OFFSET: usize = 64;

/// The marker of an unfinished data directory.
#[derive(Clone, Copy)]
pub(super) enum Marker {
    /// A crash or power failure came before the content was on the disk. The run has written nothing else.
    Blank,
    /// `id` is random, and also names the run's staging directories.
    Written { id: u64 },
    /// Only the staging directories are left. A server may have started, but has not joined an ensemble.
    Abandoned { id: u64 },
}

/// Encodes the marker, in the layout of an epoch record (`docs/internals/formats.md`).
fn encode_marker(id: u64) -> Vec<u8> {
    let mut block = vec![0; BLOCK];
    block[..MAGIC.len()].copy_from_slice(MAGIC);
    block[VERSION_FIELD].copy_from_slice(&VERSION.to_le_bytes());
    block[ID_FIELD].copy_from_slice(&id.to_le_bytes());
    block[NOTE_OFFSET..][..NOTE.len()].copy_from_slice(NOTE);
    let crc = crc32c::crc32c_append(crc32c::crc32c(&block[..CRC_FIELD.start]), &block[CRC_FIELD.end..]);
    block[CRC_FIELD].copy_from_slice(&crc.to_le_bytes());
    block
}

/// Returns `None` if no restore or import is unfinished.
pub(super) fn read_marker(data: &Path) -> io::Result<Option<Marker>> {
    let is_empty = || {
        let has_snapshot = names(data).is_ok_and(|names| names.iter().any(|name| snapshot_zxid(name).is_some()));
        !has_snapshot
            && epochs::load(&*ViewDisk::new(data)).is_ok_and(|record| record.is_none_or(|it| it.ensemble == 0))
    };
    let abandoned = || staging_id(data).filter(|_| is_empty()).map(|id| Marker::Abandoned { id });
    Ok(read_record(data)?.or_else(abandoned))
}

/// Returns `None` if the directory has no epoch record, or that of a server.
fn read_record(data: &Path) -> io::Result<Option<Marker>> {
    let record = match fs::read(data.join(EPOCHS)) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
        record => record?,
    };
    let id = record.get(ID_FIELD).and_then(|id| id.first_chunk()).map(|id| u64::from_le_bytes(*id));
    if let Some(id) = id
        && record == encode_marker(id)
    {
        return Ok(Some(Marker::Written { id }));
    }
    // If there are other files, a blank record is a server's corrupt epoch record, not a marker.
    let is_blank = record.iter().all(|byte| *byte == 0);
    let is_blank_marker =
        is_blank && names(data)?.iter().all(|name| name == EPOCHS || IGNORED_NAMES.contains(&name.as_str()));
    Ok(is_blank_marker.then_some(Marker::Blank))
}

/// Writes the marker in place. No rename is needed, since even an empty record stops a server from starting.
/// A complete marker is kept, because its ID identifies the leftovers of the interrupted run.
pub(super) fn write_marker(data: &Path) -> io::Result<()> {
    let path = data.join(EPOCHS);
    let mut file = match read_marker(data)? {
        // A server may have been started on the empty directory: its record must not be replaced.
        None => File::options().write(true).create_new(true).mode(0o600).open(path)?,
        Some(Marker::Blank) => create(&path)?,
        Some(Marker::Written { .. } | Marker::Abandoned { .. }) => return sync(data),
    };
    file.write_all(&encode_marker(new_identity()))?;
    file.sync_all()?;
    sync(data)
}

/// Puts the marker of an abandoned run back. The caller must hold the lock, which a server on the directory would have.
pub(super) fn restore_marker(data: &Path, id: u64) -> anyhow::Result<()> {
    write_atomically(&data.join(EPOCHS), |file| file.write_all(&encode_marker(id)))?;
    Ok(sync(data)?)
}
