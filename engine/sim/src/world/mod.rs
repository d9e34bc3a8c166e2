//! The world: servers, their network, their clients, and the events that happen to them, one after the other.

mod clients;
mod damage;
mod degraded;
mod disks;
mod fresh_reads;
mod inject;
mod iterations;
mod links;
mod members;
mod memory;
mod scripts;
mod server;
mod stalls;

pub use clients::Carried;
pub use damage::Outcome;
pub use server::lines;

use crate::check::Check;
use crate::client::Client;
use crate::plan::{Plan, Who};
use crate::trace::{MS, Seen, Time, Trace};
use clients::Wires;
use links::Network;
use ringkeeper_core::voters::VoterSet;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_txnlog::sim::{CrashStyle, Rng};
use server::Server;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

pub struct World {
    pub plan: Plan,
    pub now: Time,
    pub trace: Trace,
    /// Number of times that each noted event has happened.
    pub seen: Seen,
    pub check: Check,
    queue: Queue,
    servers: Vec<Server>,
    net: Network,
    wires: Wires,
    memory: memory::MemoryModel,
    clients: Vec<Option<Client>>,
    rng: Rng,
    /// The founder is standalone, and the others were never started.
    alone: bool,
    /// No fault is injected any more.
    pub fault_free: bool,
    went_wrong: bool,
    /// A leader has been established since all servers have the list of all voters.
    grown: bool,
    /// Members that clients are to give the ensemble, to be left alone after that.
    pub successors: Option<VoterSet>,
    /// Time of the last change of a server's role.
    role_changed: Time,
    /// Times at which the last two processes ended that were leading.
    pub leaders_ended: [Time; 2],
}

/// Time between two attempts to make the links that servers lack.
const DIAL: Time = 15 * MS;

