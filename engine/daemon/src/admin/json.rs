//! Builds the fields of each admin command's answer as JSON. Names and shapes are ZooKeeper's.

use super::answer::{CommandInput, Fields};
use ringkeeper_config::address::address as text;
use ringkeeper_config::{Member, Source, keys};
use ringkeeper_core::frontend::{ResponseSize, SAMPLE};
use ringkeeper_core::ids::{SessionId, WallMs};
use ringkeeper_core::zab::RoleChange;
use ringkeeper_status::four_letter::{self, TRACE_MASK};
use ringkeeper_status::json::{hot, slow};
use ringkeeper_status::{Connection, ConnectionSession, Members, Mode, ServerStatus, version};
use ringkeeper_txnlog::snapshot::snapshot_name;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

pub(super) fn nothing(_: &CommandInput<'_>) -> Fields {
    Ok(Value::Null)
}

// Commands about the server itself: identity, state and settings.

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
    Ok(input.status.environment.entries().into_iter().collect())
}

/// Returns the digest of the present state. ZooKeeper lists digests at some past transactions.
pub(in crate::admin) fn hash(input: &CommandInput<'_>) -> Fields {
    let digests = input.server.tree.digests.iter();
    let digests: Vec<Value> =
        digests.map(|(zxid, digest)| json!({"zxid": zxid.0, "digest": digest, "digest_version": 2})).collect();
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

/// The timestamp is the time when the file was last modified.
pub(in crate::admin) fn last_snapshot(input: &CommandInput<'_>) -> Fields {
    let Some(zxid) = input.server.storage.newest_snapshot else {
        return Ok(json!({"zxid": format!("{:x}", -1i64), "timestamp": -1}));
    };
    let metadata = std::fs::metadata(input.status.data.dir.join(snapshot_name(zxid)));
    let modified = metadata.and_then(|metadata| metadata.modified()).ok();
    let seconds = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).map(|since| since.as_secs());
    Ok(json!({"zxid": format!("{:x}", zxid.0), "timestamp": seconds.map_or(json!(-1), Value::from)}))
}

/// Returns the values of mntr; numbers become JSON numbers.
pub(in crate::admin) fn monitor(input: &CommandInput<'_>) -> Fields {
    if !input.server.serves_reads {
        return Ok(json!({"version": version::zookeeper()}));
    }
    let values = four_letter::mntr_values(input.server).into_iter();
    Ok(values.map(|(name, value)| (name, number_or_text(value))).collect())
}

fn number_or_text(text: String) -> Value {
    let whole = text.parse::<i64>().map(Value::from);
    whole.or_else(|_| text.parse::<f64>().map(Value::from)).unwrap_or(Value::String(text))
}

pub(in crate::admin) fn server_stats(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let mut all = json!({
        "version": version::zookeeper(),
        "read_only": server.mode == Mode::ReadOnly,
        "server_stats": statistics(server),
        "client_response": sizes(server.clients.response_size),
    });
    if server.mode == Mode::Leader {
        all["proposal_stats"] = sizes(server.consensus.proposal_size);
    }
    all["node_count"] = server.shown_node_count().into();
    Ok(all)
}

pub(in crate::admin) fn stats(input: &CommandInput<'_>) -> Fields {
    let mut all = server_stats(input)?;
    for (name, secure) in [("connections", false), ("secure_connections", true)] {
        let connections = input.server.listings.connections.iter().filter(|connection| connection.secure == secure);
        all[name] = connections.map(brief).collect();
    }
    Ok(all)
}

