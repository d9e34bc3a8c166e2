//! Nodes and lists of children, read from this server's tree.

use super::{Asked, Refused, Told};
use crate::admin::context::NoFacts;
use crate::executor::Lane;
use crate::reports::Wanted;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::{Id, perms};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{Frontend, VisibleNode};
use ringkeeper_core::ids::Zxid;
use ringkeeper_core::listing::{Slice, path_work};
use ringkeeper_core::tree::{ChildCursor, Kind, QuotaUse, Tree};
use ringkeeper_core::work::{self, Budget, Work};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

/// Number of children that an answer has at most.
const PAGE: usize = 200;
/// Lists of children that are kept for their next pages.
const LISTS: usize = 8;
/// Number of children from which only one list is built at a time.
const LARGE_LIST: i32 = 10_000;
/// Price of checking and copying one entry of an ACL.
const ACL_ENTRY: Work = 200;

/// Returns a node's data, its stat and all else that is known of it.
pub(super) fn node(asked: &Asked<'_>) -> Told {
    let (path, who) = (asked.argument("path").to_owned(), asked.reader()?);
    if !asked.context.progress.is_started() {
        return Err(NoFacts::Starting.into());
    }
    let (watched, viewer) = (path.clone(), asked.viewer()?);
    let read = move |frontend: &Frontend, tree: &Tree, budget: &mut Budget| {
        let node = visible(frontend, tree, &path, &who, budget)?;
        let data = node.data.map(<[u8]>::to_vec);
        budget.charge(work::bytes(data.as_ref().map_or(0, Vec::len)));
        let owned = |text: &Option<Cow<'_, str>>| text.as_deref().map(str::to_owned);
        let acl: Vec<_> = node.acl.iter().map(|entry| (owned(&entry.scheme), owned(&entry.id), entry.perms)).collect();
        let quota = tree.quota_for(&path).filter(|quota| viewer.sees_quota(tree, quota.root, budget));
        Ok::<_, ErrorCode>((fields(&path, &node, quota), acl, data))
    };
    let (mut node, acl, data) = asked.state("console: znode").read(read).ok_or(NoFacts::Silent)??;
    let entry = |(scheme, id, perms)| json!({ "scheme": scheme, "id": id, "perms": letters(perms) });
    node["acl"] = acl.into_iter().map(entry).collect();
    node["data"] = data.map(|data| BASE64.encode(data)).into();
    let (answers, _) = asked.everywhere(Wanted::WatchersOf(watched))?;
    node["watchers"] = answers.into_iter().flat_map(|(_, answer)| answer.names).map(Value::from).collect();
    Ok(node)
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
    let zxid = |zxid: i64| Zxid(zxid.cast_unsigned()).to_string();
    let stat = &node.stat;
    let kind = node.node.kind();
    json!({
        "path": path,
        "kind": kind_name(kind),
        "ttlMs": if let Kind::Ttl(ms) = kind { Some(ms) } else { None },
        "owner": if let Kind::Ephemeral(session) = kind { Some(session.to_string()) } else { None },
        "stat": {
            "czxid": zxid(stat.czxid), "mzxid": zxid(stat.mzxid), "pzxid": zxid(stat.pzxid),
            "ctime": stat.ctime, "mtime": stat.mtime,
            "version": stat.version, "cversion": stat.cversion, "aversion": stat.aversion,
            "dataLength": stat.data_length, "numChildren": stat.num_children,
        },
        "quota": quota.map(|quota| json!({
            "path": quota.root,
            "nodes": quota.count, "mostNodes": Some(quota.count_hard).filter(|most| *most >= 0),
            "bytes": quota.bytes, "mostBytes": Some(quota.bytes_hard).filter(|most| *most >= 0),
        })),
    })
}

const fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Persistent => "persistent",
        Kind::Ephemeral(_) => "ephemeral",
        Kind::Container => "container",
        Kind::Ttl(_) => "ttl",
    }
}

/// The letters of permissions, as zkCli.sh shows them.
pub(super) const LETTERS: [(char, i32); 5] =
    [('c', perms::CREATE), ('d', perms::DELETE), ('r', perms::READ), ('w', perms::WRITE), ('a', perms::ADMIN)];

