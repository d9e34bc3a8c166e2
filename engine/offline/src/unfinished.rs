//! Keeps servers away from directories that `restore` or `import` has not finished.
//!
//! The first file in the data directory is an epoch record of a version that no server reads. The state is written into a
//! subfolder of each of the two directories, and then moved up: log and snapshots first, and last the real epoch record, which
//! replaces the first one. An interruption leaves directories that are untouched, that are complete, or that every server
//! refuses, older releases too.

use crate::directories::{Directories, IGNORED_NAMES, create, must_have_none, names, new_identity, sync};
use anyhow::Context as _;
use ringkeeper_txnlog::disk::{LOCK, PROBE};
use ringkeeper_txnlog::epochs::EPOCHS;
use ringkeeper_txnlog::format::BLOCK;
use ringkeeper_txnlog::recovery::Dirs;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Prefix of the folders' names; the number in the record follows.
const FOLDER: &str = "unfinished.";
/// Prefixes of all names that an interrupted run, or an older server that refused the directories, leaves there.
const OURS: [&str; 8] = [FOLDER, EPOCHS, "snap.", "segment.", "identity.", "owner", LOCK, PROBE];
/// Files in a log's directory that hold no transactions. An older server creates them before it refuses the data.
const NO_LOG: [&str; 4] = [LOCK, PROBE, "identity.log", "owner"];

const MAGIC: &[u8; 8] = b"RK-EPOCH";
/// Version of the record. A server that finds a higher version than its own reports data of a newer release, and never damage.
const VERSION: u32 = u32::MAX;
/// Message about an unfinished directory, and its remedy.
pub const REASON: &str = "is incomplete: a restore or an import into it was interrupted, or is still running";
pub const REMEDY: &str = "run the same `ringkeeper restore` or `ringkeeper import` again";
const NOTE: &[u8] = b"An interrupted restore or import left this directory. Run the same command again.\n";

/// Returns the epoch record that keeps servers away.
fn record(id: u64) -> Vec<u8> {
    let mut block = vec![0; BLOCK];
    block[..8].copy_from_slice(MAGIC);
    block[8..12].copy_from_slice(&VERSION.to_le_bytes());
    block[24..32].copy_from_slice(&id.to_le_bytes());
    block[64..64 + NOTE.len()].copy_from_slice(NOTE);
    let crc = crc32c::crc32c_append(crc32c::crc32c(&block[..12]), &block[16..]);
    block[12..16].copy_from_slice(&crc.to_le_bytes());
    block
}

/// Returns the number in the record that keeps servers away, if the directory has that record; 0 if the power failed before it
/// was written.
fn marked(data: &Path) -> io::Result<Option<u64>> {
    let found = match fs::read(data.join(EPOCHS)) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
        found => found?,
    };
    let id = found.get(24..32).and_then(|id| id.first_chunk()).map_or(0, |id| u64::from_le_bytes(*id));
    if found == record(id) {
        return Ok(Some(id));
    }
    // Beside other files, a blank record is the damaged one of a server.
    let is_blank = found.iter().all(|byte| *byte == 0);
    let is_alone = is_blank && names(data)?.iter().all(|name| name == EPOCHS || IGNORED_NAMES.contains(&&**name));
    Ok(is_alone.then_some(0))
}

/// Returns true if a restore or an import into this data directory was interrupted, or is still going on.
pub fn is_unfinished(data: &Path) -> bool {
    marked(data).is_ok_and(|id| id.is_some())
}

impl Directories {
    /// Errors: one of the directories holds anything other than the remains of an interrupted run.
    pub fn must_be_empty(&self) -> anyhow::Result<()> {
        let marked = marked(&self.data).with_context(|| format!("reading {}", self.data.display()))?;
        self.each().try_for_each(|dir| remains(self, dir, marked).map(drop))
    }
}

/// Returns the names that an interrupted run has left in a directory. Only the record, or a folder with its number, proves that
/// they belong to that run.
/// Errors: the directory holds anything else.
fn remains(to: &Directories, dir: &Path, marked: Option<u64>) -> anyhow::Result<Vec<String>> {
    let mut names = match names(dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        names => names.with_context(|| format!("reading {}", dir.display()))?,
    };
    names.retain(|name| !IGNORED_NAMES.contains(&&**name) && !to.is_below(&dir.join(name)));
    let is_ours = marked.is_some_and(|id| dir == to.data || names.contains(&folder(id)));
    let left = |name: &str| match marked {
        Some(_) if is_ours => OURS.iter().any(|ours| name.starts_with(ours)),
        Some(_) => NO_LOG.contains(&name),
        None => false,
    };
    must_have_none(dir, names.iter().filter(|name| !left(name)))?;
    Ok(names)
}

fn folder(id: u64) -> String {
    format!("{FOLDER}{id:016x}")
}

/// Directories that this process is filling. No server starts on them.
pub(super) struct Unfinished {
    to: Directories,
    /// Folders that the state is written into.
    pub(super) inside: Directories,
    /// Locks that keep other processes from doing the same.
    _taken: Dirs,
}

