//! Renders slow requests, busy paths and namespaces as JSON, for the admin commands and the console.

use crate::four_letter::hot::{HotRate, rates};
use crate::model::{Namespace, ServerStatus, SlowEntry, named_stages};
use serde_json::{Value, json};

/// Returns the fields of each slow request, those of the newest first.
pub fn slow(server: &ServerStatus) -> impl Iterator<Item = Value> {
    server.clients.slow.iter().rev().map(slow_fields)
}

fn slow_fields(entry: &SlowEntry) -> Value {
    let millis = |time: std::time::Duration| (time.as_secs_f64() * 1e6).round() / 1e3;
    let by_name =
        |stages| -> Value { named_stages(stages).into_iter().map(|(name, time)| (name, millis(time))).collect() };
    json!({
        "answered": entry.at.0,
        "duration_ms": millis(entry.took),
        "operation": entry.op,
        "path": entry.path,
        "session_id": entry.session.to_string(),
        "remote_socket_address": entry.peer.to_string(),
        "zxid": entry.zxid.map(|zxid| zxid.to_string()),
        "stages_ms": entry.stages.as_ref().map(by_name),
    })
}

/// Returns the fields of each of the busiest paths.
pub fn hot(server: &ServerStatus) -> Vec<Value> {
    let fields = |HotRate { path: hot, reads_per_second, writes_per_second }| {
        json!({
            "path": hot.path,
            "reads_per_second": reads_per_second,
            "writes_per_second": writes_per_second,
            "samples": hot.samples(),
            "samples_missed": hot.missed,
        })
    };
    rates(&server.clients.hot).into_iter().map(fields).collect()
}

/// Returns the fields of each of the largest namespaces.
pub fn namespaces(server: &ServerStatus) -> impl Iterator<Item = Value> {
    server.tree.namespaces.iter().flatten().map(|Namespace { path, usage, requests }| {
        let [reads, writes] = requests.per_second;
        json!({"path": path, "znodes": usage.znodes, "bytes": usage.bytes, "reads": reads, "writes": writes})
    })
}
