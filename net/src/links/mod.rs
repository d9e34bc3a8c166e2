//! Links: the connections between the servers of an ensemble, one for each pair of servers. They carry messages without
//! interpreting them.
//!
//! The server with the higher id connects to the one with the lower id, and retries for as long as it runs
//! (`dialler.rs`). If it does not connect, the other server does. The list of servers may change while the links
//! run, and servers outside it may be let in as guests (`members.rs`). Servers also tell each other where
//! their peers are, in case DNS is outdated (`discovery.rs`). A connection becomes a link in these steps:
//!
//! 1. TLS handshake, if links speak TLS (`receiving.rs`).
//! 2. Both sides send a greeting (`greeting.rs`). A server that is not the expected peer is refused, with a line in the
//!    log that says what is wrong; an operator can also ask for these contradictions (`identity.rs`).
//! 3. Login by SASL, if servers log in to each other (`login.rs`).
//! 4. The peer's certificate and principal must be those of a server (`admission.rs`).
//!
//! Then messages pass both ways: an envelope (`greeting.rs`), a short head, and a tail for bulk data, which is sent
//! without a copy (`outbound.rs`) and received into memory of its own (`inbound.rs`).
//!
//! A link that breaks is reported down, and a new one up. Messages in flight are lost; the owner of the links must know
//! which ones to send again.

mod admission;
mod config;
mod credentials;
mod dialler;
mod discovery;
mod duplicate_ids;
mod greeting;
mod hints;
mod identity;
mod inbound;
mod link;
mod login;
mod lookups;
mod members;
mod outbound;
mod receiving;
mod stream;
mod timer;

pub use admission::Admission;
pub use config::{BadPeerAddress, LinkLimits, LinkService, LinkStats, LinksConfig, PeerAddress, UpLink};
pub use credentials::{AdmissionRules, certificate_matches};
pub use greeting::{LinkDown, LinkFault, MAX_HEAD, MAX_TAIL};
pub use login::{LinkLogin, LinkSasl};
pub use outbound::Tail;
pub use receiving::LinkTls;
pub use stream::Heartbeats;

use crate::accept::Warnings;
use crate::links::config::Peer;
use crate::links::dialler::Resolver;
use crate::links::greeting::{Ensemble, UNSUMMED_SINCE_VERSION, tail_sum};
use crate::links::identity::{Contradictions, Identity, Mismatch, Origin};
use crate::links::inbound::Port;
use crate::links::link::{End, Link, Stage};
use crate::links::login::TokenResults;
use crate::links::lookups::Lookups;
use crate::links::outbound::Outbound;
use crate::links::timer::Timer;
use crate::readiness::{Event, Readiness};
use crate::sockets::SCRATCH_BYTES;
use crate::tls::HandshakeSteps;
use crate::wake::ThreadWaker;
use ringkeeper_protocol::frame::FrameBatch;
use ringkeeper_protocol::ids::ServerId;
use ringkeeper_protocol::shared_bytes::Payload;
use ringkeeper_protocol::voters::ServerSet;
use socket2::SockRef;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

// All links of one server, as the iteration sees them: send, flush, disconnect, stop.

/// Token of the first listening socket; the others follow. Connections count from 0.
pub(crate) const LISTENER_TOKEN: u64 = 1 << 63;
pub(crate) const WAKER_TOKEN: u64 = u64::MAX - 1;
pub(crate) const TIMER_TOKEN: u64 = u64::MAX - 2;
/// Maximum number of bytes that one link sends before the other links have their turn.
pub(crate) const FLUSH_BYTES: usize = 4 << 20;
/// Time between two checks whether a congested service takes messages again.
const CONGESTED_PAUSE: Duration = Duration::from_millis(1);

