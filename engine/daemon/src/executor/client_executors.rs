//! Starts the service of clients: on separate executors if `client.cores` is above 0, otherwise on the replica's.

use super::lifecycle::tick_until_stopped;
use super::stop_request::StopRequest;
use super::worker::Worker;
use super::{Executors, Placement, ServerContext, failed, halt, spawn};
use crate::error::ServerFailed;
use ringkeeper_host::clock::Clock;
use ringkeeper_net::links::Heartbeats;
use ringkeeper_net::{Handover, Listening, Sockets, SocketsConfig};
use ringkeeper_node::ClientLoop;
use ringkeeper_runtime::{Executor, Runtime, spawn_local};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

/// Common parameters of the client executors.
#[derive(Clone)]
pub(super) struct ClientExecutors {
    pub(super) runtime: Runtime,
    pub(super) placement: Placement,
    pub(super) sockets: SocketsConfig,
    pub(super) executors: Executors,
    pub(super) context: Arc<ServerContext>,
    /// Shows whether the links have unread input; `None` for a standalone server.
    pub(super) links: Option<Heartbeats>,
    pub(super) stop: StopRequest,
    pub(super) clock: Clock,
}

/// Source of a client executor's connections.
enum ConnectionSource {
    /// It accepts them, and distributes them among these others and itself.
    Accepted(Vec<Listening>, Vec<Arc<Handover>>),
    /// Another executor accepts them, and is sent the [`Handover`] of this one.
    HandedOver(Sender<Arc<Handover>>),
}

impl ClientExecutors {
    /// Accepts clients on the replica's executor if that has sockets, and otherwise on new executors, which it returns.
    pub(super) fn accept_clients(
        &self,
        replica_sockets: Option<&Rc<Sockets>>,
        loops: Vec<ClientLoop>,
        listeners: Vec<Listening>,
    ) -> Result<Vec<Executor<()>>, ServerFailed> {
        let Some(sockets) = replica_sockets else { return self.start(loops, listeners) };
        sockets.accept_from(listeners, Vec::new()).map_err(failed("the listening sockets"))?;
        self.context.progress.mark_started(sockets.handover());
        Ok(Vec::new())
    }

    /// Starts an executor for each loop. The first accepts connections, and distributes them among all. It also serves
    /// the requests of the admin server.
    fn start(&self, loops: Vec<ClientLoop>, listeners: Vec<Listening>) -> Result<Vec<Executor<()>>, ServerFailed> {
        let (sender, receiver) = channel();
        let mut loops = loops.into_iter().enumerate();
        let first = loops.next().expect("there is at least one client executor");
        let others = loops.map(|other| self.start_one(other, ConnectionSource::HandedOver(sender.clone())));
        let mut started = others.collect::<Result<Vec<_>, _>>()?;
        // The receiver below ends when every other executor has sent its handover and dropped its sender.
        drop(sender);
        started.push(self.start_one(first, ConnectionSource::Accepted(listeners, receiver.iter().collect()))?);
        Ok(started)
    }

    fn start_one(
        &self,
        (loop_index, clients): (usize, ClientLoop),
        source: ConnectionSource,
    ) -> Result<Executor<()>, ServerFailed> {
        let parameters = self.clone();
        // Executor 0 is the replica's.
        let executor_index = loop_index + 1;
        spawn(self.runtime, &format!("client-{loop_index}"), move || async move {
            if let Err(error) = parameters.serve(executor_index, clients, source).await {
                // The other executors must not continue without this one.
                halt(&error.to_string());
            }
        })
    }

    /// Runs a client executor until the server stops.
    async fn serve(
        self,
        executor_index: usize,
        clients: ClientLoop,
        source: ConnectionSource,
    ) -> Result<(), ServerFailed> {
        self.placement.apply(executor_index);
        let context = Arc::clone(&self.context);
        let worker =
            Worker::for_clients(executor_index, clients, self.links, self.executors.clone(), context, self.clock);
        let sockets = worker.open_sockets(self.sockets).map_err(failed("an epoll set"))?;
        let iterations = spawn_local(Rc::clone(&worker).run());
        let wake_ups = spawn_local(Rc::clone(&worker).watch_wake_ups());
        let socket_task = spawn_local(Rc::clone(&sockets).run());
        match source {
            ConnectionSource::Accepted(listeners, others) => {
                sockets.accept_from(listeners, others).map_err(failed("the listening sockets"))?;
                self.context.progress.mark_started(sockets.handover());
            }
            ConnectionSource::HandedOver(sender) => {
                let handover = sockets.handover();
                sender.send(handover).expect("the receiver waits for every executor");
            }
        }
        tick_until_stopped(self.stop, &worker).await;
        self.executors.note_client_executor_stopped();
        // An executor that notices the stop later may still hand over a connection, which must be closed.
        while !self.executors.client_executors_have_stopped() {
            worker.wait_for_tick().await;
            worker.tick();
        }
        iterations.cancel().await;
        wake_ups.cancel().await;
        socket_task.cancel().await;
        Ok(())
    }
}
