//! The admin commands that list connections, sessions and watches.

use crate::admin::command_io::{CommandInput, Fields};
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_monitoring::four_letter;
use ringkeeper_monitoring::{Connection, ConnectionSession, Mode};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(in crate::admin) fn connections(input: &CommandInput<'_>) -> Fields {
    let (secure, plain): (Vec<_>, Vec<_>) =
        input.server.listings.connections.iter().partition(|connection| connection.secure);
    let details =
        |connections: Vec<&Connection>| connections.into_iter().map(connection_details).collect::<Vec<Value>>();
    Ok(json!({"connections": details(plain), "secure_connections": details(secure)}))
}

/// Formats a connection for the command `stats`.
pub(super) fn connection_summary(connection: &Connection) -> Value {
    json!({
        "remote_socket_address": four_letter::java_address(connection.peer).trim_start_matches('/'),
        "interest_ops": connection.interest,
        "outstanding_requests": connection.queued,
        "packets_received": connection.received,
        "packets_sent": connection.sent,
    })
}

fn connection_details(connection: &Connection) -> Value {
    let mut fields = connection_summary(connection);
    if let (Some(fields), Some(session)) = (fields.as_object_mut(), &connection.session) {
        fields.extend(ringkeeper_offline::describe::object(session_fields(session)));
    }
    fields
}

fn session_fields(session: &ConnectionSession) -> Value {
    let latency = &session.latency;
    json!({
        "session_id": session.id.0,
        "last_operation": session.last_operation,
        "established": session.established.0,
        "session_timeout": session.timeout_ms,
        "last_cxid": session.last_cxid,
        "last_zxid": session.last_zxid.wire(),
        "last_response_time": session.last_response_ms,
        "last_latency": session.last_latency_us / 1000,
        "min_latency": latency.min_us / 1000,
        "avg_latency": (latency.avg_us / 1000.0).floor() as u64,
        "max_latency": latency.max_us / 1000,
    })
}

/// Lists the sessions by expiry time, and their ephemeral znodes.
///
/// Times are wall-clock times. (ZooKeeper returns milliseconds of a clock with an arbitrary start.)
pub(in crate::admin) fn dump(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let ids = |sessions: &[SessionId]| -> Value { sessions.iter().map(|session| session.0).collect() };
    let mut by_time: BTreeMap<WallMs, Vec<SessionId>> = server.listings.sessions.0.iter().cloned().collect();
    // Only a leader lists its local sessions here, as in ZooKeeper.
    if server.mode == Mode::Leader
        && let Some(local) = &server.listings.local_sessions
    {
        for (at, sessions) in &local.0 {
            by_time.entry(*at).or_default().extend(sessions);
        }
    }
    let expiring = by_time.iter().map(|(at, sessions)| (at.0.to_string(), ids(sessions)));
    let ephemerals = server.listings.ephemerals.iter().map(|(session, paths)| (session.0.to_string(), paths.clone()));
    let (expiring, ephemerals): (Value, Value) = (expiring.collect(), ephemerals.collect());
    Ok(json!({"expiry_time_to_session_ids": expiring, "session_id_to_ephemeral_paths": ephemerals}))
}

pub(in crate::admin) fn watches(input: &CommandInput<'_>) -> Fields {
    let sessions = input.server.listings.watches.by_session.iter();
    let watched: Value = sessions.map(|(session, paths)| (session.0.to_string(), paths.clone())).collect();
    Ok(json!({"session_id_to_watched_paths": watched}))
}

pub(in crate::admin) fn watches_by_path(input: &CommandInput<'_>) -> Fields {
    let ids = |sessions: Vec<SessionId>| -> Value { sessions.iter().map(|session| session.0).collect() };
    let paths = four_letter::sessions_by_path(input.server).into_iter();
    let watched: Value = paths.map(|(path, sessions)| (path, ids(sessions))).collect();
    Ok(json!({"path_to_session_ids": watched}))
}

pub(in crate::admin) fn watch_summary(input: &CommandInput<'_>) -> Fields {
    let counts = four_letter::watch_counts(input.server);
    Ok(json!({"num_connections": counts.sessions, "num_paths": counts.paths, "num_total_watches": counts.watches}))
}
