//! TLS of links: handshakes and decryption.
//!
//! A link without TLS pays only for one check of its transport per system call. A handshake is a stage before the
//! hello, with a time limit of its own; while many are under way, each pass takes only some of their steps.

use super::links::Links;
use super::receiving::ReadAttempt;
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::Origin;
use crate::links::link::{Link, Stage};
use crate::links::peer_certificate::PeerCertificate;
use crate::links::stream::Transport;
use crate::links::tls_advice::explain_tls_error;
use crate::nonblocking;
use crate::sockets::SCRATCH_BYTES;
use crate::tls::{RECORD_BYTES, Session, TlsError, begins_tls};
use ringkeeper_protocol::ids::ServerId;
use rustls::pki_types::ServerName;
use std::rc::Rc;
use std::time::Instant;

/// Maximum number of encrypted bytes per receive: their plain bytes must fit into the shared buffer.
const WIRE_BYTES: usize = SCRATCH_BYTES - RECORD_BYTES;

impl Links {
    /// Begins the handshake on a connection that this server has made: with TLS if outgoing connections use it, and
    /// otherwise with the hello. An error closes the connection.
    pub(super) fn begin_outbound_handshake(&self, link: &Rc<Link>, peer: ServerId) {
        let Some(tls) = self.security.tls().filter(|tls| tls.dial) else {
            self.await_hello(link);
            return self.send_first_hello(link, peer);
        };
        let listed_name = self.peers.get(peer).and_then(|peer| peer.entry()?.names().first().cloned());
        let name = listed_name.unwrap_or_else(|| ServerName::from(link.remote.ip()));
        link.advance(Stage::TlsHandshake);
        self.attach_session(link, self.security.session_endpoint(&tls.endpoint).connect(name));
        if let Err(error) = link.send_tls() {
            self.close(link, CloseReason::Down(error.into()));
        }
    }

    /// Receives once from a connection that speaks TLS, or may turn out to.
    pub(super) fn receive_tls(&self, link: &Rc<Link>) -> ReadAttempt {
        let mut wire = self.wire.borrow_mut();
        wire.resize(WIRE_BYTES, 0);
        let received = nonblocking::receive(link.as_fd(), &mut wire[..]);
        if let Ok(Some(n @ 1..)) = received {
            self.handle_tls_bytes(link, &wire[..n]);
        }
        ReadAttempt { received, wanted: WIRE_BYTES }
    }

    fn attach_session(&self, link: &Rc<Link>, session: Result<Session, TlsError>) {
        match session {
            Ok(session) => {
                link.deadline.set(Instant::now() + session.handshake_timeout());
                link.set_transport(Transport::Tls(Box::new(session)));
            }
            Err(failure) => self.close(link, CloseReason::Handshake(HandshakeError::Tls(explain_tls_error(&failure)))),
        }
    }

    fn handle_tls_bytes(&self, link: &Rc<Link>, wire: &[u8]) {
        let is_undecided = link.stage() == Stage::TlsHandshake && !link.uses_tls();
        if is_undecided && !begins_tls(wire[0]) {
            link.set_transport(Transport::Plain);
            self.await_hello(link);
            return self.handle_bytes(link, wire);
        }
        if is_undecided && let Some(tls) = self.security.tls() {
            self.attach_session(link, self.security.session_endpoint(&tls.endpoint).accept());
        }
        if link.stage() < Stage::Closed {
            self.decrypt(link, wire);
        }
    }

    /// Decrypts received bytes, and handles them.
    fn decrypt(&self, link: &Rc<Link>, wire: &[u8]) {
        let mut scratch = self.scratch.borrow_mut();
        let mut state = link.stream.lock();
        let (plaintext, handshake_outcome) = match &mut state.transport {
            Transport::Tls(session) => (session.decrypt(wire, &mut scratch), session.take_completion(link.remote.ip())),
            _ => unreachable!("only a connection with a TLS session is decrypted"),
        };
        state.has_tls_failed |= plaintext.is_err();
        drop(state);
        // The output is sent after a failure too: an alert tells the other side the reason.
        let sent = link.send_tls();
        let plaintext = match plaintext {
            Ok(plaintext) => plaintext,
            Err(failure) if link.stage() == Stage::Up => {
                return self.close(link, CloseReason::Down(LinkDown::Tls(explain_tls_error(&failure))));
            }
            Err(failure) => {
                return self.close(link, CloseReason::Handshake(HandshakeError::Tls(explain_tls_error(&failure))));
            }
        };
        if let Err(error) = sent {
            return self.close(link, CloseReason::Down(error.into()));
        }
        if let Some(outcome) = handshake_outcome {
            // With admission rules, the outcome always has the peer's certificate, if it sent one. Without them, a
            // certificate for another source address is withheld; `check_tls_identity` still checks a member's names.
            if let Some(der) = outcome.into_certificate() {
                let Some(certificate) = PeerCertificate::parse(der) else {
                    let error = HandshakeError::Tls("the peer's certificate is malformed".to_owned());
                    return self.close(link, CloseReason::Handshake(error));
                };
                link.credentials.borrow_mut().certificate = Some(certificate);
            }
            self.on_tls_established(link);
        }
        if link.stage() < Stage::Closed {
            self.handle_bytes(link, &scratch[..plaintext.len]);
        }
        if plaintext.is_eof {
            self.close(link, CloseReason::Down(LinkDown::Closed));
        }
    }

    /// Continues after the handshake. If this server has made the connection, it sends its hello, provided that the
    /// certificate is that of the expected peer.
    fn on_tls_established(&self, link: &Rc<Link>) {
        self.await_hello(link);
        if let Origin::Dialled(peer) = link.origin {
            match self.check_tls_identity(link, peer) {
                Ok(()) => self.send_first_hello(link, peer),
                Err(error) => self.send_rejection(link, peer, error),
            }
        }
    }
}
