//! Estimates the length of a response before its request runs, so that a large one can wait for memory, and later
//! writes for an expensive read.

use super::kinds::{has_variable_cost, restores_watches};
use crate::jute::clickhouse::{ListChildren, Part, read_parts};
use crate::jute::{OpCode, Request, RequestHeader};
use crate::tree::{Tree, View};
use crate::work::{self, Work};

/// Length up to which a response never waits for memory. During congestion, a connection with more output gets no more.
pub const SMALL_OUTPUT: usize = 16 << 10;
/// Usual length of a child's name, of an ACL entry, or of a stat.
const ENTRY_BYTES: usize = 64;
/// Estimate for a response whose length only a walk would show.
const UNKNOWN: usize = SMALL_OUTPUT + 1;
/// Cost of each byte of a request that is a long list of paths.
pub const PER_PATH_BYTE: usize = 16;

/// Returns true if the response to a whole frame may be longer than [`SMALL_OUTPUT`] now.
pub fn may_have_large_reply(frame: &[u8], tree: &Tree) -> bool {
    let Ok((header, body)) = RequestHeader::decode(frame) else { return false };
    let bytes = match OpCode::from_wire(header.op) {
        // A result is at most four times as long as its operation.
        Some(OpCode::Multi) => 4 * body.len(),
        Some(op) => read_reply_bytes(op, body, View::current(tree)),
        None => 0,
    };
    bytes > SMALL_OUTPUT
}

/// Returns the work of a read, if it ran in this state. A byte of its reply is a unit of work, so a budget of work
/// limits memory too.
pub fn read_cost(op: OpCode, body: &[u8], view: View<'_>) -> Work {
    let request = body.len() * if restores_watches(op) { PER_PATH_BYTE } else { 1 };
    work::REQUEST + request as Work + work::reply(read_reply_bytes(op, body, view))
}

fn read_reply_bytes(op: OpCode, body: &[u8], view: View<'_>) -> usize {
    match op {
        OpCode::MultiRead if body.len() > SMALL_OUTPUT => body.len() * PER_PATH_BYTE,
        OpCode::MultiRead => read_parts(body)
            .map_or(UNKNOWN, |parts| parts.iter().map(|Part(part)| ENTRY_BYTES + estimate(&part, view)).sum()),
        _ if has_variable_cost(op) => Request::decode(op.wire(), body).map_or(0, |request| estimate(&request, view)),
        // Also a setWatches: a client that reconnects must get its watches back at once.
        _ => 0,
    }
}

/// Returns the length of the variable part of a single read's response.
fn estimate(request: &Request<'_>, view: View<'_>) -> usize {
    let children = |path: &str| view.get(path).map_or(0, |node| node.stat().num_children as usize);
    match request {
        Request::GetData { path, .. } => view.get(path).and_then(|node| node.data()).map_or(0, <[u8]>::len),
        Request::GetAcl { path } => {
            view.get(path).and_then(|node| node.acl().as_ref()).map_or(0, |acl| acl.len() * ENTRY_BYTES)
        }
        Request::GetChildren { path, .. }
        | Request::GetChildren2 { path, .. }
        | Request::ListChildren(ListChildren { path, with: None, .. }) => children(path) * ENTRY_BYTES,
        Request::ListChildren(ListChildren { path, .. }) | Request::ListRecursive { path, .. } => {
            match children(path) {
                0 => 0,
                // A name, a stat and a value.
                count => UNKNOWN.max(count * 3 * ENTRY_BYTES),
            }
        }
        _ => 0,
    }
}
