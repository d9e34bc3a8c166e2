//! Script of the clients: all kinds of operations on a few nodes, so that they conflict.
//!
//! ```text
//! ROOT/k0 ...      created, set, deleted, read, watched; with and without a version
//! ROOT/e0 ...      the same, as ephemeral nodes: those of a lock
//! ROOT/q/c3-17-N   sequential, some of them ephemeral
//! ROOT/b0/x0 ...   children of a node that is itself created and deleted
//! ```
//!
//! With [`Load::Registers`] each operation uses one node, and nodes take turns:
//!
//! ```text
//! ROOT/r2-7        created, set, compared and set, deleted, read after a sync; the seventh node in the third place
//! ```

use super::history::{OpRequest, OpResponse, Stat};
use loadgen_driver::engine::{Nanos, SECOND};
use loadgen_driver::keyspace::Random;
use ringkeeper_protocol::error_code::ErrorCode;
use ringkeeper_protocol::jute::{
    Create, List, MultiOp, MultiResult, OPEN_ACL, OpCode, ReadError, Request, Response, SetData, SetWatches,
    append_request,
};
use serde::Serialize;
use std::borrow::Cow;
use std::collections::HashMap;

/// Sequential nodes that a client makes before it removes one for each new one.
const QUEUED: usize = 5;

/// Time for which a register is in use. A checker that searches for an order needs few operations on each node, but a fault
/// should begin and end while a node is in use.
const TERM: Nanos = 5 * SECOND;

/// Operations that clients send.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Load {
    /// All operation types, including watches, multis, and ephemeral and sequential znodes.
    Mixed,
    /// Only single-znode operations, with each znode in use for 5 s: a history that general-purpose linearizability
    /// checkers can check.
    Registers,
}

/// Generator of one client's operations.
#[derive(Debug)]
pub struct Script {
    load: Load,
    root: String,
    keys: u64,
    client: u32,
    /// Number of operations so far, from which values get their names.
    number: u64,
    random: Random,
    versions: HashMap<String, i32>,
    queued: Vec<String>,
}

impl Script {
    /// Makes the script of a client on `keys` keys.
    pub fn new(load: Load, root: &str, keys: u64, client: u32, random: Random) -> Script {
        let (versions, queued) = (HashMap::new(), Vec::new());
        Script { load, root: root.to_owned(), keys, client, number: 0, random, versions, queued }
    }

    /// Returns the creates of the nodes that all scripts need.
    pub fn beginning(root: &str) -> Vec<OpRequest> {
        let node = |path: String| OpRequest::create(path.clone(), format!("begin {path}"));
        vec![node(root.to_owned()), node(format!("{root}/q"))]
    }

    fn pick(&mut self, letter: char, of: u64) -> String {
        format!("{}/{letter}{}", self.root, self.random.below(of))
    }

    /// Returns a unique value, which identifies its writer.
    fn value(&mut self) -> String {
        self.number += 1;
        format!("c{}-{}", self.client, self.number)
    }

    /// Returns the last version that the client saw, most of the time; otherwise -1, which fits any version.
    fn version(&mut self, path: &str) -> i32 {
        match self.versions.get(path) {
            Some(version) if self.random.below(3) > 0 => *version,
            _ => -1,
        }
    }

    pub fn saw(&mut self, path: &str, version: i32) {
        self.versions.insert(path.to_owned(), version);
    }

    pub fn made(&mut self, path: &str) {
        self.queued.push(path.to_owned());
    }

    /// Returns the next operations, which are sent together.
    pub fn next(&mut self, now: Nanos) -> Vec<OpRequest> {
        match self.load {
            Load::Mixed => vec![self.mixed()],
            Load::Registers => self.register(now),
        }
    }

    fn register(&mut self, now: Nanos) -> Vec<OpRequest> {
        let place = self.random.below(self.keys);
        // Places change their nodes one after the other.
        let term = (now + place * TERM / self.keys) / TERM;
        let path = format!("{}/r{place}-{term}", self.root);
        match self.random.below(100) {
            0..20 => vec![OpRequest::Set { data: self.value(), path, version: -1 }],
            20..50 => {
                let version = self.versions.get(&path).copied().unwrap_or(0);
                vec![OpRequest::Set { data: self.value(), path, version }]
            }
            50..60 => vec![OpRequest::create(path, self.value())],
            60..64 => vec![OpRequest::Delete { version: self.version(&path), path }],
            64..70 => vec![OpRequest::Get { path, watch: false }],
            _ => vec![OpRequest::Sync { path: path.clone() }, OpRequest::Get { path, watch: false }],
        }
    }

