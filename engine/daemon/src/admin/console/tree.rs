//! Nodes and lists of children, read from this server's tree.

use super::acl::{Entry, Rights, WithAcl};
use super::{ConsoleRequest, JsonResult, Refusal};
use crate::admin::context::StatusError;
use crate::executor::Lane;
use crate::reports::QueryKind;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::Mutex;
use ringkeeper_core::acl::Id;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{Frontend, VisibleNode};
use ringkeeper_core::ids::{Stat, Zxid};
use ringkeeper_core::listing::{Slice, path_work};
use ringkeeper_core::tree::{ChildCursor, Kind, QuotaUse, Tree};
use ringkeeper_core::work::{self, Budget, Work};
use ringkeeper_status::{Needs, ServerStatus};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;

/// Number of children that an answer has at most.
const PAGE: usize = 200;
/// Lists of children that are kept for their next pages.
const LISTS: usize = 8;
/// Number of children from which only one list is built at a time.
const LARGE_LIST: i32 = 10_000;
/// Price of checking and copying one entry of an ACL.
const ACL_ENTRY: Work = 200;

/// Returns this server's state. While it is not serving, its tree may be stale, and responses say so.
pub(super) fn server(call: &ConsoleRequest<'_>) -> Result<ServerStatus, StatusError> {
    call.context.query(Needs::default(), None)
}

/// Fails while the server loads its tree: znodes would seem not to exist.
pub(super) fn require_tree(call: &ConsoleRequest<'_>) -> Result<(), StatusError> {
    let progress = &call.context.status.progress;
    if progress.has_tree() { Ok(()) } else { Err(StatusError::Starting(progress.loading())) }
}

pub(super) fn child(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Returns a znode's data, stat, ACL and quota and, unless `watchers=false`, the sessions that watch it.
pub(super) fn node(call: &ConsoleRequest<'_>) -> Result<WithAcl, Refusal> {
    require_tree(call)?;
    let server = server(call)?;
    let (path, rights) = (call.argument("path").to_owned(), Rights::of(call, &server)?);
    let read = move |frontend: &Frontend, tree: &Tree, budget: &mut Budget| {
        let node = visible(frontend, tree, &path, &rights.who, budget)?;
        let data = node.data.map(<[u8]>::to_vec);
        budget.charge(work::bytes(data.as_ref().map_or(0, Vec::len)));
        // A client learns of a quota from these two znodes, which have ACLs of their own.
        let quota = tree.quota_for(&path).filter(|quota| {
            let paths = ["limits", "stats"].map(|leaf| format!("/zookeeper/quota{}/zookeeper_{leaf}", quota.root));
            paths.iter().all(|path| visible(frontend, tree, path, &rights.who, budget).is_ok())
        });
        let mut fields = fields(&path, &node, quota);
        fields["permissions"] = rights.granted(node.node.acl()).into();
        Ok::<_, ErrorCode>((fields, Entry::all_of(&node), data))
    };
    let (mut node, acl, data) = call.state("console: znode").read(read).ok_or(StatusError::Silent)??;
    node["data"] = data.map(|data| BASE64.encode(data)).into();
    node["stale"] = (!server.serving).into();
    if call.argument("watchers") != "false" {
        node["watchers"] = watching_sessions(call)?.0.into();
    }
    Ok(WithAcl { fields: node, acl })
}

/// Returns the sessions that watch a znode. This asks the other servers, so the page does not wait for it.
pub(super) fn watchers(call: &ConsoleRequest<'_>) -> JsonResult {
    let (path, who) = (call.argument("path").to_owned(), call.reader()?);
    readable_stat(call, path, who)?;
    let (watchers, is_complete) = watching_sessions(call)?;
    Ok(json!({ "watchers": watchers, "isComplete": is_complete }))
}

fn watching_sessions(call: &ConsoleRequest<'_>) -> Result<(Vec<String>, bool), Refusal> {
    let (answers, is_complete) = call.everywhere(QueryKind::WatchersOf(call.argument("path").to_owned()))?;
    Ok((answers.into_iter().flat_map(|(_, answer)| answer.names).collect(), is_complete))
}

fn readable_stat(call: &ConsoleRequest<'_>, path: String, who: Vec<Id>) -> Result<Stat, Refusal> {
    require_tree(call)?;
    let state = call.state("console: znode");
    let stat =
        state.read(move |frontend, tree, budget| visible(frontend, tree, &path, &who, budget).map(|node| node.stat));
    Ok(stat.ok_or(StatusError::Silent)??)
}

/// As [`Frontend::visible`], and charges the lookup and the ACL check.
pub(super) fn visible<'t>(
    frontend: &'t Frontend,
    tree: &'t Tree,
    path: &str,
    who: &[Id],
    budget: &mut Budget,
) -> Result<VisibleNode<'t>, ErrorCode> {
    let entries = tree.get(path).and_then(|node| node.acl().as_ref()).map_or(1, |acl| acl.len());
    budget.charge(2 * path_work(path) + entries as Work * ACL_ENTRY);
    frontend.visible(tree, path, who)
}

