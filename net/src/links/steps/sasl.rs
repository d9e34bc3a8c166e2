//! Runs the SASL login of a connection. `login.rs` has its frames and its state.

use super::links::Links;
use crate::links::close_reason::CloseReason;
use crate::links::greeting::GREETING_BYTES;
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::{AcceptedPeer, Origin};
use crate::links::link::{Link, Stage};
use crate::links::login::{
    FRAME_HEADER_BYTES, Login, LoginFrame, MAX_TOKEN_BYTES, STATUS_ADMITTED, STATUS_CONTINUE, STATUS_REJECTED, Side,
    StepResult, encode_frame,
};
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::sasl::Answer;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Time limit of the whole login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

impl Links {
    /// Begins the login, after both greetings.
    pub(super) fn begin_login(&self, link: &Rc<Link>, greeted: AcceptedPeer) {
        let Some(sasl) = self.security.sasl() else { return };
        link.advance(Stage::LoggingIn);
        link.deadline.set(Instant::now() + LOGIN_TIMEOUT);
        let side = match link.origin {
            Origin::Accepted => {
                link.stream.lock().outbound.push_raw(&self.identity.greeting(greeted.peer, 0, true));
                Side::Acceptor(Some(sasl.login.accept()))
            }
            Origin::Dialled(_) => match sasl.login.initiate(&self.hosts(greeted.peer)) {
                Ok(initiator) => Side::Initiator(Some(initiator)),
                Err(reason) => return self.close(link, CloseReason::Handshake(HandshakeError::Login(reason))),
            },
        };
        let is_initiator = matches!(side, Side::Initiator(_));
        *link.login.borrow_mut() = Some(Login::new(greeted, side));
        if is_initiator {
            self.start_login_step(link, Vec::new());
        } else if let Err(error) = link.send_queued(GREETING_BYTES) {
            self.close(link, CloseReason::Down(error.into()));
        }
    }

    /// Takes the login's frames from the chunk; leaves the bytes that belong to the link.
    pub(super) fn receive_login(&self, link: &Rc<Link>, chunk: &mut &[u8]) {
        while link.stage() == Stage::LoggingIn && !chunk.is_empty() {
            let parsed = match &mut *link.login.borrow_mut() {
                Some(login) => login.next_frame(chunk),
                None => return,
            };
            match parsed {
                Ok(Some(LoginFrame { status, token })) => self.handle_login_frame(link, status, token),
                Ok(None) => return,
                Err(error) => return self.close(link, CloseReason::Handshake(error)),
            }
        }
    }

    /// Continues the logins whose threads have finished a step.
    pub(super) fn poll_logins(&self) {
        while let Some((link, result)) = self.login_threads.pop() {
            // The connection may have ended meanwhile.
            let Some(link) = self.connections.get(link).filter(|link| link.stage() == Stage::LoggingIn) else {
                continue;
            };
            let mut login = link.login.borrow_mut();
            let Some(state) = &mut *login else { continue };
            let greeted = state.peer();
            let side = state.side_mut();
            match result {
                StepResult::Token(initiator, token) => {
                    *side = Side::Initiator(Some(initiator));
                    drop(login);
                    self.send_token(&link, token);
                }
                StepResult::Response(exchange, response) => {
                    *side = Side::Acceptor(Some(exchange));
                    drop(login);
                    self.finish_acceptor_step(&link, greeted, response);
                }
            }
        }
    }

    /// Queues the last frame for a peer that has authenticated and is admitted.
    pub(super) fn accept_login(&self, link: &Link) {
        if let Some(login) = &*link.login.borrow() {
            link.stream.lock().outbound.push_raw(&login.success_frame());
        }
    }

    /// Closes the connection of a peer that has begun a login.
    pub(super) fn reject_login(&self, link: &Rc<Link>, error: HandshakeError) {
        link.stream.lock().outbound.push_raw(&encode_frame(STATUS_REJECTED, &[]));
        // The connection is closed anyway, so a failure to send does not matter.
        let _ = link.send_queued(FRAME_HEADER_BYTES);
        self.close(link, CloseReason::Handshake(error));
    }

    fn hosts(&self, peer: ServerId) -> Vec<String> {
        let entry = self.peers.entry(peer);
        entry.map_or_else(Vec::new, |entry| entry.names().iter().map(|name| name.to_str().into_owned()).collect())
    }

    fn handle_login_frame(&self, link: &Rc<Link>, status: u8, token: Vec<u8>) {
        let mut login = link.login.borrow_mut();
        let Some(state) = &mut *login else { return };
        let greeted = state.peer();
        let side = state.side_mut();
        match side {
            Side::Acceptor(_) => {
                drop(login);
                self.start_login_step(link, token);
            }
            Side::Initiator(Some(initiator)) if status == STATUS_ADMITTED => {
                let finished = initiator.finish(&token);
                drop(login);
                match finished {
                    Ok(()) => self.establish(link, greeted),
                    Err(reason) => self.close(link, CloseReason::Handshake(HandshakeError::Login(reason))),
                }
            }
            Side::Initiator(_) => {
                drop(login);
                match status {
                    STATUS_CONTINUE => self.start_login_step(link, token),
                    _ => self.close(link, CloseReason::Handshake(HandshakeError::LoginRejected)),
                }
            }
        }
    }

    fn finish_acceptor_step(&self, link: &Rc<Link>, greeted: AcceptedPeer, response: Result<Answer, String>) {
        let (token, principal) = match response {
            Ok(Answer { token, principal }) => (token.unwrap_or_default(), principal),
            Err(reason) => return self.reject_login(link, HandshakeError::Login(reason)),
        };
        let Some(principal) = principal else {
            return self.send_token(link, Ok(token));
        };
        if let Some(login) = &mut *link.login.borrow_mut() {
            login.set_last_token(token);
        }
        {
            let mut credentials = link.credentials.borrow_mut();
            credentials.principal_host = self.security.sasl().and_then(|sasl| sasl.login.host_of(&principal));
            credentials.principal = Some(principal);
        }
        self.admit(link, greeted);
    }

    /// Starts to compute the response to a token.
    fn start_login_step(&self, link: &Rc<Link>, token: Vec<u8>) {
        let started =
            link.login.borrow_mut().as_mut().map(|login| login.start_step(&self.login_threads, link.token, token));
        if let Some(Err(reason)) = started {
            self.close(link, CloseReason::Handshake(HandshakeError::Login(reason)));
        }
    }

    fn send_token(&self, link: &Rc<Link>, token: Result<Vec<u8>, String>) {
        match token {
            Ok(token) if token.len() <= MAX_TOKEN_BYTES => {
                let bytes = encode_frame(STATUS_CONTINUE, &token);
                link.stream.lock().outbound.push_raw(&bytes);
                if let Err(error) = link.send_queued(bytes.len()) {
                    self.close(link, CloseReason::Down(error.into()));
                }
            }
            Ok(_) => self.close(
                link,
                CloseReason::Handshake(HandshakeError::Login("this server's token is too long".to_owned())),
            ),
            Err(reason) => self.close(link, CloseReason::Handshake(HandshakeError::Login(reason))),
        }
    }
}
