//! What the frontend remembers of a submitted request, and the reply that it makes of that and the transaction.

use crate::jute::{MultiOp, MultiResult, OpCode, ReplyFrame, Request};
use crate::membership::{Membership, has_clickhouse_form};
use crate::tree::{self, Applied, OpResult};
use std::borrow::Cow;

/// Kind of a submitted request, with the fields that its reply needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// A write; the number is its opcode.
    Write(i32),
    /// A write whose reply has ClickHouse Keeper's form: its opcode, and what the result of each operation needs.
    ClickHouseWrite(i32, Box<[Expected]>),
    /// A sync; its path is echoed.
    Sync(Option<Box<str>>),
    CloseSession,
}

impl Operation {
    /// Classifies a write. `is_clickhouse`: the client uses that dialect. `compatibility`: `keeper.compatibility`.
    pub fn of_write(op: i32, body: &[u8], is_clickhouse: bool, compatibility: bool) -> Operation {
        let may_differ = op == OpCode::Multi.wire()
            || op == OpCode::CreateIfNotExists.wire()
            || op == OpCode::Reconfig.wire() && compatibility;
        let expected = match may_differ.then(|| Request::decode(op, body)) {
            Some(Ok(Request::Create(create))) => [Expected::of(&MultiOp::Create(create))].into(),
            // In the dialect even the rejection of a whole multi lists its steps.
            Some(Ok(Request::Multi(ops))) if is_clickhouse || ops.iter().any(|op| op.op().is_clickhouse_only()) => {
                ops.iter().map(|op| Expected::of(&op)).collect()
            }
            Some(Ok(Request::Reconfig(change))) if is_clickhouse || has_clickhouse_form(&change) => Box::default(),
            _ => return Operation::Write(op),
        };
        Operation::ClickHouseWrite(op, expected)
    }

    pub fn opcode(&self) -> i32 {
        match self {
            Operation::Write(op) | Operation::ClickHouseWrite(op, _) => *op,
            Operation::Sync(_) => OpCode::Sync.wire(),
            Operation::CloseSession => OpCode::CloseSession.wire(),
        }
    }

    /// Writes the body of the reply to a request that has become this transaction.
    pub fn write_results(&self, reply: &mut ReplyFrame<'_>, applied: &Applied) {
        match self {
            Operation::Write(op) if *op == OpCode::Multi.wire() => {
                reply.reserve_results(applied.results.len());
                applied.results.iter().for_each(|result| reply.multi_result(&multi_result(result, applied)));
                reply.multi_end();
            }
            Operation::Write(op) => match applied.results.first() {
                Some(OpResult::Created { path, stat, .. }) => {
                    reply.string(applied.path(path));
                    if *op != OpCode::Create.wire() {
                        reply.stat(stat);
                    }
                }
                Some(OpResult::SetData(stat) | OpResult::SetAcl(stat)) => reply.stat(stat),
                Some(OpResult::Restored(restored)) => reply.string(&restored.to_string()),
                _ => {}
            },
            Operation::ClickHouseWrite(op, expected) => write_clickhouse_results(reply, *op, expected, applied),
            Operation::CloseSession | Operation::Sync(_) => {}
        }
    }
}

/// The parts of a write's answer that the results of its transaction do not contain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expected {
    /// One of ZooKeeper's operations: its result says all.
    Standard,
    /// A node that must exist afterwards.
    Existing(Box<str>),
    /// A condition, or a node that may be deleted.
    Done(OpCode),
    /// A node that must be gone with all below it. Its results are deletions, then a check.
    Gone,
}

impl Expected {
    pub fn of(op: &MultiOp<'_>) -> Expected {
        match op {
            MultiOp::Create(create) if create.op == OpCode::CreateIfNotExists => {
                Expected::Existing(create.path.as_deref().unwrap_or_default().into())
            }
            MultiOp::RemoveRecursive { .. } => Expected::Gone,
            _ if op.op().is_clickhouse_only() => Expected::Done(op.op()),
            _ => Expected::Standard,
        }
    }

    /// Takes this operation's results from those of a transaction.
    pub fn take<'r>(&self, results: &mut &'r [OpResult]) -> &'r [OpResult] {
        let is_end = |result: &OpResult| *self != Expected::Gone || *result == OpResult::Checked;
        let count = results.iter().position(is_end).map_or(results.len(), |last| last + 1);
        let (own, rest) = results.split_at(count);
        *results = rest;
        own
    }
}

fn write_clickhouse_results(reply: &mut ReplyFrame<'_>, op: i32, expected: &[Expected], applied: &Applied) {
    if let ([Expected::Existing(path)], true) = (expected, op != OpCode::Multi.wire()) {
        return reply.string(path);
    }
    let mut results = &applied.results[..];
    for expected in expected {
        let own = expected.take(&mut results);
        match expected {
            Expected::Standard => own.iter().for_each(|one| reply.multi_result(&multi_result(one, applied))),
            Expected::Existing(path) => {
                reply.multi_result(&MultiResult::CreatedIfNotExists { path: Cow::Borrowed(path) })
            }
            Expected::Done(op) => reply.multi_result(&MultiResult::Done(*op)),
            Expected::Gone => reply.multi_result(&MultiResult::Done(OpCode::RemoveRecursive)),
        }
    }
    reply.multi_end();
}

fn multi_result<'a>(result: &OpResult, applied: &'a Applied) -> MultiResult<'a> {
    match result {
        OpResult::Created { path, stat, create2 } => {
            let path = Cow::Borrowed(applied.path(path));
            if *create2 { MultiResult::Created2 { path, stat: *stat } } else { MultiResult::Created { path } }
        }
        OpResult::Deleted => MultiResult::Deleted,
        OpResult::SetData(stat) | OpResult::SetAcl(stat) => MultiResult::SetData(*stat),
        OpResult::Checked => MultiResult::Checked,
        OpResult::SessionCreated { .. }
        | OpResult::SessionMoved { .. }
        | OpResult::SessionClosed
        | OpResult::Restored(_) => unreachable!("only nodes are changed within a multi"),
    }
}

/// Converts the text of `/zookeeper/config` to ClickHouse Keeper's form.
pub fn clickhouse_members(text: &str) -> String {
    Membership::read(text).map(|(members, _)| members.clickhouse_text()).unwrap_or_default()
}

/// Returns the namespace in which each step of a write may exceed a quota.
pub fn namespaces(op: i32, body: &[u8]) -> Box<[Box<str>]> {
    let of = |path: Option<&str>| Box::<str>::from(path.and_then(tree::namespace).unwrap_or_default());
    let of_step = |op: MultiOp<'_>| match op {
        MultiOp::Create(create) => of(create.path.as_deref()),
        MultiOp::SetData(set) => of(Some(&set.path)),
        _ => of(None),
    };
    match Request::decode(op, body) {
        Ok(Request::Create(create)) => [of(create.path.as_deref())].into(),
        Ok(Request::SetData(set)) => [of(Some(&set.path))].into(),
        Ok(Request::Multi(ops)) => ops.iter().map(of_step).collect(),
        _ => Box::default(),
    }
}
