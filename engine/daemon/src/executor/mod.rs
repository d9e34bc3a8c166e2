//! Starts and stops executors. On each, a `Worker` drives the iterations of a [`ringkeeper_event_loop::EventLoop`].

mod assigned_ports;
mod background_listen;
mod client_executors;
mod client_port;
mod context;
mod fatal;
mod frontend_status;
pub(crate) mod hooks;
mod lifecycle;
mod link_events;
mod peer_clocks;
mod peer_links;
mod placement;
mod queries;
mod race;
mod recovery;
mod runtime;
mod server_status;
mod slow_log;
mod start_progress;
mod start_report;
mod state_report;
mod stop_request;
mod watchdog;
mod worker;

pub(crate) use client_port::ClientPort;
pub(crate) use context::ServerContext;
pub(crate) use peer_clocks::TOLERATED_SKEW_MS;
pub(crate) use placement::Placement;
pub(crate) use queries::{AdminCommand, Executors, Lane, Reader, View};
pub(crate) use runtime::choose;
pub use runtime::probe_uring_error;
pub(crate) use start_progress::StartProgress;

use crate::error::ServerFailed;
use crate::storage::StorageSettings;
use client_executors::ClientExecutors;
use fatal::{abort_on_panic, halt};
use lifecycle::{confirm_stop, notify_ready, tick_until_stopped, wait_until_established};
use peer_links::{PeerPlan, Peers};
use race::{Either, race};
use recovery::{RecoveredServer, recover_server};
use ringkeeper_core::frontend::FrontendConfig;
use ringkeeper_core::replica::ReplicaConfig;
use ringkeeper_event_loop::{ClientLoop, Clock as _, EventLoop, Halted, REPLICA, TICK};
use ringkeeper_host::clock::Clock;
use ringkeeper_net::links::{Admission, LinkSasl, LinksConfig};
use ringkeeper_net::{Listening, SocketsConfig};
use ringkeeper_runtime::{Executor, Runtime, Task, spawn_local};
use std::rc::Rc;
use std::sync::Arc;
use stop_request::StopRequest;
use tracing::info;
use watchdog::WatchdogThread;
use worker::Worker;

/// Parameters of a server.
pub(crate) struct Plan {
    /// Runtime of its executors.
    pub(crate) runtime: Runtime,
    pub(crate) placement: Placement,
    pub(crate) replica: ReplicaConfig,
    pub(crate) frontend: FrontendConfig,
    pub(crate) sockets: SocketsConfig,
    pub(crate) storage: StorageSettings,
    pub(crate) context: Arc<ServerContext>,
    pub(crate) listeners: Vec<Listening>,
    /// Links to the other servers; `None` for a standalone server.
    pub(crate) links: Option<LinksConfig>,
    /// SASL authentication on these links; `None` if they have none.
    pub(crate) peer_sasl: Option<LinkSasl>,
    /// Rules that decide which peers may connect as servers.
    pub(crate) admission: Option<Admission>,
    /// Handles to all executors, whose number follows from `client.cores`.
    pub(crate) executors: Executors,
    /// Connections that the replica's executor takes before the client executors get any.
    pub(crate) replica_connections: usize,
}

/// Runs a server until it is asked to stop. Installs process-wide signal handlers and a panic hook that aborts. A fatal
/// error of the running server exits the process instead of returning.
pub(crate) fn run(plan: Plan) -> Result<(), ServerFailed> {
    let stop = StopRequest::install().map_err(failed("signal handlers"))?;
    state_report::start(plan.executors.clone()).map_err(failed("signal handlers"))?;
    abort_on_panic();
    let executor = spawn(plan.runtime, "replica", move || serve(plan, stop))?;
    executor.join().map_err(|error| ServerFailed::Executor(error.to_string()))?
}

/// Returns a function that converts an I/O error into the failure to start `what`.
fn failed(what: &'static str) -> impl FnOnce(std::io::Error) -> ServerFailed {
    move |source| ServerFailed::Start { what, source }
}

