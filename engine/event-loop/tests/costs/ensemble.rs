//! Three servers in one thread, on a fixed schedule without faults, so that every count repeats exactly.

use crate::allocations;
use ringkeeper_core::frame::{FrameBuf, range_within};
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::{ConnId, Instant, ServerId, WallMs};
use ringkeeper_core::jute::{ConnectRequest, append_connect_request};
use ringkeeper_core::peer::{self, Tail};
use ringkeeper_core::replica::{Input, Replica, ReplicaConfig};
use ringkeeper_core::session::PasswordKey;
use ringkeeper_core::shared_bytes::{Shareable, SharedBytes};
use ringkeeper_core::zab::{Message, Quorum, RoleChange};
use ringkeeper_event_loop::{
    ClientLoop, Clock, EventLoop, OnCorruption, PeerLinks, Queues, REPLICA, ReplicaLoop, recover_or_discard,
};
use ringkeeper_txnlog::Log;
use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
use ringkeeper_txnlog::recovery::Dirs;
use ringkeeper_txnlog::sim::{SimDevice, SimDisk, Waiting};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const SERVERS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];
/// Length from which the socket layer gives a read a buffer of its own.
const OWN_BUFFER_BYTES: usize = 512;

#[derive(Clone, Copy)]
struct At(Instant);

impl Clock for At {
    fn now(&self) -> Instant {
        self.0
    }

    fn wall(&self) -> WallMs {
        WallMs(1_800_000_000_000)
    }
}

/// Messages of one server: those that it has sent, and those that have arrived.
#[derive(Default)]
struct Wires {
    sent: Vec<(ServerId, FrameBuf, Tail)>,
    arrived: Vec<(ServerId, FrameBuf, Option<FrameBuf>)>,
}

#[derive(Clone, Default)]
struct Links(Rc<RefCell<Wires>>);

impl PeerLinks for Links {
    fn deliver(&self, inputs: &mut Vec<Input>) {
        for (from, head, tail) in self.0.borrow_mut().arrived.drain(..) {
            inputs.push(Input::Message(from, peer::decode(&head, tail).expect("a valid message")));
        }
    }

    fn send(&self, to: ServerId, message: &Message) {
        let (head, tail) = peer::encode(message);
        self.0.borrow_mut().sent.push((to, head, tail));
    }

    fn unlink(&self, peer: ServerId) {
        panic!("the link to {peer:?} is dropped without a fault");
    }

    fn flush(&self) {}
}

/// What a server has done since the last reset.
#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub replica_allocations: u64,
    pub client_allocations: u64,
    /// Iterations of client executors.
    pub wake_ups: u64,
    pub log_writes: u64,
    pub messages: u64,
    #[cfg(target_arch = "x86_64")]
    pub instructions: u64,
}

pub struct Server {
    executors: Vec<EventLoop>,
    /// One bit for each executor whose next iteration is due.
    due: Arc<AtomicU64>,
    device: SimDevice,
    links: Links,
    pub counts: Counts,
    /// Replies that clients have received.
    replies: usize,
    pub events: usize,
    pub last_reply: Vec<u8>,
}

impl Server {
    fn start(id: ServerId, client_loops: u8, now: Instant) -> Server {
        let log =
            LogConfig { segment_bytes: 48 << 20, prepare_rate: 0, file_check_interval: None, ..LogConfig::default() };
        let dirs = Dirs::one(Arc::new(SimDisk::new(1)));
        let (recovery, recovered) =
            recover_or_discard(&dirs, &log, &SnapshotConfig::default(), OnCorruption::Discard).expect("an empty disk");
        let (log, device) = Log::simulated(recovery, 1, now).expect("a working disk");
        let config = ReplicaConfig {
            id,
            quorum: Quorum::majority(SERVERS),
            seed: id.0.into(),
            password_key: Some(PasswordKey::new(&[id.0])),
            ..ReplicaConfig::default()
        };
        let replica = Replica::new(config, recovered.epochs, &recovered.tree, recovered.tail, Default::default());
        let (due, links) = (Arc::new(AtomicU64::new(1)), Links::default());
        let woken = Arc::clone(&due);
        let queues =
            Queues::new(client_loops, false, move |executor| _ = woken.fetch_or(1 << executor, Ordering::Relaxed));
        let mut replica = ReplicaLoop::new(replica, recovered.tree, log, Arc::clone(&queues));
        replica.io.link(Box::new(links.clone()));
        replica.io.inputs.extend(
            SERVERS
                .into_iter()
                .filter(|peer| *peer != id)
                .map(|peer| Input::LinkUp(peer, ringkeeper_core::zab::LinkTraits::CURRENT)),
        );
        let clients = |index| EventLoop::Clients(ClientLoop::new(&queues, index, FrontendConfig::default()));
        let first = EventLoop::of_replica(replica, &queues, FrontendConfig::default());
        let executors = [first].into_iter().chain((1..=client_loops).map(clients)).collect();
        // It must not grow while allocations are counted.
        let last_reply = Vec::with_capacity(4 << 10);
        Server { executors, due, device, links, counts: Counts::default(), replies: 0, events: 0, last_reply }
    }

