//! Servers log in to each other by SASL (`quorum.auth.*`), after the greetings and before the link is up.
//!
//! The server that connects announces the login in its greeting; the other one answers in its own that it takes part.
//! Then they exchange tokens in frames:
//!
//! ```text
//! off size field
//!   0   1  0: the login goes on; 1: the server that connects is let in; 2: it is refused
//!   1   3  0
//!   4   4  length of the token, little-endian
//!   8  ..  token
//! ```
//!
//! Both servers make their tokens on a thread, because Kerberos reads files and may ask its KDC.

use crate::links::Links;
use crate::links::greeting::GREETING_BYTES;
use crate::links::identity::{AcceptedPeer, Mismatch, Origin};
use crate::links::link::{End, Link, Stage};
use crate::wake::ThreadWaker;
use crossbeam::queue::SegQueue;
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::sasl::{Answer, Exchange, Initiator};
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

const FRAME_BYTES: usize = 8;
const MAX_TOKEN: usize = 64 << 10;
const GOES_ON: u8 = 0;
const LET_IN: u8 = 1;
const KEPT_OUT: u8 = 2;
/// Time limit of the whole login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Method by which servers prove their identity to each other.
pub trait LinkLogin: Debug + Send + Sync {
    /// Begins to check a server that has connected and logs in.
    fn accept(&self) -> Box<dyn Exchange>;

    /// Checks that a server that has logged in as `principal` may be the one with these hosts. For a guest, which is
    /// not in the list of servers, they are the result of [`LinkLogin::host_of`].
    ///
    /// # Errors
    /// The reason for the refusal, worded to follow "it is `principal`".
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
    pub(crate) greeted: AcceptedPeer,
    side: Side,
    /// Received part of an incomplete frame.
    received: Vec<u8>,
    /// Final token for a peer that has authenticated. It is sent when the peer is admitted.
    last_token: Vec<u8>,
}

enum Side {
    /// The other server logs in. `None` while a thread checks its token.
    Judge(Option<Box<dyn Exchange>>),
    /// This server logs in. `None` while a thread makes the next token.
    Initiator(Option<Box<dyn Initiator>>),
}

/// Result of a step of a login. A thread computes it, as Kerberos reads files and the network.
enum StepResult {
    Token(Box<dyn Initiator>, Result<Vec<u8>, String>),
    Answer(Box<dyn Exchange>, Result<Answer, String>),
}

/// Results on their way from the threads to the executor.
pub(crate) struct TokenResults {
    done: SegQueue<(u64, StepResult)>,
    waker: Arc<ThreadWaker>,
}

impl TokenResults {
    pub(crate) fn new(waker: Arc<ThreadWaker>) -> Arc<TokenResults> {
        Arc::new(TokenResults { done: SegQueue::new(), waker })
    }

    fn find(self: &Arc<Self>, link: u64, step: impl FnOnce() -> StepResult + Send + 'static) -> std::io::Result<()> {
        let answers = Arc::clone(self);
        let work = move || {
            answers.done.push((link, step()));
            answers.waker.wake();
        };
        ringkeeper_runtime::spawn_thread("login", work).map(drop)
    }
}

fn frame(status: u8, token: &[u8]) -> Vec<u8> {
    let len = u32::try_from(token.len()).expect("tokens are short").to_le_bytes();
    [&[status, 0, 0, 0], &len[..], token].concat()
}

impl Links {
    /// Returns true if the connection needs a login before it becomes a link. `offers`: the other side takes part in
    /// one.
    pub(crate) fn must_log_in(&self, origin: Origin, offers: bool) -> Result<bool, Mismatch> {
        let sasl = self.sasl.as_ref();
        match origin {
            Origin::Accepted => match (sasl, offers) {
                (None, true) => Err(Mismatch::UnexpectedLogin),
                (Some(sasl), false) if sasl.required => Err(Mismatch::WithoutLogin),
                _ => Ok(offers),
            },
            Origin::Dialled(_) => match (sasl.is_some_and(|sasl| sasl.dial), offers) {
                (true, false) => Err(Mismatch::NoLoginThere),
                (logs_in, _) => Ok(logs_in),
            },
        }
    }

