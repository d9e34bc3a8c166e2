//! Fences a ZooKeeper server: changes its epoch files so that it can neither start nor, if it is still running, begin
//! to follow or lead. A server that already follows or leads is not stopped by that. Its data is not modified.
//!
//! ```text
//! version-2/currentEpoch.before-takeover   copy of currentEpoch
//! version-2/currentEpoch                   text that ZooKeeper cannot parse, and quotes in its error
//! version-2/currentEpoch.tmp/fence.json    a directory where ZooKeeper writes the next epoch to lead or follow
//! ```

pub use super::old_server::{OldServer, STOP_TIMEOUT};

use super::old_server::EPOCH_FILE;
use super::sync_dir;
use anyhow::Context as _;
use ringkeeper_core::takeover::{Disks, FenceId};
use ringkeeper_offline::files::create;
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

const EPOCH_BACKUP_FILE: &str = "currentEpoch.before-takeover";
const BLOCKING_DIR: &str = "currentEpoch.tmp";
const RECORD_FILE: &str = "fence.json";

/// The contents of `fence.json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fence {
    #[serde(rename = "fence")]
    pub name: FenceName,
    /// Ringkeeper ensemble that the fence is for.
    pub ensemble: String,
    /// Admin servers that may have its receipt.
    #[serde(rename = "told")]
    pub recipients: BTreeSet<String>,
    /// The directories of the new servers that vote on it; `None` in a fence of release 0.1.
    #[serde(default)]
    pub disks: Option<Disks>,
    /// True once a server may have accepted its undo.
    #[serde(default)]
    pub is_undoing: bool,
    /// The ID of the new ensemble, if that had taken over before this fence was made.
    #[serde(default)]
    pub after: Option<u64>,
}

impl Fence {
    pub fn new(id: FenceId, ensemble: String) -> Fence {
        let name = FenceName(id);
        let recipients = BTreeSet::new();
        let disks = Some(Disks::new());
        Fence { name, ensemble, recipients, disks, is_undoing: false, after: None }
    }

    pub fn id(&self) -> FenceId {
        self.name.0
    }
}

/// A fence's ID, which files have as 16 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FenceName(FenceId);

impl TryFrom<String> for FenceName {
    type Error = String;

    fn try_from(text: String) -> Result<FenceName, String> {
        FenceId::from_str_radix(&text, 16).map(FenceName).map_err(|error| format!("invalid fence ID {text:?}: {error}"))
    }
}

impl From<FenceName> for String {
    fn from(FenceName(id): FenceName) -> String {
        format!("{id:016x}")
    }
}

