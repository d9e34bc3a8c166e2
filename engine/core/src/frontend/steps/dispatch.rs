//! Dispatches received frames: answers them from the tree, submits them to the replica, or lets them wait.

use super::Frontend;
use super::authentication::has_many_identities;
use super::connection::{Conn, Operation, Pending, Phase};
use super::dialect::Dialect;
use super::interleaved_reads::path_to_capture;
use super::keeper;
use super::reads::Read;
use super::reply_size::may_have_large_reply;
use super::wide_xids::WideXids;
use crate::error_code::ErrorCode;
use crate::exchange::{ACT_FOR, END_SERVICE, FrontendRequest, RESTORE, Request, hash_of_path};
use crate::frame::MAX_LEN;
use crate::ids::{ConnId, Instant, SessionId, Zxid};
use crate::jute::clickhouse::Handshake;
use crate::jute::{self, ConnectRequest, OpCode, ReplyFrame, RequestHeader};
use crate::tree::{self, Tree};
use crate::work::{self, Work};
use std::sync::Arc;

/// Longest write. `jute.maxbuffer` may let longer requests in, but no transaction can hold them.
const WRITE_MAX: usize = MAX_LEN / 2;

/// Most short reads of a connection that later writes may overtake while the reads wait for an earlier write. They are all
/// answered right after that write, before the next one, even if the client has not taken its earlier replies.
const OVERTAKEN_READS: usize = 16;

impl Frontend {
    /// The first frame of a connection.
    ///
    /// Source of the order of checks: `ZooKeeperServer.processConnectRequest`.
    pub(super) fn connect_request(&mut self, id: ConnId, frame: &[u8], tree: &Tree) {
        self.measures.connect_requests += 1;
        self.charge(id, "handshake", work::REQUEST + work::bytes(frame.len()));
        let Ok(request) = ConnectRequest::decode(frame) else {
            self.close(id);
            return;
        };
        let handshake = ConnectRequest::handshake(frame).unwrap_or_default();
        if handshake.compressed {
            // The client tries again without compression.
            return self.connect_refused(id, false);
        }
        let own = self.peek(id).is_some_and(|conn| conn.own);
        let (now, rate) = (self.now, self.config.limits.connects);
        if !own && !self.admission.take(now, &rate) {
            self.limit_counts.connects_throttled += 1;
            self.close(id);
            return;
        }
        if request.last_zxid_seen > tree.last_zxid().wire() {
            self.turn_away(id, Zxid(request.last_zxid_seen.cast_unsigned()), tree.last_zxid());
            return;
        }
        // Resuming a session is not limited: its client may be about to free memory, or to close the session.
        if request.session_id == SessionId::NONE.0 && !own && !self.admits_session(id, tree) {
            self.close(id);
            return;
        }
        let Some(conn) = self.conn(id) else { return };
        (conn.phase, conn.asked) = (Phase::Connecting, now);
        conn.knows_read_only = request.read_only.is_some();
        conn.declines_read_only = request.read_only == Some(false);
        conn.version = if handshake == Handshake::default() { 0 } else { request.protocol_version };
        conn.wide_xids = handshake.wide_xids.then(WideXids::default);
        self.to_replica.push(FrontendRequest::Connect {
            conn: id,
            session: SessionId(request.session_id),
            passwd: request.passwd.unwrap_or_default().into(),
            timeout_ms: request.timeout_ms,
            read_only: request.read_only == Some(true),
        });
    }

    /// Returns true if a frame cannot be started before earlier requests of its connection are answered.
    pub(super) fn must_wait(&self, conn: &Conn, frame: &[u8], tree: &Tree) -> bool {
        if conn.phase != Phase::Open || conn.long_read.is_some() || conn.awaits_sasl {
            return true;
        }
        let Some((header, body)) = RequestHeader::decode(frame).ok().filter(|_| !conn.pending.is_empty()) else {
            return false;
        };
        match OpCode::from_wire(header.op) {
            // The replica has the state between two writes only for a moment.
            Some(op) if is_local_read(op) => {
                let may_defer = is_short_read(op)
                    && conn.deferred < OVERTAKEN_READS
                    && (self.config.with_replica || self.has_outbox && path_to_capture(op, body).is_some());
                // An overtaken read cannot wait for memory.
                !may_defer || may_have_large_reply(frame, tree)
            }
            Some(OpCode::Sync) => jute::Request::decode(header.op, body).is_err(),
            Some(OpCode::CloseSession) => conn.local,
            Some(OpCode::Auth | OpCode::Sasl) => has_many_identities(conn),
            _ => false,
        }
    }

