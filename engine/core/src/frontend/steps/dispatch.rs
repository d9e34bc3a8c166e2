//! Starts a request: runs a read, submits a write to the replica, or rejects it.

use super::Frontend;
use crate::error_code::ErrorCode;
use crate::exchange::{ACT_FOR, END_SERVICE, FrontendRequest, Inbox, RESTORE, RESTORE_ZNODES, Request, hash_of_path};
use crate::frame::{FrameHeader, MAX_LEN};
use crate::frontend::connection::{DeferredRead, Pending, SessionKind, Submission};
use crate::frontend::protocol::{
    Dialect, Operation, asks_for_extensions, is_local_read, namespaces, reply_cost, request_cost,
};
use crate::frontend::reads::Read;
use crate::ids::{ConnId, Instant, Tag, WallMs, Zxid};
use crate::jute::{self, AUDIT_AS, OpCode, ReplyFrame, RequestHeader};
use crate::memory::Pressure;
use crate::prepare::{Overlay, Prepare};
use crate::shared_bytes::Shareable;
use crate::tree::{Tree, View};
use crate::work::{self, Work};
use std::sync::Arc;

/// Longest write. `jute.maxbuffer` may let longer requests in, but no transaction can hold them.
const WRITE_MAX: usize = MAX_LEN / 2;

/// A request whose header is decoded.
#[derive(Clone, Copy)]
struct Incoming<'a> {
    frame: Shareable<'a>,
    header: RequestHeader,
    body: &'a [u8],
    arrived_at: Instant,
}

impl Frontend {
    pub(super) fn dispatch(&mut self, id: ConnId, frame: Shareable<'_>, arrived_at: Instant, tree: &Tree) {
        let Ok((header, body)) = RequestHeader::decode(&frame) else { return self.close(id) };
        let (request, op) = (Incoming { frame, header, body, arrived_at }, OpCode::from_wire(header.op));
        // Most of a long write is data, which is only copied; other requests are decoded byte by byte.
        let is_copied = matches!(op, Some(OpCode::SetData | OpCode::Create | OpCode::Create2));
        let decoding = if is_copied { work::bytes(body.len()) } else { body.len() as Work };
        let conn = &mut self.conns[id];
        self.scheduler.charge(conn, op.map_or("request", OpCode::variant_name), work::REQUEST + decoding);
        conn.handshake.note_request(op);
        let is_read_only = conn.session.kind() == SessionKind::ReadOnly;
        match (op, header.op) {
            (_, ACT_FOR | AUDIT_AS) if conn.client.is_internal() => self.act_for(id, header, body),
            (Some(op), _) => self.dispatch_known(id, op, &request, tree),
            (None, RESTORE | RESTORE_ZNODES | END_SERVICE) if conn.client.is_internal() && is_read_only => {
                self.reject(id, header.xid, tree.last_zxid().wire(), ErrorCode::NotReadOnly);
            }
            (None, RESTORE | RESTORE_ZNODES | END_SERVICE) if conn.client.is_internal() => {
                match self.has_memory_for_write(id, header.op, body, tree) {
                    true => self.submit(id, &request, Operation::Write(header.op), tree),
                    false => self.reject(id, header.xid, 0, ErrorCode::ThrottledOp),
                }
            }
            (None, _) => self.reject_unknown(id, header.xid),
        }
    }

