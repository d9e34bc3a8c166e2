//! The client of one process. It has one request in flight, and opens a new session whenever its connection closes.

use crate::server::Output;
use ringkeeper_core::ids::{ConnId, Instant};
use ringkeeper_core::jute::{
    ConnectRequest, ConnectResponse, Create, OPEN_ACL, OpCode, Reconfig, ReplyHeader, Request, append_connect_request,
    append_request, first_payload,
};
use ringkeeper_node::EventLoop;

/// The length before each frame.
const PREFIX: usize = 4;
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
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: SESSION_TIMEOUT_MS,
            session_id: 0,
            passwd: Some(&[0; 16]),
            read_only: Some(false),
        };
        let mut bytes = Vec::new();
        append_connect_request(&mut bytes, &request);
        self.transmit(server, now, &bytes);
    }

    pub(super) fn send(&mut self, server: &mut EventLoop, now: Instant, operation: Operation) {
        let data;
        let request = match &operation {
            Operation::Write { number, bytes, .. } => {
                data = vec![b'x'; *bytes];
                let (path, acl) = (Some(path_of(*number).into()), Some(OPEN_ACL));
                Request::Create(Create { op: OpCode::Create, path, data: Some(&data), acl, flags: 0, ttl: None })
            }
            Operation::Reconfig(lines) => {
                let new_members = Some(lines.as_str().into());
                Request::Reconfig(Reconfig { joining: None, leaving: None, new_members, config_id: -1 })
            }
            Operation::Finalize => Request::Reconfig(Reconfig::to_finalize()),
        };
        self.xid += 1;
        let mut bytes = Vec::new();
        append_request(&mut bytes, self.xid, &request);
        self.transmit(server, now, &bytes);
        self.pending = Some(operation);
    }

    fn transmit(&self, server: &mut EventLoop, now: Instant, frame: &[u8]) {
        let (frontend, tree) = server.reading();
        frontend.receive(now, self.conn.expect("the client is connected"), &frame[PREFIX..], &tree);
    }

    /// Takes the server's output. Returns the operation that it answers, with the error code.
    pub(super) fn receive(&mut self, outputs: Vec<Output>) -> Option<(Operation, i32)> {
        let mut answered = None;
        for (_, bytes, is_closed) in outputs {
            match first_payload(&bytes, usize::MAX).expect("servers send whole frames") {
                Some(payload) if self.has_session => {
                    let (header, _) = ReplyHeader::decode(payload).expect("servers speak the protocol");
                    answered = self.pending.take().map(|operation| (operation, header.err));
                }
                Some(payload) => {
                    self.has_session = ConnectResponse::decode(payload).is_ok_and(|response| response.timeout_ms > 0);
                }
                None => {}
            }
            if is_closed {
                *self = Client::default();
            }
        }
        answered
    }
}
