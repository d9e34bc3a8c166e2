//! Communication between the executors of one server: message queues, wake-ups, and shared progress indicators.
//!
//! Requests go to the replica, and applied transactions come back, in one batch per iteration. A wake-up is expensive,
//! so each client loop registers the conditions under which it needs one. The progress indicators let reads wait for
//! pending commits, slow a leader down for a backlog of watch events, and reveal stalled loops.

use crate::arrivals::ArrivalTracker;
use crate::progress::Deadline;
use crossbeam::queue::SegQueue;
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frontend::SlowRequest;
use ringkeeper_core::pending_paths::PendingPaths;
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

/// A batch, and the first version of the published tree that includes it.
#[derive(Clone)]
pub(crate) struct VersionedBatch {
    pub(crate) version: u64,
    pub(crate) batch: Arc<AppliedBatch>,
}

/// State that a client loop publishes to the replica: its wake-up conditions, and its backpressure. Replies to its
/// clients always wake it.
#[derive(Default)]
struct ClientSignals {
    /// True to wake the loop for every batch with transactions.
    wake_on_any_transaction: AtomicBool,
    /// The loop is woken for transactions that may fire one of these watches.
    watches: Arc<WatchFilter>,
    /// True to wake the loop once, at the next change of [`ArrivalTracker::processed`].
    wake_on_processed: AtomicBool,
    /// True while the loop has a backlog of watch events. A leader then applies transactions at the pace of that loop.
    has_event_backlog: AtomicBool,
}

