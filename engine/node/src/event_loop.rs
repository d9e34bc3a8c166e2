//! Iterations of an executor. Input that arrives while an iteration runs is processed together in the next one, so
//! batches form by themselves.

use crate::trees::TreeRef;
use crate::{ClientLoop, Clock, Halted, ReplicaLoop, Stages};
use ringkeeper_core::frontend::{Frontend, SlowRequest};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::memory::{Budgets, Contents, MemoryLimits, PressureReport};
use ringkeeper_core::replica::Input;

/// An executor's part of the server.
#[allow(clippy::large_enum_variant, reason = "there is one for each executor")]
pub enum EventLoop {
    /// The replica and its clients (`client.cores=0`). The replica calls the frontend directly, and there is one copy
    /// of the tree.
    Combined(ReplicaLoop, Frontend),
    /// The replica; clients are on other executors.
    Replica(ReplicaLoop),
    /// Clients; the replica is on another executor.
    Clients(ClientLoop),
}

impl EventLoop {
    /// Processes everything that is ready: takes messages, runs the replica's step, and starts the log's writes.
    /// The driver then sends the replies that the replica has released, so that sending and writing overlap.
    ///
    /// # Errors
    /// The log has failed, or an invariant is broken. The process must exit.
    pub fn iterate(&mut self, clock: &dyn Clock) -> Result<(), Halted> {
        let now = clock.now();
        match self {
            EventLoop::Combined(replica, frontend) => {
                frontend.begin_iteration(now);
                frontend.settle(&replica.tree());
                replica.iterate(now, clock, Some(frontend))
            }
            EventLoop::Replica(replica) => replica.iterate(now, clock, None),
            EventLoop::Clients(clients) => {
                clients.record_progress(now, clock);
                clients.iterate(now);
                Ok(())
            }
        }
    }

    /// Runs background work after the replies were sent. Returns true if another iteration is due at once.
    ///
    /// # Errors
    /// The log has failed, or an invariant is broken. The process must exit.
    pub fn end_iteration(&mut self, clock: &dyn Clock) -> Result<bool, Halted> {
        let is_replica_due = match self {
            EventLoop::Combined(replica, _) | EventLoop::Replica(replica) => replica.end_iteration(clock)?,
            EventLoop::Clients(_) => false,
        };
        if let Some(frontend) = self.frontend() {
            frontend.end_iteration();
        }
        Ok(is_replica_due || self.frontend().is_some_and(|frontend| frontend.has_requests() || frontend.is_due()))
    }

    /// Notes that a few milliseconds have passed. An iteration must follow.
    pub fn tick(&mut self, now: Instant) {
        if let Some(frontend) = self.frontend() {
            frontend.tick(now);
        }
        match self {
            EventLoop::Combined(replica, _) | EventLoop::Replica(replica) => replica.io.inputs.push(Input::Tick),
            EventLoop::Clients(clients) => clients.detect_replica_stall(now),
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

    /// Applies the limits until the next tick. For the other arguments and the result, see [`Frontend::set_memory_limits`].
    pub fn limit_memory(&mut self, limits: &MemoryLimits, frontends: usize, largest_data: usize) -> Option<Budgets> {
        if let Some(replica) = self.replica() {
            replica.io.inputs.push(Input::MemoryPressure(limits.leader_pressure));
        }
        Some(self.frontend()?.set_memory_limits(limits, frontends, largest_data))
    }

    /// Returns the time until which the loop needs no tick; `None` while work is in progress. Separate executors watch
    /// each other's progress by their ticks, so only a combined loop is ever idle.
    pub fn idle_until(&mut self) -> Option<Instant> {
        match self {
            EventLoop::Combined(replica, frontend) if frontend.stats().outstanding == 0 => replica.io.idle_until(),
            _ => None,
        }
    }

    /// Returns the connections of this executor, if it has any.
    pub fn frontend(&mut self) -> Option<&mut Frontend> {
        match self {
            EventLoop::Combined(_, frontend) => Some(frontend),
            EventLoop::Replica(_) => None,
            EventLoop::Clients(clients) => Some(&mut clients.frontend),
        }
    }

    /// Returns the replica, if it is on this executor.
    pub fn replica(&mut self) -> Option<&mut ReplicaLoop> {
        match self {
            EventLoop::Combined(replica, _) | EventLoop::Replica(replica) => Some(replica),
            EventLoop::Clients(_) => None,
        }
    }

    /// Delivers the published transactions that the frontend has not seen, and returns it with the tree to read from.
    ///
    /// # Panics
    /// If this executor has no connections.
    pub fn prepare_reads(&mut self) -> (&mut Frontend, TreeRef<'_>) {
        match self {
            EventLoop::Combined(replica, frontend) => (frontend, replica.tree()),
            EventLoop::Clients(clients) => clients.catch_up(),
            EventLoop::Replica(_) => panic!("the replica's executor has no connections"),
        }
    }

    /// Takes the slow requests that this executor logs, with the stages of their transactions if those are remembered.
    pub fn take_slow(&mut self) -> Vec<(SlowRequest, Option<Stages>)> {
        match self {
            EventLoop::Combined(replica, frontend) => replica.with_stages(frontend.take_slow()),
            EventLoop::Replica(replica) => replica.take_slow(),
            EventLoop::Clients(_) => Vec::new(),
        }
    }
}
