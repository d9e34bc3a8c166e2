//! Path of a request: it gets a tag and its place in the queue, then goes to the leader, which prepares and proposes. A
//! refused request keeps its place in the same queue as a proposed one, so that each connection's answers leave in the
//! order of its requests.

use super::Replica;
use crate::exchange::FrontendRequest;
use crate::ids::{Instant, ServerId, SessionId, Tag};
use crate::jute::OpCode;
use crate::replica::iteration::Iteration;
use crate::replica::state::{ReplicaMessage, RequestKind, SessionRequest};
use crate::zab::RoleChange;

impl Replica {
    /// Takes a request from a frontend.
    pub(super) fn take_request(&mut self, iteration: &mut Iteration<'_>, request: FrontendRequest) {
        match request {
            FrontendRequest::Request { conn, .. } if self.clients.is_withdrawn(conn) => {}
            FrontendRequest::Request { conn, session, since, mut request } => {
                self.measures.queue.record_time(iteration.now.since(since));
                if request.attached == Tag::NONE && self.config.local_sessions {
                    // A session that has ended here takes no more requests.
                    let Some(owner) = self.local.owner(conn, session) else { return };
                    request.attached = owner;
                }
                if request.op == OpCode::CloseSession.wire() {
                    self.clients.asked_to_close(conn, session);
                }
                self.submitted.push(conn, session, RequestKind::Request(request));
            }
            FrontendRequest::Connect { conn, session, passwd, timeout_ms, read_only } => {
                let timeout_ms =
                    timeout_ms.clamp(self.config.min_session_timeout_ms, self.config.max_session_timeout_ms);
                self.connect(iteration, SessionRequest { conn, session, passwd, timeout_ms, read_only });
            }
            FrontendRequest::EndLocal { conn, session } => self.local.ended_by(conn, session),
            FrontendRequest::Upgrade { conn, session } => self.upgrade(conn, session),
            FrontendRequest::Gone { conn, session } => {
                self.local.gone(conn, session);
                self.clients.gone(conn, session);
            }
            FrontendRequest::Touch { session } => self.touch(iteration, session),
        }
    }

    fn touch(&mut self, iteration: &Iteration<'_>, session: SessionId) {
        if self.local.touch(iteration.now, session) {
            return;
        }
        self.clients.heard(iteration.now, session);
        match self.role.leader_mut() {
            Some(leader) => leader.sessions.touch(iteration.now, session),
            // The leader need not hear of a local session that has just ended.
            None if self.config.local_sessions && iteration.tree.session(session).is_none() => {}
            None => self.clients.touch(session),
        }
    }

    /// Sends the requests of a follower's clients to the leader, in order, and the sessions that were heard from.
    pub(super) fn forward(&mut self, has_tick: bool) {
        let RoleChange::Following { leader, .. } = self.role() else { return };
        loop {
            let mut message = ReplicaMessage::default();
            if has_tick {
                message.touched = self.clients.take_touched().into_iter().map(|session| session.0).collect();
            }
            if !self.is_interrupted() {
                message.add_requests(&mut self.submitted);
            }
            if message.is_empty() || !self.zab.send_parts(leader, message.encode()) {
                return;
            }
        }
    }

    /// Handles a message of another server's replica.
    pub(super) fn receive(&mut self, now: Instant, from: ServerId, message: ReplicaMessage) {
        let touched = message.touched.iter().copied().map(SessionId);
        match self.role.leader_mut() {
            Some(leader) => touched.for_each(|session| leader.sessions.touch(now, session)),
            None => touched.for_each(|session| self.silent.heard(session)),
        }
        if self.role.leads_now_or_next() {
            return self.forwarded.push_back((from, message));
        }
        // A server that is about to follow has sent no request yet.
        if !self.role.has_leader() {
            return;
        }
        let decisions = message.decisions.iter().filter_map(|one| Some((Tag(one.tag), one.decision()?)));
        decisions.for_each(|(tag, decision)| self.submitted.decide(tag, decision));
        self.submitted.confirm(message.confirmed);
    }
}
