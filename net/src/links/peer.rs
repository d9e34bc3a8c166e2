//! The state of one other server: its entry, its link, and the outcome of earlier connections.

use crate::accept::Warnings;
use crate::links::close_reason::CloseReason;
use crate::links::entry::Entry;
use crate::links::identity::{AcceptedPeer, Origin};
use crate::links::link::{Link, Stage};
use crate::links::service::{LinkStats, UpLink};
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::link_rules::ClaimHistory;
use std::cell::{Cell, RefCell, RefMut};
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

/// Another server: a member, or a non-member that has connected.
pub(crate) struct Peer {
    id: ServerId,
    /// `None` for a non-member.
    entry: RefCell<Option<Rc<Entry>>>,
    /// Cleared as soon as the link is closed.
    link: RefCell<Option<Rc<Link>>>,
    /// The link as the service knows it. It stays set until the link is reported down.
    up: Cell<Option<UpLink>>,
    /// The processes that have claimed this server ID.
    claims: RefCell<ClaimHistory>,
    /// The peer has rejected a connection because it dials first, and has not connected since.
    is_expected_to_dial: Cell<bool>,
    /// Number of times that a link came up.
    connects: Cell<u64>,
    last_error: RefCell<Option<String>>,
    unreachable_warnings: RefCell<Warnings>,
    handshake_warnings: RefCell<Warnings>,
}

impl Peer {
    /// Creates a peer without an entry in the member list.
    pub(crate) fn new(id: ServerId) -> Peer {
        Peer {
            id,
            entry: RefCell::default(),
            link: RefCell::default(),
            up: Cell::default(),
            claims: RefCell::default(),
            is_expected_to_dial: Cell::default(),
            connects: Cell::default(),
            last_error: RefCell::default(),
            unreachable_warnings: RefCell::default(),
            handshake_warnings: RefCell::default(),
        }
    }

    pub(crate) fn id(&self) -> ServerId {
        self.id
    }

    /// Returns its entry in the list; a non-member has none.
    pub(crate) fn entry(&self) -> Option<Rc<Entry>> {
        self.entry.borrow().clone()
    }

    /// Lists the peer, or makes it a non-member. Earlier failures do not apply to the new entry.
    pub(crate) fn set_entry(&self, entry: Option<Entry>) {
        *self.entry.borrow_mut() = entry.map(Rc::new);
        self.is_expected_to_dial.set(false);
    }

    pub(crate) fn stats(&self) -> LinkStats {
        LinkStats { up: self.up.get(), connects: self.connects.get(), last_error: self.last_error.borrow().clone() }
    }

    /// Number of bytes that wait to be sent.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.link.borrow().as_ref().map_or(0, |link| link.stream.lock().outbound.len())
    }

    pub(crate) fn link(&self) -> Option<Rc<Link>> {
        self.link.borrow().clone()
    }

    /// Returns the link as the service knows it. Unlike `link`, this outlasts a close until that is reported.
    pub(crate) fn up_link(&self) -> Option<UpLink> {
        self.up.get()
    }

    pub(crate) fn claims(&self) -> RefMut<'_, ClaimHistory> {
        self.claims.borrow_mut()
    }

    /// Returns true if this server has dialled a listed address, or the connection is with a listed host whose process
    /// listens on the listed port, if `port` is known. Behind NAT, that takes a nonce.
    pub(crate) fn is_at_listed_address(&self, link: &Link, port: Option<u16>) -> bool {
        if link.origin != Origin::Accepted && link.hinted_incarnation.get().is_none() || link.has_returned_nonce.get() {
            return true;
        }
        let is_match = |listed: &SocketAddr| {
            listed.ip().to_canonical() == link.remote.ip().to_canonical()
                && port.is_none_or(|port| port == listed.port())
        };
        self.entry().is_some_and(|entry| entry.resolved_addresses().iter().any(is_match))
    }

    /// Makes a connection that has passed all checks the link to this peer.
    pub(crate) fn attach(&self, link: &Rc<Link>, peer_info: &AcceptedPeer, now: Instant) {
        if let Some(entry) = self.entry() {
            entry.on_link_up(now);
        }
        link.peer_port.set(peer_info.port);
        link.advance(Stage::Up);
        link.was_up.set(true);
        self.link.replace(Some(Rc::clone(link)));
        self.up.set(Some(UpLink {
            remote: link.remote,
            incarnation: peer_info.incarnation,
            version: peer_info.version,
        }));
        self.is_expected_to_dial.set(false);
        self.connects.set(self.connects.get() + 1);
    }

    /// Stops using a closed connection, if it is this peer's link.
    pub(crate) fn detach(&self, link: &Rc<Link>) {
        self.link.borrow_mut().take_if(|current| Rc::ptr_eq(current, link));
    }

    /// Records that the link is reported down.
    pub(crate) fn mark_down(&self, now: Instant) {
        self.up.set(None);
        self.postpone_hints(now);
    }

    /// Records the loss of the link, or a failed attempt at a listed address, and schedules the next attempt.
    pub(crate) fn record_failure(&self, reason: &CloseReason, now: Instant) {
        self.set_last_error(reason.to_string());
        let Some(entry) = self.entry() else { return };
        if reason.is_rejection_by_peer() { entry.on_rejection(now) } else { entry.on_failure(now) }
    }

    /// Records a failed attempt at a hinted address.
    pub(crate) fn record_hint_failure(&self, remote: SocketAddr, reason: &dyn fmt::Display, now: Instant) {
        tracing::debug!(server = self.id.0, %remote, %reason, "no link at the address that another server reported");
        self.postpone_hints(now);
    }

    /// Records that the peer has rejected a connection because it dials first. Returns true if this is the first such
    /// rejection since its last link or change of entry.
    pub(crate) fn record_redundant_dial(&self) -> bool {
        !self.is_expected_to_dial.replace(true)
    }

    pub(crate) fn set_last_error(&self, error: String) {
        self.last_error.replace(Some(error));
    }

    /// Calls `log`, unless there was a recent warning that the peer is unreachable.
    pub(crate) fn warn_unreachable(&self, log: impl FnOnce()) {
        self.unreachable_warnings.borrow_mut().warn(log);
    }

    /// Calls `log`, unless there was a recent warning about the peer's identity or settings.
    pub(crate) fn warn_handshake(&self, log: impl FnOnce()) {
        self.handshake_warnings.borrow_mut().warn(log);
    }

    fn postpone_hints(&self, now: Instant) {
        if let Some(entry) = self.entry() {
            entry.hints().postpone(now);
        }
    }
}
