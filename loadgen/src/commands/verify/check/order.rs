//! Checks the guarantees that need only zxids and times: order, sequence numbers and session expiry.

use super::indexed::{Floor, IndexedHistory};
use super::model::SEQUENCE_DIGITS;
use super::report::CheckReport;
use crate::commands::verify::history::{Entry, Op, OpRequest, OpResponse};
use std::collections::HashMap;

const SESSION_ZXID_GUARANTEE: &str = "a session's zxids never decrease";
const CLOSED_SESSION_GUARANTEE: &str = "a closed session gets no further responses";
const SESSION_ORDER_GUARANTEE: &str = "a session's writes take effect in order";
const REAL_TIME_GUARANTEE: &str = "writes are in real-time order";
const UNIQUE_ZXID_GUARANTEE: &str = "each write has a unique zxid";
const SYNC_GUARANTEE: &str = "sync() catches up with everything that any client has seen";
const FAILED_WRITE_GUARANTEE: &str = "failed writes are in real-time order";
const SEQUENCE_GUARANTEE: &str = "sequence numbers increase";
const EXPIRY_GUARANTEE: &str = "a session does not expire before its timeout";

pub fn check(history: &IndexedHistory<'_>, strict_sync: bool, report: &mut CheckReport) {
    check_session_order(history, report);
    check_real_time_order(history, strict_sync, report);
    check_sequence_numbers(history, report);
    check_expiry(history, report);
}

/// Checks that the zxids of a session never go back, that its writes are in order, and that it gets no response after
/// its close.
fn check_session_order(history: &IndexedHistory<'_>, report: &mut CheckReport) {
    // Indices of operations, by session.
    let mut last_response: HashMap<i64, usize> = HashMap::new();
    let mut last_write: HashMap<i64, usize> = HashMap::new();
    let mut close_op: HashMap<i64, usize> = HashMap::new();
    for (index, op) in history.ops.iter().enumerate().filter(|(_, op)| op.returned.is_some()) {
        if let Some(&previous) = last_response.get(&op.session)
            && history.ops[previous].zxid > op.zxid
        {
            report.add_violation(SESSION_ZXID_GUARANTEE, || format!("{op} came after {}", history.ops[previous]));
        }
        last_response.insert(op.session, index);
        if let Some(&close) = close_op.get(&op.session) {
            report.add_violation(CLOSED_SESSION_GUARANTEE, || {
                format!("{op} received a response after {}", history.ops[close])
            });
        }
        if op.is_ok() && op.request.is_write() {
            if let Some(&previous) = last_write.get(&op.session)
                && history.ops[previous].zxid >= op.zxid
            {
                report.add_violation(SESSION_ORDER_GUARANTEE, || {
                    format!("{op} was sent after {}", history.ops[previous])
                });
            }
            last_write.insert(op.session, index);
            if op.request == OpRequest::Close {
                close_op.insert(op.session, index);
            }
        }
    }
}

/// Checks that each write has a unique zxid, above all that any client had seen before the write was sent. Failed
/// writes, and syncs if `strict_sync` is set, must not be older than that either, but share the zxid of the preceding
/// transaction.
fn check_real_time_order(history: &IndexedHistory<'_>, strict_sync: bool, report: &mut CheckReport) {
    let mut write_by_zxid: HashMap<i64, usize> = HashMap::new();
    for (index, op) in history.ops.iter().enumerate().filter(|(_, op)| op.returned.is_some()) {
        let Floor { zxid: floor, op: earlier } = history.floor[index];
        let describe = || format!("{op} was sent after {} had completed", history.ops[earlier]);
        if op.is_ok() && op.request.is_write() {
            if op.zxid <= floor {
                report.add_violation(REAL_TIME_GUARANTEE, describe);
            }
            if let Some(other) = write_by_zxid.insert(op.zxid, index) {
                report.add_violation(UNIQUE_ZXID_GUARANTEE, || format!("{op} and {}", history.ops[other]));
            }
        } else if strict_sync && matches!(op.request, OpRequest::Sync { .. }) && op.is_ok() && op.zxid < floor {
            report.add_violation(SYNC_GUARANTEE, describe);
        } else if op.request.is_write() && op.zxid < floor {
            report.add_violation(FAILED_WRITE_GUARANTEE, describe);
        }
    }
}

/// Checks that the numbers of sequential nodes rise under each parent.
fn check_sequence_numbers(history: &IndexedHistory<'_>, report: &mut CheckReport) {
    // The zxid, sequence number and operation of each create.
    let mut by_parent: HashMap<&str, Vec<(i64, i64, &Op)>> = HashMap::new();
    for op in history.ops.iter().filter(|op| op.is_ok()) {
        for (request, path) in created_nodes(op) {
            if let OpRequest::Create { path: prefix, sequential: true, .. } = request {
                let parent = prefix.rsplit_once('/').map_or("", |(parent, _)| parent);
                match path
                    .strip_prefix(prefix.as_str())
                    .filter(|digits| digits.len() == SEQUENCE_DIGITS)
                    .map(str::parse)
                {
                    Some(Ok(number)) => by_parent.entry(parent).or_default().push((op.zxid, number, op)),
                    _ => report.add_violation(SEQUENCE_GUARANTEE, || format!("{op} created {path}")),
                }
            }
        }
    }
    for nodes in by_parent.values_mut() {
        nodes.sort_by_key(|(zxid, ..)| *zxid);
        for pair in nodes.windows(2) {
            let (_, earlier_number, earlier) = pair[0];
            let (_, later_number, later) = pair[1];
            if later_number <= earlier_number {
                report.add_violation(SEQUENCE_GUARANTEE, || {
                    format!("{earlier} got number {earlier_number} and {later} number {later_number}")
                });
            }
        }
    }
}

/// Returns the creates of an operation, with the paths of the new nodes.
fn created_nodes(op: &Op) -> impl Iterator<Item = (&OpRequest, &str)> {
    op.request.parts().iter().zip(op.responses()).filter_map(|(request, response)| match response {
        OpResponse::Created(path, _) => Some((request, path.as_str())),
        _ => None,
    })
}

/// Checks that no session is reported expired within its timeout of sending its last operation that got a response.
/// Pings are not in the history, so an early expiry of an idle session can go unnoticed.
fn check_expiry(history: &IndexedHistory<'_>, report: &mut CheckReport) {
    let mut timeouts_ms: HashMap<i64, u64> = HashMap::new();
    let mut last_op: HashMap<i64, &Op> = HashMap::new();
    for entry in history.entries {
        match entry {
            Entry::Session { session, timeout_ms, .. } => {
                timeouts_ms.insert(*session, *timeout_ms);
            }
            Entry::Op(op) if op.returned.is_some() => {
                last_op.insert(op.session, op);
            }
            Entry::Expired { session, at, client } => {
                // The server renewed the session when it received this operation, so no earlier than it was sent.
                if let (Some(op), Some(timeout_ms)) = (last_op.get(session), timeouts_ms.get(session))
                    && at.saturating_sub(op.called) < timeout_ms * 1_000_000
                {
                    report.add_violation(EXPIRY_GUARANTEE, || {
                        format!(
                            "session 0x{session:x} of client {client} had expired at {:.6} s, less than its \
                             timeout of {timeout_ms} ms after {op}",
                            *at as f64 / 1e9
                        )
                    });
                }
            }
            _ => {}
        }
    }
}
