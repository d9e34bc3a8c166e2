//! Queues between the executors of one server: requests go to the replica, and applied transactions come back, one
//! message per iteration and direction.

use crate::arrivals::ArrivalTracker;
use crate::progress::Deadline;
use crossbeam::queue::SegQueue;
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frontend::SlowRequest;
use ringkeeper_core::watch::WatchFilter;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};

/// Index of the replica's executor. Those of client loops follow, in order.
pub const REPLICA: usize = 0;

/// Returns the index of a client loop's executor.
pub(crate) fn executor_of(client_loop: u8) -> usize {
    REPLICA + 1 + usize::from(client_loop)
}

/// A message from a client loop.
pub(crate) enum ToReplica {
    /// Requests that only the replica can decide.
    Requests(Inbox),
    /// Slow requests, for the log.
    Slow(Vec<SlowRequest>),
}

/// A batch, and the first version of the published tree that shows it.
#[derive(Clone)]
pub(crate) struct VersionedBatch {
    pub(crate) version: u64,
    pub(crate) batch: Arc<AppliedBatch>,
}

/// What a client loop wants to be woken for, besides the replies to its clients.
#[derive(Default)]
struct Interests {
    /// Every batch with transactions.
    all_transactions: AtomicBool,
    /// Transactions that may fire one of these watches.
    watches: Arc<WatchFilter>,
    /// The next change of [`ArrivalTracker::processed`].
    processed_arrivals: AtomicBool,
    /// The client loop is behind with its watch events, and a leader waits for it.
    is_behind_with_events: AtomicBool,
}

/// Queues between the replica's executor and those of client loops. Unused with `client.cores=0`.
pub struct Queues {
    to_replica: SegQueue<ToReplica>,
    to_clients: Box<[SegQueue<VersionedBatch>]>,
    interests: Box<[Interests]>,
    pub(crate) arrivals: ArrivalTracker,
    /// Wakes the executor of the links, if they have their own.
    pub(crate) wake_links: OnceLock<Box<dyn Fn() + Send + Sync>>,
    wake: Box<dyn Fn(usize) + Send + Sync>,
    /// Iterations of the replica's loop, by which client loops notice that it is stalled.
    pub(crate) iterations: AtomicU64,
    /// For each executor, by its index: when its loop counts as stalling.
    pub(crate) deadlines: Box<[Deadline]>,
}

impl Queues {
    /// Creates the queues for this number of client loops. `wake` makes the executor with an index run its next
    /// iteration.
    pub fn new(client_loops: u8, wake: impl Fn(usize) + Send + Sync + 'static) -> Arc<Queues> {
        let to_clients = (0..client_loops).map(|_| SegQueue::new()).collect();
        Arc::new(Queues {
            to_replica: SegQueue::new(),
            to_clients,
            interests: (0..client_loops).map(|_| Interests::default()).collect(),
            arrivals: ArrivalTracker::default(),
            wake_links: OnceLock::new(),
            wake: Box::new(wake),
            iterations: AtomicU64::new(0),
            deadlines: (0..=client_loops).map(|_| Deadline::default()).collect(),
        })
    }

    pub(crate) fn client_loops(&self) -> usize {
        self.to_clients.len()
    }

    pub(crate) fn send_to_replica(&self, message: ToReplica) {
        self.to_replica.push(message);
        (self.wake)(REPLICA);
    }

    pub(crate) fn next_for_replica(&self) -> Option<ToReplica> {
        self.to_replica.pop()
    }

    pub(crate) fn wake(&self, executor: usize) {
        (self.wake)(executor);
    }

    /// Wakes the executor that has the links.
    pub(crate) fn wake_links(&self) {
        match self.wake_links.get() {
            Some(wake) => wake(),
            None => self.wake(REPLICA),
        }
    }

    /// Hands a batch to every client loop, publishes the tree that shows it, and wakes those that have something to do:
    /// in this order. The others take the batch before their next read, or at their next tick.
    pub(crate) fn distribute(&self, versioned: &VersionedBatch, publish: impl FnOnce()) {
        self.to_clients.iter().for_each(|queue| queue.push(versioned.clone()));
        publish();
        // Pairs with the fence in `subscribe_to_all`.
        fence(Ordering::SeqCst);
        let batch = &versioned.batch;
        for (client_loop, interests) in (0..=u8::MAX).zip(&self.interests) {
            let wants_all = interests.all_transactions.load(Ordering::Relaxed) && batch.has_transactions();
            if batch.is_for(client_loop) || wants_all || batch.may_fire(&interests.watches) {
                self.wake(executor_of(client_loop));
            }
        }
    }

    pub(crate) fn watch_filter(&self, client_loop: u8) -> Arc<WatchFilter> {
        Arc::clone(&self.interests[usize::from(client_loop)].watches)
    }

    /// Sets whether a client loop is woken for every transaction. Returns true if batches are waiting for it: those may
    /// have been handed out before it had this interest, or its newest watches.
    pub(crate) fn subscribe_to_all(&self, client_loop: u8, wants_all: bool) -> bool {
        let flag = &self.interests[usize::from(client_loop)].all_transactions;
        if flag.load(Ordering::Relaxed) != wants_all {
            flag.store(wants_all, Ordering::Relaxed);
        }
        // Pairs with the fence in `distribute`: either that finds the interests, or this finds the batch.
        fence(Ordering::SeqCst);
        !self.to_clients[usize::from(client_loop)].is_empty()
    }

    /// Records that all arrivals through this one are processed, and wakes the client loops that wait for that.
    pub(crate) fn set_processed(&self, through: u64) {
        if !self.arrivals.advance_processed(through) {
            return;
        }
        for (executor, Interests { processed_arrivals, .. }) in (executor_of(0)..).zip(&self.interests) {
            if processed_arrivals.load(Ordering::SeqCst) && processed_arrivals.swap(false, Ordering::SeqCst) {
                self.wake(executor);
            }
        }
    }

    /// Requests a wake-up for a client loop as soon as more arrivals than `seen` are processed.
    pub(crate) fn wake_when_processed(&self, client_loop: u8, seen: u64) {
        // With `SeqCst` on both sides, either `set_processed` finds the flag, or the check below finds its number.
        self.interests[usize::from(client_loop)].processed_arrivals.store(true, Ordering::SeqCst);
        if self.arrivals.processed() != seen {
            self.wake(executor_of(client_loop));
        }
    }

    /// Sets whether a client loop is behind with its watch events, at the end of its iteration. The replica may be
    /// waiting for that iteration.
    pub(crate) fn set_behind_with_events(&self, client_loop: u8, is_behind: bool) {
        let flag = &self.interests[usize::from(client_loop)].is_behind_with_events;
        if flag.load(Ordering::Relaxed) || is_behind {
            flag.store(is_behind, Ordering::SeqCst);
            self.wake(REPLICA);
        }
    }

    /// Returns true if any client loop is behind with its watch events.
    pub(crate) fn is_any_behind_with_events(&self) -> bool {
        self.interests.iter().any(|interests| interests.is_behind_with_events.load(Ordering::SeqCst))
    }

    /// Returns true if a client loop that is behind with its watch events has a batch that it has not taken.
    pub(crate) fn has_batch_for_lagging_loop(&self) -> bool {
        let mut loops = self.interests.iter().zip(&self.to_clients);
        loops.any(|(interests, queue)| interests.is_behind_with_events.load(Ordering::SeqCst) && !queue.is_empty())
    }

    pub(crate) fn next_batch(&self, client_loop: u8) -> Option<VersionedBatch> {
        self.to_clients[usize::from(client_loop)].pop()
    }
}
