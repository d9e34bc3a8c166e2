//! The session that a connection speaks for.

use crate::ids::{SessionId, Tag};
use core::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SessionKind {
    /// The connection has no session yet.
    #[default]
    None,
    /// The ensemble knows the session. The tag is that of the request that attached it to this connection.
    Global(Tag),
    /// Only this server knows the session.
    Local,
    /// A local session that has asked to become a global one. The replica knows the tag of that request.
    Upgraded,
    /// A local session of a server without a leader. It can only read.
    ReadOnly,
}

#[derive(Debug, Default)]
pub struct Session {
    id: SessionId,
    kind: SessionKind,
    timeout_ms: i32,
}

impl Session {
    /// Takes the fields of [`Answer::Connected`](crate::exchange::Answer::Connected).
    pub fn new(id: SessionId, timeout_ms: i32, attached: Tag, is_read_only: bool) -> Session {
        let kind = match attached {
            _ if is_read_only => SessionKind::ReadOnly,
            Tag::NONE => SessionKind::Local,
            tag => SessionKind::Global(tag),
        };
        Session { id, kind, timeout_ms }
    }

    pub fn id(&self) -> SessionId {
        self.id
    }

    pub fn kind(&self) -> SessionKind {
        self.kind
    }

    /// Returns true if only this server knows the session.
    pub fn is_local(&self) -> bool {
        matches!(self.kind, SessionKind::Local | SessionKind::ReadOnly)
    }

    /// Returns the tag that the session's requests carry.
    pub fn attached(&self) -> Tag {
        if let SessionKind::Global(tag) = self.kind { tag } else { Tag::NONE }
    }

    pub fn upgrade(&mut self) {
        assert_eq!(self.kind, SessionKind::Local, "only a local session is upgraded");
        self.kind = SessionKind::Upgraded;
    }

    pub fn timeout_ms(&self) -> i32 {
        self.timeout_ms
    }

    pub fn timeout(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.timeout_ms).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgraded_session_is_not_local_and_leaves_its_tag_to_the_replica() {
        let mut session = Session::new(SessionId(1), 1, Tag::NONE, false);
        assert!(session.is_local());
        session.upgrade();
        assert_eq!((session.is_local(), session.attached()), (false, Tag::NONE));
        assert_eq!(Session::new(SessionId(1), 1, Tag(7), false).attached(), Tag(7));
        assert!(Session::new(SessionId(1), 1, Tag::NONE, true).is_local());
    }
}
