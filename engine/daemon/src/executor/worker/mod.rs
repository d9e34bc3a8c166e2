//! Drives an executor's event loop: decides when an iteration is due, runs it, and sends its replies. The same
//! [`Worker`] serves both [`Role`]s.

mod four_letter;
pub(super) mod iterations;
mod role;
mod service;
mod status;
mod tick;
mod tick_timing;

use super::TICK;
use super::context::ServerContext;
use super::peer_links::Peers;
use super::queries::Executors;
use super::race::race;
use super::watchdog::WatchdogThread;
use crate::membership_files::MembershipFiles;
use crate::reload::LiveView;
use crate::sasl::blocking;
use iterations::{Heaviest, Iterations, Phase};
use ringkeeper_core::frontend::Frontend;
use ringkeeper_core::ids::{ConnId, Instant};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::Cause;
use ringkeeper_core::zab::RoleChange;
use ringkeeper_event_loop::{ClientLoop, Clock as _, EventLoop, Halted, REPLICA, ReplicaLoop, executor_name};
use ringkeeper_host::clock::{Clock, thread_time};
use ringkeeper_monitoring::Clocks;
use ringkeeper_net::links::Heartbeats;
use ringkeeper_net::{Service, Signal, Sockets, SocketsConfig};
use ringkeeper_runtime::{sleep, yield_to_io};
use ringkeeper_txnlog::Log;
use role::{ClientState, EnsembleThreads, LinkProbe, ReplicaState, Role};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;
use tick_timing::Ticks;
use tracing::error;

/// A timer may fire a little early, and an iteration before the log's deadline would only wait again.
const TIMER_MARGIN: Duration = Duration::from_micros(1);

/// An event loop, with the I/O and the bookkeeping around its iterations.
pub(super) struct Worker {
    /// Index of the executor: [`REPLICA`], or that of a client loop.
    index: usize,
    event_loop: RefCell<EventLoop>,
    role: Role,
    clients: ClientState,
    executors: Executors,
    clock: Clock,
    /// Raised when input has arrived: an iteration is due.
    due: Rc<Signal>,
    context: Arc<ServerContext>,
    /// This executor's view of the settings and measurements that change at run time.
    live: LiveView,
    iterations: RefCell<Iterations>,
    ticks: Ticks,
    /// True if another executor or a status query has woken this one.
    is_woken: Cell<bool>,
    /// True once the server is about to stop: no more requests are taken.
    is_stopping: Cell<bool>,
    /// Reference for tasks that outlive a call.
    weak_self: Weak<Worker>,
}

impl Worker {
    /// Creates the replica's worker. `due` is the signal that the `links` were started with.
    pub(super) fn for_replica(
        mut event_loop: EventLoop,
        links: Option<(Peers, WatchdogThread)>,
        due: Rc<Signal>,
        executors: Executors,
        context: Arc<ServerContext>,
        clock: Clock,
    ) -> Rc<Worker> {
        let ensemble = links.zip(event_loop.replica()).map(|((peers, watchdog), replica)| {
            replica.io.link(Box::new(peers));
            EnsembleThreads { watchdog, membership_files: start_membership_files(&context) }
        });
        let role = Role::Replica(ReplicaState { slow_log: RefCell::default(), ensemble });
        Worker::new(REPLICA, event_loop, role, due, executors, context, clock)
    }

    /// Creates the worker of a client executor. `links` is `None` for a standalone server.
    pub(super) fn for_clients(
        index: usize,
        clients: ClientLoop,
        links: Option<Heartbeats>,
        executors: Executors,
        context: Arc<ServerContext>,
        clock: Clock,
    ) -> Rc<Worker> {
        let role = Role::Clients(links.map(LinkProbe::new));
        Worker::new(index, EventLoop::Clients(clients), role, Rc::default(), executors, context, clock)
    }

