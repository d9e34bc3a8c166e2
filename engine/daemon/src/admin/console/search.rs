//! Searches znodes by path. The tree is read in slices of a few thousand znodes, so that clients are hardly delayed.

use super::tree::{self, visible};
use super::{ConsoleRequest, JsonResult};
use crate::admin::context::StatusError;
use crate::admin::rejection::lock_or_reject;
use ringkeeper_core::acl::Id;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::tree::{ChildCursor, ListedChild, Tree};
use ringkeeper_core::work::Budget;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Maximum number of paths in a response.
const MAX_RESULTS: usize = 200;
/// After this time, a search returns what it has found so far.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Children of one znode, or some of them.
struct Siblings {
    parent: String,
    children: Vec<ListedChild>,
}

/// Stack of znodes whose children are still to be listed, each with the position at which its listing continues.
type Parents = Vec<(String, ChildCursor)>;

pub(super) fn handle(call: &ConsoleRequest<'_>) -> JsonResult {
    let identities = call.reader_identities()?;
    tree::require_tree(call)?;
    let _guard = lock_or_reject(&call.context.console.searching, "another search is in progress: try again")?;
    let started_at = Instant::now();
    let needle = call.argument("text").to_lowercase();
    let mut parents = vec![("/".to_owned(), ChildCursor::default())];
    let (mut found, mut visited) = (BTreeSet::new(), 0usize);
    while !parents.is_empty() && found.len() < MAX_RESULTS && started_at.elapsed() < SEARCH_TIMEOUT {
        let (rest, identities) = (std::mem::take(&mut parents), identities.clone());
        let read = call
            .reader("console: search")
            .read(move |frontend, tree, budget| list_slice(frontend, tree, &identities, rest, budget));
        let (groups, rest) = read.ok_or(StatusError::Unresponsive)?;
        parents = rest;
        for Siblings { parent, children } in groups {
            for child in children {
                let path = tree::child_path(&parent, &child.name);
                visited += 1;
                if child.has_children {
                    parents.push((path.clone(), ChildCursor::default()));
                }
                if is_match(&path, &needle) {
                    found.insert(path);
                }
            }
        }
    }
    let complete = parents.is_empty() && found.len() <= MAX_RESULTS;
    Ok(json!({ "paths": found.iter().take(MAX_RESULTS).collect::<Vec<_>>(), "seen": visited, "complete": complete }))
}

/// Lists children within the budget, and returns the parents that are left. The search skips the subtree of a znode
/// that the user may not list.
fn list_slice(
    frontend: &Frontend,
    tree: &Tree,
    identities: &[Id],
    mut parents: Parents,
    budget: &mut Budget,
) -> (Vec<Siblings>, Parents) {
    let mut groups = Vec::new();
    while !budget.is_exhausted()
        && let Some((parent, from)) = parents.pop()
    {
        // The search skips a znode that was deleted, or that the user may not read.
        let Ok(node) = visible(frontend, tree, &parent, identities, budget) else { continue };
        let listed = node.node.list_children(&parent, &from, budget);
        parents.extend(listed.next.map(|next| (parent.clone(), next)));
        groups.push(Siblings { parent, children: listed.entries });
    }
    (groups, parents)
}

/// Searches the znode's name for `needle`, or its whole path if `needle` has a slash. `needle` must be lowercase.
fn is_match(path: &str, needle: &str) -> bool {
    let part = if needle.contains('/') { path } else { path.rsplit('/').next().unwrap_or_default() };
    part.to_lowercase().contains(needle)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::acl::{Acl, perms};
    use ringkeeper_core::frontend::FrontendConfig;
    use ringkeeper_core::ids::Zxid;
    use ringkeeper_core::tree::{Builder, NodeState};

    #[test]
    fn query_matches_names_or_with_a_slash_whole_paths() {
        assert!(is_match("/app/Config", "conf") && !is_match("/config/app", "conf"));
        assert!(is_match("/config/app", "/conf") && is_match("/config/app", "g/a"));
    }

    #[test]
    fn search_does_not_descend_into_unreadable_znodes() {
        let mut builder = Builder::default();
        let [everybody, somebody] =
            [Acl::open(), Acl::new(perms::ALL, "digest", "u:hash")].map(|entry| builder.list(&[entry]));
        let mut add =
            |parent, name, acl| builder.node(parent, &NodeState { name, acl, ..NodeState::default() }).unwrap();
        let root = add(0, "", everybody);
        let closed = add(root, "closed", somebody);
        add(closed, "customer", everybody);
        let open = add(root, "open", everybody);
        add(open, "leaf", everybody);
        let tree = builder.finish(Zxid(1)).unwrap();
        let frontend = Frontend::new(FrontendConfig::default());
        let parents = || ["/", "/closed", "/open"].map(|path| (path.to_owned(), ChildCursor::default())).to_vec();
        let (groups, left) = list_slice(&frontend, &tree, &[], parents(), &mut Budget::default());
        let listed = |siblings: &Siblings| {
            siblings.children.iter().map(|child| (child.name.clone(), child.has_children)).collect::<BTreeSet<_>>()
        };
        assert_eq!(groups.iter().map(|siblings| &*siblings.parent).collect::<Vec<_>>(), ["/open", "/"]);
        assert_eq!(listed(&groups[0]), [("leaf".to_owned(), false)].into());
        assert!(left.is_empty() && listed(&groups[1]).contains(&("closed".to_owned(), true)));

        let (groups, left) = list_slice(&frontend, &tree, &[], parents()[..1].to_vec(), &mut Budget::new(1));
        assert_eq!((groups[0].children.len(), left.len()), (1, 1), "the budget ends a slice between two siblings");
    }
}
