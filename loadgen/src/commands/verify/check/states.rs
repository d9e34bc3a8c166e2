//! Checks that writes, errors and reads are consistent with the state of the nodes at the time.

use super::children::{Listing, check_child_lists};
use super::indexed::IndexedHistory;
use super::model::{Model, parent};
use super::node_history::{Change, Node, NodeHistory};
use super::report::CheckReport;
use crate::commands::verify::history::{Op, OpRequest, OpResponse, Stat};
use crate::measurement::error_codes::{NO_NODE, NODE_EXISTS, NOT_EMPTY};
use ringkeeper_protocol::error_code::ErrorCode;
use std::collections::HashMap;

const WRITE_GUARANTEE: &str = "every write is consistent with the preceding state";
const ERROR_GUARANTEE: &str = "every failed write is consistent with the state";
const READ_GUARANTEE: &str = "reads return a state between the session's last seen zxid and the zxid of the response";

const BAD_VERSION: i32 = ErrorCode::BadVersion as i32;
const SESSION_MOVED: i32 = ErrorCode::SessionMoved as i32;

pub fn check(history: &IndexedHistory<'_>, model: &Model<'_>, report: &mut CheckReport) {
    let mut lists: HashMap<&str, Vec<Listing<'_>>> = HashMap::new();
    for (path, node_history) in model.node_histories() {
        check_writes(history, model, path, node_history, report);
    }
    for (index, op) in history.ops.iter().enumerate() {
        if op.is_error() {
            check_error(history, model, index, report);
            continue;
        }
        match (&op.request, &op.response) {
            (OpRequest::Get { path, .. }, OpResponse::Data(_, stat))
            | (OpRequest::Exists { path, .. }, OpResponse::Stat(stat)) => {
                check_read(history, model.node_history(path), index, stat, report);
            }
            (OpRequest::Children { path, .. }, OpResponse::Children(names, stat)) => {
                check_read(history, model.node_history(path), index, stat, report);
                lists.entry(path).or_default().push(Listing { index, names, stat });
            }
            _ => {}
        }
    }
    for (path, lists) in lists {
        check_child_lists(history, model, path, lists, report);
    }
}

/// Checks each change of a node against the state before it. The version checks within a successful multi are not
/// verified.
fn check_writes(
    history: &IndexedHistory<'_>,
    model: &Model<'_>,
    path: &str,
    node_history: &NodeHistory,
    report: &mut CheckReport,
) {
    let mut before: Option<&Change> = None;
    for change in &node_history.changes {
        let op = history.ops[change.op];
        let last_known = before.map_or(0, |before| before.zxid);
        let is_uncertain = node_history.uncertain.iter().any(|candidate| candidate.overlaps(last_known, change.zxid));
        // The preceding state must be known. The removal of an ephemeral node by a close has no precondition.
        if !is_uncertain && op.request != OpRequest::Close {
            let old = before.and_then(|before| before.after);
            if let Some(violation) = write_conflict(op, change, old) {
                report.add_violation(WRITE_GUARANTEE, || {
                    format!("{op}: {path} {violation}; {}", history.describe_previous(before))
                });
            }
        }
        // A multi may itself have created the parent, or deleted the children.
        if op.request.parts().len() == 1 {
            if change.after.is_some() {
                check_parent_existed(history, model, path, change, report);
            } else if op.request != OpRequest::Close {
                check_had_no_children(history, model, path, change, report);
            }
        }
        before = Some(change);
    }
}

/// Checks that a node had a parent when it was created or set.
fn check_parent_existed(
    history: &IndexedHistory<'_>,
    model: &Model<'_>,
    path: &str,
    change: &Change,
    report: &mut CheckReport,
) {
    let Some(parent_path) = parent(path) else { return };
    let parent_history = model.node_history(parent_path);
    let just_before = change.zxid - 1;
    // A parent without known changes may have been created before the history began.
    if !parent_history.changes.is_empty()
        && !parent_history.may_satisfy(just_before, just_before, |node| node.is_some())
    {
        report.add_violation(WRITE_GUARANTEE, || {
            let cause = history.describe_previous(parent_history.last_through(just_before));
            format!("{}: its parent did not exist; {cause}", history.ops[change.op])
        });
    }
}

/// Checks that a node had no children when it was deleted.
fn check_had_no_children(
    history: &IndexedHistory<'_>,
    model: &Model<'_>,
    path: &str,
    change: &Change,
    report: &mut CheckReport,
) {
    let just_before = change.zxid - 1;
    for child in model.children.get(path).into_iter().flatten() {
        let child_history = model.node_history(child);
        if !child_history.may_satisfy(just_before, just_before, |node| node.is_none()) {
            report.add_violation(WRITE_GUARANTEE, || {
                let cause = history.describe_previous(child_history.last_through(just_before));
                format!("{}: it had a child; {cause}", history.ops[change.op])
            });
        }
    }
}