/// The state that a server's executors share. With `client.cores=0`, there are no client loops and no messages.
pub struct Queues {
    to_replica: SegQueue<ToReplica>,
    to_clients: Box<[SegQueue<VersionedBatch>]>,
    signals: Box<[ClientSignals]>,
    /// Input that may commit transactions. Reads wait until the replica has processed it.
    pub(crate) arrivals: ArrivalTracker,
    /// It is allocated only for client loops.
    pending_paths: OnceLock<Arc<PendingPaths>>,
    /// Wakes the links' executor; unset if the links run on the replica's.
    pub(crate) links_waker: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// Wakes the executor with the given index.
    waker: Box<dyn Fn(usize) + Send + Sync>,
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
            signals: (0..client_loops).map(|_| ClientSignals::default()).collect(),
            arrivals: ArrivalTracker::default(),
            pending_paths: OnceLock::new(),
            links_waker: OnceLock::new(),
            waker: Box::new(wake),
            iterations: AtomicU64::new(0),
            deadlines: (0..=client_loops).map(|_| Deadline::default()).collect(),
        })
    }

    pub(crate) fn client_loop_count(&self) -> usize {
        self.to_clients.len()
    }

    /// Queues a message, and wakes the replica's executor.
    pub(crate) fn send_to_replica(&self, message: ToReplica) {
        self.to_replica.push(message);
        self.wake(REPLICA);
    }

    pub(crate) fn pop_for_replica(&self) -> Option<ToReplica> {
        self.to_replica.pop()
    }

    pub(crate) fn wake(&self, executor: usize) {
        (self.waker)(executor);
    }

    /// Wakes the executor that has the links.
    pub(crate) fn wake_links(&self) {
        match self.links_waker.get() {
            Some(wake) => wake(),
            None => self.wake(REPLICA),
        }
    }

    /// Queues a batch for every client loop, publishes the tree that includes it, and wakes those that have something
    /// to do: in this order. The others take the batch before their next read, or at their next tick.
    pub(crate) fn distribute(&self, versioned: &VersionedBatch, publish: impl FnOnce()) {
        self.to_clients.iter().for_each(|queue| queue.push(versioned.clone()));
        publish();
        // Pairs with the fence in `has_queued_batches`.
        fence(Ordering::SeqCst);
        let batch = &versioned.batch;
        for (client_loop, signals) in (0..=u8::MAX).zip(&self.signals) {
            let wants_all = signals.wake_on_any_transaction.load(Ordering::Relaxed) && batch.has_transactions();
            if batch.is_for(client_loop) || wants_all || batch.may_fire(&signals.watches) {
                self.wake(executor_of(client_loop));
            }
        }
    }

    /// Returns the table in which a leader marks the znodes that its proposals change.
    pub(crate) fn pending_paths(&self) -> Arc<PendingPaths> {
        Arc::clone(self.pending_paths.get_or_init(Arc::default))
    }

    /// Returns the filter in which a client loop registers its watches.
    pub(crate) fn watch_filter(&self, client_loop: u8) -> Arc<WatchFilter> {
        Arc::clone(&self.signals[usize::from(client_loop)].watches)
    }

    /// Sets whether a client loop is woken for every transaction. A concurrent [`Queues::distribute`] may miss the
    /// change, so the loop must call [`Queues::has_queued_batches`] before it sleeps.
    pub(crate) fn set_wake_on_any_transaction(&self, client_loop: u8, wants_all: bool) {
        let flag = &self.signals[usize::from(client_loop)].wake_on_any_transaction;
        // A redundant store would invalidate the replica's copy of the cache line in every iteration.
        if flag.load(Ordering::Relaxed) != wants_all {
            flag.store(wants_all, Ordering::Relaxed);
        }
    }

    /// Returns true if batches are queued for a client loop. Any batch that this call misses is checked against the
    /// wake-up conditions and watches that the loop has set before it.
    pub(crate) fn has_queued_batches(&self, client_loop: u8) -> bool {
        // Pairs with the fence in `distribute`: either that sees the wake-up conditions, or this sees the batch.
        fence(Ordering::SeqCst);
        !self.to_clients[usize::from(client_loop)].is_empty()
    }

    /// Records that all arrivals through this one are processed, and wakes the client loops that wait for that.
    pub(crate) fn notify_processed(&self, through: u64) {
        if !self.arrivals.advance_processed(through) {
            return;
        }
        for (executor, ClientSignals { wake_on_processed, .. }) in (executor_of(0)..).zip(&self.signals) {
            // The load avoids a write in the usual case that the loop is not waiting.
            if wake_on_processed.load(Ordering::SeqCst) && wake_on_processed.swap(false, Ordering::SeqCst) {
                self.wake(executor);
            }
        }
    }

    /// Requests a wake-up for a client loop as soon as more arrivals than `seen` are processed.
    pub(crate) fn wake_when_processed(&self, client_loop: u8, seen: u64) {
        // With `SeqCst` on both sides, either `notify_processed` finds the flag, or the check below finds its number.
        self.signals[usize::from(client_loop)].wake_on_processed.store(true, Ordering::SeqCst);
        if self.arrivals.processed() != seen {
            self.wake(executor_of(client_loop));
        }
    }

    /// Publishes whether a client loop has a backlog of watch events after an iteration, and wakes the replica if
    /// needed.
    pub(crate) fn report_event_backlog(&self, client_loop: u8, has_backlog: bool) {
        let flag = &self.signals[usize::from(client_loop)].has_event_backlog;
        let had_backlog = flag.load(Ordering::Relaxed);
        // A leader waits for each iteration of a loop with a backlog, including the one that clears it.
        if had_backlog || has_backlog {
            flag.store(has_backlog, Ordering::SeqCst);
            self.wake(REPLICA);
        }
    }

    /// Returns true if any client loop has a backlog of watch events.
    pub(crate) fn has_any_event_backlog(&self) -> bool {
        self.signals.iter().any(|signals| signals.has_event_backlog.load(Ordering::SeqCst))
    }

    /// Returns true if a client loop with a backlog of watch events has a batch that it has not taken.
    pub(crate) fn has_batch_for_backlogged_loop(&self) -> bool {
        let mut loops = self.signals.iter().zip(&self.to_clients);
        loops.any(|(signals, queue)| signals.has_event_backlog.load(Ordering::SeqCst) && !queue.is_empty())
    }

    pub(crate) fn pop_batch(&self, client_loop: u8) -> Option<VersionedBatch> {
        self.to_clients[usize::from(client_loop)].pop()
    }
}
