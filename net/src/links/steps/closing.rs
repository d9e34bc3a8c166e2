//! Closes connections, and reports that to the service, the dialler and the log.

use super::links::Links;
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::Origin;
use crate::links::link::{Link, Stage};
use ringkeeper_protocol::ids::ServerId;
use std::rc::Rc;
use std::time::Instant;

impl Links {
    /// Drops the link to the peer, if there is one, with all queued messages. This server dials again unless the peer
    /// is a non-member or awaited.
    pub fn disconnect(&self, peer: ServerId) {
        if let Some(link) = self.peers.link(peer) {
            self.close(&link, CloseReason::Down(LinkDown::Dropped));
        }
    }

    /// Closes all links, discards their queued messages, and neither makes nor accepts new ones. The task of
    /// [`Links::run`] reports them down and returns.
    pub fn stop(&self) {
        self.stopped.set(true);
        self.listeners.close_all();
        for link in self.connections.all() {
            self.close(&link, CloseReason::Down(LinkDown::Stopped));
        }
        self.waker.wake();
    }

    /// Marks the connection as closed, and wakes the task to report and remove it. Only the first reason counts.
    pub(super) fn close(&self, link: &Rc<Link>, reason: CloseReason) {
        if link.stage() == Stage::Closed {
            return;
        }
        self.connections.mark_closed(link, reason);
        self.heartbeats.remove(link.token);
        if let Some(peer) = self.peers.for_link(link) {
            peer.detach(link);
            // The next link may be that of another process.
            if link.was_up.get() {
                self.followers.update(|followers| followers.map(|followers| followers.without(peer.id())));
            }
        }
        self.waker.wake();
    }

    /// Closes this server's attempts to connect to a peer. They do not count as failures: the peer has a link now, or
    /// another address.
    pub(super) fn abandon_attempts(&self, peer: ServerId) {
        for attempt in self.connections.matching(|link| link.is_attempt_to(peer)) {
            attempt.peer.set(None);
            self.close(&attempt, CloseReason::Down(LinkDown::Dropped));
        }
    }

    /// Removes the closed connections, and reports them.
    pub(super) fn reap_closed(&self) {
        while let Some(link) = self.connections.pop_closed() {
            self.needs_maintenance.set(true);
            if let Some(reason) = link.close_reason.take().filter(|_| link.probe.get().is_none()) {
                self.report_closed(&link, &reason);
            }
        }
    }

    fn report_closed(&self, link: &Link, reason: &CloseReason) {
        let peer = self.peers.for_link(link);
        if let Some(peer) = &peer {
            self.report_answer(peer, link);
            // Another connection has become the link meanwhile, so this attempt's failure does not count.
            if !link.was_up.get() && peer.link().is_some() {
                return tracing::debug!(server = peer.id().0, %reason, "a redundant peer connection was closed");
            }
            if !link.was_up.get() && link.hinted_incarnation.get().is_some() {
                return peer.record_hint_failure(link.remote, reason, Instant::now());
            }
            peer.record_failure(reason, Instant::now());
        }
        match (&peer, reason) {
            (Some(peer), CloseReason::Down(down)) if link.was_up.get() => {
                tracing::info!(server = peer.id().0, remote = %link.remote, reason = %down, "link is down");
                peer.mark_down(Instant::now());
                self.invalidate_hints();
                self.service.notify().down(peer.id(), down);
            }
            (_, CloseReason::Handshake(error)) => self.report_handshake_error(link, error),
            (Some(peer), reason) if !self.stopped.get() => peer.warn_unreachable(|| {
                tracing::warn!(
                    server = peer.id().0, remote = %link.remote, error = %reason,
                    "cannot reach a server: still trying"
                );
            }),
            (_, reason) => {
                tracing::debug!(
                    remote = %link.remote, %reason,
                    "a peer connection was closed before the handshake completed"
                )
            }
        }
    }

    /// Logs a failed handshake, and records it for the operator unless it is part of normal operation.
    fn report_handshake_error(&self, link: &Link, error: &HandshakeError) {
        let remote = link.remote;
        let is_expected = match error {
            HandshakeError::Redundant(_) | HandshakeError::WrongHint => true,
            // A peer that has just started will have connected before this server dials it again.
            HandshakeError::PeerShouldDial => {
                self.peers.for_link(link).is_some_and(|peer| peer.record_redundant_dial())
            }
            _ => false,
        };
        if is_expected {
            return tracing::debug!(%remote, "peer handshake not completed: {error}");
        }
        self.diagnostics.borrow_mut().record(link.origin, remote, error, Instant::now());
        match (link.origin, self.peers.for_link(link)) {
            (Origin::Dialled(server), Some(peer)) => peer.warn_handshake(|| {
                tracing::warn!(server = server.0, %remote, "handshake with the server at this address failed: {error}");
            }),
            _ => self.diagnostics.borrow_mut().inbound_warnings().warn(|| {
                tracing::warn!(%remote, "rejected a connection to the peer port: {error}");
            }),
        }
    }
}
