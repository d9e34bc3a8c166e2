//! One client connection.

use super::backlog::Backlog;
use super::dialect::Dialect;
use super::event_backlog::EventRange;
use super::keeper::Expected;
use super::long_reads::LongRead;
use super::stats::Traffic;
use super::wide_xids::WideXids;
use crate::acl::Id;
use crate::ids::{Instant, SessionId, Tag};
use crate::sasl::Exchange;
use crate::watch::Delivery;
use crate::work::Work;
use core::net::{IpAddr, SocketAddr};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// No frame received yet.
    New,
    /// Session requested; frames received meanwhile wait.
    Connecting,
    /// Session established.
    Open,
    /// A queued reply will close the connection. Frames received after its request are ignored.
    Ending,
    /// The connection closes as soon as its output is sent.
    Closing,
}

/// A request without a reply yet. Requests are answered in the order in which they arrived.
#[derive(Debug)]
pub(super) enum Pending {
    /// Submitted to the replica. `namespaces`: namespace that each step writes to; empty if the tree has no quotas.
    /// `since`: time of arrival. `sent`: time of submission.
    Submitted {
        xid: i32,
        operation: Operation,
        since: Instant,
        sent: Instant,
        bytes: usize,
        namespaces: Box<[Box<str>]>,
    },
    /// A short read that waits for the writes before it, and when it arrived. Later writes overtake it.
    Deferred(Box<[u8]>, Instant),
    /// Such a read that a write has overtaken while the replica is on another executor. It waits for its captured znode.
    Overtaken(Box<[u8]>, Instant),
    /// A reply that waits for those before it. `close`: it is the last one, and the connection closes after it.
    Ready { reply: Vec<u8>, close: bool },
}

impl Pending {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Pending::Submitted { bytes, .. } => *bytes,
            Pending::Deferred(frame, _) | Pending::Overtaken(frame, _) => frame.len(),
            Pending::Ready { reply, .. } => reply.len(),
        }
    }
}

/// Output that is not in the connection's buffer yet.
#[derive(Debug)]
pub(super) enum Outgoing {
    /// Whole frames.
    Bytes(Vec<u8>),
    /// The events of one transaction.
    Events(Delivery),
    /// Those of transactions that were applied while the connection was behind.
    Backlog(EventRange),
    /// The reply of [`Conn::long_read`].
    LongRead,
}

/// Kind of a submitted request, with the fields that its reply needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// A write; the number is its opcode.
    Write(i32),
    /// A write whose reply has ClickHouse Keeper's form: its opcode, and what the result of each operation needs.
    Keepers(i32, Box<[Expected]>),
    /// A sync; its path is echoed.
    Sync(Option<Box<str>>),
    CloseSession,
}

#[derive(Debug)]
pub(super) struct Conn {
    pub(super) peer: SocketAddr,
    /// Address that the connection's work is charged to.
    pub(super) address: IpAddr,
    /// Work that the connection has caused.
    pub(super) work: Work,
    pub(super) opened: Instant,
    /// Time of the request for a session.
    pub(super) asked: Instant,
    pub(super) phase: Phase,
    pub(super) session: SessionId,
    /// Request that attached the session to this connection.
    pub(super) attached: Tag,
    pub(super) timeout_ms: i32,
    /// The client sent the readOnly byte of newer protocols, and expects it in the answer.
    pub(super) knows_read_only: bool,
    /// The session was opened by a server without a leader. It can only read.
    pub(super) read_only: bool,
    /// Only this server knows the session.
    pub(super) local: bool,
    pub(super) secure: bool,
    /// Identities that the client has proved. Its address is always among them.
    pub(super) auth: Arc<[Id]>,
    /// The client lacks a required scheme, and that was reported.
    pub(super) reported: bool,
    /// SASL exchange, running or completed.
    pub(super) sasl: Option<Box<dyn Exchange>>,
    /// The driver has the exchange, and requests wait for its answer.
    pub(super) awaits_sasl: bool,
    /// SASL tokens received while the server has no users.
    pub(super) tokens_in_vain: u32,
    /// The session is one of those reserved for operators.
    pub(super) in_reserve: bool,
    /// Version of the client's handshake, which the answer repeats.
    pub(super) version: i32,
    pub(super) wide_xids: Option<WideXids>,
    /// Decides the form of errors and of a multiRead.
    pub(super) dialect: Dialect,
    /// The handshake had the readOnly byte, and it was 0.
    pub(super) declines_read_only: bool,
    /// The last request asked for the extensions of ClickHouse Keeper.
    pub(super) has_just_read_flags: bool,
    /// The server has made the connection to itself, on behalf of an operator.
    pub(super) own: bool,
    /// Requests that were started and are not answered.
    pub(super) pending: VecDeque<Pending>,
    /// Number of [`Pending::Deferred`] and [`Pending::Overtaken`] among them.
    pub(super) deferred: usize,
    /// Number of requests that were ever submitted to the replica.
    pub(super) submitted: u64,
    pub(super) backlog: Backlog,
    /// While a read runs, `pending` is empty and no other request is started.
    pub(super) long_read: Option<Box<LongRead>>,
    /// Output is sent in the order `out`, `queued`, `tail`. Only `out` is ready for the driver.
    pub(super) out: Vec<u8>,
    pub(super) queued: VecDeque<Outgoing>,
    /// Bytes of the [`Outgoing::Bytes`] in `queued`.
    pub(super) queued_bytes: usize,
    pub(super) tail: Vec<u8>,
    pub(super) unsent: usize,
    /// Encoded length of the [`Outgoing::Backlog`] in `queued`.
    pub(super) backlog_events: usize,
    /// Upper bound of the events among the unread bytes.
    pub(super) encoded_events: usize,
    /// Work waits for output to be taken, by the driver or by the client.
    pub(super) stalled: bool,
    /// The connection is in the frontend's fair queue.
    pub(super) scheduled: bool,
    /// The connection is in the queue of the write window.
    pub(super) awaits_window: bool,
    /// The next request waits until there is memory for its response.
    pub(super) awaits_memory: bool,
    /// The last long read had a large reply, so the next one may have, too.
    pub(super) had_large_reply: bool,
    /// The socket is lost. The connection only stays to submit the writes that it has received.
    pub(super) is_gone: bool,
    /// The connection is in the list of those with output.
    pub(super) dirty: bool,
    /// The connection is in the list of those heard from since the last tick.
    pub(super) heard: bool,
    pub(super) traffic: Traffic,
}

