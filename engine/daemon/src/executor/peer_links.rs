//! Implements the replica's [`PeerLinks`] on the network links to the other servers. Clock readings and monitoring
//! reports share these links with consensus. [`LinkEvents`] is the receiving side.

use super::assigned_ports::AssignedPorts;
use super::context::ServerContext;
use super::hooks::LinkState;
use super::link_events::LinkEvents;
use crate::directory::addresses::Addresses;
use crate::directory::ensemble_key::KeyWriter;
use crate::reload::Live;
use ringkeeper_core::ids::ServerId;
use ringkeeper_core::link_rules::Trust;
use ringkeeper_core::membership::{Member, Membership, address};
use ringkeeper_core::peer;
use ringkeeper_core::relocation::peer_addresses;
use ringkeeper_core::replica::Input;
use ringkeeper_core::voters::ServerSet;
use ringkeeper_core::zab::Message;
use ringkeeper_event_loop::PeerLinks;
use ringkeeper_host::clock;
use ringkeeper_net::Signal;
use ringkeeper_net::links::{Admission, Heartbeats, LinkSasl, LinkService, Links, LinksConfig, PeerAddress, Tail};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tracing::warn;

/// Interval between two runs of [`Peers::poll_peers`].
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Origin of the monotonic clock.
static CLOCK_ORIGIN: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);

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
    pub(super) trust: Trust,
}

/// Links to the other servers, and the events that they have brought.
#[derive(Clone)]
pub(crate) struct Peers {
    links: Rc<Links>,
    events: Rc<LinkEvents>,
    server_id: ServerId,
    ports: Rc<AssignedPorts>,
    /// The other servers in the configuration. A server that is no member finds the ensemble through them.
    configured_peers: Rc<Vec<(ServerId, PeerAddress)>>,
    /// Servers that get clock readings and reports.
    peer_ids: Rc<RefCell<Vec<ServerId>>>,
    /// Time of the last run of [`Peers::poll_peers`].
    polled_at: Rc<Cell<std::time::Instant>>,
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
    pub(super) fn new(plan: PeerPlan, due: Rc<Signal>) -> io::Result<Peers> {
        let PeerPlan { config, sasl, admission, context, uses_observer_master, awaited_peers, addresses, trust } = plan;
        let events =
            Rc::new(LinkEvents::new(due, Arc::clone(&context.reports), KeyWriter::new(context.data.dir.clone())));
        let server_id = config.local_id;
        let configured_peers = Rc::new(config.peers.clone());
        let peer_ids = Rc::new(RefCell::new(config.peers.iter().map(|(id, _)| *id).collect()));
        let links = Links::new(config, sasl, Rc::clone(&events) as Rc<dyn LinkService>)?;
        let polled_at = Rc::new(Cell::new(std::time::Instant::now()));
        let ports = Rc::new(AssignedPorts::new(Arc::clone(&context)));
        let live = Arc::clone(&context.live);
        let last_report_sent = Rc::default();
        links.set_awaited_peers(awaited_peers);
        links.set_trust(trust);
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
            polled_at,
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

    /// Sends clock readings, updates the clock correction, and publishes the state of the links. Runs once per
    /// [`POLL_INTERVAL`], and at once after a link has come up.
    fn poll_peers(&self) {
        let now = std::time::Instant::now();
        self.polled_at.set(now);
        let monotonic = now.duration_since(*CLOCK_ORIGIN);
        let wall = clock::wall().0;
        let mut clocks = self.events.clocks.borrow_mut();
        clocks.adjust_for_clock_step(monotonic, wall);
        let mut link_states = BTreeMap::new();
        for peer in &*self.peer_ids.borrow() {
            let is_up = self.links.stats(*peer).is_some_and(|stats| stats.up.is_some());
            link_states.insert(peer.0, if is_up { LinkState::Up } else { LinkState::Down });
            if is_up {
                self.links.send(*peer, &clocks.message(*peer, wall), Tail::None);
            }
        }
        self.events.reports.set_links(link_states);
        if let Some(message) = clocks.take_skew_message() {
            warn!("{message}");
        }
        self.events.clock_correction_ms.set(clocks.correction());
        self.live.set_clock_difference_ms(-clocks.behind_median_ms());
    }

    /// Sends this server's report to the others, once each.
    fn send_report(&self) {
        let Some((number, report)) = self.events.reports.unsent_report(self.last_report_sent.get()) else { return };
        self.last_report_sent.set(number);
        for peer in &*self.peer_ids.borrow() {
            self.links.send(*peer, &report, Tail::None);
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
        if self.events.has_new_link.take() {
            self.poll_peers();
        }
        // Queries and responses of the console.
        while let Some((to, message)) = self.events.reports.next_outgoing() {
            self.links.send(to, &message, Tail::None);
        }
        self.links.flush();
    }

    fn tick(&self) {
        self.ports.register_new_listeners(&self.links);
        if self.polled_at.get().elapsed() >= POLL_INTERVAL {
            self.poll_peers();
        }
        self.send_report();
    }

    fn set_members(&self, members: &Membership) {
        let quorum_address = |member: &Member| {
            let hosts = member.peers.iter().map(|peer| address(&peer.host, peer.quorum_port));
            hosts.collect::<Vec<_>>().join("|").parse::<PeerAddress>().expect("the leader has checked hosts and ports")
        };
        let mut peers: BTreeMap<ServerId, PeerAddress> =
            peer_addresses(self.server_id, members, &self.configured_peers, quorum_address);
        let entry = members.get(self.server_id);
        self.ports.apply_entry(entry, &self.links.listening_ports());
        if self.uses_observer_master && entry.is_some_and(|entry| !entry.votes) {
            let voters = members.voters();
            peers.retain(|id, _| voters.contains(*id));
        }
        self.set_peers(peers.into_iter().collect());
        self.links.set_has_agreed_list(entry.is_some());
    }

    fn use_configured_members(&self) {
        self.links.set_has_agreed_list(false);
        self.set_peers(self.configured_peers.to_vec());
    }

    fn set_idle_exempt(&self, peers: ServerSet) {
        self.links.set_idle_exempt(peers);
    }

    fn stop_dialling(&self, peers: ServerSet) {
        self.links.set_awaited_peers(peers);
    }

    fn set_former_ensemble(&self, ensemble: Option<u64>) {
        self.links.set_former_ensemble(ensemble);
    }

    fn set_followers(&self, followers: Option<ServerSet>) {
        self.links.set_followers(followers);
    }

    fn leave_ensemble(&self) {
        self.links.leave_ensemble();
    }

    fn open_port_note(&self) -> Option<String> {
        self.links.open_port_note()
    }

    fn record_addresses(&self) {
        let Some(addresses) = self.addresses.take() else { return };
        // Without the record, the next start waits for its peers again.
        if let Err(error) = ringkeeper_runtime::spawn_thread("addresses", move || addresses.record()) {
            warn!("cannot start a thread to record the server addresses: {error}");
        }
    }

    fn reject(&self, peer: ServerId) {
        self.links.reject_superseded(peer);
    }

    fn mark_as_member(&self) {
        self.ports.mark_as_member();
    }

    fn link_errors(&self) -> Vec<String> {
        self.links.handshake_failures()
    }

    fn clock_correction_ms(&self) -> i64 {
        self.events.clock_correction_ms.get()
    }
}
