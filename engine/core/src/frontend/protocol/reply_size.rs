//! Estimates the length of a response before its request runs, so that a large one can wait for memory.

use crate::jute::clickhouse::{ListChildren, Part, read_parts};
use crate::jute::{OpCode, Request, RequestHeader};
use crate::tree::Tree;

/// Length up to which a response never waits for memory. During congestion, a connection with more output gets no more.
pub const SMALL_OUTPUT: usize = 16 << 10;
/// Usual length of a child's name, of an ACL entry, or of a stat.
const ENTRY_BYTES: usize = 64;
/// Estimate for a response whose length only a walk would show.
const UNKNOWN: usize = SMALL_OUTPUT + 1;

/// Returns true if the response to a whole frame may be longer than [`SMALL_OUTPUT`] now.
pub fn may_have_large_reply(frame: &[u8], tree: &Tree) -> bool {
    let Ok((header, body)) = RequestHeader::decode(frame) else { return false };
    let bytes = match OpCode::from_wire(header.op) {
        // A result is at most four times as long as its operation.
        Some(OpCode::Multi) => 4 * body.len(),
        Some(OpCode::MultiRead) if body.len() > SMALL_OUTPUT => UNKNOWN,
        Some(OpCode::MultiRead) => read_parts(body)
            .map_or(UNKNOWN, |parts| parts.iter().map(|Part(part)| ENTRY_BYTES + estimate(&part, tree)).sum()),
        // A client that reconnects must get its watches back at once.
        Some(op) if op.is_write() || matches!(op, OpCode::SetWatches | OpCode::SetWatches2) => 0,
        _ => Request::decode(header.op, body).map_or(0, |request| estimate(&request, tree)),
    };
    bytes > SMALL_OUTPUT
}

/// Returns the length of the variable part of a single read's response.
fn estimate(request: &Request<'_>, tree: &Tree) -> usize {
    let children = |path: &str| tree.get(path).map_or(0, |node| node.child_count() as usize);
    match request {
        Request::GetData { path, .. } => tree.get(path).and_then(|node| node.data()).map_or(0, <[u8]>::len),
        Request::GetAcl { path } => {
            tree.get(path).and_then(|node| node.acl().as_ref()).map_or(0, |acl| acl.len() * ENTRY_BYTES)
        }
        Request::GetChildren { path, .. }
        | Request::GetChildren2 { path, .. }
        | Request::ListChildren(ListChildren { path, with: None, .. }) => children(path) * ENTRY_BYTES,
        Request::ListChildren(ListChildren { path, .. }) | Request::ListRecursive { path, .. } => {
            children(path).min(1) * UNKNOWN
        }
        _ => 0,
    }
}
