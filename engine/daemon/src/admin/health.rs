//! Health checks for systems that start, stop and replace servers.

use super::command_io::response;
use super::context::{AdminContext, StatusError};
use super::http::{Response, Status};
use ringkeeper_config::keys;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::text::NOT_SERVING;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_monitoring::{Needs, ServerStatus};
use serde_json::{Value, json};

/// Reports whether the process is alive: its executors respond, or it is still starting. A server without a quorum is
/// alive, too, because a restart would not help it.
pub(super) fn live(context: &AdminContext) -> Response {
    match context.query(Needs::default(), None) {
        Ok(_) => Response::text(Status::OK, "live\n"),
        Err(starting @ StatusError::Starting(_)) => Response::text(Status::OK, format!("live: {starting}\n")),
        Err(error) => Response::text(Status::SERVICE_UNAVAILABLE, format!("not live: {error}\n")),
    }
}

/// Reports whether the server is serving: it is standalone, leads, or follows a leader and keeps up with it.
pub(super) fn ready(context: &AdminContext) -> Response {
    match context.query(Needs::default(), None) {
        Ok(server) => readiness(&server),
        Err(reason) => Response::text(Status::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n")),
    }
}

/// Reports readiness in the format of ClickHouse Keeper's `/ready`.
pub(super) fn clickhouse_ready(context: &AdminContext) -> Response {
    // A server that is starting or stuck counts as not serving. Keeper's format has no field for the cause.
    let server = context.query(Needs::default(), None).unwrap_or_default();
    // The status of a server that is still starting has no settings, so they are read from the live state.
    let is_compatible = context.server.live.current().settings.is_on(&keys::CLICKHOUSE_COMPATIBILITY);
    // A server that is not a member yet serves clients, but Keeper's scripts add it only while it is not ready.
    let is_ready = server.serving && (!is_compatible || server.is_member(ServerId(server.consensus.server_id)));
    let (role, failure) =
        if is_compatible { (server.clickhouse_role(), "fail") } else { (server.mode.name(), "not ready") };
    let (code, status) = if is_ready { (Status::OK, "ok") } else { (Status::SERVICE_UNAVAILABLE, failure) };
    let details = json!({ "role": role, "hasLeader": server.serving });
    let body = json!({ "status": status, "details": details }).to_string();
    Response::new(code, "application/json", body.into_bytes())
}

/// Responds like the admin command `ruok`, but omits the reason for a failure, which describes the ensemble.
pub(super) fn ruok(context: &AdminContext) -> Response {
    let (status, serves) = match context.query(Needs::default(), None) {
        Ok(server) => (Status::OK, server.serves_reads),
        Err(_) => (Status::SERVICE_UNAVAILABLE, false),
    };
    response("ruok", status, (!serves).then(|| format!("This ZooKeeper instance is {NOT_SERVING}")), Value::Null)
}

fn readiness(server: &ServerStatus) -> Response {
    if server.serving {
        return Response::text(Status::OK, format!("ready: {}\n", server.mode.name()));
    }
    let reason = match server.consensus.why_no_leader.as_str() {
        "" => "no leader; the first epoch has not been written to disk yet".to_owned(),
        reason if server.consensus.has_diverged => format!("diverged; {reason}"),
        reason if server.consensus.is_catching_up => format!("catching up; {reason}"),
        reason if matches!(server.consensus.role, Some(RoleChange::Following { .. })) => reason.to_owned(),
        reason => format!("no leader; {reason}"),
    };
    Response::text(Status::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::http::Body;
    use ringkeeper_monitoring::ConsensusStatus;

    fn status_and_text(server: &ServerStatus) -> (Status, String) {
        let response = readiness(server);
        let Body::Bytes(bytes) = response.body else { panic!("a file") };
        (response.status, String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn a_server_is_ready_when_it_serves() {
        let server = ServerStatus { serving: true, ..ServerStatus::default() };
        assert_eq!(status_and_text(&server), (Status::OK, "ready: standalone\n".to_owned()));
        let server = ServerStatus {
            consensus: ConsensusStatus { why_no_leader: "no quorum".to_owned(), ..ConsensusStatus::default() },
            ..ServerStatus::default()
        };
        let (status, text) = status_and_text(&server);
        assert!(status == Status::SERVICE_UNAVAILABLE && text.contains("no leader; no quorum"), "{text}");
    }
}
