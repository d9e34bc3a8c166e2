//! Starts the links to the other servers: on the replica's executor, or on an executor of their own.

use super::peer_links::{PeerPlan, Peers};
use super::watchdog::WatchdogThread;
use super::worker::iterations::{Heaviest, Iterations, Phase};
use super::{Placement, TICK, failed, spawn};
use crate::error::ServerFailed;
use parking_lot::Mutex;
use ringkeeper_core::ids::Instant;
use ringkeeper_host::clock::{Clock, thread_time};
use ringkeeper_net::Signal;
use ringkeeper_net::links::Heartbeats;
use ringkeeper_node::{Clock as _, LinkLoop, LinkQueues, PeerLinks, QueuedLinks, Queues};
use ringkeeper_runtime::{Executor, Runtime, sleep, spawn_local};
use ringkeeper_status::ExecutorLoad;
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use tokio::sync::Notify;

const NAME: &str = "links";

/// What the replica's worker needs to use the links.
pub(super) struct ReplicaLinks {
    pub(super) peers: Box<dyn PeerLinks>,
    pub(super) watchdog: WatchdogThread,
    /// `None` if the links run on the replica's executor.
    pub(super) link_executor: Option<Arc<LinkExecutor>>,
}

/// Handle with which the links are stopped.
pub(super) enum RunningLinks {
    WithReplica(Peers),
    Dedicated(Executor<()>, Arc<LinkExecutor>, Heartbeats),
}

/// The part of the links' executor that other threads use.
#[derive(Default)]
pub(super) struct LinkExecutor {
    wake: Notify,
    /// Set with release ordering after the replica's last messages were queued.
    is_stopped: AtomicBool,
    /// End of its last iteration, as an [`Instant`]. A thread that acquires it also sees the input which that iteration
    /// has queued.
    last_iteration_at: AtomicU64,
    /// Its counters at the last tick.
    load: Mutex<Option<ExecutorLoad>>,
}

/// Where the links' own executor runs.
pub(super) struct LinkPlacement {
    pub(super) runtime: Runtime,
    pub(super) placement: Placement,
    /// Its index among the executors.
    pub(super) index: usize,
    pub(super) queues: Arc<Queues>,
}

impl RunningLinks {
    /// Starts the links and the watchdog. Without a `placement`, the links run on the calling executor, and raise `due`
    /// when they have input.
    pub(super) fn start(
        plan: PeerPlan,
        placement: Option<LinkPlacement>,
        due: &Rc<Signal>,
        heartbeat: Duration,
        clock: Clock,
    ) -> Result<(RunningLinks, ReplicaLinks), ServerFailed> {
        let id = plan.config.local_id;
        let links_failed = || failed("peer connections");
        let Some(LinkPlacement { runtime, placement, index, queues }) = placement else {
            let peers = Peers::new(plan, Rc::clone(due), None).map_err(links_failed())?;
            let watchdog = WatchdogThread::start(id, heartbeat, peers.heartbeats(), clock).map_err(links_failed())?;
            let for_replica = ReplicaLinks { peers: Box::new(peers.clone()), watchdog, link_executor: None };
            spawn_local(peers.clone().run()).detach();
            return Ok((RunningLinks::WithReplica(peers), for_replica));
        };
        let shared = Arc::new(LinkExecutor::default());
        let (start_sender, start_result) = channel();
        let to_wake = Arc::clone(&shared);
        let queues = LinkQueues::new(queues, move || to_wake.wake.notify_one());
        let link_executor = Arc::clone(&shared);
        let loop_queues = Arc::clone(&queues);
        let executor = spawn(runtime, NAME, move || {
            link_executor.run(plan, loop_queues, start_sender, clock, move || placement.apply(index))
        })?;
        let heartbeats = start_result.recv().map_err(io::Error::other).flatten().map_err(links_failed())?;
        let watchdog = WatchdogThread::start(id, heartbeat, heartbeats.clone(), clock).map_err(links_failed())?;
        let peers = Box::new(QueuedLinks::new(queues));
        let for_replica = ReplicaLinks { peers, watchdog, link_executor: Some(Arc::clone(&shared)) };
        Ok((RunningLinks::Dedicated(executor, shared, heartbeats), for_replica))
    }

