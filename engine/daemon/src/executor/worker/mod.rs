//! Runs an executor: its event loop, the sockets that it reads and writes, and the time of its next iteration. Serves
//! the executor that does all (`client.cores=0`), that of the replica, and those of clients.

mod four_letter;
pub(super) mod iterations;
mod tick;

use super::context::ServerContext;
use super::frontend_status::FrontendStatus;
use super::link_executor::LinkExecutor;
use super::queries::{AdminCommand, Executors, StatusPart, StatusQuery, View};
use super::watchdog::WatchdogThread;
use super::{Either, TICK, until_first};
use crate::executor::slow_log::SlowLog;
use crate::membership_files::MembershipFiles;
use crate::reload::{Follower, LimitWarnings};
use crate::sasl::{LoginFailures, blocking};
use iterations::{Heaviest, Iterations, Phase};
use ringkeeper_core::frontend::{FinishedSaslStep, Frontend};
use ringkeeper_core::ids::{ConnId, Instant};
use ringkeeper_core::replica::Input;
use ringkeeper_core::tree::Tree;
use ringkeeper_core::work::{self, Work};
use ringkeeper_host::clock::{Clock, thread_time};
use ringkeeper_net::links::Heartbeats;
use ringkeeper_net::{Frames, Service, Signal, Sockets, SocketsConfig};
use ringkeeper_node::{Clock as _, EventLoop, Halted, PeerLinks, REPLICA, restore_time};
use ringkeeper_runtime::{sleep, spawn_local, yield_to_io};
use ringkeeper_status::{Clocks, ExecutorLoad, Reset};
use ringkeeper_txnlog::Log;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// Price of copying the counters and histograms of an executor.
const STATUS_QUERY: Work = 20_000;

/// An executor at work.
pub(super) struct Worker {
    /// Number of the executor: [`REPLICA`], or that of a client loop.
    number: usize,
    event_loop: RefCell<EventLoop>,
    executors: Executors,
    clock: Clock,
    /// Raised when input has arrived: an iteration is due.
    due: Rc<Signal>,
    /// Set if this executor has clients.
    sockets: OnceCell<Rc<Sockets>>,
    status: Arc<ServerContext>,
    live: Follower,
    warnings: LimitWarnings,
    login_failures: RefCell<LoginFailures>,
    /// Returns the steps of logins that have run on another thread.
    sasl_steps: (Sender<FinishedSaslStep>, Receiver<FinishedSaslStep>),
    slow: RefCell<SlowLog>,
    iterations: RefCell<Iterations>,
    /// True if another executor or a status query has woken this one.
    is_woken: Cell<bool>,
    /// Set if there are links to other servers.
    watchdog: OnceCell<WatchdogThread>,
    /// Set on a client executor if there are links to other servers.
    links: OnceCell<Heartbeats>,
    /// True if their sockets have not been checked in this pass over those of the clients.
    are_links_unchecked: Cell<bool>,
    /// Set on the replica's executor if the links have their own.
    link_executor: OnceCell<Arc<LinkExecutor>>,
    /// Set if there are links to other servers.
    membership_files: OnceCell<MembershipFiles>,
    /// True once the server is about to stop: no more requests are taken.
    is_stopping: Cell<bool>,
    /// Reference for tasks that outlive a call.
    this: Weak<Worker>,
}

impl Worker {
    pub(super) fn new(
        number: usize,
        event_loop: EventLoop,
        executors: Executors,
        status: Arc<ServerContext>,
        clock: Clock,
    ) -> Rc<Worker> {
        Rc::new_cyclic(|this| Worker {
            number,
            event_loop: RefCell::new(event_loop),
            executors,
            clock,
            due: Rc::default(),
            sockets: OnceCell::new(),
            live: Follower::new(Arc::clone(&status.live)),
            status,
            warnings: LimitWarnings::default(),
            login_failures: RefCell::default(),
            sasl_steps: channel(),
            slow: RefCell::default(),
            iterations: RefCell::default(),
            is_woken: Cell::new(false),
            watchdog: OnceCell::new(),
            links: OnceCell::new(),
            are_links_unchecked: Cell::new(false),
            link_executor: OnceCell::new(),
            membership_files: OnceCell::new(),
            is_stopping: Cell::new(false),
            this: this.clone(),
        })
    }

