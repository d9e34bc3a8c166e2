//! Builds the JSON fields of each admin command's response. Commands that ZooKeeper has use its format.

use crate::admin::command_io::{CommandInput, Fields};
use ringkeeper_config::address::address;
use ringkeeper_config::{Member, Source, keys};
use ringkeeper_core::frontend::{ResponseSize, SAMPLE};
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_core::zab::RoleChange;
use ringkeeper_monitoring::four_letter::{self, TRACE_MASK};
use ringkeeper_monitoring::json::{hot, slow};
use ringkeeper_monitoring::{Connection, ConnectionSession, Members, Mode, ServerStatus, version};
use ringkeeper_txnlog::snapshot::snapshot_name;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

/// The version that ZooKeeper reports for its digests.
const DIGEST_VERSION: u32 = 2;

/// Returns no fields, for commands whose response has only `command` and `error`.
pub(super) fn no_fields(_: &CommandInput<'_>) -> Fields {
    Ok(Value::Null)
}

pub(super) fn configuration(input: &CommandInput<'_>) -> Fields {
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

pub(super) fn dirs(input: &CommandInput<'_>) -> Fields {
    let directories = &input.server.storage.directories;
    Ok(json!({"datadir_size": directories.data_bytes, "logdir_size": directories.log_bytes}))
}

pub(super) fn environment(input: &CommandInput<'_>) -> Fields {
    Ok(input.context.environment.entries().into_iter().collect())
}

/// Returns the digests of the tree at recent transactions, oldest first.
pub(super) fn hash(input: &CommandInput<'_>) -> Fields {
    let digests = input.server.tree.digests.iter();
    let digests: Vec<Value> = digests
        .map(|(zxid, digest)| json!({"zxid": zxid.0, "digest": digest, "digest_version": DIGEST_VERSION}))
        .collect();
    Ok(json!({"digests": digests}))
}

/// Returns the settings that were given, as lines of a configuration file; secrets are masked.
pub(super) fn initial_configuration(input: &CommandInput<'_>) -> Fields {
    let given = input.server.settings.effective();
    let given = given.into_iter().filter(|setting| !matches!(setting.source, Source::Default | Source::Derived(_)));
    let text: String = given.map(|setting| format!("{}={}\n", setting.name, setting.value)).collect();
    Ok(json!({"initial_configuration": text}))
}

pub(super) fn is_read_only(input: &CommandInput<'_>) -> Fields {
    Ok(json!({"read_only": input.server.mode == Mode::ReadOnly}))
}

/// Returns the zxid of the newest snapshot, and its modification time in seconds. An unknown value is -1: there may be
/// no snapshot, or its file may just have been purged.
pub(super) fn last_snapshot(input: &CommandInput<'_>) -> Fields {
    let Some(zxid) = input.server.storage.newest_snapshot else {
        return Ok(json!({"zxid": format!("{:x}", -1i64), "timestamp": -1}));
    };
    let metadata = std::fs::metadata(input.context.data.dir.join(snapshot_name(zxid)));
    let modified = metadata.and_then(|metadata| metadata.modified()).ok();
    let seconds = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).map(|since| since.as_secs());
    Ok(json!({"zxid": format!("{:x}", zxid.0), "timestamp": seconds.map_or(json!(-1), Value::from)}))
}