    /// Starts a request of an open session. Returns false if it must wait.
    pub(super) fn request(&mut self, id: ConnId, frame: &[u8], since: Instant, tree: &Tree) -> bool {
        let Some(conn) = self.peek(id) else { return false };
        let rewritten = if conn.dialect == Dialect::Keeper { keeper::check_as_check_stat(frame) } else { None };
        let frame = rewritten.as_deref().unwrap_or(frame);
        let starts = !self.must_wait(conn, frame, tree)
            && (self.takes_turn_for_memory(id)
                || (is_read(frame) || self.admits_write(id, frame.len())) && self.admits_response(id, frame, tree));
        if starts {
            self.dispatch(id, frame, since, tree);
        }
        starts
    }

    fn dispatch(&mut self, id: ConnId, frame: &[u8], since: Instant, tree: &Tree) {
        let Ok((header, body)) = RequestHeader::decode(frame) else {
            self.close(id);
            return;
        };
        let op = OpCode::from_wire(header.op);
        // Most of a long write is data, which is only copied; other requests are decoded byte by byte.
        let is_copied = matches!(op, Some(OpCode::SetData | OpCode::Create | OpCode::Create2));
        let decoding = if is_copied { work::bytes(body.len()) } else { body.len() as Work };
        self.charge(id, op.map_or("request", OpCode::variant_name), work::REQUEST + decoding);
        let Some(conn) = self.conn(id) else { return };
        conn.detect_first_release(op);
        let (own, read_only, dialect) = (conn.own, conn.read_only, conn.dialect);
        if own && header.op == ACT_FOR {
            return self.act_for(id, header.xid, body);
        }
        let Some(op) = op else {
            match own && [RESTORE, END_SERVICE].contains(&header.op) {
                true if read_only => self.refuse_to_change(id, header.xid, tree),
                true => self.submit(id, header, frame, Operation::Write(header.op), since, tree),
                false => self.refuse_unknown(id, header.xid),
            }
            return;
        };
        // A deferred read is counted when it runs: it may return to the backlog first.
        if conn.pending.is_empty() || !is_local_read(op) {
            self.count_request(op, body);
        }
        match op {
            OpCode::Auth => self.auth(id, header.xid, body),
            OpCode::Sasl => self.sasl(id, header.xid, body),
            _ if !self.is_authorised(id) && !self.is_only_reported(id) => {
                // ClickHouse's first request is the one that reveals its dialect.
                if op == OpCode::GetData
                    && let Ok(request) = jute::Request::decode(header.op, body)
                {
                    self.detect_dialect(id, &request);
                }
                self.reject_and_close(id, header.xid, 0, ErrorCode::SessionClosedRequireSaslAuth);
            }
            _ if op.is_clickhouse_only() && self.config.keeper.is_none() => self.refuse_unknown(id, header.xid),
            OpCode::Notification | OpCode::Check | OpCode::DeleteContainer | OpCode::CreateSession | OpCode::Error => {
                self.refuse_unknown(id, header.xid)
            }
            _ if read_only && !is_local_read(op) && op != OpCode::CloseSession => {
                self.refuse_to_change(id, header.xid, tree);
            }
            OpCode::Sync => match jute::Request::decode(header.op, body) {
                Ok(jute::Request::Sync { path }) => {
                    self.submit(id, header, frame, Operation::Sync(path.map(|p| (*p).into())), since, tree);
                }
                _ => self.read_or_defer(id, header, op, frame, since, tree),
            },
            OpCode::Multi if !self.fits_multi(body) => {
                self.limit_counts.writes_refused_for_memory += 1;
                self.ready(id, false, |out| dialect.reject(out, header.xid, 0, ErrorCode::ThrottledOp));
            }
            _ if op.is_write() && self.memory_short && self.grows(id, header.op, body, tree) => {
                self.limit_counts.writes_refused_for_memory += 1;
                self.ready(id, false, |out| dialect.reject(out, header.xid, 0, ErrorCode::ThrottledOp));
            }
            OpCode::CloseSession => self.submit(id, header, frame, Operation::CloseSession, since, tree),
            _ if op.is_write() => self.submit(id, header, frame, self.operation(dialect, header.op, body), since, tree),
            _ => self.read_or_defer(id, header, op, frame, since, tree),
        }
    }

    pub(super) fn count_request(&mut self, op: OpCode, body: &[u8]) {
        self.measures.requests.count(op);
        self.sampler.request(op, body);
    }