    fn new(
        index: usize,
        event_loop: EventLoop,
        role: Role,
        due: Rc<Signal>,
        executors: Executors,
        context: Arc<ServerContext>,
        clock: Clock,
    ) -> Rc<Worker> {
        Rc::new_cyclic(|weak_self| Worker {
            index,
            event_loop: RefCell::new(event_loop),
            role,
            clients: ClientState::new(),
            executors,
            clock,
            due,
            live: LiveView::new(Arc::clone(&context.live)),
            context,
            iterations: RefCell::default(),
            ticks: Ticks::new(index),
            is_woken: Cell::new(false),
            is_stopping: Cell::new(false),
            weak_self: weak_self.clone(),
        })
    }

    /// Creates the client sockets, which a worker needs before it runs. [`Sockets::accept_from`] accepts
    /// the connections.
    pub(super) fn open_sockets(self: &Rc<Self>, config: SocketsConfig) -> io::Result<Rc<Sockets>> {
        let sockets = Sockets::new(config, Rc::clone(self) as Rc<dyn Service>)?;
        self.clients.set_sockets(Rc::clone(&sockets));
        Ok(sockets)
    }

    /// Runs iterations until the task is cancelled. Returns only after a fatal error.
    pub(super) async fn run(self: Rc<Self>) -> Halted {
        loop {
            let ended_at = match self.iterate() {
                Ok(at) => at,
                Err(halted) => return halted,
            };
            if self.due.is_raised() {
                // Work is left over. Peers and other clients are read before it continues.
                yield_to_io().await;
            }
            let deadline = self.event_loop.borrow_mut().replica().and_then(ReplicaLoop::deadline);
            wait_until_due(&self.due, deadline, ended_at).await;
        }
    }

    /// Makes an iteration due whenever the log has events. Runs as a task of its own, so that the iteration is queued
    /// behind the sockets that became ready at the same time.
    pub(super) async fn watch_log(self: Rc<Self>) {
        loop {
            let ready = self.event_loop.borrow_mut().replica().expect("only the replica has a log").io.log_ready();
            ready.await;
            self.due.raise();
        }
    }

    /// Makes an iteration due whenever another executor or a status query wakes this one.
    pub(super) async fn watch_wake_ups(self: Rc<Self>) {
        loop {
            self.executors.woken(self.index).await;
            self.is_woken.set(true);
            if self.index != REPLICA {
                self.tick_if_stale();
                // A client executor is also woken for a tick: to apply new settings, or to stop.
                if self.live.has_changes() || self.executors.is_stopping() {
                    self.ticks.on_activity();
                }
            }
            self.due.raise();
        }
    }

    /// Runs an iteration, and returns the time of its end. Replies are sent after the log's writes have begun, so that
    /// the two overlap.
    fn iterate(&self) -> Result<Instant, Halted> {
        let event_loop = &mut *self.event_loop.borrow_mut();
        let stall = self.iterations.borrow_mut().begin(self.clock.now());
        if let Some(replica) = event_loop.replica() {
            self.prepare_replica(replica, stall);
        }
        if self.is_woken.get() {
            self.clients.sasl_receiver.try_iter().for_each(|step| event_loop.frontend().finish_sasl_step(step));
        }
        event_loop.iterate(&self.clock)?;
        if let Some((takeover, replica)) = self.context.takeover.as_ref().zip(event_loop.replica()) {
            takeover.report(replica.io.replica.copy_report(replica.tree()), replica.io.replica.copy_digest());
        }
        self.log_slow_requests(event_loop);
        self.end_phase(Phase::Processing);
        // Queries run after the processing, so that their counters include every request that has had its reply.
        let query = if self.is_woken.take() { self.serve_queries(event_loop) } else { None };
        self.flush_frontend(event_loop);
        self.end_phase(Phase::Output);
        // This must precede `end_iteration`, which resets the frontend's budget.
        let request = heaviest_request(event_loop);
        if event_loop.end_iteration(&self.clock) {
            self.due.raise();
        }
        let now = self.clock.now();
        let long = self.iterations.borrow_mut().end(now, Heaviest { request, query }, thread_time);
        if let Some(long) = long {
            long.log(&executor_name(self.index));
        }
        self.schedule_tick(event_loop, now);
        Ok(now)
    }

