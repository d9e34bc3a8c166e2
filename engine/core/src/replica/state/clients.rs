//! The connections of this server that speak for sessions of the ensemble.

use super::rebalance::Rebalance;
use crate::ids::{ConnId, Instant, ServerId, SessionId, WallMs};
use crate::session::SessionIds;
use crate::tree::Tree;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug)]
struct Attached {
    conn: ConnId,
    /// The connection has asked for the end of the session, and waits for the reply.
    is_closing: bool,
}

#[derive(Debug, Default)]
pub struct Clients {
    attached: BTreeMap<SessionId, Attached>,
    /// Time of each session's last ping or request here. It outlasts the connection, since no leader may know of it.
    heard_at: BTreeMap<SessionId, Instant>,
    /// Sessions whose clients were heard from since the last report to the leader.
    touched: BTreeSet<SessionId>,
    /// Connections whose requests were withdrawn. Later ones must not be executed either, until the connection is gone.
    withdrawn: BTreeSet<ConnId>,
    rebalance: Rebalance,
    session_ids: Option<SessionIds>,
}

impl Clients {
    pub fn new_session_id(&mut self, server: ServerId, wall: WallMs, tree: &Tree) -> SessionId {
        self.session_ids.get_or_insert_with(|| SessionIds::new(server, wall)).next(|id| tree.session(id).is_some())
    }

    /// Makes a connection speak for a session. Returns the connection of this server that did before.
    pub fn attach(&mut self, session: SessionId, conn: ConnId) -> Option<ConnId> {
        let former = self.attached.insert(session, Attached { conn, is_closing: false });
        former.map(|former| former.conn).filter(|former| *former != conn)
    }

    pub fn conn_of(&self, session: SessionId) -> Option<ConnId> {
        self.attached.get(&session).map(|attached| attached.conn)
    }

    pub fn asked_to_close(&mut self, conn: ConnId, session: SessionId) {
        if let Some(attached) = self.attached.get_mut(&session).filter(|attached| attached.conn == conn) {
            attached.is_closing = true;
        }
    }

    /// Notes that the end of a session has begun. Returns its connection, unless that has asked for the end.
    pub fn session_closing(&mut self, session: SessionId) -> Option<ConnId> {
        self.attached.get(&session).filter(|attached| !attached.is_closing)?;
        self.attached.remove(&session).map(|attached| attached.conn)
    }

    /// Notes the end of a session, and returns its connection.
    pub fn session_closed(&mut self, session: SessionId) -> Option<ConnId> {
        self.rebalance.ended(session);
        self.heard_at.remove(&session);
        self.attached.remove(&session).map(|attached| attached.conn)
    }

    /// Detaches the sessions for which `condition` holds, and returns their connections.
    pub fn detach_if(&mut self, condition: impl Fn(SessionId) -> bool) -> Vec<ConnId> {
        self.attached.extract_if(.., |session, _| condition(*session)).map(|(_, attached)| attached.conn).collect()
    }

    pub fn gone(&mut self, conn: ConnId, session: SessionId) {
        self.withdrawn.remove(&conn);
        if self.conn_of(session) == Some(conn) {
            self.attached.remove(&session);
            self.rebalance.disconnected(session);
        }
    }

    /// Chooses up to `count` connections whose clients should go to another server.
    pub fn choose_to_leave(&mut self, count: usize) -> Vec<ConnId> {
        let sessions = self.rebalance.choose(count, self.attached.keys().copied());
        sessions.into_iter().filter_map(|session| self.conn_of(session)).collect()
    }

    pub fn touch(&mut self, session: SessionId) {
        self.touched.insert(session);
    }

    pub fn heard(&mut self, now: Instant, session: SessionId) {
        if self.attached.contains_key(&session) {
            self.heard_at.insert(session, now);
        }
    }

    /// Forgets sessions whose end this server has not applied, because it received a snapshot instead.
    pub fn forget_unless(&mut self, exists: impl Fn(SessionId) -> bool) {
        self.heard_at.retain(|session, _| exists(*session));
    }

    /// Reports sessions again that this server has heard from later than the leader has.
    pub fn touch_again(&mut self, leader_heard: impl Iterator<Item = (SessionId, Instant)>) {
        let heard_at = |session| self.heard_at.get(&session).copied();
        self.touched
            .extend(leader_heard.filter(|(session, at)| heard_at(*session) > Some(*at)).map(|(session, _)| session));
    }

    /// Reports the sessions again that this server has heard from since this time.
    pub fn touch_heard_since(&mut self, since: Instant) {
        self.touched.extend(self.heard_at.iter().filter(|(_, at)| **at >= since).map(|(session, _)| *session));
    }

    pub fn take_touched(&mut self) -> BTreeSet<SessionId> {
        core::mem::take(&mut self.touched)
    }

    pub fn withdraw(&mut self, conn: ConnId) {
        self.withdrawn.insert(conn);
    }

    pub fn is_withdrawn(&self, conn: ConnId) -> bool {
        self.withdrawn.contains(&conn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_connection_cannot_detach_or_close_a_resumed_session() {
        let (mut clients, session) = (Clients::default(), SessionId(1));
        let [former, current] = [0, 1].map(|slot| ConnId { frontend: 0, slot, generation: 0 });
        assert_eq!([former, current, current].map(|conn| clients.attach(session, conn)), [None, Some(former), None]);
        clients.asked_to_close(former, session);
        clients.gone(former, session);
        assert_eq!(clients.session_closing(session), Some(current));
        clients.attach(session, current);
        clients.asked_to_close(current, session);
        assert_eq!((clients.session_closing(session), clients.session_closed(session)), (None, Some(current)));
    }
}
