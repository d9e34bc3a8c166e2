//! Checks whether servers that keep ZooKeeper's guarantees could have produced a history. Pure: a history in,
//! violations out.
//!
//! Zxids and versions give the order, so there is no search: each check goes through the history once, or uses
//! bisection. An operation without a response may or may not have been applied. It counts as applied if a client saw
//! the value that it wrote; otherwise nothing is concluded about its node for as long as it may have taken effect.
//!
//! | Guarantee | Where |
//! |---|---|
//! | zxids of a session never decrease, and its writes take effect in the order in which they were sent | [`order`] |
//! | a write has a unique zxid, above all that any client had seen before it was sent | [`order`] |
//! | after a sync, no response is older than what any client had seen before | [`order`] |
//! | sequence numbers increase | [`order`] |
//! | every write and every error is consistent with the preceding state | [`states`] |
//! | a read returns a state between what the session has seen and the zxid of the response | [`states`] |
//! | lists of children have all nodes that were created and not deleted | [`children`] |
//! | ephemeral nodes exist until their session ends, and not after | [`states`], [`order`] |
//! | a watch fires once, only for a matching change, and before its session sees a newer state | [`watches`] |
//!
//! Lost writes are found by later operations on their nodes, including the reads of all nodes at the end of a history.

mod children;
mod indexed;
mod model;
mod node_history;
mod order;
pub mod report;
mod states;
#[cfg(test)]
mod tests;
mod watches;

use crate::commands::verify::history::Entry;
use indexed::IndexedHistory;
use report::CheckReport;

/// Checks a history. With `strict_sync`, a `sync()` must catch up with everything that any client had seen before it.
/// ZooKeeper does not guarantee that.
pub fn check_history(entries: &[Entry], strict_sync: bool) -> CheckReport {
    let history = IndexedHistory::new(entries);
    let mut report = CheckReport::default();
    let mut sessions = std::collections::BTreeSet::new();
    for entry in entries {
        match entry {
            Entry::Op(op) if op.is_ok() => report.done += 1,
            Entry::Op(op) if op.is_error() => report.refused += 1,
            Entry::Op(_) => report.unknown += 1,
            Entry::Event { .. } => report.events += 1,
            Entry::Session { session, .. } => {
                sessions.insert(*session);
            }
            Entry::Lost { .. } | Entry::Expired { .. } => {}
        }
    }
    report.sessions = sessions.len() as u64;
    order::check(&history, strict_sync, &mut report);
    let model = model::Model::build(&history, &mut report);
    states::check(&history, &model, &mut report);
    watches::check(&history, &model, &mut report);
    report
}
