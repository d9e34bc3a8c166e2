//! Lists a znode's children page by page. Sorting a long list is expensive, so the admin server's threads do it instead
//! of an executor, and cache the result.

use super::tree::{child_path, kind_name, query_status, readable_stat, visible};
use super::{ConsoleRequest, JsonResult, Rejection};
use crate::admin::context::StatusError;
use crate::executor::Lane;
use parking_lot::Mutex;
use ringkeeper_core::acl::Id;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::ids::Stat;
use ringkeeper_core::listing::Slice;
use ringkeeper_core::tree::{ChildCursor, Tree};
use ringkeeper_core::work::Budget;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum number of children in a response.
const PAGE_SIZE: usize = 200;
/// Number of child lists that are cached for their next pages.
const MAX_CACHED_LISTS: usize = 8;
/// Lists with at least this many children are built one at a time, to bound their memory.
const LARGE_LIST_LEN: i32 = 10_000;
/// Length of the suffix of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;

/// Names of a znode's children, in byte order.
type Names = Arc<[Box<str>]>;

/// The most recently built child lists, newest last.
#[derive(Debug, Default)]
pub(super) struct ChildListCache(Mutex<VecDeque<CachedList>>);

#[derive(Debug)]
struct CachedList {
    path: String,
    /// Zxids of the znode's creation and of the last change of its children.
    zxids: (i64, i64),
    names: Names,
}

impl ChildListCache {
    fn find(&self, path: &str, zxids: (i64, i64)) -> Option<Names> {
        self.0.lock().iter().find(|list| list.path == path && list.zxids == zxids).map(|list| Arc::clone(&list.names))
    }

    fn insert(&self, list: CachedList) {
        let mut child_lists = self.0.lock();
        child_lists.retain(|known| known.path != list.path);
        if child_lists.len() == MAX_CACHED_LISTS {
            child_lists.pop_front();
        }
        child_lists.push_back(list);
    }
}

/// Returns the number in the last ten characters if they are digits, as in the name of a sequential znode.
fn sequence_number(name: &str) -> Option<u64> {
    let digits = name.get(name.len().checked_sub(SEQUENCE_DIGITS)?..)?;
    digits.bytes().all(|digit| digit.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// Returns a page of a znode's children, all or those whose names contain `find` in any letter case. They are sorted by
/// name; with `order=newest`, sequential ones follow the others, by descending sequence number.
pub(super) fn list(call: &ConsoleRequest<'_>) -> JsonResult {
    let path = call.argument("path").to_owned();
    let identities = call.reader_identities()?;
    let stale = !query_status(call)?.serving;
    let names = sorted_names(call, &path, &identities)?;
    let needle = call.argument("find").to_lowercase();
    let is_match = |name: &&str| needle.is_empty() || name.to_lowercase().contains(&needle);
    let mut found: Vec<&str> = names.iter().map(|name| &**name).filter(is_match).collect();
    if call.argument("order") == "newest" {
        found.sort_by_cached_key(|name| sequence_number(name).map(Reverse));
    }
    // Without a valid offset, the first page is returned.
    let from = call.argument("from").parse().unwrap_or(0).min(found.len());
    let page: Vec<String> = found[from..].iter().take(PAGE_SIZE).map(|name| (*name).to_owned()).collect();
    let look_up = move |frontend: &Frontend, tree: &Tree, name: String, budget: &mut Budget| {
        match visible(frontend, tree, &child_path(&path, &name), &identities, budget) {
            Ok(child) => Some((name, Some((kind_name(child.node.kind()), child.stat)))),
            Err(ErrorCode::NoNode) => None,
            // A client gets the name from getChildren, but no stat from exists.
            Err(_) => Some((name, None)),
        }
    };
    let children = call.reader("console: children").filter_map(page, look_up).ok_or(StatusError::Unresponsive)?;
    let fields = |(name, details): (String, Option<(&str, Stat)>)| {
        json!({
            "name": name,
            "readable": details.is_some(),
            "kind": details.map(|(kind, _)| kind),
            "bytes": details.map(|(_, stat)| stat.data_length),
            "children": details.map(|(_, stat)| stat.num_children),
        })
    };
    let children: Vec<Value> = children.into_iter().map(fields).collect();
    Ok(json!({
        "total": names.len(), "found": found.len(), "from": from, "page": PAGE_SIZE, "children": children, "stale": stale,
    }))
}

fn sorted_names(call: &ConsoleRequest<'_>, path: &str, identities: &[Id]) -> Result<Names, Rejection> {
    let child_lists = &call.context.console.child_lists;
    let reader = call.reader("console: children");
    let stat = readable_stat(call, path.to_owned(), identities.to_vec())?;
    let zxids = (stat.czxid, stat.pzxid);
    if let Some(names) = child_lists.find(path, zxids) {
        return Ok(names);
    }
    let _permit =
        (stat.num_children >= LARGE_LIST_LEN).then(|| call.context.acquire_lane(Lane::Children)).transpose()?;
    let parent = path.to_owned();
    let list_slice = move |_: &Frontend, tree: &Tree, from: ChildCursor, budget: &mut Budget| {
        // The user's permission was checked for this znode, not for a later one with its path.
        match tree.get(&parent).filter(|node| node.stat().czxid == stat.czxid) {
            Some(node) => node.list_children(&parent, &from, budget),
            None => Slice { entries: Vec::new(), next: None },
        }
    };
    let mut names: Vec<Box<str>> = Vec::new();
    let listed = reader.list(ChildCursor::default(), list_slice, |batch| {
        names.extend(batch.into_iter().map(|child| child.name.into()))
    });
    listed.ok_or(StatusError::Unresponsive)?;
    names.sort_unstable();
    names.dedup();
    let names: Names = names.into();
    // If the children have changed meanwhile, so has the pzxid, and this list is not used again.
    // Short lists are cheap to build, and an expanded tree has enough of them to displace the long ones.
    if names.len() > PAGE_SIZE {
        child_lists.insert(CachedList { path: path.to_owned(), zxids, names: Arc::clone(&names) });
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_most_recent_child_lists_are_cached() {
        let child_lists = ChildListCache::default();
        for n in 0..20 {
            child_lists.insert(CachedList { path: format!("/{n}"), zxids: (n, n), names: Arc::default() });
        }
        child_lists.insert(CachedList { path: "/19".to_owned(), zxids: (19, 40), names: ["a".into()].into() });
        assert!(child_lists.find("/11", (11, 11)).is_none() && child_lists.find("/12", (12, 12)).is_some());
        assert!(child_lists.find("/19", (19, 19)).is_none());
        assert!(child_lists.find("/19", (19, 40)).is_some_and(|names| names.len() == 1));
    }

    #[test]
    fn sequence_numbers_have_ten_digits() {
        let names = ["lock-0000000012", "0000000003", "a-123", "a-+000000012", "üüüüü1"];
        assert_eq!(names.map(sequence_number), [Some(12), Some(3), None, None, None]);
    }
}
