//! Prevents servers from starting on directories that `restore` or `import` has not finished.
//!
//! First a marker is written into the data directory: an epoch record with a version that no server reads. The state is
//! then written into a staging directory below each, and moved up: log and snapshots first, and last the real epoch
//! record, which replaces the marker. After an interruption the directories are untouched, complete, or rejected by
//! every release.
//!
//! A member of an ensemble can [`abandon`] the run, to follow a server that has the data. The empty staging directories
//! then stand in for the marker, until the server has joined an ensemble.

use crate::directories::{Directories, IGNORED_NAMES, new_identity};
use crate::files::{create, create_dir_durably, names, sync, write_atomically};
use anyhow::Context as _;
use ringkeeper_txnlog::disk::{LOCK, PROBE, ViewDisk};
use ringkeeper_txnlog::epochs::{self, EPOCHS};
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::inventory::SEGMENTS;
use ringkeeper_txnlog::recovery::Dirs;
use ringkeeper_txnlog::snapshot::snapshot_zxid;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Prefix of the staging directories; the marker's ID follows.
const STAGING_PREFIX: &str = "unfinished.";
/// Prefixes of all names that an interrupted run, or an older server that rejected the directories, leaves there.
const LEFTOVER_PREFIXES: [&str; 8] = [STAGING_PREFIX, EPOCHS, "snap.", "segment.", "identity.", "owner", LOCK, PROBE];
/// Prefixes of the further files of a server that has waited for an ensemble.
const WAITING_SERVER_PREFIXES: [&str; 6] = [SEGMENTS, "reserve", "addresses", "ensemble-key", "former-", "initialize"];
/// Files in a log's directory that hold no transactions. An older server creates them before it rejects the data.
const LOG_METADATA_FILES: [&str; 4] = [LOCK, PROBE, "identity.log", "owner"];

/// Error message for an unfinished directory; it follows the path.
pub const REASON: &str =
    "is incomplete: a restore or an import into it has failed, was interrupted, or is still running";
/// Hint that is printed with [`REASON`].
pub const REMEDY: &str = "run `ringkeeper restore` or `ringkeeper import` again; to start without data instead, delete the directory's contents except myid";

const MAGIC: &[u8; 8] = b"RK-EPOCH";
/// Version of the record. A server that finds a higher version than its own reports data of a newer release, and never
/// corruption.
const MARKER_VERSION: u32 = u32::MAX;
/// Text in the marker, for an operator who opens the file.
const NOTE: &[u8] = b"An interrupted restore or import left this directory. Run the same command again.\n";

// Positions of the marker's fields, in bytes.
const VERSION_FIELD: Range<usize> = 8..12;
const CRC_FIELD: Range<usize> = 12..16;
const ID_FIELD: Range<usize> = 24..32;
const NOTE_OFFSET: usize = 64;

/// Returns true if a restore or an import into this data directory has not finished. Returns false if its
/// epoch record cannot be read.
pub fn is_unfinished(data: &Path) -> bool {
    // A read error is reported when the caller opens the epoch record itself.
    read_marker(data).is_ok_and(|marker| marker.is_some())
}

/// Lets a server start without data on directories whose restore or import has not finished. They stay
/// [unfinished](is_unfinished) until it has joined an ensemble; the next call after that removes the last traces.
///
/// # Errors
/// The restore or import is still running, or the file system fails.
pub fn abandon(to: &Directories) -> anyhow::Result<()> {
    // The server reports a directory that cannot be read.
    match read_marker(&to.data).ok().flatten() {
        Some(Marker::Abandoned { .. }) => {}
        Some(Marker::Blank | Marker::Written { .. }) => {
            let run = Unfinished::begin(to)?;
            run.staging.each().try_for_each(create_dir_durably)?;
            fs::remove_file(to.data.join(EPOCHS))?;
        }
        None => {
            if let Some(id) = staging_id(&to.data).filter(|_| !to.in_use()) {
                // One that cannot be removed does no harm.
                to.each().for_each(|dir| drop(fs::remove_dir(dir.join(staging_name(id)))));
            }
        }
    }
    Ok(())
}

impl Directories {
    /// Fails if a directory holds anything but `IGNORED_NAMES`, the other directory, and the leftovers of an
    /// interrupted run.
    pub fn must_be_empty(&self) -> anyhow::Result<()> {
        let marker = read_marker(&self.data).with_context(|| format!("reading {}", self.data.display()))?;
        self.each().try_for_each(|dir| leftovers(self, dir, marker).map(drop))
    }
}

