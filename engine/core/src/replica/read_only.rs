//! Read-only mode. A server that has found no leader for a while may serve clients that accept this: they read the last state
//! that it knows to be committed, and write nothing. Their sessions are known to this server alone; they end when it has a leader
//! again, which can serve them better.
//!
//! Source of the admission rules: `ReadOnlyZooKeeperServer`, `ZooKeeperServer.processConnectRequest`.

use super::leader::SessionRequest;
use super::local_sessions::LocalSessions;
use super::{Replica, Turn};
use crate::exchange::Answer;
use crate::ids::{SessionId, Tag};
use crate::tree::Tree;

/// Decision on a client that asks a read-only server for a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Admission {
    /// The client must find another server.
    Close,
    /// The client's session is over.
    Refuse,
    Open,
    Resume,
}

/// Decides on a request for a session. A session of the ensemble, or one that this server alone has opened under a leader
/// (`kept`), cannot be continued here: it could do less than before. A session that this server does not know is reported as
/// expired, as by ZooKeeper: most are, and a client that believes it comes back at once.
fn admit(read_only: &LocalSessions, kept: bool, tree: &Tree, who: &SessionRequest<'_>) -> Admission {
    match who.session {
        _ if !who.read_only => Admission::Close,
        SessionId::NONE => Admission::Open,
        session if kept || tree.session(session).is_some() => Admission::Close,
        session if read_only.sessions.password(session).is_some_and(|stored| stored.matches(who.passwd)) => {
            Admission::Resume
        }
        _ => Admission::Refuse,
    }
}

impl Replica {
    /// Makes this server read-only. Clients that wait for a session are disconnected: they ask again, and learn that it is.
    pub(super) fn begin_read_only(&mut self, turn: &mut Turn<'_>) {
        self.read_only = Some(LocalSessions::new(self.config.tick));
        self.stop_waiting(turn);
        for conn in self.submitted.take_session_requests() {
            turn.answer(Answer::Close { conn });
        }
    }

    /// Ends read-only mode, because there is a leader or another tree. Clients are disconnected, and learn it when they ask
    /// again.
    pub(super) fn end_read_only(&mut self, turn: &mut Turn<'_>) {
        if let Some(mut read_only) = self.read_only.take() {
            read_only.disconnect(turn);
        }
    }

    /// Handles a request for a session in read-only mode. Returns false if this server is not read-only.
    pub(super) fn connect_read_only(&mut self, turn: &mut Turn<'_>, who: &SessionRequest<'_>) -> bool {
        let Some(read_only) = &self.read_only else { return false };
        // A session that the copied ensemble has just opened may not have been copied yet: its client must not lose it.
        let copies = self.is_copying();
        let kept = self.local.as_ref().is_some_and(|local| local.known.sessions.knows(who.session));
        let admission = admit(read_only, kept, &turn.tree, who);
        let conn = who.conn;
        let session = if admission == Admission::Open { self.new_session_id(turn) } else { who.session };
        // These sessions never leave this server, so nothing has to derive their passwords.
        let password = self.random_password(session);
        match (admission, &mut self.read_only) {
            (Admission::Open | Admission::Resume, Some(read_only)) => {
                let timeout_ms = who.timeout_ms;
                if let Some(conn) = read_only.attach(turn.now, session, conn, super::millis(timeout_ms), password) {
                    turn.answer(Answer::Close { conn });
                }
                let (passwd, attached) = (password.0, Tag::NONE);
                turn.answer(Answer::Connected { conn, session, timeout_ms, passwd, attached, read_only: true });
            }
            (Admission::Refuse, _) if !copies => turn.answer(Answer::ConnectRefusedReadOnly { conn }),
            _ => turn.answer(Answer::Close { conn }),
        }
        true
    }
}
