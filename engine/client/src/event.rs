//! Events of a session: changes of watched nodes, and of the session's own state.

use ringkeeper_protocol::jute::WatcherEvent;
use std::fmt;

/// State of a session, by ZooKeeper's names (`ZooKeeper.States`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// No server is connected; the client looks for one.
    Connecting,
    /// A server is connected.
    Connected,
    /// The connected server has lost its quorum, and accepts only reads.
    ConnectedReadOnly,
    /// This side has closed the session.
    Closed,
    /// A server has reported that the session has expired. Without a connection, the state stays `Connecting`.
    Expired,
    /// Authentication failed.
    AuthFailed,
}

impl State {
    /// Returns true if the session can still be used.
    pub const fn is_alive(self) -> bool {
        matches!(self, State::Connecting | State::Connected | State::ConnectedReadOnly)
    }

    /// Returns true if a server is connected.
    pub const fn is_connected(self) -> bool {
        matches!(self, State::Connected | State::ConnectedReadOnly)
    }

    /// Returns the name of this state in events (`Watcher.Event.KeeperState`).
    pub const fn event_name(self) -> &'static str {
        match self {
            State::Connecting => "Disconnected",
            State::Connected => "SyncConnected",
            State::ConnectedReadOnly => "ConnectedReadOnly",
            State::Closed => "Closed",
            State::Expired => "Expired",
            State::AuthFailed => "AuthFailed",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            State::Connecting => "CONNECTING",
            State::Connected => "CONNECTED",
            State::ConnectedReadOnly => "CONNECTEDREADONLY",
            // ZooKeeper has no separate state for an expired session.
            State::Closed | State::Expired => "CLOSED",
            State::AuthFailed => "AUTH_FAILED",
        })
    }
}

/// Kind of an event, by ZooKeeper's names (`Watcher.Event.EventType`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "ZooKeeper's names")]
pub enum EventKind {
    /// The session's state has changed.
    None,
    NodeCreated,
    NodeDeleted,
    NodeDataChanged,
    NodeChildrenChanged,
    DataWatchRemoved,
    ChildWatchRemoved,
    PersistentWatchRemoved,
}

impl EventKind {
    /// The kind of a notification; `None` unless it is one of the four kinds of znode change.
    pub const fn from_wire(kind: i32) -> Option<EventKind> {
        Some(match kind {
            WatcherEvent::CREATED => EventKind::NodeCreated,
            WatcherEvent::DELETED => EventKind::NodeDeleted,
            WatcherEvent::DATA_CHANGED => EventKind::NodeDataChanged,
            WatcherEvent::CHILDREN_CHANGED => EventKind::NodeChildrenChanged,
            _ => return None,
        })
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Event that the listener of a session receives.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// Kind of the event.
    pub kind: EventKind,
    /// State of the session.
    pub state: State,
    /// Path of the node; `None` for an event of the session itself.
    pub path: Option<String>,
    /// Zxid of the transaction that caused the event; -1 if the server did not send it, for a removed watch, or for an
    /// event of the session itself.
    pub zxid: i64,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.as_deref().unwrap_or("null");
        write!(f, "WatchedEvent state:{} type:{} path:{path}", self.state.event_name(), self.kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_formatted_as_in_zookeeper() {
        let event = Event { kind: EventKind::None, state: State::Connected, path: None, zxid: -1 };
        assert_eq!(event.to_string(), "WatchedEvent state:SyncConnected type:None path:null");
        let path = Some("/a".into());
        let event = Event { kind: EventKind::NodeDataChanged, state: State::Connected, path, zxid: 7 };
        assert_eq!(event.to_string(), "WatchedEvent state:SyncConnected type:NodeDataChanged path:/a");
    }
}
