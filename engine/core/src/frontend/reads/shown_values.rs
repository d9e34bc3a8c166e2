//! The values that overtaken long reads will show. Such a read may wait for its client for long, and the history would
//! soon overflow if it kept all values that are replaced meanwhile.

use crate::jute::clickhouse::{ListChildren, Part, read_parts};
use crate::jute::{OpCode, Request};
use crate::tree::{CONFIG_PATH, NodeId, View};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Values {
    Of(NodeId),
    OfChildren(NodeId),
}

/// Returns the values that a valid read shows in a state.
pub(super) fn values_of(op: OpCode, body: &[u8], view: View<'_>) -> Vec<Values> {
    let of_single = |request: Request<'_>| match request {
        Request::GetData { path, .. } => Some(Values::Of(view.get(&path)?.id())),
        Request::ListChildren(ListChildren { path, with: Some(with), .. }) if with.data => {
            Some(Values::OfChildren(view.get(&path)?.id()))
        }
        _ => None,
    };
    // ClickHouse Keeper's `/keeper/config` is made from it.
    let members = view.get(CONFIG_PATH).map(|node| Values::Of(node.id()));
    if op == OpCode::MultiRead {
        // ClickHouse Keeper's form includes ZooKeeper's.
        let parts = read_parts(body);
        parts
            .iter()
            .flat_map(|parts| parts.iter())
            .filter_map(|Part(request)| of_single(request))
            .chain(members)
            .collect()
    } else {
        Request::decode(op.wire(), body).ok().and_then(of_single).into_iter().chain(members).collect()
    }
}

/// The values of all reads, each with the number of reads that show it.
#[derive(Debug, Default)]
pub(super) struct ShownValues(BTreeMap<Values, usize>);

impl ShownValues {
    pub(super) fn add(&mut self, all: &[Values]) {
        all.iter().for_each(|values| *self.0.entry(*values).or_default() += 1);
    }

    pub(super) fn remove(&mut self, all: &[Values]) {
        for values in all {
            if let Some(reads @ 2..) = self.0.remove(values) {
                self.0.insert(*values, reads - 1);
            }
        }
    }

    pub(super) fn contains(&self, node: NodeId, parent: NodeId) -> bool {
        self.0.contains_key(&Values::Of(node)) || self.0.contains_key(&Values::OfChildren(parent))
    }
}
