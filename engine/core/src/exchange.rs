//! Messages between the client executors (frontends) and the replica: requests one way, decisions and committed transactions the
//! other. With one executor these are plain calls within a turn; with several, one message per turn and direction.

use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::frame::Frame;
use crate::ids::{ConnId, Instant, SessionId, Stat, Tag, Zxid};
use crate::jute::Refusal;
use crate::tree::{Applied, Tree};
use core::ops::Range;
use std::sync::Arc;

/// Opcode of a request to replace the tree by the snapshot in the children of a node; its body is the node's path. ZooKeeper has
/// no such opcode. Only connections that the server makes to itself may use it; other clients are told that it does not exist.
pub const RESTORE: i32 = -13;

/// Opcode of a request to end the ensemble's service for good, as a ZooKeeper ensemble goes on with its state. Without a body; as
/// [`RESTORE`] otherwise.
pub const END_SERVICE: i32 = -14;

/// Opcode of a request to act for somebody else on this connection from now on. Its body is that one's address, and the number of
/// identities with their schemes and names. As [`RESTORE`] otherwise.
pub const ACT_FOR: i32 = -15;

/// Request of a frontend to the replica.
#[derive(Clone, Debug)]
pub enum FrontendRequest {
    /// A client wants a session: a new one (`session` is [`SessionId::NONE`]) or its own back. `passwd` proves that the session
    /// is the client's; it is valid only with 16 bytes. `read_only`: a server that takes no writes is enough.
    Connect { conn: ConnId, session: SessionId, passwd: Box<[u8]>, timeout_ms: i32, read_only: bool },
    /// A request that only the replica can decide: a write, a sync, the end of the session. Its body is in the inbox's arena.
    Request { conn: ConnId, session: SessionId, since: Instant, request: Request<Range<usize>> },
    /// The connection is gone; it may have had a session.
    Gone { conn: ConnId, session: SessionId },
    /// The client has ended its session, which only this server knows.
    EndLocal { conn: ConnId, session: SessionId },
    /// The connection's session, which only this server knows, must become one of the ensemble before the next request: that
    /// creates an ephemeral node.
    Upgrade { conn: ConnId, session: SessionId },
    /// The client was heard from. Requests touch their session by themselves.
    Touch { session: SessionId },
}

/// A request of an open session. `B` is where its body is: a range of a buffer, or a slice.
#[derive(Clone, Debug)]
pub struct Request<B> {
    /// Tag of the request that made the connection speak for the session, see [`Answer::Connected`]. The replica adds it for
    /// sessions that were upgraded.
    pub attached: Tag,
    /// The client's number of the request.
    pub cxid: i32,
    pub op: i32,
    /// Identities that the connection had proved when the request was read.
    pub auth: Arc<[Id]>,
    pub body: B,
}

impl<B> Request<B> {
    /// Converts the body.
    pub fn map<C>(self, body: impl FnOnce(B) -> C) -> Request<C> {
        let Request { attached, cxid, op, auth, body: from } = self;
        Request { attached, cxid, op, auth, body: body(from) }
    }
}

/// Requests on their way to the replica. It is reused: the arena keeps its memory from turn to turn.
#[derive(Debug, Default)]
pub struct Inbox {
    requests: Vec<FrontendRequest>,
    taken: usize,
    arena: Vec<u8>,
}

/// Bytes of memory that an emptied arena keeps.
const ARENA_KEPT: usize = 1 << 20;

impl Inbox {
    pub fn new() -> Inbox {
        Inbox::default()
    }

    /// Adds a request without a body.
    pub fn push(&mut self, ask: FrontendRequest) {
        self.requests.push(ask);
    }

    /// Adds a request with a copy of its body.
    pub fn push_request(&mut self, conn: ConnId, session: SessionId, since: Instant, request: Request<&[u8]>) {
        let start = self.arena.len();
        self.arena.extend_from_slice(request.body);
        let request = request.map(|_| start..self.arena.len());
        self.requests.push(FrontendRequest::Request { conn, session, since, request });
    }

    pub fn is_empty(&self) -> bool {
        self.taken == self.requests.len()
    }

