//! Settings of a server's links, the addresses of its peers, and the state of each peer.

use crate::accept::Warnings;
use crate::links::Links;
use crate::links::dialler::Dialler;
use crate::links::greeting::LinkDown;
use crate::links::hints::HintSchedule;
use crate::links::link::{End, Link};
use crate::links::receiving::LinkTls;
use ringkeeper_protocol::frame::FrameBuf;
use ringkeeper_protocol::ids::ServerId;
use rustls::pki_types::ServerName;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::str::FromStr;
use std::time::{Duration, Instant};
use thiserror::Error;

/// Identity of this server, its peers, and the settings of its links.
#[derive(Debug)]
pub struct LinksConfig {
    pub own: ServerId,
    /// Name of the ensemble: servers of different ensembles refuse each other.
    pub ensemble: String,
    /// A random number of this run of the process.
    pub incarnation: u64,
    /// Bound to this server's peer addresses, one socket for each port. Other servers connect to them.
    pub listen: Vec<TcpListener>,
    /// The servers of the ensemble; an entry for this server is ignored. [`crate::links::Links::set_peers`] changes
    /// them.
    pub peers: Vec<(ServerId, PeerAddress)>,
    /// Servers outside the list may connect, whatever their ids: they join the ensemble, or have left it and still
    /// serve clients. They are never dialled.
    pub guests: bool,
    /// Seed of the jitter between attempts to connect.
    pub seed: u64,
    /// TLS settings; `None`: links are not encrypted.
    pub tls: Option<LinkTls>,
    /// Times and sizes.
    pub limits: LinkLimits,
}

/// Times and sizes of links.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkLimits {
    /// Time limit of an attempt to connect. Every fourth round of attempts may take four times as long, so that servers
    /// with a longer round trip find each other, too.
    pub connect_timeout: Duration,
    /// Time limit for the other side's greeting on a new connection.
    pub greeting_timeout: Duration,
    /// Pause after the first failed attempt; it doubles with each further one...
    pub retry_min: Duration,
    /// ...up to this pause.
    pub retry_max: Duration,
    /// A link whose unsent output exceeds this many bytes is dropped: its peer does not read.
    pub max_queued: usize,
    /// A link on which nothing comes for this time, or a sixth longer, ends; zero: never. After a network partition the
    /// kernel may repeat its bytes only after minutes, and a new connection works at once.
    pub idle_timeout: Duration,
    /// Time that sent bytes may stay unacknowledged before the kernel ends the connection (`TCP_USER_TIMEOUT`); zero
    /// leaves it to the kernel.
    pub user_timeout: Duration,
}

impl Default for LinkLimits {
    fn default() -> LinkLimits {
        LinkLimits {
            connect_timeout: Duration::from_millis(500),
            greeting_timeout: Duration::from_secs(2),
            retry_min: Duration::from_millis(20),
            retry_max: Duration::from_millis(250),
            max_queued: 256 << 20,
            idle_timeout: Duration::ZERO,
            user_timeout: Duration::ZERO,
        }
    }
}

/// Addresses at which a server listens for its peers: one or more `host:port`, separated by `|`, which are tried in
/// iteration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerAddress {
    hosts: Vec<String>,
}

/// Text that is not a [`PeerAddress`].
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0:?} is not a peer address: expected host:port, or several of them separated by |")]
pub struct BadPeerAddress(String);

impl PeerAddress {
    /// The addresses, each `host:port`.
    pub fn hosts(&self) -> &[String] {
        &self.hosts
    }

    /// Returns the hosts in the form that certificates have; a host that no certificate could name is left out.
    pub(crate) fn names(&self) -> Vec<ServerName<'static>> {
        let host = |address: &String| address.rsplit_once(':').map_or(address.clone(), |(host, _)| host.to_owned());
        let hosts = self.hosts.iter().map(host);
        hosts.filter_map(|host| ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()).collect()
    }

    /// Returns true if at least one `host:port` is in both.
    pub(crate) fn overlaps(&self, other: &PeerAddress) -> bool {
        self.hosts.iter().any(|host| other.hosts.contains(host))
    }

    /// Returns the ports of the addresses that have a host name.
    pub(crate) fn named_ports(&self) -> impl Iterator<Item = u16> {
        let named = self.hosts.iter().filter(|host| host.parse::<SocketAddr>().is_err());
        named.filter_map(|host| host.rsplit_once(':')?.1.parse().ok())
    }

    /// Returns the addresses that need no name resolution, and true if those are all.
    pub(crate) fn literals(&self) -> (Vec<SocketAddr>, bool) {
        let literals: Vec<SocketAddr> = self.hosts.iter().filter_map(|host| host.parse().ok()).collect();
        let all = literals.len() == self.hosts.len();
        (literals, all)
    }
}

