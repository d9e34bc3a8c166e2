//! Turns the replica's decisions into replies, in the order of each connection's requests and after the watch events of
//! the same transaction.

use super::connection::{Operation, Pending, Phase};
use super::dialect::{Dialect, FailedStep};
use super::{Frontend, keeper, keeper_nodes};
use crate::defect::inject_bug;
use crate::error_code::ErrorCode;
use crate::exchange::{Answer, ClientSink, Committed, Origin, Outcome};
use crate::ids::{ConnId, Instant, SessionId, Stat, Tag, Zxid};
use crate::jute::{ConnectResponse, MultiResult, OpCode, ReplyFrame, append_connect_response};
use crate::tree::{Applied, OpResult, Tree};
use crate::work::{self, Cause, Work};
use std::borrow::Cow;

/// A request that the replica has decided.
struct DecidedRequest {
    xid: i32,
    operation: Operation,
    since: Instant,
    dialect: Dialect,
}

impl ClientSink for Frontend {
    fn committed(&mut self, tree: &Tree, committed: &Committed<'_>) {
        let spent = self.budget.spent();
        let mut work = self.long_reads.record(committed.applied, self.buffer_limit());
        let mut late = false;
        inject_bug!(self.config.defects, WatchAfterData => late = true);
        if !late {
            work += self.fire(committed);
        }
        if let Some(Origin { conn, cxid }) = committed.origin {
            let zxid = committed.zxid.wire();
            let applied = committed.applied;
            // The replica has validated and applied each change, and copied the bytes to its log and its peers.
            let changes = applied.changes.len().max(1) as Work;
            self.bill(conn, work + 2 * changes * work::CHANGE + 4 * work::bytes(committed.frame.as_bytes().len()));
            self.reply(tree, conn, cxid, zxid, Some(committed), |out, decided| {
                write_success(out, decided, zxid, applied);
            });
        }
        if late {
            work += self.fire(committed);
        }
        self.note_ended(committed);
        if work > 0 {
            self.budget.charge(work);
            let cause = || Cause { what: "watch matching", peer: None, session: committed.frame.session(), work };
            self.budget.blame(work, cause);
        }
        self.commit_work += self.budget.spent() - spent;
    }

    fn is_saturated(&self) -> bool {
        self.commit_work / 2 >= self.config.iteration_work
    }

    fn is_behind_with_events(&self) -> bool {
        self.has_excess_events()
    }

    fn answer(&mut self, tree: &Tree, zxid: Zxid, answer: Answer) {
        let zxid = zxid.wire();
        match answer {
            Answer::Decided { conn, cxid, outcome } => self.decided(tree, zxid, conn, cxid, outcome),
            Answer::Reconfigured { conn, cxid, text, stat } => {
                self.note_fulfilled(conn, cxid);
                self.reply(tree, conn, cxid, zxid, None, |out, decided| {
                    let mut reply = ReplyFrame::begin(out, decided.xid);
                    if matches!(decided.operation, Operation::Keepers(..)) {
                        let text = keeper_nodes::keeper_members(&text);
                        reply.data(Some(text.as_bytes()), &Stat { data_length: text.len() as i32, ..stat });
                    } else {
                        reply.data(Some(text.as_bytes()), &stat);
                    }
                    reply.finish(zxid, ErrorCode::Ok);
                });
            }
            Answer::Connected { conn, session, timeout_ms, passwd, attached, read_only } => {
                if let Some(conn) = self.conn(conn) {
                    (conn.attached, conn.read_only, conn.local) = (attached, read_only, attached == Tag::NONE);
                }
                self.connected(tree, zxid, conn, session, timeout_ms, &passwd);
            }
            Answer::ConnectRefusedReadOnly { conn } => self.connect_refused(conn, true),
            Answer::Moved { conn } => self.moved(conn),
            Answer::Leave { conn } => self.leave_if_idle(conn),
            Answer::Close { conn } => self.close(conn),
        }
    }
}

