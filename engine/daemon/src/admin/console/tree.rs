//! Reads single znodes from this server's tree for the console, with their stat, ACL, quota and watchers.

use super::acl::{Entry, Permissions, WithAcl};
use super::{ConsoleRequest, JsonResult, Rejection};
use crate::admin::context::StatusError;
use crate::reports::QueryKind;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::Id;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{Frontend, VisibleNode};
use ringkeeper_core::ids::{Stat, Zxid};
use ringkeeper_core::listing::path_work;
use ringkeeper_core::tree::{Kind, QuotaUse, Tree};
use ringkeeper_core::work::{self, Budget, Work};
use ringkeeper_status::{Needs, ServerStatus};
use serde_json::{Value, json};

/// Cost of checking and copying one entry of an ACL.
const ACL_ENTRY_COST: Work = 200;

/// Returns this server's state. While it is not serving, its tree may be stale, and responses say so.
pub(super) fn server_status(call: &ConsoleRequest<'_>) -> Result<ServerStatus, StatusError> {
    call.context.query(Needs::default(), None)
}

/// Fails while the server loads its tree: znodes would seem not to exist.
pub(super) fn require_tree(call: &ConsoleRequest<'_>) -> Result<(), StatusError> {
    let progress = &call.context.server.progress;
    if progress.has_tree() { Ok(()) } else { Err(StatusError::Starting(progress.loading())) }
}

pub(super) fn child_path(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Returns a znode's data, stat, ACL and quota and, unless `watchers=false`, the sessions that watch it.
pub(super) fn node(call: &ConsoleRequest<'_>) -> Result<WithAcl, Rejection> {
    require_tree(call)?;
    let server = server_status(call)?;
    let path = call.argument("path").to_owned();
    let permissions = Permissions::of(call, &server)?;
    let read = move |frontend: &Frontend, tree: &Tree, budget: &mut Budget| {
        let node = visible(frontend, tree, &path, &permissions.who, budget)?;
        let data = node.data.map(<[u8]>::to_vec);
        budget.charge(work::bytes(data.as_ref().map_or(0, Vec::len)));
        // A client learns of a quota from these two znodes, which have ACLs of their own.
        let quota = tree.quota_for(&path).filter(|quota| {
            let paths = ["limits", "stats"].map(|leaf| format!("/zookeeper/quota{}/zookeeper_{leaf}", quota.root));
            paths.iter().all(|path| visible(frontend, tree, path, &permissions.who, budget).is_ok())
        });
        let mut fields = fields(&path, &node, quota);
        fields["permissions"] = permissions.granted(node.node.acl()).into();
        Ok::<_, ErrorCode>((fields, Entry::list_for(&node), data))
    };
    let (mut node, acl, data) = call.reader("console: znode").read(read).ok_or(StatusError::Unresponsive)??;
    node["data"] = data.map(|data| BASE64.encode(data)).into();
    node["stale"] = (!server.serving).into();
    if call.argument("watchers") != "false" {
        node["watchers"] = watching_sessions(call)?.0.into();
    }
    Ok(WithAcl { fields: node, acl })
}

/// Returns the sessions that watch a znode. This asks the other servers, so the page does not wait for it.
pub(super) fn watchers(call: &ConsoleRequest<'_>) -> JsonResult {
    let (path, who) = (call.argument("path").to_owned(), call.reader_identities()?);
    readable_stat(call, path, who)?;
    let (watchers, is_complete) = watching_sessions(call)?;
    Ok(json!({ "watchers": watchers, "isComplete": is_complete }))
}

/// Returns the IDs of the sessions that watch the requested path, and true if every server has responded.
fn watching_sessions(call: &ConsoleRequest<'_>) -> Result<(Vec<String>, bool), Rejection> {
    let (responses, is_complete) = call.query_all_servers(QueryKind::WatchersOf(call.argument("path").to_owned()))?;
    Ok((responses.into_iter().flat_map(|(_, response)| response.names).collect(), is_complete))
}

pub(super) fn readable_stat(call: &ConsoleRequest<'_>, path: String, who: Vec<Id>) -> Result<Stat, Rejection> {
    require_tree(call)?;
    let reader = call.reader("console: znode");
    let stat =
        reader.read(move |frontend, tree, budget| visible(frontend, tree, &path, &who, budget).map(|node| node.stat));
    Ok(stat.ok_or(StatusError::Unresponsive)??)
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
    // The path is looked up twice: above, and by the frontend.
    budget.charge(2 * path_work(path) + entries as Work * ACL_ENTRY_COST);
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
            "nodes": quota.count, "mostNodes": Some(quota.count_hard).filter(|limit| *limit >= 0),
            "bytes": quota.bytes, "mostBytes": Some(quota.bytes_hard).filter(|limit| *limit >= 0),
        })),
    })
}

/// Formats a zxid of a stat as text: a JavaScript number cannot hold it exactly.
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
