//! Lists the sessions of the whole ensemble, with the connections that the servers report for them.

use crate::admin::console::call::AllResponses;
use crate::admin::console::{ConsoleRequest, JsonResult};
use crate::admin::context::StatusError;
use crate::reports::{Connected, PeerResponse, QueryKind, SessionOrder, SessionQuery};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::tree::ListedSession;
use ringkeeper_monitoring::Needs;
use serde_json::json;
use std::collections::BTreeMap;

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
pub(in crate::admin::console) fn list(call: &ConsoleRequest<'_>) -> JsonResult {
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
