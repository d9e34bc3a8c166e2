//! Applies the rule for two processes with one server ID, which is in
//! `engine/protocol/src/link_rules/duplicate_ids.rs`.
//!
//! The handshake calls [`Links::arbitrate_duplicate_id`] when the hello arrives. An accepted connection is checked
//! again just before it becomes the link, as a SASL exchange or a lookup may have taken time.
//!
//! - If the new process loses, its connection is closed, and it keeps retrying with backoff. This server logs the
//!   reason, and sends it in response to the hello, so that the other process logs it too.
//! - If it wins, [`Links::close_old_link`] closes the old link. The service sees that go down, and the new one come up.
//!
//! The two processes never link with each other: a hello with the receiver's own ID is always rejected.

use super::links::Links;
use crate::links::close_reason::{CloseReason, LinkDown};
use crate::links::handshake_error::HandshakeError;
use crate::links::identity::{AcceptedPeer, Origin};
use crate::links::link::Link;
use crate::links::peer::Peer;
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::link_rules::{Claim, ClaimDecision, Holder};

impl Links {
    /// Closes the link to a peer whose disk is superseded. While its ID is listed, further connections of that process
    /// are rejected unless they come from the listed address. If the peer has no link, this only clears the record of
    /// an earlier such process.
    pub fn reject_superseded(&self, id: ServerId) {
        if let Some(peer) = self.peers.get(id) {
            peer.claims().set_superseded(peer.up_link().map(|up| up.incarnation));
        }
        self.disconnect(id);
    }

    /// Decides whether the process at the other end of a new connection may have the link of its server ID. If the
    /// known addresses do not settle a conflict, it also starts a DNS lookup of the peer's names.
    pub(super) fn arbitrate_duplicate_id(&self, link: &Link, peer_info: &AcceptedPeer) -> Result<(), HandshakeError> {
        let Some(peer) = self.peers.get(peer_info.peer) else { return Ok(()) };
        let claim = Claim {
            incarnation: peer_info.incarnation,
            is_at_listed_address: peer.is_at_listed_address(link, peer_info.port),
        };
        let decision = peer.claims().decide(claim, holder(&peer), self.limits.idle_timeout);
        if matches!(decision, ClaimDecision::ReplaceIdle | ClaimDecision::RejectInUse) {
            self.refresh_addresses(&peer);
        }
        match decision {
            ClaimDecision::Accept | ClaimDecision::ReplaceIdle => Ok(()),
            ClaimDecision::RejectSuperseded => Err(HandshakeError::Superseded(peer.id().0)),
            ClaimDecision::RejectInUse => {
                let linked = peer.link().expect("an ID that is in use has a link").remote;
                Err(HandshakeError::IdInUse { server: peer.id().0, linked })
            }
        }
    }

    /// Closes the present link of a peer that has made a new connection.
    pub(super) fn close_old_link(&self, link: &Link, peer_info: &AcceptedPeer) {
        let Some(peer) = self.peers.get(peer_info.peer) else { return };
        let Some(older) = peer.link() else { return };
        if let Some(up) = peer.up_link().filter(|up| up.incarnation != peer_info.incarnation) {
            peer.claims().record_displaced(up.incarnation);
            peer.warn_handshake(|| {
                tracing::warn!(
                    server = peer.id().0, older = %older.remote, newer = %link.remote,
                    "another process connected with this peer's server ID: the peer has restarted, or two servers \
                     have the same id"
                );
            });
        }
        self.close(&older, CloseReason::Down(LinkDown::Replaced));
    }

    /// Resolves the peer's names again. The dialler does not do that while a link is up, so a process that seems to be
    /// elsewhere may be at the listed host's new address. Its next attempt then wins.
    pub(super) fn refresh_addresses(&self, peer: &Peer) {
        if let Some(entry) = peer.entry()
            && entry.try_begin_resolve()
        {
            self.resolver.start(peer.id(), entry.address());
        }
    }
}

/// Describes the process that currently has the peer's link, if any.
fn holder(peer: &Peer) -> Option<Holder> {
    let link = peer.link()?;
    let claim = Claim {
        incarnation: peer.up_link()?.incarnation,
        is_at_listed_address: peer.is_at_listed_address(&link, link.peer_port.get()),
    };
    Some(Holder { claim, is_inbound: link.origin == Origin::Accepted, idle_for: link.idle_for() })
}