    /// Opens this executor for clients, and reads their sockets from now on. [`Sockets::accept_from`] accepts the connections.
    pub(super) fn open_sockets(self: &Rc<Self>, config: SocketsConfig) -> io::Result<Rc<Sockets>> {
        let sockets = Sockets::new(config, Rc::clone(self) as Rc<dyn Service>)?;
        assert!(self.sockets.set(Rc::clone(&sockets)).is_ok(), "sockets are opened once");
        Ok(sockets)
    }

    /// Runs iterations for ever; returns only when the process must end.
    pub(super) async fn run(self: Rc<Self>) -> Halted {
        loop {
            // The replica stalls with its links, as on one thread. So the watchdog sends heartbeats, and no peer is declared
            // failed for messages that nobody has read.
            while self.link_executor.get().is_some_and(|links| links.is_stalled(self.clock.now())) {
                sleep(Duration::from_millis(1)).await;
            }
            let ended_at = match self.iterate() {
                Ok(at) => at,
                Err(halted) => return halted,
            };
            if self.due.is_raised() {
                // Work is left over. Peers and other clients are read before it continues.
                yield_to_io().await;
            }
            let deadline = self.event_loop.borrow_mut().replica().and_then(|replica| replica.io.log_deadline());
            until_due(&self.due, deadline, ended_at).await;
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
    pub(super) async fn watch_others(self: Rc<Self>) {
        loop {
            self.executors.woken(self.number).await;
            self.is_woken.set(true);
            self.due.raise();
        }
    }

    /// Runs an iteration, and returns the time of its end. Replies are sent after the log's writes have begun, so that
    /// both go on at once.
    fn iterate(&self) -> Result<Instant, Halted> {
        let event_loop = &mut *self.event_loop.borrow_mut();
        let stall = self.iterations.borrow_mut().begin(self.clock.now());
        if let Some((stall, replica)) = stall.zip(event_loop.replica()) {
            replica.io.discount_stall(stall);
        }
        let copied = self.status.takeover.as_ref().zip(event_loop.replica());
        if let Some((takeover, replica)) = copied {
            takeover.deliver(&mut replica.io.inputs);
        }
        if let Some((watchdog, replica)) = self.watchdog.get().zip(event_loop.replica()) {
            let is_tick = replica.io.inputs.iter().any(|input| matches!(input, Input::Tick));
            if is_tick && let Some(time) = restore_time(&replica.tree()) {
                watchdog.allow(time);
            }
            replica.io.set_busy_period(watchdog.begin_iteration());
        }
        if let Some(frontend) = event_loop.frontend().filter(|_| self.is_woken.get()) {
            self.sasl_steps.1.try_iter().for_each(|step| frontend.finish_sasl_step(step));
        }
        event_loop.iterate(&self.clock)?;
        if let Some((takeover, replica)) = self.status.takeover.as_ref().zip(event_loop.replica()) {
            takeover.report(replica.io.replica.copy_report(&replica.tree()), replica.io.replica.copy_digest());
        }
        let slow = event_loop.take_slow();
        if !slow.is_empty() {
            self.slow.borrow_mut().add(self.clocks(), slow);
        }
        // Queries are answered after the iteration: by now it has counted all that other executors reported before they
        // replied to clients.
        self.end_phase(Phase::Processing);
        let query = if self.is_woken.take() { self.serve_queries(event_loop) } else { None };
        if let (Some(sockets), Some(frontend)) = (self.sockets.get(), event_loop.frontend()) {
            if let Some(audit) = &self.status.audit {
                let records = frontend.take_audit();
                if !records.is_empty() {
                    audit.write(self.clock.wall(), records);
                }
            }
            self.run_sasl_steps(frontend);
            write_replies(frontend, sockets);
            sockets.resume(|conn| self.accepts(frontend, conn));
        }
        self.end_phase(Phase::Output);
        // The end of the iteration renews the frontend's budget.
        let of_frontend = event_loop.frontend().and_then(|frontend| frontend.budget().heaviest());
        let of_replica = event_loop.replica().and_then(|replica| replica.io.replica.budget().heaviest());
        let request = of_frontend.into_iter().chain(of_replica).max_by_key(|cause| cause.work);
        if event_loop.end_iteration(&self.clock)? {
            self.due.raise();
        }
        let now = self.clock.now();
        let long = self.iterations.borrow_mut().end(now, Heaviest { request, query }, thread_time);
        if let Some(long) = long {
            long.log(&self.name());
        }
        Ok(now)
    }

    fn run_sasl_steps(&self, frontend: &mut Frontend) {
        for step in frontend.take_sasl_steps() {
            let (finished, executors, number) = (self.sasl_steps.0.clone(), self.executors.clone(), self.number);
            blocking::run(move || {
                // The executor may have stopped.
                let _ = finished.send(step.run());
                executors.wake(number);
            });
        }
    }

    /// Returns the signal that makes an iteration due.
    pub(super) fn due(&self) -> Rc<Signal> {
        Rc::clone(&self.due)
    }

    /// Gives the replica its links to the other servers.
    pub(super) fn link(
        &self,
        peers: Box<dyn PeerLinks>,
        watchdog: WatchdogThread,
        executor: Option<Arc<LinkExecutor>>,
    ) {
        assert!(self.watchdog.set(watchdog).is_ok(), "links are made once");
        if let Some(executor) = executor {
            self.link_executor.get_or_init(|| executor);
        }
        if let Some(ensemble) = &self.status.ensemble {
            match MembershipFiles::start(&self.status.live.current().settings, ensemble) {
                Ok(files) => assert!(self.membership_files.set(files).is_ok(), "links are made once"),
                Err(error) => {
                    error!(%error, "membership changes will not be written to the configuration files")
                }
            }
        }
        self.with_replica(|replica| replica.io.link(peers));
    }

    /// Lets this client executor see whether the links to the other servers have unread input.
    pub(super) fn watch_links(&self, links: Heartbeats) {
        self.links.get_or_init(|| links);
    }

    /// Returns true if the replica takes requests.
    pub(super) fn is_serving(&self) -> bool {
        self.with_replica(|replica| replica.io.replica.status(&replica.tree()).serving)
    }

    /// Returns the sessions that the copy of a ZooKeeper ensemble begins with; `None` if the replica copies nothing.
    pub(super) fn copied_sessions(&self) -> Option<BTreeSet<i64>> {
        let sessions = |tree: &Tree| tree.sessions().map(|(id, _)| id.0).collect();
        self.with_replica(|replica| replica.io.replica.is_copying().then(|| sessions(&replica.tree())))
    }

    fn with_replica<T>(&self, what: impl FnOnce(&mut ringkeeper_node::ReplicaLoop) -> T) -> T {
        what(self.event_loop.borrow_mut().replica().expect("it is on this executor"))
    }

    /// Takes no more requests, so that those in flight can end, and has the replica step down if it leads.
    pub(super) fn begin_stop(&self) {
        self.is_stopping.set(true);
        if let Some(sockets) = self.sockets.get() {
            sockets.stop_accepting();
        }
        if let Some(replica) = self.event_loop.borrow_mut().replica() {
            replica.io.inputs.push(Input::StepDown);
        }
        self.due.raise();
    }

    /// Returns true if everything in flight has ended: no request undecided, no reply unsent. The replica also waits for the
    /// client executors.
    pub(super) fn has_stopped(&self) -> bool {
        let idle = match &*self.event_loop.borrow() {
            EventLoop::Clients(clients) => clients.frontend.stats().outstanding == 0,
            EventLoop::Whole(replica, _) | EventLoop::Replica(replica) => {
                self.executors.clients_have_stopped() && replica.io.replica.is_idle()
            }
        };
        self.is_stopping.get() && idle && self.sockets.get().is_none_or(|sockets| sockets.is_drained())
    }

    /// Takes the log, to be closed after the last iteration.
    pub(super) fn take_log(&self) -> Option<Log> {
        self.with_replica(|replica| replica.io.take_log())
    }

    fn accepts(&self, frontend: &Frontend, conn: ConnId) -> bool {
        !self.is_stopping.get() && frontend.accepts_input(conn)
    }

    fn clocks(&self) -> Clocks {
        Clocks { now: self.clock.now(), wall: self.clock.wall() }
    }

    /// Runs waiting queries within their budget, and returns the name of the most expensive one.
    fn serve_queries(&self, event_loop: &mut EventLoop) -> Option<&'static str> {
        let view = &mut View { event_loop, clocks: self.clocks(), is_stopping: self.is_stopping.get() };
        let served = self.executors.serve(self.number, view, |view, query| self.answer_query(view.event_loop, query));
        if served.has_more {
            self.is_woken.set(true);
            self.due.raise();
        }
        self.end_phase(Phase::Queries);
        served.heaviest
    }

    /// Does the command of the query, and answers with the counters of this executor. Returns the work.
    // The facts would take 50 KB of the stack in every iteration.
    #[inline(never)]
    fn answer_query(&self, event_loop: &mut EventLoop, query: &StatusQuery) -> Work {
        let (mut facts, mut work) = (Vec::new(), STATUS_QUERY);
        if let Some(frontend) = event_loop.frontend() {
            // The counters of connections are reset in slices, before this query.
            if query.command == Some(AdminCommand::Reset(Reset::Server)) {
                frontend.reset_stats();
            }
            let mut clients = FrontendStatus::of(event_loop.reading().0, query.needs, self.clock.now());
            clients.is_stopping = self.is_stopping.get();
            clients.sockets = self.sockets.get().map(|sockets| sockets.stats()).unwrap_or_default();
            if self.number != REPLICA && query.needs.metrics {
                clients.executors.push(self.load());
            }
            work += clients.work();
            facts.push(StatusPart::Clients(Box::new(clients)));
        }
        if let Some(replica) = event_loop.replica() {
            match query.command {
                Some(AdminCommand::Reset(Reset::Server)) => self.status.reset_measures(&mut replica.io),
                Some(AdminCommand::TakeSnapshot) => replica.io.request_snapshot(),
                Some(AdminCommand::Reset(Reset::Connections)) | None => {}
            }
            let readings = self.clock.readings();
            let mut server = self.status.of_replica(&replica.io, &replica.tree(), query.needs, readings);
            if query.needs.metrics {
                server.measures.executors.push(self.load());
                server.measures.executors.extend(self.link_executor.get().and_then(|links| links.load()));
            }
            if query.needs.paths {
                server.clients.slow = self.slow.borrow().entries();
                work += work::bytes(server.clients.slow.iter().flat_map(|slow| &slow.path).map(String::len).sum());
            }
            facts.push(StatusPart::Replica(Box::new(server)));
        }
        query.answer(facts);
        work
    }

    /// Returns the name of this executor in logs and metrics.
    fn name(&self) -> String {
        if self.number == REPLICA { "replica".to_owned() } else { format!("client-{}", self.number - 1) }
    }

    fn load(&self) -> ExecutorLoad {
        self.iterations.borrow().load(self.name())
    }

    fn end_phase(&self, phase: Phase) {
        self.iterations.borrow_mut().end_phase(phase, self.clock.now());
    }

    fn with_frontend<T>(&self, what: impl FnOnce(&mut Frontend) -> T) -> T {
        what(self.event_loop.borrow_mut().frontend().expect("sockets are where clients are"))
    }
}

/// Passes received frames to the frontend. Replies are sent at the end of the iteration.
impl Service for Worker {
    fn opened(&self, peer: SocketAddr) -> ConnId {
        self.with_frontend(|frontend| frontend.open(self.clock.now(), peer))
    }

