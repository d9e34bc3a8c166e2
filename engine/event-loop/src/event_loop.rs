//! Iterations of an executor. Input that arrives while an iteration runs is processed together in the next one, so
//! batches form by themselves.

use crate::shared_tree::{Slots, TreeGuard};
use crate::{ClientLoop, Clock, Halted, Queues, ReplicaLoop, Stages};
use ringkeeper_core::frontend::{Frontend, FrontendConfig, SlowRequest};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::memory::{Budgets, Contents, MemoryLimits, PressureReport};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::Tree;
use std::ops::Deref;
use std::sync::Arc;

/// An executor's part of the server.
#[allow(clippy::large_enum_variant, reason = "there is one for each executor")]
pub enum EventLoop {
    /// The replica, and the clients of its executor. It calls their frontend directly.
    Replica(ReplicaLoop, Frontend),
    /// Clients; the replica is on another executor.
    Clients(ClientLoop),
}

/// The tree, for one batch of requests. Never hold it across an await or a system call.
pub enum TreeRef<'a> {
    Own(&'a Tree),
    Borrowed(TreeGuard<&'a Slots>),
}

impl Deref for TreeRef<'_> {
    type Target = Tree;

    #[inline]
    fn deref(&self) -> &Tree {
        match self {
            TreeRef::Own(tree) => tree,
            TreeRef::Borrowed(tree) => tree,
        }
    }
}

impl EventLoop {
    /// Creates the loop of the replica's executor. `queues` are those of the replica.
    pub fn of_replica(replica: ReplicaLoop, queues: &Queues, config: FrontendConfig) -> EventLoop {
        let mut frontend = Frontend::new(config);
        if queues.has_client_loops() {
            frontend = frontend.with_others(Arc::clone(&queues.totals), queues.pending_paths());
        }
        EventLoop::Replica(replica, frontend)
    }

    /// Processes everything that is ready: takes messages, runs the replica's step, and starts the log's writes.
    /// The driver then sends the replies that the replica has released, so that sending and writing overlap.
    ///
    /// # Errors
    /// The log has failed, or an invariant is broken. The process must exit.
    pub fn iterate(&mut self, clock: &dyn Clock) -> Result<(), Halted> {
        let now = clock.now();
        match self {
            EventLoop::Replica(replica, frontend) => {
                frontend.begin_iteration(now);
                frontend.settle(replica.tree());
                replica.iterate(now, clock, frontend)
            }
            EventLoop::Clients(clients) => {
                clients.iterate(now, clock);
                Ok(())
            }
        }
    }

    /// Runs background work after the replies were sent. Returns true if another iteration is due at once.
    pub fn end_iteration(&mut self, clock: &dyn Clock) -> bool {
        let (is_replica_due, can_work) = match self {
            EventLoop::Replica(replica, _) => (replica.end_iteration(clock), true),
            EventLoop::Clients(clients) => (false, clients.has_worked),
        };
        let frontend = self.frontend();
        frontend.end_iteration();
        is_replica_due || frontend.has_requests() || can_work && frontend.is_due()
    }

    /// Notes that a few milliseconds have passed. An iteration must follow.
    pub fn tick(&mut self, now: Instant) {
        self.frontend().tick(now);
        match self {
            EventLoop::Replica(replica, _) => replica.tick(now),
            EventLoop::Clients(clients) => clients.tick(now),
        }
    }

    /// Returns the replica's part of a measurement of the memory, if it is on this executor: its contents, and those of
    /// the `reports` that concern it.
    pub fn memory_contents(
        &mut self,
        reports: impl FnOnce() -> Vec<PressureReport>,
    ) -> Option<(Contents, Vec<PressureReport>)> {
        let (replica, mut reports) = (self.replica()?, reports());
        let (tree, replica) = (replica.tree(), &replica.io.replica);
        reports
            .retain(|report| replica.learners().iter().any(|learner| learner.votes && learner.id.0 == report.server));
        let (tree, freed) = (tree.memory() + tree.acl_memory(), tree.freed_memory());
        Some((
            Contents { tree, freed, history_room: replica.history_room(), is_observer: !replica.is_voter() },
            reports,
        ))
    }

    /// Applies the limits until the next tick. For the other argument and the result, see [`Frontend::set_memory_limits`].
    pub fn limit_memory(&mut self, limits: &MemoryLimits, largest_data: usize) -> Budgets {
        if let Some(replica) = self.replica() {
            replica.io.inputs.push(Input::MemoryPressure(limits.leader_pressure));
            replica.io.replica.set_window(limits.learner_window());
        }
        self.frontend().set_memory_limits(limits, largest_data)
    }

    /// Returns the time until which the loop needs no tick; `None` while work is in progress.
    pub fn idle_until(&mut self) -> Option<Instant> {
        match self {
            EventLoop::Replica(_, frontend) if frontend.stats().outstanding > 0 => None,
            EventLoop::Replica(replica, _) => replica.idle_until(),
            EventLoop::Clients(clients) => clients.try_sleep().then_some(Instant(u64::MAX)),
        }
    }

    /// Returns the connections of this executor.
    pub fn frontend(&mut self) -> &mut Frontend {
        match self {
            EventLoop::Replica(_, frontend) | EventLoop::Clients(ClientLoop { frontend, .. }) => frontend,
        }
    }

    /// Returns the replica, if it is on this executor.
    pub fn replica(&mut self) -> Option<&mut ReplicaLoop> {
        if let EventLoop::Replica(replica, _) = self { Some(replica) } else { None }
    }

    /// Returns the frontend with the tree to read from, after it has seen all transactions that this shows. Only a client
    /// loop returns `None`: it [is locked out](EventLoop::is_locked_out), or has no connection.
    #[inline]
    pub fn prepare_reads(&mut self) -> Option<(&mut Frontend, TreeRef<'_>)> {
        self.frontend().prepare_requests();
        match self {
            EventLoop::Replica(replica, frontend) => Some((frontend, TreeRef::Own(replica.tree()))),
            EventLoop::Clients(clients) => {
                clients.catch_up().map(|(frontend, tree, _)| (frontend, TreeRef::Borrowed(tree)))
            }
        }
    }

    /// Returns true while the loop takes no input, because the replica has the tree. It is woken afterwards.
    pub fn is_locked_out(&self) -> bool {
        matches!(self, EventLoop::Clients(clients) if clients.is_locked_out())
    }

    /// Takes the slow requests that this executor logs, with the stages of their transactions if those are remembered.
    pub fn take_slow(&mut self) -> Vec<(SlowRequest, Option<Stages>)> {
        match self {
            EventLoop::Replica(replica, frontend) => replica.take_slow(frontend.take_slow()),
            EventLoop::Clients(_) => Vec::new(),
        }
    }
}
