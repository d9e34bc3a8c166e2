//! A server's data directory and log directory: decides how the server starts from them, and records the start.

use super::contents::{Contents, INITIALIZE};
use super::identity::record_start;
use super::mounts::{is_volatile_mount_point, unmounted_fstab_entry};
use super::pairing::{PairMismatch, Pairing, check_pair};
use ringkeeper_config::Config;
use ringkeeper_event_loop::OnCorruption;
use ringkeeper_offline::Directories;
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::disk::{ViewDisk, is_full};
use ringkeeper_txnlog::error::OpenError;
use ringkeeper_txnlog::recovery::{Dirs, Ignore, Recovery, Summary, start_over};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// What [`INITIALIZE`] becomes with `db.autocreate=false`, so that a restart before the first election needs no step.
const INITIALIZED: &str = "initialized";

/// The directories of a server. Both may be the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StorageDirs {
    /// Epoch record and snapshots.
    pub(crate) data: PathBuf,
    pub(crate) log: PathBuf,
    /// Whether lost data may be replicated again from other voters (`ensemble.repair`).
    pub(crate) on_corruption: OnCorruption,
    /// The value of `db.autocreate`.
    creates_tree: bool,
}

/// How a server starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartMode {
    Existing(Pairing),
    /// One part is permanently lost, so the server discards the other and replicates everything from its peers.
    FromScratch,
}

impl StorageDirs {
    /// Returns the configured directories.
    pub(crate) fn from_config(config: &Config) -> StorageDirs {
        let on_corruption =
            match config.ensemble.as_ref().filter(|ensemble| ensemble.voter_ids().any(|id| id != ensemble.id)) {
                None => OnCorruption::Standalone,
                Some(ensemble) if ensemble.repair => OnCorruption::Discard,
                Some(_) => OnCorruption::Refuse,
            };
        let (data, log) = (config.data.dir.clone(), config.data.log_dir.clone());
        // Two names of one directory count as one.
        let is_same = data.canonicalize().is_ok_and(|data| log.canonicalize().is_ok_and(|log| log == data));
        let log = if is_same { data.clone() } else { log };
        StorageDirs { data, log, on_corruption, creates_tree: config.data.creates_tree }
    }

    /// Returns true if the operator allows this server to begin an ensemble with an empty tree.
    pub(crate) fn may_create_tree(&self) -> bool {
        let files = [self.data.join(INITIALIZE), self.log.join(INITIALIZE), self.data.join(INITIALIZED)];
        self.creates_tree || files.iter().any(|file| file.exists())
    }

    /// Returns true if log and data are in one directory.
    pub(crate) fn is_single_directory(&self) -> bool {
        self.data == self.log
    }

    /// Decides how the server would start with these contents. May read the mount table and the whole transaction
    /// log, but changes nothing.
    pub(super) fn choose_start_mode(&self, data: &Contents, log: Option<&Contents>) -> Result<StartMode, PairMismatch> {
        let has_initialize_file = data.has_initialize_file || log.is_some_and(|log| log.has_initialize_file);
        let pairing = check_pair(data, log).and_then(|pairing| match pairing {
            Pairing::Empty if !has_initialize_file => {
                self.unmounted_disk().map_or(Ok(pairing), |mount_point| Err(PairMismatch::NotMounted(mount_point)))
            }
            // The files of a running server change while they are read. A starting server runs the trial before it
            // takes the lock.
            Pairing::Unverified if !self.is_single_directory() && !self.is_locked() => {
                self.run_trial_recovery().map(|()| pairing)
            }
            _ => Ok(pairing),
        });
        match pairing {
            Ok(pairing) => Ok(StartMode::Existing(pairing)),
            Err(mismatch)
                if mismatch.allows_fresh_start() && self.may_start_from_scratch(&mismatch, has_initialize_file) =>
            {
                Ok(StartMode::FromScratch)
            }
            Err(mismatch) => Err(mismatch),
        }
    }

    fn unmounted_disk(&self) -> Option<String> {
        let missing = [&self.data, &self.log].into_iter().find_map(|dir| unmounted_fstab_entry(dir));
        missing.map(|mount_point| mount_point.display().to_string())
    }

