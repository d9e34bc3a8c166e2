//! Queues between the executors of one server: requests go to the replica, and applied transactions come back, one
//! message per turn and direction.

use crossbeam::queue::SegQueue;
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frontend::SlowRequest;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// Index of the replica's executor. Those of client loops follow, in order.
pub const REPLICA: usize = 0;

pub(crate) enum ToReplica {
    /// Requests that only the replica can decide.
    Requests(Inbox),
    /// Slow requests, for the log.
    Slow(Vec<SlowRequest>),
}

/// A batch, and its number among all: a published tree has the number of the last one that it shows.
pub(crate) type Numbered = (u64, Arc<AppliedBatch>);

/// Queues between the replica's executor and those of client loops. Unused with `client.cores=0`.
pub struct Queues {
    to_replica: SegQueue<ToReplica>,
    to_clients: Box<[SegQueue<Numbered>]>,
    wake: Box<dyn Fn(usize) + Send + Sync>,
    /// Iterations of the replica's loop, by which client loops notice that it is stalled.
    pub(crate) iterations: AtomicU64,
}

impl Queues {
    /// Creates the queues for this number of client loops. `wake` makes the executor with an index run its next turn.
    pub fn new(client_loops: u8, wake: impl Fn(usize) + Send + Sync + 'static) -> Arc<Queues> {
        let to_clients = (0..client_loops).map(|_| SegQueue::new()).collect();
        Arc::new(Queues {
            to_replica: SegQueue::new(),
            to_clients,
            wake: Box::new(wake),
            iterations: AtomicU64::new(0),
        })
    }

    pub(crate) fn client_loops(&self) -> usize {
        self.to_clients.len()
    }

    pub(crate) fn to_replica(&self, message: ToReplica) {
        self.to_replica.push(message);
        (self.wake)(REPLICA);
    }

    pub(crate) fn next_for_replica(&self) -> Option<ToReplica> {
        self.to_replica.pop()
    }

    /// Hands a batch to every client loop, publishes the tree that shows it, and wakes them: in this order.
    pub(crate) fn hand_out(&self, batch: &Numbered, publish: impl FnOnce()) {
        self.to_clients.iter().for_each(|queue| queue.push(batch.clone()));
        publish();
        (1..=self.to_clients.len()).for_each(|executor| (self.wake)(executor));
    }

    pub(crate) fn next_batch(&self, client_loop: u8) -> Option<Numbered> {
        self.to_clients[usize::from(client_loop)].pop()
    }
}