    /// Begins the login, after both greetings.
    pub(crate) fn begin_login(&self, link: &Rc<Link>, greeted: AcceptedPeer) {
        let Some(sasl) = &self.sasl else { return };
        link.advance(Stage::LoggingIn);
        link.deadline.set(Instant::now() + LOGIN_TIMEOUT);
        let side = match link.origin {
            Origin::Accepted => {
                link.stream.lock().outbound.push_raw(&self.identity.greeting(greeted.peer, 0, true));
                Side::Judge(Some(sasl.login.accept()))
            }
            Origin::Dialled(_) => match sasl.login.initiate(&self.hosts(greeted.peer)) {
                Ok(initiator) => Side::Initiator(Some(initiator)),
                Err(why) => return self.end(link, End::Refused(Mismatch::Login(why))),
            },
        };
        let begins = matches!(side, Side::Initiator(_));
        *link.login.borrow_mut() = Some(Login { greeted, side, received: Vec::new(), last_token: Vec::new() });
        if begins {
            self.find_answer(link, Vec::new());
        } else if let Err(error) = link.send_queued(GREETING_BYTES) {
            self.end(link, End::Down(error.into()));
        }
    }

    fn hosts(&self, peer: ServerId) -> Vec<String> {
        let entry = self.peer(peer).and_then(|peer| peer.entry());
        entry.map_or_else(Vec::new, |entry| entry.names.iter().map(|name| name.to_str().into_owned()).collect())
    }

    /// Takes the login's frames from the chunk; leaves the bytes that belong to the link.
    pub(crate) fn take_login(&self, link: &Rc<Link>, chunk: &mut &[u8]) {
        while link.stage() == Stage::LoggingIn && !chunk.is_empty() {
            let whole = match &mut *link.login.borrow_mut() {
                Some(login) => login.next_frame(chunk),
                None => return,
            };
            match whole {
                Ok(Some((status, token))) => self.take_token(link, status, token),
                Ok(None) => return,
                Err(mismatch) => return self.end(link, End::Refused(mismatch)),
            }
        }
    }

    fn take_token(&self, link: &Rc<Link>, status: u8, token: Vec<u8>) {
        let mut login = link.login.borrow_mut();
        let Some(Login { greeted, side, .. }) = &mut *login else { return };
        let greeted = *greeted;
        match side {
            Side::Judge(_) => {
                drop(login);
                self.find_answer(link, token);
            }
            Side::Initiator(Some(initiator)) if status == LET_IN => {
                let finished = initiator.finish(&token);
                drop(login);
                match finished {
                    Ok(()) => self.come_up(link, greeted),
                    Err(why) => self.end(link, End::Refused(Mismatch::Login(why))),
                }
            }
            Side::Initiator(_) => {
                drop(login);
                match status {
                    GOES_ON => self.find_answer(link, token),
                    _ => self.end(link, End::Refused(Mismatch::KeptOut)),
                }
            }
        }
    }

    fn tell_verdict(&self, link: &Rc<Link>, greeted: AcceptedPeer, judged: Result<Answer, String>) {
        let (token, principal) = match judged {
            Ok(Answer { token, principal }) => (token.unwrap_or_default(), principal),
            Err(why) => return self.reject_login(link, Mismatch::Login(why)),
        };
        let Some(principal) = principal else {
            return self.send_token(link, Ok(token));
        };
        if let Some(login) = &mut *link.login.borrow_mut() {
            login.last_token = token;
        }
        {
            let mut credentials = link.credentials.borrow_mut();
            credentials.principal_host = self.sasl.as_ref().and_then(|sasl| sasl.login.host_of(&principal));
            credentials.principal = Some(principal);
        }
        self.admit(link, greeted);
    }

    /// Queues the last frame for a peer that has authenticated and is admitted.
    pub(crate) fn accept_login(&self, link: &Link) {
        if let Some(login) = &*link.login.borrow() {
            link.stream.lock().outbound.push_raw(&frame(LET_IN, &login.last_token));
        }
    }

