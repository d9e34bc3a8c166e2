//! The clients' part of an iteration, on an executor without the replica.

use crate::progress::StallDetector;
use crate::queues::{Queues, ToReplica};
use crate::shared_tree::{Slots, TreeGuard};
use crate::ticks::{MAX_IDLE_CLIENT_TICK, MAX_IDLE_TICK};
use crate::{Clock, REPLICA};
use ringkeeper_core::applied_batch::AppliedBatch;
use ringkeeper_core::exchange::{ClientSink, Inbox};
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::Instant;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Connections on an executor without the replica: they read its tree, and learn of its work a little later than it
/// happens.
pub struct ClientLoop {
    /// Connections of this executor.
    pub frontend: Frontend,
    /// Index of the executor.
    index: usize,
    queues: Arc<Queues>,
    /// True while the replica lends the tree to this loop, or has been asked to.
    has_joined: bool,
    /// True if the last iteration has had the tree, and so could do its work.
    pub(crate) has_worked: bool,
    /// Batches that are being delivered; empty otherwise.
    batches: Vec<Arc<AppliedBatch>>,
    requests: Inbox,
    stall: ReplicaStall,
    stall_detector: StallDetector,
}

/// Time for which the replica's loop has had no step, as far as this loop has been running to see it.
#[derive(Default)]
struct ReplicaStall {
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

/// Maximum time that one regular tick adds to a stall, so that a pause of the whole process does not count as one.
const MAX_STALL_PER_TICK: Duration = Duration::from_millis(100);
/// Length from which a stall is reported to the frontend, which disconnects clients before their sessions expire.
const STALL_THRESHOLD: Duration = Duration::from_millis(500);

impl ClientLoop {
    /// Creates the loop of the executor with this index, which is not the replica's.
    pub fn new(queues: &Arc<Queues>, index: u8, config: FrontendConfig) -> ClientLoop {
        let frontend = Frontend::new(FrontendConfig { index, with_replica: false, ..config })
            .with_watch_filter(queues.watch_filter(index.into()))
            .with_others(Arc::clone(&queues.totals), queues.pending_paths());
        ClientLoop {
            frontend,
            index: index.into(),
            queues: Arc::clone(queues),
            has_joined: false,
            has_worked: false,
            batches: Vec::new(),
            requests: Inbox::new(),
            stall: ReplicaStall::default(),
            stall_detector: StallDetector::default(),
        }
    }

    /// Runs its part of an iteration: delivers the replica's batches, and submits the requests that only the replica
    /// can decide.
    pub(crate) fn iterate(&mut self, now: Instant, clock: &dyn Clock) {
        self.stall_detector.begin_iteration(now, clock, &self.queues.deadlines[self.index]);
        self.frontend.begin_iteration(now);
        self.has_worked = self.serve_connections();
        let ClientLoop { frontend, queues, requests, .. } = self;
        frontend.exchange_usage();
        frontend.take_requests(requests);
        if !requests.is_empty() {
            queues.send_to_replica(ToReplica::Requests(requests.split_off()));
        }
        let slow = frontend.take_slow();
        if !slow.is_empty() {
            queues.send_to_replica(ToReplica::Slow(slow));
        }
    }

    /// Does the work that needs the tree. Returns false if this loop cannot have it now.
    fn serve_connections(&mut self) -> bool {
        // The count is read before the tree is taken, so that the tree includes the effects of all these arrivals.
        let (index, processed) = (self.index, self.queues.arrivals.processed());
        // If the replica is overdue, all reads are released.
        let release_through = if self.stall.is_overdue(processed) { u64::MAX } else { processed };
        let Some((frontend, tree, queues)) = self.catch_up() else { return false };
        frontend.release_reads(release_through, &tree);
        frontend.settle(&tree);
        queues.set_wake_on_any_transaction(index, frontend.is_woken_by_all_transactions());
        drop(tree);
        queues.report_event_backlog(index, frontend.is_behind_with_events());
        if frontend.has_held_reads() {
            queues.wake_when_processed(index, processed);
        }
        true
    }

    /// Makes the next reads wait for the input that is in the sockets of the links now.
    pub fn await_link_input(&self) {
        self.queues.arrivals.record_unread_arrival();
        self.queues.wake(REPLICA);
    }

    /// Returns true if this loop could not have the tree. It takes no input until it is woken.
    pub fn is_locked_out(&self) -> bool {
        self.queues.slots.is_locked_out(self.index)
    }

