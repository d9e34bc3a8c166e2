//! ClickHouse Keeper's dialect: the nodes by which its clients learn what the server can do, and the requests that ZooKeeper does
//! not have.
//!
//! Other clients see no difference: the nodes appear in no list of children.

use super::reads::Reader;
use super::{Frontend, Operation};
use crate::error_code::ErrorCode;
use crate::ids::Stat;
use crate::jute::keeper::{
    API_VERSION, AVAILABILITY_ZONE, CheckStat, FEATURE_FLAGS, Feature, Features, MAX_REQUEST_SIZE, MEMBERS,
};
use crate::jute::{MultiOp, MultiResult, OpCode, ReplyFrame, Request};
use crate::tree::{Applied, CONFIG_PATH, OpResult, View};
use std::borrow::Cow;

/// Version of the dialect that ClickHouse Keeper states.
const VERSION: &str = "2";

/// The server's limits and features, as clients of the dialect read them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct KeeperConfig {
    /// Longest request that the server takes, in bytes.
    pub max_request: u32,
    /// TTL nodes are allowed.
    pub extended_types: bool,
    pub availability_zone: Option<String>,
}

impl Frontend {
    /// Sets whether the leader knows the dialect. During an upgrade it may belong to an earlier release.
    pub fn set_leader_knows_keeper(&mut self, knows: bool) {
        self.leader_lacks_keeper = !knows;
    }

    /// Returns the extensions that clients may use now.
    pub fn keeper_features(&self) -> Features {
        let Some(config) = &self.config.keeper else { return Features::default() };
        let may_use = |feature: &Feature| match feature {
            Feature::CreateTtl => config.extended_types,
            feature => !(feature.takes_the_leader() && self.leader_lacks_keeper),
        };
        Feature::ALL.into_iter().filter(may_use).collect()
    }

    /// Returns the data of a node that is not in the tree, but made up for clients of the dialect.
    pub(super) fn served(&self, path: &str, view: &View<'_>) -> Option<Cow<'_, [u8]>> {
        if !path.starts_with("/keeper/") {
            return None;
        }
        let config = self.config.keeper.as_ref()?;
        Some(match path {
            FEATURE_FLAGS => Cow::Owned(self.keeper_features().bytes().to_vec()),
            API_VERSION => Cow::Borrowed(VERSION.as_bytes()),
            MAX_REQUEST_SIZE => Cow::Owned(config.max_request.to_string().into_bytes()),
            AVAILABILITY_ZONE => Cow::Borrowed(config.availability_zone.as_ref()?.as_bytes()),
            MEMBERS => {
                let node = view.get(CONFIG_PATH)?;
                let text = String::from_utf8_lossy(self.shown_data(CONFIG_PATH, &node)?).into_owned();
                let members: Vec<&str> = text.lines().filter(|line| line.starts_with("server.")).collect();
                Cow::Owned(members.join("\n").into_bytes())
            }
            _ => return None,
        })
    }

    /// Notes that a client has read one of the nodes: it expects the dialect's form of a multiRead.
    pub(super) fn note_served(&mut self, reader: &Reader<'_>, path: &str) {
        if let Some(conn) = self.conn(reader.conn).filter(|_| [FEATURE_FLAGS, API_VERSION].contains(&path)) {
            conn.keeper = true;
        }
    }

    pub(super) fn check_not_exists(&self, reader: &Reader<'_>, path: &str, version: i32) -> Result<(), ErrorCode> {
        match self.readable(reader, path) {
            Err(ErrorCode::NoNode) => Ok(()),
            Ok(node) if version != -1 && version != self.shown_stat(path, &node).version => Ok(()),
            Ok(_) => Err(ErrorCode::NodeExists),
            Err(error) => Err(error),
        }
    }

    pub(super) fn check_stat(&self, reader: &Reader<'_>, check: &CheckStat<'_>) -> Result<(), ErrorCode> {
        let node = self.readable(reader, &check.path)?;
        let stat: Stat = self.shown_stat(&check.path, &node);
        if check.holds_for(&stat) { Ok(()) } else { Err(ErrorCode::BadVersion) }
    }
}

/// The parts of a write's answer that the results of its transaction do not contain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expected {
    /// One of ZooKeeper's operations: its result says all.
    ZooKeepers,
    /// A node that must exist afterwards.
    Existing(Box<str>),
    /// A condition, or a node that may be deleted.
    Done(OpCode),
    /// A node that must be gone with all below it. Its results are deletions, then a check.
    Gone,
}

impl Expected {
    pub(super) fn of(op: &MultiOp<'_>) -> Expected {
        match op {
            MultiOp::Create(create) if create.op == OpCode::CreateIfNotExists => {
                Expected::Existing(create.path.as_deref().unwrap_or_default().into())
            }
            MultiOp::RemoveRecursive { .. } => Expected::Gone,
            _ if op.op().is_keepers() => Expected::Done(op.op()),
            _ => Expected::ZooKeepers,
        }
    }

    /// Takes this operation's results from those of a transaction.
    pub(super) fn take<'r>(&self, results: &mut &'r [OpResult]) -> &'r [OpResult] {
        let is_end = |result: &OpResult| *self != Expected::Gone || *result == OpResult::Checked;
        let count = results.iter().position(is_end).map_or(results.len(), |last| last + 1);
        let (own, rest) = results.split_at(count);
        *results = rest;
        own
    }
}

/// Returns the kind of a write, with what its answer needs.
pub(super) fn operation(op: i32, body: &[u8]) -> Operation {
    let needs = op == OpCode::Multi.wire() || op == OpCode::CreateIfNotExists.wire();
    match needs.then(|| Request::decode(op, body)) {
        Some(Ok(Request::Create(create))) => Operation::Keepers(op, [Expected::of(&MultiOp::Create(create))].into()),
        Some(Ok(Request::Multi(ops))) if ops.iter().any(|op| op.op().is_keepers()) => {
            Operation::Keepers(op, ops.iter().map(|op| Expected::of(&op)).collect())
        }
        _ => Operation::Write(op),
    }
}

/// Writes the body of the answer to a write of the dialect that has succeeded.
pub(super) fn write_results(reply: &mut ReplyFrame<'_>, op: i32, expected: &[Expected], applied: &Applied) {
    if let ([Expected::Existing(path)], true) = (expected, op != OpCode::Multi.wire()) {
        return reply.string(path);
    }
    let mut results = &applied.results[..];
    for expected in expected {
        let own = expected.take(&mut results);
        match expected {
            Expected::ZooKeepers => {
                own.iter().for_each(|one| reply.multi_result(&super::replies::multi_result(one, applied)))
            }
            Expected::Existing(path) => reply.multi_result(&MultiResult::There { path: Cow::Borrowed(path) }),
            Expected::Done(op) => reply.multi_result(&MultiResult::Done(*op)),
            Expected::Gone => reply.multi_result(&MultiResult::Done(OpCode::RemoveRecursive)),
        }
    }
    reply.multi_end();
}
