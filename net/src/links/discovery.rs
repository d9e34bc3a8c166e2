//! Exchanges address hints (`hints.rs`) between members, and connects to the hinted addresses.
//!
//! Each server announces the address at which it listens. A peer passes that on for as long as their link is up, and only
//! if it is the link's remote address: behind NAT or a proxy, neither of the two is known to work for others.
//!
//! A hint proves nothing. It never counts as a resolved address, the connection passes the usual checks, and only the
//! process that the hint names accepts it (`greeting.rs`). A failed attempt is not reported: it says nothing about the
//! configuration.

use crate::links::Links;
use crate::links::config::{Entry, Peer};
use crate::links::greeting::{ADDRESS_HINTS, Envelope, HINTS_SINCE_VERSION, LinkFault};
use crate::links::hints::{self, Hint};
use crate::links::identity::Origin;
use crate::links::inbound::{Message, Port};
use crate::links::link::Link;
use socket2::SockRef;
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
    fn of(peer: &Rc<Peer>) -> Option<Neighbour> {
        peer.up.get().filter(|up| up.version >= HINTS_SINCE_VERSION)?;
        Some(Neighbour { peer: Rc::clone(peer), entry: peer.entry()?, link: peer.link.borrow().clone()? })
    }

    /// Returns the hint about this peer for the others.
    fn hint(&self) -> Option<Hint> {
        let own = *self.link.hints_received.borrow().iter().find(|hint| hint.server == self.peer.id)?;
        let is_direct = own.address.ip() == self.link.remote.ip().to_canonical();
        is_direct.then(|| Hint { entry_crc: hints::entry_crc(&self.entry.address), ..own })
    }
}

impl Links {
    /// Makes the task update the hints: the links, the list of peers or the received hints have changed.
    pub(crate) fn invalidate_hints(&self) {
        if !self.hints_outdated.replace(true) {
            self.waker.wake();
        }
    }

    /// Stores the hints that a peer has sent. A malformed list counts as an empty one: the link works without hints.
    #[cold]
    pub(crate) fn receive_hints(&self, peer: &Peer, link: &Link, message: &Message<'_>) -> Result<(), LinkFault> {
        if peer.up.get().is_none_or(|up| up.version < HINTS_SINCE_VERSION) {
            return Err(LinkFault::Flags(ADDRESS_HINTS));
        }
        let received = hints::decode(message.head).filter(|_| message.tail.is_none());
        if received.is_none() {
            tracing::debug!(server = peer.id.0, remote = %link.remote, "ignoring malformed address hints");
        }
        link.hints_received.replace(received.unwrap_or_default());
        self.invalidate_hints();
        Ok(())
    }

    /// Schedules attempts at the received hints, and sends this server's own where they have changed.
    pub(crate) fn update_hints(&self, now: Instant) {
        if !self.hints_outdated.take() {
            return;
        }
        let neighbours: Vec<Neighbour> = self.peers.borrow().values().filter_map(Neighbour::of).collect();
        let mut has_names = false;
        for peer in self.peers.borrow().values() {
            let Some(entry) = peer.entry() else { continue };
            has_names |= entry.address.named_ports().next().is_some();
            let mut usable = Vec::new();
            for Neighbour { link, .. } in neighbours.iter().filter(|sender| sender.peer.id != peer.id) {
                let received = link.hints_received.borrow();
                let hint = received.iter().find(|hint| hint.server == peer.id);
                usable.extend(hint.filter(|hint| hint.applies_to(&entry.address, link.remote.ip())));
            }
            entry.hints.borrow_mut().replace(&usable, now);
        }
        // A server that awaits its peers may be a copy, and would take their connection for the proof that it is not.
        let shares = has_names && self.awaited.get().is_empty();
        let others: Vec<Hint> = neighbours.iter().filter_map(Neighbour::hint).collect();
        for receiver in &neighbours {
            let others = others.iter().copied().filter(|hint| hint.server != receiver.peer.id);
            let list =
                if shares { self.own_hint(&receiver.link).into_iter().chain(others).collect() } else { Vec::new() };
            self.send_hints(receiver, list);
        }
    }

    /// Returns the hint about this server, if it listens at the local address of the link.
    fn own_hint(&self, link: &Link) -> Option<Hint> {
        let ip = SockRef::from(&link.as_fd()).local_addr().ok()?.as_socket()?.ip().to_canonical();
        let covers = |bound: &SocketAddr| {
            bound.ip().to_canonical() == ip || bound.ip().is_unspecified() && (bound.is_ipv6() || ip.is_ipv4())
        };
        let address = SocketAddr::new(ip, self.ports.borrow().iter().filter_map(Port::address).find(covers)?.port());
        Some(Hint { server: self.identity.own, address, incarnation: self.identity.incarnation, entry_crc: 0 })
    }

    fn send_hints(&self, Neighbour { link, .. }: &Neighbour, list: Vec<Hint>) {
        if *link.hints_sent.borrow() == list {
            return;
        }
        let head = hints::encode(&list);
        link.hints_sent.replace(list);
        link.stream.lock().outbound.push_raw(&[&Envelope::seal_hints(&head)[..], &head].concat());
        if !link.blocked.get() {
            self.flush_link(link);
        }
    }

    /// Returns the time of the next attempt to reach a peer at a hinted address.
    pub(crate) fn hint_due(&self, peer: &Peer) -> Option<Instant> {
        let entry = peer.entry().filter(|_| peer.up.get().is_none() && !self.awaited.get().contains(peer.id))?;
        let due = entry.hints.borrow().due(|hint| is_useful(peer, &entry, hint))?;
        let is_attempt = |link: &Rc<Link>| link.origin == Origin::Dialled(peer.id) && link.hinted.get().is_some();
        (!self.table.borrow().values().any(is_attempt)).then_some(due)
    }

    /// Starts the attempts at hinted addresses that are due.
    pub(crate) fn dial_hints(&self, now: Instant) {
        for peer in self.peers.borrow().values().filter(|peer| self.hint_due(peer).is_some_and(|due| due <= now)) {
            let Some(entry) = peer.entry() else { continue };
            let Some(hint) = entry.hints.borrow_mut().take(|hint| is_useful(peer, &entry, hint)) else { continue };
            match self.begin_to_connect(hint.address) {
                Ok(socket) => {
                    let deadline = now + entry.dialler.borrow().connect_timeout();
                    let link = self.watch(socket, hint.address, Origin::Dialled(peer.id), deadline);
                    link.peer.set(Some(peer.id));
                    link.hinted.set(Some(hint.incarnation));
                }
                Err(error) => peer.hint_failed(hint.address, &error, now),
            }
        }
    }
}

/// Returns false for an address that the dialler tries anyway, and for a process that this server would reject.
fn is_useful(peer: &Peer, entry: &Entry, hint: &Hint) -> bool {
    !entry.dialler.borrow().known().contains(&hint.address) && peer.rejected.get() != Some(hint.incarnation)
}

impl Peer {
    /// Handles a failed attempt at a hinted address.
    pub(crate) fn hint_failed(&self, remote: SocketAddr, reason: &dyn std::fmt::Display, now: Instant) {
        tracing::debug!(server = self.id.0, %remote, %reason, "no link at the address that another server reported");
        if let Some(entry) = self.entry() {
            entry.hints.borrow_mut().postpone(now);
        }
    }
}
