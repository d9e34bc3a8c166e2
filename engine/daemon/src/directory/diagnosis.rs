//! Describes a problem with a directory to the operator.

use ringkeeper_config::exit::Status;
use std::io;

/// What is wrong with a directory, how to fix it, and the exit status for it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Diagnosis {
    pub(super) status: Status,
    pub(super) reason: String,
    pub(super) hint: String,
}

impl Diagnosis {
    pub(super) fn new(status: Status, reason: String, hint: String) -> Diagnosis {
        Diagnosis { status, reason, hint }
    }
}

/// Diagnosis of a directory that the system cannot read or write.
pub(super) fn diagnose_io_error(error: &io::Error) -> Diagnosis {
    Diagnosis::new(Status::Directory, format!("cannot be used: {error}"), io_error_hint(error).to_owned())
}

/// Returns a hint on how to fix an I/O error in a data directory.
pub fn io_error_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "make the user that the server runs as its owner (chown), with mode 700",
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            "a file is in the way of the directory: choose another directory, or move the file"
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            "under systemd, add the directory to ReadWritePaths= with `systemctl edit ringkeeper`; otherwise remount \
             the file system read-write, or move the directory with its contents to another one"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "free some disk space, or move the directory with its contents to another file system"
        }
        _ => "check the disk, or move the directory with its contents to a local disk that the server can write to",
    }
}
