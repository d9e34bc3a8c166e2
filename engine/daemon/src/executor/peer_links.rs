//! Links to the other servers. Received messages become the replica's input; the replica's messages are sent over the
//! links. The links also carry clock readings and monitoring reports.

use super::context::ServerContext;
use super::hooks::{LinkState, PeerReports, REPORTS_SINCE_VERSION};
use super::own_ports::OwnPorts;
use super::peer_clocks::{self, PeerClocks};
use crate::directory::addresses::Addresses;
use crate::reload::Live;
use ringkeeper_core::frame::FrameBuf;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::membership::{Member, Membership, address};
use ringkeeper_core::peer::{self, Traffic};
use ringkeeper_core::relocation::peer_addresses;
use ringkeeper_core::replica::Input;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::{LinkTraits, Message};
use ringkeeper_host::clock;
use ringkeeper_net::Signal;
use ringkeeper_net::links::{
    Admission, Heartbeats, LinkDown, LinkSasl, LinkService, Links, LinksConfig, PeerAddress, Tail,
};
use ringkeeper_node::{LinkQueues, PeerLinks};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Interval between comparisons of the clocks.
const CLOCK_COMPARISON_INTERVAL: Duration = Duration::from_secs(1);
/// Version of the link protocol whose servers read the formats of a finalized ensemble.
const FINALIZES_SINCE_VERSION: u16 = 4;
/// Version of the link protocol whose servers accept a snapshot as it is stored.
const SNAPSHOT_FILES_SINCE_VERSION: u16 = 7;
/// Version of the link protocol whose servers compare their histories and digests.
const COMPARES_SINCE_VERSION: u16 = 8;
/// Origin of the monotonic clock.
static CLOCK_ORIGIN: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);

/// Events of the links that the next iteration takes.
pub(crate) struct LinkEvents {
    inputs: RefCell<Vec<Input>>,
    /// Servers that sent an invalid message: their links must end.
    faulty_peers: RefCell<Vec<ServerId>>,
    clocks: RefCell<PeerClocks>,
    reports: Arc<dyn PeerReports>,
    /// Milliseconds to add to this server's time.
    correction: Cell<i64>,
    /// True if there is a new link: the other servers get a clock reading at once.
    has_new_link: Cell<bool>,
    due: Rc<Signal>,
    /// Set if the replica is on another executor.
    queues: Option<Arc<LinkQueues>>,
}

/// Parameters of the links.
pub(super) struct PeerPlan {
    pub(super) config: LinksConfig,
    pub(super) sasl: Option<LinkSasl>,
    pub(super) admission: Option<Admission>,
    pub(super) context: Arc<ServerContext>,
    pub(super) uses_observer_master: bool,
    /// Peers that are not dialled at first.
    pub(super) awaited_peers: ServerSet,
    pub(super) addresses: Option<Addresses>,
}

/// Links to the other servers, and the events that they have brought.
#[derive(Clone)]
pub(crate) struct Peers {
    links: Rc<Links>,
    events: Rc<LinkEvents>,
    server_id: ServerId,
    ports: Rc<OwnPorts>,
    /// The other servers in the configuration. A server that is no member finds the ensemble through them.
    configured_peers: Rc<Vec<(ServerId, PeerAddress)>>,
    /// Servers that get clock readings and reports.
    peer_ids: Rc<RefCell<Vec<ServerId>>>,
    /// Time of the last comparison of the clocks.
    clocks_compared_at: Rc<Cell<std::time::Instant>>,
    /// Number of the last report that the other servers were sent.
    last_report_sent: Rc<Cell<u64>>,
    live: Arc<Live>,
    /// True if observers have no links to each other.
    uses_observer_master: bool,
    /// Entries to record when the ensemble has accepted the new addresses.
    addresses: Rc<Cell<Option<Addresses>>>,
}

