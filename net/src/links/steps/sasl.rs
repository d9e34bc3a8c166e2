//! Drives the SASL exchange of a connection. `links/sasl.rs` has its frames and its state.

use super::links::Links;
use crate::links::close_reason::CloseReason;
use crate::links::handshake_error::HandshakeError;
use crate::links::hello::{HELLO_BYTES, NO_REJECTION};
use crate::links::identity::{AcceptedPeer, Origin};
use crate::links::link::{Link, Stage};
use crate::links::sasl::{
    CompletedStep, FRAME_HEADER_BYTES, MAX_TOKEN_BYTES, Role, STATUS_ADMITTED, STATUS_CONTINUE, STATUS_REJECTED,
    SaslFrame, SaslSession, StepResult, encode_frame,
};
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::sasl::Answer;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Time limit of the whole SASL exchange.
const SASL_TIMEOUT: Duration = Duration::from_secs(10);

impl Links {
    /// Begins the exchange once the peer's hello has been accepted. An acceptor first responds with its hello.
    pub(super) fn begin_sasl(&self, link: &Rc<Link>, peer_info: AcceptedPeer) {
        let Some(sasl) = self.security.sasl() else { return };
        link.advance(Stage::Authenticating);
        link.deadline.set(Instant::now() + SASL_TIMEOUT);
        let role = match link.origin {
            Origin::Accepted => {
                link.stream.lock().outbound.push_raw(&self.identity.hello(peer_info.peer, NO_REJECTION, true));
                Role::Acceptor(Some(sasl.authenticator.accept()))
            }
            Origin::Dialled(_) => match sasl.authenticator.initiate(&self.listed_hosts(peer_info.peer)) {
                Ok(initiator) => Role::Initiator(Some(initiator)),
                Err(reason) => return self.fail_sasl(link, reason),
            },
        };
        let is_initiator = matches!(role, Role::Initiator(_));
        *link.sasl.borrow_mut() = Some(SaslSession::new(peer_info, role));
        if is_initiator {
            self.start_sasl_step(link, Vec::new());
        } else if let Err(error) = link.send_queued(HELLO_BYTES) {
            self.close(link, CloseReason::Down(error.into()));
        }
    }

    /// Takes the SASL exchange's frames from the chunk; leaves the bytes that belong to the link.
    pub(super) fn receive_sasl(&self, link: &Rc<Link>, chunk: &mut &[u8]) {
        while link.stage() == Stage::Authenticating && !chunk.is_empty() {
            let parsed = match &mut *link.sasl.borrow_mut() {
                Some(session) => session.next_frame(chunk),
                None => return,
            };
            match parsed {
                Ok(Some(SaslFrame { status, token })) => self.handle_sasl_frame(link, status, token),
                Ok(None) => return,
                Err(error) => return self.close(link, CloseReason::Handshake(error)),
            }
        }
    }

    /// Continues the SASL exchanges whose threads have finished a step.
    pub(super) fn poll_sasl_steps(&self) {
        while let Some(CompletedStep { connection_id, result }) = self.sasl_threads.pop_completed() {
            // The connection may have ended meanwhile.
            let Some(link) = self.connections.get(connection_id).filter(|link| link.stage() == Stage::Authenticating)
            else {
                continue;
            };
            let mut slot = link.sasl.borrow_mut();
            let Some(session) = &mut *slot else { continue };
            let peer_info = session.peer();
            let role = session.role_mut();
            match result {
                StepResult::Initiator { initiator, result } => {
                    *role = Role::Initiator(Some(initiator));
                    drop(slot);
                    match result {
                        Ok(token) => self.send_token(&link, &token),
                        Err(reason) => self.fail_sasl(&link, reason),
                    }
                }
                StepResult::Acceptor { exchange, result } => {
                    *role = Role::Acceptor(Some(exchange));
                    drop(slot);
                    self.finish_acceptor_step(&link, peer_info, result);
                }
            }
        }
    }