/// Returns all but the data and the ACL, whose encoding would keep the executor busy.
fn fields(path: &str, node: &VisibleNode<'_>, quota: Option<QuotaUse<'_>>) -> Value {
    let kind = node.node.kind();
    json!({
        "path": path,
        "kind": kind_name(kind),
        "ttlMs": if let Kind::Ttl(ms) = kind { Some(ms) } else { None },
        "owner": if let Kind::Ephemeral(session) = kind { Some(session.to_string()) } else { None },
        "stat": stat_fields(&node.stat),
        "quota": quota.map(|quota| json!({
            "path": quota.root,
            "nodes": quota.count, "mostNodes": Some(quota.count_hard).filter(|most| *most >= 0),
            "bytes": quota.bytes, "mostBytes": Some(quota.bytes_hard).filter(|most| *most >= 0),
        })),
    })
}

pub(super) fn zxid(zxid: i64) -> String {
    Zxid(zxid.cast_unsigned()).to_string()
}

pub(super) fn stat_fields(stat: &Stat) -> Value {
    json!({
        "czxid": zxid(stat.czxid), "mzxid": zxid(stat.mzxid), "pzxid": zxid(stat.pzxid),
        "ctime": stat.ctime, "mtime": stat.mtime,
        "version": stat.version, "cversion": stat.cversion, "aversion": stat.aversion,
        "dataLength": stat.data_length, "numChildren": stat.num_children,
    })
}

pub(super) const fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Persistent => "persistent",
        Kind::Ephemeral(_) => "ephemeral",
        Kind::Container => "container",
        Kind::Ttl(_) => "ttl",
    }
}

// Lists of children. To sort them takes time, so that the threads of the admin server do it, and keep the last lists.

/// Names of a node's children, in alphabetical order.
type Names = Arc<[Box<str>]>;

/// The last lists of children, newest last.
#[derive(Debug, Default)]
pub(super) struct Lists(Mutex<VecDeque<List>>);

#[derive(Debug)]
struct List {
    path: String,
    /// Zxids of the node's creation and of the last change of its children.
    at: (i64, i64),
    names: Names,
}

impl Lists {
    fn find(&self, path: &str, at: (i64, i64)) -> Option<Names> {
        self.0.lock().iter().find(|list| list.path == path && list.at == at).map(|list| Arc::clone(&list.names))
    }

    fn keep(&self, list: List) {
        let mut lists = self.0.lock();
        lists.retain(|known| known.path != list.path);
        if lists.len() == LISTS {
            lists.pop_front();
        }
        lists.push_back(list);
    }
}