impl Peers {
    /// Creates the links of this configuration. `due` is raised when they have brought events.
    pub(super) fn new(plan: PeerPlan, due: Rc<Signal>, queues: Option<Arc<LinkQueues>>) -> io::Result<Peers> {
        let PeerPlan { config, sasl, admission, context, uses_observer_master, awaited_peers, addresses } = plan;
        let events = Rc::new(LinkEvents {
            due,
            queues,
            reports: Arc::clone(&context.reports),
            inputs: RefCell::default(),
            faulty_peers: RefCell::default(),
            clocks: RefCell::default(),
            correction: Cell::default(),
            has_new_link: Cell::default(),
        });
        let server_id = config.own;
        let configured_peers = Rc::new(config.peers.clone());
        let peer_ids = Rc::new(RefCell::new(config.peers.iter().map(|(id, _)| *id).collect()));
        let links = Links::new(config, sasl, Rc::clone(&events) as Rc<dyn LinkService>)?;
        let clocks_compared_at = Rc::new(Cell::new(std::time::Instant::now()));
        let ports = Rc::new(OwnPorts::new(Arc::clone(&context)));
        let live = Arc::clone(&context.live);
        let last_report_sent = Rc::default();
        links.await_peers(awaited_peers);
        if let Some(admission) = admission {
            links.set_admission(admission);
        }
        Ok(Peers {
            links,
            events,
            server_id,
            ports,
            configured_peers,
            peer_ids,
            clocks_compared_at,
            last_report_sent,
            live,
            uses_observer_master,
            addresses: Rc::new(Cell::new(addresses)),
        })
    }

    /// Returns the handle with which the watchdog sends over the links.
    pub(super) fn heartbeats(&self) -> Heartbeats {
        self.links.heartbeats()
    }

    fn set_peers(&self, peers: Vec<(ServerId, PeerAddress)>) {
        *self.peer_ids.borrow_mut() = peers.iter().map(|(id, _)| *id).collect();
        self.links.set_peers(peers);
    }

    /// Sends a clock reading to the other servers, and compares this server's clock with theirs.
    fn compare_clocks(&self) {
        let now = std::time::Instant::now();
        if !self.events.has_new_link.take()
            && now.duration_since(self.clocks_compared_at.get()) < CLOCK_COMPARISON_INTERVAL
        {
            return;
        }
        self.clocks_compared_at.set(now);
        let monotonic = now.duration_since(*CLOCK_ORIGIN);
        let wall = clock::wall().0;
        let mut clocks = self.events.clocks.borrow_mut();
        clocks.adjust_for_clock_step(monotonic, wall);
        let mut links = BTreeMap::new();
        for peer in &*self.peer_ids.borrow() {
            let version = self.version_of(*peer);
            links.insert(peer.0, version.map_or(LinkState::Down, LinkState::Up));
            if version >= Some(peer_clocks::SINCE_VERSION) {
                self.links.send(*peer, &clocks.message(*peer, wall), Tail::None);
            }
        }
        self.events.reports.set_links(links);
        if let Some(message) = clocks.take_skew_message() {
            warn!("{message}");
        }
        self.events.correction.set(clocks.correction());
        self.live.set_clock_difference(-clocks.behind_median_ms());
    }

    /// Returns the version of the protocol on the link to a server; `None` while it is down.
    fn version_of(&self, peer: ServerId) -> Option<u16> {
        Some(self.links.stats(peer)?.up?.version)
    }

    /// Sends this server's report to the others, once each, and the queries and responses of the console.
    fn send_reports(&self) {
        while let Some((to, message)) = self.events.reports.next_outgoing() {
            self.links.send(to, &message, Tail::None);
        }
        let Some((number, report)) = self.events.reports.to_send(self.last_report_sent.get()) else { return };
        self.last_report_sent.set(number);
        for peer in &*self.peer_ids.borrow() {
            if self.version_of(*peer) >= Some(REPORTS_SINCE_VERSION) {
                self.links.send(*peer, &report, Tail::None);
            }
        }
    }

    /// Serves the links until they are stopped.
    pub(crate) async fn run(self) {
        self.links.run().await;
    }

    /// Ends all links.
    pub(crate) fn stop(&self) {
        self.links.stop();
    }
}

impl PeerLinks for Peers {
    fn deliver(&self, inputs: &mut Vec<Input>) {
        for peer in self.events.faulty_peers.borrow_mut().drain(..) {
            self.unlink(peer);
        }
        inputs.append(&mut self.events.inputs.borrow_mut());
    }

    fn receive_now(&self) {
        self.links.receive_now();
    }

    fn send(&self, to: ServerId, message: &Message) {
        let (head, tail) = peer::encode(message);
        let tail = match tail {
            peer::Tail::None => Tail::None,
            peer::Tail::Batch(batch) => Tail::Batch(batch),
            peer::Tail::Bytes(bytes) => Tail::Shared(bytes),
            peer::Tail::Payload(payload) => {
                self.links.send_parts(to, &head, &payload);
                return;
            }
        };
        // If the link has just closed, its `LinkDown` is among the next inputs.
        self.links.send(to, &head, tail);
    }

    fn unlink(&self, peer: ServerId) {
        self.links.disconnect(peer);
    }

