//! The replica's part of an iteration.

use crate::arrivals::may_commit;
use crate::client_loops::{AllClients, ClientLoops};
use crate::progress::StallDetector;
use crate::queues::{Queues, ToReplica};
use crate::{Clock, Halted, REPLICA, ReplicaIo, Stages};
use ringkeeper_core::frontend::{Frontend, SlowRequest};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::replica::{Input, LentTree, Replica};
use ringkeeper_core::tree::{Corruption, Tree};
use ringkeeper_txnlog::Log;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The replica, with the tree that it writes.
pub struct ReplicaLoop {
    /// The replica, and the data in transit between it, its disk and the other servers.
    pub io: ReplicaIo,
    tree: Arc<Tree>,
    loops: ClientLoops,
    /// Slow requests of the client loops.
    slow_requests: Vec<SlowRequest>,
    /// True if the last step could not write to the tree, because a client loop held it or had a backlog of watch
    /// events. That loop wakes this executor.
    is_write_blocked: bool,
    /// True if readers have delayed a snapshot's next slice. It then runs before the next step, or a busy server would
    /// never finish the snapshot.
    is_slice_overdue: bool,
    stall_detector: StallDetector,
    /// True if the replica was notified that a loop of this server is stalling.
    is_stalling: bool,
}

/// Returns the tree while it is locked, or has no readers.
fn writable(tree: &mut Arc<Tree>) -> &mut Tree {
    Arc::get_mut(tree).expect("no loan is left")
}

impl ReplicaLoop {
    /// Creates the loop of a replica that has not been started.
    pub fn new(replica: Replica, tree: Tree, log: Log, queues: Arc<Queues>) -> ReplicaLoop {
        ReplicaLoop {
            io: ReplicaIo::new(replica, log),
            tree: Arc::new(tree),
            loops: ClientLoops::new(queues),
            slow_requests: Vec::new(),
            is_write_blocked: false,
            is_slice_overdue: false,
            stall_detector: StallDetector::default(),
            is_stalling: false,
        }
    }

    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Injects a fault into the tree of a server without client loops.
    #[doc(hidden)]
    pub fn corrupt(&mut self, path: &str, how: Corruption) {
        writable(&mut self.tree).corrupt(path, how);
    }

    pub(crate) fn tick(&mut self, now: Instant) {
        self.io.inputs.push(Input::Tick);
        self.loops.tick(now, self.tree.last_zxid());
    }

    /// Returns the time at which the log or the lock on the tree needs an iteration even if nothing happens.
    pub fn deadline(&mut self) -> Option<Instant> {
        let log = self.io.log_deadline();
        if self.loops.is_waiting { log.into_iter().chain(self.loops.lender.retry_at()).min() } else { log }
    }

    /// Returns the time until which the loop needs no tick; `None` while work is in progress.
    pub(crate) fn idle_until(&mut self) -> Option<Instant> {
        if self.is_write_blocked || self.loops.is_waiting || self.loops.has_queued_batches() {
            None
        } else {
            self.io.idle_until()
        }
    }

    /// Takes the requests of clients, the messages of other servers and the events of the log; decides; sends and logs
    /// the results. `frontend` has the clients of this executor.
    pub(crate) fn iterate(&mut self, now: Instant, clock: &dyn Clock, frontend: &mut Frontend) -> Result<(), Halted> {
        let had_readers = self.loops.lender.has_readers();
        self.take_from_client_loops(now, frontend);
        frontend.take_requests(&mut self.io.inbox);
        if self.loops.lender.has_readers() || had_readers {
            self.step_beside_readers(now, clock, frontend)?;
        } else {
            self.take_inputs(now, clock)?;
            let tree = writable(&mut self.tree);
            self.io.replace_tree_if_due(tree);
            self.io.step(now, clock.wall(), LentTree::Writable(tree), frontend);
            self.io.run_effects(LentTree::Writable(tree), clock)?;
        }
        self.io.poll_log(now)
    }

    fn take_from_client_loops(&mut self, now: Instant, frontend: &mut Frontend) {
        let ClientLoops { queues, lender, .. } = &mut self.loops;
        while let Some(message) = queues.pop_for_replica() {
            match message {
                ToReplica::Requests(mut requests) => self.io.inbox.append(&mut requests),
                ToReplica::Slow(mut requests) => self.slow_requests.append(&mut requests),
                ToReplica::Join(executor) => {
                    if !lender.has_readers() {
                        // None of this is kept up to date without readers.
                        self.io.replica.set_pending_paths(Some(queues.pending_paths()));
                        queues.last_step_at.store(now.0, Ordering::Relaxed);
                        frontend.exchange_usage();
                    }
                    lender.add_reader(executor, &self.tree);
                }
                ToReplica::Leave(executor, loan) => {
                    lender.remove_reader(executor, loan);
                    while queues.pop_batch(executor).is_some() {}
                    if !lender.has_readers() {
                        self.io.replica.set_pending_paths(None);
                    }
                }
            }
        }
    }

    #[inline]
    fn take_inputs(&mut self, now: Instant, clock: &dyn Clock) -> Result<(), Halted> {
        self.io.take_messages();
        self.report_stall_changes(now, clock);
        self.io.poll_log(now)
    }

