//! The admin commands about the server itself: its settings, state and statistics.

use super::clients::connection_summary;
use crate::admin::command_io::{CommandInput, Fields};
use ringkeeper_config::{Source, keys};
use ringkeeper_core::frontend::ResponseSize;
use ringkeeper_monitoring::four_letter::{self, TRACE_MASK};
use ringkeeper_monitoring::{Mode, ServerStatus, version};
use ringkeeper_txnlog::snapshot::snapshot_name;
use serde_json::{Value, json};
use std::time::UNIX_EPOCH;

/// The version that ZooKeeper reports for its digests.
const DIGEST_VERSION: u32 = 2;

pub(in crate::admin) fn configuration(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let number = |key| server.settings.int(key);
    Ok(json!({
        "client_port": server.clients.client_port.map_or(-1, i32::from),
        "data_dir": server.storage.directories.data.display().to_string(),
        "data_log_dir": server.storage.directories.log.display().to_string(),
        "tick_time": number(&keys::TICK_TIME),
        "max_client_cnxns": number(&keys::MAX_CLIENT_CNXNS),
        "min_session_timeout": number(&keys::MIN_SESSION_TIMEOUT),
        "max_session_timeout": number(&keys::MAX_SESSION_TIMEOUT),
        "server_id": server.consensus.server_id,
        "client_port_listen_backlog": number(&keys::CLIENT_PORT_LISTEN_BACKLOG),
    }))
}

pub(in crate::admin) fn dirs(input: &CommandInput<'_>) -> Fields {
    let directories = &input.server.storage.directories;
    Ok(json!({"datadir_size": directories.data_bytes, "logdir_size": directories.log_bytes}))
}

pub(in crate::admin) fn environment(input: &CommandInput<'_>) -> Fields {
    Ok(input.context.environment.entries().into_iter().collect())
}

/// Returns the digests of the tree at recent transactions, oldest first.
pub(in crate::admin) fn hash(input: &CommandInput<'_>) -> Fields {
    let digests = input.server.tree.digests.iter();
    let digests: Vec<Value> = digests
        .map(|(zxid, digest)| json!({"zxid": zxid.0, "digest": digest, "digest_version": DIGEST_VERSION}))
        .collect();
    Ok(json!({"digests": digests}))
}

/// Returns the settings that were given, as lines of a configuration file; secrets are masked.
pub(in crate::admin) fn initial_configuration(input: &CommandInput<'_>) -> Fields {
    let given = input.server.settings.effective();
    let given = given.into_iter().filter(|setting| !matches!(setting.source, Source::Default | Source::Derived(_)));
    let text: String = given.map(|setting| format!("{}={}\n", setting.name, setting.value)).collect();
    Ok(json!({"initial_configuration": text}))
}

pub(in crate::admin) fn is_read_only(input: &CommandInput<'_>) -> Fields {
    Ok(json!({"read_only": input.server.mode == Mode::ReadOnly}))
}

/// Returns the zxid of the newest snapshot, and its modification time in seconds. An unknown value is -1: there may be
/// no snapshot, or its file may just have been purged.
pub(in crate::admin) fn last_snapshot(input: &CommandInput<'_>) -> Fields {
    let Some(zxid) = input.server.storage.newest_snapshot else {
        return Ok(json!({"zxid": format!("{:x}", -1i64), "timestamp": -1}));
    };
    let metadata = std::fs::metadata(input.context.data.dir.join(snapshot_name(zxid)));
    let modified = metadata.and_then(|metadata| metadata.modified()).ok();
    let seconds = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).map(|since| since.as_secs());
    Ok(json!({"zxid": format!("{:x}", zxid.0), "timestamp": seconds.map_or(json!(-1), Value::from)}))
}

/// Returns the values of mntr; numbers become JSON numbers. A server that serves no reads returns only `version`.
pub(in crate::admin) fn monitor(input: &CommandInput<'_>) -> Fields {
    if !input.server.serves_reads {
        return Ok(json!({"version": version::zookeeper()}));
    }
    let values = four_letter::mntr_values(input.server).into_iter();
    Ok(values.map(|(name, value)| (name, number_or_text(value))).collect())
}

fn number_or_text(text: String) -> Value {
    let integer = text.parse::<i64>().map(Value::from);
    integer.or_else(|_| text.parse::<f64>().map(Value::from)).unwrap_or(Value::String(text))
}

pub(in crate::admin) fn server_stats(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let mut fields = json!({
        "version": version::zookeeper(),
        "read_only": server.mode == Mode::ReadOnly,
        "server_stats": counter_fields(server),
        "client_response": size_fields(server.clients.response_size),
    });
    if server.mode == Mode::Leader {
        fields["proposal_stats"] = size_fields(server.consensus.proposal_size);
    }
    fields["node_count"] = server.zookeeper_node_count().into();
    Ok(fields)
}

pub(in crate::admin) fn stats(input: &CommandInput<'_>) -> Fields {
    let mut fields = server_stats(input)?;
    for (name, secure) in [("connections", false), ("secure_connections", true)] {
        let connections = input.server.listings.connections.iter().filter(|connection| connection.secure == secure);
        fields[name] = connections.map(connection_summary).collect();
    }
    Ok(fields)
}

/// Returns the object that responses have under the key `server_stats`.
fn counter_fields(server: &ServerStatus) -> Value {
    let latency = &server.clients.latency;
    json!({
        "packets_sent": server.clients.sent,
        "packets_received": server.clients.received,
        "fsync_threshold_exceed_count": server.measures.io.log.slow,
        "client_response_stats": size_fields(server.clients.response_size),
        "server_state": server.mode.name(),
        "outstanding_requests": server.clients.outstanding,
        "min_latency": latency.min_us / 1000,
        // Milliseconds, rounded to four decimal places.
        "avg_latency": (latency.avg_us / 1000.0 * 1e4).round() / 1e4,
        "max_latency": latency.max_us / 1000,
        "data_dir_size": server.storage.directories.data_bytes,
        "log_dir_size": server.storage.directories.log_bytes,
        "last_processed_zxid": server.tree.zxid.0,
        "num_alive_client_connections": server.clients.alive_connections,
        "auth_failed_count": server.clients.auth_failed,
        "non_mtlsremote_conn_count": server.measures.sockets.plain_remote,
        "non_mtlslocal_conn_count": server.measures.sockets.plain_local,
        "provider_null": false,
        "uptime": server.process.uptime_ms,
    })
}

fn size_fields(sizes: ResponseSize) -> Value {
    json!({"last_buffer_size": sizes.last, "min_buffer_size": sizes.min, "max_buffer_size": sizes.max})
}

pub(in crate::admin) fn trace_mask(_: &CommandInput<'_>) -> Fields {
    Ok(json!({"tracemask": TRACE_MASK}))
}

/// Echoes the mask and changes nothing: this server has no tracing by mask.
pub(in crate::admin) fn set_trace_mask(input: &CommandInput<'_>) -> Fields {
    const REQUIRED: &str = "setTraceMask requires long traceMask argument";
    let text = input.request.argument("traceMask").ok_or(REQUIRED)?;
    let mask: i64 = text.parse().map_err(|_| format!("{REQUIRED}, got {text}"))?;
    Ok(json!({"tracemask": mask}))
}

/// Returns the settings under the names of ZooKeeper's Java properties. The server itself has no such properties.
pub(in crate::admin) fn system_properties(input: &CommandInput<'_>) -> Fields {
    let settings = input.context.live.current().settings.effective().into_iter();
    Ok(settings.map(|setting| (format!("zookeeper.{}", setting.name), setting.value)).collect())
}
