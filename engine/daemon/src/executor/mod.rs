//! Starts and stops executors. On each, a `Worker` drives the iterations of a [`ringkeeper_node::EventLoop`].

mod client_executors;
mod context;
mod frontend_status;
pub(crate) mod hooks;
mod lifecycle;
mod link_executor;
mod own_ports;
mod peer_clocks;
mod peer_links;
mod placement;
mod queries;
mod race;
mod runtime;
mod slow_log;
mod start_progress;
mod start_report;
mod state_report;
mod watchdog;
mod worker;

pub(crate) use context::ServerContext;
pub(crate) use own_ports::ClientPort;
pub(crate) use peer_clocks::TOLERATED_MS;
pub use placement::DEDICATED_CORES;
pub(crate) use placement::Placement;
pub(crate) use queries::{AdminCommand, Executors, Lane, Reader, View};
pub(crate) use runtime::choose;
pub use runtime::uring_refusal;
pub(crate) use start_progress::Progress;

use crate::directory::addresses::Addresses;
use crate::error::ServerFailed;
use crate::storage::{self, StorageSettings};
use client_executors::ClientExecutors;
use lifecycle::{StopRequest, notify_ready, tick_until_stopped, wait_until_established};
use link_executor::{LinkPlacement, RunningLinks};
use peer_links::PeerPlan;
use race::{Either, race};
use ringkeeper_config::exit::Status;
use ringkeeper_core::frontend::{Frontend, FrontendConfig};
use ringkeeper_core::ids::Epochs;
use ringkeeper_core::replica::{Replica, ReplicaConfig};
use ringkeeper_core::voters::ServerSet;
use ringkeeper_host::clock::Clock;
use ringkeeper_net::links::{Admission, LinkSasl, LinksConfig};
use ringkeeper_net::{Listening, SocketsConfig};
use ringkeeper_node::{ClientLoop, Clock as _, Halted, Queues, REPLICA, ReplicaLoop};
use ringkeeper_runtime::{Executor, Runtime, Task, spawn_local};
use ringkeeper_status::Loaded;
use start_report::StartReport;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use worker::Worker;

/// Time between ticks.
const TICK: Duration = Duration::from_millis(20);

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
}

/// Runs a server until it is asked to stop.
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

/// Runs the replica's executor. Without client executors it also has all clients.
async fn serve(plan: Plan, stop: StopRequest) -> Result<(), ServerFailed> {
    let clock = Clock::start();
    let heartbeat = plan.replica.timing.heartbeat;
    let uses_observer_master = plan.replica.uses_observer_master;
    let copies_zookeeper = plan.replica.copies;
    let RecoveredServer { replica, queues, listeners, addresses, awaited_peers } =
        recover_server(plan.storage, plan.replica, plan.listeners, &plan.context, &plan.executors, clock).await?;
    let limits = plan.frontend.limits.share(plan.executors.client_count().into());
    let config = FrontendConfig { limits, ..plan.frontend };
    let client_loop = |index| ClientLoop::new(&replica, index, config.clone());
    let loops: Vec<ClientLoop> = (0..plan.executors.client_count()).map(client_loop).collect();
    let frontend = loops.is_empty().then(|| Frontend::new(config));

    // The links start before the worker, which takes the replica's end of them.
    let due = Rc::default();
    let links = plan.links.map(|config| {
        let context = Arc::clone(&plan.context);
        let sasl = plan.peer_sasl;
        let admission = plan.admission;
        let peers = PeerPlan { config, sasl, admission, context, uses_observer_master, awaited_peers, addresses };
        let placement = plan.placement.has_link_executor.then(|| LinkPlacement {
            runtime: plan.runtime,
            placement: plan.placement.clone(),
            index: 1 + usize::from(plan.executors.client_count()),
            queues,
        });
        RunningLinks::start(peers, placement, &due, heartbeat, clock)
    });
    let (links, replica_links) = links.transpose()?.unzip();
    let executors = plan.executors.clone();
    let worker =
        Worker::for_replica(replica, frontend, replica_links, due, executors, Arc::clone(&plan.context), clock);
    let sockets = loops.is_empty().then(|| worker.open_sockets(plan.sockets.clone())).transpose();
    let sockets = sockets.map_err(failed("an epoll set"))?;
    if let Some(takeover) = &plan.context.takeover {
        Arc::clone(takeover)
            .start(plan.executors.clone(), worker.copied_sessions())
            .map_err(failed("the thread that replicates from the ZooKeeper ensemble"))?;
    }

    // The replica must already run to establish the epoch that clients wait for.
    let iterations = spawn_local(Rc::clone(&worker).run());
    let mut tasks = vec![spawn_local(Rc::clone(&worker).watch_log()), spawn_local(Rc::clone(&worker).watch_wake_ups())];
    tasks.extend(sockets.as_ref().map(|sockets| spawn_local(Rc::clone(sockets).run())));
    let serving = async {
        if !wait_until_established(&stop, links.is_some() || copies_zookeeper, &worker).await {
            return Ok(Vec::new());
        }
        let clients = ClientExecutors {
            runtime: plan.runtime,
            placement: plan.placement,
            sockets: plan.sockets,
            executors: plan.executors,
            context: plan.context,
            links: links.as_ref().map(RunningLinks::heartbeats),
            stop: stop.clone(),
            clock,
        };
        let started = clients.accept_clients(sockets.as_ref(), loops, listeners)?;
        // This thread is pinned last, because the threads that it starts would inherit its CPU.
        clients.placement.apply(REPLICA);
        info!(client_executors = started.len(), "serving");
        notify_ready();
        tick_until_stopped(stop, &worker).await;
        Ok::<_, ServerFailed>(started)
    };
    match race(iterations, serving).await {
        Either::Left(Halted(reason)) => halt(&reason),
        Either::Right(clients) => shut_down(&worker, clients?, links, tasks, clock).await,
    }
}