    /// Returns true if other voters are configured, and either the `initialize` file exists, or repair is enabled and
    /// the missing part was on a volatile volume. It does not check that the other voters have the data.
    fn may_start_from_scratch(&self, mismatch: &PairMismatch, has_initialize_file: bool) -> bool {
        match (self.on_corruption, mismatch) {
            (OnCorruption::Standalone, _) => false,
            (OnCorruption::Discard, PairMismatch::LogMissing) => {
                has_initialize_file || is_volatile_mount_point(&self.log)
            }
            (OnCorruption::Discard, PairMismatch::DataMissing) => {
                has_initialize_file || is_volatile_mount_point(&self.data)
            }
            _ => has_initialize_file,
        }
    }

    /// Returns true if any process, including this one, has locked the data directory.
    fn is_locked(&self) -> bool {
        Directories::new(&self.data, Some(&self.log)).in_use()
    }

    /// Replays the log read-only, to check that files without identity records fit together. Fails if data is missing.
    fn run_trial_recovery(&self) -> Result<(), PairMismatch> {
        let dirs = Dirs { log: ViewDisk::new(&self.log), data: ViewDisk::new(&self.data) };
        let opened = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default());
        match opened.and_then(|mut recovery| recovery.replay(&mut Ignore)) {
            Err(OpenError::Incomplete(reason)) => Err(PairMismatch::Inconsistent(reason)),
            Ok(Summary { loss: Some(loss), .. }) => Err(PairMismatch::Inconsistent(loss.to_string())),
            // Other errors say nothing about the pairing. The real recovery reports or repairs them.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Prepares the directories for this start: discards their contents for [`StartMode::FromScratch`], updates the
    /// identity records, and removes the [`INITIALIZE`] file. `dirs` are the same directories, locked by this process.
    ///
    /// # Errors
    /// The directories have changed since they were examined, the data to discard is that of a standalone server, or an
    /// I/O operation fails. A full disk during the update of the identity records is only logged.
    pub(crate) fn adopt_or_discard_contents(&self, dirs: &Dirs) -> Result<(), OpenError> {
        let matching_identity = match self.recheck_start_mode()? {
            StartMode::Existing(Pairing::Matching(identity)) => Some(identity),
            StartMode::Existing(_) => None,
            StartMode::FromScratch => {
                tracing::error!(
                    "part of this server's data is permanently lost: it starts with an empty state, and cannot \
                     vote until it has caught up with a leader"
                );
                start_over(dirs)?;
                None
            }
        };
        match record_start(&self.data, &self.log, matching_identity) {
            // Records that matched still do after an interrupted update. The running server reports the full disk, and
            // resumes when space is free.
            Err(error) if is_full(&error) => {
                tracing::warn!(%error, "cannot record this start in the identity files")
            }
            // The error names the file.
            Err(source) => return Err(OpenError::Io { operation: "updating the identity files".to_owned(), source }),
            Ok(()) => {}
        }
        self.remove_initialize_files()
    }

    /// Chooses the start mode again, because the directories may have changed before this process locked them.
    fn recheck_start_mode(&self) -> Result<StartMode, OpenError> {
        let data = read_contents(&self.data)?;
        let log = if self.is_single_directory() { None } else { Some(read_contents(&self.log)?) };
        self.choose_start_mode(&data, log.as_ref()).map_err(|mismatch| OpenError::Io {
            operation: format!(
                "checking the data in {} against the log in {}",
                self.data.display(),
                self.log.display()
            ),
            source: io::Error::other(format!("the contents of the directories changed during startup: {mismatch}")),
        })
    }

    /// Removes the [`INITIALIZE`] files, which apply to one start only.
    fn remove_initialize_files(&self) -> Result<(), OpenError> {
        let marker = self.data.join(INITIALIZED);
        if !self.creates_tree && self.may_create_tree() && !marker.exists() {
            fs::write(&marker, "")
                .map_err(|source| OpenError::Io { operation: format!("creating {}", marker.display()), source })?;
        }
        for dir in [&self.data, &self.log] {
            let path = dir.join(INITIALIZE);
            if let Err(source) = fs::remove_file(&path)
                && source.kind() != io::ErrorKind::NotFound
            {
                return Err(OpenError::Io { operation: format!("removing {}", path.display()), source });
            }
        }
        Ok(())
    }
}

fn read_contents(dir: &Path) -> Result<Contents, OpenError> {
    Contents::read(dir).map_err(|diagnosis| OpenError::Io {
        operation: format!("reading {}", dir.display()),
        source: io::Error::other(diagnosis.reason),
    })
}
