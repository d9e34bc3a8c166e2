//! Access to the files in a backup directory.

use super::Checkpoint;
use super::frames_file::{self, file_name, read_head};
use super::identity::{IDENTITY_FILE, identity_content, lost_identity_error, parse_hex, read_identity};
use super::inventory::{CORRUPT_PREFIX, DataFile, Inventory, REACHED_PREFIX};
use crate::directories::IGNORED_NAMES;
use crate::files::{create, names, write_atomically};
use crate::reserve::Reserve;
use crate::source::verify_snapshot;
use crate::zookeeper;
use anyhow::Context as _;
use ringkeeper_core::ids::{WallMs, Zxid};
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::snapshot::{SnapshotReader, snapshot_name, snapshot_tmp_name};
use serde_json::{Value, json};
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// Unit of `st_blocks`, on every file system.
const STAT_BLOCK_BYTES: u64 = 512;

/// An open backup directory.
pub struct BackupDir {
    pub path: PathBuf,
    /// The ensemble ID; 0 until the first run has contacted a server.
    pub ensemble: u64,
    /// Holds the lock, if the backup is open for writing.
    identity: File,
    /// True if this process has created the directory.
    is_new: bool,
    /// Space that new files leave to the server.
    pub(super) reserve: Reserve,
}

/// Metadata from the header and length of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FileInfo {
    /// Time of a snapshot, or of the last transaction.
    pub(super) wall: WallMs,
    pub(super) transactions: u64,
    pub(super) length: u64,
    /// False if the file does not end where it should. Its first transactions can still be restored.
    pub(super) is_complete: bool,
}

/// An intact file that belongs to another backup, or has the wrong name. It cannot be skipped like a corrupt one,
/// because the inventory is built from file names.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Misplaced(String);

impl BackupDir {
    pub fn is_backup(path: &Path) -> bool {
        path.join(IDENTITY_FILE).exists() || lost_identity_error(path).is_some()
    }