    fn read_or_defer(
        &mut self,
        id: ConnId,
        header: RequestHeader,
        op: OpCode,
        frame: &[u8],
        since: Instant,
        tree: &Tree,
    ) {
        let Some(conn) = self.conn(id) else { return };
        if conn.pending.is_empty() {
            self.read(id, &Read { xid: header.xid, op, body: &frame[8..], since }, tree);
        } else {
            conn.deferred += 1;
            self.push_pending(id, Pending::Deferred(frame.into(), since));
        }
    }

    fn submit(
        &mut self,
        id: ConnId,
        header: RequestHeader,
        frame: &[u8],
        operation: Operation,
        since: Instant,
        tree: &Tree,
    ) {
        let body = &frame[8..];
        if body.len() > WRITE_MAX {
            self.limit_counts.writes_too_long += 1;
            let (dialect, error) = (self.dialect(id), ErrorCode::MarshallingError);
            return self.ready(id, false, |out| dialect.reject_write(out, header.xid, 0, error, &operation));
        }
        let upgrade_sessions = self.config.upgrade_sessions;
        self.overtake_reads(id);
        let Some(conn) = self.conn(id) else { return };
        let (session, attached, auth) = (conn.session, conn.attached, Arc::clone(&conn.auth));
        let (cxid, op) = (header.xid, header.op);
        if conn.local && operation == Operation::CloseSession {
            return self.end_local(id, session, cxid, tree);
        }
        conn.submitted += 1;
        let creates_ephemeral = || jute::Request::decode(op, body).is_ok_and(|request| request.creates_ephemeral());
        if conn.local && upgrade_sessions && creates_ephemeral() {
            conn.local = false;
            self.to_replica.push(FrontendRequest::Upgrade { conn: id, session });
        }
        let namespaces = if tree.has_quotas() { namespaces(op, body) } else { Box::default() };
        let (sent, bytes) = (self.now, frame.len());
        self.push_pending(id, Pending::Submitted { xid: cxid, operation, since, sent, bytes, namespaces });
        self.writes.submitted(bytes);
        self.note_asked(id, cxid, op, body);
        // Only the leader needs the hash, but a client executor has time to spare.
        let path_hash = if self.config.with_replica { None } else { hash_of_path(op, body) };
        self.to_replica.push_request(id, session, since, Request { attached, cxid, op, auth, path_hash, body });
    }

    /// Refuses a change in a read-only session. Only this server knows that session; it can read, and be closed.
    ///
    /// Source: `ReadOnlyRequestProcessor`.
    fn refuse_to_change(&mut self, id: ConnId, xid: i32, tree: &Tree) {
        let dialect = self.dialect(id);
        self.ready(id, false, |out| dialect.reject(out, xid, tree.last_zxid().wire(), ErrorCode::NotReadOnly));
    }

    /// Ends a session that only this server knows. All its earlier requests are answered.
    fn end_local(&mut self, id: ConnId, session: SessionId, xid: i32, tree: &Tree) {
        self.to_replica.push(FrontendRequest::EndLocal { conn: id, session });
        self.ready(id, true, |out| ReplyFrame::bare(out, xid, tree.last_zxid().wire(), ErrorCode::Ok));
    }

    /// Refuses a request that no client may send: ZooKeeper answers -6 with zxid -1, then closes the connection.
    fn refuse_unknown(&mut self, id: ConnId, xid: i32) {
        self.reject_and_close(id, xid, -1, ErrorCode::Unimplemented);
    }

    /// Sends an error after the replies to earlier requests, then closes the connection.
    pub(super) fn reject_and_close(&mut self, id: ConnId, xid: i32, zxid: i64, error: ErrorCode) {
        let dialect = self.dialect(id);
        self.ready(id, true, |out| dialect.reject(out, xid, zxid, error));
    }

    /// Answers without the replica: the reply is sent now, or after the replies to earlier requests. If it closes the
    /// connection, frames received later are ignored, however long the reply has to wait.
    pub(super) fn ready(&mut self, id: ConnId, close: bool, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(conn) = self.conn(id) else { return };
        if conn.pending.is_empty() {
            self.write_reply(id, write);
            if close {
                self.close(id);
            }
            return;
        }
        if close {
            conn.phase = Phase::Ending;
        }
        let mut reply = Vec::new();
        write(&mut reply);
        self.push_pending(id, Pending::Ready { reply, close });
    }