    /// Takes the inputs of the replica. Returns the last arrival that they include.
    fn take_arrivals(&mut self, now: Instant, clock: &dyn Clock) -> Result<u64, Halted> {
        let arrivals = &self.loops.queues.arrivals;
        if let Some(through) = arrivals.pending_link_read() {
            self.io.peers.iter().for_each(|peers| peers.receive_now());
            arrivals.finish_link_read(through);
        }
        // The count is read first, so that the input taken below includes all counted arrivals.
        let taken_through = arrivals.available();
        self.take_inputs(now, clock)?;
        // The events of the log and the links were not counted yet. If something else has arrived since, the next
        // iteration is due and includes this arrival.
        let is_arrival = self.io.peers.is_some() && self.io.inputs.iter().any(may_commit);
        let arrival = is_arrival.then(|| self.loops.queues.arrivals.record_arrival());
        Ok(arrival.filter(|arrival| *arrival == taken_through + 1).unwrap_or(taken_through))
    }

    /// Runs the step while client loops read the tree. It checks, replicates and logs beside them, and locks them out to
    /// apply. A step that cannot do without the lock is postponed until it has it.
    #[inline(never)]
    fn step_beside_readers(&mut self, now: Instant, clock: &dyn Clock, frontend: &mut Frontend) -> Result<(), Halted> {
        let taken_through = self.take_arrivals(now, clock)?;
        self.loops.is_waiting = false;
        if self.is_slice_overdue {
            self.continue_snapshot(clock);
        }
        let ReplicaLoop { io, tree, loops, .. } = self;
        let needs_lock = io.needs_writable_tree();
        let is_locked = (needs_lock || io.has_snapshot_to_begin_or_drop()) && loops.lock(tree, clock);
        // As on one thread, a leader applies one transaction for each iteration of a client loop that has a backlog of
        // watch events.
        let is_paused = !needs_lock && io.replica.leads() && loops.queues.has_batch_for_backlogged_loop();
        if is_locked {
            io.replace_tree_if_due(writable(tree));
        }
        if is_locked || !needs_lock {
            let clients = &mut AllClients { frontend, loops, clock, is_locked, is_paused };
            io.step(now, clock.wall(), LentTree::Shared(tree), clients);
            if !is_locked && !io.effects_keep_lock() {
                loops.publish(tree, clock);
            }
            io.run_effects(LentTree::Shared(tree), clock)?;
            loops.publish(tree, clock);
            loops.wake();
            // A reader that never returns the tree can keep the replica from its steps. The others must notice that.
            loops.queues.last_step_at.store(now.0, Ordering::Relaxed);
        }
        self.is_write_blocked =
            loops.is_waiting && needs_lock || (loops.is_waiting || is_paused) && io.replica.is_applying();
        if !self.is_write_blocked {
            loops.queues.notify_processed(taken_through);
        }
        // Reads of this executor wait for the commits, too, unless the lock may take long.
        let holds_reads = self.is_write_blocked && loops.is_waiting && loops.lender.retry_at().is_some();
        frontend.hold_reads(holds_reads.then_some(0));
        if !holds_reads {
            frontend.release_reads(0, tree);
        }
        frontend.exchange_usage();
        Ok(())
    }

    /// Notifies the replica when a loop of this server begins to stall, and when all have recovered. A client loop
    /// counts too: it may hold the tree, and its queue of batches grows meanwhile.
    fn report_stall_changes(&mut self, now: Instant, clock: &dyn Clock) {
        let deadlines = &self.loops.queues.deadlines;
        self.stall_detector.begin_iteration(now, clock, &deadlines[REPLICA]);
        let mut executors = std::iter::once(REPLICA).chain(self.loops.lender.readers().map(|(executor, _)| executor));
        let stalling_executor = executors.find(|executor| deadlines[*executor].has_passed(now));
        if stalling_executor.is_some() == self.is_stalling {
            return;
        }
        self.is_stalling = stalling_executor.is_some();
        // First, because the other inputs may end this server's role.
        self.io.inputs.insert(0, Input::Stalling(self.is_stalling));
        let Some(executor) = stalling_executor.map(executor_name) else {
            return tracing::info!("all event loops make progress again");
        };
        tracing::warn!(
            executor,
            "an event loop is stalled most of the time: this server leads only if no other one can"
        );
    }

    /// Runs background work. Returns true if another iteration is due at once.
    pub(crate) fn end_iteration(&mut self, clock: &dyn Clock) -> bool {
        self.io.record_replies(clock);
        if self.continue_snapshot(clock) {
            self.loops.publish(&self.tree, clock);
        }
        self.io.continue_sending(&self.tree) || !self.is_write_blocked && self.io.is_due()
    }

    /// Takes the next slice of the running snapshot, and then leaves the tree locked. Returns true if it has.
    fn continue_snapshot(&mut self, clock: &dyn Clock) -> bool {
        let is_ready = self.io.is_slice_ready();
        // The lock is left to commits that wait for it: the slice is first in their iteration.
        let is_locked = is_ready && !self.loops.is_waiting && self.loops.lock(&self.tree, clock);
        self.is_slice_overdue = is_ready && !is_locked;
        if is_locked {
            self.io.take_slice(writable(&mut self.tree), clock);
        }
        is_locked
    }

    /// Returns these slow requests and those of the client loops, with the stages of their transactions.
    pub(crate) fn take_slow(&mut self, mut requests: Vec<SlowRequest>) -> Vec<(SlowRequest, Option<Stages>)> {
        if requests.is_empty() && self.slow_requests.is_empty() {
            return Vec::new();
        }
        requests.append(&mut self.slow_requests);
        let with_stages = |request| {
            let stages = self.io.stages_of(&request);
            (request, stages)
        };
        requests.into_iter().map(with_stages).collect()
    }
}

/// Returns the name of an executor's thread, which logs and metrics use too.
pub fn executor_name(index: usize) -> String {
    if index == REPLICA { "replica".to_owned() } else { format!("client-{}", index - 1) }
}