    fn wake(&self, executor: usize) {
        self.due.fetch_or(1 << executor, Ordering::Relaxed);
    }

    fn role(&mut self) -> RoleChange {
        let replica = self.executors[REPLICA].replica().expect("the first executor has the replica");
        replica.io.replica.status(replica.tree()).role
    }

    /// Runs `work` on an executor, and counts its allocations.
    fn on(&mut self, executor: usize, work: impl FnOnce(&mut EventLoop)) {
        let before = allocations::count();
        let work = || work(&mut self.executors[executor]);
        #[cfg(target_arch = "x86_64")]
        {
            self.counts.instructions += crate::instructions::of(work);
        }
        #[cfg(not(target_arch = "x86_64"))]
        work();
        let Counts { replica_allocations, client_allocations, .. } = &mut self.counts;
        *(if executor == REPLICA { replica_allocations } else { client_allocations }) += allocations::count() - before;
    }

    fn take_due(&self, executor: usize) -> bool {
        self.due.fetch_and(!(1 << executor), Ordering::Relaxed) >> executor & 1 != 0
    }

    /// Runs one iteration of each executor that is due, the replica's after those of the clients. Returns false if none is.
    fn iterate(&mut self, clock: At) -> bool {
        let mut has_run = false;
        for executor in (0..self.executors.len()).rev() {
            has_run |= self.run(executor, clock);
        }
        has_run
    }

    fn run(&mut self, executor: usize, clock: At) -> bool {
        if !self.take_due(executor) {
            return false;
        }
        let (mut replies, mut events, mut is_due) = (0, 0, false);
        let mut last_reply = std::mem::take(&mut self.last_reply);
        self.on(executor, |event_loop| {
            event_loop.iterate(&clock).expect("no fault");
            while let Some(output) = event_loop.frontend().next_output() {
                assert!(!output.close, "no connection is closed");
                for frame in frames(output.bytes) {
                    *(if frame.starts_with(&[0xFF; 4]) { &mut events } else { &mut replies }) += 1;
                    frame.clone_into(&mut last_reply);
                }
                output.bytes.clear();
            }
            is_due = event_loop.end_iteration(&clock);
        });
        if is_due {
            self.wake(executor);
        }
        self.counts.wake_ups += u64::from(executor != REPLICA);
        (self.replies, self.events, self.last_reply) = (self.replies + replies, self.events + events, last_reply);
        true
    }

    fn use_disk(&mut self) {
        while let Some(next) = self.device.waiting().first() {
            self.counts.log_writes += u64::from(matches!(next, Waiting::Write { written: false, .. }));
            assert!(self.device.step(0), "the disk works");
        }
        if self.device.take_wakeup() {
            self.wake(REPLICA);
        }
    }
}

/// Splits bytes into frames, without their lengths.
fn frames(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk()?;
        let frame;
        (frame, bytes) = rest.split_at(u32::from_be_bytes(*length) as usize);
        Some(frame)
    })
}

#[derive(Clone, Copy)]
pub struct Client {
    server: usize,
    executor: usize,
    conn: ConnId,
}

pub struct Ensemble {
    pub servers: [Server; 3],
    pub leader: usize,
    clock: At,
    connections: usize,
    /// Requests that were sent.
    requests: usize,
}

impl Ensemble {
    pub fn start(client_loops: u8) -> Ensemble {
        let clock = At(Instant(1_000_000_000));
        let servers = SERVERS.map(|id| Server::start(id, client_loops, clock.0));
        let mut ensemble = Ensemble { servers, leader: 0, clock, connections: 0, requests: 0 };
        for _ in 0..100 {
            ensemble.clock.0 = ensemble.clock.0.plus(Duration::from_millis(20));
            for server in &mut ensemble.servers {
                server.executors[REPLICA].tick(ensemble.clock.0);
                server.wake(REPLICA);
            }
            ensemble.settle();
        }
        let leads = |server: &mut Server| matches!(server.role(), RoleChange::Leading { .. });
        ensemble.leader = ensemble.servers.iter_mut().position(leads).expect("a leader is elected");
        ensemble
    }