    fn dispatch_known(&mut self, id: ConnId, op: OpCode, request: &Incoming<'_>, tree: &Tree) {
        let (conn, xid, body) = (&self.conns[id], request.header.xid, request.body);
        let (is_read_only, dialect) = (conn.session.kind() == SessionKind::ReadOnly, conn.handshake.dialect());
        self.counters.count_request(op, body, tree);
        match op {
            OpCode::Auth => self.auth(id, xid, body),
            OpCode::Sasl => self.sasl(id, xid, body),
            _ if !self.is_served(id) => self.reject_unauthenticated(id, request),
            _ if op.is_clickhouse_only() && self.config.clickhouse.is_none() => self.reject_unknown(id, xid),
            OpCode::Notification | OpCode::Check | OpCode::DeleteContainer | OpCode::CreateSession | OpCode::Error => {
                self.reject_unknown(id, xid);
            }
            OpCode::CloseSession if self.conns[id].session.is_local() => self.end_local_session(id, request, tree),
            // Source: `ReadOnlyRequestProcessor`.
            _ if is_read_only && !is_local_read(op) => {
                self.reject(id, xid, tree.last_zxid().wire(), ErrorCode::NotReadOnly);
            }
            OpCode::CloseSession => self.submit(id, request, Operation::CloseSession, tree),
            OpCode::Sync => match jute::Request::decode(op.wire(), body) {
                Ok(jute::Request::Sync { path }) => {
                    self.submit(id, request, Operation::Sync(path.map(Box::from)), tree)
                }
                _ => self.read_or_defer(id, op, request, tree),
            },
            _ if !op.is_write() => self.read_or_defer(id, op, request, tree),
            _ if !self.has_memory_for_write(id, op.wire(), body, tree) => {
                self.counters.limits.writes_refused_for_memory += 1;
                self.reject(id, xid, 0, ErrorCode::ThrottledOp);
            }
            _ => {
                let (is_clickhouse, compatibility) =
                    (dialect == Dialect::ClickHouse, self.config.clickhouse_compatibility);
                self.submit(id, request, Operation::of_write(op.wire(), body, is_clickhouse, compatibility), tree);
            }
        }
    }

    fn has_memory_for_write(&mut self, id: ConnId, op: i32, body: &[u8], tree: &Tree) -> bool {
        if op == OpCode::Multi.wire() && !self.memory.allows_multi(body) {
            return false;
        }
        self.allowances.pressure() == Pressure::None || !self.exceeds_allowance(id, op, body, tree)
    }

    /// Tries the write on this server's tree, without the proposals.
    #[cold]
    fn exceeds_allowance(&mut self, id: ConnId, op: i32, body: &[u8], tree: &Tree) -> bool {
        let (conn, prev_zxid, mut overlay) = (&mut self.conns[id], tree.last_zxid(), Overlay::default());
        let (zxid, session) = (Zxid(prev_zxid.0 + 1), conn.session.id());
        let header = FrameHeader { zxid, prev_zxid, session, wall: WallMs(0), cxid: 0, txn_type: 0, tag: Tag(0) };
        let prepare = Prepare::new(&self.config.prepare, tree, &mut overlay, header);
        let exceeds = prepare.exceeds(&mut self.allowances, (op, body), conn.client.identities());
        self.scheduler.charge(conn, "memory check", overlay.take_work().min(work::ITERATION));
        // Nobody checks for an observer whether its client's earlier writes have made this one valid.
        let may_be_valid = self.memory.is_observer && conn.requests.started() > 0;
        exceeds.unwrap_or_else(|| may_be_valid && self.allowances.is_used_up_for(tree, op, body))
    }

    fn read_or_defer(&mut self, id: ConnId, op: OpCode, request: &Incoming<'_>, tree: &Tree) {
        let (requests, Incoming { frame, header, body, arrived_at }) = (&mut self.conns[id].requests, *request);
        if requests.started() == 0 {
            self.read(id, &Read { xid: header.xid, op, body, since: arrived_at }, tree);
        } else {
            let request_cost = request_cost(op, body);
            let cost = request_cost + reply_cost(op, body, View::current(tree));
            let read = DeferredRead { frame: (*frame).into(), arrived_at, cost, request_cost };
            requests.push(Pending::Deferred(read), &mut self.pending);
        }
    }

