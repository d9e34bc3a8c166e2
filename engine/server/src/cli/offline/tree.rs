//! Describes a data tree in the output of a command.

use ringkeeper_core::tree::Tree;
use ringkeeper_offline::describe;
use ringkeeper_zookeeper as files;
use ringkeeper_zookeeper::nodes;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Returns the fields that describe a tree in a command's result.
pub(in crate::cli) fn tree_summary(tree: &Tree) -> Value {
    let kinds = count_by_kind(tree);
    let count = |kind| kinds.get(kind).copied().unwrap_or(0);
    json!({
        "zxid": tree.last_zxid().to_string(),
        "nodes": tree.node_count(),
        "bytes_of_paths_and_data": tree.approximate_data_size(),
        "ephemeral_nodes": tree.ephemeral_count(),
        "containers": count("container"),
        "ttl_nodes": count("ttl"),
        "sessions": tree.session_count(),
        "digest": format!("{:016x}", tree.digest()),
        "zookeeper_digest": format!("{:x}", files::tree_digest(tree).value),
    })
}

/// Counts the znodes of each kind. The keys are the names from `describe::kind`; kinds that do not occur are absent.
pub(in crate::cli) fn count_by_kind(tree: &Tree) -> BTreeMap<&'static str, u64> {
    let mut kinds = BTreeMap::new();
    nodes(tree).for_each(|(_, node)| *kinds.entry(describe::kind(Some(node.kind())).0).or_default() += 1);
    kinds
}

/// Returns a path as clients write it: when a tree is traversed, the path of the root is empty.
pub(in crate::cli) fn client_path(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}
