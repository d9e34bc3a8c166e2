//! Starts the client executors. The replica's executor accepts their connections.

use super::lifecycle::tick_until_stopped;
use super::worker::Worker;
use super::{Executors, Placement, ServerContext, failed, halt, spawn};
use crate::error::ServerFailed;
use ringkeeper_event_loop::{ClientLoop, executor_name};
use ringkeeper_host::clock::Clock;
use ringkeeper_net::links::Heartbeats;
use ringkeeper_net::{Handover, SocketsConfig};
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
    pub(super) clock: Clock,
}

/// An executor, and the queue through which it gets connections.
type Started = (Executor<()>, Arc<Handover>);

impl ClientExecutors {
    /// Starts an executor for each loop.
    pub(super) fn start(&self, loops: Vec<ClientLoop>) -> Result<Vec<Started>, ServerFailed> {
        let (sender, receiver) = channel();
        let start = |clients: ClientLoop| {
            let (parameters, sender) = (self.clone(), sender.clone());
            spawn(self.runtime, &executor_name(clients.frontend.index().into()), move || async move {
                if let Err(error) = parameters.serve(clients, sender).await {
                    // The other executors must not continue without this one.
                    halt(&error.to_string());
                }
            })
        };
        let executors = loops.into_iter().map(start).collect::<Result<Vec<_>, _>>()?;
        let mut handovers: Vec<_> = receiver.iter().take(executors.len()).collect();
        handovers.sort_by_key(|(index, _)| *index);
        Ok(executors.into_iter().zip(handovers.into_iter().map(|(_, handover)| handover)).collect())
    }

    /// Runs a client executor until the server stops.
    async fn serve(self, clients: ClientLoop, started: Sender<(usize, Arc<Handover>)>) -> Result<(), ServerFailed> {
        let index = clients.frontend.index().into();
        self.placement.apply(index);
        let worker = Worker::for_clients(index, clients, self.links, self.executors.clone(), self.context, self.clock);
        let sockets = worker.open_sockets(self.sockets).map_err(failed("an epoll set"))?;
        let iterations = spawn_local(Rc::clone(&worker).run());
        let wake_ups = spawn_local(Rc::clone(&worker).watch_wake_ups());
        let socket_task = spawn_local(Rc::clone(&sockets).run());
        // The start may have failed meanwhile.
        _ = started.send((index, sockets.handover()));
        tick_until_stopped(|| self.executors.is_stopping(), &worker).await;
        self.executors.note_client_executor_stopped();
        iterations.cancel().await;
        wake_ups.cancel().await;
        socket_task.cancel().await;
        Ok(())
    }
}