/// Returns the reason why a change is impossible for a node in this state.
fn write_conflict(op: &Op, change: &Change, old: Option<Node>) -> Option<String> {
    match op.request.parts().get(change.part)? {
        OpRequest::Create { .. } => old.map(|_| "already existed".into()),
        OpRequest::Set { version, .. } => {
            let Some(old) = old else { return Some("did not exist".into()) };
            let new = change.after?;
            match (old.version, new.version) {
                (Some(actual), _) if *version >= 0 && actual != *version => Some(format!("was at version {actual}")),
                (Some(from), Some(to)) if to != from + 1 => Some(format!("went from version {from} to {to}")),
                _ if known_to_differ(old.czxid, new.czxid) => Some("was a different znode with the same path".into()),
                _ => None,
            }
        }
        OpRequest::Delete { version, .. } => match old {
            None => Some("did not exist".into()),
            Some(old) => old
                .version
                .filter(|actual| *version >= 0 && actual != version)
                .map(|actual| format!("was at version {actual}")),
        },
        _ => None,
    }
}

fn known_to_differ<T: PartialEq>(a: Option<T>, b: Option<T>) -> bool {
    matches!((a, b), (Some(a), Some(b)) if a != b)
}

/// Checks a node that a read found.
fn check_read(
    history: &IndexedHistory<'_>,
    node_history: &NodeHistory,
    index: usize,
    stat: &Stat,
    report: &mut CheckReport,
) {
    let op = history.ops[index];
    let change = node_history.last_through(stat.mzxid).filter(|change| change.zxid == stat.mzxid);
    let violation = match change {
        // A write with unknown outcome may have produced this mzxid.
        None if node_history
            .uncertain
            .iter()
            .any(|candidate| candidate.low < stat.mzxid && stat.mzxid < candidate.high) =>
        {
            return;
        }
        None => format!("its mzxid 0x{:x} matches no change of this znode", stat.mzxid),
        Some(change) => match change.after {
            None => format!("it had been deleted by {}", history.ops[change.op]),
            Some(Node { version: Some(version), .. }) if version != stat.version => {
                format!("version {}, but {} produced version {version}", stat.version, history.ops[change.op])
            }
            Some(node) if known_to_differ(node.czxid, Some(stat.czxid)) => {
                format!("czxid 0x{:x} is not that of {}", stat.czxid, history.ops[change.op])
            }
            Some(_) if stat.mzxid > op.zxid => {
                format!("mzxid 0x{:x} is newer than the zxid of the response", stat.mzxid)
            }
            Some(_) => match node_history
                .first_after(stat.mzxid)
                .filter(|next| next.zxid <= history.last_seen_zxid[index])
            {
                Some(next) => format!("mzxid 0x{:x}, though the session had seen {}", stat.mzxid, history.ops[next.op]),
                None => return,
            },
        },
    };
    report.add_violation(READ_GUARANTEE, || format!("{op}: {violation}"));
}

/// Checks that some state that the operation may have seen explains its error.
fn check_error(history: &IndexedHistory<'_>, model: &Model<'_>, index: usize, report: &mut CheckReport) {
    let op = history.ops[index];
    // Writes are linearizable, whereas a read need only be as recent as what its session has seen.
    let low = if op.request.is_write() { history.lower_bound(index) } else { history.last_seen_zxid[index] };
    let request = match &op.request {
        OpRequest::Multi(parts) => {
            let failed = parts.iter().zip(op.responses()).find(|(_, result)| **result == OpResponse::Error(op.err));
            let Some((part, _)) = failed else { return };
            part
        }
        request => request,
    };
    let may_satisfy = |path: &str, predicate: &dyn Fn(Option<Node>) -> bool| {
        model.node_history(path).may_satisfy(low, op.zxid, predicate)
    };
    let absent = |path: &str| may_satisfy(path, &|node| node.is_none());
    let (justified, subject) = match (op.err, request) {
        (NO_NODE, OpRequest::Create { path, .. }) => {
            let parent_path = parent(path).unwrap_or("/");
            (absent(parent_path), parent_path)
        }
        (
            NO_NODE,
            OpRequest::Set { path, .. }
            | OpRequest::Delete { path, .. }
            | OpRequest::Check { path, .. }
            | OpRequest::Get { path, .. }
            | OpRequest::Exists { path, .. }
            | OpRequest::Children { path, .. },
        ) => (absent(path), path.as_str()),
        (NODE_EXISTS, OpRequest::Create { path, .. }) => (may_satisfy(path, &|node| node.is_some()), path.as_str()),
        (
            BAD_VERSION,
            OpRequest::Set { path, version, .. }
            | OpRequest::Delete { path, version }
            | OpRequest::Check { path, version },
        ) => {
            let has_other_version =
                |node: Option<Node>| node.is_some_and(|node| node.version.is_none_or(|actual| actual != *version));
            (*version >= 0 && may_satisfy(path, &has_other_version), path.as_str())
        }
        (NOT_EMPTY, OpRequest::Delete { path, .. }) => {
            let mut children = model.children.get(path.as_str()).into_iter().flatten();
            let unresolved = model.unresolved_sequentials.iter().any(|prefix| parent(prefix) == Some(path));
            (unresolved || children.any(|child| may_satisfy(child, &|node| node.is_some())), path.as_str())
        }
        // The session had moved to another server, so the request was not executed. That is valid in any state.
        (SESSION_MOVED, _) => return,
        _ => (false, "/"),
    };
    if !justified {
        let node = model.node_history(subject);
        let guarantee = if op.request.is_write() { ERROR_GUARANTEE } else { READ_GUARANTEE };
        report.add_violation(guarantee, || {
            format!(
                "{op}: no state of {subject} since zxid 0x{low:x} explains this response; {}",
                history.describe_previous(node.last_through(op.zxid))
            )
        });
    }
}