    fn flush(&self) {
        self.ports.register_new_listeners(&self.links);
        self.compare_clocks();
        self.send_reports();
        self.links.flush();
    }

    fn set_members(&self, members: &Membership) {
        let address = |member: &Member| {
            let hosts = member.peers.iter().map(|peer| address(&peer.host, peer.quorum_port));
            hosts.collect::<Vec<_>>().join("|").parse::<PeerAddress>().expect("the leader has checked hosts and ports")
        };
        let mut peers: BTreeMap<ServerId, PeerAddress> =
            peer_addresses(self.server_id, members, &self.configured_peers, address);
        let entry = members.get(self.server_id);
        self.ports.apply_entry(entry, &self.links.listening_ports());
        if self.uses_observer_master && entry.is_some_and(|entry| !entry.votes) {
            let voters = members.voters();
            peers.retain(|id, _| voters.contains(*id));
        }
        self.set_peers(peers.into_iter().collect());
    }

    fn use_configured_members(&self) {
        self.set_peers(self.configured_peers.to_vec());
    }

    fn set_idle_exempt(&self, peers: ServerSet) {
        self.links.set_idle_exempt(peers);
    }

    fn stop_dialling(&self, peers: ServerSet) {
        self.links.await_peers(peers);
    }

    fn record_addresses(&self) {
        let Some(addresses) = self.addresses.take() else { return };
        // Without the record, the next start waits for its peers again.
        let _ = ringkeeper_runtime::spawn_thread("addresses", move || addresses.record());
    }

    fn reject(&self, peer: ServerId) {
        self.links.reject(peer);
    }

    fn mark_as_member(&self) {
        self.ports.mark_as_member();
    }

    fn contradictions(&self) -> Vec<String> {
        self.links.contradictions()
    }

    fn clock_correction(&self) -> i64 {
        self.events.correction.get()
    }
}

impl LinkEvents {
    fn note_round_trip(&self, peer: ServerId, clocks: &PeerClocks) {
        let input = clocks.round_trip(peer).map(|round_trip| Input::RoundTrip(peer, round_trip));
        self.inputs.borrow_mut().extend(input);
    }
}

impl LinkService for LinkEvents {
    fn up(&self, peer: ServerId, _incarnation: u64) {
        self.has_new_link.set(true);
        self.inputs.borrow_mut().push(Input::LinkUp(peer));
        self.note_round_trip(peer, &self.clocks.borrow());
    }

    fn handshake(&self, peer: ServerId, version: u16, is_at_listed_address: bool, is_inbound: bool) {
        let can_finalize = version >= FINALIZES_SINCE_VERSION;
        let takes_files = version >= SNAPSHOT_FILES_SINCE_VERSION;
        let compares_data = version >= COMPARES_SINCE_VERSION;
        let traits = LinkTraits { can_finalize, takes_files, compares_data, is_at_listed_address, is_inbound };
        self.inputs.borrow_mut().push(Input::LinkTraits(peer, traits));
    }

    fn message(&self, peer: ServerId, head: &[u8], tail: Option<FrameBuf>) {
        // The replica must not see the messages behind a lost one.
        if self.faulty_peers.borrow().contains(&peer) {
            return;
        }
        match Traffic::of(head, tail.is_some()) {
            Traffic::Console(kind, json) => return self.reports.receive(peer, kind, json),
            Traffic::Clock(reading) => {
                let mut clocks = self.clocks.borrow_mut();
                clocks.record_reading(peer, reading, clock::wall().0);
                self.note_round_trip(peer, &clocks);
                return self.correction.set(clocks.correction());
            }
            Traffic::Consensus => {}
        }
        match peer::decode(head, tail) {
            Ok(message) => self.inputs.borrow_mut().push(Input::Message(peer, message)),
            Err(error) => {
                error!(peer = peer.0, %error, "disconnecting a peer after a malformed or corrupted message");
                self.faulty_peers.borrow_mut().push(peer);
            }
        }
    }

    fn partial_message(&self, peer: ServerId) {
        // A long message delays the heartbeats after it, so its progress counts as one.
        self.inputs.borrow_mut().push(Input::Message(peer, Message::Ping));
    }

    fn down(&self, peer: ServerId, _reason: &LinkDown) {
        self.inputs.borrow_mut().push(Input::LinkDown(peer));
    }

    fn received(&self) {
        self.due.raise();
    }

    fn is_congested(&self) -> bool {
        self.queues.as_ref().is_some_and(|queues| queues.is_congested())
    }
}
