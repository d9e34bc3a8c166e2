//! Servers log in to each other by SASL (`quorum.auth.*`), after the greetings and before the link is up.
//!
//! The server that connects announces the login in its greeting; the other one confirms in its own that it takes part.
//! Then they exchange tokens in frames:
//!
//! ```text
//! off size field
//!   0   1  0: the login continues; 1: the server that connects is admitted; 2: it is refused
//!   1   3  0
//!   4   4  length of the token, little-endian
//!   8  ..  token
//! ```
//!
//! Both servers make their tokens on a thread, because Kerberos reads files and may ask its KDC.

use crate::links::handshake_error::HandshakeError;
use crate::links::identity::AcceptedPeer;
use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use ringkeeper_protocol::sasl::{Answer, Exchange, Initiator};
use std::fmt::Debug;
use std::sync::Arc;

pub(crate) const FRAME_HEADER_BYTES: usize = 8;
pub(crate) const MAX_TOKEN_BYTES: usize = 64 << 10;
pub(crate) const STATUS_CONTINUE: u8 = 0;
pub(crate) const STATUS_ADMITTED: u8 = 1;
pub(crate) const STATUS_REJECTED: u8 = 2;

/// Method by which servers prove their identity to each other.
pub trait LinkLogin: Debug + Send + Sync {
    /// Begins to check a server that has connected and logs in.
    fn accept(&self) -> Box<dyn Exchange>;

    /// Checks that a server that has logged in as `principal` may be the one with these hosts. For a guest, which is
    /// not in the list of servers, they are the result of [`LinkLogin::host_of`].
    ///
    /// # Errors
    /// The reason for the refusal, worded to follow "the peer authenticated as `principal`,".
    fn admits(&self, principal: &str, hosts: &[String]) -> Result<(), String>;

    /// Returns the host in a principal; `None` if servers have no principals of their own.
    fn host_of(&self, _principal: &str) -> Option<String> {
        None
    }

    /// Begins a login at the server that has these hosts.
    ///
    /// # Errors
    /// The reason why the login cannot begin.
    fn initiate(&self, hosts: &[String]) -> Result<Box<dyn Initiator>, String>;
}

/// Settings of the login between servers.
#[derive(Clone, Debug)]
pub struct LinkSasl {
    pub login: Arc<dyn LinkLogin>,
    /// This server logs in on the connections that it makes, and refuses servers that offer no login.
    pub dial: bool,
    /// If true, servers that connect to this one must log in; if false, they may.
    pub required: bool,
}

/// One connection's login.
pub(crate) struct Login {
    greeted: AcceptedPeer,
    side: Side,
    /// Received part of an incomplete frame.
    received: Vec<u8>,
    /// Final token for a peer that has authenticated. It is sent when the peer is admitted.
    last_token: Vec<u8>,
}

pub(crate) enum Side {
    /// The other server logs in. `None` while a thread checks its token.
    Acceptor(Option<Box<dyn Exchange>>),
    /// This server logs in. `None` while a thread makes the next token.
    Initiator(Option<Box<dyn Initiator>>),
}

/// Result of a step of a login, with the state that the thread gives back.
pub(crate) enum StepResult {
    Token(Box<dyn Initiator>, Result<Vec<u8>, String>),
    Response(Box<dyn Exchange>, Result<Answer, String>),
}

/// Runs the steps of logins on threads, and queues their results for the executor.
pub(crate) struct LoginThreads {
    done: SegQueue<(u64, StepResult)>,
    waker: Arc<ThreadWaker>,
}

impl LoginThreads {
    pub(crate) fn new(waker: Arc<ThreadWaker>) -> Arc<LoginThreads> {
        Arc::new(LoginThreads { done: SegQueue::new(), waker })
    }

    /// Returns the next result, with the token of its connection.
    pub(crate) fn pop(&self) -> Option<(u64, StepResult)> {
        self.done.pop()
    }

    fn spawn(self: &Arc<Self>, link: u64, step: impl FnOnce() -> StepResult + Send + 'static) -> std::io::Result<()> {
        let threads = Arc::clone(self);
        let work = move || {
            threads.done.push((link, step()));
            threads.waker.wake();
        };
        ringkeeper_runtime::spawn_thread("login", work).map(drop)
    }
}

pub(crate) fn encode_frame(status: u8, token: &[u8]) -> Vec<u8> {
    let len = u32::try_from(token.len()).expect("tokens are short").to_le_bytes();
    [&[status, 0, 0, 0], &len[..], token].concat()
}

pub(crate) struct LoginFrame {
    pub(crate) status: u8,
    pub(crate) token: Vec<u8>,
}

impl Login {
    pub(crate) fn new(greeted: AcceptedPeer, side: Side) -> Login {
        Login { greeted, side, received: Vec::new(), last_token: Vec::new() }
    }

    pub(crate) fn peer(&self) -> AcceptedPeer {
        self.greeted
    }

    pub(crate) fn side_mut(&mut self) -> &mut Side {
        &mut self.side
    }

    pub(crate) fn set_last_token(&mut self, token: Vec<u8>) {
        self.last_token = token;
    }

    /// Returns the frame that ends a successful login.
    pub(crate) fn success_frame(&self) -> Vec<u8> {
        encode_frame(STATUS_ADMITTED, &self.last_token)
    }

    /// Starts a thread that computes the response to a SASL token. `link` identifies the connection in the result.
    pub(crate) fn start_step(&mut self, threads: &Arc<LoginThreads>, link: u64, token: Vec<u8>) -> Result<(), String> {
        const TOO_EARLY: &str = "the peer sent another token before this server had responded";
        let spawned = match &mut self.side {
            Side::Initiator(slot) => {
                let mut initiator = slot.take().ok_or(TOO_EARLY)?;
                threads.spawn(link, move || {
                    let token = initiator.answer(&token);
                    StepResult::Token(initiator, token)
                })
            }
            Side::Acceptor(slot) => {
                let mut exchange = slot.take().ok_or(TOO_EARLY)?;
                threads.spawn(link, move || {
                    let response = exchange.step(&token);
                    StepResult::Response(exchange, response)
                })
            }
        };
        spawned.map_err(|error| error.to_string())
    }

    /// Consumes bytes of the chunk, and returns the next frame once it is complete.
    pub(crate) fn next_frame(&mut self, chunk: &mut &[u8]) -> Result<Option<LoginFrame>, HandshakeError> {
        self.fill(FRAME_HEADER_BYTES, chunk);
        let Some([status, _, _, _, len @ ..]) = self.received.first_chunk::<FRAME_HEADER_BYTES>().copied() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(len) as usize;
        if len > MAX_TOKEN_BYTES {
            return Err(HandshakeError::Login("the peer sent an invalid SASL message".to_owned()));
        }
        self.fill(FRAME_HEADER_BYTES + len, chunk);
        if self.received.len() < FRAME_HEADER_BYTES + len {
            return Ok(None);
        }
        let token = self.received.split_off(FRAME_HEADER_BYTES);
        self.received.clear();
        Ok(Some(LoginFrame { status, token }))
    }

    fn fill(&mut self, len: usize, chunk: &mut &[u8]) {
        let take = len.saturating_sub(self.received.len()).min(chunk.len());
        let (front, rest) = chunk.split_at(take);
        self.received.extend_from_slice(front);
        *chunk = rest;
    }
}