    /// Queues the last frame for a peer that has authenticated and is admitted.
    pub(super) fn accept_sasl(&self, link: &Link) {
        if let Some(session) = &*link.sasl.borrow() {
            link.stream.lock().outbound.push_raw(&session.success_frame());
        }
    }

    /// Sends a rejection to a peer that has begun a SASL exchange, and closes its connection.
    pub(super) fn reject_sasl(&self, link: &Rc<Link>, error: HandshakeError) {
        link.stream.lock().outbound.push_raw(&encode_frame(STATUS_REJECTED, &[]));
        // The connection is closed anyway, so a failure to send does not matter.
        let _ = link.send_queued(FRAME_HEADER_BYTES);
        self.close(link, CloseReason::Handshake(error));
    }

    fn listed_hosts(&self, peer: ServerId) -> Vec<String> {
        let entry = self.peers.entry(peer);
        entry.map_or_else(Vec::new, |entry| entry.names().iter().map(|name| name.to_str().into_owned()).collect())
    }

    fn handle_sasl_frame(&self, link: &Rc<Link>, status: u8, token: Vec<u8>) {
        let mut slot = link.sasl.borrow_mut();
        let Some(session) = &mut *slot else { return };
        let peer_info = session.peer();
        let role = session.role_mut();
        match role {
            Role::Acceptor(_) => {
                drop(slot);
                self.start_sasl_step(link, token);
            }
            Role::Initiator(Some(initiator)) if status == STATUS_ADMITTED => {
                let finished = initiator.finish(&token);
                drop(slot);
                match finished {
                    Ok(()) => {
                        link.peer_info.set(Some(peer_info));
                        self.establish(link, peer_info);
                    }
                    Err(reason) => self.fail_sasl(link, reason),
                }
            }
            Role::Initiator(_) => {
                drop(slot);
                match status {
                    STATUS_CONTINUE => self.start_sasl_step(link, token),
                    STATUS_REJECTED => self.close(link, CloseReason::Handshake(HandshakeError::SaslRejected)),
                    _ => self.fail_sasl(link, format!("the peer sent the unexpected status {status}")),
                }
            }
        }
    }

    /// Sends the next challenge or, once the peer has authenticated, continues with its admission.
    fn finish_acceptor_step(&self, link: &Rc<Link>, peer_info: AcceptedPeer, response: Result<Answer, String>) {
        let (token, principal) = match response {
            Ok(Answer { token, principal }) => (token.unwrap_or_default(), principal),
            Err(reason) => return self.reject_sasl(link, HandshakeError::Sasl(reason)),
        };
        let Some(principal) = principal else {
            return self.send_token(link, &token);
        };
        if let Some(session) = &mut *link.sasl.borrow_mut() {
            session.set_final_token(token);
        }
        {
            let mut credentials = link.credentials.borrow_mut();
            credentials.principal_host = self.security.sasl().and_then(|sasl| sasl.authenticator.host_of(&principal));
            credentials.principal = Some(principal);
        }
        self.admit(link, peer_info);
    }

    /// Starts to compute the response to a token.
    fn start_sasl_step(&self, link: &Rc<Link>, token: Vec<u8>) {
        let started =
            link.sasl.borrow_mut().as_mut().map(|session| session.start_step(&self.sasl_threads, link.token, token));
        if let Some(Err(reason)) = started {
            self.fail_sasl(link, reason);
        }
    }

    /// Sends the token that a step has produced.
    fn send_token(&self, link: &Rc<Link>, token: &[u8]) {
        if token.len() > MAX_TOKEN_BYTES {
            return self.fail_sasl(link, "this server's token is too long".to_owned());
        }
        let bytes = encode_frame(STATUS_CONTINUE, token);
        link.stream.lock().outbound.push_raw(&bytes);
        if let Err(error) = link.send_queued(bytes.len()) {
            self.close(link, CloseReason::Down(error.into()));
        }
    }

    /// Closes the connection. Unlike [`Links::reject_sasl`], it sends the peer nothing.
    fn fail_sasl(&self, link: &Rc<Link>, reason: String) {
        self.close(link, CloseReason::Handshake(HandshakeError::Sasl(reason)));
    }
}
