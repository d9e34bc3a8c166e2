//! Requests for a session: a new one, or the one that the client has. There are three kinds of session.
//!
//! A **global** session is opened and resumed by a transaction.
//!
//! A **local** session (`localSessionsEnabled`) is known to this server alone. Its first ephemeral znode makes it a
//! global one: the leader gets a request for a session with the same ID, in front of the create. Until then the
//! requests that go to the leader have no tag of an owner (`Tag::NONE`). Source: `UpgradeableSessionTracker`.
//!
//! A **read-only** session is opened by a server that has found no leader for a while, for a client that accepts this.
//! It reads the last state that the server knows to be committed, and ends when there is a leader again. Source:
//! `ReadOnlyZooKeeperServer`, `ZooKeeperServer.processConnectRequest`.

use super::Replica;
use crate::exchange::{Answer, Outcome};
use crate::ids::{ConnId, SessionId};
use crate::replica::iteration::Iteration;
use crate::replica::state::{RequestKind, RequestedPassword, SessionRequest};
use crate::session::Password;
use crate::zab::RoleChange;

impl Replica {
    /// Gives a client its session: at once if only this server knows it, otherwise in the order of all requests.
    pub(super) fn connect(&mut self, iteration: &mut Iteration<'_>, who: SessionRequest) {
        let SessionRequest { conn, session, timeout_ms, .. } = who;
        if self.is_read_only() {
            self.connect_read_only(iteration, &who);
        } else if self.turns_clients_away() || self.snapshots.is_loading() {
            iteration.close([conn]);
        } else if self.is_for_local_session(session) {
            self.connect_local(iteration, who);
        } else if session != SessionId::NONE {
            self.submitted.push(conn, session, RequestKind::Resume { passwd: who.passwd[..].into(), timeout_ms });
        } else {
            let session = self.new_session_id(iteration);
            self.submitted.push(conn, session, RequestKind::Open { timeout_ms, password: RequestedPassword::Any });
        }
    }

    fn new_session_id(&mut self, iteration: &Iteration<'_>) -> SessionId {
        self.clients.new_session_id(self.config.id, iteration.wall, &iteration.tree)
    }

    fn is_for_local_session(&self, session: SessionId) -> bool {
        let Some(table) = self.local.writable() else { return false };
        session == SessionId::NONE || table.sessions().knows(session)
    }

    fn connect_local(&mut self, iteration: &mut Iteration<'_>, who: SessionRequest) {
        if self.visible_role() == RoleChange::Looking {
            return self.local.wait_for_leader(who);
        }
        let current = self.local.writable().and_then(|table| table.sessions().password(who.session));
        let session = match who.session {
            SessionId::NONE => self.new_session_id(iteration),
            session if current.is_some_and(|current| current.matches(&who.passwd)) => session,
            _ => {
                return iteration.answer(Answer::Decided { conn: who.conn, cxid: 0, outcome: Outcome::ConnectRefused });
            }
        };
        let password = self.local_password(&iteration.tree, session, current);
        self.local.writable_mut().expect("local sessions are enabled").grant(iteration, &who, session, password);
    }

    /// Asks the leader for a session of the ensemble with the id of a local one. From now on the ensemble decides about
    /// this session: if a failover drops the request instead of submitting it again, the session is over.
    pub(super) fn upgrade(&mut self, conn: ConnId, session: SessionId) {
        let Some(table) = self.local.writable_mut().filter(|table| table.speaks_for(conn, session)) else { return };
        let password = table.sessions().password(session).expect("a local session has a password");
        let timeout = table.sessions().timeout(session).unwrap_or_default();
        table.end(session);
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let password = RequestedPassword::Given(password);
        let tag = self.submitted.push(conn, session, RequestKind::Open { timeout_ms, password });
        self.local.upgraded(conn, tag);
    }

    /// Takes a session back that the leader could not create, as all disks are full.
    /// Its connection is closed, since the create behind the upgrade is refused for the wrong reason; the client may
    /// come back.
    pub(super) fn upgrade_refused(&mut self, iteration: &Iteration<'_>, upgrade: (SessionId, i32, Password)) {
        let (session, timeout_ms, password) = upgrade;
        if let Some(table) = self.local.writable_mut().filter(|_| iteration.tree.session(session).is_none()) {
            table.track(iteration.now, session, timeout_ms, password);
        }
    }

    pub(super) fn connect_waiting(&mut self, iteration: &mut Iteration<'_>) {
        self.local.take_waiting().into_values().for_each(|waiting| self.connect(iteration, waiting));
    }

    /// Makes this server read-only. Clients that wait for a session are disconnected: they ask again, and learn that it
    /// is.
    pub(super) fn begin_read_only(&mut self, iteration: &mut Iteration<'_>) {
        self.local.begin_read_only();
        iteration.close(self.local.take_waiting().into_keys());
        iteration.close(self.submitted.take_session_requests(|_| true));
    }

    fn connect_read_only(&mut self, iteration: &mut Iteration<'_>, who: &SessionRequest) {
        let stored = self.local.read_only().and_then(|table| table.sessions().password(who.session));
        let is_writable = self.local.writable().is_some_and(|table| table.sessions().knows(who.session));
        let session = match who.session {
            _ if !who.read_only => return iteration.close([who.conn]),
            SessionId::NONE => self.new_session_id(iteration),
            // Such a session cannot continue here: it could do less than before.
            session if is_writable || iteration.tree.session(session).is_some() => return iteration.close([who.conn]),
            session if stored.is_some_and(|stored| stored.matches(&who.passwd)) => session,
            // A session that the copied ensemble has just opened may not have been copied yet: its client must not lose
            // it.
            _ if self.is_copying() => return iteration.close([who.conn]),
            // As in ZooKeeper, an unknown session counts as expired: most are, and their clients come back at once.
            _ => return iteration.answer(Answer::ConnectRefusedReadOnly { conn: who.conn }),
        };
        // These sessions never leave this server, so nothing has to derive their passwords.
        let password = self.random_password(session);
        self.local.read_only_mut().expect("this server is read-only").grant(iteration, who, session, password);
    }
}
