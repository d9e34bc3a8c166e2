//! Exit statuses of the program: one for each kind of reason, so that a service manager or a script can tell whether a restart
//! would help. Numbers from 64 to 78 have the meaning that `sysexits.h` gives them.

use crate::directory;
use crate::executor::Unfit;
use ringkeeper_txnlog::error::{LogFailed, OpenError};
use std::fmt::Write;
use std::io;
use std::process::ExitCode;
use thiserror::Error;

macro_rules! statuses {
    ($($status:ident = $number:literal, $again_helps:literal, $meaning:literal;)*) => {
        /// Reason for the end of the program.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Status {
            $($status = $number,)*
        }

        impl Status {
            pub const ALL: [Status; [$($number),*].len()] = [$(Status::$status),*];

            /// Describes the reason in a few words.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Status::$status => $meaning,)*
                }
            }

            /// Returns true if a restart can help: the reason may pass by itself, or the operator may mount a disk or correct a
            /// setting, and the server should then start without another command. Returns false if a restart could do harm: the
            /// server must not start on a directory that the operator is about to restore from a backup.
            pub const fn again_helps(self) -> bool {
                match self {
                    $(Status::$status => $again_helps,)*
                }
            }
        }
    };
}

// Number, whether a restart can help, and meaning. (Clap exits with `Usage`.)
statuses! {
    Stopped = 0, false, "stopped by SIGTERM or SIGINT; for other commands: success";
    Failed = 1, true, "failed while running, or could not start for a reason not listed below";
    Usage = 2, false, "invalid command line";
    Damaged = 65, false, "stored data is corrupt or incomplete";
    File = 66, false, "the configuration file cannot be read";
    Name = 68, true, "a host name cannot be resolved";
    Address = 69, true, "cannot listen on an address (for example, the port is in use)";
    Machine = 71, false, "the machine lacks a required feature (io_uring, locked memory)";
    Directory = 73, true, "a directory cannot be created, read or written";
    InUse = 75, true, "the data directory is in use by another process";
    Configuration = 78, false, "the configuration is invalid";
    Identity = 79, true, "the server ID (myid, --id) is missing, invalid or conflicting";
    Foreign = 80, true, "the directory holds the data of another server, another ensemble or ZooKeeper";
    Newer = 81, false, "the data was written by a newer version of Ringkeeper";
    Mismatch = 82, true, "data and transaction log do not belong together, or one of them is missing";
    Impatient = 130, false, "stopped immediately by a second stop signal";
}

impl Status {
    pub const fn number(self) -> u8 {
        self as u8
    }
}

impl From<Status> for ExitCode {
    fn from(status: Status) -> ExitCode {
        ExitCode::from(status.number())
    }
}

/// Lists the statuses for `--help`.
pub fn help() -> String {
    let mut text = "Exit status:".to_owned();
    for status in Status::ALL {
        let _ = write!(text, "\n  {:>3}  {}", status.number(), status.meaning());
    }
    text
}

/// Returns the statuses as a table for the documentation.
pub fn table() -> String {
    let mut text = "| Status | Meaning | Restart may help |\n|---|---|---|\n".to_owned();
    for status in Status::ALL {
        let again = if status.again_helps() { "yes" } else { "no" };
        let _ = writeln!(text, "| {} | {} | {again} |", status.number(), status.meaning());
    }
    text
}

// Errors that keep a server from starting or end it, with their messages, remedies and exit statuses.

/// A directory, or a file with keys or certificates, that a setting names and that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{setting} {wrong}; {remedy}")]
pub struct Unusable {
    /// The setting with its source and value: `zoo.cfg:3: dataDir=/data`.
    pub setting: String,
    /// Description of the problem; it continues the sentence that begins with the setting.
    pub wrong: String,
    pub remedy: String,
    pub status: Status,
}

impl Unusable {
    /// Describes a file from the configuration that does not have the expected content.
    pub(crate) fn file(setting: &str, wrong: impl Into<String>, remedy: impl Into<String>) -> Unusable {
        let (wrong, remedy, status) = (wrong.into(), remedy.into(), Status::Configuration);
        Unusable { setting: setting.to_owned(), wrong, remedy, status }
    }
}