/// Returns the values of mntr; numbers become JSON numbers. A server that serves no reads returns only `version`.
pub(super) fn monitor(input: &CommandInput<'_>) -> Fields {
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

pub(super) fn server_stats(input: &CommandInput<'_>) -> Fields {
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

pub(super) fn stats(input: &CommandInput<'_>) -> Fields {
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

pub(super) fn trace_mask(_: &CommandInput<'_>) -> Fields {
    Ok(json!({"tracemask": TRACE_MASK}))
}

/// Echoes the mask and changes nothing: this server has no tracing by mask.
pub(super) fn set_trace_mask(input: &CommandInput<'_>) -> Fields {
    const REQUIRED: &str = "setTraceMask requires long traceMask argument";
    let text = input.request.argument("traceMask").ok_or(REQUIRED)?;
    let mask: i64 = text.parse().map_err(|_| format!("{REQUIRED}, got {text}"))?;
    Ok(json!({"tracemask": mask}))
}

/// Returns the settings under the names of ZooKeeper's Java properties. The server itself has no such properties.
pub(super) fn system_properties(input: &CommandInput<'_>) -> Fields {
    let settings = input.context.live.current().settings.effective().into_iter();
    Ok(settings.map(|setting| (format!("zookeeper.{}", setting.name), setting.value)).collect())
}

pub(super) fn leader(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let Some(members) = &server.consensus.members else { return Err("server is not initialized".to_owned()) };
    let id = match server.consensus.role {
        Some(RoleChange::Leading { .. }) => Some(members.me.id),
        Some(RoleChange::Following { leader, .. }) => Some(leader.0),
        Some(RoleChange::Looking) | None => None,
    };
    let host = id.and_then(|id| members.get(id)).and_then(|member| member.peer.first());
    Ok(json!({
        "is_leader": matches!(server.consensus.role, Some(RoleChange::Leading { .. })),
        "leader_id": id.map_or(-1, i64::from),
        "leader_ip": host.map_or("", |(host, _)| host),
    }))
}

/// Lists the observers that follow this server and are members of the ensemble.
pub(super) fn observers(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let observers = server.consensus.learners.iter().map(|learner| &learner.status);
    let observers = observers.filter(|learner| !learner.votes && server.is_member(learner.id));
    let entries = observers.clone().map(|observer| {
        let member = server.consensus.members.as_ref().and_then(|members| members.get(observer.id.0));
        json!({
            "sid": observer.id.0,
            "remote_socket_address": member.map(Member::peer_text),
            "last_zxid": format!("0x{:x}", observer.acked.0),
            "synced": observer.up_to_date,
        })
    });
    Ok(json!({
        "synced_observers": observers.filter(|observer| observer.up_to_date).count(),
        "observers": entries.collect::<Vec<_>>(),
    }))
}

pub(super) fn voting_view(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let members = server.consensus.members.iter().flat_map(Members::voters);
    let view: Value = members.map(|member| (member.id.to_string(), member_fields(server, member))).collect();
    Ok(json!({"current_config": view}))
}

fn election_addresses(member: &Member) -> impl Iterator<Item = (&str, u16)> {
    member.peer.iter().zip(&member.elections).map(|((host, _), port)| (host.as_str(), *port))
}

fn member_fields(server: &ServerStatus, member: &Member) -> Value {
    let addresses: Vec<String> = member.peer.iter().map(|(host, port)| address(host, *port)).collect();
    let elections: Vec<String> = election_addresses(member).map(|(host, port)| address(host, port)).collect();
    json!({
        "server_addresses": addresses,
        "election_addresses": elections,
        "client_address": client_address(server, member),
        "learner_type": if member.votes { "participant" } else { "observer" },
    })
}

/// Returns a member's client address: for this server the one in use, for others the one in their `server.N` entry.
fn client_address(server: &ServerStatus, member: &Member) -> String {
    if member.id == server.consensus.server_id
        && let Some(port) = server.clients.client_port
    {
        let host = server.settings.text(&ringkeeper_config::keys::CLIENT_PORT_ADDRESS);
        return address(host.unwrap_or("0.0.0.0"), port);
    }
    let Some(client) = &member.client else { return String::new() };
    address(client.host.as_deref().unwrap_or("0.0.0.0"), client.port)
}

pub(super) fn zab_state(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let Some(members) = &server.consensus.members else { return Ok(json!({"voting": false, "zabstate": ""})) };
    let me = &members.me;
    let follows = matches!(server.consensus.role, Some(RoleChange::Following { .. }));
    let state = if server.serving || follows { "broadcast" } else { "election" };
    Ok(json!({
        "myid": me.id,
        "is_leader": matches!(server.consensus.role, Some(RoleChange::Leading { .. })),
        "quorum_address": address_fields(me.peer.iter().map(|(host, port)| (host.as_str(), *port))),
        "election_address": address_fields(election_addresses(me)),
        "client_address": client_address(server, me),
        "voting": members.voters().any(|voter| voter.id == me.id),
        "last_zxid": server.tree.zxid.to_string(),
        "zab_epoch": server.tree.zxid.epoch().0,
        "zab_counter": server.tree.zxid.counter(),
        "zabstate": state,
    }))
}

/// Formats the addresses of a member in all the ways in which ZooKeeper does, as far as this needs no name lookup.
fn address_fields<'a>(addresses: impl Iterator<Item = (&'a str, u16)>) -> Value {
    let addresses: Vec<(&str, u16)> = addresses.collect();
    let texts: Vec<String> = addresses.iter().map(|(host, port)| address(host, *port)).collect();
    json!({
        "empty": addresses.is_empty(),
        "all_addresses": texts,
        "all_ports": addresses.iter().map(|(_, port)| *port).collect::<Vec<_>>(),
        "all_host_strings": addresses.iter().map(|(host, _)| *host).collect::<Vec<_>>(),
        "one": texts.first(),
        "wildcard_addresses": addresses.iter().map(|(_, port)| format!("0.0.0.0:{port}")).collect::<Vec<_>>(),
    })
}

pub(super) fn connections(input: &CommandInput<'_>) -> Fields {
    let (secure, plain): (Vec<_>, Vec<_>) =
        input.server.listings.connections.iter().partition(|connection| connection.secure);
    let details =
        |connections: Vec<&Connection>| connections.into_iter().map(connection_details).collect::<Vec<Value>>();
    Ok(json!({"connections": details(plain), "secure_connections": details(secure)}))
}

/// Formats a connection for the command `stats`.
fn connection_summary(connection: &Connection) -> Value {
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
pub(super) fn dump(input: &CommandInput<'_>) -> Fields {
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

pub(super) fn watches(input: &CommandInput<'_>) -> Fields {
    let sessions = input.server.listings.watches.by_session.iter();
    let watched: Value = sessions.map(|(session, paths)| (session.0.to_string(), paths.clone())).collect();
    Ok(json!({"session_id_to_watched_paths": watched}))
}

pub(super) fn watches_by_path(input: &CommandInput<'_>) -> Fields {
    let ids = |sessions: Vec<SessionId>| -> Value { sessions.iter().map(|session| session.0).collect() };
    let paths = four_letter::sessions_by_path(input.server).into_iter();
    let watched: Value = paths.map(|(path, sessions)| (path, ids(sessions))).collect();
    Ok(json!({"path_to_session_ids": watched}))
}

pub(super) fn watch_summary(input: &CommandInput<'_>) -> Fields {
    let counts = four_letter::watch_counts(input.server);
    Ok(json!({"num_connections": counts.sessions, "num_paths": counts.paths, "num_total_watches": counts.watches}))
}

/// Returns the last slow requests, newest first.
pub(super) fn slow_requests(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    Ok(json!({
        "threshold_ms": server.settings.int(&keys::SLOW_REQUEST),
        "total": server.measures.frontend.slow,
        "requests": slow(server).collect::<Vec<_>>(),
    }))
}

/// Lists the busiest paths. Rates are estimates from the samples that certainly belong to the path; `samples_missed` is
/// the maximum number of others.
pub(super) fn hot_paths(input: &CommandInput<'_>) -> Fields {
    let paths = hot(input.server);
    let seconds = input.server.clients.hot.period.as_secs_f64();
    Ok(json!({"sampled_one_in": SAMPLE, "period_seconds": seconds, "paths": paths}))
}
