//! Which clients were heard from, and which connections have been silent for too long.

use super::conn::{Conn, Phase};
use super::table::Connections;
use crate::exchange::{FrontendRequest, Inbox};
use crate::ids::{ConnId, Instant, SessionId};
use core::time::Duration;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Liveness {
    /// Slots of the connections that were heard from since the last tick, and that as a flag for each slot.
    heard: Vec<u32>,
    is_heard: Vec<bool>,
    /// Connections whose session has moved to another server, and when their clients were heard from last.
    moved: BTreeMap<ConnId, Instant>,
    sessionless_checked_at: Instant,
}

impl Liveness {
    pub fn opened(&mut self, id: ConnId) {
        self.is_heard.resize(self.is_heard.len().max(id.slot as usize + 1), false);
    }

    pub fn hear(&mut self, id: ConnId) {
        if !core::mem::replace(&mut self.is_heard[id.slot as usize], true) {
            self.heard.push(id.slot);
        }
    }

    /// Returns true if the client was heard from since the last tick.
    pub fn is_heard(&self, id: ConnId) -> bool {
        self.is_heard[id.slot as usize]
    }

    /// Reports the sessions that were heard from to the replica.
    pub fn report(&mut self, conns: &Connections, inbox: &mut Inbox) {
        for slot in core::mem::take(&mut self.heard) {
            self.is_heard[slot as usize] = false;
            conns.in_slot(slot).into_iter().for_each(|conn| touch(conn, inbox));
        }
    }

    /// Forgets a connection. If it was heard from, its session lives for a whole timeout from now on.
    pub fn closed(&mut self, conn: &Conn, inbox: &mut Inbox) {
        if core::mem::take(&mut self.is_heard[conn.id().slot as usize]) {
            touch(conn, inbox);
        }
    }

    pub fn session_moved(&mut self, now: Instant, id: ConnId) {
        self.moved.insert(id, now);
    }

    /// Returns the connections whose session has moved, and whose clients have been silent for the session timeout.
    /// Most such clients have left without closing the connection.
    pub fn take_abandoned(&mut self, now: Instant, conns: &Connections) -> Vec<ConnId> {
        let mut abandoned = Vec::new();
        self.moved.retain(|id, heard_at| {
            let Some(conn) = conns.get(*id) else { return false };
            if self.is_heard[id.slot as usize] {
                *heard_at = now;
            }
            let is_silent = now.since(*heard_at) >= conn.session.timeout();
            abandoned.extend(is_silent.then_some(*id));
            !is_silent
        });
        abandoned
    }

    /// Returns the connections that have not asked for a session within `timeout`. Looks four times in that time.
    pub fn sessionless(&mut self, now: Instant, timeout: Duration, conns: &Connections) -> Vec<ConnId> {
        if now.since(self.sessionless_checked_at) < timeout / 4 {
            return Vec::new();
        }
        self.sessionless_checked_at = now;
        conns.ids_where(|conn| conn.phase() == Phase::New && now.since(conn.opened_at()) >= timeout)
    }
}

fn touch(conn: &Conn, inbox: &mut Inbox) {
    if conn.session.id() != SessionId::NONE {
        inbox.push(FrontendRequest::Touch { session: conn.session.id() });
    }
}
