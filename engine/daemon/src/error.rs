//! Errors that keep a server from starting or stop it, with their messages and exit statuses.

use crate::directory;
use ringkeeper_config::UnusablePath;
use ringkeeper_config::exit::Status;
use ringkeeper_runtime::Unavailable;
use ringkeeper_txnlog::error::{LogFailed, OpenError};
use std::io;
use thiserror::Error;

/// Error that kept the server from starting, or ended it.
#[derive(Debug, Error)]
pub enum ServerFailed {
    /// The machine lacks a required feature.
    #[error(transparent)]
    UringUnavailable(#[from] UringUnavailable),
    /// A directory or a TLS file cannot be used.
    #[error(transparent)]
    Unusable(#[from] UnusablePath),
    /// A host name of this server cannot be resolved.
    #[error("{setting} cannot be resolved: {source}; correct the name, or use an IP address")]
    Resolve {
        /// The setting with its source and value.
        setting: String,
        source: io::Error,
    },
    /// The server cannot listen on an address.
    #[error(
        "{setting}: cannot listen for {audience} on {address}: {source}; {hint}",
        hint = listen_hint(source, audience)
    )]
    Listen {
        /// The setting with its source and value.
        setting: String,
        /// Peers that the port is for: clients, or the other servers.
        audience: &'static str,
        /// The address as it is written in the configuration.
        address: String,
        source: io::Error,
    },
    /// The server cannot listen on the address of the admin server or of the metrics.
    #[error("cannot listen on {address} ({key}): {source}; choose another port, or remove the setting")]
    ListenHttp {
        /// The address as it is written in the configuration.
        address: String,
        /// Setting of the port.
        key: &'static str,
        source: io::Error,
    },
    /// Another step of the startup failed.
    #[error("cannot start: {what}: {source}")]
    Start { what: &'static str, source: io::Error },
    /// The stored state cannot be loaded.
    #[error("{}", storage_message(.0))]
    Storage(OpenError),
    /// The stored state is corrupt.
    #[error("{error}; {advice}")]
    Damaged { error: OpenError, advice: &'static str },
    /// The server would leave its ensemble without `--leave`.
    #[error(
        "the data belongs to an ensemble of several servers, but the configuration names no other voter: restore its \
         server.N entries. To continue without the others, and never rejoin them with this data, start once \
         with --leave {ensemble:016x}"
    )]
    WouldLeave { ensemble: u64 },
    /// An executor failed.
    #[error("the executor failed: {0}")]
    Executor(String),
    /// The log could not be closed properly. It is durable up to the zxid in the error; with deferred fsync, later
    /// acknowledged writes may be lost.
    #[error(transparent)]
    Close(#[from] LogFailed),
}

impl ServerFailed {
    /// Returns the exit status for this error.
    pub fn status(&self) -> Status {
        match self {
            ServerFailed::UringUnavailable(_) => Status::Machine,
            ServerFailed::Unusable(unusable) => unusable.status,
            ServerFailed::Resolve { .. } => Status::Name,
            ServerFailed::Listen { .. } | ServerFailed::ListenHttp { .. } => Status::Address,
            ServerFailed::WouldLeave { .. } => Status::Foreign,
            ServerFailed::Damaged { .. } => Status::Damaged,
            ServerFailed::Storage(error) => match error {
                OpenError::Corrupt(_)
                | OpenError::Incomplete(_)
                | OpenError::LogBehind(_)
                | OpenError::LogDiverged(_)
                | OpenError::Rejected(_)
                | OpenError::NotAllowed(_) => Status::Damaged,
                OpenError::Version { .. } => Status::Newer,
                OpenError::InUse(_) => Status::InUse,
                OpenError::Config(_) => Status::Configuration,
                OpenError::Io { .. } => Status::Directory,
            },
            ServerFailed::Start { .. } | ServerFailed::Executor(_) | ServerFailed::Close(_) => Status::Failed,
        }
    }
}

/// Value of `audience` for the port of a server's own `server.N` entry.
pub(crate) const OTHER_SERVERS: &str = "the other servers";

fn listen_hint(error: &io::Error, audience: &str) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "another process is using the port: stop it (`ss -ltnp` shows which one), or choose another port"
        }
        io::ErrorKind::AddrNotAvailable if audience == OTHER_SERVERS => {
            "this machine has no such address: check that the server ID (myid) is that of this machine's entry. If it \
             is, correct the entry, or behind NAT set quorumListenOnAllIPs=true"
        }
        io::ErrorKind::AddrNotAvailable => "this machine has no such address: correct it, or listen on all addresses",
        io::ErrorKind::PermissionDenied => "ports below 1024 need the capability CAP_NET_BIND_SERVICE",
        _ => "correct the address",
    }
}

fn storage_message(error: &OpenError) -> String {
    match error {
        OpenError::Io { source, .. } => format!("{error}; {}", directory::io_error_hint(source)),
        OpenError::InUse(_) => format!("{error}; stop that process, or give each server its own directory"),
        _ => error.to_string(),
    }
}

/// A setting asks for io_uring, and the machine does not offer it.
#[derive(Debug, Error)]
#[error("{setting}: {cause}. {hint}", hint = uring_hint(.cause, *.is_runtime))]
pub struct UringUnavailable {
    /// Reason why there is no io_uring.
    pub(crate) cause: Unavailable,
    /// Setting that asks for it, with its source and value.
    pub(crate) setting: String,
    /// True for the setting `runtime`, false for the log's driver.
    pub(crate) is_runtime: bool,
}

fn uring_hint(cause: &Unavailable, is_runtime: bool) -> String {
    let hint = match cause {
        Unavailable::Denied(_) => {
            "In a container, the usual cause is the seccomp profile: allow io_uring_setup, io_uring_enter and \
             io_uring_register (docker run --security-opt seccomp=PROFILE, or =unconfined for a test). Otherwise, \
             check sysctl kernel.io_uring_disabled (0 allows io_uring) and the kernel version (5.8 or later)"
        }
        Unavailable::TooOld(_) => "Upgrade to Linux 5.8 or later",
        Unavailable::Memlock(_) => {
            "Raise the limit with ulimit -l, LimitMEMLOCK= in a systemd unit, or docker run --ulimit memlock=-1"
        }
    };
    let alternative = if is_runtime {
        "Alternatively, set runtime=auto, which selects epoll"
    } else {
        "Alternatively, set log.driver=auto, which does not require io_uring"
    };
    format!("{hint}. {alternative}")
}
