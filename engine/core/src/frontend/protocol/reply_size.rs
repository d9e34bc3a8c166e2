//! Estimates the length of a response before its request runs, so that a large one can wait for memory, and later
//! writes for an expensive read.

use super::kinds::{has_variable_cost, restores_watches};
use crate::jute::clickhouse::{ListChildren, Part, read_parts};
use crate::jute::{List, OpCode, Request, RequestHeader};
use crate::tree::{Tree, View};
use crate::work::{self, Work};

/// Length up to which a response never waits for memory. During congestion, a connection with more output gets no more.
pub const SMALL_OUTPUT: usize = 16 << 10;
/// Usual length of a child's name, of an ACL entry, or of a stat.
const ENTRY_BYTES: usize = 64;
/// Estimate for a response whose length only a walk would show.
const UNKNOWN: usize = SMALL_OUTPUT + 1;
/// Parts of a multiRead that are looked up. The others are taken to be like them.
const SAMPLED_PARTS: usize = 256;

/// Returns true if the response to a whole frame may be longer than [`SMALL_OUTPUT`] now.
pub fn may_have_large_reply(frame: &[u8], tree: &Tree) -> bool {
    let Ok((header, body)) = RequestHeader::decode(frame) else { return false };
    let bytes = match OpCode::from_wire(header.op) {
        // A result is at most four times as long as its operation.
        Some(OpCode::Multi) => 4 * body.len(),
        Some(OpCode::MultiRead) if body.len() > SMALL_OUTPUT => UNKNOWN,
        Some(op) => read_reply_bytes(op, body, View::current(tree)),
        None => 0,
    };
    bytes > SMALL_OUTPUT
}

/// Returns the work of decoding a read, of looking up its paths, and of setting its watches.
pub fn request_cost(op: OpCode, body: &[u8]) -> Work {
    let paths = match op {
        OpCode::MultiRead => read_parts(body).map_or(0, |parts| parts.len()),
        _ if restores_watches(op) => match Request::decode(op.wire(), body) {
            Ok(Request::SetWatches(all) | Request::SetWatches2(all)) => {
                [all.data, all.exist, all.child, all.persistent, all.persistent_recursive].iter().map(List::len).sum()
            }
            _ => 0,
        },
        _ => 1,
    };
    paths.max(1) as Work * work::REQUEST + body.len() as Work
}

/// Returns the work of the reply to a read, if it ran in this state. A byte is a unit of work, so a budget of work
/// limits memory too.
pub fn reply_cost(op: OpCode, body: &[u8], view: View<'_>) -> Work {
    work::reply(read_reply_bytes(op, body, view))
}

fn read_reply_bytes(op: OpCode, body: &[u8], view: View<'_>) -> usize {
    match op {
        OpCode::MultiRead => read_parts(body).map_or(UNKNOWN, |parts| {
            let sample = parts.iter().take(SAMPLED_PARTS).map(|Part(part)| ENTRY_BYTES + estimate(&part, view));
            sample.sum::<usize>() / parts.len().clamp(1, SAMPLED_PARTS) * parts.len()
        }),
        _ if has_variable_cost(op) => Request::decode(op.wire(), body).map_or(0, |request| estimate(&request, view)),
        // Also a setWatches: a client that reconnects must get its watches back at once.
        _ => 0,
    }
}

/// Returns the length of the variable part of a single read's response.
fn estimate(request: &Request<'_>, view: View<'_>) -> usize {
    // Their number, and the lengths of the name and the data of the newest one.
    let children = |path: &str| {
        let parent = view.get(path)?;
        let child = view.node(parent.first_child()?);
        Some((
            parent.stat().num_children as usize,
            child.name().len().max(ENTRY_BYTES),
            child.stat().data_length as usize,
        ))
    };
    match request {
        Request::GetData { path, .. } => view.get(path).and_then(|node| node.data()).map_or(0, <[u8]>::len),
        Request::GetAcl { path } => {
            view.get(path).and_then(|node| node.acl().as_ref()).map_or(0, |acl| acl.len() * ENTRY_BYTES)
        }
        Request::GetChildren { path, .. }
        | Request::GetChildren2 { path, .. }
        | Request::ListChildren(ListChildren { path, with: None, .. }) => {
            children(path).map_or(0, |(count, name, _)| count * name)
        }
        Request::ListChildren(ListChildren { path, with: Some(with), .. }) => children(path)
            .map_or(0, |(count, name, data)| UNKNOWN.max(count * (name + ENTRY_BYTES + usize::from(with.data) * data))),
        Request::ListRecursive { path, limit } => {
            children(path).map_or(0, |(count, name, _)| UNKNOWN.max(count.min(*limit as usize) * (path.len() + name)))
        }
        _ => 0,
    }
}