/// The links of one server to all others. Only the task of [`Links::run`], and [`Links::receive_now`], call the
/// [`LinkService`].
pub struct Links {
    pub(crate) identity: Identity,
    pub(crate) limits: LinkLimits,
    pub(crate) service: Rc<dyn LinkService>,
    pub(crate) readiness: Readiness,
    pub(crate) scratch: RefCell<Vec<u8>>,
    pub(crate) tls: Option<LinkTls>,
    /// `None`: servers do not log in to each other.
    pub(crate) sasl: Option<LinkSasl>,
    pub(crate) answers: Arc<TokenResults>,
    pub(crate) admission: RefCell<Option<Admission>>,
    pub(crate) lookups: RefCell<Lookups>,
    /// Limits the warnings about admitted peers.
    pub(crate) admitted: RefCell<BTreeMap<ServerId, Warnings>>,
    /// Received bytes that are still encrypted. Empty without TLS.
    pub(crate) wire: RefCell<Vec<u8>>,
    pub(crate) handshakes: HandshakeSteps,
    /// Wakes the task for events that no socket reports: ended connections, results of threads.
    pub(crate) waker: Arc<ThreadWaker>,
    pub(crate) timer: Timer,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) ports: RefCell<Vec<Port>>,
    /// The peers of the list, and guests that have a link.
    pub(crate) peers: RefCell<BTreeMap<ServerId, Rc<Peer>>>,
    /// Servers outside the list may connect.
    pub(crate) guests: bool,
    /// Peers that this server does not dial.
    pub(crate) awaited: Cell<ServerSet>,
    /// The address hints must be computed again.
    pub(crate) hints_outdated: Cell<bool>,
    /// Seed of the jitter between attempts to connect.
    pub(crate) seed: u64,
    /// All connections by token.
    pub(crate) table: RefCell<BTreeMap<u64, Rc<Link>>>,
    pub(crate) next_token: Cell<u64>,
    /// Ended connections that the task has not handled yet.
    pub(crate) ended: RefCell<VecDeque<Rc<Link>>>,
    /// Links with messages that [`Links::flush`] is to send.
    unflushed: RefCell<Vec<Rc<Link>>>,
    /// False if all links are up, and nothing but their messages has come since: then there is neither a deadline nor a peer to
    /// dial or to forget.
    unsettled: Cell<bool>,
    /// Time of the next look for silent links.
    next_look: Cell<Instant>,
    /// Peers whose links do not end for their silence.
    may_be_silent: Cell<ServerSet>,
    pub(crate) strangers: RefCell<Warnings>,
    pub(crate) contradictions: RefCell<Contradictions>,
    /// The service was called since the last [`LinkService::received`].
    pub(crate) called: Cell<bool>,
    pub(crate) stopped: Cell<bool>,
    pub(crate) heartbeats: Heartbeats,
    /// Last batch sent, and its checksum: a batch often goes to several peers.
    last_batch: RefCell<(Weak<FrameBatch>, u32)>,
}

impl Links {
    /// Creates the set, without links: [`Links::run`] makes and accepts them. With `sasl`, the servers authenticate
    /// each other.
    pub fn new(config: LinksConfig, sasl: Option<LinkSasl>, service: Rc<dyn LinkService>) -> io::Result<Rc<Links>> {
        let LinksConfig { own, ensemble, incarnation, listen, peers, guests, seed, tls, limits } = config;
        let (readiness, waker, timer) = (Readiness::new()?, Arc::new(ThreadWaker::new()?), Timer::new()?);
        let ports = (LISTENER_TOKEN..).zip(listen).map(|(token, socket)| Port::open(socket, token, &readiness));
        let ports: Vec<Port> = ports.collect::<io::Result<_>>()?;
        readiness.add_listener(waker.fd(), WAKER_TOKEN)?;
        readiness.add_listener(timer.fd(), TIMER_TOKEN)?;
        let port = ports.iter().find_map(Port::address).map_or(0, |address| address.port());
        let links = Links {
            identity: Identity { own, port, incarnation, ensemble: Ensemble::new(&ensemble) },
            limits,
            service,
            readiness,
            scratch: RefCell::new(vec![0; SCRATCH_BYTES]),
            tls,
            sasl,
            answers: TokenResults::new(Arc::clone(&waker)),
            admission: RefCell::default(),
            lookups: RefCell::new(Lookups::new(Arc::clone(&waker))),
            admitted: RefCell::default(),
            wire: RefCell::default(),
            handshakes: HandshakeSteps::default(),
            resolver: Resolver::new(Arc::clone(&waker)),
            waker,
            timer,
            ports: RefCell::new(ports),
            peers: RefCell::default(),
            guests,
            awaited: Cell::default(),
            hints_outdated: Cell::default(),
            seed,
            table: RefCell::default(),
            next_token: Cell::default(),
            ended: RefCell::default(),
            unflushed: RefCell::default(),
            unsettled: Cell::new(true),
            next_look: Cell::new(Instant::now()),
            may_be_silent: Cell::default(),
            strangers: RefCell::default(),
            contradictions: RefCell::default(),
            called: Cell::default(),
            stopped: Cell::default(),
            heartbeats: Heartbeats::default(),
            last_batch: RefCell::default(),
        };
        links.set_peers(peers);
        Ok(Rc::new(links))
    }

