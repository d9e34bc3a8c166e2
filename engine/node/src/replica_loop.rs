//! The replica's part of a turn, whether its clients are on the same executor or on others.

use crate::published_tree::{PublishedTree, TreeRef, Trees};
use crate::queues::{Queues, ToReplica};
use crate::{Clock, Halted, ReplicaIo, Stages};
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::ClientSink;
use ringkeeper_core::frontend::{Frontend, SlowRequest};
use ringkeeper_core::ids::Instant;
use ringkeeper_core::replica::Replica;
use ringkeeper_core::tree::Tree;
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
    slow: Vec<SlowRequest>,
}

impl ReplicaLoop {
    /// Creates the loop of a replica that has not been started.
    pub fn new(replica: Replica, tree: Tree, log: Log, queues: Arc<Queues>) -> ReplicaLoop {
        let trees = Trees::new(tree, queues.client_loops() > 0);
        ReplicaLoop { io: ReplicaIo::new(replica, log), trees, queues, slow: Vec::new() }
    }

    /// Returns the tree as clients read it.
    pub fn tree(&self) -> TreeRef<'_> {
        self.trees.read()
    }

    pub(crate) fn for_client_loops(&self) -> (Arc<Queues>, PublishedTree) {
        (Arc::clone(&self.queues), self.trees.published())
    }

    /// Takes the requests of clients, the messages of other servers and the events of the log; decides; sends and logs
    /// the results. `clients` are those of this executor. If there are none, requests come from the queue, and applied
    /// transactions go into the queues of the client loops.
    pub(crate) fn turn(
        &mut self,
        now: Instant,
        clock: &impl Clock,
        clients: Option<&mut Frontend>,
    ) -> Result<(), Halted> {
        self.io.take_messages();
        self.io.turn_log(now)?;
        if let Some(frontend) = clients {
            frontend.take_requests(&mut self.io.inbox);
            self.step(now, clock, frontend)?;
        } else {
            self.queues.iterations.fetch_add(1, Ordering::Relaxed);
            self.take_requests();
            let mut batch = AppliedBatch::default();
            let replaced = self.step(now, clock, &mut batch)?;
            self.hand_out(batch, replaced);
        }
        Ok(())
    }

    fn take_requests(&mut self) {
        while let Some(message) = self.queues.next_for_replica() {
            match message {
                ToReplica::Requests(mut requests) => self.io.inbox.append(&mut requests),
                ToReplica::Slow(mut requests) => self.slow.append(&mut requests),
            }
        }
    }

    /// Runs the replica's step. Returns true if the tree was replaced by a state that the leader has sent.
    fn step(&mut self, now: Instant, clock: &impl Clock, clients: &mut impl ClientSink) -> Result<bool, Halted> {
        let (mut tree, copy) = self.trees.write()?;
        let replaced = self.io.finish_install(&mut tree)?;
        self.io.step(now, clock.wall(), &mut tree, clients);
        self.io.act(&mut tree, copy, clock)?;
        drop(tree);
        self.io.turn_log(now)?;
        Ok(replaced)
    }

    /// Hands the batch to the client loops. After the tree was replaced, an empty batch is handed out, too: client
    /// loops expect one for every state that they read.
    fn hand_out(&mut self, batch: AppliedBatch, replaced: bool) {
        if batch.is_empty() && !replaced {
            return;
        }
        let trees = &mut self.trees;
        let batch = (trees.next_batch(), Arc::new(batch));
        self.queues.hand_out(&batch, || trees.publish(batch.1.frames(), replaced));
    }

    /// Continues snapshots, and whole states for other servers. Returns true if another turn is due at once.
    pub(crate) fn end_turn(&mut self, clock: &impl Clock) -> Result<bool, Halted> {
        self.io.replied(clock);
        if !self.io.walks() {
            return Ok(self.io.is_due());
        }
        let (mut tree, copy) = self.trees.write_copy(self.io.walked_copy())?;
        self.io.continue_snapshot(&mut tree, clock);
        let sends_on = self.io.continue_sending(&mut tree, copy);
        Ok(sends_on || self.io.is_due())
    }

    /// Adds the stages of their transactions to slow requests.
    pub(crate) fn with_stages(&self, requests: Vec<SlowRequest>) -> Vec<(SlowRequest, Option<Stages>)> {
        requests.into_iter().map(|request| (request.clone(), self.io.stages_of(&request))).collect()
    }

    pub(crate) fn take_slow(&mut self) -> Vec<(SlowRequest, Option<Stages>)> {
        let requests = std::mem::take(&mut self.slow);
        self.with_stages(requests)
    }
}