fn letters(perms: i32) -> String {
    LETTERS.iter().filter(|(_, bit)| perms & bit != 0).map(|(letter, _)| letter).collect()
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
    fn find(&self, path: &str) -> Option<((i64, i64), Names)> {
        let lists = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let list = lists.iter().find(|list| list.path == path)?;
        Some((list.at, Arc::clone(&list.names)))
    }

    fn keep(&self, list: List) {
        let mut lists = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lists.retain(|known| known.path != list.path);
        if lists.len() == LISTS {
            lists.pop_front();
        }
        lists.push_back(list);
    }
}

/// Returns a page of a node's children, all or those whose names contain a text.
pub(super) fn children(asked: &Asked<'_>) -> Told {
    let (path, who) = (asked.argument("path").to_owned(), asked.reader()?);
    let names = names(asked, &path, &who)?;
    let wanted = asked.argument("find").to_lowercase();
    let found: Vec<&str> =
        names.iter().map(|name| &**name).filter(|name| name.to_lowercase().contains(&wanted)).collect();
    let from = asked.argument("from").parse().unwrap_or(0).min(found.len());
    let page: Vec<String> = found[from..].iter().take(PAGE).map(|name| (*name).to_owned()).collect();
    let child = move |_: &Frontend, tree: &Tree, name: String, budget: &mut Budget| {
        let path = format!("{}/{name}", path.trim_end_matches('/'));
        budget.charge(path_work(&path));
        let node = tree.get(&path)?;
        Some((name, kind_name(node.kind()), node.data().map_or(0, <[u8]>::len), node.child_count()))
    };
    let children = asked.state("console: children").filter_map(page, child).ok_or(NoFacts::Silent)?;
    let fields =
        |(name, kind, bytes, children)| json!({ "name": name, "kind": kind, "bytes": bytes, "children": children });
    let children: Vec<Value> = children.into_iter().map(fields).collect();
    Ok(json!({ "total": names.len(), "found": found.len(), "from": from, "page": PAGE, "children": children }))
}

fn names(asked: &Asked<'_>, path: &str, who: &[Id]) -> Result<Names, Refused> {
    if !asked.context.progress.is_started() {
        return Err(NoFacts::Starting.into());
    }
    let (lists, state) = (&asked.context.console.lists, asked.state("console: children"));
    let (wanted, who) = (path.to_owned(), who.to_vec());
    let stat =
        state.read(move |frontend, tree, budget| visible(frontend, tree, &wanted, &who, budget).map(|node| node.stat));
    let stat = stat.ok_or(NoFacts::Silent)??;
    let at = (stat.czxid, stat.pzxid);
    if let Some((_, names)) = lists.find(path).filter(|(known, _)| *known == at) {
        return Ok(names);
    }
    let _permit = (stat.num_children >= LARGE_LIST).then(|| asked.context.enter(Lane::Children)).transpose()?;
    let wanted = path.to_owned();
    let slice = move |_: &Frontend, tree: &Tree, from: ChildCursor, budget: &mut Budget| {
        // The visitor's permission was checked for this znode, not for a later one with its path.
        match tree.get(&wanted).filter(|node| node.stat().czxid == stat.czxid) {
            Some(node) => node.list_children(&wanted, &from, budget),
            None => Slice { entries: Vec::new(), next: None },
        }
    };
    let mut names: Vec<Box<str>> = Vec::new();
    let listed =
        state.list(ChildCursor::default(), slice, |some| names.extend(some.into_iter().map(|child| child.name.into())));
    listed.ok_or(NoFacts::Silent)?;
    names.sort_unstable();
    names.dedup();
    let names: Names = names.into();
    // If the children have changed meanwhile, so has the pzxid, and this list is not used again.
    lists.keep(List { path: path.to_owned(), at, names: Arc::clone(&names) });
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lists_are_kept() {
        let lists = Lists::default();
        for n in 0..20 {
            lists.keep(List { path: format!("/{n}"), at: (n, n), names: Arc::default() });
        }
        lists.keep(List { path: "/19".to_owned(), at: (19, 40), names: ["a".into()].into() });
        assert!(lists.find("/11").is_none() && lists.find("/12").is_some_and(|(at, _)| at == (12, 12)));
        assert!(lists.find("/19").is_some_and(|(at, names)| at == (19, 40) && names.len() == 1));
    }

    #[test]
    fn permissions_are_shown_as_letters() {
        assert_eq!((letters(31).as_str(), letters(1).as_str()), ("cdrwa", "r"));
    }
}