impl Frontend {
    /// Answers a request that did not become a transaction.
    fn decided(&mut self, tree: &Tree, zxid: i64, conn: ConnId, cxid: i32, outcome: Outcome) {
        match outcome {
            Outcome::Refused(error) => {
                self.count_refusal(conn, error, 0);
                self.reply(tree, conn, cxid, zxid, None, |out, decided| {
                    decided.dialect.reject_write(out, decided.xid, zxid, error, &decided.operation);
                });
            }
            Outcome::Malformed(refusal) => {
                self.reply(tree, conn, cxid, zxid, None, |out, decided| {
                    decided.dialect.reject_malformed(out, decided.xid, zxid, refusal);
                });
            }
            Outcome::MultiRefused { steps, failed, error } => {
                self.count_refusal(conn, error, failed as usize);
                self.reply(tree, conn, cxid, zxid, None, |out, decided| {
                    let step = FailedStep { index: failed as usize, of: steps as usize };
                    decided.dialect.reject_step(out, decided.xid, zxid, error, step);
                });
            }
            Outcome::Synced => self.reply(tree, conn, cxid, zxid, None, |out, decided| {
                let Operation::Sync(path) = &decided.operation else { unreachable!("only a sync is synced") };
                let mut reply = ReplyFrame::begin(out, decided.xid);
                reply.body(&crate::jute::Response::Path(path.as_deref().map(Cow::Borrowed)));
                reply.finish(zxid, ErrorCode::Ok);
            }),
            Outcome::Fulfilled => {
                self.note_fulfilled(conn, cxid);
                self.reply(tree, conn, cxid, zxid, None, |out, decided| {
                    let mut reply = ReplyFrame::begin(out, decided.xid);
                    reply.data(None, &Stat::default());
                    reply.finish(zxid, ErrorCode::Ok);
                });
            }
            Outcome::ConnectRefused => self.connect_refused(conn, false),
            Outcome::Moved => self.close(conn),
        }
    }

    /// Answers the request at the head of the connection's queue, then the requests that waited only for it.
    /// `committed`: the transaction that the request became, if any.
    fn reply(
        &mut self,
        tree: &Tree,
        id: ConnId,
        cxid: i32,
        zxid: i64,
        committed: Option<&Committed<'_>>,
        write: impl FnOnce(&mut Vec<u8>, &DecidedRequest),
    ) {
        self.note_decided(id, cxid, committed.map(|committed| committed.applied));
        let Some(conn) = self.conn(id) else { return };
        if conn.phase == Phase::Closing {
            return;
        }
        // If the replica runs on another executor, one batch can answer writes before and behind such a reply.
        while self.peek(id).is_some_and(|conn| matches!(conn.pending.front(), Some(Pending::Ready { .. }))) {
            self.send_ready(id);
        }
        let Some(conn) = self.conn(id) else { return };
        let is_asked = |front: &mut Pending| matches!(front, Pending::Submitted { xid, .. } if *xid == cxid);
        let Some(Pending::Submitted { xid, operation, since, sent, bytes, .. }) = conn.pending.pop_front_if(is_asked)
        else {
            debug_assert!(false, "the replica answers what was submitted, in order");
            // No further answer can be matched with a request of this client. The server goes on for the other clients.
            let client = conn.peer;
            self.confused.push(client);
            return self.close(id);
        };
        let dialect = conn.dialect;
        self.popped_pending(bytes);
        self.writes.answered(bytes, self.now.since(sent));
        let decided = DecidedRequest { xid, operation, since, dialect };
        let bytes = self.write_reply(id, |out| write(out, &decided));
        let op = match decided.operation {
            Operation::Write(op) | Operation::Keepers(op, _) => op,
            Operation::Sync(_) => OpCode::Sync.wire(),
            Operation::CloseSession => OpCode::CloseSession.wire(),
        };
        self.note_answer(id, (op, xid), zxid, decided.since, bytes);
        self.note_slow(id, op, decided.since, committed.map(|committed| committed.zxid), || {
            if let Operation::Sync(path) = &decided.operation { path.as_deref() } else { first_path(committed?) }
        });
        if decided.operation == Operation::CloseSession {
            self.close(id);
        } else {
            self.follow_up(id, tree);
        }
    }

    /// Counts writes refused because of memory pressure, the leader's only reason to throttle, or because this step has
    /// exceeded a quota. Every frontend gets the answer; the one that had sent the request counts it.
    fn count_refusal(&mut self, asked: ConnId, error: ErrorCode, step: usize) {
        let is_ours = asked.frontend == self.config.index;
        self.limit_counts.writes_refused_for_memory += u64::from(is_ours && error == ErrorCode::ThrottledOp);
        if error == ErrorCode::QuotaExceeded
            && let Some(namespaces) = self.peek(asked).and_then(|conn| {
                conn.pending.iter().find_map(|pending| match pending {
                    Pending::Submitted { namespaces, .. } => Some(namespaces),
                    _ => None,
                })
            })
            && let Some(namespace) = namespaces.get(step).cloned()
        {
            *self.measures.quota_exceeded.entry(namespace).or_default() += 1;
        }
    }