impl FromStr for PeerAddress {
    type Err = BadPeerAddress;

    fn from_str(text: &str) -> Result<PeerAddress, BadPeerAddress> {
        let host = |part: &str| {
            let part = part.trim();
            let (host, port) = part.rsplit_once(':')?;
            let has_port = port.parse::<u16>().is_ok_and(|port| port != 0);
            (has_port && !host.is_empty()).then(|| part.to_owned())
        };
        let hosts: Option<Vec<String>> = text.split('|').map(host).collect();
        hosts.map(|hosts| PeerAddress { hosts }).ok_or_else(|| BadPeerAddress(text.to_owned()))
    }
}

impl From<SocketAddr> for PeerAddress {
    fn from(addr: SocketAddr) -> PeerAddress {
        PeerAddress { hosts: vec![addr.to_string()] }
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.hosts.join("|"))
    }
}

// Callbacks to the owner of the links.

/// Receives the events of links. All calls come from the task of [`crate::links::Links::run`], or from
/// [`crate::links::Links::receive_now`], and must not block; an implementation may call [`crate::links::Links`] from within, and may hold `RefCell` borrows over its own calls to
/// it.
pub trait LinkService {
    /// The link to the peer is up, and there was none before. `incarnation` is a number of this run of the peer's
    /// process: if it has changed, the process has restarted.
    fn up(&self, peer: ServerId, incarnation: u64);

    /// Follows [`LinkService::up`]: the version of the protocol, whether the peer is known to be at its address in the list, and
    /// whether it has opened the connection.
    fn handshake(&self, _peer: ServerId, _version: u16, _is_at_listed_address: bool, _is_inbound: bool) {}

    /// A message, in the order in which the peer sent it. The tail is `None` if there is none; it is 16-aligned.
    fn message(&self, peer: ServerId, head: &[u8], tail: Option<FrameBuf>);

    /// A part of a long message has arrived. The peer's heartbeats wait behind that message, so this takes their place.
    fn partial_message(&self, _peer: ServerId) {}

    /// The link is down; called once for each [`LinkService::up`]. Messages in flight are lost. No more messages come
    /// from this link.
    fn down(&self, peer: ServerId, why: &LinkDown);

    /// All messages of a pass over the sockets were handed over: an iteration is due. Called only after a pass with
    /// other calls.
    fn received(&self);

    /// Returns true while no more messages should be read: those that were handed over still wait for another thread.
    fn is_congested(&self) -> bool {
        false
    }
}

/// Statistics of the link to one peer, now and since start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LinkStats {
    /// The link that is up, if one is.
    pub up: Option<UpLink>,
    /// Number of times that a link came up.
    pub connects: u64,
    /// Reason for the last failed attempt to connect, or for the end of the last link.
    pub last_error: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UpLink {
    /// The peer's end of the connection.
    pub remote: SocketAddr,
    /// Random number of this run of the peer's process.
    pub incarnation: u64,
    /// Version of the link protocol in use.
    pub version: u16,
}

// State of one other server: the way to it, its link if there is one, and statistics.

/// Entry of a peer in the list of servers.
pub(crate) struct Entry {
    pub(crate) address: PeerAddress,
    /// Its hosts, of which its certificate must name one.
    pub(crate) names: Vec<ServerName<'static>>,
    /// Schedules connections to it: at once if this server has the higher id, otherwise after a pause in which the peer
    /// should have connected.
    pub(crate) dialler: RefCell<Dialler>,
    /// Schedules connections to the addresses that other servers report for it.
    pub(crate) hints: RefCell<HintSchedule>,
}

impl Entry {
    pub(crate) fn new(id: ServerId, address: PeerAddress, links: &Links) -> Entry {
        // Peers must not all get the same jitter.
        let (seed, now) = (links.seed ^ (u64::from(id.0) << 32), Instant::now());
        let dialler: Dialler = match id > links.identity.own {
            true => Dialler::patient(&address, &links.limits, seed, now),
            false => Dialler::new(&address, &links.limits, seed, now),
        };
        let hints = RefCell::new(HintSchedule::new(&links.limits, id > links.identity.own, now));
        Entry { names: address.names(), address, dialler: RefCell::new(dialler), hints }
    }

