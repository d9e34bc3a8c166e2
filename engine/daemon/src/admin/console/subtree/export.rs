//! Exports a subtree as JSON.

use super::walk::{Detail, FinishedWalk, Walk, Znode, walk};
use crate::admin::console::acl::WithAcl;
use crate::admin::console::tree;
use crate::admin::console::{ConsoleRequest, Rejection};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Serialize, Serializer};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::OwnedSemaphorePermit;

#[derive(Serialize)]
pub(in crate::admin::console) struct Export {
    path: String,
    complete: bool,
    unreadable: BTreeSet<String>,
    stale: bool,
    #[serde(serialize_with = "serialize_znodes")]
    znodes: BTreeMap<String, Znode>,
    /// Keeps the next walk from starting until this export is serialized.
    #[serde(skip)]
    _permit: OwnedSemaphorePermit,
}

/// Converts one znode at a time: as a single `Value`, they would take more than ten times the size of the response.
fn serialize_znodes<S: Serializer>(znodes: &BTreeMap<String, Znode>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(znodes.iter().map(|(path, znode)| {
        let content = znode.content.as_ref();
        let data = content.and_then(|content| content.data.as_ref()).map(|data| BASE64.encode(data));
        let fields = json!({ "path": path, "kind": znode.kind, "data": data, "stat": tree::stat_fields(&znode.stat) });
        WithAcl { fields, acl: content.map(|content| &content.acl) }
    }))
}

/// Returns the znodes that the user may read, parents first, and the paths of the others.
pub(in crate::admin::console) fn export(call: &ConsoleRequest<'_>) -> Result<Export, Rejection> {
    let root = call.argument("path");
    let FinishedWalk { walk, stale, permit } = walk(call, root, Detail::Content)?;
    let Walk { znodes, unreadable, .. } = walk.check_limits()?;
    Ok(Export { path: root.to_owned(), complete: unreadable.is_empty(), unreadable, stale, znodes, _permit: permit })
}
