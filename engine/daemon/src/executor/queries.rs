//! Lets other threads query the executors. Each query is short, and an executor runs them within one budget per
//! iteration. A long listing is a series of reads, driven by the thread that wants it: that thread also stores, sorts
//! and frees the entries.

use crate::executor::frontend_status::FrontendStatus;
use crossbeam::queue::SegQueue;
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::listing::Slice;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{self, Budget, Work};
use ringkeeper_event_loop::{EventLoop, REPLICA};
use ringkeeper_monitoring::{Clocks, Needs, Reset, ServerStatus};
use ringkeeper_offline::backup::heartbeat::SYNC_TIMEOUT;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Budget of all queries in one iteration of an executor.
const ITERATION_BUDGET: Work = work::ITERATION / 2;
/// Budget of one read.
const READ_BUDGET: Work = work::ITERATION / 4;
/// Cost of waking the thread that waits for a read.
const WAKE_COST: Work = 5_000;

/// The wait between two polls doubles, from about a round trip to the leader.
const FIRST_POLL: Duration = Duration::from_millis(2);
const LAST_POLL: Duration = Duration::from_millis(100);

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

    /// Returns true once the tree has all writes that were acknowledged before this call; false if the server does not
    /// serve, or after `SYNC_TIMEOUT`.
    pub(crate) fn sync(&self) -> bool {
        let (reader, started_at) = (self.reader("sync", SYNC_TIMEOUT), Instant::now());
        let (mut number, mut pause) = (None, FIRST_POLL);
        while started_at.elapsed() < SYNC_TIMEOUT {
            match reader.read_at(REPLICA, move |view, _| poll_sync(view, number)).flatten() {
                Some((_, true)) => return true,
                Some((begun, false)) => number = Some(begun),
                None => return false,
            }
            std::thread::sleep(pause);
            pause = LAST_POLL.min(2 * pause);
        }
        false
    }
}

/// Kind of a request that needs a thread of its own. Requests of one kind run one at a time, which bounds threads and
/// memory; none waits for a request of another kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    Watches,
    Sessions,
    Connections,
    /// Requests that count watches, or reset the counters of all connections.
    Counts,
    /// Large child lists of the console.
    Children,
    Directories,
    Metrics,
}

impl Lane {
    /// `Metrics` must remain the last variant.
    pub(crate) const COUNT: usize = Lane::Metrics as usize + 1;

    /// Returns the lane of a request; `None` if [`Executors::query`] alone can serve it.
    pub(crate) fn for_request(needs: Needs, command: Option<AdminCommand>) -> Option<Lane> {
        let Needs { connections, watches, watch_counts, sessions, directories, metrics, paths, namespaces } = needs;
        // A request with several needs takes the first lane that matches.
        let lanes = [
            (watches, Lane::Watches),
            (sessions, Lane::Sessions),
            (connections, Lane::Connections),
            (watch_counts || command == Some(AdminCommand::Reset(Reset::Connections)), Lane::Counts),
            (directories, Lane::Directories),
            (metrics || paths || namespaces, Lane::Metrics),
        ];
        lanes.into_iter().find_map(|(needed, lane)| needed.then_some(lane))
    }

    /// Returns true if the memory that a request takes grows with the number of clients or their data.
    pub(crate) fn is_listing(self) -> bool {
        !matches!(self, Lane::Directories | Lane::Metrics)
    }
}

/// Reads the state of executors from a thread that may block. All methods return `None` if a read times out; that read
/// still runs later. The timeout restarts for each read, and the state may change between the slices of a listing.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) executors: &'a Executors,
    name: &'static str,
    timeout: Duration,
}

fn frontend_and_tree<'a>(view: &'a View<'_>) -> (&'a Frontend, &'a Tree) {
    let EventLoop::Replica(replica, frontend) = &*view.event_loop else {
        unreachable!("the replica's executor reads the tree")
    };
    (frontend, replica.tree())
}

