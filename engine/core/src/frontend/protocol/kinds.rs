//! Classifies requests, mostly by their opcode alone.

use crate::jute::clickhouse::ROOT;
use crate::jute::{OpCode, Reader, RequestHeader};

fn op_of(frame: &[u8]) -> Option<OpCode> {
    OpCode::from_wire(RequestHeader::decode(frame).ok()?.0.op)
}

/// Returns true if a whole frame is a request that this server answers without the replica.
pub fn is_read(frame: &[u8]) -> bool {
    op_of(frame).is_some_and(is_local_read)
}

pub fn is_ping(frame: &[u8]) -> bool {
    RequestHeader::decode(frame).is_ok_and(|(header, _)| header.op == OpCode::Ping.wire())
}

/// Returns true if a whole frame is a read that may take many slices.
pub fn may_be_long(frame: &[u8]) -> bool {
    op_of(frame).is_some_and(is_bulk_read)
}

/// Returns true if a read concerns one znode at most, and so never takes more than one slice.
fn is_short_read(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::Ping
            | OpCode::AddWatch
            | OpCode::RemoveWatches
            | OpCode::CheckWatches
            | OpCode::WhoAmI
            | OpCode::CheckNotExists
            | OpCode::CheckStat
    )
}

/// Returns true if a request is answered from this server's tree or watches, without the replica.
pub fn is_local_read(op: OpCode) -> bool {
    is_short_read(op) || is_bulk_read(op)
}

fn is_bulk_read(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::GetChildren
            | OpCode::GetChildren2
            | OpCode::MultiRead
            | OpCode::SetWatches
            | OpCode::SetWatches2
            | OpCode::GetEphemerals
            | OpCode::GetAllChildrenNumber
            | OpCode::FilteredList
            | OpCode::ListWithStatsAndData
            | OpCode::ListRecursive
    )
}

/// Returns true if an answer counts as an update: the replica decides it, not this server's copy of the tree.
pub const fn is_update(op: i32) -> bool {
    match OpCode::from_wire(op) {
        Some(op) => op.is_write() || matches!(op, OpCode::Sync | OpCode::CreateSession | OpCode::CloseSession),
        None => false,
    }
}

/// Returns true for `/keeper` and the paths below it.
pub fn is_clickhouse_path(path: &str) -> bool {
    path.strip_prefix(ROOT).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub fn restores_watches(op: OpCode) -> bool {
    matches!(op, OpCode::SetWatches | OpCode::SetWatches2)
}

/// Returns true if the length of a read's request does not bound its work and its reply.
pub fn has_variable_cost(op: OpCode) -> bool {
    matches!(op, OpCode::GetData | OpCode::GetAcl | OpCode::WhoAmI) || is_bulk_read(op) && !restores_watches(op)
}

/// Returns the path of a request, or of the first operation of a multi.
pub fn first_path_of(op: OpCode, body: &[u8]) -> Option<&str> {
    /// An operation's opcode, end flag and error code, which its path follows.
    const OPERATION_HEADER: usize = 9;
    match op {
        OpCode::Multi | OpCode::MultiRead => path_of(OpCode::Exists, body.get(OPERATION_HEADER..)?),
        _ => path_of(op, body),
    }
}

pub fn path_of(op: OpCode, body: &[u8]) -> Option<&str> {
    let has_path = matches!(
        op,
        OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::Delete
            | OpCode::SetData
            | OpCode::SetAcl
            | OpCode::Sync
            | OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::GetChildren
            | OpCode::GetChildren2
            | OpCode::GetAllChildrenNumber
            | OpCode::GetEphemerals
            | OpCode::AddWatch
            | OpCode::RemoveWatches
            | OpCode::CheckWatches
            | OpCode::FilteredList
            | OpCode::CheckNotExists
            | OpCode::CreateIfNotExists
            | OpCode::RemoveRecursive
            | OpCode::CheckStat
            | OpCode::TryRemove
            | OpCode::ListWithStatsAndData
            | OpCode::ListRecursive
    );
    // The body of each of these begins with the path.
    core::str::from_utf8(has_path.then(|| Reader::new(body).buffer().ok().flatten())??).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_found_in_requests_that_have_one() {
        assert_eq!(path_of(OpCode::GetData, b"\0\0\0\x04/a/b\0"), Some("/a/b"));
        assert_eq!(path_of(OpCode::Multi, b"\0\0\0\x04/a/b\0"), None);
        for nonsense in [&[][..], &[0, 0, 0], &[0, 0, 0, 9, b'/'], &[0xff; 8], &[0, 0, 0, 1, 0xff]] {
            assert_eq!(path_of(OpCode::GetData, nonsense), None);
        }
    }
}