fn statistics(server: &ServerStatus) -> Value {
    let latency = &server.clients.latency;
    json!({
        "packets_sent": server.clients.sent,
        "packets_received": server.clients.received,
        "fsync_threshold_exceed_count": server.measures.io.log.slow,
        "client_response_stats": sizes(server.clients.response_size),
        "server_state": server.mode.name(),
        "outstanding_requests": server.clients.outstanding,
        "min_latency": latency.min_us / 1000,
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

fn sizes(sizes: ResponseSize) -> Value {
    json!({"last_buffer_size": sizes.last, "min_buffer_size": sizes.min, "max_buffer_size": sizes.max})
}

pub(in crate::admin) fn trace_mask(_: &CommandInput<'_>) -> Fields {
    Ok(json!({"tracemask": TRACE_MASK}))
}

/// Repeats the mask and changes nothing: this server has no tracing by mask.
pub(in crate::admin) fn set_trace_mask(input: &CommandInput<'_>) -> Fields {
    const REQUIRED: &str = "setTraceMask requires long traceMask argument";
    let text = input.request.argument("traceMask").ok_or(REQUIRED)?;
    let mask: i64 = text.parse().map_err(|_| format!("{REQUIRED}, got {text}"))?;
    Ok(json!({"tracemask": mask}))
}

/// Returns the settings under the names of ZooKeeper's Java properties. The server itself has no such properties.
pub(in crate::admin) fn system_properties(input: &CommandInput<'_>) -> Fields {
    let settings = input.status.live.current().settings.effective().into_iter();
    Ok(settings.map(|setting| (format!("zookeeper.{}", setting.name), setting.value)).collect())
}

// Commands about the ensemble: leader, observers and voters.

pub(in crate::admin) fn leader(input: &CommandInput<'_>) -> Fields {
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

/// Lists the observers that follow this server. Observers follow only the leader, so other servers have none.
pub(in crate::admin) fn observers(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let observers = server.consensus.learners.iter().map(|learner| &learner.status);
    let observers = observers.filter(|learner| !learner.votes && server.is_member(learner.id));
    let all = observers.clone().map(|observer| {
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
        "observers": all.collect::<Vec<_>>(),
    }))
}

pub(in crate::admin) fn voting_view(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let members = server.consensus.members.iter().flat_map(Members::voters);
    let view: Value = members.map(|member| (member.id.to_string(), member_fields(server, member))).collect();
    Ok(json!({"current_config": view}))
}

fn elections(member: &Member) -> impl Iterator<Item = (&str, u16)> {
    member.peer.iter().zip(&member.elections).map(|((host, _), port)| (host.as_str(), *port))
}

fn member_fields(server: &ServerStatus, member: &Member) -> Value {
    let addresses: Vec<String> = member.peer.iter().map(|(host, port)| text(host, *port)).collect();
    let elections: Vec<String> = elections(member).map(|(host, port)| text(host, port)).collect();
    json!({
        "server_addresses": addresses,
        "election_addresses": elections,
        "client_address": client_address(server, member),
        "learner_type": if member.votes { "participant" } else { "observer" },
    })
}

/// Returns the client address of a member: for this server the one in use, for others the one in their server line, if any.
fn client_address(server: &ServerStatus, member: &Member) -> String {
    let named = member.client.as_ref().map(|client| text(client.host.as_deref().unwrap_or("0.0.0.0"), client.port));
    let own = server.clients.client_port.filter(|_| member.id == server.consensus.server_id).map(|port| {
        let host = server.settings.text(&ringkeeper_config::keys::CLIENT_PORT_ADDRESS);
        text(host.unwrap_or("0.0.0.0"), port)
    });
    own.or(named).unwrap_or_default()
}

pub(in crate::admin) fn zab_state(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let Some(members) = &server.consensus.members else { return Ok(json!({"voting": false, "zabstate": ""})) };
    let me = &members.me;
    let follows = matches!(server.consensus.role, Some(RoleChange::Following { .. }));
    let state = if server.serving || follows { "broadcast" } else { "election" };
    Ok(json!({
        "myid": me.id,
        "is_leader": matches!(server.consensus.role, Some(RoleChange::Leading { .. })),
        "quorum_address": addresses(me.peer.iter().map(|(host, port)| (host.as_str(), *port))),
        "election_address": addresses(elections(me)),
        "client_address": client_address(server, me),
        "voting": members.voters().any(|voter| voter.id == me.id),
        "last_zxid": server.tree.zxid.to_string(),
        "zab_epoch": server.tree.zxid.epoch().0,
        "zab_counter": server.tree.zxid.counter(),
        "zabstate": state,
    }))
}

/// Formats the addresses of a member in all the ways in which ZooKeeper does, as far as this needs no name lookup.
fn addresses<'a>(all: impl Iterator<Item = (&'a str, u16)>) -> Value {
    let all: Vec<(&str, u16)> = all.collect();
    let texts: Vec<String> = all.iter().map(|(host, port)| text(host, *port)).collect();
    json!({
        "empty": all.is_empty(),
        "all_addresses": texts,
        "all_ports": all.iter().map(|(_, port)| *port).collect::<Vec<_>>(),
        "all_host_strings": all.iter().map(|(host, _)| *host).collect::<Vec<_>>(),
        "one": texts.first(),
        "wildcard_addresses": all.iter().map(|(_, port)| format!("0.0.0.0:{port}")).collect::<Vec<_>>(),
    })
}

// Commands that ZooKeeper does not have: slow requests and the busiest paths.

/// Returns the last slow requests, newest first.
pub(in crate::admin) fn slow_requests(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    Ok(json!({
        "threshold_ms": server.settings.int(&keys::SLOW_REQUEST),
        "total": server.measures.frontend.slow,
        "requests": slow(server).collect::<Vec<_>>(),
    }))
}

/// Lists the busiest paths. Rates are estimates from the samples that certainly belong to the path; `samples_missed` is the
/// maximum number of others.
pub(in crate::admin) fn hot_paths(input: &CommandInput<'_>) -> Fields {
    let paths = hot(input.server);
    let seconds = input.server.clients.hot.period.as_secs_f64();
    Ok(json!({"sampled_one_in": SAMPLE, "period_seconds": seconds, "paths": paths}))
}

// Connections, sessions and watches.

pub(in crate::admin) fn connections(input: &CommandInput<'_>) -> Fields {
    let (secure, plain): (Vec<_>, Vec<_>) =
        input.server.listings.connections.iter().partition(|connection| connection.secure);
    let all = |connections: Vec<&Connection>| connections.into_iter().map(full).collect::<Vec<Value>>();
    Ok(json!({"connections": all(plain), "secure_connections": all(secure)}))
}

/// Formats a connection as stats shows it.
fn brief(connection: &Connection) -> Value {
    json!({
        "remote_socket_address": four_letter::java_address(connection.peer).trim_start_matches('/'),
        "interest_ops": connection.interest,
        "outstanding_requests": connection.queued,
        "packets_received": connection.received,
        "packets_sent": connection.sent,
    })
}

fn full(connection: &Connection) -> Value {
    let mut all = brief(connection);
    if let (Some(all), Some(session)) = (all.as_object_mut(), &connection.session) {
        all.extend(ringkeeper_offline::describe::object(of_session(session)));
    }
    all
}

fn of_session(session: &ConnectionSession) -> Value {
    let latency = &session.latency;
    json!({
        "session_id": session.id.0,
        "last_operation": session.last_operation,
        "established": session.established.0,
        "session_timeout": session.timeout_ms,
        "last_cxid": session.last_cxid.unwrap_or(-1),
        "last_zxid": session.last_zxid.wire(),
        "last_response_time": session.last_response_ms,
        "last_latency": session.last_latency_us / 1000,
        "min_latency": latency.min_us / 1000,
        "avg_latency": (latency.avg_us / 1000.0).floor() as u64,
        "max_latency": latency.max_us / 1000,
    })
}

/// Times are wall-clock times. (ZooKeeper returns milliseconds of a clock with an arbitrary start.)
pub(in crate::admin) fn dump(input: &CommandInput<'_>) -> Fields {
    let server = input.server;
    let ids = |sessions: &[SessionId]| -> Value { sessions.iter().map(|session| session.0).collect() };
    let mut by_time: BTreeMap<WallMs, Vec<SessionId>> = server.listings.sessions.0.iter().cloned().collect();
    // Only a leader lists its own sessions here, as in ZooKeeper.
    for (at, sessions) in
        server.listings.local_sessions.iter().filter(|_| server.mode == Mode::Leader).flat_map(|own| &own.0)
    {
        by_time.entry(*at).or_default().extend(sessions);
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