    /// Handles the requests that waited only for the one just answered. A replica on another executor reports a whole
    /// batch while the tree already shows its end: no read may be answered from that tree before the events of the
    /// whole batch are sent.
    pub(super) fn follow_up(&mut self, id: ConnId, tree: &Tree) {
        if self.config.with_replica {
            self.advance(id, tree);
        } else {
            self.unsettled.push(id);
        }
    }

    fn connected(
        &mut self,
        tree: &Tree,
        zxid: i64,
        id: ConnId,
        session: SessionId,
        timeout_ms: i32,
        passwd: &[u8; 16],
    ) {
        let Some(conn) = self.conn(id) else { return };
        if conn.phase == Phase::Closing {
            return;
        }
        assert_eq!(conn.phase, Phase::Connecting, "a connection gets one session");
        let since = conn.asked;
        (conn.phase, conn.session, conn.timeout_ms) = (Phase::Open, session, timeout_ms);
        let (read_only, protocol_version) = (conn.knows_read_only.then_some(conn.read_only), conn.version);
        let response = ConnectResponse { protocol_version, timeout_ms, session_id: session.0, passwd, read_only };
        let bytes = self.write_reply(id, |out| append_connect_response(out, &response));
        self.note_answer(id, (OpCode::CreateSession.wire(), 0), zxid, since, bytes);
        self.follow_up(id, tree);
    }

    pub(super) fn connect_refused(&mut self, id: ConnId, read_only: bool) {
        let Some(conn) = self.conn(id) else { return };
        let read_only = conn.knows_read_only.then_some(read_only);
        if let Some(out) = self.out(id) {
            append_connect_response(out, &ConnectResponse::expired(read_only));
        }
        self.close(id);
    }
}

/// Returns the first path that a transaction has changed.
fn first_path<'a>(committed: &Committed<'a>) -> Option<&'a str> {
    let applied = committed.applied;
    applied.changes.first().map(|change| applied.path(&change.path))
}

fn write_success(out: &mut Vec<u8>, decided: &DecidedRequest, zxid: i64, applied: &Applied) {
    let mut reply = ReplyFrame::begin(out, decided.xid);
    match &decided.operation {
        Operation::Write(op) if *op == OpCode::Multi.wire() => {
            reply.reserve_results(applied.results.len());
            for result in &applied.results {
                reply.multi_result(&multi_result(result, applied));
            }
            reply.multi_end();
        }
        Operation::Write(op) => match applied.results.first() {
            Some(OpResult::Created { path, stat, .. }) => {
                reply.string(applied.path(path));
                if *op != OpCode::Create.wire() {
                    reply.stat(stat);
                }
            }
            Some(OpResult::SetData(stat) | OpResult::SetAcl(stat)) => reply.stat(stat),
            Some(OpResult::Restored(restored)) => reply.string(&restored.to_string()),
            _ => {}
        },
        Operation::Keepers(op, expected) => keeper::write_results(&mut reply, *op, expected, applied),
        Operation::CloseSession | Operation::Sync(_) => {}
    }
    reply.finish(zxid, ErrorCode::Ok);
}

pub(super) fn multi_result<'a>(result: &OpResult, applied: &'a Applied) -> MultiResult<'a> {
    match result {
        OpResult::Created { path, stat, create2 } => {
            let path = Cow::Borrowed(applied.path(path));
            if *create2 { MultiResult::Created2 { path, stat: *stat } } else { MultiResult::Created { path } }
        }
        OpResult::Deleted => MultiResult::Deleted,
        OpResult::SetData(stat) | OpResult::SetAcl(stat) => MultiResult::SetData(*stat),
        OpResult::Checked => MultiResult::Checked,
        OpResult::SessionCreated { .. }
        | OpResult::SessionMoved { .. }
        | OpResult::SessionClosed
        | OpResult::Restored(_) => unreachable!("only nodes are changed within a multi"),
    }
}
