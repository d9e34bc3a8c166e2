//! The console's requests view, across all servers: the busiest clients and paths, the largest namespaces, slow
//! requests, rejections by limits, and recent changes.

use super::call::AllResponses;
use super::{ConsoleRequest, JsonResult};
use crate::admin::context::StatusError;
use crate::monitoring::visibility::Viewer;
use crate::reports::{PeerResponse, QueryKind};
use ringkeeper_config::keys;
use ringkeeper_core::tree::Usage;
use ringkeeper_monitoring::{ClientLoad, Needs};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Maximum number of entries of each kind in a response, except rejections.
const MAX_ENTRIES: usize = 100;

/// Requests per second for one path.
#[derive(Default)]
struct Rates {
    reads_per_second: f64,
    writes_per_second: f64,
}

impl Rates {
    fn total(&self) -> f64 {
        self.reads_per_second + self.writes_per_second
    }
}

pub(super) fn handle(call: &ConsoleRequest<'_>) -> JsonResult {
    let viewer = call.viewer();
    // The other servers do not know the user, so they send whole paths and this server shortens them.
    let AllResponses { mut responses, is_complete } = call.query_all_servers(QueryKind::Requests { sees_all: true })?;
    redact_paths(call, &viewer, &mut responses)?;
    let namespaces = merge_namespaces(call, &viewer, &mut responses)?;
    let tree = call.context.query(Needs::default(), None)?.tree;
    let total = Usage { znodes: tree.node_count.cast_signed(), bytes: tree.data_size.cast_signed() };

    let mut paths: BTreeMap<String, Rates> = BTreeMap::new();
    let (mut slow, mut rejections, mut changes) = (Vec::new(), Vec::new(), Vec::new());
    let mut clients = Vec::new();
    for (server, response) in responses {
        clients.extend(response.clients.into_iter().map(|client| (server, client)));
        for entry in response.hot {
            let rates = paths.entry(entry["path"].as_str().unwrap_or_default().to_owned()).or_default();
            rates.reads_per_second += entry["reads_per_second"].as_f64().unwrap_or(0.0);
            rates.writes_per_second += entry["writes_per_second"].as_f64().unwrap_or(0.0);
        }
        slow.extend(response.slow);
        rejections.extend(response.names.into_iter().map(|line| json!({ "server": server, "line": line })));
        changes.extend(response.changes.into_iter().flatten());
    }
    let mut paths: Vec<(String, Rates)> = paths.into_iter().collect();
    paths.sort_by(|(_, one), (_, other)| other.total().total_cmp(&one.total()));
    paths.truncate(MAX_ENTRIES);
    let hot = paths.into_iter().map(
        |(path, rates)| json!({ "path": path, "reads": rates.reads_per_second, "writes": rates.writes_per_second }),
    );
    clients.sort_by(|(_, one), (_, other)| other.load.total_cmp(&one.load));
    let clients = clients.into_iter().take(MAX_ENTRIES).map(|(server, ClientLoad { address, connections, load })| {
        json!({ "address": address, "server": server, "connections": connections, "load": load })
    });
    Ok(json!({
        "isComplete": is_complete,
        "clients": clients.collect::<Vec<_>>(),
        "hot": hot.collect::<Vec<_>>(),
        "namespaces": namespaces,
        "total": { "znodes": total.znodes, "bytes": total.bytes, "memory": total.memory() },
        "slowMs": call.context.server.live.current().settings.int(&keys::SLOW_REQUEST),
        "slow": newest(slow, "answered"),
        "refusals": rejections,
        "hasAudit": call.context.server.audit.is_some(),
        // Audit records name znodes and users, so only super users may see them.
        "changes": viewer.sees_everything().then(|| newest(changes, "at")),
    }))
}

/// Adds up the request rates of the namespaces that the user may read, and sorts them by their memory. All
/// servers have the same znodes.
fn merge_namespaces(
    call: &ConsoleRequest<'_>,
    viewer: &Viewer,
    responses: &mut [(u8, PeerResponse)],
) -> Result<Vec<Value>, StatusError> {
    let mut merged: Vec<Value> = Vec::new();
    for entry in responses.iter_mut().flat_map(|(_, response)| response.namespaces.drain(..)).filter(Value::is_object) {
        let Some(known) = merged.iter_mut().find(|known| known["path"] == entry["path"]) else {
            merged.push(entry);
            continue;
        };
        for rate in ["reads", "writes"] {
            known[rate] = (known[rate].as_f64().unwrap_or(0.0) + entry[rate].as_f64().unwrap_or(0.0)).into();
        }
    }
    for entry in &mut merged {
        let [znodes, bytes] = ["znodes", "bytes"].map(|field| entry[field].as_i64().unwrap_or(0));
        entry["memory"] = Usage { znodes, bytes }.memory().into();
    }
    merged.sort_by_key(|entry| std::cmp::Reverse(entry["memory"].as_i64()));
    let visible = viewer.filter(call.reader("console: namespaces"), merged, |viewer, tree, entry, budget| {
        entry["path"].as_str().is_some_and(|path| viewer.sees_znode(tree, path, budget))
    });
    visible.ok_or(StatusError::Unresponsive)
}

/// Shortens each path in the responses to the prefix that the user may see.
fn redact_paths(
    call: &ConsoleRequest<'_>,
    viewer: &Viewer,
    responses: &mut [(u8, PeerResponse)],
) -> Result<(), StatusError> {
    let entries = responses.iter_mut().flat_map(|(_, response)| response.hot.iter_mut().chain(&mut response.slow));
    let path_fields: Vec<&mut Value> = entries.filter_map(|entry| entry.get_mut("path")).collect();
    let full_paths = path_fields.iter().filter_map(|path| path.as_str()).map(str::to_owned).collect();
    let visible =
        viewer.visible_prefixes(call.reader("console: requests"), full_paths).ok_or(StatusError::Unresponsive)?;
    path_fields.into_iter().for_each(|path| *path = path.as_str().map(|path| visible[path].as_str()).into());
    Ok(())
}

/// Returns the newest entries, by the time in this field.
fn newest(mut entries: Vec<Value>, time_field: &str) -> Vec<Value> {
    entries.sort_by_key(|entry| std::cmp::Reverse(entry[time_field].as_i64()));
    entries.truncate(MAX_ENTRIES);
    entries
}
