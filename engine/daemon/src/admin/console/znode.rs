//! The console's view of a single znode.

use super::acl::{Entry, WithAcl};
use super::call::AllResponses;
use super::permissions::Permissions;
use super::tree::{kind_name, query_status, readable_stat, require_tree, stat_fields, visible};
use super::{ConsoleRequest, JsonResult, Rejection};
use crate::admin::context::StatusError;
use crate::reports::QueryKind;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ringkeeper_core::acl::perms;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{Frontend, VisibleNode};
use ringkeeper_core::tree::{Kind, QuotaUse, Tree};
use ringkeeper_core::work::{self, Budget};
use serde_json::{Value, json};

/// Returns a znode's data, stat, ACL and quota and, unless `watchers=false`, the sessions that watch it.
pub(super) fn handle(call: &ConsoleRequest<'_>) -> Result<WithAcl, Rejection> {
    require_tree(call)?;
    let server = query_status(call)?;
    let path = call.argument("path").to_owned();
    let permissions = Permissions::for_user(call, &server)?;
    let read = move |frontend: &Frontend, tree: &Tree, budget: &mut Budget| {
        let node = visible(frontend, tree, &path, &permissions.identities, budget)?;
        let data = node.data.map(<[u8]>::to_vec);
        budget.charge(work::bytes(data.as_ref().map_or(0, Vec::len)));
        // A client learns of a quota from these two znodes, which have ACLs of their own.
        let quota = tree.quota_for(&path).filter(|quota| {
            let paths = ["limits", "stats"].map(|leaf| format!("/zookeeper/quota{}/zookeeper_{leaf}", quota.root));
            paths.iter().all(|path| visible(frontend, tree, path, &permissions.identities, budget).is_ok())
        });
        let mut fields = metadata_fields(&path, &node, quota);
        fields["permissions"] = permissions.granted(node.node.acl()).into();
        Ok::<_, ErrorCode>((fields, Entry::list_for(&node), data))
    };
    let (mut fields, acl, data) = call.reader("console: znode").read(read).ok_or(StatusError::Unresponsive)??;
    fields["data"] = data.map(|data| BASE64.encode(data)).into();
    fields["stale"] = (!server.serving).into();
    if call.argument("watchers") != "false" {
        fields["watchers"] = query_watchers(call)?.sessions.into();
    }
    Ok(WithAcl { fields, acl })
}

/// Returns the sessions that watch a znode. The page requests them separately, because peers may be slow.
pub(super) fn watchers(call: &ConsoleRequest<'_>) -> JsonResult {
    let (path, identities) = (call.argument("path").to_owned(), call.reader_identities()?);
    readable_stat(call, path, identities)?;
    let Watchers { sessions, is_complete } = query_watchers(call)?;
    Ok(json!({ "watchers": sessions, "isComplete": is_complete }))
}

struct Watchers {
    sessions: Vec<String>,
    /// Every server has responded. Their lists may still be truncated.
    is_complete: bool,
}

/// Queries all servers for the IDs of the sessions that watch the requested path. Each sends at most `MAX_ENTRIES`.
fn query_watchers(call: &ConsoleRequest<'_>) -> Result<Watchers, Rejection> {
    let AllResponses { responses, is_complete } =
        call.query_all_servers(QueryKind::WatchersOf(call.argument("path").to_owned()))?;
    Ok(Watchers { sessions: responses.into_iter().flat_map(|(_, response)| response.names).collect(), is_complete })
}

/// Returns a znode's ACL like getACL. Unlike the znode itself, it is also shown to a user who may only administer it.
pub(super) fn acl(call: &ConsoleRequest<'_>) -> Result<WithAcl, Rejection> {
    let server = query_status(call)?;
    let path = call.argument("path").to_owned();
    let permissions = Permissions::for_user(call, &server)?;
    let read = call.reader("console: ACL").read(move |frontend, tree, budget| {
        let visible = visible(frontend, tree, &path, &permissions.identities, budget);
        let (node, entries) = match (visible, tree.get(&path)) {
            (Ok(visible), _) => (visible.node, Entry::list_for(&visible)),
            (Err(ErrorCode::NoAuth), Some(node)) if permissions.permits(node.acl(), perms::ADMIN) => {
                (node, node.acl().iter().flat_map(|acl| acl.iter()).map(Entry::unmasked).collect())
            }
            (Err(code), _) => return Err(code),
        };
        Ok((entries, node.stat().aversion, permissions.granted(node.acl())))
    });
    let (acl, aversion, permissions) = read.ok_or(StatusError::Unresponsive)??;
    Ok(WithAcl { fields: json!({ "aversion": aversion, "permissions": permissions, "stale": !server.serving }), acl })
}

/// Returns all but the data and the ACL, whose encoding would keep the executor busy.
fn metadata_fields(path: &str, node: &VisibleNode<'_>, quota: Option<QuotaUse<'_>>) -> Value {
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
