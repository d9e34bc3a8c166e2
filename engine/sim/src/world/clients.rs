//! Connections of clients: connects them, and delivers their bytes with a delay.

use super::{Event, World};
use crate::client::Client;
use crate::plan::Planned;
use crate::server::{Executor, Output};
use crate::trace::{MS, Time, US};
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::ids::ConnId;
use ringkeeper_core::subtree::Subtree;
use ringkeeper_core::tree::Tree;
use ringkeeper_event_loop::{Clock as _, REPLICA};
use std::collections::{BTreeMap, VecDeque};

/// A message between a client and its server takes about this.
const DELAY: Time = 60 * US;
/// Time between two actions of a client that was served since the faults stopped: from then on the run waits for something else.
const FAULT_FREE_PAUSE: Time = 150 * MS;
/// Factor by which clients pause longer while nothing happens between two faults. Mistakes hardly show then, and writes
/// are most of a run's work.
const QUIET_PAUSES: Time = 6;
/// Something is about to happen this long before a fault, and goes on happening this long after a fault or a change of roles.
const BEFORE: Time = 20 * MS;
const AFTER: Time = 100 * MS;
/// Time after which a request is offered again to a client loop that could not have the tree.
const LOCKED_OUT_POLL: Time = 100 * US;

impl World {
    /// A client connects to a server; the connection, if the server runs.
    pub fn connect(&mut self, client: usize, at: usize) -> Option<usize> {
        let server = &mut self.servers[at];
        let (now, life) = (server.clock.read(self.now).now(), server.life);
        if server.paused_until > self.now || server.runs_alone {
            return None;
        }
        let process = server.process(life)?;
        if process.state.stopping {
            return None;
        }
        Some(self.wires.add(client, at, life, process.accept(now, self.plan.has_mixed_layout())))
    }

    /// The state that a server shows, as the bytes of a snapshot; `None` if it does not run.
    pub fn snapshot_at(&mut self, at: usize) -> Option<Vec<u8>> {
        let mut tree = Tree::clone(self.servers[at].process.as_ref()?.tree());
        tree.snapshot_abort();
        tree.snapshot_begin();
        let mut bytes = Vec::new();
        while !tree.snapshot_slice(usize::MAX, &mut bytes) {}
        Some(bytes)
    }

    /// The znodes that a server shows at and around a path; `None` if it does not run.
    pub fn subtree_at(&self, at: usize, root: &str) -> Option<Subtree> {
        Some(Subtree::copy(self.servers[at].process.as_ref()?.tree(), root))
    }

    pub fn push_to_server(&mut self, number: usize, what: Carried) {
        let when = self.now + self.about(DELAY);
        let when = push(&mut self.wires.get(number).to_server, when, what);
        self.queue.at(when, Event::ToServer(number));
    }

    pub(super) fn push_to_client(&mut self, number: usize, delay: Time, what: Carried) {
        let when = self.now + self.about(delay);
        let when = push(&mut self.wires.get(number).to_client, when, what);
        self.queue.at(when, Event::ToClient(number));
    }

    pub(super) fn reaches_server(&mut self, number: usize) {
        let now = self.now;
        let wire = self.wires.get(number);
        let (at, conn, life) = (wire.server, wire.conn, wire.life);
        let server = &mut self.servers[at];
        if server.paused_until > now {
            self.queue.at(server.paused_until, Event::ToServer(number));
            return;
        }
        let clock = server.clock.read(now).now();
        let Some(process) = server.process(life) else { return };
        let executor = usize::from(conn.frontend);
        let Executor { event_loop, hung_until, .. } = &mut process.executors[executor];
        if *hung_until > now {
            return self.queue.at(*hung_until, Event::ToServer(number));
        }
        let Some((frontend, tree)) = event_loop.prepare_reads() else {
            match event_loop.is_locked_out() {
                true => self.queue.at(now + LOCKED_OUT_POLL, Event::ToServer(number)),
                // The loop has no connections, so it has closed this one.
                false => drop(wire.to_server.pop_front()),
            }
            self.seen.note("client loop locked out");
            return self.note_activity(at, executor);
        };
        if !frontend.accepts_input(conn) && matches!(wire.to_server.front(), Some((_, Carried::Bytes(_)))) {
            frontend.delayed(conn);
            drop(tree);
            self.queue.at(now + MS, Event::ToServer(number));
            return self.note_activity(at, executor);
        }
        let mut unheld = None;
        match wire.to_server.pop_front() {
            Some((_, Carried::Bytes(frame))) => {
                // The marks of proposals are kept only for client loops.
                let is_marked = executor != REPLICA;
                unheld = frontend.unaffected_path(&frame, &tree).filter(|_| is_marked).map(str::to_owned);
                frontend.receive(clock, conn, &frame, &tree);
            }
            Some((_, Carried::Closed)) => frontend.gone(clock, conn),
            None => {}
        }
        drop(tree);
        if let Some(path) = unheld {
            self.check_unheld_read(at, &path);
        }
        self.note_activity(at, executor);
    }

    pub(super) fn reaches_client(&mut self, number: usize) {
        let wire = self.wires.get(number);
        let Some((_, what)) = wire.to_client.pop_front() else { return };
        let name = wire.client;
        self.with_client(name, |client, world| client.receive(world, number, what));
    }

    /// Puts the output of an iteration on its way to the clients.
    pub(super) fn send_replies(&mut self, at: usize, life: u32, outputs: Vec<Output>) {
        for (conn, bytes, close) in outputs {
            let Some(wire) = self.wires.of(at, life, conn) else { continue };
            self.trace.note(self.now, &[7, at as u64, wire as u64]);
            self.trace.content(&bytes);
            if let Some(unread) = &mut self.wires.get(wire).unread {
                unread.extend(bytes);
                self.read_output(wire, 0);
            } else if !bytes.is_empty() {
                self.push_to_client(wire, DELAY, Carried::Bytes(bytes));
            }
            if close {
                self.push_to_client(wire, DELAY, Carried::Closed);
            }
        }
    }

