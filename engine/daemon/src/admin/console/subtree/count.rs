//! Measures a subtree before an export or a deletion.

use super::walk::{Detail, FinishedWalk, MAX_BYTES, MAX_ZNODES, walk};
use crate::admin::console::{ConsoleRequest, JsonResult};
use serde_json::json;

/// Returns the counts that the user confirms before an export or a deletion. With `tooLarge`, they are lower bounds.
pub(in crate::admin::console) fn count(call: &ConsoleRequest<'_>) -> JsonResult {
    let FinishedWalk { walk, stale, permit: _permit } = walk(call, call.argument("path"), Detail::Stat)?;
    let znodes = || walk.znodes.values();
    Ok(json!({
        "znodes": walk.count(),
        "bytes": znodes().map(|znode| i64::from(znode.stat.data_length)).sum::<i64>(),
        "ephemerals": znodes().filter(|znode| znode.kind == "ephemeral").count(),
        "unreadable": walk.unreadable.len(),
        "undeletable": znodes().filter(|znode| !znode.is_deletable).count(),
        "fingerprint": walk.fingerprint(),
        "tooLarge": walk.is_too_large(),
        "maxZnodes": MAX_ZNODES,
        "maxBytes": MAX_BYTES,
        "stale": stale,
    }))
}
