//! Exchanges and checks greetings, and makes a connection that has passed all checks the link to its peer.

use super::links::Links;
use crate::links::close_reason::CloseReason;
use crate::links::greeting::{GREETING_BYTES, is_greeting_prefix};
use crate::links::handshake_error::{HandshakeError, identify_protocol};
use crate::links::identity::{AcceptedPeer, Origin, RejectedGreeting};
use crate::links::link::{Link, Stage};
use crate::links::log_target;
use crate::tls::begins_tls;
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::link_rules::{AdmissionError, InboundConnection, LinkState};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

impl Links {
    /// Waits for the other side's greeting, with a deadline.
    pub(super) fn await_greeting(&self, link: &Rc<Link>) {
        link.advance(Stage::Greeting);
        link.deadline.set(Instant::now() + self.limits.greeting_timeout);
    }

    pub(super) fn send_first_greeting(&self, link: &Rc<Link>, peer: ServerId) {
        let logs_in = self.security.sasl().is_some_and(|sasl| sasl.dial);
        link.stream.lock().outbound.push_raw(&self.identity.greeting_to(link.hinted.get(), peer, 0, logs_in));
        if let Err(error) = link.send_queued(GREETING_BYTES) {
            self.close(link, CloseReason::Down(error.into()));
        }
    }

    /// Takes the greeting's bytes from the chunk, and checks the greeting when it is complete.
    pub(super) fn receive_greeting(&self, link: &Rc<Link>, chunk: &mut &[u8]) {
        let bytes = {
            let mut greeting = link.greeting.borrow_mut();
            let so_far = greeting.fill(chunk);
            if !is_greeting_prefix(so_far) {
                let uses_tls = link.origin == Origin::Accepted && begins_tls(so_far[0]);
                let error = if uses_tls { HandshakeError::UnexpectedTls } else { identify_protocol(so_far) };
                return self.close(link, CloseReason::Handshake(error));
            }
            if so_far.len() < GREETING_BYTES {
                return;
            }
            greeting.bytes
        };
        let check_membership = |id, incarnation| self.check_membership(id, incarnation);
        let greeted = match self.identity.validate(&bytes, link.origin, check_membership) {
            Ok(greeted) => greeted,
            Err(RejectedGreeting { error, sender }) => return self.reject_greeting(link, sender, error),
        };
        let needs_login = self
            .authenticate(link, greeted.peer)
            .and_then(|()| self.check_duplicate_id(link, &greeted))
            .and_then(|()| self.security.must_log_in(link.origin, greeted.logs_in));
        match needs_login {
            Ok(true) => self.begin_login(link, greeted),
            Ok(false) => self.admit(link, greeted),
            Err(error) => self.reject_greeting(link, Some(greeted.peer), error),
        }
    }

    /// Rejects a server, and tries to send it the reason, so that the operator finds it in that server's log too.
    pub(super) fn send_rejection(&self, link: &Rc<Link>, server: ServerId, error: HandshakeError) {
        let greeting = self.identity.greeting_to(link.hinted.get(), server, error.code(), false);
        link.stream.lock().outbound.push_raw(&greeting);
        let _ = link.send_queued(GREETING_BYTES);
        self.close(link, CloseReason::Handshake(error));
    }

    /// Makes the connection the link to its peer, and closes an older one.
    pub(super) fn establish(&self, link: &Rc<Link>, greeted: AcceptedPeer) {
        // The list, or the state of this server's own attempt, may have changed during the login.
        if link.origin == Origin::Accepted
            && let Err(error) = self
                .check_membership(greeted.peer, greeted.incarnation)
                .and_then(|()| self.check_duplicate_id(link, &greeted))
        {
            return self.close(link, CloseReason::Handshake(error));
        }
        self.replace_older(link, &greeted);
        // The service must see the old link go down before the new one comes up.
        self.reap_closed();
        if link.stage() == Stage::Closed {
            return;
        }
        let peer = self.peers.get_or_insert(greeted.peer);
        if link.origin == Origin::Accepted {
            link.peer.set(Some(peer.id()));
            // If there was a login, this server has greeted before it.
            if link.login.borrow().is_none() {
                link.stream.lock().outbound.push_raw(&self.identity.greeting(peer.id(), 0, false));
            }
            self.flush_link(link);
            if link.stage() == Stage::Closed {
                return;
            }
        }
        peer.attach(link, &greeted, Instant::now());
        self.diagnostics.borrow_mut().clear(peer.id());
        let AcceptedPeer { incarnation, version, port, .. } = greeted;
        self.heartbeats.add(link.token, &link.stream);
        self.abandon_attempts(peer.id());
        self.invalidate_hints();
        tracing::info!(target: log_target::RECEIVING, server = peer.id().0, remote = %link.remote,
            tls = !link.is_plain(), "link is up");
        self.service.notify().up(peer.id(), incarnation);
        self.service.notify().handshake(
            peer.id(),
            version,
            peer.is_at_listed_address(link, port),
            link.origin == Origin::Accepted,
        );
    }

    /// Checks that the member list allows this process of server `id` to connect.
    fn check_membership(&self, id: ServerId, incarnation: u64) -> Result<(), HandshakeError> {
        let connection = InboundConnection {
            peer: id,
            incarnation,
            is_member: self.peers.entry(id).is_some(),
            existing_link: self.link_state(id),
        };
        connection.check(self.identity.own, self.peers.allows_guests()).map_err(|error| match error {
            AdmissionError::NotAMember => HandshakeError::Unknown(id.0),
            AdmissionError::Redundant => HandshakeError::Redundant(id.0),
        })
    }

    fn link_state(&self, id: ServerId) -> LinkState {
        if let Some(peer) = self.peers.get(id)
            && peer.link().is_some()
            && let Some(up) = peer.up_link()
        {
            LinkState::Up { incarnation: up.incarnation }
        } else if self.connections.any(|link| link.is_attempt_to(id) && link.stage() > Stage::Connecting) {
            LinkState::Handshaking
        } else {
            LinkState::Down
        }
    }

    fn reject_greeting(&self, link: &Rc<Link>, sender: Option<ServerId>, mut error: HandshakeError) {
        // This server's address helps the operator to find the two servers with the same ID.
        if let HandshakeError::SameId { here, .. } = &mut error {
            *here = self.reachable_address(link);
        }
        match sender {
            Some(sender) if link.origin == Origin::Accepted && error.code() != 0 => {
                self.send_rejection(link, sender, error)
            }
            _ => self.close(link, CloseReason::Handshake(error)),
        }
    }

    /// Returns the address at which the other side of the connection can reach this server.
    fn reachable_address(&self, link: &Link) -> Option<SocketAddr> {
        let local = link.local_address()?;
        if link.origin == Origin::Accepted {
            return Some(local);
        }
        let listening = self.listeners.addresses();
        let port = listening.iter().find(|address| address.ip() == local.ip()).or(listening.first())?.port();
        Some(SocketAddr::new(local.ip(), port))
    }
}