    /// Takes the next request, in the order in which they were added, and the arena that holds its body.
    pub fn take(&mut self) -> Option<(&FrontendRequest, &[u8])> {
        let ask = self.requests.get(self.taken)?;
        self.taken += 1;
        Some((ask, &self.arena))
    }

    /// Moves all requests that wait in `other` behind those that wait here.
    pub fn append(&mut self, other: &mut Inbox) {
        if self.requests.is_empty() {
            return core::mem::swap(self, other);
        }
        let shift = self.arena.len();
        self.arena.extend_from_slice(&other.arena);
        let rest = other.requests.drain(..).skip(other.taken).map(|mut ask| {
            if let FrontendRequest::Request { request, .. } = &mut ask {
                request.body = request.body.start + shift..request.body.end + shift;
            }
            ask
        });
        self.requests.extend(rest);
        other.taken = 0;
        other.arena.clear();
    }

    /// Frees the memory of requests that were taken; does nothing while some wait.
    pub fn recycle(&mut self) {
        if self.is_empty() {
            self.requests.clear();
            self.taken = 0;
            self.arena.clear();
            self.arena.shrink_to(ARENA_KEPT);
        }
    }
}

/// Outcome of a request that did not become a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Nothing changed.
    Refused(ErrorCode),
    /// The request cannot be decoded; carries ZooKeeper's answer to that.
    Malformed(Refusal),
    /// Step `failed` of a multi, counted from 0, was refused; nothing changed. The multi has `steps` steps.
    MultiRefused { steps: u32, failed: u32, error: ErrorCode },
    /// Everything that was proposed before the sync arrived has been applied.
    Synced,
    /// The request of an operator is fulfilled: the named server leads, or clients may be sent away.
    Fulfilled,
    /// The session does not exist (any more), or the password is wrong.
    ConnectRefused,
    /// Another connection speaks for the session, or no session can be had now: the connection must be closed.
    Moved,
}

impl From<ErrorCode> for Outcome {
    fn from(error: ErrorCode) -> Outcome {
        Outcome::Refused(error)
    }
}

/// Answer of the replica to one connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The connection's request did not become a transaction.
    Decided { conn: ConnId, cxid: i32, outcome: Outcome },
    /// The connection speaks for the session now. Its requests must name `attached`, which is [`Tag::NONE`] if only this server
    /// knows the session. `read_only`: the session belongs to a server without a leader, and can only read.
    Connected { conn: ConnId, session: SessionId, timeout_ms: i32, passwd: [u8; 16], attached: Tag, read_only: bool },
    /// The ensemble's members were changed, and the new voters decide. Carries `/zookeeper/config` as clients see it.
    Reconfigured { conn: ConnId, cxid: i32, text: Arc<str>, stat: Stat },
    /// This server is read-only, and does not know the session, or the password is wrong.
    ConnectRefusedReadOnly { conn: ConnId },
    /// The connection's session has moved to another server. The connection may still read; its next write closes it.
    Moved { conn: ConnId },
    /// The client should go to another server: the connection is closed if nothing is in flight on it.
    Leave { conn: ConnId },
    /// The connection must be closed: its session has ended, or another connection of this server speaks for it.
    Close { conn: ConnId },
}

/// The request, and its connection, that a transaction came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Origin {
    pub conn: ConnId,
    pub cxid: i32,
}

/// A transaction that has just been applied.
#[derive(Clone, Copy, Debug)]
pub struct Committed<'a> {
    pub zxid: Zxid,
    /// The request that led to the transaction, if it came from a connection of this process.
    pub origin: Option<Origin>,
    pub frame: Frame<'a>,
    pub applied: &'a Applied,
}

/// Receives committed transactions and answers, in order. The tree is the state right after each.
pub trait ClientSink {
    fn committed(&mut self, tree: &Tree, committed: &Committed<'_>);
    /// Receives an answer that changes nothing; `zxid` is the newest transaction applied by then.
    fn answer(&mut self, tree: &Tree, zxid: Zxid, answer: Answer);
    /// Returns true if the watch events of the transactions so far have used up this iteration: further transactions
    /// should be applied in the next one.
    fn is_saturated(&self) -> bool {
        false
    }
}