/// Result of [`recover_server`].
struct RecoveredServer {
    replica: ReplicaLoop,
    queues: Arc<Queues>,
    /// The client listeners, with the connections that have arrived meanwhile.
    listeners: Vec<Listening>,
    addresses: Option<Addresses>,
    /// Peers that must not be dialled at first.
    awaited_peers: ServerSet,
}

/// Loads the stored state, and creates the replica's loop from it. A thread reports the progress meanwhile.
async fn recover_server(
    settings: StorageSettings,
    config: ReplicaConfig,
    listeners: Vec<Listening>,
    context: &Arc<ServerContext>,
    executors: &Executors,
    clock: Clock,
) -> Result<RecoveredServer, ServerFailed> {
    let advice = settings.advice();
    let began_at = Instant::now();
    let report = StartReport::begin(settings.progress(), Arc::clone(context), listeners);
    let report = report.map_err(failed("the thread that reports the start"))?;
    let recovered = storage::recover(settings, clock).await;
    let (mut recovered, log) = recovered.map_err(|error| match error.is_corruption() {
        true => ServerFailed::Damaged { error, advice },
        false => ServerFailed::Storage(error),
    })?;
    context.live.set_loaded(Loaded::of(&recovered, began_at.elapsed()));

    let mut replica = recovered.replica(config);
    if let Some(ensemble) = replica.would_leave() {
        log.close(|| clock.now()).await?;
        return Err(ServerFailed::WouldLeave { ensemble });
    }
    let addresses = context.ensemble.as_ref().and_then(|ensemble| Addresses::new(&context.data.dir, ensemble));
    let awaited_peers = addresses.as_ref().map(|addresses| check_address(addresses, &mut replica, recovered.epochs));
    let queues = {
        let executors = executors.clone();
        Queues::new(executors.client_count(), move |executor| executors.wake(executor))
    };
    let replica = ReplicaLoop::new(replica, recovered.tree, log, Arc::clone(&queues));
    let listeners = report.end();
    Ok(RecoveredServer { replica, queues, listeners, addresses, awaited_peers: awaited_peers.unwrap_or_default() })
}

/// Stops what still runs after the replica's last iteration. The log is closed last, when no task can use it any more.
async fn shut_down(
    worker: &Worker,
    clients: Vec<Executor<()>>,
    links: Option<RunningLinks>,
    tasks: Vec<Task<()>>,
    clock: Clock,
) -> Result<(), ServerFailed> {
    for executor in clients {
        // These have ended already, or their grace period ends together with the replica's.
        executor.join().map_err(|error| ServerFailed::Executor(error.to_string()))?;
    }
    if let Some(links) = links {
        links.stop()?;
    }
    for task in tasks {
        task.cancel().await;
    }
    let log = worker.take_log().expect("the log is closed once");
    log.close(|| clock.now()).await?;
    info!("stopped");
    Ok(())
}

