//! Checks that writes, refusals and reads fit the state of the nodes at the time.

use super::case::{Case, responses};
use super::model::{Change, Model, Node, Path, parent};
use super::report::CheckReport;
use crate::commands::verify::history::{Op, OpRequest, OpResponse, Stat};
use std::collections::{BTreeSet, HashMap};

const FITS: &str = "every write fits what was there";
const REASON: &str = "every refusal has a reason";
const READS: &str = "reads show the state at some point between what the session has seen and the answer";
const LISTS: &str = "lists of children are what was created and not deleted";

/// Response to a request for children: the operation, the names, the stat of the parent.
type Listing<'h> = (usize, &'h Vec<String>, &'h Stat);

pub fn check(case: &Case<'_>, model: &Model<'_>, report: &mut CheckReport) {
    let mut lists: HashMap<&str, Vec<Listing<'_>>> = HashMap::new();
    for (path, over_time) in model.paths() {
        writes(case, model, path, over_time, report);
    }
    for (at, op) in case.ops.iter().enumerate() {
        if op.is_refused() {
            refusal(case, model, at, report);
            continue;
        }
        match (&op.request, &op.response) {
            (OpRequest::Get { path, .. }, OpResponse::Data(_, stat))
            | (OpRequest::Exists { path, .. }, OpResponse::Stat(stat)) => {
                read(case, model.path(path), at, stat, report);
            }
            (OpRequest::Children { path, .. }, OpResponse::Children(names, stat)) => {
                read(case, model.path(path), at, stat, report);
                lists.entry(path).or_default().push((at, names, stat));
            }
            _ => {}
        }
    }
    for (path, lists) in lists {
        children(case, model, path, lists, report);
    }
}

fn by(case: &Case<'_>, change: Option<&Change>) -> String {
    change
        .map_or("it had no earlier change".into(), |change| format!("the previous change was {}", case.ops[change.op]))
}

/// Checks each change of a node against the state before it.
fn writes(case: &Case<'_>, model: &Model<'_>, path: &str, over_time: &Path, report: &mut CheckReport) {
    let mut before: Option<&Change> = None;
    for change in &over_time.changes {
        let op = case.ops[change.op];
        let known = before.map_or(0, |before| before.zxid);
        let uncertain = over_time.maybes.iter().any(|maybe| maybe.low < change.zxid && maybe.high > known);
        if !uncertain && op.request != OpRequest::Close {
            let was = before.and_then(|before| before.after);
            if let Some(wrong) = misfit(op, path, change, was) {
                report.broken(FITS, || format!("{op}: {path} {wrong}; {}", by(case, before)));
            }
        }
        let above = parent(path).map(|above| model.path(above)).filter(|above| !above.changes.is_empty());
        let just_before = change.zxid - 1;
        // A multi may have created the parent itself.
        if let (Some(above), Some(_), true) = (above, change.after, op.request.parts().len() == 1)
            && !above.may_be(just_before, just_before, |node| node.is_some())
        {
            report.broken(FITS, || format!("{op}: its parent did not exist; {}", by(case, above.last(just_before))));
        }
        if change.after.is_none() && op.request.parts().len() == 1 && op.request != OpRequest::Close {
            for child in model.children.get(path).into_iter().flatten() {
                let child = model.path(child);
                if !child.may_be(just_before, just_before, |node| node.is_none()) {
                    report.broken(FITS, || format!("{op}: it had a child; {}", by(case, child.last(just_before))));
                }
            }
        }
        before = Some(change);
    }
}

/// Returns the reason why a change is impossible for a node in this state.
fn misfit(op: &Op, path: &str, change: &Change, was: Option<Node>) -> Option<String> {
    let mut parts = op.request.parts().iter();
    match parts.nth(change.part)? {
        OpRequest::Create { .. } => was.map(|_| "already existed".into()),
        OpRequest::Set { version, .. } => {
            let Some(was) = was else { return Some("did not exist".into()) };
            let now = change.after?;
            match (was.version, now.version) {
                (Some(was), _) if *version >= 0 && was != *version => Some(format!("was at version {was}")),
                (Some(was), Some(now)) if now != was + 1 => Some(format!("went from version {was} to {now}")),
                _ if differ(was.czxid, now.czxid) => Some(format!("{path} was a different znode with the same path")),
                _ => None,
            }
        }
        OpRequest::Delete { version, .. } => match was {
            None => Some("did not exist".into()),
            Some(was) => {
                was.version.filter(|was| *version >= 0 && was != version).map(|was| format!("was at version {was}"))
            }
        },
        _ => None,
    }
}

fn differ<T: PartialEq>(a: Option<T>, b: Option<T>) -> bool {
    matches!((a, b), (Some(a), Some(b)) if a != b)
}

/// Checks a node that a read found.
fn read(case: &Case<'_>, path: &Path, at: usize, stat: &Stat, report: &mut CheckReport) {
    let op = case.ops[at];
    let change = path.last(stat.mzxid).filter(|change| change.zxid == stat.mzxid);
    let wrong = match change {
        None if path.maybes.iter().any(|maybe| maybe.low < stat.mzxid && stat.mzxid < maybe.high) => return,
        None => format!("its mzxid 0x{:x} matches no change of this znode", stat.mzxid),
        Some(change) => match change.after {
            None => format!("it had been deleted by {}", case.ops[change.op]),
            Some(node) if differ(node.version, Some(stat.version)) => {
                format!(
                    "version {}, but {} produced version {:?}",
                    stat.version,
                    case.ops[change.op],
                    node.version.unwrap_or(-1)
                )
            }
            Some(node) if differ(node.czxid, Some(stat.czxid)) => {
                format!("czxid 0x{:x} is not that of {}", stat.czxid, case.ops[change.op])
            }
            Some(_) if stat.mzxid > op.zxid => {
                format!("mzxid 0x{:x} is newer than the zxid of the response", stat.mzxid)
            }
            Some(_) => match path.after(stat.mzxid).filter(|next| next.zxid <= case.seen[at]) {
                Some(next) => format!("mzxid 0x{:x}, though the session had seen {}", stat.mzxid, case.ops[next.op]),
                None => return,
            },
        },
    };
    report.broken(READS, || format!("{op}: {wrong}"));
}

