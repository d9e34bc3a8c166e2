//! Lets other threads query the executors. Each query is short, and an executor runs them within one budget per
//! iteration. A long listing is a series of reads, driven by the thread that wants it: that thread also stores, sorts
//! and frees the entries.

mod block_on;
mod lane;
mod reader;
mod status;
mod sync;

pub(crate) use lane::Lane;
pub(crate) use reader::Reader;
pub(crate) use status::{AdminCommand, StatusPart, StatusQuery};

use block_on::block_on;
use crossbeam::queue::SegQueue;
use ringkeeper_core::work::{self, Budget, Work};
use ringkeeper_event_loop::EventLoop;
use ringkeeper_monitoring::{Clocks, Needs};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Budget of all queries in one iteration of an executor.
const ITERATION_BUDGET: Work = work::ITERATION / 2;
/// Budget of one read.
const READ_BUDGET: Work = work::ITERATION / 4;
/// Cost of waking the thread that waits for a read.
const WAKE_COST: Work = 5_000;

/// The state of an executor, as a read sees it.
pub(crate) struct View<'a> {
    pub(crate) event_loop: &'a mut EventLoop,
    pub(crate) clocks: Clocks,
    /// True if the server takes no more requests.
    pub(crate) is_stopping: bool,
}

/// A read of an executor's state. It charges its work to the budget.
type Read = Box<dyn FnOnce(&mut View<'_>, &mut Budget) + Send>;

/// Handles to all executors, usable from any thread: each has queues of status queries and of reads, and a waker.
#[derive(Clone)]
pub(crate) struct Executors {
    /// The replica's executor, then those of clients.
    mailboxes: Arc<[Mailbox]>,
    /// Number of client executors that still serve.
    serving_executors: Arc<AtomicUsize>,
    is_stopping: Arc<AtomicBool>,
    /// One permit for each [`Lane`].
    lanes: Arc<[Arc<Semaphore>; Lane::COUNT]>,
}

/// The queries that wait for one executor.
#[derive(Default)]
struct Mailbox {
    status_queries: SegQueue<Arc<StatusQuery>>,
    /// Reads, each with its name for the log of long iterations.
    reads: SegQueue<(&'static str, Read)>,
    wake: Notify,
}

/// The queries of one iteration.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ServedQueries {
    /// Name of the most expensive query.
    pub(crate) heaviest: Option<&'static str>,
    /// True if queries are left for the next iteration.
    pub(crate) has_more: bool,
}

impl Executors {
    /// Creates the handles of the replica's executor and of `client_executors` others.
    pub(crate) fn new(client_executors: u8) -> Executors {
        Executors {
            mailboxes: (0..=client_executors).map(|_| Mailbox::default()).collect(),
            serving_executors: Arc::new(AtomicUsize::new(usize::from(client_executors))),
            is_stopping: Arc::default(),
            lanes: Arc::new(std::array::from_fn(|_| Arc::new(Semaphore::new(1)))),
        }
    }

    /// Requests the counters of all executors, which run the command first. [`super::hooks::Monitoring::collect`] adds
    /// the listings.
    pub(crate) fn query(&self, needs: Needs, command: Option<AdminCommand>) -> Arc<StatusQuery> {
        let query = Arc::new(StatusQuery::new(needs, command, self.mailboxes.len()));
        for mailbox in &*self.mailboxes {
            mailbox.status_queries.push(Arc::clone(&query));
            mailbox.wake.notify_one();
        }
        query
    }

    /// Waits until the earlier requests of a lane have ended. The next one waits until the permit is dropped.
    pub(crate) async fn acquire_lane(&self, lane: Lane) -> OwnedSemaphorePermit {
        Arc::clone(&self.lanes[lane as usize]).acquire_owned().await.expect("lanes are never closed")
    }

    /// As [`Executors::acquire_lane`], for a thread without an executor; `None` after the timeout.
    pub(crate) fn acquire_lane_blocking(&self, lane: Lane, timeout: Duration) -> Option<OwnedSemaphorePermit> {
        block_on(self.acquire_lane(lane), timeout)
    }

    /// Returns a reader whose reads have this name, and fail if an executor does not respond within the timeout.
    pub(crate) fn reader(&self, name: &'static str, timeout: Duration) -> Reader<'_> {
        Reader::new(self, name, timeout)
    }

    /// Runs the waiting queries of an executor until the budget of the iteration is exhausted. `report_status` handles
    /// a status query, and returns its work. Status queries and reads alternate, so that neither kind can starve the
    /// other.
    pub(crate) fn serve(
        &self,
        executor: usize,
        view: &mut View<'_>,
        mut report_status: impl FnMut(&mut View<'_>, &StatusQuery) -> Work,
    ) -> ServedQueries {
        let Mailbox { status_queries, reads, .. } = &self.mailboxes[executor];
        let has_more = || !status_queries.is_empty() || !reads.is_empty();
        let mut budget = Budget::new(ITERATION_BUDGET);
        let mut heaviest = None;
        while has_more() && !budget.is_exhausted() {
            let query = status_queries.pop().map(|query| (report_status(view, &query), "status query"));
            let read = reads.pop().map(|(name, read)| {
                let mut slice = Budget::new(READ_BUDGET);
                read(view, &mut slice);
                (slice.spent(), name)
            });
            for (work, name) in query.into_iter().chain(read) {
                budget.charge(WAKE_COST + work);
                heaviest = heaviest.max(Some((work, name)));
            }
        }
        ServedQueries { heaviest: heaviest.map(|(_, name)| name), has_more: has_more() }
    }

    /// Returns the indexes of all executors.
    pub(crate) fn indexes(&self) -> Range<usize> {
        0..self.mailboxes.len()
    }

    /// Wakes the client executors, so that they have a tick.
    pub(in crate::executor) fn wake_clients(&self) {
        self.indexes().skip(1).for_each(|executor| self.wake(executor));
    }

    /// Makes the client executors stop. No connection may be handed over to them afterwards.
    pub(in crate::executor) fn stop_clients(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.wake_clients();
    }

    pub(in crate::executor) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    /// Wakes an executor for another iteration.
    pub(crate) fn wake(&self, executor: usize) {
        self.mailboxes[executor].wake.notify_one();
    }

    /// Waits until the executor is woken. A wake-up since the last return counts.
    pub(in crate::executor) async fn woken(&self, executor: usize) {
        self.mailboxes[executor].wake.notified().await;
    }

    /// Number of client executors.
    pub(crate) fn client_executor_count(&self) -> u8 {
        u8::try_from(self.mailboxes.len() - 1).expect("made from a u8")
    }

    /// Records that a client executor has stopped.
    pub(in crate::executor) fn note_client_executor_stopped(&self) {
        self.serving_executors.fetch_sub(1, Ordering::AcqRel);
    }

    pub(in crate::executor) fn client_executors_have_stopped(&self) -> bool {
        self.serving_executors.load(Ordering::Acquire) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::frontend::{Frontend, FrontendConfig};
    use ringkeeper_core::ids::{self, WallMs};
    use ringkeeper_core::replica::{Replica, ReplicaConfig};
    use ringkeeper_event_loop::{Queues, ReplicaLoop, recover};
    use ringkeeper_txnlog::Log;
    use ringkeeper_txnlog::config::{LogConfig, SnapshotConfig};
    use ringkeeper_txnlog::recovery::{Dirs, Recovery};
    use ringkeeper_txnlog::sim::SimDisk;

    const LONG: Duration = Duration::from_secs(60);

    fn event_loop() -> EventLoop {
        let dirs = Dirs::one(Arc::new(SimDisk::new(1)));
        let mut recovery = Recovery::open(dirs, LogConfig::default(), SnapshotConfig::default()).unwrap();
        let stored = recover(&mut recovery).unwrap();
        let (log, _) = Log::simulated(recovery, 1, ids::Instant(1)).unwrap();
        let replica =
            Replica::new(ReplicaConfig::default(), stored.epochs, &stored.tree, stored.tail, Default::default());
        let replica = ReplicaLoop::new(replica, stored.tree, log, Queues::new(0, false, |_| {}));
        EventLoop::Replica(replica, Frontend::new(FrontendConfig::default()))
    }

    /// Runs the queries of one iteration. A status query costs `cost`.
    fn iterate(executors: &Executors, event_loop: &mut EventLoop, cost: Work) -> ServedQueries {
        let clocks = Clocks { now: ids::Instant(1), wall: WallMs(1) };
        executors.serve(0, &mut View { event_loop, clocks, is_stopping: false }, |_, query| {
            query.respond([StatusPart::Replica(Box::default())]);
            cost
        })
    }

    #[test]
    fn last_response_wakes_the_waiting_thread() {
        let executors = Executors::new(1);
        let query = executors.query(Needs::default(), None);
        let answering = std::thread::spawn(move || {
            executors.mailboxes[1].status_queries.pop().unwrap().respond([StatusPart::Clients(Box::default())]);
            executors.mailboxes[0].status_queries.pop().unwrap().respond([StatusPart::Replica(Box::default())]);
        });
        assert!(query.wait(LONG).is_some());
        answering.join().unwrap();
    }

    #[test]
    fn query_times_out_if_an_executor_is_stuck() {
        let executors = Executors::new(1);
        let query = executors.query(Needs::default(), None);
        executors.mailboxes[0].status_queries.pop().unwrap().respond([StatusPart::Replica(Box::default())]);
        assert!(query.wait(Duration::from_millis(10)).is_none());
    }

    #[test]
    fn queries_share_one_budget_per_iteration() {
        let (executors, mut event_loop) = (Executors::new(0), event_loop());
        let queries: Vec<_> = (0..25).map(|_| executors.query(Needs::default(), None)).collect();
        for answered in [10, 20, 25] {
            let served = iterate(&executors, &mut event_loop, ITERATION_BUDGET / 10 - WAKE_COST);
            assert_eq!(queries.iter().filter(|query| !query.parts.is_empty()).count(), answered);
            assert_eq!((served.has_more, served.heaviest), (answered < 25, Some("status query")));
        }
    }

    #[test]
    fn a_status_query_does_not_wait_for_a_long_listing() {
        let (executors, mut event_loop) = (Executors::new(0), event_loop());
        std::thread::scope(|scope| {
            let listing = scope.spawn(|| {
                executors.reader("numbers", LONG).filter_map((0..100).collect(), |_, _, n: u32, budget| {
                    budget.charge(READ_BUDGET / 2);
                    Some(n)
                })
            });
            let mut iterations = 0;
            while !listing.is_finished() {
                if executors.mailboxes[0].reads.is_empty() {
                    std::thread::yield_now();
                    continue;
                }
                let query = executors.query(Needs::default(), None);
                assert_eq!(iterate(&executors, &mut event_loop, 0).heaviest, Some("numbers"));
                assert!(query.wait(Duration::ZERO).is_some());
                iterations += 1;
            }
            assert_eq!(listing.join().unwrap(), Some((0..100).collect()));
            assert!(iterations >= 25, "an iteration takes at most two slices of two items: {iterations}");
        });
    }

    #[test]
    fn a_lane_admits_one_request_at_a_time() {
        let executors = Executors::new(0);
        let first = executors.acquire_lane_blocking(Lane::Watches, Duration::ZERO).unwrap();
        assert!(executors.acquire_lane_blocking(Lane::Watches, Duration::ZERO).is_none());
        assert!(executors.acquire_lane_blocking(Lane::Connections, Duration::ZERO).is_some());
        drop(first);
        assert!(executors.acquire_lane_blocking(Lane::Watches, Duration::ZERO).is_some());
    }
}
