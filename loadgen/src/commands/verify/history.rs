//! The entries of a history: what the clients requested and observed. Their serialized names are a file format.

use crate::measurement::error_codes::error_name;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The version of an unconditional write.
pub const ANY_VERSION: i32 = -1;

/// An entry of a history. Times are nanoseconds from the start of the run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Entry {
    /// A session was established or resumed.
    Session { client: u32, session: i64, at: u64, timeout_ms: u64, server: String },
    /// An operation returned, or lost its connection.
    Op(Op),
    /// A watch fired. `kind` and `zxid` are as on the wire.
    Event { client: u32, session: i64, at: u64, zxid: i64, kind: i32, path: String },
    /// A connection was lost. `why` is the kind of failure.
    Lost { client: u32, session: i64, at: u64, why: String },
    /// A server reported that the session had expired.
    Expired { client: u32, session: i64, at: u64 },
}

/// A request and its outcome. Times are nanoseconds from the start of the run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Op {
    pub client: u32,
    pub session: i64,
    /// Time at which the request was sent.
    pub called: u64,
    /// Time of the response; `None` if there was none, so that the outcome is unknown.
    pub returned: Option<u64>,
    /// The zxid of the response; 0 without one.
    pub zxid: i64,
    /// The error code of the response; 0 for success, or without a response.
    pub err: i32,
    #[serde(rename = "ask")]
    pub request: OpRequest,
    #[serde(rename = "answer")]
    pub response: OpResponse,
}

impl Op {
    pub fn is_ok(&self) -> bool {
        self.returned.is_some() && self.err == 0
    }

    /// Returns true for an error response. Without a response, neither this nor `is_ok` holds.
    pub fn is_error(&self) -> bool {
        self.returned.is_some() && self.err != 0
    }

    /// Returns true if the response reflects the state at its zxid.
    pub fn reveals_state(&self) -> bool {
        if self.request.is_write() {
            self.is_ok()
        } else {
            !matches!(self.request, OpRequest::Sync { .. } | OpRequest::SetWatches { .. })
        }
    }

    /// Returns the responses to [`OpRequest::parts`].
    pub fn responses(&self) -> &[OpResponse] {
        match &self.response {
            OpResponse::Results(results) => results,
            single => std::slice::from_ref(single),
        }
    }
}

/// An operation as in the protocol; a check occurs only in a multi.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OpRequest {
    Create { path: String, data: String, ephemeral: bool, sequential: bool },
    Set { path: String, data: String, version: i32 },
    Delete { path: String, version: i32 },
    Check { path: String, version: i32 },
    Multi(Vec<OpRequest>),
    Get { path: String, watch: bool },
    Exists { path: String, watch: bool },
    Children { path: String, watch: bool },
    Sync { path: String },
    SetWatches { since: i64, data: Vec<String>, exist: Vec<String>, child: Vec<String> },
    Close,
}

impl OpRequest {
    /// Returns a request that creates a persistent node.
    pub fn create(path: String, data: String) -> OpRequest {
        OpRequest::Create { path, data, ephemeral: false, sequential: false }
    }

    /// Returns true if a successful request is a transaction with its own zxid. That includes `closeSession`.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Create { .. } | Self::Set { .. } | Self::Delete { .. } | Self::Multi(_) | Self::Close)
    }

    pub const fn name(&self) -> &'static str {
        match self {
            OpRequest::Create { .. } => "create",
            OpRequest::Set { .. } => "set",
            OpRequest::Delete { .. } => "delete",
            OpRequest::Check { .. } => "check",
            OpRequest::Multi(_) => "multi",
            OpRequest::Get { .. } => "get",
            OpRequest::Exists { .. } => "exists",
            OpRequest::Children { .. } => "children",
            OpRequest::Sync { .. } => "sync",
            OpRequest::SetWatches { .. } => "set-watches",
            OpRequest::Close => "close",
        }
    }

    /// Returns the operations of a multi, or the operation itself.
    pub fn parts(&self) -> &[OpRequest] {
        match self {
            OpRequest::Multi(parts) => parts,
            single => std::slice::from_ref(single),
        }
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OpResponse {
    /// There was no response, or it has no body that the checks use.
    Nothing,
    /// Path, and the stat if the response has one.
    Created(String, Option<Stat>),
    Stat(Stat),
    Data(String, Stat),
    Children(Vec<String>, Stat),
    /// Responses to the operations of a multi.
    Results(Vec<OpResponse>),
    /// Error code of an operation in a multi that failed.
    Error(i32),
}

/// The fields of ZooKeeper's `Stat` that a history records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Stat {
    pub czxid: i64,
    pub mzxid: i64,
    pub pzxid: i64,
    pub version: i32,
    pub cversion: i32,
    /// `ephemeralOwner`: a session ID, or 0 for a persistent node.
    pub owner: i64,
    /// `numChildren`.
    pub children: i32,
}

impl fmt::Display for OpRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version_suffix =
            |version: &i32| if *version < 0 { String::new() } else { format!(" at version {version}") };
        match self {
            OpRequest::Create { path, data, ephemeral, sequential } => {
                let ephemeral = if *ephemeral { " ephemeral" } else { "" };
                let sequential = if *sequential { " sequential" } else { "" };
                write!(f, "create{ephemeral}{sequential} {path} = {data}")
            }
            OpRequest::Set { path, data, version } => write!(f, "set {path} = {data}{}", version_suffix(version)),
            OpRequest::Delete { path, version } => write!(f, "delete {path}{}", version_suffix(version)),
            OpRequest::Check { path, version } => write!(f, "check {path}{}", version_suffix(version)),
            OpRequest::Multi(parts) => {
                let parts: Vec<String> = parts.iter().map(ToString::to_string).collect();
                write!(f, "multi [{}]", parts.join("; "))
            }
            OpRequest::Get { path, .. } => write!(f, "get {path}"),
            OpRequest::Exists { path, .. } => write!(f, "exists {path}"),
            OpRequest::Children { path, .. } => write!(f, "children of {path}"),
            OpRequest::Sync { path } => write!(f, "sync {path}"),
            OpRequest::SetWatches { .. } => f.write_str("setWatches"),
            OpRequest::Close => f.write_str("closeSession"),
        }
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Op { client, session, request, zxid, err, .. } = self;
        let seconds = |ns: u64| ns as f64 / 1e9;
        write!(f, "client {client}'s {request} (session 0x{session:x}, sent at {:.6} s, ", seconds(self.called))?;
        match self.returned.map(seconds) {
            None => f.write_str("outcome unknown)"),
            Some(at) if *err == 0 => write!(f, "succeeded by {at:.6} s with zxid 0x{zxid:x})"),
            Some(at) => write!(f, "returned {} at {at:.6} s with zxid 0x{zxid:x})", error_name(*err)),
        }
    }
}

/// Kind of a watch: for a node's data and existence, or for its children.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub enum WatchKind {
    Data,
    Child,
}