/// Error that kept the server from starting, or ended it.
#[derive(Debug, Error)]
pub enum ServerFailed {
    /// The machine lacks a required feature.
    #[error(transparent)]
    Unfit(#[from] Unfit),
    /// A directory or a TLS file cannot be used.
    #[error(transparent)]
    Unusable(#[from] Unusable),
    /// A host name of this server cannot be resolved.
    #[error("{setting} cannot be resolved: {source}; correct the name, or use an IP address")]
    Resolve {
        /// The setting with its source and value.
        setting: String,
        source: io::Error,
    },
    /// The server cannot listen on an address.
    #[error("{setting}: cannot listen for {whom} on {address}: {source}; {remedy}", remedy = listen_remedy(source))]
    Listen {
        /// The setting with its source and value.
        setting: String,
        /// Peers that the port is for: clients, or the other servers.
        whom: &'static str,
        /// As configured.
        address: String,
        source: io::Error,
    },
    /// The server cannot listen on the address of the admin server or of the metrics.
    #[error("cannot listen on {address} ({key}): {source}; choose another port, or remove the setting")]
    ListenHttp {
        /// As configured.
        address: String,
        /// Setting of the port.
        key: &'static str,
        source: io::Error,
    },
    /// Another part of the start failed.
    #[error("cannot start: {what}: {source}")]
    Start { what: &'static str, source: io::Error },
    /// The stored state cannot be loaded.
    #[error("{}", storage_failed(.0))]
    Storage(OpenError),
    /// The stored state is damaged.
    #[error("{error}; {advice}")]
    Damaged { error: OpenError, advice: &'static str },
    /// The server would leave its ensemble without having been told to.
    #[error(
        "the data belongs to an ensemble of several servers, but the configuration names no other voter: restore its server.N entries. \
         To continue without the others, and never rejoin them with this data, start once with --leave {ensemble:016x}"
    )]
    WouldLeave { ensemble: u64 },
    /// An executor failed.
    #[error("the executor failed: {0}")]
    Executor(String),
    /// The log could not be closed properly. It contains every acknowledged write.
    #[error(transparent)]
    Close(#[from] LogFailed),
}

impl ServerFailed {
    /// Returns the exit status for this error.
    pub fn status(&self) -> Status {
        match self {
            ServerFailed::Unfit(_) => Status::Machine,
            ServerFailed::Unusable(unusable) => unusable.status,
            ServerFailed::Resolve { .. } => Status::Name,
            ServerFailed::Listen { .. } | ServerFailed::ListenHttp { .. } => Status::Address,
            ServerFailed::WouldLeave { .. } => Status::Foreign,
            ServerFailed::Damaged { .. } => Status::Damaged,
            ServerFailed::Storage(error) => match error {
                OpenError::Corrupt(_) | OpenError::Incomplete(_) | OpenError::Refused(_) => Status::Damaged,
                OpenError::Version { .. } => Status::Newer,
                OpenError::InUse(_) => Status::InUse,
                OpenError::Config(_) => Status::Configuration,
                OpenError::Io { .. } => Status::Directory,
            },
            ServerFailed::Start { .. } | ServerFailed::Executor(_) | ServerFailed::Close(_) => Status::Failed,
        }
    }
}

fn listen_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "another process is using the port: stop it (`ss -ltnp` shows which one), or choose another port"
        }
        io::ErrorKind::AddrNotAvailable => "this machine has no such address: correct it, or listen on all addresses",
        io::ErrorKind::PermissionDenied => "ports below 1024 need the capability CAP_NET_BIND_SERVICE",
        _ => "correct the address",
    }
}

fn storage_failed(error: &OpenError) -> String {
    match error {
        OpenError::Io { source, .. } => format!("{error}; {}", directory::remedy(source)),
        OpenError::InUse(_) => format!("{error}; stop that process, or give each server its own directory"),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_rise_and_are_told() {
        assert!(Status::ALL.is_sorted_by_key(|status| status.number()));
        assert!(help().contains("\n   69  cannot listen on an address"));
        assert!(table().contains("| 75 | the data directory is in use by another process | yes |"));
    }
}
