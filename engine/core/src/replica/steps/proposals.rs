//! Path of a request: it gets a tag and its place in the queue, then goes to the leader, which prepares and proposes. A refused
//! request keeps its place in the same queue as a proposed one, so that answers leave in the order of the requests.

use super::deletions::{Closing, Removing};
use super::leader::{LeaderState, SessionRequest};
use super::messages::ReplicaMessage;
use super::parked::address_of;
use super::passwords::RequestedPassword;
use super::submitted::{Decision, RequestKind, SubmittedRequest};
use super::tree_replacement::{ReplacementRequest, TreeReplacement};
use super::{Attached, Replica, Turn};
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::exchange::{END_SERVICE, FrontendRequest, Inbox, Outcome, RESTORE, Request};
use crate::frame::FrameHeader;
use crate::ids::{ConnId, Instant, ServerId, SessionId, Tag, WallMs, Zxid};
use crate::jute::{self, OpCode};
use crate::prepare::{Prepare, Removal};
use crate::session::{Password, Rejection};
use crate::shared_bytes::{Payload, SharedBytes};
use crate::txn::{self, TxnType, v1};
use crate::zab::RoleChange;

impl Replica {
    /// Gives every request in the inbox its place in the queue.
    pub(super) fn take_requests(&mut self, turn: &mut Turn<'_>, inbox: &mut Inbox) {
        inbox.drain(|ask, bodies| self.take_request(turn, ask, bodies));
    }

    fn take_request(&mut self, turn: &mut Turn<'_>, ask: FrontendRequest, bodies: Option<&SharedBytes>) {
        match ask {
            FrontendRequest::Request { conn, .. } if self.withdrawn.contains(&conn) => {}
            FrontendRequest::Request { conn, session, since, request } => {
                self.measures.queue.record_time(turn.now.since(since));
                let mut request = request.map(|range| bodies.expect("a request comes with its arena").slice(range));
                if let Some(local) = self.local.as_ref().filter(|_| request.attached == Tag::NONE) {
                    // A session that has ended here takes no more requests.
                    let Some(owner) = local.owner(conn, session) else { return };
                    request.attached = owner;
                }
                if request.op == OpCode::CloseSession.wire()
                    && let Some(attached) = self.attached.get_mut(&session).filter(|attached| attached.conn == conn)
                {
                    attached.is_closing = true;
                }
                self.submitted.push(conn, session, RequestKind::Request(request));
            }
            FrontendRequest::Connect { conn, session, passwd, timeout_ms, read_only } => {
                let timeout_ms =
                    timeout_ms.clamp(self.config.min_session_timeout_ms, self.config.max_session_timeout_ms);
                self.connect(turn, &SessionRequest { conn, session, passwd: &passwd, timeout_ms, read_only });
            }
            FrontendRequest::Capture { conn, after, path } => turn.clients.capture(&turn.tree, conn, after, &path),
            FrontendRequest::EndLocal { conn, session } => {
                let local = self.local.as_mut().map(|local| &mut local.known);
                self.read_only.iter_mut().chain(local).for_each(|known| known.ended_by(conn, session));
            }
            FrontendRequest::Upgrade { conn, session } => self.upgrade(turn, conn, session),
            FrontendRequest::Gone { conn, session } => {
                self.withdrawn.remove(&conn);
                if let Some(read_only) = &mut self.read_only {
                    read_only.gone(conn, session);
                }
                if let Some(local) = &mut self.local {
                    local.gone(conn, session);
                }
                if self.attached.get(&session).is_some_and(|attached| attached.conn == conn) {
                    self.attached.remove(&session);
                    self.rebalance.disconnected(session);
                }
            }
            FrontendRequest::Touch { session } => self.touch(turn, session),
        }
    }

    fn touch(&mut self, turn: &Turn<'_>, session: SessionId) {
        let local = self.local.as_mut().map(|local| &mut local.known);
        let opens_local = local.is_some();
        if self.read_only.iter_mut().chain(local).any(|known| known.touch(turn.now, session)) {
            return;
        }
        match &mut self.leader {
            Some(leader) => leader.sessions.touch(turn.now, session),
            // The leader need not hear of a local session that has just ended.
            None if opens_local && turn.tree.session(session).is_none() => {}
            None => {
                self.touched.insert(session);
            }
        }
    }

    /// Proposes a request, or returns the reason for a refusal.
    pub(super) fn prepare(&mut self, turn: &Turn<'_>, request: SubmittedRequest<&[u8]>) -> Option<Decision> {
        let SubmittedRequest { tag, session, kind } = request;
        let prepared = match kind {
            _ if self.leader().has_ended => Err(Outcome::Moved),
            RequestKind::Open { timeout_ms, password } => self.open_session(turn, tag, session, timeout_ms, password),
            RequestKind::Resume { passwd, timeout_ms } => self.resume(turn, tag, session, passwd, timeout_ms),
            RequestKind::Request(request) => self.request(turn, tag, session, request),
        };
        prepared.err().map(|outcome| self.decision(outcome))
    }

