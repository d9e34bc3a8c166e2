//! SASL authentication between servers (`quorum.auth.*`).
//! `steps/sasl.rs` drives the exchange, after the hello messages and before the link is up.
//!
//! The server that connects is the *initiator*, and the other one is the *acceptor*. Both set the SASL flag in their
//! hello. They then exchange SASL tokens, one per frame, beginning with the initiator.

use crate::links::handshake_error::HandshakeError;
use crate::links::identity::AcceptedPeer;
use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use ringkeeper_protocol::sasl::{Answer, Exchange, Initiator};
use std::fmt::Debug;
use std::sync::Arc;

pub(crate) const FRAME_HEADER_BYTES: usize = 8;
/// Longest token. It bounds the memory that an unauthenticated peer can make this server allocate.
pub(crate) const MAX_TOKEN_BYTES: usize = 64 << 10;
pub(crate) const STATUS_CONTINUE: u8 = 0;
pub(crate) const STATUS_ADMITTED: u8 = 1;
pub(crate) const STATUS_REJECTED: u8 = 2;

/// The SASL mechanism and the credentials with which servers authenticate each other.
pub trait PeerAuthenticator: Debug + Send + Sync {
    /// Creates the acceptor's side of an exchange, for an inbound connection.
    fn accept(&self) -> Box<dyn Exchange>;

    /// Checks that an authenticated `principal` is authorized to act as the server with these hosts. For a non-member,
    /// `hosts` is the result of [`PeerAuthenticator::host_of`].
    ///
    /// # Errors
    /// The reason for the rejection, worded to follow "the peer authenticated as `principal`,".
    fn authorize(&self, principal: &str, hosts: &[String]) -> Result<(), String>;

    /// Returns the host in a principal; `None` unless each server has a separate principal.
    fn host_of(&self, _principal: &str) -> Option<String> {
        None
    }

    /// Creates the initiator's side of an exchange with the server that has these hosts.
    ///
    /// # Errors
    /// The reason why authentication cannot begin.
    fn initiate(&self, hosts: &[String]) -> Result<Box<dyn Initiator>, String>;
}

/// Settings of SASL between servers.
#[derive(Clone, Debug)]
pub struct LinkSasl {
    /// The mechanism and the credentials.
    pub authenticator: Arc<dyn PeerAuthenticator>,
    /// Outbound connections use SASL, and fail if the peer has not enabled it (`quorum.auth.learnerRequireSasl`).
    pub dial: bool,
    /// Inbound connections must use SASL; otherwise it is optional for them (`quorum.auth.serverRequireSasl`).
    pub required: bool,
}

/// The frame that carries one SASL token between servers.
///
/// ```text
/// off size field
///   0   1  status    0: the exchange continues; 1: the initiator is admitted; 2: it is rejected
///   1   3  reserved  0
///   4   4  length    of the token, little-endian
///   8  ..  token
/// ```
pub(crate) struct SaslFrame {
    /// One of the `STATUS_` constants. Only the acceptor decides the outcome, so it ignores the initiator's status.
    pub(crate) status: u8,
    pub(crate) token: Vec<u8>,
}

pub(crate) fn encode_frame(status: u8, token: &[u8]) -> Vec<u8> {
    let len = u32::try_from(token.len()).expect("tokens are short").to_le_bytes();
    [&[status, 0, 0, 0], &len[..], token].concat()
}

#[derive(Default)]
struct FrameReader {
    /// Received part of an incomplete frame.
    received: Vec<u8>,
}

impl FrameReader {
    /// Consumes bytes of the chunk, and returns the next frame once it is complete.
    fn next_frame(&mut self, chunk: &mut &[u8]) -> Result<Option<SaslFrame>, HandshakeError> {
        self.fill(FRAME_HEADER_BYTES, chunk);
        let Some([status, _, _, _, len @ ..]) = self.received.first_chunk::<FRAME_HEADER_BYTES>().copied() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(len) as usize;
        if len > MAX_TOKEN_BYTES {
            return Err(HandshakeError::Sasl("the peer sent an invalid SASL message".to_owned()));
        }
        self.fill(FRAME_HEADER_BYTES + len, chunk);
        if self.received.len() < FRAME_HEADER_BYTES + len {
            return Ok(None);
        }
        let token = self.received.split_off(FRAME_HEADER_BYTES);
        self.received.clear();
        Ok(Some(SaslFrame { status, token }))
    }

    /// Moves bytes from the chunk until `len` bytes of the frame are buffered, or the chunk is empty.
    fn fill(&mut self, len: usize, chunk: &mut &[u8]) {
        let take = len.saturating_sub(self.received.len()).min(chunk.len());
        let (front, rest) = chunk.split_at(take);
        self.received.extend_from_slice(front);
        *chunk = rest;
    }
}