    /// Gives the replica what has happened outside its loop since the last iteration.
    fn prepare_replica(&self, replica: &mut ReplicaLoop, stall: Option<Duration>) {
        if let Some(stall) = stall {
            replica.io.discount_stall(stall);
        }
        if let Some(takeover) = &self.context.takeover {
            takeover.deliver(&mut replica.io.inputs);
        }
        if let Some(EnsembleThreads { watchdog, .. }) = self.role.ensemble() {
            if replica.io.inputs.iter().any(|input| matches!(input, Input::Tick)) {
                watchdog.expect_work_on(replica.tree());
            }
            replica.io.set_busy_period(watchdog.begin_iteration());
        }
    }

    fn log_slow_requests(&self, event_loop: &mut EventLoop) {
        let slow = event_loop.take_slow();
        if !slow.is_empty()
            && let Some(state) = self.role.replica()
        {
            state.slow_log.borrow_mut().add(self.clocks(), slow);
        }
    }

    /// Passes on the frontend's audit records, SASL steps and replies, and resumes reading from paused connections.
    fn flush_frontend(&self, event_loop: &mut EventLoop) {
        let (is_locked_out, frontend, sockets) =
            (event_loop.is_locked_out(), event_loop.frontend(), self.clients.sockets());
        if let Some(audit) = &self.context.audit {
            let records = frontend.take_audit();
            if !records.is_empty() {
                audit.write(self.clock.wall(), records);
            }
        }
        self.run_sasl_steps(frontend);
        write_replies(frontend, sockets);
        if !is_locked_out {
            sockets.resume(|conn| self.can_read_from(frontend, conn));
        }
    }

    /// Starts the SASL steps that may block on another thread. Each wakes this executor when it is done.
    fn run_sasl_steps(&self, frontend: &mut Frontend) {
        for step in frontend.take_sasl_steps() {
            let sender = self.clients.sasl_sender.clone();
            let executors = self.executors.clone();
            let index = self.index;
            blocking::run(move || {
                // The executor may have stopped.
                let _ = sender.send(step.run());
                executors.wake(index);
            });
        }
    }

    /// Returns true if the replica leads or follows in an established epoch.
    pub(super) fn is_established(&self) -> bool {
        self.with_replica(|replica| replica.io.replica.status(replica.tree()).role != RoleChange::Looking)
    }

    /// Returns the sessions that the copy of a ZooKeeper ensemble begins with; `None` if the replica copies nothing.
    pub(super) fn copied_sessions(&self) -> Option<BTreeSet<i64>> {
        let sessions = |tree: &Tree| tree.sessions().map(|(id, _)| id.0).collect();
        self.with_replica(|replica| replica.io.replica.is_copying().then(|| sessions(replica.tree())))
    }

    fn with_replica<T>(&self, action: impl FnOnce(&mut ReplicaLoop) -> T) -> T {
        action(self.event_loop.borrow_mut().replica().expect("this worker runs the replica"))
    }

    /// Takes no more requests, so that those in flight can end, and has the replica step down if it leads.
    pub(super) fn begin_stop(&self) {
        self.is_stopping.set(true);
        self.clients.sockets().stop_accepting();
        if let Some(replica) = self.event_loop.borrow_mut().replica() {
            replica.io.inputs.push(Input::StepDown);
            self.executors.stop_clients();
        }
        self.due.raise();
    }

    /// Returns true if the shutdown has begun, and everything in flight has ended: no request undecided, no reply
    /// unsent. The replica also waits for the client executors.
    pub(super) fn has_stopped(&self) -> bool {
        let event_loop = &mut *self.event_loop.borrow_mut();
        let is_idle =
            |replica: &mut ReplicaLoop| self.executors.client_executors_have_stopped() && replica.io.replica.is_idle();
        self.is_stopping.get()
            && event_loop.replica().is_none_or(is_idle)
            && event_loop.frontend().has_answered_all()
            && self.clients.sockets().is_drained()
    }

    /// Takes the log, to be closed after the last iteration.
    pub(super) fn take_log(&self) -> Option<Log> {
        self.with_replica(|replica| replica.io.take_log())
    }

    fn can_read_from(&self, frontend: &Frontend, conn: ConnId) -> bool {
        !self.is_stopping.get() && frontend.accepts_input(conn)
    }

    fn clocks(&self) -> Clocks {
        Clocks { now: self.clock.now(), wall: self.clock.wall() }
    }

