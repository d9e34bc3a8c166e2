//! One client connection: its phase, and its parts.

use super::client::Client;
use super::handshake::Handshake;
use super::output::OutputQueue;
use super::requests::RequestQueue;
use super::sasl::SaslLogin;
use super::session::Session;
use crate::frontend::monitoring::{ConnInfo, Traffic};
use crate::ids::{ConnId, Instant, SessionId};
use crate::invariant::{Violation, require};
use crate::work::Work;

/// A connection goes through these in order, and may skip any but the last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Phase {
    /// No frame received yet.
    New,
    /// Session requested; frames received meanwhile wait.
    Connecting,
    /// Session established.
    Open,
    /// A queued reply will close the connection. Frames received after its request are ignored.
    Ending,
    /// That reply is in the output, behind long reads. Nothing more is added.
    Finishing,
    /// The connection closes as soon as its output is sent.
    Closing,
}

#[derive(Debug)]
pub struct Conn {
    pub client: Client,
    pub handshake: Handshake,
    pub sasl: SaslLogin,
    pub session: Session,
    pub requests: RequestQueue,
    pub output: OutputQueue,
    pub traffic: Traffic,
    id: ConnId,
    phase: Phase,
    /// The socket is lost. The connection only stays to submit the writes that it has received.
    is_gone: bool,
    opened_at: Instant,
    /// Work that the connection has caused.
    work: Work,
}

impl Conn {
    pub(super) fn new(id: ConnId, now: Instant, client: Client) -> Conn {
        Conn {
            client,
            handshake: Handshake::default(),
            sasl: SaslLogin::default(),
            session: Session::default(),
            requests: RequestQueue::default(),
            output: OutputQueue::default(),
            traffic: Traffic::default(),
            id,
            phase: Phase::New,
            is_gone: false,
            opened_at: now,
            work: 0,
        }
    }

    pub fn id(&self) -> ConnId {
        self.id
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    pub fn enter(&mut self, phase: Phase) {
        debug_assert!(phase >= self.phase, "a connection does not return to an earlier phase");
        self.phase = phase;
    }

    /// Returns true if the connection has its session, and no long read that its next request must wait for.
    pub fn starts_requests(&self) -> bool {
        self.phase == Phase::Open && self.requests.long_read().is_none()
    }

    /// Returns true if the client waits for nothing: no response, no event, and no close.
    pub fn is_answered(&self) -> bool {
        let has_output = self.output.bytes() > 0 || self.output.has_queued();
        self.requests.outstanding() == 0 && !has_output && self.phase < Phase::Closing
    }

    pub fn is_gone(&self) -> bool {
        self.is_gone
    }

    pub fn lose_socket(&mut self) {
        self.is_gone = true;
        self.output.set_unsent(0);
    }

    pub fn opened_at(&self) -> Instant {
        self.opened_at
    }

    /// Restarts the time that the connection has to ask for a session.
    pub fn reopen(&mut self, now: Instant) {
        self.opened_at = now;
    }

    pub fn work(&self) -> Work {
        self.work
    }

    pub fn add_work(&mut self, work: Work) {
        self.work += work;
    }

    pub fn info(&self) -> ConnInfo {
        let Traffic { received, sent, last_op, last_cxid, last_zxid, last_response, last_latency_ns, latency } =
            self.traffic;
        ConnInfo {
            id: self.id,
            peer: self.client.peer(),
            secure: self.client.is_secure(),
            session: self.session.id(),
            timeout_ms: self.session.timeout_ms(),
            established: self.opened_at,
            outstanding: self.requests.outstanding(),
            received,
            sent,
            last_op,
            last_cxid,
            last_zxid,
            last_response,
            last_latency_ns,
            latency,
            work: self.work,
        }
    }

    pub fn invariants(&self) -> Result<(), Violation> {
        self.requests.invariants()?;
        self.output.invariants(self.requests.long_reads().len())?;
        let has_session = self.session.id() != SessionId::NONE;
        match self.phase {
            Phase::New => require(!has_session && self.requests.outstanding() == 0, "the handshake comes first"),
            Phase::Connecting => require(!has_session && self.requests.started() == 0, "requests wait for the session"),
            Phase::Open => require(has_session, "an open connection has a session"),
            Phase::Ending => require(self.requests.started() > 0, "an ending connection waits for its last reply"),
            Phase::Finishing => require(self.requests.long_read().is_some(), "it closes after its last long read"),
            Phase::Closing => require(self.requests.long_read().is_none(), "closing cancels a long read"),
        }
    }
}
