//! Sessions of the ensemble with their connections, and what they hold and watch.

use super::changes;
use super::{Asked, Refused, Told};
use crate::admin::context::{NoFacts, is_granted};
use crate::admin::http::status;
use crate::admin::own_session::OwnSession;
use crate::four_letter::{Needs, Snapshot};
use crate::reports::{Connected, MOST, Wanted};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::session::password;
use ringkeeper_core::tree::{EphemeralCursor, ListedEphemeral, ListedSession, Tree};
use ringkeeper_core::work::Budget;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Returns true if the visitor may see and change everything: the super user, and whoever the ACL of the root names
/// with all permissions.
pub(super) fn may_do_all(asked: &Asked<'_>, server: &Snapshot) -> bool {
    asked.who().into_iter().any(|id| is_granted(&server.root_acl, &[id]))
}

/// A row of the session list.
struct Row {
    timeout_ms: i32,
    ephemerals: usize,
    /// The server that has the session's connection, and the connection.
    connection: Option<(u8, Connected)>,
}

/// Returns the sessions whose id or address contains a text: those with the lowest ids or, for `order=time`, those that
/// have used most server time.
pub(super) fn list(asked: &Asked<'_>) -> Told {
    let text = asked.argument("find").trim().to_lowercase();
    let by_time = asked.argument("order") == "time";
    let (answers, are_all) = asked.everywhere(Wanted::Connected(text.clone()))?;
    let server = asked.context.ask(Needs { root_acl: true, ..Needs::default() }, None)?;
    let connected: usize = answers.iter().map(|(_, answer)| answer.connected).sum();
    // Each server has sent its first sessions in both orders, so nothing is missing among the first of all.
    let mut rows: BTreeMap<SessionId, Row> = BTreeMap::new();
    for (number, answer) in answers {
        for session in answer.sessions.into_iter().chain(answer.busiest) {
            let Some(id) = SessionId::parse(&session.id) else { continue };
            let timeout_ms = i32::try_from(session.timeout_ms).unwrap_or(i32::MAX);
            rows.insert(id, Row { timeout_ms, ephemerals: 0, connection: Some((number, session)) });
        }
    }
    let (mut found, mut unconnected) = (rows.len(), 0);
    let mut add = |ListedSession { id, timeout_ms, ephemerals }| {
        if let Some(row) = rows.get_mut(&id) {
            row.ephemerals = ephemerals;
        } else if id.to_string().contains(&text) {
            (found, unconnected) = (found + 1, unconnected + 1);
            // They come in the order of ids, so later ones cannot be among the first.
            if unconnected <= MOST {
                rows.insert(id, Row { timeout_ms, ephemerals, connection: None });
            }
        }
    };
    asked.state("console: sessions").sessions(|some| some.into_iter().for_each(&mut add)).ok_or(NoFacts::Silent)?;
    let mut rows: Vec<(SessionId, Row)> = rows.into_iter().collect();
    if by_time {
        rows.sort_by_key(|(_, row)| Reverse(row.connection.as_ref().map(|(_, connection)| connection.server_time_us)));
    }
    let sessions = rows.iter().take(MOST).map(|(id, Row { timeout_ms, ephemerals, connection })| {
        json!({
            "id": id.to_string(),
            "timeoutMs": timeout_ms,
            "ephemerals": ephemerals,
            "server": connection.as_ref().map(|(number, _)| number),
            "connection": connection.as_ref().map(|(_, connection)| connection),
        })
    });
    Ok(json!({
        "total": server.global_sessions + server.local_sessions,
        "connected": connected,
        "found": found,
        "isComplete": are_all,
        "sessions": sessions.collect::<Vec<_>>(),
        "mayEnd": asked.context.settings.console_writes && may_do_all(asked, &server),
    }))
}

/// Returns the nodes that a session holds and watches, as far as the visitor may know of them.
pub(super) fn one(asked: &Asked<'_>) -> Told {
    let shown = asked.argument("id").to_owned();
    let id = SessionId::parse(&shown).ok_or_else(no_session)?;
    let (answers, _) = asked.everywhere(Wanted::WatchesOf(shown))?;
    let watched: Vec<String> = answers.into_iter().flat_map(|(_, answer)| answer.names).collect();
    asked.reader()?;
    let (viewer, state) = (asked.viewer()?, asked.state("console: session"));
    let is_shown = move |tree: &Tree, path: &str, budget: &mut Budget| viewer.sees_znode(tree, path, budget);

    // Only the oldest ones are kept between slices.
    let (mut oldest, mut next): (Vec<ListedEphemeral>, _) = (Vec::new(), Some(EphemeralCursor::of(id)));
    while let Some(from) = next {
        let mut slice = state.read(move |_, tree, budget| tree.list_ephemerals(from, budget)).ok_or(NoFacts::Silent)?;
        slice.entries.retain(|ephemeral| oldest.get(MOST - 1).is_none_or(|last| ephemeral < last));
        let is_shown = is_shown.clone();
        let shown = state.filter_map(slice.entries, move |_, tree, ephemeral, budget| {
            is_shown(tree, &ephemeral.path, budget).then_some(ephemeral)
        });
        oldest.extend(shown.ok_or(NoFacts::Silent)?);
        oldest.sort_unstable();
        oldest.truncate(MOST);
        next = slice.next;
    }
    let ephemerals: Vec<String> = oldest.into_iter().map(|ephemeral| ephemeral.path).collect();

    let watches = state.filter_map(watched, move |_, tree, path, budget| is_shown(tree, &path, budget).then_some(path));
    let mut watches = watches.ok_or(NoFacts::Silent)?;
    watches.truncate(MOST);
    Ok(json!({ "id": id.to_string(), "ephemerals": ephemerals, "watches": watches }))
}

fn no_session() -> Refused {
    Refused::new(status::BAD_REQUEST, "invalid session ID")
}

/// Ends a session as its client would: the server takes it over, and closes it.
pub(super) fn end(asked: &Asked<'_>, body: &Value) -> Told {
    let id = SessionId::parse(body["id"].as_str().unwrap_or_default()).ok_or_else(no_session)?;
    let server = asked.context.ask(Needs { root_acl: true, ..Needs::default() }, None)?;
    if !may_do_all(asked, &server) {
        let why = "permission denied: to close a session, you must be the super user, or the ACL of / must explicitly \
            grant you all permissions";
        return Err(Refused::new(status::FORBIDDEN, why));
    }
    let known = asked.state("console: session").read(move |_, tree, _| tree.session(id).map(|entry| entry.passwd));
    let secret = known.ok_or(NoFacts::Silent)?.unwrap_or_else(|| password(id));
    tracing::info!(peer = %asked.caller.addr, session = %id, "closing a session at the request of a console user");
    let session = OwnSession::take_over(&asked.context.progress, changes::PATIENCE, id, &secret)?;
    let Some(session) = session else {
        return Err(Refused::new(status::NOT_FOUND, "the session is already closed or expired"));
    };
    session.end()?;
    Ok(json!({}))
}
