//! A history, indexed for the checks.

use crate::commands::verify::history::{Entry, Op, OpRequest, OpResponse};
use std::collections::HashMap;

/// A history with the indexes that all checks need.
#[derive(Default)]
pub struct Case<'h> {
    pub entries: &'h [Entry],
    pub ops: Vec<&'h Op>,
    /// Index into `ops` for each entry.
    pub op_of: Vec<usize>,
    /// For each operation, the newest zxid that its session had seen before its response.
    pub seen: Vec<i64>,
    /// The same without responses that do not show the state. A refusal and a sync carry the newest zxid that the
    /// server had applied when it answered, which may be newer than the state that decided them.
    pub shown: Vec<i64>,
    /// For each operation, the newest zxid that any client had seen before the operation was sent, and the operation that
    /// returned it.
    pub floor: Vec<(i64, usize)>,
}

impl<'h> Case<'h> {
    pub fn new(entries: &'h [Entry]) -> Case<'h> {
        let mut case = Case { entries, ..Case::default() };
        let mut newest: HashMap<i64, (i64, i64)> = HashMap::new();
        for entry in entries {
            case.op_of.push(case.ops.len());
            if let Entry::Op(op) = entry {
                let (seen, shown) = newest.entry(op.session).or_default();
                case.seen.push(*seen);
                case.shown.push(*shown);
                if op.returned.is_some() {
                    *seen = op.zxid.max(*seen);
                }
                if op.returned.is_some() && op.shows() {
                    *shown = op.zxid.max(*shown);
                }
                case.ops.push(op);
            }
        }
        case.floor = case.floors();
        case
    }

    pub fn floors(&self) -> Vec<(i64, usize)> {
        let mut returned: Vec<(u64, usize)> =
            (0..self.ops.len()).filter_map(|at| Some((self.ops[at].returned?, at))).collect();
        let mut called: Vec<(u64, usize)> = (0..self.ops.len()).map(|at| (self.ops[at].called, at)).collect();
        returned.sort_unstable();
        called.sort_unstable();
        let (mut floors, mut next, mut newest) = (vec![(0, 0); self.ops.len()], 0, (0, 0));
        for (when, at) in called {
            while next < returned.len() && returned[next].0 < when {
                let before = returned[next].1;
                newest = newest.max((self.ops[before].zxid, before));
                next += 1;
            }
            floors[at] = newest;
        }
        floors
    }

    /// Returns the zxid after which an operation can have taken effect.
    pub fn low(&self, at: usize) -> i64 {
        self.shown[at].max(self.floor[at].0)
    }
}

/// Returns the creates of an operation, with the paths of the new nodes.
pub fn created(op: &Op) -> impl Iterator<Item = (&OpRequest, &str)> {
    op.request.parts().iter().zip(responses(op)).filter_map(|(request, response)| match response {
        OpResponse::Created(path, _) => Some((request, path.as_str())),
        _ => None,
    })
}

/// Returns the responses to the parts of an operation.
pub fn responses(op: &Op) -> &[OpResponse] {
    match &op.response {
        OpResponse::Results(results) => results,
        one => std::slice::from_ref(one),
    }
}
