//! Sessions that only this server knows. They cost the ensemble no transaction, and end with the server.

use crate::exchange::Answer;
use crate::ids::{ConnId, Instant, SessionId, Tag};
use crate::invariant::{Violation, require};
use crate::replica::iteration::{Iteration, millis};
use crate::session::{Password, SessionTable};
use crate::work::{self, Budget};
use core::time::Duration;
use std::collections::BTreeMap;

/// Request of a client for a session.
#[derive(Debug)]
pub struct SessionRequest {
    pub conn: ConnId,
    /// The client's session, or [`SessionId::NONE`] for a new one.
    pub session: SessionId,
    pub passwd: Box<[u8]>,
    pub timeout_ms: i32,
    /// True if a server that takes no writes is enough.
    pub read_only: bool,
}

/// Sessions of one kind, and the connections that speak for them.
#[derive(Debug)]
pub struct Table {
    sessions: SessionTable,
    attached: BTreeMap<SessionId, ConnId>,
    /// True from a tick until all sessions that had expired by then have ended.
    is_expiring: bool,
    is_read_only: bool,
}

impl Table {
    fn new(tick: Duration, is_read_only: bool) -> Table {
        Table { sessions: SessionTable::new(tick), attached: BTreeMap::new(), is_expiring: false, is_read_only }
    }

    pub fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    /// Tracks a session with its full timeout.
    pub fn track(&mut self, now: Instant, session: SessionId, timeout_ms: i32, password: Password) {
        self.sessions.track_with(now, session, millis(timeout_ms), Tag::NONE, Some(password));
    }

    /// Gives a client the session, and closes the connection that spoke for it before.
    pub fn grant(
        &mut self,
        iteration: &mut Iteration<'_>,
        who: &SessionRequest,
        session: SessionId,
        password: Password,
    ) {
        let (conn, timeout_ms, read_only) = (who.conn, who.timeout_ms, self.is_read_only);
        self.track(iteration.now, session, timeout_ms, password);
        iteration.close(self.attached.insert(session, conn).filter(|former| *former != conn));
        let (passwd, attached) = (password.0, Tag::NONE);
        iteration.answer(Answer::Connected { conn, session, timeout_ms, passwd, attached, read_only });
    }

    pub fn speaks_for(&self, conn: ConnId, session: SessionId) -> bool {
        self.attached.get(&session) == Some(&conn)
    }

    pub fn detach(&mut self, conn: ConnId, session: SessionId) {
        if self.speaks_for(conn, session) {
            self.attached.remove(&session);
        }
    }

    /// Ends a session, and returns the connection that spoke for it.
    pub fn end(&mut self, session: SessionId) -> Option<ConnId> {
        self.sessions.forget(session);
        self.attached.remove(&session)
    }

    /// Closes all connections. Their clients may come back to their sessions.
    pub fn disconnect(&mut self, iteration: &mut Iteration<'_>) {
        iteration.close(core::mem::take(&mut self.attached).into_values());
    }
}

#[derive(Debug)]
pub struct LocalSessions {
    tick: Duration,
    /// `Some` while this server accepts read-only clients, without a leader.
    read_only: Option<Table>,
    /// `Some` with `localSessionsEnabled`.
    writable: Option<Table>,
    /// Tags of the requests that turned connections' sessions into global ones.
    upgrades: BTreeMap<ConnId, Tag>,
    /// Clients that ask for a writable session while there is no leader.
    waiting: BTreeMap<ConnId, SessionRequest>,
}

impl LocalSessions {
    pub fn new(tick: Duration, is_enabled: bool) -> LocalSessions {
        let writable = is_enabled.then(|| Table::new(tick, false));
        LocalSessions { tick, read_only: None, writable, upgrades: BTreeMap::new(), waiting: BTreeMap::new() }
    }

    pub fn writable(&self) -> Option<&Table> {
        self.writable.as_ref()
    }

    pub fn writable_mut(&mut self) -> Option<&mut Table> {
        self.writable.as_mut()
    }

