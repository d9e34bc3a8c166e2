//! Requests of all servers: the busiest clients and paths, slow ones, refusals by limits, and the last changes.

use super::{ConsoleRequest, JsonResult};
use crate::admin::context::StatusError;
use crate::reports::QueryKind;
use ringkeeper_config::keys;
use ringkeeper_status::ClientLoad;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Number of entries of each kind that an answer has at most.
const MOST: usize = 100;

pub(super) fn answer(call: &ConsoleRequest<'_>) -> JsonResult {
    let viewer = call.viewer()?;
    // The other servers do not know the user, so they send whole paths and this server shortens them.
    let (mut answers, are_all) = call.everywhere(QueryKind::Requests { sees_all: true })?;
    let entries = answers.iter_mut().flat_map(|(_, answer)| answer.hot.iter_mut().chain(&mut answer.slow));
    let named: Vec<&mut Value> = entries.filter_map(|entry| entry.get_mut("path")).collect();
    let whole = named.iter().filter_map(|path| path.as_str()).map(str::to_owned).collect();
    let known = viewer.known_parts(call.state("console: requests"), whole).ok_or(StatusError::Silent)?;
    named.into_iter().for_each(|path| *path = path.as_str().map(|path| known[path].as_str()).into());

    let mut paths: BTreeMap<String, [f64; 2]> = BTreeMap::new();
    let (mut slow, mut refusals, mut changes) = (Vec::new(), Vec::new(), Vec::new());
    let mut clients = Vec::new();
    for (number, answer) in answers {
        clients.extend(answer.clients.into_iter().map(|client| (number, client)));
        for path in answer.hot {
            let rates = paths.entry(path["path"].as_str().unwrap_or_default().to_owned()).or_default();
            rates[0] += path["reads_per_second"].as_f64().unwrap_or(0.0);
            rates[1] += path["writes_per_second"].as_f64().unwrap_or(0.0);
        }
        slow.extend(answer.slow);
        refusals.extend(answer.names.into_iter().map(|line| json!({ "server": number, "line": line })));
        changes.extend(answer.changes.into_iter().flatten());
    }
    let mut paths: Vec<(String, [f64; 2])> = paths.into_iter().collect();
    paths.sort_by(|(_, one), (_, other)| (other[0] + other[1]).total_cmp(&(one[0] + one[1])));
    paths.truncate(MOST);
    let hot =
        paths.into_iter().map(|(path, [reads, writes])| json!({ "path": path, "reads": reads, "writes": writes }));
    clients.sort_by(|(_, one), (_, other)| other.load.total_cmp(&one.load));
    let clients = clients.into_iter().take(MOST).map(|(server, ClientLoad { address, connections, load })| {
        json!({ "address": address, "server": server, "connections": connections, "load": load })
    });
    Ok(json!({
        "isComplete": are_all,
        "clients": clients.collect::<Vec<_>>(),
        "hot": hot.collect::<Vec<_>>(),
        "slowMs": call.context.status.live.current().settings.int(&keys::SLOW_REQUEST),
        "slow": newest(slow, "answered"),
        "refusals": refusals,
        "hasAudit": call.context.status.audit.is_some(),
        // Names of nodes and users: nobody else may know them.
        "changes": viewer.sees_everything().then(|| newest(changes, "at")),
    }))
}

/// Returns the newest entries, by the time in this field.
fn newest(mut entries: Vec<Value>, field: &str) -> Vec<Value> {
    entries.sort_by_key(|entry| std::cmp::Reverse(entry[field].as_i64()));
    entries.truncate(MOST);
    entries
}
