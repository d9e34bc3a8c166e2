//! The console's sessions view: lists sessions, shows their ephemeral znodes and watches, and closes them.

use super::{ConsoleRequest, JsonResult, Rejection, changes};
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use crate::internal_session::{InternalSession, InternalSessionError};
use crate::monitoring::visibility::Viewer;
use crate::reports::{Connected, MAX_ENTRIES, QueryKind, SessionOrder, SessionQuery, user_names};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::tree::{EphemeralCursor, ListedEphemeral, ListedSession, Tree};
use ringkeeper_core::work::Budget;
use ringkeeper_host::clock;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::ErrorKind;

/// A row of the session list.
struct Row {
    session: ListedSession,
    /// The server that has the session's connection, and the connection.
    connection: Option<(u8, Connected)>,
}

/// Reads the arguments `find`, `order` and `direction`.
fn parse_query(call: &ConsoleRequest<'_>, with_users: bool) -> SessionQuery {
    let order = SessionOrder::parse(call.argument("order")).unwrap_or_default();
    let descending = match call.argument("direction") {
        "" => order == SessionOrder::Time,
        direction => direction == "desc",
    };
    SessionQuery { text: call.argument("find").trim().to_lowercase(), order, descending, with_users }
}

/// Returns the first sessions in the requested order, of those whose ID, address or user contains a text.
pub(super) fn list(call: &ConsoleRequest<'_>) -> JsonResult {
    let server = call.context.query_root_acl()?;
    // The client protocol tells a client only its own identities.
    let sees_all = Viewer::new(&call.context.server, call.identities(), &server.tree.root_acl).sees_everything();
    let query = parse_query(call, sees_all);
    let (responses, is_complete) = call.query_all_servers(QueryKind::Sessions(query.clone()))?;
    let connected: usize = responses.iter().map(|(_, response)| response.connected).sum();
    let matching: usize = responses.iter().map(|(_, response)| response.found.unwrap_or(response.sessions.len())).sum();
    // A server of an earlier release sends its lowest IDs, whatever the order.
    let is_sorted = query.order == SessionOrder::Id && !query.descending
        || responses.iter().all(|(_, response)| response.found.is_some() || response.sessions.len() < MAX_ENTRIES);
    // Each server has sent its top sessions in this order, so their union contains the overall top sessions.
    let mut reported: BTreeMap<SessionId, Row> = BTreeMap::new();
    for (server_id, response) in responses {
        for connection in response.sessions.into_iter().chain(response.busiest) {
            let Some(id) = SessionId::parse(&connection.id) else { continue };
            let timeout_ms = i32::try_from(connection.timeout_ms).unwrap_or(i32::MAX);
            let session = ListedSession { id, timeout_ms, ephemerals: 0 };
            reported.insert(id, Row { session, connection: Some((server_id, connection)) });
        }
    }
    let keep_first = |rows: &mut Vec<Row>| {
        query.keep_first(rows, |row| {
            (row.session, row.connection.as_ref().map(|(server, connection)| (*server, connection)))
        });
    };
    let (mut found, mut rows) = (reported.len(), Vec::new());
    let add = |sessions: Vec<ListedSession>| {
        for session in sessions {
            if let Some(row) = reported.get_mut(&session.id) {
                row.session.ephemerals = session.ephemerals;
            } else if session.id.to_string().contains(&query.text) {
                found += 1;
                rows.push(Row { session, connection: None });
            }
        }
        keep_first(&mut rows);
    };
    call.reader("console: sessions").sessions(add).ok_or(StatusError::Unresponsive)?;
    rows.extend(reported.into_values());
    keep_first(&mut rows);
    let sessions = rows.iter().map(|Row { session, connection }| {
        json!({
            "id": session.id.to_string(),
            "timeoutMs": session.timeout_ms,
            "ephemerals": session.ephemerals,
            "server": connection.as_ref().map(|(server_id, _)| server_id),
            "connection": connection.as_ref().map(|(_, connection)| connection),
        })
    });
    Ok(json!({
        "total": server.clients.global_sessions + server.clients.local_sessions,
        "connected": connected,
        "found": found.max(matching),
        "isComplete": is_complete && is_sorted,
        "sessions": sessions.collect::<Vec<_>>(),
        "showsUsers": sees_all,
        "mayEnd": call.context.settings.console_writes && sees_all,
        "stale": !server.serving,
    }))
}