impl World {
    /// Returns the world before anything happens.
    pub fn new(plan: Plan) -> World {
        let mut rng = Rng::new(plan.seed);
        let servers: Vec<Server> = (0..plan.limits.servers()).map(|at| Server::new(at, &plan, &mut rng)).collect();
        let clients = (0..plan.clients).map(|name| Some(Client::new(name, &plan, &mut rng))).collect();
        let mut world = World {
            now: 0,
            trace: Trace::default(),
            seen: Seen::default(),
            check: Check::default(),
            queue: Queue::default(),
            net: Network::new(servers.len()),
            servers,
            wires: Wires::default(),
            memory: memory::MemoryModel::default(),
            clients,
            rng,
            alone: plan.founding.is_some(),
            fault_free: false,
            went_wrong: false,
            grown: false,
            successors: None,
            role_changed: 0,
            leaders_ended: [0; 2],
            plan,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        for at in 0..self.servers.len() {
            let when = self.rng.below(20) * MS;
            self.queue.at(when, Event::Start(at));
        }
        if let Some(founding) = &self.plan.founding {
            self.queue.at(founding.alone, Event::Found);
        }
        for client in 0..self.clients.len() {
            self.queue.at(30 * MS + self.rng.below(20) * MS, Event::Client(client));
        }
        for (index, planned) in self.plan.faults.iter().enumerate() {
            self.queue.at(planned.at, Event::Inject(index));
        }
        self.queue.at(DIAL, Event::Dial);
    }

    fn step(&mut self) {
        let (now, event) = self.queue.pop().expect("servers dial for ever");
        assert!(now >= self.now, "time does not go back");
        self.now = now;
        match event {
            Event::Iteration(at, executor, life) => self.iterate(at, executor, life),
            Event::HangClientLoop(at, holds_tree, time) => self.hang_client_loop(at, holds_tree, time),
            Event::Tick(at, executor, life) => self.tick(at, executor, life),
            Event::Watchdog(at, life) => self.watchdog(at, life),
            Event::ClientLoopResumes(at) => self.note_stalled_leader(at),
            Event::Disk(at, life) => self.disk(at, life),
            Event::SyncEnds(at, life) => self.schedule_disk(at, life),
            Event::LogDeadline(at) => self.wake(at),
            Event::Start(at) => self.start(at),
            Event::Found => self.found(),
            Event::Stopped(at, life) => self.stopped(at, life),
            Event::Rejoin(at) => self.rejoin(at),
            Event::Advice(at) => self.follow_advice(at),
            Event::Arrive(from, to) => self.arrive(from, to),
            Event::LinkLost(at, peer, generation) => self.link_lost(at, peer, generation),
            Event::Dial => self.dial(),
            Event::Healed(from, to) => self.healed(from, to),
            Event::ToServer(wire) => self.reaches_server(wire),
            Event::ToClient(wire) => self.reaches_client(wire),
            Event::Client(client) => self.client_acts(client),
            Event::Inject(index) => self.inject(index),
            // Since the faults stopped, it has had room, or is to have none for good.
            Event::LateBlackout => self.black_out(CrashStyle::None, 40 * MS),
            Event::Room(_) if self.fault_free => {}
            Event::Room(at) => self.servers[at].disk.set_capacity(u64::MAX),
        }
    }

    /// Returns a random time between `time` and twice as much.
    fn about(&mut self, time: Time) -> Time {
        time + self.rng.below(time.max(1))
    }

    /// Returns the role of the server in the ensemble.
    fn role(&self, at: usize) -> RoleChange {
        let server = &self.servers[at];
        if server.runs_alone {
            return RoleChange::Looking;
        }
        server.process.as_ref().map_or(RoleChange::Looking, |process| process.state.role)
    }

    /// Returns the leader of the newest epoch.
    fn leader(&self) -> Option<usize> {
        let led = |at: &usize| if let RoleChange::Leading { epoch } = self.role(*at) { Some(epoch) } else { None };
        (0..self.servers.len()).filter(|at| led(at).is_some()).max_by_key(led)
    }

    fn whom(&self, who: Who) -> Option<usize> {
        let servers = self.servers.len();
        match who {
            Who::Server(at) => Some(at % servers),
            Who::Leader => self.leader(),
            Who::Deposed => {
                let leader = self.leader();
                let leads = |at: &usize| matches!(self.role(*at), RoleChange::Leading { .. });
                (0..servers).filter(leads).find(|at| Some(*at) != leader)
            }
            Who::Other(n) => {
                let leader = self.leader();
                let others: Vec<usize> = (0..servers).filter(|at| Some(*at) != leader).collect();
                others.get(n % others.len()).copied()
            }
        }
    }

    /// Returns true if the server's process runs.
    pub fn is_running(&self, at: usize) -> bool {
        self.servers[at].process.is_some()
    }

    fn is_paused(&self, at: usize) -> bool {
        self.servers[at].paused_until > self.now
    }

    /// Returns true if `at` may lose data that it has acknowledged: enough voters must be left that have lost nothing.
    fn may_forget(&self, at: usize) -> bool {
        let bears_it = |voters: usize| {
            let unsound = (0..voters).filter(|other| *other != at && !self.servers[*other].has_everything()).count();
            voters - unsound > voters / 2 + 1
        };
        // Which servers must have everything would depend on the members.
        self.plan.members.is_none() && (at >= self.plan.limits.voters || self.lists().all(bears_it))
    }

    /// Number of voters in each list that may be active.
    fn lists(&self) -> impl Iterator<Item = usize> {
        let all = self.plan.limits.voters;
        let old = self.plan.grows_from.filter(|_| !self.grown);
        let is_new_used = self.servers[..old.unwrap_or(0)].iter().any(|server| server.voters == all);
        old.into_iter().chain((old.is_none() || is_new_used).then_some(all))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Event {
    /// An iteration of an executor of a server's process, in this life.
    Iteration(usize, usize, u32),
    /// A tick of such an executor.
    Tick(usize, usize, u32),
    /// Another attempt to hang one of its client loops for this long, while that holds the tree or not.
    HangClientLoop(usize, bool, Time),
    /// Its watchdog checks the event loop.
    Watchdog(usize, u32),
    /// The hang of one of its client loops ends.
    ClientLoopResumes(usize),
    /// Its disk does a part of its requests.
    Disk(usize, u32),
    /// One of the syncs that a parallel disk runs can complete.
    SyncEnds(usize, u32),
    /// The log may start a write that overlaps another.
    LogDeadline(usize),
    Start(usize),
    /// The founder has been standalone for long enough: it founds an ensemble with the others.
    Found,
    /// An orderly stop comes to its end.
    Stopped(usize, u32),
    /// A server that ran alone gets the list of all voters back.
    Rejoin(usize),
    /// An operator looks why it has no leader.
    Advice(usize),
    /// A message gets from the first server to the second.
    Arrive(usize, usize),
    /// The first notices that its link of this generation to the second is gone.
    LinkLost(usize, usize, u64),
    /// Servers look for links that they lack.
    Dial,
    /// A cut from the first to the second may be over.
    Healed(usize, usize),
    /// Bytes of a client get to its server.
    ToServer(usize),
    /// Bytes of a server get to its client.
    ToClient(usize),
    Client(usize),
    /// A fault of the plan is injected.
    Inject(usize),
    /// All servers lose power once more, while some things stay wrong for good.
    LateBlackout,
    /// A full disk has room again.
    Room(usize),
}

/// Events to come, by time; at one time, in the order in which they were scheduled.
#[derive(Debug, Default)]
pub struct Queue {
    /// Time, number and place of each event. These are the small things that the heap moves about.
    heap: BinaryHeap<Reverse<(Time, u32, u32)>>,
    next: u32,
    events: Vec<Event>,
    free: Vec<u32>,
}

impl Queue {
    /// Schedules an event.
    pub fn at(&mut self, when: Time, event: Event) {
        self.next = self.next.checked_add(1).expect("a run has fewer events");
        let place = self.free.pop().unwrap_or(self.events.len() as u32);
        match self.events.get_mut(place as usize) {
            Some(free) => *free = event,
            None => self.events.push(event),
        }
        self.heap.push(Reverse((when, self.next, place)));
    }

    pub fn pop(&mut self) -> Option<(Time, Event)> {
        let Reverse((when, _, place)) = self.heap.pop()?;
        self.free.push(place);
        Some((when, self.events[place as usize]))
    }
}
