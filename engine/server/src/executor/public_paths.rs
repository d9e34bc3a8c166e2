//! Paths that any client may see: without the names of nodes that only some clients may list.

use ringkeeper_core::listing::path_work;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{Budget, Work};
use std::collections::BTreeMap;

/// Levels and bytes of a path that are checked. The rest is hidden.
const MAX_LEVELS: usize = 64;
const MAX_BYTES: usize = 4 << 10;

/// Public part of each path, by path.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PublicPaths(BTreeMap<String, String>);

impl FromIterator<(String, String)> for PublicPaths {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(entries: I) -> PublicPaths {
        PublicPaths(entries.into_iter().collect())
    }
}

impl PublicPaths {
    /// Returns a path with its public part.
    pub(crate) fn entry(tree: &Tree, path: String, budget: &mut Budget) -> (String, String) {
        // Each level costs a lookup of all levels above it.
        let slashes = path.bytes().enumerate().take(MAX_BYTES).filter(|(_, byte)| *byte == b'/');
        let (levels, last_slash) = slashes.take(MAX_LEVELS + 1).fold((0, 0), |(levels, _), (at, _)| (levels + 1, at));
        let checked = if levels > MAX_LEVELS || path.len() > MAX_BYTES { &path[..last_slash] } else { &*path };
        budget.charge(levels as Work * path_work(checked));
        let public = tree.public_part(checked);
        // A slash at the end says that the path was cut: no node has such a path.
        let below = if public == path || public == "/" { "" } else { "/" };
        let public = format!("{public}{below}");
        (path, public)
    }

    pub(crate) fn of(&self, path: &str) -> &str {
        self.0.get(path).map_or("/", String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::acl::{Acl, perms};
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::tree::{Builder, NodeState};

    #[test]
    fn names_below_a_closed_node_are_left_out() {
        let mut builder = Builder::default();
        let [everybody, somebody] =
            [Acl::open(), Acl::new(perms::ALL, "digest", "u:hash")].map(|entry| builder.list(&[entry]));
        let mut add =
            |parent, name, acl| builder.node(parent, &NodeState { name, acl, ..NodeState::default() }).unwrap();
        let root = add(0, "", everybody);
        let closed = add(root, "closed", somebody);
        let customer = add(closed, "customer", everybody);
        add(customer, "order", everybody);
        let open = add(root, "open", everybody);
        add(open, "node", everybody);
        (0..100).fold(root, |parent, _| add(parent, "d", everybody));
        let tree = builder.finish(Zxid(1)).unwrap();
        let (deep, long) = ("/d".repeat(100), format!("/open/{}", "n".repeat(MAX_BYTES)));
        let cut = "/d".repeat(MAX_LEVELS) + "/";
        let shown = [
            ("/", "/"),
            ("/closed", "/closed"),
            ("/closed/customer", "/closed/"),
            ("/closed/customer/order", "/closed/"),
            ("/open/node", "/open/node"),
            ("/open/gone/below", "/open/gone/"),
            (&deep, &cut),
            (&long, "/open/"),
        ];
        let entry = |(path, _): &(&str, &str)| PublicPaths::entry(&tree, (*path).to_owned(), &mut Budget::default());
        let paths: PublicPaths = shown.iter().map(entry).collect();
        shown.iter().for_each(|(path, public)| assert_eq!(paths.of(path), *public));
        assert_eq!(paths.of("/never/told"), "/");
    }
}