    fn mixed(&mut self) -> OpRequest {
        let watch = self.random.below(3) == 0;
        match self.random.below(100) {
            0..18 => self.set(),
            18..26 => self.create('k', self.keys, false),
            26..32 => self.create('e', 3, true),
            32..40 => self.delete(),
            40..58 => OpRequest::Get { path: self.any(), watch },
            58..66 => OpRequest::Exists { path: self.any(), watch },
            66..74 => self.queue(),
            74..80 => OpRequest::Children { path: format!("{}/q", self.root), watch },
            80..88 => self.branch(watch),
            88..95 => self.multi(),
            _ => OpRequest::Sync { path: self.root.clone() },
        }
    }

    fn any(&mut self) -> String {
        if self.random.below(4) == 0 { self.pick('e', 3) } else { self.pick('k', self.keys) }
    }

    fn set(&mut self) -> OpRequest {
        let path = self.any();
        let version = self.version(&path);
        OpRequest::Set { data: self.value(), path, version }
    }

    fn create(&mut self, letter: char, of: u64, ephemeral: bool) -> OpRequest {
        let path = self.pick(letter, of);
        OpRequest::Create { data: self.value(), path, ephemeral, sequential: false }
    }

    fn delete(&mut self) -> OpRequest {
        let path = self.any();
        let version = self.version(&path);
        OpRequest::Delete { path, version }
    }

    fn queue(&mut self) -> OpRequest {
        if self.queued.len() > QUEUED {
            return OpRequest::Delete { path: self.queued.remove(0), version: -1 };
        }
        let data = self.value();
        let path = format!("{}/q/{data}-", self.root);
        OpRequest::Create { path, data, ephemeral: self.random.below(2) == 0, sequential: true }
    }

    fn branch(&mut self, watch: bool) -> OpRequest {
        let branch = self.pick('b', 2);
        let leaf = format!("{branch}/x{}", self.random.below(2));
        match self.random.below(8) {
            0..2 => OpRequest::create(branch, self.value()),
            2 => OpRequest::Delete { path: branch, version: -1 },
            3..5 => OpRequest::create(leaf, self.value()),
            5..7 => OpRequest::Delete { path: leaf, version: -1 },
            _ => OpRequest::Children { path: branch, watch },
        }
    }

    /// Returns a change with a condition, and another change. The paths differ.
    fn multi(&mut self) -> OpRequest {
        let first = self.random.below(self.keys);
        let second = (first + 1 + self.random.below(self.keys - 1)) % self.keys;
        let [first, second] = [first, second].map(|key| format!("{}/k{key}", self.root));
        let version = self.version(&first);
        let other = match self.random.below(3) {
            0 => OpRequest::create(second, self.value()),
            1 => OpRequest::Delete { path: second, version: -1 },
            _ => OpRequest::Set { path: second, data: self.value(), version: -1 },
        };
        OpRequest::Multi(vec![OpRequest::Check { path: first, version }, other])
    }
}

// Translation of operations and responses to the wire and back.

fn create<'a>(op: OpCode, path: &'a str, data: &'a str, ephemeral: bool, sequential: bool) -> Create<'a> {
    let flags = i32::from(ephemeral) + 2 * i32::from(sequential);
    let (path, data) = (Some(Cow::Borrowed(path)), Some(data.as_bytes()));
    Create { op, path, data, acl: Some(OPEN_ACL), flags, ttl: None }
}

fn set<'a>(path: &'a str, data: &'a str, version: i32) -> SetData<'a> {
    SetData { path: Cow::Borrowed(path), data: Some(data.as_bytes()), version }
}

/// Translates an operation of a multi. Creates are of the older kind, because releases differ in their responses to the
/// newer one.
fn part(request: &OpRequest) -> Option<MultiOp<'_>> {
    Some(match request {
        OpRequest::Create { path, data, ephemeral, sequential } => {
            MultiOp::Create(create(OpCode::Create, path, data, *ephemeral, *sequential))
        }
        OpRequest::Set { path, data, version } => MultiOp::SetData(set(path, data, *version)),
        OpRequest::Delete { path, version } => MultiOp::Delete { path: Cow::Borrowed(path), version: *version },
        OpRequest::Check { path, version } => MultiOp::Check { path: Cow::Borrowed(path), version: *version },
        _ => return None,
    })
}

fn strings(paths: &[String]) -> Vec<Cow<'_, str>> {
    paths.iter().map(|path| Cow::Borrowed(path.as_str())).collect()
}

