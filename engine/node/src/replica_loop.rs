//! The replica's part of an iteration, whether its clients are on the same executor or on others.

use crate::arrivals::may_commit;
use crate::progress::{Deadline, StallDetector};
use crate::published_tree::{CatchUp, Changes, PublishedTree};
use crate::queues::{Queues, REPLICA, ToReplica, VersionedBatch};
use crate::trees::{NewTree, TreeRef, Trees};
use crate::{Clock, Halted, ReplicaIo, Stages};
use ringkeeper_core::applied_batch::Outbox;
use ringkeeper_core::exchange::ClientSink;
use ringkeeper_core::frontend::{Frontend, SlowRequest};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::replica::{Input, LentTree, Replica};
use ringkeeper_core::tree::{Corruption, Journal, Tree};
use ringkeeper_txnlog::Log;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The replica, with the tree that it writes.
pub struct ReplicaLoop {
    /// The replica, and the data in transit between it, its disk and the other servers.
    pub io: ReplicaIo,
    trees: Trees,
    queues: Arc<Queues>,
    /// Slow requests of the client loops.
    slow_requests: Vec<SlowRequest>,
    outbox: Outbox,
    /// True if the last step could not write to the tree, because readers held it or a client loop had a backlog of
    /// watch events. The last reader, or that loop, wakes this executor.
    is_write_blocked: bool,
    /// True if readers have delayed a snapshot's next slice. It then runs before the next step, or a busy server would
    /// never finish the snapshot.
    is_slice_overdue: bool,
    stall_detector: StallDetector,
    /// True if the replica was notified that a loop of this server is stalling.
    is_stalling: bool,
    /// The version that the thread `tree-copy` is catching up to, and its progress.
    catch_up: (Option<u64>, StallDetector, Deadline),
}

/// What a step has done to the tree.
#[derive(Default)]
struct TreeChanges {
    /// If the tree was replaced before the step: the second copy of the new one.
    twin: Option<Box<Tree>>,
    journal: Journal,
}

impl ReplicaLoop {
    /// Creates the loop of a replica that has not been started.
    pub fn new(mut replica: Replica, tree: Tree, log: Log, queues: Arc<Queues>) -> ReplicaLoop {
        let trees = Trees::new(tree, &queues);
        if queues.client_loop_count() > 0 {
            replica.share_pending_paths(queues.pending_paths());
        }
        ReplicaLoop {
            io: ReplicaIo::new(replica, log, trees.copies()),
            trees,
            queues,
            slow_requests: Vec::new(),
            outbox: Outbox::default(),
            is_write_blocked: false,
            is_slice_overdue: false,
            stall_detector: StallDetector::default(),
            is_stalling: false,
            catch_up: Default::default(),
        }
    }

    /// Leaves the second apply of batches with at least `min_batch` entries to another thread. `start` gets that thread's
    /// work, and returns the function that wakes it. Without client loops, this does nothing.
    ///
    /// # Errors
    /// Those of `start`.
    pub fn delegate_catch_up<E>(
        &mut self,
        min_batch: usize,
        start: impl FnOnce(CatchUp) -> Result<Box<dyn Fn() + Send>, E>,
    ) -> Result<(), E> {
        if let Trees::Two(publisher) = &mut self.trees {
            publisher.delegate(min_batch, start(publisher.catch_up())?);
        }
        Ok(())
    }

