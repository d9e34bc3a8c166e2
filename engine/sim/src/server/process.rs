//! A server's process: its executors, wired together as in the server program.

use super::{Cable, Storage};
use crate::trace::Time;
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::ids::{ConnId, Instant};
use ringkeeper_core::replica::{Replica, ReplicaStatus};
use ringkeeper_core::tree::Tree;
use ringkeeper_event_loop::{
    ClientLoop, Clock, EventLoop, Halted, Queues, REPLICA, ReplicaLoop, Slots, TickSchedule, TreeGuard,
};
use ringkeeper_txnlog::sim::SimDevice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub struct Process<State> {
    /// Executors, that of the replica first.
    pub executors: Vec<Executor>,
    /// Executors that others have woken: a bit for each.
    woken: Arc<AtomicU64>,
    /// Connections that were accepted: executors get them round-robin.
    accepted: usize,
    pub device: SimDevice,
    pub cable: Cable,
    /// State of the world that ends with this process.
    pub state: State,
}

pub struct Executor {
    pub event_loop: EventLoop,
    pub iteration_scheduled: bool,
    pub held: Option<TreeGuard<Arc<Slots>>>,
    pub hung_until: Time,
    pub ticks: TickSchedule,
    /// Time of the next tick; other scheduled ones are void.
    pub tick_at: Time,
}

/// Bytes for a client, and true if its connection is closed after them.
pub type Output = (ConnId, Vec<u8>, bool);

impl<State> Process<State> {
    pub fn new(replica: Replica, storage: Storage, client_loops: u8, frontend: FrontendConfig, state: State) -> Self {
        let woken = Arc::new(AtomicU64::new(0));
        let bits = Arc::clone(&woken);
        let queues = Queues::new(client_loops, false, move |executor| {
            bits.fetch_or(1 << executor, Ordering::Relaxed);
        });
        let mut replica = ReplicaLoop::new(replica, storage.recovered.tree, storage.log, Arc::clone(&queues));
        let cable = Cable::default();
        replica.io.link(Box::new(cable.clone()));
        let clients =
            (1..=client_loops).map(|index| EventLoop::Clients(ClientLoop::new(&queues, index, frontend.clone())));
        let executor = |(index, event_loop)| {
            let ticks = TickSchedule::new(index);
            Executor { event_loop, iteration_scheduled: false, held: None, hung_until: 0, ticks, tick_at: 0 }
        };
        let first = EventLoop::of_replica(replica, &queues, frontend.clone());
        let executors = [first].into_iter().chain(clients).enumerate().map(executor).collect();
        Process { executors, woken, accepted: 0, device: storage.device, cable, state }
    }

    pub fn replica_loop(&self) -> &ReplicaLoop {
        match &self.executors[REPLICA].event_loop {
            EventLoop::Replica(replica, _) => replica,
            EventLoop::Clients(_) => unreachable!("the replica has the first executor"),
        }
    }

    pub fn replica_loop_mut(&mut self) -> &mut ReplicaLoop {
        self.executors[REPLICA].event_loop.replica().expect("the replica has the first executor")
    }

    pub fn replica(&self) -> &Replica {
        &self.replica_loop().io.replica
    }

    pub fn tree(&self) -> &Tree {
        self.replica_loop().tree()
    }

    pub fn status(&self) -> ReplicaStatus {
        self.replica().status(self.tree())
    }

    /// Opens a client's connection on the next executor. Unless the layout `is_mixed`, the replica's gets none if there
    /// are others.
    pub fn accept(&mut self, now: Instant, is_mixed: bool) -> ConnId {
        self.accepted += 1;
        let first = usize::from(!is_mixed && self.executors.len() > 1);
        let executor = first + self.accepted % (self.executors.len() - first);
        self.executors[executor].event_loop.frontend().open_own(now)
    }

    /// Runs an iteration up to the point at which replies are sent, and returns them.
    pub fn begin_iteration(&mut self, executor: usize, clock: &impl Clock) -> Result<Vec<Output>, Halted> {
        let event_loop = &mut self.executors[executor].event_loop;
        event_loop.iterate(clock)?;
        let mut outputs = Vec::new();
        let frontend = event_loop.frontend();
        while let Some(output) = frontend.next_output() {
            outputs.push((output.conn, std::mem::take(output.bytes), output.close));
        }
        assert!(frontend.take_mismatched().is_empty(), "a response does not match its request");
        assert_eq!(frontend.invariants(), Ok(()));
        Ok(outputs)
    }

    /// Runs the rest of the iteration. Returns true if another one is due at once.
    pub fn end_iteration(&mut self, executor: usize, clock: &impl Clock) -> bool {
        self.executors[executor].event_loop.end_iteration(clock)
    }

    /// Returns the executors that others have woken since the last call.
    pub fn take_woken(&self) -> Vec<usize> {
        let woken = self.woken.swap(0, Ordering::Relaxed);
        (0..self.executors.len()).filter(|executor| woken >> executor & 1 != 0).collect()
    }
}