pub fn append(out: &mut Vec<u8>, xid: i32, request: &OpRequest) {
    let parts: Vec<MultiOp<'_>>;
    let lists: [Vec<Cow<'_, str>>; 3];
    let request = match request {
        OpRequest::Create { path, data, ephemeral, sequential } => {
            Request::Create(create(OpCode::Create2, path, data, *ephemeral, *sequential))
        }
        OpRequest::Set { path, data, version } => Request::SetData(set(path, data, *version)),
        OpRequest::Delete { path, version } => Request::Delete { path: Cow::Borrowed(path), version: *version },
        OpRequest::Multi(requests) => {
            parts = requests.iter().filter_map(part).collect();
            Request::Multi(List::new(&parts))
        }
        OpRequest::Check { path, .. } | OpRequest::Sync { path } => Request::Sync { path: Some(Cow::Borrowed(path)) },
        OpRequest::Get { path, watch } => Request::GetData { path: Cow::Borrowed(path), watch: *watch },
        OpRequest::Exists { path, watch } => Request::Exists { path: Cow::Borrowed(path), watch: *watch },
        OpRequest::Children { path, watch } => Request::GetChildren2 { path: Cow::Borrowed(path), watch: *watch },
        OpRequest::SetWatches { since, data, exist, child } => {
            lists = [data, exist, child].map(|paths| strings(paths));
            let [data, exist, child] = lists.each_ref().map(|paths| List::new(paths));
            let none = List::new(&[]);
            let (persistent, persistent_recursive) = (none, none);
            let relative_zxid = *since;
            Request::SetWatches(SetWatches { relative_zxid, data, exist, child, persistent, persistent_recursive })
        }
        OpRequest::Close => Request::CloseSession,
    };
    append_request(out, xid, &request);
}

/// Returns the error code of a response. For a multi it is not in the reply's header, but with the operation that
/// failed.
pub fn code(err: i32, response: &OpResponse) -> i32 {
    let OpResponse::Results(results) = response else { return err };
    let failed = results.iter().find_map(|result| match result {
        // Operations after the failed one have this code.
        OpResponse::Error(err) if *err != ErrorCode::RuntimeInconsistency.wire() => Some(*err),
        _ => None,
    });
    failed.unwrap_or(err)
}

/// Translates a reply.
pub fn response(request: &OpRequest, err: i32, body: &[u8]) -> Result<OpResponse, ReadError> {
    let op = match request {
        OpRequest::Create { .. } => OpCode::Create2,
        OpRequest::Set { .. } => OpCode::SetData,
        OpRequest::Delete { .. } => OpCode::Delete,
        OpRequest::Multi(_) => OpCode::Multi,
        OpRequest::Get { .. } => OpCode::GetData,
        OpRequest::Exists { .. } => OpCode::Exists,
        OpRequest::Children { .. } => OpCode::GetChildren2,
        OpRequest::Check { .. } | OpRequest::Sync { .. } => OpCode::Sync,
        OpRequest::SetWatches { .. } => OpCode::SetWatches,
        OpRequest::Close => OpCode::CloseSession,
    };
    // The response to a failed multi shows which of its operations failed.
    if err != 0 && (op != OpCode::Multi || body.is_empty()) {
        return Ok(OpResponse::Nothing);
    }
    Ok(match Response::decode(op, body)? {
        Response::Created { path, stat } => OpResponse::Created(path.into_owned(), Some(history_stat(&stat))),
        Response::Stat(stat) => OpResponse::Stat(history_stat(&stat)),
        Response::Data { data, stat } => {
            OpResponse::Data(String::from_utf8_lossy(data.unwrap_or_default()).into_owned(), history_stat(&stat))
        }
        Response::Children2 { children, stat } => {
            OpResponse::Children(children.iter().map(Cow::into_owned).collect(), history_stat(&stat))
        }
        Response::Multi(results) => OpResponse::Results(results.iter().map(result).collect()),
        _ => OpResponse::Nothing,
    })
}

fn result(result: MultiResult<'_>) -> OpResponse {
    match result {
        MultiResult::Created { path } => OpResponse::Created(path.into_owned(), None),
        MultiResult::Created2 { path, stat } => OpResponse::Created(path.into_owned(), Some(history_stat(&stat))),
        MultiResult::SetData(stat) => OpResponse::Stat(history_stat(&stat)),
        MultiResult::Error(err) if err != 0 => OpResponse::Error(err),
        _ => OpResponse::Nothing,
    }
}

fn history_stat(stat: &ringkeeper_protocol::ids::Stat) -> Stat {
    Stat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        pzxid: stat.pzxid,
        version: stat.version,
        cversion: stat.cversion,
        owner: stat.ephemeral_owner,
        children: stat.num_children,
    }
}
