//! Checks that lists of children have exactly the nodes that were created and not deleted.

use super::indexed::IndexedHistory;
use super::model::{Model, SEQUENCE_DIGITS};
use super::node_history::Change;
use super::report::CheckReport;
use crate::commands::verify::history::Stat;
use std::collections::BTreeSet;

const CHILDREN_GUARANTEE: &str = "child lists match the preceding creates and deletes";

/// A response to `getChildren`.
pub struct Listing<'h> {
    /// Index of the operation.
    pub index: usize,
    pub names: &'h [String],
    pub stat: &'h Stat,
}

/// Checks the lists of a node's children. Each list is the state at its pzxid.
pub fn check_child_lists(
    history: &IndexedHistory<'_>,
    model: &Model<'_>,
    path: &str,
    mut lists: Vec<Listing<'_>>,
    report: &mut CheckReport,
) {
    let children = model.children.get(path).map_or(&[][..], Vec::as_slice);
    let mut changes: Vec<(&Change, &str)> = Vec::new();
    for &child in children {
        changes.extend(creates_and_deletes(&model.node_history(child).changes).map(|change| (change, child)));
    }
    changes.sort_by_key(|(change, _)| (change.zxid, change.part));
    lists.sort_by_key(|listing| listing.stat.pzxid);
    let mut existing = BTreeSet::new();
    let mut next_change = 0;
    for Listing { index, names, stat } in lists {
        let op = history.ops[index];
        while let Some((change, child)) = changes.get(next_change).filter(|(change, _)| change.zxid <= stat.pzxid) {
            if change.after.is_some() {
                existing.insert(*child);
            } else {
                existing.remove(child);
            }
            next_change += 1;
        }
        let listed: BTreeSet<String> = names.iter().map(|name| format!("{path}/{name}")).collect();
        for child in &listed {
            // A sequential create without a response may have created this child.
            let unresolved =
                sequential_prefix(child).is_some_and(|prefix| model.unresolved_sequentials.contains(prefix));
            if !existing.contains(child.as_str())
                && !unresolved
                && !model.node_history(child).is_uncertain(stat.pzxid, stat.pzxid)
            {
                let cause = history.describe_previous(model.node_history(child).last_through(stat.pzxid));
                report.add_violation(CHILDREN_GUARANTEE, || format!("{op}: {child} should not be listed; {cause}"));
            }
        }
        for child in existing.iter().filter(|child| !listed.contains(**child)) {
            if !model.node_history(child).is_uncertain(stat.pzxid, stat.pzxid) {
                let cause = history.describe_previous(model.node_history(child).last_through(stat.pzxid));
                report.add_violation(CHILDREN_GUARANTEE, || format!("{op}: {child} is missing; {cause}"));
            }
        }
        let missed = changes.get(next_change).filter(|(change, _)| change.zxid <= history.last_seen_zxid[index]);
        if let Some((change, child)) = missed {
            report.add_violation(CHILDREN_GUARANTEE, || {
                format!(
                    "{op}: the list is as of zxid 0x{:x}, but the session had seen the change to {child} by {}",
                    stat.pzxid, history.ops[change.op]
                )
            });
        }
        if stat.pzxid > op.zxid {
            report.add_violation(CHILDREN_GUARANTEE, || {
                format!("{op}: the list is as of zxid 0x{:x}, which is newer than the zxid of the response", stat.pzxid)
            });
        }
    }
}

/// Returns the path that a sequential create of this node would have requested. `None` if the path is too short, or
/// the sequence number would begin inside a multi-byte character.
fn sequential_prefix(path: &str) -> Option<&str> {
    path.get(..path.len().checked_sub(SEQUENCE_DIGITS)?).filter(|prefix| !prefix.is_empty())
}

/// Returns the changes that created or deleted a node.
fn creates_and_deletes(changes: &[Change]) -> impl Iterator<Item = &Change> {
    let existed_before = |index: usize| index > 0 && changes[index - 1].after.is_some();
    changes
        .iter()
        .enumerate()
        .filter(move |(index, change)| change.after.is_some() != existed_before(*index))
        .map(|(_, change)| change)
}
