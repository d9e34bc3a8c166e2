//! Model of a history: the state of each node over time.

use super::case::{Case, responses};
use super::report::CheckReport;
use crate::commands::verify::history::{OpRequest, OpResponse, Stat};
use std::collections::HashMap;

/// Known state of a node.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Node {
    pub czxid: Option<i64>,
    /// Data version.
    pub version: Option<i32>,
    /// Session that owns the ephemeral node; 0 for others.
    pub owner: i64,
}

/// A change that is known to have happened.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub zxid: i64,
    /// Index within a multi.
    pub part: usize,
    pub op: usize,
    pub after: Option<Node>,
}

impl Change {
    /// Returns true if the change created or deleted the node. The state before may be unknown, but not that a create or delete
    /// was done.
    pub fn is_of_existence(&self) -> bool {
        self.after.is_none_or(|node| node.czxid == Some(self.zxid))
    }
}

/// A change that may have happened or not.
#[derive(Clone, Copy, Debug)]
pub struct UncertainChange {
    pub low: i64,
    pub high: i64,
}

/// Changes of a path over time.
#[derive(Default, Debug)]
pub struct Path {
    /// Known changes, in order.
    pub changes: Vec<Change>,
    /// Possible changes, unordered.
    pub maybes: Vec<UncertainChange>,
}

impl Path {
    /// Completes sets without a response: the node's creation and owner are those of the state before.
    fn inherit(&mut self) {
        for at in 1..self.changes.len() {
            let (previous, change) = (self.changes[at - 1], self.changes[at]);
            if let (Some(before), Some(after @ Node { czxid: None, .. })) = (previous.after, change.after) {
                // Other writes without a response may have deleted the node and created it again.
                let czxid = before.czxid.filter(|_| !self.is_uncertain(previous.zxid, change.zxid));
                self.changes[at].after = Some(Node { czxid, owner: before.owner, ..after });
            }
        }
    }

    /// Returns the number of changes up to a zxid.
    pub fn until(&self, zxid: i64) -> usize {
        self.changes.partition_point(|change| change.zxid <= zxid)
    }

    pub fn after(&self, zxid: i64) -> Option<&Change> {
        self.changes.get(self.until(zxid))
    }

    pub fn last(&self, zxid: i64) -> Option<&Change> {
        self.changes[..self.until(zxid)].last()
    }

    /// Returns true if an unknown operation may have changed the node between the last known change before `low`, and `high`.
    pub fn is_uncertain(&self, low: i64, high: i64) -> bool {
        let known = self.last(low).map_or(0, |change| change.zxid);
        self.maybes.iter().any(|maybe| maybe.low < high && maybe.high > known)
    }

    /// Returns true if the condition may have held for the node at some point from `low` through `high`.
    pub fn may_be(&self, low: i64, high: i64, so: impl Fn(Option<Node>) -> bool) -> bool {
        let first = self.until(low);
        let before = first.checked_sub(1).and_then(|at| self.changes[at].after);
        let during = self.changes[first..].iter().take_while(|change| change.zxid <= high);
        so(before) || during.into_iter().any(|change| so(change.after)) || self.is_uncertain(low, high)
    }
}

pub struct Model<'h> {
    paths: HashMap<&'h str, Path>,
    /// Paths of all nodes that ever existed under a node.
    pub children: HashMap<&'h str, Vec<&'h str>>,
    /// Sequential creates without a response, by the requested path.
    pub stray: HashMap<&'h str, usize>,
    /// Zxid at which each operation took effect; `None` for reads, refusals and unknown outcomes.
    effect: Vec<Option<i64>>,
}

