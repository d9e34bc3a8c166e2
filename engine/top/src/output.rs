//! Formats the view as plain text and as JSON.

use crate::columns;
use crate::model::{Lag, Model, Row, Summary};
use ringkeeper_protocol::text::escape_controls_in_lines;
use serde_json::{Value, json};

/// Largest number of hottest paths printed.
const MAX_PATHS: usize = 20;
/// Largest number of busiest clients printed.
const MAX_CLIENTS: usize = 10;
/// Largest number of top-level znodes printed.
const MAX_NAMESPACES: usize = 10;

/// Returns two lines about the ensemble: its servers and leader, then its load.
pub(crate) fn headlines(summary: &Summary) -> [String; 2] {
    let leader = match &summary.leader {
        Some(leader) => format!("leader {leader}"),
        None if summary.has_unlisted_leader => "leader not listed (specify all servers)".to_owned(),
        None => "no leader".to_owned(),
    };
    let caveat = if summary.is_epoch_current { "" } else { " or later" };
    let epoch = summary.epoch.map_or_else(String::new, |epoch| format!(", epoch {epoch}{caveat}"));
    [
        format!("{} of {} servers serving, {leader}{epoch}", summary.serving, summary.servers),
        format!(
            "{} txn/s, {} req/s, {} connections",
            summary.transaction_rate.map_or_else(|| "-".to_owned(), columns::format_rate),
            columns::format_rate(summary.request_rate),
            summary.connections,
        ),
    ]
}

/// Returns the view as text.
pub(crate) fn text(model: &Model) -> String {
    let rows = model.rows();
    let summary = model.summary();
    let mut text = headlines(&summary).join("\n") + "\n";
    // The first line has the titles, and so belongs to no row.
    for (at, cells) in columns::table(&rows, None).iter().enumerate() {
        text += &(columns::line(cells, at.checked_sub(1).and_then(|at| rows.get(at))) + "\n");
    }
    text.extend(model.clients().lines(MAX_CLIENTS).into_iter().map(|line| line + "\n"));
    text.extend(model.hot().iter().flat_map(|hot| hot.lines(MAX_PATHS)).map(|line| line + "\n"));
    text.extend(model.namespaces().lines(MAX_NAMESPACES).into_iter().map(|line| line + "\n"));
    for row in &rows {
        let notes = row.sample.iter().flat_map(|sample| &sample.notes);
        text.extend(notes.map(|note| format!("note: {}: {note}\n", row.server)));
    }
    text.extend(summary.warnings.iter().map(|warning| format!("warning: {warning}\n")));
    escape_controls_in_lines(&text).into_owned()
}

/// Returns the view as a JSON object. Zxids are strings of hexadecimal digits.
pub(crate) fn json(model: &Model) -> Value {
    let summary = model.summary();
    json!({
        "serving": summary.serving,
        "leader": summary.leader,
        "epoch": summary.epoch,
        "transactionsPerSecond": summary.transaction_rate,
        "requestsPerSecond": summary.request_rate,
        "connections": summary.connections,
        "warnings": summary.warnings,
        "busiestClients": model.clients().json(MAX_CLIENTS),
        "hottestPaths": model.hot().map(|hot| hot.json(MAX_PATHS)),
        "largestNamespaces": model.namespaces().json(MAX_NAMESPACES),
        "servers": model.rows().iter().map(server_json).collect::<Vec<_>>(),
    })
}

fn server_json(row: &Row) -> Value {
    let (transactions, epochs) = match row.behind {
        None => (None, None),
        Some(Lag::Transactions(n)) => (Some(n), Some(0)),
        Some(Lag::Epochs(n)) => (None, Some(n)),
    };
    let mut object = json!({
        "server": row.server, "serves": row.serves, "state": row.state,
        "behind": transactions, "epochsBehind": epochs,
        "requestsPerSecond": row.request_rate, "repliesPerSecond": row.reply_rate,
    });
    if let (Some(sample), Value::Object(fields)) = (&row.sample, &mut object) {
        let reported = json!({
            "version": sample.version, "zxid": sample.zxid.map(|zxid| format!("{zxid:#x}")),
            "received": sample.received, "sent": sample.sent,
            "latencyAvgMs": sample.latency.avg, "latencyMaxMs": sample.latency.max,
            "connections": sample.connections, "outstanding": sample.outstanding,
            "nodes": sample.nodes, "watches": sample.watches,
            "ephemerals": sample.ephemerals, "sessions": sample.sessions,
            "dataBytes": sample.data_bytes, "memoryBytes": sample.memory_bytes,
            "memoryUsedBytes": sample.memory_usage.map(|memory_usage| memory_usage.used),
            "memoryLimitBytes": sample.memory_usage.map(|memory_usage| memory_usage.limit),
            "memoryShort": sample.memory_usage.map(|memory_usage| memory_usage.short),
            "openFileDescriptors": sample.descriptors, "uptimeMs": sample.uptime_ms,
            "clockDifferenceMs": sample.clock_ms, "notes": sample.notes,
            "learners": sample.followers.map(|followers| followers.learners),
            "syncedFollowers": sample.followers.map(|followers| followers.synced),
        });
        if let Value::Object(reported) = reported {
            fields.extend(reported);
        }
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::screen::tests::ensemble;

    #[test]
    fn text_has_headlines_and_a_line_for_each_server() {
        let text = text(&ensemble());
        assert!(
            text.starts_with(
                "2 of 3 servers serving, leader zk1.example.com:2181, epoch 5\n4096 txn/s, 60000 req/s, 240 connections\nSERVER"
            ),
            "{text}"
        );
        assert!(text.contains("READS/S WRITES/S  HOTTEST PATH\n   2500      0.8  /app/config\n"), "{text}");
        assert!(text.contains("one core)\n  50.0%        6  10.0.0.7\n"), "{text}");
        assert!(text.contains("TOP-LEVEL ZNODE\n    100      1.0          7    900B  /app\nwarning: zk1"), "{text}");
        assert_eq!(text.lines().count(), 13);
    }

    #[test]
    fn json_has_numeric_values_and_null_for_unknown_ones() {
        let object = json(&ensemble());
        assert_eq!(object["servers"][1]["behind"], 2);
        assert_eq!(object["servers"][0]["memoryBytes"], Value::Null);
        assert_eq!(object["servers"][0]["zxid"], "0x500012000");
        assert_eq!(
            (&object["servers"][0]["memoryLimitBytes"], &object["servers"][0]["memoryShort"]),
            (&(1u64 << 30).into(), &true.into())
        );
        assert_eq!(object["busiestClients"], json!([{"address": "10.0.0.7", "connections": 6, "estimatedLoad": 0.5}]));
        assert_eq!(object["hottestPaths"][0]["path"], "/app/config");
        assert_eq!(object["servers"][2]["serves"], false);
        assert_eq!(object["servers"][2]["zxid"], Value::Null);
    }
}