    /// Opens a session. Connections are dealt out to the client executors, as a server does.
    pub fn connect(&mut self, server: usize) -> Client {
        let client_loops = self.servers[server].executors.len() - 1;
        let executor = self.connections.checked_rem(client_loops).map_or(REPLICA, |index| index + 1);
        self.connections += 1;
        let frontend = self.servers[server].executors[executor].frontend();
        let client = Client { server, executor, conn: frontend.open(self.clock.0, ([127, 0, 0, 1], 1).into()) };
        // A client executor asks for the tree with its first connection.
        self.servers[server].wake(executor);
        self.settle();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: 30_000,
            session_id: 0,
            passwd: None,
            read_only: None,
        };
        let mut bytes = Vec::new();
        append_connect_request(&mut bytes, &request);
        self.send(client, &bytes);
        self.settle();
        client
    }

    /// Lets the client's server receive requests, as one read of its socket does.
    pub fn send(&mut self, client: Client, bytes: &[u8]) {
        let (server, now) = (&mut self.servers[client.server], self.clock.0);
        server.on(client.executor, |event_loop| {
            let (frontend, tree) = event_loop.prepare_reads().expect("the tree is not locked");
            let buffer = (bytes.len() >= OWN_BUFFER_BYTES).then(|| SharedBytes::from(bytes));
            let read = buffer.as_ref().map_or(bytes.into(), Shareable::from);
            for range in frames(bytes).filter_map(|frame| range_within(bytes, frame)) {
                frontend.receive_shareable(now, client.conn, read.slice(range), &tree);
            }
        });
        server.wake(client.executor);
        self.requests += frames(bytes).count();
    }

    /// Runs until nothing is left to do, and checks that every request has its reply.
    pub fn settle(&mut self) {
        self.run_servers(&[0, 1, 2]);
        assert_eq!(self.unanswered(), 0);
    }

    /// Runs these servers until they have nothing left to do.
    pub fn run_servers(&mut self, servers: &[usize]) {
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            for &at in servers {
                self.servers[at].use_disk();
                is_busy |= self.servers[at].iterate(self.clock);
                self.carry(at);
            }
        }
    }

    /// Runs one iteration of the client's executor, if that is due.
    pub fn run_executor_of(&mut self, client: Client) {
        self.servers[client.server].run(client.executor, self.clock);
    }

    /// Lets the client's executor find input in the sockets of the links.
    pub fn find_link_input(&self, client: Client) {
        if let EventLoop::Clients(clients) = &self.servers[client.server].executors[client.executor] {
            clients.await_link_input();
        }
    }

    pub fn run_replica_of(&mut self, client: Client) {
        self.servers[client.server].wake(REPLICA);
        self.servers[client.server].run(REPLICA, self.clock);
    }

    /// Lets 20 ms pass for the client's executor.
    pub fn tick_executor_of(&mut self, client: Client) {
        self.clock.0 = self.clock.0.plus(Duration::from_millis(20));
        self.servers[client.server].executors[client.executor].tick(self.clock.0);
        self.servers[client.server].wake(client.executor);
        self.run_executor_of(client);
    }

    pub fn unanswered(&self) -> usize {
        self.requests - self.servers.iter().map(|server| server.replies).sum::<usize>()
    }

    fn carry(&mut self, from: usize) {
        let links = self.servers[from].links.clone();
        for (to, head, tail) in links.0.borrow_mut().sent.drain(..) {
            let mut received = FrameBuf::new();
            match &tail {
                Tail::None => {}
                Tail::Batch(batch) => received.extend_from_slice(batch.as_bytes()),
                Tail::Bytes(bytes) => received.extend_from_slice(bytes),
                Tail::Payload(payload) => received.extend_from_slice(&payload.joined()),
            }
            let receiver = &self.servers[usize::from(to.0) - 1];
            receiver.links.0.borrow_mut().arrived.push((
                SERVERS[from],
                head,
                (!received.is_empty()).then_some(received),
            ));
            receiver.wake(REPLICA);
            self.servers[from].counts.messages += 1;
        }
    }
}