    /// Queues a message. Returns true if there is a link to the peer that takes it; only the peer can confirm that it
    /// arrives. Heads are at most [`crate::links::MAX_HEAD`] long, tails [`crate::links::MAX_TAIL`].
    ///
    /// # Panics
    /// If head or tail are longer.
    pub fn send(&self, to: ServerId, head: &[u8], tail: Tail) -> bool {
        self.queue(to, |outbound, version| {
            let is_unsummed = matches!(tail, Tail::Batch(_)) && version >= UNSUMMED_SINCE_VERSION;
            let tail_crc = (!is_unsummed).then(|| self.tail_crc(&tail));
            outbound.push(head, tail, tail_crc);
        })
    }

    /// As [`Links::send`], for a tail in several parts. The peer receives them as one.
    pub fn send_parts(&self, to: ServerId, head: &[u8], tail: &Payload) -> bool {
        self.queue(to, |outbound, _| outbound.push_parts(head, tail))
    }

    /// Lets `push`, which gets the version of the link protocol, queue a message.
    fn queue(&self, to: ServerId, push: impl FnOnce(&mut Outbound, u16)) -> bool {
        let Some((peer, link)) = self.link(to) else {
            return false;
        };
        let queued = {
            let outbound = &mut link.stream.lock().outbound;
            push(outbound, peer.up.get().map_or(0, |up| up.version));
            outbound.len()
        };
        if !link.unflushed.replace(true) {
            self.unflushed.borrow_mut().push(Rc::clone(&link));
        }
        if queued > self.limits.max_queued {
            self.end(&link, End::Down(LinkDown::TooSlow { queued }));
            return false;
        }
        true
    }

    /// Sends queued messages. Those that a socket has no room for follow as soon as it has. Call it at the end of a
    /// iteration.
    pub fn flush(&self) {
        self.heartbeats.set_reading(false);
        let mut unflushed = self.unflushed.take();
        for link in unflushed.drain(..) {
            link.unflushed.set(false);
            if !link.blocked.get() && link.stage() != Stage::Ended {
                self.flush_link(&link);
            }
        }
        self.unflushed.replace(unflushed);
    }

    /// Returns the handle with which another thread can send over these links.
    pub fn heartbeats(&self) -> Heartbeats {
        self.heartbeats.clone()
    }

    /// Returns the number of bytes that wait to be sent to the peer. A caller with much more to send should wait until
    /// they are few.
    pub fn queued_bytes(&self, to: ServerId) -> usize {
        self.peer(to).map_or(0, |peer| peer.queued())
    }

    /// Returns true if there is a link to the peer.
    pub fn is_up(&self, peer: ServerId) -> bool {
        self.link(peer).is_some()
    }

    /// Drops the link to the peer, if there is one, with all queued messages. A new one will be made.
    pub fn disconnect(&self, peer: ServerId) {
        if let Some((_, link)) = self.link(peer) {
            self.end(&link, End::Down(LinkDown::Dropped));
        }
    }

    /// Returns the ports on which other servers can connect.
    pub fn listening_ports(&self) -> Vec<u16> {
        self.ports.borrow().iter().filter_map(Port::address).map(|address| address.port()).collect()
    }

    /// Accepts other servers from this socket, too.
    pub fn listen_also(&self, socket: TcpListener) -> io::Result<()> {
        let mut ports = self.ports.borrow_mut();
        let token = ports.iter().map(Port::token).max().map_or(LISTENER_TOKEN, |last| last + 1);
        ports.push(Port::open(socket, token, &self.readiness)?);
        Ok(())
    }

    /// Ends all links, and neither makes nor accepts new ones. The task of [`Links::run`] reports them down and
    /// returns.
    pub fn stop(&self) {
        self.stopped.set(true);
        self.ports.borrow_mut().clear();
        let all: Vec<Rc<Link>> = self.table.borrow().values().cloned().collect();
        for link in all {
            self.end(&link, End::Down(LinkDown::Stopped));
        }
        self.waker.wake();
    }

    /// Returns the statistics of the link to a peer; `None` if the peer is neither in the list nor linked as a guest.
    pub fn stats(&self, peer: ServerId) -> Option<LinkStats> {
        self.peer(peer).map(|peer| peer.stats())
    }

    /// Returns the address at which the other side of the connection can reach this server.
    pub(crate) fn here(&self, link: &Link) -> Option<SocketAddr> {
        let local = SockRef::from(&link.as_fd()).local_addr().ok()?.as_socket()?;
        if link.origin == Origin::Accepted {
            return Some(local);
        }
        let ports = self.ports.borrow();
        let listening: Vec<SocketAddr> = ports.iter().filter_map(Port::address).collect();
        let port = listening.iter().find(|port| port.ip() == local.ip()).or(listening.first())?.port();
        Some(SocketAddr::new(local.ip(), port))
    }

