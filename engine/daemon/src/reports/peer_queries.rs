//! Queries that one server's console sends to the others, about their sessions, watches and requests.

use super::sessions::{self, Connected, SessionOrder, SessionQuery};
use crate::executor::{Executors, ServerContext};
use crate::monitoring::Viewer;
use crate::reload::limit_lines;
use ringkeeper_core::frontend::LimitCounts;
use ringkeeper_core::ids::SessionId;
use ringkeeper_status::json;
use ringkeeper_status::{ClientLoad, Needs};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::time::Duration;

/// Maximum number of entries in each list of a response.
pub(crate) const MAX_ENTRIES: usize = 200;
/// Maximum total size of the entries of one list.
const MAX_LIST_BYTES: usize = 32 << 10;
/// Timeout for the responses of the executors.
pub(super) const EXECUTOR_TIMEOUT: Duration = Duration::from_secs(2);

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

    pub(super) fn kind(&self) -> QueryKind {
        self.sessions.clone().map_or_else(|| self.kind.clone(), QueryKind::Sessions)
    }
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
pub(crate) enum QueryKind {
    /// Connected sessions whose ID or address contains this text.
    Connected(String),
    /// The first connected sessions in an order. [`PeerQuery::new`] gives it a form that all releases understand.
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
    /// Number of those that match the query; `None` from servers that cannot sort.
    pub(crate) found: Option<usize>,
    /// The first ones in the order of the query or, without one, those with the lowest IDs.
    pub(crate) sessions: Vec<Connected>,
    /// Those that have used most server time. Empty from servers that do not count it, like `clients`.
    pub(crate) busiest: Vec<Connected>,
    /// Addresses that have used most server time recently.
    pub(crate) clients: Vec<ClientLoad>,
    /// Paths, session IDs, or messages about rejections.
    pub(crate) names: Vec<String>,
    /// Fields of the busiest paths, and of slow requests, as the admin commands have them.
    pub(crate) hot: Vec<Value>,
    pub(crate) slow: Vec<Value>,
    /// Last changes, the newest first; `None` without an audit log, or if the user may not know them.
    pub(crate) changes: Option<Vec<Value>>,
}

/// Runs a query on this server; `None` if an executor does not respond, or a session ID is invalid.
pub(crate) fn run_query(context: &ServerContext, executors: &Executors, kind: &QueryKind) -> Option<PeerResponse> {
    match kind {
        QueryKind::Sessions(query) => sessions::connected(executors, query),
        QueryKind::Connected(text) => {
            let by_id = SessionQuery { text: text.clone(), ..SessionQuery::default() };
            let by_time = SessionQuery { order: SessionOrder::Time, descending: true, ..by_id.clone() };
            let busiest = sessions::connected(executors, &by_time)?.sessions;
            Some(PeerResponse { busiest, ..sessions::connected(executors, &by_id)? })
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
        QueryKind::Requests { sees_all } => {
            let viewer = if *sees_all { Viewer::Everything } else { Viewer::anonymous(context) };
            let server = context.collect(
                &viewer,
                executors,
                Needs { paths: true, ..Needs::default() },
                None,
                EXECUTOR_TIMEOUT,
            )?;
            let count = server.measures.sockets.refused;
            let rejected =
                (count > 0).then(|| format!("{count} connections closed: maxClientCnxns or maxCnxns reached"));
            let others = limit_lines(&LimitCounts::default(), &server.measures.limits);
            let audit = if *sees_all { context.audit.as_ref() } else { None };
            let json_length = |entry: &Value| entry.to_string().len();
            Some(PeerResponse {
                names: rejected.into_iter().chain(others).collect(),
                clients: server.clients.busiest_clients.clone(),
                hot: truncate_list(json::hot(&server), json_length),
                slow: truncate_list(json::slow(&server), json_length),
                changes: audit.map(|audit| truncate_list(audit.recent().into_iter().rev(), json_length)),
                ..PeerResponse::default()
            })
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_without_server_time_is_parsed() {
        let old = r#"{"number":1,"connected":1,"sessions":[{"id":"0x1","address":"10.0.0.1:7","secure":false,
            "timeoutMs":4000,"silentMs":1,"received":2,"waiting":0}],"names":[],"hot":[],"slow":[],"changes":null}"#;
        let answer: PeerResponse = serde_json::from_str(old).unwrap();
        assert_eq!((answer.sessions[0].server_time_us, answer.busiest.len(), answer.clients.len()), (None, 0, 0));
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
            watches: Some(usize::MAX),
            user: None,
        };
        let named = Connected { user: Some("\0".repeat(sessions::USER_BYTES)), ..session.clone() };
        let answer = PeerResponse { sessions: vec![named; MAX_ENTRIES], ..PeerResponse::default() };
        assert!(serde_json::to_vec(&answer).unwrap().len() < crate::reports::MAX_BYTES);
        let answer = PeerResponse {
            sessions: vec![session.clone(); MAX_ENTRIES],
            busiest: vec![session; MAX_ENTRIES],
            ..PeerResponse::default()
        };
        assert!(serde_json::to_vec(&answer).unwrap().len() < crate::reports::MAX_BYTES);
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

    #[test]
    fn response_is_limited_in_entries_and_bytes() {
        assert_eq!(truncate_list((0..500).map(|n| n.to_string()), String::len).len(), MAX_ENTRIES);
        assert_eq!(truncate_list((0..500).map(|_| "a".repeat(10_000)), String::len).len(), 3);
    }
}