    fn opened_internal(&self) -> ConnId {
        self.with_frontend(|frontend| frontend.open_own(self.clock.now()))
    }

    fn secured(&self, conn: ConnId, certificate: Option<&[u8]>) {
        let identities = self.status.certificate_names.identities(certificate);
        self.with_frontend(|frontend| frontend.secured(conn, identities));
    }

    /// Returns true if an iteration is due, which may bring commits: clients are read after it. So a client that has
    /// heard of a write at another server can read it here, if the commit arrived before the request.
    fn has_pending_updates(&self) -> bool {
        self.are_links_unchecked.set(self.links.get().is_some());
        self.watchdog.get().is_some() && self.due.is_raised()
    }

    fn receive(&self, conn: ConnId, frames: &mut Frames<'_>) {
        let event_loop = &mut *self.event_loop.borrow_mut();
        let now = self.clock.now();
        self.iterations.borrow_mut().reading(now);
        let mut next = frames.next();
        if let EventLoop::Clients(clients) = event_loop
            && next.as_deref().is_some_and(Frontend::may_hold)
            && self.are_links_unchecked.take()
            && self.links.get().is_some_and(Heartbeats::has_unread_input)
        {
            clients.await_link_input();
        }
        let (frontend, tree) = event_loop.reading();
        while let Some(frame) = next {
            frontend.receive_shareable(now, conn, frame, &tree);
            if !self.accepts(frontend, conn) {
                break;
            }
            next = frames.next();
        }
        self.due.raise();
    }