    /// Returns the tree as clients read it.
    pub fn tree(&self) -> TreeRef<'_> {
        self.trees.read()
    }

    /// Injects a fault into the tree of a server without client loops.
    #[doc(hidden)]
    pub fn corrupt(&mut self, path: &str, how: Corruption) {
        let (mut tree, _) =
            self.trees.write().expect("a single copy cannot diverge").expect("no reader holds the tree");
        tree.corrupt(path, how);
    }

    pub(crate) fn for_client_loops(&self) -> (Arc<Queues>, PublishedTree) {
        (Arc::clone(&self.queues), self.trees.published())
    }

    /// Takes the requests of clients, the messages of other servers and the events of the log; decides; sends and logs
    /// the results. `clients` are those of this executor. If there are none, requests come from the queue, and applied
    /// transactions go into the queues of the client loops.
    pub(crate) fn iterate(
        &mut self,
        now: Instant,
        clock: &dyn Clock,
        clients: Option<&mut Frontend>,
    ) -> Result<(), Halted> {
        let tracker = &self.queues.arrivals;
        // Links without an executor of their own are read here.
        if let Some(through) = tracker.pending_link_read()
            && self.queues.links_waker.get().is_none()
        {
            if let Some(peers) = &self.io.peers {
                peers.receive_now();
            }
            tracker.finish_link_read(through);
        }
        // The count is read first, so that the input taken below includes all counted arrivals.
        let taken_through = tracker.available();
        self.io.take_messages();
        self.report_stall_changes(now, clock);
        self.io.poll_log(now)?;
        if let Some(frontend) = clients {
            frontend.take_requests(&mut self.io.inbox);
            self.step(now, clock, frontend)?;
        } else {
            self.step_for_client_loops(now, clock, taken_through)?;
        }
        Ok(())
    }

    /// Runs the step with the client loops' requests, and publishes its results to them. The replica's inputs include
    /// all arrivals up to `taken_through`.
    fn step_for_client_loops(&mut self, now: Instant, clock: &dyn Clock, mut taken_through: u64) -> Result<(), Halted> {
        if self.io.peers.is_some() && self.io.inputs.iter().any(may_commit) {
            // The log's events were not counted yet, nor were those of links on this executor. If something else
            // has arrived since, the next iteration is due and includes this arrival.
            let arrival = self.queues.arrivals.record_arrival();
            if arrival == taken_through + 1 {
                taken_through = arrival;
            }
        }
        self.take_requests();
        if self.is_slice_overdue {
            self.continue_snapshot(clock)?;
        }
        let mut outbox = std::mem::take(&mut self.outbox);
        outbox.is_behind_with_events = self.queues.has_any_event_backlog();
        let changes = self.step(now, clock, &mut outbox)?;
        self.distribute(&mut outbox, changes);
        self.outbox = outbox;
        // A reader that never releases the tree can keep the replica from its steps. The other client loops must notice
        // that.
        if !self.is_write_blocked || !self.io.needs_writable_tree() {
            self.queues.iterations.fetch_add(1, Ordering::Relaxed);
        }
        if !self.is_write_blocked {
            self.queues.notify_processed(taken_through);
        }
        Ok(())
    }

    /// Notifies the replica when a loop of this server begins to stall, and when all have recovered. A client loop
    /// counts too: it may hold the copy of the tree that must be written next, and its queue of batches grows
    /// meanwhile.
    fn report_stall_changes(&mut self, now: Instant, clock: &dyn Clock) {
        self.stall_detector.begin_iteration(now, clock, &self.queues.deadlines[REPLICA]);
        let stalling_executor = self.queues.deadlines.iter().position(|deadline| deadline.has_passed(now));
        let is_stalling = self.is_catch_up_stalling(now, clock) || stalling_executor.is_some();
        if is_stalling == self.is_stalling {
            return;
        }
        self.is_stalling = is_stalling;
        // First, because the other inputs may end this server's role.
        self.io.inputs.insert(0, Input::Stalling(self.is_stalling));
        let executor = match stalling_executor {
            _ if !is_stalling => return tracing::info!("all event loops make progress again"),
            None => "tree-copy".to_owned(),
            Some(REPLICA) => "replica".to_owned(),
            Some(index) => format!("client-{}", index - 1),
        };
        tracing::warn!(
            executor,
            "an event loop is stalled most of the time: this server leads only if no other one can"
        );
    }

    /// Returns true if the thread that catches the second copy up, and so gates all commits, is stalling. Each batch
    /// counts as an iteration. This thread's CPU time stands for its work, because both apply the same transactions.
    fn is_catch_up_stalling(&mut self, now: Instant, clock: &dyn Clock) -> bool {
        let Trees::Two(publisher) = &self.trees else { return false };
        let (batch, detector, deadline) = &mut self.catch_up;
        let current = publisher.is_catching_up().then(|| publisher.version());
        if std::mem::replace(batch, current) != current || current.is_none() {
            detector.begin_iteration(now, clock, deadline);
        }
        deadline.has_passed(now)
    }

    fn take_requests(&mut self) {
        while let Some(message) = self.queues.pop_for_replica() {
            match message {
                ToReplica::Requests(mut requests) => self.io.inbox.append(&mut requests),
                ToReplica::Slow(mut requests) => self.slow_requests.append(&mut requests),
            }
        }
    }

    /// Runs the replica's step and its effects: on the writable tree if that is free, and otherwise on the published
    /// one. A step that needs to write is then postponed.
    fn step(&mut self, now: Instant, clock: &dyn Clock, clients: &mut impl ClientSink) -> Result<TreeChanges, Halted> {
        let mut changes = None;
        // As on one thread, a leader applies one transaction for each iteration of a client loop that has a backlog of
        // watch events.
        let awaits_client_loop =
            self.io.replica.leads() && self.queues.has_batch_for_backlogged_loop() && !self.io.needs_writable_tree();
        if !awaits_client_loop && let Some((mut tree, copy)) = self.trees.write()? {
            let twin = self.io.take_next_tree().and_then(|NewTree { tree: new, twin }| {
                self.io.discard_tree(std::mem::replace(&mut *tree, new));
                twin
            });
            self.io.step(now, clock.wall(), LentTree::Writable(&mut tree), clients);
            self.io.run_effects(LentTree::Writable(&mut tree), copy, clock)?;
            // An unused journal stays in the tree, with its memory.
            let journal = if clients.has_transactions() { tree.take_journal() } else { Journal::default() };
            changes = Some(TreeChanges { twin, journal });
        }
        self.is_write_blocked = changes.is_none();
        if self.is_write_blocked && !self.io.needs_writable_tree() {
            let tree = self.trees.read();
            self.io.step(now, clock.wall(), LentTree::ReadOnly(&tree), clients);
            // The index of the copy is ignored for a read-only tree.
            self.io.run_effects(LentTree::ReadOnly(&tree), 0, clock)?;
        }
        self.io.poll_log(now)?;
        Ok(changes.unwrap_or_default())
    }

    /// Hands the step's batch to the client loops, and publishes the tree if it has changed.
    fn distribute(&mut self, outbox: &mut Outbox, changes: TreeChanges) {
        let batch = outbox.take().map(Arc::new);
        let publisher = self.trees.publisher();
        let transactions = batch.clone().filter(|batch| batch.has_transactions()).map(|batch| (batch, changes.journal));
        let has_changed = changes.twin.is_some() || transactions.is_some();
        let version = publisher.version() + u64::from(has_changed);
        let publish = || {
            if has_changed {
                publisher.publish(Changes { replacement: changes.twin, transactions });
            }
        };
        match batch {
            Some(batch) => self.queues.distribute(&VersionedBatch { version, batch }, publish),
            None => publish(),
        }
    }

    /// Runs background work. Returns true if another iteration is due at once.
    pub(crate) fn end_iteration(&mut self, clock: &dyn Clock) -> Result<bool, Halted> {
        self.io.record_replies(clock);
        self.continue_snapshot(clock)?;
        if let Some(tree) = self.trees.take_replaced() {
            self.io.discard_tree(*tree);
        }
        let has_sent = self.io.continue_sending(&self.trees.read());
        Ok(has_sent || !self.is_write_blocked && self.io.is_due())
    }

    /// Takes the next slice of the running snapshot.
    fn continue_snapshot(&mut self, clock: &dyn Clock) -> Result<(), Halted> {
        let walked = self.io.walked_copy();
        // The slice stays overdue unless its copy of the tree is free now.
        self.is_slice_overdue = walked.is_some();
        if let Some(copy) = walked
            && let Some((mut tree, _)) = self.trees.write_copy(copy)?
        {
            self.is_slice_overdue = false;
            self.io.continue_snapshot(&mut tree, clock);
        }
        Ok(())
    }

    /// Adds the stages of their transactions to slow requests.
    pub(crate) fn with_stages(&self, requests: Vec<SlowRequest>) -> Vec<(SlowRequest, Option<Stages>)> {
        requests
            .into_iter()
            .map(|request| {
                let stages = self.io.stages_of(&request);
                (request, stages)
            })
            .collect()
    }

    pub(crate) fn take_slow(&mut self) -> Vec<(SlowRequest, Option<Stages>)> {
        let requests = std::mem::take(&mut self.slow_requests);
        self.with_stages(requests)
    }
}
