//! Serves the queries of other threads, and reports this executor's part of the server's status.

use super::Worker;
use super::iterations::Phase;
use crate::executor::frontend_status::FrontendStatus;
use crate::executor::queries::{AdminCommand, StatusPart, StatusQuery, View};
use ringkeeper_core::work::{self, Work};
use ringkeeper_event_loop::{Clock as _, EventLoop, REPLICA, executor_name};
use ringkeeper_monitoring::{ExecutorLoad, Reset};

/// Cost of copying the counters and histograms of an executor.
const STATUS_QUERY_COST: Work = 20_000;

impl Worker {
    /// Runs waiting queries within their budget, and returns the name of the most expensive one.
    pub(super) fn serve_queries(&self, event_loop: &mut EventLoop) -> Option<&'static str> {
        let view = &mut View { event_loop, clocks: self.clocks(), is_stopping: self.is_stopping.get() };
        let served = self.executors.serve(self.index, view, |view, query| self.report_status(view.event_loop, query));
        if served.has_more {
            self.is_woken.set(true);
            self.due.raise();
        }
        self.end_phase(Phase::Queries);
        served.heaviest
    }

    /// Runs the query's command, and adds the counters of this executor. Returns the work.
    // Inlined, the status would take 50 KB of the stack in every iteration.
    #[inline(never)]
    fn report_status(&self, event_loop: &mut EventLoop, query: &StatusQuery) -> Work {
        // The counters of connections are reset in slices, before this query.
        if query.command == Some(AdminCommand::Reset(Reset::Server)) {
            event_loop.frontend().reset_stats();
        }
        let mut clients = FrontendStatus::collect(event_loop.frontend(), query.needs, self.clock.now());
        clients.is_stopping = self.is_stopping.get();
        clients.sockets = self.clients.sockets().stats();
        // The load of the replica's executor is reported in the replica's part below.
        if self.index != REPLICA && query.needs.metrics {
            clients.executors.push(self.load());
        }
        let mut work = STATUS_QUERY_COST + clients.work();
        let mut parts = vec![StatusPart::Clients(Box::new(clients))];
        if let (Some(state), Some(replica)) = (self.role.replica(), event_loop.replica()) {
            match query.command {
                Some(AdminCommand::Reset(Reset::Server)) => self.context.reset_stats(&mut replica.io),
                Some(AdminCommand::TakeSnapshot) => replica.io.request_snapshot(),
                Some(AdminCommand::Reset(Reset::Connections)) | None => {}
            }
            let readings = self.clock.readings();
            let mut server = self.context.replica_status(&replica.io, replica.tree(), query.needs, readings);
            if query.needs.metrics {
                server.measures.executors.push(self.load());
            }
            if query.needs.paths {
                server.clients.slow = state.slow_log.borrow().entries();
                work += work::bytes(server.clients.slow.iter().flat_map(|slow| &slow.path).map(String::len).sum());
            }
            parts.push(StatusPart::Replica(Box::new(server)));
        }
        query.respond(parts);
        work
    }

    fn load(&self) -> ExecutorLoad {
        self.iterations.borrow().load(executor_name(self.index))
    }
}