/// Checks an operation that was refused.
fn refusal(case: &Case<'_>, model: &Model<'_>, at: usize, report: &mut CheckReport) {
    let op = case.ops[at];
    let low = if op.request.is_write() { case.low(at) } else { case.seen[at] };
    let request = match &op.request {
        OpRequest::Multi(parts) => {
            let failed = parts.iter().zip(responses(op)).find(|(_, result)| **result == OpResponse::Error(op.err));
            let Some((part, _)) = failed else { return };
            part
        }
        request => request,
    };
    let so = |path: &str, so: &dyn Fn(Option<Node>) -> bool| model.path(path).may_be(low, op.zxid, so);
    let absent = |path: &str| so(path, &|node| node.is_none());
    let (justified, whose) = match (op.err, request) {
        (NO_NODE, OpRequest::Create { path, .. }) => {
            let above = parent(path).unwrap_or("/");
            (absent(above), above)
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
        (NODE_EXISTS, OpRequest::Create { path, .. }) => (so(path, &|node| node.is_some()), path.as_str()),
        (
            BAD_VERSION,
            OpRequest::Set { path, version, .. }
            | OpRequest::Delete { path, version }
            | OpRequest::Check { path, version },
        ) => {
            let other = |node: Option<Node>| node.is_some_and(|node| node.version.is_none_or(|is| is != *version));
            (*version >= 0 && so(path, &other), path.as_str())
        }
        (NOT_EMPTY, OpRequest::Delete { path, .. }) => {
            let mut children = model.children.get(path.as_str()).into_iter().flatten();
            let stray = model.stray.keys().any(|stray| parent(stray) == Some(path));
            (stray || children.any(|child| so(child, &|node| node.is_some())), path.as_str())
        }
        // The request arrived too late and was not executed: a server may response this at any time.
        (SESSION_MOVED, _) => return,
        _ => (false, "/"),
    };
    if !justified {
        let node = model.path(whose);
        let guarantee = if op.request.is_write() { REASON } else { READS };
        report.broken(guarantee, || {
            format!(
                "{op}: no state of {whose} since zxid 0x{low:x} explains this response; {}",
                by(case, node.last(op.zxid))
            )
        });
    }
}

const NO_NODE: i32 = -101;
const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;
const NOT_EMPTY: i32 = -111;
const SESSION_MOVED: i32 = -118;

/// Checks the lists of a node's children. Each list is the state at its pzxid.
fn children(case: &Case<'_>, model: &Model<'_>, path: &str, mut lists: Vec<Listing<'_>>, report: &mut CheckReport) {
    let children = model.children.get(path).map_or(&[][..], Vec::as_slice);
    let mut changes: Vec<(&Change, &str)> = Vec::new();
    for &child in children {
        changes.extend(comings_and_goings(&model.path(child).changes).map(|change| (change, child)));
    }
    changes.sort_by_key(|(change, _)| (change.zxid, change.part));
    lists.sort_by_key(|(_, _, stat)| stat.pzxid);
    let (mut there, mut next) = (BTreeSet::new(), 0);
    for (at, names, stat) in lists {
        let op = case.ops[at];
        while let Some((change, child)) = changes.get(next).filter(|(change, _)| change.zxid <= stat.pzxid) {
            if change.after.is_some() {
                there.insert(*child)
            } else {
                there.remove(child)
            };
            next += 1;
        }
        let listed: BTreeSet<String> = names.iter().map(|name| format!("{path}/{name}")).collect();
        for child in &listed {
            let stray = child.len() > 10 && model.stray.contains_key(&child[..child.len() - 10]);
            if !there.contains(child.as_str()) && !stray && !model.path(child).is_uncertain(stat.pzxid, stat.pzxid) {
                let last = by(case, model.path(child).last(stat.pzxid));
                report.broken(LISTS, || format!("{op}: {child} should not be listed; {last}"));
            }
        }
        for child in there.iter().filter(|child| !listed.contains(**child)) {
            if !model.path(child).is_uncertain(stat.pzxid, stat.pzxid) {
                let last = by(case, model.path(child).last(stat.pzxid));
                report.broken(LISTS, || format!("{op}: {child} is missing; {last}"));
            }
        }
        let late = changes.get(next).filter(|(change, _)| change.zxid <= case.seen[at]);
        if let Some((change, child)) = late {
            report.broken(LISTS, || {
                format!(
                    "{op}: the list is as of zxid 0x{:x}, but the session had seen the change to {child} by {}",
                    stat.pzxid, case.ops[change.op]
                )
            });
        }
        if stat.pzxid > op.zxid {
            report.broken(LISTS, || {
                format!("{op}: the list is as of zxid 0x{:x}, which is newer than the zxid of the response", stat.pzxid)
            });
        }
    }
}

/// Returns the changes that created or deleted a node.
fn comings_and_goings(changes: &[Change]) -> impl Iterator<Item = &Change> {
    let was = |at: usize| at > 0 && changes[at - 1].after.is_some();
    changes.iter().enumerate().filter(move |(at, change)| change.after.is_some() != was(*at)).map(|(_, change)| change)
}