    pub(super) fn heartbeats(&self) -> Heartbeats {
        match self {
            RunningLinks::WithReplica(peers) => peers.heartbeats(),
            RunningLinks::Dedicated(.., heartbeats) => heartbeats.clone(),
        }
    }

    /// Ends all links, after the messages that the replica has sent.
    pub(super) fn stop(self) -> Result<(), ServerFailed> {
        match self {
            RunningLinks::WithReplica(peers) => peers.stop(),
            RunningLinks::Dedicated(executor, shared, _) => {
                shared.is_stopped.store(true, Ordering::Release);
                shared.wake.notify_one();
                executor.join().map_err(|error| ServerFailed::Executor(error.to_string()))?;
            }
        }
        Ok(())
    }
}

impl LinkExecutor {
    pub(super) fn load(&self) -> Option<ExecutorLoad> {
        self.load.lock().clone()
    }

    /// Returns true if no iteration has ended for more than two ticks.
    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        now.since(Instant(self.last_iteration_at.load(Ordering::Acquire))) > 2 * TICK
    }

    /// Opens the links, reports the result to the starting thread, and runs them until they are stopped.
    async fn run(
        self: Arc<Self>,
        plan: PeerPlan,
        queues: Arc<LinkQueues>,
        start_result: Sender<io::Result<Heartbeats>>,
        clock: Clock,
        pin: impl FnOnce(),
    ) {
        // Sending cannot fail: `RunningLinks::start` blocks until it has the result.
        let report_start = |result| _ = start_result.send(result);
        let due = Rc::new(Signal::default());
        let has_ticked = Rc::new(Cell::new(false));
        let peers = match Peers::new(plan, Rc::clone(&due), Some(Arc::clone(&queues))) {
            Ok(peers) => peers,
            Err(error) => return report_start(Err(error)),
        };
        report_start(Ok(peers.heartbeats()));
        pin();
        let sockets = spawn_local(peers.clone().run());
        let _wake_ups = spawn_local(forward_wake_ups(Arc::clone(&self), Rc::clone(&due)));
        let _ticks = spawn_local(raise_ticks(Rc::clone(&has_ticked), Rc::clone(&due)));
        let mut link_loop = LinkLoop::new(Box::new(peers.clone()), queues);
        let mut iterations = Iterations::default();
        loop {
            due.wait().await;
            // Read before the iteration, which then sends the replica's last messages.
            let is_stopped = self.is_stopped.load(Ordering::Acquire);
            let began_at = clock.now();
            iterations.begin(began_at);
            if self.is_stalled(began_at) {
                // The replica resumes after this iteration, and must see the messages that arrived during the stall.
                peers.receive_now();
            }
            let is_tick = has_ticked.take();
            if is_tick {
                link_loop.tick();
            }
            link_loop.iterate();
            let ended_at = clock.now();
            self.last_iteration_at.store(ended_at.0, Ordering::Release);
            // This executor neither processes requests nor serves queries, so all of its time counts as output.
            iterations.end_phase(Phase::Processing, began_at);
            iterations.end_phase(Phase::Queries, began_at);
            iterations.end_phase(Phase::Output, ended_at);
            if let Some(long) = iterations.end(ended_at, Heaviest::default(), thread_time) {
                long.log(NAME);
            }
            if is_tick {
                *self.load.lock() = Some(iterations.load(NAME.to_owned()));
            }
            if is_stopped {
                break;
            }
        }
        peers.stop();
        sockets.await;
    }
}

/// Makes an iteration due whenever another thread wakes the executor.
async fn forward_wake_ups(executor: Arc<LinkExecutor>, due: Rc<Signal>) {
    loop {
        executor.wake.notified().await;
        due.raise();
    }
}

/// Sets `has_ticked`, and makes an iteration due, at every tick.
async fn raise_ticks(has_ticked: Rc<Cell<bool>>, due: Rc<Signal>) {
    loop {
        sleep(TICK).await;
        has_ticked.set(true);
        due.raise();
    }
}
