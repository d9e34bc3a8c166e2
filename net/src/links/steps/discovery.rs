//! Exchanges address hints (`hints.rs`) between members, and connects to the hinted addresses.
//!
//! Each server announces the address at which it listens. A peer passes that on for as long as their link is up, and
//! only if it is the link's remote address: behind NAT or a proxy, neither of the two is known to work for others.
//!
//! A hint proves no more than the key. It never counts as a resolved address, the connection passes the usual checks, and only the
//! process that the hint names accepts it (`hello.rs`). A failed attempt is logged only at debug level: it says nothing
//! about the configuration.

use super::links::Links;
use crate::links::entry::Entry;
use crate::links::envelope::{ADDRESS_HINTS, LinkFault};
use crate::links::hints::{self, Hint};
use crate::links::identity::Origin;
use crate::links::inbound::Message;
use crate::links::link::Link;
use crate::links::peer::Peer;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

/// A listed peer whose link is up and carries hints.
struct Neighbour {
    peer: Rc<Peer>,
    entry: Rc<Entry>,
    link: Rc<Link>,
}

impl Neighbour {
    fn from_peer(peer: &Rc<Peer>) -> Option<Neighbour> {
        peer.up_link()?;
        Some(Neighbour { peer: Rc::clone(peer), entry: peer.entry()?, link: peer.link()? })
    }

    /// Returns the hint about this peer for the others.
    fn hint(&self) -> Option<Hint> {
        let announced = *self.link.hints_received.borrow().iter().find(|hint| hint.server == self.peer.id())?;
        let is_direct = announced.address.ip() == self.link.remote.ip().to_canonical();
        is_direct.then(|| Hint { entry_crc: hints::entry_crc(self.entry.address()), ..announced })
    }
}

impl Links {
    /// Makes the task update the hints: the links, the list of peers or the received hints have changed.
    pub(super) fn invalidate_hints(&self) {
        if !self.hints_outdated.replace(true) {
            self.waker.wake();
        }
    }

    /// Stores the hints that a peer has sent. A malformed list counts as an empty one: the link works without hints.
    #[cold]
    pub(super) fn receive_hints(&self, peer: &Peer, link: &Link, message: &Message<'_>) -> Result<(), LinkFault> {
        if peer.up_link().is_none() {
            return Err(LinkFault::Flags(ADDRESS_HINTS));
        }
        let received = if message.tail.is_none() { hints::decode(message.head) } else { None };
        if received.is_none() {
            tracing::debug!(server = peer.id().0, remote = %link.remote, "ignoring malformed address hints");
        }
        link.hints_received.replace(received.unwrap_or_default());
        self.invalidate_hints();
        Ok(())
    }

    /// Schedules attempts at the received hints, and sends this server's hints where they have changed.
    pub(super) fn update_hints(&self, now: Instant) {
        if !self.hints_outdated.take() {
            return;
        }
        let neighbours: Vec<Neighbour> = self.peers.all().iter().filter_map(Neighbour::from_peer).collect();
        self.schedule_hinted_attempts(&neighbours, now);
        self.share_hints(&neighbours);
    }

    /// Gives each listed peer the usable hints that the other neighbours have sent about it.
    fn schedule_hinted_attempts(&self, neighbours: &[Neighbour], now: Instant) {
        for peer in self.peers.all() {
            let Some(entry) = peer.entry() else { continue };
            let mut usable = Vec::new();
            for Neighbour { link, .. } in neighbours.iter().filter(|sender| sender.peer.id() != peer.id()) {
                let received = link.hints_received.borrow();
                let hint = received.iter().find(|hint| hint.server == peer.id());
                usable.extend(hint.filter(|hint| hint.applies_to(entry.address(), link.remote.ip())));
            }
            entry.hints().replace(&usable, now);
        }
    }

    /// Sends each neighbour the hints about this server and about the other neighbours.
    fn share_hints(&self, neighbours: &[Neighbour]) {
        // Hints stand in for DNS, so a list with only IP addresses needs none.
        let has_host_name = |entry: Rc<Entry>| entry.address().named_ports().next().is_some();
        let uses_dns = self.peers.all().iter().filter_map(|peer| peer.entry()).any(has_host_name);
        // A server that waits to be dialled may run on a clone of another server's disk. It must not attract
        // connections, which it would take as proof that it is the original.
        let shares_hints = uses_dns && self.peers.awaited().is_empty();
        let others: Vec<Hint> = neighbours.iter().filter_map(Neighbour::hint).collect();
        for receiver in neighbours {
            let others = others.iter().copied().filter(|hint| hint.server != receiver.peer.id());
            let outgoing = if shares_hints {
                self.local_hint(&receiver.link).into_iter().chain(others).collect()
            } else {
                Vec::new()
            };
            self.send_hints(receiver, outgoing);
        }
    }

    /// Returns the hint about this server, if it listens at the local address of the link.
    fn local_hint(&self, link: &Link) -> Option<Hint> {
        let ip = link.local_address()?.ip().to_canonical();
        // An IPv6 wildcard listener accepts both address families, an IPv4 one only IPv4.
        let covers = |bound: &SocketAddr| {
            bound.ip().to_canonical() == ip || bound.ip().is_unspecified() && (bound.is_ipv6() || ip.is_ipv4())
        };
        let address = SocketAddr::new(ip, self.listeners.addresses().into_iter().find(covers)?.port());
        // The neighbour fills in `entry_crc` when it passes the hint on.
        Some(Hint { server: self.identity.id, address, incarnation: self.identity.incarnation, entry_crc: 0 })
    }

    fn send_hints(&self, Neighbour { link, .. }: &Neighbour, outgoing: Vec<Hint>) {
        if *link.hints_sent.borrow() == outgoing {
            return;
        }
        let head = hints::encode(&outgoing);
        link.hints_sent.replace(outgoing);
        self.send_control(link, ADDRESS_HINTS, &head);
    }

    /// Returns the time of the next attempt to reach a peer at a hinted address.
    pub(super) fn hint_due(&self, peer: &Peer) -> Option<Instant> {
        if peer.up_link().is_some() || self.peers.awaited().contains(peer.id()) {
            return None;
        }
        let entry = peer.entry()?;
        let due = entry.hints().due(|hint| is_useful(peer, &entry, hint))?;
        let is_hinted_attempt =
            |link: &Link| link.origin == Origin::Dialled(peer.id()) && link.hinted_incarnation.get().is_some();
        (!self.connections.any(is_hinted_attempt)).then_some(due)
    }

    /// Starts the attempts at hinted addresses that are due.
    pub(super) fn dial_hints(&self, now: Instant) {
        self.peers.for_each(|peer| {
            if self.hint_due(peer).is_none_or(|due| due > now) {
                return;
            }
            let Some(entry) = peer.entry() else { return };
            let Some(hint) = entry.hints().begin_attempt(|hint| is_useful(peer, &entry, hint)) else { return };
            match self.start_connect(hint.address) {
                Ok(socket) => {
                    let deadline = now + entry.connect_timeout();
                    let link = self.register(socket, hint.address, Origin::Dialled(peer.id()), deadline);
                    link.peer.set(Some(peer.id()));
                    link.hinted_incarnation.set(Some(hint.incarnation));
                }
                Err(error) => peer.record_hint_failure(hint.address, &error, now),
            }
        });
    }
}

/// Returns false for an address that the dialler tries anyway, and for a process whose disk is superseded.
fn is_useful(peer: &Peer, entry: &Entry, hint: &Hint) -> bool {
    !entry.resolved_addresses().contains(&hint.address) && !peer.claims().is_superseded(hint.incarnation)
}