    /// Continues after the head of the queue was answered: sends the replies and answers the reads that waited only for it,
    /// then resumes the backlog.
    pub(super) fn advance(&mut self, id: ConnId, tree: &Tree) {
        let (limit, overtaken_limit) = (self.output_limit(), self.overtaken_output_limit());
        while let Some(conn) = self.conn(id).filter(|conn| matches!(conn.phase, Phase::Open | Phase::Ending)) {
            if matches!(conn.pending.front(), Some(Pending::Ready { .. })) {
                self.send_ready(id);
                continue;
            }
            if conn.deferred > 0 && conn.deferred == conn.pending.len() && conn.output() > limit {
                conn.return_deferred();
            }
            // Overtaken reads cannot wait: the next write would change what they show.
            let is_due = matches!(conn.pending.front(), Some(Pending::Deferred(..)));
            if is_due && conn.output() - conn.unsent > overtaken_limit {
                return self.close_slow_reader(id);
            }
            let is_deferred = |front: &mut Pending| matches!(front, Pending::Deferred(..));
            let Some(Pending::Deferred(frame, since)) = conn.pending.pop_front_if(is_deferred) else {
                if !conn.backlog.is_empty() {
                    self.resume(id, tree);
                }
                return;
            };
            conn.deferred -= 1;
            self.popped_pending(frame.len());
            let (header, body) = RequestHeader::decode(&frame).expect("it was decoded before it was deferred");
            let op = OpCode::from_wire(header.op).expect("only reads are deferred");
            self.count_request(op, body);
            self.read(id, &Read { xid: header.xid, op, body, since }, tree);
        }
    }

    /// Sends the ready reply at the head of the queue.
    pub(super) fn send_ready(&mut self, id: ConnId) {
        let front =
            self.conn(id).and_then(|conn| conn.pending.pop_front_if(|front| matches!(front, Pending::Ready { .. })));
        let Some(Pending::Ready { reply, close }) = front else { return };
        self.popped_pending(reply.len());
        if let Some(out) = self.out(id) {
            out.extend_from_slice(&reply);
        }
        if close {
            self.close(id);
        }
    }
}

/// Returns the namespace in which each step of a write may exceed a quota.
fn namespaces(op: i32, body: &[u8]) -> Box<[Box<str>]> {
    let of = |path: Option<&str>| path.and_then(tree::namespace).unwrap_or_default().into();
    match jute::Request::decode(op, body) {
        Ok(jute::Request::Create(create)) => [of(create.path.as_deref())].into(),
        Ok(jute::Request::SetData(set)) => [of(Some(&set.path))].into(),
        Ok(jute::Request::Multi(ops)) => ops
            .iter()
            .map(|op| match op {
                jute::MultiOp::Create(create) => of(create.path.as_deref()),
                jute::MultiOp::SetData(set) => of(Some(&set.path)),
                _ => of(None),
            })
            .collect(),
        _ => Box::default(),
    }
}

/// Returns true if a whole frame is a request that this server answers without the replica.
pub(super) fn is_read(frame: &[u8]) -> bool {
    RequestHeader::decode(frame).is_ok_and(|(header, _)| OpCode::from_wire(header.op).is_some_and(is_local_read))
}

pub(super) fn is_ping(frame: &[u8]) -> bool {
    RequestHeader::decode(frame).is_ok_and(|(header, _)| header.op == OpCode::Ping.wire())
}

/// Returns true if a whole frame is a read that may take many slices.
pub(super) fn may_be_long(frame: &[u8]) -> bool {
    let op = RequestHeader::decode(frame).ok().and_then(|(header, _)| OpCode::from_wire(header.op));
    op.is_some_and(|op| is_local_read(op) && !is_short_read(op))
}

/// Returns true if a read concerns one znode at most, and so never takes more than one slice.
fn is_short_read(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::Ping
            | OpCode::AddWatch
            | OpCode::RemoveWatches
            | OpCode::CheckWatches
            | OpCode::WhoAmI
            | OpCode::CheckNotExists
            | OpCode::CheckStat
    )
}

/// Returns true if a request is answered from this server's tree or watches, without the replica.
fn is_local_read(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::GetChildren
            | OpCode::GetChildren2
            | OpCode::Ping
            | OpCode::MultiRead
            | OpCode::SetWatches
            | OpCode::SetWatches2
            | OpCode::AddWatch
            | OpCode::RemoveWatches
            | OpCode::CheckWatches
            | OpCode::GetEphemerals
            | OpCode::GetAllChildrenNumber
            | OpCode::WhoAmI
            | OpCode::FilteredList
            | OpCode::CheckNotExists
            | OpCode::CheckStat
            | OpCode::ListWithStatsAndData
            | OpCode::ListRecursive
    )
}