/// Returns the names that an interrupted run has left in a directory. Only the marker, or a staging directory with its
/// ID, proves that they belong to that run.
///
/// # Errors
/// The directory holds anything else.
fn leftovers(to: &Directories, dir: &Path, marker: Option<Marker>) -> anyhow::Result<Vec<String>> {
    let mut names = match names(dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        names => names.with_context(|| format!("reading {}", dir.display()))?,
    };
    names.retain(|name| !IGNORED_NAMES.contains(&name.as_str()) && !to.has_dir_within(&dir.join(name)));
    let belongs_to_run = match marker {
        Some(Marker::Written { id } | Marker::Abandoned { id }) => dir == to.data || names.contains(&staging_name(id)),
        Some(Marker::Blank) => dir == to.data,
        None => false,
    };
    let is_leftover = |name: &str| match marker {
        Some(_) if belongs_to_run => {
            LEFTOVER_PREFIXES.iter().chain(&WAITING_SERVER_PREFIXES).any(|prefix| name.starts_with(prefix))
        }
        Some(_) => LOG_METADATA_FILES.contains(&name),
        // A failed run leaves these, and its remedy empties only the data directory.
        None => dir != to.data && [LOCK, PROBE].contains(&name),
    };
    if let Some(name) = names.iter().find(|name| !is_leftover(name)) {
        anyhow::bail!(
            "{} is not empty (it contains {name}): existing files are never overwritten, choose another directory",
            dir.display()
        );
    }
    Ok(names)
}

fn staging_name(id: u64) -> String {
    format!("{STAGING_PREFIX}{id:016x}")
}

/// Returns the ID in the name of a staging directory, if there is one.
fn staging_id(dir: &Path) -> Option<u64> {
    names(dir).ok()?.iter().find_map(|name| u64::from_str_radix(name.strip_prefix(STAGING_PREFIX)?, 16).ok())
}

/// Directories that this process is filling. No server starts on them.
pub struct Unfinished {
    to: Directories,
    /// Directories that the state is written into.
    pub(super) staging: Directories,
    /// Locks that keep other processes from doing the same.
    _locks: Dirs,
}

impl Unfinished {
    /// Creates and locks the directories, writes the marker, and removes the leftovers of an interrupted run.
    ///
    /// # Errors
    /// The directories hold anything else, another process uses them, or the file system fails.
    pub fn begin(to: &Directories) -> anyhow::Result<Unfinished> {
        to.must_be_empty()?;
        let context = || format!("preparing {}", to.data.display());
        create_dir_durably(&to.data).and_then(|()| write_marker(&to.data)).with_context(context)?;
        let (locks, _) = to.open_locked()?;
        // Read under the lock: another run may have written its own record before.
        let id = match read_marker(&to.data).with_context(context)? {
            Some(Marker::Written { id }) => id,
            Some(Marker::Abandoned { id }) => restore_marker(&to.data, id).map(|()| id)?,
            _ => anyhow::bail!("{} was modified by another process", to.data.display()),
        };
        for dir in to.each() {
            remove_leftovers(to, dir, id)?;
        }
        let staging_in = |dir: &Path| dir.join(staging_name(id));
        let staging = Directories { data: staging_in(&to.data), log: staging_in(&to.log) };
        Ok(Unfinished { to: to.clone(), staging, _locks: locks })
    }

    pub fn directories(&self) -> &Directories {
        &self.to
    }

    /// Moves all files to their final place, so that servers start on them. The files must be closed and synced.
    pub(super) fn complete(self) -> anyhow::Result<()> {
        let sync_dir = |dir: &Path| sync(dir).with_context(|| format!("syncing {}", dir.display()));
        for (from, to) in [(&self.staging.log, &self.to.log), (&self.staging.data, &self.to.data)] {
            let is_state = |name: &str| name.starts_with("segment.") || name.starts_with("snap.");
            let staged = names(from).with_context(|| format!("reading {}", from.display()))?;
            for name in staged.iter().filter(|name| is_state(name) && !name.ends_with(".tmp")) {
                move_file(name, from, to)?;
            }
            sync_dir(to)?;
        }
        move_file(EPOCHS, &self.staging.data, &self.to.data)?;
        sync_dir(&self.to.data)?;
        // The staging directories are no longer needed. One that cannot be removed does no harm.
        for dir in self.staging.each() {
            let _ = fs::remove_dir_all(dir);
        }
        Ok(())
    }
}

fn move_file(name: &str, from_dir: &Path, to_dir: &Path) -> anyhow::Result<()> {
    let (from, to) = (from_dir.join(name), to_dir.join(name));
    fs::rename(&from, &to).with_context(|| format!("moving {} to {}", from.display(), to.display()))
}

