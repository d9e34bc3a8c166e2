//! Communication between the executors of one server: message queues, wake-ups, and shared progress indicators.
//!
//! Requests go to the replica, and applied transactions come back, in one batch per iteration. A wake-up is expensive,
//! so each client loop registers the conditions under which it needs one. The progress indicators let reads wait for
//! pending commits, slow a leader down for a backlog of watch events, and reveal stalled loops.

use crate::arrivals::ArrivalTracker;
use crate::progress::Deadline;
use crate::shared_tree::{REPLICA, Slots};
use crossbeam::queue::SegQueue;
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::Inbox;
use ringkeeper_core::frontend::{SlowRequest, Totals};
use ringkeeper_core::pending_paths::PendingPaths;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::watch::WatchFilter;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// A message from a client loop.
pub(crate) enum ToReplica {
    /// The loop on this executor has its first connection: it needs the tree and the batches.
    Join(usize),
    /// It has no connection any more, and returns the tree.
    Leave(usize, Arc<Tree>),
    /// Requests that only the replica can decide.
    Requests(Inbox),
    /// Slow requests, for the log.
    Slow(Vec<SlowRequest>),
}

/// The batches for a client loop, and what it publishes to the replica: its wake-up conditions, and its backpressure.
/// Replies to its clients always wake it. It adds conditions only while it holds the tree, so the replica sees them for
/// every batch that the loop has not taken.
#[derive(Default)]
struct Mailbox {
    batches: SegQueue<Arc<AppliedBatch>>,
    /// True to wake the loop for every batch with transactions.
    wake_on_any_transaction: AtomicBool,
    /// The loop is woken for transactions that may fire one of these watches.
    watches: Arc<WatchFilter>,
    /// True to wake the loop once, at the next change of [`ArrivalTracker::processed`].
    wake_on_processed: AtomicBool,
    /// True while the loop has a backlog of watch events. A leader then applies transactions at the pace of that loop.
    has_event_backlog: AtomicBool,
}

/// The state that a server's executors share. They are identified by their indexes.
pub struct Queues {
    to_replica: SegQueue<ToReplica>,
    /// One for each executor after the replica's.
    mailboxes: Box<[Mailbox]>,
    pub(crate) slots: Arc<Slots>,
    /// Input that may commit transactions. Reads wait until the replica has processed it.
    pub(crate) arrivals: ArrivalTracker,
    /// It is allocated only for client loops.
    pending_paths: OnceLock<Arc<PendingPaths>>,
    pub(crate) totals: Arc<Totals>,
    /// Time of the replica's last step, by which client loops notice that it is stalled.
    pub(crate) last_step_at: AtomicU64,
    /// For each executor: when its loop counts as stalling.
    pub(crate) deadlines: Box<[Deadline]>,
}

impl Queues {
    /// Creates the queues for this number of client loops. `wake` makes the executor with an index run its next
    /// iteration. `has_threads` is false if one thread drives all loops, so that spinning for the tree is of no use.
    pub fn new(client_loops: u8, has_threads: bool, wake: impl Fn(usize) + Send + Sync + 'static) -> Arc<Queues> {
        Arc::new(Queues {
            to_replica: SegQueue::new(),
            mailboxes: (0..client_loops).map(|_| Mailbox::default()).collect(),
            slots: Slots::new(1 + usize::from(client_loops), has_threads, Box::new(wake)),
            arrivals: ArrivalTracker::default(),
            pending_paths: OnceLock::new(),
            totals: Arc::default(),
            last_step_at: AtomicU64::new(0),
            deadlines: (0..=client_loops).map(|_| Deadline::default()).collect(),
        })
    }

    fn mailbox(&self, executor: usize) -> &Mailbox {
        &self.mailboxes[executor - 1]
    }

    pub(crate) fn has_client_loops(&self) -> bool {
        !self.mailboxes.is_empty()
    }

    /// Queues a message, and wakes the replica's executor.
    pub(crate) fn send_to_replica(&self, message: ToReplica) {
        self.to_replica.push(message);
        self.wake(REPLICA);
    }

    #[inline]
    pub(crate) fn pop_for_replica(&self) -> Option<ToReplica> {
        // Checking first saves the fence of an unsuccessful `pop`.
        if self.to_replica.is_empty() { None } else { self.to_replica.pop() }
    }

