//! The state of one node over time, as far as a history reveals it.

/// State of an existing node. A field is `None` if the history does not reveal it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Node {
    pub czxid: Option<i64>,
    /// Data version.
    pub version: Option<i32>,
    /// Session that owns the ephemeral node; 0 for other nodes, or if the owner is unknown.
    pub owner: i64,
}

/// A change that is known to have happened.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub zxid: i64,
    /// Index within a multi.
    pub part: usize,
    /// Index of the operation that caused the change.
    pub op: usize,
    /// State after the change; `None` if the node was deleted.
    pub after: Option<Node>,
}

impl Change {
    /// Returns true if the change created or deleted the node. It does not consult the preceding state, which may be
    /// unknown.
    pub fn is_create_or_delete(&self) -> bool {
        self.after.is_none_or(|node| node.czxid == Some(self.zxid))
    }
}

/// A change that may have happened, at a zxid strictly between `low` and `high`. `i64::MAX` is no upper bound.
#[derive(Clone, Copy, Debug)]
pub struct UncertainChange {
    pub low: i64,
    pub high: i64,
}

impl UncertainChange {
    /// Returns true if the change may have happened after the zxid `after` and no later than `through`.
    pub fn overlaps(&self, after: i64, through: i64) -> bool {
        self.low < through && self.high > after
    }
}

/// Changes of a path over time.
#[derive(Default, Debug)]
pub struct NodeHistory {
    /// Known changes, in order.
    pub changes: Vec<Change>,
    /// Possible changes, unordered.
    pub uncertain: Vec<UncertainChange>,
}

impl NodeHistory {
    /// Completes sets without a response: the node's creation and owner are those of the state before.
    pub fn fill_in_unacknowledged_sets(&mut self) {
        for index in 1..self.changes.len() {
            let (previous, change) = (self.changes[index - 1], self.changes[index]);
            if let (Some(before), Some(after @ Node { czxid: None, .. })) = (previous.after, change.after) {
                // Other writes without a response may have deleted the node and created it again.
                let czxid = if self.is_uncertain(previous.zxid, change.zxid) { None } else { before.czxid };
                self.changes[index].after = Some(Node { czxid, owner: before.owner, ..after });
            }
        }
    }

    /// Returns the number of known changes up to and including a zxid.
    pub fn count_through(&self, zxid: i64) -> usize {
        self.changes.partition_point(|change| change.zxid <= zxid)
    }

    pub fn first_after(&self, zxid: i64) -> Option<&Change> {
        self.changes.get(self.count_through(zxid))
    }

    pub fn last_through(&self, zxid: i64) -> Option<&Change> {
        self.changes[..self.count_through(zxid)].last()
    }

    /// Returns true if the known changes do not determine the node's state from `low` through `high`: an operation with
    /// unknown outcome, or the end of a session, may have changed it since the last known change at or before `low`.
    pub fn is_uncertain(&self, low: i64, high: i64) -> bool {
        let last_known = self.last_through(low).map_or(0, |change| change.zxid);
        self.uncertain.iter().any(|candidate| candidate.overlaps(last_known, high))
    }

    /// Returns true if the condition may have held for the node at some point from `low` through `high`.
    pub fn may_satisfy(&self, low: i64, high: i64, predicate: impl Fn(Option<Node>) -> bool) -> bool {
        let first = self.count_through(low);
        let before = first.checked_sub(1).and_then(|index| self.changes[index].after);
        let mut during = self.changes[first..].iter().take_while(|change| change.zxid <= high);
        predicate(before) || during.any(|change| predicate(change.after)) || self.is_uncertain(low, high)
    }
}
