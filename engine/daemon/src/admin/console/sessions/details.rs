//! Shows the znodes that one session owns or watches.

use super::invalid_session_id;
use crate::admin::console::call::AllResponses;
use crate::admin::console::tree::require_tree;
use crate::admin::console::{ConsoleRequest, JsonResult, Rejection};
use crate::admin::context::StatusError;
use crate::admin::http::Status;
use crate::executor::Reader;
use crate::monitoring::visibility::Viewer;
use crate::reports::{MAX_ENTRIES, QueryKind, SessionQuery};
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::tree::{EphemeralCursor, ListedEphemeral};
use serde_json::json;

/// Returns the session's ephemeral znodes and watches, as far as the user may know of them. Both lists are silently
/// truncated to `MAX_ENTRIES`.
pub(in crate::admin::console) fn details(call: &ConsoleRequest<'_>) -> JsonResult {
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
