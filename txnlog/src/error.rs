//! Errors of stored data, and of the disk.

use ringkeeper_protocol::ids::Zxid;
use std::{fmt, io};
use thiserror::Error;

/// Stored data that fails its check and is not explained by a crash. The server must not start on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Corruption {
    pub file: String,
    pub offset: u64,
    /// Last transaction before the corruption that is intact, as far as known.
    pub after: Option<Zxid>,
    /// First transaction (or end of the chain) after the corruption that is known to have existed.
    pub until: Option<Zxid>,
    /// Description of the corruption, for people.
    pub description: String,
    /// True for a read error, which may be transient and does not prove corruption.
    pub unreadable: bool,
}

impl Corruption {
    pub(crate) fn new(file: impl Into<String>, offset: u64, description: impl Into<String>) -> Corruption {
        Corruption {
            file: file.into(),
            offset,
            after: None,
            until: None,
            description: description.into(),
            unreadable: false,
        }
    }

    pub(crate) fn unreadable(file: impl Into<String>, offset: u64, error: &io::Error) -> Corruption {
        Corruption { unreadable: true, ..Corruption::new(file, offset, format!("unreadable: {error}")) }
    }

    pub(crate) fn between(mut self, after: Option<Zxid>, until: Option<Zxid>) -> Corruption {
        self.after = after;
        self.until = until;
        self
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}: {}", self.file, self.offset, self.description)?;
        match (self.after, self.until) {
            (Some(after), Some(until)) => write!(f, " (transactions after {after} through {until} are affected)"),
            (Some(after), None) => write!(f, " (transactions after {after} are affected)"),
            (None, Some(until)) => write!(f, " (transactions through {until} are affected)"),
            (None, None) => Ok(()),
        }
    }
}

/// Reason why stored data cannot be used.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error("stored data is corrupt: {0}")]
    Corrupt(Corruption),
    /// Files are missing, or do not fit together.
    #[error("stored data is incomplete: {0}")]
    Incomplete(String),
    #[error(
        "{file} has format version {version}, but this release reads version {known}: use the release that wrote it"
    )]
    Version { file: String, version: u32, known: u32 },
    #[error("{0} is in use by another process")]
    InUse(String),
    #[error("{0}")]
    Config(String),
    /// The state machine has rejected intact data, or the log's state does not allow the operation.
    #[error("stored data was read intact but rejected: {0}")]
    Rejected(String),
    #[error("{operation}: {source}")]
    Io { operation: String, source: io::Error },
}

impl OpenError {
    /// Returns true if stored data is corrupt or missing. A member of an ensemble can then get it again from its peers:
    /// see [`Recovery::discard_after`](crate::recovery::Recovery::discard_after) and
    /// [`start_over`](crate::recovery::start_over).
    pub fn is_corruption(&self) -> bool {
        matches!(self, OpenError::Corrupt(_) | OpenError::Incomplete(_))
    }

    /// Returns true if reading has failed. The data may be there again at the next attempt.
    pub fn is_read_error(&self) -> bool {
        matches!(self, OpenError::Corrupt(corruption) if corruption.unreadable)
    }
}

impl From<Corruption> for OpenError {
    fn from(corruption: Corruption) -> OpenError {
        OpenError::Corrupt(corruption)
    }
}

/// Reason why the running log has not stored a snapshot. The log itself is unaffected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SnapshotError {
    /// A received snapshot has failed its [`StateCheck`](crate::snapshot::StateCheck).
    #[error("the snapshot cannot be loaded ({0}): restart its sender, and test that server's memory")]
    Unloadable(String),
    #[error("{0}")]
    Other(String),
}

/// Adds the attempted operation to an error of the operating system.
pub(crate) trait IoContext<T> {
    fn context(self, operation: impl FnOnce() -> String) -> Result<T, OpenError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, operation: impl FnOnce() -> String) -> Result<T, OpenError> {
        self.map_err(|source| OpenError::Io { operation: operation(), source })
    }
}

/// The log can no longer guarantee durability: a write or a sync failed. The process must end. A failed sync is never
/// tried again: the kernel may have dropped the data and would report success.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("the transaction log failed: {operation}: {error}; the last durable transaction is {durable}")]
pub struct LogFailed {
    /// The operation that has failed.
    pub operation: String,
    pub error: String,
    /// Everything up to here is safe.
    pub durable: Zxid,
}