    /// Opens a backup for reading, without a lock.
    pub fn open(path: &Path) -> anyhow::Result<BackupDir> {
        let file = path.join(IDENTITY_FILE);
        let identity = match File::open(&file) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                let import_hint = "; it is a ZooKeeper directory: convert it with `ringkeeper import`";
                let hint = if zookeeper::is_zookeeper_dir(path) { import_hint } else { "" };
                let not_a_backup = || anyhow::anyhow!("{} does not contain a backup{hint}", path.display());
                return Err(lost_identity_error(path).unwrap_or_else(not_a_backup));
            }
            opened => opened.with_context(|| format!("opening {}", file.display()))?,
        };
        let ensemble = read_identity(&identity, path).with_context(|| file.display().to_string())?;
        Ok(BackupDir { path: path.to_owned(), ensemble, identity, is_new: false, reserve: Reserve::default() })
    }

    /// Opens or creates a backup, and locks it against other writers.
    pub(super) fn open_for_writing(path: &Path) -> anyhow::Result<BackupDir> {
        let file = path.join(IDENTITY_FILE);
        let is_new = !path.exists();
        if !file.exists() {
            if let Some(error) = lost_identity_error(path) {
                return Err(error);
            }
            fs::create_dir_all(path).with_context(|| format!("creating {}", path.display()))?;
            let names = names(path).with_context(|| format!("reading {}", path.display()))?;
            // Release 0.2.0 left `backup.json.tmp` on a full disk.
            if let Some(name) =
                names.iter().find(|name| !IGNORED_NAMES.contains(&name.as_str()) && !name.starts_with(IDENTITY_FILE))
            {
                anyhow::bail!("{} is not empty (it contains {name}): choose another directory", path.display());
            }
        }
        // NFS grants an exclusive lock only on a file that is open for writing.
        let opened = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(&file);
        let identity = opened.with_context(|| format!("opening {}", file.display()))?;
        match identity.try_lock() {
            // A failed first run removes the file while it holds the lock.
            Ok(()) if identity.metadata()?.nlink() > 0 => {}
            Ok(()) | Err(TryLockError::WouldBlock) => {
                anyhow::bail!("{}: another backup is in progress", path.display())
            }
            Err(TryLockError::Error(error)) => {
                anyhow::bail!("cannot lock {}: {error}; the file system must support flock", file.display())
            }
        }
        let ensemble = read_identity(&identity, path).with_context(|| file.display().to_string())?;
        Ok(BackupDir { path: path.to_owned(), ensemble, identity, is_new, reserve: Reserve::default() })
    }

    /// Removes what a first run has created, if it has not contacted a server.
    pub(super) fn remove_if_unused(&self) {
        // Errors only skip the cleanup: the caller is about to report why the run has failed.
        let is_unused = self.identity.metadata().is_ok_and(|file| file.len() == 0)
            && self.inventory().is_ok_and(|inventory| inventory.reached == Zxid::ZERO);
        if is_unused && self.remove(IDENTITY_FILE).is_ok() && self.is_new {
            // It stays if it has other files by now.
            let _ = fs::remove_dir(&self.path);
        }
    }

    /// Assigns an empty backup to an ensemble. The file is written in place, because it holds the lock.
    pub(super) fn set_ensemble(&mut self, ensemble: u64) -> anyhow::Result<()> {
        let text = format!("{}\n", identity_content(ensemble));
        let written = self.identity.write_all_at(text.as_bytes(), 0).and_then(|()| self.identity.sync_all());
        written.with_context(|| format!("writing {}", self.path.join(IDENTITY_FILE).display()))?;
        // The directory itself may be new. Its parent need not be readable.
        let _ = sync_directory(&self.path.join(".."));
        self.ensemble = ensemble;
        sync_directory(&self.path).with_context(|| format!("syncing {}", self.path.display()))
    }

    /// Lists the files. A marker that cannot be read only leaves the checkpoint unknown: it must not prevent a restore.
    pub(super) fn inventory(&self) -> anyhow::Result<Inventory> {
        const ATTEMPTS: usize = 3;
        let mut inventory = Inventory::default();
        // A listing is not atomic, and a run may add files and replace the marker meanwhile.
        for _ in 0..ATTEMPTS {
            inventory =
                Inventory::from_names(names(&self.path).with_context(|| format!("reading {}", self.path.display()))?);
            let marker = inventory.markers.iter().max().map(|zxid| fs::read(self.path.join(marker_name(*zxid))));
            if let Some(Ok(text)) = marker {
                inventory.reported = parse_marker(&text);
                if inventory.newest_chain().last() == inventory.reached {
                    break;
                }
            }
        }
        Ok(inventory)
    }

    /// Reads the header of a file, and checks its end.
    pub(super) fn file_info(&self, file: DataFile) -> anyhow::Result<FileInfo> {
        let (name, path) = (file.name(), self.path.join(file.name()));
        let display_path = || path.display().to_string();
        if let DataFile::Snapshot(_) = file {
            let reader = SnapshotReader::open(&*ViewDisk::new(&self.path), &name)?;
            let (wall, length) = (reader.head().wall, fs::metadata(&path).with_context(display_path)?.len());
            return Ok(FileInfo { wall, transactions: 0, length, is_complete: reader.has_end()? });
        }
        let mut opened = File::open(&path).with_context(display_path)?;
        let header = read_head(&mut opened).with_context(display_path)?;
        let (path, ensemble) = (path.display(), self.ensemble);
        if header.ensemble != ensemble {
            let ids = format!("{:016x}, not {ensemble:016x}", header.ensemble);
            anyhow::bail!(Misplaced(format!("{path} belongs to another ensemble ({ids}): move it out of the backup")));
        }
        if file_name(header) != name {
            let span = format!("after {} through {}", header.prev, header.last);
            anyhow::bail!(Misplaced(format!(
                "{path} has transactions {span}, and should be named {}",
                file_name(header)
            )));
        }
        let length = opened.metadata().with_context(display_path)?.len();
        Ok(FileInfo {
            wall: header.wall,
            transactions: header.frames,
            length,
            is_complete: length >= header.file_length(),
        })
    }

    /// Returns the disk space that a file takes; 0 if that is not known.
    pub(super) fn disk_bytes(&self, file: DataFile) -> u64 {
        fs::metadata(self.path.join(file.name())).map_or(0, |metadata| metadata.blocks() * STAT_BLOCK_BYTES)
    }

    /// As [`BackupDir::file_info`], but a truncated file is an error.
    pub(super) fn check_length(&self, file: DataFile) -> anyhow::Result<FileInfo> {
        let file_info = self.file_info(file)?;
        anyhow::ensure!(file_info.is_complete, "{}: the file is truncated", self.path.join(file.name()).display());
        Ok(file_info)
    }

    /// Verifies every checksum of a file and a snapshot's digest, and records the result for later runs. Denied access
    /// leaves the record as it is. Other read errors count as corruption, so that a file on a bad sector is replaced.
    pub(super) fn verify_and_mark(&self, file: DataFile, progress: &mut dyn FnMut()) -> anyhow::Result<()> {
        let name = file.name();
        let checked = self.check_length(file).and_then(|_| match file {
            DataFile::Snapshot(_) => verify_snapshot(&*ViewDisk::new(&self.path), &name),
            DataFile::Frames(_) => frames_file::read(&self.path.join(&name), |_| {
                progress();
                Ok(true)
            }),
        });
        if checked.is_ok() || !self.is_access_denied(file) {
            self.set_corrupt_marker(&name, checked.is_err());
        }
        checked
    }

    /// Returns true if this process lacks the permission to read a file.
    pub(super) fn is_access_denied(&self, file: DataFile) -> bool {
        File::open(self.path.join(file.name())).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Records whether a file has failed a verification. Errors are ignored, because the backup may be read-only.
    pub(super) fn set_corrupt_marker(&self, name: &str, is_corrupt: bool) {
        let marker = self.path.join(format!("{CORRUPT_PREFIX}{name}"));
        let _ = if is_corrupt { create(&marker).map(drop) } else { fs::remove_file(&marker) };
    }

    /// Replaces the markers of the newest state. The backup's files must be on the disk.
    pub(super) fn mark_reached(&self, inventory: &mut Inventory, reported: Option<Checkpoint>) -> anyhow::Result<()> {
        inventory.reported = reported.or(inventory.reported);
        let text = inventory.reported.map_or_else(String::new, |reported| format!("{}\n", marker_content(reported)));
        let reached = inventory.reached;
        write_atomically(&self.path.join(marker_name(reached)), |file| file.write_all(text.as_bytes()))?;
        sync_directory(&self.path).with_context(|| format!("syncing {}", self.path.display()))?;
        let older = std::mem::replace(&mut inventory.markers, vec![reached]);
        older.into_iter().filter(|zxid| *zxid != reached).try_for_each(|zxid| self.remove(&marker_name(zxid)))
    }

    /// Adds a snapshot that `fill` writes, once it has passed all checks.
    pub fn add_snapshot(
        &self,
        zxid: Zxid,
        fill: impl FnOnce(&mut dyn Write) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let (tmp, name) = (snapshot_tmp_name(zxid), snapshot_name(zxid));
        let path = self.path.join(&tmp);
        let written = create(&path).map_err(anyhow::Error::from).and_then(|file| {
            let mut file = self.reserve.guard(file);
            fill(&mut file)?;
            file.file().sync_all()?;
            drop(file);
            verify_snapshot(&*ViewDisk::new(&self.path), &tmp)?;
            fs::rename(&path, self.path.join(&name))?;
            self.set_corrupt_marker(&name, false);
            Ok(sync_directory(&self.path)?)
        });
        if written.is_err() {
            // If this fails too, the next run removes the file.
            let _ = self.remove(&tmp);
        }
        written.with_context(|| format!("writing {}", path.display()))
    }

    /// Removes a file, if it exists, and its corruption marker.
    pub(super) fn remove(&self, name: &str) -> anyhow::Result<()> {
        let path = self.path.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("removing {}", path.display()));
            }
            _ => self.set_corrupt_marker(name, false),
        }
        Ok(())
    }
}

