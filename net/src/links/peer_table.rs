//! The table of peers: all other members, and the non-members that have a link.

use crate::links::address::PeerAddress;
use crate::links::config::LinkLimits;
use crate::links::connections::Connections;
use crate::links::entry::Entry;
use crate::links::link::{Link, Stage};
use crate::links::peer::Peer;
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::link_rules::dials_first;
use ringkeeper_protocol::voters::ServerSet;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

pub(crate) struct PeerTable {
    by_id: RefCell<BTreeMap<ServerId, Rc<Peer>>>,
    local_id: ServerId,
    /// Servers outside the member list may connect.
    allows_non_members: bool,
    /// Members that this server does not dial, but waits for. This server's address has changed, so it may run on a
    /// clone of a data directory, and must not disturb the original ensemble.
    awaited: Cell<ServerSet>,
    jitter_seed: u64,
}

impl PeerTable {
    pub(crate) fn new(local_id: ServerId, allows_non_members: bool, jitter_seed: u64) -> PeerTable {
        PeerTable { by_id: RefCell::default(), local_id, allows_non_members, awaited: Cell::default(), jitter_seed }
    }

    pub(crate) fn get(&self, id: ServerId) -> Option<Rc<Peer>> {
        self.by_id.borrow().get(&id).cloned()
    }

    /// Returns the peer of a connection, if it is known yet.
    pub(crate) fn for_link(&self, link: &Link) -> Option<Rc<Peer>> {
        self.get(link.peer.get()?)
    }

    pub(crate) fn entry(&self, id: ServerId) -> Option<Rc<Entry>> {
        self.get(id)?.entry()
    }

    pub(crate) fn link(&self, id: ServerId) -> Option<Rc<Link>> {
        self.get(id)?.link()
    }

    /// Returns all peers. The table may change while the caller visits them.
    pub(crate) fn all(&self) -> Vec<Rc<Peer>> {
        self.by_id.borrow().values().cloned().collect()
    }

    /// Visits all peers without allocating. `visit` must not add or remove any.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(&Peer)) {
        self.by_id.borrow().values().for_each(|peer| visit(peer));
    }

    /// Returns the earliest of the times that `due` gives for the peers.
    pub(crate) fn earliest(&self, due: impl Fn(&Peer) -> Option<Instant>) -> Option<Instant> {
        self.by_id.borrow().values().filter_map(|peer| due(peer)).min()
    }

    /// Returns the peer with this ID, which is added as a non-member if it is new.
    pub(crate) fn get_or_insert(&self, id: ServerId) -> Rc<Peer> {
        Rc::clone(self.by_id.borrow_mut().entry(id).or_insert_with(|| Rc::new(Peer::new(id))))
    }

    /// Removes the non-members whose links have been reported down.
    pub(crate) fn remove_unlinked_non_members(&self) {
        self.by_id.borrow_mut().retain(|_, peer| peer.entry().is_some() || peer.up_link().is_some());
    }

    pub(crate) fn new_entry(&self, id: ServerId, address: PeerAddress, limits: &LinkLimits) -> Entry {
        // Peers must not all get the same jitter.
        let seed = self.jitter_seed ^ (u64::from(id.0) << 32);
        Entry::new(address, limits, dials_first(id, self.local_id), seed)
    }

    pub(crate) fn allows_non_members(&self) -> bool {
        self.allows_non_members
    }

    pub(crate) fn awaited(&self) -> ServerSet {
        self.awaited.get()
    }

    pub(crate) fn set_awaited(&self, peers: ServerSet) {
        self.awaited.set(peers);
    }

    /// Returns the time of the next step towards a link at one of the peer's listed addresses.
    pub(crate) fn dial_due(&self, peer: &Peer) -> Option<Instant> {
        if self.awaited().contains(peer.id()) {
            return None;
        }
        peer.entry()?.dial_due()
    }

    pub(crate) fn assert_invariants(&self, connections: &Connections) {
        assert!(self.get(self.local_id).is_none(), "a server is not its own peer");
        for link in connections.matching(|link| link.stage() == Stage::Up) {
            let current = self.for_link(&link).and_then(|peer| peer.link());
            assert!(current.is_some_and(|current| Rc::ptr_eq(&current, &link)), "an ID has only one link that is up");
        }
        for peer in self.all() {
            assert!(peer.link().is_none_or(|link| link.stage() == Stage::Up), "a peer's link is up");
            let reported = connections.matching(|link| link.was_up.get() && link.peer.get() == Some(peer.id()));
            assert_eq!(reported.len(), usize::from(peer.up_link().is_some()), "reports of up and down alternate");
        }
    }
}