impl Unfinished {
    /// Makes the directories, keeps servers away from them, and removes the remains of an interrupted run.
    /// Errors: the directories hold anything else, another process uses them, or the file system fails.
    pub(super) fn begin(to: &Directories) -> anyhow::Result<Unfinished> {
        to.must_be_empty()?;
        let failed = || format!("preparing {}", to.data.display());
        make_dir(&to.data).and_then(|()| mark(&to.data)).with_context(failed)?;
        let (taken, _) = to.take()?;
        // Read under the lock: another run may have written its own record before.
        let id = marked(&to.data)?
            .filter(|id| *id != 0)
            .with_context(|| format!("{} was modified by another process", to.data.display()))?;
        for dir in to.each() {
            clean(to, dir, id)?;
        }
        let below = |dir: &Path| dir.join(folder(id));
        let inside = Directories { data: below(&to.data), log: below(&to.log) };
        Ok(Unfinished { to: to.clone(), inside, _taken: taken })
    }

    /// Moves all files to their final place, so that servers start on them. The files must be closed and synced.
    pub(super) fn complete(self) -> io::Result<()> {
        for (from, to) in [(&self.inside.log, &self.to.log), (&self.inside.data, &self.to.data)] {
            let is_state = |name: &str| name.starts_with("segment.") || name.starts_with("snap.");
            for name in names(from)?.iter().filter(|name| is_state(name) && !name.ends_with(".tmp")) {
                fs::rename(from.join(name), to.join(name))?;
            }
            sync(to)?;
        }
        fs::rename(self.inside.data.join(EPOCHS), self.to.data.join(EPOCHS))?;
        sync(&self.to.data)?;
        // The folders are no longer needed. One that cannot be removed does no harm.
        for dir in self.inside.each() {
            let _ = fs::remove_dir_all(dir);
        }
        Ok(())
    }
}

/// Makes a directory and its parents, durably.
fn make_dir(dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
    fs::create_dir_all(dir)?;
    let parents = missing.into_iter().filter_map(Path::parent);
    parents.map(|dir| if dir.as_os_str().is_empty() { Path::new(".") } else { dir }).try_for_each(sync)
}

/// Writes the record directly, not to a temporary file that is renamed: even an empty record keeps servers away.
fn mark(data: &Path) -> io::Result<()> {
    let path = data.join(EPOCHS);
    let mut file = match marked(data)? {
        // A server may have been started on the empty directory: its record must not be replaced.
        None => File::options().write(true).create_new(true).mode(0o600).open(path)?,
        Some(0) => create(&path)?,
        Some(_) => return sync(data),
    };
    file.write_all(&record(new_identity()))?;
    file.sync_all()?;
    sync(data)
}

/// Removes the remains of an interrupted run, except the record and the locks. The folder goes last, since it proves that the
/// other files belong to that run.
fn clean(to: &Directories, dir: &Path, id: u64) -> anyhow::Result<()> {
    let mut names = remains(to, dir, Some(id))?;
    names.retain(|name| !([LOCK, PROBE].contains(&&**name) || dir == to.data && name == EPOCHS));
    names.sort_by_key(|name| name.starts_with(FOLDER));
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
    use ringkeeper_txnlog::recovery::Recovery;

    fn interrupted(tmp: &Path) -> Directories {
        let to = Directories::new(&tmp.join("data"), Some(&tmp.join("log")));
        let begun = Unfinished::begin(&to).unwrap();
        begun.inside.take().unwrap();
        to
    }

    #[test]
    fn older_releases_see_an_unfinished_directory_as_newer_not_corrupt() {
        let tmp = tempfile::tempdir().unwrap();
        let to = interrupted(tmp.path());
        let (dirs, _) = to.take().unwrap();
        let opened = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default());
        assert!(matches!(opened, Err(OpenError::Version { version: VERSION, .. })));
        let said = to.must_exist().unwrap_err().to_string();
        assert!(said.contains("was interrupted") && said.contains("again"), "{said}");
    }

    #[test]
    fn only_leftovers_of_an_interrupted_run_are_removed() {
        let tmp = tempfile::tempdir().unwrap();
        let to = interrupted(tmp.path());
        let said = |to: &Directories| Unfinished::begin(to).map(drop).map_err(|error| format!("{error:#}"));
        fs::write(to.log.join("segment.0000000000000000"), "moved up").unwrap();
        fs::write(to.data.join("myid"), "1").unwrap();
        assert_eq!(said(&to), Ok(()));
        assert!(!to.log.join("segment.0000000000000000").exists() && to.data.join("myid").exists());

        // The log of another server, or an operator's notes.
        let other = Directories::new(&to.data, Some(&tmp.path().join("other")));
        fs::create_dir(&other.log).unwrap();
        fs::write(other.log.join("segment.0000000000000000"), "of another server").unwrap();
        assert!(said(&other).unwrap_err().contains("other is not empty (it contains segment.0"));
        fs::write(to.data.join("notes.txt"), "").unwrap();
        assert!(said(&to).unwrap_err().contains("notes.txt"));
    }

    #[test]
    fn empty_epoch_record_marks_an_unfinished_run_only_if_it_is_the_sole_file() {
        let tmp = tempfile::tempdir().unwrap();
        for lost in [0, BLOCK] {
            let data = tmp.path().join(lost.to_string());
            fs::create_dir(&data).unwrap();
            fs::write(data.join(EPOCHS), vec![0; lost]).unwrap();
            assert!(is_unfinished(&data), "the power failed while it was written");
            fs::write(data.join("snap.0000000000000001"), "").unwrap();
            assert!(!is_unfinished(&data) && Directories::new(&data, None).must_be_empty().is_err());
        }
    }
}
