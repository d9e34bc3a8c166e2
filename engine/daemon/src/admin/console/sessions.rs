//! The console's view of client sessions.

use super::{ConsoleRequest, JsonResult, Rejection, changes};
use crate::admin::console::call::AllResponses;
use crate::admin::console::json::parse;
use crate::admin::console::tree::require_tree;
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use crate::executor::Reader;
use crate::internal_session::{InternalSession, InternalSessionError, NO_PASSWORD};
use crate::monitoring::visibility::Viewer;
use crate::reports::{Connected, MAX_ENTRIES, PeerResponse, QueryKind, SessionOrder, SessionQuery, user_names};
use ringkeeper_core::error_code::ErrorCode;
use ringkeeper_core::frontend::{AuditOutcome, AuditRecord};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::tree::{EphemeralCursor, ListedEphemeral, ListedSession};
use ringkeeper_event_loop::REPLICA;
use ringkeeper_host::clock;
use ringkeeper_monitoring::Needs;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::ErrorKind;

/// Maximum attempts to close a session whose client keeps reconnecting.
const CLOSE_ATTEMPTS: u32 = 5;

fn invalid_session_id() -> Rejection {
    Rejection::new(Status::BAD_REQUEST, "invalid session ID")
}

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
    let server = call.context.query(Needs::default(), None)?;
    // A client cannot learn another client's identities, so only super users see user names.
    let sees_all = call.viewer().sees_everything();
    let query = parse_query(call, sees_all);
    let AllResponses { responses, is_complete } = call.query_all_servers(QueryKind::Sessions(query.clone()))?;
    let connected: usize = responses.iter().map(|(_, response)| response.connected).sum();
    let reported_matches: usize = responses.iter().filter_map(|(_, response)| response.found).sum();
    // Each server has sent its top sessions in this order, so their union contains the overall top sessions.
    let mut reported = connected_rows(responses);
    let keep_first = |rows: &mut Vec<Row>| {
        query.keep_first(rows, |row| {
            (row.session, row.connection.as_ref().map(|(server, connection)| (*server, connection)))
        });
    };
    let (mut seen_matches, mut rows) = (reported.len(), Vec::new());
    let merge_batch = |sessions: Vec<ListedSession>| {
        for session in sessions {
            if let Some(row) = reported.get_mut(&session.id) {
                row.session.ephemerals = session.ephemerals;
            } else if session.id.to_string().contains(&query.text) {
                seen_matches += 1;
                rows.push(Row { session, connection: None });
            }
        }
        keep_first(&mut rows);
    };
    call.reader("console: sessions").sessions(merge_batch).ok_or(StatusError::Unresponsive)?;
    rows.extend(reported.into_values());
    keep_first(&mut rows);
    // Both counts are lower bounds: the servers count only connected sessions, and a session that none of them has
    // sent can be matched here only by its ID.
    let found = seen_matches.max(reported_matches);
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
        "found": found,
        "isComplete": is_complete,
        "sessions": sessions.collect::<Vec<_>>(),
        "showsUsers": sees_all,
        "mayEnd": call.context.settings.console_writes && sees_all,
        "stale": !server.serving,
    }))
}

/// Returns a row for each reported connection. Its ephemeral znodes are counted later, from the tree.
fn connected_rows(responses: Vec<(u8, PeerResponse)>) -> BTreeMap<SessionId, Row> {
    let mut reported: BTreeMap<SessionId, Row> = BTreeMap::new();
    for (server_id, response) in responses {
        for connection in response.sessions.into_iter().chain(response.busiest) {
            let Some(id) = SessionId::parse(&connection.id) else { continue };
            let timeout_ms = i32::try_from(connection.timeout_ms).unwrap_or(i32::MAX);
            let session = ListedSession { id, timeout_ms, ephemerals: 0 };
            reported.insert(id, Row { session, connection: Some((server_id, connection)) });
        }
    }
    reported
}

/// Returns the session's ephemeral znodes and watches, as far as the user may know of them. Both lists are silently
/// truncated to `MAX_ENTRIES`.
pub(super) fn details(call: &ConsoleRequest<'_>) -> JsonResult {
    let id_text = call.argument("id").to_owned();
    let id = SessionId::parse(&id_text).ok_or_else(invalid_session_id)?;
    call.reader_identities()?;
    require_tree(call)?;
    if !may_exist(call, id)? {
        return Err(Rejection::new(
            Status::NOT_FOUND,
            "the session does not exist: it may have been closed, or have expired",
        ));
    }
    let AllResponses { responses, is_complete } = call.query_all_servers(QueryKind::WatchesOf(id_text))?;
    let watched: Vec<String> = responses.into_iter().flat_map(|(_, response)| response.names).collect();
    let viewer = call.viewer();
    let reader = call.reader("console: session");
    let ephemerals = oldest_ephemerals(&reader, &viewer, id)?;
    let sees_all = viewer.sees_everything();
    let watches =
        reader.filter_map(watched, move |_, tree, path, budget| viewer.sees_watch(tree, &path, budget).then_some(path));
    let mut watches = watches.ok_or(StatusError::Unresponsive)?;
    watches.truncate(MAX_ENTRIES);
    Ok(json!({
        "id": id.to_string(),
        "ephemerals": ephemerals,
        "watches": watches,
        "isComplete": is_complete,
        "seesAll": sees_all,
    }))
}

