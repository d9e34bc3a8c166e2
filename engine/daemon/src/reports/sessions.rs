//! A server's connected sessions for the console: filtered, sorted, and cut to the first ones.

use super::peer_queries::{EXECUTOR_TIMEOUT, MAX_ENTRIES, PeerResponse};
use crate::executor::Executors;
use ringkeeper_core::acl::{Id, user_name};
use ringkeeper_core::tree::ListedSession;
use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::SocketAddr;

/// Longest text of a session's users. Clients choose their digest user names.
pub(super) const USER_BYTES: usize = 128;

/// A session with its connection. Servers of earlier releases leave out the optional fields.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Connected {
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) secure: bool,
    pub(crate) timeout_ms: u32,
    /// Time since the last reply on the connection.
    pub(crate) silent_ms: u64,
    /// Number of packets received.
    pub(crate) received: u64,
    /// Number of outstanding requests.
    pub(crate) waiting: u64,
    /// Estimated server time of the connection since it was opened.
    pub(crate) server_time_us: Option<u64>,
    /// Number of watched paths.
    pub(crate) watches: Option<usize>,
    /// Names that the client has authenticated as, if the query may know them.
    pub(crate) user: Option<String>,
}

/// The column that sessions are sorted by.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SessionOrder {
    Address,
    User,
    Server,
    Time,
    Idle,
    Timeout,
    Ephemerals,
    Watches,
    Requests,
    Outstanding,
    #[default]
    #[serde(other)]
    Id,
}

impl SessionOrder {
    pub(crate) fn parse(name: &str) -> Option<SessionOrder> {
        SessionOrder::deserialize(StrDeserializer::<Error>::new(name)).ok()
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default)]
pub(crate) struct SessionQuery {
    /// Part of the ID, the address or the user, in lowercase.
    pub(crate) text: String,
    pub(crate) order: SessionOrder,
    pub(crate) descending: bool,
    /// Without this, users are neither returned, nor do they affect the filter or the order.
    pub(crate) with_users: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey {
    Number(i128),
    Address(SocketAddr),
    Text(String),
}

impl SessionQuery {
    /// Sorts the rows and keeps the first [`MAX_ENTRIES`]. Rows without a value come last; ties are in the order of
    /// IDs. `parts` returns a row's session and, if it is connected, its server and connection.
    pub(crate) fn keep_first<T>(
        &self,
        rows: &mut Vec<T>,
        parts: impl Fn(&T) -> (ListedSession, Option<(u8, &Connected)>),
    ) {
        rows.sort_by_cached_key(|row| {
            let (session, connection) = parts(row);
            let key = self.key(session, connection);
            let is_missing = key.is_none();
            let (ascending, descending) = if self.descending { (None, key) } else { (key, None) };
            (is_missing, ascending, Reverse(descending), session.id)
        });
        rows.truncate(MAX_ENTRIES);
    }

    fn key(&self, session: ListedSession, connection: Option<(u8, &Connected)>) -> Option<SortKey> {
        let (server, connection) = connection.unzip();
        Some(SortKey::Number(match self.order {
            SessionOrder::Address => return connection?.address.parse().ok().map(SortKey::Address),
            SessionOrder::User => return connection?.user.clone().map(SortKey::Text),
            SessionOrder::Id => session.id.0.into(),
            SessionOrder::Timeout => session.timeout_ms.into(),
            SessionOrder::Ephemerals => session.ephemerals as i128,
            SessionOrder::Server => server?.into(),
            SessionOrder::Time => connection?.server_time_us?.into(),
            SessionOrder::Idle => connection?.silent_ms.into(),
            SessionOrder::Watches => connection?.watches? as i128,
            SessionOrder::Requests => connection?.received.into(),
            SessionOrder::Outstanding => connection?.waiting.into(),
        }))
    }

    fn matches(&self, Connected { id, address, user, .. }: &Connected) -> bool {
        id.contains(&self.text)
            || address.contains(&self.text)
            || user.as_ref().is_some_and(|user| user.to_lowercase().contains(&self.text))
    }
}

/// Returns the names of the identities other than the address, without password hashes, cut to [`USER_BYTES`].
pub(crate) fn user_names(who: &[Id]) -> Option<String> {
    let names = who.iter().filter(|id| &*id.scheme != "ip").map(user_name).filter(|name| !name.is_empty());
    let mut text = String::new();
    for name in names.take(USER_BYTES) {
        text.push_str(if text.is_empty() { "" } else { ", " });
        text.push_str(&name[..name.floor_char_boundary(USER_BYTES)]);
        text.truncate(text.floor_char_boundary(USER_BYTES));
    }
    Some(text).filter(|text| !text.is_empty())
}

/// Lists the matching sessions on this server; `None` if an executor does not respond.
pub(super) fn connected(executors: &Executors, query: &SessionQuery) -> Option<PeerResponse> {
    let reader = executors.reader("console: sessions", EXECUTOR_TIMEOUT);
    let mut ephemerals = HashMap::new();
    if query.order == SessionOrder::Ephemerals {
        reader.sessions(|batch| {
            ephemerals.extend(
                batch.iter().filter(|session| session.ephemerals > 0).map(|session| (session.id, session.ephemerals)),
            );
        })?;
    }
    let (mut connected, mut found, mut first) = (0, 0, Vec::new());
    let with_users = query.with_users;
    reader.connections(
        move |view, info| {
            let frontend = view.event_loop.frontend()?;
            let watches = frontend.watched_count(info.id);
            let who = if with_users { frontend.identities(info.id) } else { None };
            Some((crate::monitoring::listed_connection(view, info)?, info.work, watches, who))
        },
        |batch| {
            for (connection, work, watches, who) in batch {
                let Some(session) = &connection.session else { continue };
                let row = Connected {
                    id: session.id.to_string(),
                    address: connection.peer.to_string(),
                    secure: connection.secure,
                    timeout_ms: session.timeout_ms,
                    silent_ms: connection.silent_ms,
                    received: connection.received,
                    waiting: connection.queued,
                    // A unit of work is about one nanosecond.
                    server_time_us: Some(work / 1_000),
                    watches: Some(watches),
                    user: who.and_then(|who| user_names(&who)),
                };
                connected += 1;
                if query.matches(&row) {
                    found += 1;
                    let timeout_ms = i32::try_from(session.timeout_ms).unwrap_or(i32::MAX);
                    let ephemerals = ephemerals.get(&session.id).copied().unwrap_or(0);
                    first.push((ListedSession { id: session.id, timeout_ms, ephemerals }, row));
                }
            }
            // All rows are from this server, so any server ID gives the same order.
            query.keep_first(&mut first, |(session, row)| (*session, Some((0, row))));
        },
    )?;
    let sessions = first.into_iter().map(|(_, row)| row).collect();
    Some(PeerResponse { connected, found: Some(found), sessions, ..PeerResponse::default() })
}