    fn submit(&mut self, id: ConnId, request: &Incoming<'_>, operation: Operation, tree: &Tree) {
        let Incoming { frame, header, body, arrived_at } = *request;
        if body.len() > WRITE_MAX {
            return self.reject_too_long(id, header.xid, &operation);
        }
        let overtaken_cost = self.conns[id].requests.trailing_read_cost();
        if overtaken_cost > 0 {
            self.overtake_reads(id, tree);
        }
        let (conn, RequestHeader { xid, op }) = (&mut self.conns[id], header);
        let (session, attached) = (conn.session.id(), conn.session.attached());
        let creates_ephemeral = || jute::Request::decode(op, body).is_ok_and(|request| request.creates_ephemeral());
        if conn.session.is_local() && self.config.upgrade_sessions && creates_ephemeral() {
            conn.session.upgrade();
            self.to_replica.push(FrontendRequest::Upgrade { conn: id, session });
        }
        let namespaces = if tree.has_quotas() { namespaces(op, body) } else { Box::default() };
        let weight = self.write_window.submitted(frame.len(), overtaken_cost);
        let submission = Submission {
            xid,
            operation,
            arrived_at,
            submitted_at: self.now,
            bytes: frame.len(),
            weight,
            requests_before: conn.requests.started(),
            namespaces,
        };
        conn.requests.push(Pending::Submitted(submission), &mut self.pending);
        let auth = Arc::clone(conn.client.identities());
        if self.config.audit {
            self.audit.submitted(self.now, (id, session), conn.client.audited(), header, body);
        }
        // Only the leader needs the hash, but a client executor has time to spare.
        let path_hash = if self.config.with_replica { None } else { hash_of_path(op, body) };
        let body = frame.slice(frame.len() - body.len()..frame.len()).keep();
        let request = Request { attached, cxid: xid, op, auth, path_hash, body };
        self.to_replica.push(FrontendRequest::Request { conn: id, session, since: arrived_at, request });
    }

    /// Moves the requests for the replica to the end of `inbox`.
    pub fn take_requests(&mut self, inbox: &mut Inbox) {
        if self.has_requests() {
            inbox.append(&mut self.to_replica);
        }
    }

    /// Returns true if [`Frontend::take_requests`] has requests to move.
    pub fn has_requests(&self) -> bool {
        !self.to_replica.is_empty()
    }

    /// Ends a session that only this server knows. All its earlier requests are answered.
    fn end_local_session(&mut self, id: ConnId, request: &Incoming<'_>, tree: &Tree) {
        let xid = request.header.xid;
        if request.body.len() > WRITE_MAX {
            return self.reject_too_long(id, xid, &Operation::CloseSession);
        }
        self.to_replica.push(FrontendRequest::EndLocal { conn: id, session: self.conns[id].session.id() });
        self.reply_in_order(id, true, |out, _| ReplyFrame::bare(out, xid, tree.last_zxid().wire(), ErrorCode::Ok));
    }

    fn reject(&mut self, id: ConnId, xid: i32, zxid: i64, error: ErrorCode) {
        self.reply_in_order(id, false, |out, dialect| dialect.reject(out, xid, zxid, error));
    }

    fn reject_too_long(&mut self, id: ConnId, xid: i32, operation: &Operation) {
        self.counters.limits.writes_too_long += 1;
        let error = ErrorCode::MarshallingError;
        self.reply_in_order(id, false, |out, dialect| dialect.reject_write(out, xid, 0, error, operation));
    }

    /// Rejects a request that no client may send: ZooKeeper answers -6 with zxid -1, then closes the connection.
    fn reject_unknown(&mut self, id: ConnId, xid: i32) {
        self.reject_and_close(id, xid, -1, ErrorCode::Unimplemented);
    }

    fn reject_unauthenticated(&mut self, id: ConnId, request: &Incoming<'_>) {
        // ClickHouse's first request is the one that reveals its dialect.
        let is_get_data = request.header.op == OpCode::GetData.wire();
        let reveals =
            || jute::Request::decode(request.header.op, request.body).is_ok_and(|get| asks_for_extensions(&get));
        if is_get_data && self.config.clickhouse.is_some() && reveals() {
            self.conns[id].handshake.asked_for_extensions();
        }
        self.reject_and_close(id, request.header.xid, 0, ErrorCode::SessionClosedRequireSaslAuth);
    }

    /// Sends an error after the replies to earlier requests, then closes the connection.
    pub(super) fn reject_and_close(&mut self, id: ConnId, xid: i32, zxid: i64, error: ErrorCode) {
        self.reply_in_order(id, true, |out, dialect| dialect.reject(out, xid, zxid, error));
    }
}
