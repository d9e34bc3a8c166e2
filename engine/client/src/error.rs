//! Errors of the client, with ZooKeeper's codes and messages.

use crate::address::AddressError;
use crate::path::PathError;
use ringkeeper_protocol::jute::ReadError;
use thiserror::Error;

/// Reason why an operation failed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Error {
    /// The server responded with an error code. The client also returns `NoWatcher` and `Unimplemented` itself, without
    /// sending the operation.
    #[error("KeeperErrorCode = {}{}", code_message(*code), for_path(path.as_deref()))]
    Refused {
        /// ZooKeeper's error code.
        code: i32,
        /// Path of the request, if it had one.
        path: Option<String>,
    },
    /// No server granted a session, or the session's thread could not be started, so the request was not sent.
    #[error("KeeperErrorCode = ConnectionLoss{}", for_path(path.as_deref()))]
    NoServer {
        /// Path of the request, if it had one.
        path: Option<String>,
        /// The last attempt, and how it failed.
        tried: String,
    },
    /// The connection was lost before the response came: the request may or may not have been applied.
    #[error("KeeperErrorCode = ConnectionLoss{}", for_path(path.as_deref()))]
    ConnectionLost {
        /// Path of the request, if it had one.
        path: Option<String>,
    },
    /// The session has expired: its ephemeral nodes are gone, and it does not come back.
    #[error("KeeperErrorCode = Session expired")]
    SessionExpired,
    /// Authentication failed, so this client cannot be used any more. It does not ask the server to close the session.
    #[error("KeeperErrorCode = AuthFailed")]
    AuthFailed,
    /// This side has closed the session. A request that was in flight may still have been applied.
    #[error("Not connected")]
    Closed,
    /// The path is invalid, so no request was sent.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The connect string is not valid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The server's response cannot be decoded.
    #[error("cannot decode the server's response: {0}")]
    Protocol(#[from] ReadError),
    /// The response does not belong to the request: the server speaks another protocol.
    #[error("the server's response does not match the request")]
    Mismatch,
}

impl Error {
    /// Creates an [`Error::Refused`].
    pub fn refused(code: i32, path: Option<&str>) -> Error {
        Error::Refused { code, path: path.map(str::to_owned) }
    }

    /// Returns true for [`Error::NoServer`] and [`Error::ConnectionLost`]: the session may still be alive.
    pub fn is_connection_loss(&self) -> bool {
        self.code() == Some(code::CONNECTION_LOSS)
    }

    /// Returns ZooKeeper's code for this error, if it has one.
    pub fn code(&self) -> Option<i32> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            Error::NoServer { .. } | Error::ConnectionLost { .. } => Some(code::CONNECTION_LOSS),
            Error::SessionExpired => Some(code::SESSION_EXPIRED),
            Error::AuthFailed => Some(code::AUTH_FAILED),
            _ => None,
        }
    }
}

/// ZooKeeper's error codes that callers commonly handle.
pub mod code {
    #![allow(missing_docs, reason = "ZooKeeper's names: KeeperException.Code")]
    pub const SYSTEM_ERROR: i32 = -1;
    pub const CONNECTION_LOSS: i32 = -4;
    pub const MARSHALLING_ERROR: i32 = -5;
    pub const UNIMPLEMENTED: i32 = -6;
    pub const BAD_ARGUMENTS: i32 = -8;
    pub const NEW_CONFIG_NO_QUORUM: i32 = -13;
    pub const RECONFIG_IN_PROGRESS: i32 = -14;
    pub const NO_NODE: i32 = -101;
    pub const NO_AUTH: i32 = -102;
    pub const BAD_VERSION: i32 = -103;
    pub const NO_CHILDREN_FOR_EPHEMERALS: i32 = -108;
    pub const NODE_EXISTS: i32 = -110;
    pub const NOT_EMPTY: i32 = -111;
    pub const SESSION_EXPIRED: i32 = -112;
    pub const INVALID_ACL: i32 = -114;
    pub const AUTH_FAILED: i32 = -115;
    pub const NOT_READ_ONLY: i32 = -119;
    pub const NO_WATCHER: i32 = -121;
    pub const RECONFIG_DISABLED: i32 = -123;
    pub const SESSION_CLOSED_REQUIRE_AUTH: i32 = -124;
    pub const QUOTA_EXCEEDED: i32 = -125;
    pub const THROTTLED_OP: i32 = -127;