    /// Returns the names that the peer's certificate may have: its hosts, and their addresses as far as these are known.
    /// (ZooKeeper compares the address first. The address of a peer that connects to this server is known once this
    /// server has probed it, as it also does with a peer that it refuses.)
    pub(crate) fn known_as(&self) -> Vec<ServerName<'static>> {
        let dialler = self.dialler.borrow();
        let addresses = dialler.known().iter().map(|address| ServerName::from(address.ip()));
        self.names.iter().cloned().chain(addresses).collect()
    }
}

/// One other server: a peer of the list, or a guest.
pub(crate) struct Peer {
    pub(crate) id: ServerId,
    /// `None`: it is a guest.
    entry: RefCell<Option<Rc<Entry>>>,
    /// Process that [`Links::reject`] has turned away.
    pub(crate) rejected: Cell<Option<u64>>,
    /// The peer has answered a probe, and has not connected since.
    pub(crate) stays_away: Cell<bool>,
    /// Processes of this peer that lost their link to another process with the same id.
    pub(crate) ousted: RefCell<Vec<u64>>,
    pub(crate) link: RefCell<Option<Rc<Link>>>,
    pub(crate) up: Cell<Option<UpLink>>,
    pub(crate) connects: Cell<u64>,
    pub(crate) last_error: RefCell<Option<String>>,
    /// Limits the warnings that it cannot be reached.
    pub(crate) unreached: RefCell<Warnings>,
    /// Limits the warnings that its identity or settings do not fit.
    pub(crate) mismatched: RefCell<Warnings>,
}

impl Peer {
    /// Creates a peer without an entry in the list.
    pub(crate) fn guest(id: ServerId) -> Peer {
        Peer {
            id,
            entry: RefCell::default(),
            rejected: Cell::default(),
            stays_away: Cell::default(),
            ousted: RefCell::default(),
            link: RefCell::default(),
            up: Cell::default(),
            connects: Cell::default(),
            last_error: RefCell::default(),
            unreached: RefCell::default(),
            mismatched: RefCell::default(),
        }
    }

    /// Returns its entry in the list; a guest has none.
    pub(crate) fn entry(&self) -> Option<Rc<Entry>> {
        self.entry.borrow().clone()
    }

    /// Lists the peer, or makes it a guest. Earlier failures say nothing about the new entry.
    pub(crate) fn set_entry(&self, entry: Option<Entry>) {
        *self.entry.borrow_mut() = entry.map(Rc::new);
        self.stays_away.set(false);
    }

    /// Returns the time of the next step towards a link to it.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.entry.borrow().as_ref()?.dialler.borrow().due()
    }

    /// Notes the end of its link, or of an attempt to make one, and schedules the next attempt.
    pub(crate) fn lost(&self, end: &End, now: Instant) {
        *self.last_error.borrow_mut() = Some(end.to_string());
        if let Some(entry) = self.entry() {
            let mut dialler = entry.dialler.borrow_mut();
            if end.is_answer() { dialler.refused(now) } else { dialler.failed(now) }
        }
    }

    /// Notes that another process has taken over the link of this incarnation.
    pub(crate) fn oust(&self, incarnation: u64) {
        const REMEMBERED: usize = 4;
        let mut ousted = self.ousted.borrow_mut();
        if !ousted.contains(&incarnation) {
            ousted.insert(0, incarnation);
            ousted.truncate(REMEMBERED);
        }
    }

    pub(crate) fn stats(&self) -> LinkStats {
        LinkStats { up: self.up.get(), connects: self.connects.get(), last_error: self.last_error.borrow().clone() }
    }

    /// Number of bytes that wait to be sent.
    pub(crate) fn queued(&self) -> usize {
        self.link.borrow().as_ref().map_or(0, |link| link.stream.lock().outbound.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_addresses_are_parsed_and_validated() {
        let two: PeerAddress = "10.0.0.1:2888|zoo2.example:2889".parse().unwrap();
        assert_eq!(two.hosts(), ["10.0.0.1:2888", "zoo2.example:2889"]);
        assert_eq!(two.literals(), (vec!["10.0.0.1:2888".parse().unwrap()], false));
        assert_eq!(two.to_string(), "10.0.0.1:2888|zoo2.example:2889");
        assert_eq!(two.names().iter().map(|name| name.to_str()).collect::<Vec<_>>(), ["10.0.0.1", "zoo2.example"]);
        let six: PeerAddress = "[::1]:2888".parse().unwrap();
        assert!(six.literals().1);
        assert_eq!(six.names()[0].to_str(), "::1");
        for bad in ["", "host", "host:", ":1", "host:0", "host:70000", "a:1|", "a:1||b:2"] {
            assert_eq!(bad.parse::<PeerAddress>(), Err(BadPeerAddress(bad.to_owned())));
        }
    }
}