/// Makes the names in a directory durable. Some network and FUSE file systems have no such operation, and need none:
/// their server completes each change of a directory before it responds.
pub fn sync_directory(dir: &Path) -> io::Result<()> {
    match File::open(dir)?.sync_all() {
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => Ok(()),
        synced => synced,
    }
}

/// Returns the name of `reached.<zxid>`, the marker of a backup's newest state. It holds the server's last checkpoint.
fn marker_name(zxid: Zxid) -> String {
    format!("{REACHED_PREFIX}{:016x}", zxid.0)
}

fn marker_content(Checkpoint { zxid, digest }: Checkpoint) -> Value {
    let [zxid, digest] = [zxid.0, digest].map(|number| format!("{number:016x}"));
    let crc = crc32c::crc32c(format!("{zxid}{digest}").as_bytes());
    json!({"zxid": zxid, "digest": digest, "crc": format!("{crc:08x}")})
}

/// Returns `None` for a marker that is empty or corrupt, which must not prevent a restore.
fn parse_marker(text: &[u8]) -> Option<Checkpoint> {
    let marker: Value = serde_json::from_slice(text).ok()?;
    let reported = Checkpoint { zxid: Zxid(parse_hex(&marker["zxid"])?), digest: parse_hex(&marker["digest"])? };
    (marker["crc"] == marker_content(reported)["crc"]).then_some(reported)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::fixtures::{begin, frames_file};

    fn lock_error(dir: &Path) -> Option<String> {
        BackupDir::open_for_writing(dir).err().map(|error| format!("{error:#}"))
    }

    #[test]
    fn a_corrupt_or_incomplete_snapshot_is_not_added() {
        let tmp = tempfile::tempdir().unwrap();
        let backup = begin(tmp.path(), 9);
        assert!(backup.add_snapshot(Zxid(5), |file| Ok(file.write_all(&[7; 12_288])?)).is_err());
        assert!(backup.add_snapshot(Zxid(5), |_| anyhow::bail!("the connection was closed")).is_err());
        assert_eq!(names(tmp.path()).unwrap(), [IDENTITY_FILE]);
    }

    #[test]
    fn a_lost_identity_is_reported_with_its_content() {
        let tmp = tempfile::tempdir().unwrap();
        drop(begin(tmp.path(), 9));
        frames_file(tmp.path(), 9, 0, &[(1, 1000)]);
        let file = tmp.path().join(IDENTITY_FILE);
        let content = fs::read_to_string(&file).unwrap();
        for damaged in [Some(""), Some(&content[..20]), None] {
            damaged.map_or_else(|| fs::remove_file(&file), |text| fs::write(&file, text)).unwrap();
            let error = format!("{:#}", BackupDir::open(tmp.path()).err().unwrap());
            assert!(BackupDir::is_backup(tmp.path()) && error.ends_with(content.trim()), "{error}");
            assert_eq!(lock_error(tmp.path()), Some(error));
        }
    }

    #[test]
    fn one_run_at_a_time_adds_to_a_backup() {
        let tmp = tempfile::tempdir().unwrap();
        let first = begin(tmp.path(), 9);
        assert!(lock_error(tmp.path()).unwrap().contains("another backup is in progress"));
        assert_eq!(BackupDir::open(tmp.path()).unwrap().ensemble, 9, "reading needs no lock");
        drop(first);
        assert_eq!(lock_error(tmp.path()), None);
    }

    #[test]
    fn a_backup_of_another_format_and_other_files_are_left_alone() {
        let tmp = tempfile::tempdir().unwrap();
        fs::write(tmp.path().join("notes"), "").unwrap();
        assert!(lock_error(tmp.path()).unwrap().contains("is not empty (it contains notes)"));
        fs::rename(tmp.path().join("notes"), tmp.path().join("backup.json.tmp")).unwrap();
        assert_eq!(lock_error(tmp.path()), None, "the leftover of a failed first run");
        fs::write(tmp.path().join(IDENTITY_FILE), r#"{"format":2,"ensemble":"0000000000000009"}"#).unwrap();
        assert!(lock_error(tmp.path()).unwrap().contains("format 2, but this release reads format 1"));
    }

    #[test]
    fn a_corrupt_marker_is_ignored() {
        let reported = Checkpoint { zxid: Zxid(7), digest: 0xabc };
        let text = marker_content(reported).to_string();
        assert_eq!(parse_marker(text.as_bytes()), Some(reported));
        assert_eq!(parse_marker(text.replace("abc", "abd").as_bytes()), None);
    }
}