    pub(crate) fn wake(&self, executor: usize) {
        (self.slots.wake)(executor);
    }

    pub(crate) fn push_batch(&self, executor: usize, batch: Arc<AppliedBatch>) {
        self.mailbox(executor).batches.push(batch);
    }

    pub(crate) fn has_batch(&self, executor: usize) -> bool {
        !self.mailbox(executor).batches.is_empty()
    }

    pub(crate) fn pop_batch(&self, executor: usize) -> Option<Arc<AppliedBatch>> {
        if self.has_batch(executor) { self.mailbox(executor).batches.pop() } else { None }
    }

    /// Returns true if the batch gives a client loop something to do.
    pub(crate) fn has_work_in(&self, executor: usize, batch: &AppliedBatch) -> bool {
        let mailbox = self.mailbox(executor);
        let wants_all = mailbox.wake_on_any_transaction.load(Ordering::Relaxed) && batch.has_transactions();
        batch.is_for(executor as u8) || wants_all || batch.may_fire(&mailbox.watches)
    }

    /// Returns the table in which a leader marks the znodes that its proposals change.
    pub(crate) fn pending_paths(&self) -> Arc<PendingPaths> {
        Arc::clone(self.pending_paths.get_or_init(Arc::default))
    }

    /// Returns the filter in which a client loop registers its watches.
    pub(crate) fn watch_filter(&self, executor: usize) -> Arc<WatchFilter> {
        Arc::clone(&self.mailbox(executor).watches)
    }

    /// Sets whether a client loop is woken for every transaction.
    pub(crate) fn set_wake_on_any_transaction(&self, executor: usize, wants_all: bool) {
        let flag = &self.mailbox(executor).wake_on_any_transaction;
        // A redundant store would invalidate the replica's copy of the cache line in every iteration.
        if flag.load(Ordering::Relaxed) != wants_all {
            flag.store(wants_all, Ordering::Relaxed);
        }
    }

    /// Records that all arrivals through this one are processed, and wakes the client loops that wait for that.
    pub(crate) fn notify_processed(&self, through: u64) {
        if !self.arrivals.advance_processed(through) {
            return;
        }
        for (executor, Mailbox { wake_on_processed, .. }) in (REPLICA + 1..).zip(&self.mailboxes) {
            // The load avoids a write in the usual case that the loop is not waiting.
            if wake_on_processed.load(Ordering::SeqCst) && wake_on_processed.swap(false, Ordering::SeqCst) {
                self.wake(executor);
            }
        }
    }

    /// Requests a wake-up for a client loop as soon as more arrivals than `seen` are processed.
    pub(crate) fn wake_when_processed(&self, executor: usize, seen: u64) {
        // With `SeqCst` on both sides, either `notify_processed` finds the flag, or the check below finds its number.
        self.mailbox(executor).wake_on_processed.store(true, Ordering::SeqCst);
        if self.arrivals.processed() != seen {
            self.wake(executor);
        }
    }

    /// Publishes whether a client loop has a backlog of watch events after an iteration, and wakes the replica if
    /// needed.
    pub(crate) fn report_event_backlog(&self, executor: usize, has_backlog: bool) {
        let flag = &self.mailbox(executor).has_event_backlog;
        let had_backlog = flag.load(Ordering::Relaxed);
        // A leader waits for each iteration of a loop with a backlog, including the one that clears it.
        if had_backlog || has_backlog {
            flag.store(has_backlog, Ordering::SeqCst);
            self.wake(REPLICA);
        }
    }

    /// Returns true if any client loop has a backlog of watch events.
    pub(crate) fn has_any_event_backlog(&self) -> bool {
        self.mailboxes.iter().any(|mailbox| mailbox.has_event_backlog.load(Ordering::SeqCst))
    }

    /// Returns true if a client loop with a backlog of watch events has a batch that it has not taken.
    pub(crate) fn has_batch_for_backlogged_loop(&self) -> bool {
        self.mailboxes
            .iter()
            .any(|mailbox| mailbox.has_event_backlog.load(Ordering::SeqCst) && !mailbox.batches.is_empty())
    }
}
