//! The client of one process. It has one request in flight, and opens a new session whenever its connection closes.

use crate::codec;
use crate::server::Output;
use ringkeeper_core::ids::{ConnId, Instant, Zxid};
use ringkeeper_core::jute::{OpCode, Reconfig, Request};
use ringkeeper_event_loop::EventLoop;

/// Sessions must outlast every pause, because the client sends no pings.
pub(super) const SESSION_TIMEOUT_MS: i32 = 60_000;

#[derive(Clone, Debug)]
pub(super) enum Operation {
    /// Creates the znode with this number. `floor` writes were acknowledged before.
    Write {
        number: usize,
        floor: usize,
        bytes: usize,
    },
    /// Replaces the members.
    Reconfig(String),
    /// Lets these servers catch up.
    Invite(String),
    Finalize,
}

pub(super) fn path_of(write: usize) -> String {
    format!("/w{write}")
}

#[derive(Default)]
pub(super) struct Client {
    conn: Option<ConnId>,
    has_session: bool,
    xid: i32,
    pending: Option<Operation>,
}

impl Client {
    pub(super) fn is_connected(&self) -> bool {
        self.conn.is_some()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.has_session && self.pending.is_none()
    }

    pub(super) fn connect(&mut self, server: &mut EventLoop, now: Instant, conn: ConnId) {
        self.conn = Some(conn);
        self.transmit(server, now, &codec::handshake(None, Zxid::ZERO, SESSION_TIMEOUT_MS, false));
    }

    pub(super) fn send(&mut self, server: &mut EventLoop, now: Instant, operation: Operation) {
        let (path, data);
        let request = match &operation {
            Operation::Write { number, bytes, .. } => {
                (path, data) = (path_of(*number), vec![b'x'; *bytes]);
                Request::Create(codec::create(OpCode::Create, &path, &data, 0))
            }
            Operation::Reconfig(lines) => codec::replace_members(lines.clone()),
            Operation::Invite(lines) => Request::Reconfig(Reconfig::invite(lines)),
            Operation::Finalize => Request::Reconfig(Reconfig::finalize_upgrade()),
        };
        self.xid += 1;
        self.transmit(server, now, &codec::request(self.xid, &request));
        self.pending = Some(operation);
    }

    fn transmit(&self, server: &mut EventLoop, now: Instant, payload: &[u8]) {
        let (frontend, tree) = server.prepare_reads().expect("the server has one loop");
        frontend.receive(now, self.conn.expect("the client is connected"), payload, &tree);
    }

    /// Takes the server's output. Returns the operation that it answers, with the error code.
    pub(super) fn receive(&mut self, outputs: Vec<Output>) -> Option<(Operation, i32)> {
        let mut answered = None;
        for (_, bytes, is_closed) in outputs {
            for payload in codec::payloads(&bytes) {
                match self.has_session {
                    true => answered = self.pending.take().map(|operation| (operation, codec::reply(payload).0.err)),
                    false => self.has_session = codec::handshake_reply(payload).timeout_ms > 0,
                }
            }
            if is_closed {
                *self = Client::default();
            }
        }
        answered
    }
}