impl<'a> Reader<'a> {
    fn new(executors: &'a Executors, name: &'static str, timeout: Duration) -> Reader<'a> {
        Reader { executors, name, timeout }
    }

    /// Runs one read on an executor, which does nothing else meanwhile: it must stay within the budget.
    pub(crate) fn read_at<T: Send + 'static>(
        self,
        executor: usize,
        read: impl FnOnce(&mut View<'_>, &mut Budget) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = channel();
        // The thread may have timed out.
        let read = move |view: &mut View<'_>, budget: &mut Budget| drop(sender.send(read(view, budget)));
        let mailbox = &self.executors.mailboxes[executor];
        mailbox.reads.push((self.name, Box::new(read)));
        mailbox.wake.notify_one();
        receiver.recv_timeout(self.timeout).ok()
    }

    /// Runs one read of the tree, on the replica's executor.
    pub(crate) fn read<T: Send + 'static>(
        self,
        read: impl FnOnce(&Frontend, &Tree, &mut Budget) -> T + Send + 'static,
    ) -> Option<T> {
        self.read_at(REPLICA, move |view, budget| {
            let (frontend, tree) = frontend_and_tree(view);
            read(frontend, tree, budget)
        })
    }

    /// Runs one read on each executor.
    pub(crate) fn read_each<T: Send + 'static>(
        self,
        read: impl FnOnce(&Frontend, &mut Budget) -> T + Clone + Send + 'static,
    ) -> Option<Vec<T>> {
        let read_at = |executor| {
            let read = read.clone();
            self.read_at(executor, move |view, budget| read(view.event_loop.frontend(), budget))
        };
        self.executors.indexes().map(read_at).collect()
    }

    /// Runs a listing on an executor, one slice per read, and passes the entries of each slice to `on_entries`.
    pub(crate) fn list_at<T: Send + 'static, C: Send + 'static>(
        self,
        executor: usize,
        start: C,
        read_slice: impl FnOnce(&mut View<'_>, C, &mut Budget) -> Slice<T, C> + Clone + Send + 'static,
        mut on_entries: impl FnMut(Vec<T>),
    ) -> Option<()> {
        let mut next = Some(start);
        while let Some(cursor) = next {
            let read_slice = read_slice.clone();
            let slice = self.read_at(executor, move |view, budget| read_slice(view, cursor, budget))?;
            on_entries(slice.entries);
            next = slice.next;
        }
        Some(())
    }

    /// Runs a listing of the tree.
    pub(crate) fn list<T: Send + 'static, C: Send + 'static>(
        self,
        start: C,
        read_slice: impl FnOnce(&Frontend, &Tree, C, &mut Budget) -> Slice<T, C> + Clone + Send + 'static,
        on_entries: impl FnMut(Vec<T>),
    ) -> Option<()> {
        let read_slice = move |view: &mut View<'_>, cursor, budget: &mut Budget| {
            let (frontend, tree) = frontend_and_tree(view);
            read_slice(frontend, tree, cursor, budget)
        };
        self.list_at(REPLICA, start, read_slice, on_entries)
    }

    /// Looks up each item in the tree, in slices, and returns the results that are not `None`.
    pub(crate) fn filter_map<I: Send + 'static, T: Send + 'static>(
        self,
        items: Vec<I>,
        look_up: impl Fn(&Frontend, &Tree, I, &mut Budget) -> Option<T> + Clone + Send + 'static,
    ) -> Option<Vec<T>> {
        let read_slice =
            move |frontend: &Frontend, tree: &Tree, mut remaining: std::vec::IntoIter<I>, budget: &mut Budget| {
                let mut entries = Vec::new();
                while !budget.is_exhausted()
                    && let Some(item) = remaining.next()
                {
                    budget.charge(work::REQUEST);
                    entries.extend(look_up(frontend, tree, item, budget));
                }
                Slice { entries, next: (remaining.len() > 0).then_some(remaining) }
            };
        let mut all = Vec::new();
        if !items.is_empty() {
            self.list(items.into_iter(), read_slice, |entries| all.extend(entries))?;
        }
        Some(all)
    }
}

/// One executor's part of the server's status.
pub(crate) enum StatusPart {
    Replica(Box<ServerStatus>),
    Clients(Box<FrontendStatus>),
}

/// Command that the executors run before they report their status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AdminCommand {
    /// Reset counters.
    Reset(Reset),
    TakeSnapshot,
}

/// Query for the counters of all executors, with the parts that have arrived.
pub(crate) struct StatusQuery {
    pub(crate) needs: Needs,
    pub(crate) command: Option<AdminCommand>,
    parts: SegQueue<StatusPart>,
    /// Number of executors that have not responded. Its `AcqRel` updates order all parts before the notification.
    pending_executors: AtomicUsize,
    complete: Notify,
}

impl StatusQuery {
    fn new(needs: Needs, command: Option<AdminCommand>, executor_count: usize) -> StatusQuery {
        let pending_executors = AtomicUsize::new(executor_count);
        StatusQuery { needs, command, parts: SegQueue::new(), pending_executors, complete: Notify::new() }
    }

    /// Adds the response of one executor.
    pub(crate) fn respond(&self, parts: impl IntoIterator<Item = StatusPart>) {
        parts.into_iter().for_each(|part| self.parts.push(part));
        if self.pending_executors.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.complete.notify_one();
        }
    }

    /// Waits for all responses, and merges them. Returns `None` if the replica's part is not among them. Call it only
    /// once: a second call never completes.
    pub(crate) async fn response(&self) -> Option<ServerStatus> {
        self.complete.notified().await;
        let mut replica = None;
        let mut clients = FrontendStatus::default();
        while let Some(part) = self.parts.pop() {
            match part {
                StatusPart::Replica(status) => replica = Some(*status),
                StatusPart::Clients(status) => clients = clients.merged(*status),
            }
        }
        replica.map(|status| clients.add_to(status))
    }

    /// As [`StatusQuery::response`], for a thread without an executor. Returns `None` if an executor has not responded
    /// in time.
    pub(crate) fn wait(&self, timeout: Duration) -> Option<ServerStatus> {
        block_on(self.response(), timeout).flatten()
    }
}

/// Returns the number of the sync, and whether it is complete; `None` if the server does not serve.
fn poll_sync(view: &mut View<'_>, number: Option<u64>) -> Option<(u64, bool)> {
    let replica = &mut view.event_loop.replica()?.io.replica;
    let number = number.unwrap_or_else(|| replica.next_sync());
    replica.is_serving().then(|| (number, replica.poll_sync(number)))
}

/// Blocks this thread until the future is ready; `None` after the timeout.
fn block_on<T>(future: impl Future<Output = T>, timeout: Duration) -> Option<T> {
    let deadline = Instant::now() + timeout;
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut future = std::pin::pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        std::thread::park_timeout(deadline.checked_duration_since(Instant::now())?);
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Unpark>) {
        self.0.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_core::frontend::FrontendConfig;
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
