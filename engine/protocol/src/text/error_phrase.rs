//! Errors that the admin server reports only as text.

use thiserror::Error;

/// The part of an error message by which tools recognise it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum ErrorPhrase {
    /// The command does not exist. ZooKeeper uses the same phrase.
    #[error("Unknown command")]
    UnknownCommand,
    /// The host name or the origin of a request is not allowed.
    #[error("admin.allowedHosts")]
    ForeignHost,
    /// The log has later transactions, but not the requested one.
    #[error("is not in the transaction log, where")]
    LogDiverged,
    /// The log ends before the requested transaction.
    #[error("is not in the transaction log, which ends at")]
    LogBehind,
    /// The sessions of a ZooKeeper server cannot be taken over, because of its ID.
    #[error("renumber that ZooKeeper server")]
    UnusableServerId,
}

impl ErrorPhrase {
    pub fn is_in(self, message: &str) -> bool {
        message.contains(&self.to_string())
    }
}