    /// Ends the connection of a peer that has begun a login.
    pub(crate) fn reject_login(&self, link: &Rc<Link>, mismatch: Mismatch) {
        link.stream.lock().outbound.push_raw(&frame(KEPT_OUT, &[]));
        // The verdict is a courtesy, as for other refused servers: a failure to send it does not matter.
        let _ = link.send_queued(FRAME_BYTES);
        self.end(link, End::Refused(mismatch));
    }

    /// Has a thread make the answer to a token.
    fn find_answer(&self, link: &Rc<Link>, token: Vec<u8>) {
        let early = || Err("the peer sent another token before this server had responded".to_owned());
        let begun = match link.login.borrow_mut().as_mut().map(|login| &mut login.side) {
            Some(Side::Initiator(place)) => place.take().map(|mut initiator| {
                self.answers.find(link.token, move || {
                    let token = initiator.answer(&token);
                    StepResult::Token(initiator, token)
                })
            }),
            Some(Side::Judge(place)) => place.take().map(|mut exchange| {
                self.answers.find(link.token, move || {
                    let answer = exchange.step(&token);
                    StepResult::Answer(exchange, answer)
                })
            }),
            None => None,
        };
        let begun = begun.map_or_else(early, |started| started.map_err(|error| error.to_string()));
        if let Err(why) = begun {
            self.end(link, End::Refused(Mismatch::Login(why)));
        }
    }

    /// Sends the tokens that threads have made.
    pub(crate) fn take_answers(&self) {
        while let Some((link, result)) = self.answers.done.pop() {
            // The connection may have ended meanwhile.
            let Some(link) = self.table.borrow().get(&link).cloned().filter(|link| link.stage() == Stage::LoggingIn)
            else {
                continue;
            };
            let mut login = link.login.borrow_mut();
            let Some(Login { greeted, side, .. }) = &mut *login else { continue };
            let greeted = *greeted;
            match result {
                StepResult::Token(initiator, token) => {
                    *side = Side::Initiator(Some(initiator));
                    drop(login);
                    self.send_token(&link, token);
                }
                StepResult::Answer(exchange, answer) => {
                    *side = Side::Judge(Some(exchange));
                    drop(login);
                    self.tell_verdict(&link, greeted, answer);
                }
            }
        }
    }

    fn send_token(&self, link: &Rc<Link>, token: Result<Vec<u8>, String>) {
        match token {
            Ok(token) if token.len() <= MAX_TOKEN => {
                let said = frame(GOES_ON, &token);
                link.stream.lock().outbound.push_raw(&said);
                if let Err(error) = link.send_queued(said.len()) {
                    self.end(link, End::Down(error.into()));
                }
            }
            Ok(_) => self.end(link, End::Refused(Mismatch::Login("this server's token is too long".to_owned()))),
            Err(why) => self.end(link, End::Refused(Mismatch::Login(why))),
        }
    }
}

impl Login {
    /// Returns status and token of the next frame, when it is complete.
    fn next_frame(&mut self, chunk: &mut &[u8]) -> Result<Option<(u8, Vec<u8>)>, Mismatch> {
        self.complete(FRAME_BYTES, chunk);
        let Some([status, _, _, _, len @ ..]) = self.received.first_chunk::<FRAME_BYTES>().copied() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(len) as usize;
        if len > MAX_TOKEN {
            return Err(Mismatch::Login("the peer sent an invalid SASL message".to_owned()));
        }
        self.complete(FRAME_BYTES + len, chunk);
        if self.received.len() < FRAME_BYTES + len {
            return Ok(None);
        }
        let token = self.received.split_off(FRAME_BYTES);
        self.received.clear();
        Ok(Some((status, token)))
    }

    fn complete(&mut self, len: usize, chunk: &mut &[u8]) {
        let take = len.saturating_sub(self.received.len()).min(chunk.len());
        let (front, rest) = chunk.split_at(take);
        self.received.extend_from_slice(front);
        *chunk = rest;
    }
}
