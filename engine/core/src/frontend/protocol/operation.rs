//! ClickHouse Keeper's dialect: the features and limits that the server announces, and the requests that ZooKeeper does not have.

use super::dialect::Dialect;
use super::reads::Reader;
use super::{Frontend, Operation};
use crate::error_code::ErrorCode;
use crate::frame::MAX_LEN;
use crate::ids::Stat;
use crate::jute::clickhouse::{ANY_STAT, CheckStat, Feature, Features};
use crate::jute::{self, MultiOp, MultiResult, OpCode, PREFIX_LEN, ReplyFrame, Request, RequestHeader};
use crate::membership::has_clickhouse_form;
use crate::tree::{Applied, OpResult};
use std::borrow::Cow;

/// Largest request size that is announced. The transaction of a multi is up to 3.6 times as long as its request: a check takes
/// 18 bytes there, and 64 in the transaction.
const ANNOUNCED_MAX: usize = MAX_LEN / 4;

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

    /// Sets the longest request that memory allows while the server is not nearly full. No longer one is announced.
    pub fn set_usual_input(&mut self, bytes: usize) {
        self.usual_input = Some(bytes);
    }

    /// Returns the request size to announce: no limit of the server rejects a request for being that long.
    pub(super) fn announced_request_size(&self, config: &KeeperConfig) -> usize {
        let limits = &self.config.limits;
        let memory = self.usual_input.map_or(usize::MAX, |bytes| bytes.saturating_sub(PREFIX_LEN));
        (config.max_request as usize).min(ANNOUNCED_MAX).min(memory).min(limits.large_request.max(limits.large_bytes))
    }

    /// Returns the kind of a write, with what its answer needs.
    pub(super) fn operation(&self, dialect: Dialect, op: i32, body: &[u8]) -> Operation {
        let is_keeper = dialect == Dialect::Keeper;
        let needs = op == OpCode::Multi.wire()
            || op == OpCode::CreateIfNotExists.wire()
            || op == OpCode::Reconfig.wire() && self.config.keeper_compatibility;
        match needs.then(|| Request::decode(op, body)) {
            Some(Ok(Request::Create(create))) => {
                Operation::Keepers(op, [Expected::of(&MultiOp::Create(create))].into())
            }
            // In the dialect even the rejection of a whole multi lists its steps.
            Some(Ok(Request::Multi(ops))) if is_keeper || ops.iter().any(|op| op.op().is_clickhouse_only()) => {
                Operation::Keepers(op, ops.iter().map(|op| Expected::of(&op)).collect())
            }
            Some(Ok(Request::Reconfig(change))) if is_keeper || has_clickhouse_form(&change) => {
                Operation::Keepers(op, Box::default())
            }
            _ => Operation::Write(op),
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
            _ if op.op().is_clickhouse_only() => Expected::Done(op.op()),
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

/// Rewrites a check outside a multi, which only Keeper accepts, as the checkStat with the same meaning. Returns `None` for
/// other frames.
pub(super) fn check_as_check_stat(frame: &[u8]) -> Option<Vec<u8>> {
    let (header, body) = RequestHeader::decode(frame).ok().filter(|(header, _)| header.op == OpCode::Check.wire())?;
    let mut fields = jute::Reader::new(body);
    let (path, version) = (fields.required_string().ok()?, fields.i32().ok()?);
    let mut rewritten = Vec::new();
    let mut writer = jute::Writer::new(&mut rewritten);
    RequestHeader { xid: header.xid, op: OpCode::CheckStat.wire() }.encode(&mut writer);
    Request::CheckStat(CheckStat { path, version, stat: ANY_STAT }).encode(&mut writer);
    Some(rewritten)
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