/// State of the SASL exchange on one connection.
pub(crate) struct SaslSession {
    /// The identity that the peer has claimed in its hello.
    peer: AcceptedPeer,
    role: Role,
    reader: FrameReader,
    /// The acceptor's last token. It is withheld until the authenticated peer has also passed the admission checks.
    final_token: Vec<u8>,
}

/// This server's role in the exchange, with the mechanism's state. That is `None` while a thread is running a step.
pub(crate) enum Role {
    Acceptor(Option<Box<dyn Exchange>>),
    Initiator(Option<Box<dyn Initiator>>),
}

impl SaslSession {
    pub(crate) fn new(peer: AcceptedPeer, role: Role) -> SaslSession {
        SaslSession { peer, role, reader: FrameReader::default(), final_token: Vec::new() }
    }

    pub(crate) fn peer(&self) -> AcceptedPeer {
        self.peer
    }

    pub(crate) fn role_mut(&mut self) -> &mut Role {
        &mut self.role
    }

    pub(crate) fn set_final_token(&mut self, token: Vec<u8>) {
        self.final_token = token;
    }

    /// Returns the frame with which the acceptor completes a successful exchange.
    pub(crate) fn success_frame(&self) -> Vec<u8> {
        encode_frame(STATUS_ADMITTED, &self.final_token)
    }

    /// Starts a thread that evaluates the peer's token, which is empty in the initiator's first step.
    ///
    /// # Errors
    /// The previous step is still running, or the thread cannot be started.
    pub(crate) fn start_step(
        &mut self,
        threads: &Arc<SaslThreads>,
        connection_id: u64,
        peer_token: Vec<u8>,
    ) -> Result<(), String> {
        const STEP_IN_PROGRESS: &str = "the peer sent another token before this server had responded";
        let spawned = match &mut self.role {
            Role::Initiator(slot) => {
                let mut initiator = slot.take().ok_or(STEP_IN_PROGRESS)?;
                threads.spawn(connection_id, move || {
                    let result = initiator.answer(&peer_token);
                    StepResult::Initiator { initiator, result }
                })
            }
            Role::Acceptor(slot) => {
                let mut exchange = slot.take().ok_or(STEP_IN_PROGRESS)?;
                threads.spawn(connection_id, move || {
                    let result = exchange.step(&peer_token);
                    StepResult::Acceptor { exchange, result }
                })
            }
        };
        spawned.map_err(|error| format!("cannot start a thread: {error}"))
    }

    /// Consumes bytes of the chunk, and returns the next frame once it is complete.
    pub(crate) fn next_frame(&mut self, chunk: &mut &[u8]) -> Result<Option<SaslFrame>, HandshakeError> {
        self.reader.next_frame(chunk)
    }
}

/// Result of one step, together with the mechanism's state, which the thread returns.
pub(crate) enum StepResult {
    /// `result` has the next token to send.
    Initiator { initiator: Box<dyn Initiator>, result: Result<Vec<u8>, String> },
    /// `result` has the next token to send and, after the last step, the peer's principal.
    Acceptor { exchange: Box<dyn Exchange>, result: Result<Answer, String> },
}

/// A step that a thread has finished.
pub(crate) struct CompletedStep {
    /// Key of the connection in `Connections`. The connection may have been closed meanwhile.
    pub(crate) connection_id: u64,
    pub(crate) result: StepResult,
}

/// Runs each step on a new thread, and queues the results for the executor. Kerberos reads files and may contact its
/// KDC, which would block the executor.
pub(crate) struct SaslThreads {
    completed: SegQueue<CompletedStep>,
    waker: Arc<ThreadWaker>,
}

impl SaslThreads {
    pub(crate) fn new(waker: Arc<ThreadWaker>) -> Arc<SaslThreads> {
        Arc::new(SaslThreads { completed: SegQueue::new(), waker })
    }

    pub(crate) fn pop_completed(&self) -> Option<CompletedStep> {
        self.completed.pop()
    }

    fn spawn(
        self: &Arc<Self>,
        connection_id: u64,
        step: impl FnOnce() -> StepResult + Send + 'static,
    ) -> std::io::Result<()> {
        let threads = Arc::clone(self);
        // The thread is detached: its result arrives through the queue.
        ringkeeper_runtime::spawn_thread("login", move || {
            threads.completed.push(CompletedStep { connection_id, result: step() });
            threads.waker.wake();
        })?;
        Ok(())
    }
}
