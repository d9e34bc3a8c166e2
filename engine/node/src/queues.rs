//! Queues between the executors of one server: requests go to the replica, and applied transactions come back, one
//! message per turn and direction.

use crossbeam::queue::SegQueue;
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frontend::SlowRequest;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};

/// Index of the replica's executor. Those of client loops follow, in order.
pub const REPLICA: usize = 0;

pub(crate) enum ToReplica {
    /// Requests that only the replica can decide.
    Requests(Inbox),
    /// Slow requests, for the log.
    Slow(Vec<SlowRequest>),
}

/// A batch, and the first version of the published tree that shows it.
pub(crate) type Numbered = (u64, Arc<AppliedBatch>);

/// Queues between the replica's executor and those of client loops. Unused with `client.cores=0`.
pub struct Queues {
    to_replica: SegQueue<ToReplica>,
    to_clients: Box<[SegQueue<Numbered>]>,
    /// True for client loops that need every transaction at once, not only those of their own clients.
    follow_all: Box<[AtomicBool]>,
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
            follow_all: (0..client_loops).map(|_| AtomicBool::new(false)).collect(),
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

    pub(crate) fn wake(&self, executor: usize) {
        (self.wake)(executor);
    }

    /// Hands a batch to every client loop, publishes the tree that shows it, and wakes those that have something to do: in this
    /// order. The others take the batch before their next read, or at their next tick.
    pub(crate) fn hand_out(&self, numbered: &Numbered, publish: impl FnOnce()) {
        self.to_clients.iter().for_each(|queue| queue.push(numbered.clone()));
        publish();
        fence(Ordering::SeqCst);
        let batch = &numbered.1;
        for (client_loop, follows_all) in (0..=u8::MAX).zip(&self.follow_all) {
            if batch.is_for(client_loop) || follows_all.load(Ordering::Relaxed) && batch.has_transactions() {
                self.wake(usize::from(client_loop) + 1);
            }
        }
    }

    /// Sets whether a client loop is woken for every transaction.
    pub(crate) fn set_follows_all(&self, client_loop: u8, follows_all: bool) {
        let flag = &self.follow_all[usize::from(client_loop)];
        if flag.load(Ordering::Relaxed) != follows_all {
            flag.store(follows_all, Ordering::Relaxed);
            // Pairs with the fence in `hand_out`: a batch that has missed the flag is found by one more iteration.
            fence(Ordering::SeqCst);
            if follows_all {
                self.wake(usize::from(client_loop) + 1);
            }
        }
    }

    pub(crate) fn next_batch(&self, client_loop: u8) -> Option<Numbered> {
        self.to_clients[usize::from(client_loop)].pop()
    }
}
