//! The wire format of the queries that one server's console sends to the others, including the responses.

use super::sessions::{Connected, SessionQuery};
use ringkeeper_monitoring::ClientLoad;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum number of entries in each list of a response.
pub(crate) const MAX_ENTRIES: usize = 200;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
pub(crate) struct PeerQuery {
    /// ID of the query, which its response repeats.
    pub(super) number: u64,
    #[serde(rename = "wanted")]
    kind: QueryKind,
    /// Refines [`QueryKind::Connected`]. Earlier releases ignore an unknown field, but drop an unknown variant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sessions: Option<SessionQuery>,
}

impl PeerQuery {
    pub(super) fn new(number: u64, kind: QueryKind) -> PeerQuery {
        match kind {
            QueryKind::Sessions(query) => {
                PeerQuery { number, kind: QueryKind::Connected(query.text.clone()), sessions: Some(query) }
            }
            kind => PeerQuery { number, kind, sessions: None },
        }
    }

    /// Returns the kind that was passed to `new`, not its form on the wire.
    pub(super) fn kind(&self) -> QueryKind {
        self.sessions.clone().map_or_else(|| self.kind.clone(), QueryKind::Sessions)
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
pub(crate) enum QueryKind {
    /// Connected sessions whose ID or address contains this text.
    Connected(String),
    /// Connected sessions, filtered and sorted. [`PeerQuery::new`] gives it a form that all releases understand.
    #[serde(skip)]
    Sessions(SessionQuery),
    /// Paths that this session watches.
    WatchesOf(String),
    /// Sessions that watch this path.
    WatchersOf(String),
    /// Busy clients and paths, slow requests, rejections and recent changes. With `sees_all`, paths are complete, and
    /// the querying server must filter them for its user.
    Requests { sees_all: bool },
}

/// The response of one server. Each kind of query fills only some of the fields.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default)]
pub(crate) struct PeerResponse {
    pub(super) number: u64,
    /// Number of all connected sessions.
    pub(crate) connected: usize,
    /// Number of those that match the query; `None` unless it asks for sessions.
    pub(crate) found: Option<usize>,
    /// The first ones in the order of the query or, without one, those with the lowest IDs.
    pub(crate) sessions: Vec<Connected>,
    /// Sessions that have used the most server time. Only for `QueryKind::Connected`, and from servers that count it.
    pub(crate) busiest: Vec<Connected>,
    /// Addresses that have used most server time recently.
    pub(crate) clients: Vec<ClientLoad>,
    /// Paths, session IDs, or messages about rejections.
    pub(crate) names: Vec<String>,
    /// The busiest paths, in the JSON format of the admin commands.
    pub(crate) hot: Vec<Value>,
    /// The largest namespaces, with the request rates of this server.
    pub(crate) namespaces: Vec<Value>,
    /// Slow requests, in the JSON format of the admin commands.
    pub(crate) slow: Vec<Value>,
    /// Last changes, the newest first; `None` without an audit log, or if the user may not know them.
    pub(crate) changes: Option<Vec<Value>>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::sessions::{MAX_USER_BYTES, SessionOrder};
    use ringkeeper_core::ids::SessionId;

    #[test]
    fn response_without_server_time_is_parsed() {
        let old = r#"{"number":1,"connected":1,"sessions":[{"id":"0x1","address":"10.0.0.1:7","secure":false,
            "timeoutMs":4000,"silentMs":1,"received":2,"waiting":0}],"names":[],"hot":[],"slow":[],"changes":null}"#;
        let response: PeerResponse = serde_json::from_str(old).unwrap();
        assert_eq!((response.sessions[0].server_time_us, response.busiest.len(), response.clients.len()), (None, 0, 0));
    }

    #[test]
    fn the_longest_list_of_sessions_fits_into_a_message() {
        let (id, address) = (SessionId(-1).to_string(), format!("[{}ffff%4294967295]:65535", "ffff:".repeat(7)));
        let (timeout_ms, most) = (u32::MAX, u64::MAX);
        let session = Connected {
            id,
            address,
            secure: false,
            timeout_ms,
            silent_ms: most,
            received: most,
            waiting: most,
            server_time_us: Some(most),
            load_ppm: Some(u32::MAX),
            watches: Some(usize::MAX),
            user: None,
        };
        let named = Connected { user: Some("\0".repeat(MAX_USER_BYTES)), ..session.clone() };
        let response = PeerResponse { sessions: vec![named; MAX_ENTRIES], ..PeerResponse::default() };
        assert!(serde_json::to_vec(&response).unwrap().len() < crate::reports::MAX_MESSAGE_BYTES);
        let response = PeerResponse {
            sessions: vec![session.clone(); MAX_ENTRIES],
            busiest: vec![session; MAX_ENTRIES],
            ..PeerResponse::default()
        };
        assert!(serde_json::to_vec(&response).unwrap().len() < crate::reports::MAX_MESSAGE_BYTES);
    }

    #[test]
    fn a_sorted_query_is_understood_by_earlier_releases() {
        #[derive(Deserialize, Debug, PartialEq)]
        enum EarlierWanted {
            Connected(String),
        }
        #[derive(Deserialize)]
        struct Earlier {
            wanted: EarlierWanted,
        }
        let query = SessionQuery { text: "10.0".to_owned(), order: SessionOrder::Watches, ..SessionQuery::default() };
        let sent = serde_json::to_string(&PeerQuery::new(1, QueryKind::Sessions(query.clone()))).unwrap();
        assert_eq!(serde_json::from_str::<Earlier>(&sent).unwrap().wanted, EarlierWanted::Connected("10.0".to_owned()));
        assert_eq!(serde_json::from_str::<PeerQuery>(&sent).unwrap().kind(), QueryKind::Sessions(query));
        let received: PeerQuery = serde_json::from_str(r#"{"number":1,"wanted":{"Connected":"a"}}"#).unwrap();
        assert_eq!(received.kind(), QueryKind::Connected("a".to_owned()));
    }
}
