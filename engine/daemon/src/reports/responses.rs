//! Computes this server's response to a query of a console.

use super::peer_queries::{MAX_ENTRIES, PeerResponse, QueryKind};
use super::sessions::{Connected, SessionOrder, SessionQuery, load_ppm, user_names};
use crate::executor::{Executors, ServerContext};
use crate::monitoring::Viewer;
use crate::reload::limit_lines;
use ringkeeper_core::frontend::LimitCounts;
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::tree::ListedSession;
use ringkeeper_host::clock;
use ringkeeper_monitoring::Needs;
use ringkeeper_monitoring::json;
use serde_json::Value;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Maximum total size of the entries that `truncate_list` keeps. Session lists are limited only by count.
const MAX_LIST_BYTES: usize = 32 << 10;
/// Timeout for each read on an executor. A query can take many reads.
const EXECUTOR_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a query on this server; `None` if an executor does not respond, or a session ID is invalid.
pub(crate) fn run_query(context: &ServerContext, executors: &Executors, kind: &QueryKind) -> Option<PeerResponse> {
    match kind {
        QueryKind::Sessions(query) => list_sessions(executors, query),
        QueryKind::Connected(text) => {
            let by_id = SessionQuery { text: text.clone(), ..SessionQuery::default() };
            let by_time = SessionQuery { order: SessionOrder::Time, descending: true, ..by_id.clone() };
            let busiest = list_sessions(executors, &by_time)?.sessions;
            Some(PeerResponse { busiest, ..list_sessions(executors, &by_id)? })
        }
        QueryKind::WatchesOf(session) => {
            let paths = executors
                .reader("console: session", EXECUTOR_TIMEOUT)
                .watches_of(SessionId::parse(session)?, MAX_ENTRIES)?;
            Some(PeerResponse { names: truncate_list(paths, String::len), ..PeerResponse::default() })
        }
        QueryKind::WatchersOf(path) => {
            let path = path.clone();
            let reader = executors.reader("console: znode", EXECUTOR_TIMEOUT);
            let watchers = reader.read_each(move |frontend, _| frontend.some_watchers(&path, MAX_ENTRIES))?;
            let names = truncate_list(watchers.into_iter().flatten().map(|session| session.to_string()), String::len);
            Some(PeerResponse { names, ..PeerResponse::default() })
        }
        QueryKind::Requests { sees_all } => summarize_requests(context, executors, *sees_all),
    }
}

/// Responds to `QueryKind::Requests`; `None` if an executor does not respond.
fn summarize_requests(context: &ServerContext, executors: &Executors, sees_all: bool) -> Option<PeerResponse> {
    let viewer = if sees_all { Viewer::Everything } else { Viewer::anonymous(context) };
    let needs = Needs { paths: true, namespaces: true, ..Needs::default() };
    let server = context.collect(&viewer, executors, needs, None, EXECUTOR_TIMEOUT)?;
    let count = server.measures.sockets.refused;
    let connection_limit_line =
        (count > 0).then(|| format!("{count} connections closed: maxClientCnxns or maxCnxns reached"));
    let other_limit_lines = limit_lines(&LimitCounts::default(), &server.measures.limits);
    let audit = if sees_all { context.audit.as_ref() } else { None };
    let json_length = |entry: &Value| entry.to_string().len();
    Some(PeerResponse {
        names: connection_limit_line.into_iter().chain(other_limit_lines).collect(),
        clients: server.clients.busiest_clients.clone(),
        hot: truncate_list(json::hot(&server), json_length),
        namespaces: truncate_list(json::namespaces(&server), json_length),
        slow: truncate_list(json::slow(&server), json_length),
        changes: audit.map(|audit| truncate_list(audit.recent().into_iter().rev(), json_length)),
        ..PeerResponse::default()
    })
}

/// Returns the first of the entries, as many as fit in a response. `length` returns the bytes of one.
fn truncate_list<T>(entries: impl IntoIterator<Item = T>, length: impl Fn(&T) -> usize) -> Vec<T> {
    let mut bytes = 0;
    let fits = |entry: &T| {
        bytes += length(entry);
        bytes <= MAX_LIST_BYTES
    };
    entries.into_iter().take(MAX_ENTRIES).take_while(fits).collect()
}

/// Lists the first `MAX_ENTRIES` matching sessions on this server; `None` if an executor does not respond.
fn list_sessions(executors: &Executors, query: &SessionQuery) -> Option<PeerResponse> {
    let reader = executors.reader("console: sessions", EXECUTOR_TIMEOUT);
    let mut ephemerals = HashMap::new();
    if query.order == SessionOrder::Ephemerals {
        reader.sessions(|batch| {
            ephemerals.extend(
                batch.iter().filter(|session| session.ephemerals > 0).map(|session| (session.id, session.ephemerals)),
            );
        })?;
    }
    let (mut connected, mut found, mut kept) = (0, 0, Vec::new());
    let (with_users, now) = (query.with_users, clock::wall());
    reader.connections(
        move |view, info| {
            let frontend = view.event_loop.frontend();
            let watches = frontend.watched_count(info.id);
            let identities = if with_users { frontend.identities(info.id) } else { None };
            Some((crate::monitoring::listed_connection(view, info)?, info.work, watches, identities))
        },
        |batch| {
            for (connection, work, watches, identities) in batch {
                let Some(session) = &connection.session else { continue };
                // A unit of work is about one nanosecond.
                let server_time_us = work / 1_000;
                let row = Connected {
                    id: session.id.to_string(),
                    // As in the busiest clients, which link to their sessions, an IPv4 address is not mapped to IPv6.
                    address: SocketAddr::new(connection.peer.ip().to_canonical(), connection.peer.port()).to_string(),
                    secure: connection.secure,
                    timeout_ms: session.timeout_ms,
                    silent_ms: connection.idle_ms,
                    received: connection.received,
                    waiting: connection.queued,
                    server_time_us: Some(server_time_us),
                    load_ppm: Some(load_ppm(server_time_us, now.0 - session.established.0)),
                    watches: Some(watches),
                    user: identities.and_then(|identities| user_names(&identities)),
                };
                connected += 1;
                if query.matches(&row) {
                    found += 1;
                    let timeout_ms = i32::try_from(session.timeout_ms).unwrap_or(i32::MAX);
                    let ephemerals = ephemerals.get(&session.id).copied().unwrap_or(0);
                    kept.push((ListedSession { id: session.id, timeout_ms, ephemerals }, row));
                }
            }
            // All rows are from this server, so any server ID gives the same order.
            query.keep_first(&mut kept, |(session, row)| (*session, Some((0, row))));
        },
    )?;
    let sessions = kept.into_iter().map(|(_, row)| row).collect();
    Some(PeerResponse { connected, found: Some(found), sessions, ..PeerResponse::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_is_limited_in_entries_and_bytes() {
        assert_eq!(truncate_list((0..500).map(|n| n.to_string()), String::len).len(), MAX_ENTRIES);
        assert_eq!(truncate_list((0..500).map(|_| "a".repeat(10_000)), String::len).len(), 3);
    }
}
