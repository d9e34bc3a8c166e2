//! Exchanges and checks hello messages, and makes a connection that has passed all checks the link to its peer.

use super::links::Links;
use crate::links::Handshake;
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::envelope::VERDICT;
use crate::links::handshake_error::{HandshakeError, identify_protocol};
use crate::links::hello::{HELLO_BYTES, NO_REJECTION, is_hello_prefix};
use crate::links::identity::{AcceptedPeer, Origin, RejectedHello};
use crate::links::link::{Link, Stage};
use crate::tls::begins_tls;
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::link_rules::{Access, AdmissionError, InboundConnection, LinkState};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

impl Links {
    /// Waits for the other side's hello, with a deadline.
    pub(super) fn await_hello(&self, link: &Rc<Link>) {
        link.advance(Stage::Hello);
        link.deadline.set(Instant::now() + self.limits.hello_timeout);
    }

    /// Sends the hello on a connection that this server has dialled. The accepting side only responds.
    pub(super) fn send_first_hello(&self, link: &Rc<Link>, peer: ServerId) {
        let uses_sasl = self.security.sasl().is_some_and(|sasl| sasl.dial);
        let hello = match link.probe.get() {
            Some(probe) => self.identity.probe(peer, probe),
            None => self.identity.hello_with_hint(link.hinted_incarnation.get(), peer, NO_REJECTION, uses_sasl),
        };
        link.stream.lock().outbound.push_raw(&hello);
        if let Err(error) = link.send_queued(HELLO_BYTES) {
            self.close(link, CloseReason::Down(error.into()));
        }
    }

    /// Takes the hello's bytes from the chunk, and checks the hello when it is complete.
    pub(super) fn receive_hello(&self, link: &Rc<Link>, chunk: &mut &[u8]) {
        let bytes = {
            let mut hello = link.hello.borrow_mut();
            let received = hello.fill(chunk);
            if !is_hello_prefix(received) {
                let uses_tls = link.origin == Origin::Accepted && begins_tls(received[0]);
                let error = if uses_tls { HandshakeError::UnexpectedTls } else { identify_protocol(received) };
                return self.close(link, CloseReason::Handshake(error));
            }
            if received.len() < HELLO_BYTES {
                return;
            }
            hello.bytes
        };
        if link.probe.get().is_some() {
            return self.close(link, CloseReason::Down(LinkDown::Dropped));
        }
        if let Some((sender, nonce)) = self.identity.read_probe(&bytes).filter(|_| link.origin == Origin::Accepted) {
            self.answer_probe(sender, nonce);
            return self.close(link, CloseReason::Down(LinkDown::Dropped));
        }
        let check_membership = |id, incarnation| self.check_membership(id, incarnation);
        let peer_info = match self.identity.validate(&bytes, link.origin, check_membership) {
            Ok(peer_info) => peer_info,
            Err(RejectedHello { error, sender }) => return self.reject_hello(link, sender, error),
        };
        let needs_sasl = self
            .check_tls_identity(link, peer_info.peer)
            .and_then(|()| self.arbitrate_duplicate_id(link, &peer_info))
            .and_then(|()| self.security.negotiate_sasl(link.origin, peer_info.uses_sasl));
        match needs_sasl {
            Ok(true) => self.begin_sasl(link, peer_info),
            Ok(false) => self.admit(link, peer_info),
            Err(error) => self.reject_hello(link, Some(peer_info.peer), error),
        }
    }

    /// Rejects a server, and tries to send it the reason, so that the operator finds it in that server's log too.
    pub(super) fn send_rejection(&self, link: &Rc<Link>, server: ServerId, error: HandshakeError) {
        // A server recognises a connection to itself by the incarnation.
        let hello = match self.former_ensemble.get().filter(|_| error != HandshakeError::SelfConnection) {
            Some(ensemble) => self.identity.rejection_by_successor(server, error.code(), ensemble),
            None => self.identity.hello_with_hint(link.hinted_incarnation.get(), server, error.code(), false),
        };
        link.stream.lock().outbound.push_raw(&hello);
        // The connection is closed anyway, so a failure to send does not matter.
        let _ = link.send_queued(HELLO_BYTES);
        self.close(link, CloseReason::Handshake(error));
    }

    /// Makes the connection the link to its peer, and closes an older one. An accepted connection is checked again
    /// first, and is closed without a response if it fails.
    pub(super) fn establish(&self, link: &Rc<Link>, peer_info: AcceptedPeer) {
        // The list, or the state of this server's own attempt, may have changed while it waited.
        if link.origin == Origin::Accepted
            && let Err(error) = self
                .check_membership(peer_info.peer, peer_info.incarnation)
                .and_then(|()| self.arbitrate_duplicate_id(link, &peer_info))
        {
            return self.close(link, CloseReason::Handshake(error));
        }
        self.close_old_link(link, &peer_info);
        // The service must see the old link go down before the new one comes up.
        self.reap_closed();
        if link.stage() == Stage::Closed {
            return;
        }
        let peer = self.peers.get_or_insert(peer_info.peer);
        if link.origin == Origin::Accepted {
            link.peer.set(Some(peer.id()));
            // Before a verification or a SASL exchange, this server has sent its hello already.
            if link.stage() == Stage::Verifying {
                self.send_control(link, VERDICT, &[NO_REJECTION]);
            } else if link.sasl.borrow().is_none() {
                link.stream.lock().outbound.push_raw(&self.identity.hello(peer.id(), NO_REJECTION, false));
            }
            self.flush_link(link);
            if link.stage() == Stage::Closed {
                return;
            }
        }
        peer.attach(link, &peer_info, Instant::now());
        self.diagnostics.borrow_mut().clear(peer.id());
        let AcceptedPeer { incarnation, version, port, .. } = peer_info;
        self.heartbeats.add(link.token, &link.stream);
        self.claimant(link).inspect(|claimant| self.trust.borrow_mut().on_link_up(claimant));
        self.send_former_ensemble(link);
        self.share_key(link);
        self.abandon_attempts(peer.id());
        self.invalidate_hints();
        tracing::info!(server = peer.id().0, remote = %link.remote, tls = !link.is_plain(), "link is up");
        let (is_at_listed_address, is_inbound) =
            (peer.is_at_listed_address(link, port), link.origin == Origin::Accepted);
        let may_vote = self.access(link) == Access::Vote;
        link.may_vote.set(may_vote);
        let handshake = Handshake { incarnation, version, is_at_listed_address, is_inbound, may_vote };
        self.service.notify().up(peer.id(), handshake);
        self.warn_if_unusual(link, peer.id());
        self.lead();
    }

    /// Checks that the member list allows this process of server `id` to connect.
    fn check_membership(&self, id: ServerId, incarnation: u64) -> Result<(), HandshakeError> {
        let connection = InboundConnection {
            peer: id,
            incarnation,
            is_member: self.peers.entry(id).is_some(),
            existing_link: self.link_state(id),
        };
        connection.check(self.identity.id, self.peers.allows_non_members()).map_err(|error| match error {
            AdmissionError::NotAMember => HandshakeError::NotAMember(id.0),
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

    /// Closes the connection. The sender of an inbound hello first gets the reason, if that has a rejection code.
    fn reject_hello(&self, link: &Rc<Link>, sender: Option<ServerId>, mut error: HandshakeError) {
        // This server's address helps the operator to find the two servers with the same ID.
        if let HandshakeError::SameId { local_address, .. } = &mut error {
            *local_address = self.reachable_address(link);
        }
        match sender {
            Some(sender) if link.origin == Origin::Accepted && error.code() != NO_REJECTION => {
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