    /// Returns the peer with this id: one of the list, or a guest.
    pub(crate) fn peer(&self, id: ServerId) -> Option<Rc<Peer>> {
        self.peers.borrow().get(&id).cloned()
    }

    /// Sends queued messages, at most [`FLUSH_BYTES`].
    pub(crate) fn flush_link(&self, link: &Rc<Link>) {
        match link.send_queued(FLUSH_BYTES) {
            Ok(false) => {}
            Ok(true) => {
                // The event for room to write comes after the other links have had their turn.
                link.blocked.set(true);
                self.rearm(link);
            }
            Err(error) => self.end(link, End::Down(error.into())),
        }
    }

    /// Has the connection's present readiness reported as a new event.
    pub(crate) fn rearm(&self, link: &Rc<Link>) {
        if let Err(error) = self.readiness.rearm(link.as_fd(), link.token) {
            // Only possible for a descriptor that is not in the set.
            tracing::error!(%error, peer = %link.remote, "cannot register a connection with epoll");
        }
    }

    /// Marks the connection as ended; the task does the rest. Only the first reason counts.
    pub(crate) fn end(&self, link: &Rc<Link>, end: End) {
        if link.stage() == Stage::Ended {
            return;
        }
        link.advance(Stage::Ended);
        self.heartbeats.remove(link.token);
        *link.end.borrow_mut() = Some(end);
        if let Some(peer) = self.peer_of(link) {
            let mut current = peer.link.borrow_mut();
            if current.as_ref().is_some_and(|current| Rc::ptr_eq(current, link)) {
                *current = None;
            }
        }
        self.ended.borrow_mut().push_back(Rc::clone(link));
        self.waker.wake();
    }

    /// Returns the peer of a connection, if it is known yet.
    pub(crate) fn peer_of(&self, link: &Link) -> Option<Rc<Peer>> {
        self.peer(link.peer.get()?)
    }

    fn link(&self, id: ServerId) -> Option<(Rc<Peer>, Rc<Link>)> {
        let peer = self.peer(id)?;
        let link = peer.link.borrow().clone()?;
        Some((peer, link))
    }

    fn tail_crc(&self, tail: &Tail) -> u32 {
        let Tail::Batch(batch) = tail else {
            return tail_sum(tail.as_bytes());
        };
        let mut last = self.last_batch.borrow_mut();
        // The address of a batch is not used again while there is a weak reference to it.
        if !std::ptr::eq(last.0.as_ptr(), Arc::as_ptr(batch)) {
            *last = (Arc::downgrade(batch), tail_sum(batch.as_bytes()));
        }
        last.1
    }
}

// The one task of the links: waits for the readiness set, receives, connects, accepts, and calls the service.

impl Links {
    /// Makes, accepts and reads links until [`Links::stop`]. Spawn it once.
    pub async fn run(self: Rc<Self>) {
        loop {
            if self.unsettled.get() {
                self.keep_time();
                self.reap();
                self.forget_absent();
            }
            if self.called.take() {
                self.service.received();
            }
            if self.stopped.get() && self.table.borrow().is_empty() {
                return;
            }
            while self.service.is_congested() && !self.stopped.get() {
                ringkeeper_runtime::sleep(CONGESTED_PAUSE).await;
            }
            self.readiness.wait().await;
            self.heartbeats.set_reading(true);
            self.handshakes.begin_pass();
            if let Err(error) = self.readiness.take(|event| self.handle(event)) {
                tracing::error!(%error, "epoll_wait failed");
            }
            self.take_resolved();
            self.take_answers();
            self.take_lookups();
            self.reap();
        }
    }

    fn handle(&self, event: Event) {
        // A change of the list wakes the task, too.
        self.unsettled.set(self.unsettled.get() || event.token >= LISTENER_TOKEN);
        match event.token {
            WAKER_TOKEN => return self.waker.reset(),
            TIMER_TOKEN => return self.timer.reset(),
            LISTENER_TOKEN.. => return self.accept_waiting(event.token),
            _ => {}
        }
        // Another event of the same batch may have ended the connection.
        let link = self.table.borrow().get(&event.token).cloned();
        let Some(link) = link.filter(|link| link.stage() != Stage::Ended) else {
            return;
        };
        if link.stage() == Stage::Connecting {
            if !event.writable && !event.ended {
                return;
            }
            self.connected(&link);
        }
        if event.writable && link.blocked.replace(false) {
            self.flush_link(&link);
        }
        if event.readable && link.stage() != Stage::Ended {
            self.read(&link, event.ended);
        }
    }