    pub(crate) const OK: i32 = 0;
    pub(crate) const RUNTIME_INCONSISTENCY: i32 = -2;
    pub(crate) const DATA_INCONSISTENCY: i32 = -3;
    pub(crate) const OPERATION_TIMEOUT: i32 = -7;
    pub(crate) const API_ERROR: i32 = -100;
    pub(crate) const INVALID_CALLBACK: i32 = -113;
    pub(crate) const SESSION_MOVED: i32 = -118;
    pub(crate) const EPHEMERAL_ON_LOCAL_SESSION: i32 = -120;
}

/// Returns the text of an operating system's error without its number, which adds nothing for an operator.
pub fn io_error_message(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

/// Returns the name of an error in ZooKeeper's Java client.
///
/// Source: `KeeperException.getCodeMessage`.
pub fn code_message(code: i32) -> String {
    let name = match code {
        code::OK => "ok",
        code::SYSTEM_ERROR => "SystemError",
        code::RUNTIME_INCONSISTENCY => "RuntimeInconsistency",
        code::DATA_INCONSISTENCY => "DataInconsistency",
        code::CONNECTION_LOSS => "ConnectionLoss",
        code::MARSHALLING_ERROR => "MarshallingError",
        code::UNIMPLEMENTED => "Unimplemented",
        code::OPERATION_TIMEOUT => "OperationTimeout",
        code::BAD_ARGUMENTS => "BadArguments",
        code::NEW_CONFIG_NO_QUORUM => "NewConfigNoQuorum",
        code::RECONFIG_IN_PROGRESS => "ReconfigInProgress",
        code::API_ERROR => "APIError",
        code::NO_NODE => "NoNode",
        code::NO_AUTH => "NoAuth",
        code::BAD_VERSION => "BadVersion",
        code::NO_CHILDREN_FOR_EPHEMERALS => "NoChildrenForEphemerals",
        code::NODE_EXISTS => "NodeExists",
        code::NOT_EMPTY => "Directory not empty",
        code::SESSION_EXPIRED => "Session expired",
        code::INVALID_CALLBACK => "Invalid callback",
        code::INVALID_ACL => "InvalidACL",
        code::AUTH_FAILED => "AuthFailed",
        code::SESSION_MOVED => "Session moved",
        code::NOT_READ_ONLY => "Not a read-only call",
        code::EPHEMERAL_ON_LOCAL_SESSION => "Ephemeral node on local session",
        code::NO_WATCHER => "No such watcher",
        code::RECONFIG_DISABLED => "Reconfig is disabled",
        code::SESSION_CLOSED_REQUIRE_AUTH => "Session closed because client failed to authenticate",
        code::QUOTA_EXCEEDED => "Quota has exceeded",
        code::THROTTLED_OP => "Op throttled due to high load",
        other => return format!("Unknown error {other}"),
    };
    name.to_owned()
}

fn for_path(path: Option<&str>) -> String {
    path.map_or_else(String::new, |path| format!(" for {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_formatted_as_in_zookeeper() {
        let message = Error::refused(-121, Some("/a")).to_string();
        assert_eq!(message, "KeeperErrorCode = No such watcher for /a");
        assert_eq!(Error::refused(code::UNIMPLEMENTED, None).to_string(), "KeeperErrorCode = Unimplemented");
        assert_eq!(
            Error::ConnectionLost { path: Some("/a".into()) }.to_string(),
            "KeeperErrorCode = ConnectionLoss for /a"
        );
        assert_eq!(Error::Closed.to_string(), "Not connected");
        assert_eq!(code_message(-99), "Unknown error -99");
    }
}
