//! Model of a history: the state of each node over time.

use super::indexed::IndexedHistory;
use super::node_history::{Change, Node, NodeHistory, UncertainChange};
use super::report::CheckReport;
use crate::commands::verify::history::{OpRequest, OpResponse, Stat};
use std::collections::{HashMap, HashSet};

const VALUE_GUARANTEE: &str = "reads return only values that were written";

/// Length of the number that a server appends to the name of a sequential node.
pub const SEQUENCE_DIGITS: usize = 10;

/// The changes of every node, as far as the history reveals them.
pub struct Model<'h> {
    nodes: HashMap<&'h str, NodeHistory>,
    /// Paths of the children that a node had or may have had, except for `unresolved_sequentials`.
    pub children: HashMap<&'h str, Vec<&'h str>>,
    /// Requested paths of the sequential creates that got no response and whose value nobody read, so that their
    /// sequence number is unknown.
    pub unresolved_sequentials: HashSet<&'h str>,
    /// Zxid at which each operation took effect; `None` for reads, errors, and writes without a response whose value
    /// nobody read.
    applied_zxid: Vec<Option<i64>>,
}

impl<'h> Model<'h> {
    /// Builds the model of a history. Adds to `report` the reads of values that no client can have written, and the
    /// number of unacknowledged writes that were read.
    pub fn build(history: &IndexedHistory<'h>, report: &mut CheckReport) -> Model<'h> {
        let applied_zxid =
            history.ops.iter().map(|op| (op.is_ok() && op.request.is_write()).then_some(op.zxid)).collect();
        let mut model = Model {
            nodes: HashMap::new(),
            children: HashMap::new(),
            unresolved_sequentials: HashSet::new(),
            applied_zxid,
        };
        let observed_paths = model.match_reads_to_writes(history, report);
        report.unknown_done = history
            .ops
            .iter()
            .zip(&model.applied_zxid)
            .filter(|(op, zxid)| op.returned.is_none() && zxid.is_some())
            .count() as u64;
        model.add_known_changes(history, &observed_paths);
        model.add_uncertain_changes(history);
        for node_history in model.nodes.values_mut() {
            node_history.changes.sort_by_key(|change| (change.zxid, change.part));
            node_history.fill_in_unacknowledged_sets();
        }
        model.add_session_ends(history);
        let parents: Vec<(&str, &str)> = model.nodes.keys().filter_map(|&path| Some((parent(path)?, path))).collect();
        for (parent, path) in parents {
            model.children.entry(parent).or_default().push(path);
        }
        model
    }

    /// Returns the changes of a path; none if no client ever wrote to it.
    pub fn node_history(&self, path: &str) -> &NodeHistory {
        static EMPTY: NodeHistory = NodeHistory { changes: Vec::new(), uncertain: Vec::new() };
        self.nodes.get(path).unwrap_or(&EMPTY)
    }

    /// Returns the changes of every node, with its path.
    pub fn node_histories(&self) -> impl Iterator<Item = (&'h str, &NodeHistory)> {
        self.nodes.iter().map(|(path, node)| (*path, node))
    }

    /// Finds the write of every value that was read, which proves that the write was applied. For writes without a
    /// response, returns the path at which the value was read, by the write's index.
    fn match_reads_to_writes(
        &mut self,
        history: &IndexedHistory<'h>,
        report: &mut CheckReport,
    ) -> HashMap<usize, &'h str> {
        // Write of each value: the operation, and its part of a multi.
        let mut writers: HashMap<&str, (usize, &'h OpRequest)> = HashMap::new();
        for (index, op) in history.ops.iter().enumerate() {
            for request in op.request.parts() {
                if let OpRequest::Create { data, .. } | OpRequest::Set { data, .. } = request {
                    writers.insert(data, (index, request));
                }
            }
        }
        let mut observed_paths = HashMap::new();
        for op in &history.ops {
            let (OpRequest::Get { path, .. }, OpResponse::Data(data, stat)) = (&op.request, &op.response) else {
                continue;
            };
            let Some((index, request)) = writers.get(data.as_str()) else {
                report.add_violation(VALUE_GUARANTEE, || format!("{op} read {data:?}, which no client wrote"));
                continue;
            };
            let writer = history.ops[*index];
            let is_same_node = match request {
                OpRequest::Create { path: prefix, sequential: true, .. } => {
                    path.strip_prefix(prefix.as_str()).is_some_and(|digits| digits.len() == SEQUENCE_DIGITS)
                }
                OpRequest::Create { path: written, .. } | OpRequest::Set { path: written, .. } => written == path,
                _ => false,
            };
            let violation = if !is_same_node {
                Some("which was written to another znode")
            } else if writer.is_error() {
                Some("whose write was rejected")
            } else if self.applied_zxid[*index].is_some_and(|zxid| zxid != stat.mzxid) {
                Some("which took effect at another zxid")
            } else {
                None
            };
            if let Some(violation) = violation {
                report.add_violation(VALUE_GUARANTEE, || {
                    format!("{op} read {data:?} with mzxid 0x{:x}, {violation}: {writer}", stat.mzxid)
                });
                continue;
            }
            self.applied_zxid[*index] = Some(stat.mzxid);
            if writer.returned.is_none() {
                observed_paths.insert(*index, path.as_str());
                if stat.mzxid <= history.lower_bound(*index) {
                    report.add_violation(VALUE_GUARANTEE, || {
                        format!("{op} read {data:?} with mzxid 0x{:x}, which is older than {writer}", stat.mzxid)
                    });
                }
            }
        }
        observed_paths
    }

    /// Adds the changes that are known to have happened.
    fn add_known_changes(&mut self, history: &IndexedHistory<'h>, observed_paths: &HashMap<usize, &'h str>) {
        for (index, op) in history.ops.iter().enumerate() {
            let Some(zxid) = self.applied_zxid[index] else { continue };
            let responses = op.responses();
            for (part, request) in op.request.parts().iter().enumerate() {
                let (path, after) = match request {
                    OpRequest::Create { path, ephemeral, sequential, .. } => {
                        let path = match responses.get(part) {
                            Some(OpResponse::Created(path, _)) => path,
                            _ if !sequential => path,
                            _ => match observed_paths.get(&index) {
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
                self.nodes.entry(path).or_default().changes.push(Change { zxid, part, op: index, after });
            }
        }
    }

    /// Adds the changes that may have happened.
    fn add_uncertain_changes(&mut self, history: &IndexedHistory<'h>) {
        // Zxid of the session's next acknowledged write, which comes after all its earlier operations.
        let mut next_zxid: HashMap<i64, i64> = HashMap::new();
        for (index, op) in history.ops.iter().enumerate().rev() {
            if op.is_ok() && op.request.is_write() {
                next_zxid.insert(op.session, op.zxid);
            }
            if op.returned.is_some() || !op.request.is_write() || self.applied_zxid[index].is_some() {
                continue;
            }
            let high = next_zxid.get(&op.session).copied().unwrap_or(i64::MAX);
            let candidate = UncertainChange { low: history.lower_bound(index), high };
            for request in op.request.parts() {
                match request {
                    OpRequest::Create { path, sequential: true, .. } => {
                        self.unresolved_sequentials.insert(path.as_str());
                    }
                    OpRequest::Create { path, .. } | OpRequest::Set { path, .. } | OpRequest::Delete { path, .. } => {
                        self.nodes.entry(path).or_default().uncertain.push(candidate);
                    }
                    _ => {}
                }
            }
        }
    }

    /// Adds the removal of ephemeral nodes at the end of their sessions. The zxid is known if the close of the session
    /// was acknowledged.
    fn add_session_ends(&mut self, history: &IndexedHistory<'h>) {
        let (mut close_ops, mut last_zxids) = (HashMap::new(), HashMap::new());
        for (index, op) in history.ops.iter().enumerate() {
            if op.request == OpRequest::Close && op.is_ok() {
                close_ops.insert(op.session, index);
            }
            last_zxids.insert(op.session, history.last_seen_zxid[index].max(op.zxid));
        }
        for node_history in self.nodes.values_mut() {
            let mut removals = Vec::new();
            let unacknowledged = node_history.uncertain.clone();
            for (index, change) in node_history.changes.iter().enumerate() {
                let Some(Node { owner, .. }) = change.after.filter(|node| node.owner != 0) else { continue };
                let next_zxid = node_history.changes.get(index + 1).map_or(i64::MAX, |next| next.zxid);
                let may_be_gone =
                    |zxid: i64| unacknowledged.iter().any(|candidate| candidate.overlaps(change.zxid, zxid));
                match close_ops.get(&owner).map(|&op| (op, history.ops[op].zxid)) {
                    // A write without a response may have deleted the node before the session closed.
                    Some((_, close_zxid)) if close_zxid < next_zxid && may_be_gone(close_zxid) => {
                        node_history
                            .uncertain
                            .push(UncertainChange { low: change.zxid, high: close_zxid.saturating_add(1) });
                    }
                    // The highest part number sorts the removal after every other change at its zxid.
                    Some((op, close_zxid)) if close_zxid < next_zxid => {
                        removals.push(Change { zxid: close_zxid, part: usize::MAX, op, after: None });
                    }
                    Some(_) => {}
                    // The session may have expired at any time after its last response.
                    None => node_history.uncertain.push(UncertainChange {
                        low: last_zxids.get(&owner).copied().unwrap_or(0).max(change.zxid),
                        high: i64::MAX,
                    }),
                }
            }
            node_history.changes.extend(removals);
            node_history.changes.sort_by_key(|change| (change.zxid, change.part));
        }
    }
}

/// Returns the parent of a path; `None` if that is the root, which the model does not track.
pub fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty())
}

fn stat_of(response: &OpResponse) -> Option<&Stat> {
    match response {
        OpResponse::Created(_, stat) => stat.as_ref(),
        OpResponse::Stat(stat) | OpResponse::Data(_, stat) | OpResponse::Children(_, stat) => Some(stat),
        OpResponse::Nothing | OpResponse::Results(_) | OpResponse::Error(_) => None,
    }
}