    fn end_phase(&self, phase: Phase) {
        self.iterations.borrow_mut().end_phase(phase, self.clock.now());
    }

    fn with_frontend<T>(&self, action: impl FnOnce(&mut Frontend) -> T) -> T {
        action(self.event_loop.borrow_mut().frontend())
    }
}

/// Returns the most expensive work of the frontend and the replica in the current iteration.
fn heaviest_request(event_loop: &mut EventLoop) -> Option<Cause> {
    let of_frontend = event_loop.frontend().budget().heaviest();
    let of_replica = event_loop.replica().and_then(|replica| replica.io.replica.budget().heaviest());
    of_frontend.into_iter().chain(of_replica).max_by_key(|cause| cause.work)
}

/// Starts the thread that writes membership changes to the configuration files. The server can run without it.
fn start_membership_files(context: &ServerContext) -> Option<MembershipFiles> {
    let ensemble = context.ensemble.as_ref()?;
    MembershipFiles::start(&context.live.current().settings, ensemble)
        .inspect_err(|error| error!(%error, "membership changes will not be written to the configuration files"))
        .ok()
}

/// Sends the frontend's output through the sockets.
fn write_replies(frontend: &mut Frontend, sockets: &Sockets) {
    while let Some(output) = frontend.next_output() {
        let conn = output.conn;
        let unsent = sockets.send(conn, output.bytes, output.close);
        if unsent > 0 {
            frontend.unsent(conn, unsent);
        }
    }
    frontend.set_unsent_memory(sockets.output_memory());
}

/// Waits until an iteration is due: `due` is raised, or the replica's `deadline` has come. A deadline later than a tick is
/// left to the tick: a timer of the runtime costs more than a check.
async fn wait_until_due(due: &Signal, deadline: Option<Instant>, now: Instant) {
    match deadline.map(|at| at.since(now)).filter(|wait| *wait < TICK) {
        Some(wait) => _ = race(due.wait(), sleep(wait + TIMER_MARGIN)).await,
        None => due.wait().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executor::race::Either;
    use ringkeeper_runtime::Executor;

    const NOW: Instant = Instant(5_000_000_000);
    /// Longer than any iteration takes; elapses only if a test fails.
    const LONG: Duration = Duration::from_secs(60);

    /// Runs a test on each available runtime.
    fn on_each_runtime<F: Future<Output = ()> + 'static>(test: fn() -> F) {
        for runtime in crate::available::runtimes("the wait for the next iteration") {
            Executor::start(runtime, "test", test).expect("an executor").join().expect("the test passes");
        }
    }

    /// Returns true if `wait_until_due` ends by itself.
    async fn wakes_before_timeout(deadline: Option<Duration>, timeout: Duration) -> bool {
        let due = Signal::default();
        let wait = wait_until_due(&due, deadline.map(|d| NOW.plus(d)), NOW);
        matches!(race(wait, sleep(timeout)).await, Either::Left(()))
    }

    #[test]
    fn log_deadline_wakes_an_idle_executor() {
        on_each_runtime(|| async {
            assert!(wakes_before_timeout(Some(Duration::from_micros(200)), LONG).await);
            assert!(wakes_before_timeout(Some(Duration::ZERO), LONG).await, "an expired deadline wakes it at once");
        });
    }

    #[test]
    fn deadlines_beyond_a_tick_set_no_timer() {
        on_each_runtime(|| async {
            assert!(!wakes_before_timeout(Some(TICK), Duration::from_millis(40)).await);
            assert!(!wakes_before_timeout(None, Duration::from_millis(40)).await);
        });
    }

    #[test]
    fn signal_interrupts_the_wait_for_a_deadline() {
        on_each_runtime(|| async {
            let due = Rc::new(Signal::default());
            let raised = Rc::clone(&due);
            ringkeeper_runtime::spawn_local(async move { raised.raise() }).detach();
            wait_until_due(&due, Some(NOW.plus(TICK - Duration::from_nanos(1))), NOW).await;
            wait_until_due(&due, Some(NOW.plus(Duration::from_micros(10))), NOW).await;
        });
    }
}