/// Compares the configured addresses with the recorded ones, and records them unless the ensemble must accept them
/// first. Returns the peers that this server must not dial.
fn check_address(addresses: &Addresses, replica: &mut Replica, epochs: Epochs) -> ServerSet {
    addresses.check(replica);
    if epochs.shared && addresses.have_changed() || !replica.is_at_home() {
        warn!(
            "the data directory was last used at another address, and keeps its ensemble ID. If this data is a copy, \
             it can be mistaken for the original: give it the server.N entries of a new ensemble, and restart it once \
             with --leave {:016x}; see docs/reference/backups.md#clone-an-ensemble",
            epochs.ensemble
        );
    }
    if replica.is_at_home() && !replica.has_edited_addresses() {
        addresses.record();
    }
    replica.peers_not_to_dial()
}

/// Starts an executor on a thread of its own.
fn spawn<T: Send + 'static, F: Future<Output = T> + 'static>(
    runtime: Runtime,
    name: &str,
    main: impl FnOnce() -> F + Send + 'static,
) -> Result<Executor<T>, ServerFailed> {
    Executor::start(runtime, name, main).map_err(|error| ServerFailed::Executor(error.to_string()))
}

/// Runs a task that is not a server on an executor like a server's, and waits for its result.
///
/// # Errors
/// If no executor can be started.
pub fn run_alone<T: Send + 'static, F: Future<Output = T> + 'static>(
    name: &str,
    main: impl FnOnce() -> F + Send + 'static,
) -> Result<T, ServerFailed> {
    spawn(Runtime::Epoll, name, main)?.join().map_err(|error| ServerFailed::Executor(error.to_string()))
}

/// Time limit for flushing the server log and printing the message and backtrace of a panic.
const PANIC_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes a panic on any thread abort the process: the others must not continue without it.
fn abort_on_panic() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        // The message goes directly to standard error, and a blocked one must not keep the process alive.
        let _ = std::thread::Builder::new().spawn(|| {
            std::thread::sleep(PANIC_TIMEOUT);
            std::process::abort();
        });
        crate::logging::flush();
        default_hook(info);
        std::process::abort();
    }));
}

/// Exits at once, without notifying clients or peers: the server's state can no longer be trusted.
fn halt(reason: &str) -> ! {
    error!(reason, "halted");
    crate::logging::flush();
    std::process::exit(Status::Failed.number().into())
}

#[cfg(test)]
mod tests {
    use ringkeeper_config::{Logging, LoggingFormat};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    /// Set in the child process, which runs the same test.
    const CHILD: &str = "RINGKEEPER_TEST_PANICS";

    #[test]
    fn a_panic_aborts_after_the_log_or_without_it_if_standard_error_is_blocked() {
        // Not a skip: this is the child process.
        if std::env::var_os(CHILD).is_some() {
            let no_core_file = rustix::process::Rlimit { current: Some(0), maximum: Some(0) };
            rustix::process::setrlimit(rustix::process::Resource::Core, no_core_file).unwrap();
            crate::logging::start(&Logging { filter: "debug".to_owned(), format: LoggingFormat::Text }).unwrap();
            super::abort_on_panic();
            // The entries still wait at the panic. They are more than a pipe holds, and so is the message.
            let (sender, is_locked) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                let _stderr = std::io::stderr().lock();
                sender.send(()).unwrap();
                std::thread::sleep(std::time::Duration::from_millis(100));
            });
            is_locked.recv().unwrap();
            (0..200).for_each(|number| debug!("{:1000} entry {number}", ""));
            panic!("broken invariant{}", " ".repeat(100_000));
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--nocapture", "a_panic_aborts_after_the_log"]).env(CHILD, "").env("RUST_BACKTRACE", "0");
        child.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut blocked = child.spawn().unwrap();
        let output = String::from_utf8(child.output().unwrap().stderr).unwrap();
        assert!(output.split_once("entry 199").is_some_and(|(_, rest)| rest.contains("broken invariant")));
        assert_eq!(blocked.wait().unwrap().signal(), Some(libc::SIGABRT));
    }
}
