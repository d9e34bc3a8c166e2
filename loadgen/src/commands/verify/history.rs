//! History of all clients' requests and observations, as JSON lines: one entry a line, the entries of a client in
//! order.

use crate::measurement::error_codes::error_name;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;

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

    /// Returns true if the response shows the state at its zxid.
    pub fn reveals_state(&self) -> bool {
        if self.request.is_write() {
            self.is_ok()
        } else {
            !matches!(self.request, OpRequest::Sync { .. } | OpRequest::SetWatches { .. })
        }
    }

    pub fn is_error(&self) -> bool {
        self.returned.is_some() && self.err != 0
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
    /// Makes the create of a persistent node.
    pub fn create(path: String, data: String) -> OpRequest {
        OpRequest::Create { path, data, ephemeral: false, sequential: false }
    }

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

/// Collects entries in memory, and writes them to a file if there is one.
#[derive(Default)]
pub struct History {
    entries: Vec<Entry>,
    file: Option<BufWriter<File>>,
    write_error: Option<std::io::Error>,
}

impl History {
    pub fn new(path: Option<&Path>) -> Result<History> {
        let create = |path: &Path| File::create(path).with_context(|| format!("cannot write {}", path.display()));
        let file = path.map(create).transpose()?.map(BufWriter::new);
        Ok(History { file, ..History::default() })
    }

    /// Returns the nodes that clients tried to create.
    pub fn created_paths(&self) -> BTreeSet<String> {
        let created = |entry: &Entry| match entry {
            Entry::Op(Op { request: OpRequest::Create { path, .. }, .. }) => Some(path.clone()),
            _ => None,
        };
        self.entries.iter().filter_map(created).collect()
    }

    /// Appends an entry. A write error is deferred until [`History::finish`], so that it does not disturb the load.
    pub fn record(&mut self, entry: Entry) {
        if let (Some(file), None) = (&mut self.file, &self.write_error) {
            let written = serde_json::to_writer(&mut *file, &entry).map_err(Into::into);
            self.write_error = written.and_then(|()| file.write_all(b"\n")).err();
        }
        self.entries.push(entry);
    }

    pub fn finish(mut self) -> Result<Vec<Entry>> {
        let flushed = self.file.as_mut().map_or(Ok(()), Write::flush);
        self.write_error.map_or(flushed, Err).context("cannot write the history")?;
        Ok(self.entries)
    }
}

/// Reads a history from a file.
pub fn read(path: &Path) -> Result<Vec<Entry>> {
    let name = path.display();
    let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
    let mut entries = Vec::new();
    for (number, line) in BufReader::new(file).lines().enumerate() {
        let line = line.with_context(|| format!("cannot read {name}"))?;
        let number = number + 1;
        let entry = serde_json::from_str(&line)
            .with_context(|| format!("{name}, line {number}: not a history written by `loadgen verify`"))?;
        entries.push(entry);
    }
    anyhow::ensure!(!entries.is_empty(), "{name} contains no history: it is empty");
    Ok(entries)
}

/// Kind of a watch: for a node's data and existence, or for its children.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub enum WatchKind {
    Data,
    Child,
}
