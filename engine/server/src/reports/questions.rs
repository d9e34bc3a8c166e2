//! Questions that one server's console asks the others: about the connections that they have, and the watches.

use super::ClientLoad;
use crate::admin::{Viewer, json};
use crate::executor::{Executors, ServerStatus};
use crate::four_letter::{Connection, Needs};
use crate::reload::limit_lines;
use ringkeeper_core::frontend::LimitCounts;
use ringkeeper_core::ids::SessionId;
use ringkeeper_core::work::Work;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::cmp::Reverse;
use std::time::Duration;

/// Number of sessions or names in an answer at most, and the bytes of the names.
pub(crate) const MOST: usize = 200;
const NAME_BYTES: usize = 32 << 10;
/// Timeout for the answers of the executors.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
pub(crate) struct Question {
    pub(super) number: u64,
    pub(super) wanted: Wanted,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq)]
pub(crate) enum Wanted {
    /// Connected sessions whose number or address contains this text.
    Connected(String),
    /// Paths that this session watches.
    WatchesOf(String),
    /// Sessions that watch this path.
    WatchersOf(String),
    /// Busy clients and paths, slow requests, refusals and the last changes; with all names if the asker filters them.
    Requests { sees_all: bool },
}

/// Answer of one server. A kind of question fills some of the fields.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default)]
pub(crate) struct Answer {
    pub(super) number: u64,
    /// Number of all connected sessions.
    pub(crate) connected: usize,
    /// Those with the lowest numbers.
    pub(crate) sessions: Vec<Connected>,
    /// Those that have used most server time. Empty from servers that do not count it, like `clients`.
    pub(crate) busiest: Vec<Connected>,
    /// Addresses that have used most server time recently.
    pub(crate) clients: Vec<ClientLoad>,
    /// Paths, numbers of sessions, or lines about refusals.
    pub(crate) names: Vec<String>,
    /// Fields of the busiest paths, and of slow requests, as the admin commands have them.
    pub(crate) hot: Vec<Value>,
    pub(crate) slow: Vec<Value>,
    /// Last changes, the newest first; `None` without an audit log, or if the visitor may not know them.
    pub(crate) changes: Option<Vec<Value>>,
}

/// A session with its connection.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Connected {
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) secure: bool,
    pub(crate) timeout_ms: u32,
    pub(crate) silent_ms: u64,
    pub(crate) received: u64,
    /// Requests without an answer yet.
    pub(crate) waiting: u64,
    /// Estimated server time of the connection since it was opened; `None` from servers that do not count it.
    pub(crate) server_time_us: Option<u64>,
}

impl Connected {
    fn of((connection, work): &(Connection, Work)) -> Option<Connected> {
        let session = connection.session.as_ref()?;
        Some(Connected {
            id: session.id.to_string(),
            address: connection.peer.to_string(),
            secure: connection.secure,
            timeout_ms: session.timeout_ms,
            silent_ms: connection.silent_ms,
            received: connection.received,
            waiting: connection.queued,
            server_time_us: Some(work / 1_000),
        })
    }
}

/// Returns the connected sessions whose id or address contains the text: the first ones by id and by server time.
fn connected(executors: &Executors, text: &str) -> Option<Answer> {
    let mut connected = 0;
    let (mut lowest, mut busiest): (Vec<(SessionId, Connected)>, Vec<Connected>) = (Vec::new(), Vec::new());
    executors.reader("console: sessions", PATIENCE).connections(
        |view, info| Some((info.session, (Connection::listed(view, info)?, info.work))),
        |some| {
            for (id, session) in some.iter().filter_map(|(id, listed)| Some((*id, Connected::of(listed)?))) {
                connected += 1;
                if session.id.contains(text) || session.address.contains(text) {
                    busiest.push(session.clone());
                    lowest.push((id, session));
                }
            }
            lowest.sort_unstable_by_key(|(id, _)| *id);
            lowest.truncate(MOST);
            busiest.sort_by_key(|session| Reverse(session.server_time_us));
            busiest.truncate(MOST);
        },
    )?;
    let sessions = lowest.into_iter().map(|(_, session)| session).collect();
    Some(Answer { connected, sessions, busiest, ..Answer::default() })
}

/// Answers a question for this server; `None` if an executor does not answer.
pub(crate) fn answer(status: &ServerStatus, executors: &Executors, wanted: &Wanted) -> Option<Answer> {
    match wanted {
        Wanted::Connected(text) => connected(executors, text),
        Wanted::WatchesOf(session) => {
            let paths = executors.reader("console: session", PATIENCE).watches_of(SessionId::parse(session)?, MOST)?;
            Some(Answer { names: shortened(paths.into_iter()), ..Answer::default() })
        }
        Wanted::WatchersOf(path) => {
            let path = path.clone();
            let reader = executors.reader("console: znode", PATIENCE);
            let watchers = reader.read_each(move |frontend, _| frontend.some_watchers(&path, MOST))?;
            let names = shortened(watchers.into_iter().flatten().map(|session| session.to_string()));
            Some(Answer { names, ..Answer::default() })
        }
        Wanted::Requests { sees_all } => {
            let viewer = if *sees_all { Viewer::Everything } else { Viewer::anonymous(status) };
            let server =
                status.collect(&viewer, executors, Needs { paths: true, ..Needs::default() }, None, PATIENCE)?;
            let refused = Some(server.measures.sockets.refused).filter(|refused| *refused > 0);
            let refused = refused.map(|n| format!("{n} connections closed: maxClientCnxns or maxCnxns reached"));
            let others = limit_lines(&LimitCounts::default(), &server.measures.limits);
            let audit = status.audit.as_ref().filter(|_| *sees_all);
            Some(Answer {
                names: refused.into_iter().chain(others).collect(),
                clients: server.busiest_clients.clone(),
                hot: limited(json::hot(&server)),
                slow: limited(json::slow(&server)),
                changes: audit.map(|audit| limited(audit.last().into_iter().rev())),
                ..Answer::default()
            })
        }
    }
}

/// Returns the first of the entries, as many as an answer has room for.
fn limited(entries: impl IntoIterator<Item = Value>) -> Vec<Value> {
    let mut bytes = 0;
    let fits = |entry: &Value| {
        bytes += entry.to_string().len();
        bytes <= NAME_BYTES
    };
    entries.into_iter().take(MOST).take_while(fits).collect()
}

fn shortened(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut bytes = 0;
    let fits = |name: &String| {
        bytes += name.len();
        bytes <= NAME_BYTES
    };
    names.take(MOST).take_while(fits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_of_a_server_that_counts_no_server_time_is_read() {
        let old = r#"{"number":1,"connected":1,"sessions":[{"id":"0x1","address":"10.0.0.1:7","secure":false,
            "timeoutMs":4000,"silentMs":1,"received":2,"waiting":0}],"names":[],"hot":[],"slow":[],"changes":null}"#;
        let answer: Answer = serde_json::from_str(old).unwrap();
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
        };
        let answer =
            Answer { sessions: vec![session.clone(); MOST], busiest: vec![session; MOST], ..Answer::default() };
        assert!(serde_json::to_vec(&answer).unwrap().len() < crate::reports::MAX_BYTES);
    }

    #[test]
    fn an_answer_stays_short() {
        assert_eq!(shortened((0..500).map(|n| n.to_string())).len(), MOST);
        assert_eq!(shortened((0..500).map(|_| "a".repeat(10_000))).len(), 3);
    }
}
