//! Messages between the client executors (frontends) and the replica: requests one way, decisions and committed transactions the
//! other. With one executor these are plain calls within an iteration; with several, one message per iteration and
//! direction.

use crate::acl::Id;
use crate::error_code::ErrorCode;
use crate::frame::{Frame, FrameBatch, FrameBuf};
use crate::ids::{ConnId, Instant, SessionId, Stat, Tag, Zxid};
use crate::jute::{OpCode, Reader, Refusal};
use crate::shared_bytes::SharedBytes;
use crate::tree::path::plain_hash;
use crate::tree::{Applied, Tree};
use core::ops::Range;
use std::collections::VecDeque;
use std::sync::Arc;

pub use crate::jute::{ACT_FOR, END_SERVICE, RESTORE};

/// Request of a frontend to the replica.
#[derive(Clone, Debug)]
pub enum FrontendRequest {
    /// A client wants a session: a new one (`session` is [`SessionId::NONE`]) or its own back. `passwd` proves that the session
    /// is the client's; it is valid only with 16 bytes. `read_only`: a server that takes no writes is enough.
    Connect { conn: ConnId, session: SessionId, passwd: Box<[u8]>, timeout_ms: i32, read_only: bool },
    /// A request that only the replica can decide: a write, a sync, the end of the session. Its body is in the inbox's arena.
    Request { conn: ConnId, session: SessionId, since: Instant, request: Request<Range<usize>> },
    /// A read waits between the connection's first `after` requests and the next one, and the frontend is on another executor:
    /// it needs the znode as it is at that point.
    Capture { conn: ConnId, after: u64, path: Box<str> },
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
    /// Result of `hash_of_path`, if it is known already.
    pub path_hash: Option<u64>,
    pub body: B,
}

/// Validates and hashes the path of a setData. That needs no order, so a client executor can do it, or the leader for a group of
/// requests. Returns `None` for other requests and for unusual paths, which are checked when they are prepared.
pub(crate) fn hash_of_path(op: i32, body: &[u8]) -> Option<u64> {
    let path = (op == OpCode::SetData.wire()).then(|| Reader::new(body).buffer().ok().flatten())??;
    plain_hash(path)
}

impl<B> Request<B> {
    /// Converts the body.
    pub fn map<C>(self, body: impl FnOnce(B) -> C) -> Request<C> {
        let Request { attached, cxid, op, auth, path_hash, body: from } = self;
        Request { attached, cxid, op, auth, path_hash, body: body(from) }
    }
}

/// Requests on their way to the replica.
#[derive(Debug, Default)]
pub struct Inbox {
    /// Requests of other inboxes that were appended. They come before `open`.
    earlier: Vec<Arrivals>,
    open: Arrivals,
}

/// Requests of one frontend, and the arena with their bodies.
#[derive(Debug, Default)]
struct Arrivals {
    requests: VecDeque<FrontendRequest>,
    arena: FrameBuf,
}

/// Most bytes that are reserved for the requests of the next iteration.
const ARENA_KEPT: usize = 2 << 20;

/// Returns an empty arena for an iteration that is similar to the one that filled `arena`.
fn arena_like(arena: &FrameBuf) -> FrameBuf {
    FrameBuf::with_capacity((2 * arena.len()).min(ARENA_KEPT))
}

impl Arrivals {
    /// Takes the arena. Its owners keep it until their requests are answered, so a mostly empty one is copied instead.
    fn take_bodies(&mut self) -> SharedBytes {
        if self.arena.len() < self.arena.capacity() / 8 {
            let bodies = SharedBytes::from(&self.arena[..]);
            self.arena.clear();
            return bodies;
        }
        let next = arena_like(&self.arena);
        core::mem::replace(&mut self.arena, next).into()
    }
}

impl Inbox {
    pub fn new() -> Inbox {
        Inbox::default()
    }

    /// Adds a request without a body.
    pub fn push(&mut self, ask: FrontendRequest) {
        self.open.requests.push_back(ask);
    }

    /// Adds a request with a copy of its body. That is the only copy until the leader makes a frame of it.
    pub fn push_request(&mut self, conn: ConnId, session: SessionId, since: Instant, request: Request<&[u8]>) {
        let Arrivals { requests, arena } = &mut self.open;
        let start = arena.len();
        arena.extend_from_slice(request.body);
        requests.push_back(FrontendRequest::Request {
            conn,
            session,
            since,
            request: request.map(|_| start..arena.len()),
        });
    }

    pub fn is_empty(&self) -> bool {
        self.open.requests.is_empty() && self.earlier.iter().all(|arrivals| arrivals.requests.is_empty())
    }

    /// Takes all requests, in the order in which they were added. Those with a body come with the arena that holds it.
    pub fn drain(&mut self, mut each: impl FnMut(FrontendRequest, Option<&SharedBytes>)) {
        for arrivals in self.earlier.iter_mut().chain([&mut self.open]) {
            let has_bodies = arrivals.requests.iter().any(|ask| matches!(ask, FrontendRequest::Request { .. }));
            let bodies = has_bodies.then(|| arrivals.take_bodies());
            arrivals.requests.drain(..).for_each(|ask| each(ask, bodies.as_ref()));
        }
        self.earlier.clear();
    }