/// Returns false if no server knows the session. A local session is known only to the server of its connection.
fn may_exist(call: &ConsoleRequest<'_>, id: SessionId) -> Result<bool, Rejection> {
    let is_global = call.reader("console: session").read(move |_, tree, _| tree.session(id).is_some());
    if is_global.ok_or(StatusError::Unresponsive)? {
        return Ok(true);
    }
    let text = id.to_string();
    let query = SessionQuery { text: text.clone(), ..SessionQuery::default() };
    let AllResponses { responses, is_complete } = call.query_all_servers(QueryKind::Sessions(query))?;
    Ok(!is_complete || responses.iter().flat_map(|(_, response)| &response.sessions).any(|row| row.id == text))
}

/// Returns the paths of the session's oldest `MAX_ENTRIES` ephemeral znodes that `viewer` may see.
fn oldest_ephemerals(reader: &Reader<'_>, viewer: &Viewer, id: SessionId) -> Result<Vec<String>, StatusError> {
    // Only the oldest ones are kept between slices.
    let mut oldest: Vec<ListedEphemeral> = Vec::new();
    let mut next = Some(EphemeralCursor::of(id));
    while let Some(from) = next {
        let mut slice =
            reader.read(move |_, tree, budget| tree.list_ephemerals(from, budget)).ok_or(StatusError::Unresponsive)?;
        slice.entries.retain(|ephemeral| oldest.get(MAX_ENTRIES - 1).is_none_or(|last| ephemeral < last));
        let viewer = viewer.clone();
        let visible = reader.filter_map(slice.entries, move |_, tree, ephemeral, budget| {
            viewer.sees_znode(tree, &ephemeral.path, budget).then_some(ephemeral)
        });
        oldest.extend(visible.ok_or(StatusError::Unresponsive)?);
        oldest.sort_unstable();
        oldest.truncate(MAX_ENTRIES);
        next = slice.next;
    }
    Ok(oldest.into_iter().map(|ephemeral| ephemeral.path).collect())
}

/// Body of `end-session`.
#[derive(Deserialize)]
struct CloseRequest {
    id: String,
}

/// Closes a session as its client would. Only a super user may do this.
pub(super) fn close(call: &ConsoleRequest<'_>, body: &[u8]) -> JsonResult {
    let id = SessionId::parse(&parse::<CloseRequest>(body)?.id).ok_or_else(invalid_session_id)?;
    if !call.viewer().sees_everything() {
        return Err(Rejection::new(Status::FORBIDDEN, "permission denied: only a super user can close a session"));
    }
    let (peer, user) = (call.caller.addr, user_names(&call.identities()));
    tracing::info!(%peer, user, session = %id, "closing a session at the request of a console user");
    let closed = resume_and_close(call, id);
    audit(call, id, &closed);
    closed
}

/// Records who has closed a session. The session's own records name only its client.
fn audit(call: &ConsoleRequest<'_>, session: SessionId, closed: &JsonResult) {
    let Some(log) = &call.context.server.audit else { return };
    let outcome = match closed {
        Ok(_) => AuditOutcome::Success,
        // The close may have been committed although no reply arrived.
        Err(rejection) if rejection.status == Status::SERVICE_UNAVAILABLE => AuditOutcome::Invoked,
        Err(_) => AuditOutcome::Failure,
    };
    let now = clock::wall();
    let client = Some((call.identities().into(), call.caller.addr));
    let record =
        AuditRecord { session, client, operation: "closeSession", path: None, node_type: None, acl: None, outcome };
    log.write(now, vec![record]);
}

/// Returns the password of a global or local session; `None` if this server does not know the session.
fn read_password(call: &ConsoleRequest<'_>, id: SessionId) -> Result<Option<[u8; 16]>, StatusError> {
    let password = call.reader("console: session").read_at(REPLICA, move |view, _| {
        let replica = view.event_loop.replica().expect("REPLICA runs the replica");
        replica.io.replica.session_password(replica.tree(), id)
    });
    password.ok_or(StatusError::Unresponsive)
}

fn resume_and_close(call: &ConsoleRequest<'_>, id: SessionId) -> JsonResult {
    // An unknown session is tried anyway, so that a server without a leader does not report it as closed.
    let password = read_password(call, id)?.unwrap_or(NO_PASSWORD);
    let close = || {
        let session = InternalSession::open_or_resume(&call.context.server.progress, changes::TIMEOUT, id, &password)?;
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
            // If a retry finds no session, the previous attempt may have closed it and lost only the reply.
            Ok(_) => return Ok(json!({})),
            Err(error) if attempt < CLOSE_ATTEMPTS && was_taken_back(&error) => attempt += 1,
            Err(error) => return Err(error.into()),
        }
    }
}
