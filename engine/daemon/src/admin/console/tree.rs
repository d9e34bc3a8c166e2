//! Access to this server's znodes with a user's permissions, shared by the console's views.

use super::{ConsoleRequest, Rejection};
use crate::admin::context::StatusError;
use ringkeeper_core::acl::Id;
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{Frontend, VisibleNode};
use ringkeeper_core::ids::{Stat, Zxid};
use ringkeeper_core::listing::path_work;
use ringkeeper_core::tree::{Kind, Tree};
use ringkeeper_core::work::{Budget, Work};
use ringkeeper_monitoring::{Needs, ServerStatus};
use serde_json::{Value, json};

/// Cost of checking and copying one entry of an ACL.
const ACL_ENTRY_COST: Work = 200;

/// Returns this server's state. While it is not serving, its tree may be stale, and responses say so.
pub(super) fn query_status(call: &ConsoleRequest<'_>) -> Result<ServerStatus, StatusError> {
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

/// Returns a znode's stat, or fails if the user may not read the znode.
pub(super) fn readable_stat(call: &ConsoleRequest<'_>, path: String, identities: Vec<Id>) -> Result<Stat, Rejection> {
    require_tree(call)?;
    let reader = call.reader("console: znode");
    let stat = reader
        .read(move |frontend, tree, budget| visible(frontend, tree, &path, &identities, budget).map(|node| node.stat));
    Ok(stat.ok_or(StatusError::Unresponsive)??)
}

/// As [`Frontend::visible`], and charges the lookup and the ACL check.
pub(super) fn visible<'t>(
    frontend: &'t Frontend,
    tree: &'t Tree,
    path: &str,
    identities: &[Id],
    budget: &mut Budget,
) -> Result<VisibleNode<'t>, ErrorCode> {
    let acl_len = tree.get(path).and_then(|node| node.acl().as_ref()).map_or(1, |acl| acl.len());
    // The path is looked up twice: above, and by the frontend.
    budget.charge(2 * path_work(path) + acl_len as Work * ACL_ENTRY_COST);
    frontend.visible(tree, path, identities)
}

/// Formats a zxid of a stat as text: a JavaScript number cannot hold it exactly.
pub(super) fn format_zxid(zxid: i64) -> String {
    Zxid(zxid.cast_unsigned()).to_string()
}

pub(super) fn stat_fields(stat: &Stat) -> Value {
    json!({
        "czxid": format_zxid(stat.czxid), "mzxid": format_zxid(stat.mzxid), "pzxid": format_zxid(stat.pzxid),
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