/// Returns the sequence number that ends the name of a sequential znode.
fn sequence_number(name: &str) -> Option<u64> {
    let digits = name.get(name.len().checked_sub(10)?..)?;
    digits.bytes().all(|digit| digit.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// Returns a page of a znode's children, all or those whose names contain a text. They are sorted by name; with
/// `order=newest`, sequential ones follow the others, by descending sequence number.
pub(super) fn children(call: &ConsoleRequest<'_>) -> JsonResult {
    let (path, who) = (call.argument("path").to_owned(), call.reader()?);
    let stale = !server(call)?.serving;
    let names = names(call, &path, &who)?;
    let wanted = call.argument("find").to_lowercase();
    let is_wanted = |name: &&str| wanted.is_empty() || name.to_lowercase().contains(&wanted);
    let mut found: Vec<&str> = names.iter().map(|name| &**name).filter(is_wanted).collect();
    if call.argument("order") == "newest" {
        found.sort_by_cached_key(|name| sequence_number(name).map(Reverse));
    }
    let from = call.argument("from").parse().unwrap_or(0).min(found.len());
    let page: Vec<String> = found[from..].iter().take(PAGE).map(|name| (*name).to_owned()).collect();
    let look_up = move |frontend: &Frontend, tree: &Tree, name: String, budget: &mut Budget| {
        match visible(frontend, tree, &child(&path, &name), &who, budget) {
            Ok(shown) => Some((name, Some((kind_name(shown.node.kind()), shown.stat)))),
            Err(ErrorCode::NoNode) => None,
            // A client gets the name from getChildren, but no stat from exists.
            Err(_) => Some((name, None)),
        }
    };
    let children = call.state("console: children").filter_map(page, look_up).ok_or(StatusError::Silent)?;
    let fields = |(name, shown): (String, Option<(&str, Stat)>)| {
        json!({
            "name": name,
            "readable": shown.is_some(),
            "kind": shown.map(|(kind, _)| kind),
            "bytes": shown.map(|(_, stat)| stat.data_length),
            "children": shown.map(|(_, stat)| stat.num_children),
        })
    };
    let children: Vec<Value> = children.into_iter().map(fields).collect();
    Ok(json!({
        "total": names.len(), "found": found.len(), "from": from, "page": PAGE, "children": children, "stale": stale,
    }))
}

fn names(call: &ConsoleRequest<'_>, path: &str, who: &[Id]) -> Result<Names, Refusal> {
    let (lists, state) = (&call.context.console.lists, call.state("console: children"));
    let stat = readable_stat(call, path.to_owned(), who.to_vec())?;
    let at = (stat.czxid, stat.pzxid);
    if let Some(names) = lists.find(path, at) {
        return Ok(names);
    }
    let _permit = (stat.num_children >= LARGE_LIST).then(|| call.context.enter(Lane::Children)).transpose()?;
    let wanted = path.to_owned();
    let slice = move |_: &Frontend, tree: &Tree, from: ChildCursor, budget: &mut Budget| {
        // The user's permission was checked for this znode, not for a later one with its path.
        match tree.get(&wanted).filter(|node| node.stat().czxid == stat.czxid) {
            Some(node) => node.list_children(&wanted, &from, budget),
            None => Slice { entries: Vec::new(), next: None },
        }
    };
    let mut names: Vec<Box<str>> = Vec::new();
    let listed =
        state.list(ChildCursor::default(), slice, |some| names.extend(some.into_iter().map(|child| child.name.into())));
    listed.ok_or(StatusError::Silent)?;
    names.sort_unstable();
    names.dedup();
    let names: Names = names.into();
    // If the children have changed meanwhile, so has the pzxid, and this list is not used again.
    // Short lists are cheap to build, and an expanded tree has enough of them to displace the long ones.
    if names.len() > PAGE {
        lists.keep(List { path: path.to_owned(), at, names: Arc::clone(&names) });
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_most_recent_child_lists_are_cached() {
        let lists = Lists::default();
        for n in 0..20 {
            lists.keep(List { path: format!("/{n}"), at: (n, n), names: Arc::default() });
        }
        lists.keep(List { path: "/19".to_owned(), at: (19, 40), names: ["a".into()].into() });
        assert!(lists.find("/11", (11, 11)).is_none() && lists.find("/12", (12, 12)).is_some());
        assert!(lists.find("/19", (19, 19)).is_none());
        assert!(lists.find("/19", (19, 40)).is_some_and(|names| names.len() == 1));
    }

    #[test]
    fn sequence_numbers_have_ten_digits() {
        let names = ["lock-0000000012", "0000000003", "a-123", "a-+000000012", "üüüüü1"];
        assert_eq!(names.map(sequence_number), [Some(12), Some(3), None, None, None]);
    }
}