    fn open_session(
        &mut self,
        turn: &Turn<'_>,
        tag: Tag,
        id: SessionId,
        timeout_ms: i32,
        wanted: RequestedPassword,
    ) -> Result<(), Outcome> {
        let password = self.global_password(&turn.tree, id, wanted);
        let header = self.header(turn.wall, id, 0, tag);
        let leader = self.leader();
        if !turn.can_write || turn.tree.session(id).is_some() || leader.sessions.knows(id) {
            return Err(Outcome::Moved);
        }
        // The session is tracked before it is committed. Another server that has logged it may know that it is committed, and
        // tell its client, before this one does; and the client may come back to it elsewhere at once.
        leader.sessions.track_with(turn.now, id, super::millis(timeout_ms), tag, Some(password));
        let txn = v1::CreateSession { timeout_ms, passwd: &password.0 };
        let header = FrameHeader { txn_type: TxnType::CreateSession as i32, ..header };
        crate::frame::encode(&mut leader.batch, &header, |buf| txn::write_create_session(buf, &txn));
        self.zab.proposed_next(header.zxid);
        Ok(())
    }

    /// Gives a client its session back. That is a transaction, so that a late request of the former connection is refused, even
    /// if it comes by way of another server and another leader.
    fn resume(
        &mut self,
        turn: &Turn<'_>,
        tag: Tag,
        id: SessionId,
        passwd: &[u8],
        timeout_ms: i32,
    ) -> Result<(), Outcome> {
        let header = self.header(turn.wall, id, 0, tag);
        let leader = self.leader();
        // A session that is only proposed is not in the tree yet.
        let stored = turn.tree.session(id).map(|entry| Password(entry.passwd)).or_else(|| leader.sessions.password(id));
        if !stored.is_some_and(|stored| stored.matches(passwd)) {
            return Err(Outcome::ConnectRefused);
        }
        if !turn.can_write {
            return Err(Outcome::Moved);
        }
        let timeout = super::millis(timeout_ms);
        leader.sessions.take_over(turn.now, id, timeout, tag).map_err(|_| Outcome::ConnectRefused)?;
        let txn = v1::MoveSession { timeout_ms, reserved: &[] };
        let header = FrameHeader { txn_type: TxnType::MoveSession as i32, ..header };
        crate::frame::encode(&mut leader.batch, &header, |buf| txn::write_move_session(buf, &txn));
        self.zab.proposed_next(header.zxid);
        Ok(())
    }

    fn request(
        &mut self,
        turn: &Turn<'_>,
        tag: Tag,
        session: SessionId,
        request: Request<&[u8]>,
    ) -> Result<(), Outcome> {
        let Request { attached, cxid, op, auth, path_hash, body } = request;
        let is_local = self.check_session(turn, session, attached, op)?;
        if op == OpCode::Sync.wire() {
            return Err(Outcome::Synced);
        }
        if !turn.can_write {
            return Err(ErrorCode::SystemError.into());
        }
        if op == RESTORE {
            let path = jute::Reader::new(body).required_string().map_err(|_| ErrorCode::MarshallingError)?;
            let wanted = ReplacementRequest { tag, session, cxid, path: (*path).into() };
            self.leader().replacement = TreeReplacement::Wanted(wanted);
            return Ok(());
        }
        if op == END_SERVICE {
            let (header, config) = (self.header(turn.wall, session, cxid, tag), self.config.prepare);
            let LeaderState { overlay, batch, has_ended, .. } = self.leader();
            Prepare::new(&config, &turn.tree, overlay, header).end_service(batch)?;
            *has_ended = true;
            self.zab.proposed_next(header.zxid);
            return Ok(());
        }
        if op == OpCode::CloseSession.wire() {
            let closing = self.leader().sessions.begin_close(session);
            assert!(closing, "a session that passed the check is not closing");
            self.propose_close(turn, session, Closing { tag, cxid, address: address_of(&auth), is_marked: false });
            return Ok(());
        }
        let decoded = jute::Request::decode(op, body).map_err(|error| Outcome::Malformed(error.refusal(op)))?;
        if let jute::Request::Reconfig(change) = &decoded {
            if change.clients_to_move().is_some() {
                self.check_right_to_reconfigure(turn, &auth)?;
                return Err(Outcome::Fulfilled);
            }
            if change.finalizes() {
                return Err(self.finalize(turn, &auth));
            }
            if let Some(next) = change.next_leader() {
                return self.move_leadership(turn, tag, &auth, (next, Zxid(change.config_id.cast_unsigned())));
            }
            return Ok(self.reconfigure(turn, (tag, session, cxid), &auth, change)?);
        }
        if let jute::Request::RemoveRecursive { path, limit } = &decoded {
            let removal = Removal::new(path, *limit);
            return self.propose_removal(turn, session, Box::new(Removing { tag, cxid, attached, auth, removal }));
        }
        let header = self.header(turn.wall, session, cxid, tag);
        let (prepare_config, znodes) = (self.config.prepare, self.config.txn_znodes);
        let LeaderState { overlay, batch, .. } = self.leader();
        let mut prepare = Prepare::new(&prepare_config, &turn.tree, overlay, header).splitting_above(znodes);
        (prepare.is_local_session, prepare.path_hash) = (is_local, path_hash);
        prepare.write(&decoded, &auth, batch)?;
        self.zab.proposed_next(header.zxid);
        Ok(())
    }

