//! Sessions that only this server knows (`localSessionsEnabled`). They cost the ensemble no transaction, and end with the server.
//! The first ephemeral node turns such a session into one of the ensemble: the leader gets a request for a session with the same
//! id, in front of the create. Until then the requests that go to the leader have no tag of an owner ([`Tag::NONE`]).
//!
//! Source of the rules: ZooKeeper's `UpgradeableSessionTracker`.

use super::leader::SessionRequest;
use super::passwords::RequestedPassword;
use super::submitted::RequestKind;
use super::{Replica, Turn, millis};
use crate::exchange::{Answer, Outcome};
use crate::ids::{ConnId, Instant, SessionId, Tag};
use crate::session::{Password, SessionTable};
use crate::work::{self, Budget};
use crate::zab::RoleChange;
use core::time::Duration;
use std::collections::BTreeMap;

/// Sessions that only this server knows, and the connections that speak for them.
#[derive(Debug)]
pub(super) struct LocalSessions {
    pub(super) sessions: SessionTable,
    pub(super) attached: BTreeMap<SessionId, ConnId>,
    /// True from a tick until all sessions that had expired by then have ended.
    pub(super) is_expiring: bool,
}

impl LocalSessions {
    pub(super) fn new(tick: Duration) -> LocalSessions {
        LocalSessions { sessions: SessionTable::new(tick), attached: BTreeMap::new(), is_expiring: false }
    }

    /// Makes the connection speak for the session. Returns the connection that did before.
    pub(super) fn attach(
        &mut self,
        now: Instant,
        session: SessionId,
        conn: ConnId,
        timeout: Duration,
        password: Password,
    ) -> Option<ConnId> {
        self.sessions.track_with(now, session, timeout, Tag::NONE, Some(password));
        self.attached.insert(session, conn).filter(|old| *old != conn)
    }

    pub(super) fn speaks_for(&self, conn: ConnId, session: SessionId) -> bool {
        self.attached.get(&session) == Some(&conn)
    }

    /// Returns true if the session is one of these, and extends its deadline.
    pub(super) fn touch(&mut self, now: Instant, session: SessionId) -> bool {
        self.sessions.touch(now, session);
        self.sessions.knows(session)
    }

    pub(super) fn gone(&mut self, conn: ConnId, session: SessionId) {
        if self.speaks_for(conn, session) {
            self.attached.remove(&session);
        }
    }

    /// Ends a session at its client's request, unless another connection speaks for it now.
    pub(super) fn ended_by(&mut self, conn: ConnId, session: SessionId) {
        if self.speaks_for(conn, session) {
            self.end(session);
        }
    }

    /// Ends a session, and returns the connection that spoke for it.
    fn end(&mut self, session: SessionId) -> Option<ConnId> {
        self.sessions.forget(session);
        self.attached.remove(&session)
    }

    /// Ends the sessions whose clients were silent for too long, within the budget, and closes their connections.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_>, budget: &mut Budget) {
        if !turn.ticked && !self.is_expiring {
            return;
        }
        let most = 1 + (budget.left() / work::CHANGE) as usize;
        let expired = self.sessions.expired(turn.now, most);
        self.is_expiring = expired.len() == most;
        for session in expired {
            budget.charge(work::CHANGE);
            if let Some(conn) = self.end(session) {
                turn.answer(Answer::Close { conn });
            }
        }
    }

    /// Closes all connections. Their clients may come back to their sessions.
    pub(super) fn disconnect(&mut self, turn: &mut Turn<'_>) {
        for conn in core::mem::take(&mut self.attached).into_values() {
            turn.answer(Answer::Close { conn });
        }
    }
}

/// State of a server that opens sessions without the ensemble.
#[derive(Debug)]
pub(super) struct Local {
    pub(super) known: LocalSessions,
    /// Tags of the requests that turned connections' sessions into sessions of the ensemble.
    upgrades: BTreeMap<ConnId, Tag>,
    /// Clients that ask for such a session while there is no leader.
    waiting: BTreeMap<ConnId, Waiting>,
}

/// A [`SessionRequest`] that waits for a leader.
#[derive(Debug)]
struct Waiting {
    conn: ConnId,
    session: SessionId,
    passwd: Box<[u8]>,
    timeout_ms: i32,
    read_only: bool,
}

impl Local {
    pub(super) fn new(tick: Duration) -> Local {
        Local { known: LocalSessions::new(tick), upgrades: BTreeMap::new(), waiting: BTreeMap::new() }
    }

    pub(super) fn gone(&mut self, conn: ConnId, session: SessionId) {
        self.known.gone(conn, session);
        self.upgrades.remove(&conn);
        self.waiting.remove(&conn);
    }

    /// Returns the tag of the owner for a request that came without one; `None` if the connection speaks for no session any more,
    /// and is being closed.
    pub(super) fn owner(&self, conn: ConnId, session: SessionId) -> Option<Tag> {
        let upgrade = self.upgrades.get(&conn).copied();
        upgrade.or_else(|| self.known.speaks_for(conn, session).then_some(Tag::NONE))
    }
}

