//! The error for a directory or a file that a setting names.

use crate::exit::Status;
use thiserror::Error;

/// A directory, or a file with keys or certificates, that a setting names and that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{setting} {reason}; {hint}")]
pub struct UnusablePath {
    /// The setting with its source and value: `zoo.cfg:3: dataDir=/data`.
    pub setting: String,
    /// Description of the problem; it continues the sentence that begins with the setting.
    pub reason: String,
    /// How to fix the problem.
    pub hint: String,
    /// Exit status of the program.
    pub status: Status,
}

impl UnusablePath {
    /// Describes a file from the configuration that cannot be read, or does not have the expected content.
    pub fn file(setting: &str, reason: impl Into<String>, hint: impl Into<String>) -> UnusablePath {
        UnusablePath {
            setting: setting.to_owned(),
            reason: reason.into(),
            hint: hint.into(),
            status: Status::Configuration,
        }
    }
}
