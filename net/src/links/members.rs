//! The list of peers, which may change while the links run, and the rules that depend on it: who dials whom, and who may
//! connect.
//!
//! | This server's list has the other one | Link |
//! |---|---|
//! | with a lower id | this server dials; it accepts the other one's connection while its own gets nowhere |
//! | with a higher id | the other server dials; so does this one after a pause, in case that the other has no or an outdated address |
//! | not at all | the other one is a guest: it may connect if guests are allowed, and is never dialled |
//!
//! So both servers may have different lists for a while. If both connect at the same time, the server with the higher
//! id decides which connection becomes the link: it refuses the other one's while its own is past the first packet, and
//! otherwise gives up its own.

use crate::links::Links;
use crate::links::config::{Entry, Peer, PeerAddress};
use crate::links::greeting::LinkDown;
use crate::links::identity::{Mismatch, Origin};
use crate::links::link::{End, Link, Stage};
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::voters::ServerSet;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

impl Links {
    /// Replaces the list of peers; an entry for this server is ignored. New peers are dialled, or awaited, at once.
    ///
    /// A peer with the same addresses keeps its link. So does one with other addresses, if at least one address is in
    /// both lists. A peer that is no longer listed keeps its link as a guest, and is forgotten when that ends. A guest
    /// that becomes listed keeps its link if its credentials fit the entry.
    pub fn set_peers(&self, peers: Vec<(ServerId, PeerAddress)>) {
        let mut listed: BTreeMap<ServerId, PeerAddress> = BTreeMap::new();
        for (id, address) in peers {
            if id != self.identity.own {
                listed.entry(id).or_insert(address);
            }
        }
        let known: Vec<Rc<Peer>> = self.peers.borrow().values().cloned().collect();
        for peer in known {
            match (peer.entry(), listed.remove(&peer.id)) {
                (None, None) => {}
                (Some(old), Some(new)) if old.address == new => {}
                (old, new) => self.relist(&peer, old.as_deref(), new),
            }
        }
        for (id, address) in listed {
            let peer = Rc::new(Peer::guest(id));
            self.relist(&peer, None, Some(address));
            self.peers.borrow_mut().insert(id, peer);
        }
        self.forget_absent();
        self.invalidate_hints();
        // The task makes the connections that are due.
        self.waker.wake();
    }

    /// Stops dialling these peers; they can still connect to this server. An empty set ends that.
    pub fn await_peers(&self, peers: ServerSet) {
        self.awaited.set(peers);
        self.invalidate_hints();
        self.waker.wake();
    }

    fn relist(&self, peer: &Rc<Peer>, old: Option<&Entry>, new: Option<PeerAddress>) {
        self.abandon_attempts(peer.id);
        self.contradictions.borrow_mut().settled(peer.id);
        let has_moved = old.zip(new.as_ref()).is_some_and(|(old, new)| !old.address.overlaps(new));
        let entry: Option<Entry> = new.map(|address| Entry::new(peer.id, address, self));
        if let Some(entry) = &entry
            && peer.link.borrow().is_some()
        {
            entry.dialler.borrow_mut().up(Instant::now());
        }
        peer.set_entry(entry);
        if has_moved {
            self.disconnect(peer.id);
        } else if peer.entry().is_some() {
            self.check_again(peer.id);
        }
    }

    /// Ends this server's attempts to connect to a peer. Its dialler is not told: it has a link now, or another address.
    pub(crate) fn abandon_attempts(&self, peer: ServerId) {
        let is_attempt = |link: &&Rc<Link>| link.origin == Origin::Dialled(peer) && link.stage() < Stage::Up;
        let attempts: Vec<Rc<Link>> = self.table.borrow().values().filter(is_attempt).cloned().collect();
        for attempt in attempts {
            attempt.peer.set(None);
            self.end(&attempt, End::Down(LinkDown::Dropped));
        }
    }

    /// Removes peers that are neither listed nor linked.
    pub(crate) fn forget_absent(&self) {
        // `up` is set until the end of the link is reported.
        self.peers.borrow_mut().retain(|_, peer| peer.entry().is_some() || peer.up.get().is_some());
    }

    /// Checks that the list of peers allows server `id` to connect to this one. `incarnation` is that of its process.
    pub(crate) fn may_connect(&self, id: ServerId, incarnation: u64) -> Result<(), Mismatch> {
        let Some(peer) = self.peer(id).filter(|peer| peer.entry().is_some()) else {
            return if self.guests { Ok(()) } else { Err(Mismatch::Unknown(id.0)) };
        };
        let is_promising = |link: &Rc<Link>| {
            link.origin == Origin::Dialled(id) && (Stage::Securing..Stage::Ended).contains(&link.stage())
        };
        let may = match peer.up.get().filter(|_| peer.link.borrow().is_some()) {
            _ if id > self.identity.own => true,
            // Another process has the link: see `duplicate_ids.rs`.
            Some(up) => up.incarnation != incarnation,
            None => !self.table.borrow().values().any(is_promising),
        };
        if may { Ok(()) } else { Err(Mismatch::Asks(id.0)) }
    }
}