    pub fn read_only(&self) -> Option<&Table> {
        self.read_only.as_ref()
    }

    pub fn read_only_mut(&mut self) -> Option<&mut Table> {
        self.read_only.as_mut()
    }

    pub fn tables(&self) -> impl Iterator<Item = &SessionTable> {
        self.read_only.iter().chain(&self.writable).map(Table::sessions)
    }

    fn tables_mut(&mut self) -> impl Iterator<Item = &mut Table> {
        self.read_only.iter_mut().chain(&mut self.writable)
    }

    pub fn begin_read_only(&mut self) {
        self.read_only = Some(Table::new(self.tick, true));
    }

    /// Ends the read-only sessions, and closes their connections.
    pub fn end_read_only(&mut self, iteration: &mut Iteration<'_>) {
        self.read_only.take().iter_mut().for_each(|table| table.disconnect(iteration));
    }

    /// Returns true if the session is one of these, and extends its deadline.
    pub fn touch(&mut self, now: Instant, session: SessionId) -> bool {
        self.tables_mut().any(|table| {
            table.sessions.touch(now, session);
            table.sessions.knows(session)
        })
    }

    /// Extends the deadlines of the writable sessions by a time for which this server was paused.
    pub fn excuse(&mut self, pause: Duration) {
        self.writable.iter_mut().for_each(|table| table.sessions.excuse(pause));
    }

    /// Ends a session at its client's request, unless another connection speaks for it now.
    pub fn ended_by(&mut self, conn: ConnId, session: SessionId) {
        for table in self.tables_mut().filter(|table| table.speaks_for(conn, session)) {
            table.end(session);
        }
    }

    pub fn gone(&mut self, conn: ConnId, session: SessionId) {
        self.tables_mut().for_each(|table| table.detach(conn, session));
        self.upgrades.remove(&conn);
        self.waiting.remove(&conn);
    }

    /// Ends the sessions whose clients were silent for too long, within the budget, and closes their connections.
    pub fn expire(&mut self, iteration: &mut Iteration<'_>, budget: &mut Budget) {
        let has_tick = iteration.has_tick;
        for table in self.tables_mut().filter(|table| has_tick || table.is_expiring) {
            let most = 1 + (budget.left() / work::CHANGE) as usize;
            let expired = table.sessions.expired(iteration.now, most);
            table.is_expiring = expired.len() == most;
            for session in expired {
                budget.charge(work::CHANGE);
                iteration.close(table.end(session));
            }
        }
    }

    /// Returns true if [`LocalSessions::expire`] can continue without a tick.
    pub fn is_expiring(&self) -> bool {
        self.read_only.iter().chain(&self.writable).any(|table| table.is_expiring)
    }

    pub fn upgraded(&mut self, conn: ConnId, tag: Tag) {
        self.upgrades.insert(conn, tag);
    }

    /// Returns the tag of the owner for a request that came without one; `None` if the connection speaks for no session
    /// any more, and is being closed.
    pub fn owner(&self, conn: ConnId, session: SessionId) -> Option<Tag> {
        let upgrade = self.upgrades.get(&conn).copied();
        upgrade.or_else(|| self.writable()?.speaks_for(conn, session).then_some(Tag::NONE))
    }

    pub fn wait_for_leader(&mut self, request: SessionRequest) {
        self.waiting.insert(request.conn, request);
    }

    pub fn take_waiting(&mut self) -> BTreeMap<ConnId, SessionRequest> {
        core::mem::take(&mut self.waiting)
    }

    pub fn invariants(&self, has_leader: bool) -> Result<(), Violation> {
        let is_tracked = |table: &Table| table.attached.keys().all(|session| table.sessions.knows(*session));
        require(self.read_only.iter().chain(&self.writable).all(is_tracked), "each attached local session can expire")?;
        require(!has_leader || self.read_only.is_none(), "only a server without a leader is read-only")
    }
}
