//! A server's process: its executors, wired together as in the server program.

use super::{Cable, Storage};
use crate::trace::Time;
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::{ConnId, Instant};
use ringkeeper_core::replica::{Replica, ReplicaStatus};
use ringkeeper_node::{
    CatchUp, ClientLoop, Clock, EventLoop, Halted, HeldTree, LinkLoop, LinkQueues, QueuedLinks, Queues, REPLICA,
    ReplicaLoop, TreeRef,
};
use ringkeeper_txnlog::sim::SimDevice;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

pub struct Process<State> {
    /// Executors, that of the replica first.
    pub executors: Vec<Executor>,
    /// Executors that others have woken: a bit for each.
    woken: Arc<AtomicU64>,
    /// Connections that were accepted: client loops get them round-robin.
    accepted: usize,
    pub device: SimDevice,
    pub cable: Cable,
    /// `None` if the links are on the replica's executor.
    pub link_executor: Option<LinkExecutor>,
    /// `None` if the replica applies every batch to both copies of the tree.
    pub tree_copy: Option<TreeCopyThread>,
    /// State of the world that ends with this process.
    pub state: State,
}

pub struct Executor {
    pub event_loop: EventLoop,
    pub iteration_scheduled: bool,
    pub held: Option<HeldTree>,
    pub hung_until: Time,
}

pub struct LinkExecutor {
    pub link_loop: LinkLoop,
    pub iteration_scheduled: bool,
    is_woken: Arc<AtomicBool>,
}

/// The thread that applies batches to the second copy of the tree.
pub struct TreeCopyThread {
    pub catch_up: CatchUp,
    pub hung_until: Time,
    is_woken: Arc<AtomicBool>,
}

/// Bytes for a client, and true if its connection is closed after them.
pub type Output = (ConnId, Vec<u8>, bool);

impl<State> Process<State> {
    pub fn new(replica: Replica, storage: Storage, client_loops: u8, frontend: FrontendConfig, state: State) -> Self {
        let woken = Arc::new(AtomicU64::new(0));
        let bits = Arc::clone(&woken);
        let queues = Queues::new(client_loops, move |executor| {
            bits.fetch_or(1 << executor, Ordering::Relaxed);
        });
        let mut replica = ReplicaLoop::new(replica, storage.recovered.tree, storage.log, Arc::clone(&queues));
        let cable = Cable::default();
        replica.io.link(Box::new(cable.clone()));
        let link_executor = (client_loops >= 2).then(|| {
            let is_woken = Arc::new(AtomicBool::new(false));
            let flag = Arc::clone(&is_woken);
            let queues = LinkQueues::new(queues, move || flag.store(true, Ordering::Relaxed));
            replica.io.link(Box::new(QueuedLinks::new(Arc::clone(&queues))));
            let link_loop = LinkLoop::new(Box::new(cable.clone()), queues);
            LinkExecutor { link_loop, iteration_scheduled: false, is_woken }
        });
        let clients: Vec<EventLoop> = (0..client_loops)
            .map(|index| EventLoop::Clients(ClientLoop::new(&replica, index, frontend.clone())))
            .collect();
        let first = match clients.is_empty() {
            true => EventLoop::Combined(replica, Frontend::new(frontend)),
            false => EventLoop::Replica(replica),
        };
        let executor = |event_loop| Executor { event_loop, iteration_scheduled: false, held: None, hung_until: 0 };
        let executors = [first].into_iter().chain(clients).map(executor).collect();
        Process { executors, woken, accepted: 0, device: storage.device, cable, link_executor, tree_copy: None, state }
    }

    /// Starts that thread for batches of this size, if there are client loops.
    pub fn start_tree_copy(&mut self, min_batch: usize) {
        let mut thread = None;
        let Ok(()) = self.replica_loop_mut().delegate_catch_up::<Infallible>(min_batch, |catch_up| {
            let is_woken = Arc::new(AtomicBool::new(false));
            thread = Some(TreeCopyThread { catch_up, hung_until: 0, is_woken: Arc::clone(&is_woken) });
            Ok(Box::new(move || is_woken.store(true, Ordering::Relaxed)))
        });
        self.tree_copy = thread;
    }

    /// Returns true if the replica has woken that thread since the last call.
    pub fn take_tree_copy_woken(&self) -> bool {
        self.tree_copy.as_ref().is_some_and(|thread| thread.is_woken.swap(false, Ordering::Relaxed))
    }

    pub fn replica_loop(&self) -> &ReplicaLoop {
        match &self.executors[REPLICA].event_loop {
            EventLoop::Combined(replica, _) | EventLoop::Replica(replica) => replica,
            EventLoop::Clients(_) => unreachable!("the replica has the first executor"),
        }
    }

    pub fn replica_loop_mut(&mut self) -> &mut ReplicaLoop {
        self.executors[REPLICA].event_loop.replica().expect("the replica has the first executor")
    }

    pub fn replica(&self) -> &Replica {
        &self.replica_loop().io.replica
    }

    pub fn tree(&self) -> TreeRef<'_> {
        self.replica_loop().tree()
    }

    pub fn status(&self) -> ReplicaStatus {
        self.replica().status(&self.tree())
    }

    /// Opens a client's connection, on the next executor that has connections.
    pub fn accept(&mut self, now: Instant) -> ConnId {
        self.accepted += 1;
        let executor = match self.executors.len() - 1 {
            0 => REPLICA,
            client_loops => 1 + self.accepted % client_loops,
        };
        self.executors[executor].event_loop.prepare_reads().0.open_own(now)
    }

    pub fn executor_of(&self, conn: ConnId) -> usize {
        if self.executors.len() == 1 { REPLICA } else { 1 + usize::from(conn.frontend) }
    }

    pub fn tick(&mut self, now: Instant) {
        self.executors.iter_mut().for_each(|executor| executor.event_loop.tick(now));
    }

    /// Runs an iteration up to the point at which replies are sent, and returns them.
    pub fn begin_iteration(&mut self, executor: usize, clock: &impl Clock) -> Result<Vec<Output>, Halted> {
        let event_loop = &mut self.executors[executor].event_loop;
        event_loop.iterate(clock)?;
        let mut outputs = Vec::new();
        if let Some(frontend) = event_loop.frontend() {
            while let Some(output) = frontend.next_output() {
                outputs.push((output.conn, std::mem::take(output.bytes), output.close));
            }
            assert!(frontend.take_mismatched().is_empty(), "a response does not match its request");
            assert_eq!(frontend.invariants(), Ok(()));
        }
        Ok(outputs)
    }

    /// Runs the rest of the iteration. Returns true if another one is due at once.
    pub fn end_iteration(&mut self, executor: usize, clock: &impl Clock) -> Result<bool, Halted> {
        self.executors[executor].event_loop.end_iteration(clock)
    }

    /// Returns the executors that others have woken since the last call.
    pub fn take_woken(&self) -> Vec<usize> {
        let woken = self.woken.swap(0, Ordering::Relaxed);
        (0..self.executors.len()).filter(|executor| woken >> executor & 1 != 0).collect()
    }

    /// Returns true if the replica has woken the links' executor since the last call.
    pub fn take_links_woken(&self) -> bool {
        self.link_executor.as_ref().is_some_and(|links| links.is_woken.swap(false, Ordering::Relaxed))
    }
}