impl OldServer {
    /// Returns the fence, if there is one.
    pub fn read_fence(&self) -> anyhow::Result<Option<Fence>> {
        let path = self.version_dir.join(BLOCKING_DIR).join(RECORD_FILE);
        match fs::read(&path) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text).with_context(|| format!("parsing {}", path.display()))?)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(error).with_context(|| format!("reading {}", path.display())),
        }
    }

    /// Returns an error unless this user can make a fence.
    pub fn check_writable(&self) -> anyhow::Result<()> {
        let writable = access(&self.version_dir, Access::WRITE_OK);
        writable
            .with_context(|| format!("cannot write to {}: run this as ZooKeeper's user", self.version_dir.display()))
    }

    /// Creates or updates the fence. It is durable on success, and an interrupted call can be repeated.
    pub fn write_fence(&self, fence: &Fence) -> anyhow::Result<()> {
        let epoch_file = self.version_dir.join(EPOCH_FILE);
        let backup = self.version_dir.join(EPOCH_BACKUP_FILE);
        let blocking_dir = self.version_dir.join(BLOCKING_DIR);
        let text = fs::read_to_string(&epoch_file).with_context(|| format!("reading {}", epoch_file.display()))?;
        // A file without a number is fenced already.
        if text.trim().parse::<u32>().is_ok() {
            // Overwrite any earlier backup: its stale epoch would keep the server from starting after an undo.
            self.replace_file(&backup, text.as_bytes())?;
            self.replace_file(
                &epoch_file,
                format!("taken over by Ringkeeper, fence {}\n", String::from(fence.name)).as_bytes(),
            )?;
        }
        if blocking_dir.is_file() {
            fs::remove_file(&blocking_dir).with_context(|| format!("removing {}", blocking_dir.display()))?;
        }
        fs::create_dir_all(&blocking_dir).with_context(|| format!("creating {}", blocking_dir.display()))?;
        self.replace_file(
            &blocking_dir.join(RECORD_FILE),
            format!("{}\n", serde_json::to_string_pretty(fence)?).as_bytes(),
        )?;
        sync_dir(&self.version_dir)
    }

    /// Removes the fence: the server can start again.
    pub fn remove_fence(&self) -> anyhow::Result<()> {
        let epoch_file = self.version_dir.join(EPOCH_FILE);
        let backup = self.version_dir.join(EPOCH_BACKUP_FILE);
        let blocking_dir = self.version_dir.join(BLOCKING_DIR);
        if backup.try_exists().with_context(|| format!("looking for {}", backup.display()))? {
            fs::rename(&backup, &epoch_file).with_context(|| format!("restoring {}", epoch_file.display()))?;
            sync_dir(&self.version_dir)?;
        }
        // The record is removed last, because it lists the servers that must agree to an undo.
        if is_directory(&blocking_dir).with_context(|| format!("looking for {}", blocking_dir.display()))? {
            fs::remove_dir_all(&blocking_dir).with_context(|| format!("removing {}", blocking_dir.display()))?;
        }
        sync_dir(&self.version_dir)
    }

    /// Returns the metadata of `currentEpoch`, whose owner new files get.
    pub(super) fn epoch_file_metadata(&self) -> anyhow::Result<fs::Metadata> {
        let path = self.version_dir.join(EPOCH_FILE);
        fs::metadata(&path).with_context(|| format!("reading the metadata of {}", path.display()))
    }

    /// Replaces a file atomically and durably, with the owner and permissions of `currentEpoch`: the server must be
    /// able to read it.
    fn replace_file(&self, path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
        let template = self.epoch_file_metadata()?;
        let temporary = path.with_added_extension("new");
        let written = create(&temporary).and_then(|mut file| {
            file.write_all(bytes)?;
            // Only root may change the owner. Any other user is ZooKeeper's own, so a failure is harmless.
            let _ = chown(&temporary, Some(template.uid()), Some(template.gid()));
            file.set_permissions(template.permissions())?;
            file.sync_all()?;
            fs::rename(&temporary, path)
        });
        written.with_context(|| format!("writing {}", path.display()))?;
        sync_dir(path.parent().unwrap_or(&self.version_dir))
    }

    /// Returns the server's current epoch and its accepted epoch.
    pub fn epochs(&self) -> anyhow::Result<(i64, i64)> {
        let read = |name: &str| -> anyhow::Result<i64> {
            let path = self.version_dir.join(name);
            let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
            text.trim().parse().with_context(|| format!("{} does not contain a valid epoch", path.display()))
        };
        // A fenced server has its epoch in the backup.
        let current = read(EPOCH_FILE)
            .or_else(|error| read(EPOCH_BACKUP_FILE).with_context(|| format!("{error:#}; no usable backup")))?;
        Ok((current, read("acceptedEpoch")?))
    }
}

/// Like `Path::is_dir`, but returns every error other than a missing path.
fn is_directory(path: &Path) -> io::Result<bool> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(metadata.is_dir()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_lookup_is_not_taken_for_a_missing_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(BLOCKING_DIR);
        assert!(is_directory(dir.path()).unwrap());
        assert!(!is_directory(&path).unwrap());
        std::os::unix::fs::symlink(&path, &path).unwrap();
        assert!(is_directory(&path).is_err());
    }

    #[test]
    fn a_stored_fence_id_is_hexadecimal() {
        let mut stored = serde_json::json!(Fence::new(0xab, "ensemble".to_owned()));
        assert_eq!(stored["fence"], "00000000000000ab");
        assert_eq!(serde_json::from_value::<Fence>(stored.clone()).unwrap().id(), 0xab);
        stored["fence"] = "xyz".into();
        assert!(serde_json::from_value::<Fence>(stored).is_err());
    }
}