    fn accepts_input(&self, conn: ConnId) -> bool {
        self.with_frontend(|frontend| self.accepts(frontend, conn))
    }

    fn word(&self, conn: ConnId, word: [u8; 4], rest: &[u8]) {
        let mask = rest.first_chunk::<8>().map_or(0, |mask| u64::from_be_bytes(*mask));
        let this = self.this.upgrade().expect("the executor holds it while sockets are read");
        spawn_local(this.answer_word(conn, word, mask)).detach();
    }

    fn heard(&self, conn: ConnId) {
        self.with_frontend(|frontend| frontend.heard(conn));
    }

    fn unsent(&self, conn: ConnId, bytes: usize) {
        self.with_frontend(|frontend| frontend.unsent(conn, bytes));
        self.due.raise();
    }

    fn gone(&self, conn: ConnId) {
        self.with_frontend(|frontend| frontend.gone(self.clock.now(), conn));
        self.due.raise();
    }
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

/// Waits until an iteration is due: `due` is raised, or the log's `deadline` has come. A deadline later than a tick is
/// left to the tick: a timer of the runtime costs more than a check.
async fn until_due(due: &Signal, deadline: Option<Instant>, now: Instant) {
    match deadline.map(|at| at.since(now)).filter(|wait| *wait < TICK) {
        // The timer may end a little early; an iteration before the deadline would do nothing and wait again.
        Some(wait) => match until_first(due.wait(), sleep(wait + Duration::from_micros(1))).await {
            Either::Left(()) | Either::Right(()) => {}
        },
        None => due.wait().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringkeeper_runtime::Executor;

    const NOW: Instant = Instant(5_000_000_000);
    /// Longer than any iteration takes; elapses only if a test fails.
    const LONG: Duration = Duration::from_secs(60);

    /// Runs a test on either runtime.
    fn on_both<F: Future<Output = ()> + 'static>(test: fn() -> F) {
        for runtime in crate::available::runtimes("the wait for the next iteration") {
            Executor::start(runtime, "test", test).expect("an executor").join().expect("the test passes");
        }
    }

    /// Returns true if `until_due` ends by itself.
    async fn ends(deadline: Option<Duration>, timeout: Duration) -> bool {
        let due = Signal::default();
        let wait = until_due(&due, deadline.map(|d| NOW.plus(d)), NOW);
        matches!(until_first(wait, sleep(timeout)).await, Either::Left(()))
    }

    #[test]
    fn log_deadline_wakes_an_idle_executor() {
        on_both(|| async {
            assert!(ends(Some(Duration::from_micros(200)), LONG).await);
            assert!(ends(Some(Duration::ZERO), LONG).await, "what is overdue is due");
        });
    }

    #[test]
    fn deadlines_beyond_a_tick_set_no_timer() {
        on_both(|| async {
            assert!(!ends(Some(TICK), Duration::from_millis(40)).await);
            assert!(!ends(None, Duration::from_millis(40)).await);
        });
    }

    #[test]
    fn signal_interrupts_the_wait_for_a_deadline() {
        on_both(|| async {
            let due = Rc::new(Signal::default());
            let raised = Rc::clone(&due);
            ringkeeper_runtime::spawn_local(async move { raised.raise() }).detach();
            until_due(&due, Some(NOW.plus(TICK - Duration::from_nanos(1))), NOW).await;
            until_due(&due, Some(NOW.plus(Duration::from_micros(10))), NOW).await;
        });
    }
}