impl Conn {
    pub(super) fn new(now: Instant, peer: SocketAddr, auth: Arc<[Id]>) -> Conn {
        Conn {
            peer,
            address: peer.ip().to_canonical(),
            work: 0,
            opened: now,
            asked: now,
            phase: Phase::New,
            session: SessionId::NONE,
            attached: Tag::NONE,
            timeout_ms: 0,
            knows_read_only: false,
            read_only: false,
            local: false,
            secure: false,
            auth,
            reported: false,
            sasl: None,
            awaits_sasl: false,
            tokens_in_vain: 0,
            in_reserve: false,
            version: 0,
            wide_xids: None,
            dialect: Dialect::ZooKeeper,
            declines_read_only: false,
            has_just_read_flags: false,
            own: false,
            pending: VecDeque::new(),
            deferred: 0,
            submitted: 0,
            backlog: Backlog::default(),
            long_read: None,
            out: Vec::new(),
            queued: VecDeque::new(),
            queued_bytes: 0,
            tail: Vec::new(),
            scheduled: false,
            awaits_window: false,
            awaits_memory: false,
            had_large_reply: false,
            is_gone: false,
            unsent: 0,
            backlog_events: 0,
            encoded_events: 0,
            stalled: false,
            dirty: false,
            heard: false,
            traffic: Traffic::default(),
        }
    }

    /// Adds identities that the client has proved.
    pub(super) fn add_identities(&mut self, ids: Vec<Id>) {
        let mut all: Vec<Id> = self.auth.to_vec();
        for new in ids {
            if !all.contains(&new) {
                all.push(new);
            }
        }
        self.auth = all.into();
    }

    /// Returns the bytes of the requests in `pending` and in the backlog.
    pub(super) fn pending_bytes(&self) -> usize {
        self.pending.iter().map(Pending::bytes).sum::<usize>() + self.backlog.bytes()
    }

    /// Moves the deferred reads back to the backlog, where they can wait for the client. No write may have overtaken them.
    pub(super) fn return_deferred(&mut self) {
        let mut later = core::mem::take(&mut self.backlog);
        for pending in self.pending.drain(..) {
            let Pending::Deferred(frame, since) = pending else { unreachable!("only reads are pending") };
            self.backlog.push(&frame, since);
        }
        while let Some((frame, since)) = later.front() {
            self.backlog.push(frame, since);
            later.pop();
        }
        self.deferred = 0;
    }

    /// Returns the length of each request that is with the replica.
    pub(super) fn submitted_lengths(&self) -> impl Iterator<Item = usize> {
        self.pending.iter().filter(|pending| matches!(pending, Pending::Submitted { .. })).map(Pending::bytes)
    }

    /// Returns the length of each request that was received and is not answered.
    pub(super) fn request_lengths(&self) -> impl Iterator<Item = usize> {
        let started = self.pending.iter().filter(|pending| !matches!(pending, Pending::Ready { .. }));
        let long = self.long_read.as_ref().map(|read| read.bytes());
        started.map(Pending::bytes).chain(long).chain(self.backlog.lengths())
    }

    /// Returns the number of requests that were received and are not answered.
    pub(super) fn outstanding(&self) -> usize {
        self.pending.len() + self.backlog.len() + usize::from(self.long_read.is_some())
    }

    /// Returns true if output waits behind events or a long read.
    pub(super) fn has_queued(&self) -> bool {
        !self.queued.is_empty() || !self.tail.is_empty()
    }

    /// Returns the buffer that the next reply is appended to.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        if self.has_queued() { &mut self.tail } else { &mut self.out }
    }

    /// Queues output behind all other.
    pub(super) fn enqueue(&mut self, output: Outgoing) {
        self.queue_tail();
        self.queued.push_back(output);
    }

    pub(super) fn queue_tail(&mut self) {
        if !self.tail.is_empty() {
            self.queued_bytes += self.tail.len();
            self.queued.push_back(Outgoing::Bytes(core::mem::take(&mut self.tail)));
        }
    }

    /// Bytes that only wait for the client to read them.
    pub(super) fn unread(&self) -> usize {
        self.unsent + self.out.len()
    }

    /// Bytes of events by which the client is behind.
    pub(super) fn undelivered_events(&self) -> usize {
        self.backlog_events + self.encoded_events.min(self.unread())
    }

    /// Bytes that the client has not taken yet.
    pub(super) fn output(&self) -> usize {
        self.unsent + self.out.len() + self.queued_bytes + self.tail.len()
    }
}