    /// Checks that the connection may execute a request for its session, and extends the session's deadline. Returns true if only
    /// the client's server knows the session.
    pub(super) fn check_session(
        &mut self,
        turn: &Turn<'_>,
        session: SessionId,
        attached: Tag,
        op: i32,
    ) -> Result<bool, Outcome> {
        let mut fenced = true;
        inject_bug!(self.config.defects, MovedWithoutFencing => fenced = false);
        let sessions = &mut self.leader().sessions;
        // The client's server vouches for a session that only it knows, and has ended no such session before this request.
        let is_local = attached == Tag::NONE && !sessions.knows(session) && op != OpCode::CloseSession.wire();
        match sessions.touch_and_check(turn.now, session, attached) {
            Err(Rejection::Expired) if is_local => {}
            // A sync changes nothing.
            Err(Rejection::Moved) if fenced && op != OpCode::Sync.wire() => return Err(Outcome::Moved),
            Err(Rejection::Expired) => return Err(ErrorCode::SessionExpired.into()),
            Ok(()) | Err(Rejection::Moved) => {}
        }
        Ok(is_local)
    }

    /// Returns the header of the next proposal. The caller sets the type, and tells consensus once the frame is made.
    pub(super) fn header(&self, wall: WallMs, session: SessionId, cxid: i32, tag: Tag) -> FrameHeader {
        let broadcast = self.zab.broadcast().expect("only a leader proposes");
        let zxid = broadcast.next_zxid().expect("admission stops when the epoch is exhausted");
        FrameHeader { zxid, prev_zxid: broadcast.proposed(), session, wall, cxid, txn_type: 0, tag }
    }

    pub(super) fn proposed(&self) -> Zxid {
        self.zab.broadcast().expect("only a leader proposes").proposed()
    }

    pub(super) fn can_propose(&self) -> bool {
        let free = |leader: &LeaderState| matches!(leader.replacement, TreeReplacement::None);
        self.leader.as_ref().is_some_and(free) && self.zab.next_zxid().is_some() && !self.zab.is_handing_over()
    }

    /// Sends the requests of a follower's clients to the leader, in order, and the sessions that were heard from.
    pub(super) fn forward(&mut self, ticked: bool) {
        let RoleChange::Following { leader, .. } = self.role() else { return };
        loop {
            let mut message = ReplicaMessage::default();
            if ticked {
                message.touched = core::mem::take(&mut self.touched).into_iter().map(|session| session.0).collect();
            }
            message.add_requests(&mut self.submitted);
            if message.is_empty() || !self.zab.send_parts(leader, message.encode()) {
                return;
            }
        }
    }

    pub(super) fn message(&mut self, now: Instant, from: ServerId, payload: &Payload) {
        let bytes = payload.joined();
        let Some(message) = ReplicaMessage::decode(&bytes) else { return self.hear_addresses(from, &bytes) };
        if let Some(leader) = &mut self.leader {
            for session in &message.touched {
                leader.sessions.touch(now, SessionId(*session));
            }
            self.forwarded.push_back((from, message));
            return;
        }
        if let Some((role, _)) = self.next_role {
            // A server that is about to follow has sent no request yet.
            if matches!(role, RoleChange::Leading { .. }) {
                self.forwarded.push_back((from, message));
            }
            return;
        }
        for outcome in &message.decisions {
            if let Some(decision) = outcome.decision() {
                self.submitted.decide(Tag(outcome.tag), decision);
            }
        }
        self.submitted.confirm(message.confirmed);
    }

    /// Makes a connection speak for a session. Returns the connection of this server that did before.
    pub(super) fn attach(&mut self, session: SessionId, conn: ConnId, tag: Tag) -> Option<ConnId> {
        self.attached
            .insert(session, Attached { conn, tag, is_closing: false })
            .map(|old| old.conn)
            .filter(|old| *old != conn)
    }
}
