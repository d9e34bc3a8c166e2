//! The error for ZooKeeper's files.

use std::io;
use thiserror::Error;

/// Reason why a file, or a directory of files, cannot be used.
#[derive(Debug, Error)]
pub enum FileError {
    /// Bytes that fail a check. In a compressed file, the offset is that of the decompressed content.
    #[error("{file} at offset {offset}: {reason}")]
    Damaged { file: String, offset: u64, reason: String },
    /// Another kind of file.
    #[error("{file} is {reason}")]
    Foreign { file: String, reason: String },
    /// A format version that this program does not know.
    #[error("{file} has format version {version}, but only version {known} is supported: a newer ZooKeeper wrote it")]
    Version { file: String, version: i32, known: i32 },
    /// Files that do not fit together, are missing, or have IDs that Ringkeeper cannot represent.
    #[error("{0}")]
    Incomplete(String),
    /// A tree that Ringkeeper cannot hold.
    #[error("znode {path}: {reason}")]
    Node { path: String, reason: String },
    /// The operating system failed.
    #[error("reading {file}: {source}")]
    Io { file: String, source: io::Error },
}

impl FileError {
    /// Returns true if an older snapshot may be used instead of this one.
    pub fn is_corruption(&self) -> bool {
        matches!(self, FileError::Damaged { .. } | FileError::Foreign { .. })
    }
}