/// Runs the replica's executor. It also accepts all clients and serves the first ones.
async fn serve(plan: Plan, stop: StopRequest) -> Result<(), ServerFailed> {
    let clock = Clock::start();
    let heartbeat = plan.replica.timing.heartbeat;
    let uses_observer_master = plan.replica.uses_observer_master;
    let copies_zookeeper = plan.replica.copies;
    let RecoveredServer { replica, queues, listeners, addresses, awaited_peers, trust } =
        recover_server(plan.storage, plan.replica, plan.listeners, &plan.context, &plan.executors, clock).await?;
    let client_loop = |index| ClientLoop::new(&queues, index, plan.frontend.clone());
    let loops: Vec<ClientLoop> = (1..=plan.executors.client_executor_count()).map(client_loop).collect();

    // The links start before the worker, which takes the replica's end of them.
    let due = Rc::default();
    let start_links = |config: LinksConfig| {
        let (id, context) = (config.local_id, Arc::clone(&plan.context));
        let (sasl, admission) = (plan.peer_sasl, plan.admission);
        let peers =
            PeerPlan { config, sasl, admission, context, uses_observer_master, awaited_peers, addresses, trust };
        let peers = Peers::new(peers, Rc::clone(&due))?;
        let watchdog = WatchdogThread::start(id, heartbeat, peers.heartbeats(), clock)?;
        spawn_local(peers.clone().run()).detach();
        Ok((peers, watchdog))
    };
    let with_watchdog = plan.links.map(start_links).transpose().map_err(failed("peer connections"))?;
    let links = with_watchdog.as_ref().map(|(peers, _)| peers.clone());
    let (event_loop, executors) = (EventLoop::of_replica(replica, &queues, plan.frontend), plan.executors.clone());
    let worker = Worker::for_replica(event_loop, with_watchdog, due, executors, Arc::clone(&plan.context), clock);
    let sockets = worker.open_sockets(plan.sockets.clone()).map_err(failed("an epoll set"))?;
    if let Some(takeover) = &plan.context.takeover {
        Arc::clone(takeover)
            .start(plan.executors.clone(), worker.copied_sessions())
            .map_err(failed("the thread that replicates from the ZooKeeper ensemble"))?;
    }

    // The replica must already run to establish the epoch that clients wait for.
    let iterations = spawn_local(Rc::clone(&worker).run());
    let tasks = vec![
        spawn_local(Rc::clone(&worker).watch_log()),
        spawn_local(Rc::clone(&worker).watch_wake_ups()),
        spawn_local(Rc::clone(&sockets).run()),
    ];
    let serving = async {
        // Clients of a standalone server wait in the listening socket. Any other server accepts them at once, holds
        // them until there is a leader, and disconnects them after a timeout.
        let is_standalone = links.is_none() && !copies_zookeeper;
        if is_standalone && !wait_until_established(&stop, &worker).await {
            return Ok(Vec::new());
        }
        let clients = ClientExecutors {
            runtime: plan.runtime,
            placement: plan.placement,
            sockets: plan.sockets,
            executors: plan.executors,
            context: plan.context,
            links: links.as_ref().map(Peers::heartbeats),
            clock,
        };
        let (client_executors, handovers): (Vec<_>, _) = clients.start(loops)?.into_iter().unzip();
        sockets.accept_from(listeners, plan.replica_connections, handovers).map_err(failed("the listening sockets"))?;
        clients.context.progress.mark_started(sockets.handover());
        // This thread is pinned last, because the threads that it starts would inherit its CPU.
        clients.placement.apply(REPLICA);
        info!(client_executors = client_executors.len(), "serving");
        notify_ready();
        tick_until_stopped(|| confirm_stop(&stop), &worker).await;
        Ok::<_, ServerFailed>(client_executors)
    };
    match race(iterations, serving).await {
        Either::Left(Halted(reason)) => halt(&reason),
        Either::Right(clients) => shut_down(&worker, clients?, links, tasks, clock).await,
    }
}

/// Stops what still runs after the replica's last iteration. The log is closed last, when no task can use it any more.
async fn shut_down(
    worker: &Worker,
    clients: Vec<Executor<()>>,
    links: Option<Peers>,
    tasks: Vec<Task<()>>,
    clock: Clock,
) -> Result<(), ServerFailed> {
    for executor in clients {
        // These have ended already, or their grace period ends together with the replica's.
        executor.join().map_err(|error| ServerFailed::Executor(error.to_string()))?;
    }
    if let Some(links) = links {
        links.stop();
    }
    for task in tasks {
        task.cancel().await;
    }
    let log = worker.take_log().expect("the log is closed once");
    log.close(|| clock.now()).await?;
    info!("stopped");
    Ok(())
}

/// Starts an executor on a thread of its own.
fn spawn<T: Send + 'static, F: Future<Output = T> + 'static>(
    runtime: Runtime,
    name: &str,
    main: impl FnOnce() -> F + Send + 'static,
) -> Result<Executor<T>, ServerFailed> {
    Executor::start(runtime, name, main).map_err(|error| ServerFailed::Executor(error.to_string()))
}

/// Runs a task that is not a server on a new epoll executor, and waits for its result.
///
/// # Errors
/// If the executor cannot be started or joined.
pub fn run_to_completion<T: Send + 'static, F: Future<Output = T> + 'static>(
    name: &str,
    main: impl FnOnce() -> F + Send + 'static,
) -> Result<T, ServerFailed> {
    spawn(Runtime::Epoll, name, main)?.join().map_err(|error| ServerFailed::Executor(error.to_string()))
}
