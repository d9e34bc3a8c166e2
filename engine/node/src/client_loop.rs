//! The clients' part of an iteration, on an executor without the replica.

use crate::progress::StallDetector;
use crate::published_tree::{HeldTree, PublishedTree};
use crate::queues::{Queues, ToReplica, VersionedBatch, executor_of};
use crate::trees::TreeRef;
use crate::{Clock, ReplicaLoop};
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::{ClientSink, Inbox};
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::Instant;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Connections on an executor without the replica (`client.cores` above 0): they read the published tree, and learn of
/// the replica's work a little later than it happens.
pub struct ClientLoop {
    /// Connections of this executor.
    pub frontend: Frontend,
    /// Index among the client loops. That of its executor is one higher, because the replica's comes first.
    index: u8,
    queues: Arc<Queues>,
    published_tree: PublishedTree,
    /// Batch that was taken from the queue before the tree that includes it was published.
    unpublished_batch: Option<VersionedBatch>,
    /// Batches that are being delivered; empty otherwise.
    batches: Vec<Arc<AppliedBatch>>,
    requests: Inbox,
    stall: ReplicaStall,
    stall_detector: StallDetector,
}

/// Time for which the replica's loop has had no iteration, as far as this loop has been running to see it.
#[derive(Default)]
struct ReplicaStall {
    /// The replica's count of iterations at `checked_at`.
    iterations: u64,
    checked_at: Instant,
    duration: Duration,
    /// The latest arrival at the last tick.
    arrival_at_last_tick: u64,
    /// The latest arrival at the tick before that. It has had a whole tick to be processed.
    due_arrival: u64,
}

impl ReplicaStall {
    /// Returns true if an arrival has waited for a whole tick. Reads must not wait for a stalled executor.
    fn is_overdue(&self, processed: u64) -> bool {
        processed < self.due_arrival
    }
}

/// Maximum time that one tick adds to a stall, so that a pause of the whole process does not count as one.
const MAX_STALL_PER_TICK: Duration = Duration::from_millis(100);
/// Length from which a stall is reported to the frontend, which disconnects clients before their sessions expire.
const STALL_THRESHOLD: Duration = Duration::from_millis(500);

impl ClientLoop {
    /// Creates the client loop with this index, for which there must be a queue. `config` has the limits of one loop.
    pub fn new(replica: &ReplicaLoop, index: u8, config: FrontendConfig) -> ClientLoop {
        let (queues, published_tree) = replica.for_client_loops();
        let frontend = Frontend::new(FrontendConfig { index, with_replica: false, ..config });
        let frontend =
            frontend.with_watch_filter(queues.watch_filter(index)).with_pending_paths(queues.pending_paths());
        ClientLoop {
            frontend,
            index,
            queues,
            published_tree,
            unpublished_batch: None,
            batches: Vec::new(),
            requests: Inbox::new(),
            stall: ReplicaStall::default(),
            stall_detector: StallDetector::default(),
        }
    }

    /// Advances this loop's deadline, by which the replica detects a stall.
    pub(crate) fn record_progress(&mut self, now: Instant, clock: &dyn Clock) {
        self.stall_detector.begin_iteration(now, clock, &self.queues.deadlines[executor_of(self.index)]);
    }

    /// Runs its part of an iteration: delivers the replica's batches, and submits the requests that only the replica
    /// can decide.
    pub(crate) fn iterate(&mut self, now: Instant) {
        self.frontend.begin_iteration(now);
        // The count is read before the tree, so that the tree includes the effects of all these arrivals.
        let processed = self.queues.arrivals.processed();
        // If the replica is overdue, all reads are released.
        let release_through = if self.stall.is_overdue(processed) { u64::MAX } else { processed };
        let (frontend, tree) = self.catch_up();
        let tree_version = tree.version();
        frontend.release_reads(release_through, &tree);
        frontend.settle(&tree);
        drop(tree);
        self.queues.report_event_backlog(self.index, self.frontend.is_behind_with_events());
        self.frontend.take_requests(&mut self.requests);
        if !self.requests.is_empty() {
            self.queues.send_to_replica(ToReplica::Requests(self.requests.split_off()));
        }
        if self.frontend.has_held_reads() {
            self.queues.wake_when_processed(self.index, processed);
        }
        self.queues.set_wake_on_any_transaction(self.index, self.frontend.is_woken_by_all_transactions());
        let has_batches = self.queues.has_queued_batches(self.index);
        // The replica may have published a batch before it could see the wake-up conditions of this iteration, and so
        // not have woken this loop. It will still see them for a batch that is not published yet.
        let is_published = || self.published_tree.read().version() > tree_version;
        if self.frontend.follows_all_transactions()
            && (has_batches || self.unpublished_batch.is_some())
            && is_published()
        {
            self.queues.wake(executor_of(self.index));
        }
        let slow = self.frontend.take_slow();
        if !slow.is_empty() {
            self.queues.send_to_replica(ToReplica::Slow(slow));
        }
    }

    /// Makes the next reads wait for the input that is in the sockets of the links now.
    pub fn await_link_input(&self) {
        self.queues.arrivals.record_unread_arrival();
        self.queues.wake_links();
    }

    /// Holds the published tree until the result is dropped, as a slow reader does. Only for the simulator.
    #[doc(hidden)]
    pub fn hold_tree(&self) -> HeldTree {
        self.published_tree.hold()
    }

