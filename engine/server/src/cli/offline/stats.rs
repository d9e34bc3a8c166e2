//! Statistics about a tree, for `ringkeeper snapshot summary`.

use super::tree::{client_path, count_by_kind};
use ringkeeper_core::tree::Tree;
use ringkeeper_zookeeper::nodes;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Number of nodes and bytes in a subtree, its root included.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct SubtreeSize {
    pub(super) nodes: u64,
    /// Bytes of paths and data.
    pub(super) bytes: u64,
}

/// A znode, and the value by which it is ranked: data length, number of children, or depth.
#[derive(PartialEq, Eq, Default, Debug)]
pub(super) struct RankedNode {
    pub(super) value: u64,
    pub(super) path: String,
}

/// Statistics about a tree: its largest parts, and the number of nodes of each kind.
#[derive(Default)]
pub(super) struct TreeStats {
    /// Subtrees by the path of their root, down to a given depth.
    pub(super) subtrees: BTreeMap<String, SubtreeSize>,
    /// Number of znodes of each kind.
    pub(super) kinds: BTreeMap<&'static str, u64>,
    /// The nodes with the most data, the largest first.
    pub(super) largest: Vec<RankedNode>,
    /// The nodes with the most children, the widest first.
    pub(super) widest: Vec<RankedNode>,
    /// Depth of the deepest node, and its path.
    pub(super) deepest: RankedNode,
}

impl TreeStats {
    /// Examines all nodes. Subtrees are counted if their root is at most `depth` levels deep; each list keeps `top`
    /// entries.
    pub(super) fn collect(tree: &Tree, depth: usize, top: usize) -> TreeStats {
        let mut stats = TreeStats { kinds: count_by_kind(tree), ..TreeStats::default() };
        for (path, node) in nodes(tree) {
            let (data_bytes, children) = (node.data().map_or(0, <[u8]>::len) as u64, u64::from(node.child_count()));
            let level = path.matches('/').count() as u64;
            for end in prefix_lengths(&path).take(depth + 1) {
                let size = stats.subtrees.entry(client_path(&path[..end]).to_owned()).or_default();
                size.nodes += 1;
                size.bytes += path.len() as u64 + data_bytes;
            }
            insert_ranked(&mut stats.largest, top, data_bytes, &path);
            insert_ranked(&mut stats.widest, top, children, &path);
            if level > stats.deepest.value {
                stats.deepest = RankedNode { value: level, path };
            }
        }
        stats
    }

    /// Returns the subtrees with the most bytes, largest first, without the whole tree.
    pub(super) fn largest_subtrees(&self, top: usize) -> Vec<(&str, SubtreeSize)> {
        let mut all: Vec<_> =
            self.subtrees.iter().filter(|(path, _)| *path != "/").map(|(path, size)| (path.as_str(), *size)).collect();
        all.sort_by(|(a_path, a), (b_path, b)| (b.bytes, a_path).cmp(&(a.bytes, b_path)));
        all.truncate(top);
        all
    }

    pub(super) fn to_json(&self, top: usize) -> Value {
        let subtrees: Vec<Value> = (self.largest_subtrees(top).into_iter())
            .map(|(path, size)| json!({"path": path, "nodes": size.nodes, "bytes": size.bytes}))
            .collect();
        let ranking_json = |list: &[RankedNode], name: &str| -> Vec<Value> {
            list.iter().map(|RankedNode { value, path }| json!({"path": path, name: value})).collect()
        };
        json!({
            "kinds": self.kinds,
            "largest_subtrees": subtrees,
            "largest_nodes": ranking_json(&self.largest, "length"),
            "widest_nodes": ranking_json(&self.widest, "children"),
            "deepest": {"depth": self.deepest.value, "path": client_path(&self.deepest.path)},
        })
    }
}

/// Returns the end of each ancestor's path within this path, the root's first, then the end of the path itself.
fn prefix_lengths(path: &str) -> impl Iterator<Item = usize> {
    path.match_indices('/').map(|(end, _)| end).chain(std::iter::once(path.len()))
}

/// Inserts a node into a list of the `top` largest; among equal ones the first are kept. The value 0 is skipped.
fn insert_ranked(list: &mut Vec<RankedNode>, top: usize, value: u64, path: &str) {
    let rank = list.partition_point(|other| other.value >= value);
    if value > 0 && rank < top {
        list.insert(rank, RankedNode { value, path: client_path(path).to_owned() });
        list.truncate(top);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::tree::{Builder, NodeState};

    fn tree() -> Tree {
        let state =
            |name, data| NodeState { name, data: Some(data), czxid: 1, mzxid: 1, pzxid: 1, ..NodeState::default() };
        let mut builder = Builder::default();
        let root = builder.node(0, &state("", b"")).unwrap();
        let a = builder.node(root, &state("a", b"12345")).unwrap();
        builder.node(root, &state("ab", b"1")).unwrap();
        let below = builder.node(a, &state("b", b"123")).unwrap();
        builder.node(below, &NodeState { owner: i64::MIN, ..state("c", b"") }).unwrap();
        builder.finish(Zxid(9)).unwrap()
    }

    #[test]
    fn stats_summarize_a_tree_by_subtree() {
        let stats = TreeStats::collect(&tree(), 2, 2);
        let size = |nodes, bytes| SubtreeSize { nodes, bytes };
        let expected = [("/a", size(3, 2 + 5 + 4 + 3 + 6)), ("/a/b", size(2, 4 + 3 + 6)), ("/ab", size(1, 3 + 1))];
        assert_eq!(stats.largest_subtrees(9), expected);
        assert_eq!(stats.subtrees["/"].nodes, 5);
        assert_eq!(stats.kinds, BTreeMap::from([("persistent", 4), ("container", 1)]));
        let ranked = |value, path: &str| RankedNode { value, path: path.to_owned() };
        assert_eq!(stats.largest, [ranked(5, "/a"), ranked(3, "/a/b")]);
        assert_eq!(stats.widest, [ranked(2, "/"), ranked(1, "/a")]);
        assert_eq!(stats.deepest, ranked(3, "/a/b/c"));
    }
}
