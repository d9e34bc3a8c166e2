//! ZooKeeper's error codes, and their names in results and messages.

use crate::units::count;
use ringkeeper_protocol::error_code::ErrorCode;
use std::collections::BTreeMap;

pub const NO_NODE: i32 = ErrorCode::NoNode as i32;
pub const NODE_EXISTS: i32 = ErrorCode::NodeExists as i32;
pub const NOT_EMPTY: i32 = ErrorCode::NotEmpty as i32;

/// Returns the name and number of an error code (`KeeperException.Code`).
///
/// These texts are keys in result files, so they must not change. [`ringkeeper_client::code_message`] cannot supply
/// them, because it has Java's messages: "Directory not empty" for `NotEmpty`. [`ErrorCode`] lacks the codes that only
/// other servers send.
pub fn error_name(code: i32) -> String {
    let name = match code {
        0 => "OK",
        -1 => "SystemError",
        -2 => "RuntimeInconsistency",
        -3 => "DataInconsistency",
        -4 => "ConnectionLoss",
        -5 => "MarshallingError",
        -6 => "Unimplemented",
        -7 => "OperationTimeout",
        -8 => "BadArguments",
        -101 => "NoNode",
        -102 => "NoAuth",
        -103 => "BadVersion",
        -108 => "NoChildrenForEphemerals",
        -110 => "NodeExists",
        -111 => "NotEmpty",
        -112 => "SessionExpired",
        -114 => "InvalidACL",
        -115 => "AuthFailed",
        -118 => "SessionMoved",
        -119 => "NotReadOnly",
        -124 => "SessionClosedRequireSaslAuth",
        -125 => "QuotaExceeded",
        -127 => "ThrottledOp",
        _ => "unknown error",
    };
    format!("{name} ({code})")
}

/// Formats the number of errors of each kind.
pub fn format_errors(errors: &BTreeMap<String, u64>) -> String {
    if errors.is_empty() {
        return "no errors".into();
    }
    let kinds: Vec<_> = errors.iter().map(|(kind, n)| format!("{kind}: {}", count(*n as f64))).collect();
    format!("errors: {}", kinds.join(", "))
}