    /// Handles deadlines and retries that are due, and sets the timer for the next one.
    fn keep_time(&self) {
        if self.stopped.get() {
            return;
        }
        let now = Instant::now();
        self.expire(now);
        let look = self.end_silent(now);
        self.reap();
        self.update_hints(now);
        self.dial_due(now);
        self.dial_hints(now);
        self.accept_again(now);
        let (peers, ports) = (self.peers.borrow(), self.ports.borrow());
        let diallers = peers.values().flat_map(|peer| [self.due(peer), self.hint_due(peer)]).flatten();
        let paused = ports.iter().filter_map(Port::due);
        let table = self.table.borrow();
        let deadlines = table.values().filter(|link| link.stage() < Stage::Up).map(|link| link.deadline.get());
        let next = diallers.chain(deadlines).chain(paused).min();
        self.timer.set(next.into_iter().chain(look).min());
        self.unsettled.set(next.is_some());
    }

    /// Exempts the links to these peers from [`LinkLimits::idle_timeout`], and no others.
    pub fn tolerate_silence(&self, peers: ServerSet) {
        self.may_be_silent.set(peers);
    }

    /// Ends links that bring nothing. Returns the time of the next look at them.
    fn end_silent(&self, now: Instant) -> Option<Instant> {
        const LOOKS: u8 = 6;
        if self.limits.idle_timeout.is_zero() {
            return None;
        }
        if self.next_look.get() <= now {
            self.next_look.set(now + self.limits.idle_timeout / u32::from(LOOKS));
            let up: Vec<Rc<Link>> =
                self.table.borrow().values().filter(|link| link.stage() == Stage::Up).cloned().collect();
            for link in up {
                let looks = link.silent_looks.replace(link.silent_looks.get().saturating_add(1));
                if looks >= LOOKS && !link.peer.get().is_some_and(|peer| self.may_be_silent.get().contains(peer)) {
                    self.end(&link, End::Down(LinkDown::Silent));
                }
            }
        }
        Some(self.next_look.get())
    }

    /// Ends connections that take too long to become links.
    fn expire(&self, now: Instant) {
        let late = |link: &&Rc<Link>| link.stage() < Stage::Up && link.deadline.get() <= now;
        let late: Vec<Rc<Link>> = self.table.borrow().values().filter(late).cloned().collect();
        for link in late {
            let end = match link.stage() {
                Stage::Connecting => End::ConnectTimeout,
                Stage::Securing if link.speaks_tls() => End::Refused(Mismatch::HandshakeSlow),
                Stage::LoggingIn => End::Refused(Mismatch::LoginSlow),
                Stage::Resolving => End::Refused(Mismatch::Unresolved),
                _ => End::Refused(Mismatch::Silent),
            };
            self.end(&link, end);
        }
    }

    /// Handles ended connections: reports them, and tells their diallers.
    pub(crate) fn reap(&self) {
        loop {
            let link = self.ended.borrow_mut().pop_front();
            let Some(link) = link else {
                return;
            };
            self.table.borrow_mut().remove(&link.token);
            self.unsettled.set(true);
            let end = link.end.borrow_mut().take();
            if let Some(end) = end {
                self.bury(&link, &end);
            }
        }
    }

    fn bury(&self, link: &Link, end: &End) {
        let peer = self.peer_of(link);
        if let Some(peer) = &peer {
            // The peer has connected by itself while this server probed it.
            if !link.was_up.get() && peer.link.borrow().is_some() {
                return tracing::debug!(server = peer.id.0, reason = %end, "a redundant peer connection was closed");
            }
            if !link.was_up.get() && link.hinted.get().is_some() {
                return peer.hint_failed(link.remote, end, Instant::now());
            }
            peer.lost(end, Instant::now());
        }
        match (&peer, end) {
            (Some(peer), End::Down(down)) if link.was_up.get() => {
                tracing::info!(server = peer.id.0, remote = %link.remote, reason = %down, "link is down");
                peer.up.set(None);
                if let Some(entry) = peer.entry() {
                    entry.hints.borrow_mut().postpone(Instant::now());
                }
                self.invalidate_hints();
                self.called.set(true);
                self.service.down(peer.id, down);
            }
            (_, End::Refused(mismatch)) => self.complain(link, mismatch),
            (Some(peer), end) if !self.stopped.get() => peer.unreached.borrow_mut().warn(|| {
                tracing::warn!(server = peer.id.0, remote = %link.remote, error = %end,
                    "cannot reach a server: still trying");
            }),
            (_, end) => {
                tracing::debug!(
                    remote = %link.remote, reason = %end,
                    "a peer connection was closed before the handshake completed"
                )
            }
        }
    }
}
