//! A history, indexed for the checks.

use super::node_history::Change;
use crate::commands::verify::history::{Entry, Op};
use std::collections::HashMap;

/// A history with the indexes that all checks need.
#[derive(Default)]
pub struct IndexedHistory<'h> {
    pub entries: &'h [Entry],
    pub ops: Vec<&'h Op>,
    /// For each entry, the number of operations before it. For an operation, that is its index into `ops`.
    pub op_index: Vec<usize>,
    /// For each operation, the newest zxid that its session had seen before its response.
    pub last_seen_zxid: Vec<i64>,
    /// Like `last_seen_zxid`, but only from responses that reveal state. A failed write, a sync and `setWatches` carry
    /// the newest zxid that the server had applied when it responded, which may be newer than the state that decided
    /// them.
    pub last_state_zxid: Vec<i64>,
    /// The real-time floor of each operation.
    pub floor: Vec<Floor>,
}

/// The newest zxid that any client had seen before an operation was sent.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Floor {
    pub zxid: i64,
    /// Index of the operation that returned it.
    pub op: usize,
}

impl<'h> IndexedHistory<'h> {
    pub fn new(entries: &'h [Entry]) -> IndexedHistory<'h> {
        let mut history = IndexedHistory { entries, ..IndexedHistory::default() };
        let mut seen_by_session: HashMap<i64, i64> = HashMap::new();
        let mut state_by_session: HashMap<i64, i64> = HashMap::new();
        for entry in entries {
            history.op_index.push(history.ops.len());
            if let Entry::Op(op) = entry {
                let last_seen_zxid = seen_by_session.entry(op.session).or_default();
                let last_state_zxid = state_by_session.entry(op.session).or_default();
                history.last_seen_zxid.push(*last_seen_zxid);
                history.last_state_zxid.push(*last_state_zxid);
                if op.returned.is_some() {
                    *last_seen_zxid = op.zxid.max(*last_seen_zxid);
                }
                if op.returned.is_some() && op.reveals_state() {
                    *last_state_zxid = op.zxid.max(*last_state_zxid);
                }
                history.ops.push(op);
            }
        }
        history.floor = history.compute_floors();
        history
    }

    /// Sweeps over the calls in time order, and tracks the newest zxid of the responses that preceded each.
    fn compute_floors(&self) -> Vec<Floor> {
        let mut returned: Vec<(u64, usize)> =
            (0..self.ops.len()).filter_map(|index| Some((self.ops[index].returned?, index))).collect();
        let mut called: Vec<(u64, usize)> = (0..self.ops.len()).map(|index| (self.ops[index].called, index)).collect();
        returned.sort_unstable();
        called.sort_unstable();
        let mut floors = vec![Floor::default(); self.ops.len()];
        let mut newest = Floor::default();
        let mut responses = returned.into_iter().peekable();
        for (called_at, index) in called {
            while let Some((_, earlier)) = responses.next_if(|&(returned_at, _)| returned_at < called_at) {
                newest = newest.max(Floor { zxid: self.ops[earlier].zxid, op: earlier });
            }
            floors[index] = newest;
        }
        floors
    }

    /// Describes the change that preceded a violation, for its message.
    pub fn describe_previous(&self, change: Option<&Change>) -> String {
        change.map_or("it had no earlier change".into(), |change| {
            format!("the previous change was {}", self.ops[change.op])
        })
    }

    /// Returns the zxid after which an operation can have taken effect.
    pub fn lower_bound(&self, index: usize) -> i64 {
        self.last_state_zxid[index].max(self.floor[index].zxid)
    }
}