impl<'h> Model<'h> {
    /// Builds the model of a history. Values that no client can have written are violations.
    pub fn new(case: &Case<'h>, report: &mut CheckReport) -> Model<'h> {
        let effect = case.ops.iter().map(|op| (op.is_done() && op.request.is_write()).then_some(op.zxid)).collect();
        let mut model = Model { paths: HashMap::new(), children: HashMap::new(), stray: HashMap::new(), effect };
        let found = model.evidence(case, report);
        report.unknown_done =
            case.ops.iter().zip(&model.effect).filter(|(op, at)| op.returned.is_none() && at.is_some()).count() as u64;
        model.known(case, &found);
        model.unknown(case, &found);
        for path in model.paths.values_mut() {
            path.changes.sort_by_key(|change| (change.zxid, change.part));
            path.inherit();
        }
        model.endings(case);
        let parents: Vec<(&str, &str)> = model.paths.keys().filter_map(|&path| Some((parent(path)?, path))).collect();
        for (parent, path) in parents {
            model.children.entry(parent).or_default().push(path);
        }
        model
    }

    /// Returns the changes of a path; none if no client ever wrote to it.
    pub fn path(&self, path: &str) -> &Path {
        static NEVER: Path = Path { changes: Vec::new(), maybes: Vec::new() };
        self.paths.get(path).unwrap_or(&NEVER)
    }

    pub fn paths(&self) -> impl Iterator<Item = (&'h str, &Path)> {
        self.paths.iter().map(|(path, over_time)| (*path, over_time))
    }

    /// Finds the write of every value that was read. Returns the paths of sequential nodes that were found in this way.
    fn evidence(&mut self, case: &Case<'h>, report: &mut CheckReport) -> HashMap<usize, &'h str> {
        // Write of each value: the operation, and its part of a multi.
        let mut writers: HashMap<&str, (usize, &'h OpRequest)> = HashMap::new();
        for (at, op) in case.ops.iter().enumerate() {
            for request in op.request.parts() {
                if let OpRequest::Create { data, .. } | OpRequest::Set { data, .. } = request {
                    writers.insert(data, (at, request));
                }
            }
        }
        let mut found = HashMap::new();
        for op in &case.ops {
            let (OpRequest::Get { path, .. }, OpResponse::Data(data, stat)) = (&op.request, &op.response) else {
                continue;
            };
            let Some((at, request)) = writers.get(data.as_str()) else {
                report.broken("what is read was written", || format!("{op} read {data:?}, which no client wrote"));
                continue;
            };
            let writer = case.ops[*at];
            let fits = match request {
                OpRequest::Create { path: prefix, sequential: true, .. } => {
                    path.strip_prefix(prefix.as_str()).is_some_and(|digits| digits.len() == 10)
                }
                OpRequest::Create { path: written, .. } | OpRequest::Set { path: written, .. } => written == path,
                _ => false,
            };
            let wrong = if !fits {
                Some("which was written to another znode")
            } else if writer.is_refused() {
                Some("whose write was rejected")
            } else if self.effect[*at].is_some_and(|zxid| zxid != stat.mzxid) {
                Some("which took effect at another zxid")
            } else {
                None
            };
            if let Some(wrong) = wrong {
                report.broken("what is read was written", || {
                    format!("{op} read {data:?} with mzxid 0x{:x}, {wrong}: {writer}", stat.mzxid)
                });
                continue;
            }
            self.effect[*at] = Some(stat.mzxid);
            if writer.returned.is_none() {
                found.insert(*at, path.as_str());
                if stat.mzxid <= case.low(*at) {
                    report.broken("what is read was written", || {
                        format!("{op} read {data:?} with mzxid 0x{:x}, which is older than {writer}", stat.mzxid)
                    });
                }
            }
        }
        found
    }

    /// Adds the changes that are known to have happened.
    fn known(&mut self, case: &Case<'h>, found: &HashMap<usize, &'h str>) {
        for (at, op) in case.ops.iter().enumerate() {
            let Some(zxid) = self.effect[at] else { continue };
            let responses = responses(op);
            for (part, request) in op.request.parts().iter().enumerate() {
                let (path, after) = match request {
                    OpRequest::Create { path, ephemeral, sequential, .. } => {
                        let path = match responses.get(part) {
                            Some(OpResponse::Created(path, _)) => path,
                            _ if !sequential => path,
                            _ => match found.get(&at) {
                                Some(path) => *path,
                                None => continue,
                            },
                        };
                        let owner = if *ephemeral { op.session } else { 0 };
                        (path, Some(Node { czxid: Some(zxid), version: Some(0), owner }))
                    }
                    OpRequest::Set { path, .. } => {
                        let stat = responses.get(part).and_then(stat_of);
                        let (czxid, version) = (stat.map(|stat| stat.czxid), stat.map(|stat| stat.version));
                        (path.as_str(), Some(Node { czxid, version, owner: stat.map_or(0, |stat| stat.owner) }))
                    }
                    OpRequest::Delete { path, .. } => (path.as_str(), None),
                    _ => continue,
                };
                self.paths.entry(path).or_default().changes.push(Change { zxid, part, op: at, after });
            }
        }
    }

    /// Adds the changes that may have happened.
    fn unknown(&mut self, case: &Case<'h>, found: &HashMap<usize, &'h str>) {
        // Zxid of the session's next acknowledged write, which comes after all its earlier operations.
        let mut next: HashMap<i64, i64> = HashMap::new();
        for (at, op) in case.ops.iter().enumerate().rev() {
            if op.is_done() && op.request.is_write() {
                next.insert(op.session, op.zxid);
            }
            if op.returned.is_some() || !op.request.is_write() || self.effect[at].is_some() {
                continue;
            }
            let high = next.get(&op.session).copied().unwrap_or(i64::MAX);
            let maybe = UncertainChange { low: case.low(at), high };
            for request in op.request.parts() {
                match request {
                    OpRequest::Create { path, sequential: true, .. } if !found.contains_key(&at) => {
                        self.stray.insert(path, at);
                    }
                    OpRequest::Create { path, .. } | OpRequest::Set { path, .. } | OpRequest::Delete { path, .. } => {
                        self.paths.entry(path).or_default().maybes.push(maybe);
                    }
                    _ => {}
                }
            }
        }
    }

    /// Adds the removal of ephemeral nodes at the end of their sessions. The zxid is known if the session was closed.
    fn endings(&mut self, case: &Case<'h>) {
        let (mut closed, mut newest) = (HashMap::new(), HashMap::new());
        for (at, op) in case.ops.iter().enumerate() {
            if op.request == OpRequest::Close && op.is_done() {
                closed.insert(op.session, at);
            }
            newest.insert(op.session, case.seen[at].max(op.zxid));
        }
        for path in self.paths.values_mut() {
            let (mut endings, lost) = (Vec::new(), path.maybes.clone());
            for (at, change) in path.changes.iter().enumerate() {
                let Some(Node { owner, .. }) = change.after.filter(|node| node.owner != 0) else { continue };
                let next = path.changes.get(at + 1).map_or(i64::MAX, |next| next.zxid);
                let may_be_gone = |by: i64| lost.iter().any(|maybe| maybe.low < by && maybe.high > change.zxid);
                match closed.get(&owner).map(|&op| (op, case.ops[op].zxid)) {
                    Some((_, end)) if end < next && may_be_gone(end) => {
                        path.maybes.push(UncertainChange { low: change.zxid, high: end.saturating_add(1) });
                    }
                    // No multi has this part: closing is the last change at its zxid.
                    Some((op, end)) if end < next => {
                        endings.push(Change { zxid: end, part: usize::MAX, op, after: None });
                    }
                    Some(_) => {}
                    None => path.maybes.push(UncertainChange {
                        low: newest.get(&owner).copied().unwrap_or(0).max(change.zxid),
                        high: i64::MAX,
                    }),
                }
            }
            path.changes.extend(endings);
            path.changes.sort_by_key(|change| (change.zxid, change.part));
        }
    }
}

pub fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty())
}

pub fn stat_of(response: &OpResponse) -> Option<&Stat> {
    match response {
        OpResponse::Created(_, stat) => stat.as_ref(),
        OpResponse::Stat(stat) | OpResponse::Data(_, stat) | OpResponse::Children(_, stat) => Some(stat),
        OpResponse::Nothing | OpResponse::Results(_) | OpResponse::Error(_) => None,
    }
}
