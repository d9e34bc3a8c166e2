//! Decides between two processes that claim the same server ID: a restarted server and its predecessor, or a server and its copy.
//!
//! A link that works is taken over only by the process at the listed address, and only from one that is elsewhere.

use crate::links::Links;
use crate::links::config::Peer;
use crate::links::identity::{AcceptedPeer, Mismatch, Origin};
use crate::links::link::Link;
use ringkeeper_protocol::ids::ServerId;
use std::net::SocketAddr;
use std::time::Duration;

/// Longest time without input after which a link still counts as working. The machine of a restarted server may not have closed it.
const WORKS_FOR: Duration = Duration::from_millis(1500);

impl Links {
    /// Ends the link to a peer, and rejects further connections of its process, unless they come from the listed address.
    pub fn reject(&self, id: ServerId) {
        if let Some(peer) = self.peer(id) {
            peer.rejected.set(peer.up.get().map(|up| up.incarnation));
        }
        self.disconnect(id);
    }

    /// Checks that the process at the other end of a new connection may have the link of its server ID.
    pub(crate) fn check_duplicate_id(&self, link: &Link, greeted: &AcceptedPeer) -> Result<(), Mismatch> {
        let Some(peer) = self.peer(greeted.peer) else { return Ok(()) };
        let is_listed = peer.is_at_listed_address(link, greeted.port);
        if !is_listed && peer.rejected.get() == Some(greeted.incarnation) {
            return Err(Mismatch::Superseded(peer.id.0));
        }
        let up = peer.up.get().filter(|up| up.incarnation != greeted.incarnation);
        let (Some(up), Some(holder)) = (up, peer.link.borrow().clone()) else { return Ok(()) };
        if is_listed && !peer.is_at_listed_address(&holder, holder.peer_port.get()) {
            return Ok(());
        }
        // Nothing is resolved while a link is up, so the listed host may have a newer address.
        if let Some(entry) = peer.entry().filter(|entry| entry.dialler.borrow_mut().needs_resolving()) {
            self.resolver.start(peer.id, &entry.address);
        }
        let works = match self.limits.idle_timeout {
            // Without heartbeats, only a connection that this server has made proves anything.
            Duration::ZERO => holder.origin != Origin::Accepted,
            silence => holder.heard.get().elapsed() < WORKS_FOR.min(silence / 2),
        };
        // Two processes that both run would take the link from each other for ever.
        let had_it_before = peer.ousted.borrow().contains(&greeted.incarnation);
        if works || had_it_before { Err(Mismatch::Twice { server: peer.id.0, linked: up.remote }) } else { Ok(()) }
    }
}

impl Peer {
    /// Returns true if this server has dialled a listed address, or the connection is with a listed host whose process
    /// listens on the listed port. Behind network address translation, it may be false for the right server.
    pub(crate) fn is_at_listed_address(&self, link: &Link, port: u16) -> bool {
        let is_it = |listed: &SocketAddr| {
            listed.ip().to_canonical() == link.remote.ip().to_canonical() && [0, listed.port()].contains(&port)
        };
        link.origin != Origin::Accepted && link.hinted.get().is_none()
            || self.entry().is_some_and(|entry| entry.dialler.borrow().known().iter().any(is_it))
    }
}