    /// Holds the tree until the result is dropped, as a stopped reader does. Only for the simulator.
    #[doc(hidden)]
    pub fn hold_tree(&self) -> Option<TreeGuard<Arc<Slots>>> {
        self.has_joined.then(|| TreeGuard::take(Arc::clone(&self.queues.slots), self.index))?
    }

    /// Checks whether the replica's loop is stalled, and returns the tree after the last connection.
    pub(crate) fn tick(&mut self, now: Instant) {
        let (before, age) = (&self.stall, now.since(Instant(self.queues.last_step_at.load(Ordering::Relaxed))));
        // The first tick of a stall may follow a long sleep, or a pause of the process. The second shows which it was.
        let is_confirmed = !before.duration.is_zero();
        let added =
            now.since(before.checked_at).min(if is_confirmed { MAX_STALL_PER_TICK } else { MAX_IDLE_CLIENT_TICK });
        let is_stalled = self.has_joined && age > 2 * MAX_IDLE_TICK;
        self.stall = ReplicaStall {
            checked_at: now,
            duration: if is_stalled { age.min(before.duration + added) } else { Duration::ZERO },
            arrival_at_last_tick: self.queues.arrivals.latest(),
            due_arrival: before.arrival_at_last_tick,
        };
        if is_confirmed && self.stall.duration >= STALL_THRESHOLD {
            self.frontend.replica_stalled(self.stall.duration);
        }
        if self.has_joined
            && self.frontend.is_unused()
            && let Some(tree) = TreeGuard::take(&*self.queues.slots, self.index)
        {
            self.has_joined = false;
            self.queues.report_event_backlog(self.index, false);
            self.queues.send_to_replica(ToReplica::Leave(self.index, tree.end_loan()));
        }
    }

    /// Returns true if the loop needs no regular ticks, and then removes its stall deadline.
    pub(crate) fn try_sleep(&mut self) -> bool {
        let is_busy = !self.has_worked || self.frontend.stats().outstanding > 0 || !self.stall.duration.is_zero();
        !(self.has_joined && is_busy) && self.stall_detector.try_sleep(&self.queues.deadlines[self.index])
    }

    /// Takes the tree, delivers the batches that it shows, and makes new reads wait for pending commits. After `None`,
    /// a loop with connections is woken when it can have the tree.
    pub(crate) fn catch_up(&mut self) -> Option<(&mut Frontend, TreeGuard<&Slots>, &Queues)> {
        let ClientLoop { frontend, index, queues, has_joined, batches, stall, .. } = self;
        if !*has_joined {
            if frontend.is_unused() {
                return None;
            }
            *has_joined = true;
            queues.send_to_replica(ToReplica::Join(*index));
        }
        let arrived = queues.arrivals.latest();
        let tree = TreeGuard::take(&*queues.slots, *index)?;
        // The replica cannot apply anything now, so the tree has the effects of all arrivals that count as processed.
        let processed = queues.arrivals.processed();
        frontend.hold_reads((arrived > processed && !stall.is_overdue(processed)).then_some(arrived));
        batches.extend(std::iter::from_fn(|| queues.pop_batch(*index)));
        if !batches.is_empty() {
            AppliedBatch::deliver(batches, &tree, frontend);
            batches.clear();
        }
        frontend.catch_up(&tree);
        Some((frontend, tree, queues))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::exchange::Answer;
    use ringkeeper_core::ids::{SessionId, Tag, Zxid};
    use ringkeeper_core::jute::{ConnectRequest, append_connect_request};
    use ringkeeper_core::tree::Tree;

    #[test]
    fn clients_are_disconnected_before_a_stalled_replica_lets_their_sessions_expire() {
        let (queues, tree) = (Queues::new(1, false, |_| {}), Tree::new());
        let mut clients = ClientLoop::new(&queues, 1, FrontendConfig::default());
        let conn = clients.frontend.open(Instant(0), "127.0.0.1:1".parse().expect("an address"));
        assert!(clients.catch_up().is_none() && clients.is_locked_out(), "the replica has not lent the tree");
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
            clients.tick(now);
            clients.frontend.next_output().is_some_and(|output| output.close)
        };
        assert!(!closes_after(60_000), "the whole process was paused");
        assert!(!(0..40).any(|_| closes_after(20)));
        queues.last_step_at.store(60_800_000_000, Ordering::Relaxed);
        assert!(!closes_after(100) && !closes_after(1_000), "an idle loop sleeps for a second");
        assert_eq!((1..200).find(|_| closes_after(20)), Some(50), "a third of the timeout, from its last check");
    }
}