/// Removes the remains of an interrupted run, except the marker, the lock file and the probe file. The staging
/// directory goes last, since it proves that the other files belong to that run.
fn remove_leftovers(to: &Directories, dir: &Path, id: u64) -> anyhow::Result<()> {
    let mut names = leftovers(to, dir, Some(Marker::Written { id }))?;
    let is_marker = |name: &str| dir == to.data && name == EPOCHS;
    names.retain(|name| ![LOCK, PROBE].contains(&name.as_str()) && !is_marker(name));
    names.sort_by_key(|name| name.starts_with(STAGING_PREFIX));
    for path in names.iter().map(|name| dir.join(name)) {
        let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
        removed.with_context(|| format!("removing {}", path.display()))?;
    }
    Ok(())
}

/// The marker of an unfinished data directory: an epoch record with a version that no server accepts.
#[derive(Clone, Copy)]
enum Marker {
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
    block[VERSION_FIELD].copy_from_slice(&MARKER_VERSION.to_le_bytes());
    block[ID_FIELD].copy_from_slice(&id.to_le_bytes());
    block[NOTE_OFFSET..][..NOTE.len()].copy_from_slice(NOTE);
    let crc = crc32c::crc32c_append(crc32c::crc32c(&block[..CRC_FIELD.start]), &block[CRC_FIELD.end..]);
    block[CRC_FIELD].copy_from_slice(&crc.to_le_bytes());
    block
}

/// Returns `None` if no restore or import is unfinished.
fn read_marker(data: &Path) -> io::Result<Option<Marker>> {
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
fn write_marker(data: &Path) -> io::Result<()> {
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
fn restore_marker(data: &Path, id: u64) -> anyhow::Result<()> {
    write_atomically(&data.join(EPOCHS), |file| file.write_all(&encode_marker(id)))?;
    Ok(sync(data)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
    use ringkeeper_txnlog::error::OpenError;
    use ringkeeper_txnlog::recovery::Recovery;

    fn interrupted(tmp: &Path) -> Directories {
        let to = Directories::new(&tmp.join("data"), Some(&tmp.join("log")));
        let begun = Unfinished::begin(&to).unwrap();
        begun.staging.open_locked().unwrap();
        to
    }

    #[test]
    fn older_releases_see_an_unfinished_directory_as_newer_not_corrupt() {
        let tmp = tempfile::tempdir().unwrap();
        let to = interrupted(tmp.path());
        let (dirs, _) = to.open_locked().unwrap();
        let opened = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default());
        assert!(matches!(opened, Err(OpenError::Version { version: MARKER_VERSION, .. })));
        let message = to.must_exist().unwrap_err().to_string();
        assert!(message.contains("was interrupted") && message.contains("again"), "{message}");
    }

    #[test]
    fn only_leftovers_of_an_interrupted_run_are_removed() {
        let tmp = tempfile::tempdir().unwrap();
        let to = interrupted(tmp.path());
        let message = |to: &Directories| Unfinished::begin(to).map(drop).map_err(|error| format!("{error:#}"));
        fs::write(to.log.join("segment.0000000000000000"), "moved up").unwrap();
        fs::write(to.data.join("myid"), "1").unwrap();
        assert_eq!(message(&to), Ok(()));
        assert!(!to.log.join("segment.0000000000000000").exists() && to.data.join("myid").exists());

        // The log of another server, or an operator's notes.
        let other = Directories::new(&to.data, Some(&tmp.path().join("other")));
        fs::create_dir(&other.log).unwrap();
        fs::write(other.log.join("segment.0000000000000000"), "of another server").unwrap();
        assert!(message(&other).unwrap_err().contains("other is not empty (it contains segment.0"));
        fs::write(to.data.join("notes.txt"), "").unwrap();
        assert!(message(&to).unwrap_err().contains("notes.txt"));
    }

    #[test]
    fn a_run_can_begin_again_after_only_the_data_directory_was_emptied() {
        let tmp = tempfile::tempdir().unwrap();
        let to = Directories::new(&tmp.path().join("data"), Some(&tmp.path().join("log")));
        drop(Unfinished::begin(&to).unwrap());
        fs::remove_dir_all(&to.data).unwrap();
        Unfinished::begin(&to).unwrap();
    }

    #[test]
    fn empty_epoch_record_marks_an_unfinished_run_only_if_it_is_the_sole_file() {
        let tmp = tempfile::tempdir().unwrap();
        for record_len in [0, BLOCK] {
            let data = tmp.path().join(record_len.to_string());
            fs::create_dir(&data).unwrap();
            fs::write(data.join(EPOCHS), vec![0; record_len]).unwrap();
            assert!(is_unfinished(&data), "the power failed while it was written");
            fs::write(data.join("snap.0000000000000001"), "").unwrap();
            assert!(!is_unfinished(&data) && Directories::new(&data, None).must_be_empty().is_err());
        }
    }
}