    /// Takes up to `most` bytes of a connection's [`Wire::unread`] output, and reports the rest to its server.
    pub(super) fn read_output(&mut self, wire: usize, most: usize) -> Vec<u8> {
        let unread = self.wires.get(wire).unread.get_or_insert_default();
        let read = unread.drain(..most.min(unread.len())).collect();
        let left = unread.len();
        self.with_frontend(wire, |frontend, conn| frontend.unsent(conn, left));
        read
    }

    /// Acts as the socket layer of a connection's server.
    pub(super) fn with_frontend(&mut self, wire: usize, call: impl FnOnce(&mut Frontend, ConnId)) {
        let Wire { server: at, life, conn, .. } = *self.wires.get(wire);
        let process = self.servers[at].process(life).expect("the server runs");
        call(process.executors[usize::from(conn.frontend)].event_loop.frontend(), conn);
        self.note_activity(at, conn.frontend.into());
    }

    /// Lets a connection's server receive this frame so many times in one read, whether it accepts input or not.
    pub(super) fn receive_at_once(&mut self, wire: usize, frame: &[u8], times: usize) {
        let Wire { server: at, life, conn, .. } = *self.wires.get(wire);
        let mut left = times;
        while left > 0 {
            let now = self.servers[at].clock.read(self.now).now();
            let process = self.servers[at].process(life).expect("the server runs");
            if let Some((frontend, tree)) = process.executors[usize::from(conn.frontend)].event_loop.prepare_reads() {
                (0..std::mem::take(&mut left)).for_each(|_| frontend.receive(now, conn, frame, &tree));
            }
            self.note_activity(at, conn.frontend.into());
            self.run_until(self.now + LOCKED_OUT_POLL);
        }
    }

    pub(super) fn client_acts(&mut self, name: usize) {
        self.with_client(name, |client, world| client.act(world));
        let usual = self.plan.limits.client_pause;
        let is_served = || self.clients[name].as_ref().is_some_and(|client| client.answered);
        let pause = match self.fault_free {
            true if is_served() => FAULT_FREE_PAUSE.max(usual),
            false if !self.is_eventful() => usual * QUIET_PAUSES,
            _ => usual,
        };
        let when = self.now + pause / 2 + self.rng.below(pause);
        self.queue.at(when, Event::Client(name));
    }

    fn is_eventful(&self) -> bool {
        let struck = |planned: &Planned| planned.at < self.now + BEFORE && self.now < planned.at + AFTER;
        self.now < self.role_changed + AFTER || self.plan.faults.iter().any(struck)
    }

    pub(super) fn with_client<T>(&mut self, name: usize, what: impl FnOnce(&mut Client, &mut World) -> T) -> T {
        let mut client = self.clients[name].take().expect("a client does one thing at a time");
        let result = what(&mut client, self);
        self.clients[name] = Some(client);
        result
    }

    /// Returns the last time at which this server was seen to lead.
    pub fn led(&self, at: usize) -> Time {
        self.servers[at].led
    }

    /// Returns the number of servers that clients can connect to.
    pub fn servers(&self) -> usize {
        self.servers.len()
    }
}

// The connections of clients.

#[derive(Debug)]
pub enum Carried {
    /// Bytes from one end to the other. A client sends one frame, without its length.
    Bytes(Vec<u8>),
    /// The end of the connection.
    Closed,
}

/// Adds to a lane, in which nothing overtakes. Returns the time of arrival.
fn push(lane: &mut VecDeque<(Time, Carried)>, when: Time, what: Carried) -> Time {
    let when = lane.back().map_or(when, |(before, _)| when.max(*before));
    lane.push_back((when, what));
    when
}

#[derive(Debug)]
pub struct Wire {
    pub client: usize,
    pub server: usize,
    /// The server's life that it belongs to.
    pub life: u32,
    pub conn: ConnId,
    pub to_server: VecDeque<(Time, Carried)>,
    pub to_client: VecDeque<(Time, Carried)>,
    /// Output that waits at the server, if a script decides when it is read.
    pub unread: Option<Vec<u8>>,
}

/// All connections, the ended ones included.
#[derive(Debug, Default)]
pub struct Wires {
    all: Vec<Wire>,
    by_conn: BTreeMap<(usize, u32, u8, u32, u32), usize>,
}

impl Wires {
    /// Adds a connection and returns its number.
    pub fn add(&mut self, client: usize, server: usize, life: u32, conn: ConnId) -> usize {
        let number = self.all.len();
        let (to_server, to_client) = (VecDeque::new(), VecDeque::new());
        self.all.push(Wire { client, server, life, conn, to_server, to_client, unread: None });
        self.by_conn.insert((server, life, conn.frontend, conn.slot, conn.generation), number);
        number
    }

    pub fn get(&mut self, number: usize) -> &mut Wire {
        &mut self.all[number]
    }

    /// Returns the number of a server's connection.
    pub fn of(&self, server: usize, life: u32, conn: ConnId) -> Option<usize> {
        self.by_conn.get(&(server, life, conn.frontend, conn.slot, conn.generation)).copied()
    }

    pub fn at(&self, server: usize, life: u32) -> Vec<usize> {
        self.by_conn.range((server, life, 0, 0, 0)..(server, life + 1, 0, 0, 0)).map(|(_, number)| *number).collect()
    }
}
