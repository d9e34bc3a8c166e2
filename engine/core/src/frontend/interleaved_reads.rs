//! Reads between the writes of one connection, when the replica is on another executor.
//!
//! Such a read must show the earlier write and not the later one, but the published tree shows whole batches. If the later write
//! waited for the read, a mixed pipeline would take one commit per write. So the write overtakes it, and the replica sends a copy
//! of the read's znode as it was in between, in its place among the replies and events.

use super::Frontend;
use super::connection::{Pending, Phase};
use super::keeper_nodes::is_keeper_path;
use super::reads::{Progress, Read, Step};
use super::stats::path_of;
use crate::exchange::FrontendRequest;
use crate::ids::{ConnId, Zxid};
use crate::jute::{OpCode, RequestHeader};
use crate::tree::{CapturedNode, Tree, View};

/// Longest read that may be overtaken. The replica keeps its path, perhaps beyond the end of the connection.
const BODY_MAX: usize = 1 << 10;

/// Returns the path of the only znode that a short read looks at; `None` if the read cannot be overtaken.
pub(super) fn path_to_capture(op: OpCode, body: &[u8]) -> Option<&str> {
    match op {
        OpCode::Ping | OpCode::WhoAmI => Some("/"),
        // ClickHouse Keeper's znodes are made from others.
        _ => path_of(op, body).filter(|path| body.len() <= BODY_MAX && !is_keeper_path(path)),
    }
}

fn decode(frame: &[u8]) -> (i32, OpCode, &[u8]) {
    let (header, body) = RequestHeader::decode(frame).expect("it was decoded before it was deferred");
    (header.xid, OpCode::from_wire(header.op).expect("only reads are deferred"), body)
}

impl Frontend {
    /// Asks the replica for the znodes of the connection's deferred reads, since a write is about to overtake them.
    pub(super) fn overtake_reads(&mut self, id: ConnId) {
        let conn = self.conns[id.slot as usize].conn.as_deref_mut();
        let Some(conn) = conn.filter(|conn| self.has_outbox && conn.deferred > 0) else { return };
        let last_write = conn.pending.iter().rposition(|pending| matches!(pending, Pending::Submitted { .. }));
        for pending in conn.pending.range_mut(last_write.map_or(0, |at| at + 1)..) {
            let Pending::Deferred(frame, since) = pending else { continue };
            let (_, op, body) = decode(frame);
            let path = path_to_capture(op, body).unwrap_or("/").into();
            self.to_replica.push(FrontendRequest::Capture { conn: id, after: conn.submitted, path });
            *pending = Pending::Overtaken(core::mem::take(frame), *since);
        }
    }

    /// Answers the connection's next overtaken read. `node` is its znode after the transaction `zxid`.
    pub(crate) fn read_captured(&mut self, id: ConnId, zxid: Zxid, node: &CapturedNode, tree: &Tree) {
        while self.peek(id).is_some_and(|conn| matches!(conn.pending.front(), Some(Pending::Ready { .. }))) {
            self.send_ready(id);
        }
        let limit = self.overtaken_output_limit();
        let Some(conn) = self.conn(id).filter(|conn| conn.phase != Phase::Closing) else { return };
        if conn.output() - conn.unsent > limit {
            return self.close_slow_reader(id);
        }
        let is_next = |front: &mut Pending| matches!(front, Pending::Overtaken(..));
        let Some(Pending::Overtaken(frame, since)) = conn.pending.pop_front_if(is_next) else {
            debug_assert!(false, "znodes are captured in the order of the requests");
            let client = conn.peer;
            self.confused.push(client);
            return self.close(id);
        };
        conn.deferred -= 1;
        self.popped_pending(frame.len());
        let (xid, op, body) = decode(&frame);
        let read = Read { xid, op, body, since };
        self.count_request(op, body);
        let Some(mut out) = self.out(id).map(core::mem::take) else { return };
        let start = out.len();
        let step =
            self.read_slice(id, &read, (View::of_captured(tree, node), zxid), &mut Progress::default(), &mut out);
        assert_eq!(step, Step::Done, "a short read takes one slice");
        let bytes = out.len() - start;
        if let Some(conn) = self.conn(id) {
            *conn.buffer() = out;
        }
        self.note_read(id, &read, zxid.wire(), bytes);
        self.follow_up(id, tree);
    }
}
