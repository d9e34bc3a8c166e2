//! The rows of the console's session list, with the rules by which a query selects them.

use super::peer_queries::MAX_ENTRIES;
use ringkeeper_core::acl::{Id, user_name};
use ringkeeper_core::tree::ListedSession;
use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::net::SocketAddr;

/// Longest text of a session's users. Clients choose their digest user names.
pub(super) const MAX_USER_BYTES: usize = 128;

/// A session with its connection. Servers of earlier releases leave out the optional fields.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Connected {
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) secure: bool,
    pub(crate) timeout_ms: u32,
    /// Time since the last reply on the connection, or since it was opened.
    pub(crate) silent_ms: u64,
    /// Number of packets received.
    pub(crate) received: u64,
    /// Number of outstanding requests.
    pub(crate) waiting: u64,
    /// Estimated server time of the connection since it was opened.
    pub(crate) server_time_us: Option<u64>,
    /// That time per second of the connection's age, so that a new busy client ranks above an old quiet one.
    pub(crate) load_ppm: Option<u32>,
    /// Number of watched paths.
    pub(crate) watches: Option<usize>,
    /// Names that the client has authenticated as, if the query may know them.
    pub(crate) user: Option<String>,
}

/// Returns the microseconds of server time per second. A connection counts as at least 10 s old, so that its handshake
/// does not make it look busy.
pub(super) fn load_ppm(server_time_us: u64, age_ms: i64) -> u32 {
    u32::try_from(server_time_us.saturating_mul(1_000) / age_ms.max(10_000).unsigned_abs()).unwrap_or(u32::MAX)
}

/// The column that sessions are sorted by.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SessionOrder {
    Address,
    User,
    Server,
    /// Estimated server time per second.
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
    /// Parses the lowercase name of a column. An unknown name means `Id`.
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
            SessionOrder::Time => connection?.load_ppm?.into(),
            SessionOrder::Idle => connection?.silent_ms.into(),
            SessionOrder::Watches => connection?.watches? as i128,
            SessionOrder::Requests => connection?.received.into(),
            SessionOrder::Outstanding => connection?.waiting.into(),
        }))
    }

    pub(super) fn matches(&self, Connected { id, address, user, .. }: &Connected) -> bool {
        id.contains(&self.text)
            || address.contains(&self.text)
            || user.as_ref().is_some_and(|user| user.to_lowercase().contains(&self.text))
    }
}

/// Returns the names of the identities other than the address, without password hashes, cut to [`MAX_USER_BYTES`].
pub(crate) fn user_names(identities: &[Id]) -> Option<String> {
    let names = identities.iter().filter(|id| &*id.scheme != "ip").map(user_name).filter(|name| !name.is_empty());
    let mut text = String::new();
    // Each name has at least one byte, so more names than that cannot fit.
    for name in names.take(MAX_USER_BYTES) {
        text.push_str(if text.is_empty() { "" } else { ", " });
        text.push_str(&name[..name.floor_char_boundary(MAX_USER_BYTES)]);
        text.truncate(text.floor_char_boundary(MAX_USER_BYTES));
    }
    Some(text).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::ids::SessionId;

    #[test]
    fn a_new_busy_client_ranks_above_an_old_quiet_one() {
        // A new idle client, one with 5 s of server time in a day, and one with 1 s in 20 s.
        let mut rows =
            Vec::from([(1, 50, 1), (2, 5_000_000, 86_400_000), (3, 1_000_000, 20_000)].map(|(id, us, ms)| {
                let row =
                    Connected { server_time_us: Some(us), load_ppm: Some(load_ppm(us, ms)), ..Connected::default() };
                (ListedSession { id: SessionId(id), timeout_ms: 0, ephemerals: 0 }, row)
            }));
        let query = SessionQuery { order: SessionOrder::Time, descending: true, ..SessionQuery::default() };
        query.keep_first(&mut rows, |(session, row)| (*session, Some((0, row))));
        assert_eq!(rows.iter().map(|(session, _)| session.id.0).collect::<Vec<_>>(), [3, 2, 1]);
    }
}