/// Returns the nodes that a session holds and watches, as far as the user may know of them.
pub(super) fn details(call: &ConsoleRequest<'_>) -> JsonResult {
    let id_text = call.argument("id").to_owned();
    let id = SessionId::parse(&id_text).ok_or_else(invalid_session_id)?;
    let (responses, _) = call.query_all_servers(QueryKind::WatchesOf(id_text))?;
    let watched: Vec<String> = responses.into_iter().flat_map(|(_, response)| response.names).collect();
    // This rejects a user who lacks a required certificate.
    call.reader_identities()?;
    let (viewer, reader) = (call.viewer()?, call.reader("console: session"));
    let is_visible = move |tree: &Tree, path: &str, budget: &mut Budget| viewer.sees_znode(tree, path, budget);

    // Only the oldest ones are kept between slices.
    let (mut oldest, mut next): (Vec<ListedEphemeral>, _) = (Vec::new(), Some(EphemeralCursor::of(id)));
    while let Some(from) = next {
        let mut slice =
            reader.read(move |_, tree, budget| tree.list_ephemerals(from, budget)).ok_or(StatusError::Unresponsive)?;
        slice.entries.retain(|ephemeral| oldest.get(MAX_ENTRIES - 1).is_none_or(|last| ephemeral < last));
        let is_visible = is_visible.clone();
        let visible = reader.filter_map(slice.entries, move |_, tree, ephemeral, budget| {
            is_visible(tree, &ephemeral.path, budget).then_some(ephemeral)
        });
        oldest.extend(visible.ok_or(StatusError::Unresponsive)?);
        oldest.sort_unstable();
        oldest.truncate(MAX_ENTRIES);
        next = slice.next;
    }
    let ephemerals: Vec<String> = oldest.into_iter().map(|ephemeral| ephemeral.path).collect();

    let watches =
        reader.filter_map(watched, move |_, tree, path, budget| is_visible(tree, &path, budget).then_some(path));
    let mut watches = watches.ok_or(StatusError::Unresponsive)?;
    watches.truncate(MAX_ENTRIES);
    Ok(json!({ "id": id.to_string(), "ephemerals": ephemerals, "watches": watches }))
}

fn invalid_session_id() -> Rejection {
    Rejection::new(Status::BAD_REQUEST, "invalid session ID")
}

/// Body of `end-session`.
#[derive(Deserialize)]
struct CloseRequest {
    id: String,
}

/// Ends a session as its client would: the server takes it over, and closes it.
pub(super) fn end(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let id = SessionId::parse(&changes::parse::<CloseRequest>(body)?.id).ok_or_else(invalid_session_id)?;
    if !call.viewer()?.sees_everything() {
        let reason = "permission denied: to close a session, you must be the super user, or the ACL of / must explicitly \
            grant you all permissions";
        return Err(Rejection::new(Status::FORBIDDEN, reason));
    }
    let (peer, user) = (call.caller.addr, user_names(&call.identities()));
    info!(%peer, user, session = %id, "closing a session at the request of a console user");
    let closed = close(call, id);
    audit(call, id, &closed);
    closed
}

/// Records who has closed a session. The session's own records name only its client.
fn audit(call: &ConsoleRequest<'_>, session: SessionId, closed: &JsonResult) {
    let Some(log) = &call.context.server.audit else { return };
    let outcome = match closed {
        Ok(_) => AuditOutcome::Success,
        Err(rejection) if rejection.status == Status::SERVICE_UNAVAILABLE => AuditOutcome::Invoked,
        Err(_) => AuditOutcome::Failure,
    };
    let now = clock::wall();
    let client = Some((call.identities().into(), call.caller.addr));
    let record =
        AuditRecord { session, client, operation: "closeSession", path: None, node_type: None, acl: None, outcome };
    log.write(now, vec![record]);
}

/// Maximum attempts to close a session whose client keeps reconnecting.
const CLOSE_ATTEMPTS: u32 = 5;

fn close(call: &ConsoleRequest<'_>, id: SessionId) -> JsonResult {
    // Without a password, the attempt fails as for any session that has ended.
    let password = call.reader("console: session").session_password(id).ok_or(StatusError::Unresponsive)?;
    let close = || {
        let session = InternalSession::connect(&call.context.server.progress, changes::TIMEOUT, id, &password)?;
        session.map(InternalSession::close).transpose()
    };
    // A client that reconnects at once may take its session back before it is closed.
    let was_taken_back = |error: &InternalSessionError| match error {
        InternalSessionError::Lost(error) => !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        InternalSessionError::Rejected { code, .. } => *code == Some(ErrorCode::SessionMoved),
    };
    let mut attempt = 1;
    loop {
        match close() {
            Ok(None) if attempt == 1 => {
                return Err(Rejection::new(Status::NOT_FOUND, "the session is already closed or expired"));
            }
            Ok(_) => return Ok(json!({})),
            Err(error) if attempt < CLOSE_ATTEMPTS && was_taken_back(&error) => attempt += 1,
            Err(error) => return Err(error.into()),
        }
    }
}
