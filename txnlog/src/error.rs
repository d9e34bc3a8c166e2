//! Errors of stored data, and of the disk.

use ringkeeper_protocol::ids::Zxid;
use std::{fmt, io};
use thiserror::Error;

/// Stored data that cannot be read, or that fails a check in a way that a crash does not explain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Corruption {
    pub file: String,
    pub offset: u64,
    /// Last transaction before the corruption that is intact, as far as known.
    pub after: Option<Zxid>,
    /// Last transaction that is known to be affected. Later ones may be affected, too.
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

    fn state(&self) -> &'static str {
        if self.unreadable { "unreadable" } else { "corrupt" }
    }

    /// Sets the range of affected transactions.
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

/// Reason why stored data cannot be opened, read or changed.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Data fails a check, or cannot be read: `Corruption::unreadable` distinguishes the two.
    #[error("stored data is {state}: {0}", state = .0.state())]
    Corrupt(Corruption),
    /// The usable files do not add up to a complete state. The text names what is missing, and why any snapshot was
    /// skipped.
    #[error("stored data is incomplete: {0}")]
    Incomplete(String),
    /// [`Recovery::frames`](crate::recovery::Recovery::frames): the log ends before the requested transaction.
    #[error("stored data is incomplete: {0}")]
    LogBehind(String),
    /// [`Recovery::frames`](crate::recovery::Recovery::frames): the log lacks the requested transaction, but has later
    /// ones.
    #[error("stored data is incomplete: {0}")]
    LogDiverged(String),
    #[error(
        "{file} has format version {version}, but this release reads version {known}: use the release that wrote it"
    )]
    Version { file: String, version: u32, known: u32 },
    #[error("{0} is in use by another process")]
    InUse(String),
    #[error("{0}")]
    Config(String),
    /// The state machine or a sink has rejected intact data.
    #[error("stored data was read intact but rejected: {0}")]
    Rejected(String),
    /// The log's current state does not allow the operation.
    #[error("the operation is not allowed: {0}")]
    NotAllowed(String),
    #[error("{operation}: {source}")]
    Io { operation: String, source: io::Error },
}

impl OpenError {
    /// Returns true if stored data is corrupt, missing or unreadable. That alone does not justify discarding it: a read
    /// error may be transient, so check `is_read_error` first, and confirm the finding by reading again.
    pub fn is_data_unusable(&self) -> bool {
        matches!(self, OpenError::Corrupt(_) | OpenError::Incomplete(_))
    }

    /// Returns true for a `Corrupt` error that a failed read has caused: the next attempt may succeed.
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

/// The log cannot continue, and the process must exit: an essential disk operation has failed, a local snapshot has
/// failed its state check, or closing has timed out. A failed sync is never tried again: the kernel may have dropped
/// the data and would report success.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("the transaction log failed: {operation}: {error}; the last durable transaction is {durable}")]
pub struct LogFailed {
    /// The operation that has failed.
    pub operation: String,
    pub error: String,
    /// Last transaction on stable storage. Unless the durability is `Always`, later ones may have been acknowledged.
    pub durable: Zxid,
}