impl Replica {
    /// Handles a request for a session that only this server knows or will know. Returns false if the ensemble must decide.
    pub(super) fn connect_local(&mut self, turn: &mut Turn<'_>, who: &SessionRequest<'_>) -> bool {
        let has_leader = self.role() != RoleChange::Looking;
        let may_open = !has_leader || self.zab.leader_takes_local_sessions();
        let Some(local) = &mut self.local else { return false };
        let SessionRequest { conn, session, passwd, timeout_ms, read_only } = *who;
        let is_new = session == SessionId::NONE;
        if !(is_new && may_open || local.known.sessions.knows(session)) {
            return false;
        }
        if !has_leader {
            local.waiting.insert(conn, Waiting { conn, session, passwd: passwd.into(), timeout_ms, read_only });
            return true;
        }
        let current = local.known.sessions.password(session);
        if !is_new && !current.is_some_and(|current| current.matches(passwd)) {
            turn.answer(Answer::Decided { conn, cxid: 0, outcome: Outcome::ConnectRefused });
            return true;
        }
        let session = if is_new { self.new_session_id(turn) } else { session };
        let (password, timeout) = (self.local_password(&turn.tree, session, current), millis(timeout_ms));
        let former =
            self.local.as_mut().and_then(|local| local.known.attach(turn.now, session, conn, timeout, password));
        if let Some(conn) = former {
            turn.answer(Answer::Close { conn });
        }
        let (passwd, attached) = (password.0, Tag::NONE);
        turn.answer(Answer::Connected { conn, session, timeout_ms, passwd, attached, read_only: false });
        true
    }

    /// Asks the leader for a session of the ensemble with the id of a local one. From now on the ensemble decides about this
    /// session: if the request is lost with the leader, the session is over.
    pub(super) fn upgrade(&mut self, turn: &mut Turn<'_>, conn: ConnId, session: SessionId) {
        let may_have_old_leader = self.may_have_old_leader(&turn.tree);
        let Some(local) = self.local.as_mut().filter(|local| local.known.speaks_for(conn, session)) else { return };
        let password = local.known.sessions.password(session).expect("a local session has a password");
        if may_have_old_leader && !password.matches(&Password::derived(session).0) {
            // That leader would store another password than the client has. The client gets that one when it resumes.
            local.known.gone(conn, session);
            turn.answer(Answer::Close { conn });
            return;
        }
        let timeout = local.known.sessions.timeout(session).unwrap_or_default();
        local.known.end(session);
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let password = RequestedPassword::Given(password);
        let tag = self.submitted.push(conn, session, RequestKind::Open { timeout_ms, password });
        local.upgrades.insert(conn, tag);
    }

    /// Takes a session back that the leader could not create, as all disks are full, or must not be asked to create. Its
    /// connection is closed, since the create behind the upgrade is refused for the wrong reason; the client may come back.
    pub(super) fn upgrade_refused(&mut self, turn: &Turn<'_>, session: SessionId, timeout_ms: i32, password: Password) {
        if let Some(local) = self.local.as_mut().filter(|_| turn.tree.session(session).is_none()) {
            local.known.sessions.track_with(turn.now, session, millis(timeout_ms), Tag::NONE, Some(password));
        }
    }

    /// Adapts to a new leader: opens the sessions that clients have waited for. A leader of an older release refuses writes of
    /// local sessions, so these end. Their clients get sessions of the ensemble.
    pub(super) fn begin_local_sessions(&mut self, turn: &mut Turn<'_>) {
        let takes_them = self.zab.leader_takes_local_sessions();
        let Some(local) = &mut self.local else { return };
        if !takes_them {
            local.known.disconnect(turn);
            local.known = LocalSessions::new(self.config.tick);
        }
        for waiting in core::mem::take(&mut local.waiting).into_values() {
            let Waiting { conn, session, ref passwd, timeout_ms, read_only } = waiting;
            self.connect(turn, &SessionRequest { conn, session, passwd, timeout_ms, read_only });
        }
    }

    /// Disconnects clients that wait for a session: they may find a server with a leader, or learn that this one is read-only.
    pub(super) fn stop_waiting(&mut self, turn: &mut Turn<'_>) {
        let waiting = self.local.as_mut().map(|local| core::mem::take(&mut local.waiting));
        for conn in waiting.into_iter().flat_map(BTreeMap::into_keys) {
            turn.answer(Answer::Close { conn });
        }
    }

    /// Returns all tables of sessions that only this server knows.
    pub(super) fn local_tables(&self) -> impl Iterator<Item = &LocalSessions> {
        self.read_only.iter().chain(self.local.as_ref().map(|local| &local.known))
    }

    /// Returns the sessions that only this server knows, by the time at which they would expire; `None` if it opens none while
    /// there is a leader.
    pub fn local_session_buckets(&self) -> Option<impl Iterator<Item = (Instant, Vec<SessionId>)> + '_> {
        self.local.as_ref().map(|_| self.local_tables().flat_map(|known| known.sessions.buckets()))
    }
}
