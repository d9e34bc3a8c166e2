//! Finds out what a directory holds: a server's data or transaction log, their identity records, and an owner.

use super::identity::{self, Identity};
use super::{Diagnosis, ZOOKEEPER_DIR, diagnose_io_error, owner};
use ringkeeper_txnlog::disk::ViewDisk;
use ringkeeper_txnlog::epochs::{self, EPOCHS};
use std::path::Path;
use std::{fs, io};

/// File with which the operator allows the server to start empty although its data or its transaction log is missing.
/// ZooKeeper has the same file for the same purpose.
pub(crate) const INITIALIZE: &str = "initialize";

/// One of the two parts of a server: its data, or its log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Part {
    /// True if there are files of this part, even if they were renamed as corrupt.
    pub(super) has_files: bool,
    /// Its identity record.
    pub(super) identity: Option<Identity>,
}

/// Contents of a directory; empty if it does not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// Epoch record and snapshots.
    pub(super) data: Part,
    /// Segments.
    pub(super) log: Part,
    /// True if an identity record fails its checksum.
    pub(super) has_corrupt_record: bool,
    /// True if the data shows that there has been a log.
    pub(super) has_history: bool,
    /// True if there are snapshots or logs of a ZooKeeper server.
    pub(super) has_zookeeper_files: bool,
    /// Owner record.
    pub(super) owner: Option<Vec<u8>>,
    /// True if there is a file [`INITIALIZE`].
    pub(super) has_initialize_file: bool,
}

impl Contents {
    /// Reads the names in a directory, and its small records.
    pub(super) fn read(dir: &Path) -> Result<Contents, Diagnosis> {
        let mut contents = Contents { owner: read_if_exists(dir, owner::FILE)?, ..Contents::default() };
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(contents),
            entries => entries.map_err(|error| diagnose_io_error(&error))?,
        };
        for entry in entries {
            let name = entry.map_err(|error| diagnose_io_error(&error))?.file_name();
            let name = name.to_string_lossy();
            let is_snapshot = name.starts_with("snap.");
            contents.has_history |= is_snapshot && !name.ends_with(".damaged") && !name.ends_with(".tmp");
            contents.data.has_files |= is_snapshot || name.starts_with(EPOCHS);
            contents.log.has_files |= name.starts_with("segment.");
            contents.has_initialize_file |= name == INITIALIZE;
        }
        for (part, name) in [(&mut contents.data, identity::DATA_FILE), (&mut contents.log, identity::LOG_FILE)] {
            if let Some(bytes) = read_if_exists(dir, name)? {
                part.identity = identity::parse(name, &bytes)?;
                contents.has_corrupt_record |= part.identity.is_none();
            }
        }
        // Recovery loads the epoch record again, and handles one that is unreadable, corrupt or of a newer format.
        let epochs = epochs::load(&*ViewDisk::new(dir)).ok().flatten();
        contents.has_history |= epochs.is_some_and(|epochs| epochs.current.0 > 0);
        // ZooKeeper's subdirectory usually does not exist. One that cannot be listed must not prevent a start:
        // after a migration it may still belong to ZooKeeper's user, and the server never changes it.
        let zookeeper_files = fs::read_dir(dir.join(ZOOKEEPER_DIR)).into_iter().flatten().flatten();
        contents.has_zookeeper_files = zookeeper_files.map(|entry| entry.file_name()).any(|name| {
            let name = name.to_string_lossy();
            name.starts_with("snapshot.") || name.starts_with("log.")
        });
        Ok(contents)
    }

    /// Returns these contents as if there were no identity records.
    pub(super) fn without_identity_records(&self) -> Contents {
        let part = |part: Part| Part { identity: None, ..part };
        Contents { data: part(self.data), log: part(self.log), has_corrupt_record: false, ..self.clone() }
    }

    /// Returns true if there are files of a Ringkeeper server.
    pub(super) fn has_ringkeeper_files(&self) -> bool {
        self.data.has_files || self.log.has_files
    }
}

fn read_if_exists(dir: &Path, name: &str) -> Result<Option<Vec<u8>>, Diagnosis> {
    match fs::read(dir.join(name)) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        Err(error) => {
            let diagnosis = diagnose_io_error(&error);
            Err(Diagnosis { reason: format!("{} (reading the file {name})", diagnosis.reason), ..diagnosis })
        }
    }
}