    /// Checks at every tick whether the replica's loop is stalled.
    pub(crate) fn detect_replica_stall(&mut self, now: Instant) {
        let before = &self.stall;
        let iterations = self.queues.iterations.load(Ordering::Relaxed);
        let extended_stall = before.duration + now.since(before.checked_at).min(MAX_STALL_PER_TICK);
        let duration = if iterations == before.iterations { extended_stall } else { Duration::ZERO };
        self.stall = ReplicaStall {
            iterations,
            checked_at: now,
            duration,
            arrival_at_last_tick: self.queues.arrivals.latest(),
            due_arrival: before.arrival_at_last_tick,
        };
        if duration >= STALL_THRESHOLD {
            self.frontend.replica_stalled(duration);
        }
    }

    /// Delivers the published batches to the frontend, and makes new reads wait for pending commits. Returns the
    /// frontend and the matching tree.
    pub(crate) fn catch_up(&mut self) -> (&mut Frontend, TreeRef<'_>) {
        let ClientLoop { frontend, index, queues, published_tree, unpublished_batch, batches, stall, .. } = self;
        let arrived = queues.arrivals.latest();
        let processed = queues.arrivals.processed();
        let must_hold = arrived > processed && !stall.is_overdue(processed);
        frontend.hold_reads(must_hold.then_some(arrived));
        let copy = published_tree.read();
        let tree_version = copy.version();
        let tree = TreeRef::Published(copy);
        while let Some(VersionedBatch { version, batch }) =
            unpublished_batch.take().or_else(|| queues.pop_batch(*index))
        {
            if version > tree_version {
                // The replica has queued the batch, and is about to publish its tree. A wake-up follows if needed.
                *unpublished_batch = Some(VersionedBatch { version, batch });
                break;
            }
            batches.push(batch);
        }
        if !batches.is_empty() {
            AppliedBatch::deliver(batches, &tree, frontend);
            batches.clear();
        }
        frontend.catch_up(&tree);
        (frontend, tree)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::published_tree::Changes;
    use crate::trees::Trees;
    use ringkeeper_core::applied_batch::Outbox;
    use ringkeeper_core::exchange::Answer;
    use ringkeeper_core::tree::Tree;

    #[test]
    fn clients_are_disconnected_before_a_stalled_replica_lets_their_sessions_expire() {
        use ringkeeper_core::ids::{SessionId, Tag, Zxid};
        use ringkeeper_core::jute::{ConnectRequest, append_connect_request};
        let queues = Queues::new(1, |_| {});
        let (trees, tree) = (Trees::new(Tree::new(), &queues), Tree::new());
        let frontend = Frontend::new(FrontendConfig { with_replica: false, ..FrontendConfig::default() });
        let (published_tree, requests, stall) = (trees.published(), Inbox::new(), ReplicaStall::default());
        let mut clients = ClientLoop {
            frontend,
            index: 0,
            queues: Arc::clone(&queues),
            published_tree,
            unpublished_batch: None,
            batches: Vec::new(),
            requests,
            stall,
            stall_detector: StallDetector::default(),
        };
        let conn = clients.frontend.open(Instant(0), "127.0.0.1:1".parse().expect("an address"));
        let (timeout_ms, mut bytes) = (6_000, Vec::new());
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms,
            session_id: 0,
            passwd: None,
            read_only: None,
        };
        append_connect_request(&mut bytes, &request);
        clients.frontend.receive(Instant(0), conn, &bytes[4..], &tree);
        let (session, attached) = (SessionId(1), Tag(1));
        let connected = Answer::Connected { conn, session, timeout_ms, passwd: [0; 16], attached, read_only: false };
        clients.frontend.answer(&tree, Zxid::ZERO, connected);
        let mut now = Instant(0);
        let mut closes_after = |ms: u64| {
            now = now.plus(Duration::from_millis(ms));
            clients.detect_replica_stall(now);
            clients.frontend.next_output().is_some_and(|output| output.close)
        };
        assert!(!closes_after(60_000), "the whole process was paused");
        assert!(!(0..50).any(|_| closes_after(20)));
        queues.iterations.fetch_add(1, Ordering::Relaxed);
        assert_eq!((0..200).find(|_| closes_after(20)), Some(100), "a third of the timeout");
    }

    #[test]
    fn a_batch_waits_until_the_tree_that_shows_it_is_published() {
        let queues = Queues::new(1, |_| {});
        let mut trees = Trees::new(Tree::new(), &queues);
        let frontend = Frontend::new(FrontendConfig { with_replica: false, ..FrontendConfig::default() });
        let published_tree = trees.published();
        let requests = Inbox::new();
        let mut clients = ClientLoop {
            frontend,
            index: 0,
            queues: Arc::clone(&queues),
            published_tree,
            unpublished_batch: None,
            batches: Vec::new(),
            requests,
            stall: ReplicaStall::default(),
            stall_detector: StallDetector::default(),
        };
        let conn = clients.frontend.open(Instant(1), "127.0.0.1:1".parse().expect("an address"));
        let mut batch = Outbox::default();
        batch.answer(&Tree::new(), trees.read().last_zxid(), Answer::Close { conn });
        drop(trees.write().expect("equal copies"));
        queues.distribute(&VersionedBatch { version: 1, batch: Arc::new(batch.take().expect("an answer")) }, || {
            clients.iterate(Instant(2));
            assert!(clients.frontend.next_output().is_none(), "it is too early");
            trees.publisher().publish(Changes { replacement: Some(Box::new(Tree::new())), transactions: None });
        });
        clients.iterate(Instant(3));
        assert!(clients.frontend.next_output().is_some_and(|output| output.close));
    }
}
