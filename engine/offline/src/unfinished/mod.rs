//! Prevents servers from starting on directories that `restore` or `import` has not finished.
//!
//! First a marker is written into the data directory: an epoch record with a version that no server reads. The state is
//! then written into a staging directory below each, and moved up: log and snapshots first, and last the real epoch
//! record, which replaces the marker. After an interruption the directories are untouched, complete, or rejected by
//! every release.

mod marker;

use crate::directories::{Directories, IGNORED_NAMES};
use crate::files::{create_dir_durably, names, sync};
use anyhow::Context as _;
use marker::{Marker, read_marker, write_marker};
use ringkeeper_txnlog::disk::{LOCK, PROBE};
use ringkeeper_txnlog::epochs::EPOCHS;
use ringkeeper_txnlog::recovery::Dirs;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Prefix of the staging directories; the marker's ID follows.
const STAGING_PREFIX: &str = "unfinished.";
/// Prefixes of all names that an interrupted run, or an older server that rejected the directories, leaves there.
const LEFTOVER_PREFIXES: [&str; 8] = [STAGING_PREFIX, EPOCHS, "snap.", "segment.", "identity.", "owner", LOCK, PROBE];
/// Files in a log's directory that hold no transactions. An older server creates them before it rejects the data.
const LOG_METADATA_FILES: [&str; 4] = [LOCK, PROBE, "identity.log", "owner"];

/// Error message for an unfinished directory; it follows the path.
pub const REASON: &str = "is incomplete: a restore or an import into it was interrupted, or is still running";
/// Hint that is printed with [`REASON`].
pub const REMEDY: &str = "run the same `ringkeeper restore` or `ringkeeper import` again";

/// Returns true if a restore or an import into this data directory was interrupted, or is still running. Returns false
/// if its epoch record cannot be read.
pub fn is_unfinished(data: &Path) -> bool {
    // A read error is reported when the caller opens the epoch record itself.
    read_marker(data).is_ok_and(|marker| marker.is_some())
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
        Some(Marker::Written { id }) => dir == to.data || names.contains(&staging_name(id)),
        Some(Marker::Blank) => dir == to.data,
        None => false,
    };
    let is_leftover = |name: &str| match marker {
        Some(_) if belongs_to_run => LEFTOVER_PREFIXES.iter().any(|prefix| name.starts_with(prefix)),
        Some(_) => LOG_METADATA_FILES.contains(&name),
        None => false,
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

/// Directories that this process is filling. No server starts on them.
pub(super) struct Unfinished {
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
    pub(super) fn begin(to: &Directories) -> anyhow::Result<Unfinished> {
        to.must_be_empty()?;
        let context = || format!("preparing {}", to.data.display());
        create_dir_durably(&to.data).and_then(|()| write_marker(&to.data)).with_context(context)?;
        let (locks, _) = to.open_locked()?;
        // Read under the lock: another run may have written its own record before.
        let Some(Marker::Written { id }) = read_marker(&to.data).with_context(context)? else {
            anyhow::bail!("{} was modified by another process", to.data.display());
        };
        for dir in to.each() {
            remove_leftovers(to, dir, id)?;
        }
        let staging_in = |dir: &Path| dir.join(staging_name(id));
        let staging = Directories { data: staging_in(&to.data), log: staging_in(&to.log) };
        Ok(Unfinished { to: to.clone(), staging, _locks: locks })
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

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
    use ringkeeper_txnlog::error::OpenError;
    use ringkeeper_txnlog::format::BLOCK;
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
        assert!(matches!(opened, Err(OpenError::Version { version: marker::VERSION, .. })));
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