    /// Moves all requests that wait in `other` behind those that wait here.
    pub fn append(&mut self, other: &mut Inbox) {
        if !self.open.requests.is_empty() {
            self.earlier.push(core::mem::take(&mut self.open));
        }
        self.earlier.append(&mut other.earlier);
        core::mem::swap(&mut self.open, &mut other.open);
    }

    /// Takes all requests for another thread, and keeps memory for a similar number.
    #[must_use]
    pub fn split_off(&mut self) -> Inbox {
        let open = Arrivals {
            requests: VecDeque::with_capacity(self.open.requests.len()),
            arena: arena_like(&self.open.arena),
        };
        core::mem::replace(self, Inbox { earlier: Vec::new(), open })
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

impl Answer {
    /// Returns the connection that the answer is for.
    pub fn conn(&self) -> ConnId {
        match *self {
            Answer::Decided { conn, .. }
            | Answer::Connected { conn, .. }
            | Answer::Reconfigured { conn, .. }
            | Answer::ConnectRefusedReadOnly { conn }
            | Answer::Moved { conn }
            | Answer::Leave { conn }
            | Answer::Close { conn } => conn,
        }
    }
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
    /// Announces that the next transactions, if any, are the frames of `batch` from the offset `at` on.
    fn next_frames(&mut self, _batch: &Arc<FrameBatch>, _at: usize) {}
    /// Returns true if transactions are recorded for another copy of the tree.
    fn has_transactions(&self) -> bool {
        false
    }
    /// Receives a [`FrontendRequest::Capture`].
    fn capture(&mut self, _tree: &Tree, _conn: ConnId, _after: u64, _path: &str) {}
    fn committed(&mut self, tree: &Tree, committed: &Committed<'_>);
    /// Receives an answer that changes nothing; `zxid` is the newest transaction applied by then.
    fn answer(&mut self, tree: &Tree, zxid: Zxid, answer: Answer);
    /// Returns true if the watch events of the transactions so far have used up this iteration: further transactions
    /// should be applied in the next one.
    fn is_saturated(&self) -> bool {
        false
    }
    /// Returns true if watch events are queued faster than they can be encoded. A leader slows down then. A follower does
    /// not: it cannot slow the writes, and would only fall behind for all its clients.
    fn is_behind_with_events(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONN: ConnId = ConnId { frontend: 0, slot: 0, generation: 0 };

    fn push(inbox: &mut Inbox, body: &str) {
        let (op, body) = (OpCode::SetData.wire(), body.as_bytes());
        let request = Request { attached: Tag::NONE, cxid: 1, op, auth: Arc::new([]), path_hash: None, body };
        inbox.push_request(CONN, SessionId(1), Instant(1), request);
    }

    fn inbox_of(bodies: &[&str]) -> Inbox {
        let mut inbox = Inbox::new();
        bodies.iter().for_each(|body| push(&mut inbox, body));
        inbox
    }

    /// Returns the body of a request, or "-" if it has none.
    fn body_of(request: &FrontendRequest, arena: &[u8]) -> String {
        let FrontendRequest::Request { request, .. } = request else { return "-".to_owned() };
        String::from_utf8(arena[request.body.clone()].to_vec()).unwrap()
    }

    fn drain(inbox: &mut Inbox) -> Vec<String> {
        let mut bodies = Vec::new();
        inbox.drain(|request, arena| bodies.push(body_of(&request, arena.map_or(&[], |arena| arena))));
        bodies
    }

    #[test]
    fn requests_keep_their_order_and_bodies_across_append_and_split_off() {
        let (mut replica, mut first, mut second) = (inbox_of(&["a", "bb"]), inbox_of(&["ccc"]), inbox_of(&["d"]));
        first.push(FrontendRequest::Touch { session: SessionId(1) });
        first.append(&mut second);
        replica.append(&mut first.split_off());
        assert!(first.is_empty() && second.is_empty());
        push(&mut replica, "ee");
        push(&mut first, "fff");
        push(&mut second, "g");
        replica.append(&mut second);
        replica.append(&mut first.split_off());
        replica.append(&mut Inbox::new());
        assert!(!replica.is_empty());
        assert_eq!(drain(&mut replica), ["a", "bb", "ccc", "-", "d", "ee", "g", "fff"]);
        assert!(replica.is_empty() && first.is_empty() && second.is_empty());
    }

    #[test]
    fn shared_bodies_stay_intact_while_the_inbox_is_reused() {
        let (mut inbox, mut shared, mut expected) = (Inbox::new(), Vec::new(), Vec::new());
        // Short bodies leave the arena that follows long ones mostly empty: they are copied, and it is used again.
        let rounds =
            [("ab", 1_000, false), ("cd", 10, true), ("ef", 20, true), ("gh", 1_000, false), ("ij", 900, false)];
        for (letters, length, is_copied) in rounds {
            for letter in letters.chars() {
                let body = letter.to_string().repeat(length);
                push(&mut inbox, &body);
                expected.push(body);
            }
            let filled = inbox.open.arena.as_ptr();
            inbox.drain(|request, arena| {
                let arena = arena.unwrap();
                assert_eq!((arena.len(), arena.as_ptr() != filled), (2 * length, is_copied), "{letters}");
                shared.push((request, arena.clone()));
            });
        }
        push(&mut inbox, &"z".repeat(2_000));
        assert_eq!(shared.iter().map(|(request, arena)| body_of(request, arena)).collect::<Vec<_>>(), expected);
    }
}
